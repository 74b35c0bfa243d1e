//! The follower's side of log replication (thesis §3.5).
//!
//! If the follower's log contains the position that precedes the leader's entries, the two logs are
//! equal up to there. The follower then skips the entries that it already has, truncates its log at
//! the first conflict, and appends the rest. It tracks the highest index that it has *verified*
//! against the current leader, and never acknowledges or commits beyond it, however long its log
//! is.

use crate::{
    base::lazy::Lazy,
    error::{HaltReason, Rejected},
    input::Changed,
    log::{Entries, Extent, Run},
    message::{AppendEntries, AppendReply, Message},
    node::{Node, replicate::log_end::LogEnd, validate::is_supported},
    note::Note,
    peer::replies::PendingReplies,
    storage::DisableReason,
    types::{LogIndex, LogPosition, NodeId, Role},
};

/// The result of merging a run of the leader's entries into the log.
struct Merged {
    /// The last index that now matches the leader's log.
    verified: LogIndex,
    /// Whether the whole run was accepted.
    is_complete: bool,
}

impl Merged {
    const fn partial(verified: LogIndex) -> Self {
        Self { verified, is_complete: false }
    }
}

impl Node {
    /// Handles an `AppendEntries` message of the current term.
    pub(crate) fn on_append_entries(
        &mut self,
        from: NodeId,
        append: AppendEntries,
    ) -> Result<(), Rejected> {
        if self.role() == Role::Leader || self.leader.is_some_and(|leader| leader != from) {
            // A term has at most one leader, so this message is invalid.
            return Err(Rejected::Malformed);
        }
        if self.configuration.is_blank() {
            // A node without a configuration cannot use entries, so request a snapshot.
            self.become_follower(self.hard.term, Some(from));
            self.heard.on_reported(append.commit);
            if let Some(peer) = self.peer_mut(from) {
                peer.replies.queue_need_snapshot(append.round);
            }
            return Ok(());
        }

        let append = match self.trim_to_base(append) {
            Ok(append) => append,
            Err(index) => {
                self.halt(HaltReason::CommittedConflict { index });
                return Ok(());
            }
        };
        if self.contradicts_verified(&append) {
            return Err(Rejected::Malformed);
        }

        self.on_leader_contact(from, append.round, append.commit);
        self.on_void_transfer(append.void_transfer);

        if !self.log.matches(append.previous) {
            self.reject_append(append.previous);
            return Ok(());
        }
        self.accept_append(append);
        self.on_new_leader_seen(from);
        Ok(())
    }

    /// Appends the entries and adopts the commit index of an append that has passed the consistency
    /// check.
    fn accept_append(&mut self, append: AppendEntries) {
        self.answer.on_accepted();
        let verified = self.merge_entries(append.previous.index, append.entries);
        self.verified = self.verified.max(verified);
        if self.hard.newcomer || self.own_membership.is_excluded() {
            // Not the commit index of this message, which may have been delayed.
            self.update_newcomer(self.heard.reported());
        }

        if let Some(commit) = self.follower_commit(self.commit_before_data_gate(append.commit))
            && self.halted.is_none()
            && self.is_in_service()
        {
            self.set_commit(commit);
        }
    }

    /// Updates whether this node is still a newcomer, which may not vote.
    ///
    /// A joining node has caught up once it has verified the leader's commit index `committed` and
    /// an entry of the leader's term. It then has the configuration that added it, and cannot
    /// confuse that with an earlier membership under the same id. The change is persisted before
    /// the entries are acknowledged.
    ///
    /// If the active configuration lists another incarnation, the node stays a newcomer, because
    /// its log came from messages that were meant for the old disk.
    fn update_newcomer(&mut self, committed: LogIndex) {
        let own_term = self.log.term_at(self.verified) == Some(self.hard.term);
        // After a restart, the only message so far may be a delayed one for an earlier disk.
        let is_outdated = committed < self.commit && !self.own_seat.is_voter();
        let is_caught_up = own_term && self.verified >= committed && !is_outdated;
        let newcomer = if self.config_names_other_incarnation() {
            self.hard.joined
        } else {
            self.hard.newcomer
                && !is_caught_up
                && !self.is_voter_by_incarnation(&self.configuration)
        };

        if newcomer != self.hard.newcomer {
            self.hard.change(&mut self.writes).newcomer = newcomer;
            self.record_removal();
            self.changed(Changed::LIFECYCLE);
        }
    }

