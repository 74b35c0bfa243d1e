//! Recordings of real servers: what their nodes were told, replayed and judged here.
//!
//! A server writes down every input of its node ([`raft_core::driver::recording`]), and a node is
//! decided by its inputs. So its run can be made again offline, to the same digest; and the runs of all
//! nodes of a cluster, put together in time, are a run like one of the simulator's: the oracles judge
//! it, and its story can be told.
//!
//! | file | job |
//! | --- | --- |
//! | `files` | which parts belong to which node, and which of them are of use |
//! | `actor` | one node, its disk and its machine, as its recording says |
//! | `cluster` | all nodes in the order of time, told to the oracles and to the trace |

mod actor;
mod cluster;
mod files;

use core::fmt;
use std::path::PathBuf;

use raft_core::NodeId;

use crate::{
    error::CliError,
    oracle::{OracleId, OracleLevel, Rule, RuleSet},
    outcome::{RunOptions, RunOutcome},
    schedule::Schedule,
    trace::record::{SystemName, Trace},
};

/// How the replay of one node went.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replayed {
    /// Whose.
    pub node: NodeId,
    /// Inputs taken.
    pub steps: u64,
    /// Starts seen.
    pub starts: u64,
    /// Digests that the recording states and that were met again.
    pub digests: u64,
    /// The last of them.
    pub digest: u64,
    /// Where the first one differed, in words.
    pub astray: Option<String>,
}

impl fmt::Display for Replayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, steps, starts, digests, digest, astray } = self;
        let more = if *starts == 1 { "" } else { "s" };
        write!(f, "{node}: replayed {steps} inputs and {starts} process start{more}; ")?;
        match astray {
            Some(how) => write!(f, "DIFFERS from the recording: {how}"),
            None => write!(f, "all {digests} recorded digests match (last: {digest:016x})"),
        }
    }
}

/// Recordings, replayed together.
#[derive(Debug)]
pub struct Imported {
    /// Each node, ascending.
    pub nodes: Vec<Replayed>,
    /// Voters without a recording: what only they could tell is not judged.
    pub missing: Vec<NodeId>,
    /// Stands for the schedule that nobody made: how many nodes there are, and what befell them.
    pub schedule: Schedule,
    /// What the oracles say, and what happened.
    pub outcome: RunOutcome,
    without: RuleSet,
}

/// Replays the recordings in these files and folders as one cluster. With [`OracleLevel::None`] nobody
/// judges it.
///
/// # Errors
/// Names the file that cannot be read, and why.
pub fn import(
    paths: &[PathBuf],
    without: &[OracleId],
    oracles: OracleLevel,
) -> Result<Imported, CliError> {
    cluster::join(paths, without.iter().copied().map(Rule::of).collect(), oracles)
}

/// The same as [`import`], but disables [`Rule`]s, as
/// [`System::without_rules`](crate::system::System::without_rules) does.
///
/// # Errors
/// Names the file that cannot be read, and why.
pub fn import_without_rules(
    paths: &[PathBuf],
    without: &[Rule],
    oracles: OracleLevel,
) -> Result<Imported, CliError> {
    cluster::join(paths, RuleSet::default().with(without), oracles)
}

impl Imported {
    /// As a trace of scope `cluster`.
    #[must_use]
    pub fn trace(&self) -> Trace {
        let options =
            RunOptions { oracles: OracleLevel::Safety, shadow_one_in: 0, ..RunOptions::default() };
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let system = SystemName { name: self.schedule.system.clone(), version };
        let mut trace = Trace::of(system, &self.schedule, &options, &self.outcome);
        trace
            .header
            .flags
            .insert("without".to_owned(), self.without.iter().map(Rule::id).collect());
        trace
    }
}
