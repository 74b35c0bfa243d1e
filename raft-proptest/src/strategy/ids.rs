//! Strategies for the ids, configurations, options and boot data of a node.
//!
//! The generated options limit windows and queues to a few items, so that short tests reach every
//! limit. All generated options are valid.

use proptest::prelude::*;
use raft_core::{
    Boot, BootId, ClusterId, Configuration, Entry, GroupId, HardState, Incarnation, LogIndex,
    LogPosition, NodeId, Options, Term,
};

use super::log::terms;
use crate::bytes::arbitrary;

/// The cluster id that all strategies use.
pub const CLUSTER: ClusterId = arbitrary::CLUSTER;
/// The group id that all strategies use.
pub const GROUP: GroupId = arbitrary::GROUP;

/// Returns a configuration whose voters are the nodes 1 to `count`.
///
/// # Panics
/// Panics if `count` is 0 or greater than [`Configuration::VOTERS_MAX`].
#[must_use]
#[expect(clippy::expect_used, reason = "a caller's mistake in a test")]
pub fn voters(count: u64) -> Configuration {
    Configuration::new((1..=count).map(NodeId)).expect("1 to 9 voters")
}

/// Returns the hard state of an unused disk of node 1.
#[must_use]
pub const fn blank() -> HardState {
    HardState::new(CLUSTER, GROUP, NodeId(1), Incarnation(1))
}

/// Generates valid options whose limits are small enough for a short test to reach.
pub fn options() -> impl Strategy<Value = Options> {
    let windows = (1..4_u32, 16..200_u64, 1..5_u64, 8..100_u64, 1..4_u32);
    let queues = (1..5_u64, 8..64_u64, 5..24_u64, 64..400_u64, 1..12_u64, 1..6_u32);

    let flags = any::<(bool, bool, bool)>();

    (windows, queues, flags).prop_map(|(windows, queues, (pre_vote, check_quorum, notes))| {
        let mut options = Options::default();

        let (inflight_messages, inflight_bytes, append_entries, append_bytes, writes) = windows;
        options.inflight_messages_max = inflight_messages;
        options.inflight_bytes_max = inflight_bytes;
        options.append_entries_max = append_entries;
        options.append_bytes_max = append_bytes;
        options.persist_inflight_max = writes;

        let (apply_entries, apply_bytes, tail_entries, tail_bytes, proposals, reads) = queues;
        options.apply_inflight_entries_max = apply_entries;
        options.apply_inflight_bytes_max = apply_bytes;
        options.tail_entries_max = tail_entries;
        options.tail_bytes_max = tail_bytes;
        options.proposals_max = proposals;
        options.reads_max = reads;

        options.entry_bytes_max = 48;
        options.pre_vote = pre_vote;
        options.check_quorum = check_quorum;
        options.notes = notes;

        options
    })
}

/// Generates boot data for node 1 in a group of one to five voters, with a log of up to twelve
/// entries.
pub fn boot() -> impl Strategy<Value = Boot> {
    (1..=5_u64, terms(12), 0..3_u64, any::<u64>(), 0..4_u64).prop_map(
        |(count, log, terms_ahead, seed, vote)| boot_data(count, &log, terms_ahead, seed, vote),
    )
}

fn boot_data(count: u64, log: &[u64], terms_ahead: u64, seed: u64, vote: u64) -> Boot {
    let mut hard = blank();
    hard.term = Term(log.last().unwrap_or(&0).saturating_add(terms_ahead));
    hard.vote = (hard.term > Term::ZERO && vote > 0 && vote <= count).then_some(NodeId(vote));

    let entries = log.iter().zip(1..).map(|(term, index)| {
        (LogPosition::new(Term(*term), LogIndex(index)), Entry { stamp: index, ..Entry::default() })
    });
    let mut boot = Boot::from_log(BootId(1), seed, hard, voters(count), None, entries);
    // The rig restarts the node without a disk id too.
    boot.tamper().omits_disk_id = true;

    // Most drivers supply the last entry's application-defined label. Without it, the node reads
    // that entry from its store before it campaigns.
    boot.tamper().last_label = (!seed.is_multiple_of(4)).then_some(0);
    boot
}
