//! One node's host: starts the process, carries out its work, keeps its disk and machine.
//!
//! The host is what a user's driver would be, done right: writes in order on one
//! lane, applying in order on the other, everything else at once. It also keeps the accounts that
//! a contract can be held against: which tickets are open, which reads, which writes.

use std::collections::VecDeque;

use raft_core::{LogIndex, NodeId, PeerStatus, Role, SnapshotMeta, Term};

use crate::world::{
    Event, World, clock::Clock, faults::member::Condition, node::chunks::Transfers,
    node::driver::HaltReason, node::overrides::NodeOverrides, observe::differ, queue::Class,
};
use crate::{
    collections::FixedMap,
    disk::{Disk, latency},
    oracle::{Fact, Observation, RequestKind, coverage::Mark},
    process::{
        Answer, Changed, Effect, Ending, Entry, Input, NodeView, Stepped,
        erased::{Erased, Running},
    },
    schedule::driver::ROOMY,
    units::Ns,
    workload::{
        kv::Machine,
        reads::{Level, ReadHow},
    },
    world::clients::history::ClientResult,
};

/// Whom a ticket belongs to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientRequest {
    pub(crate) client: u32,
    pub(crate) attempt: u64,
    pub(crate) op: u64,
    /// The key of a read.
    pub(crate) key: u32,
    /// How a read was asked for.
    pub(crate) how: ReadHow,
    /// A read: the least index that may answer it.
    pub(crate) least: LogIndex,
    /// When the request came.
    pub(crate) at: Ns,
}

/// Work on the apply lane.
#[derive(Debug)]
pub(crate) enum ApplyWork {
    Apply { entries: Vec<Entry>, first_ticket: Option<u64>, skipped: bool },
    Role(Role, Term),
    Take { id: u64, meta: Box<SnapshotMeta> },
    Install(Box<SnapshotMeta>),
}

/// One node.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) process: Option<Running>,
    pub(crate) shadow: Option<Running>,
    pub(crate) shadowed: bool,
    pub(crate) shadow_steps: u64,
    /// Starts so far.
    pub(crate) boot: u64,
    /// It refused to start from its disk.
    pub(crate) refused: bool,
    /// It is not part of the healed core and starts no more.
    pub(crate) excluded: bool,
    pub(crate) paused_until: Ns,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk<u64>,
    pub(crate) machine: Machine,
    /// Entries that its durable machine was told to skip.
    pub(crate) skipped: Vec<LogIndex>,
    /// The machine stands still at an entry it cannot apply.
    pub(crate) machine_failed: bool,
    /// Which life of its disk this is, from 1.
    pub(crate) life: u64,
    /// Its disk was lost, and its old life is still a member: it stays down.
    pub(crate) gone: bool,
    /// It could not vote when it went down.
    pub(crate) could_not_vote: bool,
    /// The protocol level it is started with.
    pub(crate) level: u8,
    /// What its store can take: 2 everything, 1 configurations only, 0 nothing.
    pub(crate) capacity: u8,
    /// An operator took it out of service in this boot.
    pub(crate) disabled: bool,
    /// Its next write fails.
    pub(crate) write_fails: bool,
    /// It has been given a reason to halt.
    pub(crate) halts: Option<HaltReason>,
    pub(crate) apply_queue: VecDeque<ApplyWork>,
    pub(crate) applying: bool,
    /// Batches begun in this boot.
    pub(crate) batch: u64,
    pub(crate) view: Box<NodeView>,
    pub(crate) before: Box<NodeView>,
    /// World time of the timer event that counts, and the local deadline it was made for.
    pub(crate) timer_at: Ns,
    pub(crate) timer_local: Ns,
    pub(crate) timer_generation: u32,
    pub(crate) tickets: FixedMap<u64, ClientRequest>,
    pub(crate) reads: FixedMap<u64, ClientRequest>,
    /// Operators' requests accepted and not ended.
    pub(crate) operations: Vec<u64>,
    /// The last of them that was a transfer.
    pub(crate) transfer: Option<u64>,
    /// Confirmed reads that wait for the machine.
    pub(crate) ready: Vec<(LogIndex, ClientRequest)>,
    /// In what it is unlike the others.
    pub(crate) overrides: NodeOverrides,
    /// The lasting effects of faults and operator requests on this node.
    pub(crate) condition: Condition,
    /// Snapshots in chunks, on their way out and in.
    pub(crate) transfers: Transfers,
}

