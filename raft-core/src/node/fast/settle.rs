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
        let is_fresh = self.writes.handed() < last;
        if is_fresh {
            self.write_fast(last);
        }
        if matches!(self.role, RoleState::Leader(_)) {
            self.send_appends_fast(last, is_fresh);
        } else {
            self.reply_fast();
        }
        let emitted_before = self.machine.handed;
        self.apply_fast();
        // On the fast path, only emitting entries to apply can make a snapshot due.
        if self.machine.handed != emitted_before && self.snapshot_may_be_due() {
            self.due = Cached::default();
            self.take_if_due();
        }
        self.tidy_up();
    }

    /// Performs occasional work: log compaction, reporting of ended requests, and cache eviction.
    #[inline(always)]
    fn tidy_up(&mut self) {
        self.compact_if_due();
        self.count_backlog();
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
        let room = self.writes.open() < u64::from(self.options.persist_inflight_max);
        match self.log.tail().exactly(self.writes.handed().next(), last) {
            Some(run) if room && !self.watermark_is_due() => {
                let (ack, _) = self.writes.issue_entries(last);
                self.outbox.emit(|| {
                    let entries = Entries::from(run.clone());
                    Output::Persist(Persist { ack, entries, extra: None })
                });
            }
            _ => self.make_persist(),
        }
    }

    /// Sends the newest run, if `is_fresh`, to each peer that has been sent everything before it,
    /// and a heartbeat for a new round to each peer that has been sent the whole log. Other cases
    /// use the slow path.
    #[inline(always)]
    fn send_appends_fast(&mut self, last: LogIndex, is_fresh: bool) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let (options, hard, commit) = (&*self.options, &self.hard, self.commit);
        let (round, void_transfer) = (leader.round, leader.transfers);
        let mut plain = !leader.notice_due && options.commit_notice_ns > 0;
        let mut behind = false;
        let base = self.log.base().index;
        let newest = self.log.tail().newest().filter(|_| is_fresh).and_then(|run| {
            let extent = run.extent();
            let before = extent.first.prev();
            Some((run, extent, LogPosition::new(self.log.term_at(before)?, before)))
        });
        for peer in self.peers.iter_mut().filter(|peer| peer.seat.is_member()) {
            let streams = peer.progress.state == ProgressState::Replicate
                && !peer.silence.is_silent()
                && peer.content == Content::Full;
            if plain && !streams && peer.needs_no_append(base.max(self.skips.decided(commit))) {
                continue;
            }
            plain &= streams;
            if !plain {
                break;
            }
            let progress = &mut peer.progress;
            let has_all = progress.next > last;
            if has_all && progress.sent_round == round {
                behind |= progress.told_commit < commit;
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
                    plain = false;
                    break;
                }
            };
            progress.sent_round = round;
            progress.told_commit = commit;
            let address = (peer.id, peer.addressed_incarnation());
            let envelope = Envelope::reused(peer.spare.0.take(), hard, address, || {
                let entries = run.map_or(Entries::EMPTY, |run| Entries::from(run.clone()));
                let append = AppendEntries { previous, entries, commit, round, void_transfer };
                Message::AppendEntries(append)
            });
            self.counters.sent(Message::APPEND_ENTRIES);
            self.outbox.emit(|| Output::Send(envelope));
        }
        if !plain {
            self.due = Cached::default();
            self.send_appends();
            if !self.fast {
                self.send_snapshots();
            }
        } else if !behind {
            if leader.notice_at.take().is_some() {
                self.due.on_notice_called_off();
            }
        } else if leader.notice_at.is_none() {
            let at = self.now.plus(options.commit_notice_ns);
            leader.notice_at = Some(at);
            self.due.on_notice(at);
        }
    }

    /// Sends the leader the durable match index if it has advanced since the last reply.
    #[inline(always)]
    fn reply_fast(&mut self) {
        let matched = self.acknowledged();
        if !self.answer.is_plain() {
            self.send_append_reply();
            return;
        }
        if !self.answer.is_news(matched) {
            return;
        }
        let Some(peer) = self.leader.and_then(|leader| self.peer(leader)) else { return };
        // On the fast path, the leader's incarnation is the one on record for that peer.
        let address = (peer.id, peer.incarnation);
        let round = self.answer.report_match(matched);
        let result = AppendResult::Matched { matched };
        let (promise_ns, applied) = (self.promise.ns, self.machine.applied);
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
        if self.machine.handed >= ready {
            return;
        }
        let (first, in_flight) =
            (self.machine.handed.next(), self.machine.handed.since(self.machine.applied));
        let room = self.options.apply_inflight_entries_max.saturating_sub(in_flight);
        let bytes_max =
            self.options.apply_inflight_bytes_max.saturating_sub(self.machine.applying_bytes);
        if self.machine.fetched.is_none()
            && self.changes.stubs == LogIndex::ZERO
            && let Some(run) = self.log.tail().exactly(first, ready)
            && let Extent { last, bytes, .. } = run.extent()
            && run.len() <= room
            && bytes <= bytes_max
            && bytes_max > 0
        {
            let first_ticket = self.requests.tickets.applied_alone(run.term(), first, last);
            if first_ticket.is_some() || self.requests.tickets.are_none() {
                self.machine.handed = last;
                self.snapshots.handed_out.add(run);
                self.machine.applying.push((last, bytes));
                self.machine.applying_bytes = self.machine.applying_bytes.saturating_add(bytes);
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
