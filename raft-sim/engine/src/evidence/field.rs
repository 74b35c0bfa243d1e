//! The parts of a node's state that the `view` of a trace line leaves out, and their values.

use core::fmt;

use raft_core::Stall;
use serde::{Deserialize, Serialize};

use super::{Topic, nodes};
use crate::units::{Ns, time};

/// The place where a [`Field`] is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Memory,
    /// The hard state that a node has asked its disk to store.
    Stored,
    /// The options of a node.
    Option,
}

macro_rules! fields {
    ($($variant:ident $(($peer:ident))?, $place:ident, $topic:ident, $name:literal;)+) => {
        /// A part of a node's state. A number identifies the peer that a leader tracks.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Field {
            $($variant $((fields!(@type $peer)))?,)+
        }

        impl Field {
            /// Returns all fields, with those that a leader has for `peer`.
            pub(crate) fn all(peer: u64) -> Vec<Self> {
                vec![$(Self::$variant $((fields!(@value $peer, peer)))?,)+]
            }

            pub const fn place(self) -> Place {
                match self { $(Self::$variant { .. } => Place::$place,)+ }
            }

            pub const fn topic(self) -> Topic {
                match self { $(Self::$variant { .. } => Topic::$topic,)+ }
            }

            /// Returns the name without its place.
            pub fn name(self) -> String {
                match self { $(Self::$variant $(($peer))? => format!($name),)+ }
            }
        }
    };
    (@type $peer:ident) => { u64 };
    (@value $peer:ident, $value:ident) => { $value };
}

fields! {
    Voters, Memory, Membership, "voters";
    OutgoingVoters, Memory, Membership, "outgoing voters";
    Learners, Memory, Membership, "learners";
    FutureLearners, Memory, Membership, "future learners";
    Witnesses, Memory, Membership, "witnesses";
    Configuration, Memory, Membership, "configuration";
    ConfigurationIndex, Memory, Membership, "configuration index";
    Membership, Memory, Membership, "membership";
    Incarnation, Memory, Membership, "incarnation";
    SettingsVersion, Memory, Membership, "settings version";
    RightToVote, Memory, Membership, "right to vote";
    Eligibility, Memory, Election, "eligibility as leader";
    Votes, Memory, Election, "votes";
    ElectionTimeout, Memory, Election, "election timeout";
    Timer, Memory, Election, "timer";
    Lifecycle, Memory, Lifecycle, "lifecycle";
    RecoveryEpoch, Memory, Lifecycle, "recovery epoch";
    Stall, Memory, Disk, "stall";
    StateMachine, Memory, Machine, "state machine";
    Transfer, Memory, Transfer, "leadership transfer";
    Lease, Memory, Read, "lease";
    LogBase, Memory, Snapshot, "log base";
    SnapshotIndex, Memory, Snapshot, "snapshot index";
    KnownCommit, Memory, Replication, "known commit index";
    LastLabel, Memory, Client, "last label";
    PendingReads, Memory, Read, "pending reads";
    PendingProposals, Memory, Client, "pending proposals";
    PendingOperatorRequests, Memory, Membership, "pending operator requests";
    WaitingProposals, Memory, Client, "proposals waiting to be appended";
    WritesInFlight, Memory, Disk, "writes in flight";
    EntriesBeingApplied, Memory, Machine, "entries being applied";
    MatchIndex(peer), Memory, Replication, "match index for n{peer}";
    NextIndex(peer), Memory, Replication, "next index for n{peer}";
    AppliedIndex(peer), Memory, Machine, "applied index for n{peer}";
    AppendsInFlight(peer), Memory, Replication, "appends in flight to n{peer}";
    Replication(peer), Memory, Replication, "replication to n{peer}";
    StoredWatermark, Stored, Lifecycle, "disk watermark";
    StoredCommit, Stored, Replication, "known commit index";
    StoredMarker, Stored, Membership, "index of the last configuration or settings entry";
    StoredRemoval, Stored, Membership, "index of its removal";
    StoredEpoch, Stored, Lifecycle, "recovery epoch";
    StoredVotePromise, Stored, Read, "vote promise";
    StoredJoined, Stored, Membership, "flag for a node that joined";
    StoredNewcomer, Stored, Membership, "flag for a new member that has not caught up";
    StoredLifecycle, Stored, Lifecycle, "lifecycle";
    InflightMessagesMax, Option, Replication, "inflight_messages_max";
    InflightBytesMax, Option, Replication, "inflight_bytes_max";
    AppendEntriesMax, Option, Replication, "append_entries_max";
    AppendBytesMax, Option, Replication, "append_bytes_max";
    SnapshotEntries, Option, Snapshot, "snapshot_entries";
    SnapshotKeepEntries, Option, Snapshot, "snapshot_keep_entries";
    RetainedEntriesMax, Option, Snapshot, "retained_entries_max";
    SnapshotSendsMax, Option, Snapshot, "snapshot_sends_max";
    SnapshotRetry, Option, Snapshot, "snapshot_retry_ns";
    DeferredMax, Option, Client, "deferred_max";
    RequestTimeout, Option, Client, "request_timeout_ns";
    TransferTimeout, Option, Transfer, "transfer_timeout_ns";
    LaggingEntries, Option, Lifecycle, "lagging_entries";
    Level, Option, Lifecycle, "level";
}