impl Host {
    pub(crate) fn new(id: NodeId, clock: Clock, shadowed: bool, level: u8) -> Self {
        Self {
            id,
            process: None,
            shadow: None,
            shadowed,
            shadow_steps: 0,
            boot: 0,
            refused: false,
            excluded: false,
            paused_until: 0,
            clock,
            disk: Disk::new(),
            machine: Machine::new(),
            skipped: Vec::new(),
            machine_failed: false,
            life: 1,
            gone: false,
            could_not_vote: false,
            level,
            capacity: ROOMY,
            disabled: false,
            write_fails: false,
            halts: None,
            apply_queue: VecDeque::new(),
            applying: false,
            batch: 0,
            view: Box::default(),
            before: Box::default(),
            timer_at: Ns::MAX,
            timer_local: Ns::MAX,
            timer_generation: 0,
            tickets: FixedMap::default(),
            reads: FixedMap::default(),
            operations: Vec::new(),
            transfer: None,
            ready: Vec::new(),
            overrides: NodeOverrides::default(),
            condition: Condition::default(),
            transfers: Transfers::default(),
        }
    }

    /// Whether it followed something as a witness, whatever that was: its machine has not seen it.
    pub(crate) fn skipped_as_witness(&self) -> bool {
        self.process.is_some() && self.view.applied > self.machine.applied()
    }

    /// Whether the disk by which the group knows it is lost.
    pub(crate) const fn is_lost(&self) -> bool {
        self.gone || self.condition.unannounced
    }

    /// Whether it could not give a vote, or could not when it went down.
    pub(crate) fn cannot_vote(&self) -> bool {
        self.process.as_ref().map_or(self.could_not_vote, |process| !process.can_vote())
    }

    /// What it knows of its peers, if it leads.
    pub(crate) fn peers(&self) -> Vec<PeerStatus> {
        self.process.as_ref().map_or_else(Vec::new, |it| it.peers())
    }

    /// Timer events in the queue no longer count.
    pub(crate) fn cancel_timer(&mut self) {
        self.timer_at = Ns::MAX;
        self.timer_local = Ns::MAX;
        self.timer_generation = self.timer_generation.wrapping_add(1);
    }

    /// Whether `batch` is the one being applied.
    pub(crate) fn is_applying(&self, batch: u64) -> bool {
        self.applying && self.batch == batch
    }

    /// The index of a snapshot that waits in the apply queue to be installed.
    fn pending_install(&self) -> Option<LogIndex> {
        self.apply_queue.iter().find_map(|work| match work {
            ApplyWork::Install(meta) => Some(meta.index()),
            _ => None,
        })
    }

    /// The index of the last entry in the apply queue, if the queue ends with entries.
    fn last_to_apply(&self) -> Option<LogIndex> {
        let ApplyWork::Apply { entries, .. } = self.apply_queue.back()? else { return None };
        Some(entries.last()?.position.index)
    }

    /// The number of pending proposals whose entries are in the apply queue.
    fn proposals_in_apply_queue(&self) -> usize {
        let tickets = self.apply_queue.iter().filter_map(|work| match work {
            ApplyWork::Apply { entries, first_ticket: Some(first), .. } => {
                Some(*first..first.saturating_add(entries.len() as u64))
            }
            _ => None,
        });
        tickets.flatten().filter(|ticket| self.tickets.contains_key(ticket)).count()
    }

    /// Nothing waits to be applied.
    pub(crate) fn apply_queue_is_empty(&self) -> bool {
        self.apply_queue.is_empty()
    }
}

/// More outputs of one step than any system can mean.
const OUTPUTS_MAX: usize = 100_000;
/// Checks that scan all pending requests run in one of this many events.
const SAMPLE_EVERY: u64 = 16;

