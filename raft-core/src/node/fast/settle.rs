//! Building of outputs on the fast path.
//!
//! Only four conditions need checking: whether there are entries to persist, to send to a peer, to
//! acknowledge to the leader, or to apply. In the common case the work concerns exactly the newest
//! run of the log. All other cases fall back to the slow-path functions.

use crate::{
    base::cached::Cached,
    log::{Entries, Extent},
    message::{AppendEntries, AppendReply, AppendResult, Envelope, Message},
    node::Node,
    output::{Apply, Output, Persist},
    peer::{Content, progress::ProgressState},
    role::state::RoleState,
    types::{LogIndex, LogPosition},
};

impl Node {
    /// Builds all pending outputs during steady-state replication.
    #[inline(always)]
    pub(crate) fn settle_fast(&mut self) {
        debug_assert!(self.may_go_fast(), "the fast path's preconditions still hold");
        if self.log.tail().is_open() {
            self.log.seal();
        }

        let last = self.log.last_index();
        let has_new_entries = self.writes.emitted() < last;
        if has_new_entries {
            self.write_fast(last);
        }

        if matches!(self.role, RoleState::Leader(_)) {
            self.send_appends_fast(last, has_new_entries);
        } else {
            self.reply_fast();
        }

        let emitted_before = self.machine.emitted();
        self.apply_fast();
        // On the fast path, only emitting entries to apply can make a snapshot due.
        if self.machine.emitted() != emitted_before
            && self.snapshots.may_be_due(self.machine.emitted())
        {
            self.due = Cached::default();
            self.take_if_due();
        }

        self.do_housekeeping();
    }

    /// Performs occasional work: log compaction, reporting of ended requests, and cache eviction.
    #[inline(always)]
    fn do_housekeeping(&mut self) {
        self.compact_if_due();
        self.machine.count_backlog(self.commit, &self.log);
        if !self.requests.ended.is_empty() {
            self.report_ended();
        }
        self.trim_tail();
        if !self.fast {
            // One of the steps above left the fast path, so re-evaluate whether it applies.
            self.choose_path();
        }
    }

    /// Emits a write for the newest run if that is the only unwritten part of the log. Otherwise
    /// uses the slow path.
    #[inline(always)]
    fn write_fast(&mut self, last: LogIndex) {
        let has_room = self.writes.open() < u64::from(self.options.persist_inflight_max);
        match self.log.tail().exactly(self.writes.emitted().next(), last) {
            Some(run) if has_room && !self.watermark_is_due() => {
                let ack = self.writes.issue_entries(last);
                self.outbox.emit(|| {
                    let entries = Entries::from(run.clone());
                    Output::Persist(Persist { ack, entries, extra: None })
                });
            }
            _ => self.make_persist(),
        }
    }

    /// Sends the newest run, if `has_new_entries`, to each peer that has been sent everything
    /// before it, and a heartbeat for a new round to each peer that has been sent the whole log.
    /// Other cases use the slow path.
    #[inline(always)]
    fn send_appends_fast(&mut self, last: LogIndex, has_new_entries: bool) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let options = &*self.options;
        let hard = &self.hard;
        let commit = self.commit;
        let round = leader.rounds.latest();
        let void_transfer = leader.transfers.started();

        let mut stays_fast = !leader.notice.is_due() && options.commit_notice_ns > 0;
        let mut commit_unsent = false;
        let base = self.log.base().index;
        let newest = self.log.tail().newest().filter(|_| has_new_entries).and_then(|run| {
            let extent = run.extent();
            let before = extent.first.prev();
            Some((run, extent, LogPosition::new(self.log.term_at(before)?, before)))
        });

