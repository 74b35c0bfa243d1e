//! One replica's part in the comparison of its group's states.
//!
//! 1. The leader asks each member to expect the entry of a comparison.
//! 2. When all have responded or were given up, the leader appends that entry.
//! 3. Each member computes a digest of its state at the entry, and sends it to the leader.
//! 4. The leader sends its findings to all members.
//!
//! | module | job |
//! |---|---|
//! | `coordinator` | when the leader compares, and the operators that wait for it |
//! | `round` | the leader's view of one comparison, and its result |
//! | `participant` | a replica's own digest |
//! | `alarm` | the differences that are known, and their effect on this replica |

mod alarm;
mod coordinator;
mod participant;
mod round;

use std::{collections::VecDeque, time::Duration};

use raft_core::{
    Instant, Node, NodeId,
    rsm::{ComparisonId, Format, PendingDigest, ProtocolHalf},
};

pub(super) use self::participant::Digested;
use self::{alarm::Alarm, coordinator::Coordinator, participant::Participant};
use super::GroupOutput;
use crate::{
    Replicated,
    engine::{
        Level,
        network::comparison::{Code, ComparisonMessage},
    },
    request::command::CommandReply,
};

/// The time after which a silent member or leader is given up: this many maximum election timeouts,
/// and at least [`TIMEOUT_MIN_NS`].
const TIMEOUT_ELECTIONS: u64 = 5;
const TIMEOUT_MIN_NS: u64 = 5_000_000_000;

fn timeout_ns(node: &Node) -> u64 {
    node.options().election_max_ns.saturating_mul(TIMEOUT_ELECTIONS).max(TIMEOUT_MIN_NS)
}

/// The parts of a replica that a comparison uses.
pub(super) struct Context<'a, F: Format> {
    pub(super) now: Instant,
    pub(super) protocol: &'a mut ProtocolHalf<F>,
    pub(super) outputs: &'a mut VecDeque<GroupOutput>,
}

impl<F: Format> Context<'_, F> {
    fn node(&self) -> &Node {
        self.protocol.node()
    }

    fn send(&mut self, to: NodeId, message: ComparisonMessage) {
        self.outputs.push_back(GroupOutput::Comparison(to, Box::new(message)));
    }

    fn log(&mut self, level: Level, line: String) {
        self.outputs.push_back(GroupOutput::Log(level, line));
    }
}

#[derive(Default)]
pub(in crate::engine) struct Comparer {
    coordinator: Coordinator,
    participant: Participant,
    alarm: Alarm,
}

impl Comparer {
    pub(in crate::engine) const fn alarm(&self) -> &Alarm {
        &self.alarm
    }

    /// Returns the interval at which this replica compares while it leads.
    pub(super) const fn interval(&self) -> Option<Duration> {
        self.coordinator.interval
    }

    pub(super) const fn set_interval(&mut self, interval: Option<Duration>) {
        self.coordinator.interval = interval;
    }

    /// Returns when [`Comparer::advance`] has work to do, even if the group is idle.
    pub(in crate::engine) fn deadline(&self, node: &Node) -> Option<Instant> {
        self.coordinator.deadline(node)
    }

    /// Returns whether this replica leads a comparison, or is about to.
    pub(super) const fn is_leading(&self) -> bool {
        self.coordinator.is_busy()
    }

    /// Returns whether the state machine may be about to compute a digest.
    pub(super) fn is_digest_due(&self) -> bool {
        self.participant.is_pending()
    }

    pub(super) fn on_command(&mut self, node: &Node, id: Option<ComparisonId>) -> CommandReply {
        self.coordinator.on_command(node, id)
    }

    pub(super) fn advance<F: Format>(&mut self, context: &mut Context<'_, F>) {
        if let Some(comparison) = self.coordinator.advance(context) {
            self.alarm.on_comparison(&comparison, context);
        }
        self.participant.advance(context);
        self.alarm.advance(context);
    }

    pub(super) fn on_message<F: Format>(
        &mut self,
        from: NodeId,
        message: ComparisonMessage,
        context: &mut Context<'_, F>,
    ) {
        match message {
            ComparisonMessage::Request(id, index) => {
                self.participant.on_request(from, id, index, context);
            }
            ComparisonMessage::Response(id, outcome) => {
                self.coordinator.on_response(context.now, from, id, outcome);
                self.advance(context);
            }
            ComparisonMessage::Findings(findings) => {
                self.alarm.on_findings(from, findings, context);
            }
        }
    }

    pub(super) fn on_entry_applied<F: Format + Replicated>(
        &mut self,
        digest: PendingDigest<F>,
        code: Code,
        context: &mut Context<'_, F>,
    ) {
        self.participant.on_entry_applied(digest, code, context);
    }

    pub(super) fn on_digested<F: Format>(&mut self, done: Digested, context: &mut Context<'_, F>) {
        self.participant.on_digested(done, context);
    }
}
