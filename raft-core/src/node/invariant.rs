//! What is always true inside one node; tests check it after every step.
//!
//! The cheap ones stand where state moves and stay on in release. This is the whole list in one
//! place, for tests that can afford it. Thesis Fig. 3.2 as far as one node can see it.

use crate::{node::Node, types::Role};

impl Node {
    /// Checks the node's own invariants.
    ///
    /// # Errors
    /// Names the first that does not hold.
    pub fn check(&self) -> Result<(), &'static str> {
        let last = self.log.last_index();
        let holds = [
            (self.commit <= last, "commit is within the log"),
            (self.writes.durable() <= last, "durable is within the log"),
            (self.verified <= last, "verified is within the log"),
            (
                self.configuration == *self.markers.history.newest().1,
                "the cached configuration is the newest one in the log",
            ),
            (
                self.own_seat == self.configuration.seat(self.hard.node),
                "the cached seat matches the effective configuration",
            ),
            (self.peers.is_sorted_by(|a, b| a.id < b.id), "peers are sorted by id and unique"),
            (self.machine.applied <= self.machine.handed, "applied was handed out"),
            (self.machine.handed <= self.commit, "handed out is committed"),
            (self.machine.handed <= self.writes.durable(), "handed out is durable here"),
            (self.log.last().term <= self.hard.term, "no entry is of a later term"),
            (
                self.log.tail().first().prev()
                    <= self.writes.durable().max(self.snapshots.incoming().unwrap_or_default()),
                "undurable entries are held",
            ),
            (
                self.writes.open() <= u64::from(self.options.persist_inflight_max),
                "the write window holds",
            ),
            (
                self.requests.reads.len() <= u64::from(self.options.reads_max),
                "the read queue is bounded",
            ),
            (
                self.role() != Role::Leader || self.leader == Some(self.hard.node),
                "a leader knows itself",
            ),
            (
                self.role() != Role::Leader || self.hard.vote == Some(self.hard.node),
                "a leader voted for itself",
            ),
            (
                self.handover.authorised.is_none_or(|by| by.next() == Some(self.hard.term)),
                "an authorised campaign is in the term after the authority's",
            ),
            (
                self.transferring().is_none_or(|to| to != self.hard.node),
                "nobody hands over to itself",
            ),
            (
                self.promise.until <= self.now.plus(self.hard.promise_ns),
                "what binds this node outlasts no promise on its record",
            ),
            (
                self.promise.stated_until <= self.promise.until.max(self.now),
                "what was stated to a leader binds this node",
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
                    return Err("next stays above match");
                }
                if progress.matched > last {
                    return Err("match is within the log");
                }
                if progress.inflight().0 > u64::from(self.options.inflight_messages_max) {
                    return Err("the send window holds");
                }
            }
        }
        Ok(())
    }
}
