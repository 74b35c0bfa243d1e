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
//! | `schedule` | when an automatic comparison is due |
//! | `verification` | whether a difference that an automatic comparison has found is real |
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

use raft_core::{
    Instant, LogIndex, Node, NodeId,
    rsm::{ComparisonId, Format, PendingDigest, ProtocolHalf},
};

use self::{
    alarm::{ADVICE, Alarm},
    coordinator::Coordinator,
    participant::Participant,
    round::Finished,
};
pub(super) use self::{participant::Digested, verification::Verified};
use super::GroupOutput;
use crate::{
    Replicated,
    engine::{
        Level,
        network::comparison::{Code, ComparisonMessage, Findings},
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
    /// Whether this replica has rebuilt its state from stored data, and has not notified a leader.
    has_loaded: bool,
    /// Whether replicas with the same `Code` have the same types. Otherwise an automatic comparison
    /// only warns, because a difference may be the harmless effect of a rolling upgrade.
    code_shows_upgrades: bool,
    /// Whether the latest automatic comparison has caused that warning.
    has_warned: bool,
}

impl Comparer {
    pub(in crate::engine) const fn alarm(&self) -> &Alarm {
        &self.alarm
    }

    pub(super) const fn set_interval(&mut self, interval: Option<Duration>) {
        self.coordinator.interval = interval;
    }

    pub(super) const fn compare_automatically(&mut self, code_shows_upgrades: bool) {
        self.code_shows_upgrades = code_shows_upgrades;
        self.coordinator.schedule.enable();
    }

    /// Records that this replica has applied a client's command as the leader.
    pub(super) const fn on_command_applied(&mut self) {
        self.coordinator.schedule.on_command_applied();
    }

    /// Records a restart, or the installation of a snapshot.
    pub(super) const fn on_state_loaded(&mut self) {
        self.has_loaded = true;
    }

    /// Returns whether [`Comparer::keep_state`] must get the state at the entry of a comparison.
    pub(super) fn needs_state(&self, id: ComparisonId) -> bool {
        self.coordinator.needs_state(id)
    }

    /// Returns whether to record the state now. An only member can compare it with nothing but its own
    /// state after a restart.
    pub(super) fn take_record_due(&mut self) -> bool {
        self.coordinator.take_record_due()
    }

    pub(super) fn keep_state(&mut self, id: ComparisonId, state: Vec<u8>) {
        self.coordinator.keep_state(id, state);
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

    pub(super) fn advance<F: Format + Replicated>(&mut self, context: &mut Context<'_, F>) {
        if let Some(finished) = self.coordinator.advance(self.alarm.compared_index(), context) {
            self.on_finished(finished, context);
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

    fn on_finished<F: Format + Replicated>(
        &mut self,
        finished: Finished,
        context: &mut Context<'_, F>,
    ) {
        let is_new_difference =
            finished.comparison.has_difference() && !self.alarm.has_difference(context.node());
        if !(finished.is_automatic && is_new_difference) {
            self.has_warned = false;
            self.alarm.on_comparison(&finished, context);
            return;
        }
        if self.has_warned {
            self.warn(&finished, context);
            return;
        }

        // The schedule waits for the result, so that at most one encoded state is in memory.
        if verification::start(finished, context) {
            self.coordinator.schedule.disable();
        }
    }

    pub(super) fn on_verified<F: Format>(&mut self, done: Verified, context: &mut Context<'_, F>) {
        if !done.is_reproducible {
            context.log(Level::Info, verification::NOT_REPRODUCIBLE.into());
            return;
        }

        self.coordinator.schedule.enable();
        if !self.code_shows_upgrades {
            self.warn(&done.finished, context);
        } else if done.finished.comparison.index > self.alarm.compared_index() {
            self.alarm.on_comparison(&done.finished, context);
        }
    }

    fn warn<F: Format>(&mut self, finished: &Finished, context: &mut Context<'_, F>) {
        self.has_warned = true;

        let result = finished.comparison.to_string().replace('\n', "; ");
        let line = format!(
            "{result}. Unless a rolling upgrade is changing the types of the state, the replicas \
             have diverged; {ADVICE}"
        );
        context.log(Level::Warn, line);
    }

    pub(super) fn on_message<F: Format + Replicated>(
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
                // Only a replica that has loaded its state sends findings without a comparison.
                if findings.index == LogIndex::ZERO {
                    self.coordinator.schedule.on_member_loaded(context.now, context.node());
                }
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
