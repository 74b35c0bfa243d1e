//! How a node learns that it was removed, and how it behaves afterwards (thesis §4.2.2, §4.2.3).
//!
//! A node considers itself removed only on evidence. Either the removal is committed in its own
//! log, for which the leader keeps replicating to it, or it receives `NotMember`. Members send that
//! in response to a vote request, and a leader also [unasked](super::notices). A removed node never
//! campaigns. It still responds to vote requests, because the candidate's configuration determines
//! whose votes count.

use crate::{
    error::Rejected,
    input::Changed,
    membership::configuration::Configuration,
    message::{AppendEntries, Message, NotMember},
    node::Node,
    peer::{Content, Departure, Peer, progress::Progress, silence::Silence},
    role::state::RoleState,
    types::{Incarnation, LogIndex, LogPosition, Membership, NodeId, Role, Term},
};

/// How long a leader keeps sending to an unresponsive removed peer, in maximum election timeouts.
/// After that, the peer learns of its removal from a notice, or when it requests votes.
pub(super) const DEPARTURE_TIMEOUTS: u64 = 10;

/// Returns the value that the hard state stores for a removal as of `index`. The initial configuration
/// has index 0, which there means "not removed".
fn removal_index(index: LogIndex) -> LogIndex {
    index.max(LogIndex(1))
}

impl Node {
    /// Creates the tracking state for a peer that the configuration at `index` removes.
    pub(crate) fn departure(&self, index: LogIndex) -> Departure {
        let timeout_ns = self.options.election_max_ns.saturating_mul(DEPARTURE_TIMEOUTS);
        Departure::new(index, self.now.plus(timeout_ns))
    }

    /// Returns whether only heartbeats would stop the campaigns of a voter that the newest configuration
    /// removes. That holds without Pre-Vote and check-quorum, because `NotMember` requires a commit.
    pub(crate) fn removed_voters_need_heartbeats(&self) -> bool {
        let is_uncommitted = self.markers.history.newest().index > self.commit;
        let is_protected = self.options.pre_vote || self.options.check_quorum;

        is_uncommitted && !is_protected
    }

    /// Ends the departures that have timed out, but renews those whose heartbeats are still needed.
    pub(crate) fn expire_departures(&mut self) {
        let index = self.markers.history.newest().index;
        let renewed = self.removed_voters_need_heartbeats().then(|| self.departure(index));

        for peer in &mut self.peers {
            let Some(departure) = peer.removal.departure else { continue };
            if self.now < departure.deadline() {
                continue;
            }

            match renewed {
                Some(renewed) if departure.index() == index => {
                    peer.removal.departure = Some(renewed)
                }
                _ => peer.end_departure(),
            }
        }
    }

    /// Makes a new leader replicate to the voters that its uncommitted configuration removes, if their
    /// campaigns could depose each leader before it has committed the removal.
    pub(crate) fn resume_departures(&mut self) {
        if !self.removed_voters_need_heartbeats() {
            return;
        }

        let index = self.markers.history.newest().index;
        let before = &self.markers.history.at(index.prev()).configuration;
        // The voters that a forced recovery drops stay in their epoch, and so cannot disrupt this one.
        if before.parts().recoveries != self.configuration.parts().recoveries {
            return;
        }

        let departure = self.departure(index);
        for peer in &mut self.peers {
            if !peer.seat.is_member() && before.seat(peer.id).may_lead() {
                peer.content = Content::Full;
                peer.removal.departure = Some(departure);
            }
        }
    }

    /// Returns this node's role in the group according to its active configuration. While a
    /// configuration that removes the node is uncommitted, this returns the node's previous role.
    #[must_use]
    pub fn membership(&self) -> Membership {
        let own_id = self.hard.node;
        let active = self.configuration.membership(own_id);
        if active == Membership::Blank {
            return active;
        }
        if self.own_membership.knows_removal() {
            return Membership::Removed;
        }
        if active != Membership::Removed {
            return active;
        }

        let index = self.markers.history.newest().index;
        match self.markers.history.at(self.commit).configuration.membership(own_id) {
            Membership::Removed
                if self.own_membership.was_member()
                    && index <= self.commit
                    && !self.hard.newcomer =>
            {
                active
            }
            // As far as this node knows, it has never been a member, so it is still joining.
            Membership::Removed | Membership::Blank => Membership::Learner,
            previous => previous,
        }
    }

