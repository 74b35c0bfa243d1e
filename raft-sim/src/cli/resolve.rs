//! Validates command-line arguments and converts them into settings.
//!
//! Each command resolves all names and checks all ranges before it starts, so that an invalid
//! argument cannot interrupt its work.

mod recipe;
mod shard;

pub use recipe::{recipe, refused};
pub use shard::shard;

use core::{
    hash::{BuildHasher, Hasher},
    ops::Range,
};
use std::thread;

use crate::{
    cli::{args::SeedArgs, error::CliError, print},
    fuzz::recipe::{Setting, nanoseconds},
    oracle::Rule,
    random::token::{self, SeedArgument},
    schedule::swarm::ProfileId,
    system::System,
};

/// The number of runs in a fuzz campaign when none of `--runs`, `--seeds` and `--time` is given.
pub const RUNS_DEFAULT: u64 = 1_000;
/// The profile of a run that begins with a script, unless the user names a profile.
pub const PROFILE_DEFAULT: &str = "default";

/// A resolved `--seed` argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed {
    /// The seed to run.
    pub number: u64,
    /// The profile named by the seed token, if the argument was a token.
    pub profile: Option<String>,
    /// Whether the seed was chosen at random. The command must then print it, so that the run can
    /// be reproduced.
    pub random: bool,
}

/// The seeds that a fuzz campaign runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seeds {
    /// The first seed.
    pub first: u64,
    /// The number of consecutive seeds, or `None` to run until the time limit.
    pub count: Option<u64>,
    /// The wall-clock time limit, in milliseconds.
    pub time_ms: Option<u64>,
    /// The profile named by the seed token, if the first seed was given as a token.
    pub profile: Option<String>,
    /// Whether the first seed was chosen at random.
    pub random: bool,
}

/// Parses a `--seed` argument. `None` means seed 0, and `random` chooses a random 32-bit seed.
///
/// # Errors
/// Fails if the text is not a valid seed. The message lists the accepted forms.
pub fn seed(text: Option<&str>) -> Result<Seed, CliError> {
    let Some(text) = text else { return Ok(Seed { number: 0, profile: None, random: false }) };
    if text == "random" {
        #[expect(clippy::disallowed_methods, reason = "asked for by name, and printed")]
        let random = std::hash::RandomState::new().build_hasher().finish();
        // 32 bits are enough, and keep the seed token short.
        return Ok(Seed { number: random >> 32, profile: None, random: true });
    }

    match token::parse(text) {
        Ok(SeedArgument::Number(number)) => Ok(Seed { number, profile: None, random: false }),
        Ok(SeedArgument::Token(token)) => {
            Ok(Seed { number: token.seed, profile: Some(token.profile), random: false })
        }
        Err(error) => Err(CliError::BadValue {
            what: "--seed".to_owned(),
            given: text.to_owned(),
            expected: format!("a seed that this version can run ({error})"),
        }),
    }
}

/// Resolves the `--seed`, `--seeds`, `--runs` and `--time` flags of a fuzz campaign.
///
/// # Errors
/// Fails if a flag is malformed or `first + count` does not fit in 64 bits.
pub fn seeds(args: &SeedArgs) -> Result<Seeds, CliError> {
    let time_ms = args.time.as_deref().map(duration_ms).transpose()?;
    if let Some(text) = &args.seeds {
        let Range { start, end } = range(text)?;
        let count = Some(end - start);
        return Ok(Seeds { first: start, count, time_ms, profile: None, random: false });
    }

    let seed = seed(args.seed.as_deref())?;
    let count = args.runs.or(if time_ms.is_some() { None } else { Some(RUNS_DEFAULT) });
    if count.is_some_and(|count| seed.number.checked_add(count).is_none()) {
        return Err(CliError::BadValue {
            what: "--seed and --runs".to_owned(),
            given: format!("{} and {}", seed.number, count.unwrap_or(0)),
            expected: "a sum that fits in 64 bits".to_owned(),
        });
    }
    Ok(Seeds { first: seed.number, count, time_ms, profile: seed.profile, random: seed.random })
}

