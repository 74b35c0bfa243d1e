//! The host that drives a [`Raft`] core as a simulator process.
//!
//! The host passes one input (or one batch) to the core and completes all resulting work before it
//! passes the next, as most Raft libraries require. It uses dynamic dispatch, so it is compiled
//! only once. The module `observed` decides when the core's state becomes visible to the oracles.

use std::{collections::VecDeque, rc::Rc};

use bytes::Bytes;
use raft_core::{LogIndex, LogPosition, NodeId, Role, SnapshotMeta};

use super::{
    Maker, Message, Raft, Read, Restart, Save, Snapshot, Wait, Work,
    apply::ended,
    inbox::{Arrival, Handled, Inbox},
    log::Log,
    members::{Members, configuration},
    observed::ObservedState,
    reads::ReadRounds,
    snapshots::snapshot_of,
};
use crate::{
    digest::Digest,
    process::{BootRefused, Effect, Ending, Entry, HardRecord, Kind, MessageLabel, Publish, Start},
    schedule::plan::Plan,
    units::Ns,
};

/// A simulated node that runs any Raft library through the [`Raft`] trait and performs its IO.
/// Clones share the same node, and are only for inspection.
#[derive(Clone)]
pub struct Hosted(pub(super) Rc<Host>);

impl Hosted {
    /// Returns the inputs on which the latest step has worked, unless it has worked only on its own.
    pub(crate) fn handled_late(&self) -> &[Handled] {
        self.0.inbox.handled_late()
    }
}

/// A proposal that was appended to the log and has no outcome yet.
pub(super) struct PendingProposal {
    pub(super) position: LogPosition,
    pub(super) ticket: u64,
}

/// The iteration limit for the work that one input causes. A Raft library that exceeds it is
/// assumed to loop forever.
const WORK_MAX: usize = 10_000;

pub(super) const NO_IMPLEMENTATION: &str =
    "the system has no `Raft` implementation to host; create it with `System::hosted`";

/// An input waits in `inbox`, the core's work for it in `todo`, and the results in `effects`. While
/// `writing` or `halted` is set, nothing leaves the first two queues.
pub(super) struct Host {
    pub(super) core: Box<dyn Raft>,
    /// The maximum number of inputs passed to the Raft library before its outputs are collected.
    pub(super) batch: usize,
    pub(super) observed: ObservedState,
    pub(super) log: Log,
    pub(super) members: Members,
    pub(super) id: NodeId,
    /// The initial voters of the cluster.
    pub(super) voters: Vec<NodeId>,
    pub(super) plan: Plan,
    pub(super) seed: u64,
    pub(super) election_timeouts_sampled: u64,
    pub(super) now: Ns,
    pub(super) timer_at: Option<Ns>,
    /// Whether the Raft library's outputs have been collected at least once since it started.
    pub(super) started: bool,
    pub(super) inbox: Inbox,
    /// Messages that were passed to the Raft library but not yet reported to the simulator as
    /// received.
    pub(super) delivered: VecDeque<(NodeId, MessageLabel)>,
    pub(super) todo: VecDeque<Work>,
    pub(super) effects: VecDeque<Effect<Hosted>>,
    /// The index up to which the log is durable.
    pub(super) durable: LogIndex,
    /// The number of writes submitted. The last one is in flight if `writing` is set.
    pub(super) writes: u64,
    pub(super) writing: bool,
    /// Whether a write has failed, so that no later one becomes durable.
    has_failed_write: bool,
    /// The snapshot to install in the state machine once the in-flight write is durable.
    pub(super) installing: Option<Box<SnapshotMeta>>,
    pub(super) hard: HardRecord,
    /// The opaque bytes that the library stores with its hard state.
    pub(super) words: Bytes,
    pub(super) proposals: Vec<PendingProposal>,
    /// The tickets of all pending reads. Those that the host must confirm are also in `rounds`.
    pub(super) reads: Vec<u64>,
    pub(super) rounds: ReadRounds,
    pub(super) last_ticket: u64,
    /// The last index that was passed to the state machine.
    pub(super) last_emitted: LogIndex,
    pub(super) applied: LogIndex,
    /// The index of the newest snapshot that was taken or installed.
    pub(super) snapshot_index: LogIndex,
    pub(super) pending_snapshot: Option<SnapshotMeta>,
    /// The snapshot that replaces the compacted prefix of the log.
    pub(super) newest: Option<Snapshot>,
    /// The lowest log index that has changed since the simulator last asked.
    pub(super) log_from: Option<LogIndex>,
    pub(super) halted: bool,
}

