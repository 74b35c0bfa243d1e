//! The leader's side of log replication (thesis §3.5, §10.2.2).
//!
//! While a peer's match index is unknown, the leader keeps one small probe in flight. Once it is
//! known, the leader pipelines appends up to the in-flight limits. A new heartbeat round or commit
//! index travels with entries if there are any, and otherwise in an empty append. The leader may
//! send entries before they are durable on its own disk (§10.2.1).

use crate::{
    log::{Entries, stub::stubs},
    message::{AppendEntries, Message},
    node::Node,
    peer::{
        Content, Peer,
        progress::{Progress, ProgressState},
    },
    role::state::RoleState,
    storage::fetch::FetchPurpose,
    types::{LogIndex, LogPosition},
};

/// The largest entry that travels with a probe. Probes repeat with every heartbeat, so a larger
/// entry would fill a slow link with copies. It is sent after an empty probe has found the match.
const PROBE_BYTES_MAX: u64 = 16 << 10;

impl Node {
    /// Sends each peer the entries, heartbeat or commit index that it needs, within its in-flight
    /// limits.
    pub(crate) fn send_appends(&mut self) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let round = leader.rounds.latest();
        let notice = leader.notice.take_due();
        let notify_commit = notice || self.options.commit_notice_ns == 0;

        // Include witnesses that are being removed, because the removal may still be reverted.
        let is_for_witness =
            |content: Content| matches!(content, Content::Stubs | Content::FullUptoStubs);
        let last = self.log.last_index();
        let has_witness = self.peers.iter().any(|peer| is_for_witness(peer.content));
        let witness_limit = if has_witness { self.witness_limit() } else { last };
        let learner_limit = self.learner_limit();
        let upto = |peer: &Peer| match peer.content {
            Content::Full if peer.seat.is_learner() => learner_limit.unwrap_or(last),
            Content::Stubs | Content::FullUptoStubs if peer.seat.is_learner() => {
                learner_limit.unwrap_or(last).min(witness_limit)
            }
            Content::Full => last,
            Content::Stubs | Content::FullUptoStubs => witness_limit,
            Content::Nothing => LogIndex::ZERO,
        };

        let mut commit_unsent = false;
        self.with_peers(|node, peer| {
            if node.append_due(peer, upto(peer), round, notify_commit) {
                node.send_append_to(peer, upto(peer), round, notify_commit);
            }
            // An unresponsive peer learns the commit index from its next probe.
            commit_unsent |= peer.progress.sent_commit < node.commit
                && peer.receives_entries()
                && !peer.silence.is_silent();
        });

        let RoleState::Leader(leader) = &mut self.role else { return };
        if commit_unsent {
            leader.notice.schedule(self.now, self.options.commit_notice_ns);
        } else {
            leader.notice.cancel();
        }
    }

    /// Returns the highest index that learners may receive, until this leader's first entry commits.
    ///
    /// A voter may hold an uncommitted promotion that this leader lacks, and then needs the learner's vote.
    /// If this leader reached only the learner and failed, the learner would have the newest log. It would
    /// deny that vote, but could not campaign itself.
    pub(crate) fn learner_limit(&self) -> Option<LogIndex> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let is_limited =
            self.commit < leader.opening && self.peers.iter().any(|peer| peer.seat.is_learner());
        is_limited.then_some(self.commit)
    }

    /// Returns whether `peer` needs a message or a state change. `last` is the highest index that
    /// may be sent to it.
    fn append_due(&self, peer: &Peer, last: LogIndex, round: u64, notify_commit: bool) -> bool {
        let progress = &peer.progress;
        peer.receives_entries()
            && ((progress.next <= last && progress.allowance(&self.options).is_some())
                || self.empty_append_due(progress, round, notify_commit)
                || progress.next <= self.log_floor()
                || peer.silence.is_silent())
    }

    /// Returns whether the peer is due a probe, a heartbeat or a commit notification, even without
    /// entries.
    fn empty_append_due(&self, progress: &Progress, round: u64, notify_commit: bool) -> bool {
        let probe_due = progress.state == ProgressState::Probe && !progress.probing;
        let round_due = progress.sent_round < round;
        let notice_due = notify_commit && progress.sent_commit < self.commit;
        probe_due || round_due || notice_due
    }

    /// Sends `peer` the entries that it needs up to index `last`, or an empty append, or switches
    /// it to receiving a snapshot.
    pub(crate) fn send_append_to(
        &mut self,
        peer: &mut Peer,
        last: LogIndex,
        round: u64,
        notify_commit: bool,
    ) {
        if peer.progress.next <= self.log_floor() {
            // The entries that the peer needs are no longer available.
            peer.progress.become_snapshot();
            self.snapshots.recheck_peers();
            self.leave_fast_path();
            return;
        }
        if peer.silence.is_silent() {
            // Send an unresponsive peer only occasional empty appends until it replies.
            if peer.silence.take_due() {
                self.send_entries(peer, Entries::EMPTY, round);
            }
            return;
        }

        let mut sent = false;
        while peer.progress.next <= last
            && let Some((count, bytes)) = peer.progress.allowance(&self.options)
        {
            let next = peer.progress.next;
            let probing = peer.progress.state == ProgressState::Probe;
            if next < self.log.tail().first() {
                // An acknowledgement may have advanced the next index since the read was requested.
                let fetched = peer.progress.fetched.take();
                let usable = fetched.filter(|entries| entries.first() == Some(next));
                if let Some(entries) = usable.and_then(|entries| entries.upto(last)) {
                    self.send_entries(peer, entries, round);
                    sent = true;
                    continue;
                }

                // While probing, an empty append is enough to find the match index, so do not read
                // entries yet.
                if !probing {
                    self.fetch_for(peer, next, count, bytes);
                }
                break;
            }

            let Some(entries) = self.log.tail().slice(next, last, count, bytes) else { break };
            if probing && entries.len_bytes() > PROBE_BYTES_MAX {
                break;
            }
            self.send_entries(peer, entries, round);
            sent = true;
        }

        if !sent && self.empty_append_due(&peer.progress, round, notify_commit) {
            self.send_entries(peer, Entries::EMPTY, round);
        }
    }

    /// Sends `peer` an append with `entries`, which must be empty or start at its next index.
    pub(crate) fn send_entries(&mut self, peer: &mut Peer, entries: Entries, round: u64) {
        let before = peer.progress.next.prev();
        let Some(term) = self.log.term_at(before) else { return };
        let entries = if peer.content == Content::Stubs { stubs(&entries) } else { entries };

        match entries.last() {
            Some(last) => peer.progress.on_sent(last.index, entries.len_bytes()),
            None => peer.progress.probing = peer.progress.state == ProgressState::Probe,
        }
        peer.progress.sent_round = round;
        peer.progress.sent_commit = peer.progress.sent_commit.max(self.commit);

        let end = entries.last().map_or(before, |last| last.index);
        let commit = self.commit_to_report(peer, end);

        let previous = LogPosition::new(term, before);
        let void_transfer = self.void_transfers();
        let append = AppendEntries { previous, entries, commit, round, void_transfer };
        self.send(peer, Message::AppendEntries(append));
    }

    /// Asks the driver to read entries that `peer` needs and that are no longer cached.
    fn fetch_for(&mut self, peer: &mut Peer, first: LogIndex, count: u64, bytes_max: u64) {
        let limit = first.plus(count.saturating_sub(1));
        let last = self.log.tail().first().prev().min(limit);
        let purpose = FetchPurpose::Replicate(peer.id);
        self.request_entries(&mut peer.progress.fetch, first, last, bytes_max, purpose);
    }
}
