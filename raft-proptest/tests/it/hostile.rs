//! Tests that no input from a peer, disk, state machine or client makes a node violate its
//! invariants.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
};

use proptest::{prelude::*, test_runner::TestRunner};
use raft_core::{Boot, BootId, Instant, Message, Node, Options};
use raft_proptest::{
    rig::{Counts, Rig},
    strategy::{
        ids::{blank, boot, options, voters},
        input::{Move, hostile_moves, orderly_moves},
        message::{Scene, hostile, valid},
    },
};

use crate::{config, is_full_size, rerun};

/// Returns the number by which these tests divide their cases once more below the full size, because
/// each case has hundreds of moves.
fn extra_divisor() -> u32 {
    if is_full_size() { 1 } else { 4 }
}

fn at_least(count: u64) -> u64 {
    crate::at_least(count).div_ceil(extra_divisor().into())
}

fn play(options: Options, boot: Boot, moves: &[Move]) -> Result<Rig, TestCaseError> {
    let mut rig = Rig::boot(options, boot).expect("a legal disk boots");
    for (number, next) in moves.iter().enumerate() {
        if let Err(violation) = rig.play(next) {
            let status = rig.node().status();
            return Err(TestCaseError::fail(format!(
                "move {number}, {next:?}: {violation}\nnode: {status}"
            )));
        }
    }
    Ok(rig)
}

/// Runs `cases` generated lists of moves and returns the sum of their counters.
fn play_all(cases: u32, moves: impl Strategy<Value = Vec<Move>>) -> Counts {
    let total = Cell::new(Counts::default());
    let inputs = (options(), boot(), moves);
    let result =
        TestRunner::new(config(cases / extra_divisor())).run(&inputs, |(options, boot, moves)| {
            let rig = play(options, boot, &moves)?;
            total.set(total.get().and(rig.counts()));
            Ok(())
        });

    if let Err(failure) = result {
        panic!("{failure}\n{}", rerun("hostile"));
    }
    total.get()
}

#[test]
fn hostile_inputs_violate_no_invariant() {
    let total = play_all(600, hostile_moves(400));
    println!("{total:?}");

    assert!(total.steps >= at_least(100_000), "too few inputs: {total:?}");
    assert!(total.refused >= at_least(20_000), "too few rejected inputs: {total:?}");
    assert!(
        total.by_role.iter().all(|steps| *steps >= at_least(5_000)),
        "a role is missing: {total:?}"
    );
    assert!(total.applies >= at_least(1_000), "too few applies: {total:?}");
    assert!(total.fetches >= at_least(500), "too few reads of the log: {total:?}");
    assert!(total.installs >= at_least(10), "too few snapshots: {total:?}");
}

#[test]
fn every_kind_of_message_is_generated() {
    let boot = Boot::new(BootId(1), 1, blank(), voters(3));
    let node = Node::boot(Options::default(), boot, Instant(0)).expect("an empty disk boots");

    for (strategy, name) in [(hostile().boxed(), "hostile"), (valid().boxed(), "valid")] {
        let generated = RefCell::new(BTreeSet::new());
        TestRunner::new(ProptestConfig { cases: 4_000, ..config(4_000) })
            .run(&strategy, |sketch| {
                let scene = Scene { node: &node, voters: 3, asked: None, reading: None, round: 1 };
                generated.borrow_mut().insert(sketch.envelope(&scene).message.name());
                Ok(())
            })
            .unwrap();

        let all: BTreeSet<&str> = Message::NAMES.into_iter().collect();
        assert_eq!(generated.into_inner(), all, "{name}");
    }
}

#[test]
fn a_node_makes_progress_on_valid_inputs() {
    let total = play_all(400, orderly_moves(200));
    println!("{total:?}");
    assert!(total.applies >= at_least(1_000), "too few applies: {total:?}");
    assert!(total.fetches >= at_least(500), "too few reads of the log: {total:?}");
}