impl Host {
    pub(super) fn boot(kind: &Kind, start: &Start<'_>, words: Bytes) -> Result<Self, BootRefused> {
        let maker = kind.maker.and_then(|maker| maker.downcast_ref::<Maker>());
        let Some(maker) = maker else {
            return Err(BootRefused(NO_IMPLEMENTATION.to_owned()));
        };

        let log = Log::from_disk(start.image);
        let newest = start.image.snapshot.as_ref();
        let base_snapshot = if start.image.gone > 0 { newest } else { None };
        let snapshot = base_snapshot.map(|stored| snapshot_of(&stored.meta));
        let hard = start.image.hard;
        let core = (maker.start)(&Restart {
            node: start.node,
            voters: start.voters,
            variant: start.variant,
            seed: start.seed,
            now: start.now,
            plan: start.plan,
            term: hard.term,
            vote: hard.vote,
            words: words.clone(),
            base: log.base,
            snapshot: snapshot.clone(),
            log: &log.entries,
        })
        .map_err(BootRefused)?;

        let (voters, outgoing) = match &snapshot {
            Some(snapshot) => (&snapshot.voters[..], &snapshot.outgoing[..]),
            None => (start.voters, &[][..]),
        };
        let first = configuration(voters, outgoing)
            .ok_or_else(|| BootRefused("there are no voters".to_owned()))?;
        let at = base_snapshot.map(|stored| stored.meta.configuration_index);
        let mut members = Members::new(at.unwrap_or_default(), first);
        members.append(log.base.index, &log.entries).map_err(BootRefused)?;

        // The state machine starts from the newest snapshot.
        let snapshot_index = newest.map_or(LogIndex::ZERO, |snapshot| snapshot.meta.index());
        let mut host = Self {
            core,
            batch: (maker.batch)(kind.variant).max(1),
            observed: ObservedState::default(),
            log,
            members,
            id: start.node,
            voters: start.voters.to_vec(),
            plan: start.plan.clone(),
            seed: start.seed,
            election_timeouts_sampled: 0,
            now: start.now,
            timer_at: None,
            started: false,
            inbox: Inbox::default(),
            delivered: VecDeque::new(),
            todo: VecDeque::new(),
            effects: VecDeque::new(),
            durable: LogIndex::ZERO,
            writes: 0,
            writing: false,
            has_failed_write: false,
            installing: None,
            hard,
            words,
            proposals: Vec::new(),
            reads: Vec::new(),
            rounds: ReadRounds::default(),
            last_ticket: 0,
            last_emitted: snapshot_index,
            applied: snapshot_index,
            snapshot_index,
            pending_snapshot: None,
            newest: snapshot,
            log_from: None,
            halted: false,
        };

        host.durable = host.log.last().index;
        host.observed.boot(&host.core.status(), hard, snapshot_index);
        Ok(host)
    }

    /// Executes work until a write is in flight or the core is idle. Passes at most one batch of
    /// inputs to the core, so that the oracles observe each batch separately.
    pub(super) fn run(&mut self) {
        self.started = true;
        let mut has_delivered = false;
        for _ in 0..WORK_MAX {
            if self.writing || self.halted {
                break;
            }
            if let Some(work) = self.todo.pop_front() {
                self.execute(work);
                continue;
            }

            let mut work = Vec::new();
            self.core.work(&mut work);
            if !work.is_empty() {
                self.todo.extend(work);
                continue;
            }

            if self.has_failed_write {
                self.observed.on_busy(&self.core.status(), self.hard, self.settled());
            } else {
                self.on_idle();
            }
            if has_delivered || !self.deliver_inputs() {
                return;
            }
            has_delivered = true;
        }

        if self.writing || self.halted {
            self.observed.on_busy(&self.core.status(), self.hard, self.settled());
        } else {
            self.halt(format!(
                "it hands out work without end: the node was still busy after {WORK_MAX} pieces \
                 of work in one step; `Raft::work` must eventually return none"
            ));
        }
    }

