//! The scenario script with which a run can begin.
//!
//! Like the [plan extension](super::extension), the script is stored in [`Schedule::unknown`].

use raft_cluster::script::Scenario;
use raft_json::json;
use serde::{Deserialize, Serialize};

use super::{Schedule, check::Impossible};

/// The key of the [`Script`] in `schedule.json`.
const KEY: &str = "script";

/// A scenario script that runs before the operations and faults of its schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Script {
    /// The lines of the file.
    pub(crate) lines: Vec<String>,
    /// Whether the run continues after the script. The times of the schedule then count from the
    /// end of the script.
    pub(crate) continues: bool,
}

impl Script {
    pub(crate) fn new(text: &str, continues: bool) -> Self {
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::to_owned).collect();
        Self { lines, continues }
    }
}

impl Schedule {
    /// Returns the parsed script with which this run begins, if any, and whether the run continues
    /// after the script.
    pub(crate) fn script(&self) -> Result<Option<(Scenario, bool)>, Impossible> {
        let Some(stored) = self.unknown.get(KEY) else { return Ok(None) };
        let invalid = |message| Impossible { field: KEY.to_owned(), message };
        let script = Script::deserialize(stored).map_err(|error| invalid(error.to_string()))?;
        let scenario = Scenario::parse_extended(&script.lines.join("\n")).map_err(invalid)?;

        let voters = scenario.setup.voters;
        let nodes = scenario.setup.nodes;
        if voters != u64::from(self.plan.voters) || nodes > u64::from(self.plan.nodes()) {
            return Err(invalid(format!(
                "the script has {voters} voters and {nodes} servers, but the plan has {} and {}; \
                 correct plan.voters and plan.operate.spares",
                self.plan.voters,
                self.plan.nodes()
            )));
        }
        Ok(Some((scenario, script.continues)))
    }

    /// Returns the script with which this run begins as it is stored, unless it is malformed.
    pub(crate) fn stored_script(&self) -> Option<Script> {
        Script::deserialize(self.unknown.get(KEY)?).ok()
    }

    /// Returns whether this run begins with a script.
    pub(crate) fn has_script(&self) -> bool {
        self.unknown.contains_key(KEY)
    }

    pub(crate) fn set_script(&mut self, script: &Script) {
        self.unknown.insert(KEY.to_owned(), json!(script));
    }
}
