//! Detecting that a follower's disk has lost what it had acknowledged.
//!
//! A directory that is replaced with an older copy of itself passes all checks of the store. So a
//! present or former leader reminds a member that may have restarted of what that incarnation has
//! acknowledged, and the member compares the reminder with its own log. A reminder stays true forever,
//! so no delay can make it wrong.

use raft_core::{Instant, LogIndex, Node, NodeId, Role, Term};

use crate::engine::{group::Group, network::frame::Acknowledged};

/// The progress that each follower has acknowledged while this replica was the leader.
#[derive(Default)]
pub(in crate::engine::host) struct Reminders {
    /// The followers are in a list, because a map would cost several cache misses for each message of a
    /// named group.
    followers: Vec<Follower>,
    /// The commit index at which `followers` was last updated.
    commit: LogIndex,
}

struct Follower {
    id: NodeId,
    acknowledged: Option<Acknowledged>,
    /// When the follower of a named group last replied. The node's own record is of no use here, because
    /// the pulses of a host advance it.
    replied_at: Option<Instant>,
}

impl Reminders {
    /// Returns whether `node` has committed entries since the last call of [`Reminders::record`].
    pub(in crate::engine::host) fn is_outdated(&self, node: &Node) -> bool {
        node.commit() != self.commit
    }

    /// On the leader, records the followers' progress, which the node forgets when it steps down.
    pub(in crate::engine::host) fn record(&mut self, node: &Node) {
        self.commit = node.commit();
        if node.role() != Role::Leader {
            return;
        }

        let mut recorded = 0;
        for peer in node.peers().filter(|peer| peer.matched > LogIndex::ZERO) {
            let Some(follower) = self.find_or_add(node, peer.peer) else { continue };
            let earlier =
                follower.acknowledged.filter(|earlier| earlier.incarnation == peer.incarnation);
            let earlier_committed = earlier.map(|earlier| earlier.committed).unwrap_or_default();
            let committed = peer.matched.min(node.commit()).max(earlier_committed);

            follower.acknowledged = Some(Acknowledged {
                group: node.origin().group,
                incarnation: peer.incarnation,
                term: node.term(),
                matched: peer.matched,
                committed,
                matched_term: node.term_at(peer.matched).unwrap_or_default(),
                committed_term: node.term_at(committed).unwrap_or_default(),
            });
            recorded += 1;
        }

        if recorded < self.followers.len() {
            self.followers
                .retain(|follower| node.configuration_in_force_ref().is_member(follower.id));
        }
    }

    pub(in crate::engine::host) fn on_reply(&mut self, now: Instant, node: &Node, peer: NodeId) {
        if let Some(follower) = self.find_or_add(node, peer) {
            follower.replied_at = Some(now);
        }
    }

    pub(in crate::engine::host) fn replied_at(&self, peer: NodeId) -> Option<Instant> {
        self.find(peer)?.replied_at
    }

    /// Returns the reminder for `peer`, if it is a member that has acknowledged anything to `node`.
    pub(in crate::engine::host) fn for_peer(
        &mut self,
        node: &Node,
        peer: NodeId,
    ) -> Option<Acknowledged> {
        self.record(node);
        if !node.configuration_in_force_ref().is_member(peer) {
            return None;
        }
        self.find(peer)?.acknowledged
    }

    fn find(&self, id: NodeId) -> Option<&Follower> {
        self.followers.iter().find(|follower| follower.id == id)
    }

    /// Only members are added, which bounds the list.
    fn find_or_add(&mut self, node: &Node, id: NodeId) -> Option<&mut Follower> {
        if self.find(id).is_none() && node.configuration_in_force_ref().is_member(id) {
            self.followers.push(Follower { id, acknowledged: None, replied_at: None });
        }
        self.followers.iter_mut().find(|follower| follower.id == id)
    }
}

/// Describes what `replica` lacks of the log that it has acknowledged to `leader`, if anything.
pub(in crate::engine::host) fn find_loss(
    replica: &dyn Group,
    leader: NodeId,
    reminder: Acknowledged,
) -> Option<String> {
    let node = replica.node();
    if reminder.group != node.origin().group || reminder.incarnation != replica.incarnation() {
        return None;
    }

    let lost = lost_index(node, &reminder)?;
    Some(format!(
        "it has gone back to an older state: {} acknowledged index {lost} to {leader} in term {}, \
         but now has term {} and a log that ends at index {} with term {}",
        node.id(),
        reminder.term,
        node.term(),
        node.last().index,
        node.last().term
    ))
}

/// Returns an index of `reminder` that `node` must still have, and lacks.
fn lost_index(node: &Node, reminder: &Acknowledged) -> Option<LogIndex> {
    // An old log can be long enough, because of entries that were overwritten later.
    let lacks = |index, term| {
        let differs = node.term_at(index).is_some_and(|own| own != term && term != Term::ZERO);
        node.last().index < index || differs
    };

    // The leader of a later term may have truncated what was not committed.
    let must_match = node.term() <= reminder.term;
    if node.term() < reminder.term || must_match && lacks(reminder.matched, reminder.matched_term) {
        return Some(reminder.matched.max(reminder.committed));
    }
    lacks(reminder.committed, reminder.committed_term).then_some(reminder.committed)
}

#[cfg(test)]
mod tests {
    use raft_core::{
        Boot, BootId, ClusterId, Configuration, Entry, EntryKind, GroupId, HardState, Incarnation,
        LogPosition, Options,
    };

    use super::*;

    /// Returns a node in `term` whose log has one entry for each of `entry_terms`.
    fn node(term: u64, entry_terms: &[u64]) -> Node {
        let mut hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        hard_state.term = Term(term);
        let members = Configuration::with_lives([(NodeId(1), Incarnation(1))]).unwrap();
        let log = entry_terms.iter().zip(1..).map(|(term, index)| {
            let entry = Entry { kind: EntryKind::NOOP, ..Entry::default() };
            (LogPosition::new(Term(*term), LogIndex(index)), entry)
        });

        let boot = Boot::from_log(BootId(1), 0, hard_state, members, None, log);
        Node::boot(Options::default(), boot, Instant(0)).unwrap()
    }

    const REMINDER: Acknowledged = Acknowledged {
        group: GroupId(1),
        incarnation: Incarnation(1),
        term: Term(3),
        matched: LogIndex(3),
        committed: LogIndex(2),
        matched_term: Term(3),
        committed_term: Term(2),
    };

    #[test]
    fn a_log_that_is_long_enough_can_still_lack_an_acknowledged_entry() {
        assert_eq!(lost_index(&node(3, &[1, 2, 3]), &REMINDER), None);
        assert_eq!(lost_index(&node(3, &[1, 2, 2, 2]), &REMINDER), Some(LogIndex(3)));
        assert_eq!(lost_index(&node(4, &[1, 1, 1, 1]), &REMINDER), Some(LogIndex(2)));
    }

    #[test]
    fn a_later_leader_may_overwrite_an_entry_that_was_not_committed() {
        assert_eq!(lost_index(&node(4, &[1, 2, 4]), &REMINDER), None);
    }

    #[test]
    fn without_the_terms_of_the_entries_only_the_length_counts() {
        let reminder =
            Acknowledged { matched_term: Term::ZERO, committed_term: Term::ZERO, ..REMINDER };

        assert_eq!(lost_index(&node(3, &[1, 1, 1]), &reminder), None);
        assert_eq!(lost_index(&node(3, &[1, 2]), &reminder), Some(LogIndex(3)));
    }
}
