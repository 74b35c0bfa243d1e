//! Recovery from a lost majority.
//!
//! The survivors become the initial members of a new cluster, whose first snapshot is the state of
//! the best survivor. Each directory changes atomically, and that of the best survivor changes
//! first. It then describes the whole new cluster, so a repeated call can complete the others.
//!
//! The database of a state machine on disk then belongs to a former incarnation of its node, which
//! the host record lists. The node's next start therefore replaces it with that first snapshot.

use raft_core::{
    ClusterId, Configuration, HardState, Incarnation, NodeId, RecoveryPlan, SnapshotMeta, StageId,
    driver::SnapshotFile, rsm::Format,
};

use super::{Recovery, Survivor, capture};
use crate::{
    DatabaseError, Error, Result,
    engine::Replaced,
    store::{Stopped, StoreError, after_gap},
};

pub(super) struct Plan<'a> {
    /// The directories. The first has the data that is kept.
    nodes: Vec<Stopped<'a>>,
    /// The configuration of the new cluster.
    members: Configuration,
    replaced: Replaced,
}

impl<'a> Plan<'a> {
    pub(super) fn new(mut nodes: Vec<Stopped<'a>>, gap: u64) -> Result<Self> {
        let (first, members, replaced) = match find_begun(&nodes) {
            Some((at, replaced)) if replaced.gap != gap => {
                return Err(Error::Config(format!(
                    "{} was already recovered with a gap of {1}; repeat the command with --gap {1}",
                    nodes[at].path(),
                    replaced.gap
                )));
            }
            Some((at, replaced)) => (at, nodes[at].disk.configuration.clone(), replaced),
            None => choose(&nodes, gap)?,
        };
        nodes[..=first].rotate_right(1);
        after_gap(replaced.kept, gap)?;
        // A dry run must not name a survivor whose snapshot is corrupt.
        nodes[0].snapshot()?;
        Ok(Self { nodes, members, replaced })
    }

    pub(super) fn report(&self) -> Recovery {
        let survivor = |node: &Stopped<'_>| Survivor {
            dir: node.path(),
            id: node.disk.node,
            last: (node.disk.cluster == self.replaced.cluster).then_some(node.disk.last),
        };
        Recovery {
            survivors: self.nodes.iter().map(survivor).collect(),
            source: self.replaced.source,
            kept: self.replaced.kept,
            members: self.members.voters().to_vec(),
            lost: self.replaced.lost.clone(),
            gap: self.replaced.gap,
            is_done: false,
        }
    }

    pub(super) fn run<F: Format>(mut self, machine: F, random: u64) -> Result<Recovery> {
        let (report, old) = (self.report(), self.replaced.cluster);
        let mut first = self.nodes.remove(0);
        if first.disk.cluster == old {
            let start = after_gap(self.replaced.kept, self.replaced.gap)?;
            let file = self.file_of(&first);
            let staged = capture(&mut first, machine, start.index, |node, last, image| {
                Ok((last, node.stage(file, image.map(Ok))?))
            });
            let (last, data) = staged.map_err(|error| self.explain(error))?;
            let mut meta =
                SnapshotMeta::empty(start, self.members.clone(), last.settings, last.machine_id);
            (meta.digest, meta.size_bytes) = (data.finish(), data.len_bytes());
            let cluster = ClusterId((random ^ old.0 ^ data.finish()) >> 2 | 1);
            first = self.replace(first, cluster, meta)?;
        }
        let snapshot = first.snapshot()?;
        for node in std::mem::take(&mut self.nodes) {
            if node.disk.cluster == old && self.members.is_member(node.disk.node) {
                let copy = node.stage(self.file_of(&node), first.pieces(&snapshot))?;
                if copy.finish() != snapshot.meta.digest {
                    let cause = "its snapshot changed while it was copied";
                    return Err(StoreError::corrupt(first.path(), cause).into());
                }
                self.replace(node, first.disk.cluster, snapshot.meta.clone())?;
            }
        }
        Ok(Recovery { is_done: true, ..report })
    }

    /// Adds advice to `error` if the caller has passed the database of another survivor.
    fn explain(&self, error: Error) -> Error {
        let source = self.replaced.source;
        match error {
            Error::Database(DatabaseError::Foreign { node, .. }) if node != source => {
                Error::Config(format!(
                    "the recovery keeps the data of {source}, but the given database belongs to \
                     {node}; repeat the command with the database of {source}"
                ))
            }
            error => error,
        }
    }

    /// Returns the name of the first snapshot. A journal allocates only higher ids, and the low bits
    /// of the incarnation differ from those of an earlier recovery.
    fn file_of(&self, node: &Stopped<'_>) -> SnapshotFile {
        SnapshotFile(StageId(self.members.incarnation(node.disk.node).0 & u64::from(u32::MAX)))
    }

    fn replace(
        &self,
        node: Stopped<'a>,
        cluster: ClusterId,
        meta: SnapshotMeta,
    ) -> Result<Stopped<'a>> {
        let (id, file) = (node.disk.node, self.file_of(&node));
        let mut hard = HardState::new(cluster, node.disk.group, id, self.members.incarnation(id));
        hard.term = meta.position.term;
        let record =
            self.replaced.add_to(node.host_record.as_deref(), &self.members, node.disk.incarnation);
        Ok(node.replace(hard, (file, meta), record)?)
    }
}

