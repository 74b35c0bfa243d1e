//! The options and the result of a run: verdict, digest and statistics.
//!
//! The result is plain data and contains everything that a fuzz campaign, report or test needs, so
//! the simulated cluster can be dropped as soon as the run ends.

use core::ops::Range;

use raft_json::{Map, Value};
use serde::{Deserialize, Serialize};

pub use crate::oracle::OracleLevel;
use crate::{
    oracle::{Rule, Violation, coverage::Point},
    schedule::{Schedule, plan::AxisId},
    units::Ns,
};

/// The overall result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All checks passed.
    Clean,
    /// No check failed, but the faults made a goal unreachable or destroyed data that Raft relies on,
    /// for the given reason.
    Excused(String),
    /// An invariant was violated.
    Violation(Violation),
    /// The system under test panicked or hung.
    Panic {
        /// The panic message. It does not include the source location.
        message: String,
        /// Whether a step has not returned, instead of panicking.
        is_hang: bool,
        /// The node that was executing, or 0 for none.
        node: u64,
        /// The number of the event during which the panic occurred.
        event: u64,
        /// The global simulated time, in nanoseconds.
        at: Ns,
    },
    /// The run has no verdict for the given reason, such as the limit on events or the budget of the
    /// linearizability checker.
    Inconclusive(String),
    /// The simulator itself failed, for the given reason.
    Internal(String),
}

/// Statistics for one kind of fault, such as message loss, in one run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AxisCount {
    /// Whether this kind of fault was enabled in the run.
    pub on: bool,
    /// The number of faults injected.
    pub injected: u64,
    /// The number of scheduled faults that could not be applied.
    pub refused: u64,
}

/// How the linearizability check of a run reached its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinHow {
    /// The history was not checked, for example because the run failed earlier or the oracle was
    /// disabled.
    Skipped,
    /// The order of the log was a valid linearization, so no search was needed.
    Witness,
    /// A search found a linearization or proved that none exists.
    Search,
    /// The search exhausted its budget.
    Unknown,
}

/// Statistics of one run. `docs/reference/files.md` defines the units.
#[derive(Clone, Debug)]
pub struct RunStats {
    /// The number of events in the run, including faults.
    pub events: u64,
    /// The number of client commands committed. A command counts once, when any node first applies
    /// it.
    pub commits: u64,
    /// The number of terms in which a leader was elected.
    pub terms: u64,
    /// The number of configuration entries committed. A change that passes through a joint
    /// configuration has two. Named groups are not counted. Always 0 for recordings.
    pub config_changes: u64,
    /// The number of snapshots installed.
    pub snapshots: u64,
    /// The number of client operations invoked.
    pub ops: u64,
    /// The number of client operations whose outcome the client never learned.
    pub unknown_ops: u64,
    /// The simulated time at the end of the run, in nanoseconds.
    pub virtual_ns: Ns,
    /// The statistics for each kind of fault, in the order of
    /// [`crate::schedule::plan::AxisId::ALL`].
    pub axes: Vec<AxisCount>,
    /// The number of checks in each group of rules, in the order of [`Rule::GROUPS`].
    pub checks: Vec<u64>,
    /// The number of times each coverage point was hit, in the order of [`Point::ALL`].
    pub marks: Vec<u64>,
    /// How the linearizability check reached its result.
    pub lin: LinHow,
    #[doc(hidden)]
    pub driver: DriverStats,
}

/// Counts the faults that only the test of a driver has, and those that it lacks.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub struct DriverStats {
    pub damaged_frames: u64,
    pub corrupt_files: u64,
    pub backlogs: u64,
    /// The number of the schedule's faults of a kind that no run of this driver has.
    pub ignored_faults: u64,
    /// The number of the schedule's exceptions that can match only in a run of bare nodes.
    pub ignored_exceptions: u64,
}

impl DriverStats {
    /// Describes the parts of the schedule that the run has ignored, if there are any.
    #[must_use]
    pub fn describe_ignored(&self) -> Option<String> {
        let Self { ignored_faults: faults, ignored_exceptions: exceptions, .. } = *self;
        (faults + exceptions > 0).then(|| {
            format!(
                "IGNORED: {faults} of the `faults` and {exceptions} of the `exceptions`, which this \
                 system does not support"
            )
        })
    }
}

impl RunStats {
    /// Returns how often the run reached the coverage point `point`.
    #[must_use]
    pub fn hits(&self, point: Point) -> u64 {
        self.marks.get(point as usize).copied().unwrap_or(0)
    }

