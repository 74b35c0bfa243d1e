//! Reads and checks recordings of real servers.
//!
//! A server can record every input and output of its node (see [`raft_core::driver::recording`]).
//! Merging the recordings of all nodes in time order gives a run like a simulated one, which the
//! oracles can check and `explain` can describe.
//!
//! | module | purpose |
//! | --- | --- |
//! | `files` | finds the usable parts of each node's recording |
//! | `old` | tells how to convert the recordings of release 0.2.0 and earlier |
//! | `node` | reads the recording of one node |
//! | `cluster` | merges all nodes in time order and feeds the oracles and the trace |

mod cluster;
mod files;
mod node;
mod old;

use core::fmt;
use std::path::PathBuf;

use raft_core::NodeId;

use crate::{
    error::CliError,
    oracle::{OracleLevel, Rule, RuleSet},
    outcome::{RunOptions, RunOutcome},
    schedule::Schedule,
    trace::record::{SystemName, Trace},
};

/// The extent of one node's recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The id of the node.
    pub node: NodeId,
    /// The number of inputs that were read.
    pub inputs: u64,
    /// The number of outputs that were read.
    pub outputs: u64,
    /// The number of process starts that were read.
    pub starts: u64,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, inputs, outputs, starts } = self;
        let plural = if *starts == 1 { "" } else { "s" };
        write!(f, "{node}: {inputs} inputs, {outputs} outputs and {starts} process start{plural}")
    }
}

/// The result of merging recordings into one run of a cluster.
#[derive(Debug)]
pub struct Imported {
    /// The result for each node, sorted by id.
    pub nodes: Vec<Summary>,
    /// The voters that have no recording. If there are any, the oracles that need all voters were
    /// disabled.
    pub missing: Vec<NodeId>,
    /// A placeholder schedule with the number of voters and the observed crashes.
    pub schedule: Schedule,
    /// The verdict of the oracles and the trace of the run.
    pub outcome: RunOutcome,
    without: RuleSet,
    /// The rules that need steps which a kill has kept out of the recordings.
    #[doc(hidden)]
    pub uncheckable: Vec<Rule>,
}

/// Merges the recordings in the given files and directories into one run. With
/// [`OracleLevel::None`], no invariants are checked.
///
/// # Errors
/// Fails if a file cannot be read or parsed, a path contains no recording or an old one, there are more than 64
/// nodes, or a log starts or ends beyond index `u32::MAX`.
pub fn import(
    paths: &[PathBuf],
    without: &[Rule],
    oracles: OracleLevel,
) -> Result<Imported, CliError> {
    cluster::join(paths, without.iter().copied().collect(), oracles)
}

/// The same as [`import`], but disables [`Rule`]s, as
/// [`System::without_rules`](crate::system::System::without_rules) does.
///
/// # Errors
/// Fails in the same cases as [`import`].
pub fn import_without_rules(
    paths: &[PathBuf],
    without: &[Rule],
    oracles: OracleLevel,
) -> Result<Imported, CliError> {
    cluster::join(paths, RuleSet::default().with(without), oracles)
}

/// Reads each node's recording and only counts its steps. Unlike [`import`], this needs no
/// memory for each log index.
#[doc(hidden)]
pub fn summarize(paths: &[PathBuf]) -> Result<Vec<Summary>, CliError> {
    files::find(paths)?.into_iter().map(node::RecordedNode::summarize).collect()
}

impl Imported {
    /// Returns the run as a trace of scope `cluster`.
    #[must_use]
    pub fn trace(&self) -> Trace {
        let options =
            RunOptions { oracles: OracleLevel::Safety, shadow_one_in: 0, ..RunOptions::default() };
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let system = SystemName { name: self.schedule.system.clone(), version };

        let mut trace = Trace::of(system, &self.schedule, &options, &self.outcome);
        let without = self.without.iter().map(Rule::id).collect();
        trace.header.flags.insert("without".to_owned(), without);
        trace
    }
}
