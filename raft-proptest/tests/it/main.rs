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

/// Returns a proptest configuration with `cases` cases and a fixed seed, unless the environment
/// overrides them.
fn config(cases: u32) -> Config {
    let asked = Config::default();
    let fixed = asked.rng_seed == RngSeed::Random;
    // 256 is proptest's default. Any other value was set in the environment and takes precedence.
    let many = asked.cases != 256;
    Config {
        cases: if many { asked.cases } else { cases },
        rng_seed: if fixed { RngSeed::Fixed(SEED) } else { asked.rng_seed },
        failure_persistence: Some(Box::new(FileFailurePersistence::Direct(
            "proptest-regressions/it.txt",
        ))),
        max_shrink_iters: 4_096,
        ..asked
    }
}

/// The default seed. Its value is arbitrary, but fixed so that runs are reproducible.
const SEED: u64 = 20_140_801;

/// Returns the line for failure messages that shows how to rerun the tests of `module`.
fn rerun(module: &str) -> String {
    format!("rerun: cargo test -p raft-proptest --test it {module}::")
}
