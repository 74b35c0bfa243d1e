//! Following: accepting or refusing what the leader sends.
//!
//! If we hold the position before the entries, our logs are equal up to there. Entries we have are
//! skipped, the first that differs removes itself and all after it, and what remains is appended.
//! What we verified against *this* leader is one number. It bounds what we acknowledge and what we
//! believe committed, however long our own tail is. Thesis §3.5.

use alloc::boxed::Box;
use core::mem::take;

use crate::{
    base::lazy::Lazy,
    error::{HaltReason, Rejected},
    input::Changed,
    log::{Entries, Extent, Run},
    message::{AppendEntries, AppendReply, AppendResult, Message},
    node::{Node, judge::is_supported},
    note::Note,
    storage::DisableReason,
    types::{LogIndex, LogPosition, NodeId, Role},
};

impl Node {
    /// Takes an append of our own term.
    pub(crate) fn on_append_entries(
        &mut self,
        from: NodeId,
        append: AppendEntries,
    ) -> Result<(), Rejected> {
        if self.role() == Role::Leader || self.leader.is_some_and(|leader| leader != from) {
            // Two leaders in one term cannot be; the sender is mistaken.
            return Err(Rejected::Malformed);
        }
        if self.configuration.is_blank() {
            // Entries mean nothing without the configuration they are agreed on in.
            self.become_follower(self.hard.term, Some(from));
            self.heard.commit = self.heard.commit.max(append.commit);
            if let Some(peer) = self.peer_mut(from) {
                peer.replies.need_snapshot = Some(append.round);
            }
            return Ok(());
        }
        let append = match self.above_base(append) {
            Ok(append) => append,
            Err(index) => {
                self.halt(HaltReason::CommittedConflict { index });
                return Ok(());
            }
        };
        if self.takes_back(&append) {
            return Err(Rejected::Malformed);
        }
        self.on_leader_contact(from, append.round, append.commit);
        self.on_void_transfer(append.void_transfer);

        if !self.log.matches(append.previous) {
            self.refuse(append.previous);
            return Ok(());
        }
        self.take_matching(append);
        self.on_new_leader_seen(from);
        Ok(())
    }

    /// The log holds the position before the entries: takes them, and the commit index.
    fn take_matching(&mut self, append: AppendEntries) {
        self.answer.found |= take(&mut self.answer.told_refusal);
        let verified = self.take_entries(append.previous.index, append.entries);
        self.verified = self.verified.max(verified);
        if self.hard.newcomer || self.changes.other_incarnation {
            // Not the commit index of this message, which may have been delayed.
            self.update_newcomer(self.heard.commit);
        }
        if let Some(commit) = self.learnt_commit(self.commit_before_data_gate(append.commit))
            && self.halted.is_none()
            && self.speaks()
        {
            self.set_commit(commit);
        }
    }

    /// A disk that a leader brought up is level once it holds what was committed when the leader
    /// wrote, and an entry of the leader's own term. The configuration it joined in is the newest
    /// of all before that: whatever it was in the past, from now on it knows its place. That is on
    /// disk before the leader hears that the entries are. A log that names another disk in its place
    /// is of the past all the same: it came by messages that were meant for that one.
    fn update_newcomer(&mut self, committed: LogIndex) {
        let own_term = self.log.term_at(self.verified) == Some(self.hard.term);
        let level = own_term && self.verified >= committed;
        let newcomer = if self.config_names_other_incarnation() {
            self.hard.joined
        } else {
            self.hard.newcomer && !level
        };
        if newcomer != self.hard.newcomer {
            self.hard.change(&mut self.writes).newcomer = newcomer;
            self.changed(Changed::LIFECYCLE);
        }
    }

    /// What the leader's commit index commits here that was not: never more than is known to equal
    /// its log.
    #[inline(always)]
    pub(crate) fn learnt_commit(&self, commit: LogIndex) -> Option<LogIndex> {
        let commit = commit.min(self.verified);
        (commit > self.commit).then_some(commit)
    }

    /// What may be acknowledged: equal to the leader's log, and durable here.
    #[inline(always)]
    pub(crate) fn acknowledged(&self) -> LogIndex {
        self.verified.min(self.writes.durable())
    }

