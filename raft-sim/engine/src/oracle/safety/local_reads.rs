//! `read-after-apply` and `read-staleness-bound`: a read sees the data that the node claims to have.

use raft_core::LogIndex;

use crate::{
    oracle::{About, Check, Cluster, Defect},
    schedule::strike::Demand,
    units::{Ns, time},
};

/// The allowance for rounding in the conversions between clocks.
const ROUNDING_NS: Ns = 64;

/// A commit index of a node, and the time at which the node learned it.
#[derive(Clone, Copy, Debug)]
struct KnownCommit {
    since: Ns,
    index: LogIndex,
}

#[derive(Debug)]
pub(crate) struct StalenessBound {
    /// For each node, the commit indexes that it has learned since it started, oldest first.
    commits: Vec<Vec<KnownCommit>>,
}

impl StalenessBound {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { commits: vec![Vec::new(); nodes] }
    }

    pub(crate) fn on_start(&mut self, n: usize) {
        self.commits[n].clear();
    }

    pub(crate) fn on_commit(&mut self, cluster: &impl Cluster, n: usize) {
        let index = cluster.node(n).view.commit;
        self.commits[n].push(KnownCommit { since: cluster.now(), index });
    }

    /// Checks the `staleness` that node `n` reports for a local read: the node must have applied
    /// everything that it knew to be committed that long ago.
    pub(crate) fn on_read(&self, cluster: &impl Cluster, n: usize, staleness: Option<Ns>) -> Check {
        let Some(staleness) = staleness else { return Ok(()) };
        if !cluster.demands(Demand::DataAge) {
            return Ok(());
        }

        // Allow for the node's clock running slow by twice the maximum drift.
        let drift_ppb = u64::from(cluster.schedule().plan.timed.drift_ppb);
        let slow_ppm = (2 * drift_ppb).div_ceil(1_000);
        let slack = staleness.div_ceil(1_000_000) * slow_ppm + ROUNDING_NS;
        let fresh_at = cluster.now().saturating_sub(staleness.saturating_add(slack));

        let id = cluster.node(n).id;
        let applied = cluster.node(n).machine.applied();
        let known = self.commits[n].iter().rev().find(|commit| commit.since <= fresh_at);
        match known.map(|commit| commit.index) {
            Some(commit) if commit > applied => Defect::StaleLocalRead.at(
                id,
                format!(
                    "{id} reported a staleness of at most {}, but it has applied only index \
                     {applied} and knew at that time that {commit} was committed",
                    time(staleness)
                )
                .about(&[&id, &applied, &commit]),
            ),
            _ => Ok(()),
        }
    }
}

/// Checks that node `n` has applied `index` when it releases a read at that index. A read that is
/// `too_stale` for its client is not served, so it may be released earlier.
pub(crate) fn on_released(
    cluster: &impl Cluster,
    n: usize,
    index: LogIndex,
    too_stale: bool,
) -> Check {
    if !cluster.strictness().on {
        return Ok(());
    }

    let node = cluster.node(n);
    let id = node.id;
    let applied = node.machine.applied();
    if node.faults.machine_lacks_data {
        return Defect::ReadWithoutData.at(
            id,
            format!(
                "{id} released a read at index {index}, but its state machine was restored from a \
                 witness snapshot"
            )
            .about(&[&id, &index]),
        );
    }

    if too_stale || applied >= index {
        return Ok(());
    }
    Defect::ReadBeforeApply.at(
        id,
        format!("{id} released a read at index {index}, but has applied only index {applied}")
            .about(&[&id, &index, &applied]),
    )
}