impl World<'_> {
    /// Gives `input` to node `n` and carries out what follows.
    ///
    /// Returns whether it was refused.
    pub(crate) fn step(
        &mut self,
        n: usize,
        input: Input<Erased>,
        asked: Option<ClientRequest>,
    ) -> bool {
        let host = &mut self.hosts[n];
        let Some(process) = &mut host.process else { return false };
        let now = host.clock.local(self.watch.now);
        let stepped = if let Some(shadow) = &mut host.shadow {
            let twin = shadow.step(now, input.clone());
            let stepped = process.step(now, input);
            if twin.answer != stepped.answer || twin.log_from != stepped.log_from {
                let node = host.id;
                self.watch.see(Observation::ShadowDiffered { node, what: "answer to the input" });
            }
            stepped
        } else {
            process.step(now, input)
        };
        let refused = matches!(stepped.answer, Some(Answer::Refused { .. }));
        self.drain(n, stepped, asked);
        refused
    }

    /// Collects what node `n` asks for, reports what changed, then carries the work out.
    pub(crate) fn drain(&mut self, n: usize, mut stepped: Stepped, asked: Option<ClientRequest>) {
        let host = &mut self.hosts[n];
        let Some(process) = &mut host.process else { return };
        let mut effects = core::mem::take(&mut self.effects);
        process.poll_into(&mut effects, OUTPUTS_MAX);
        if effects.len() == OUTPUTS_MAX {
            return self.report(n, Fact::OutputsCutOff(OUTPUTS_MAX));
        }
        let settled = process.settled();
        stepped.changed = stepped.changed.and(settled.changed);
        stepped.log_from = match (stepped.log_from, settled.log_from) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        };
        if host.shadow.is_some() {
            self.compare_shadow(n, &effects);
        }
        if let Some(shadow) = &mut self.hosts[n].shadow {
            shadow.settled();
        }
        if self.kind.liberties.waits_for_disk {
            self.report_dequeued(n);
        }
        self.report_configurations(n, &effects);
        let unchanged = stepped.changed == Changed::default() && effects.is_empty();
        if !unchanged || stepped.log_from.is_some() {
            self.report_view(n, &stepped);
        }
        let struck = if self.triggers.is_idle() {
            None
        } else {
            self.strikes(n, &effects, asked.as_ref(), stepped.answer)
        };
        match (asked, stepped.answer) {
            (Some(asked), Some(answer)) => self.take_answer(n, asked, answer),
            (None, Some(Answer::Accepted(ticket))) => {
                self.operated = true;
                if ticket != 0 {
                    self.watch.note(|| format!("operation {ticket} accepted"));
                    self.hosts[n].operations.push(ticket);
                }
            }
            _ => {}
        }
        if let Some(armed) = struck {
            effects.truncate(armed.outputs_left());
        }
        if !effects.is_empty() {
            for effect in effects.drain(..) {
                self.execute(n, effect);
            }
        }
        self.effects = effects;
        if self.strict.on && self.watch.events.is_multiple_of(SAMPLE_EVERY) {
            self.report(n, Fact::Sampled);
        }
        if let Some(armed) = struck {
            self.strike(n, armed);
        }
        self.measure_store(n);
        self.update_transfers(n);
        self.arm_timer(n);
    }

    /// Tells which messages node `n` took out of its queue.
    fn report_dequeued(&mut self, n: usize) {
        let host = &mut self.hosts[n];
        let node = host.id;
        while let Some((from, label)) = host.process.as_mut().and_then(|it| it.heard()) {
            self.watch.see(Observation::Delivered { node, from, label: &label });
        }
    }

    fn report_view(&mut self, n: usize, stepped: &Stepped) {
        let host = &mut self.hosts[n];
        let Some(process) = &host.process else { return };
        core::mem::swap(&mut host.view, &mut host.before);
        process.view(&mut host.view);
        let (before, after) = (&host.before, &host.view);
        let mut changed = differ(before, after);
        let node = host.id;
        if before.base != after.base {
            let base = after.base;
            // What a snapshot without data stands for is what is committed there.
            let ids = self
                .ids_below(n, base.index)
                .unwrap_or_else(|| self.watch.oracles_of(node).committed_ids(base.index).into());
            self.watch.see(Observation::Based { node, base, ids: &ids });
        }
        let host = &mut self.hosts[n];
        let Some(process) = &host.process else { return };
        let (before, after) = (&host.before, &host.view);
        if let Some(from) = stepped.log_from {
            // What lies below the base is a snapshot's, and was told with it.
            let from = from.max(after.base.index.next());
            changed = changed.and(Changed::LOG);
            self.scratch.clear();
            process.log_from(from, &mut self.scratch);
            for entry in &self.scratch {
                self.watch.digest.word(entry.hash);
            }
            let leading = before.role == Role::Leader
                && after.role == Role::Leader
                && before.term == after.term;
            let entries = self.scratch.as_slice();
            self.watch.see(Observation::Log { node, from, entries, leading });
        }
        if changed == Changed::default() {
            return;
        }
        if before.role != after.role {
            self.net.nth[n].clear();
        }
        self.progress |= changed.any(Changed::COMMIT.and(Changed::APPLIED).and(Changed::LOG));
        self.watch.digest_view(node, changed, after);
        self.watch.see(Observation::View { node, boot: host.boot, changed, before, after });
        if self.strict.on {
            self.report(n, Fact::ViewChanged(changed));
        }
    }

    /// Remembers or passes on the immediate answer to a request.
    fn take_answer(&mut self, n: usize, asked: ClientRequest, answer: Answer) {
        match answer {
            Answer::Accepted(ticket) => {
                let read = self.history.is_read(asked.op);
                if !read {
                    self.report(n, Fact::WriteAccepted);
                    if matches!(self.hosts[n].view.role, Role::Candidate | Role::PreCandidate) {
                        self.watch.see(Observation::Met { mark: Mark::ProposalKept });
                    }
                }
                let host = &mut self.hosts[n];
                let open = if read { &mut host.reads } else { &mut host.tickets };
                let taken = open.insert(ticket, asked).is_some();
                let node = host.id;
                if taken {
                    self.report(n, Fact::TicketReissued(ticket));
                }
                self.watch.note(|| format!("operation {} accepted", asked.op));
                if read && asked.how.level == Level::Lease {
                    self.watch.see(Observation::LeaseRead { op: asked.op, node });
                }
                self.watch.see(Observation::OpAccepted { op: asked.op, node });
            }
            Answer::Refused { why, hint } => {
                self.watch.note(|| format!("operation {} refused: {why}", asked.op));
                self.note_rejection(n, asked.op, why);
                let hint = hint.and_then(|node| self.place(node));
                self.respond(n, asked, ClientResult::Refused(hint));
            }
        }
    }

    fn execute(&mut self, n: usize, effect: Effect<Erased>) {
        match effect {
            Effect::Persist { ack, hard, truncate_from, entries, snapshot } => {
                if let Some(publish) = &snapshot {
                    let (meta, received) = (&publish.meta, publish.stage.is_some());
                    self.report(n, Fact::SnapshotPublished { meta, received });
                }
                let snapshot = snapshot.and_then(|publish| self.published(n, *publish));
                self.submit_write(n, ack, hard, truncate_from, entries, snapshot);
            }
            Effect::TakeSnapshot { id, meta } => {
                self.note_snapshot_requested(n, meta.index());
                self.report(n, Fact::SnapshotRequested);
                self.hosts[n].apply_queue.push_back(ApplyWork::Take { id, meta });
                self.run_apply_queue(n);
            }
            Effect::InstallSnapshot { meta } => {
                let (node, index) = (self.hosts[n].id, meta.index());
                self.watch.see(Observation::InstallHanded { node, index });
                self.hosts[n].apply_queue.push_back(ApplyWork::Install(meta));
                self.run_apply_queue(n);
            }
            Effect::SendSnapshot { id, to, term, origin, meta } => {
                self.ship(n, id, to, (term, origin), &meta);
            }
            Effect::DiscardSnapshot { stage } => self.discard_stage(n, stage),
            Effect::CompactTo(index) => self.compact(n, index),
            Effect::Admitted { deferred, ticket } => {
                let Some(asked) = self.end_ticket(n, deferred, false) else { return };
                self.report(n, Fact::WriteAccepted);
                self.watch.see(Observation::Met { mark: Mark::ProposalWaited });
                self.hosts[n].tickets.insert(ticket, asked);
            }
            Effect::OperationEnded { ticket, done } => self.operation_ended(n, ticket, done),
            Effect::Send { to, message } => self.send(n, to, message),
            Effect::Apply { entries, first_ticket, skipped } => {
                let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
                let (first, last) = (first.position.index, last.position.index);
                let host = &mut self.hosts[n];
                self.watch.note(|| format!("apply {first} to {last}"));
                self.watch.see(Observation::ApplyHanded { node: host.id, first, last });
                if self.strict.on
                    && let Some(install) = host.pending_install()
                {
                    self.report(n, Fact::ApplyDuringInstall { first, install });
                }
                self.hosts[n].apply_queue.push_back(ApplyWork::Apply {
                    entries,
                    first_ticket,
                    skipped,
                });
                self.run_apply_queue(n);
            }
            Effect::RoleChanged { role, term } => {
                self.hosts[n].apply_queue.push_back(ApplyWork::Role(role, term));
                self.run_apply_queue(n);
            }
            Effect::ReadReady { ticket, index, staleness } => {
                self.on_read_ready(n, ticket, index, staleness);
            }
            Effect::ReadFailed { ticket } => {
                let Some(asked) = self.end_ticket(n, ticket, true) else { return };
                let node = self.hosts[n].id;
                self.watch.see(Observation::ReadFailed { op: asked.op, node });
                self.respond(n, asked, ClientResult::Refused(None));
            }
            Effect::Ended { first_ticket, count, how } => {
                for ticket in first_ticket..first_ticket.saturating_add(count) {
                    let Some(asked) = self.end_ticket(n, ticket, false) else { return };
                    let told = match how {
                        Ending::Superseded => ClientResult::Superseded,
                        Ending::Unknown(_) => ClientResult::Unknown,
                        Ending::Refused(why) => {
                            self.note_rejection(n, asked.op, why);
                            ClientResult::Refused(None)
                        }
                    };
                    self.respond(n, asked, told);
                }
            }
            Effect::ReadEntries { id, first, last, bytes_max } => {
                let applying = self.hosts[n].last_to_apply();
                self.report(n, Fact::DiskRead { id, first, last, applying });
                let host = &mut self.hosts[n];
                self.watch.see(Observation::ReadEntries { node: host.id, first, last });
                let op = host.disk.identify(host.id.0, host.boot, latency::READ, first.0, last.0);
                let boot = host.boot;
                let at = self.watch.now.saturating_add(self.disk_time(&op));
                let (node, first, last) = (n as u8, first.0, last.0);
                let event = Event::ReadDone { node, boot, id, first, last, bytes_max };
                self.push(at, Class::Storage, u64::from(node), id, event);
            }
            Effect::Told(news) => self.on_news(n, *news),
            Effect::Rebuild => {
                self.crash(n, false);
                self.boot_soon(n);
            }
            Effect::Halted(why) => {
                let reason = self.hosts[n].halts.take();
                if reason.is_some() {
                    let applying = self.hosts[n].proposals_in_apply_queue();
                    self.report(n, Fact::Halted { applying });
                } else {
                    let node = self.hosts[n].id;
                    self.watch.see(Observation::Stopped { node, why: &why });
                }
                // After a failed write nobody knows how much of the rest is on disk.
                self.crash(n, reason == Some(HaltReason::WriteFailed));
                let down = self.schedule.plan.knobs.election_ns;
                let at = self.watch.now.saturating_add(down);
                let event = Event::Boot { node: n as u8, again_after: 0, down: 0 };
                self.push(at, Class::World, n as u64, 0, event);
            }
        }
    }

    /// Takes the ticket out of the open ones; reports one that is not open.
    pub(crate) fn end_ticket(
        &mut self,
        n: usize,
        ticket: u64,
        read: bool,
    ) -> Option<ClientRequest> {
        let host = &mut self.hosts[n];
        let open = if read { &mut host.reads } else { &mut host.tickets };
        let asked = open.remove(&ticket);
        if asked.is_none() {
            let kind = if read { RequestKind::Read } else { RequestKind::Proposal };
            self.report(n, Fact::UnknownTicketCompleted(kind, ticket));
        }
        asked
    }

    /// Sees to it that a timer event comes no later than the process's deadline.
    pub(crate) fn arm_timer(&mut self, n: usize) {
        let host = &mut self.hosts[n];
        let Some(deadline) = host.process.as_ref().and_then(|it| it.deadline()) else { return };
        // A later deadline leaves the earlier event in place; it re-arms when it comes.
        if deadline < host.timer_local {
            let at = host.clock.world(deadline).max(self.watch.now);
            host.timer_at = at;
            host.timer_local = deadline;
            host.timer_generation = host.timer_generation.wrapping_add(1);
            let generation = host.timer_generation;
            let event = Event::Timer { node: n as u8, generation };
            self.push(at, Class::Timer, n as u64, 0, event);
        }
    }

    /// A timer event came. Whether the process was due.
    pub(crate) fn on_timer(&mut self, n: usize, generation: u32) -> bool {
        let host = &mut self.hosts[n];
        if host.timer_generation != generation {
            return false;
        }
        host.cancel_timer();
        let local = host.clock.local(self.watch.now);
        let Some(deadline) = host.process.as_ref().and_then(|it| it.deadline()) else {
            return false;
        };
        if deadline > local {
            self.arm_timer(n);
            return false;
        }
        self.begin("timer", n);
        self.step(n, Input::Tick, None);
        // A process that does not move its deadline is asked again a little later, not for ever
        // at the same instant.
        let host = &mut self.hosts[n];
        if host.timer_at == self.watch.now {
            host.timer_generation = host.timer_generation.wrapping_add(1);
            let generation = host.timer_generation;
            let at = self.watch.now.saturating_add(1000);
            host.timer_at = at;
            self.push(at, Class::Timer, n as u64, 0, Event::Timer { node: n as u8, generation });
        }
        true
    }
}
