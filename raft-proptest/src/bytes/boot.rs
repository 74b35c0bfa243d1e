//! A fuzz harness that interprets bytes as the disk contents from which a node boots.
//!
//! For any combination of hard state, snapshot, log summary and special entries, either the boot
//! must fail with a specific error, or the node must keep its internal invariants while it is
//! polled and ticked.

use raft_core::{
    Boot, BootError, BootId, Configuration, Entry, Incarnation, Input, Instant, LogIndex,
    LogPosition, Node, NodeId, Options, Output, Term, TermRun,
};

use super::{
    arbitrary::{self, hard_state},
    source::Source,
};

/// The number of consecutive outputs after which a node is assumed to be in an endless loop.
const OUTPUTS_MAX: usize = 10_000;

/// Generates options with limits that are small enough to be reached. Some combinations are
/// invalid.
pub(super) fn arbitrary_options(source: &mut Source<'_>) -> Options {
    let mut options = Options::default();
    options.pre_vote = !source.rarely(3);
    options.check_quorum = !source.rarely(4);
    options.lease = source.rarely(4);
    options.notes = source.rarely(4);
    options.level = if source.rarely(4) { 0 } else { 1 };

    if source.flag() {
        options.append_entries_max = 1 + source.below(4) as u64;
        options.append_bytes_max = 1 + source.below(64) as u64;
        options.inflight_messages_max = 1 + u32::from(source.byte() % 4);
        options.persist_inflight_max = 1 + u32::from(source.byte() % 3);
        options.tail_entries_max = 4 + source.below(24) as u64;
        options.proposals_max = 1 + source.below(8) as u64;
        options.reads_max = 1 + u32::from(source.byte() % 4);
        options.term_runs_max = 2 + u32::from(source.byte() % 16);
    }
    options
}

fn arbitrary_boot(source: &mut Source<'_>) -> Boot {
    let hard = hard_state(source);
    let initial = match source.byte() % 4 {
        0 => Configuration::default(),
        1 => arbitrary::configuration(source),
        _ => Configuration::new([1, 2, 3].map(NodeId)).unwrap_or_default(),
    };
    let (boot_id, seed) = (BootId(source.near(1)), source.word());
    let snapshot = source.rarely(2).then(|| {
        let base = LogPosition::new(Term(source.near(2)), LogIndex(source.near(5)));
        arbitrary::meta(source, base)
    });
    let mut boot = Boot::from_log::<Entry>(boot_id, seed, hard, initial, snapshot, []);
    let state = boot.tamper();

    // The log usually starts directly after the snapshot, and its terms usually increase from 1.
    let mut at = LogPosition::new(Term(source.near(1)), LogIndex(source.near(state.first.0)));
    let mut terms = Vec::new();
    for _ in 0..source.below(6) {
        terms.push(TermRun { first: at.index, term: at.term });
        at = LogPosition::new(
            Term(source.near(at.term.0.saturating_add(1))),
            LogIndex(source.near(at.index.0.saturating_add(2))),
        );
    }

    state.last_stamp = source.number();
    if let Some(run) = terms.first() {
        (state.first, state.last, state.last_label) = (run.first, at.index, None);
    }
    state.terms = terms;
    state.last = LogIndex(source.near(state.last.0));
    state.first = LogIndex(source.near(state.first.0));
    state.applied = LogIndex(source.near(state.applied.0));
    if !source.rarely(3) {
        state.hard_state.term = state.hard_state.term.max(at.term);
        state.hard_state.incarnation = state.hard_state.incarnation.max(Incarnation(1));
    }

    for _ in 0..source.below(3) {
        let position = arbitrary::position(source, at);
        state.marks.push((position, arbitrary::entry(source, position.index.0)));
    }
    boot
}

/// Boots a node from options and disk contents generated from `bytes`, then polls and ticks it a
/// few times. Returns the error if the boot fails, and `None` if it succeeds.
///
/// # Panics
/// Panics if a node that booted violates one of its internal invariants.
pub fn fuzz_boot(bytes: &[u8]) -> Option<BootError> {
    let mut source = Source::new(bytes);
    let options = arbitrary_options(&mut source);
    let boot = arbitrary_boot(&mut source);
    let now = Instant(source.near(1_000_000_000));
    let mut node = match Node::boot(options, boot, now) {
        Ok(node) => node,
        Err(error) => return Some(error),
    };
    check(&node);

    let mut time = now;
    for _ in 0..4 {
        let mut polls_left = OUTPUTS_MAX;
        while let Some(output) = node.poll() {
            if let Output::Persist(write) = output {
                let _ = node.step(time, Input::Persisted(write.ack));
            }
            check(&node);
            polls_left -= 1;
            assert!(
                polls_left > 0,
                "inv:bounded: the node still emits outputs after {OUTPUTS_MAX} polls"
            );
        }

        time = node.deadline().unwrap_or(time).max(time);
        let _ = node.step(time, Input::Tick);
        check(&node);
    }

    let _ = node.status().to_string();
    None
}

#[track_caller]
pub(super) fn check(node: &Node) {
    if let Err(violation) = node.check() {
        panic!("Node::check failed: {violation}; status: {}", node.status());
    }
}
