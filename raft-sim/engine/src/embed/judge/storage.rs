//! Checks what a driver reads from its disk against what its node has asked it to write.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::{
    Boot, BootId, Configuration, Entries, Entry, EntryKind, EntryRef, HardState, Incarnation,
    Input, LogIndex, LogPosition, NodeId, Output, Persist, SnapshotId, SnapshotMeta, StageId,
};

use super::difference;
use crate::{
    evidence::nodes,
    oracle::{About, Check, Defect},
};

/// Every entry that any node has written, except the stubs of witnesses.
#[derive(Default)]
pub(in crate::embed) struct Written(BTreeMap<LogPosition, Entry>);

const fn has_data(at: &EntryRef<'_>) -> bool {
    !at.entry.kind.is_stub()
}

impl Written {
    pub(in crate::embed) fn add(&mut self, entries: &Entries) {
        for EntryRef { position, entry } in entries.iter().filter(has_data) {
            self.0.entry(position).or_insert_with(|| entry.clone());
        }
    }

    /// Checks the `entries` that the driver of `node` has read back. The node checks their positions.
    pub(in crate::embed) fn check(&self, node: NodeId, entries: &Entries) -> Check {
        for EntryRef { position, entry } in entries.iter().filter(has_data) {
            if let Some(written) = self.0.get(&position).filter(|written| *written != entry) {
                let text = format!(
                    "{node} answers `ReadEntries` with entry {position}, in which {}",
                    difference(written, entry)
                );
                return Defect::EntriesAltered.at(node, text.about(&[&node, &position]));
            }
        }
        Ok(())
    }
}

/// The result of a prefix of the writes, without any compaction.
#[derive(Clone)]
struct Contents {
    hard: HardState,
    /// The position of the latest snapshot that has replaced the log.
    base: LogPosition,
    entries: Vec<(LogPosition, Entry)>,
    /// The index of the latest snapshot that a write has published.
    published: LogIndex,
}

impl Contents {
    fn last(&self) -> LogPosition {
        self.entries.last().map_or(self.base, |(position, _)| *position)
    }

    fn publish(&mut self, write: &Persist) {
        let Some(snapshot) = write.snapshot() else { return };
        self.published = snapshot.meta.index();
        if !snapshot.keep_log {
            self.base = snapshot.meta.position;
            self.entries.clear();
        }
    }

    fn apply(&mut self, write: &Persist) {
        self.publish(write);
        if let Some(from) = write.truncate_from() {
            self.entries.retain(|(position, _)| position.index < from);
        }
        self.entries.extend(write.entries.iter().map(|at| (at.position, at.entry.clone())));
        if let Some(hard) = write.hard_state() {
            self.hard = hard.clone();
        }
    }

    /// Describes how the log of `boot` differs from this one, if it does.
    fn log_difference(&self, boot: &Boot) -> Option<String> {
        let last = self.last();
        if boot.last != last.index {
            return Some(format!("its log ends at index {} instead of {}", boot.last, last.index));
        } else if boot.first <= self.base.index {
            let (first, base) = (boot.first, self.base);
            return Some(format!(
                "its log starts at index {first}, although the snapshot at {base} has replaced it"
            ));
        }

        let term_at = |index| boot.terms.iter().rfind(|run| run.first <= index).map(|run| run.term);
        let (position, term) = self.entries.iter().find_map(|(position, _)| {
            term_at(position.index)
                .filter(|term| *term != position.term)
                .map(|term| (position, term))
        })?;
        Some(format!("entry {} has term {term} instead of {}", position.index, position.term))
    }

    fn matches(&self, boot: &Boot) -> bool {
        self.hard == boot.hard_state
            && self.log_difference(boot).is_none()
            && self.published <= snapshot_index(boot)
    }

    /// Describes a wrong field among those that `boot` derives from this log, if there is one.
    fn summary_difference(&self, boot: &Boot) -> Option<String> {
        let covered = snapshot_index(boot);
        for mark in self.entries.iter().filter(|(position, _)| position.index > covered) {
            let given = boot.marks.iter().find(|(position, _)| *position == mark.0);
            // Settings may be omitted in some cases, and the node notices the others.
            if given.map_or(mark.1.kind == EntryKind::CONFIGURATION, |given| given != mark) {
                return Some(format!("`Boot::marks` lacks or changes the entry {}", mark.0));
            }
        }

        let (_, last) = self.entries.last()?;
        if boot.last_stamp != last.stamp {
            return Some(format!(
                "the timestamp of its last entry is {} instead of {}",
                boot.last_stamp, last.stamp
            ));
        }
        let label = boot.last_label.filter(|label| *label != last.label)?;
        Some(format!("the label of its last entry is {label} instead of {}", last.label))
    }
}

fn snapshot_index(boot: &Boot) -> LogIndex {
    boot.snapshot.as_ref().map_or(LogIndex::ZERO, |meta| meta.index())
}