fn range(text: &str) -> Result<Range<u64>, CliError> {
    let bad = || CliError::BadValue {
        what: "--seeds".to_owned(),
        given: text.to_owned(),
        expected: "a range A..B with A <= B, such as 0..1000".to_owned(),
    };

    let (start, end) = text.split_once("..").ok_or_else(bad)?;
    let number = |text| match seed(Some(text)) {
        Ok(Seed { number, profile: None, random: false }) => Ok(number),
        _ => Err(bad()),
    };
    let range = number(start)?..number(end)?;
    if range.start > range.end { Err(bad()) } else { Ok(range) }
}

/// Parses a `--time` argument such as `90s` into whole milliseconds.
///
/// # Errors
/// Fails if the text has no unit, is malformed, or is shorter than 1 ms.
pub fn duration_ms(text: &str) -> Result<u64, CliError> {
    let needs_unit = text.bytes().all(|b| b.is_ascii_digit());
    match nanoseconds(text) {
        Some(ns) if !needs_unit && ns >= 1_000_000 => Ok(ns / 1_000_000),
        _ => Err(CliError::BadValue {
            what: "--time".to_owned(),
            given: text.to_owned(),
            expected: "a duration of at least 1ms with a unit, such as 90s, 10m or 2h".to_owned(),
        }),
    }
}

/// Parses a simulated time or duration such as `13.3s` into nanoseconds. `flag` is used in the
/// error message.
///
/// # Errors
/// Fails if the text has no unit or is malformed.
pub fn duration_of(flag: &str, text: &str) -> Result<u64, CliError> {
    let has_unit = text.bytes().any(|b| b.is_ascii_alphabetic());
    match nanoseconds(text) {
        Some(ns) if has_unit => Ok(ns),
        _ => Err(CliError::BadValue {
            what: flag.to_owned(),
            given: text.to_owned(),
            expected: "a time with a unit, such as 300ms or 13.3s".to_owned(),
        }),
    }
}

/// Returns the number of worker threads. The default is the available parallelism.
///
/// # Errors
/// Fails if `given` is 0.
pub fn jobs(given: Option<usize>) -> Result<usize, CliError> {
    match given {
        Some(0) => Err(CliError::BadValue {
            what: "--jobs".to_owned(),
            given: "0".to_owned(),
            expected: "1 or more".to_owned(),
        }),
        Some(jobs) => Ok(jobs),
        None => Ok(thread::available_parallelism().map_or(1, usize::from)),
    }
}

/// Returns the system called `name`, or the first system if `name` is `None`.
///
/// # Errors
/// Fails if there is no such system. The message lists the valid names.
pub fn system(systems: &[System], name: Option<&str>) -> Result<System, CliError> {
    let found = match name {
        None => systems.first(),
        Some(name) => systems.iter().find(|system| system.name == name),
    };
    if let Some(system) = found {
        return Ok(*system);
    }

    let features = [("layer", cfg!(feature = "layer")), ("runtime", cfg!(feature = "runtime"))];
    if let Some(name) = name
        && features.contains(&(name, false))
    {
        return Err(CliError::BadValue {
            what: "--system".to_owned(),
            given: name.to_owned(),
            expected: format!(
                "a system that is compiled in; rebuild with `--features {name}` to enable this \
                 system"
            ),
        });
    }
    if name == Some("recording") {
        return Err(CliError::BadValue {
            what: "the system to run".to_owned(),
            given: "recording".to_owned(),
            expected: "a simulated system; a trace written by `import` cannot be run again, so \
                       use `explain` or `view`"
                .into(),
        });
    }

    Err(CliError::UnknownName {
        what: "system",
        given: name.unwrap_or_default().to_owned(),
        known: systems.iter().map(|system| system.name.to_owned()).collect(),
    })
}

/// Prints a note for each of `filters` that is part of none of `names`, and returns whether there
/// is such a filter.
pub(super) fn report_unmatched(filters: &[String], names: &[&str]) -> bool {
    let is_unmatched = |filter: &&String| !names.iter().any(|name| name.contains(filter.as_str()));
    let unmatched: Vec<&String> = filters.iter().filter(is_unmatched).collect();
    for filter in &unmatched {
        print::note(&format!("raft-sim: no planted bug has `{filter}` in its name"));
    }
    !unmatched.is_empty()
}