    /// Returns whether this node is a member of the active or the committed configuration, and has
    /// not been told that it was removed.
    pub(crate) fn belongs_to_group(&self) -> bool {
        let committed = &self.markers.history.at(self.commit).configuration;
        !self.own_membership.knows_removal()
            && (self.own_seat.is_member() || committed.is_member(self.hard.node))
    }

    /// Returns whether this node's membership allows it to campaign.
    ///
    /// It must be a data voter in the active configuration or, while that is uncommitted, in the
    /// previous one (thesis §4.2.2). It must also have all its data, have caught up since joining,
    /// and not have been told that it was removed.
    pub(crate) fn is_electable(&self) -> bool {
        let may_lead_now = self.own_seat.may_lead();
        let is_data_voter = may_lead_now || {
            // Only the newest configuration in a log can be uncommitted, so the previous one is
            // committed even if this node's commit index does not show that.
            let index = self.markers.history.newest().index;
            let before = &self.markers.history.at(index.prev()).configuration;
            index > self.commit && before.seat(self.hard.node).may_lead()
        };

        is_data_voter
            && !self.own_membership.knows_removal()
            && !self.hard.newcomer
            && !self.lacks_data()
    }

    /// Returns whether this node is a leader that must step down, because it is not a data voter in
    /// the newest configuration and that configuration is committed.
    pub(crate) fn must_leave(&self) -> bool {
        self.role() == Role::Leader
            && !self.own_seat.may_lead()
            && self.markers.history.newest().index <= self.commit
    }

    /// Returns whether this leader is a witness in the active configuration. Such a leader accepts
    /// no proposals or changes. If it were partitioned with a longer log than every data voter, it
    /// would deny its vote to every node that can lead.
    pub(crate) fn leads_as_witness(&self) -> bool {
        self.own_seat.is_witness()
    }

    /// Steps down, within the same term, once the configuration that ends this node's leadership is
    /// committed and the commit index has been sent.
    ///
    /// A leader that remains as a witness first waits until a data voter has its whole log.
    /// Otherwise it would deny its vote to every node that can lead.
    pub(crate) fn settle_removal(&mut self) {
        if !self.must_leave() {
            return;
        }

        let last = self.log.last_index();
        let is_caught_up = |peer: &Peer| peer.seat.may_lead() && peer.progress.matched == last;
        if !self.own_seat.is_voter() || self.peers.iter().any(is_caught_up) {
            self.become_follower(self.hard.term, None);
        }
    }

    /// Recomputes this node's own membership flags after the configuration changed from `before`.
    pub(crate) fn update_own_membership(
        &mut self,
        before: &Configuration,
        appended: Option<LogIndex>,
    ) {
        let own_id = self.hard.node;
        if self.own_seat.is_member() && self.markers.history.newest().index > self.hard.removed {
            self.hard.change(&mut self.writes).removed = LogIndex::ZERO;
        }
        let is_included = before.is_member(own_id) || self.own_seat.is_member();
        self.own_membership.on_configuration(is_included, self.hard.removed);

        let holds_data = self.own_seat.holds_data();
        // Entries that this node stored without payloads, as a witness, must be replaced now that
        // it has to hold the data.
        let must_replace_stubs = holds_data
            && !before.seat(own_id).holds_data()
            && appended.is_some_and(|index| self.gaps.last_stub() < index)
            && self.lacks_data();

        let old_lifecycle = self.lifecycle();
        self.own_membership.check_exclusion(&self.hard, &self.configuration);
        if let Some(gaps) = self.gaps.allocated() {
            gaps.on_seat_changed(holds_data, must_replace_stubs);
        }
        if self.lifecycle() != old_lifecycle {
            self.changed(Changed::LIFECYCLE);
        }

        self.gaps.free_if_empty();
        self.changes.update_data_gate(&self.markers.history, self.commit);
        self.changes.free_if_empty();
    }

    /// Persists that this node is removed, if its own log shows that. After a restart, the log may
    /// no longer show that the node was ever a member.
    pub(crate) fn record_removal(&mut self) {
        let index = self.markers.history.newest().index;
        let is_removed = self.own_membership.was_member()
            && !self.own_seat.is_member()
            && !self.configuration.is_blank();
        let as_of = removal_index(index);
        if is_removed && !self.hard.newcomer && index <= self.commit && self.hard.removed < as_of {
            self.hard.change(&mut self.writes).removed = as_of;
        }
    }

    /// Returns whether the active configuration records an explicit incarnation for this node that
    /// differs from its disk's.
    pub(crate) fn config_names_other_incarnation(&self) -> bool {
        self.own_membership.is_excluded()
            && self.configuration.incarnation(self.hard.node) != Incarnation::NONE
    }

