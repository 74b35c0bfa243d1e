//! Log replication and commitment in the naive Raft (thesis §3.5 and §3.6.2).
//!
//! An append names the entry that precedes its first one. A follower that has that entry also has
//! all earlier ones. The leader probes with one append at a time until it finds the match point,
//! and then keeps a window of appends in flight. It commits by counting replicas only for entries
//! of its own term.

use bytes::Bytes;
use raft_core::{LogIndex, LogPosition, NodeId, Role};

use super::{Body, Bug, Message, Naive, PendingProposal};
use crate::{
    process::{Answer, Effect, Ending, Entry, view::Changed},
    units::Ns,
};

/// The number of uncommitted entries at which a leader rejects proposals.
pub(super) const UNCOMMITTED_MAX: u64 = 1024;
/// The most voters whose match indexes count towards a commit.
const VOTERS_MAX: usize = 16;

impl Naive {
    pub(super) fn append_own(&mut self, kind: u8, payload: Bytes) -> LogIndex {
        let index = self.last().index.next();
        assert!(!self.has(Bug::Panics) || index.0 < 20, "planted panic");
        self.mark_log_changed(index);
        let position = LogPosition::new(self.term, index);
        self.log.push(Entry { position, kind, stamp: 0, label: 0, payload });
        index
    }

    pub(super) fn on_propose(&mut self, mut payload: Bytes) -> Answer {
        if self.role != Role::Leader {
            let refused = Answer::Refused { why: "not-leader", hint: self.leader };
            return self.buffer_proposal(payload.len() as u64).unwrap_or(refused);
        }
        if self.last().index.since(self.commit) >= UNCOMMITTED_MAX {
            return Answer::Refused { why: "queue-full", hint: Some(self.id) };
        }

        if self.has(Bug::CommandGarbled) && self.next_ticket % 16 == 15 {
            let mut bytes = payload.to_vec();
            if let Some(byte) = bytes.last_mut() {
                *byte ^= 1;
            }
            payload = Bytes::from(bytes);
        }

        let index = self.append_own(Entry::COMMAND, payload);
        self.count_proposal();
        self.next_ticket += 1;
        self.tickets.push(PendingProposal { ticket: self.next_ticket, index, term: self.term });
        Answer::Accepted(self.next_ticket)
    }

    /// Returns the last index that the leader may send. With [`Bug::OldTermCommit`], this initially
    /// excludes the leader's own entries.
    fn last_sendable(&self) -> LogIndex {
        let is_new_leader = self.now < self.leader_since.saturating_add(4 * self.knobs.election_ns);
        if self.has(Bug::OldTermCommit) && is_new_leader {
            return self.term_start.prev();
        }
        self.last().index
    }

    pub(super) fn on_heartbeat_timeout(&mut self) {
        self.check_quorum();
        if self.role != Role::Leader {
            return;
        }

        for at in 0..self.peers.len() {
            self.peers[at].probe_sent = false;
            self.send_append(at, 0);
        }
        self.round_due = false;
        self.heartbeat_at = self.now.saturating_add(self.knobs.heartbeat_ns.max(1));
    }

    /// Sends each follower the entries that it lacks, within its in-flight window.
    pub(super) fn replicate(&mut self) {
        let last = self.last_sendable();
        for at in 0..self.peers.len() {
            if self.round_due {
                self.send_append(at, 0);
            }
            let stuck = self.peers[at].refused && at + 1 == self.peers.len();
            if self.has(Bug::ProbeStuck) && stuck {
                continue;
            }

            while self.peers[at].next <= last {
                let peer = &self.peers[at];
                if peer.probing && peer.probe_sent {
                    break;
                }
                let window = self.knobs.inflight_messages.max(1) as usize;
                if !peer.probing && peer.inflight.len() >= window && !self.has(Bug::WindowIgnored) {
                    break;
                }
                self.send_append(at, self.knobs.append_entries.max(1) as usize);
            }
        }
        self.round_due = false;
    }

    pub(super) fn send_append(&mut self, at: usize, entries_max: usize) {
        let peer = &self.peers[at];
        let to = peer.peer;
        let skips_disk = entries_max == 0 && self.has(Bug::HeartbeatDespiteDisk);
        let newest = if skips_disk { self.store.durable } else { peer.next };
        let prev = self.position(peer.next.prev().min(newest));

        let start = peer.next.0.saturating_sub(1) as usize;
        let mut entries = Vec::new();
        let mut bytes = 0u64;
        let upto = self.last_sendable();
        for entry in self.log[start..].iter().take(entries_max) {
            if entry.position.index > upto {
                break;
            }
            bytes = bytes.saturating_add(entry.payload.len() as u64);
            if !entries.is_empty() && bytes > self.knobs.append_bytes {
                break;
            }
            entries.push(entry.clone());
        }

        if let Some(end) = entries.last().map(|entry| entry.position.index) {
            let peer = &mut self.peers[at];
            if peer.probing {
                peer.probe_sent = true;
            } else {
                peer.inflight.push_back(end);
                peer.next = end.next();
            }
            self.mark(Changed::PEERS);
        }

        let body = Body::Append {
            prev,
            entries,
            commit: self.commit,
            round: self.read_round,
            sent_at: self.now,
        };
        let message = Message { term: self.term, body };
        if self.has(Bug::OwnMatchEarly) || skips_disk {
            self.send_immediately(to, message);
        } else {
            self.send_when_durable(to, message);
        }
    }

