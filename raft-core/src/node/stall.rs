//! Stall detection for the node's disk and state machine.
//!
//! Either can hang without reporting an error. A leader in that state would keep sending heartbeats
//! and accepting requests that never complete, while healthy followers could serve them. Each node
//! therefore checks at every heartbeat whether pending work has progressed.
//!
//! A stalled leader transfers leadership, but only to a member that has made the progress that it
//! cannot make. If the storage is slow for all members, the leader stays. A stalled follower does
//! not campaign until a write or apply completes, unless it may be the only node that can win.

use crate::{
    error::Rejected,
    input::Capacity,
    node::Node,
    peer::Peer,
    status::Stall,
    types::Role,
    watchdog::{PeersAhead, Stalls, Work, Workload},
};

/// The base stall timeout, in maximum election timeouts without any completed work.
const STALL_TIMEOUTS: u64 = 10;

impl Node {
    /// Returns the work that the disk and the state machine have been given, and have completed.
    pub(super) fn workload(&self) -> Workload {
        let written = self.writes.written();
        let writes = Work { done: written, emitted: written.saturating_add(self.writes.open()) };
        let machine = &self.machine;
        // A state machine that has reported a failure is not stalled.
        let emitted = if machine.has_failed() { machine.applied() } else { machine.emitted() };
        let applies = Work { done: machine.applied().0, emitted: emitted.0 };
        Workload { writes, applies, is_store_full: self.capacity != Capacity::All }
    }

    /// Updates stall detection. Called when a heartbeat is due or received, and at an election
    /// timeout.
    #[inline(always)]
    pub(crate) fn watch_for_stalls(&mut self) {
        let idle = self.writes.open() == 0 && self.machine.emitted() <= self.machine.applied();
        if !idle || self.capacity != Capacity::All || self.watchdog.is_allocated() {
            self.detect_stalls();
        }
    }

    #[cold]
    #[inline(never)]
    fn detect_stalls(&mut self) {
        let durable = self.writes.durable();
        let applied = self.machine.applied();
        let on_disk = self.peers_ahead(|peer| peer.progress.matched > durable);
        let in_machine = self.peers_ahead(|peer| peer.applied > applied);

        let workload = self.workload();
        let base_timeout_ns = self.default_stall_timeout();
        self.watchdog.observe(workload, on_disk, in_machine, self.now, base_timeout_ns);
        self.watchdog.free_if_empty();

        if self.stalls().any() {
            self.leave_fast_path();
        }
    }

    /// Returns which kinds of peer have made more progress than this node, as `is_ahead` defines it.
    fn peers_ahead(&self, is_ahead: impl Fn(&Peer) -> bool) -> PeersAhead {
        PeersAhead {
            any_follower: self.role() == Role::Leader && self.peers.iter().any(&is_ahead),
            any_successor: self.peers.iter().any(|peer| peer.seat.may_lead() && is_ahead(peer)),
        }
    }

    pub(crate) fn default_stall_timeout(&self) -> u64 {
        self.options.election_max_ns.saturating_mul(STALL_TIMEOUTS)
    }

    /// Returns the stall timeout in nanoseconds, extended if the disk or state machine is slow.
    pub(super) fn stall_timeout(&self) -> u64 {
        self.watchdog.stall_timeout(self.default_stall_timeout())
    }

    /// Returns the condition that prevents this node from serving writes at full speed as leader,
    /// if any: a stalled disk or state machine, full storage, or throttling for a member that is
    /// catching up.
    #[must_use]
    pub fn stall(&self) -> Option<Stall> {
        match self.stalls() {
            Stalls { disk: true, .. } => Some(Stall::Disk),
            Stalls { machine: true, .. } => Some(Stall::Machine),
            _ if self.capacity != Capacity::All => Some(Stall::Store),
            _ if self.watchdog.is_throttled(self.snapshots.handed_out.bytes()) => {
                Some(Stall::Newcomer)
            }
            _ => None,
        }
    }

    /// Returns whether this node must postpone campaigning because its disk or state machine is
    /// stalled. A node that may be the only possible winner campaigns anyway, because the group
    /// needs its log.
    pub(crate) fn waits_for_own_work(&self) -> bool {
        let Stalls { disk, machine, .. } = self.stalls();
        (disk || machine) && !self.may_be_only_winner()
    }

    /// Returns, for the disk, the state machine and the storage capacity, whether each was stalled
    /// at the last check and has made no progress since.
    pub(crate) fn stalls(&self) -> Stalls {
        self.watchdog.stalls(self.workload())
    }

    /// Rejects proposals while the disk or state machine is stalled, or while writes are throttled
    /// for a member that is catching up.
    pub(crate) fn check_not_stalled(&self) -> Result<(), Rejected> {
        if !self.watchdog.is_allocated() {
            return Ok(());
        }

        match self.stall() {
            Some(Stall::Disk) => Err(Rejected::DiskHangs),
            Some(Stall::Machine) => Err(Rejected::MachineHangs),
            Some(Stall::Newcomer) => Err(Rejected::CommitStalled),
            // Storage capacity is checked when the entry is appended.
            Some(Stall::Store) | None => Ok(()),
        }
    }

    /// Returns whether this node is healthy enough to serve as leader: nothing has failed or
    /// stalled, and its storage has room.
    pub(crate) fn can_serve(&self) -> bool {
        let is_healthy = !self.machine.has_failed() && self.capacity == Capacity::All;
        is_healthy && (!self.watchdog.is_allocated() || !self.stalls().any())
    }
}
