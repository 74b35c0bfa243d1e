//! The file in which a failure is saved.

use std::path::Path;

use raft_json::Value;
use serde::{Deserialize, Serialize};

use super::{
    case::Workload,
    difference,
    script::{Script, Step},
    value::{Encoded, Role, Types, shortened},
    wire::Wire,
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
        Self::Run { schedule: raft_json::from_str(&text).unwrap_or_default(), workload }
    }

    /// Returns whether the failure is a difference between old and new code.
    pub(super) fn has_old_code(&self) -> bool {
        matches!(self, Self::Script(script) if script.has_old_code())
    }

    pub(super) fn write(self, path: &Path) -> Result<(), String> {
        let text = raft_json::to_vec_pretty(&File { simulation: VERSION, failure: self });
        files::write(path, &text.map_err(|error| error.to_string())?)
            .map_err(|error| error.to_string())
    }

    /// Reads a file, and verifies that its commands and queries have the given types.
    pub(super) fn read(path: &Path, types: &Types) -> Result<Self, String> {
        let text = std::fs::read(path).map_err(|error| error.to_string())?;
        let malformed = |error| format!("it is not a failure that `Simulation` saved: {error}");
        let value: Value = raft_json::from_slice(&text).map_err(malformed)?;
        if let Some(version) = value["simulation"].as_u64()
            && version != u64::from(VERSION)
        {
            return Err(format!("it has format version {version}, not {VERSION}; update raft-sim"));
        }

        let File { mut failure, .. } = raft_json::from_value(value).map_err(malformed)?;
        match &mut failure {
            Self::Script(script) => {
                let commands = script.steps.iter_mut().filter_map(Step::command_mut);
                load(commands, Role::Command, types)?;
                load(&mut script.queries, Role::Query, types)?;
            }
            Self::Run { workload, .. } if workload.spare_commands.is_empty() => {
                return Err("its list `spare_commands` is empty".into());
            }
            Self::Run { workload, .. } => {
                load(workload.all_commands_mut(), Role::Command, types)?;
                load(&mut workload.queries, Role::Query, types)?;
            }
        }
        Ok(failure)
    }
}

/// Converts saved values to the current encoding, and verifies that they still mean the same.
fn load<'a>(
    values: impl IntoIterator<Item = &'a mut Encoded>,
    role: Role,
    types: &Types,
) -> Result<(), String> {
    for saved in values {
        let changed = |problem: String| {
            let value = shortened(&saved.json);
            format!("the types have changed since it was saved: {value} {problem}")
        };
        let current = (types.get(role).read)(role, &saved.payload, types.wire())
            .map_err(|error| changed(format!("does not decode as a {}: {error}", role.name())))?
            .map_err(|failure| failure.text)?;

        // CBOR has the names of fields and variants, so it cannot confuse them.
        let may_be_misread = saved.payload.wire() == Wire::Postcard && !current.is_opaque();
        if may_be_misread && !difference::is_same_in_any_order(&current.json, &saved.json) {
            return Err(changed(format!("decodes as {}", shortened(&current.json))));
        }
        *saved = current;
    }
    Ok(())
}