    pub(super) fn on_append(
        &mut self,
        from: NodeId,
        prev: LogPosition,
        entries: Vec<Entry>,
        commit: LogIndex,
        round: u64,
        sent_at: Ns,
    ) {
        if self.role == Role::Leader {
            return;
        }

        if self.role != Role::Follower && !self.has(Bug::CandidateStays) {
            self.become_follower(self.term, Some(from));
        }
        self.set_leader(Some(from));
        self.leader_contact_at = Some(self.now);
        self.arm_election();

        if let Some(hint) = self.rejection_hint(prev) {
            let promise = self.promise();
            let body =
                Body::AppendReply { accepted: false, upto: hint, round, heard: sent_at, promise };
            self.send_when_durable(from, self.message(body));
            return;
        }

        let verified = prev.index.plus(entries.len() as u64);
        if !self.store_entries(prev, entries) {
            return;
        }
        self.follow_commit(commit, verified);

        let promise = self.promise();
        let body =
            Body::AppendReply { accepted: true, upto: verified, round, heard: sent_at, promise };
        let message = self.message(body);
        if self.has(Bug::AckBeforeFsync) {
            self.send_immediately(from, message);
        } else {
            self.send_when_durable(from, message);
        }
    }

    /// Returns `None` if the log contains `prev`, and otherwise the index from which the leader
    /// should retry.
    fn rejection_hint(&self, prev: LogPosition) -> Option<LogIndex> {
        let last = self.last().index;
        if prev.index > last {
            return Some(last);
        }

        let ours = self.position(prev.index);
        if ours.term == prev.term || self.has(Bug::PrevCheckSkipped) {
            return None;
        }

        // Skip the whole conflicting term, but never go below the commit index.
        let mut hint = prev.index.prev();
        while hint > self.commit && self.position(hint).term == ours.term {
            hint = hint.prev();
        }
        Some(hint)
    }

    /// Appends `entries`, and truncates those that conflict. Returns `false` if the node has halted.
    fn store_entries(&mut self, prev: LogPosition, entries: Vec<Entry>) -> bool {
        if self.has(Bug::TruncateOnStale)
            && !entries.is_empty()
            && prev.index.plus(entries.len() as u64) < self.last().index
        {
            self.truncate_log(prev.index.plus(entries.len() as u64).next());
        }

        for entry in entries {
            let index = entry.position.index;
            if index <= self.last().index {
                if self.position(index).term == entry.position.term {
                    continue;
                }
                if index <= self.commit {
                    self.halt(format!("the leader contradicts committed index {index}"));
                    return false;
                }
                self.truncate_log(index);
            }
            self.mark_log_changed(index);
            self.log.push(entry);
        }
        true
    }

    fn truncate_log(&mut self, from: LogIndex) {
        self.log.truncate(from.prev().0 as usize);
        self.store.log_truncated(from);
        self.mark_log_changed(from);
        self.mark(Changed::DURABLE);
    }

    fn follow_commit(&mut self, leader_commit: LogIndex, verified: LogIndex) {
        let bound = if self.has(Bug::CommitByLast) { self.last().index } else { verified };
        let commit = leader_commit.min(bound);
        if commit > self.commit || (self.has(Bug::CommitRegress) && commit < self.commit) {
            self.commit = commit;
            self.mark(Changed::COMMIT);
        }
    }

