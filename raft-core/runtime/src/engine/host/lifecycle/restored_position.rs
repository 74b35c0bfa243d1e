//! The position at which a restored group starts.

use raft_core::{Incarnation, LogPosition};

use crate::{engine::host::repair::damaged_server::creation_ms, store::follow_clock};

/// Returns the start of a restored group whose initial members have these `disks`.
///
/// The members must agree on one time, even after a crash. Their incarnations are durable and known to
/// all of them, and contain the times of their first starts after the restore.
pub(in crate::engine::host) fn start_position(
    earliest: LogPosition,
    disks: impl IntoIterator<Item = Incarnation>,
) -> LogPosition {
    follow_clock(earliest, disks.into_iter().max().map_or(0, creation_ms))
}
