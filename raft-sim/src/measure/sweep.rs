//! Combines the values of the swept parameters into points, and rejects parameters that have no
//! effect.

use core::ops::Range;
use std::sync::Arc;

use super::setup::{Base, Setup, written};
use crate::{
    error::CliError,
    fuzz::{recipe::Setting, watched},
    outcome::RunOptions,
    system::System,
};

/// The maximum number of points in a sweep.
const POINTS_MAX: usize = 100;
/// The number of seeds that are tried before a parameter is declared to have no effect.
const TRIAL_SEEDS: usize = 10;

/// A parameter with the values that it takes.
#[derive(Clone, Debug)]
pub(crate) struct Parameter {
    pub(crate) name: String,
    pub(crate) values: Vec<String>,
}

impl Parameter {
    /// Parses `NAME=VALUE,VALUE,...`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let (name, values) =
            text.split_once('=').ok_or("expected NAME=A,B,C, such as voters=3,5,7")?;
        let values: Vec<String> = values.split(',').map(|value| value.trim().to_owned()).collect();
        match values.iter().enumerate().find(|(at, value)| values[..*at].contains(value)) {
            Some((_, twice)) => Err(format!("the value `{twice}` is listed twice")),
            None => Ok(Self { name: name.trim().to_owned(), values }),
        }
    }
}

/// One combination of values.
#[derive(Debug)]
pub(crate) struct Point {
    /// The value of each swept parameter.
    pub(super) values: Vec<String>,
    /// The fixed settings, followed by the swept ones.
    settings: Vec<Setting>,
    pub(crate) setup: Setup,
}

/// A change to one setting, which tests whether the setting has an effect.
#[derive(Clone, Copy)]
enum Variation<'a> {
    /// Omit the setting, so that its default applies.
    Remove,
    Set(&'a str),
}

/// All combinations of the values of up to two parameters. The last parameter varies fastest.
#[derive(Debug)]
pub(crate) struct Sweep {
    pub(super) parameters: Vec<Parameter>,
    pub(crate) points: Vec<Point>,
    pub(crate) options: RunOptions,
    base: Arc<Base>,
    systems: Vec<System>,
    system: System,
}

impl Sweep {
    /// Builds the points. They use `system`, unless a parameter names another of `systems`.
    pub(crate) fn new(
        base: Base,
        systems: &[System],
        system: System,
        fixed: &[Setting],
        parameters: Vec<Parameter>,
        options: RunOptions,
    ) -> Result<Self, CliError> {
        let sizes = parameters.iter().map(|parameter| parameter.values.len());
        let count = sizes.fold(1, usize::saturating_mul);
        if parameters.len() > 2 || count > POINTS_MAX {
            return Err(CliError::BadValue {
                what: "--sweep".to_owned(),
                given: format!("{} parameters with {count} combinations", parameters.len()),
                expected: format!("at most 2 parameters with at most {POINTS_MAX} combinations"),
            });
        }

        let base = Arc::new(base);
        let mut points = Vec::new();
        for settings in combinations(fixed, &parameters) {
            let swept = &settings[fixed.len()..];
            let values = swept.iter().map(|setting| setting.value.clone()).collect();
            let setup = Setup::new(&base, systems, system, &settings)?;
            points.push(Point { values, settings, setup });
        }
        Ok(Self { parameters, points, options, base, systems: systems.to_vec(), system })
    }

    pub(crate) fn has_script(&self) -> bool {
        self.base.script.is_some()
    }

    /// Formats the swept settings of a point, for example `voters=5 heartbeat=50%`.
    pub(crate) fn describe(&self, point: usize) -> String {
        let settings = &self.points[point].settings;
        let swept = &settings[settings.len() - self.parameters.len()..];
        swept.iter().map(written).collect::<Vec<_>>().join(" ")
    }

    /// Checks that no parameter is repeated, or changes the schedules without changing any run.
    ///
    /// This compares the digests of actual runs, because only the system knows which settings it
    /// reads.
    pub(crate) fn check_effects(&self, seeds: &Range<u64>) -> Result<(), CliError> {
        let settings = &self.points[0].settings;
        let error =
            |at: usize, why| CliError::BadParameter { name: settings[at].path.clone(), why };
        let is_repeated =
            |at: &usize| settings[..*at].iter().any(|setting| setting.path == settings[*at].path);
        if let Some(at) = (0..settings.len()).find(is_repeated) {
            return Err(error(at, "is given twice; fix it or sweep it, once".to_owned()));
        }

        let Some(at) = (0..settings.len()).find(|at| self.lacks_effect(*at, seeds)) else {
            return Ok(());
        };
        let why = format!(
            "has no effect: changing it makes no difference to any event. The system {} ignores \
             it, or does not need it with this workload and these faults. Remove the parameter, or \
             try more extreme values",
            self.points[0].setup.system.name
        );
        Err(error(at, why))
    }