    /// A message of our own term's leader came: it is followed, and the timer starts anew.
    #[inline(always)]
    pub(crate) fn on_leader_contact(&mut self, from: NodeId, round: u64, commit: LogIndex) {
        if self.role() != Role::Follower || self.leader != Some(from) {
            self.become_follower(self.hard.term, Some(from));
        }
        self.contact = Some((from, self.now));
        self.restart_election_timer();
        self.heard.commit = self.heard.commit.max(commit);
        // Before it has committed an entry of its own term a leader may not know of all that is, and
        // what comes late tells what was.
        if round >= self.answer.round && self.log.is_of_last_term(self.hard.term, commit) {
            // Messages overtake each other: what a newer one said holds.
            self.heard.knows(self.now, self.heard.commit, self.machine.applied);
        }
        self.give_promise();
        if round > self.answer.round {
            self.watch_for_stalls();
            self.answer.round = round;
        }
        self.answer.refused = None;
    }

    /// What the leader is to hear next is the match, even if it is no higher than before.
    pub(crate) fn report_match(&mut self) {
        self.answer.found = true;
        self.answer.told_refusal = false;
        self.answer.refused = None;
    }

    /// What is compacted here is committed, and every leader holds it: of an append that begins
    /// below the base only what is above counts, as if it began there (WRaft #118, RedisLabs/raft
    /// #49, openraft 71a290cd, 44381b0c). The error is where the leader's log contradicts that.
    fn above_base(&self, append: AppendEntries) -> Result<AppendEntries, LogIndex> {
        let base = self.log.base();
        if append.previous.index >= base.index {
            return Ok(append);
        }
        let covers = |run: &&Run| run.first() <= base.index && run.last() >= base.index;
        let there = append.entries.runs().iter().find(covers).map(Run::term);
        if append.previous.term > base.term || there.is_some_and(|term| term != base.term) {
            return Err(base.index);
        }
        let mut entries = Entries::EMPTY;
        for run in append.entries.runs() {
            let fits = run.suffix(base.index.next()).is_none_or(|run| entries.push(run).is_ok());
            assert!(fits, "runs of one append follow each other");
        }
        Ok(AppendEntries { previous: base, entries, ..append })
    }

    /// Whether the append contradicts what this term's leader said before: a leader never changes
    /// its log, so the sender is mistaken. A conflict with what is committed is graver and judged
    /// later.
    fn takes_back(&self, append: &AppendEntries) -> bool {
        if append.previous.index >= self.verified {
            return append.previous.index == self.verified
                && append.previous.index > self.commit
                && !self.log.matches(append.previous);
        }
        let conflict = if self.log.matches(append.previous) {
            let known = append.entries.runs().iter().take_while(|run| run.first() <= self.verified);
            let unknown = |run: &Run| (self.first_unknown(run), run.last());
            known.map(unknown).find(|(fresh, last)| fresh <= last).map(|(fresh, _)| fresh)
        } else {
            Some(append.previous.index)
        };
        conflict.is_some_and(|at| at > self.commit && at <= self.verified)
    }

    fn refuse(&mut self, previous: LogPosition) {
        if previous.index <= self.commit {
            // What is committed is in the log of every leader; this one's differs.
            self.halt(HaltReason::CommittedConflict { index: previous.index });
            return;
        }
        let hint = self.log.last_at_or_below(previous.index, previous.term);
        let committed = self.committed_position();
        // The leader holds everything committed, so the search need never go below it.
        let hint = if hint.index < committed.index { committed } else { hint };
        self.note(Note::AppendRefused { previous, hint });
        self.answer.refused = Some(Box::new((previous.index, hint)));
    }

    /// Brings the log in line with `entries`, which follow `before`. Returns the last index that
    /// now equals the leader's.
    fn take_entries(&mut self, before: LogIndex, entries: Entries) -> LogIndex {
        match entries.into_only() {
            Ok(run) => self.take_run(run).0,
            Err(runs) => {
                let mut verified = before;
                for run in runs {
                    let (upto, whole) = self.take_run(run);
                    verified = upto;
                    if !whole {
                        break;
                    }
                }
                verified
            }
        }
    }

