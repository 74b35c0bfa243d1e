//! Recovery from a lost majority.
//!
//! The survivors become the initial members of a new cluster, whose first snapshot is the state of
//! the best survivor. Each directory changes atomically, and that of the best survivor changes
//! first. It then describes the whole new cluster, so a repeated call can complete the others.
//!
//! The database of a state machine on disk then belongs to a former incarnation of its node, which
//! its record lists. The node's next start therefore replaces it with that first snapshot.
//!
//! A named group differs only in that record: it has its own, instead of the host record.

use raft_core::{
    ClusterId, Configuration, HardState, Incarnation, LogPosition, NodeId, RecoveryPlan,
    SnapshotMeta, StageId, driver::SnapshotFile,
};

use super::{Recovery, Survivor, running::OldCluster};
use crate::{
    DatabaseError, Error, Result,
    engine::{GroupRecord, Replaced, name_of_group},
    group_machine::AnyMachine,
    stack::with_large_stack,
    store::{Stopped, StoreError, after_gap, follow_clock},
};

pub(super) struct Plan<'n, 'a> {
    /// The replicas. The first has the data that is kept.
    nodes: Vec<&'n mut Stopped<'a>>,
    /// The name of the group, if it has one.
    group: Option<String>,
    target: Target,
}

/// The new cluster.
struct Target {
    members: Configuration,
    start: LogPosition,
    /// The survivors that could vote in the old cluster, or `None` if the recovery has begun.
    old_voters: Option<Vec<NodeId>>,
    replaced: Replaced,
}

