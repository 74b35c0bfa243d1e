//! Generates schedules from seeds with the user's overrides: axes forced on or off, and individual
//! plan fields.
//!
//! Overrides are applied after the plan is generated and before the schedule is, so the rest of the
//! plan is as the seed chose it. An axis that is forced on has the intensity that the seed sampled
//! for it.

use core::fmt;

use raft_cluster::script::Scenario;

use super::{finding::quoted, setting};
use crate::{
    schedule::{
        Schedule,
        axes::AxisFilter,
        plan::{AxisId, Plan},
        script::Script,
        swarm::{self, ProfileId},
    },
    script,
    system::System,
};

/// An override of one plan field, as given with `--set`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The dotted path of the field, such as `knobs.pre_vote`.
    pub path: String,
    /// The value as the user typed it.
    pub value: String,
}

/// The system, profile and overrides that turn a seed into a schedule.
///
/// # Examples
///
/// ```
/// use raft_sim::{
///     fuzz::recipe::{Recipe, Setting},
///     process::core::Core,
///     schedule::axes::AxisFilter,
///     system::System,
/// };
///
/// let recipe = Recipe {
///     system: System::of::<Core>(),
///     profile: "smoke".to_owned(),
///     axes: AxisFilter::default(),
///     settings: vec![Setting { path: "voters".to_owned(), value: "5".to_owned() }],
///     script: None,
/// };
/// assert_eq!(recipe.plan(7)?.voters, 5);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Recipe {
    /// The system under test.
    pub system: System,
    /// The name of the profile from which plans are generated.
    pub profile: String,
    /// The kinds of fault that are forced on or off, regardless of the seed.
    pub axes: AxisFilter,
    /// The overrides of individual plan fields, which are applied last.
    pub settings: Vec<Setting>,
    /// The text of the scenario script with which every run begins, if any.
    pub script: Option<String>,
}

/// The error returned when a recipe's profile or overrides are invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecipeError {
    /// The profile is unknown. The string is the generator's error message.
    Profile(String),
    /// The plan has no field with the given path.
    Field {
        /// The path as the user typed it.
        path: String,
        /// The valid fields under the longest prefix of the path that exists.
        known: Vec<String>,
    },
    /// The value is invalid for the field, or conflicts with another setting or with the script.
    Value {
        /// The path as the user typed it.
        path: String,
        /// The value as the user typed it.
        value: String,
        /// A description of the valid values.
        expected: String,
    },
    /// The number is outside the field's permitted range.
    Range {
        /// The path as the user typed it.
        path: String,
        /// The value as the user typed it.
        value: String,
        /// The minimum permitted value.
        low: u64,
        /// The maximum permitted value.
        high: u64,
        /// An example of a permitted value.
        example: u64,
    },
}

impl RecipeError {
    /// Describes the valid input, as a phrase that follows the word "expected".
    pub(crate) fn expected(&self) -> String {
        match self {
            Self::Profile(_) => "the name of a profile".to_owned(),
            Self::Field { known, .. } if known.is_empty() => {
                "a shorter path, because the parent field has no subfields".to_owned()
            }
            Self::Field { known, .. } => format!("one of the fields {}", known.join(", ")),
            Self::Value { expected, .. } => expected.clone(),
            Self::Range { path, low, high, example, .. } => {
                format!("a number from {low} to {high}, such as {path}={example}")
            }
        }
    }
}

impl fmt::Display for RecipeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Profile(why) => f.write_str(why),
            Self::Field { path, .. } => {
                write!(f, "unknown field `{path}`: expected {}", self.expected())
            }
            Self::Value { path, value, .. } | Self::Range { path, value, .. } => {
                write!(f, "invalid value `{value}` for `{path}`: expected {}", self.expected())
            }
        }
    }
}

impl core::error::Error for RecipeError {}

impl Recipe {
    /// Returns whether the recipe has no overrides, so that a seed token alone identifies a run.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.axes == AxisFilter::default() && self.settings.is_empty() && self.script.is_none()
    }

    /// Returns the command-line flags that select this recipe.
    #[must_use]
    pub fn flags(&self) -> String {
        let axes = |list: &[AxisId]| list.iter().map(|a| a.name()).collect::<Vec<_>>().join(",");
        let (flag, system) = self.system.flag();
        let given = [
            (flag, system.to_owned()),
            ("--profile", self.profile.clone()),
            ("--only", axes(&self.axes.only)),
            ("--without", axes(&self.axes.without)),
            ("--set", self.typed_settings().join(",")),
        ];
        flags(&given)
    }

    /// Returns the settings as they are written after `--set`.
    pub(crate) fn typed_settings(&self) -> Vec<String> {
        self.settings.iter().map(|setting| format!("{}={}", setting.path, setting.value)).collect()
    }

    /// Generates the plan for `seed` and applies the overrides.
    ///
    /// # Errors
    /// Fails if the profile is unknown or an override is invalid.
    pub fn plan(&self, seed: u64) -> Result<Plan, RecipeError> {
        let profile = self.profile.parse::<ProfileId>();
        let profile = profile.map_err(|why| RecipeError::Profile(why.to_string()))?;
        let (filter, settings) = self.filter_and_settings();

        let mut plan = profile.plan(seed, &filter);
        if !settings.is_empty() {
            if let Some(wider) = filter_for_settings(&plan, &filter, &settings)? {
                plan = profile.plan(seed, &wider);
            }
            plan = setting::set_all(&plan, &settings)?;
        }
        if let Some(text) = &self.script {
            fit_to_script(&mut plan, text, &filter, &settings)?;
        }
        Ok(plan)
    }

    /// Generates the schedule for `seed`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Recipe::plan`].
    pub fn schedule(&self, seed: u64) -> Result<Schedule, RecipeError> {
        let plan = self.plan(seed)?;
        let mut schedule = swarm::schedule(plan, seed, self.system.name);
        if !self.is_plain() {
            // Drop the token, because it would identify the run without the overrides.
            schedule.token = None;
        }
        if let Some(text) = &self.script {
            script::prepend(&mut schedule, &Script::new(text, true));
        }
        Ok(schedule)
    }

    /// Returns the kinds of fault that are forced on or off, and the overrides of the plan's fields.
    pub(crate) fn filter_and_settings(&self) -> (AxisFilter, Vec<Setting>) {
        let mut fields = self.settings.clone();
        fields.retain(|setting| setting.path != SCRIPT);

        // The coverage check would otherwise require faults that cannot occur.
        let mut filter = self.axes.clone();
        filter.without.extend(setting::disabled_axes(&fields));
        (filter, fields)
    }
}