    /// Handles a `NotMember` message, which reports that this node was removed.
    pub(crate) fn on_not_member(
        &mut self,
        _from: NodeId,
        notice: NotMember,
    ) -> Result<(), Rejected> {
        let index = self.markers.history.newest().index;
        // Ignore a report that is older than this node's newest configuration or commit index.
        if self.configuration.is_blank()
            || self.role() == Role::Leader
            || notice.commit < index
            || notice.commit < self.commit
        {
            return Err(Rejected::Stale);
        }

        if self.own_membership.learn_removal() {
            // Persist the removal, so that the node does not act as a member after a restart.
            self.hard.change(&mut self.writes).removed = removal_index(notice.commit);
            self.changed(Changed::CONFIGURATION);
        }
        if matches!(self.role(), Role::Candidate | Role::PreCandidate) {
            self.become_follower(self.hard.term, None);
        }
        Ok(())
    }

    /// Returns whether this removed node keeps asking until a leader has confirmed or replaced its
    /// newest configuration. Without that, it cannot notify the nodes that were removed with it.
    /// The node gives up some time after its last campaign, because it may know no node that leads.
    pub(crate) fn awaits_commit_of_removal(&self) -> bool {
        let timeout_ns = self.options.election_max_ns.saturating_mul(DEPARTURE_TIMEOUTS);
        let is_recent = self.now.since(self.role_since) < timeout_ns;

        self.holds_unconfirmed_removal() && is_recent
    }

    /// Returns whether this node knows that it was removed, but not whether the configuration in its
    /// log that removes it is the committed one.
    fn holds_unconfirmed_removal(&self) -> bool {
        self.own_membership.knows_removal()
            && self.markers.history.newest().index > self.commit
            && !self.own_seat.is_member()
    }

    /// Asks for the commit of this node's removal again if the `candidate` was removed with it. That
    /// node may know no member, and can then learn of its removal only from this one.
    pub(crate) fn query_removal_of(&mut self, candidate: NodeId) {
        let is_unconfirmed =
            !self.configuration.is_member(candidate) && !self.is_non_member(candidate);

        if is_unconfirmed && self.holds_unconfirmed_removal() {
            // Asking non-members too would make two removed nodes query each other forever.
            self.query_peers(|seat| seat.is_voter());
        }
    }

    /// Commits this node's removal if an `append` of an older term confirms it. Other removed nodes may
    /// have raised this node's term beyond the leader's, but a commit stays true in every term.
    pub(crate) fn confirm_removal_by(&mut self, append: &AppendEntries) {
        let commit = append.commit.min(append.previous.index);
        let is_confirmed =
            self.log.matches(append.previous) && commit >= self.markers.history.newest().index;

        if is_confirmed && self.holds_unconfirmed_removal() && self.is_in_service() {
            self.set_commit(commit);
        }
    }

    /// Returns whether `node` is absent from this node's committed configuration. Committed state
    /// is the same everywhere, so even a removed node may report this, which matters because it may
    /// be the only node asked.
    pub(crate) fn is_non_member(&self, node: NodeId) -> bool {
        let committed = &self.markers.history.at(self.commit).configuration;
        !committed.is_blank() && !committed.is_member(node)
    }

    /// Schedules a `NotMember` reply, in addition to any other, if the vote requester `from` is not
    /// a member. `term` is the requester's current term, and `last` the position of its last entry.
    pub(crate) fn queue_not_member(&mut self, from: NodeId, term: Term, last: LogPosition) {
        if !self.is_non_member(from) {
            return;
        }

        if let Some(peer) = self.peer_mut(from) {
            peer.replies.queue_not_member();
        }

        // This comes first, because another attempt to replicate forgets the need for a snapshot.
        if last.index > self.commit {
            self.outgrow_log_of_non_member(from);
        }
        if last.index > self.commit || self.can_confirm_removal(last.index) {
            self.replicate_to_non_member(from);
            if term > self.hard.term {
                self.probe_at_log_end(from, last);
            }
        }
    }

    /// Moves the probe of the non-member `from` to `last`, where its log ends. That node is in a higher
    /// term and so sends no conflict hints, but it accepts the commit index from a probe that matches.
    fn probe_at_log_end(&mut self, from: NodeId, last: LogPosition) {
        if !self.log.matches(last) {
            return;
        }

        let Some(peer) = self.peer_mut(from) else { return };
        if let Some(departure) = peer.departure_mut() {
            departure.on_higher_term();
            peer.progress.become_probe(last.index.next());
        }
    }