    /// Returns the new commit index implied by the leader's `commit`, capped at the verified index,
    /// or `None` if it would not advance.
    #[inline(always)]
    pub(crate) fn follower_commit(&self, commit: LogIndex) -> Option<LogIndex> {
        let commit = commit.min(self.verified);
        (commit > self.commit).then_some(commit)
    }

    /// Returns the highest index that this follower may acknowledge, which is both verified against
    /// the leader and durable.
    #[inline(always)]
    pub(crate) fn acknowledged(&self) -> LogIndex {
        self.verified.min(self.writes.durable())
    }

    /// Records a message from the current term's leader: follows it, restarts the election timer,
    /// and renews the promise not to elect another leader.
    #[inline(always)]
    pub(crate) fn on_leader_contact(&mut self, from: NodeId, round: u64, commit: LogIndex) {
        if self.role() != Role::Follower || self.leader != Some(from) {
            self.become_follower(self.hard.term, Some(from));
        }

        self.contact = Some((from, self.now));
        self.restart_election_timer();
        self.heard.on_reported(commit);

        // Use the commit index for staleness only if it is current. A leader's commit index may be
        // too low until it commits an entry of its own term, and a message from an old round is
        // outdated.
        if round >= self.answer.round() && self.log.is_of_last_term(self.hard.term, commit) {
            self.heard.record_sample(self.now, self.commit_for_sample(), self.machine.applied());
        }

        self.give_promise();
        if round > self.answer.round() {
            self.watch_for_stalls();
            self.answer.enter_round(round);
        }
        self.answer.forget_refusal();
    }

    /// Returns the commit index against which this follower measures its staleness. The leader's
    /// latest message may name a lower one, because it can arrive after newer messages, after a
    /// snapshot or after a restart.
    #[inline(always)]
    fn commit_for_sample(&self) -> LogIndex {
        self.heard.reported().max(self.commit)
    }

    /// Trims an append that starts below the log's compacted base, so that it starts at the base.
    ///
    /// Compacted entries are committed, so every leader has them and they need no check (WRaft
    /// #118, RedisLabs/raft #49, openraft 71a290cd, 44381b0c). Returns the base index as the error
    /// if the append contradicts the base.
    fn trim_to_base(&self, append: AppendEntries) -> Result<AppendEntries, LogIndex> {
        let base = self.log.base();
        if append.previous.index >= base.index {
            return Ok(append);
        }

        let covers = |run: &&Run| run.first() <= base.index && run.last() >= base.index;
        let term_at_base = append.entries.runs().iter().find(covers).map(Run::term);
        if append.previous.term > base.term || term_at_base.is_some_and(|term| term != base.term) {
            return Err(base.index);
        }

        let mut entries = Entries::EMPTY;
        for run in append.entries.runs() {
            let fits = run.suffix(base.index.next()).is_none_or(|run| entries.push(run).is_ok());
            assert!(fits, "the entries of one append are consecutive");
        }
        Ok(AppendEntries { previous: base, entries, ..append })
    }

    /// Returns whether the append conflicts with uncommitted entries that were already verified
    /// against this leader. A leader never rewrites its log, so such a message is invalid. A
    /// conflict with committed entries is handled separately and halts the node.
    fn contradicts_verified(&self, append: &AppendEntries) -> bool {
        if append.previous.index >= self.verified {
            return append.previous.index == self.verified
                && append.previous.index > self.commit
                && !self.log.matches(append.previous);
        }

        let conflict = if self.log.matches(append.previous) {
            let mut verified_runs =
                append.entries.runs().iter().take_while(|run| run.first() <= self.verified);
            let first_conflict =
                |run: &Run| Some(self.first_unknown(run)).filter(|index| *index <= run.last());
            verified_runs.find_map(first_conflict)
        } else {
            Some(append.previous.index)
        };
        conflict.is_some_and(|at| at > self.commit && at <= self.verified)
    }

    /// Schedules a rejection, with a conflict hint, of an append whose `previous` position is not
    /// in the log. Halts the node instead if that index is committed.
    fn reject_append(&mut self, previous: LogPosition) {
        if previous.index <= self.commit {
            // Every leader must have all committed entries, so this mismatch indicates corruption.
            self.halt(HaltReason::CommittedConflict { index: previous.index });
            return;
        }

        let hint = self.log.last_at_or_below(previous.index, previous.term);
        let committed = self.committed_position();
        // The leader has all committed entries, so it never needs to search below the commit index.
        let hint = if hint.index < committed.index { committed } else { hint };

        self.note(Note::AppendRefused { previous, hint });
        self.answer.refuse(previous.index, hint);
    }

