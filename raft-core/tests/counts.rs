//! Counts the messages, bytes, writes, allocations and memory that a committed entry costs.
//!
//! Unlike timings, these counts do not depend on the hardware, so most tests assert exact values.

#[path = "../perf/core/src/cell.rs"]
#[expect(dead_code, reason = "the bench uses more of it")]
mod cell;
#[path = "../perf/core/src/ours.rs"]
#[expect(dead_code, reason = "the bench uses more of it")]
mod ours;

use std::{collections::BTreeMap, sync::Arc};

use allocation_counter::measure;
use bytes::Bytes;
use cell::payloads;
use ours::{Cluster, LOG_BOUND, Link};
use raft_core::{Envelope, Message, Node, Options, Persist};

/// A link that counts the messages, entries, payload bytes and writes of a cluster.
#[derive(Default)]
struct Counting {
    messages: BTreeMap<&'static str, u64>,
    entries: u64,
    payload_bytes: u64,
    persists: u64,
}

impl Link for Counting {
    fn carry(&mut self, envelope: Box<Envelope>) -> Box<Envelope> {
        *self.messages.entry(envelope.message.name()).or_default() += 1;
        if let Message::AppendEntries(append) = &envelope.message {
            self.entries += append.entries.len();
            self.payload_bytes += append.entries.len_bytes();
        }
        envelope
    }

    fn on_persist(&mut self, _: &Persist) {
        self.persists += 1;
    }
}

const ENTRIES: u64 = 8 * LOG_BOUND;
const BYTES: usize = 16;

/// The number of entries after which a node updates the durable log position in its hard state.
/// That write carries a boxed hard state, which costs one allocation.
const MARK_STRIDE: u64 = 1_024;

/// Returns the number of allocations that `nodes` nodes make in one run to update the durable log
/// position in their hard state.
const fn hard_state_allocations(nodes: u64) -> u64 {
    nodes * (ENTRIES / MARK_STRIDE)
}

/// The counts from one run of [`ENTRIES`] entries.
struct Counts {
    link: Counting,
    /// The number of allocations, excluding the boxes of the final commit notices.
    allocations: u64,
}

/// Returns a cluster that has run long enough for all queues to reach their steady-state capacity.
fn warmed_up(nodes: usize, bound: u64, per_round: usize, window: usize) -> Cluster<Counting> {
    let mut cluster = Cluster::elected(nodes, bound, Counting::default());
    cluster.run(payloads(2 * LOG_BOUND as usize, BYTES), per_round, window);
    cluster
}

fn count(nodes: usize, per_round: usize, window: usize) -> Counts {
    let mut cluster = warmed_up(nodes, LOG_BOUND, per_round, window);

    // Reset the values but keep the keys, so that counting does not allocate.
    let link = cluster.link();
    link.messages.values_mut().for_each(|count| *count = 0);
    link.entries = 0;
    link.payload_bytes = 0;
    link.persists = 0;

    let payloads = payloads(ENTRIES as usize, BYTES);
    let heap = measure(|| cluster.run(payloads, per_round, window));
    let link = core::mem::take(cluster.link());

    // A reply reuses the box of its append, and the next append reuses the box of that reply.
    // Commit notices get no reply, so each of them costs one box.
    let notices = nodes as u64 - 1;
    Counts { link, allocations: heap.count_total - notices }
}

impl Counts {
    fn messages(&self, name: &str) -> u64 {
        self.link.messages.get(name).copied().unwrap_or(0)
    }
}

/// Asserts that each round cost one append and one reply per follower and one write per node, and
/// that each follower got one commit notice after the last round.
#[track_caller]
fn assert_traffic(counts: &Counts, nodes: u64, rounds: u64) {
    let peers = nodes - 1;
    assert_eq!(counts.messages("AppendEntries"), peers * (rounds + 1), "appends");
    assert_eq!(counts.messages("AppendReply"), peers * rounds, "answers");
    assert_eq!(counts.link.messages.values().sum::<u64>(), peers * (2 * rounds + 1), "messages");
    assert_eq!(counts.link.entries, peers * ENTRIES, "each entry is sent to each peer once");
    assert_eq!(counts.link.payload_bytes, peers * ENTRIES * BYTES as u64);
    assert_eq!(counts.link.persists, nodes * rounds, "writes");
}