    /// Passes up to one batch of queued inputs to the core, and returns whether there were any.
    fn deliver_inputs(&mut self) -> bool {
        let count = self.batch.min(self.inbox.len());
        if count > 0 {
            self.inbox.begin_batch();
        }

        for _ in 0..count {
            let Some(arrival) = self.inbox.pop() else { break };
            self.core.set_time(self.now);
            self.deliver(arrival);
        }
        count > 0
    }

    fn deliver(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Message { from, message } => {
                self.delivered.push_back((from, message.label));
                self.rounds.on_receive(from, &message.label, message.round);
                match message.body::<Snapshot>() {
                    Some(snapshot) => self.receive_snapshot(snapshot),
                    None => self.core.receive(from, &message),
                }
            }
            Arrival::Timeout => self.core.timeout(),
            Arrival::Propose { ticket, command } => match self.core.propose(command) {
                Some(position) => self.proposals.push(PendingProposal { position, ticket }),
                None => self.effects.push_back(ended(ticket, Ending::Refused("not-leader"))),
            },
            Arrival::Read { ticket } => match self.core.read(ticket) {
                Read::Refused => self.effects.push_back(Effect::ReadFailed { ticket }),
                Read::Taken => self.reads.push(ticket),
                Read::Confirm(index) => {
                    self.reads.push(ticket);
                    self.rounds.begin(ticket, index, self.core.status().term);
                }
            },
            Arrival::SnapshotTaken(snapshot) => {
                if self.core.compact(&snapshot) {
                    self.effects.push_back(Effect::CompactTo(snapshot.last.index));
                    self.newest = Some(snapshot);
                }
            }
            Arrival::Reconfigure { voters } => self.core.reconfigure(&voters),
        }
    }

    fn execute(&mut self, work: Work) {
        match work {
            Work::Save(save) => self.save(save),
            Work::Send { to, mut message } => {
                message.round = self.rounds.round_for(to, &message.label);
                self.effects.push_back(Effect::Send { to, message });
            }
            Work::Wait(wait) => {
                let duration_ns = self.sample_duration(wait);
                self.timer_at = Some(self.now.saturating_add(duration_ns));
            }
            // The Raft library may still answer a read that was already failed when this node lost
            // leadership.
            Work::ReadReady { ticket, index } => {
                if self.end_read(ticket) {
                    self.effects.push_back(Effect::ReadReady { ticket, index, staleness: None });
                }
            }
            Work::ReadFailed { ticket } => {
                if self.end_read(ticket) {
                    self.effects.push_back(Effect::ReadFailed { ticket });
                }
            }
            Work::Install(snapshot) => self.install(&snapshot),
            Work::SendSnapshot(to) => {
                let term = self.core.status().term;
                if let Some(snapshot) = self.newest.clone() {
                    let message = Message::snapshot(term, snapshot);
                    self.effects.push_back(Effect::Send { to, message });
                }
            }
            Work::Halt(reason) => self.halt(reason),
        }
    }

    fn sample_duration(&mut self, wait: Wait) -> Ns {
        let knobs = &self.plan.knobs;
        match wait {
            Wait::Heartbeat => knobs.heartbeat_ns,
            Wait::ByRole if self.core.status().role == Role::Leader => knobs.heartbeat_ns,
            Wait::For(duration_ns) => duration_ns,
            Wait::Election | Wait::ByRole => {
                self.election_timeouts_sampled += 1;
                let mut random = Digest::new();
                random.word(self.seed);
                random.word(self.election_timeouts_sampled);
                let jitter = random.value() % knobs.election_jitter_ns.saturating_add(1);
                knobs.election_ns.saturating_add(jitter)
            }
        }
    }

    /// Removes the read `ticket`, and returns whether it was pending.
    fn end_read(&mut self, ticket: u64) -> bool {
        let Some(at) = self.reads.iter().position(|pending| *pending == ticket) else {
            return false;
        };
        self.reads.remove(at);
        true
    }

    fn save(&mut self, save: Save) {
        let Save { term, vote, words, log } = save;
        let has_hard_state = term.is_some() || vote.is_some() || words.is_some();
        self.hard.term = term.unwrap_or(self.hard.term);
        self.hard.vote = vote.unwrap_or(self.hard.vote);
        if let Some(words) = words {
            self.words = words;
        }
        if vote.is_some() {
            self.observed.on_vote_saved(self.hard);
        }

        let (mut after, mut entries) = log.unwrap_or_else(|| (self.log.last().index, Vec::new()));
        if self.has_failed_write {
            // The repetition of a failed write must not count as a truncation.
            let is_known = |entry: &&Entry| self.log.get(entry.position.index) == Some(entry);
            let known = entries.iter().take_while(is_known).count();
            after = after.plus(entries.drain(..known).count() as u64);
        }

        let checked = self.log.check(after, &entries);
        if let Err(reason) = checked.and_then(|()| self.members.append(after, &entries)) {
            self.halt(reason);
            return;
        }

        let truncate_from = self.log.append(after, &entries);
        let is_empty = !has_hard_state && truncate_from.is_none() && entries.is_empty();
        if is_empty && !self.has_failed_write {
            return;
        }
        if truncate_from.is_some() || !entries.is_empty() {
            self.mark_log_changed(after.next());
        }
        let hard = has_hard_state.then_some(self.hard);
        self.write(hard, truncate_from, entries, None);
    }

    pub(super) fn write(
        &mut self,
        hard: Option<HardRecord>,
        truncate_from: Option<LogIndex>,
        entries: Vec<Entry>,
        snapshot: Option<Box<Publish>>,
    ) {
        self.writing = true;
        self.writes += 1;

        let ack = self.writes;
        self.effects.push_back(Effect::Persist { ack, hard, truncate_from, entries, snapshot });
    }

    pub(super) fn durable(&self) -> LogIndex {
        self.durable.min(self.log.last().index)
    }

    /// Returns the last index that no in-flight or queued write will change.
    fn settled(&self) -> LogIndex {
        let waiting = self.todo.iter().filter_map(|work| match work {
            Work::Save(Save { log: Some((after, _)), .. }) => Some(*after),
            _ => None,
        });
        waiting.fold(self.durable(), LogIndex::min)
    }

    pub(super) fn mark_log_changed(&mut self, from: LogIndex) {
        self.durable = self.durable.min(from.prev());
        self.log_from = Some(self.log_from.map_or(from, |old| old.min(from)));
    }

    pub(super) fn on_write_failed(&mut self, write: u64) {
        self.inbox.resume_batch();
        self.core.set_time(self.now);
        if !self.core.save_failed() {
            self.halt(format!("write {write} failed"));
            return;
        }

        self.writing = false;
        self.has_failed_write = true;
        self.installing = None;
        self.todo.clear();
    }

    pub(super) fn on_persisted(&mut self) {
        self.inbox.resume_batch();
        self.writing = false;
        self.durable = self.log.last().index;
        if let Some(meta) = self.installing.take() {
            self.last_emitted = meta.index();
            self.snapshot_index = meta.index();
            self.observed.on_installed(meta.index(), self.members.at(self.durable));

            let is_covered =
                |proposal: &mut PendingProposal| proposal.position.index <= meta.index();
            for PendingProposal { ticket, .. } in self.proposals.extract_if(.., is_covered) {
                self.effects.push_back(ended(ticket, Ending::Unknown("snapshot")));
            }
            self.effects.push_back(Effect::InstallSnapshot { meta });
        }
    }

    /// Publishes the Raft library's status, applies committed entries and resolves reads. Called
    /// when the library has no work left.
    fn on_idle(&mut self) {
        let status = self.core.status();
        self.observed.on_idle(&status, self.hard, self.snapshot_index);
        self.observed.view.configuration = match status.voters[..] {
            [] => LogIndex::ZERO,
            _ => self.members.at(self.log.last().index).index,
        };

        self.apply(status.commit);
        let voters = if status.voters.is_empty() { &self.voters } else { &status.voters };
        for (ticket, index) in self.rounds.take_confirmed(self.id, [voters, &status.outgoing]) {
            self.execute(Work::ReadReady { ticket, index });
        }

        if !self.observed.is_leader() {
            self.rounds.abort();
            let failures = self.reads.drain(..).map(|ticket| Effect::ReadFailed { ticket });
            self.effects.extend(failures);
        }
    }

    pub(super) fn halt(&mut self, reason: String) {
        self.halted = true;
        self.effects.clear();
        self.effects.push_back(Effect::Halted(reason));
    }
}
