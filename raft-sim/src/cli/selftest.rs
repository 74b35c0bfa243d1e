//! The `selftest` command, which verifies that each bug planted in the naive Raft is caught by its
//! intended oracle.
//!
//! An oracle that has never fired may not work. The generated plans must therefore expose every
//! planted bug, and the same seeds must pass without the bug. The command also reports which other
//! oracle would have caught each bug.

use core::ops::ControlFlow;
use std::collections::BTreeMap;

use raft_json::{Value, json};

use crate::{
    cli::{
        args::SelftestArgs,
        error::CliError,
        exit::Exit,
        interrupt::Interrupt,
        print,
        progress::{Progress, Stopwatch, seconds},
        resolve,
    },
    fuzz::{guard, pool, recipe::Recipe},
    naive::{Bug, systems},
    oracle::Rule,
    outcome::{RunOptions, Verdict},
    schedule::axes::AxisFilter,
    system::System,
};

/// The maximum number of seeds searched for another oracle that catches a bug when its own oracle
/// is disabled.
const OTHER_RULE_SEEDS: u64 = 64;

/// The self-test result for one planted bug.
struct Detection {
    bug: Bug,
    /// The group of rules that should catch the bug.
    oracle: Rule,
    /// The rule of that group that was broken, once the bug is found.
    rule: Rule,
    /// The first seed in which the intended oracle reported the failure.
    seed: Option<u64>,
    /// The other rules and kinds of error that failed earlier seeds, with their counts.
    before: BTreeMap<&'static str, u64>,
    /// The rule or kind of error that catches the bug when the intended oracle is disabled, and the
    /// seed in which it does.
    fallback_rule: Option<(&'static str, u64)>,
    /// The number of seeds available to the search for `fallback_rule`.
    fallback_seeds: u64,
    /// A failure of the bug-free system on the same seeds. This should be `None`.
    clean_run_failure: Option<String>,
}

impl Detection {
    fn passed(&self) -> bool {
        self.seed.is_some() && self.clean_run_failure.is_none()
    }
}

/// Runs the `selftest` command.
///
/// # Errors
/// Fails if an argument is invalid or stdout cannot be written.
pub(super) fn run(args: &SelftestArgs) -> Result<Exit, CliError> {
    let jobs = resolve::jobs(args.jobs)?;
    let interrupt = Interrupt::listen();
    let mut progress = Progress::new(args.output.quiet, 0);
    let watch = Stopwatch::start();
    let wanted = |bug: &Bug| {
        args.bugs.is_empty() || args.bugs.iter().any(|part| bug.system().contains(part.as_str()))
    };
    let names = Vec::from_iter(Bug::ALL.iter().map(|bug| bug.system()));
    let has_unmatched = resolve::report_unmatched(&args.bugs, &names);

    let systems = systems();
    let mut search = BugSearch { recipe: recipe(&systems, &args.profile)?, jobs, clean_below: 0 };
    let mut all = Vec::new();
    for (&bug, system) in Bug::ALL.iter().zip(&systems).filter(|(bug, _)| wanted(bug)) {
        let Some(oracle) = bug.breaks() else { continue };
        if let Some(exit) = interrupt.exit() {
            return Ok(exit);
        }

        progress.tick(all.len() as u64, |_| format!("{}: looking for {oracle}", bug.system()));
        let detection = search.detect(bug, system, oracle, args.runs);
        if !args.output.quiet && !args.output.json {
            print::result(&describe(&detection))?;
        }
        all.push(detection);
    }
    progress.finish();

    report(args, &all, has_unmatched, watch)
}

/// Prints the summary of `all` detections and returns the exit code. `has_unmatched` is whether an
/// argument has selected no bug.
fn report(
    args: &SelftestArgs,
    all: &[Detection],
    has_unmatched: bool,
    watch: Stopwatch,
) -> Result<Exit, CliError> {
    let failed = all.iter().filter(|detection| !detection.passed()).count();
    let never_violated: Vec<&str> = Rule::GROUPS
        .iter()
        // The later oracles check guarantees that the naive Raft does not make. The bug zoo tests
        // those.
        .filter(|id| **id < Rule::Healthy)
        .filter(|id| {
            args.bugs.is_empty() && !all.iter().any(|bug| bug.oracle == **id && bug.passed())
        })
        .map(|id| id.id())
        .collect();

    let exit = if all.is_empty() {
        Exit::Vacuous
    } else if failed > 0 || !never_violated.is_empty() {
        Exit::Violation
    } else if has_unmatched {
        Exit::Vacuous
    } else {
        Exit::Clean
    };

    let wall = seconds(watch.millis());
    let summary = format!(
        "planted bugs: {} tested, {} detected by the expected rule, {failed} failed, in {wall} s{}",
        all.len(),
        all.len() - failed,
        if never_violated.is_empty() {
            String::new()
        } else {
            format!("; rules that detected no bug: {}", never_violated.join(", "))
        }
    );
    if args.output.json {
        let value = json!({
            "bugs": all.iter().map(to_json).collect::<Vec<_>>(),
            "unheard": never_violated,
            "failed": failed,
            "wall_s": crate::report::json::decimal(&wall),
            "exit": exit.to_json(),
        });
        print::result(&format!("{value:#}"))?;
    } else if !args.output.quiet {
        print::result(&summary)?;
    }
    Ok(exit)
}

fn recipe(systems: &[System], profile: &str) -> Result<Recipe, CliError> {
    resolve::check_profile(profile)?;
    let recipe = Recipe {
        system: resolve::system(systems, None)?,
        profile: profile.to_owned(),
        axes: AxisFilter::default(),
        settings: Vec::new(),
        script: None,
    };
    recipe.plan(0).map_err(|error| resolve::refused(&error))?;
    Ok(recipe)
}

struct BugSearch {
    /// The recipe for the bug-free system.
    recipe: Recipe,
    jobs: usize,
    /// The bug-free system is known to pass all seeds below this one.
    clean_below: u64,
}

impl BugSearch {
    fn detect(&mut self, bug: Bug, system: &System, oracle: Rule, seeds: u64) -> Detection {
        let mut detection = Detection {
            bug,
            oracle,
            rule: oracle,
            seed: None,
            before: BTreeMap::new(),
            fallback_rule: None,
            fallback_seeds: 0,
            clean_run_failure: None,
        };

        self.for_each_failure(system, &[], 0..seeds, |seed, name| {
            if let Some(rule) = Rule::from_id(name).filter(|rule| rule.group() == oracle) {
                detection.rule = rule;
                detection.seed = Some(seed);
                return ControlFlow::Break(());
            }
            *detection.before.entry(name).or_default() += 1;
            ControlFlow::Continue(())
        });

        if let Some(seed) = detection.seed {
            // Start with the seed that exposed the bug, and continue with the following seeds.
            detection.fallback_seeds = OTHER_RULE_SEEDS.min(seeds - seed);
            let range = seed..seed + detection.fallback_seeds;
            self.for_each_failure(system, &[oracle], range, |seed, name| {
                detection.fallback_rule = Some((name, seed));
                ControlFlow::Break(())
            });
            detection.clean_run_failure = self.failure_without_bug(seed + 1);
        }
        detection
    }

