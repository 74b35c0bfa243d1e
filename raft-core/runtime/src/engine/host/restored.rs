//! The position at which a restored group starts.

use raft_core::{Incarnation, LogPosition};

use super::repair::creation_ms;
use crate::store::follow_clock;

/// Returns the start of a restored group whose initial members have these `disks`.
///
/// The members must agree on one time, even after a crash. Their incarnations are durable and known to
/// all of them, and contain the times of their first starts after the restore.
pub(super) fn start_position(
    earliest: LogPosition,
    disks: impl IntoIterator<Item = Incarnation>,
) -> LogPosition {
    follow_clock(earliest, disks.into_iter().max().map_or(0, creation_ms))
}
