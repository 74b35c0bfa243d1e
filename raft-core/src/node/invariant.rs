//! Invariants of a single node, which tests check after every step.
//!
//! Cheap assertions are placed where the state changes, and stay enabled in release builds. This
//! module collects the full list, including the properties of thesis Fig. 3.2 that one node can
//! verify alone.

use crate::{node::Node, types::Role};

/// Returns `description` as the error unless the invariant `holds`.
pub(super) const fn ensure(holds: bool, description: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(description) }
}

impl Node {
    /// Checks the node's internal invariants. Intended for tests and simulations.
    ///
    /// # Errors
    /// Returns a description of the first invariant that is violated, which indicates a bug in this
    /// crate.
    pub fn check(&self) -> Result<(), &'static str> {
        self.check_lifecycle()?;
        self.check_log_indexes()?;
        self.check_cached_membership()?;
        self.check_queues()?;
        self.check_leadership()?;
        self.check_snapshots()?;
        self.check_peer_progress()
    }

    fn check_log_indexes(&self) -> Result<(), &'static str> {
        let last = self.log.last_index();

        ensure(self.commit <= last, "the commit index is within the log")?;
        ensure(self.writes.durable() <= last, "the durable index is within the log")?;
        ensure(self.verified <= last, "the last index known to match the leader is within the log")
    }

    fn check_cached_membership(&self) -> Result<(), &'static str> {
        ensure(
            self.configuration == self.markers.history.newest().configuration,
            "the cached configuration is the newest one in the log",
        )?;
        ensure(
            self.own_seat == self.configuration.seat(self.hard.node),
            "this node's cached membership status matches the effective configuration",
        )?;
        ensure(self.peers.is_sorted_by(|a, b| a.id < b.id), "peers are sorted by id and unique")
    }

    /// Checks the entries on their way to the state machine and the disk, and the pending reads.
    fn check_queues(&self) -> Result<(), &'static str> {
        let emitted = self.machine.emitted();
        let durable = self.writes.durable();
        ensure(self.machine.applied() <= emitted, "every applied entry was emitted for apply")?;
        ensure(emitted <= self.commit, "every entry emitted for apply is committed")?;
        ensure(emitted <= durable, "every entry emitted for apply is durable on this node")?;

        ensure(
            self.log.last().term <= self.hard.term,
            "no entry has a term above the current term",
        )?;
        let evictable = durable.max(self.snapshots.incoming().unwrap_or_default());
        ensure(
            self.log.tail().first().prev() <= evictable,
            "entries that are not yet durable are kept in memory",
        )?;

        ensure(
            self.writes.open() <= u64::from(self.options.persist_inflight_max),
            "pending writes do not exceed persist_inflight_max",
        )?;
        ensure(
            self.requests.reads.len() <= u64::from(self.options.reads_max),
            "the read queue is bounded",
        )
    }

    /// Checks the state of elections, leadership transfers and vote promises.
    fn check_leadership(&self) -> Result<(), &'static str> {
        let own_id = self.hard.node;
        if self.role() == Role::Leader {
            ensure(self.leader == Some(own_id), "a leader records itself as the current leader")?;
            ensure(self.hard.vote == Some(own_id), "a leader voted for itself")?;
        }

        ensure(
            self.handover.authorised_by().is_none_or(|by| by.next() == Some(self.hard.term)),
            "a leadership transfer's election is in the term after the old leader's",
        )?;
        ensure(
            self.transferring() != Some(own_id),
            "a leader does not transfer leadership to itself",
        )?;

        self.promise.check(self.now, self.hard.promise_ns)
    }

    fn check_peer_progress(&self) -> Result<(), &'static str> {
        if self.role() != Role::Leader {
            return Ok(());
        }

        let last = self.log.last_index();
        for peer in self.peers.iter().filter(|peer| peer.is_replicated_to()) {
            let progress = &peer.progress;
            ensure(
                progress.next > progress.matched,
                "a peer's next index is above its match index",
            )?;
            ensure(progress.matched <= last, "a peer's match index is within the leader's log")?;
            ensure(
                progress.inflight_messages() <= u64::from(self.options.inflight_messages_max),
                "appends in flight to a peer do not exceed inflight_messages_max",
            )?;
        }
        Ok(())
    }
}