    pub(super) fn on_append_reply(
        &mut self,
        from: NodeId,
        accepted: bool,
        upto: LogIndex,
        round: u64,
    ) {
        if self.role != Role::Leader {
            return;
        }

        let last = self.last().index;
        let Some(at) = self.peers.iter().position(|peer| peer.peer == from) else { return };
        let has_lost_log = !accepted && upto < self.peers[at].matched;
        assert!(!has_lost_log || !self.has(Bug::LostLogPanics), "{from} has lost entries");

        let overwrites_match = self.has(Bug::MatchAssigned);
        let peer = &mut self.peers[at];
        peer.last_reply_at = self.now;
        peer.round = peer.round.max(round);

        if accepted {
            let upto = upto.min(last);
            peer.matched = if overwrites_match { upto } else { peer.matched.max(upto) };
            peer.next = peer.next.max(peer.matched.next());
            while peer.inflight.front().is_some_and(|end| *end <= peer.matched) {
                peer.inflight.pop_front();
            }
            peer.probing = false;
            peer.probe_sent = false;
        } else {
            let hint = upto.min(peer.next.prev().prev());
            peer.next = hint.max(peer.matched).next();
            peer.inflight.clear();
            peer.probing = true;
            peer.probe_sent = false;
            peer.refused = true;
            if self.has(Bug::LeaderTruncates) && upto >= self.commit && upto < last {
                self.truncate_leader_log_after(upto);
            }
        }
        self.mark(Changed::PEERS);
    }

    /// Implements [`Bug::LeaderTruncates`].
    fn truncate_leader_log_after(&mut self, last_kept: LogIndex) {
        self.truncate_log(last_kept.next());
        for peer in &mut self.peers {
            peer.next = peer.next.min(last_kept.next());
            peer.matched = peer.matched.min(last_kept);
            peer.inflight.clear();
        }
    }

    /// Raises the commit index to the highest entry of the current term that is durable on a
    /// majority.
    pub(super) fn advance_commit(&mut self) {
        if self.role != Role::Leader {
            return;
        }

        let own = if self.has(Bug::OwnMatchEarly) { self.last().index } else { self.store.durable };
        let mut matched = [LogIndex::ZERO; VOTERS_MAX];
        let mut count = 1;
        matched[0] = own;
        for peer in self.peers.iter().take(VOTERS_MAX - 1) {
            matched[count] = peer.matched;
            count += 1;
        }
        let matched = &mut matched[..count];
        matched.sort_by(|a, b| b.cmp(a));

        let Some(&quorum_index) = matched.get(self.quorum() - 1) else { return };
        let own_term =
            self.position(quorum_index).term == self.term || self.has(Bug::OldTermCommit);
        if quorum_index > self.commit && own_term {
            self.commit = quorum_index;
            self.mark(Changed::COMMIT);
        }
    }

    /// Passes committed, locally durable entries to the state machine, within the apply window.
    pub(super) fn apply(&mut self) {
        let mut ready = self.commit.min(self.store.durable);
        if self.has(Bug::ApplyEarly) && self.role == Role::Leader {
            ready = self.store.durable;
        }

        while self.emitted < ready {
            let mut room = u64::from(self.knobs.apply_inflight.max(1))
                .saturating_sub(self.emitted.since(self.applied));
            if room == 0 {
                return;
            }

            let mut first = self.emitted.next();
            if self.has(Bug::ApplySkips) && ready.since(self.emitted) >= 3 && room > 1 {
                first = first.next();
                room -= 1;
            }
            let first_ticket = self.resolve_proposals_at(first);
            let mut last = first;
            while last < ready && last.since(first) + 1 < room {
                let next = last.next();
                let expected = first_ticket.map(|ticket| ticket + next.since(first));
                if self.resolve_proposals_at(next) != expected {
                    break;
                }
                last = next;
            }

            if let Some(ticket) = first_ticket {
                self.close_tickets(ticket, last.since(first) + 1);
            }
            let entries = self.log[first.0 as usize - 1..last.0 as usize].to_vec();
            self.emitted = last;
            self.outbox.push_back(Effect::Apply { entries, first_ticket, skipped: false });
        }
    }

    /// Returns the request id of the pending proposal at `index`, if any. Proposals at that index
    /// from another term are ended as superseded.
    fn resolve_proposals_at(&mut self, index: LogIndex) -> Option<u64> {
        if self.tickets.is_empty() {
            return None;
        }

        let term = self.position(index).term;
        let mut found = None;
        let outbox = &mut self.outbox;
        self.tickets.retain(|proposal| {
            if proposal.index != index {
                return true;
            }
            if proposal.term == term {
                found = Some(proposal.ticket);
                return true;
            }
            let how = Ending::Superseded;
            outbox.push_back(Effect::Ended { first_ticket: proposal.ticket, count: 1, how });
            false
        });
        found
    }

    /// Removes the pending proposals whose entries were just passed to the state machine: `count`
    /// consecutive request ids from `first_ticket`.
    fn close_tickets(&mut self, first_ticket: u64, count: u64) {
        self.tickets.retain(|proposal| proposal.ticket.wrapping_sub(first_ticket) >= count);
        if self.has(Bug::TicketTwice) && self.role != Role::Leader {
            let how = Ending::Unknown("not-leading");
            self.outbox.push_back(Effect::Ended { first_ticket, count, how });
        }
    }
}
