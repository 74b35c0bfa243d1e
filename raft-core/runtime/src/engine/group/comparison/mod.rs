//! One replica's part in the comparison of its group's states.
//!
//! 1. The leader asks each member to expect the entry of a comparison.
//! 2. When all have responded or were given up, the leader appends that entry.
//! 3. Each member computes a digest of its state at the entry, and sends it to the leader.
//! 4. If the digests differ, the leader repeats these steps, and each member also reloads its state.
//! 5. The leader sends its findings to all members.
//!
//! | module | job |
//! |---|---|
//! | `coordinator` | when the leader compares, and the operators that wait for it |
//! | `schedule` | when an automatic comparison is due |
//! | `verification` | whether a digest survives a reload, without which a difference proves nothing |
//! | `round` | the leader's view of one comparison, and its result |
//! | `participant` | a replica's own digest |
//! | `alarm` | the differences that are known, and their effect on this replica |

mod alarm;
mod coordinator;
mod participant;
mod round;
mod schedule;
mod verification;

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use raft_core::{
    Instant, LogIndex, Node, NodeId, ProposeError,
    rsm::{ComparisonId, Format, PendingDigest, ProtocolHalf},
};

use self::{alarm::Alarm, coordinator::Coordinator, participant::Participant, round::Finished};
pub(super) use self::{
    participant::Digested,
    verification::{RELOADS, ReloadCheck},
};
use super::GroupOutput;
use crate::{
    Replicated,
    engine::{
        Decision, Level,
        network::comparison::{Code, ComparisonMessage, Findings, Reload},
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

/// The methods of [`ProtocolHalf`] that a comparison uses, without the type of the state machine.
pub(super) trait Protocol {
    fn node(&self) -> &Node;

    fn is_on_disk(&self) -> bool;

    fn has_canonical_digest(&self) -> bool;

    fn last_active(&self) -> LogIndex;

    fn expects_comparison(&self) -> bool;

    fn expect_comparison(&mut self, id: Option<ComparisonId>);

    fn write_comparison(&mut self, now: Instant, id: ComparisonId) -> Result<(), ProposeError>;

    fn set_priority(&mut self, now: Instant, priority: u8);
}

impl<F: Format> Protocol for ProtocolHalf<F> {
    fn node(&self) -> &Node {
        Self::node(self)
    }

    fn is_on_disk(&self) -> bool {
        F::IS_ON_DISK
    }

    fn has_canonical_digest(&self) -> bool {
        F::HAS_CANONICAL_DIGEST
    }

    fn last_active(&self) -> LogIndex {
        Self::last_active(self)
    }

    fn expects_comparison(&self) -> bool {
        Self::expects_comparison(self)
    }

    fn expect_comparison(&mut self, id: Option<ComparisonId>) {
        Self::expect_comparison(self, id);
    }

    fn write_comparison(&mut self, now: Instant, id: ComparisonId) -> Result<(), ProposeError> {
        Self::write_comparison(self, now, id)
    }

    fn set_priority(&mut self, now: Instant, priority: u8) {
        Self::set_priority(self, now, priority);
    }
}

/// The parts of a replica that a comparison uses.
pub(super) struct Context<'a> {
    pub(super) now: Instant,
    pub(super) protocol: &'a mut dyn Protocol,
    pub(super) outputs: &'a mut VecDeque<GroupOutput>,
}

impl Context<'_> {
    fn node(&self) -> &Node {
        self.protocol.node()
    }

    fn send(&mut self, to: NodeId, message: ComparisonMessage) {
        self.outputs.push_back(GroupOutput::Comparison(to, Box::new(message)));
    }

    fn decide(&mut self, decision: Decision) {
        self.outputs.push_back(GroupOutput::decided(decision));
    }

    fn decide_at(&mut self, level: Level, decision: Decision) {
        self.outputs.push_back(GroupOutput::Decided(Some(level), Box::new(decision)));
    }
}

#[derive(Default)]
pub(in crate::engine) struct Comparer {
    coordinator: Coordinator,
    participant: Participant,
    alarm: Alarm,
    /// Whether this replica has rebuilt its state from stored data, and has not notified a leader.
    has_loaded: bool,
}

impl Comparer {
    pub(in crate::engine) const fn alarm(&self) -> &Alarm {
        &self.alarm
    }

    pub(super) const fn set_interval(&mut self, interval: Option<Duration>) {
        self.coordinator.interval = interval;
    }

