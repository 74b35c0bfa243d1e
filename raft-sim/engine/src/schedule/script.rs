//! The scenario script with which a run can begin.

use raft_cluster::script::Scenario;
use serde::{Deserialize, Serialize};

use super::{Schedule, check::Impossible};

/// A scenario script that runs before the operations and faults of its schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// The lines of the file.
    pub lines: Vec<String>,
    /// Whether the run continues after the script. The times of the schedule then count from the
    /// end of the script.
    pub continues: bool,
}

impl Script {
    #[doc(hidden)]
    pub fn new(text: &str, continues: bool) -> Self {
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::to_owned).collect();
        Self { lines, continues }
    }
}

impl Schedule {
    /// Returns the parsed script with which this run begins, if any, and whether the run continues
    /// after the script.
    pub(crate) fn script(&self) -> Result<Option<(Scenario, bool)>, Impossible> {
        let Some(script) = &self.script else { return Ok(None) };
        let invalid = |message| Impossible { field: "script".to_owned(), message };
        let scenario = Scenario::parse_simulated(&script.lines.join("\n")).map_err(invalid)?;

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

    /// Returns whether this run begins with a script.
    #[doc(hidden)]
    pub const fn has_script(&self) -> bool {
        self.script.is_some()
    }
}
