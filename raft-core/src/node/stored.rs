//! The serde representation of a node: one flat record, independent of how the fields are grouped
//! in memory.
//!
//! Recordings store the fields by position, so neither this record nor a type within it can gain,
//! lose or move a field. New state that affects decisions goes into `node/hints.rs`.

use alloc::{boxed::Box, sync::Arc, vec::Vec};

use crate::{
    base::{cached::Cached, lazy::Lazy, rng::Jitter, small_queue::SmallQueue},
    error::{ApplyFailure, HaltReason},
    input::{Accepted, Capacity},
    log::{Log, entries::Entries, skips::Skips},
    membership::{configuration::Configuration, markers::Markers, pending::Changes, seat::Seat},
    node::{
        Node,
        outbox::Outbox,
        stall::Watchdog,
        state::{Election, Machine, OwnPromise, Requests},
    },
    note::Note,
    options::Options,
    output::Outcome,
    peer::Peer,
    requests::{
        backlog::Backlog,
        deferred::Deferred,
        operations::Operations,
        read_queue::ReadQueue,
        tickets::{EndedRange, Tickets},
    },
    role::{answer::ReplyState, heard::KnownCommit, state::RoleState, transfer::Handover},
    settings::Settings,
    snapshot::state::Snapshots,
    status::Counters,
    storage::{
        DisableReason,
        fetch::Fetch,
        write_queue::{TrackedHardState, WriteQueue},
    },
    types::{BootId, Instant, LogIndex, NodeId, Role, Term},
};

#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename = "Node")]
pub(crate) struct StoredNode {
    outbox: Outbox,
    unsettled: bool,
    #[serde(rename = "calm")]
    fast: bool,
    clock_back: bool,
    #[serde(rename = "halt_told")]
    halt_reported: bool,
    quarantined: bool,
    was_member: bool,
    capacity: Capacity,
    own_seat: Seat,
    now: Instant,
    accepted: Accepted,
    options: Arc<Options>,
    peers: Vec<Peer>,
    snapshots: Box<Snapshots>,
    counters: Lazy<Counters>,
    role: RoleState,
    leader: Option<NodeId>,
    contact: Option<(NodeId, Instant)>,
    election_at: Instant,
    jitter: Jitter,
    answer: ReplyState,
    verified: LogIndex,
    commit: LogIndex,
    #[serde(rename = "handed")]
    emitted: LogIndex,
    applied: LogIndex,
    promised_until: Instant,
    promised_ns: u64,
    handover: Lazy<Handover>,
    hard: TrackedHardState,
    log: Log,
    #[serde(rename = "lane")]
    writes: WriteQueue,
    applying: SmallQueue<(LogIndex, u64)>,
    applying_bytes: u64,
    apply_fetch: Lazy<Fetch>,
    tickets: Tickets,
    last_stamp: u64,
    last_label: Option<u64>,
    backlog: Lazy<Backlog>,
    ended: Lazy<Vec<(EndedRange, Outcome)>>,
    configuration: Configuration,
    #[serde(rename = "marks")]
    markers: Markers,
    settings: Settings,
    boot_id: BootId,
    booted_at: Instant,
    boot_promise_ns: u64,
    retry_at: Instant,
    pre_vote_rounds: u32,
    apply_fetched: Option<Box<Entries>>,
    fetches: u64,
    deferred: Lazy<Deferred>,
    operations: Lazy<Operations>,
    changes: Lazy<Changes>,
    apply_failed: Lazy<Option<ApplyFailure>>,
    skips: Skips,
    #[serde(rename = "told_disabled")]
    reported_disabled: Lazy<Option<DisableReason>>,
    role_since: Instant,
    reads: Lazy<ReadQueue>,
    notes: Lazy<Vec<Note>>,
    announced: (Role, Term),
    halted: Lazy<Option<HaltReason>>,
    rejections: Lazy<Vec<u64>>,
    clock_regressions: u64,
    stated_until: Instant,
    #[serde(default)]
    heard: KnownCommit,
    #[serde(default)]
    waited: bool,
    #[serde(default)]
    slow_losses: u8,
    #[serde(default)]
    unopposed: u8,
    #[serde(default)]
    needed: bool,
    #[serde(default, rename = "pace")]
    watchdog: Lazy<Watchdog>,
}

/// Generates the conversions between a node and its flat record. Takes the fields that map
/// directly, followed by each group's fields with their stored names.
macro_rules! conversions {
    ($($field:ident)* $(; $group:ident: $Group:ident { $($inner:ident = $stored:ident),* })*) => {
        impl From<StoredNode> for Node {
            fn from(stored: StoredNode) -> Self {
                Self {
                    $($field: stored.$field,)*
                    $($group: $Group { $($inner: stored.$stored,)* },)*
                    due: Cached::default(),
                    spare: Cached::default(),
                }
            }
        }

        impl From<Node> for StoredNode {
            fn from(node: Node) -> Self {
                Self { $($field: node.$field,)* $($($stored: node.$group.$inner,)*)* }
            }
        }
    };
}

conversions! {
    outbox unsettled fast clock_back halt_reported quarantined was_member capacity own_seat now
    accepted options peers snapshots counters role leader contact answer verified commit
    handover hard log writes last_stamp last_label configuration markers settings boot_id
    booted_at fetches changes skips reported_disabled role_since notes announced halted rejections
    clock_regressions heard watchdog;
    election: Election {
        at = election_at, jitter = jitter, retry_at = retry_at, pre_vote_rounds = pre_vote_rounds,
        waited = waited, needed = needed, slow_losses = slow_losses, unopposed = unopposed
    };
    machine: Machine {
        emitted = emitted, applied = applied, applying = applying, applying_bytes = applying_bytes,
        fetch = apply_fetch, fetched = apply_fetched, backlog = backlog, failed = apply_failed
    };
    promise: OwnPromise {
        until = promised_until, ns = promised_ns, stated_until = stated_until,
        boot_ns = boot_promise_ns
    };
    requests: Requests {
        tickets = tickets, ended = ended, deferred = deferred, operations = operations,
        reads = reads
    }
}

#[cfg(feature = "postcard")]
impl Node {
    /// Gives access to the options, so that a recording can set those that the stored form lacks.
    pub(crate) fn restored_options(&mut self) -> &mut Options {
        Arc::make_mut(&mut self.options)
    }
}
