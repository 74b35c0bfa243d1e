//! The log and the state machine of openraft 0.9.

use std::{ops::RangeBounds, sync::Arc};

use openraft9::{
    EmptyNode, LeaderId, LogState, RaftLogReader, RaftSnapshotBuilder, SnapshotMeta, StorageError,
    storage::{LogFlushed, RaftLogStorage, RaftStateMachine},
};
use raft_sim_openraft::{Store, VoteState};
use raft_sim_tokio::{self as sim, Completion, LogIndex};
use tokio::sync::Notify;

use crate::types::{self, Entry, LogId, Snapshot, StoredMembership, Types, Vote};

type Result<T> = std::result::Result<T, StorageError<u64>>;

#[derive(Clone)]
pub struct Disk {
    store: Store,
    /// Whether the store saves the commit index, and makes a purge wait for its snapshot. The interface
    /// requires neither, but without them many runs end with one of two known findings.
    is_careful: bool,
    installed: Arc<Notify>,
}

impl Disk {
    pub fn new(store: Store, is_careful: bool) -> Self {
        Self { store, is_careful, installed: Arc::default() }
    }

    fn has_snapshot_of(&self, index: LogIndex) -> bool {
        self.store.storage.snapshot().is_some_and(|snapshot| index <= snapshot.last().index)
    }
}

impl RaftLogReader<Types> for Disk {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, indexes: R) -> Result<Vec<Entry>> {
        Ok(self.store.entries(indexes).map(types::decode).collect())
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

    async fn read_vote(&mut self) -> Result<Option<Vote>> {
        let VoteState { ballot, is_committed: committed } = self.store.vote();
        Ok(Some(Vote { leader_id: LeaderId::new(ballot.term, ballot.node), committed }))
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<()> {
        self.store.save_vote(types::vote_state(*vote)).await;
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<()> {
        self.store.observe_commit(committed.map(|id| id.index));
        if self.is_careful {
            self.store.save_commit(committed.map(types::position).unwrap_or_default()).await;
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>> {
        Ok(self.store.saved_commit().map(types::log_id))
    }

    async fn append<I: IntoIterator<Item = Entry>>(
        &mut self,
        entries: I,
        callback: LogFlushed<Types>,
    ) -> Result<()> {
        let write = self.store.append(entries.into_iter().map(types::encode));
        let store = self.store.clone();
        tokio::spawn(async move { callback.log_io_completed(store.result_of(write).await) });
        Ok(())
    }

    async fn truncate(&mut self, from: LogId) -> Result<()> {
        self.store.truncate_after(from.index.saturating_sub(1)).await;
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> Result<()> {
        let last = LogIndex(last.index);
        while self.is_careful && !self.has_snapshot_of(last) {
            self.installed.notified().await;
        }
        self.store.storage.compact(last);
        Ok(())
    }
}

impl RaftStateMachine<Types> for Disk {
    type SnapshotBuilder = Capture;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership)> {
        let Some(applied) = self.store.applied() else { return Ok(Default::default()) };
        let (position, members) = self.store.storage.applied_members();
        Ok((Some(types::log_id(applied)), types::stored_membership(position, members)))
    }

    async fn apply<I: IntoIterator<Item = Entry>>(&mut self, entries: I) -> Result<Vec<()>> {
        let entries: Vec<_> = entries.into_iter().map(types::encode).collect();
        let replies = vec![(); entries.len()];
        self.store.apply(entries.into_iter()).await;
        Ok(replies)
    }

    async fn get_snapshot_builder(&mut self) -> Capture {
        Capture(self.store.storage.take_snapshot())
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<sim::Snapshot>> {
        unreachable!("a snapshot arrives in one message")
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, EmptyNode>,
        data: Box<sim::Snapshot>,
    ) -> Result<()> {
        self.store.storage.install(*data).await;
        self.installed.notify_one();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        Ok(self.store.storage.snapshot().map(types::snapshot))
    }
}

pub struct Capture(Completion<sim::Snapshot>);

impl RaftSnapshotBuilder<Types> for Capture {
    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        Ok(types::snapshot((&mut self.0).await))
    }
}
