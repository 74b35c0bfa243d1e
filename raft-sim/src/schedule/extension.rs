//! Plan settings that are newer than [`Plan`].
//!
//! Programs build [`Plan`] and [`Schedule`] with struct literals, so neither can gain a field. A
//! schedule therefore stores newer settings in [`Schedule::unknown`], which every release preserves
//! when it edits, shrinks or rewrites the schedule.

use raft_json::{Value, json};
use serde::{Deserialize, Serialize};

use super::{
    Schedule,
    check::{Impossible, Limit},
    is_default,
    plan::{AxisId, Plan},
    regions::Regions,
};

/// The key of the [`PlanExtension`] in `schedule.json`.
pub(super) const SCHEDULE_KEY: &str = "plan_extension";

/// The settings of a run that [`Plan`] has no field for.
///
/// Later releases add fields. The default value of each field switches its feature off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PlanExtension {
    /// The locations of nodes and clients, and the latency and bandwidth between them.
    #[serde(skip_serializing_if = "is_default")]
    pub regions: Regions,
    /// Whether faults continue until the time of healing even if all clients have finished.
    #[serde(skip_serializing_if = "is_default")]
    pub until_heal: bool,
    /// Whether clients send every read without `ReadHow::anywhere` to the presumed leader.
    /// Otherwise one such read in four goes to a random node, to expose stale reads.
    #[serde(skip_serializing_if = "is_default")]
    pub reads_at_leader: bool,
    /// Whether the hosts of named groups run without a catalogue. Otherwise a run with corruption has a
    /// catalogue, and the run key decides for other runs.
    #[serde(skip_serializing_if = "is_default")]
    pub without_catalogue: bool,
    /// A setting without any effect, so that tests can follow a new setting.
    #[cfg(test)]
    #[serde(skip_serializing_if = "is_default")]
    pub example: u64,
}

impl PlanExtension {
    /// Returns every field with its value, including the fields that files omit.
    pub(crate) fn fields(&self) -> Vec<(&'static str, Value)> {
        vec![
            ("regions", json!(self.regions)),
            ("until_heal", json!(self.until_heal)),
            ("reads_at_leader", json!(self.reads_at_leader)),
            ("without_catalogue", json!(self.without_catalogue)),
            #[cfg(test)]
            ("example", json!(self.example)),
        ]
    }

    /// Returns the valid range of every number.
    pub(super) fn limits(&self) -> Vec<Limit> {
        vec![
            #[cfg(test)]
            Limit { field: "example", value: self.example, low: 0, high: 9 },
        ]
    }

    /// Resets the settings that belong to the kind of fault `axis` to their defaults, which
    /// disables it.
    fn switch_off(&mut self, axis: AxisId) {
        match axis {
            #[cfg(test)]
            AxisId::Example => self.example = 0,
            // These have no settings.
            AxisId::Connections
            | AxisId::ClientFaults
            | AxisId::Operations
            | AxisId::Corruption => {}
            _ => debug_assert!(axis.as_axis().is_some(), "{axis:?} needs an arm here"),
        }
    }
}

/// All settings of a run: the successor of [`Plan`] that can grow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExtendedPlan {
    /// The settings that [`Plan`] has a field for. Its `axes` field lists every enabled kind of
    /// fault, including those whose settings are in `extension`.
    #[serde(flatten)]
    pub base: Plan,
    /// The newer settings.
    #[serde(flatten)]
    pub extension: PlanExtension,
}

impl From<Plan> for ExtendedPlan {
    fn from(base: Plan) -> Self {
        Self { base, extension: PlanExtension::default() }
    }
}

impl ExtendedPlan {
    /// Disables every kind of fault that is not in `on`, like [`Plan::keep_only`].
    pub fn keep_only(&mut self, on: &[AxisId]) {
        self.base.keep_only_ids(on);
        for axis in AxisId::ALL.iter().filter(|axis| !on.contains(axis)) {
            self.extension.switch_off(*axis);
        }
    }

    /// Serializes these settings with every field, including those that files omit.
    pub(crate) fn with_all_fields(&self) -> Value {
        let plan = &self.base;
        let mut tree = json!(plan);

        tree["knobs"]["lease"] = json!(plan.knobs.lease);
        tree["knobs"]["clock_error_ppm"] = json!(plan.knobs.clock_error_ppm);
        tree["snapshots"] = json!(plan.snapshots);
        tree["operate"] = json!(plan.operate);
        tree["versions"] = json!(plan.versions);
        tree["poison"] = json!(plan.poison);
        tree["replace"] = json!(plan.replace);
        tree["recovery"] = json!(plan.recovery);
        tree["admission"] = json!(plan.admission);
        tree["pressure"] = json!(plan.pressure);
        tree["unreachable"] = json!(plan.unreachable);
        tree["disable"] = json!(plan.disable);
        tree["policy"] = json!(plan.policy);
        tree["conditions"] = json!(plan.conditions);
        tree["founding"] = json!(plan.founding);

        for (name, value) in self.extension.fields() {
            tree[name] = value;
        }
        tree
    }

    /// Returns the valid range of every number.
    pub(crate) fn limits(&self) -> Vec<Limit> {
        [self.base.limits(), self.extension.limits()].concat()
    }
}

impl Schedule {
    /// Returns the settings of this schedule that [`Schedule::plan`] has no field for.
    ///
    /// # Errors
    /// The stored settings are malformed. A schedule that passed [`Schedule::check`] has no error.
    pub fn plan_extension(&self) -> Result<PlanExtension, Impossible> {
        let Some(stored) = self.unknown.get(SCHEDULE_KEY) else {
            return Ok(PlanExtension::default());
        };
        PlanExtension::deserialize(stored).map_err(|error| Impossible {
            field: SCHEDULE_KEY.to_owned(),
            message: format!("{error}; correct the value, or remove the field to use the defaults"),
        })
    }

    /// Replaces the settings that [`Schedule::plan_extension`] returns.
    pub fn set_plan_extension(&mut self, extension: &PlanExtension) {
        if is_default(extension) {
            self.unknown.shift_remove(SCHEDULE_KEY);
        } else {
            self.unknown.insert(SCHEDULE_KEY.to_owned(), json!(extension));
        }
    }
}
