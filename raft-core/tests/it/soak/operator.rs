//! Random runs in which everything that can be asked of a node is asked, at every moment.
//!
//! Elections, transfers, changes of members and settings, disabling, reads of every
//! level and proposals of both priorities, while messages and snapshots come late, doubled or from
//! long ago, clocks go back, writes end in any order, nodes crash and disks are replaced. Whatever was
//! accepted ends once; what was refused for certain never happened; no read goes back behind what a
//! client was told; no lease lives beside a later leader; and when all is repaired the group works.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{
    Capacity, Change, ConfigAction, ConfigLevel, DisableReason, Envelope, Input, Instant,
    Lifecycle, LogIndex, NodeId, Outcome, Priority, Proposal, ReadLevel, ReadRequest, Role, Term,
    TransferRequest,
};

use crate::{dice::Dice, rig::*};

const NODES: u64 = 5;
const LEVELS: [ReadLevel; 4] =
    [ReadLevel::Linearizable, ReadLevel::Lease, ReadLevel::ThroughLog, ReadLevel::Local];

/// What one boot of a node has accepted and not ended.
#[derive(Debug, Default)]
struct Open {
    /// Which command is behind a ticket.
    writes: BTreeMap<u64, u64>,
    /// How far clients were told when a read was asked for; 0 for a local one.
    reads: BTreeMap<u64, u64>,
    operations: BTreeSet<u64>,
    /// Ends of commands handed out and not yet executed.
    answers: Vec<u64>,
}

