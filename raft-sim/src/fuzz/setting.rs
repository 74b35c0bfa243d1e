//! Applies `--set` overrides to a generated plan.
//!
//! Every field can be set, including those that a serialized plan omits because they are at their
//! default. Generated values that depend on an overridden field are adjusted to match, unless they
//! are overridden too. This avoids false failures from an inconsistent plan.

mod regions;

use raft_json::Value;

use super::recipe::{RecipeError, Setting, nanoseconds};
use crate::schedule::{
    check::Limit,
    plan::{AxisId, Plan},
};

/// The paths of the fields that hold a probability in units of 2^-32, each with the kind of fault
/// that it controls.
const CHANCES: &[(&str, AxisId)] = &[
    ("net.loss", AxisId::Loss),
    ("net.duplicate", AxisId::Duplicate),
    ("net.hold", AxisId::Hold),
    ("net.tail", AxisId::Delay),
    ("disk.stall", AxisId::DiskLatency),
];

/// The path prefixes of fields that have an effect only if the given kind of fault is enabled.
const SECTIONS: &[(&str, AxisId)] = &[
    ("snapshots.", AxisId::Snapshots),
    ("operate.lead_gap_ns", AxisId::Leadership),
    ("operate.", AxisId::Membership),
    ("versions.", AxisId::MixedVersions),
    ("poison.", AxisId::Poison),
    ("replace.", AxisId::Replace),
    ("recovery.", AxisId::Recovery),
    ("admission.", AxisId::Admission),
    ("pressure.", AxisId::StorePressure),
    ("unreachable.", AxisId::Unreachable),
    ("disable.", AxisId::Disable),
    ("policy.", AxisId::SnapshotPolicy),
    ("conditions.", AxisId::ConditionalChanges),
    ("founding.", AxisId::Founding),
];

/// Returns the kind of fault that `setting` enables, if any. A field of a section enables none if
/// it is set to 0, `false` or an empty value.
pub(crate) fn axis_of(setting: &Setting) -> Result<Option<AxisId>, RecipeError> {
    if axis_disabled_by(setting).is_some() {
        return Ok(None);
    }
    if let Some(name) = setting.path.strip_prefix("axis.") {
        return chance_of_axis(name).map(|(axis, _)| Some(axis));
    }

    let disables = ["", "false"].contains(&setting.value.as_str())
        || nanoseconds(&setting.value).is_some_and(|n| n == 0);
    if disables {
        return Ok(None);
    }

    let section = SECTIONS.iter().find(|(start, _)| setting.path.starts_with(start));
    Ok(section.map(|(_, axis)| *axis))
}

/// Returns the kinds of fault whose last probability in `settings` is 0.
pub(crate) fn disabled_axes(settings: &[Setting]) -> Vec<AxisId> {
    let mut disabled: Vec<AxisId> = Vec::new();
    for setting in settings {
        disabled.retain(|axis| axis_of_chance(setting) != Some(*axis));
        disabled.extend(axis_disabled_by(setting));
    }
    disabled
}

/// Returns the kind of fault whose probability `setting` specifies, if any.
fn axis_of_chance(setting: &Setting) -> Option<AxisId> {
    let name = setting.path.strip_prefix("axis.");
    let found =
        CHANCES.iter().find(|(path, axis)| *path == setting.path || name == Some(axis.name()));
    found.map(|(_, axis)| *axis)
}

/// Returns the kind of fault that cannot occur because `setting` gives it a probability of 0.
fn axis_disabled_by(setting: &Setting) -> Option<AxisId> {
    let axis = axis_of_chance(setting)?;

    // These kinds also raise the ordinary latency, and their probability is only that of outliers.
    let has_other_effects = matches!(axis, AxisId::Delay | AxisId::DiskLatency);
    (!has_other_effects && chance(&setting.value) == Some(0)).then_some(axis)
}

/// Enables the kinds of fault without which `settings` would have no effect on `plan`.
pub(crate) fn enable_axes(plan: &mut Plan, settings: &[Setting]) {
    for axis in settings.iter().filter_map(|setting| axis_of(setting).ok()?) {
        if !plan.has(axis) {
            plan.axes.push(axis.name().to_owned());
        }
    }
}

