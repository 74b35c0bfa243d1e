//! Checks that the drivers carry a large command from the leader to a member.
//!
//! The network is healed and idle by then, and only one such message is in flight. A driver that sheds
//! load from a bounded queue therefore passes.

use super::{Phase, World};
use crate::{
    embed::Activity,
    oracle::{About, Defect},
};

/// The number of election timeouts in each of which the leader pads one heartbeat.
const ROUNDS: u32 = 8;

/// The progress of the check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LargeFrames {
    rounds: u32,
    /// The number of padded heartbeats that a driver has been given, and the size of their command.
    sent: u32,
    bytes: u64,
    has_arrived: bool,
}

impl Phase {
    pub(super) const fn on_padding_sent(&mut self, bytes: u64) {
        if let Self::LargeFrames(frames) = self {
            frames.sent += 1;
            frames.bytes = bytes;
        }
    }

    pub(super) const fn on_padding_arrived(&mut self) {
        if let Self::LargeFrames(frames) = self {
            frames.has_arrived = true;
        }
    }
}

impl World<'_> {
    /// Makes the leader pad its next heartbeat. Returns `false` if the check is over.
    pub(super) fn pursue_large_frames(&mut self, frames: LargeFrames) -> bool {
        let LargeFrames { rounds, sent, bytes, has_arrived } = frames;
        let Some(leader) = self.leader().map(|index| &self.servers[index]) else { return false };
        let (Some(running), Some(node)) = (&leader.running, leader.node()) else { return false };
        let id = leader.id;

        let peer = node.configuration.members().into_iter().find(|member| *member != id);
        let goes_on = self.has(Activity::Backlogs) && !has_arrived && rounds < ROUNDS;
        let peer = peer.filter(|_| goes_on);
        running.process.host.state().pads_for = peer;
        if peer.is_some() {
            self.phase = Phase::LargeFrames(LargeFrames { rounds: rounds + 1, ..frames });
            return true;
        }

        if !has_arrived && sent >= ROUNDS / 2 {
            let text = format!(
                "on a healed and idle network, {id} has emitted {sent} messages with one command of \
                 {bytes} bytes, but none has reached the other node; such a command would stall the \
                 group forever, so carry larger frames or lower `Options::entry_bytes_max`"
            );
            self.begin_event("driver", id);
            let defect = Defect::MessagesWithheld;
            self.record(defect, defect.at(id, text.about(&[&id])));
        }
        false
    }
}
