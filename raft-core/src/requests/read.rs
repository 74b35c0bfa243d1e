//! Read requests and their consistency levels.

use crate::types::{Instant, LogIndex};

/// The consistency of a read, and the mechanism that provides it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ReadLevel {
    /// A linearizable read, confirmed by a round of heartbeats. A follower obtains the confirmation
    /// from its leader.
    #[default]
    Linearizable,
    /// A linearizable read confirmed by the leader's lease, with no network round trip. It depends
    /// on clock accuracy, and is rejected if the node holds no lease.
    Lease,
    /// A linearizable read confirmed by committing a log entry. Only the leader accepts it.
    ThroughLog,
    /// A possibly stale read of the local state machine, on any member with data. The result
    /// includes a bound on the staleness, if one is known.
    Local,
}

/// The parameters of a read, passed to `Node::read_with`. The default is a linearizable read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ReadRequest {
    /// The required consistency.
    pub level: ReadLevel,
    /// The index that this node must have applied before the read is served, for example to read
    /// one's own write. The read is rejected if this is more than [`crate::Options::ready_lag_max`]
    /// beyond the end of the log.
    pub min_index: LogIndex,
    /// The time at which the read fails if it is not ready.
    ///
    /// With `None`, a read that could otherwise wait forever fails after
    /// [`crate::Options::pending_after_loss_ns`]. That applies to linearizable reads on a follower,
    /// to reads that wait for an index that does not exist yet, and to local reads of an
    /// uncommitted index.
    pub deadline: Option<Instant>,
}