/// Finds a directory that an earlier call with these directories has converted, and whose cluster
/// has written nothing yet.
fn find_begun(nodes: &[Stopped<'_>]) -> Option<(usize, Replaced)> {
    nodes.iter().enumerate().find_map(|(at, node)| {
        let replaced = Replaced::latest(node.host_record.as_deref()?, node.disk.cluster)?;
        let is_given = |id: &NodeId| nodes.iter().any(|it| it.disk.node == *id);
        let clusters = [node.disk.cluster, replaced.cluster];
        let is_unused = after_gap(replaced.kept, replaced.gap).is_ok_and(|it| it == node.disk.last);
        let is_same_call = nodes.iter().all(|it| clusters.contains(&it.disk.cluster))
            && node.disk.configuration.voters().iter().all(is_given);
        (is_unused && is_same_call).then_some((at, replaced))
    })
}

/// Returns the position of the best survivor in `nodes`, and the plan for a new cluster.
fn choose(nodes: &[Stopped<'_>], gap: u64) -> Result<(usize, Configuration, Replaced)> {
    let rejected = |why: String| {
        let dirs: Vec<_> =
            nodes.iter().map(|it| format!("{} ({})", it.path(), it.disk.node)).collect();
        Error::Config(format!("cannot recover from {}: {why}", dirs.join(", ")))
    };
    let disks: Vec<_> = nodes.iter().map(|node| node.disk.clone()).collect();
    let plan = RecoveryPlan::choose(&disks, 0).map_err(|why| rejected(why.to_string()))?;
    let best = disks.iter().position(|disk| disk.node == plan.keep).unwrap_or_default();
    let old = &disks[best].configuration;
    // A disk that has been replaced cannot vote, even though it has the id of a voter.
    let can_vote = |id: &&NodeId| {
        let is_listed = |disk: Incarnation| [Incarnation(0), disk].contains(&old.incarnation(**id));
        plan.survivors.contains(id)
            && disks.iter().any(|it| it.node == **id && is_listed(it.incarnation))
    };
    let has_majority =
        |voters: &[NodeId]| 2 * voters.iter().filter(can_vote).count() > voters.len();
    if has_majority(old.voters()) && (old.outgoing().is_empty() || has_majority(old.outgoing())) {
        return Err(rejected(
            "that is a majority of the voters, which loses nothing without a recovery; start these \
             servers, and then replace the others"
                .into(),
        ));
    }
    let members = disks.iter().filter(|it| plan.survivors.contains(&it.node));
    let members = members.filter(|it| !old.is_witness(it.node));
    let members = members.map(|it| (it.node, Incarnation(it.incarnation.0.saturating_add(1))));
    let members = Configuration::with_lives(members)
        .map_err(|why| rejected(format!("{why}; leave out the directories of some learners")))?;
    let mut lost = old.members();
    lost.retain(|id| !members.is_member(*id));
    let (cluster, source, kept) = (disks[best].cluster, plan.keep, plan.last);
    Ok((best, members, Replaced { cluster, source, kept, lost, gap }))
}
