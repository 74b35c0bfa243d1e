//! Reports the recorded steps of nodes to the oracles and the trace.
//!
//! A node that runs inside a server is out of the simulator's reach, but the server can record the
//! node's inputs and outputs. A [`Replica`] follows these steps, and the [`Reporter`] turns them into
//! the same observations that a simulated node produces.

mod moments;
mod replica;

use core::mem;
use std::collections::BTreeMap;

#[cfg(feature = "recordings")]
use raft_core::driver::recording::Checkpoint;
use raft_core::{
    ClusterId, Configuration, EntryKind, EntryRef, HardState, Incarnation, Input, LogIndex,
    LogPosition, NodeId, Output, PersistAck, Role,
    driver::{LogChange, NodeState, PeerState, Step},
};
use raft_json::json;

pub(crate) use self::replica::unknown;
use self::replica::{EventKind, SnapshotWrite, Work, Write, id_of, ids_of, unknown_at};
pub use self::{
    moments::{is_moment, moment_of_input},
    replica::{Disk, Replica},
};
use crate::{
    evidence::{Evidence, messages, steps},
    oracle::{Observation, Published},
    process::{
        Changed, Claim, EntryId, MessageKind, MessageLabel, NodeView, PeerView,
        core::{entry_of, fill_members},
    },
    units::Ns,
    world::{
        evidence::Recorder,
        observe::{Watch, differ},
    },
};

/// The number that represents the start of a node in digests.
const BOOT_EVENT_CODE: u64 = 7;

/// Translates the steps of all replicas of one group into observations.
#[derive(Debug)]
pub struct Reporter {
    /// The index up to which entries were committed before the run started.
    inherited_upto: LogIndex,
    /// The successive disks of each node. The oracles know them by their position, counted from 1.
    pub incarnations: BTreeMap<NodeId, Vec<Incarnation>>,
    /// A view whose allocations are reused.
    spare_view: NodeView,
}

impl Reporter {
    pub fn new(inherited_upto: LogIndex) -> Self {
        Self { inherited_upto, incarnations: BTreeMap::new(), spare_view: NodeView::default() }
    }

    /// Reports the start of `replica` from its disk, as one event.
    pub fn boot(&mut self, watch: &mut Watch, replica: &mut Replica) {
        let node = replica.state.id;
        watch.begin(BOOT_EVENT_CODE, "boot", node.0);
        self.record_inherited(watch, replica);

        replica.view = self.view(replica);
        self.normalize_ids(&mut replica.disk.ids);
        replica.boots += 1;
        replica.sequence = 0;
        replica.writes.clear();
        replica.machine.clear();

        let view = &replica.view;
        let Disk { hard, ids: log } = &replica.disk;
        watch.digest_view(node, Changed::ALL, view);
        watch.see(Observation::Booted { node, boot: replica.boots, hard: *hard, log, view });

        let from = LogIndex(replica.disk.last() + 1);
        let entries = self.ids_from(from, mem::take(&mut replica.unwritten));
        if !entries.is_empty() {
            watch.see(Observation::Log { node, from, entries: &entries, leading: false });
        }

        // The node may already have emitted entries that are not applied yet.
        let index = LogIndex(view.applied.0 + replica.state.applying);
        if index > view.applied {
            watch.see(Observation::InstallHanded { node, index });
            watch.see(Observation::Installed { node, index, machine: None });
        }

        record_status(watch, replica);
        watch.end();
    }

    /// Lets `replica` follow `step`, and reports the step as one event at time `at`, unless it is a
    /// timer without any effect.
    pub fn step(&mut self, watch: &mut Watch, replica: &mut Replica, at: Ns, step: &Step) {
        let cluster = replica.state.origin.cluster;
        replica.follow(step);

        if self.inherited_upto == LogIndex::ZERO
            && let Some(Input::Bootstrap(bootstrap)) = &step.input
        {
            // All initial members bootstrap with the same position, so report only the first.
            self.inherited_upto = bootstrap.position.index;
            watch.see(Observation::Founded { ids: &unknown(self.inherited_upto), machine: 0 });
        }

        let view = self.view(replica);
        let changed = differ(&replica.view, &view);
        let event = EventKind::of(step.input.as_ref());
        let is_idle = event == EventKind::TIMER && step.outputs.is_empty() && step.log.is_none();
        if is_idle && changed == Changed::default() {
            self.spare_view = view;
            return;
        }

        watch.now = watch.now.max(at);
        watch.begin(event.code, event.name, replica.state.id.0);
        self.record_inherited(watch, replica);
        if let Some(input) = &step.input {
            self.report_input(watch, replica, input, cluster);
        }

        self.report_configurations(watch, &step.outputs);
        let before = mem::replace(&mut replica.view, view);
        self.report_changes(watch, replica, &before, changed, step.log.as_ref());
        self.spare_view = before;
        record_status(watch, replica);

        for output in &step.outputs {
            self.report_output(watch, replica, output);
        }
        watch.end();
    }

