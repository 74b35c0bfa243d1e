//! A deterministic fault simulator for Raft, and a linearizability checker.
//!
//! The simulator runs a whole cluster on one thread in virtual time, and derives every fault from a
//! seed, so any failure can be replayed exactly. This crate implements the `raft-sim` command. Use
//! it as a library to run simulations in your tests, or to test your own Raft implementation.
//!
//! To test your own state machine, use `Cluster` and `Simulation` (default feature `runtime`).
//! `docs/build/testing.md` describes both. To test your own driver of `raft-core`, use `embed`
//! (default feature `embed`).
//!
//! All Cargo features are on by default. Without them, the crate builds faster, and still fuzzes,
//! replays, shrinks and explains. `docs/reference/cli.md` lists what each feature adds.
//!
//! # Run a seed
//!
//! ```
//! use raft_sim::{outcome::{RunOptions, Verdict}, process::core::Core, schedule::swarm, system::System};
//!
//! let system = System::of::<Core>();
//! let plan = swarm::plan("smoke", 7)?; // the kinds and rates of faults
//! let schedule = swarm::schedule(plan, 7, system.name); // every operation and fault, as data
//! let outcome = system.run(&schedule, &RunOptions::default());
//! assert_eq!(outcome.verdict, Verdict::Clean);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`check()`] runs many seeds in one line of a test.
//!
//! # Replay a schedule
//!
//! ```
//! use raft_sim::{naive::Bug, outcome::{RunOptions, Verdict}, schedule::swarm, trace::document};
//!
//! let system = Bug::HalfIsMajority.as_system(); // a small Raft with a planted bug
//! let schedule = swarm::schedule(swarm::plan("default", 0)?, 0, system.name);
//! let file = document::write_schedule(&schedule); // the file that a finding contains
//! let again = system.run(&document::read_schedule(file.as_bytes())?, &RunOptions::default());
//! assert!(matches!(again.verdict, Verdict::Violation(_)));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Check a history
//!
//! ```
//! use raft_sim::lin::{self, Budget, Verdict, formats::read_jsonl};
//!
//! let history = read_jsonl(concat!(
//!     r#"{"i":0,"t":10,"client":0,"op":0,"type":"invoke","f":"put","key":1,"arg":5}"#, "\n",
//!     r#"{"i":1,"t":20,"client":0,"op":0,"type":"ok","f":"put","key":1,"ret":null}"#, "\n",
//!     r#"{"i":2,"t":30,"client":1,"op":1,"type":"invoke","f":"get","key":1}"#, "\n",
//!     r#"{"i":3,"t":40,"client":1,"op":1,"type":"ok","f":"get","key":1,"ret":null}"#, "\n",
//! ))?;
//! let report = lin::check(&history, &Budget::default())?;
//! assert!(matches!(report.verdict, Verdict::Illegal(_)), "the read missed a completed write");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Test your own Raft implementation
//!
//! Implement [`host::Raft`] if your implementation waits for each disk write, or
//! [`process::Process`] if it has several writes in flight. Your program then has every command of
//! `raft-sim`:
//!
//! ```no_run
//! use raft_sim::{process::core::Core, system::System};
//!
//! fn main() -> std::process::ExitCode {
//!     raft_sim::cli::main(&[System::of::<Core>()]) // replace `Core` with your system
//! }
//! ```
//!
//! # Modules
//!
//! The table lists the main modules, roughly from the highest layer to the lowest. Modules without
//! a link are internal. Some of them are public only for this crate's tests. The modules that execute
//! a run are re-exported from the internal packages `raft-sim-engine` and `raft-sim-runtime`.
//!
//! | module | contents |
//! | --- | --- |
//! | [`cli`] | The commands. |
//! | `measure` | Sweeps of parameters, with tables and plots. |
//! | `explore` | Exhaustive search of a small world of `raft-core` nodes. |
//! | `export` | Conversion of a run to the formats of other tools. |
//! | [`fuzz`], [`report`] | Fuzz campaigns and their reports. |
//! | `embed` | Tests of your own driver, on a simulated network and file system. |
//! | `runtime` | The system `runtime`: whole servers and clients on simulated files and connections. |
//! | [`replay`], `story` | Replay and explanations. |
//! | `script` | Schedules for scenario scripts, and the comparison of their output. |
//! | [`trace`] | The file formats of schedules and traces. |
//! | [`pipe`] | Systems under test that run as a child process. |
//! | `world`, `tape`, [`system`] | The execution of one run on a simulated disk and network. |
//! | [`oracle`], [`outcome`] | The rules that are checked, and the result of a run. |
//! | [`process`], [`host`], [`layer`], [`naive`] | Systems under test. |
//! | [`schedule`] | Plans and schedules, and their generation from a seed. |
//! | [`lin`], [`workload`] | The linearizability checker (the package `raft-lin`), and the simulated clients. |
//! | [`random`], [`digest`], [`units`], `collections`, `files` | Deterministic randomness and small utilities. |

// Only the full build can tell whether this crate has code that no command uses.
#![cfg_attr(
    not(all(feature = "check", feature = "lab")),
    allow(dead_code, unused_imports, reason = "the commands that are left out use it")
)]

/// Runs the examples in `docs/build/testing.md` as doctests.
#[cfg(all(doctest, feature = "runtime"))]
#[doc = include_str!("../../docs/build/testing.md")]
struct Testing;

/// Runs the examples in `docs/embed/testing.md` as doctests.
#[cfg(all(doctest, feature = "embed"))]
#[doc = include_str!("../../docs/embed/testing.md")]
struct DriverTesting;

pub mod check;
pub mod cli;
#[cfg(feature = "embed")]
pub mod embed;
mod explain;
#[cfg(feature = "lab")]
#[doc(hidden)]
pub mod export;
pub mod fuzz;
#[cfg(feature = "lab")]
mod measure;
pub mod report;
#[cfg(feature = "runtime")]
mod simulation;
mod systems;

pub use check::check;
#[doc(hidden)]
pub use explain::story;
#[doc(inline)]
pub use raft_lin as lin;
#[cfg(feature = "layer")]
#[doc(inline)]
pub use raft_sim_engine::layer;
#[cfg(feature = "recordings")]
#[doc(inline)]
pub use raft_sim_engine::recording;
#[doc(hidden)]
pub use raft_sim_engine::{collections, fault, files, world};
#[doc(inline)]
pub use raft_sim_engine::{
    digest, error, exit, host, naive, oracle, outcome, pipe, process, random, replay, schedule,
    system, trace, units, workload,
};
use raft_sim_engine::{escape, script};
#[cfg(feature = "lab")]
use raft_sim_explore as explore;
#[cfg(feature = "runtime")]
#[doc(inline)]
pub use raft_sim_runtime::{Cluster, ClusterBuilder, NamedGroups, runtime};
#[cfg(feature = "runtime")]
pub use simulation::{Random, Simulation};
pub use systems::systems;
