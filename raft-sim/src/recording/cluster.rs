//! Merges the recordings of all nodes in time order and feeds them to the oracles and the trace.
//!
//! Recordings share only the wall clock, which differs slightly between hosts. A received message
//! is therefore held back until its sender has sent it. The run starts when all nodes are being
//! recorded. The contents of entries committed before that are unknown, so they are treated as the
//! state with which the group was bootstrapped.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use raft_core::{
    Configuration, EntryKind, Input, LogIndex, LogPosition, NodeId, Output, Role,
    driver::{MemoryLog, recording::Checkpoint},
};
use serde_json::json;

use super::{
    Imported,
    actor::{
        Disk, NextStep, ReplayNode, Work, Write, event_of, id_of, since, unknown, unknown_at,
        view_of,
    },
    files::{NodeRecording, find},
};
use crate::{
    error::CliError,
    oracle::{Observation, OracleId, OracleLevel, OracleSetup, Oracles, Published, Rule, RuleSet},
    outcome::{FatesMet, RunOutcome, RunStats, Verdict},
    process::{Changed, Claim, EntryId, MessageLabel, NodeView, Promises},
    schedule::{Fault, Schedule, TimedFault, swarm},
    units::Ns,
    world::observe::{Watch, differ},
};

/// The maximum assumed clock skew between hosts, in nanoseconds.
const CLOCK_SKEW_MAX_NS: Ns = 100_000_000;
/// The oracles that are disabled if the recordings start in the middle of the group's history.
const NEED_FULL_HISTORY: [Rule; 4] = [
    Rule::LeaderHoldsDurableQuorum,
    Rule::OnlyVotersCount,
    Rule::LeaseBound,
    Rule::LeaderCompleteness,
];
/// The oracles that are disabled if some voter has no recording.
const NEED_ALL_VOTERS: [Rule; 5] = [
    Rule::LeaderHoldsDurableQuorum,
    Rule::OnlyVotersCount,
    // Only the leader's recording shows that it released the voters from their promises.
    Rule::LeaseBound,
    Rule::LeaderCompleteness,
    Rule::CommittedDurable,
];

/// The key of a message: its sender, its receiver, and its kind, term, index range and round.
type MessageKey = (NodeId, NodeId, [u64; 5]);

struct Cluster {
    actors: Vec<ReplayNode>,
    watch: Watch,
    /// The Unix time at which the run starts, in nanoseconds.
    start: u64,
    /// The index up to which entries were committed before the run started.
    before: LogIndex,
    /// The end of the last snapshot that covers entries which no recorded node had committed.
    unrecorded: LogIndex,
    /// The number of messages with each key that were sent but not yet received.
    in_flight: BTreeMap<MessageKey, u64>,
    kills: Vec<TimedFault>,
    /// The voters that have no recording.
    missing: BTreeSet<NodeId>,
}

/// Replays the recordings as one run. If a voter's recording is missing, replays again without the
/// oracles that need all voters.
pub(super) fn join(
    paths: &[PathBuf],
    without: RuleSet,
    level: OracleLevel,
) -> Result<Imported, CliError> {
    let (imported, _) = join_all(find(paths)?, without, level, LogIndex::ZERO)?;
    if imported.missing.is_empty() || level == OracleLevel::None {
        return Ok(imported);
    }
    // A violation ends a replay, so only a replay without checks sees every snapshot.
    let (_, unrecorded) = join_all(find(paths)?, without, OracleLevel::None, LogIndex::ZERO)?;
    Ok(join_all(find(paths)?, without.with(&NEED_ALL_VOTERS), level, unrecorded)?.0)
}