    /// Reports an `input` that the node received while it belonged to `cluster`.
    fn report_input(
        &self,
        watch: &mut Watch,
        replica: &mut Replica,
        input: &Input,
        cluster: ClusterId,
    ) {
        let node = replica.state.id;
        watch.record_evidence(|| describe(node, input));

        match input {
            Input::Receive(envelope) => {
                // The message may be from another cluster, such as a deleted group of the same name.
                let are_known = cluster != ClusterId(0) && envelope.cluster != ClusterId(0);
                if are_known && envelope.cluster != cluster {
                    return;
                }

                let mut label = MessageLabel::from(&**envelope);
                label.life = self.disk_number(envelope.from, Incarnation(label.life)).0;
                deliver(watch, node, envelope.from, &self.normalized_label(label));
            }
            Input::SnapshotReceived(snapshot) => {
                let label = &MessageLabel::plain(MessageKind::SNAPSHOT, snapshot.term);
                watch.see(Observation::Delivered { node, from: snapshot.from, label });
            }
            Input::Persisted(ack) => report_persisted(watch, replica, *ack),
            Input::Applied(upto) => report_applied(watch, replica, *upto),
            _ => {}
        }
    }

    /// Records the real term of the last entry that the oracles know only as a placeholder.
    fn record_inherited(&self, watch: &mut Watch, replica: &Replica) {
        if let Some(recorder) = watch.recorder() {
            let is_committed = replica.state.commit >= self.inherited_upto;
            let term = if is_committed { replica.term_at(self.inherited_upto) } else { None };
            recorder.inherit(self.inherited_upto.0, term.map(|term| term.0));
        }
    }

    fn report_configurations(&self, watch: &mut Watch, outputs: &[Output]) {
        for output in outputs {
            let Output::Persist(write) = output else { continue };
            for at in write.entries.iter().filter(|at| at.entry.kind == EntryKind::CONFIGURATION) {
                let Ok(configuration) = Configuration::decode(at.entry.payload.clone()) else {
                    continue;
                };

                let entry = self.normalized_id(id_of(at.position, at.entry));
                let voters = configuration.voters();
                let outgoing = configuration.outgoing();
                let lives = &mut configuration.parts().incarnations.to_vec();
                self.number_incarnations(lives);
                watch.see(Observation::ConfigurationWritten { entry, voters, outgoing, lives });
            }
        }
    }

    /// Reports the changes to a node's log and view.
    fn report_changes(
        &self,
        watch: &mut Watch,
        replica: &Replica,
        before: &NodeView,
        mut changed: Changed,
        log: Option<&LogChange>,
    ) {
        let node = replica.state.id;
        let after = &replica.view;
        let base = after.base;
        if before.base != base {
            watch.see(Observation::Based { node, base, ids: &ids_upto(watch, base.index) });
        }

        if let Some(change) = log {
            let from = change.from.max(base.index.next());
            let entries = self.ids_from(from, ids_of(change));
            let leading = before.role == Role::Leader
                && after.role == Role::Leader
                && before.term == after.term;
            changed = changed.and(Changed::LOG);
            watch.see(Observation::Log { node, from, entries: &entries, leading });
        }

        if changed != Changed::default() {
            watch.digest_view(node, changed, after);
            watch.see(Observation::View { node, boot: replica.boots, changed, before, after });
        }
    }

    fn report_output(&self, watch: &mut Watch, replica: &mut Replica, output: &Output) {
        let node = replica.state.id;
        if let Some(recorder) = watch.recorder() {
            record_output(recorder, node, output);
        }

        match output {
            Output::Persist(write) => {
                let mut write = replica.write_of(write, |index| ids_upto(watch, index));
                self.normalize_ids(&mut write.ids);

                let Write { sequence, hard, .. } = write;
                watch.note(|| Evidence::persist(node, hard));
                watch.see(Observation::PersistHanded {
                    node,
                    sequence,
                    hard,
                    truncate_from: write.truncate_from,
                    entries: &write.ids,
                    snapshot: published(&write),
                });
                replica.writes.push_back(write);
            }
            Output::Send(message) => {
                let to = message.to;
                let label = self.normalized_label(MessageLabel::from(&**message));
                watch.note(|| Evidence::send(node, to, &label));
                watch.see(Observation::Sent { node, to, label: &label });
            }
            Output::Apply(apply) => {
                let first = apply.entries.first().unwrap_or_default();
                let last = apply.last();
                watch.note(|| Evidence::Apply { n: node.0, first: first.0, last: last.0 });
                watch.see(Observation::ApplyHanded { node, first, last });
                let ids =
                    apply.entries.iter().map(|at| self.normalized_id(id_of(at.position, at.entry)));
                replica.machine.extend(ids.map(Work::Entry));
            }
            Output::InstallSnapshot(meta) => {
                let index = meta.index();
                watch.see(Observation::InstallHanded { node, index });
                replica.machine.push_back(Work::Install(index));
            }
            &Output::RoleChanged { role, term } => {
                watch.see(Observation::RoleChanged { node, role, term });
            }
            Output::ReadEntries(read) => {
                watch.see(Observation::ReadEntries { node, first: read.first, last: read.last });
            }

            _ => {}
        }
    }

