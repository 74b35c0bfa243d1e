//! The nodes that were lost with a majority, and the plan with which the survivors continue.

use raft_core::RecoveryPlan;

use crate::{units::Ns, world::net::Net};

/// The state of the majority loss and its recovery. A run has at most one recovery plan.
#[derive(Debug, Default)]
pub(crate) struct RecoveryState {
    /// The host indexes of the lost nodes.
    lost: Vec<usize>,
    /// The number of the partition between the lost nodes and the survivors, if the lost nodes are
    /// still running.
    partition: Option<u32>,
    /// The time after the recovery at which the lost nodes return, or 0 if they never do.
    back_after: Ns,
    /// The recovery plan, once the operator has made it.
    plan: Option<Box<RecoveryPlan>>,
    /// The sequence number of the first message sent after the recovery.
    sent_before: u64,
}

impl RecoveryState {
    /// Returns whether a majority has been lost in this run, and the recovery has not been cancelled.
    pub(crate) const fn has_begun(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Returns whether the operator has made a recovery plan.
    pub(crate) const fn is_planned(&self) -> bool {
        self.plan.is_some()
    }

    /// Records the loss of the nodes `lost`, which return `back_after` the recovery unless that is 0.
    pub(super) fn begin(&mut self, lost: Vec<usize>, back_after: Ns) {
        self.lost = lost;
        self.back_after = back_after;
    }

    /// Cuts the links between the lost nodes and the survivors among the first `nodes` nodes.
    pub(super) fn partition_lost_nodes(&mut self, nodes: usize, net: &mut Net) {
        let pairs = (0..nodes).flat_map(|a| (0..nodes).map(move |b| (a, b)));
        let apart = pairs.filter(|(a, b)| self.is_lost(*a) != self.is_lost(*b));
        self.partition =
            Some(net.partition(apart.map(|(a, b)| (a as u8, b as u8)).collect(), false));
    }

    /// Returns the number of the partition around the lost nodes, if they are still running.
    pub(super) const fn partition(&self) -> Option<u32> {
        self.partition
    }

    /// Counts the survivor `n` as lost too.
    pub(super) fn lose(&mut self, n: usize) {
        self.lost.push(n);
    }

    /// Returns the host indexes of the lost nodes.
    pub(super) fn lost(&self) -> &[usize] {
        &self.lost
    }

    /// Returns the host indexes below `nodes` that are not lost.
    pub(super) fn survivors(&self, nodes: usize) -> impl Iterator<Item = usize> {
        (0..nodes).filter(|n| !self.is_lost(*n))
    }

    /// Returns whether node `n` is part of the lost majority.
    pub(crate) fn is_lost(&self, n: usize) -> bool {
        self.lost.contains(&n)
    }

    /// Returns whether the group has been recovered without node `n`.
    pub(crate) fn is_abandoned(&self, n: usize) -> bool {
        self.is_planned() && self.is_lost(n)
    }

    /// Forgets the loss, and ends its partition.
    pub(super) fn cancel(&mut self, net: &mut Net) {
        self.lost.clear();
        if let Some(partition) = self.partition.take() {
            net.end_partition(partition);
        }
    }

    /// Lets lost nodes that were only partitioned rejoin, if no recovery plan has been made yet.
    /// Returns their host indexes.
    pub(crate) fn readmit_partitioned_nodes(&mut self) -> Vec<usize> {
        if self.is_planned() || self.partition.is_none() {
            return Vec::new();
        }
        core::mem::take(&mut self.lost)
    }

    /// Records the operator's `plan`, which is made after `sent` messages. Returns the time after which
    /// the lost nodes return, if they do.
    pub(super) fn adopt(&mut self, plan: RecoveryPlan, sent: u64) -> Option<Ns> {
        self.plan = Some(Box::new(plan));
        self.sent_before = sent;
        (self.back_after > 0).then_some(self.back_after)
    }

    pub(super) fn plan(&self) -> Option<&RecoveryPlan> {
        self.plan.as_deref()
    }

    /// Returns whether the message with sequence `number` from `from` to `to` passes between the old
    /// cluster and the one that the recovery has created.
    pub(super) fn crosses_epochs(&self, from: usize, to: usize, number: u64) -> bool {
        if !self.is_planned() {
            return false;
        }

        let from_old = self.is_lost(from) || number < self.sent_before;
        from_old != self.is_lost(to)
    }
}
