//! The log and the state machine of an `openraft` node. Both are read from memory.

use std::{
    collections::VecDeque,
    io::Result,
    ops::{Bound, RangeBounds},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use futures_util::{Stream, TryStreamExt};
use openraft::{
    EntryPayload, LogState, RaftLogReader, RaftSnapshotBuilder, StoredMembership,
    storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine},
    type_config::alias::{
        EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
    },
};

use super::{Types, wal::Wal};

type LogId = LogIdOf<Types>;
pub(super) type Snapshot = SnapshotOf<Types, u64>;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone)]
pub(super) struct Log {
    contents: Arc<Mutex<LogContents>>,
    wal: Option<Wal>,
}

impl Log {
    pub(super) fn new(wal: Option<Wal>) -> Self {
        Self { contents: Arc::default(), wal }
    }
}

#[derive(Default)]
struct LogContents {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogId>,
    entries: VecDeque<EntryOf<Types>>,
}

impl LogContents {
    /// Returns the number of stored entries with an index below `index`.
    fn count_below(&self, index: u64) -> usize {
        let first = self.entries.front().map_or(0, |entry| entry.log_id.index);
        (index.saturating_sub(first) as usize).min(self.entries.len())
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> Result<Vec<EntryOf<Types>>> {
        let log = lock(&self.contents);
        let start = log.count_below(match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        });
        let end = log.count_below(match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        });
        Ok(log.entries.range(start..end).cloned().collect())
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<Types>>> {
        Ok(lock(&self.contents).vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        let log = lock(&self.contents);
        let last_log_id = log.entries.back().map(|entry| entry.log_id).or(log.purged);
        Ok(LogState { last_purged_log_id: log.purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> Result<()> {
        lock(&self.contents).vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>>,
    {
        let mut log = lock(&self.contents);
        let start = log.entries.len();
        log.entries.extend(entries);
        if let Some(wal) = &self.wal {
            return wal.append(log.entries.range(start..), flushed);
        }

        drop(log);
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<()> {
        let mut log = lock(&self.contents);
        let kept = last.map_or(0, |last| log.count_below(last.index + 1));
        log.entries.truncate(kept);
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> Result<()> {
        let mut log = lock(&self.contents);
        let count = log.count_below(last.index + 1);
        log.entries.drain(..count);
        log.purged = Some(last);
        Ok(())
    }
}

#[derive(Clone, Default)]
pub(super) struct Counter(Arc<Mutex<CounterState>>);

#[derive(Default)]
struct CounterState {
    value: u64,
    applied: SnapshotMetaOf<Types>,
    snapshot: Option<Snapshot>,
}

impl Counter {
    pub(super) fn value(&self) -> u64 {
        lock(&self.0).value
    }
}

impl RaftStateMachine<Types> for Counter {
    type SnapshotData = u64;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let applied = &lock(&self.0).applied;
        Ok((applied.last_log_id, applied.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<()>
    where
        S: Stream<Item = Result<EntryResponder<Types>>> + Unpin + Send,
    {
        // The lock is taken per batch, not per entry.
        let mut value = self.value();
        let mut last = None;
        let mut membership = None;
        while let Some((entry, responder)) = entries.try_next().await? {
            last = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => value += command.amount,
                EntryPayload::Membership(new) => {
                    membership = Some(StoredMembership::new(last, new))
                }
            }
            if let Some(responder) = responder {
                responder.send(value);
            }
        }

        let mut state = lock(&self.0);
        state.value = value;
        state.applied.last_log_id = last.or(state.applied.last_log_id);
        if let Some(membership) = membership {
            state.applied.last_membership = membership;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, value: u64) -> Result<()> {
        let snapshot = Some(Snapshot { meta: meta.clone(), snapshot: value });
        *lock(&self.0) = CounterState { value, applied: meta.clone(), snapshot };
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        Ok(lock(&self.0).snapshot.clone())
    }
}

impl RaftSnapshotBuilder<Types> for Counter {
    type SnapshotData = u64;

    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        let mut state = lock(&self.0);
        let snapshot = Snapshot { meta: state.applied.clone(), snapshot: state.value };
        Ok(state.snapshot.insert(snapshot).clone())
    }
}
