//! Generates writes as a node would, and records the expected contents of the store after each
//! write.
//!
//! After a crash, the store must match one of the recorded states, and that state must not be older
//! than the last synced one.

use bytes::Bytes;
use raft_core::{
    Entries, Entry, HardState, LogIndex, LogPosition, NodeId, Options, Persist, PublishSnapshot,
    SnapshotMeta, StageId, Term,
};
use serde_json::json;

use super::Step;
use crate::strategy::{ids::voters, log::entry_at};

/// The expected contents of the store after a prefix of the writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) hard: HardState,
    /// The latest snapshot that a write published.
    pub(super) published: Option<SnapshotMeta>,
    /// All entries after [`State::base`], including entries that the store may have compacted.
    pub(super) log: Vec<(LogPosition, Entry)>,
    pub(super) base: LogPosition,
}

impl State {
    pub(super) fn last(&self) -> LogPosition {
        self.log.last().map_or(self.base, |(position, _)| *position)
    }

    fn has(&self, position: LogPosition) -> bool {
        self.log.iter().any(|(held, _)| *held == position)
    }

    fn published(&self) -> LogIndex {
        self.published.as_ref().map(SnapshotMeta::index).unwrap_or_default()
    }

    /// Records a leader's snapshot at `position`, and returns the part of a write that publishes it.
    fn publish(&mut self, position: LogPosition, keep_log: bool) -> PublishSnapshot {
        let meta = meta(position);
        self.published = Some(meta.clone());
        PublishSnapshot { stage: Some(StageId(position.index.0)), meta, keep_log }
    }

    /// Appends `count` entries of the current term and returns them.
    fn append(&mut self, count: u8) -> Entries {
        let first = self.log.len();
        for _ in 0..count {
            self.hard.term = self.hard.term.max(Term(1));
            let at = LogPosition::new(self.hard.term, self.last().index.next());
            self.log.push((at, entry(at)));
        }
        Entries::collect(self.log[first..].to_vec()).unwrap_or_default()
    }
}

/// The record of all writes and snapshots that were issued to a store since it was opened.
pub(super) struct Ledger {
    /// The state found when the store was opened, followed by the state after each write.
    pub(super) states: Vec<State>,
    /// The index in `states` of the last synced state, which must survive a crash.
    pub(super) synced: usize,
    /// The recovered snapshot, if any, followed by the local snapshots taken since.
    pub(super) local_snapshots: Vec<SnapshotMeta>,
    local_snapshots_synced: usize,
    boot: u64,
}

impl Ledger {
    pub(super) fn new(hard: HardState) -> Self {
        let state = State { hard, published: None, log: Vec::new(), base: LogPosition::ZERO };
        Self {
            states: vec![state],
            synced: 0,
            local_snapshots: Vec::new(),
            local_snapshots_synced: 0,
            boot: 1,
        }
    }

    pub(super) fn state(&self) -> &State {
        &self.states[self.states.len() - 1]
    }

    /// Returns the number of writes and of synced writes as text, for a violation message.
    pub(super) fn summary(&self) -> String {
        let writes = self.states.len() - 1;
        let plural = if writes == 1 { "" } else { "s" };
        format!("{writes} write{plural} ({} synced)", self.synced)
    }

    pub(super) fn mark_synced(&mut self) {
        self.synced = self.states.len() - 1;
        self.local_snapshots_synced = self.local_snapshots.len();
    }

    /// Starts a new process lifetime from the state at index `state` and the recovered `snapshot`.
    pub(super) fn restart_from(&mut self, state: usize, snapshot: Option<SnapshotMeta>) {
        self.states = vec![self.states.swap_remove(state)];
        self.local_snapshots = snapshot.into_iter().collect();
        self.synced = 0;
        self.local_snapshots_synced = self.local_snapshots.len();
        self.boot += 1;
    }

    /// Returns the index of the latest snapshot. Entries up to that index are committed and are
    /// never truncated.
    fn snapshot_index(&self) -> LogIndex {
        let local = self.local_snapshots.last().map(SnapshotMeta::index).unwrap_or_default();
        local.max(self.state().published())
    }

