//! Reading of entries back from disk, for the state machine or for a lagging peer.

use alloc::boxed::Box;

use crate::{
    error::{HaltReason, Rejected},
    log::{Entries, Run},
    node::{Node, replicate::log_end::LogEnd, validate::is_supported},
    output::{Output, ReadEntries},
    peer::progress::ProgressState,
    storage::{
        DisableReason,
        fetch::{Fetch, FetchFailure, FetchId, FetchPurpose},
    },
    types::{Instant, LogIndex, NodeId, Role},
};

/// The `bytes_max` of a read whose size is limited only by its range of indexes.
const NO_BYTE_LIMIT: u64 = u64::MAX;

/// A `ReadEntries` request that the driver has not responded to.
struct PendingFetch {
    /// The peer that needs the entries, or `None` for the state machine.
    peer: Option<NodeId>,
    first: LogIndex,
    last: LogIndex,
    /// When the entries were first requested.
    since: Instant,
}

impl Node {
    /// Requests the entry at `index` from disk, to look up its digest, timestamp or label.
    ///
    /// A node tracks one read for each peer and one for itself. A look-up therefore shares the
    /// latter with the entries that are read for the state machine.
    pub(crate) fn fetch_entry(&mut self, index: LogIndex) {
        self.fetch_for_machine(index, index, NO_BYTE_LIMIT);
    }

    /// Requests the entries `first..=last` from disk for this node's own use, unless such a read is
    /// already pending.
    pub(crate) fn fetch_for_machine(&mut self, first: LogIndex, last: LogIndex, bytes_max: u64) {
        let mut fetch = core::mem::take(&mut self.machine.fetch);
        self.request_entries(&mut fetch, first, last, bytes_max, FetchPurpose::Apply);
        self.machine.fetch = fetch;
    }

    /// Emits `ReadEntries` if `fetch` is idle, or repeats its pending request if that is overdue.
    pub(crate) fn request_entries(
        &mut self,
        fetch: &mut Fetch,
        first: LogIndex,
        last: LogIndex,
        bytes_max: u64,
        purpose: FetchPurpose,
    ) {
        let number = self.fetches.saturating_add(1);
        let timeout_ns = self.options.election_max_ns;
        let Some((number, first, last)) = fetch.request(number, first, last, self.now, timeout_ns)
        else {
            return;
        };

        self.fetches = self.fetches.max(number);
        let id = FetchId { tag: self.writes.tag(), number };
        let request = ReadEntries { id, first, last, bytes_max, purpose };
        self.outbox.push_back(Output::ReadEntries(request));
    }

    /// Stores entries that were read back from disk, to be sent to `peer`.
    pub(crate) fn on_entries_for_peer(&mut self, peer: NodeId, first: LogIndex, entries: Entries) {
        let Some(peer) = self.peer_mut(peer) else { return };
        // Discard the entries if the peer's next index has changed since the read was requested.
        if peer.progress.next == first && peer.progress.state != ProgressState::Probe {
            peer.progress.fetched = Some(Box::new(entries));
        }
    }

    /// Handles the response to the `ReadEntries` request `id`. Halts the node if the entries do not
    /// match the request or the term index.
    pub(crate) fn on_entries_read(
        &mut self,
        id: FetchId,
        entries: Entries,
    ) -> Result<(), Rejected> {
        let Some(PendingFetch { peer, first, last, since }) = self.pending_fetch(id) else {
            return Err(Rejected::Stale);
        };
        let timeout_ns = self.options.election_max_ns;
        if first < self.log.base().index {
            // The range has been compacted since the request, so the entries can no longer be
            // verified.
            self.close_fetch(peer, Fetch::answered(since, self.now, timeout_ns));
            return Ok(());
        }

        let is_in_range = entries.first() == Some(first)
            && entries.last().is_some_and(|position| position.index <= last);
        let mismatch = entries.runs().iter().find(|run| {
            self.log.term_at(run.first()) != Some(run.term())
                || self.log.term_at(run.last()) != Some(run.term())
        });
        if !is_in_range || mismatch.is_some() {
            let index = mismatch.map_or(first, Run::first);
            self.halt(HaltReason::ReadMismatch { index });
            return Ok(());
        }

        self.close_fetch(peer, Fetch::answered(since, self.now, timeout_ns));
        if let Some(unknown) = entries.iter().find(|entry| !is_supported(entry, self.options.level))
        {
            // A newer version wrote this entry, and this version must not proceed past it.
            let index = unknown.position.index;
            let kind = unknown.entry.kind.0;
            self.disable_for(DisableReason::UnsupportedEntry { index, kind });
            return Ok(());
        }

        self.check_fetched(&entries);
        if self.last_label.is_none()
            && let Some(run) = entries.runs().last()
            && run.last() == self.log.last_index()
        {
            self.set_log_end(run.newest().map(LogEnd::of));
        }

        match peer {
            Some(peer) => self.on_entries_for_peer(peer, first, entries),
            None => self.on_entries_for_apply(entries),
        }

        // A candidate that skipped the election timeout may have collected its votes while it was
        // still reading its last entry's label from disk.
        if self.role() == Role::Candidate {
            self.tally_votes();
        }
        Ok(())
    }

    /// Handles a failed `ReadEntries` request: retries later if the storage was busy, and otherwise
    /// halts.
    pub(crate) fn on_entries_failed(
        &mut self,
        id: FetchId,
        failure: FetchFailure,
    ) -> Result<(), Rejected> {
        let Some(PendingFetch { peer, .. }) = self.pending_fetch(id) else {
            return Err(Rejected::Stale);
        };

        match failure {
            FetchFailure::Busy => {
                let later = self.now.plus(self.options.heartbeat_ns);
                self.close_fetch(peer, Fetch::Later(later));
            }
            FetchFailure::Compacted | FetchFailure::Broken => self.halt(HaltReason::ReadBroken),
        }
        Ok(())
    }

    fn pending_fetch(&self, id: FetchId) -> Option<PendingFetch> {
        if id.tag != self.writes.tag() {
            return None;
        }

        let matching = |peer: Option<NodeId>, fetch: &Fetch| match *fetch {
            Fetch::Open { number, first, last, since, .. } if number == id.number => {
                Some(PendingFetch { peer, first, last, since })
            }
            _ => None,
        };
        if let Some(pending) = matching(None, &self.machine.fetch) {
            return Some(pending);
        }
        self.peers.iter().find_map(|peer| matching(Some(peer.id), &peer.progress.fetch))
    }

    /// Sets the state of the read for `peer`, or for the state machine if `peer` is `None`.
    fn close_fetch(&mut self, peer: Option<NodeId>, state: Fetch) {
        let Some(id) = peer else {
            self.machine.fetch.set(state);
            return;
        };
        if let Some(peer) = self.peer_mut(id) {
            peer.progress.fetch.set(state);
        }
    }
}
