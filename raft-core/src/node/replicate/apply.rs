//! Delivery of committed entries to the state machine (thesis §3.5, §3.8).
//!
//! An entry is emitted once it is both committed and durable on this node, so the state machine is
//! never ahead of the local log. The amount in flight is bounded, and entries that are no longer
//! cached are first read back from disk. Emitting an entry also completes its proposal.

use crate::{
    error::Rejected,
    input::Changed,
    log::{Entries, Extent, Run, skips::Lookahead},
    node::Node,
    output::{Apply, Output},
    types::{LogIndex, Ticket},
};

impl Node {
    /// Handles the report that the state machine has applied everything up to `upto`.
    pub(crate) fn on_applied(&mut self, upto: LogIndex) -> Result<(), Rejected> {
        if upto > self.machine.emitted()
            || self.machine.failure().is_some_and(|at| upto >= at.index)
        {
            return Err(Rejected::AppliedTooFar);
        }

        let was_installing = self.snapshots.installing().is_some();
        if was_installing {
            if upto < self.snapshots.installing_index() {
                // The report concerns entries that were emitted before the install.
                return Ok(());
            }
            self.finish_install();
        }

        if upto > self.machine.applied() {
            self.machine.on_applied(upto);
            self.changed(Changed::APPLIED);
            self.markers_applied();
            self.decide_skips();
        }

        // No later commit may follow, for example because the witness has been removed meanwhile.
        if was_installing {
            self.advance_witness();
        }
        Ok(())
    }

    /// Handles entries that were read back for the state machine.
    pub(crate) fn on_entries_for_apply(&mut self, entries: Entries) {
        if self.machine.has_failed() {
            self.machine.on_failed_read(&entries);
        } else if entries.first() == Some(self.machine.emitted().next()) {
            self.machine.keep_fetched(entries, self.commit);
        } else if entries.last().is_some_and(|last| last.index == self.machine.emitted()) {
            self.snapshots.handed_out.recall(&entries);
        }
    }

    /// Returns the highest index that may be applied, which is both committed and durable on this
    /// node.
    #[inline(always)]
    pub(crate) fn applicable(&self) -> LogIndex {
        self.commit.min(self.writes.durable())
    }

    /// Emits `Apply` for the next committed and durable entries, up to the in-flight limits.
    #[inline]
    pub(crate) fn emit_applies(&mut self) {
        let has_more = self.machine.emitted() < self.applicable();
        if has_more || self.machine.has_failed() {
            self.emit_more_applies();
        }
    }

    #[inline(never)]
    fn emit_more_applies(&mut self) {
        if self.apply_is_held() {
            // Do not read entries either, because the snapshot may have replaced them.
            return;
        }
        if self.machine.has_failed() {
            self.fetch_failed();
            return;
        }
        let applicable = self.applicable();
        if self.lacks_data() {
            return;
        }

        while self.machine.emitted() < applicable && self.is_in_service() {
            let (room, bytes) = self.machine.room(&self.options);
            if room == 0 || bytes == 0 {
                return;
            }

            let first = self.machine.emitted().next();
            let (ready, skip) = if self.skips.are_passed() {
                (applicable, None)
            } else {
                match self.skips.lookahead(first, self.commit) {
                    Lookahead::Wait => return,
                    Lookahead::ClearUpto(upto) => (applicable.min(upto), None),
                    Lookahead::Skip(digest) => (first, Some(digest)),
                }
            };

            let entries = match self.machine.take_fetched() {
                Some(fetched) => Some(fetched),
                None => self.log.tail().slice(first, ready, room, bytes),
            };
            let Some(entries) = entries else {
                self.fetch_for_apply(first, ready, room, bytes);
                return;
            };

            match skip {
                None => self.emit_entries(entries, ready),
                Some(digest) => self.emit_skipped(entries, digest),
            }
        }
    }