/// Returns an error that lists the valid profiles unless `name` is one of them.
pub(super) fn check_profile(name: &str) -> Result<(), CliError> {
    find_by_names("profile", &[name.to_owned()], ProfileId::ALL, ProfileId::name).map(drop)
}

/// Returns the rules that `ids` name, or an error that lists all ids.
pub(super) fn rules(ids: &[String]) -> Result<Vec<Rule>, CliError> {
    find_by_names("rule", ids, Rule::ALL, Rule::id)
}

pub(super) fn setting(text: &str) -> Result<Setting, CliError> {
    match text.split_once('=') {
        Some((path, value)) if !path.is_empty() => {
            Ok(Setting { path: path.trim().to_owned(), value: value.trim().to_owned() })
        }
        _ => Err(CliError::BadValue {
            what: "--set".to_owned(),
            given: text.to_owned(),
            expected: "FIELD=VALUE, such as axis.loss=0.1 or knobs.pre_vote=false".to_owned(),
        }),
    }
}

/// Returns the item of `all` for each name in `given`, or an error that lists the valid names.
fn find_by_names<T: Copy>(
    what: &'static str,
    given: &[String],
    all: &[T],
    name: impl Fn(T) -> &'static str,
) -> Result<Vec<T>, CliError> {
    let find = |text: &String| {
        all.iter().copied().find(|&item| name(item) == text).ok_or_else(|| CliError::UnknownName {
            what,
            given: text.clone(),
            known: all.iter().map(|&item| name(item).to_owned()).collect(),
        })
    };
    given.iter().map(find).collect()
}

#[cfg(test)]
mod tests {
    use super::{Seeds, duration_ms, jobs, range, rules, seed, seeds};
    use crate::{cli::args::SeedArgs, oracle::Rule};

    fn args() -> SeedArgs {
        SeedArgs { seed: None, seeds: None, runs: None, time: None }
    }

    #[test]
    fn the_default_is_a_thousand_seeds_from_zero() {
        let bare =
            Seeds { first: 0, count: Some(1_000), time_ms: None, profile: None, random: false };
        assert_eq!(seeds(&args()).unwrap(), bare);
    }

    #[test]
    fn a_time_limit_alone_removes_the_run_limit() {
        let timed = seeds(&SeedArgs { time: Some("10m".into()), ..args() }).unwrap();
        assert_eq!((timed.count, timed.time_ms), (None, Some(600_000)));
        let both = SeedArgs { time: Some("2s".into()), runs: Some(7), ..args() };
        assert_eq!(seeds(&both).unwrap().count, Some(7));
    }

    #[test]
    fn tokens_bring_their_profile() {
        let token = seed(Some("rs1:smoke:00c0ffee")).unwrap();
        assert_eq!((token.number, token.profile.as_deref()), (0x00c0_ffee, Some("smoke")));
        assert!(seed(Some("random")).unwrap().random);
    }

    #[test]
    fn ranges_are_half_open_and_ascending() {
        assert_eq!(range("5..0x10").unwrap(), 5..16);
        for bad in ["", "5", "7..5", "a..b", "..", "rs1:default:1..3", "random..9"] {
            assert!(range(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn errors_name_the_expected_value() {
        let message = |e: crate::cli::error::CliError| e.to_string();
        assert!(message(seed(Some("lucky")).unwrap_err()).contains("a hex number with 0x"));
        assert!(message(duration_ms("10").unwrap_err()).contains("90s"));
        assert!(message(jobs(Some(0)).unwrap_err()).contains("1 or more"));
        assert!(message(rules(&["nope".into()]).unwrap_err()).contains("election-safety"));
        let too_far = SeedArgs { seed: Some(u64::MAX.to_string()), runs: Some(1), ..args() };
        assert!(message(seeds(&too_far).unwrap_err()).contains("a sum that fits in 64 bits"));
        assert_eq!(rules(&["live".into()]).unwrap(), [Rule::Live]);
    }
}
