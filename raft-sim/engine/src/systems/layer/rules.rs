//! The rules and coverage points of the state machine layer.

/// A rule that the state machine layer must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// The state machine never stops, except after a panic, which the simulator injects.
    Works,
    /// Replicas have the same state at the same applied index.
    SameState,
    /// Snapshots can be taken and installed.
    Snapshots,
    /// A session ends at the same entry on all replicas, and eventually ends if its client is gone.
    Sessions,
    /// An ephemeral key exists until its session ends, and no longer.
    EphemeralKeys,
    /// A watch fires at most once, reports only real changes, and fires if its key changes.
    Watches,
}

/// A coverage point of the state machine layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sight {
    /// A client opened a session.
    SessionOpened,
    /// A retried write received the stored reply of its first execution.
    WriteReplayed,
    /// A session expired while one of its writes was in flight.
    ExpiredInFlight,
    /// A watch fired because the session that owned the watched key or lock ended.
    OwnerEnded,
    /// A watch fired because the leader changed, or because its event may have been lost.
    LeaderChanged,
    /// A client learned that the group had skipped its command.
    Skipped,
    /// A state machine installed a snapshot that contains live sessions.
    SnapshotWithSessions,
    /// A state machine received new session limits through a snapshot.
    LimitsBySnapshot,
}