impl Field {
    /// Returns the peer for which a leader has this field.
    pub const fn peer(self) -> Option<u64> {
        match self {
            Self::MatchIndex(peer)
            | Self::NextIndex(peer)
            | Self::AppliedIndex(peer)
            | Self::AppendsInFlight(peer)
            | Self::Replication(peer) => Some(peer),
            _ => None,
        }
    }

    /// Returns whether this field changes in normal operation.
    pub const fn is_routine(self) -> bool {
        matches!(
            self,
            Self::MatchIndex(_)
                | Self::NextIndex(_)
                | Self::AppliedIndex(_)
                | Self::AppendsInFlight(_)
                | Self::PendingReads
                | Self::PendingProposals
                | Self::PendingOperatorRequests
                | Self::Votes
                | Self::Timer
                | Self::WritesInFlight
                | Self::EntriesBeingApplied
                | Self::KnownCommit
                | Self::LogBase
                | Self::SnapshotIndex
                | Self::LastLabel
                | Self::Configuration
                | Self::ConfigurationIndex
                | Self::StoredWatermark
                | Self::StoredCommit
                | Self::StoredMarker
        )
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = match self.place() {
            Place::Memory => "",
            Place::Stored => "stored ",
            Place::Option => "option ",
        };
        write!(f, "{place}{}", self.name())
    }
}

/// The way in which a leader sends its log to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    Probe,
    Replicate,
    Snapshot,
}

/// The value of a [`Field`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Meaning {
    /// The value that a trace leaves out, such as the length of an empty queue.
    Usual,
    Number(u64),
    /// A number that may be random, such as an incarnation.
    Id(u64),
    Duration(Ns),
    Nodes(Vec<u64>),
    /// A node has no configuration, for example because its disk was wiped.
    Blank,
    Voter,
    Witness,
    Removed,
    /// A node does not run normally. `name` is that of its lifecycle.
    Lifecycle {
        name: String,
        is_halted: bool,
        why: Option<String>,
    },
    /// A state machine has failed at the entry with this index.
    FailedAt(u64),
    StorageFull,
    Replication {
        mode: Mode,
        is_silent: bool,
        has_new_disk: bool,
    },
    /// A value that explanations only quote.
    Other(String),
}

impl Meaning {
    /// A peer is in replicate mode, and is neither silent nor on a new disk.
    pub const REPLICATING: Self =
        Self::Replication { mode: Mode::Replicate, is_silent: false, has_new_disk: false };

    pub const fn number(&self) -> Option<u64> {
        match self {
            Self::Number(number) => Some(*number),
            _ => None,
        }
    }

    pub fn nodes(&self) -> &[u64] {
        match self {
            Self::Nodes(nodes) => nodes,
            _ => &[],
        }
    }

    pub const fn is_halted(&self) -> bool {
        matches!(self, Self::Lifecycle { is_halted: true, .. })
    }

    pub const fn needs_snapshot(&self) -> bool {
        matches!(self, Self::Replication { mode: Mode::Snapshot, .. })
    }
}

/// The usual value is the empty string.
impl fmt::Display for Meaning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usual => Ok(()),
            Self::Number(number) => write!(f, "{number}"),
            Self::Id(id) => f.write_str(&super::status::short(*id)),
            Self::Duration(ns) => f.write_str(&time(*ns)),
            Self::Nodes(all) => {
                let ids: Vec<_> = all.iter().copied().map(raft_core::NodeId).collect();
                f.write_str(&nodes(&ids))
            }
            Self::Blank => f.write_str("Blank"),
            Self::Voter => f.write_str("Voter"),
            Self::Witness => f.write_str("Witness"),
            Self::Removed => f.write_str("Removed"),
            Self::Lifecycle { name, why: Some(why), .. } => write!(f, "{name} ({why})"),
            Self::Lifecycle { name: text, .. } | Self::Other(text) => f.write_str(text),
            Self::FailedAt(index) => write!(f, "failed at entry {index}"),
            Self::StorageFull => write!(f, "{}", Stall::Store),
            Self::Replication { mode, is_silent, has_new_disk } => {
                let mode = match mode {
                    Mode::Probe => "probe",
                    Mode::Replicate => "replicate",
                    Mode::Snapshot => "snapshot",
                };
                let silent = if *is_silent { ", marked as silent" } else { "" };
                let disk = if *has_new_disk { ", marked as having a new disk" } else { "" };
                write!(f, "in {mode} mode{silent}{disk}")
            }
        }
    }
}

/// The value of a [`Field`], with its text for sentences.
#[derive(Debug)]
pub struct FieldValue {
    pub text: String,
    pub meaning: Meaning,
}

impl From<Meaning> for FieldValue {
    fn from(meaning: Meaning) -> Self {
        Self { text: meaning.to_string(), meaning }
    }
}