/// What one disk must hold.
pub(in crate::embed) struct Storage {
    node: NodeId,
    initial_configuration: Configuration,
    /// The contents on which the node relies.
    durable: Contents,
    /// The later writes, each with whether it has been reported.
    pending: VecDeque<(Persist, bool)>,
    /// The snapshots that the node has requested or published.
    snapshots: Vec<SnapshotMeta>,
    taking: Option<(SnapshotId, LogIndex)>,
    /// The index of the newest snapshot that has been reported as durable, or booted from.
    snapshot_min: LogIndex,
    boot_ids: BTreeSet<BootId>,
    stages: BTreeMap<StageId, LogPosition>,
}

impl Storage {
    /// Checks the first boot from an empty disk. `voters` are those that the driver was given, and
    /// `earlier` are the incarnations of the node's previous disks.
    pub(in crate::embed) fn check_first_boot(
        node: NodeId,
        boot: &Boot,
        voters: &[NodeId],
        earlier: &[Incarnation],
    ) -> Check {
        let HardState { node: id, incarnation, .. } = boot.hard_state;
        let (defect, text) = if id != node {
            (Defect::WrongFirstBoot, format!("{node} boots as {id}; use `Host::id`"))
        } else if boot.last > LogIndex::ZERO {
            let text = format!("{node} boots with a log or snapshot; use `Node::bootstrap`");
            (Defect::WrongFirstBoot, text)
        } else if earlier.contains(&incarnation) {
            let text = format!(
                "{node} boots from a wiped disk with the incarnation of an earlier disk; use \
                 `Host::incarnation` or a random number"
            );
            (Defect::IdReused, text)
        } else if boot.configuration.is_blank() {
            return Ok(());
        } else {
            return Self::check_voters(node, &boot.configuration, voters);
        };
        defect.at(node, text.about(&[&node]))
    }

    /// Checks that `node` begins a group only with the `voters` that its driver was given.
    pub(in crate::embed) fn check_voters(
        node: NodeId,
        configuration: &Configuration,
        voters: &[NodeId],
    ) -> Check {
        if configuration.voters() == voters {
            return Ok(());
        }

        let expected = match voters {
            [] => "is empty, so it must wait to be added".to_owned(),
            voters => format!("lists {}", nodes(voters)),
        };
        let text = format!(
            "{node} starts a group with the voters {}, but `Host::initial_voters` {expected}",
            nodes(configuration.voters())
        );
        Defect::WrongFirstBoot.at(node, text.about(&[&node]))
    }

    /// Begins to follow the empty disk from which `boot` was made.
    pub(in crate::embed) fn new(node: NodeId, boot: &Boot) -> Self {
        let hard = boot.hard_state.clone();
        let (base, published) = Default::default();
        Self {
            node,
            initial_configuration: boot.configuration.clone(),
            durable: Contents { hard, base, entries: Vec::new(), published },
            pending: VecDeque::new(),
            snapshots: Vec::new(),
            taking: None,
            snapshot_min: LogIndex::ZERO,
            boot_ids: BTreeSet::from([boot.boot_id]),
            stages: BTreeMap::new(),
        }
    }

    /// Returns the durable hard state, and the durable entries with the index that precedes them.
    pub(in crate::embed) fn durable(
        &self,
    ) -> (&HardState, LogIndex, impl Iterator<Item = EntryRef<'_>>) {
        let Contents { hard, base, entries, .. } = &self.durable;
        let entries =
            entries.iter().map(|(position, entry)| EntryRef { position: *position, entry });
        (hard, base.index, entries)
    }

    /// Checks a later boot, and takes its contents as durable from now on. `history` describes what
    /// has happened to the disk.
    pub(in crate::embed) fn on_boot(&mut self, boot: &Boot, history: &str) -> Check {
        let node = self.node;
        let fail = |defect: Defect, text: String| {
            defect.at(node, format!("{text}{history}").about(&[&node]))
        };

        let possible = self.possible();
        let Some(found) = possible.iter().rfind(|contents| contents.matches(boot)) else {
            let (defect, text) = self.diagnose(boot, &possible);
            return fail(defect, text);
        };
        self.durable = found.clone();
        self.pending.clear();

        let (index, reported) = (snapshot_index(boot), self.snapshot_min);
        self.snapshot_min = index;
        if index < reported {
            return fail(Defect::ReportedSnapshotLost, self.lost_snapshot(reported, index));
        } else if let Some(problem) = self.other_difference(boot) {
            return fail(Defect::BootDiffers, format!("{node} boots, but {problem}"));
        } else if !self.boot_ids.insert(boot.boot_id) {
            let text = format!(
                "{node} boots with boot id {} again; use a random number, or a counter that is \
                 durable before the node boots",
                boot.boot_id.0
            );
            return fail(Defect::IdReused, text);
        }
        Ok(())
    }

    /// Returns all contents that a crash may leave, oldest first.
    fn possible(&self) -> Vec<Contents> {
        let mut possible = vec![self.durable.clone()];
        let mut contents = self.durable.clone();
        for (write, _) in &self.pending {
            // `choose_snapshot` completes a publication that a crash has interrupted.
            if write.snapshot().is_some() {
                let mut published = contents.clone();
                published.publish(write);
                possible.push(published);
            }
            contents.apply(write);
            possible.push(contents.clone());
        }
        possible
    }

