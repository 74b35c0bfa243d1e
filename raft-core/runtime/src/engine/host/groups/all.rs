//! The table of all groups of a host, in which each event finds its replica by the group's id.

use std::{any::Any, iter};

use raft_core::{GroupId, Instant, NodeId};

use super::NamedGroups;
use crate::{
    engine::{
        group::Group,
        host::{read_ahead::ReadResult, replica::HostedReplica, saves::Saved},
        network::frame::kind,
    },
    store::is_named,
    util::earliest,
};

/// The main group is the first row. It runs as long as the host does, never idles and gets every turn, so
/// it needs no stage, timer or count of jobs. It has its own field, because the other rows read its
/// membership while they change, and so that its writes need no search.
pub(in crate::engine::host) struct Groups {
    pub(in crate::engine::host) main: HostedReplica,
    /// The other rows of a `Runtime`, whose main group then replicates their catalogue.
    pub(super) named: Option<Box<NamedGroups>>,
}

impl Groups {
    pub(in crate::engine::host) const fn new(main: HostedReplica) -> Self {
        Self { main, named: None }
    }

    pub(in crate::engine::host) fn add_named(&mut self, named: NamedGroups) {
        self.named = Some(Box::new(named));
    }

    pub(in crate::engine::host) fn named(&self) -> Option<&NamedGroups> {
        self.named.as_deref()
    }

    pub(in crate::engine::host) fn named_mut(&mut self) -> Option<&mut NamedGroups> {
        self.named.as_deref_mut()
    }

    /// Records the newest application version of the main group that all hosts are known to have.
    pub(in crate::engine::host) fn set_common_version(&mut self, version: Option<u32>) {
        if let Some(named) = &mut self.named {
            named.shared.common_version = version;
        }
    }

    /// Returns whether `frame` is a request or a chunk for a named group.
    pub(in crate::engine::host) fn is_routed(&self, frame: &[u8]) -> bool {
        self.named.is_some() && frame.first() == Some(&kind::ROUTED)
    }

    /// Returns a running replica, and arranges for its turn. This does not wake an idle replica.
    pub(in crate::engine::host) fn touch(&mut self, id: GroupId) -> Option<&mut HostedReplica> {
        if !is_named(id) {
            return Some(&mut self.main);
        }
        Some(&mut self.named.as_mut()?.table.touch_member(id)?.replica)
    }

    /// Records that a job of the group `id` has finished, and returns its replica like [`Groups::touch`].
    fn finish_job(&mut self, id: GroupId) -> Option<&mut HostedReplica> {
        if !is_named(id) {
            return Some(&mut self.main);
        }
        Some(&mut self.named.as_mut()?.table.on_finished(id)?.replica)
    }

    /// Returns the running replicas whose ids are at least `first`, in ascending order.
    pub(in crate::engine::host) fn replicas_from(
        &self,
        first: GroupId,
    ) -> impl Iterator<Item = &HostedReplica> {
        let entries = self.named.iter().flat_map(move |named| named.table.entries.range(first..));
        let named = entries.filter_map(|(_, entry)| Some(&entry.member()?.replica));
        iter::once(&self.main).filter(move |main| main.id >= first).chain(named)
    }

    /// Returns all running replicas, for a change that needs no turn.
    fn replicas_mut(&mut self) -> impl Iterator<Item = &mut HostedReplica> {
        let entries = self.named.iter_mut().flat_map(|named| named.table.entries.values_mut());
        let named = entries.filter_map(|entry| Some(&mut entry.member_mut()?.replica));
        iter::once(&mut self.main).chain(named)
    }

    pub(in crate::engine::host) fn deadline(&self) -> Option<Instant> {
        earliest([
            self.main.deadline(),
            self.main.comparison_deadline(),
            self.named().and_then(NamedGroups::deadline),
        ])
    }

    pub(in crate::engine::host) fn on_saved(&mut self, now: Instant, saved: Saved) {
        for (id, batch) in saved.batches {
            if let Some(replica) = self.finish_job(id) {
                replica.on_saved(now, batch);
            }
        }
        for id in saved.owners {
            self.finish_job(id);
        }
    }

    pub(in crate::engine::host) fn on_read(&mut self, now: Instant, result: ReadResult) {
        if let Some(replica) = self.finish_job(result.group) {
            replica.on_read(now, result);
        }
    }

    /// Handles the result of work that the replica of the group `id` has created.
    pub(in crate::engine::host) fn on_finished(
        &mut self,
        now: Instant,
        id: GroupId,
        result: Box<dyn Any + Send>,
    ) {
        if let Some(replica) = self.finish_job(id) {
            replica.on_finished(now, result);
        }
    }

    /// Records that a connection with `node` has opened or closed, which can lose or reorder signals.
    pub(in crate::engine::host) fn on_link_changed(&mut self, node: NodeId) {
        if let Some(named) = &mut self.named {
            named.shared.liveness.change_own_epoch(node);
        }
    }

    /// Tells the snapshot transfers to `node` that their chunks may be lost.
    pub(in crate::engine::host) fn on_connection_lost(&mut self, now: Instant, node: NodeId) {
        for replica in self.replicas_mut() {
            replica.on_connection_lost(now, node);
        }
    }

    /// Sets whether the running replicas accept only the commands that free space.
    pub(in crate::engine::host) fn set_out_of_space(&mut self, is_out_of_space: bool) {
        for replica in self.replicas_mut() {
            replica.group.set_out_of_space(is_out_of_space);
        }
    }

    /// Continues with the replica `main` that a repair has started, and forgets the data of all others.
    pub(in crate::engine::host) fn start_over(&mut self, main: Box<dyn Group>) {
        self.main.group = main;
        if let Some(named) = &mut self.named {
            named.start_over();
        }
    }
}
