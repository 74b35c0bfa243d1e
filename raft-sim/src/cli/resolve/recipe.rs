//! Builds a recipe from a command's flags, and checks that the selected faults can occur.

use std::path::PathBuf;

use super::{PROFILE_DEFAULT, check_profile, find_by_names, rules, setting, system};
use crate::{
    cli::{args::PlanArgs, error::CliError, print, script},
    fuzz::recipe::{Recipe, RecipeError, SCRIPT, Setting},
    schedule::{axes::AxisFilter, plan::AxisId},
    system::System,
};

/// Builds the recipe that generates plans according to a command's flags. `token_profile` is the
/// profile from a seed token, if one was given.
///
/// # Errors
/// Fails if a flag or the script is invalid, or if the profile contradicts the token. The plan of
/// `first_seed` is generated as a trial, so invalid `--set` values also fail here.
pub fn recipe(
    systems: &[System],
    args: &PlanArgs,
    token_profile: Option<&str>,
    first_seed: u64,
) -> Result<Recipe, CliError> {
    let system = system(systems, args.system.as_deref())?;
    let settings: Vec<Setting> =
        args.settings.iter().map(|text| setting(text)).collect::<Result<_, _>>()?;
    let script = settings
        .iter()
        .rfind(|setting| setting.path == SCRIPT)
        .map(|setting| PathBuf::from(&setting.value));

    let profile = match (args.profile.as_deref(), token_profile) {
        (Some(named), Some(token)) if named != token => {
            return Err(CliError::BadValue {
                what: "--profile".to_owned(),
                given: named.to_owned(),
                expected: format!(
                    "`{token}`, the profile in the seed token; omit --profile to use it"
                ),
            });
        }
        // The strict checks of other profiles do not apply to a run that begins with a script.
        (None, None) if script.is_some() => PROFILE_DEFAULT,
        (named, token) => named.or(token).unwrap_or(system.profile),
    };
    check_profile(profile)?;

    let only = find_by_names("fault kind", &args.only, AxisId::ALL, AxisId::name)?;
    let without = find_by_names("fault kind", &args.without, AxisId::ALL, AxisId::name)?;

    let rehearsing = system.without_rules(&rules(&args.without_oracle)?);
    let script = script.map(|path| script::starting_point(&path, &rehearsing)).transpose()?;
    let axes = AxisFilter { only, without };
    let recipe = Recipe { system, profile: profile.to_owned(), axes, settings, script };

    let (filter, _) = recipe.filter_and_settings();
    check_only(&system, &filter.only, &filter.without)?;
    recipe.plan(first_seed).map_err(|error| refused(&error))?;
    Ok(recipe)
}

/// Warns of each kind of fault that `--only` names although it cannot occur. Fails if none of them
/// can, because the runs would pass without any fault.
fn check_only(system: &System, only: &[AxisId], disabled: &[AxisId]) -> Result<(), CliError> {
    let mut impossible = Vec::new();
    for &kind in only {
        if let Some(why) = reason_fault_cannot_occur(system, kind, disabled) {
            print::note(&format!("warning: --only {} has no effect, because {why}", kind.name()));
            impossible.push(kind.name());
        }
    }

    if only.is_empty() || impossible.len() < only.len() {
        return Ok(());
    }
    Err(CliError::BadValue {
        what: "--only".to_owned(),
        given: impossible.join(","),
        expected: format!("at least one kind of fault that can occur on `{}`", system.name),
    })
}

/// Returns the reason why no fault of `kind` can occur on `system`, if there is one.
fn reason_fault_cannot_occur(
    system: &System,
    kind: AxisId,
    disabled: &[AxisId],
) -> Option<&'static str> {
    const OF_OPERABLE: &[AxisId] = &[
        AxisId::MixedVersions,
        AxisId::Poison,
        AxisId::Replace,
        AxisId::Recovery,
        AxisId::Founding,
    ];

    if disabled.contains(&kind) {
        Some("--without or a probability of 0 disables it")
    } else if kind.is_of_runtime() && !system.is_runtime() {
        Some("it needs --system runtime")
    } else if OF_OPERABLE.contains(&kind) && !system.promises.operable {
        Some("the system does not declare `operable`")
    } else {
        None
    }
}

/// Converts a recipe error into a usage error that names the responsible flag.
#[must_use]
pub fn refused(error: &RecipeError) -> CliError {
    let (flag, given) = match error {
        RecipeError::Profile(unknown) => ("--profile", unknown.clone()),
        RecipeError::Field { path, .. } => ("--set", path.clone()),
        RecipeError::Value { path, value, .. } | RecipeError::Range { path, value, .. } => {
            ("--set", format!("{path}={value}"))
        }
    };
    CliError::BadValue { what: flag.to_owned(), given, expected: error.expected() }
}