    /// Merges `entries`, which follow index `before`, into the log. Returns the last index that now
    /// matches the leader's log.
    fn merge_entries(&mut self, before: LogIndex, entries: Entries) -> LogIndex {
        match entries.into_only() {
            Ok(run) => self.merge_run(run).verified,
            Err(runs) => {
                let mut verified = before;
                for run in runs {
                    let merged = self.merge_run(run);
                    verified = merged.verified;
                    if !merged.is_complete {
                        break;
                    }
                }
                verified
            }
        }
    }

    /// Merges as much of one run into the log as the limits allow.
    fn merge_run(&mut self, run: Run) -> Merged {
        let unknown = self.first_unknown(&run);
        let run_last = run.last();
        // Usually the whole run is new, and can be moved without slicing.
        let fresh = if unknown == run.first() { Some(run) } else { run.suffix(unknown) };
        let Some(fresh) = fresh else { return Merged { verified: run_last, is_complete: true } };
        let first = fresh.first();

        // Commands and no-ops need no inspection, because every version knows them and the node
        // does not interpret them.
        let plain = fresh.is_plain();
        let level = self.options.level;
        if !plain && let Some(unsupported) = fresh.iter().find(|entry| !is_supported(entry, level))
        {
            // Accept nothing of this run, and do not truncate for it either.
            let index = unsupported.position.index;
            let kind = unsupported.entry.kind.0;
            self.disable_for(DisableReason::UnsupportedEntry { index, kind });
            return Merged::partial(first.prev());
        }

        if first <= self.log.last_index() && !self.truncate_conflict(first) {
            return Merged::partial(first.prev());
        }
        if self.log.last().term != fresh.term() {
            // This run adds a term to the term index.
            self.leave_fast_path();
            if !self.has_room_for_a_term() {
                // The term index is full. Accept nothing until a snapshot has made room.
                self.note(Note::TermsFull { runs: self.log.term_runs() as u64 });
                return Merged::partial(first.prev());
            }
        }

        let fits = if plain { fresh.len() } else { self.markers.fitting(&fresh) };
        let fresh =
            if fits == fresh.len() { Some(fresh) } else { fresh.prefix(first.plus(fits).prev()) };
        let Some(fresh) = fresh else { return Merged::partial(first.prev()) };
        let offered = fresh.last();
        let Some(accepted) = self.prefix_that_fits(fresh) else {
            return Merged::partial(self.log.last_index());
        };

        let extent = accepted.extent();
        if extent.last < offered {
            // Only a prefix fit. Send a rejection with a hint, so that the leader resumes from
            // there without waiting for a timeout. If nothing fits, the leader gets no hint and
            // waits for this node's disk to progress.
            let hint = LogPosition::new(accepted.term(), extent.last);
            self.answer.refuse(offered, hint);
        }

        let verified = extent.last;
        self.log_changed(first);
        if plain {
            self.append_run(accepted, extent);
        } else {
            self.append_run(accepted.clone(), extent);
            self.markers_appended(&accepted);
        }
        Merged { verified, is_complete: verified == run_last }
    }

    /// Appends consecutive entries received from the leader, and records the last one's timestamp
    /// and application-defined label.
    #[inline(always)]
    pub(crate) fn append_run(&mut self, run: Run, extent: Extent) {
        if let Some(last) = run.newest() {
            self.last_stamp = last.stamp;
            self.last_label = Some(last.label);
        }
        self.counters.entries_appended = self.counters.entries_appended.saturating_add(run.len());
        self.log.append_run(run, extent);
    }