    /// Converts the contents of a disk whose whole log is in memory.
    #[cfg(feature = "runtime")]
    pub fn disk_of(&self, watch: &Watch, log: &raft_core::driver::MemoryLog) -> Disk {
        let entries = log.runs().flat_map(|run| run.iter());
        self.disk_with(watch, log.hard_state(), log.first().prev(), entries)
    }

    /// Converts the contents of a disk whose `entries` follow the committed index `base`.
    pub(crate) fn disk_with<'a>(
        &self,
        watch: &Watch,
        hard: &HardState,
        base: LogIndex,
        entries: impl Iterator<Item = EntryRef<'a>>,
    ) -> Disk {
        let mut disk = Disk::of(hard, ids_upto(watch, base), entries);
        self.normalize_ids(&mut disk.ids);
        disk
    }

    /// Converts the contents of the disk in a `checkpoint`.
    #[cfg(feature = "recordings")]
    pub(crate) fn disk_at(&self, watch: &Watch, checkpoint: &Checkpoint) -> Disk {
        self.disk_with(watch, &checkpoint.hard_state, checkpoint.base, checkpoint.entries.iter())
    }

    /// Returns which of the `possible` contents of its disk `node` has started with. The first of
    /// them has the writes that were reported as durable.
    #[cfg(feature = "runtime")]
    pub fn identify_disk(
        &self,
        watch: &Watch,
        node: &raft_core::Node,
        log: &raft_core::driver::MemoryLog,
        possible: &[Disk],
    ) -> Result<Disk, String> {
        let found = self.disk_of(watch, log);
        let Some(durable) = possible.first() else { return Ok(found) };
        let has_term_of = |id: &EntryId| {
            let index = id.position.index;
            let position = node.term_at(index).map(|term| LogPosition::new(term, index));
            position.is_none_or(|position| self.normalized_position(position) == id.position)
        };

        // The journal has evicted some entries, so identify the disk by their positions.
        let kept = possible.iter().rev().find(|disk| {
            (disk.hard.term, disk.hard.vote) == (found.hard.term, found.hard.vote)
                && disk.last() == log.last().index.0
                && disk.ids.iter().skip(log.first().prev().0 as usize).all(has_term_of)
        });
        if let Some(disk) = kept {
            return Ok(Disk { hard: found.hard, ids: disk.ids.clone() });
        }

        let describe = |disk: &Disk, last: u64| {
            format!(
                "term {}, {} and the log up to index {last}",
                disk.hard.term,
                disk.describe_vote()
            )
        };
        let persisted = describe(durable, durable.last());
        let recovered = describe(&found, log.last().index.0);
        Err(format!("{} had persisted {persisted}, but started with {recovered}", node.id()))
    }

    fn view(&mut self, replica: &Replica) -> NodeView {
        let mut view = mem::take(&mut self.spare_view);
        view_of(&replica.state, &mut view);
        view.last = self.normalized_position(view.last);
        view.base = self.normalized_position(view.base);
        self.number_incarnations(&mut view.lives);
        view
    }

    /// Returns the number by which the oracles know a disk, or `incarnation` if it is not listed.
    fn disk_number(&self, node: NodeId, incarnation: Incarnation) -> Incarnation {
        let disks = self.incarnations.get(&node);
        let position = disks.and_then(|disks| disks.iter().position(|disk| *disk == incarnation));
        position.map_or(incarnation, |at| Incarnation(at as u64 + 1))
    }

    fn number_incarnations(&self, incarnations: &mut [(NodeId, Incarnation)]) {
        for (node, incarnation) in incarnations {
            *incarnation = self.disk_number(*node, *incarnation);
        }
    }

    /// Replaces a position that was committed before the run with its placeholder, so that all
    /// nodes agree on it.
    fn normalized_position(&self, position: LogPosition) -> LogPosition {
        let is_inherited = position.index.0 > 0 && position.index <= self.inherited_upto;
        if is_inherited { unknown_at(position.index).position } else { position }
    }

    fn normalized_label(&self, mut label: MessageLabel) -> MessageLabel {
        if let Claim::Candidacy(last) = &mut label.claim {
            *last = self.normalized_position(*last);
        }
        label
    }

    fn normalized_id(&self, id: EntryId) -> EntryId {
        let is_inherited = id.position.index <= self.inherited_upto;
        if is_inherited { unknown_at(id.position.index) } else { id }
    }

    /// Returns the normalized `ids` from index `from` on.
    fn ids_from(&self, from: LogIndex, ids: impl IntoIterator<Item = EntryId>) -> Vec<EntryId> {
        let ids = ids.into_iter().filter(|id| id.position.index >= from);
        ids.map(|id| self.normalized_id(id)).collect()
    }

    fn normalize_ids(&self, ids: &mut [EntryId]) {
        ids.iter_mut().for_each(|id| *id = self.normalized_id(*id));
    }
}

