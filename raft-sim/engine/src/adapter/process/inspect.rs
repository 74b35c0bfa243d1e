//! The status that a process reports about itself, which the oracles check after all faults have
//! healed.
//!
//! # Inspection hooks
//!
//! Eight methods of [`Process`](super::Process) exist only so that the optional checks and the
//! chunked snapshot transfers can look inside a `raft-core` node. An adapter of another library
//! keeps their defaults.
//!
//! | methods | used for |
//! | --- | --- |
//! | `standing`, `peers`, `calls_lagging` | comparing the status that a node reports with the facts |
//! | `lasting` | checking that a restart preserves the durable state |
//! | `can_vote`, `snapshot_above` | deciding which votes and snapshots a node can be expected to use |
//! | `origin`, `snapshot_id` | sending snapshots in chunks |

use bytes::Bytes;
use raft_core::{Lifecycle, LogIndex, Membership, NoLease, Node, Queues, Role, Settings};

use crate::{
    plain::words,
    schedule::{
        plan::Plan,
        strike::{LogBytes, Tuning},
    },
    units::Ns,
};

/// The information that a driver passes at a start in addition to the disk contents. Most starts
/// use the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Told<'a> {
    /// For a durable state machine: the index up to which it has applied entries, and the indexes
    /// of the entries that it skipped.
    pub machine: Option<(LogIndex, &'a [LogIndex])>,
    /// Whether the node is started without being given the label (the number attached by the
    /// proposer) of its last log entry.
    pub no_label: bool,
    /// Whether the driver omits the entries that the node interprets itself (configuration, settings
    /// and skip entries) after its snapshot.
    pub no_marks: bool,
    /// This node's own byte limits for its log, if any.
    pub log_bytes: Option<LogBytes>,
    /// This node's option overrides.
    pub tuning: Tuning,
    /// The opaque bytes that the process stored with its newest durable hard state (see
    /// [`Process::words`]).
    ///
    /// [`Process::words`]: super::Process::words
    pub words: Option<&'a Bytes>,
    /// Whether the disk was wiped by an operator who knows that the group still exists. The node
    /// then starts without a configuration and waits to join.
    pub emptied: bool,
    /// Whether the disks of this run have ids.
    pub has_disk_ids: bool,
    /// The plan of the whole group, if this node runs with a different one.
    pub group: Option<&'a Plan>,
}

/// The detailed status that an idle process reports for the strict checks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standing {
    /// The node's membership in the group, as far as it knows.
    pub membership: Membership,
    /// Whether the node takes part in the protocol, rather than being, for example, disabled or
    /// halted.
    pub running: bool,
    /// Whether the node reports itself as able to serve clients.
    pub live: bool,
    /// Whether the node reports itself as lagging.
    pub lagging: bool,
    /// The replicated settings of the group, as far as the node knows.
    pub settings: Settings,
    /// Whether the settings are unchanged since the group was bootstrapped.
    pub as_founded: bool,
    /// The reason why this node has no lease although it is the leader and leases are enabled.
    pub no_lease: Option<String>,
    /// The number of accepted requests that are still pending.
    pub open: u64,
    /// The maximum election timeout in the current settings, in nanoseconds.
    pub election_ns: Ns,
    /// The duration of the node's vote promise: how long it rejects other candidates after a
    /// message from its leader, in nanoseconds.
    pub promise_ns: Ns,
    /// The highest index that the node knows to be committed.
    pub known_commit: LogIndex,
    /// Whether the node is the leader and a leadership transfer is in progress.
    pub hands_over: bool,
    /// Whether the node has no lease because the target of an aborted leadership transfer might
    /// still win an election.
    pub fears_a_target: bool,
    /// Whether the state machine has failed and receives no further entries.
    pub machine_failed: bool,
    /// Whether the configuration is joint and waits for an explicit request to leave the joint
    /// state.
    pub waits_to_leave: bool,
}

/// Returns the detailed status of a `raft-core` node.
pub(super) fn standing_of(node: &Node) -> Standing {
    let status = node.status();
    let Queues { reads, proposals, buffered, deferred, operations, .. } = status.queues;
    let health = status.health();
    let parts = status.configuration.parts();
    let has_leases = node.options().lease && node.options().check_quorum;
    let no_lease = match &status.lease {
        Err(reason) if has_leases && status.role == Role::Leader => Some(reason.to_string()),
        _ => None,
    };

    Standing {
        membership: status.membership,
        running: status.lifecycle == Lifecycle::Running,
        live: health.live,
        lagging: health.lagging,
        settings: status.settings,
        as_founded: status.settings.version == 0,
        election_ns: status.settings.election_max_ns,
        promise_ns: status.settings.election_min_ns,
        known_commit: status.known_commit,
        hands_over: status.transferring.is_some(),
        fears_a_target: matches!(status.lease, Err(NoLease::TransferAlive { .. })),
        machine_failed: node.apply_halted().is_some(),
        no_lease,
        open: reads + proposals + buffered + deferred + operations,
        waits_to_leave: parts.explicit_leave,
    }
}

/// Returns the named values of a `raft-core` node that depend only on its disk.
pub(super) fn lasting_of(node: &Node) -> Vec<(&'static str, String)> {
    let status = node.status();
    let parts = status.configuration.parts();
    vec![
        ("settings", words(&status.settings)),
        ("configuration", format!("{} of index {}", words(parts), status.configuration_index)),
        ("membership", status.membership.to_string()),
        ("lifecycle", status.lifecycle.to_string()),
        ("last position", status.last.to_string()),
        ("label", words(&status.label)),
        ("term", status.term.to_string()),
        ("vote", words(&status.vote)),
    ]
}