    /// Returns whether other values for the setting at index `at` change schedules, but no run.
    fn lacks_effect(&self, at: usize, seeds: &Range<u64>) -> bool {
        let mut has_compared = false;
        for seed in seeds.clone().take(TRIAL_SEEDS) {
            for point in &self.points {
                let Some(others) = self.varied_setups(point, at) else { return false };
                if others.is_empty() {
                    continue;
                }
                if !self.runs_match(&point.setup, &others, seed) {
                    return false;
                }
                has_compared = true;
            }
        }
        has_compared
    }

    /// Returns whether `setup` and all `others` complete their run of `seed` with the same digest.
    fn runs_match(&self, setup: &Setup, others: &[Setup], seed: u64) -> bool {
        let digest = |setup: &Setup| {
            let result = watched::run(&setup.system, &setup.schedule(seed), &self.options);
            result.map(|outcome| outcome.digest).ok()
        };

        // A panic or a hang proves nothing here. The measurement itself reports it.
        let baseline = digest(setup);
        baseline.is_some() && others.iter().all(|other| digest(other) == baseline)
    }

    /// Returns setups that differ from `point` only in the setting at index `at`, or `None` if the
    /// other settings are invalid without it.
    fn varied_setups(&self, point: &Point, at: usize) -> Option<Vec<Setup>> {
        let setting = &point.settings[at];
        let swept = self
            .parameters
            .iter()
            .find(|swept| swept.name == setting.path && swept.values.len() > 1);
        let variations = match swept {
            Some(swept) => vec![Variation::Set(&swept.values[0])],
            None => variations_of_fixed(setting),
        };

        let baseline = point.setup.schedule(0);
        let differs_from_first_value = swept.is_some_and(|swept| swept.values[0] != setting.value);
        let mut setups = Vec::new();
        for variation in variations {
            match (self.apply_variation(point, at, variation), variation) {
                (Ok(other), _) => {
                    if differs_from_first_value || other.schedule(0) != baseline {
                        setups.push(other);
                    }
                }
                (Err(_), Variation::Remove) => return None,
                // The trial value is invalid for this setting.
                (Err(_), Variation::Set(_)) => {}
            }
        }
        Some(setups)
    }

    /// Builds the setup of `point` with `variation` applied to the setting at index `at`.
    fn apply_variation(
        &self,
        point: &Point,
        at: usize,
        variation: Variation<'_>,
    ) -> Result<Setup, CliError> {
        let mut settings = point.settings.clone();
        match variation {
            Variation::Set(value) => settings[at].value = value.to_owned(),
            Variation::Remove => {
                settings.remove(at);
            }
        }
        Setup::new(&self.base, &self.systems, self.system, &settings)
    }
}

/// Chooses the variations to try for a setting that has the same value at every point.
fn variations_of_fixed(Setting { path, value }: &Setting) -> Vec<Variation<'static>> {
    match value.as_str() {
        "true" => vec![Variation::Set("false")],
        "false" => vec![Variation::Set("true")],
        "on" => vec![Variation::Set("off")],
        "off" => vec![Variation::Set("on")],
        // A number may be a limit that no run reaches, and so may its default. The tight limit 1 shows
        // whether the system reads it. Durations are excluded, because 1 ns is no usable interval.
        _ if value.parse::<u64>().is_ok() && !path.ends_with("_ns") => {
            vec![Variation::Remove, Variation::Set("1")]
        }
        _ => vec![Variation::Remove],
    }
}

/// Returns `fixed` extended by each combination of the values of `parameters`.
fn combinations(fixed: &[Setting], parameters: &[Parameter]) -> Vec<Vec<Setting>> {
    let mut combinations = vec![fixed.to_vec()];
    for Parameter { name, values } in parameters {
        for prefix in core::mem::take(&mut combinations) {
            for value in values {
                let mut settings = prefix.clone();
                settings.push(Setting { path: name.clone(), value: value.clone() });
                combinations.push(settings);
            }
        }
    }
    combinations
}