    pub(super) const fn compare_automatically(&mut self) {
        self.coordinator.schedule.enable();
    }

    /// Resumes with the findings that the host has stored before a restart.
    pub(super) fn restore(&mut self, node: &Node, stored: &Bytes) {
        self.alarm.restore(node, stored);
    }

    /// Records that this replica has applied a client's command as the leader.
    pub(super) const fn on_command_applied(&mut self) {
        self.coordinator.schedule.on_command_applied();
    }

    /// Records a restart, or the installation of a snapshot.
    pub(super) const fn on_state_loaded(&mut self) {
        self.has_loaded = true;
    }

    /// Returns whether [`Comparer::on_reload_check`] must precede the digest of a comparison.
    pub(super) fn checks_reload(&self, id: ComparisonId) -> bool {
        self.participant.checks_reload(id)
    }

    pub(super) fn on_reload_check(&mut self, id: ComparisonId, check: ReloadCheck) {
        self.participant.on_reload_check(id, check);
    }

    /// Returns whether to record the state now. An only member can compare it with nothing but its own
    /// state after a restart.
    pub(super) fn take_record_due(&mut self) -> bool {
        self.coordinator.take_record_due()
    }

    /// Returns when [`Comparer::advance`] has work to do, even if the group is idle.
    pub(in crate::engine) fn deadline(&self) -> Option<Instant> {
        self.coordinator.deadline()
    }

    /// Returns whether this replica leads a comparison, or is about to.
    pub(super) const fn is_leading(&self) -> bool {
        self.coordinator.is_busy()
    }

    pub(super) fn on_command(&mut self, node: &Node, id: Option<ComparisonId>) -> CommandReply {
        self.coordinator.on_command(node, id)
    }

    pub(super) fn advance(&mut self, context: &mut Context<'_>) {
        let state_bytes = self.participant.state_bytes;
        if let Some(finished) = self.coordinator.advance(&self.alarm, state_bytes, context) {
            self.on_finished(&finished, context);
        }
        self.participant.advance(context);
        self.alarm.advance(context);

        if self.has_loaded
            && let Some(leader) = context.node().leader_hint()
        {
            self.has_loaded = false;
            context.send(leader, ComparisonMessage::Findings(Findings::default()));
        }
    }

    fn on_finished(&mut self, finished: &Finished, context: &mut Context<'_>) {
        let schedule = &mut self.coordinator.schedule;
        let would_blame = self.alarm.would_blame(finished);
        match finished.reload {
            Reload::Changes => {
                schedule.disable();
                context.decide(Decision::DigestUnstable);
            }
            // An operator who asks for a comparison vouches for the digests of such a state.
            Reload::TooLarge if would_blame && finished.is_automatic => {
                schedule.disable();
                context.decide(Decision::StateTooLarge);
            }
            Reload::NotChecked if would_blame => schedule.retry(),
            _ => {
                self.alarm.on_comparison(finished, context);
                // A replica that was absent may agree again.
                if self.alarm.has_difference(context.node()) && !finished.comparison.is_complete() {
                    schedule.retry();
                }
            }
        }
    }

    pub(super) fn on_message(
        &mut self,
        from: NodeId,
        message: ComparisonMessage,
        context: &mut Context<'_>,
    ) {
        match message {
            ComparisonMessage::Request(id, index, checks_reload) => {
                self.participant.on_request(from, id, index, checks_reload, context);
            }
            ComparisonMessage::Response(id, outcome) => {
                self.coordinator.on_response(context.now, from, id, outcome);
                self.advance(context);
            }
            ComparisonMessage::Findings(findings) => {
                // Only a replica that has loaded its state sends findings without a comparison.
                if findings.index == LogIndex::ZERO {
                    self.coordinator.schedule.on_member_loaded(context.now, context.node());
                    if self.alarm.has_difference(context.node()) {
                        self.coordinator.schedule.retry();
                    }
                }
                self.alarm.on_findings(from, findings, context);
            }
        }
    }

    pub(super) fn on_entry_applied<F: Format + Replicated>(
        &mut self,
        digest: PendingDigest<F>,
        code: Code,
        context: &mut Context<'_>,
    ) {
        self.participant.on_entry_applied(digest, code, context);
    }

    pub(super) fn on_digested(&mut self, done: Digested, context: &mut Context<'_>) {
        self.participant.on_digested(done, context);
    }
}