    /// Returns the first index of `run` that the log does not contain with the same term, or the
    /// index after the run if it contains all.
    fn first_unknown(&self, run: &Run) -> LogIndex {
        let last = self.log.last_index().min(run.last());
        if last < run.first() {
            return run.first();
        }

        if self.log.term_at(last) == Some(run.term()) {
            // Terms never decrease, so if both ends of the range have this term, so does everything
            // between.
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

    /// Truncates the conflicting entries from index `from` onwards. If that would remove a
    /// committed entry, halts the node instead and returns `false`.
    pub(super) fn truncate_conflict(&mut self, from: LogIndex) -> bool {
        if from <= self.commit {
            self.halt(HaltReason::CommittedConflict { index: from });
            return false;
        }
        assert!(
            from > self.verified,
            "a follower never truncates entries known to match the current leader's log"
        );

        self.leave_fast_path();
        self.note(Note::Truncated { from });
        self.log.truncate_from(from);
        self.writes.on_truncate(from);

        let fetches = self.peers.iter_mut().map(|peer| &mut peer.progress.fetch);
        for fetch in fetches.chain([&mut self.machine.fetch]).filter_map(Lazy::allocated) {
            fetch.on_truncate(from);
        }

        let last = self.log.tail().last_entry().map(LogEnd::of);
        self.set_log_end(last.or_else(|| self.log_end_in_snapshot()));
        self.log_changed(from);
        self.markers_truncated(from);
        self.changed(Changed::DURABLE);
        true
    }

    /// Returns the prefix of `run` that fits in the log cache after evicting durable entries. An
    /// empty cache always accepts at least one entry.
    fn prefix_that_fits(&mut self, run: Run) -> Option<Run> {
        if self.tail_has_room(run.len(), run.len_bytes()) {
            return Some(run);
        }

        // The whole run does not fit, so free as much room as possible.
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

    /// Returns whether append replies to the current leader must be withheld for now.
    fn reply_is_held(&self) -> bool {
        self.quarantined
            || (self.config_names_other_incarnation() && !self.own_membership.is_addressed())
            || self.snapshots.is_persisting_first_configuration()
            // The first reply to a new leader waits until the vote promise is durable. Later
            // replies do not, so that a change of timeouts does not delay them behind a slow disk.
            || (self.answer.is_first()
                && self.writes.promise_ns(&self.hard) < self.hard.promise_ns)
    }

    /// Sends this follower's append reply if there is anything new to report. The reply reports
    /// only what is durable.
    pub(crate) fn send_append_reply(&mut self) {
        if self.reply_is_held() {
            return;
        }

        let Some(leader) = self.leader else { return };
        let matched = self.acknowledged();
        // A partly received log may list an earlier incarnation of this node. The leader knows the
        // current one, and later entries will correct it.
        let disowned = self.own_membership.is_excluded() && !self.config_names_other_incarnation();
        let needs_snapshot = self.wants_data() || disowned;
        let Some(result) = self.answer.take_result(matched, needs_snapshot) else { return };

        let round = self.answer.round();
        let is_newcomer = self.hard.newcomer || self.writes.is_newcomer(&self.hard);
        let applied = if self.wants_data() {
            self.data_needed_above()
        } else if disowned || is_newcomer {
            // A node that the configuration does not recognize accepts any snapshot that might change
            // that. From a newcomer, 0 means that it cannot vote yet, or could not after a crash.
            LogIndex::ZERO
        } else {
            self.machine.applied()
        };

        // Promise not to elect another leader only for the duration that is already on disk,
        // because a longer one may still be waiting to be written.
        let promise_ns = self.promise.stated_ns().min(self.writes.promise_ns(&self.hard));
        let reply = Message::AppendReply(AppendReply { round, result, promise_ns, applied });
        let Some(to) = self.peer(leader).map(|peer| peer.address(&reply)) else { return };
        self.send_to(to, reply);

        if self.wants_data() && !disowned {
            self.report_stored_log(leader);
        }
        if self.answer.is_unreported(matched) && !needs_snapshot {
            // A rejection carries no match index, and a commit may be waiting for it, so send that
            // too.
            self.send_append_reply();
        }
    }

    /// Schedules a `StaleTerm` reply to `from`, which sent an append or a snapshot with an older
    /// term.
    pub(crate) fn queue_stale_reply(&mut self, from: NodeId) {
        if let Some(peer) = self.peer_mut(from) {
            peer.replies.queue_stale_term();
        }
    }

    /// Sends the pending `StaleTerm` replies and, if this node has no configuration yet, its
    /// `NeedSnapshot` replies.
    pub(crate) fn send_stale_replies(&mut self) {
        self.with_peers(|node, peer| {
            while let Some(reply) =
                peer.replies.allocated().and_then(PendingReplies::take_append_reply)
            {
                node.send(peer, Message::AppendReply(reply));
            }
        });
    }
}
