//! The commit rule (thesis §3.5, §3.6.2, §10.2.1).
//!
//! An entry from an earlier term may be overwritten even after a majority has stored it (Fig. 3.7).
//! The leader therefore commits by counting replicas only for entries of its own term, which
//! commits all earlier entries too. The leader counts its own copy only once that is durable.

use crate::{
    input::Changed,
    node::Node,
    peer::Peer,
    role::state::RoleState,
    types::{LogIndex, Role},
};

impl Node {
    /// Advances a leader's commit index to what a quorum has stored. Does nothing on other nodes.
    pub(crate) fn advance_commit(&mut self) {
        if self.role() == Role::Leader
            && let Some(commit) = self.committable()
        {
            self.set_commit(commit);
        }
    }

    /// Returns the highest index that the leader may commit, if that is above the current commit
    /// index.
    #[inline(always)]
    pub(crate) fn committable(&self) -> Option<LogIndex> {
        self.committable_with(Peer::counted_match)
    }

    /// Like [`Node::committable`], but `stored` returns the index that counts for a peer.
    #[inline(always)]
    pub(crate) fn committable_with(&self, stored: impl Fn(&Peer) -> LogIndex) -> Option<LogIndex> {
        let durable = self.writes.durable();
        let commit = self.commit;
        let mut reached = LogIndex(self.reached_above(commit.0, durable.0, |peer| stored(peer).0)?);
        if let Some(gate) = self.changes.data_gate()
            && reached >= gate
            && !self.is_gate_open(gate, reached)
        {
            reached = gate.prev();
        }

        let is_committable = reached > commit && self.log.term_at(reached) == Some(self.hard.term);
        is_committable.then_some(reached)
    }

    /// Raises the commit index, and processes the configuration, settings and skip entries that
    /// this commits.
    pub(crate) fn set_commit(&mut self, commit: LogIndex) {
        let before = self.commit;
        self.raise_commit(commit);
        if let RoleState::Leader(leader) = &mut self.role {
            leader.aborted_transfers.overtaken(commit);
        }

        self.changed(Changed::COMMIT);
        self.markers_committed(before);
        self.decide_skips();
    }

    /// Raises the commit index without processing newly committed configuration, settings or skip
    /// entries.
    #[inline(always)]
    pub(crate) fn raise_commit(&mut self, commit: LogIndex) {
        assert!(commit > self.commit, "the commit index only rises (inv:monotone)");
        assert!(commit <= self.log.last_index(), "the commit index stays within the log");

        let before = core::mem::replace(&mut self.commit, commit);
        if let RoleState::Leader(leader) = &self.role {
            debug_assert!(
                commit >= leader.opening,
                "a leader commits only up to an entry of its own term"
            );
        }

        self.counters.entries_committed =
            self.counters.entries_committed.saturating_add(commit.since(before));
        if self.requests.tickets.has_lost_leadership() {
            self.end_superseded(self.committed_position());
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::{boxed::Box, vec::Vec};

    use super::*;
    use crate::{
        input::Input,
        membership::configuration::Configuration,
        message::{AppendReply, AppendResult, Envelope, Message, VoteReply},
        options::Options,
        output::Output,
        storage::{Boot, HardState},
        types::{
            BootId, ClusterId, DiskId, GroupId, Incarnation, Instant, NodeId, RecoveryEpoch, Term,
        },
    };

    /// Polls the node and acknowledges its writes until it emits no more.
    fn settle(node: &mut Node) {
        loop {
            let work: Vec<Output> = core::iter::from_fn(|| node.poll()).collect();
            let acks = work.into_iter().filter_map(|output| match output {
                Output::Persist(persist) => Some(persist.ack),
                _ => None,
            });
            let acks: Vec<_> = acks.collect();
            if acks.is_empty() {
                return;
            }

            for ack in acks {
                node.step(node.now, Input::Persisted(ack)).expect("its own write");
            }
        }
    }

    fn receive(node: &mut Node, from: u64, message: Message) {
        let envelope = Envelope {
            cluster: ClusterId(1),
            group: GroupId(1),
            epoch: RecoveryEpoch::default(),
            from: NodeId(from),
            from_incarnation: Incarnation(1),
            from_disk: DiskId::NONE,
            to: NodeId(1),
            to_incarnation: Incarnation(1),
            term: Term(1),
            message,
        };
        node.step(node.now, Input::Receive(Box::new(envelope))).expect("a valid message");
        settle(node);
    }

    /// Returns n1 as leader of three voters in term 1, with its first entry stored only on its own
    /// disk.
    fn leader() -> Node {
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let voters = Configuration::new((1..=3).map(NodeId)).expect("three");
        let options = Options { pre_vote: false, check_quorum: false, ..Options::default() };
        let boot = Boot::new(BootId(1), 1, hard, voters);
        let mut node = Node::boot(options, boot, Instant(0)).expect("an empty disk");

        let due = node.deadline().expect("an election timer");
        node.step(due, Input::Tick).expect("a tick");
        settle(&mut node);
        receive(&mut node, 2, Message::VoteReply(VoteReply { granted: true }));

        assert_eq!(node.role(), Role::Leader);
        assert_eq!(node.commit(), LogIndex(0));
        assert_eq!(node.durable(), LogIndex(1));
        node
    }

    #[test]
    fn a_match_below_the_entry_that_made_the_peer_a_data_member_does_not_count() {
        let mut node = leader();
        node.peer_mut(NodeId(2)).expect("a member").counts_from = LogIndex(2);
        let result = AppendResult::Matched { matched: LogIndex(1) };
        let reply = AppendReply { round: 1, result, ..AppendReply::default() };

        receive(&mut node, 2, Message::AppendReply(reply));
        assert_eq!(node.commit(), LogIndex(0), "the peer may have stored only a stub");

        receive(&mut node, 3, Message::AppendReply(reply));
        assert_eq!(node.commit(), LogIndex(1));
    }

    #[test]
    fn an_applied_index_is_ignored_until_the_peer_counts_as_a_data_member() {
        let mut node = leader();
        let reply = |matched| {
            let result = AppendResult::Matched { matched };
            let applied = matched;
            Message::AppendReply(AppendReply { round: 1, result, applied, ..Default::default() })
        };
        node.peer_mut(NodeId(2)).expect("a member").counts_from = LogIndex(2);

        receive(&mut node, 3, reply(LogIndex(1)));
        assert!(node.fast, "a peer that is only probed does not slow the leader down");

        // The first reply ends the probing, so the second one could take the fast path.
        for _ in 0..2 {
            receive(&mut node, 2, reply(LogIndex(1)));
            assert_eq!(node.peer(NodeId(2)).expect("a member").applied, LogIndex::ZERO);
        }

        node.step(node.now, Input::Propose("a".into())).expect("a leader");
        settle(&mut node);
        receive(&mut node, 2, reply(LogIndex(2)));
        assert_eq!(node.peer(NodeId(2)).expect("a member").applied, LogIndex(2));
        assert!(node.fast);
    }
}
