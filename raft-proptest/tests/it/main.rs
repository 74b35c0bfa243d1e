//! The property tests, in one binary with one module per subject.
//!
//! Cases are generated from a fixed seed, so every run is the same. Set `PROPTEST_RNG_SEED` to use
//! another seed and `PROPTEST_CASES` to change the number of cases. A failing case is saved in
//! `proptest-regressions` and runs first from then on.

use proptest::test_runner::{Config, FileFailurePersistence, RngSeed};

mod bytes;
mod exported;
mod follower;
mod hostile;
mod leader;
mod recorder;
mod serde;
mod sim;
mod wire;

/// The default seed. Its value is arbitrary, but fixed so that runs are reproducible.
const SEED: u64 = 20_140_801;

/// Returns a proptest configuration with `cases` cases and a fixed seed, unless the environment
/// overrides them.
fn config(cases: u32) -> Config {
    let regressions = FileFailurePersistence::Direct("proptest-regressions/it.txt");
    let mut config = Config {
        failure_persistence: Some(Box::new(regressions)),
        max_shrink_iters: 4_096,
        ..Config::default()
    };

    let requested_cases = std::env::var("PROPTEST_CASES").ok().and_then(|text| text.parse().ok());
    config.cases = requested_cases.unwrap_or(cases);
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(SEED);
    }
    config
}

/// Returns the line for failure messages that shows how to rerun the tests of `module`.
fn rerun(module: &str) -> String {
    format!("rerun: cargo test -p raft-proptest --test it {module}::")
}
