//! The results of restores and recoveries, which print themselves for an operator.

use std::fmt;

use raft_core::{LogPosition, NodeId};

use crate::Backup;

const DRY_RUN: &str = "Nothing was changed, because this is a dry run.";

/// The result of [`Maintenance::restore`](super::Maintenance::restore).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// The backup that was restored.
    pub backup: Backup,
    /// The least amount by which the log index and the term are advanced.
    pub gap: u64,
}

/// A recovery from a lost majority. Its text states what may be lost, and the next steps.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovery {
    /// The name of the group, if it is a named one.
    pub group: Option<String>,
    /// The directories that were examined.
    pub survivors: Vec<Survivor>,
    /// The survivor whose data the new cluster has.
    pub source: NodeId,
    /// The last entry of the old cluster that is kept. Any later write is lost.
    pub kept: LogPosition,
    /// The voters of the new cluster.
    pub members: Vec<NodeId>,
    /// The members of the old cluster that are not in the new one.
    pub lost: Vec<NodeId>,
    /// The amount by which the log index is advanced.
    pub gap: u64,
    /// Whether the recovery was carried out, and not only planned.
    pub is_done: bool,
}

/// The result of [`Maintenance::recover_groups`](super::Maintenance::recover_groups). Its text states
/// what may be lost, and the next steps. All lists are sorted by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "some groups may have no survivor"]
pub struct GroupsRecovery {
    /// The recovery of the cluster of hosts, or `None` if the survivors are its majority.
    pub hosts: Option<Recovery>,
    /// The recovery of each named group that has lost its majority.
    pub groups: Vec<Recovery>,
    /// The groups whose majority has survived. They are not changed, and lose nothing.
    pub intact: Vec<String>,
    /// The groups of which no surviving member has data. They stay unavailable until they are deleted.
    pub missing: Vec<String>,
    /// The group and the host of each replica that is ignored, for example because its group has been
    /// deleted or has removed it. The host stops or deletes the replica after its next start.
    pub unused: Vec<(String, NodeId)>,
    /// Whether the recovery was carried out, and not only planned.
    pub is_done: bool,
}

/// A data directory that a recovery has examined.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Survivor {
    /// The path of the directory.
    pub dir: String,
    /// The node that the directory belongs to.
    pub id: NodeId,
    /// The end of its log, or `None` if an earlier call has already converted the directory. A
    /// greater position means more recent data.
    pub last: Option<LogPosition>,
}

impl fmt::Display for Restored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "restored the data up to entry {}. Restore the same backup for each initial member, start \
             them, and run `init` if they wait for it",
            self.backup.index
        )
    }
}

fn list(nodes: &[NodeId]) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Survivor { dir, id, last } in &self.survivors {
            match last {
                None => write!(f, "{dir}: {id} was already recovered")?,
                Some(LogPosition { term, index }) => {
                    write!(f, "{dir}: the log of {id} ends in term {} at entry {index}", term.0)?;
                }
            }
            let is_member = self.members.contains(id);
            writeln!(f, "{}", if is_member { "" } else { "; this directory is left out" })?;
        }

        let Self { source, gap, .. } = self;
        let members = list(&self.members);
        let lost = list(&self.lost);
        let kept = self.kept.index;
        let subject =
            self.group.as_ref().map_or("cluster".into(), |name| format!("group `{name}`"));
        writeln!(
            f,
            "The new {subject} consists of {members}, and has the data of {source} up to entry \
             {kept}.\n\
             May be lost: every write after entry {kept}, even if it was acknowledged. Only {lost} \
             can have stored such writes.\n\
             Writes up to that entry take effect even if they were never acknowledged. All client \
             sessions end.\n\
             The log continues above index {}.",
            kept.0.saturating_add(*gap)
        )?;

        if !self.is_done {
            return f.write_str(DRY_RUN);
        } else if self.group.is_some() {
            return write!(
                f,
                "Next: start {members} as before, and open the group. It serves once a quorum of the \
                 hosts has accepted the recovery. Any replica on {lost} then stops; delete it and \
                 open the group there again to add a new one."
            );
        }
        write!(
            f,
            "Next: start {members} as before, and restart the clients. Never start {lost} on the \
             old data, and do not recover them too, because that would create a second cluster. \
             Add them with empty directories and --join."
        )
    }
}

impl GroupsRecovery {
    fn write_groups(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Recovery { group, source, kept, members, lost, .. } in &self.groups {
            writeln!(
                f,
                "`{}` continues on {} with the data of {source} up to entry {}. Later writes, which \
                 {} may have stored, are lost even if they were acknowledged.",
                group.as_deref().unwrap_or_default(),
                list(members),
                kept.index,
                list(lost)
            )?;
        }

        for name in &self.missing {
            writeln!(f, "`{name}` has no survivor, and stays unavailable; delete and restore it.")?;
        }
        for (name, host) in &self.unused {
            writeln!(
                f,
                "`{name}` has a replica on {host} that is not a usable member; if you need its data, \
                 back it up with --group before you start that host."
            )?;
        }
        writeln!(f, "Groups that have kept their majority and lose nothing: {}.", self.intact.len())
    }
}

impl fmt::Display for GroupsRecovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_groups(f)?;

        match &self.hosts {
            Some(hosts) => write!(f, "The hosts, whose data is the catalogue of groups:\n{hosts}"),
            None => {
                let next = "Next: start the hosts as before, and open the groups.";
                writeln!(f, "The hosts have kept their majority.")?;
                f.write_str(if self.is_done { next } else { DRY_RUN })
            }
        }
    }
}
