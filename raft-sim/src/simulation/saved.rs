//! The file in which a failure is saved.

use std::path::Path;

use raft_runtime::Replicated;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    case::Workload,
    script::{Script, Step},
};
use crate::{files, schedule::Schedule, trace::document};

/// The version of the file format.
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct File {
    simulation: u32,
    #[serde(flatten)]
    failure: Saved,
}

/// The input that reproduces a failure.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Saved {
    /// State machines fail without a cluster.
    Script(Script),
    /// The failure needs a cluster. The schedule has the format of a `schedule.json`.
    Run { schedule: Value, workload: Workload },
}

impl Saved {
    pub(super) fn run(schedule: &Schedule, workload: &Workload) -> Self {
        let text = document::write_schedule(schedule);
        let workload = workload.restricted_to(schedule);
        Self::Run { schedule: serde_json::from_str(&text).unwrap_or_default(), workload }
    }

    /// Returns whether the failure is a difference between old and new code.
    pub(super) fn has_old_code(&self) -> bool {
        matches!(self, Self::Script(script) if script.has_old_code())
    }

    pub(super) fn write(self, path: &Path) -> Result<(), String> {
        let text = serde_json::to_vec_pretty(&File { simulation: VERSION, failure: self });
        files::write(path, &text.map_err(|it| it.to_string())?).map_err(|it| it.to_string())
    }

    /// Reads a file, and verifies that its commands and queries are those of `M`.
    pub(super) fn read<M: Replicated>(path: &Path) -> Result<Self, String> {
        let text = std::fs::read(path).map_err(|error| error.to_string())?;
        let malformed = |error| format!("it is not a failure that `Simulation` saved: {error}");
        let value: Value = serde_json::from_slice(&text).map_err(malformed)?;
        if let Some(version) = value["simulation"].as_u64().filter(|it| *it != u64::from(VERSION)) {
            return Err(format!("it has format version {version}, not {VERSION}; update raft-sim"));
        }
        let File { failure, .. } = serde_json::from_value(value).map_err(malformed)?;
        let (commands, queries): (Vec<_>, _) = match &failure {
            Self::Script(script) => {
                let commands = script.steps.iter().filter_map(|step| match step {
                    Step::Command(_, command) => Some(command),
                    _ => None,
                });
                (commands.collect(), &script.queries)
            }
            Self::Run { workload, .. } if workload.spare_commands.is_empty() => {
                return Err("its list `spare_commands` is empty".into());
            }
            Self::Run { workload, .. } => (workload.all_commands().collect(), &workload.queries),
        };
        let commands = commands.iter().try_for_each(|command| command.verify::<M::Command>());
        commands
            .and_then(|()| queries.iter().try_for_each(|query| query.verify::<M::Query>()))
            .map_err(|why| format!("the types have changed since it was saved: {why}"))?;
        Ok(failure)
    }
}