impl<'n, 'a> Plan<'n, 'a> {
    /// Plans a recovery, and fails if `nodes` need none.
    pub(super) fn new(nodes: &'n mut [Stopped<'a>], gap: u64) -> Result<Self> {
        let nodes: Vec<_> = nodes.iter_mut().collect();
        let reason = "that is a majority of the voters, which loses nothing without a recovery; start \
                   these servers, and then replace the others";
        let needless = rejected(&nodes, reason);
        Self::if_needed(nodes, gap)?.ok_or(needless)
    }

    /// Plans a recovery, unless `nodes` are a majority of the voters.
    pub(super) fn if_needed(mut nodes: Vec<&'n mut Stopped<'a>>, gap: u64) -> Result<Option<Self>> {
        let chosen = match find_begun(&nodes) {
            Some((at, replaced)) if replaced.gap < gap => {
                return Err(Error::Config(format!(
                    "{} was already recovered with a gap of {}; repeat the command without --gap",
                    nodes[at].path(),
                    replaced.gap
                )));
            }
            Some((at, replaced)) => {
                let disk = &nodes[at].disk;
                let members = disk.configuration.clone();
                Some((at, Target { members, start: disk.last, old_voters: None, replaced }))
            }
            None => choose(&nodes, gap)?,
        };
        let Some((first, target)) = chosen else { return Ok(None) };

        nodes[..=first].rotate_right(1);
        // A dry run must not name a survivor whose snapshot is corrupt.
        nodes[0].snapshot()?;

        let group = nodes[0].group_record.clone().map(name_of_group).transpose()?;
        Ok(Some(Self { nodes, group, target }))
    }

    /// Fails unless the majority of `old` is lost, as far as its running servers show.
    pub(super) fn check_majority_is_lost(&self, old: &OldCluster) -> Result<()> {
        let Some(survivors) = &self.target.old_voters else { return Ok(()) };
        let running = old.running(self.group.as_deref())?;
        let configuration = &self.nodes[0].disk.configuration;
        let is_intact = |id: &NodeId| survivors.contains(id) || running.intact.contains_key(id);

        let subject =
            self.group.as_ref().map_or("the cluster".into(), |name| format!("the group `{name}`"));
        let intact: Vec<_> =
            running.intact.iter().map(|(id, at)| format!("{id} at {at}")).collect();
        let intact = intact.join(", ");

        // The survivors' configuration may be outdated, so a leader counts by itself.
        let reason = if running.serving.is_some() {
            format!(
                "{subject} still serves ({intact}), and a recovery would lose its newer writes; start \
                 this server as usual, or replace it"
            )
        } else if is_quorum(configuration, is_intact) {
            format!(
                "with the running servers ({intact}), {subject} still has a majority of its voters, \
                 which loses nothing without a recovery; start the stopped ones"
            )
        } else if is_quorum(configuration, |id| is_intact(id) || running.denied.contains_key(id)) {
            let reasons: Vec<_> = running.denied.into_values().collect();
            format!(
                "{subject} may still have a majority, because running servers did not admit this \
                 command ({}); run it with their clients' certificate and user, or stop them",
                reasons.join("; ")
            )
        } else {
            return Ok(());
        };
        Err(rejected(&self.nodes, reason))
    }

    pub(super) fn report(&self) -> Recovery {
        let Target { members, replaced, .. } = &self.target;
        let survivor = |node: &&mut Stopped<'_>| Survivor {
            dir: node.path(),
            id: node.disk.node,
            last: (node.disk.cluster == replaced.cluster).then_some(node.disk.last),
        };
        Recovery {
            group: self.group.clone(),
            survivors: self.nodes.iter().map(survivor).collect(),
            source: replaced.source,
            kept: replaced.kept,
            members: members.voters().to_vec(),
            lost: replaced.lost.clone(),
            gap: replaced.gap,
            is_done: false,
        }
    }

    /// Converts the replicas. `machine` returns the state machine of the given survivor.
    pub(super) fn run<'m>(
        mut self,
        machine: impl FnOnce(NodeId) -> Result<Box<dyn AnyMachine + 'm>>,
    ) -> Result<Recovery> {
        let report = self.report();
        let old = self.target.replaced.cluster;
        if self.nodes[0].disk.cluster == old {
            let machine = machine(report.source)?;
            with_large_stack(|| self.convert_source(machine))??;
        }

        let Self { mut nodes, target, .. } = self;
        let first = nodes.remove(0);
        complete(first)?;

        let snapshot = first.snapshot()?;
        for node in nodes.into_iter().filter(|node| target.members.is_member(node.disk.node)) {
            if node.disk.cluster == old {
                let copy = node.stage(target.file_of(node), first.pieces(&snapshot))?;
                if copy.finish() != snapshot.meta.digest {
                    let cause = "its snapshot changed while it was copied";
                    return Err(StoreError::corrupt(first.path(), cause).into());
                }
                target.convert(node, first.disk.cluster, snapshot.meta.clone())?;
            }
            complete(node)?;
        }
        Ok(Recovery { is_done: true, ..report })
    }

    /// Makes the state of the best survivor the first snapshot of the new cluster.
    fn convert_source(&mut self, machine: Box<dyn AnyMachine + '_>) -> Result<()> {
        let target = &self.target;
        let source = &mut *self.nodes[0];
        let start = target.start;

        let file = target.file_of(source);
        let staged = machine.capture(source, start.index, &mut |node, last, image| {
            let data = node.stage(file, image.map(Ok))?;
            let members = target.members.clone();
            let mut meta = SnapshotMeta::empty(start, members, last.settings, last.machine_id);
            meta.digest = data.finish();
            meta.size_bytes = data.len_bytes();
            Ok(meta)
        });
        let meta = staged.map_err(|error| target.explain(error))?;

        let cluster = ClusterId((source.random() ^ source.disk.cluster.0 ^ meta.digest) >> 2 | 1);
        target.convert(source, cluster, meta)
    }
}

impl Target {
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

    /// Notes the recovery in the record of `node`, and then moves its journal to `cluster`.
    fn convert(
        &self,
        node: &mut Stopped<'_>,
        cluster: ClusterId,
        meta: SnapshotMeta,
    ) -> Result<()> {
        let Self { members, replaced, .. } = self;
        let group = node.disk.group;
        let former = node.disk.incarnation;
        if let Some(record) = group_record(node)? {
            let update = record.begin_recovery(group, former, replaced.clone(), cluster, members);
            node.save_group_record(update)?;
        } else {
            node.save_host_record(replaced.add_to(node.host_record.as_deref(), members, former))?;
        }

        let id = node.disk.node;
        let mut hard_state = HardState::new(cluster, group, id, members.incarnation(id));
        hard_state.term = meta.position.term;
        Ok(node.replace(hard_state, self.file_of(node), meta)?)
    }
}

/// Takes the last step for a converted replica, which an interrupted call may have left out.
fn complete(node: &mut Stopped<'_>) -> Result<()> {
    node.sync()?;
    let Some(record) = group_record(node)? else { return Ok(node.copy_host_record()?) };
    if let Some(update) = record.complete_recovery(node.disk.group) {
        node.save_group_record(update)?;
    }
    Ok(())
}