/// Fills `view` from `state`, reusing its allocations.
fn view_of(state: &NodeState, view: &mut NodeView) {
    view.role = state.role;
    view.term = state.term;
    view.vote = state.vote;
    view.leader = state.leader;
    view.last = state.last;
    view.durable = state.durable;
    view.commit = state.commit;
    view.applied = state.applied;
    view.halted = state.halted.is_some();
    view.base = state.base;
    view.configuration = state.configuration_index;
    fill_members(&state.configuration, view);

    view.peers.clear();
    for &PeerState { peer, matched, next, inflight, inflight_bytes, .. } in &state.peers {
        view.peers.push(PeerView { peer, matched, next, inflight, inflight_bytes });
    }
}

fn describe(NodeId(n): NodeId, input: &Input) -> Option<Evidence> {
    let Input::Receive(envelope) = input else { return steps::of_core_input(n, input) };
    Some(Evidence::Received { n, peer: envelope.from.0, message: messages::of_envelope(envelope) })
}

fn deliver(watch: &mut Watch, node: NodeId, from: NodeId, label: &MessageLabel) {
    watch.field("from", || json!(from.0));
    watch.field("kind", || json!(label.kind.name()));
    watch.field("term", || json!(label.term.0));
    watch.field("first", || json!(label.first.0));
    watch.field("last", || json!(label.last.0));
    watch.field("copy", || json!(false));
    watch.see(Observation::Delivered { node, from, label });
}

/// Marks a write as complete, and reports every write that is now part of the durable prefix.
fn report_persisted(watch: &mut Watch, replica: &mut Replica, ack: PersistAck) {
    if let Some(write) = replica.writes.iter_mut().find(|write| write.ack == ack) {
        write.done = true;
    }

    while let Some(write) = replica.writes.pop_front_if(|write| write.done) {
        replica.disk.apply(&write);
        watch.see(Observation::PersistDurable {
            node: replica.state.id,
            sequence: write.sequence,
            hard: write.hard,
            truncate_from: write.truncate_from,
            entries: &write.ids,
            snapshot: published(&write),
        });
    }
}

fn report_applied(watch: &mut Watch, replica: &mut Replica, upto: LogIndex) {
    let node = replica.state.id;
    let is_done = |work: &Work| match work {
        Work::Entry(entry) => entry.position.index <= upto,
        Work::Install(index) => *index <= upto,
    };
    while let Some(work) = replica.machine.pop_front_if(|work| is_done(work)) {
        watch.see(match work {
            Work::Entry(entry) => Observation::Applied { node, entry, machine: 0 },
            Work::Install(index) => Observation::Installed { node, index, machine: None },
        });
    }
}

/// Returns the ids of the committed entries up to `index`, with placeholders for unknown ones.
fn ids_upto(watch: &Watch, index: LogIndex) -> Vec<EntryId> {
    let mut ids = watch.oracles.committed_ids(index);
    ids.extend((ids.len() as u64 + 1..=index.0).map(|index| unknown_at(LogIndex(index))));
    ids
}

fn published(write: &Write) -> Option<Published<'_>> {
    let SnapshotWrite { index, ids, keep_log } = write.snapshot.as_ref()?;
    Some(Published { index: *index, ids, keep_log: *keep_log })
}

fn record_status(watch: &mut Watch, Replica { state, view, .. }: &Replica) {
    if let Some(recorder) = watch.recorder() {
        recorder.status(state.id, (view, state.has_timer), Some(state));
    }
}

#[cold]
fn record_output(recorder: &mut Recorder, node: NodeId, output: &Output) {
    steps::of_output(node.0, output).iter().for_each(|fact| recorder.add(fact));
    match output {
        Output::Send(envelope) => {
            let message = messages::of_envelope(envelope);
            recorder.add(&Evidence::Sent { n: node.0, peer: envelope.to.0, message });
        }
        Output::Persist(write) => {
            if let Some(hard) = write.hard_state() {
                recorder.hard_state(node, hard);
            }
            for at in write.entries.iter() {
                recorder.entry(node, &entry_of(at.position, at.entry));
            }
        }
        _ => {}
    }
}
