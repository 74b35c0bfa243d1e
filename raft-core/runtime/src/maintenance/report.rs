//! The results of restores and recoveries, which print themselves for an operator.

use std::fmt;

use raft_core::{LogPosition, NodeId};

use crate::Backup;

/// The result of [`Maintenance::restore`](super::Maintenance::restore).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// The backup that was restored.
    pub backup: Backup,
    /// The amount by which the log index and the term are advanced.
    pub gap: u64,
}

/// A recovery from a lost majority. Its text states what may be lost, and the next steps.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovery {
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
    /// The amount by which the log index and the term are advanced.
    pub gap: u64,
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
        let (index, gap) = (self.backup.index, self.gap);
        write!(
            f,
            "restored the data up to entry {index}; after a gap of {gap}, the log continues above \
             index {}. If the cluster was restored or recovered after this backup was taken, lock \
             tokens repeat unless you raise the gap. Restore the same backup with the same gap for \
             each initial member",
            index.0.saturating_add(gap)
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
        let (members, lost, kept) = (list(&self.members), list(&self.lost), self.kept.index);
        writeln!(
            f,
            "The new cluster consists of {members}, and has the data of {source} up to entry \
             {kept}.\n\
             May be lost: every write after entry {kept}, even if it was acknowledged. Only {lost} \
             can have stored such writes.\n\
             Writes up to that entry take effect even if they were never acknowledged. All client \
             sessions end.\n\
             After a gap of {gap}, the log continues above index {}.",
            kept.0.saturating_add(*gap)
        )?;
        if !self.is_done {
            return write!(f, "Nothing was changed, because this is a dry run.");
        }
        write!(
            f,
            "Next: start {members} as before, and restart the clients. Never start {lost} on the \
             old data, and do not recover them too, because that would create a second cluster. \
             Add them with empty directories and --join."
        )
    }
}