fn group_record(node: &Stopped<'_>) -> Result<Option<GroupRecord>> {
    node.group_record.clone().map(GroupRecord::decode).transpose()
}

/// Returns the recovery that has created the cluster of `node`, if any.
pub(super) fn latest_recovery(node: &Stopped<'_>) -> Option<Replaced> {
    match group_record(node).ok()? {
        Some(record) => record.replaced(node.disk.cluster),
        None => Replaced::latest(node.host_record.as_deref()?, node.disk.cluster),
    }
}

/// Finds a directory that an earlier call with these directories has converted, and whose cluster
/// has written nothing yet.
fn find_begun(nodes: &[&mut Stopped<'_>]) -> Option<(usize, Replaced)> {
    nodes.iter().enumerate().find_map(|(at, node)| {
        let replaced = latest_recovery(node)?;
        let is_given = |id: &NodeId| nodes.iter().any(|other| other.disk.node == *id);
        let clusters = [node.disk.cluster, replaced.cluster];
        let is_unused =
            replaced.kept.index.0.saturating_add(replaced.gap) == node.disk.last.index.0;
        let is_same_call = nodes.iter().all(|other| clusters.contains(&other.disk.cluster))
            && node.disk.configuration.voters().iter().all(is_given);
        (is_unused && is_same_call).then_some((at, replaced))
    })
}

fn rejected(nodes: &[&mut Stopped<'_>], reason: impl std::fmt::Display) -> Error {
    let dirs: Vec<_> =
        nodes.iter().map(|node| format!("{} ({})", node.path(), node.disk.node)).collect();
    Error::Config(format!("cannot recover from {}: {reason}", dirs.join(", ")))
}

fn is_quorum(configuration: &Configuration, includes: impl Fn(&NodeId) -> bool) -> bool {
    let has_majority =
        |voters: &[NodeId]| 2 * voters.iter().filter(|id| includes(id)).count() > voters.len();
    let outgoing = configuration.outgoing();
    has_majority(configuration.voters()) && (outgoing.is_empty() || has_majority(outgoing))
}

/// Returns the position of the best survivor in `nodes` and the new cluster, or `None` if `nodes`
/// are a majority of the voters.
fn choose(nodes: &[&mut Stopped<'_>], gap: u64) -> Result<Option<(usize, Target)>> {
    let disks: Vec<_> = nodes.iter().map(|node| node.disk.clone()).collect();
    let plan = RecoveryPlan::choose(&disks, 0).map_err(|reason| rejected(nodes, reason))?;
    let best = disks.iter().position(|disk| disk.node == plan.keep).unwrap_or_default();
    let old = &disks[best].configuration;

    // A disk that has been replaced cannot vote, even though it has the id of a voter.
    let can_vote = |id: &&NodeId| {
        let is_listed = |disk: Incarnation| [Incarnation(0), disk].contains(&old.incarnation(**id));
        disks.iter().any(|disk| disk.node == **id && is_listed(disk.incarnation))
    };
    let old_voters: Vec<_> = plan.survivors.iter().filter(can_vote).copied().collect();
    if is_quorum(old, |id| old_voters.contains(id)) {
        return Ok(None);
    }

    let successors = disks
        .iter()
        .filter(|disk| plan.survivors.contains(&disk.node) && !old.is_witness(disk.node))
        .map(|disk| (disk.node, Incarnation(disk.incarnation.0.saturating_add(1))));
    let members = Configuration::with_lives(successors).map_err(|reason| {
        rejected(nodes, format!("{reason}; leave out the directories of some learners"))
    })?;
    let mut lost = old.members();
    lost.retain(|id| !members.is_member(*id));

    let start = follow_clock(after_gap(plan.last, gap)?, unix_ms());
    let gap = start.index.0 - plan.last.index.0;

    let cluster = disks[best].cluster;
    let replaced = Replaced { cluster, source: plan.keep, kept: plan.last, lost, gap };
    Ok(Some((best, Target { members, start, old_voters: Some(old_voters), replaced })))
}

#[expect(clippy::disallowed_types, reason = "a recovery is never simulated")]
fn unix_ms() -> u64 {
    std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}