        for peer in self.peers.iter_mut().filter(|peer| peer.seat.is_member()) {
            let is_streaming = peer.progress.state == ProgressState::Replicate
                && !peer.silence.is_silent()
                && peer.content == Content::Full;
            if stays_fast
                && !is_streaming
                && peer.needs_no_append(base.max(self.skips.decided(commit)))
            {
                continue;
            }
            stays_fast &= is_streaming;
            if !stays_fast {
                break;
            }

            let progress = &mut peer.progress;
            let has_all = progress.next > last;
            if has_all && progress.sent_round == round {
                commit_unsent |= progress.sent_commit < commit;
                continue;
            }

            let next = newest.filter(|(run, Extent { first, bytes, .. }, _)| {
                progress.next == *first && progress.may_send(options, run.len(), *bytes)
            });
            let (run, previous) = match next {
                Some((run, Extent { bytes, .. }, previous)) => {
                    progress.on_sent(last, bytes);
                    (Some(run), previous)
                }
                None if has_all => (None, self.log.last()),
                None => {
                    stays_fast = false;
                    break;
                }
            };

            progress.sent_round = round;
            progress.sent_commit = commit;
            let address = (peer.id, peer.addressed_incarnation());
            let envelope = Envelope::reused(peer.spare.0.take(), hard, address, || {
                let entries = run.map_or(Entries::EMPTY, |run| Entries::from(run.clone()));
                let append = AppendEntries { previous, entries, commit, round, void_transfer };
                Message::AppendEntries(append)
            });
            self.counters.sent(Message::APPEND_ENTRIES);
            self.outbox.emit(|| Output::Send(envelope));
        }

        if !stays_fast {
            self.due = Cached::default();
            self.send_appends();
            if !self.fast {
                self.send_snapshots();
            }
        } else if !commit_unsent {
            if leader.notice.cancel() {
                self.due.on_notice_cancelled();
            }
        } else if let Some(at) = leader.notice.schedule(self.now, options.commit_notice_ns) {
            self.due.on_notice(at);
        }
    }

    /// Replies to the leader if the round or the durable match index has advanced.
    #[inline(always)]
    fn reply_fast(&mut self) {
        let matched = self.acknowledged();
        if !self.answer.is_plain() {
            self.send_append_reply();
            return;
        }
        if !self.answer.has_progress(matched) {
            return;
        }

        let Some(peer) = self.leader.and_then(|leader| self.peer(leader)) else { return };
        // On the fast path, the leader's incarnation is the one on record for that peer.
        let address = (peer.id, peer.incarnation);
        let round = self.answer.report_match(matched);
        let result = AppendResult::Matched { matched };
        let promise_ns = self.promise.stated_ns();
        let applied = self.machine.applied();
        let reply = AppendReply { round, result, promise_ns, applied };

        self.counters.sent(Message::APPEND_REPLY);
        let message = || Message::AppendReply(reply);
        let envelope = Envelope::reused(self.spare.0.take(), &self.hard, address, message);
        self.outbox.emit(|| Output::Send(envelope));
    }

    /// Emits an `Apply` directly if the entries to apply are exactly one of the two newest runs.
    /// Otherwise uses the slow path.
    #[inline(always)]
    fn apply_fast(&mut self) {
        let ready = self.applicable();
        if self.machine.emitted() >= ready {
            return;
        }

        let first = self.machine.emitted().next();
        let (room, bytes_max) = self.machine.room(&self.options);

        if !self.machine.has_fetched()
            && self.gaps.last_stub() == LogIndex::ZERO
            && let Some(run) = self.log.tail().exactly(first, ready)
            && let Extent { last, bytes, .. } = run.extent()
            && run.len() <= room
            && bytes <= bytes_max
            && bytes_max > 0
        {
            let first_ticket =
                self.requests.tickets.end_applied_in_only_term(run.term(), first, last);
            if first_ticket.is_some() || self.requests.tickets.is_empty() {
                self.snapshots.handed_out.add(run);
                self.machine.on_emitted(last, bytes);
                self.outbox.emit(|| {
                    let entries = Entries::from(run.clone());
                    Output::Apply(Apply { entries, first_ticket, skipped: false })
                });
                return;
            }
        }

        // The slow path may request entries from disk and set a retry timer, so invalidate the
        // cached deadline.
        self.due = Cached::default();
        self.emit_applies();
    }
}