fn chance_of_axis(name: &str) -> Result<(AxisId, &'static str), RecipeError> {
    let found = CHANCES.iter().find(|(_, axis)| axis.name() == name);
    found.map(|&(path, axis)| (axis, path)).ok_or_else(|| RecipeError::Field {
        path: format!("axis.{name}"),
        known: CHANCES.iter().map(|(_, axis)| format!("axis.{}", axis.name())).collect(),
    })
}

/// Returns `plan` with all `settings` applied in order and dependent fields adjusted.
pub(crate) fn set_all(plan: &Plan, settings: &[Setting]) -> Result<Plan, RecipeError> {
    let generated = plan.with_all_fields();
    let mut tree = generated.clone();
    let mut new = plan.clone();
    for setting in settings {
        let field = match setting.path.strip_prefix("axis.") {
            Some(name) => chance_of_axis(name)?.1,
            None => &setting.path,
        };
        set(&mut tree, setting, field)?;
        // This can fail only if a number does not fit the field's type.
        new = Plan::of_all_fields(&tree).ok_or_else(|| {
            let low = new.limits().iter().find(|l| l.field == field).map_or(0, |l| l.low);
            out_of_range(setting, low, u64::from(u32::MAX), &generated)
        })?;
    }

    if let Err(error) = new.regions.check() {
        let blamed = settings.iter().rfind(|setting| setting.path == error.field);
        return Err(RecipeError::Value {
            value: blamed.map(|setting| setting.value.clone()).unwrap_or_default(),
            path: error.field,
            expected: format!("a complete description of the regions ({})", error.message),
        });
    }

    let is_set = |field: &str| settings.iter().any(|setting| setting.path == field);
    adjust_dependent_fields(&mut new, &is_set);
    let Some(limit) = new.limits().into_iter().find(|limit| !limit.holds()) else {
        return Ok(new);
    };

    let Limit { field, low, high, .. } = limit;
    let unset = Setting { path: field.to_owned(), value: String::new() };
    let of_field = settings.iter().rfind(|setting| setting.path == field);
    let blamed = of_field.or(settings.last()).unwrap_or(&unset);
    Err(out_of_range(blamed, low, high, &generated))
}

/// Parses the value of `setting` and stores it at `field` in `tree`.
fn set(tree: &mut Value, setting: &Setting, field: &str) -> Result<(), RecipeError> {
    let Setting { path, value } = setting;
    let invalid = |expected: &str| RecipeError::Value {
        path: path.clone(),
        value: value.clone(),
        expected: expected.to_owned(),
    };

    let slot = field_mut(tree, field, path)?;
    *slot = match slot {
        Value::Bool(_) => value.parse().map(Value::Bool).map_err(|_| invalid("true or false"))?,
        Value::Number(_) if CHANCES.iter().any(|(chance, _)| *chance == field) => {
            let expected = "a probability from 0 to 1 such as 0.05, or a percentage such as 5%";
            chance(value).map(Value::from).ok_or_else(|| invalid(expected))?
        }
        Value::Number(_) if field.ends_with("_ns") => nanoseconds(value)
            .map(Value::from)
            .ok_or_else(|| invalid("a duration such as 150ms, or a whole number of nanoseconds"))?,
        Value::Number(_) => value
            .parse::<u64>()
            .map(Value::from)
            .map_err(|_| invalid("a whole number such as 1"))?,
        Value::String(_) => Value::from(value.as_str()),
        Value::Array(_) if field == "axes" => {
            axes_in(setting)?.into_iter().map(AxisId::name).collect()
        }
        Value::Array(_) if field.starts_with("regions.") => {
            regions::parse(field, value).map_err(invalid)?
        }
        Value::Array(_) => {
            let nodes = items(value).map(|node| node.parse::<u64>().map(Value::from));
            let nodes: Result<Vec<_>, _> = nodes.collect();
            Value::Array(nodes.map_err(|_| invalid("node numbers such as 1+3, or an empty value"))?)
        }
        Value::Object(_) | Value::Null => {
            return Err(invalid("a field inside this section, written as SECTION.FIELD=VALUE"));
        }
    };
    Ok(())
}