/// Replays `recordings` without comparing the entries up to `unrecorded`. Also returns
/// [`Cluster::unrecorded`].
fn join_all(
    recordings: Vec<NodeRecording>,
    without: RuleSet,
    level: OracleLevel,
    unrecorded: LogIndex,
) -> Result<(Imported, LogIndex), CliError> {
    // A node that starts with an empty disk has no unrecorded history, so it does not delay the
    // start.
    let late = recordings.iter().map(|recording| &recording.parts[0]).filter(|part| !part.blank);
    let late = late.map(|part| part.unix_ns).max();
    let first = recordings.iter().map(|recording| recording.parts[0].unix_ns).min();
    let actors = recordings
        .into_iter()
        .map(|recording| ReplayNode::open(recording, late.unwrap_or_default()));
    let actors = actors.collect::<Result<Vec<ReplayNode>, _>>()?;
    let before = actors.iter().map(|actor| actor.node.commit()).max();
    let without = if late.is_some() { without.with(&NEED_FULL_HISTORY) } else { without };
    let recorded: Vec<NodeId> = actors.iter().map(ReplayNode::id).collect();
    let known = actors.iter().map(|actor| actor.node.configuration_in_force_ref().voters());
    let voters = known.filter(|voters| !voters.is_empty()).last().unwrap_or(&recorded).to_vec();
    let promises = Promises { bounded: false, linearizable_reads: false, ..Promises::ALL };
    let setup =
        OracleSetup { voters: &voters, promises, without: &[], level, clock_error_ppm: 1_000 };
    let mut cluster = Cluster {
        actors,
        watch: Watch::new(Oracles::new(setup).ignoring(without), true),
        start: late.or(first).unwrap_or_default(),
        before: before.unwrap_or_default().max(unrecorded),
        unrecorded: LogIndex::ZERO,
        in_flight: BTreeMap::new(),
        kills: Vec::new(),
        missing: BTreeSet::new(),
    };
    cluster.watch.see(Observation::Founded { ids: &unknown(cluster.before), machine: 0 });
    cluster.run(late.is_some())?;
    let unrecorded = cluster.unrecorded;
    Ok((cluster.outcome(&voters, without), unrecorded))
}

impl Cluster {
    /// Replays all items in time order. If `has_past` is set, the nodes are already running when
    /// the run starts.
    fn run(&mut self, has_past: bool) -> Result<(), CliError> {
        let mut waiting = vec![true; self.actors.len()];
        for n in (0..waiting.len()).filter(|_| has_past) {
            if self.actors[n].peek().is_none_or(|(_, next)| !matches!(next, NextStep::Start(_))) {
                self.enter(n, self.start);
            }
            waiting[n] = false;
        }
        while let Some((n, unix)) = self.next_node() {
            if self.watch.violation.is_some() {
                break;
            }
            if core::mem::take(&mut waiting[n]) {
                self.enter(n, unix);
            }
            match self.actors[n].take() {
                Some(NextStep::Turn(now, input, polls)) => self.turn(n, (unix, now), input, polls),
                Some(NextStep::End(next)) => self.end(n, next),
                Some(NextStep::Start(checkpoint)) => {
                    self.actors[n].disk = self.disk_of(&checkpoint.disk);
                    self.actors[n].node = checkpoint.node;
                    self.enter(n, unix);
                }
                None => {}
            }
            self.actors[n].advance()?;
        }
        Ok(())
    }

    /// Returns the node whose item comes next, and the item's Unix time.
    fn next_node(&self) -> Option<(usize, u64)> {
        let times = self.actors.iter().enumerate();
        let mut times: Vec<(u64, usize)> =
            times.filter_map(|(n, actor)| Some((actor.peek()?.0, n))).collect();
        times.sort_unstable();
        let ready = times.iter().find(|(at, n)| !self.is_early(*at, *n)).or(times.first())?;
        Some((ready.1, ready.0))
    }

    /// Returns whether node `n` is about to receive a message that its sender may not have sent
    /// yet.
    fn is_early(&self, at: u64, n: usize) -> bool {
        let actor = &self.actors[n];
        let Some((_, NextStep::Turn(_, Some(Input::Receive(message)), _))) = actor.peek() else {
            return false;
        };
        let key = message_key(message.from, actor.id(), &MessageLabel::from(&**message));
        let sender = self.actors.iter().find(|sender| sender.id() == message.from);
        let next = sender.and_then(ReplayNode::peek);
        !self.in_flight.contains_key(&key)
            && next.is_some_and(|(then, next)| {
                then < at.saturating_add(CLOCK_SKEW_MAX_NS) && matches!(next, NextStep::Turn(..))
            })
    }