    /// Takes one run. Returns the last index that now equals the leader's, and whether that is
    /// the run's last.
    fn take_run(&mut self, run: Run) -> (LogIndex, bool) {
        let (unknown, whole) = (self.first_unknown(&run), run.last());
        // Usually all of it is fresh, and then it is moved.
        let fresh = if unknown == run.first() { Some(run) } else { run.suffix(unknown) };
        let Some(fresh) = fresh else { return (whole, true) };
        let first = fresh.first();
        // Of plain entries nothing needs a look: every version knows them, none is a marker.
        let plain = fresh.is_plain();
        let level = self.options.level;
        let strange = || fresh.iter().find(|entry| !is_supported(entry, level));
        if let Some(strange) = if plain { None } else { strange() } {
            // Nothing of it is believed, not even where it would cut.
            let (index, kind) = (strange.position.index, strange.entry.kind.0);
            self.disable_for(DisableReason::UnsupportedEntry { index, kind });
            return (first.prev(), false);
        }
        if first <= self.log.last_index() && !self.truncate_conflict(first) {
            return (first.prev(), false);
        }
        if self.log.last().term != fresh.term() {
            // The index of terms grows.
            self.leave_fast_path();
            if !self.has_room_for_a_term() {
                // A snapshot is being asked for; until it makes room the leader has to wait.
                self.note(Note::TermsFull { runs: self.log.term_runs() as u64 });
                return (first.prev(), false);
            }
        }
        let fits = if plain { fresh.len() } else { self.markers_fit(&fresh) };
        let fresh =
            if fits == fresh.len() { Some(fresh) } else { fresh.prefix(first.plus(fits).prev()) };
        let Some(fresh) = fresh else { return (first.prev(), false) };
        let offered = fresh.last();
        let Some(accepted) = self.prefix_that_fits(fresh) else {
            return (self.log.last_index(), false);
        };
        let extent = accepted.extent();
        if extent.last < offered {
            // There was room for a part: the leader goes on from there, and need not find out by time.
            // Where there is none at all it waits until our disk has gone on.
            let hint = LogPosition::new(accepted.term(), extent.last);
            self.answer.refused = Some(Box::new((offered, hint)));
        }
        let verified = extent.last;
        self.log_changed(first);
        if plain {
            self.append_run(accepted, extent);
        } else {
            self.append_run(accepted.clone(), extent);
            self.markers_appended(&accepted);
        }
        (verified, verified == whole)
    }

    /// Appends what the leader sent.
    #[inline(always)]
    pub(crate) fn append_run(&mut self, run: Run, extent: Extent) {
        if let Some(last) = run.newest() {
            self.last_stamp = last.stamp;
            self.last_label = Some(last.label);
        }
        self.counters.entries_appended = self.counters.entries_appended.saturating_add(run.len());
        self.log.append_run(run, extent);
    }

    /// The first index of `run` that the log does not hold yet; behind its end if it holds all.
    fn first_unknown(&self, run: &Run) -> LogIndex {
        let last = self.log.last_index().min(run.last());
        if last < run.first() {
            return run.first();
        }
        if self.log.term_at(last) == Some(run.term()) {
            // Terms never fall, so equal terms at both ends of a range mean equal in between
            // once its first index is known to be of this term.
            if self.log.term_at(run.first()) == Some(run.term()) {
                return last.next();
            }
        }
        let mut index = run.first();
        while index <= last && self.log.term_at(index) == Some(run.term()) {
            index = index.next();
        }
        index
    }

    /// Removes the conflicting suffix from `from` on. `false` if that would touch what is
    /// committed: then the node halts and the log stays as it is.
    fn truncate_conflict(&mut self, from: LogIndex) -> bool {
        if from <= self.commit {
            self.halt(HaltReason::CommittedConflict { index: from });
            return false;
        }
        assert!(from > self.verified, "a leader never conflicts with what it verified");
        self.leave_fast_path();
        self.note(Note::Truncated { from });
        self.log.truncate_from(from);
        self.writes.on_truncate(from);
        let fetches = self.peers.iter_mut().map(|peer| &mut peer.progress.fetch);
        for fetch in fetches.chain([&mut self.machine.fetch]).filter_map(Lazy::made) {
            fetch.on_truncate(from);
        }
        let last = self.log.tail().last_entry().map(|entry| (entry.stamp, entry.label));
        self.set_log_end(last.or_else(|| self.log_end_in_snapshot()));
        self.log_changed(from);
        self.markers_truncated(from);
        self.changed(Changed::DURABLE);
        true
    }

