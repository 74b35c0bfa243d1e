//! The reports that simulated drivers give their nodes in addition to protocol inputs.
//!
//! A full store remains full across a restart, so the driver reports it again at every boot. A
//! disabled node needs no such report, because that state is on its disk.

use raft_core::{DisableReason, Role};

use crate::{
    oracle::{Fact, Observation, coverage::Point},
    process::{Input, erased::Erased},
    schedule::{Expectation, Operation, driver::ROOMY, plan::AxisId, strike::Demand},
    world::World,
};

/// The number of failed writes after which a node is restarted at once. A library that retries without
/// a pause would otherwise use up the events of the run.
const FAILURES_MAX: usize = 16;

/// The reason for which the simulator makes a node with an intact disk halt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HaltReason {
    /// An operator shuts the node down.
    Shutdown,
    /// A disk write failed.
    WriteFailed,
}

impl World<'_> {
    /// Returns the request to send to node `n` for the scheduled `operation`, replacing an
    /// unsafe request with a safe variant. Returns `None` if the request does not apply or a
    /// responsible operator would not make it.
    pub(crate) fn resolve_operation(&self, n: usize, operation: &Operation) -> Option<Operation> {
        match operation {
            // A failed write ends in a power loss, which a library may be unable to survive.
            Operation::FailWrite if self.kind.is_adapter() => {
                self.schedule.plan.has(AxisId::PowerLoss).then_some(Operation::FailWrite)
            }
            Operation::Capacity { .. } | Operation::FailWrite | Operation::Shutdown
                if !self.kind.promises.operable =>
            {
                None
            }
            Operation::Unreachable { peer: 0 } => {
                let peer =
                    (0..self.hosts.len()).find(|peer| *peer != n && !self.reaches(n, *peer))?;
                Some(Operation::Unreachable { peer: self.hosts[peer].id.0 })
            }
            // Do not force a change that gives a vote to a node without data. The group might be
            // unable to commit, and so to take a snapshot for that node, which is what the bypassed
            // check prevents.
            Operation::Conditional { expect, force: true, what: change }
                if self.hosts.relies_on_lagging_node(n, change) =>
            {
                Some(Operation::Conditional { expect: *expect, force: false, what: change.clone() })
            }
            // Promote a node immediately only if it has some data, because the group could
            // otherwise lose its last copy.
            Operation::PromoteNow { member }
                if self.hosts.relies_on_lagging_node(n, operation)
                    && !(self.strict.demands(Demand::Reasons)
                        && self.hosts.is_catching_up(*member)) =>
            {
                Some(Operation::Promote { member: *member })
            }
            // After the loss of a majority, every survivor is needed.
            Operation::Disable { off: true } if self.recovery.has_begun() => None,
            _ => Some(operation.clone()),
        }
    }

    /// Returns whether node `b` is running and no partition cuts either link between `a` and `b`.
    fn reaches(&self, a: usize, b: usize) -> bool {
        let links = self.net.links();
        self.hosts[b].process.is_some() && !links.is_cut(a, b) && !links.is_cut(b, a)
    }

    /// Passes node `n` an `input` on which it must halt, and reports a violation if it keeps
    /// running.
    pub(crate) fn halt(&mut self, n: usize, reason: HaltReason, input: Input<Erased>) {
        self.hosts[n].expected_halt = Some(reason);
        self.step(n, input, None);

        let host = &mut self.hosts[n];
        let has_not_halted = host.expected_halt.take().is_some();
        // A node that a triggered fault has crashed in this step does not count as having survived.
        if has_not_halted && host.process.is_some() {
            self.report(n, Fact::SurvivedHalt { write_failed: reason == HaltReason::WriteFailed });
        }

        let mark = match reason {
            HaltReason::Shutdown => Point::ShutDown,
            HaltReason::WriteFailed => Point::WriteFailed,
        };
        self.watch.see(Observation::Met { mark });
    }

    /// Reports the write `sequence` of node `n` as failed. `raft-core` must halt. A library behind an
    /// adapter may keep running, with a disk on which every write fails, until its power is cycled.
    pub(crate) fn fail_write(&mut self, n: usize, sequence: u64) {
        let Some(ack) = self.hosts[n].disk.fail(sequence) else { return };
        if !self.kind.is_adapter() {
            self.halt(n, HaltReason::WriteFailed, Input::PersistFailed(ack));
            return;
        }

        let election = self.schedule.plan.knobs.election_ns;
        match self.hosts[n].disk.failures() {
            1 => self.kill_later(n, election, election),
            FAILURES_MAX => self.kill_later(n, 0, election),
            _ => {}
        }
        self.hosts[n].expected_halt = Some(HaltReason::WriteFailed);
        self.step(n, Input::PersistFailed(ack), None);
        self.watch.see(Observation::Met { mark: Point::WriteFailed });
    }

    /// Updates the host's state and the coverage after node `n` has accepted the operator request
    /// `operation`. `started` specifies whether the request started an operation that completes
    /// later.
    pub(crate) fn on_operation_accepted(&mut self, n: usize, operation: &Operation, started: bool) {
        if started {
            self.report(n, Fact::OperationStarted(operation));
        }

        let mark = match *operation {
            Operation::Conditional { expect, .. } if started && !expect.holds() => return,
            Operation::Conditional { expect, force, .. } if started => {
                if force {
                    self.watch.see(Observation::Met { mark: Point::ChangeForced });
                }
                if expect == Expectation::Nothing {
                    return;
                }
                Point::ChangeExpected
            }
            Operation::TakeSnapshot => Point::SnapshotAsked,
            Operation::Eligibility { priority, can_lead } => {
                self.hosts[n].condition.passive = priority == 0;
                self.hosts[n].condition.barred = !can_lead;
                return;
            }
            Operation::Unreachable { peer } if self.hosts[n].view.role == Role::Leader => {
                let reaches = self.hosts.at(peer).is_some_and(|peer| self.reaches(n, peer));
                if reaches { Point::UnreachableInError } else { Point::UnreachableInTruth }
            }
            Operation::Disable { off } => {
                self.hosts[n].disabled = off;
                self.hosts[n].condition.reenabled = !off;
                if off {
                    self.watch.oracles.on_disabled(self.hosts[n].id);
                    Point::TakenOutOfService
                } else {
                    Point::PutBackIntoService
                }
            }
            _ => return,
        };
        self.watch.see(Observation::Met { mark });
    }

    /// After a boot, reports the store's capacity to node `n` if it is limited. Once faults have
    /// healed, also re-enables the node if an operator had disabled it.
    pub(crate) fn restore_driver_state(&mut self, n: usize) {
        if matches!(self.hosts[n].disk.image.hard.disabled, Some(DisableReason::Operator(_))) {
            self.watch.see(Observation::Met { mark: Point::OutOfServiceAfterRestart });
            if !self.phases.in_chaos() {
                self.hosts[n].condition.reenabled = true;
                self.step(n, Input::Operate(Operation::Disable { off: false }), None);
            }
        }

        let level = self.hosts[n].capacity;
        if level < ROOMY {
            self.step(n, Input::Operate(Operation::Capacity { level }), None);
        }
    }

    /// Heals the driver faults of node `n`: its writes succeed, its store has space, and it is
    /// enabled. A node whose writes have failed loses power, because only a restart repairs it.
    pub(crate) fn heal_driver_faults(&mut self, n: usize) {
        if self.hosts[n].disk.failures() > 0 {
            self.crash(n, true);
        }

        let host = &mut self.hosts[n];
        let was_full = host.capacity < ROOMY;
        let was_disabled = host.disabled
            || matches!(host.disk.image.hard.disabled, Some(DisableReason::Operator(_)));
        host.write_fails = false;
        host.capacity = ROOMY;
        host.disabled = false;

        if host.process.is_none() {
            return;
        }
        if was_full {
            self.step(n, Input::Operate(Operation::Capacity { level: ROOMY }), None);
        }
        if was_disabled {
            self.hosts[n].condition.reenabled = true;
            self.step(n, Input::Operate(Operation::Disable { off: false }), None);
        }
    }

    /// Reports to the oracles that node `n` has definitely rejected the operation `op` for the
    /// reason `why`.
    pub(crate) fn note_rejection(&mut self, n: usize, op: u64, why: &'static str) {
        let host = &self.hosts[n];
        let node = host.id;
        let full = host.capacity < ROOMY;

        self.watch.see(Observation::OpDeclined { op, node, why });
        if !self.history.is_read(op) {
            self.report(n, Fact::WriteRejected(why));
        }
        if full && why == "commit-stalled" {
            self.watch.see(Observation::Met { mark: Point::StoreWasFull });
        }
    }
}