/// The setting that names the script with which every run begins.
pub(crate) const SCRIPT: &str = "script";

/// Gives `plan` the servers and options of the script `text`. Fails if the user has chosen
/// something that the script determines.
fn fit_to_script(
    plan: &mut Plan,
    text: &str,
    filter: &AxisFilter,
    settings: &[Setting],
) -> Result<(), RecipeError> {
    let invalid = |path: &str, value: &str, expected: &str| RecipeError::Value {
        path: path.to_owned(),
        value: value.to_owned(),
        expected: expected.to_owned(),
    };

    let is_excluded = |axis: &AxisId| script::EXCLUDED_AXES.contains(axis);
    if let Some(axis) = filter.only.iter().find(|axis| is_excluded(axis)) {
        return Err(invalid("only", axis.name(), "a kind of fault that can follow a script"));
    }

    for setting @ Setting { path, value } in settings {
        let axis = setting::axis_of(setting)?;
        if ["voters", "operate.spares"].contains(&path.as_str())
            || path.starts_with("knobs.")
            || axis.iter().any(is_excluded)
        {
            return Err(invalid(path, value, "no such setting, because the script determines it"));
        }
    }

    let scenario =
        Scenario::parse_simulated(text).map_err(|why| invalid(SCRIPT, &why, "a valid script"))?;
    script::fit(plan, &scenario.setup);
    Ok(())
}

/// Returns a filter that enables the kinds of fault that `settings` refer to, such as message loss for
/// `axis.loss=5%`. It keeps those of `plan` that are compatible with them or forced on by `filter`.
/// Returns `None` if `plan` already enables all that are needed.
fn filter_for_settings(
    plan: &Plan,
    filter: &AxisFilter,
    settings: &[Setting],
) -> Result<Option<AxisFilter>, RecipeError> {
    let mut needed = Vec::new();
    for setting in settings {
        if let Some(axis) = setting::axis_of(setting)? {
            needed.push(axis);
        }
    }
    if needed.iter().all(|axis| plan.has(*axis)) {
        return Ok(None);
    }

    let excluded = |axis: &AxisId| needed.iter().any(|other| other.excludes(*axis));
    let stays = |axis: &AxisId| plan.has(*axis) && (filter.only.contains(axis) || !excluded(axis));
    let only = AxisId::ALL.iter().copied().filter(|axis| needed.contains(axis) || stays(axis));
    Ok(Some(AxisFilter { only: only.collect(), without: Vec::new() }))
}

/// Formats flags and their values for a shell, omitting flags with an empty value.
pub(crate) fn flags(given: &[(&str, String)]) -> String {
    let given = given.iter().filter(|(_, value)| !value.is_empty());
    given.map(|(flag, value)| format!("{flag} {}", quoted(value))).collect::<Vec<_>>().join(" ")
}

/// Parses a duration into nanoseconds. Accepts forms such as `10ms`, `7us`, `1.5h`, `13.3 s` and
/// `2 min 5 s`, or a plain number of nanoseconds. Returns `None` if the text is invalid.
#[must_use]
pub fn nanoseconds(text: &str) -> Option<u64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok();
    }

    // `5M` would mean five months, but is far more likely a slip for `5m`.
    if text.contains('M') {
        return None;
    }
    u64::try_from(humantime::parse_duration(text).ok()?.as_nanos()).ok()
}

#[cfg(test)]
mod tests {
    use super::nanoseconds;
    use crate::units;

    #[test]
    fn times_have_units() {
        assert_eq!(nanoseconds("150ms"), Some(150_000_000));
        assert_eq!(nanoseconds("7"), Some(7));
        assert_eq!(nanoseconds("2h"), Some(7_200_000_000_000));
        assert_eq!(nanoseconds("13.3s"), Some(13_300_000_000));
        for time in [0, 7, 40_000, 312_000_000, 20_800_000_000, 125_000_000_000, 3_720_000_000_000]
        {
            assert_eq!(nanoseconds(&units::time(time)), Some(time), "a printed time must parse");
        }
        for bad in ["", "ms", "1.5", "1..5s", ".s", "1.s", "0.5ns", "5M", "5 s 3", "99999999999h"] {
            assert_eq!(nanoseconds(bad), None, "{bad}");
        }
    }
}