    /// Runs the bug-free system on the seeds below `end` that it is not known to pass, and
    /// describes the first failure.
    fn failure_without_bug(&mut self, end: u64) -> Option<String> {
        let mut clean_run_failure = None;
        let system = self.recipe.system;
        self.for_each_failure(&system, &[], self.clean_below..end, |seed, name| {
            clean_run_failure = Some(format!("{name} in seed {seed}"));
            ControlFlow::Break(())
        });

        if clean_run_failure.is_none() {
            self.clean_below = self.clean_below.max(end);
        }
        clean_run_failure
    }

    /// Passes each failing seed and the name of its failure to `take`, until that callback breaks.
    fn for_each_failure(
        &self,
        system: &System,
        without: &[Rule],
        seeds: core::ops::Range<u64>,
        mut take: impl FnMut(u64, &'static str) -> ControlFlow<()>,
    ) {
        let recipe = Recipe { system: *system, ..self.recipe.clone() };
        let options = RunOptions { without: without.to_vec(), ..RunOptions::default() };
        let count = seeds.end.saturating_sub(seeds.start);
        pool::in_order(
            self.jobs,
            Some(count),
            |number| first_violation(&recipe, &options, seeds.start + number),
            |number, violation| match violation {
                Some(name) => take(seeds.start + number, name),
                None => ControlFlow::Continue(()),
            },
        );
    }
}

/// Runs `seed` and returns the id of the rule or the kind of error that failed it, if any.
fn first_violation(recipe: &Recipe, options: &RunOptions, seed: u64) -> Option<&'static str> {
    let Ok(schedule) = recipe.schedule(seed) else { return Some("no schedule") };
    match guard::run(&recipe.system, &schedule, options) {
        Ok(outcome) => match outcome.verdict {
            Verdict::Clean | Verdict::Excused(_) | Verdict::Inconclusive(_) => None,
            Verdict::Violation(violation) => Some(violation.rule.id()),
            Verdict::Internal(_) => Some("internal"),
            Verdict::Panic { .. } => Some("panic"),
        },
        Err(_) => Some("panic"),
    }
}

fn describe(detection: &Detection) -> String {
    let name = detection.bug.system();
    let found = match detection.seed {
        Some(seed) => format!("found with seed {seed}"),
        None => "NOT FOUND".to_owned(),
    };
    let before: Vec<String> =
        detection.before.iter().map(|(name, count)| format!("{name} ×{count}")).collect();
    let earlier = if before.is_empty() {
        String::new()
    } else {
        format!("; rules broken by earlier seeds: {}", before.join(", "))
    };
    let fallback_rule = match (detection.seed, detection.fallback_rule) {
        (None, _) => String::new(),
        (_, Some((name, seed))) => {
            format!("; with this rule disabled, found by {name} (seed {seed})")
        }
        (_, None) => {
            let seeds = detection.fallback_seeds;
            let noun = if seeds == 1 { "seed" } else { "seeds" };
            format!("; with this rule disabled, not found in {seeds} {noun}")
        }
    };
    let clean_run_failure = match &detection.clean_run_failure {
        Some(failure) => format!("; ALSO FAILS WITHOUT THE BUG: {failure}"),
        None => String::new(),
    };

    format!(
        "{name:<32} {:<28} {found}{earlier}{fallback_rule}{clean_run_failure}",
        detection.rule.id()
    )
}

fn to_json(detection: &Detection) -> Value {
    json!({
        "bug": detection.bug.system(),
        "oracle": detection.oracle.id(),
        "rule": detection.rule.id(),
        "seed": detection.seed,
        "seeds_needed": detection.seed.map(|seed| seed + 1),
        "before": detection.before.iter().map(|(name, runs)| (*name, *runs)).collect::<Value>(),
        "other": detection.fallback_rule.map(|(name, seed)| {
            let oracle = Rule::from_id(name).map_or(name, |rule| rule.group().id());
            json!({ "oracle": oracle, "rule": name, "seed": seed })
        }),
        "unclean_without_bug": detection.clean_run_failure,
        "passed": detection.passed(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_search_reports_the_number_of_seeds_that_it_ran() {
        let recipe = recipe(&systems(), "smoke").unwrap();
        let mut search = BugSearch { recipe, jobs: 1, clean_below: 0 };
        let detection = Bug::ALL
            .iter()
            .filter_map(|bug| Some(search.detect(*bug, &bug.as_system(), bug.breaks()?, 1)))
            .find(Detection::passed)
            .unwrap();

        let text = describe(&Detection { fallback_rule: None, ..detection });
        assert!(text.ends_with("not found in 1 seed"), "{text}");
    }
}
