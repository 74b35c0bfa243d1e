//! The property tests and the tests of the conformance kit, in one binary with one module per subject.
//!
//! Cases are generated from a fixed seed, so every run is the same. Set `PROPTEST_RNG_SEED` to use
//! another seed and `PROPTEST_CASES` to change the number of cases. A failing case is saved in
//! `proptest-regressions` and runs first from then on.
//!
//! The property tests run at most a quarter of their cases, and the slowest tests of stores crash at
//! a sample of their steps, unless `FULL_SIZE` is set, as in `.ci/nightly/properties`.

use proptest::test_runner::{Config, FileFailurePersistence, RngSeed};

mod bytes;
mod conform;
mod exported;
mod follower;
mod hostile;
mod leader;
mod recorder;
mod runtime_store;
mod serde;
mod sim;
mod wire;

/// The default seed. Its value is arbitrary, but fixed so that runs are reproducible.
const SEED: u64 = 20_140_801;

fn is_full_size() -> bool {
    std::env::var_os("FULL_SIZE").is_some()
}

/// Returns the number of cases to run for a test that has `cases` at its full size.
fn sized(cases: u32) -> u32 {
    if is_full_size() { cases } else { cases / 4 }
}

/// Returns the numbers of disk operations after which a slow test cuts the power: all at the full
/// size, and otherwise every seventh.
fn crash_points() -> impl Iterator<Item = u32> {
    (0..).step_by(if is_full_size() { 1 } else { 7 })
}

/// Returns the lower bound for a count that must reach `count` at the full size. The bound shrinks
/// more than the number of cases, because the counts of a small run vary more.
fn at_least(count: u64) -> u64 {
    if is_full_size() { count } else { count / 8 }
}

/// Returns a proptest configuration with a fixed seed, and with `cases` cases at the full size, unless
/// the environment overrides them.
fn config(cases: u32) -> Config {
    let regressions = FileFailurePersistence::Direct("proptest-regressions/it.txt");
    let mut config = Config {
        failure_persistence: Some(Box::new(regressions)),
        max_shrink_iters: 4_096,
        ..Config::default()
    };

    let requested_cases = std::env::var("PROPTEST_CASES").ok().and_then(|text| text.parse().ok());
    config.cases = requested_cases.unwrap_or(sized(cases));
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(SEED);
    }
    config
}

/// Returns the line for failure messages that shows how to rerun the tests of `module`.
fn rerun(module: &str) -> String {
    format!("rerun: cargo test -p raft-proptest --test it {module}::")
}
