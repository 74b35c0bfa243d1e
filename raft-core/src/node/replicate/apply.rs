//! Apply: committed entries on their way to the machine.
//!
//! An entry is handed out once it is committed *and durable here*, so the machine can never be
//! ahead of its own log. At most a window is under way; older entries are read back first. Applying
//! is also where proposals end. Thesis §3.5, §3.8.

use alloc::boxed::Box;

use crate::{
    error::Rejected,
    input::Changed,
    log::{Entries, Extent, Run, skips::Lookahead},
    node::Node,
    output::{Apply, Output, ReadEntries},
    storage::fetch::{Fetch, FetchId, FetchPurpose},
    types::{LogIndex, Ticket},
};

impl Node {
    /// The machine has applied everything up to `upto`.
    pub(crate) fn on_applied(&mut self, upto: LogIndex) -> Result<(), Rejected> {
        if upto > self.machine.handed || self.machine.failed.is_some_and(|at| upto >= at.index) {
            return Err(Rejected::AppliedTooFar);
        }
        if self.is_before_install(upto) {
            return Ok(());
        }
        if upto > self.machine.applied {
            self.advance_applied(upto);
            self.changed(Changed::APPLIED);
            self.markers_applied();
            self.decide_skips();
        }
        Ok(())
    }

    /// What was handed out up to `upto` is under way no longer.
    #[inline(always)]
    pub(crate) fn advance_applied(&mut self, upto: LogIndex) {
        debug_assert!(upto > self.machine.applied, "the applied index only rises");
        debug_assert!(upto <= self.machine.handed, "only emitted entries are applied");
        self.machine.applied = upto;
        while let Some((last, bytes)) = self.machine.applying.first().copied() {
            if last > upto {
                break;
            }
            self.machine.applying_bytes = self.machine.applying_bytes.saturating_sub(bytes);
            self.machine.applying.pop();
        }
    }

    /// Entries read back for apply; handed out at the next settle if they are still next. What was
    /// read for something else may not be committed yet, and another entry take its place.
    pub(crate) fn on_entries_for_apply(&mut self, entries: Entries) {
        if self.machine.failed.is_some() {
            self.on_failed_read(&entries);
        } else if entries.first() == Some(self.machine.handed.next()) {
            let sure = entries.last().is_some_and(|last| last.index <= self.commit);
            self.machine.fetched = sure.then(|| Box::new(entries));
        } else if entries.last().is_some_and(|last| last.index == self.machine.handed) {
            self.snapshots.handed_out.recall(&entries);
        }
    }

    /// Up to where entries may be applied: committed, and durable here.
    #[inline(always)]
    pub(crate) fn applicable(&self) -> LogIndex {
        self.commit.min(self.writes.durable())
    }

    /// Hands out what is committed, durable here, next, and within the window.
    #[inline]
    pub(crate) fn emit_applies(&mut self) {
        let more = self.machine.handed < self.applicable();
        if more || self.machine.failed.is_some() {
            self.emit_more_applies();
        }
    }