#[test]
fn one_proposal_a_round_costs_one_allocation() {
    let counts = count(3, 1, 1);
    assert_traffic(&counts, 3, ENTRIES);
    // The one allocation per round is the chunk that holds the entry.
    assert_eq!(counts.allocations, ENTRIES + hard_state_allocations(3));
}

#[test]
fn sixty_four_proposals_a_round_share_messages_writes_and_allocations() {
    let counts = count(3, 64, 1);
    assert_traffic(&counts, 3, ENTRIES / 64);
    assert_eq!(counts.allocations, 2 * (ENTRIES / 64) + hard_state_allocations(3));
}

#[test]
fn a_thousand_proposals_a_round_share_messages_writes_and_allocations() {
    let counts = count(3, 1_024, 1);
    assert_traffic(&counts, 3, ENTRIES / 1_024);
    assert_eq!(counts.allocations, 2 * (ENTRIES / 1_024) + hard_state_allocations(3));
}

#[test]
fn pipelining_costs_nothing_more() {
    let counts = count(3, 1_024, cell::PIPELINE);
    assert_traffic(&counts, 3, ENTRIES / 1_024);

    // Until the first reply arrives, each append except the first needs a new box. At the end, the
    // last rounds are acknowledged together, so each node applies several runs of entries in one
    // batch, which takes three allocations. One more allocation is the driver's list of rounds.
    let boxes = 2 * (cell::PIPELINE as u64 - 1);
    assert_eq!(
        counts.allocations,
        2 * (ENTRIES / 1_024) + boxes + 3 * 3 + 1 + hard_state_allocations(3)
    );
}

#[test]
fn five_nodes_cost_four_appends_a_round() {
    let counts = count(5, 64, 1);
    assert_traffic(&counts, 5, ENTRIES / 64);
    assert_eq!(counts.allocations, 2 * (ENTRIES / 64) + hard_state_allocations(5));
}

#[test]
fn a_fresh_node_of_three_takes_at_most_two_kibibytes() {
    // All groups on a host share one `Options` value.
    let options = Arc::new(Options::default());
    let mut node = None;
    let heap = measure(|| node = Some(ours::fresh(Arc::clone(&options), 1, 1, 3)));

    assert_eq!(
        Arc::strong_count(&options),
        2,
        "a node whose settings are the options' shares them"
    );
    let held = size_of::<Node>() as u64 + heap.bytes_current.unsigned_abs();
    assert!(held <= 2_048, "{held} bytes, {} of them in the node itself", size_of::<Node>());
}

/// The size of the vector that holds the payloads of a run. The run frees this vector.
const LIST_BYTES: i64 = (ENTRIES as usize * size_of::<Bytes>()) as i64;
const PAYLOAD_BYTES: i64 = ENTRIES as i64 * BYTES as i64;

#[test]
fn an_entry_of_sixteen_bytes_is_held_in_eighty() {
    // Include batch sizes that are not powers of two.
    for per_round in [64, 100, 600, 1_024] {
        let mut cluster = warmed_up(3, u64::MAX, per_round, 1);
        let more = payloads(ENTRIES as usize, BYTES);

        // The three nodes share the entries. Each node has its own lists of entry runs, in memory
        // and in its store.
        let heap = measure(|| cluster.run(more, per_round, 1));

        let held = heap.bytes_current + LIST_BYTES + PAYLOAD_BYTES;
        let bytes_per_entry = held / i64::try_from(ENTRIES).unwrap();
        assert!(bytes_per_entry <= 80, "{per_round} a round: {bytes_per_entry} bytes an entry");
    }
}

#[test]
fn the_memory_of_a_bounded_log_does_not_grow() {
    let mut cluster = warmed_up(3, LOG_BOUND, 64, 1);
    for lap in 1..=4 {
        let more = payloads(ENTRIES as usize, BYTES);

        // The log is bounded, so compaction frees as many payloads as the run adds.
        let heap = measure(|| cluster.run(more, 64, 1));
        assert_eq!(heap.bytes_current, -LIST_BYTES - PAYLOAD_BYTES);
        let applied = cluster.machines()[0].applied;
        assert_eq!(applied, 2 * LOG_BOUND + lap * ENTRIES);
    }
}
