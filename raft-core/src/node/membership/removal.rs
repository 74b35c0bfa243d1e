//! Removal: how a node learns that it is no member any more, and what it still does.
//!
//! It never guesses. It knows from its own log, where the leader goes on sending until the removal
//! is committed and told, or from a member that answers its request for votes. It never campaigns
//! again, yet it still answers requests for votes: the configuration that counts is the
//! candidate's. Thesis §4.2.2, §4.2.3.

use crate::{
    error::Rejected,
    input::Changed,
    membership::configuration::Configuration,
    message::{Message, NotMember},
    node::Node,
    peer::{Content, Departure, Peer, progress::Progress, silence::Silence},
    role::state::RoleState,
    types::{Incarnation, LogIndex, LogPosition, Membership, NodeId, Role},
};

/// Longest election timeouts for which a leader goes on sending to a peer that left and does not
/// answer. What it has not learnt by then a member tells it when it campaigns.
const DEPARTURE_TIMEOUTS: u64 = 10;

impl Node {
    /// A peer leaves by the configuration at `index`.
    pub(crate) fn departure(&self, index: LogIndex) -> Departure {
        let patience = self.options.election_max_ns.saturating_mul(DEPARTURE_TIMEOUTS);
        Departure { index, decided_round: u64::MAX, until: self.now.plus(patience) }
    }

    /// What this node is to its group, by the configuration in force here. While one that leaves it
    /// out is not committed it is still what it was.
    #[must_use]
    pub fn membership(&self) -> Membership {
        let own = self.hard.node;
        let now = self.configuration.membership(own);
        if now == Membership::Blank {
            return now;
        }
        if self.changes.told_removed {
            return Membership::Removed;
        }
        if now != Membership::Removed {
            return now;
        }
        let (index, _) = self.markers.history.newest();
        match self.markers.history.at(self.commit).1.membership(own) {
            Membership::Removed
                if self.was_member && index <= self.commit && !self.hard.newcomer =>
            {
                now
            }
            // It was never in, as far as is known here: it is being brought up.
            Membership::Removed | Membership::Blank => Membership::Learner,
            was => was,
        }
    }

    /// Whether this node is a member as far as it knows: by the configuration in force, or by the
    /// committed one while the newer is not.
    pub(crate) fn belongs(&self) -> bool {
        let committed = self.markers.history.at(self.commit).1;
        !self.changes.told_removed
            && (self.own_seat.is_member() || committed.is_member(self.hard.node))
    }

    /// Whether this node may stand for election as far as membership goes: a data voter of the
    /// configuration in force, or of the committed one while the newer is not (thesis §4.2.2), that
    /// holds all its data and knows that this is its place.
    pub(crate) fn is_electable(&self) -> bool {
        let in_force = self.own_seat.may_lead();
        let standing = in_force || {
            // Only the newest configuration of a log can be undecided, so the one before it is
            // committed, known here or not.
            let (index, _) = self.markers.history.newest();
            let before = self.markers.history.at(index.prev()).1;
            index > self.commit && before.seat(self.hard.node).may_lead()
        };
        standing && !self.changes.told_removed && !self.hard.newcomer && !self.lacks_data()
    }

    /// A leader that is no data voter of the committed configuration.
    pub(crate) fn must_leave(&self) -> bool {
        self.role() == Role::Leader
            && !self.own_seat.may_lead()
            && self.markers.history.newest().0 <= self.commit
    }

    /// Whether this leader is a witness, or is about to be. It lets its log stand still: cut off with more
    /// than the voters with data have, it would refuse its vote to all who can lead.
    pub(crate) fn leads_as_witness(&self) -> bool {
        self.own_seat.is_witness()
    }

    /// Steps down, in the same term, once the configuration without this leader is committed and
    /// its commit was sent. Who stays as a witness first brings a data voter level: with a longer
    /// log than they all have it would refuse its vote to everybody who can lead.
    pub(crate) fn settle_removal(&mut self) {
        if !self.must_leave() {
            return;
        }
        let last = self.log.last_index();
        let level = |peer: &Peer| peer.seat.may_lead() && peer.progress.matched == last;
        if !self.own_seat.is_voter() || self.peers.iter().any(level) {
            self.become_follower(self.hard.term, None);
        }
    }

    /// Derives anew what this node may do from the configuration in force.
    pub(crate) fn update_own_membership(
        &mut self,
        before: &Configuration,
        appended: Option<LogIndex>,
    ) {
        let own = self.hard.node;
        self.was_member |= before.is_member(own) || self.own_seat.is_member();
        if self.own_seat.is_member() && self.markers.history.newest().0 > self.hard.removed {
            self.hard.change(&mut self.writes).removed = LogIndex::ZERO;
        }
        self.changes.told_removed = self.hard.removed > LogIndex::ZERO;

        let is_data = self.own_seat.holds_data();
        // Stubs that were there before this node was to hold data can stand for no data.
        let became = is_data
            && !before.seat(own).holds_data()
            && appended.is_some_and(|index| self.changes.stubs < index)
            && self.lacks_data();
        let was = self.lifecycle();
        self.changes.other_incarnation = self.hard.is_disowned_by(&self.configuration);
        self.changes.needs_data = is_data && (self.changes.needs_data || became);
        if self.lifecycle() != was {
            self.changed(Changed::LIFECYCLE);
        }
        self.changes.data_gate = self.data_gate();
        self.changes.tidy();
    }