/// What was seen, and how often.
#[derive(Debug, Default)]
struct Seen(BTreeMap<&'static str, usize>);

impl Seen {
    fn one(&mut self, what: &'static str) {
        *self.0.entry(what).or_default() += 1;
    }

    fn add(&mut self, other: &Self) {
        for (what, count) in &other.0 {
            *self.0.entry(what).or_default() += count;
        }
    }
}

struct Soak {
    seed: u64,
    rig: Rig,
    dice: Dice,
    /// How far each clock is behind the rig's.
    behind: [u64; NODES as usize],
    open: BTreeMap<u64, Open>,
    /// The highest index whose result a client has seen.
    told: u64,
    commands: u64,
    /// Commands that certainly never happened, and those that did.
    never: BTreeSet<u64>,
    happened: BTreeSet<u64>,
    machines: BTreeMap<u64, u64>,
    terms: BTreeMap<u64, Term>,
    leaders: BTreeMap<Term, u64>,
    /// A disk was replaced: whether the group can go on is then not certain.
    wiped: bool,
    /// Old messages, to come again at any time.
    old: Vec<Envelope>,
    seen: Seen,
}

impl Soak {
    fn new(seed: u64) -> Self {
        let options = with(|o| {
            o.lease = true;
            o.snapshot_entries = 5 + seed % 9;
            o.snapshot_keep_entries = seed % 4;
            o.retained_entries_max = 3 + seed % 9;
            o.snapshot_retry_ns = 20 * MS;
            o.ready_lag_max = 6;
            o.tail_entries_max = 12;
            o.append_entries_max = 4;
            o.proposals_max = 10;
            o.apply_queue_entries_max = 9;
            o.reads_max = 6;
            o.deferred_max = 4;
            o.batch_delay_ns = seed % 3 * 10 * MS;
            o.batch_max = 3;
            o.buffer_while_candidate = seed.is_multiple_of(2);
            o.pre_vote = !seed.is_multiple_of(5);
        });
        let mut rig = Rig::joined_by(3, NODES - 3, options);
        rig.slow_parcels = true;
        Self {
            seed,
            rig,
            dice: Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1),
            behind: [0; NODES as usize],
            open: BTreeMap::new(),
            told: 0,
            commands: 0,
            never: BTreeSet::new(),
            happened: BTreeSet::new(),
            machines: BTreeMap::new(),
            terms: BTreeMap::new(),
            leaders: BTreeMap::new(),
            wiped: false,
            old: Vec::new(),
            seen: Seen::default(),
        }
    }

    /// Does something at `id` by its own clock, and takes down what came of it.
    fn on<T>(&mut self, id: u64, act: impl FnOnce(&mut Rig, Instant) -> T) -> T {
        let time = self.rig.now;
        let own = Instant(time.0 - self.behind[id as usize - 1]);
        self.rig.now = own;
        let result = act(&mut self.rig, own);
        self.rig.now = time;
        result
    }

    // ---- the books -------------------------------------------------------------------------

    fn end_write(&mut self, id: u64, ticket: u64) -> u64 {
        let open = self.open.entry(id).or_default();
        let command = open.writes.remove(&ticket);
        command.unwrap_or_else(|| panic!("seed {}: n{id} ends {ticket} once more", self.seed))
    }

    /// Takes down what `id` handed out.
    fn book(&mut self, id: u64) {
        let server = self.rig.at(id);
        let admitted = std::mem::take(&mut server.admitted);
        let applies = std::mem::take(&mut server.applies);
        let ends = std::mem::take(&mut server.ends);
        let ready = std::mem::take(&mut server.ready);
        let levels = std::mem::take(&mut server.freshness);
        let unread = std::mem::take(&mut server.failed_reads);
        let operations = std::mem::take(&mut server.operations);
        let executed = server.machine.applied;
        for (deferred, ticket, _) in admitted {
            let command = self.end_write(id, deferred.0);
            self.open.entry(id).or_default().writes.insert(ticket.0, command);
        }
        for apply in applies {
            for (entry, at) in apply.entries.iter().zip(0..) {
                let command = std::str::from_utf8(&entry.entry.payload).unwrap_or("");
                let command = command.parse().unwrap_or(0);
                self.happened.insert(command);
                if let Some(first) = apply.first_ticket {
                    assert_eq!(self.end_write(id, first.0 + at), command, "the result of another");
                    self.seen.one("applied");
                    let answers = &mut self.open.entry(id).or_default().answers;
                    answers.push(entry.position.index.0);
                }
            }
        }
        for (first, count, outcome) in ends {
            for ticket in first.0..first.0 + count {
                let command = self.end_write(id, ticket);
                if matches!(outcome, Outcome::Unknown(_)) {
                    self.seen.one("unknown");
                } else {
                    self.never.insert(command);
                    self.seen.one("refused");
                }
            }
        }
        let open = self.open.entry(id).or_default();
        let told = open.answers.iter().copied().filter(|at| *at <= executed).max();
        open.answers.retain(|at| *at > executed);
        for ((ticket, index, _), (level, _)) in ready.into_iter().zip(levels) {
            let floor = open.reads.remove(&ticket.0).expect("a read ends once");
            assert!(index.0 >= floor, "seed {}: n{id} reads {index} behind {floor}", self.seed);
            assert!(index.0 <= executed, "read before it was applied");
            self.seen.one(match level {
                ReadLevel::Linearizable => "read by a round",
                ReadLevel::Lease => "read by lease",
                ReadLevel::ThroughLog => "read through the log",
                ReadLevel::Local => "read locally",
            });
        }
        for (ticket, _) in unread {
            open.reads.remove(&ticket.0).expect("a read fails once");
            self.seen.one("unread");
        }
        for (ticket, result) in operations {
            assert!(open.operations.remove(&ticket.0), "an operation ends once");
            self.seen.one(if result.is_ok() { "done" } else { "failed" });
        }
        self.told = self.told.max(told.unwrap_or(0));
    }

    fn look(&mut self) {
        for id in self.rig.ids() {
            if !self.rig.at(id).up {
                continue;
            }
            self.book(id);
            let server = self.rig.at(id);
            assert_eq!(server.halted, None, "n{id} halted");
            let (commit, machine) = (server.node.commit(), server.machine);
            let (term, known) = (server.node.term(), server.node.term_at(commit));
            let leads = server.node.role() == Role::Leader;
            let hash = *self.machines.entry(machine.applied).or_insert(machine.hash);
            assert_eq!(hash, machine.hash, "n{id} differs at {}", machine.applied);
            if let Some(known) = known {
                let first = *self.terms.entry(commit.0).or_insert(known);
                assert_eq!(first, known, "n{id} committed another entry at {commit}");
            }
            if leads {
                let first = *self.leaders.entry(term).or_insert(id);
                assert_eq!(first, id, "two leaders of term {term}");
                self.look_at_lease(id);
            }
        }
    }

    fn look_at_lease(&mut self, id: u64) {
        if self.rig.node(id).lease().is_err() {
            return;
        }
        let mut asked = self.rig.node(id).clone();
        let request = ReadRequest { level: ReadLevel::Lease, ..ReadRequest::default() };
        if self.on(id, |_, now| asked.read_with(now, request)).is_err() {
            return;
        }
        self.seen.one("leases");
        let rival =
            |s: &&Server| s.up && s.node.role() == Role::Leader && s.node.term() > asked.term();
        let rival = self.rig.servers.iter().find(rival).map(|s| s.node.id());
        assert_eq!(rival, None, "seed {}: n{id} holds a lease in {}", self.seed, asked.term());
    }

    // ---- what happens ----------------------------------------------------------------------

    fn leader(&self) -> Option<u64> {
        let leads = |s: &&Server| s.up && s.node.role() == Role::Leader;
        let leader = self.rig.servers.iter().filter(leads).max_by_key(|s| s.node.term());
        leader.map(|s| s.node.id().0)
    }

    fn deliver(&mut self, envelope: Envelope) {
        let to = envelope.to.0;
        if self.rig.at(to).up {
            let _refused = self.on(to, |rig, _| rig.receive(envelope));
        }
    }

    fn network(&mut self) {
        for _ in 0..self.rig.net.len().min(4) {
            let at = self.dice.below(self.rig.net.len().min(10) as u64) as usize;
            let envelope = self.rig.net.remove(at);
            if self.dice.below(8) == 0 {
                let slot = self.dice.below(200) as usize;
                if slot < self.old.len() {
                    self.old[slot] = envelope.clone();
                } else {
                    self.old.push(envelope.clone());
                }
            }
            if self.dice.below(20) > 0 {
                self.deliver(envelope);
            }
        }
        if self.dice.below(4) == 0 && !self.old.is_empty() {
            let at = self.dice.below(self.old.len() as u64) as usize;
            self.deliver(self.old[at].clone());
        }
    }

    fn time(&mut self) {
        self.rig.pass(self.dice.below(20 * MS));
        for id in self.rig.ids() {
            if self.rig.at(id).up {
                self.on(id, |rig, now| {
                    if rig.node(id).deadline().is_some_and(|due| due <= now) {
                        rig.step(id, Input::Tick).unwrap();
                    }
                });
            }
        }
    }

    fn write(&mut self, id: u64) {
        self.commands += 1;
        let command = self.commands;
        let priority = if self.dice.flip() { Priority::High } else { Priority::Low };
        let wait = self.dice.below(100 * MS);
        let deadline = self.dice.below(3) == 0;
        let payload = format!("{command}").into();
        let result = self.on(id, |rig, now| {
            let deadline = deadline.then(|| now.plus(wait));
            let proposal = Proposal { payload, priority, deadline, label: 0 };
            rig.at(id).node.propose_with(now, proposal)
        });
        match result {
            Ok(ticket) => {
                let before = self.open.entry(id).or_default().writes.insert(ticket.0, command);
                assert_eq!(before, None, "a ticket given twice");
            }
            Err(_) => assert!(self.never.insert(command)),
        }
        self.on(id, |rig, _| rig.drain(id));
    }

    fn read(&mut self, id: u64) {
        let level = LEVELS[self.dice.below(4) as usize];
        let ahead = self.dice.below(8).saturating_sub(4);
        let (bounded, wait) = (self.dice.flip(), self.dice.below(200 * MS));
        let min_index =
            if ahead > 0 { LogIndex(self.rig.commit(id) + ahead) } else { LogIndex::ZERO };
        let result = self.on(id, |rig, now| {
            let deadline = bounded.then(|| now.plus(wait));
            rig.at(id).node.read_with(now, ReadRequest { level, min_index, deadline })
        });
        if let Ok(ticket) = result {
            let floor = if level == ReadLevel::Local { 0 } else { self.told };
            let reads = &mut self.open.entry(id).or_default().reads;
            assert_eq!(reads.insert(ticket.0, floor.max(min_index.0)), None);
        }
        self.on(id, |rig, _| rig.drain(id));
    }

    /// An input that gives a ticket, if it is accepted.
    fn operate(&mut self, id: u64, input: Input) {
        let result = self.on(id, |rig, _| rig.step_only(id, input));
        if let Ok(accepted) = result
            && let raft_core::Issued::Operation(ticket) = accepted.issued
        {
            assert!(self.open.entry(id).or_default().operations.insert(ticket.0));
        }
        self.on(id, |rig, _| rig.drain(id));
    }

    fn change(&mut self, id: u64) {
        let node = NodeId(1 + self.dice.below(NODES));
        let incarnation = self.rig.at(node.0).disk.hard.incarnation;
        let action = match self.dice.below(9) {
            0..4 => ConfigAction::AddVoter { node, incarnation, witness: false },
            4..6 => ConfigAction::Remove { node },
            6 => ConfigAction::Demote { node },
            7 => {
                let set = 1 + self.dice.below((1 << NODES) - 1);
                let voters = (1..=NODES).filter(|id| set >> (id - 1) & 1 == 1).map(NodeId);
                ConfigAction::ReplaceVoters { voters: voters.collect(), explicit_leave: false }
            }
            _ => {
                let mut settings = *self.rig.node(id).settings();
                settings.lease = self.dice.below(4) > 0;
                settings.heartbeat_ns = (20 + self.dice.below(40)) * MS;
                settings.election_min_ns = (100 + self.dice.below(100)) * MS;
                ConfigAction::SetSettings(settings)
            }
        };
        let result = self.on(id, |rig, now| {
            let change = raft_core::ConfigChange { expect: None, action, force: false };
            rig.at(id).node.change(now, change)
        });
        if let Ok(Change::Begun(ticket)) = result {
            assert!(self.open.entry(id).or_default().operations.insert(ticket.0));
        }
        self.on(id, |rig, _| rig.drain(id));
    }

    fn request(&mut self, id: u64) {
        let other = NodeId(1 + self.dice.below(NODES));
        let input = match self.dice.below(16) {
            0 => Input::Campaign { min_term: Term(0) },
            1 => Input::Campaign { min_term: self.rig.node(id).term().next().unwrap() },
            2 => Input::ForgetLeader,
            3 => Input::StepDown,
            4..7 => {
                let to = self.dice.flip().then_some(other);
                Input::TransferLeader(TransferRequest { to, replace: self.dice.flip() })
            }
            7 => Input::CancelTransfer,
            8 => {
                let priority = self.dice.below(11) as u8;
                Input::SetEligibility { priority, can_lead: self.dice.below(4) > 0 }
            }
            9 => Input::SetEligibility { priority: 10, can_lead: true },
            10 => Input::Capacity(Capacity::ConfigOnly),
            11..13 => Input::Capacity(Capacity::All),
            13 => Input::Unreachable(other),
            14 if self.dice.below(3) == 0 => Input::Disable(DisableReason::Operator(self.seed)),
            _ => Input::Enable,
        };
        self.operate(id, input);
    }

    fn one_event(&mut self) {
        let id = 1 + self.dice.below(NODES);
        let up = self.rig.at(id).up;
        let asked = if self.dice.below(4) == 0 { id } else { self.leader().unwrap_or(id) };
        match self.dice.below(64) {
            0..26 => self.network(),
            26..36 => self.time(),
            36..41 if self.rig.at(asked).up => self.write(asked),
            41..45 if self.rig.at(asked).up => self.read(asked),
            45..47 if self.rig.at(asked).up => self.change(asked),
            47..50 if self.rig.at(asked).up => self.request(asked),
            50 if up => {
                let server = self.rig.at(id);
                server.slow_disk = !server.slow_disk;
                if !server.slow_disk {
                    self.on(id, |rig, _| rig.ack(id));
                }
            }
            51..54 if up && !self.rig.at(id).open.is_empty() => {
                let nth = self.dice.below(self.rig.at(id).open.len() as u64) as usize;
                if !self.rig.at(id).open[nth].1 {
                    self.on(id, |rig, _| rig.ack_nth(id, nth)).unwrap();
                }
            }
            54 if up => {
                self.rig.at(id).slow_apply ^= true;
                self.work_off(id);
            }
            55..57 if up && !self.rig.at(id).lane.is_empty() => self.work(id),
            57 if up && self.dice.below(5) == 0 => {
                let more = self.dice.below(4) as usize;
                self.book(id);
                self.open.remove(&id);
                self.rig.crash(id, more);
            }
            58..60 if !up => self.on(id, |rig, _| rig.restart(id)),
            60 if self.seed.is_multiple_of(3) && self.dice.below(20) == 0 => self.wipe(id),
            63 => self.parcel(),
            61 if self.dice.below(6) == 0 => {
                self.behind[id as usize - 1] += self.dice.below(200 * MS);
            }
            62 => {
                let side = self.dice.below(1 << NODES);
                let inside = |node: NodeId| side >> (node.0 - 1) & 1;
                self.rig.net.retain(|e| inside(e.from) == inside(e.to));
            }
            _ => {}
        }
        self.look();
    }

    /// The disk is gone; a new one takes its place, and says so.
    fn wipe(&mut self, id: u64) {
        if self.rig.at(id).up {
            self.book(id);
            self.open.remove(&id);
            self.rig.crash(id, 0);
        }
        let server = self.rig.at(id);
        let mut hard = hard_state(id);
        hard.incarnation.0 = server.disk.hard.incarnation.0 + 10;
        server.disk = Disk::empty(hard);
        server.blank = true;
        self.wiped = true;
    }

    /// A snapshot arrives, or arrives again, or does not.
    fn parcel(&mut self) {
        if self.rig.parcels.is_empty() {
            return;
        }
        let at = self.dice.below(self.rig.parcels.len() as u64) as usize;
        let parcel = self.rig.parcels[at].clone();
        if self.dice.below(3) > 0 {
            self.rig.parcels.remove(at);
        }
        let (from, to, id) = (parcel.from, parcel.send.to.0, parcel.send.id);
        if self.rig.at(to).up && self.dice.below(5) > 0 {
            let (term, origin) = (parcel.send.term.0, parcel.send.origin);
            let _refused =
                self.on(to, |rig, _| rig.stage_of(to, parcel.image, (from, term, origin)));
        }
        if self.rig.at(from).up && self.dice.below(4) > 0 {
            let _stale = self.on(from, |rig, _| rig.step(from, Input::SnapshotSent(id)));
        }
    }

    /// One line a node.
    fn story(&self) -> String {
        let line = |server: &Server| {
            let (node, (parts, index, _)) =
                (&server.node, server.node.configuration(ConfigLevel::InForce));
            format!("\n{} {:?} at {index} {:?}", node.status(), node.lifecycle(), parts.parts())
        };
        self.rig.servers.iter().map(line).collect()
    }

    /// The machine does the next piece of its work.
    fn work(&mut self, id: u64) {
        self.on(id, |rig, _| {
            if let Some(input) = rig.execute_next(id) {
                let _before_an_install = rig.step(id, input);
            }
            rig.finish_takes(id);
            rig.drain(id);
        });
    }

    fn work_off(&mut self, id: u64) {
        while !self.rig.at(id).slow_apply && !self.rig.at(id).lane.is_empty() {
            self.work(id);
        }
    }

    // ---- the end ---------------------------------------------------------------------------

    fn converged(&mut self) {
        let leader = self.leader().unwrap_or_else(|| panic!("seed {}: nobody leads", self.seed));
        let commit = self.rig.commit(leader);
        assert_eq!(commit, self.rig.node(leader).last().index.0, "seed {}", self.seed);
        let (configuration, ..) = self.rig.node(leader).configuration(ConfigLevel::InForce);
        for member in configuration.members() {
            let server = self.rig.at(member.0);
            let at = (server.node.commit().0, server.machine.applied);
            assert_eq!(at, (commit, commit), "seed {}: {member}: {}", self.seed, self.story());
        }
    }

    /// Everything is repaired: the group works, and every request has its end.
    fn heal(&mut self) {
        self.rig.slow_parcels = false;
        // From here on clocks agree again, which is a jump that no lease allows.
        self.behind = [0; NODES as usize];
        for id in self.rig.ids() {
            self.rig.at(id).slow_disk = false;
            self.rig.at(id).slow_apply = false;
            if !self.rig.at(id).up {
                self.rig.restart(id);
            }
            self.rig.ack(id);
            self.work_off(id);
            self.operate(id, Input::SetEligibility { priority: 10, can_lead: true });
            self.operate(id, Input::Capacity(Capacity::All));
            if self.rig.node(id).lifecycle() == Lifecycle::Disabled {
                self.seen.one("disabled in the end");
            }
            self.operate(id, Input::Enable);
        }
        for _ in 0..12 {
            self.rig.run(1_000 * MS);
            if let Some(leader) = self.leader() {
                self.write(leader);
            }
        }
        self.rig.run(2_000 * MS);
        for id in self.rig.ids() {
            self.book(id);
        }
        if !self.wiped {
            self.converged();
        }
        for _ in &self.leaders {
            self.seen.one("led");
        }
        for id in self.rig.ids() {
            self.on(id, |rig, _| rig.step(id, Input::Shutdown)).unwrap();
            self.book(id);
            let open = self.open.remove(&id).unwrap_or_default();
            let left = open.writes.len() + open.reads.len() + open.operations.len();
            assert_eq!(left, 0, "seed {}: n{id} owes answers: {open:?}", self.seed);
        }
        let lie = self.never.intersection(&self.happened).next();
        assert_eq!(lie, None, "seed {}: refused, and done all the same", self.seed);
    }
}

#[test]
fn whatever_is_asked_at_any_moment_ends_once_and_truly() {
    let mut all = Seen::default();
    for seed in 1..=100 {
        let mut soak = Soak::new(seed);
        for _ in 0..2_000 {
            soak.one_event();
        }
        soak.heal();
        all.add(&soak.seen);
    }
    // A run that saw none of this proves nothing.
    assert!(all.0.iter().all(|(_, count)| *count > 20), "{all:?}");
}
