//! How a process stands when nothing is wrong any more: what it says of itself, and what of that
//! must be the same after a restart.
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
    schedule::{
        plan::Plan,
        strike::{LogBytes, Tuning},
    },
    units::Ns,
};

/// What a driver tells at a start besides what its disk holds; the default for most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Told<'a> {
    /// The machine is on disk as well and holds the effects up to this index, these entries
    /// skipped.
    pub machine: Option<(LogIndex, &'a [LogIndex])>,
    /// The label of the last entry was not looked up.
    pub no_label: bool,
    /// The entries on which the process itself acts were not looked up.
    pub no_marks: bool,
    /// The process has limits of its own for the bytes of its log.
    pub log_bytes: Option<LogBytes>,
    /// Options of its own.
    pub tuning: Tuning,
    /// What the process gave with its newest durable hard state ([`Process::words`]).
    ///
    /// [`Process::words`]: super::Process::words
    pub words: Option<&'a Bytes>,
    /// The disk was emptied, and whoever did so knows that the group goes on: it starts as one that
    /// is yet to join.
    pub emptied: bool,
    /// The plan of the whole group, where this process has another.
    pub group: Option<&'a Plan>,
}

/// What a process says of itself at rest.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standing {
    /// Its part in the group, as it knows it.
    pub membership: Membership,
    /// It takes part.
    pub running: bool,
    /// It is of use to clients, in its own words.
    pub live: bool,
    /// It calls itself behind.
    pub lagging: bool,
    /// The group's settings as it knows them.
    pub settings: Settings,
    /// They are those that the group was founded with: nobody has changed any.
    pub as_founded: bool,
    /// It leads, leases are on, and it has had none for a reason that does not go away by itself.
    pub no_lease: Option<String>,
    /// Requests accepted and not ended.
    pub open: u64,
    /// The longest election timeout of those settings.
    pub election_ns: Ns,
    /// For how long it promises a leader to elect no other.
    pub promise_ns: Ns,
    /// The highest index that it has heard to be committed.
    pub known_commit: LogIndex,
    /// It leads, and is handing that over.
    pub hands_over: bool,
    /// It has no lease since the target of a transfer that is over might still win.
    pub fears_a_target: bool,
    /// Its machine has failed, and is given nothing more.
    pub machine_failed: bool,
    /// A joint configuration waits for an explicit request to leave it.
    pub waits_to_leave: bool,
}

/// How our node stands.
pub(super) fn standing_of(node: &Node) -> Standing {
    let status = node.status();
    let Queues { reads, proposals, buffered, deferred, operations, .. } = status.queues;
    let health = status.health();
    let parts = status.configuration.parts();
    let leased = node.options().lease && node.options().check_quorum;
    let no_lease = match &status.lease {
        Err(why) if leased && status.role == Role::Leader => Some(why.to_string()),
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

/// What of our node follows from its disk alone.
pub(super) fn lasting_of(node: &Node) -> Vec<(&'static str, String)> {
    let status = node.status();
    let parts = status.configuration.parts();
    vec![
        ("settings", format!("{:?}", status.settings)),
        ("configuration", format!("{parts:?} of {}", status.configuration_index)),
        ("membership", status.membership.to_string()),
        ("lifecycle", status.lifecycle.to_string()),
        ("last position", status.last.to_string()),
        ("label", format!("{:?}", status.label)),
        ("term", status.term.to_string()),
        ("vote", format!("{:?}", status.vote)),
    ]
}
