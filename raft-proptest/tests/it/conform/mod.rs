//! Tests of the conformance kit: correct implementations must pass, and each injected bug must be
//! reported as the expected violation.

mod driver;
mod journal;
mod kv;
mod machine;
mod store;
mod streams;
mod transport;

use raft_proptest::conform::{Promise, Verdict};

/// Asserts that `verdict` reports a violation of `promise` with a reproduction of at most `steps`
/// steps.
#[track_caller]
fn assert_caught(verdict: Verdict, promise: Promise, steps: usize) {
    let broken = verdict.expect_err("the kit accepted a faulty implementation");
    println!("{broken}");
    assert_eq!(broken.promise, promise, "{broken}");
    assert!(broken.steps.len() <= steps, "it takes more than {steps} steps:\n{broken}");
}
