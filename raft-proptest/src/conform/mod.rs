//! The conformance kit: which promise does your store, machine, transport or driving loop break?
//!
//! You connect it by a small trait. The kit plays with it what nodes, disks and networks do, crashes
//! included, and says which promise is broken, what that means for a group, and the smallest case as
//! steps that can be pasted into a test. `docs/CONFORMANCE.md` takes you there in minutes.
//!
//! | you have | implement | call |
//! |---|---|---|
//! | a place for the bytes of a [`Journal`](raft_core::driver::Journal) | [`JournalFile`] | [`Kit::journal`] |
//! | a log of your own, or a database | [`store::Store`] | [`Kit::store`] |
//! | a machine | [`machine::Machine`], or none for one of `rsm`: [`machine::Typed`] | [`Kit::machine`] |
//! | a network | [`transport::Transport`] | [`Kit::transport`] |
//! | a driving loop | [`driver::Driver`] | [`Kit::driver`] |
//!
//! What writes to the [`Disk`] that the kit hands out loses power as real disks do: at any operation,
//! and with any part of what was not synced.

mod broken;
mod disk;
pub mod driver;
pub mod journal;
pub mod machine;
pub mod store;
pub mod transport;

use std::{
    any::Any,
    cell::RefCell,
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
};

use proptest::{
    collection::vec,
    strategy::Strategy,
    test_runner::{Config, RngSeed, TestCaseError, TestError, TestRunner},
};

pub use broken::{Broken, Promise, Verdict};
use broken::{Checked, Violation};
pub use disk::Disk;
pub use journal::JournalFile;

/// What the functions of your traits return: `?` takes any error.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Plays cases. The same every time, unless told otherwise.
///
/// `PROPTEST_CASES=5000` plays more, and `PROPTEST_RNG_SEED=7` others, whatever the test says.
#[derive(Clone, Copy, Debug)]
pub struct Kit {
    cases: u32,
    seed: u64,
}

impl Default for Kit {
    fn default() -> Self {
        Self { cases: 256, seed: 20_140_801 }
    }
}

impl Kit {
    /// Plays so many cases; 256 if it is not said. Take fewer for what really syncs.
    #[must_use]
    pub const fn cases(self, cases: u32) -> Self {
        Self { cases, ..self }
    }

    /// Plays the cases of this seed.
    #[must_use]
    pub const fn seed(self, seed: u64) -> Self {
        Self { seed, ..self }
    }

    fn config(self) -> Config {
        let asked = Config::default();
        // The library's own defaults; anything else was asked for.
        let cases = if asked.cases == 256 { self.cases } else { asked.cases };
        let fixed = asked.rng_seed == RngSeed::Random;
        let rng_seed = if fixed { RngSeed::Fixed(self.seed) } else { asked.rng_seed };
        // What waits for disks and sockets is made small for a minute, and then shown as it is.
        let (max_shrink_iters, max_shrink_time) = (4_096, 60_000);
        let failure_persistence = None;
        Config { cases, rng_seed, failure_persistence, max_shrink_iters, max_shrink_time, ..asked }
    }

    /// Plays lists of up to `most` steps, and makes the first that breaks a promise small.
    fn search<S: fmt::Debug>(
        self,
        play: &'static str,
        (step, most): (impl Strategy<Value = S>, usize),
        test: &dyn Fn(&[S]) -> Checked,
    ) -> Verdict {
        let newest = RefCell::new(None);
        let played = TestRunner::new(self.config()).run(&vec(step, 1..=most), |steps| {
            catch_panic(|| test(&steps)).map_err(|violation| {
                let reason = violation.promise.name();
                newest.replace(Some(violation));
                TestCaseError::fail(reason)
            })
        });
        match (played, newest.into_inner()) {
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

/// Plays one list of steps.
fn once<S: fmt::Debug>(play: &'static str, steps: &[S], test: &dyn Fn(&[S]) -> Checked) -> Verdict {
    catch_panic(|| test(steps)).map_err(|violation| report(play, violation, steps))
}

fn report<S: fmt::Debug>(play: &'static str, violation: Violation, steps: &[S]) -> Broken {
    let Violation { promise, seen } = violation;
    Broken { promise, seen, steps: steps.iter().map(|step| format!("{step:?}")).collect(), play }
}

/// A panic is a broken promise too.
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

/// What it is asked for must be done, if nothing is wrong.
fn require_ok<T>(what: &str, result: Result<T>) -> Checked<T> {
    result.map_err(|error| Violation::new(Promise::Works, format!("{what} failed: {error}")))
}
