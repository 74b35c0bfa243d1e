//! Runs each byte-level fuzz harness briefly. Enough inputs must pass validation, and none may
//! cause a failure.

use raft_proptest::bytes::{
    boot::fuzz_boot,
    campaign::{Figures, Mode, run},
    mutate::Dice,
    steps::fuzz_steps,
    wire::fuzz_wire,
};

use crate::{at_least, sized};

/// Runs `work` without measuring its memory use.
fn unmeasured(work: &mut dyn FnMut()) -> u64 {
    work();
    0
}

fn campaign(mode: Mode, inputs: u32) -> Figures {
    let figures = run(mode, 7, 0, sized(inputs).into(), unmeasured);
    println!("{figures}");

    if let Some(broken) = &figures.broken {
        let mode = format!("{mode:?}").to_lowercase();
        panic!(
            "input {}: {}\nrerun: cargo run --release -p raft-proptest --example bytefuzz -- \
             {mode} --seed 7 --only {}",
            broken.number, broken.what, broken.number
        );
    }
    assert!(!figures.is_vacuous(mode), "too few inputs passed the first check: {figures}");
    figures
}

#[test]
fn every_decoded_frame_encodes_to_the_same_bytes() {
    let figures = campaign(Mode::Wire, 60_000);
    assert!(figures.percent(figures.meant) >= 10, "too few frames decode: {figures}");
    assert!(figures.errors.len() as u64 >= at_least(30), "too few kinds of error: {figures}");
}

#[test]
fn every_disk_boots_or_is_rejected_with_an_error() {
    let figures = campaign(Mode::Boot, 20_000);
    assert!(figures.errors.len() as u64 >= at_least(8), "too few kinds of error: {figures}");
}

#[test]
fn no_sequence_of_inputs_violates_an_invariant() {
    let figures = campaign(Mode::Steps, 1_500);
    let tally = figures.tally;
    assert!(
        tally.by_role.iter().all(|steps| *steps > at_least(200)),
        "a role is missing: {tally:?}"
    );
    assert!(tally.applied > at_least(500), "too few applied entries: {tally:?}");
    assert!(tally.restarts > at_least(500), "too few restarts: {tally:?}");
}

#[test]
fn the_harnesses_take_any_bytes() {
    for number in 0..u64::from(sized(2_000)) {
        let mut dice = Dice::new(3, number);
        let len = dice.below(300);
        let bytes = dice.bytes(len);
        fuzz_wire(&bytes);
        fuzz_boot(&bytes);
        if number < u64::from(sized(200)) {
            fuzz_steps(&bytes);
        }
    }

    fuzz_wire(&[]);
    fuzz_boot(&[]);
    fuzz_steps(&[]);
}

#[test]
fn an_input_is_determined_by_its_seed_and_number() {
    for mode in [Mode::Wire, Mode::Boot, Mode::Steps] {
        assert_eq!(mode.input(5, 77), mode.input(5, 77));
        assert_ne!(mode.input(5, 77), mode.input(6, 77));
    }
}

#[test]
fn statistics_do_not_depend_on_how_the_inputs_are_batched() {
    let mut sum = Figures::default();
    for batch in [0..100, 100..300, 300..500] {
        sum.add(run(Mode::Wire, 9, batch.start, batch.end, unmeasured));
    }

    assert_eq!(sum, run(Mode::Wire, 9, 0, 500, unmeasured));
}

#[test]
fn a_panic_stops_the_fuzz_campaign() {
    let figures = run(Mode::Wire, 9, 0, 500, |_| panic!("planted"));
    assert_eq!(figures.inputs, 1);
    assert_eq!(figures.broken.unwrap().what, "planted");
}