    #[inline(never)]
    fn emit_more_applies(&mut self) {
        if self.apply_is_held() {
            // Nor is anything asked for that the snapshot has taken the place of.
            return;
        }
        if self.machine.failed.is_some() {
            self.fetch_failed();
            return;
        }
        let all = self.applicable();
        if self.lacks_data() {
            return;
        }
        while self.machine.handed < all && self.speaks() {
            let under_way = self.machine.handed.since(self.machine.applied);
            let room = self.options.apply_inflight_entries_max.saturating_sub(under_way);
            let bytes =
                self.options.apply_inflight_bytes_max.saturating_sub(self.machine.applying_bytes);
            if room == 0 || bytes == 0 {
                return;
            }
            let first = self.machine.handed.next();
            let (ready, skip) = if self.skips.are_passed() {
                (all, None)
            } else {
                match self.skips.lookahead(first, self.commit) {
                    Lookahead::Wait => return,
                    Lookahead::ClearUpto(upto) => (all.min(upto), None),
                    Lookahead::Skip(digest) => (first, Some(digest)),
                }
            };
            let entries = match self.machine.fetched.take() {
                Some(fetched) => Some(*fetched),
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

    /// Hands out the next entry as one to be passed over, if it is the one that was meant.
    fn emit_skipped(&mut self, entries: Entries, digest: u64) {
        let index = self.machine.handed.next();
        let Some(entry) = entries.iter().next().filter(|e| e.position.index == index) else {
            return;
        };
        let actual = entry.entry.digest();
        if actual != digest {
            // The same entry and the same skip everywhere, so this is judged alike everywhere.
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

    /// Hands out the next entries, up to `upto`.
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

    /// One output per term: within one, tickets are a range.
    fn emit_run(&mut self, run: Run) {
        let (term, first, last) = (run.term(), run.first(), run.last());
        let ready = self.applicable();
        assert_eq!(first, self.machine.handed.next(), "apply has no holes");
        assert!(last <= ready, "only what is committed and durable here is applied");
        self.machine.handed = last;
        if self.requests.tickets.are_none() {
            // Nothing was ever proposed here: a follower.
            self.note_emitted(&run);
            self.emit_apply(run, None);
            return;
        }
        self.note_emitted(&run);
        match self.requests.tickets.next_of_core(term, first).filter(|index| *index <= last) {
            None => {
                let ticket = self.requests.tickets.applied(term, first, last);
                self.emit_apply(run, ticket);
            }
            Some(core) => self.emit_around_internal_entries(run, core),
        }
        self.requests.tickets.forget();
    }

    /// Hands out a run. What a leadership of ours appended for itself (its opening no-op, a read's
    /// place; the first of them at `core`) was proposed by nobody: it goes alone, without a ticket.
    #[cold]
    fn emit_around_internal_entries(&mut self, run: Run, core: LogIndex) {
        let (mut rest, mut core) = (Some(run), Some(core));
        while let Some(run) = rest {
            let (part, of_core) = match core.filter(|index| *index <= run.last()) {
                Some(index) if index == run.first() => (run.prefix(index), true),
                Some(index) => (run.prefix(index.prev()), false),
                None => (Some(run.clone()), false),
            };
            let Some(part) = part else { return };
            let next = part.last().next();
            rest = run.suffix(next);
            let ticket = self.requests.tickets.applied(part.term(), part.first(), part.last());
            core = self.requests.tickets.next_of_core(part.term(), next);
            self.emit_apply(part, ticket.filter(|_| !of_core));
        }
    }

    #[inline]
    pub(crate) fn emit_apply(&mut self, run: Run, first_ticket: Option<Ticket>) {
        let Extent { last, bytes, .. } = run.extent();
        self.machine.applying.push((last, bytes));
        self.machine.applying_bytes = self.machine.applying_bytes.saturating_add(bytes);
        self.outbox.emit(|| {
            let entries = Entries::from(run);
            Output::Apply(Apply { entries, first_ticket, skipped: false })
        });
    }

    /// Asks for what is next and has left memory, in pieces worth a read of the disk: while the machine
    /// has work, half a window is waited for, however often it tells how far it is.
    fn fetch_for_apply(&mut self, first: LogIndex, ready: LogIndex, room: u64, bytes_max: u64) {
        let halves = [
            (room, self.options.apply_inflight_entries_max),
            (bytes_max, self.options.apply_inflight_bytes_max),
        ];
        let small = halves.iter().any(|(free, all)| free.saturating_mul(2) < *all);
        if small && self.machine.applying.first().is_some() {
            return;
        }
        let most = first.plus(room.saturating_sub(1));
        let last = ready.min(self.log.tail().first().prev()).min(most);
        self.fetch_for_machine((first, last), bytes_max);
    }

    /// Reads back entries that have left memory, for the machine or what is said of it.
    pub(crate) fn fetch_for_machine(&mut self, wanted: (LogIndex, LogIndex), bytes_max: u64) {
        let mut fetch = core::mem::take(&mut self.machine.fetch);
        self.ask(&mut fetch, wanted, bytes_max, FetchPurpose::Apply);
        self.machine.fetch = fetch;
    }

    /// Asks for the last entry, if nobody told its label: a leader goes on from there. Returns
    /// whether it is awaited.
    pub(crate) fn awaits_last_label(&mut self) -> bool {
        if self.last_label.is_none() {
            // The entry itself may be gone, but its snapshot tells.
            self.set_log_end(self.log_end_in_snapshot());
        }
        let last = self.log.last_index();
        let known = self.last_label.is_some() || last <= self.log.base().index;
        if !known {
            self.fetch_for_machine((last, last), u64::MAX);
        }
        !known
    }

    /// Asks the driver for entries, unless a request is open or was refused just now.
    pub(crate) fn ask(
        &mut self,
        fetch: &mut Fetch,
        wanted: (LogIndex, LogIndex),
        bytes_max: u64,
        purpose: FetchPurpose,
    ) {
        let number = self.fetches.saturating_add(1);
        let (now, usual_ns) = (self.now, self.options.election_max_ns);
        let Some((number, first, last)) = fetch.ask(number, wanted, now, usual_ns) else { return };
        self.fetches = self.fetches.max(number);
        let id = FetchId { tag: self.writes.tag(), number };
        let ask = ReadEntries { id, first, last, bytes_max, purpose };
        self.outbox.push_back(Output::ReadEntries(ask));
    }
}
