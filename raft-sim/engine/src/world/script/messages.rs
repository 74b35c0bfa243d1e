//! The messages in flight, and the links that the script has cut.

use raft_cluster::script::interpreter::QueuedMessage;
use raft_json::json;

use super::{PlayResult, Player};
use crate::{
    digest::Digest,
    process::{MessageKind, erased::AnyMessage},
    units::Ns,
    world::{Event, event::Flight},
};

/// A message that waits for a command.
#[derive(Clone)]
pub(super) struct InFlight {
    pub(super) flight: Flight<AnyMessage>,
    /// Whether `hold` has set the message aside.
    held: bool,
    /// The time at which the message arrives while the cluster runs.
    due: Ns,
}

impl QueuedMessage for InFlight {
    fn ends(&self) -> (u64, u64) {
        (u64::from(self.flight.from) + 1, u64::from(self.flight.to) + 1)
    }

    fn kind(&self) -> &'static str {
        match self.flight.message.label().kind {
            MessageKind::PRE_VOTE => "PreVote",
            MessageKind::PRE_VOTE_REPLY => "PreVoteReply",
            MessageKind::REQUEST_VOTE => "RequestVote",
            MessageKind::VOTE_REPLY => "VoteReply",
            MessageKind::APPEND | MessageKind::HEARTBEAT => "AppendEntries",
            MessageKind::APPEND_REPLY => "AppendReply",
            MessageKind::TIMEOUT_NOW => "TimeoutNow",
            MessageKind::TRANSFER_REFUSED => "TransferRefused",
            MessageKind::READ_INDEX => "ReadIndex",
            MessageKind::READ_INDEX_REPLY => "ReadIndexReply",
            MessageKind::INSTALL_META => "InstallMeta",
            MessageKind::NOT_MEMBER => "NotMember",
            other => other.name(),
        }
    }

    fn describe(&self) -> String {
        let label = self.flight.message.label();
        let entries = match label.kind {
            MessageKind::APPEND => format!(" entries={}..{}", label.first, label.last),
            _ => String::new(),
        };
        format!("{} term={}{entries}", self.kind(), label.term)
    }

    fn is_held(&self) -> bool {
        self.held
    }

    fn set_held(&mut self, is_held: bool) {
        self.held = is_held;
    }

    fn duplicate(&self) -> Self {
        let mut copy = self.clone();
        copy.flight.copy = true;
        copy
    }

    fn due(&self) -> Ns {
        self.due
    }
}

impl Player<'_, '_> {
    /// Notes the round that a new message starts, and keeps the message unless its link is cut.
    pub(super) fn on_sent(&mut self, flight: Flight<AnyMessage>, due: Ns) {
        let label = flight.message.label();
        let server = &mut self.servers[usize::from(flight.from)];
        if label.kind == MessageKind::PRE_VOTE {
            let mut digest = Digest::new();
            flight.message.digest(&mut digest);
            // Only `raft-core` is known to repeat a request within its round.
            let last = self.pre_votes.insert(flight.link(), digest.value());
            let repeated = self.world.family.is_core && last == Some(digest.value());
            if !repeated {
                server.pre_vote_rounds += 1;
            }
        } else if matches!(label.kind, MessageKind::APPEND | MessageKind::HEARTBEAT) {
            let repeated = self.world.family.is_core && label.round <= server.append_round;
            if !repeated {
                server.append_rounds += 1;
            }
            server.append_round = label.round;
        }

        self.resume_flight(flight, due);
    }

    pub(super) fn resume_flight(&mut self, flight: Flight<AnyMessage>, due: Ns) {
        let message = InFlight { flight, held: false, due };
        if !self.world.script.cut.contains(&message.ends()) {
            self.flights.push(message);
        }
    }

    /// Ends the partitions of the script, and the partitions and clogs of its faults.
    pub(super) fn heal(&mut self) -> PlayResult {
        self.world.script.cut.clear();
        self.world.watch.field("cut", || json!([]));

        self.world.net.unclog();
        for (_, event) in self.agenda.take(|event| matches!(event, Event::Deliver(_))) {
            let Event::Deliver(flight) = event else { continue };
            self.resume_flight(flight, self.world.watch.now);
        }
        self.collect();

        let ends = self.agenda.take(|event| matches!(event, Event::CutEnds { .. }));
        ends.into_iter().try_for_each(|(_, end)| self.dispatch(end))
    }
}
