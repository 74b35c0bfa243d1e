//! The conformance kit, which tests whether your store, state machine, transport or driver provides
//! the guarantees that Raft relies on.
//!
//! You connect your code by implementing a small trait. The kit then runs it through random
//! sequences of operations and faults, including crashes. On a failure, the kit reports the
//! violated guarantee, the consequence for a Raft group, and a minimal list of steps that you can
//! paste into a regression test. `docs/embed/conformance.md` is a tutorial.
//!
//! | to test | implement | call |
//! |---|---|---|
//! | the storage underneath a [`Journal`](raft_core::driver::Journal) | [`JournalFile`] | [`Kit::journal`] |
//! | your own log store or a database | [`store::Store`] | [`Kit::store`] |
//! | a store of `raft-runtime` (feature `runtime`) | `raft_runtime::store::{Store, OpenStore}` | `Kit::runtime_store` |
//! | a state machine | [`machine::Machine`], or wrap an `rsm` state machine in [`machine::Typed`] | [`Kit::machine`] |
//! | a state machine on disk (feature `runtime`) | `raft_runtime::DiskMachine` | `Kit::disk_machine` |
//! | a transport | [`transport::Transport`] | [`Kit::transport`] |
//! | a transport of `raft-runtime` (feature `runtime`) | its `Transport` | `Kit::streams` |
//! | a driver loop | [`driver::Driver`] | [`Kit::driver`] |
//!
//! Code that writes to the [`Disk`] provided by the kit is exposed to realistic power failures: the
//! power can fail at any operation, and any part of the unsynced data can survive.

mod broken;
mod disk;
#[cfg(feature = "runtime")]
pub mod disk_machine;
pub mod driver;
pub mod journal;
pub mod machine;
#[cfg(feature = "runtime")]
pub mod runtime_store;
pub mod store;
#[cfg(feature = "runtime")]
pub mod streams;
pub mod transport;

use std::{
    any::Any,
    cell::RefCell,
    env, fmt,
    panic::{AssertUnwindSafe, catch_unwind},
};

use proptest::{
    collection::vec,
    strategy::Strategy,
    test_runner::{Config, RngSeed, TestCaseError, TestError, TestRunner},
};

pub use broken::{Broken, Promise, Verdict};
use broken::{Checked, Reproduction, Violation};
pub use disk::Disk;
pub use journal::JournalFile;

const SHRINK_ITERATIONS_MAX: u32 = 4_096;
/// The time after which the smallest case so far is reported, because tests that use real disks or
/// sockets are slow.
const SHRINK_MILLIS_MAX: u32 = 60_000;

/// The return type of the trait methods that you implement. `?` converts any error into it.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The runner of conformance tests. It uses a fixed seed by default, so every run tests the same
/// cases.
///
/// Environment variables override the values set in code: `PROPTEST_CASES=5000` sets the number of
/// cases, and `PROPTEST_RNG_SEED=7` sets the seed.
#[derive(Clone, Copy, Debug)]
pub struct Kit {
    cases: u32,
    seed: u64,
    /// One bit for each activity that a driver test leaves out.
    excluded: u16,
}

impl Default for Kit {
    fn default() -> Self {
        Self { cases: 256, seed: 20_140_801, excluded: 0 }
    }
}

impl Kit {
    /// Sets the number of test cases. The default is 256. Use fewer for a store that syncs to a
    /// real disk.
    #[must_use]
    pub const fn cases(self, cases: u32) -> Self {
        Self { cases, ..self }
    }

    /// Sets the seed from which test cases are generated.
    #[must_use]
    pub const fn seed(self, seed: u64) -> Self {
        Self { seed, ..self }
    }

    fn config(self) -> Config {
        let mut config = Config {
            failure_persistence: None,
            max_shrink_iters: SHRINK_ITERATIONS_MAX,
            max_shrink_time: SHRINK_MILLIS_MAX,
            ..Config::default()
        };

        // The environment takes precedence.
        let requested_cases = env::var("PROPTEST_CASES").ok().and_then(|text| text.parse().ok());
        config.cases = requested_cases.unwrap_or(self.cases);
        if config.rng_seed == RngSeed::Random {
            config.rng_seed = RngSeed::Fixed(self.seed);
        }
        config
    }

    /// Runs `test` on random sequences of up to `steps_max` steps, and shrinks the first sequence
    /// that violates a guarantee.
    fn search<S: fmt::Debug>(
        self,
        play: &'static str,
        step: impl Strategy<Value = S>,
        steps_max: usize,
        test: &dyn Fn(&[S]) -> Checked,
    ) -> Verdict {
        let last_violation = RefCell::new(None);
        let result = TestRunner::new(self.config()).run(&vec(step, 1..=steps_max), |steps| {
            catch_panic(|| test(&steps)).map_err(|violation| {
                let reason = violation.promise.name();
                last_violation.replace(Some(violation));
                TestCaseError::fail(reason)
            })
        });

        match (result, last_violation.into_inner()) {
            (Err(TestError::Fail(_, steps)), Some(violation)) => {
                Err(report(play, violation, &steps))
            }
            (Err(error), _) => {
                Err(report::<S>(play, Violation::new(Promise::Works, error.to_string()), &[]))
            }
            (Ok(()), _) => Ok(()),
        }
    }
}

/// Runs `test` on one sequence of steps, without shrinking.
fn once<S: fmt::Debug>(play: &'static str, steps: &[S], test: &dyn Fn(&[S]) -> Checked) -> Verdict {
    catch_panic(|| test(steps)).map_err(|violation| report(play, violation, steps))
}

fn report<S: fmt::Debug>(play: &'static str, violation: Violation, steps: &[S]) -> Broken {
    let Violation { promise, seen } = violation;
    let steps = steps.iter().map(|step| format!("{step:?}")).collect();
    Broken { promise, seen, steps, reproduction: Reproduction::Play(play) }
}

/// Runs `test` and converts a panic into a violation.
fn catch_panic(test: impl FnOnce() -> Checked) -> Checked {
    catch_unwind(AssertUnwindSafe(test)).unwrap_or_else(|panic| {
        Err(Violation::new(
            Promise::Works,
            format!("the code under test panicked: {}", panic_message(&*panic)),
        ))
    })
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("(no message)")
}

/// Converts an error from `operation` into a violation, because an operation must succeed unless a
/// fault was injected.
fn require_ok<T>(operation: &str, result: Result<T>) -> Checked<T> {
    result.map_err(|error| Violation::new(Promise::Works, format!("{operation} failed: {error}")))
}

#[cfg(test)]
mod tests {
    use std::{env, process::Command};

    use super::Kit;

    #[test]
    fn the_environment_can_request_256_cases() {
        if env::var("PROPTEST_CASES").is_ok_and(|cases| cases == "256") {
            assert_eq!(Kit::default().cases(20).config().cases, 256);
            return;
        }

        // Changing this process's environment is unsafe, so the test repeats itself in a child.
        let mut child = Command::new(env::current_exe().unwrap());
        child.arg("the_environment_can_request_256_cases").env("PROPTEST_CASES", "256");
        let output = child.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}