    /// Explains why `boot` matches none of the `possible` contents.
    fn diagnose(&self, boot: &Boot, possible: &[Contents]) -> (Defect, String) {
        let (node, durable) = (self.node, &self.durable);
        let with_hard = possible.iter().rfind(|contents| contents.hard == boot.hard_state);
        let with_log = possible.iter().rfind(|contents| contents.log_difference(boot).is_none());

        match (with_hard, with_log) {
            (Some(_), Some(contents)) if contents.hard == boot.hard_state => {
                let text = self.lost_snapshot(contents.published, snapshot_index(boot));
                (Defect::ReportedSnapshotLost, text)
            }
            (Some(_), Some(_)) => {
                let text = format!(
                    "{node} boots with the hard state of one write and the log of another; store \
                     each `Persist` completely or not at all, and in order"
                );
                (Defect::WriteTorn, text)
            }
            (None, Some(contents)) => {
                let problem = difference(&contents.hard, &boot.hard_state);
                (Defect::BootDiffers, format!("{node} boots with a hard state in which {problem}"))
            }
            (_, None) if boot.last < durable.last().index => {
                let text = format!(
                    "{node} boots with a log that ends at index {}, but it had the log up to {}, \
                     which its driver had reported as durable or had booted from",
                    boot.last,
                    durable.last().index
                );
                (Defect::ReportedWriteLost, text)
            }
            (with_hard, None) => {
                let problem = with_hard.unwrap_or(durable).log_difference(boot).unwrap_or_default();
                let text = format!(
                    "{node} boots with a log that no prefix of its writes produces: {problem}"
                );
                (Defect::BootDiffers, text)
            }
        }
    }

    fn lost_snapshot(&self, expected: LogIndex, found: LogIndex) -> String {
        let found = match found {
            LogIndex::ZERO => "without a snapshot".to_owned(),
            index => format!("from the snapshot at index {index}"),
        };
        format!(
            "{} boots {found}, but its driver had reported a snapshot at index {expected} as durable",
            self.node
        )
    }

    /// Describes a wrong field of `boot` other than the hard state and the positions in the log.
    fn other_difference(&self, boot: &Boot) -> Option<String> {
        let Some(found) = &boot.snapshot else {
            if boot.configuration == self.initial_configuration {
                return self.durable.summary_difference(boot);
            }
            let problem =
                difference(self.initial_configuration.parts(), boot.configuration.parts());
            return Some(format!("the initial configuration of its disk has changed: {problem}"));
        };

        let known = || self.snapshots.iter().filter(|meta| meta.index() == found.index());
        let completed = |meta: &SnapshotMeta| {
            let mut meta = meta.clone();
            (meta.digest, meta.size_bytes) = (found.digest, found.size_bytes);
            meta
        };
        if known().any(|meta| completed(meta) == **found) {
            return self.durable.summary_difference(boot);
        }

        Some(match known().next_back() {
            Some(meta) if meta.configuration != found.configuration => {
                let problem = difference(meta.configuration.parts(), found.configuration.parts());
                format!("in the configuration of its snapshot {problem}")
            }
            Some(meta) => {
                format!("in the metadata of its snapshot {}", difference(&completed(meta), found))
            }
            None => {
                format!("it has neither taken nor published its snapshot at {}", found.position)
            }
        })
    }

    /// Follows an `input` that the node has accepted.
    pub(in crate::embed) fn on_input(&mut self, input: &Input) -> Check {
        match input {
            Input::Persisted(ack) => {
                let write = self.pending.iter_mut().find(|(write, _)| write.ack == *ack);
                write.into_iter().for_each(|(_, is_reported)| *is_reported = true);
                while let Some((write, _)) = self.pending.pop_front_if(|(_, is_done)| *is_done) {
                    self.durable.apply(&write);
                }
            }
            Input::SnapshotTaken(taken) => {
                if let Some((_, index)) = self.taking.take_if(|(id, _)| *id == taken.id) {
                    self.snapshot_min = self.snapshot_min.max(index);
                }
            }
            Input::SnapshotReceived(received) => {
                let (node, position) = (self.node, received.meta.position);
                let earlier = self.stages.insert(received.stage, position);
                if let Some(earlier) = earlier.filter(|earlier| *earlier != position) {
                    let text = format!(
                        "{node} stores the snapshot at {position} as stage {}, like that at \
                         {earlier}; never reuse a stage id on a disk, even after a restart",
                        received.stage.0
                    );
                    return Defect::IdReused.at(node, text.about(&[&node, &position]));
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub(in crate::embed) fn on_output(&mut self, output: &Output) {
        match output {
            Output::Persist(write) => {
                self.snapshots.extend(write.snapshot().map(|snapshot| snapshot.meta.clone()));
                self.pending.push_back((write.clone(), false));
            }
            Output::TakeSnapshot { id, meta } => {
                self.snapshots.push((**meta).clone());
                self.taking = Some((*id, meta.index()));
            }
            _ => {}
        }
    }
}
