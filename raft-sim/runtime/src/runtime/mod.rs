//! The system `runtime`: the engine, store and handles of `raft-runtime`, on a simulated file system
//! and network.
//!
//! | module | purpose |
//! | --- | --- |
//! | `fs`, `stream` | the simulated data directories and connections |
//! | `application`, `sample` | the interface to a state machine, and the one that `raft-sim` ships |
//! | `probe`, `ledger` | the end-to-end oracles |
//! | `stored` | a simulated state machine on disk |
//! | `world` | the execution of a schedule |
//! | `cluster` | `Cluster`, which tests a user's state machine step by step |

mod application;
pub(crate) mod cluster;
pub(crate) mod fs;
mod ledger;
mod probe;
mod sample;
mod stored;
pub(crate) mod stream;
mod world;

#[doc(hidden)]
pub use self::{application::Application, world::run};
use crate::system::System;

/// Returns the system `runtime`, whose servers replicate lists of numbers and locks.
#[must_use]
pub fn system() -> System {
    System::running("runtime", |schedule, options| {
        let ballast = [0, 0, 3_000, 9_000][(schedule.key.k1 % 4) as usize];
        let uses_calendar = ledger::Abilities::of(schedule).calendar;
        let application =
            sample::Sample { padding: schedule.plan.work.padding, ballast, uses_calendar };
        run(&application, schedule, options)
    })
}
