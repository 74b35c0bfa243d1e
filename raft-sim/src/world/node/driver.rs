//! What drivers tell their nodes beside inputs of the protocol, and what is owed for it.
//!
//! A store that is full stays full across restarts, so its node is told again at
//! every start; a node out of service finds that on its own disk. Each has a promise that can be
//! held against it on the spot: no new write while the store takes none, no word while out of
//! service, and no label lost on the way.

use raft_core::{DisableReason, LogIndex, Role};

use crate::{
    oracle::{Observation, coverage::Mark},
    process::{Entry, Input, erased::Erased},
    schedule::{Expectation, Operation, driver::ROOMY, strike::Demand},
    world::{
        World,
        node::host::{Host, Lane},
    },
};

/// Why a node is to halt although its disk is intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Halts {
    /// An operator ends it.
    Asked,
    /// A write failed.
    WriteFailed,
}

impl World<'_> {
    /// What is to be told to node `n`; `None` if there is nothing true to say, or it would do harm
    /// that no operator may do.
    pub(crate) fn spelt_out(&self, n: usize, what: &Operation) -> Option<Operation> {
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
            Operation::PromoteNow { member } if self.is_behind(n, what) && !self.joins(*member) => {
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
        self.core().filter(counts).any(|host| {
            let image = &host.disk.image;
            let is_voter = view.voters.contains(&host.id);
            let is_witness = view.is_witness(host.id);
            // Who left as a witness and has not heard of it takes what arrives for stubs.
            let takes_stubs = host.view.is_witness(host.id);
            // The first voters began with all there was: nothing.
            let began = is_voter && self.voters.contains(&host.id) && host.life == 1;
            let empty = image.last() == LogIndex::ZERO && !began;
            let hollow = image.is_hollow() || takes_stubs || host.has_passed_over();
            (hollow && !is_witness) || empty || host.is_mute()
        })
    }

    /// Whether `member` takes in data, and only has no voice yet. A leader that is held to its reasons may be
    /// asked to count on it.
    fn joins(&self, member: u64) -> bool {
        let takes_data = |host: &Host| {
            let (image, own) = (&host.disk.image, &host.view);
            let stubs = image.is_hollow() || host.has_passed_over();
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
    pub(crate) fn halt(&mut self, n: usize, halts: Halts, input: Input<Erased>) -> bool {
        self.hosts[n].halts = Some(halts);
        self.step(n, input, None);
        let host = &mut self.hosts[n];
        // What strikes in this very step ends it as well.
        if host.halts.take().is_some() && host.process.is_some() {
            let (node, how) = (host.id, format!("it goes on although it was to halt: {halts:?}"));
            self.watch.see(Observation::ContractBroken { node, how: &how });
        }
        let mark = match halts {
            Halts::Asked => Mark::ShutDown,
            Halts::WriteFailed => Mark::WriteFailed,
        };
        self.watch.see(Observation::Met { mark });
        true
    }

    /// Write `sequence` of node `n` fails.
    pub(crate) fn fail_write(&mut self, n: usize, sequence: u64) {
        let write = self.hosts[n].disk.open.iter().find(|write| write.sequence == sequence);
        if let Some(ack) = write.map(|write| write.ack) {
            self.halt(n, Halts::WriteFailed, Input::PersistFailed(ack));
        }
    }

    /// Node `n` has halted: everything it had accepted has ended, or was handed out for apply.
    pub(crate) fn check_all_ended(&mut self, n: usize) {
        let host = &self.hosts[n];
        let handed = host.lane.iter().filter_map(|work| match work {
            Lane::Apply { entries, first_ticket: Some(first), .. } => {
                Some(*first..first.saturating_add(entries.len() as u64))
            }
            _ => None,
        });
        let handed = handed.flatten().filter(|ticket| host.tickets.contains_key(ticket)).count();
        // Clients of the layer are gone with their node.
        let asked = if self.layer.is_some() { handed } else { host.tickets.len() };
        let reads = if self.layer.is_some() { 0 } else { host.reads.len() };
        let open = asked - handed + reads + host.operations.len();
        if open > 0 {
            let (node, how) = (host.id, format!("it has halted and left {open} requests open"));
            self.watch.see(Observation::ContractBroken { node, how: &how });
        }
    }

    /// Node `n` took what it was told, and `begun` something that will end.
    pub(crate) fn has_been_told(&mut self, n: usize, what: &Operation, begun: bool) {
        let mark = match *what {
            Operation::Conditional { expect, .. } if begun && !expect.holds() => {
                let node = self.hosts[n].id;
                let how = "it changes a configuration that is not the expected one";
                self.watch.see(Observation::ContractBroken { node, how });
                return;
            }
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
                self.hosts[n].special.passive = priority == 0;
                self.hosts[n].special.barred = !can_lead;
                return;
            }
            Operation::Unreachable { peer } if self.hosts[n].view.role == Role::Leader => {
                let reaches = self.node_at(peer).is_some_and(|t| self.reaches(n, t));
                if reaches { Mark::UnreachableInError } else { Mark::UnreachableInTruth }
            }
            Operation::Disable { off } => {
                self.hosts[n].disabled = off;
                self.hosts[n].special.back_in_service = !off;
                if off { Mark::TakenOutOfService } else { Mark::PutBackIntoService }
            }
            _ => return,
        };
        self.watch.see(Observation::Met { mark });
    }

    /// Node `n` has started: its driver says what it cannot know.
    pub(crate) fn remind(&mut self, n: usize) {
        if matches!(self.hosts[n].disk.image.hard.disabled, Some(DisableReason::Operator(_))) {
            self.watch.see(Observation::Met { mark: Mark::OutOfServiceAfterRestart });
            if !self.in_chaos() {
                self.hosts[n].special.back_in_service = true;
                self.step(n, Input::Operate(Operation::Disable { off: false }), None);
            }
        }
        let level = self.hosts[n].capacity;
        if level < ROOMY {
            self.step(n, Input::Operate(Operation::Capacity { level }), None);
        }
    }

    /// Healing: stores have room and operators want every node.
    pub(crate) fn relieve(&mut self, n: usize) {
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
            self.hosts[n].special.back_in_service = true;
            self.step(n, Input::Operate(Operation::Disable { off: false }), None);
        }
    }

    /// Node `n` refuses a request for certain.
    pub(crate) fn note_refusal(&mut self, n: usize, op: u64, why: &'static str) {
        let host = &self.hosts[n];
        let (node, full) = (host.id, host.capacity < ROOMY);
        if host.view.role == Role::Leader && !self.history.is_read(op) {
            self.at_work.refused();
        }
        self.watch.see(Observation::OpDeclined { op, node, why });
        if why == "queue-full" && !self.history.is_read(op) {
            self.check_full(n);
        }
        if full && why == "commit-stalled" {
            self.watch.see(Observation::Met { mark: Mark::StoreWasFull });
        }
    }

    /// Node `n` takes a write, or appends one that waited.
    pub(crate) fn check_room(&mut self, n: usize) {
        let host = &self.hosts[n];
        // The layer keeps what its clients ask for, and offers it again.
        if host.capacity < ROOMY && self.layer.is_none() {
            let node = host.id;
            let how = "a write is taken although the store takes none";
            self.watch.see(Observation::ContractBroken { node, how });
        }
    }

    /// An entry is applied: labels go on from the last one, or stay.
    pub(crate) fn check_label(&mut self, n: usize, entry: &Entry) {
        let host = &mut self.hosts[n];
        let before = core::mem::replace(&mut host.label, entry.label);
        if entry.label < before {
            let (node, index, label) = (host.id, entry.position.index, entry.label);
            let how = format!("label {label} of entry {index} comes after label {before}");
            self.watch.see(Observation::ContractBroken { node, how: &how });
        }
    }

    /// Node `n` says something.
    pub(crate) fn check_in_service(&mut self, n: usize) {
        let host = &self.hosts[n];
        let stored = host.disk.image.hard.disabled.is_some() && !host.special.back_in_service;
        if host.disabled || stored {
            let node = host.id;
            let how = "it speaks although it is out of service";
            self.watch.see(Observation::ContractBroken { node, how });
        }
    }
}
