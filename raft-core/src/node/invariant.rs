//! Invariants of a single node, which tests check after every step.
//!
//! Cheap assertions are placed where the state changes, and stay enabled in release builds. This
//! module collects the full list, including the properties of thesis Fig. 3.2 that one node can
//! verify alone.

use crate::{node::Node, types::Role};

impl Node {
    /// Checks the node's internal invariants. Intended for tests and simulations.
    ///
    /// # Errors
    /// Returns a description of the first invariant that is violated, which indicates a bug in this
    /// crate.
    pub fn check(&self) -> Result<(), &'static str> {
        let last = self.log.last_index();
        let holds = [
            (self.commit <= last, "the commit index is within the log"),
            (self.writes.durable() <= last, "the durable index is within the log"),
            (self.verified <= last, "the last index known to match the leader is within the log"),
            (
                self.configuration == *self.markers.history.newest().1,
                "the cached configuration is the newest one in the log",
            ),
            (
                self.own_seat == self.configuration.seat(self.hard.node),
                "this node's cached membership status matches the effective configuration",
            ),
            (self.peers.is_sorted_by(|a, b| a.id < b.id), "peers are sorted by id and unique"),
            (
                self.machine.applied <= self.machine.handed,
                "every applied entry was emitted for apply",
            ),
            (self.machine.handed <= self.commit, "every entry emitted for apply is committed"),
            (
                self.machine.handed <= self.writes.durable(),
                "every entry emitted for apply is durable on this node",
            ),
            (self.log.last().term <= self.hard.term, "no entry has a term above the current term"),
            (
                self.log.tail().first().prev()
                    <= self.writes.durable().max(self.snapshots.incoming().unwrap_or_default()),
                "entries that are not yet durable are kept in memory",
            ),
            (
                self.writes.open() <= u64::from(self.options.persist_inflight_max),
                "pending writes do not exceed persist_inflight_max",
            ),
            (
                self.requests.reads.len() <= u64::from(self.options.reads_max),
                "the read queue is bounded",
            ),
            (
                self.role() != Role::Leader || self.leader == Some(self.hard.node),
                "a leader records itself as the current leader",
            ),
            (
                self.role() != Role::Leader || self.hard.vote == Some(self.hard.node),
                "a leader voted for itself",
            ),
            (
                self.handover.authorised.is_none_or(|by| by.next() == Some(self.hard.term)),
                "a leadership transfer's election is in the term after the old leader's",
            ),
            (
                self.transferring().is_none_or(|to| to != self.hard.node),
                "a leader does not transfer leadership to itself",
            ),
            (
                self.promise.until <= self.now.plus(self.hard.promise_ns),
                "the remaining time of a promise not to vote is at most the hard state's promise_ns",
            ),
            (
                self.promise.stated_until <= self.promise.until.max(self.now),
                "this node withholds its vote for at least as long as it promised a leader",
            ),
        ];
        self.check_lifecycle()?;
        if let Some((_, what)) = holds.iter().find(|(held, _)| !held) {
            return Err(what);
        }
        self.check_snapshots()?;
        if self.role() == Role::Leader {
            for peer in self.peers.iter().filter(|peer| peer.is_replicated_to()) {
                let progress = &peer.progress;
                if progress.next <= progress.matched {
                    return Err("a peer's next index is above its match index");
                }
                if progress.matched > last {
                    return Err("a peer's match index is within the leader's log");
                }
                if progress.inflight().0 > u64::from(self.options.inflight_messages_max) {
                    return Err("appends in flight to a peer do not exceed inflight_messages_max");
                }
            }
        }
        Ok(())
    }
}