    /// Appends a no-op to an idle log that is too compacted for the non-member `from`. That node gets
    /// no snapshot, so it believes `NotMember` only once the commit index has reached its configuration.
    fn outgrow_log_of_non_member(&mut self, from: NodeId) {
        let needs_snapshot = self.peer(from).is_some_and(Peer::needs_snapshot);
        let is_stuck = self.role() == Role::Leader && needs_snapshot;
        if !is_stuck {
            return;
        }

        if self.is_log_idle() && !self.is_handing_over() && self.can_serve() {
            self.leave_fast_path();
            self.append_noop();
        }
    }

    /// Returns whether a non-member whose log ends at `last` may hold the committed configuration, and
    /// can learn of the commit by replication. It would get no snapshot.
    fn can_confirm_removal(&self, last: LogIndex) -> bool {
        let changed_at = self.markers.history.at(self.commit).index;
        let may_hold_change = changed_at > LogIndex::ZERO && last >= changed_at;

        may_hold_change && last >= self.log.base().index
    }

    /// Makes the leader replicate temporarily to the non-member `from`, as it does to a peer that
    /// is being removed.
    ///
    /// The requester's log may contain an uncommitted configuration that added it, at an index
    /// above the group's commit index. It would then ignore `NotMember` as stale. Replication
    /// replaces that entry with what was really committed.
    ///
    /// Or the requester may hold the configuration that removes it, without knowing of the commit.
    /// Once it knows, it can notify the other removed nodes, which may know no current member.
    fn replicate_to_non_member(&mut self, from: NodeId) {
        let RoleState::Leader(leader) = &self.role else { return };
        // Serve one non-member at a time, because any node can send a vote request.
        let is_other_non_member =
            |peer: &Peer| peer.id != from && peer.is_replicated_to() && !peer.seat.is_member();
        if self.commit < leader.opening || self.peers.iter().any(is_other_non_member) {
            return;
        }

        // Once the peer has the log up to the commit index, it has truncated all uncommitted
        // entries of earlier leaders.
        let mut departing = self.departure(self.commit);
        departing.on_commit(self.commit, leader.rounds.latest());
        let now = self.now;
        let last = self.log.last_index();
        if let Some(peer) = self.peer_mut(from).filter(|peer| !peer.is_replicated_to()) {
            // Replication to this peer may have been paused for a configuration that never
            // committed. A removed witness stays known as one, so that it is not taken for wiped.
            if peer.content != Content::Stubs {
                peer.content = Content::Full;
            }

            let matched = peer.progress.matched;
            peer.progress = Progress::start(last);
            // The peer still has the entries that it acknowledged to this leader before its
            // removal.
            peer.progress.on_matched(matched);
            peer.silence = Silence::start(now);
            peer.removal.departure = Some(departing);
        }
    }

    /// Returns the message for a node that the committed configuration omits.
    pub(super) fn removal_notice(&self) -> NotMember {
        let configuration_index = self.markers.history.at(self.commit).index;
        NotMember { commit: self.commit, configuration_index }
    }

    pub(crate) fn send_not_member(&mut self) {
        let notice = self.removal_notice();
        self.with_peers(|node, peer| {
            let Some(pending) = peer.replies.allocated() else { return };
            let is_due = pending.take_not_member();

            // Check again, because a configuration committed since the request may have added the
            // peer back.
            if is_due && node.is_non_member(peer.id) {
                node.send(peer, Message::NotMember(notice));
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

    /// Returns a node with incarnation 2 whose configuration records the incarnation `listed` for
    /// it.
    fn node_listed_as(listed: u64) -> Node {
        let configuration = Configuration::from_parts(ConfigurationParts {
            voters: [1, 2, 3].map(NodeId).to_vec(),
            incarnations: alloc::vec![(NodeId(1), Incarnation(listed))],
            ..ConfigurationParts::default()
        });
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(2));
        let boot = Boot::new(BootId(1), 1, hard, configuration.unwrap());
        Node::boot(Options::default(), boot, Instant(0)).unwrap()
    }

    #[test]
    fn a_disk_with_another_incarnation_than_the_listed_one_is_quarantined() {
        assert_eq!(node_listed_as(1).lifecycle(), Lifecycle::Quarantined);
        assert_eq!(node_listed_as(2).lifecycle(), Lifecycle::Running);
        assert_eq!(node_listed_as(3).lifecycle(), Lifecycle::Quarantined);
    }
}