    /// Emits the next entry as skipped, provided that it has the `digest` that the skip names.
    fn emit_skipped(&mut self, entries: Entries, digest: u64) {
        let index = self.machine.emitted().next();
        let Some(entry) = entries.iter().next().filter(|entry| entry.position.index == index)
        else {
            return;
        };
        let actual = entry.entry.digest();
        if actual != digest {
            // The skip names a different entry. Every node compares the same two values, so all
            // discard it.
            self.skips.void(index, actual);
            return;
        }

        self.skips.honour(index);
        let from = self.outbox.len();
        self.emit_entries(entries, index);
        for output in self.outbox.iter_mut().skip(from) {
            if let Output::Apply(apply) = output {
                apply.skipped = true;
            }
        }
    }

    /// Emits `entries` for applying, up to index `upto`.
    fn emit_entries(&mut self, entries: Entries, upto: LogIndex) {
        match entries.into_only() {
            Ok(run) if run.last() <= upto => self.emit_run(run),
            Ok(run) => {
                if let Some(run) = run.prefix(upto) {
                    self.emit_run(run);
                }
            }
            Err(runs) => {
                let fits = |run: Run| if run.last() <= upto { Some(run) } else { run.prefix(upto) };
                runs.into_iter().filter_map(fits).for_each(|run| self.emit_run(run));
            }
        }
    }

    /// Emits consecutive entries of one term for the state machine to apply. An `Apply` never spans
    /// terms, because proposal handles (tickets) are consecutive only within a term.
    fn emit_run(&mut self, run: Run) {
        let term = run.term();
        let first = run.first();
        let last = run.last();
        let ready = self.applicable();
        assert_eq!(
            first,
            self.machine.emitted().next(),
            "entries are emitted for apply without gaps"
        );
        assert!(last <= ready, "only committed, locally durable entries are applied");

        self.note_emitted(&run);
        if self.requests.tickets.is_empty() {
            // No proposals are pending on this node, as is usual for a follower.
            self.emit_apply(run, None);
            return;
        }

        match self.requests.tickets.next_internal(term, first).filter(|index| *index <= last) {
            None => {
                let ticket = self.requests.tickets.end_applied(term, first, last);
                self.emit_apply(run, ticket);
            }
            Some(internal) => self.emit_around_internal_entries(run, internal),
        }
        self.requests.tickets.drop_finished();
    }

    /// Emits a run that contains entries that this leader appended internally, such as its initial
    /// no-op or a read entry. `internal` is the index of the first. Each gets its own `Apply`
    /// without a ticket, because no caller proposed it.
    #[cold]
    fn emit_around_internal_entries(&mut self, run: Run, internal: LogIndex) {
        let mut rest = Some(run);
        let mut internal = Some(internal);
        while let Some(run) = rest {
            let (part, is_internal) = match internal.filter(|index| *index <= run.last()) {
                Some(index) if index == run.first() => (run.prefix(index), true),
                Some(index) => (run.prefix(index.prev()), false),
                None => (Some(run.clone()), false),
            };
            let Some(part) = part else { return };

            let next = part.last().next();
            rest = run.suffix(next);
            let ticket = self.requests.tickets.end_applied(part.term(), part.first(), part.last());
            internal = self.requests.tickets.next_internal(part.term(), next);
            self.emit_apply(part, if is_internal { None } else { ticket });
        }
    }

    #[inline]
    pub(crate) fn emit_apply(&mut self, run: Run, first_ticket: Option<Ticket>) {
        let Extent { last, bytes, .. } = run.extent();
        self.machine.on_emitted(last, bytes);

        self.outbox.emit(|| {
            let entries = Entries::from(run);
            Output::Apply(Apply { entries, first_ticket, skipped: false })
        });
    }

    /// Requests the next entries to apply from disk. To avoid small reads, this waits until half of
    /// the in-flight budget is free, unless the state machine is idle.
    fn fetch_for_apply(&mut self, first: LogIndex, ready: LogIndex, room: u64, bytes_max: u64) {
        let is_small = room.saturating_mul(2) < self.options.apply_inflight_entries_max
            || bytes_max.saturating_mul(2) < self.options.apply_inflight_bytes_max;
        if is_small && self.machine.is_busy() {
            return;
        }

        let limit = first.plus(room.saturating_sub(1));
        let last = ready.min(self.log.tail().first().prev()).min(limit);
        self.fetch_for_machine(first, last, bytes_max);
    }
}