    /// Whether the configuration states another incarnation than this disk's, to which the leader
    /// speaks.
    pub(crate) fn config_names_other_incarnation(&self) -> bool {
        self.changes.other_incarnation
            && self.configuration.incarnation(self.hard.node) != Incarnation(0)
    }

    /// A member says that this node is none.
    pub(crate) fn on_not_member(&mut self, _from: NodeId, told: NotMember) -> Result<(), Rejected> {
        let (index, _) = self.markers.history.newest();
        // Evidence below our newest configuration is older than what we know.
        if self.configuration.is_blank()
            || self.role() == Role::Leader
            || told.commit < index
            || told.commit < self.commit
        {
            return Err(Rejected::Stale);
        }
        if !self.changes.told_removed {
            // On disk: a restart does not make it a member again.
            self.hard.change(&mut self.writes).removed = told.commit;
            self.changes.told_removed = true;
            self.changed(Changed::CONFIGURATION);
        }
        if matches!(self.role(), Role::Candidate | Role::PreCandidate) {
            self.become_follower(self.hard.term, None);
        }
        Ok(())
    }

    /// Whether `node` is no member of the configuration that is committed here. What is committed
    /// is so for everybody, so one that was removed itself can tell it: it may be the only one
    /// asked.
    pub(crate) fn is_non_member(&self, node: NodeId) -> bool {
        let (_, committed) = self.markers.history.at(self.commit);
        !committed.is_blank() && !committed.is_member(node)
    }

    /// `from`, whose log ends at `last`, asked for a vote: one that is no member is told so, whatever
    /// else it is answered.
    pub(crate) fn queue_not_member(&mut self, from: NodeId, last: LogPosition) {
        if !self.is_non_member(from) {
            return;
        }
        if let Some(peer) = self.peer_mut(from) {
            peer.replies.not_member = true;
        }
        if last.index > self.commit {
            self.replicate_to_non_member(from);
        }
    }

    /// What made `from` a member may stand in its log alone, above all that is committed: there it
    /// believes nobody that it is none. A leader sends to it as to one that leaves, until it holds
    /// what was decided instead.
    fn replicate_to_non_member(&mut self, from: NodeId) {
        let RoleState::Leader(leader) = &self.role else { return };
        // One at a time: anybody may ask.
        let other =
            |peer: &Peer| peer.id != from && peer.is_replicated_to() && !peer.seat.is_member();
        if self.commit < leader.opening || self.peers.iter().any(other) {
            return;
        }
        // Who holds that has cut off all that an earlier leader left undecided.
        let departing = Departure { decided_round: leader.round, ..self.departure(self.commit) };
        let (now, last) = (self.now, self.log.last_index());
        if let Some(peer) = self.peer_mut(from).filter(|peer| !peer.is_replicated_to()) {
            // It may have been to wait for a decision that never came.
            peer.content = Content::Full;
            let matched = peer.progress.matched;
            peer.progress = Progress::start(last);
            // What it acknowledged to this leader before it left, it still holds.
            peer.progress.on_matched(matched);
            peer.silence = Silence::start(now);
            peer.departing.set(Some(departing));
        }
    }

    pub(crate) fn send_not_member(&mut self) {
        if self.peers.iter().all(|peer| !peer.replies.not_member) {
            return;
        }
        let (configuration_index, _) = self.markers.history.at(self.commit);
        let told = NotMember { commit: self.commit, configuration_index };
        self.with_peers(|node, peer| {
            let owed = peer.replies.made();
            let asked = owed.is_some_and(|owed| core::mem::take(&mut owed.not_member));
            // What is told is what is committed now, and that may have taken it in again.
            if asked && node.is_non_member(peer.id) {
                node.send(peer, Message::NotMember(told));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        membership::configuration::ConfigurationParts,
        options::Options,
        storage::{Boot, HardState},
        types::{BootId, ClusterId, GroupId, Instant, Lifecycle},
    };

    /// A disk in its second incarnation, in a group that states the incarnation `pinned` of it.
    fn stated(pinned: u64) -> Node {
        let configuration = Configuration::from_parts(ConfigurationParts {
            voters: [1, 2, 3].map(NodeId).to_vec(),
            incarnations: alloc::vec![(NodeId(1), Incarnation(pinned))],
            ..ConfigurationParts::default()
        });
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(2));
        let boot = Boot::new(BootId(1), 1, hard, configuration.unwrap());
        Node::boot(Options::default(), boot, Instant(0)).unwrap()
    }

    #[test]
    fn a_disk_of_another_life_than_the_stated_one_takes_no_part() {
        for pinned in 1..=3 {
            let is_it = pinned == 2;
            let sut = stated(pinned);
            let want = if is_it { Lifecycle::Running } else { Lifecycle::Quarantined };
            assert_eq!(sut.lifecycle(), want, "{pinned}");
        }
    }
}