    /// Reports the boot of node `n`, either for a real start or for a node that is already running
    /// when the run starts.
    fn enter(&mut self, n: usize, unix: u64) {
        self.begin(n, unix, 7, "boot");
        let view = self.known(view_of(&self.actors[n].node));
        let ids = core::mem::take(&mut self.actors[n].disk.ids);
        let ids = self.known_ids(ids);
        let actor = &mut self.actors[n];
        actor.replayed.starts += 1;
        (actor.sequence, actor.view, actor.disk.ids) = (0, view, ids);
        actor.writes.clear();
        actor.machine.clear();
        let (node, boot, view) = (actor.id(), actor.replayed.starts, &actor.view);
        let Disk { hard, ids: log } = &actor.disk;
        self.watch.digest_view(node, Changed::ALL, view);
        self.watch.see(Observation::Booted { node, boot, hard: *hard, log, view });
        let from = LogIndex(actor.disk.last() + 1);
        let entries = self.known_ids(self.actors[n].log_from(from));
        if !entries.is_empty() {
            self.watch.see(Observation::Log { node, from, entries: &entries, leading: false });
        }
        // The node may already have emitted entries that are not applied yet.
        let applied = self.actors[n].view.applied.0;
        let index = LogIndex(applied + self.actors[n].node.queues().applying);
        if index.0 > applied {
            self.watch.see(Observation::InstallHanded { node, index });
            self.watch.see(Observation::Installed { node, index, machine: None });
        }
        self.watch.end();
    }

    /// Reports the end of a process as a crash. The disk contents at its next start show what
    /// survived.
    fn end(&mut self, n: usize, next: Box<Checkpoint>) {
        let found = self.disk_of(&next.disk);
        let node = self.actors[n].id();
        let ended = self.watch.now.saturating_add(self.start);
        let down = next.unix_ns.saturating_sub(ended);
        let fault = Fault::Kill { node: node.0, down_ns: down, again_after_ns: 0 };
        self.begin(n, ended, 9, "fault");
        self.watch.field("fault", || serde_json::to_value(&fault).unwrap_or_default());
        self.watch.note(|| format!("{node} is down; 0 writes lost"));
        let (id, at_ns) = (self.kills.len() as u64, self.watch.now);
        self.kills.push(TimedFault { id, at_ns, fault });
        // Losing state that was reported as durable is a violation, because other nodes may rely on
        // it.
        if let Some(lost) = lost(&self.actors[n].disk, &found) {
            let how = format!("{node} {lost}");
            self.watch.note(|| how.clone());
            let oracle = OracleId::PersistBeforeSend;
            self.watch.see(Observation::Judged { oracle, node: Some(node), broken: Some(&how) });
        }
        let (hard, log) = (found.hard, found.ids.as_slice());
        let (writes_lost, power_loss) = (0, false);
        self.watch.see(Observation::Crashed { node, hard, log, writes_lost, power_loss });
        self.watch.end();
        self.actors[n].await_start(next);
    }

    fn begin(&mut self, n: usize, unix: u64, code: u64, name: &'static str) {
        self.watch.now = self.watch.now.max(since(self.start, unix));
        self.watch.begin(code, name, self.actors[n].id().0);
    }

    /// Replays one input on node `n`, and reports its effects.
    fn turn(
        &mut self,
        n: usize,
        (unix, now): (u64, raft_core::Instant),
        input: Option<Input>,
        polls: u64,
    ) {
        let (code, name) = event_of(input.as_ref());
        if let Some(Input::Bootstrap(founding)) = &input
            && self.before == LogIndex::ZERO
        {
            // All initial members bootstrap with the same position, so report only the first.
            self.before = founding.position.index;
            self.watch.see(Observation::Founded { ids: &unknown(self.before), machine: 0 });
        }
        let actor = &mut self.actors[n];
        let node = actor.id();
        let (mut received, mut done, mut applied) = (None, None, None);
        match &input {
            Some(Input::Receive(message)) => {
                received = Some((message.from, MessageLabel::from(&**message)));
            }
            Some(Input::Persisted(ack)) => done = Some(*ack),
            Some(Input::Applied(upto)) => applied = Some(*upto),
            _ => {}
        }
        let (from, outputs) = actor.turn(now, input, polls);
        let view = view_of(&actor.node);
        let unrecorded = |voter: &&NodeId| self.actors.iter().all(|actor| actor.id() != **voter);
        self.missing.extend(view.voters.iter().filter(unrecorded));
        if view.base.index > self.watch.oracles.committed() {
            self.unrecorded = view.base.index;
        }
        let view = self.known(view);
        let changed = differ(&self.actors[n].view, &view);
        let idle = name == "timer" && outputs.is_empty() && from.is_none();
        if idle && changed == Changed::default() {
            return;
        }
        self.begin(n, unix, code, name);
        if let Some((from, label)) = received {
            self.deliver(node, from, &label);
        }
        if let Some(ack) = done {
            self.publish(n, ack);
        }
        if let Some(upto) = applied {
            self.apply(n, upto);
        }
        self.observe_configurations(&outputs);
        self.report(n, view, changed, from);
        for output in outputs {
            self.handle_output(n, output);
        }
        self.watch.end();
    }