    /// The prefix of `run` that the bounded tail can take; at least one entry if it is empty of
    /// anything undurable.
    fn prefix_that_fits(&mut self, run: Run) -> Option<Run> {
        if self.tail_has_room(run.len(), run.len_bytes()) {
            return Some(run);
        }
        // Not all of it fits: make what room there is.
        let entries = self.options.tail_entries_max.saturating_sub(run.len());
        let bytes = self.options.tail_bytes_max.saturating_sub(run.len_bytes());
        self.log.evict(self.writes.durable(), entries, bytes);
        let tail = self.log.tail();
        let entries = self.options.tail_entries_max.saturating_sub(tail.entries());
        let bytes = self.options.tail_bytes_max.saturating_sub(tail.bytes());
        let part = run.limited(entries, bytes);
        let fits = part.len() <= entries && part.len_bytes() <= bytes;
        (fits || tail.entries() == 0).then_some(part)
    }

    /// Whether nothing may be answered yet, whatever there is to say.
    fn reply_is_held(&self) -> bool {
        self.quarantined
            || self.config_names_other_incarnation() && !self.changes.addressed
            || self.snapshots.is_founding()
            // A new leader is answered once, with the promise. One that leads on while timeouts change
            // is not kept waiting for a slow disk.
            || self.answer.told_round == 0
                && self.writes.promise_ns(&self.hard) < self.hard.promise_ns
    }

    /// Sends the answer if it says anything new and what it says is durable. Followers only.
    pub(crate) fn send_append_reply(&mut self) {
        if self.reply_is_held() {
            return;
        }
        let Some(leader) = self.leader else { return };
        let matched = self.acknowledged();
        // A log that is still being read may state an earlier incarnation of this disk. The leader
        // knows the present one, and what it sends next gets there.
        let disowned = self.changes.other_incarnation && !self.config_names_other_incarnation();
        let asks = self.wants_data() || disowned;
        let news = self.answer.refused.is_some()
            || self.answer.found
            || self.answer.round > self.answer.told_round
            || matched > self.answer.told_matched && !asks;
        if !news {
            return;
        }
        let mut applied = self.machine.applied;
        let result = if asks {
            self.answer.refused = None;
            // A disk that is not believed takes whatever says otherwise.
            applied = if self.wants_data() { self.snapshot_above() } else { LogIndex::ZERO };
            AppendResult::NeedSnapshot
        } else if let Some(refused) = self.answer.refused.take() {
            let (previous, hint) = *refused;
            self.answer.told_refusal = true;
            AppendResult::Refused { previous, hint }
        } else {
            self.answer.told_matched = matched;
            AppendResult::Matched { matched }
        };
        let round = self.answer.round;
        self.answer.told_round = round;
        self.answer.found = false;
        if !asks && (self.hard.newcomer || self.writes.is_newcomer(&self.hard)) {
            // It has no vote yet, or none after a crash, so a leader must not count on one: nothing it
            // holds counts as run.
            applied = LogIndex::ZERO;
        }
        // No more than the disk says in any case: a longer one may still be on its way there.
        let promise_ns = self.promise.ns.min(self.writes.promise_ns(&self.hard));
        let reply = Message::AppendReply(AppendReply { round, result, promise_ns, applied });
        let Some(to) = self.peer(leader).map(|peer| peer.address(&reply)) else { return };
        self.send_to(to, reply);
        if matched > self.answer.told_matched && !asks {
            // A refusal says nothing of what is durable, and that may be all a commit waits for.
            self.send_append_reply();
        }
    }

    /// A message of an older term came from `from`: it is told ours.
    pub(crate) fn queue_stale_reply(&mut self, from: NodeId) {
        if let Some(peer) = self.peer_mut(from) {
            peer.replies.stale_append = true;
        }
    }

    /// Tells senders of old terms what the term is now, and leaders that this disk is empty.
    pub(crate) fn send_stale_replies(&mut self) {
        self.with_peers(|node, peer| {
            let Some(owed) = peer.replies.made() else { return };
            let (stale, lacking) = (take(&mut owed.stale_append), owed.need_snapshot.take());
            if stale {
                let result = AppendResult::StaleTerm;
                node.send(
                    peer,
                    Message::AppendReply(AppendReply { result, ..AppendReply::default() }),
                );
            }
            if let Some(round) = lacking {
                let result = AppendResult::NeedSnapshot;
                let reply = AppendReply { round, result, ..AppendReply::default() };
                node.send(peer, Message::AppendReply(reply));
            }
        });
    }
}
