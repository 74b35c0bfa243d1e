//! The structure of a trace: a header, one line per event, and a footer.
//!
//! The header contains the whole schedule, so a trace is enough to reproduce its run. Each line
//! describes an event and has the rolling digest up to that event. Readers preserve event kinds
//! that they do not know.

use raft_json::{Map, Value};
use serde::{Deserialize, Serialize};

use crate::schedule::Schedule;
pub use crate::{
    digest::{hex, unhex},
    outcome::Line,
};

/// The trace format version that this crate writes. It also reads the earlier ones.
pub const TRACE_VERSION: u32 = 2;

/// Whether a trace covers a whole cluster or a single node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scope {
    /// A whole run of a cluster.
    Cluster,
    /// The recorded inputs and polls of one node.
    Node,
}

/// The name and version of a system under test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemName {
    /// The name, as given to `--system`.
    pub name: String,
    /// The version of the system.
    pub version: String,
}

/// The first line of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// Whether the trace covers a cluster or a single node.
    pub scope: Scope,
    /// The system that was run.
    pub system: SystemName,
    /// The seed token from which the schedule was generated, if any. It does not affect a replay.
    pub token: Option<String>,
    /// The recording options by name, such as the level of detail, the enabled invariant checks,
    /// and how often a node is run twice in parallel to check determinism.
    pub flags: Map<String, Value>,
    /// The schedule that was run. Present for scope `cluster`.
    pub schedule: Option<Schedule>,
    /// The parameters with which the node started, such as `node`, `boot`, `seed`, `now` and
    /// `voters`. Present for scope `node`.
    pub start: Option<Value>,
    /// Fields that this version does not know. They are preserved when the trace is written.
    pub unknown: Map<String, Value>,
}

/// The last line of a trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Footer {
    /// Always `trace`. This field identifies the line as the footer.
    pub end: String,
    /// The verdict: `clean`, `excused`, `violation`, `panic`, `inconclusive` or `internal`.
    pub verdict: String,
    /// The details of any verdict other than `clean`.
    ///
    /// - For a violation, an object with `oracle`, `rule`, `event`, `at`, `node`, `reason` and `defect`.
    /// - For a panic, an object with `message`, `event`, `at` and `node`.
    /// - Otherwise, a one-sentence string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<Value>,
    /// The number of events in the run. The trace may have fewer lines if its detail level omits
    /// some events.
    pub events: u64,
    /// The number of lines between the header and the footer.
    pub lines: u64,
    /// The statistics of the run, by name.
    pub counts: Map<String, Value>,
    /// The digest after every 256th event, each as 16 hex digits.
    #[serde(default)]
    pub checkpoints: Vec<String>,
    /// The final digest as 16 hex digits. It covers all events and anything after the last one.
    pub digest: String,
    /// Fields that this version does not know. They are preserved when the trace is written.
    #[serde(flatten)]
    pub unknown: Map<String, Value>,
}

/// A complete record of a run, as stored in `trace.jsonl`.
///
/// # Examples
///
/// ```
/// use raft_sim::{
///     naive::Bug,
///     outcome::RunOptions,
///     schedule::swarm,
///     trace::{read::read_trace, record::Trace, write::write_trace},
/// };
///
/// let system = Bug::None.as_system();
/// let schedule = swarm::schedule(swarm::plan("smoke", 1)?, 1, system.name);
/// let options = RunOptions { trace: true, ..RunOptions::default() };
/// let outcome = system.run(&schedule, &options);
///
/// let text = write_trace(&Trace::of_run(&system, &schedule, &options, &outcome));
/// assert_eq!(read_trace(text.as_bytes())?.lines.len(), outcome.trace.len());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    /// The header, which identifies the system and holds the schedule.
    pub header: Header,
    /// One line per event, in order.
    pub lines: Vec<Line>,
    /// The footer, which holds the verdict, statistics and digests.
    pub footer: Footer,
}