    fn deliver(&mut self, node: NodeId, from: NodeId, label: &MessageLabel) {
        let key = message_key(from, node, label);
        if let Some(count) = self.in_flight.get_mut(&key) {
            *count -= 1;
            if *count == 0 {
                self.in_flight.remove(&key);
            }
        }
        self.watch.field("from", || json!(from.0));
        self.watch.field("kind", || json!(label.kind.name()));
        self.watch.field("term", || json!(label.term.0));
        self.watch.field("first", || json!(label.first.0));
        self.watch.field("last", || json!(label.last.0));
        self.watch.field("copy", || json!(false));
        self.watch.see(Observation::Delivered { node, from, label });
    }

    /// Marks a write as complete, and reports every write that is now part of the durable prefix.
    fn publish(&mut self, n: usize, ack: raft_core::PersistAck) {
        let actor = &mut self.actors[n];
        let node = actor.id();
        if let Some(write) = actor.writes.iter_mut().find(|write| write.ack == ack) {
            write.done = true;
        }
        while actor.writes.front().is_some_and(|write| write.done)
            && let Some(write) = actor.writes.pop_front()
        {
            actor.disk.take(&write);
            let (sequence, hard, truncate_from) = (write.sequence, write.hard, write.cut);
            let (entries, snapshot) = (write.ids.as_slice(), published(&write));
            let durable = Observation::PersistDurable {
                node,
                sequence,
                hard,
                truncate_from,
                entries,
                snapshot,
            };
            self.watch.see(durable);
        }
    }

    fn apply(&mut self, n: usize, upto: LogIndex) {
        let actor = &mut self.actors[n];
        let node = actor.id();
        let is_done = |work: &Work| match work {
            Work::Entry(entry) => entry.position.index <= upto,
            Work::Install(index) => *index <= upto,
        };
        while actor.machine.front().is_some_and(is_done)
            && let Some(work) = actor.machine.pop_front()
        {
            self.watch.see(match work {
                Work::Entry(entry) => Observation::Applied { node, entry, machine: 0 },
                Work::Install(index) => Observation::Installed { node, index, machine: None },
            });
        }
    }

    fn observe_configurations(&mut self, outputs: &[Output]) {
        for output in outputs {
            let Output::Persist(write) = output else { continue };
            for at in write.entries.iter().filter(|at| at.entry.kind == EntryKind::CONFIGURATION) {
                let Ok(configuration) = Configuration::decode(at.entry.payload.clone()) else {
                    continue;
                };
                let entry = self.known_id(id_of(at.position, at.entry));
                let (voters, outgoing) = (configuration.voters(), configuration.outgoing());
                let lives = &configuration.parts().incarnations[..];
                let seen = Observation::ConfigurationWritten { entry, voters, outgoing, lives };
                self.watch.see(seen);
            }
        }
    }

