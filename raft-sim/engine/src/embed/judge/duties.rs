//! Tracks the work that a node has requested and that its driver has not reported.

use std::collections::BTreeMap;

use raft_core::{
    Input, Instant, LogIndex, NodeId, Output, ReadEntries, SnapshotId, Term, driver::NodeState,
};

use crate::{
    oracle::{About, Check, Defect},
    units::Ns,
};

/// The latest request to send a snapshot to one peer.
struct Transfer {
    id: SnapshotId,
    term: Term,
    requested_at: Ns,
    has_arrived: bool,
}

/// The pending work of one boot of a node.
#[derive(Default)]
pub(in crate::embed) struct Duties {
    /// The index of the latest `Apply` or `InstallSnapshot`.
    applying: LogIndex,
    installing: LogIndex,
    is_taking_snapshot: bool,
    read: Option<ReadEntries>,
    transfers: BTreeMap<NodeId, Transfer>,
    /// The smallest difference so far between the host's clock and the time that the node is told.
    clock_offset: Option<i128>,
}

impl Duties {
    /// Follows a report, whether or not the node has accepted it.
    pub(in crate::embed) fn on_input(&mut self, input: &Input) {
        match input {
            Input::SnapshotTaken(_) | Input::SnapshotFailed(_) => self.is_taking_snapshot = false,
            // A failed state machine has no work. Whether it must recover depends on its membership.
            Input::ApplyFailed(_) => self.applying = LogIndex::ZERO,
            Input::EntriesRead { id, .. } => _ = self.read.take_if(|read| read.id == *id),
            Input::SnapshotSent(id) | Input::SnapshotSendFailed { id, .. } => {
                self.transfers.retain(|_, transfer| transfer.id != *id);
            }
            _ => {}
        }
    }

    pub(in crate::embed) fn on_output(&mut self, output: &Output, now: Ns) {
        match output {
            Output::Apply(apply) => self.applying = apply.last(),
            Output::InstallSnapshot(meta) => {
                (self.applying, self.installing) = (meta.index(), meta.index());
            }
            Output::TakeSnapshot { .. } => self.is_taking_snapshot = true,
            Output::ReadEntries(read) => self.read = Some(*read),
            Output::SendSnapshot(send) => {
                let (id, term) = (send.id, send.term);
                let transfer = Transfer { id, term, requested_at: now, has_arrived: false };
                self.transfers.insert(send.to, transfer);
            }
            _ => {}
        }
    }

    /// Records that `peer` has accepted a snapshot from this node.
    pub(in crate::embed) fn on_snapshot_arrived(&mut self, peer: NodeId) {
        self.transfers.entry(peer).and_modify(|transfer| transfer.has_arrived = true);
    }

    /// Records that the driver has `told` its node a time while the host's clock showed `reading`.
    pub(in crate::embed) fn on_time(&mut self, told: Instant, reading: Instant) {
        let offset = i128::from(reading.0) - i128::from(told.0);
        self.clock_offset = Some(self.clock_offset.map_or(offset, |known| known.min(offset)));
    }

    /// Returns the latest reading of the host's clock that can correspond to the node's time `at`,
    /// which may have another origin.
    pub(in crate::embed) fn on_clock(&self, at: Instant) -> Instant {
        let reading = i128::from(at.0) + self.clock_offset.unwrap_or(0);
        Instant(reading.clamp(0, u64::MAX.into()) as u64)
    }

    /// Returns the highest index that the state machine may have reached.
    pub(in crate::embed) fn state_max(&self, node: &NodeState) -> LogIndex {
        // A driver may install a newer snapshot than the requested one.
        self.applying.max(node.applied).max(node.snapshot)
    }

    /// Checks that the work without which `node` cannot go on has been reported.
    pub(in crate::embed) fn check_queues(&self, node: &NodeState) -> Check {
        let (id, applied) = (node.id, node.applied);
        let text = if node.writes > 0 {
            "`Persist` with `Persisted` or `PersistFailed`".to_owned()
        } else if self.installing > applied {
            format!("`InstallSnapshot` at index {} with `Applied`", self.installing)
        } else if self.applying > applied {
            format!("`Apply` up to index {} with `Applied`", self.applying)
        } else if self.is_taking_snapshot {
            "`TakeSnapshot` with `SnapshotTaken` or `SnapshotFailed`".to_owned()
        } else {
            return Ok(());
        };
        Defect::OutputIgnored.at(id, format!("{id} has not answered {text}").about(&[&id]))
    }

    /// Looks for work that a driver may drop at times, but whose absence explains a stall of `node`.
    pub(in crate::embed) fn check_optional(&self, node: &NodeState, since: Ns) -> Check {
        let id = node.id;
        let is_stuck =
            |transfer: &Transfer| !transfer.has_arrived && transfer.requested_at >= since;
        let is_needed = |read: &ReadEntries| read.first > node.base.index;

        let text = if let Some(read) = self.read.filter(is_needed) {
            format!(
                "{id} has not answered `ReadEntries` for {} to {} with `EntriesRead`",
                read.first, read.last
            )
        } else if let Some((peer, _)) = self.transfers.iter().find(|(_, it)| is_stuck(it)) {
            format!(
                "{id} has emitted `SendSnapshot`, but {peer} has accepted no `SnapshotReceived`"
            )
        } else {
            return Ok(());
        };
        Defect::OutputIgnored.at(id, text.about(&[&id]))
    }

    /// Checks that the transfers that began after `since` and have succeeded were reported.
    pub(in crate::embed) fn check_transfers(&self, node: &NodeState, since: Ns) -> Check {
        let id = node.id;
        let is_due =
            |it: &Transfer| it.has_arrived && it.term == node.term && it.requested_at >= since;
        let Some((peer, _)) = self.transfers.iter().find(|(_, it)| is_due(it)) else {
            return Ok(());
        };

        let text = format!(
            "{peer} has received a snapshot from {id}, but {id} has not answered `SendSnapshot` with \
             `SnapshotSent` or `SnapshotSendFailed`"
        );
        Defect::TransferUnreported.at(id, text.about(&[&id, peer]))
    }
}
