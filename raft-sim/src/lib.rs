//! A discrete-event fault simulator for Raft, and a linearizability checker.
//!
//! One thread, virtual time, and a seed that decides everything: a failure that was seen once is a
//! file that shows it again. The command line is `raft-sim`; this crate is what it is made of, and
//! what puts your own Raft in the place of ours.
//!
//! # Run a seed
//!
//! ```
//! use raft_sim::{outcome::{RunOptions, Verdict}, process::core::Core, schedule::swarm, system::System};
//!
//! let system = System::of::<Core>();
//! let plan = swarm::plan("smoke", 7)?; // which kinds of trouble, how much of each
//! let schedule = swarm::schedule(plan, 7, system.name); // every operation and fault, as data
//! let outcome = system.run(&schedule, &RunOptions::default());
//! assert_eq!(outcome.verdict, Verdict::Clean);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`check()`] does the same for many seeds in one line of a test.
//!
//! # Replay a schedule
//!
//! ```
//! use raft_sim::{naive::Bug, outcome::{RunOptions, Verdict}, schedule::swarm, trace::document};
//!
//! let system = Bug::HalfIsMajority.as_system(); // a small Raft with a planted bug
//! let schedule = swarm::schedule(swarm::plan("default", 0)?, 0, system.name);
//! let file = document::write_schedule(&schedule); // what a finding leaves behind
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
//! assert!(matches!(report.verdict, Verdict::Illegal(_)), "the write was over when the read began");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Bring your own system
//!
//! Implement [`host::Raft`] for a core that waits for its disk, or [`process::Process`] for one that
//! does not, and your binary has every command:
//!
//! ```no_run
//! use raft_sim::{process::core::Core, system::System};
//!
//! fn main() -> std::process::ExitCode {
//!     raft_sim::cli::main(&[System::of::<Core>()]) // yours in the place of `Core`
//! }
//! ```
//!
//! # Where things are
//!
//! Modules use only those below them. Those without a link are internal: they are hidden from this
//! documentation, and are public only so that existing programs keep compiling.
//!
//! | module | holds |
//! | --- | --- |
//! | [`cli`] | the commands |
//! | `export` | a run in the formats of other tools |
//! | [`fuzz`], [`report`], [`replay`], `story` | campaigns, and what is told of them and of one run |
//! | [`trace`] | what is written down and read again |
//! | [`pipe`] | systems that are a command to run |
//! | `world`, [`system`] | one run from the first boot to the verdict |
//! | [`oracle`], [`outcome`] | the rules that are checked after every event; what a run leaves |
//! | [`process`], [`host`], [`layer`], `disk`, `net`, `fault`, [`naive`] | the system under test and what surrounds it |
//! | [`schedule`] | plans and schedules, and how a seed draws them |
//! | [`lin`], [`workload`] | the linearizability checker (the package `raft-lin`), and the simulated clients |
//! | [`random`], [`digest`], [`units`], `collections`, `files` | keyed chance and small tools |

pub mod check;
pub mod cli;
#[doc(hidden)]
pub mod collections;
pub mod digest;
mod disk;
pub mod error;
pub mod exit;
#[doc(hidden)]
pub mod export;
#[doc(hidden)]
pub mod fault;
#[doc(hidden)]
pub mod files;
pub mod fuzz;
pub mod host;
pub mod layer;
pub mod naive;
mod net;
pub mod oracle;
pub mod outcome;
pub mod pipe;
pub mod process;
pub mod random;
#[cfg(feature = "recordings")]
pub mod recording;
pub mod replay;
pub mod report;
pub mod schedule;
mod shipped;
#[doc(hidden)]
pub mod story;
pub mod system;
pub mod trace;
pub mod units;
pub mod workload;
#[doc(hidden)]
pub mod world;

pub use check::check;
#[doc(inline)]
pub use raft_lin as lin;
pub use shipped::systems;