    /// Reports the changes to a node's log and view.
    fn report(&mut self, n: usize, view: NodeView, changed: Changed, from: Option<LogIndex>) {
        let (node, boot) = (self.actors[n].id(), self.actors[n].replayed.starts);
        let before = core::mem::replace(&mut self.actors[n].view, view);
        let base = self.actors[n].view.base;
        if before.base != base {
            let ids = self.ids_upto(base.index);
            self.watch.see(Observation::Based { node, base, ids: &ids });
        }
        let mut changed = changed;
        if let Some(from) = from {
            let from = from.max(base.index.next());
            let entries = self.known_ids(self.actors[n].log_from(from));
            let after = &self.actors[n].view;
            let leading = before.role == Role::Leader
                && after.role == Role::Leader
                && before.term == after.term;
            changed = changed.and(Changed::LOG);
            self.watch.see(Observation::Log { node, from, entries: &entries, leading });
        }
        if changed != Changed::default() {
            let after = &self.actors[n].view;
            self.watch.digest_view(node, changed, after);
            self.watch.see(Observation::View { node, boot, changed, before: &before, after });
        }
    }

    fn handle_output(&mut self, n: usize, output: Output) {
        let node = self.actors[n].id();
        match output {
            Output::Persist(write) => {
                let covered = write.snapshot().map(|publish| self.ids_upto(publish.meta.index()));
                let mut write = self.actors[n].write_of(&write, |_| covered.unwrap_or_default());
                write.ids = self.known_ids(write.ids);
                let (sequence, hard) = (write.sequence, write.hard);
                let ends = |id: Option<&EntryId>| id.map_or(0, |id| id.position.index.0);
                let (first, last) = (ends(write.ids.first()), ends(write.ids.last()));
                self.watch.note(|| format!("persist #{sequence} {first} to {last} {hard:?}"));
                self.watch.see(Observation::PersistHanded {
                    node,
                    sequence,
                    hard,
                    truncate_from: write.cut,
                    entries: &write.ids,
                    snapshot: published(&write),
                });
                self.actors[n].writes.push_back(write);
            }
            Output::Send(message) => {
                let (to, mut label) = (message.to, MessageLabel::from(&*message));
                *self.in_flight.entry(message_key(node, to, &label)).or_default() += 1;
                if let Claim::Candidacy(last) = &mut label.claim {
                    *last = self.known_position(*last);
                }
                let (kind, first, last) = (label.kind.name(), label.first, label.last);
                self.watch.note(|| format!("send {kind} {first} to {last} to {to}"));
                self.watch.see(Observation::Sent { node, to, label: &label });
            }
            Output::Apply(apply) => {
                let (first, last) = (apply.entries.first().unwrap_or_default(), apply.last());
                self.watch.note(|| format!("apply {first} to {last}"));
                self.watch.see(Observation::ApplyHanded { node, first, last });
                for at in apply.entries.iter() {
                    let id = self.known_id(id_of(at.position, at.entry));
                    self.actors[n].machine.push_back(Work::Entry(id));
                }
            }
            Output::InstallSnapshot(meta) => {
                let index = meta.index();
                self.watch.see(Observation::InstallHanded { node, index });
                self.actors[n].machine.push_back(Work::Install(index));
            }
            Output::RoleChanged { role, term } => {
                self.watch.see(Observation::RoleChanged { node, role, term });
            }
            Output::ReadEntries(ask) => {
                let (first, last) = (ask.first, ask.last);
                self.watch.see(Observation::ReadEntries { node, first, last });
            }
            Output::CompactTo(index) => self.watch.note(|| format!("compact to {index}")),
            Output::Halted(reason) => self.watch.note(|| format!("{node} halts: {reason}")),
            _ => {}
        }
    }

    /// Returns the ids of the committed entries up to `index`, with placeholders for unknown ones.
    fn ids_upto(&self, index: LogIndex) -> Vec<EntryId> {
        let mut ids = self.watch.oracles.committed_ids(index);
        let known = ids.len();
        ids.extend(unknown(index).into_iter().skip(known));
        ids
    }

    /// Converts the disk contents in a checkpoint.
    fn disk_of(&self, log: &MemoryLog) -> Disk {
        let Disk { hard, ids } = Disk::of(log, self.ids_upto(log.first().prev()));
        Disk { hard, ids: self.known_ids(ids) }
    }

    /// Replaces a position that was committed before the run with its placeholder, so that all
    /// nodes agree on it.
    fn known_position(&self, position: LogPosition) -> LogPosition {
        let early = position.index.0 > 0 && position.index <= self.before;
        if early { unknown_at(position.index).position } else { position }
    }