    /// Returns statistics with all counters at zero.
    #[must_use]
    pub fn empty() -> Self {
        Self {
            events: 0,
            commits: 0,
            terms: 0,
            config_changes: 0,
            snapshots: 0,
            ops: 0,
            unknown_ops: 0,
            virtual_ns: 0,
            axes: vec![AxisCount::default(); AxisId::ALL.len()],
            checks: vec![0; Rule::GROUPS.len()],
            marks: vec![0; Point::ALL.len()],
            lin: LinHow::Skipped,
            driver: DriverStats::default(),
        }
    }

    /// Returns the scalar counters with the names used in traces and reports.
    #[must_use]
    pub const fn named(&self) -> [(&'static str, u64); 8] {
        [
            ("events", self.events),
            ("commits", self.commits),
            ("terms", self.terms),
            ("config_changes", self.config_changes),
            ("snapshots", self.snapshots),
            ("ops", self.ops),
            ("unknown_ops", self.unknown_ops),
            ("virtual_ns", self.virtual_ns),
        ]
    }
}

/// How many of the injected outcomes listed in a schedule matched a message, disk operation or
/// crash of the run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FatesMet {
    /// The number of listed outcomes that were applied.
    pub applied: u64,
    /// The number of outcomes listed in the schedule.
    pub listed: u64,
}

/// The kind of the first line of a trace that starts in the middle of its run. The line stands for all
/// earlier events.
pub const WINDOW_START: &str = "window";

/// One line of a trace, which records one event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    /// The event number, starting at 0.
    pub i: u64,
    /// The global simulated time in nanoseconds, or the node's local time in a trace of scope
    /// `node`.
    pub t: u64,
    /// The node on which the event occurred, or 0 for none.
    pub n: u64,
    /// The kind of event.
    pub ev: String,
    /// The remaining fields of the event. Unknown fields are preserved.
    #[serde(flatten)]
    pub rest: Map<String, Value>,
    /// The rolling digest after this event, as 16 hex digits. The digest is empty in a line that is
    /// not a simulated event, such as the `stopped` line of a named group.
    pub d: String,
}

/// The result of one simulated run.
#[derive(Clone, Debug)]
pub struct RunOutcome {
    /// Whether the run passed, and if not, why.
    pub verdict: Verdict,
    /// The rolling digest after the last event.
    pub digest: u64,
    /// The statistics of the run.
    pub stats: RunStats,
    /// The schedule with every exceptional message and disk outcome listed explicitly. Present only
    /// if [`RunOptions::materialise`] was set.
    pub materialised: Option<Schedule>,
    /// How many of the outcomes listed in the schedule were applied.
    pub fates: FatesMet,
    /// The digest after every 256th event, used to locate where two runs diverge.
    pub checkpoints: Vec<u64>,
    /// The events of the run. Empty unless [`RunOptions::trace`] was set.
    pub trace: Vec<Line>,
    /// The history of client operations. If the cluster was forcibly recovered from the loss of a
    /// majority, this is the history after the recovery, or the history before it if that part is
    /// not linearizable. It is empty after a panic, for the system `runtime` and for recordings.
    pub history: Vec<crate::lin::history::Operation>,
}

/// Options that control what a run checks and records.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// The rules to disable. A rule after which a group is named disables that group.
    pub without: Vec<Rule>,
    /// Whether to record every exceptional message and disk outcome, such as a drop or a stall, in
    /// [`RunOutcome::materialised`].
    pub materialise: bool,
    /// Whether to record a trace.
    pub trace: bool,
    /// The numbers of the events that the trace records, by default all. A trace that omits the first
    /// events starts with a line of the kind [`WINDOW_START`].
    pub trace_events: Range<u64>,
    /// The sampling rate of the determinism check: one node in this many gets a shadow instance,
    /// which receives the same inputs and must produce the same outputs. 0 disables the check.
    pub shadow_one_in: u64,
    /// Which oracles run: none, only the safety oracles, or all.
    pub oracles: OracleLevel,
    /// The number of the event after which every process adds its debug output to the trace. Has no
    /// effect without a trace.
    pub look_at: Option<u64>,
}

impl Default for RunOptions {
    fn default() -> Self {
        Self {
            without: Vec::new(),
            materialise: false,
            trace: false,
            trace_events: 0..u64::MAX,
            shadow_one_in: 50,
            oracles: OracleLevel::All,
            look_at: None,
        }
    }
}
