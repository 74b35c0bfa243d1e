//! The log and the state machine of openraft 0.10.

use std::{
    io::Result,
    ops::RangeBounds,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use futures_util::{Stream, TryStreamExt};
use openraft10::{
    LogState, RaftLogReader, RaftSnapshotBuilder,
    storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine},
    type_config::alias::SnapshotMetaOf,
};
use raft_sim_openraft::{Store, VoteState};
use raft_sim_tokio::{self as sim, Completion, LogIndex, random};

use crate::{
    habits::Habits,
    types::{self, Entry, LeaderId, LogId, Snapshot, StoredMembership, Types, Vote},
};

#[derive(Clone)]
pub struct Disk {
    store: Store,
    habits: Habits,
    /// The last index that openraft has purged, or 0. The log can also shrink when a snapshot is installed.
    purged: Arc<AtomicU64>,
}

impl Disk {
    pub fn new(store: Store, habits: Habits) -> Self {
        Self { store, habits, purged: Arc::default() }
    }
}

impl RaftLogReader<Types> for Disk {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone>(
        &mut self,
        indexes: R,
    ) -> Result<Vec<Entry>> {
        let first = self.store.entries(indexes.clone()).next().map(|entry| entry.position.index.0);
        self.store.access().await?;

        // openraft promises its store to postpone a purge until no task reads those entries.
        let is_purged = first.is_some_and(|first| (1..=self.purged.load(Relaxed)).contains(&first));
        assert!(!is_purged, "openraft has purged entries while it reads them");
        Ok(self.store.entries(indexes).map(types::decode).collect())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>> {
        let VoteState { ballot, is_committed: committed } = self.store.vote();
        Ok(Some(Vote {
            leader_id: LeaderId { term: ballot.term, node_id: ballot.node },
            committed,
        }))
    }
}

impl RaftLogStorage<Types> for Disk {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        Ok(LogState {
            last_purged_log_id: self.store.purged().map(types::log_id),
            last_log_id: Some(types::log_id(self.store.storage.last())),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<()> {
        // No delay comes before this write, because the status of the node follows from the saved vote.
        self.store.result_of(self.store.save_vote(types::vote_state(*vote))).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<()> {
        self.store.observe_commit(committed.map(|id| id.index));
        self.store.access().await?;
        if self.habits.saves_commit {
            let commit = committed.map(types::position).unwrap_or_default();
            self.store.result_of(self.store.save_commit(commit)).await?;
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>> {
        Ok(self.store.saved_commit().map(types::log_id))
    }

    async fn append<I: IntoIterator<Item = Entry>>(
        &mut self,
        entries: I,
        callback: IOFlushed<Types>,
    ) -> Result<()> {
        let entries: Vec<_> = entries.into_iter().map(types::encode).collect();
        self.store.access().await?;

        let write = self.store.append(entries.into_iter());
        let store = self.store.clone();
        tokio::spawn(async move { callback.io_completed(store.result_of(write).await) });
        // The callback may run before this call returns.
        self.store.access().await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<()> {
        self.store.access().await?;
        self.store.result_of(self.store.truncate_after(last.map_or(0, |id| id.index))).await
    }

    async fn purge(&mut self, last: LogId) -> Result<()> {
        self.store.access().await?;
        self.store.storage.compact(LogIndex(last.index));
        self.purged.store(last.index, Relaxed);
        Ok(())
    }
}

impl RaftStateMachine<Types> for Disk {
    type SnapshotData = sim::Snapshot;
    type SnapshotBuilder = Capture;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership)> {
        let Some(applied) = self.store.applied() else { return Ok(Default::default()) };
        let (position, members) = self.store.storage.applied_members();
        Ok((Some(types::log_id(applied)), types::stored_membership(position, members)))
    }

    async fn apply<S: Stream<Item = Result<EntryResponder<Types>>>>(
        &mut self,
        entries: S,
    ) -> Result<()> {
        let (entries, clients): (Vec<_>, Vec<_>) = entries.try_collect().await?;
        self.store.access().await?;
        self.store.apply(entries.into_iter().map(types::encode)).await;
        clients.into_iter().flatten().for_each(|client| client.send(()));
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Capture> {
        if !force && self.habits.defers_snapshots && random().is_multiple_of(3) {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Capture {
        Capture { snapshot: self.store.storage.take_snapshot(), store: self.store.clone() }
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMetaOf<Types>,
        data: sim::Snapshot,
    ) -> Result<()> {
        self.store.access().await?;
        self.store.storage.install(data).await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        self.store.access().await?;
        Ok(self.store.storage.snapshot().map(types::snapshot))
    }
}

pub struct Capture {
    snapshot: Completion<sim::Snapshot>,
    store: Store,
}

impl RaftSnapshotBuilder<Types> for Capture {
    type SnapshotData = sim::Snapshot;

    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        let snapshot = (&mut self.snapshot).await;
        self.store.access().await?;
        Ok(types::snapshot(snapshot))
    }
}
