//! The log and the state machine of openraft 0.10.

use std::{io::Result, ops::RangeBounds};

use futures_util::{Stream, TryStreamExt};
use openraft10::{
    LogState, RaftLogReader, RaftSnapshotBuilder,
    storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine},
    type_config::alias::SnapshotMetaOf,
};
use raft_sim_openraft::{Store, VoteState};
use raft_sim_tokio::{self as sim, Completion, LogIndex};

use crate::types::{self, Entry, LeaderId, LogId, Snapshot, StoredMembership, Types, Vote};

#[derive(Clone)]
pub struct Disk(pub Store);

impl RaftLogReader<Types> for Disk {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, indexes: R) -> Result<Vec<Entry>> {
        Ok(self.0.entries(indexes).map(types::decode).collect())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>> {
        let VoteState { ballot, is_committed: committed } = self.0.vote();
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
            last_purged_log_id: self.0.purged().map(types::log_id),
            last_log_id: Some(types::log_id(self.0.storage.last())),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<()> {
        self.0.result_of(self.0.save_vote(types::vote_state(*vote))).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<()> {
        self.0.observe_commit(committed.map(|id| id.index));
        Ok(())
    }

    async fn append<I: IntoIterator<Item = Entry>>(
        &mut self,
        entries: I,
        callback: IOFlushed<Types>,
    ) -> Result<()> {
        let write = self.0.append(entries.into_iter().map(types::encode));
        let store = self.0.clone();
        tokio::spawn(async move { callback.io_completed(store.result_of(write).await) });
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<()> {
        self.0.result_of(self.0.truncate_after(last.map_or(0, |id| id.index))).await
    }

    async fn purge(&mut self, last: LogId) -> Result<()> {
        self.0.storage.compact(LogIndex(last.index));
        Ok(())
    }
}

impl RaftStateMachine<Types> for Disk {
    type SnapshotData = sim::Snapshot;
    type SnapshotBuilder = Capture;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership)> {
        let Some(applied) = self.0.applied() else { return Ok(Default::default()) };
        let (position, members) = self.0.storage.applied_members();
        Ok((Some(types::log_id(applied)), types::stored_membership(position, members)))
    }

    async fn apply<S: Stream<Item = Result<EntryResponder<Types>>>>(
        &mut self,
        entries: S,
    ) -> Result<()> {
        let (entries, clients): (Vec<_>, Vec<_>) = entries.try_collect().await?;
        self.0.apply(entries.into_iter().map(types::encode)).await;
        clients.into_iter().flatten().for_each(|client| client.send(()));
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Capture {
        Capture(self.0.storage.take_snapshot())
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMetaOf<Types>,
        data: sim::Snapshot,
    ) -> Result<()> {
        self.0.storage.install(data).await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        Ok(self.0.storage.snapshot().map(types::snapshot))
    }
}

pub struct Capture(Completion<sim::Snapshot>);

impl RaftSnapshotBuilder<Types> for Capture {
    type SnapshotData = sim::Snapshot;

    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        Ok(types::snapshot((&mut self.0).await))
    }
}