    /// Records and returns a local snapshot at the last durable entry that has not been truncated.
    /// Returns `None` if there is no such entry, or if a snapshot already covers it.
    pub(super) fn snapshot(&mut self) -> Option<SnapshotMeta> {
        let durable = &self.states[self.synced].log;
        let (at, _) = durable.iter().rfind(|(at, _)| self.state().has(*at))?;
        if at.index <= self.snapshot_index() {
            return None;
        }

        let meta = meta(*at);
        self.local_snapshots.push(meta.clone());
        Some(meta)
    }

    /// Returns the index that is `retained` entries before the latest synced snapshot, if any.
    pub(super) fn compact(&self, retained: u8) -> Option<LogIndex> {
        let local =
            self.local_snapshots[..self.local_snapshots_synced].last().map(SnapshotMeta::index);
        let newest = local.unwrap_or_default().max(self.states[self.synced].published());
        let upto = LogIndex(newest.0.saturating_sub(u64::from(retained)));
        (upto > LogIndex::ZERO).then_some(upto)
    }

    /// Builds the write that a node would issue for `step`, and records the expected state. Returns
    /// `None` if the step does not apply to the current log.
    pub(super) fn write(&mut self, step: Step) -> Option<Persist> {
        let mut state = self.state().clone();
        let snapshot_index = self.snapshot_index();
        let last = state.last();

        let mut truncate_from = None;
        let mut publish = None;
        let mut appended = 0;
        match step {
            Step::Append(count) => appended = count,
            Step::Vote => {
                state.hard.term = state.hard.term.next()?;
                state.hard.vote = Some(NodeId(1 + state.hard.term.0 % 3));
            }
            Step::Replace(count, new) => {
                let from = LogIndex(last.index.0.saturating_sub(u64::from(count)))
                    .max(snapshot_index)
                    .next();
                if from > last.index {
                    return None;
                }

                state.log.retain(|(at, _)| at.index < from);
                state.hard.term = state.hard.term.next()?;
                state.hard.vote = None;
                truncate_from = Some(from);
                appended = new;
            }
            Step::Install(above) => {
                let term = state.hard.term.max(Term(1));
                let at = LogPosition::new(term, last.index.plus(u64::from(above.max(1))));
                state.hard.term = term;
                state.base = at;
                state.log.clear();
                publish = Some(state.publish(at, false));
            }
            Step::InstallWithin(below) => {
                let at = state.log.iter().rev().nth(usize::from(below))?.0;
                if at.index <= snapshot_index {
                    return None;
                }
                publish = Some(state.publish(at, true));
            }
            _ => return None,
        }

        let entries = state.append(appended);
        if step != Step::Append(appended) || state.hard.term != self.state().hard.term {
            state.hard.mark = state.last();
        }
        let hard = (state.hard != self.state().hard).then(|| state.hard.clone());
        let sequence = self.states.len() as u64;
        self.states.push(state);

        let extra =
            json!({ "hard_state": hard, "truncate_from": truncate_from, "snapshot": publish });
        persist(self.boot, sequence, entries, &extra)
    }
}

/// Builds a `Persist` from its serialised form, because only a node can construct one directly.
fn persist(
    tag: u64,
    sequence: u64,
    entries: Entries,
    extra: &serde_json::Value,
) -> Option<Persist> {
    let ack = json!({ "tag": tag, "sequence": sequence });
    let write = json!({ "ack": ack, "entries": [], "extra": extra });
    let mut write: Persist = serde_json::from_value(write).ok()?;
    write.entries = entries;
    Some(write)
}

/// Returns the test entry for position `at`. Every fifth entry is larger than a disk sector.
fn entry(at: LogPosition) -> Entry {
    let entry = entry_at(at);
    let times = if at.index.0 % 5 == 2 { 200 } else { 1 };
    Entry { label: at.term.0, payload: Bytes::from(entry.payload.repeat(times)), ..entry }
}

fn meta(at: LogPosition) -> SnapshotMeta {
    let mut meta = SnapshotMeta::empty(at, voters(3), Options::default().settings(), 0);
    meta.stamp = at.index.0;
    meta.label = at.term.0;
    meta.digest = at.index.0;
    meta.size_bytes = 1;
    meta
}
