//! The part of `raft-sim` that executes a run: schedules, the simulated world, the oracles and the
//! adapters of the systems under test.
//!
//! This package is internal to `raft-sim`, which re-exports its public modules. Depend on `raft-sim`
//! instead. Items marked `#[doc(hidden)]` are public only for the simulator's other packages and tests.
//!
//! It is a package of its own because Cargo sets the optimisation level per package. Code that runs
//! for each event belongs here, and is optimised. Commands, explanations and reports belong in
//! `raft-sim`, which is not. A generic function is compiled in the package that calls it, so call the
//! costly ones, such as a serde parser, from a function here that is not generic.

#![cfg_attr(
    not(all(feature = "layer", feature = "runtime")),
    allow(
        dead_code,
        unreachable_pub,
        unused_imports,
        reason = "the parts that are left out use it"
    )
)]

mod adapter;
#[doc(hidden)]
pub mod collections;
pub mod digest;
#[cfg(feature = "embed")]
#[doc(hidden)]
pub mod embed;
pub mod error;
#[doc(hidden)]
pub mod escape;
#[doc(hidden)]
pub mod evidence;
pub mod exit;
#[doc(hidden)]
pub mod explain;
#[doc(hidden)]
pub mod files;
#[cfg(feature = "embed")]
#[doc(hidden)]
pub mod fs;
#[doc(hidden)]
pub mod guard;
pub mod oracle;
pub mod outcome;
#[doc(hidden)]
pub mod plain;
mod point;
pub mod random;
#[cfg(feature = "recordings")]
pub mod recording;
pub mod replay;
pub mod schedule;
#[doc(hidden)]
pub mod script;
#[doc(hidden)]
pub mod subject;
pub mod system;
mod systems;
#[cfg(feature = "tape")]
#[doc(hidden)]
pub mod tape;
pub mod trace;
pub mod units;
pub mod workload;
#[doc(hidden)]
pub mod world;

pub use adapter::{host, pipe, process};
use raft_lin as lin;
#[cfg(feature = "layer")]
pub use systems::layer;
pub use systems::{core_systems, naive};
#[doc(hidden)]
pub use world::fault;
