//! The events of a server that its operator's log should show.

use alloc::{boxed::Box, string::String};
use core::fmt;

use crate::{
    DisableReason, Lifecycle, LogIndex, NodeId, Role, Term,
    driver::SnapshotFile,
    rsm::{FormatError, Stop},
};

/// An event for the operator's log. Its `Display` form is the line to write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Remark {
    /// This `node` has taken a new role or term.
    Role { node: NodeId, role: Role, term: Term },
    /// The group has these members from now on.
    Members(Box<[NodeId]>),
    /// This `node` has changed its lifecycle.
    Lifecycle { node: NodeId, lifecycle: Lifecycle, reason: Option<DisableReason> },
    /// The bootstrap waits for the initial members that the text lists.
    AwaitsMembers(String),
    /// The group knows this node by another disk.
    OtherDisk(NodeId),
    /// The disk has lost data that was durable.
    DataLost,
    /// The state machine begins an export for a peer or a backup.
    Exporting,
    /// An export is corrupt, and is removed.
    ExportCorrupt(SnapshotFile),
    /// The newest snapshot is corrupt, and is replaced.
    SnapshotCorrupt(SnapshotFile),
    /// A snapshot is missing or corrupt, and the server starts without it.
    SnapshotSkipped(SnapshotFile),
    /// The state machine applies no more commands.
    MachineStopped(Box<Stop>),
    /// The state machine cannot be serialized.
    Unwritable(FormatError),
    /// The command in this entry cannot be decoded, and has no effect.
    NeverReadable(LogIndex),
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Role { node, role, term } => write!(f, "{node} is {role} in term {term}"),
            Self::Members(members) => {
                f.write_str("the members are ")?;
                for (at, member) in members.iter().enumerate() {
                    write!(f, "{}{member}", if at == 0 { "" } else { ", " })?;
                }
                Ok(())
            }
            Self::Lifecycle { node, lifecycle, reason } => {
                write!(f, "{node} is {lifecycle}")?;
                reason.map_or(Ok(()), |reason| write!(f, ": {reason}"))
            }
            Self::AwaitsMembers(missing) => write!(
                f,
                "waiting for {missing}: the cluster is bootstrapped once all initial members are \
                 running"
            ),
            Self::OtherDisk(node) => write!(
                f,
                "the cluster knows another disk of {node}, so this node cannot vote; if that disk \
                 is lost, remove the node from the cluster and add it again"
            ),
            Self::DataLost => f.write_str(
                "this node's disk has lost data; remove the node from the cluster and add it again \
                 with an empty disk",
            ),
            Self::Exporting => f.write_str("exporting the state for a peer or a backup"),
            Self::ExportCorrupt(file) => {
                write!(f, "the export {file} is unreadable or corrupt. Check the disk")
            }
            Self::SnapshotCorrupt(file) => write!(
                f,
                "snapshot file {file} is unreadable or corrupt; taking a new snapshot. Check the disk"
            ),
            Self::SnapshotSkipped(file) => {
                write!(f, "snapshot file {file} is missing or corrupt; starting without it")
            }
            Self::MachineStopped(why) => write!(f, "the state machine has stopped: {why}"),
            Self::Unwritable(why) => {
                write!(f, "cannot serialize the state machine for a snapshot: {why}")
            }
            Self::NeverReadable(index) => write!(
                f,
                "entry {index} has no effect: an earlier release has appended a command that its \
                 own types cannot decode"
            ),
        }
    }
}
