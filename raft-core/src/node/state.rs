//! Groups of related fields of a node.
//!
//! Like the node itself, each struct is `repr(C)`, with the fields that replication needs first.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    base::{lazy::Lazy, rng::Jitter, small_queue::SmallQueue},
    error::ApplyFailure,
    log::Entries,
    output::Outcome,
    requests::{
        backlog::Backlog,
        deferred::Deferred,
        operations::Operations,
        read_queue::ReadQueue,
        tickets::{EndedRange, Tickets},
    },
    storage::fetch::Fetch,
    types::{Instant, LogIndex},
};

/// The election timer and campaign state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct Election {
    /// The time at which the election timer expires.
    pub(crate) at: Instant,
    pub(crate) jitter: Jitter,
    /// For a candidate, when to repeat its vote requests. For a follower, when it last cast or sent
    /// a vote.
    pub(crate) retry_at: Instant,
    /// The number of pre-vote rounds in this boot. 32 bits are sufficient.
    pub(crate) pre_vote_rounds: u32,
    /// Whether this node has already delayed its campaign to let better candidates go first.
    pub(crate) waited: bool,
    /// Whether this node may be the only one that can win. Set while no leader is known, if it
    /// rejected a candidate with an outdated log or no other node campaigned in time.
    pub(crate) needed: bool,
    /// The number of elections, since a leader was last known, in which this node's own vote was
    /// slow to persist and a voter rejected it. The count is capped.
    pub(crate) slow_losses: u8,
    /// For a node with priority 0, the number of timeouts at which a quorum would have elected it
    /// and there was still no leader. A timeout without such a quorum lowers the count by one.
    pub(crate) unopposed: u8,
}

impl Election {
    /// Creates the state at boot. `seed` determines the randomized timeouts.
    pub(crate) fn new(seed: u64, now: Instant) -> Self {
        Self {
            at: now,
            jitter: Jitter::new(seed),
            retry_at: now,
            pre_vote_rounds: 0,
            waited: false,
            needed: false,
            slow_losses: 0,
            unopposed: 0,
        }
    }
}

/// The node's view of its state machine's progress.
#[derive(Clone, Debug, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct Machine {
    /// The highest index emitted for applying.
    pub(crate) emitted: LogIndex,
    pub(crate) applied: LogIndex,
    /// The last index and payload bytes of each emitted output that is not yet acknowledged.
    pub(crate) applying: SmallQueue<(LogIndex, u64)>,
    pub(crate) applying_bytes: u64,
    /// The pending read of entries that are no longer cached. The result is stored in `fetched`.
    pub(crate) fetch: Lazy<Fetch>,
    pub(crate) fetched: Option<Box<Entries>>,
    pub(crate) backlog: Lazy<Backlog>,
    /// The entry that the state machine failed to apply, if any.
    pub(crate) failed: Lazy<Option<ApplyFailure>>,
}

impl Machine {
    /// Creates the state at boot, for a state machine that has reached `applied`.
    pub(crate) fn recovered(applied: LogIndex) -> Self {
        Self {
            emitted: applied,
            applied,
            applying: SmallQueue::default(),
            applying_bytes: 0,
            fetch: Lazy::default(),
            fetched: None,
            backlog: Lazy::default(),
            failed: Lazy::default(),
        }
    }

    /// Records that a snapshot at `index` was emitted for installing.
    pub(crate) fn on_install_emitted(&mut self, index: LogIndex) {
        // An install does not count against the limit on payload bytes in flight.
        let payload_bytes = 0;
        self.emitted = index;
        self.applying.push((index, payload_bytes));
    }

    /// Counts everything up to `index` as applied without executing it, as a witness does.
    pub(crate) fn skip_to(&mut self, index: LogIndex) {
        self.applying.clear();
        self.applying_bytes = 0;
        self.cancel_fetch();
        self.emitted = self.emitted.max(index);
        self.applied = index;
    }

    /// Abandons the pending read from disk, and drops any entries that were already read.
    pub(crate) fn cancel_fetch(&mut self) {
        self.fetch.clear();
        self.fetched = None;
    }
}

/// This node's vote promises: commitments to a leader not to help elect another node for some time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct OwnPromise {
    /// When this node's promises not to elect another leader expire, counting only those made since
    /// it started.
    pub(crate) until: Instant,
    /// How long this node promises, in append replies, not to elect another leader, in nanoseconds.
    /// It is 0 if leases are off.
    pub(crate) ns: u64,
    /// The expiry of this node's last promise not to vote on which a leader may have based a lease.
    pub(crate) stated_until: Instant,
    /// The duration, found on disk, of this node's promise not to elect another leader. The node
    /// grants no regular vote for this many nanoseconds after boot.
    pub(crate) boot_ns: u64,
}

impl OwnPromise {
    /// Creates the state at boot from the promise duration in the hard state.
    pub(crate) const fn recovered(boot_ns: u64) -> Self {
        Self { until: Instant(0), ns: 0, stated_until: Instant(0), boot_ns }
    }
}

/// The pending proposals, reads and operations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct Requests {
    pub(crate) tickets: Tickets,
    /// The proposals whose outcome is decided but not yet reported, as ranges of their handles.
    pub(crate) ended: Lazy<Vec<(EndedRange, Outcome)>>,
    pub(crate) deferred: Lazy<Deferred>,
    pub(crate) operations: Lazy<Operations>,
    pub(crate) reads: Lazy<ReadQueue>,
}
