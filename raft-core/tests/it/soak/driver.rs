//! Random runs under the wildest driver that the contract allows.
//!
//! The other soaks poll a node empty after each step. Here any number of steps come
//! before a poll, polls stop in the middle, writes and reads complete in any order and are told in
//! another, each clock jumps, and power fails between any two of all that. Whatever is committed is
//! on a majority of disks at every moment; every proposal and read ends once; what was refused for
//! good is in no machine; no read is older than what was known to be applied when it was asked.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::{
    Capacity, ConfigAction, DisableReason, FetchFailure, FetchPurpose, Incarnation, Input, Instant,
    Issued, NodeId, OperationTicket, Options, Outcome, Priority, Proposal, ReadLevel, ReadRequest,
    ReadTicket, Role, SendFailure, Term, Ticket, TransferRequest,
};

use crate::{dice::Dice, rig::*};

/// What all runs together saw, to be sure that they were worth running.
#[derive(Debug, Default)]
struct Seen {
    applied: usize,
    superseded: usize,
    unknown: usize,
    refused: usize,
    reads: usize,
    fetched: usize,
    installed: usize,
    crashes: usize,
    leaders: usize,
    changes: usize,
}

/// How much of what a server handed out was looked at.
#[derive(Clone, Copy, Default)]
struct Looked {
    applies: usize,
    ends: usize,
    admitted: usize,
    ready: usize,
    failed: usize,
    operations: usize,
    fetches: usize,
}

struct Soak {
    rig: Rig,
    dice: Dice,
    /// Whether the members change.
    changes: bool,
    /// Whether reads by lease are asked for: then no clock jumps.
    leases: bool,
    /// The higher, the less goes wrong.
    calm: u64,
    /// How far each clock is ahead.
    skew: Vec<u64>,
    /// What happened at a server and was not yet told to its node, in any order.
    untold: Vec<Vec<Input>>,
    looked: Vec<Looked>,
    /// Open proposals and reads by server and ticket.
    proposals: BTreeMap<(u64, Ticket), u64>,
    reads: BTreeMap<(u64, ReadTicket), u64>,
    operations: BTreeSet<(u64, OperationTicket)>,
    minted: u64,
    /// Proposals that were refused for good, and those that some machine was given.
    dead: BTreeSet<Bytes>,
    given: BTreeSet<Bytes>,
    /// The highest index whose success was told.
    known: u64,
    committed: BTreeMap<u64, Term>,
    machines: BTreeMap<u64, u64>,
    leaders: BTreeMap<Term, u64>,
    seen: Seen,
}

fn options(seed: u64) -> Options {
    with(|o| {
        o.snapshot_entries = 5 + seed % 20;
        o.snapshot_keep_entries = seed % 3;
        o.retained_entries_max = 2 + seed % 9;
        o.snapshot_retry_ns = 20 * MS;
        o.append_entries_max = 1 + seed % 5;
        o.inflight_messages_max = 1 + (seed % 4) as u32;
        o.persist_inflight_max = 1 + (seed % 3) as u32;
        o.apply_inflight_entries_max = 1 + seed % 7;
        o.tail_entries_max = 8;
        o.entry_bytes_max = 64;
        o.commit_notice_ns = (seed % 2) * 5 * MS;
        o.pre_vote = !seed.is_multiple_of(4);
        o.check_quorum = !seed.is_multiple_of(5);
        o.buffer_while_candidate = seed.is_multiple_of(2);
        o.batch_delay_ns = (seed % 3) * MS;
        o.transfer_timeout_ns = 50 * MS;
        o.pending_after_loss_ns = 400 * MS;
        o.ready_lag_max = 8;
        o.lease = o.check_quorum && seed % 4 == 3;
    })
}

