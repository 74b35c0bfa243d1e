//! What drivers report to their nodes in addition to the inputs of the protocol.
//!
//! A store that is full stays full across restarts, so its node is told again at
//! every start; a node out of service finds that on its own disk.

use raft_core::{DisableReason, LogIndex, Role};

use crate::{
    oracle::{Fact, Observation, coverage::Mark},
    process::{Input, erased::Erased},
    schedule::{Expectation, Operation, driver::ROOMY, strike::Demand},
    world::{World, node::host::Host},
};

/// Why a node is to halt although its disk is intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HaltReason {
    /// An operator ends it.
    Shutdown,
    /// A write failed.
    WriteFailed,
}

impl World<'_> {
    /// What is to be told to node `n`; `None` if there is nothing true to say, or it would do harm
    /// that no operator may do.
    pub(crate) fn resolve_operation(&self, n: usize, what: &Operation) -> Option<Operation> {
        match what {
            Operation::Capacity { .. } | Operation::FailWrite | Operation::Shutdown
                if !self.kind.promises.operable =>
            {
                None
            }
            Operation::Unreachable { peer: 0 } => {
                let peer = (0..self.hosts.len()).find(|t| *t != n && !self.reaches(n, *t))?;
                Some(Operation::Unreachable { peer: self.hosts[peer].id.0 })
            }
            // A vote for who lacks the data may leave a group that can commit nothing, and so has
            // no snapshot to give it: the check that is forced away is there for this.
            Operation::Conditional { expect, force: true, what } if self.is_behind(n, what) => {
                Some(Operation::Conditional { expect: *expect, force: false, what: what.clone() })
            }
            // To vote without its data it must have some, or the group may have none left.
            Operation::PromoteNow { member }
                if self.is_behind(n, what) && !self.is_catching_up(*member) =>
            {
                Some(Operation::Promote { member: *member })
            }
            // The survivors of a lost majority are needed.
            Operation::Disable { off: true } if self.recovering.has_begun() => None,
            _ => Some(what.clone()),
        }
    }

    /// Whether `what`, asked of node `n`, gives a vote to a disk that was not brought level yet (a
    /// former witness's, an empty one, or one that has no voice), or leaves the group to such.
    fn is_behind(&self, n: usize, what: &Operation) -> bool {
        let view = &self.hosts[n].view;
        let named: &[u64] = match what {
            Operation::AddVoter { member, witness: false, .. }
            | Operation::Promote { member }
            | Operation::PromoteNow { member } => std::slice::from_ref(member),
            Operation::ReplaceVoters { voters, .. } => voters,
            Operation::Demote { .. }
            | Operation::Remove { .. }
            | Operation::ToWitness { .. }
            | Operation::LeaveJoint => &[],
            _ => return false,
        };
        let counts = |host: &&Host| match named {
            [] => view.members.contains(&host.id),
            named => named.contains(&host.id.0),
        };
        self.healed_nodes().filter(counts).any(|host| {
            let image = &host.disk.image;
            let is_voter = view.voters.contains(&host.id);
            let is_witness = view.is_witness(host.id);
            // Who left as a witness and has not heard of it takes what arrives for stubs.
            let takes_stubs = host.view.is_witness(host.id);
            // The first voters began with all there was: nothing.
            let began = is_voter && self.voters.contains(&host.id) && host.life == 1;
            let empty = image.last() == LogIndex::ZERO && !began;
            let hollow = image.is_hollow() || takes_stubs || host.skipped_as_witness();
            (hollow && !is_witness) || empty || host.cannot_vote()
        })
    }

    /// Whether `member` takes in data, and only has no voice yet. A leader that is held to its reasons may be
    /// asked to count on it.
    fn is_catching_up(&self, member: u64) -> bool {
        let takes_data = |host: &Host| {
            let (image, own) = (&host.disk.image, &host.view);
            let stubs = image.is_hollow() || host.skipped_as_witness();
            image.last() > LogIndex::ZERO && !stubs && !own.voters.contains(&host.id)
        };
        let host = self.node_at(member).map(|at| &self.hosts[at]);
        self.strict.demands(Demand::Reasons) && host.is_some_and(takes_data)
    }

    /// Whether a transport could bring a message from `n` to `t` and back.
    fn reaches(&self, n: usize, t: usize) -> bool {
        let links = &self.net.links;
        self.hosts[t].process.is_some() && !links.is_cut(n, t) && !links.is_cut(t, n)
    }

    /// Gives node `n` a reason to halt for this boot. It must, whatever it is busy with.
    pub(crate) fn halt(&mut self, n: usize, halts: HaltReason, input: Input<Erased>) -> bool {
        self.hosts[n].halts = Some(halts);
        self.step(n, input, None);
        let host = &mut self.hosts[n];
        // What strikes in this very step ends it as well.
        if host.halts.take().is_some() && host.process.is_some() {
            self.report(n, Fact::SurvivedHalt { write_failed: halts == HaltReason::WriteFailed });
        }
        let mark = match halts {
            HaltReason::Shutdown => Mark::ShutDown,
            HaltReason::WriteFailed => Mark::WriteFailed,
        };
        self.watch.see(Observation::Met { mark });
        true
    }

    /// Write `sequence` of node `n` fails.
    pub(crate) fn fail_write(&mut self, n: usize, sequence: u64) {
        let write = self.hosts[n].disk.open.iter().find(|write| write.sequence == sequence);
        if let Some(ack) = write.map(|write| write.ack) {
            self.halt(n, HaltReason::WriteFailed, Input::PersistFailed(ack));
        }
    }

    /// Node `n` took what it was told, and `begun` something that will end.
    pub(crate) fn on_operation_accepted(&mut self, n: usize, what: &Operation, begun: bool) {
        if begun {
            self.report(n, Fact::OperationStarted(what));
        }
        let mark = match *what {
            Operation::Conditional { expect, .. } if begun && !expect.holds() => return,
            Operation::Conditional { expect, force, .. } if begun => {
                if force {
                    self.watch.see(Observation::Met { mark: Mark::ChangeForced });
                }
                if expect == Expectation::Nothing {
                    return;
                }
                Mark::ChangeExpected
            }
            Operation::TakeSnapshot => Mark::SnapshotAsked,
            Operation::Eligibility { priority, can_lead } => {
                self.hosts[n].condition.passive = priority == 0;
                self.hosts[n].condition.barred = !can_lead;
                return;
            }
            Operation::Unreachable { peer } if self.hosts[n].view.role == Role::Leader => {
                let reaches = self.node_at(peer).is_some_and(|t| self.reaches(n, t));
                if reaches { Mark::UnreachableInError } else { Mark::UnreachableInTruth }
            }
            Operation::Disable { off } => {
                self.hosts[n].disabled = off;
                self.hosts[n].condition.reenabled = !off;
                if off { Mark::TakenOutOfService } else { Mark::PutBackIntoService }
            }
            _ => return,
        };
        self.watch.see(Observation::Met { mark });
    }

    /// Node `n` has started: its driver says what it cannot know.
    pub(crate) fn restore_driver_state(&mut self, n: usize) {
        if matches!(self.hosts[n].disk.image.hard.disabled, Some(DisableReason::Operator(_))) {
            self.watch.see(Observation::Met { mark: Mark::OutOfServiceAfterRestart });
            if !self.in_chaos() {
                self.hosts[n].condition.reenabled = true;
                self.step(n, Input::Operate(Operation::Disable { off: false }), None);
            }
        }
        let level = self.hosts[n].capacity;
        if level < ROOMY {
            self.step(n, Input::Operate(Operation::Capacity { level }), None);
        }
    }

    /// Healing: stores have room and operators want every node.
    pub(crate) fn heal_driver_faults(&mut self, n: usize) {
        let host = &mut self.hosts[n];
        host.write_fails = false;
        let was_full = core::mem::replace(&mut host.capacity, ROOMY) < ROOMY;
        let stored = matches!(host.disk.image.hard.disabled, Some(DisableReason::Operator(_)));
        let was_off = core::mem::take(&mut host.disabled) || stored;
        if host.process.is_none() {
            return;
        }
        if was_full {
            self.step(n, Input::Operate(Operation::Capacity { level: ROOMY }), None);
        }
        if was_off {
            self.hosts[n].condition.reenabled = true;
            self.step(n, Input::Operate(Operation::Disable { off: false }), None);
        }
    }

    /// Node `n` refuses a request for certain.
    pub(crate) fn note_rejection(&mut self, n: usize, op: u64, why: &'static str) {
        let host = &self.hosts[n];
        let (node, full) = (host.id, host.capacity < ROOMY);

        self.watch.see(Observation::OpDeclined { op, node, why });
        if !self.history.is_read(op) {
            self.report(n, Fact::WriteRejected(why));
        }
        if full && why == "commit-stalled" {
            self.watch.see(Observation::Met { mark: Mark::StoreWasFull });
        }
    }
}