/// Looks up the dotted `field` in `tree`. An error quotes `path`, which is what the user typed.
fn field_mut<'a>(
    tree: &'a mut Value,
    field: &str,
    path: &str,
) -> Result<&'a mut Value, RecipeError> {
    let mut value = tree;
    let mut prefix = String::new();
    for part in field.split('.') {
        let known: Vec<String> = value
            .as_object()
            .map(|fields| fields.keys().map(|key| format!("{prefix}{key}")).collect())
            .unwrap_or_default();
        value = value
            .get_mut(part)
            .ok_or_else(|| RecipeError::Field { path: path.to_owned(), known })?;
        prefix = format!("{prefix}{part}.");
    }
    Ok(value)
}

/// Parses the value of `setting` as a list of names of fault kinds.
fn axes_in(setting: &Setting) -> Result<Vec<AxisId>, RecipeError> {
    let axes: Result<Vec<AxisId>, _> = items(&setting.value).map(str::parse).collect();
    axes.map_err(|error| RecipeError::Value {
        path: setting.path.clone(),
        value: setting.value.clone(),
        expected: format!("fault kinds such as loss+crash ({error})"),
    })
}

/// Splits a list value at `+`. A comma cannot be used, because it separates settings.
fn items(value: &str) -> impl Iterator<Item = &str> {
    value.split('+').filter(|item| !item.is_empty())
}

fn out_of_range(setting: &Setting, low: u64, high: u64, generated: &Value) -> RecipeError {
    let Setting { path, value } = setting;
    let pointer = format!("/{}", path.replace('.', "/"));
    let generated = generated.pointer(&pointer).and_then(Value::as_u64).filter(|n| *n > 0);
    let example = generated.unwrap_or(1).clamp(low, high);
    RecipeError::Range { path: path.clone(), value: value.clone(), low, high, example }
}

/// Adjusts the fields that were not overridden so that they are consistent with those that were.
fn adjust_dependent_fields(plan: &mut Plan, is_set: &dyn Fn(&str) -> bool) {
    if is_set("timed.drift_ppb") && !is_set("knobs.clock_error_ppm") {
        plan.bound_clocks();
    } else if is_set("knobs.clock_error_ppm") && !is_set("timed.drift_ppb") {
        let max_drift_ppb = plan.knobs.clock_error().saturating_mul(1_000);
        plan.timed.drift_ppb = plan.timed.drift_ppb.min(max_drift_ppb);
    }

    // Even with the worst clock drift, a heartbeat must arrive before the fastest follower's
    // election timeout. The limit is `3/5 * election * (1 - drift) / (1 + drift)`.
    let drift_ppm = u64::from(plan.timed.drift_ppb / 1_000).min(999_999);
    let heartbeat_max =
        plan.knobs.election_ns / 5 * 3 / (1_000_000 + drift_ppm) * (1_000_000 - drift_ppm);
    let knobs = &mut plan.knobs;
    if !is_set("knobs.heartbeat_ns") {
        if knobs.heartbeat_ns > heartbeat_max {
            knobs.heartbeat_ns = (heartbeat_max / 6 * 5).max(1);
        }
    } else if !is_set("knobs.election_ns") && knobs.heartbeat_ns >= knobs.election_ns {
        knobs.election_ns = knobs.heartbeat_ns.saturating_mul(2);
    }

    if !is_set("disk.slow_factor") {
        plan.bound_slow_node();
    }
    if plan.disk.slow_node > u64::from(plan.voters) {
        // The slow node is not one of this plan's voters.
        if !is_set("disk.slow_node") {
            plan.disk.slow_node = u64::from(plan.voters);
        } else if !is_set("voters") {
            // The seed has chosen too few voters for the user's slow node, so no node is slow.
            plan.disk.slow_node = 0;
        }
    }

    if plan.voters <= 2 && plan.timed.crash_gap_ns > 0 && !is_set("timed.quorum_loss") {
        plan.timed.quorum_loss = true;
    }
    if plan.founding.term == 0 && !is_set("founding.index") {
        plan.founding.index = 0;
    }
}

/// Parses a probability such as `0.05`, `5%` or `1` into units of 2^-32, using only integer
/// arithmetic.
fn chance(text: &str) -> Option<u32> {
    let (digits, shift) = match text.strip_suffix('%') {
        Some(digits) => (digits, 2),
        None => (text, 0),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.is_empty() || fraction.len() > 15 {
        return None;
    }

    let numerator: u128 = format!("{whole}{fraction}").parse().ok()?;
    let denominator = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()? + shift)?;
    if numerator > denominator {
        return None;
    }
    let parts = (numerator << 32) / denominator;
    Some(u32::try_from(parts).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests;