impl Soak {
    fn new(seed: u64) -> Self {
        let changes = seed.is_multiple_of(3);
        let rig = Rig::joined_by(3, 2 * u64::from(changes), options(seed));
        let count = rig.servers.len();
        let mut soak = Self {
            rig,
            dice: Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1),
            changes,
            leases: options(seed).lease,
            calm: 1 + seed % 7,
            skew: vec![0; count],
            untold: vec![Vec::new(); count],
            looked: vec![Looked::default(); count],
            proposals: BTreeMap::new(),
            reads: BTreeMap::new(),
            operations: BTreeSet::new(),
            minted: 0,
            dead: BTreeSet::new(),
            given: BTreeSet::new(),
            known: 0,
            committed: BTreeMap::new(),
            machines: BTreeMap::new(),
            leaders: BTreeMap::new(),
            seen: Seen::default(),
        };
        for id in soak.rig.ids() {
            soak.slow(id, true);
        }
        soak.rig.slow_parcels = true;
        for at in 0..count {
            soak.skew[at] = soak.dice.below(300 * MS);
        }
        soak
    }

    fn slow(&mut self, id: u64, slow: bool) {
        let server = self.rig.at(id);
        (server.slow_disk, server.slow_apply, server.slow_reads) = (slow, slow, slow);
        (server.slow_takes, server.late_polls) = (slow, slow);
    }

    /// Does something at a server by the clock of that server.
    fn by_clock<T>(&mut self, id: u64, act: impl FnOnce(&mut Rig) -> T) -> T {
        let now = self.rig.now;
        self.rig.now = now.plus(self.skew[id as usize - 1]);
        let result = act(&mut self.rig);
        self.rig.now = now;
        result
    }

    /// One input, and no poll.
    fn tell(&mut self, id: u64, input: Input) {
        let reads = matches!(input, Input::Read | Input::ReadWith(_));
        let floor = match &input {
            Input::ReadWith(request) if request.level == ReadLevel::Local => 0,
            _ => self.known,
        };
        let payload = self.minted;
        let Ok(accepted) = self.by_clock(id, |rig| rig.step_only(id, input)) else { return };
        match accepted.issued {
            Issued::Proposal(ticket) | Issued::Deferred(ticket) => {
                assert_eq!(self.proposals.insert((id, ticket), payload), None, "a ticket is new");
            }
            Issued::Read(ticket) => {
                assert!(reads && self.reads.insert((id, ticket), floor).is_none());
            }
            Issued::Operation(ticket) => assert!(self.operations.insert((id, ticket))),
            _ => {}
        }
    }

    /// Takes up to `most` outputs.
    fn poll(&mut self, id: u64, most: u64) {
        for _ in 0..most {
            if !self.by_clock(id, |rig| rig.poll_one(id)) {
                break;
            }
        }
        self.look_at_ends(id);
    }

    fn end(&mut self, id: u64, ticket: Ticket) -> Bytes {
        let number = self.proposals.remove(&(id, ticket));
        Bytes::from(number.unwrap_or_else(|| panic!("n{id}: {ticket} ends once")).to_string())
    }

    /// What a server handed out since the last time.
    fn look_at_ends(&mut self, id: u64) {
        let at = id as usize - 1;
        let from = self.looked[at];
        let server = &self.rig.servers[at];
        let admitted = server.admitted[from.admitted..].to_vec();
        let applies = server.applies[from.applies..].to_vec();
        let ends = server.ends[from.ends..].to_vec();
        let ready = server.ready[from.ready..].to_vec();
        let failed = server.failed_reads[from.failed..].to_vec();
        let operations = server.operations[from.operations..].to_vec();
        self.looked[at] = Looked {
            admitted: server.admitted.len(),
            applies: server.applies.len(),
            ends: server.ends.len(),
            ready: server.ready.len(),
            failed: server.failed_reads.len(),
            operations: server.operations.len(),
            ..from
        };
        for (deferred, ticket, _) in admitted {
            let number = self.proposals.remove(&(id, deferred)).expect("admitted once");
            assert_eq!(self.proposals.insert((id, ticket), number), None);
        }
        for apply in applies {
            for (offset, entry) in apply.entries.iter().enumerate() {
                self.given.insert(entry.entry.payload.clone());
                if let Some(first) = apply.first_ticket {
                    let payload = self.end(id, Ticket(first.0 + offset as u64));
                    assert_eq!(payload, entry.entry.payload, "a ticket ends with its own entry");
                    self.known = self.known.max(entry.position.index.0);
                    self.seen.applied += 1;
                }
            }
        }
        for (first, count, outcome) in ends {
            for offset in 0..count {
                let payload = self.end(id, Ticket(first.0 + offset));
                match outcome {
                    Outcome::Unknown(_) => self.seen.unknown += 1,
                    Outcome::Superseded => {
                        self.seen.superseded += 1;
                        self.dead.insert(payload);
                    }
                    _ => {
                        self.seen.refused += 1;
                        self.dead.insert(payload);
                    }
                }
            }
        }
        for (ticket, index, _) in ready {
            let floor = self.reads.remove(&(id, ticket)).expect("a read ends once");
            assert!(index.0 >= floor, "n{id} answers at {index} what was asked at {floor}");
            self.seen.reads += 1;
        }
        for (ticket, _) in failed {
            assert!(self.reads.remove(&(id, ticket)).is_some(), "a read ends once");
        }
        for (ticket, _) in operations {
            assert!(self.operations.remove(&(id, ticket)), "an operation ends once");
        }
    }

    fn look(&mut self) {
        for id in self.rig.ids() {
            let server = &self.rig.servers[id as usize - 1];
            let (node, machine) = (&server.node, server.machine);
            if !server.up {
                continue;
            }
            assert_eq!(node.halted(), None, "n{id} halted");
            // A witness's description of a machine has no state in it.
            if machine.hash != 0 {
                let known = *self.machines.entry(machine.applied).or_insert(machine.hash);
                assert_eq!(known, machine.hash, "n{id} differs at {}", machine.applied);
            }
            if node.role() == Role::Leader {
                let known = *self.leaders.entry(node.term()).or_insert(id);
                assert_eq!(known, id, "two leaders of term {}", node.term());
            }
            if let Some(term) = node.term_at(node.commit()) {
                let known = *self.committed.entry(node.commit().0).or_insert(term);
                assert_eq!(known, term, "n{id} committed another entry at {}", node.commit());
            }
        }
        let Some((index, term)) = self.committed.last_key_value() else { return };
        let position = at(term.0, *index);
        let holds = |server: &&Server| {
            let disk = &server.disk;
            disk.snapshot.as_ref().is_some_and(|image| image.meta.index().0 >= *index)
                || disk.log.iter().rev().any(|(held, _)| *held == position)
        };
        let copies = self.rig.servers.iter().filter(holds).count();
        assert!(self.changes || *index == 0 || copies >= 2, "{position} is on {copies} disks");
    }

    fn one_event(&mut self) {
        let id = 1 + self.dice.below(self.rig.servers.len() as u64);
        let at = id as usize - 1;
        let up = self.rig.at(id).up;
        match self.dice.below(64) {
            0..16 if !self.rig.net.is_empty() => {
                let nth = self.dice.below(self.rig.net.len() as u64) as usize;
                let envelope = self.rig.net.swap_remove(nth);
                if self.dice.below(12) == 0 {
                    self.rig.net.push(envelope.clone());
                }
                if self.rig.at(envelope.to.0).up && self.dice.below(20) > 0 {
                    self.tell(envelope.to.0, Input::Receive(Box::new(envelope)));
                }
            }
            16..18 => self.rig.pass(self.dice.below(8 * MS)),
            18..22 if up => self.tell(id, Input::Tick),
            22..34 if up => {
                let most = if self.dice.flip() { 1_000 } else { self.dice.below(4) };
                self.poll(id, most);
            }
            34..41 if up => self.disk(id),
            41..45 if up && !self.rig.at(id).lane.is_empty() => {
                let done = self.by_clock(id, |rig| rig.execute_next(id));
                self.untold[at].extend(done);
                if self.dice.flip() {
                    self.by_clock(id, |rig| rig.finish_takes(id));
                }
            }
            45..53 if up && !self.untold[at].is_empty() => {
                let nth = self.dice.below(self.untold[at].len() as u64) as usize;
                let input = self.untold[at].swap_remove(nth);
                self.tell(id, input);
            }
            53..57 if up => {
                let leader = self.rig.node(id).leader_hint().map_or(id, |leader| leader.0);
                let asked = if self.rig.at(leader).up { leader } else { id };
                self.propose(asked);
            }
            57 if up => self.read(id),
            58 if up && self.leases => self.read(id),
            58 if up && self.dice.below(self.calm) == 0 => self.request(id),
            59 => self.parcel(),
            60 if up && self.dice.below(8 * self.calm) == 0 => {
                let more = self.dice.below(4) as usize;
                self.rig.crash(id, more);
                self.untold[at].clear();
                self.proposals.retain(|(of, _), _| *of != id);
                self.reads.retain(|(of, _), _| *of != id);
                self.operations.retain(|(of, _)| *of != id);
                self.seen.crashes += 1;
            }
            61..63 if !up => self.by_clock(id, |rig| rig.restart(id)),
            63 if !self.leases && self.dice.below(8 * self.calm) == 0 => {
                self.skew[at] = self.dice.below(300 * MS)
            }
            _ => {}
        }
        self.look();
    }

    /// A write completes, or entries are read; the node hears of it later.
    fn disk(&mut self, id: u64) {
        let at = id as usize - 1;
        let open = self.rig.at(id).open.len() as u64;
        if open > 0 && self.dice.below(3) > 0 {
            let nth = self.dice.below(open) as usize;
            let server = self.rig.at(id);
            if !std::mem::replace(&mut server.open[nth].1, true) {
                let ack = server.open[nth].0.ack;
                while server.open.front().is_some_and(|(_, done)| *done) {
                    let (write, _) = server.open.pop_front().unwrap();
                    server.disk.publish(&write);
                }
                self.untold[at].push(Input::Persisted(ack));
            }
            return;
        }
        let Some(ask) = self.rig.at(id).fetches.get(self.looked[at].fetches).copied() else {
            return;
        };
        self.looked[at].fetches += 1;
        let entries = self.rig.entries_on_disk(id, ask);
        let failure = match self.dice.below(12) {
            0 => return,
            1 => Some(FetchFailure::Busy),
            _ => (entries.first() != Some(ask.first)).then_some(FetchFailure::Compacted),
        };
        self.seen.fetched += usize::from(matches!(ask.purpose, FetchPurpose::Replicate(_)));
        self.untold[at].push(match failure {
            Some(failure) => Input::EntriesReadFailed { id: ask.id, failure },
            None => Input::EntriesRead { id: ask.id, entries },
        });
    }

    fn propose(&mut self, id: u64) {
        self.minted += 1;
        let payload = Bytes::from(self.minted.to_string());
        let priority = if self.dice.below(3) == 0 { Priority::Low } else { Priority::High };
        let deadline = (self.dice.below(8) == 0)
            .then(|| self.rig.now.plus(self.skew[id as usize - 1] + self.dice.below(9 * MS)));
        let proposal = Proposal { payload: payload.clone(), priority, deadline, label: 0 };
        let input = match self.dice.flip() {
            true => Input::Propose(payload),
            false => Input::ProposeWith(Box::new(proposal)),
        };
        self.tell(id, input);
    }

    fn read(&mut self, id: u64) {
        let all =
            [ReadLevel::Linearizable, ReadLevel::ThroughLog, ReadLevel::Local, ReadLevel::Lease];
        let level = if self.leases { ReadLevel::Lease } else { all[self.dice.below(4) as usize] };
        self.tell(id, Input::ReadWith(ReadRequest { level, ..ReadRequest::default() }));
    }

    fn request(&mut self, id: u64) {
        let node = NodeId(1 + self.dice.below(self.rig.servers.len() as u64));
        let input = match self.dice.below(if self.changes { 20 } else { 12 }) {
            0 => Input::Campaign { min_term: Term(0) },
            1 => Input::StepDown,
            2 => Input::ForgetLeader,
            3 | 4 => Input::TransferLeader(TransferRequest {
                to: self.dice.flip().then_some(node),
                replace: self.dice.flip(),
            }),
            5 => Input::CancelTransfer,
            6 => Input::SetEligibility {
                priority: 1 + self.dice.below(10) as u8,
                can_lead: self.dice.below(3) > 0,
            },
            7 => {
                let all = [Capacity::All, Capacity::All, Capacity::ConfigOnly, Capacity::None];
                Input::Capacity(all[self.dice.below(4) as usize])
            }
            8 => Input::TakeSnapshot,
            9 => Input::Unreachable(node),
            10 => Input::Disable(DisableReason::Operator(1)),
            11 => Input::Enable,
            _ => {
                let action = match self.dice.below(7) {
                    0 | 1 => crate::membership::changes::add_voter(node.0),
                    5 => {
                        ConfigAction::AddVoter { node, incarnation: Incarnation(0), witness: true }
                    }
                    6 => ConfigAction::ToWitness { node },
                    2 => crate::membership::changes::remove(node.0),
                    3 => ConfigAction::Demote { node },
                    _ => ConfigAction::ReplaceVoters {
                        voters: [1, 2, 3, 4, 5].map(NodeId)[self.dice.below(3) as usize..].into(),
                        explicit_leave: false,
                    },
                };
                let change = raft_core::ConfigChange { expect: None, action, force: false };
                self.seen.changes += 1;
                Input::ChangeConfig(Box::new(change))
            }
        };
        self.tell(id, input);
    }

    fn parcel(&mut self) {
        if self.rig.parcels.is_empty() {
            return;
        }
        let nth = self.dice.below(self.rig.parcels.len() as u64) as usize;
        let parcel = self.rig.parcels.swap_remove(nth);
        let (from, to, id) = (parcel.from, parcel.send.to.0, parcel.send.id);
        if self.rig.at(to).up && self.dice.below(4) > 0 {
            let (term, origin) = (parcel.send.term.0, parcel.send.origin);
            let _refused =
                self.by_clock(to, |rig| rig.stage_of(to, parcel.image, (from, term, origin)));
            self.look_at_ends(to);
        }
        if self.rig.at(from).up && self.dice.below(6) > 0 {
            let report = match self.dice.flip() {
                true => Input::SnapshotSent(id),
                false => Input::SnapshotSendFailed { id, failure: SendFailure::Failed },
            };
            self.tell(from, report);
        }
    }

    /// Everything is repaired: all members end at the same place, and everything has ended.
    fn heal(&mut self) {
        let ahead = self.skew.iter().copied().max().unwrap_or(0);
        self.rig.now = Instant(self.rig.now.0 + ahead);
        for id in self.rig.ids() {
            if !self.rig.at(id).up {
                self.rig.restart(id);
            }
            for input in std::mem::take(&mut self.untold[id as usize - 1]) {
                let _stale = self.rig.step_only(id, input);
            }
            self.rig.drain(id);
            self.slow(id, false);
            self.rig.ack(id);
            while !self.rig.at(id).lane.is_empty() {
                if let Some(input) = self.rig.execute_next(id) {
                    self.rig.step(id, input).unwrap();
                }
            }
            self.rig.finish_takes(id);
            self.rig.drain(id);
            self.rig.step(id, Input::Capacity(Capacity::All)).unwrap();
            let eager = Input::SetEligibility { priority: 10, can_lead: true };
            self.rig.step(id, eager).unwrap();
            self.tell(id, Input::Enable);
            self.rig.drain(id);
        }
        self.rig.slow_parcels = false;
        self.rig.run(5_000 * MS);
        let leads = |rig: &Rig, id: u64| rig.node(id).role() == Role::Leader;
        let leader = self.rig.ids().into_iter().find(|id| leads(&self.rig, *id));
        let leader = leader.expect("somebody leads in the end");
        for id in self.rig.ids() {
            self.look_at_ends(id);
        }
        assert_eq!((&self.proposals, &self.reads), (&BTreeMap::new(), &BTreeMap::new()));
        assert!(self.operations.is_empty(), "{:?}", self.operations);
        self.rig.propose(leader, "last words");
        self.rig.run(1_000 * MS);
        self.look();
        let configuration = self.rig.node(leader).status().configuration;
        let data = |node: &NodeId| !configuration.is_witness(*node);
        let members = configuration.members().into_iter().filter(data);
        let end = self.rig.at(leader).machine;
        for member in members {
            assert_eq!(self.rig.at(member.0).machine, end, "{member} differs from n{leader}");
        }
        let both: Vec<_> = self.dead.intersection(&self.given).collect();
        assert!(both.is_empty(), "refused for good, and applied: {both:?}");
        for server in &self.rig.servers {
            self.seen.installed += server.installs.len();
            self.seen.leaders += server.roles.iter().filter(|r| r.0 == Role::Leader).count();
        }
    }
}

#[test]
fn no_legal_driver_breaks_a_promise() {
    let mut all = [0; 10];
    for seed in 1..=300 {
        let mut soak = Soak::new(seed);
        for _ in 0..4_000 {
            soak.one_event();
        }
        soak.heal();
        let Seen { applied, superseded, unknown, refused, reads, .. } = soak.seen;
        let Seen { fetched, installed, crashes, leaders, changes, .. } = soak.seen;
        let seen = [
            applied, superseded, unknown, refused, reads, fetched, installed, crashes, leaders,
            changes,
        ];
        all.iter_mut().zip(seen).for_each(|(sum, one)| *sum += one);
    }
    // A run that saw none of this proves nothing.
    assert!(all.iter().all(|count| *count > 10), "{all:?}");
}
