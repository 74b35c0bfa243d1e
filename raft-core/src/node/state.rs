//! The fields of a node that belong together.
//!
//! Each group is in memory as it stands here, as the node is: first what replication needs.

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

/// When this node campaigns, and how it asks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct Election {
    /// When the election timer runs out.
    pub(crate) at: Instant,
    pub(crate) jitter: Jitter,
    /// While asking for votes: when to ask again. Of a follower: when it last gave its vote.
    pub(crate) retry_at: Instant,
    /// In this boot; few enough for half a word.
    pub(crate) pre_vote_rounds: u32,
    /// It left others the time to stand first.
    pub(crate) waited: bool,
    /// It knows of no leader, and refused a candidate for its log or was long unopposed: perhaps it
    /// alone can win.
    pub(crate) needed: bool,
    /// Elections that it lost since somebody led, after its own vote had taken long to write.
    pub(crate) slow_losses: u8,
    /// Of priority 0: timeouts after which a quorum would have elected it, and still nobody led.
    pub(crate) unopposed: u8,
}

/// The machine as seen from here: what it was given and how far it is.
#[derive(Clone, Debug, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct Machine {
    /// Highest index handed out for apply.
    pub(crate) handed: LogIndex,
    pub(crate) applied: LogIndex,
    /// What was handed out and is not yet applied: last index and bytes of each output.
    pub(crate) applying: SmallQueue<(LogIndex, u64)>,
    pub(crate) applying_bytes: u64,
    /// Entries that are next and have left memory: the request for them, and what came back.
    pub(crate) fetch: Lazy<Fetch>,
    pub(crate) fetched: Option<Box<Entries>>,
    pub(crate) backlog: Lazy<Backlog>,
    /// Where it failed.
    pub(crate) failed: Lazy<Option<ApplyFailure>>,
}

/// What this node promised to leaders: to elect nobody else for a while.
#[derive(Clone, Debug, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct OwnPromise {
    /// Until when the promises to leaders of this boot bind it.
    pub(crate) until: Instant,
    /// What it says in its answers of the newest of them.
    pub(crate) ns: u64,
    /// Until when one of them binds it that a leader may have built a lease on.
    pub(crate) stated_until: Instant,
    /// The promise found on disk: no ordinary vote for this long after boot.
    pub(crate) boot_ns: u64,
}

/// What was asked for and has not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct Requests {
    pub(crate) tickets: Tickets,
    /// Ranges of proposals that ended and are not yet reported.
    pub(crate) ended: Lazy<Vec<(EndedRange, Outcome)>>,
    pub(crate) deferred: Lazy<Deferred>,
    pub(crate) operations: Lazy<Operations>,
    pub(crate) reads: Lazy<ReadQueue>,
}