    fn known_id(&self, id: EntryId) -> EntryId {
        let early = id.position.index <= self.before;
        if early { unknown_at(id.position.index) } else { id }
    }

    fn known_ids(&self, ids: Vec<EntryId>) -> Vec<EntryId> {
        ids.into_iter().map(|id| self.known_id(id)).collect()
    }

    fn known(&self, mut view: NodeView) -> NodeView {
        view.last = self.known_position(view.last);
        view.base = self.known_position(view.base);
        view
    }

    fn outcome(mut self, voters: &[NodeId], without: RuleSet) -> Imported {
        self.watch.close();
        let watch = &mut self.watch;
        let stats = RunStats {
            events: watch.events,
            terms: watch.oracles.terms(),
            virtual_ns: watch.now,
            checks: watch.oracles.checks().to_vec(),
            ..RunStats::empty()
        };
        let verdict = watch.violation.take().map_or(Verdict::Clean, Verdict::Violation);
        let outcome = RunOutcome {
            verdict,
            digest: watch.digest.value(),
            stats,
            materialised: None,
            fates: FatesMet::default(),
            checkpoints: core::mem::take(&mut watch.checkpoints),
            trace: watch.take_trace(),
            history: Vec::new(),
        };
        let timeout = self.actors.first().map_or(0, |actor| actor.node.options().election_min_ns);
        let schedule = schedule(voters.len(), timeout, self.kills);
        let nodes = self.actors.into_iter().map(|actor| actor.replayed).collect();
        let missing = self.missing.into_iter().collect();
        Imported { nodes, missing, schedule, outcome, without }
    }
}

fn published(write: &Write) -> Option<Published<'_>> {
    let (index, ids, keep_log) = write.snapshot.as_ref()?;
    Some(Published { index: *index, ids, keep_log: *keep_log })
}

fn message_key(from: NodeId, to: NodeId, label: &MessageLabel) -> MessageKey {
    let MessageLabel { kind, term, first, last, round, .. } = label;
    (from, to, [u64::from(kind.0), term.0, first.0, last.0, *round])
}

/// Describes the entries, term or vote that were durable in `held` but are missing from `found`. A
/// log that is a strict prefix of the old one has lost entries, because a node truncates only when
/// it writes a replacement.
fn lost(held: &Disk, found: &Disk) -> Option<String> {
    let (had, has) = (held.last(), found.last());
    if has < had && held.ids.starts_with(&found.ids) {
        return Some(format!(
            "lost persisted entries: its disk acknowledged the log up to index {had}, but the \
             log ends at index {has} after a restart"
        ));
    }
    let (had, has) = (held.hard, found.hard);
    let forgot =
        has.term < had.term || has.term == had.term && had.vote.is_some() && has.vote != had.vote;
    forgot.then(|| {
        let vote = |hard: crate::process::HardRecord| {
            hard.vote.map_or("no vote".to_owned(), |to| format!("a vote for {to}"))
        };
        format!(
            "lost its persisted term or vote: its disk acknowledged term {} and {}, but holds \
             term {} and {} after a restart",
            had.term,
            vote(had),
            has.term,
            vote(has)
        )
    })
}

/// Builds a placeholder schedule with the number of voters and the observed crashes, because traces
/// and explanations need a schedule.
fn schedule(voters: usize, election_ns: Ns, mut kills: Vec<TimedFault>) -> Schedule {
    // The `calm` profile always exists.
    let mut plan = swarm::plan("calm", 0).unwrap_or_else(|error| unreachable!("{error}"));
    plan.voters = voters.clamp(1, 9) as u32;
    plan.knobs.election_ns = election_ns.max(1_000);
    plan.knobs.heartbeat_ns = plan.knobs.heartbeat_ns.min(plan.knobs.election_ns);
    let nodes = u64::from(plan.voters);
    kills.retain(|kill| matches!(kill.fault, Fault::Kill { node, .. } if node <= nodes));
    Schedule {
        token: None,
        drawn: false,
        core: (1..=nodes).collect(),
        drift_ppb: vec![0; plan.voters as usize],
        ops: Vec::new(),
        faults: kills,
        ..swarm::schedule(plan, 0, "recording")
    }
}
