//! The report: totals per area, surviving mutants, and scripts that kill no mutant.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    path::Path,
};

use anyhow::Result;

use super::{
    list::Mutant,
    state::{Outcome, Record},
};
use crate::plant::files_of_type;

type Results<'a> = [(&'a Mutant, Option<&'a Record>)];

/// Returns the sorted names of all scenario scripts.
pub(crate) fn scripts(root: &Path) -> Result<Vec<String>> {
    let directory = root.join("raft-core/testdata");
    let mut names = Vec::new();
    for file in files_of_type(&directory, "txt")? {
        names.push(file.strip_prefix(&directory)?.with_extension("").display().to_string());
    }
    Ok(names)
}

/// Returns whether a mutant was not run, does not compile, or survived without a stated reason.
pub(crate) fn is_unexplained(mutant: &Mutant, record: Option<&Record>) -> bool {
    match record.map(|record| record.outcome) {
        None | Some(Outcome::DoesNotCompile) => true,
        Some(Outcome::Survived) => mutant.survives.is_none(),
        Some(_) => false,
    }
}

#[derive(Clone, Copy, Default)]
struct Count {
    mutants: usize,
    by_scripts: usize,
    by_units: usize,
    hangs: usize,
    survived: usize,
    /// The number of survivors that have a stated reason.
    explained: usize,
    not_compiled: usize,
    not_run: usize,
}

impl Count {
    fn add(&mut self, mutant: &Mutant, outcome: Option<Outcome>) {
        self.mutants += 1;
        if outcome == Some(Outcome::Survived) && mutant.survives.is_some() {
            self.explained += 1;
        }

        match outcome {
            Some(Outcome::KilledByScripts) => self.by_scripts += 1,
            Some(Outcome::KilledByUnitTests) => self.by_units += 1,
            Some(Outcome::Hangs) => self.hangs += 1,
            Some(Outcome::Survived) => self.survived += 1,
            Some(Outcome::DoesNotCompile) => self.not_compiled += 1,
            None => self.not_run += 1,
        }
    }

    fn killed(self) -> usize {
        self.by_scripts + self.by_units + self.hangs
    }

    /// Returns the share of all mutants that were killed.
    fn rate(self) -> String {
        percent(self.killed(), self.mutants)
    }

    /// Returns the share of killed mutants, not counting survivors that have a stated reason.
    fn rate_of_unexplained(self) -> String {
        percent(self.killed(), self.mutants - self.explained)
    }
}

/// Formats a share as a percentage, rounded down to one decimal place.
fn percent(part: usize, total: usize) -> String {
    let per_mille = (part * 1000).checked_div(total).unwrap_or(0);
    format!("{}.{} %", per_mille / 10, per_mille % 10)
}

/// Returns the counts of each area, and their sum.
fn count(results: &Results<'_>) -> (BTreeMap<String, Count>, Count) {
    let mut areas = BTreeMap::<String, Count>::new();
    let mut all = Count::default();
    for (mutant, record) in results {
        let outcome = record.map(|record| record.outcome);
        areas.entry(mutant.area.clone()).or_default().add(mutant, outcome);
        all.add(mutant, outcome);
    }
    (areas, all)
}

fn survivors<'a>(results: &'a Results<'_>) -> impl Iterator<Item = &'a Mutant> {
    results
        .iter()
        .filter(|(_, record)| record.is_some_and(|record| record.outcome == Outcome::Survived))
        .map(|(mutant, _)| *mutant)
}

/// Renders the report. If `is_complete` is set, `results` covers all mutants, and
/// the report also lists the scripts that kill none.
pub(crate) fn render(results: &Results<'_>, scripts: &[String], is_complete: bool) -> String {
    let mut out = String::new();
    let (areas, all) = count(results);
    let mut row = |name: &str, count: &Count| {
        let _ = writeln!(
            out,
            "{name:14} {:4} mutants  {:4} killed ({} by scripts, {} by unit tests, {} by a test \
             that hangs)  {} survived  {} not compiled  {} not run",
            count.mutants,
            count.killed(),
            count.by_scripts,
            count.by_units,
            count.hangs,
            count.survived,
            count.not_compiled,
            count.not_run
        );
    };
    for (name, count) in &areas {
        row(name, count);
    }
    row("all", &all);

    let _ = writeln!(
        out,
        "killed: {} of all, {} without the {} survivors that have a reason",
        all.rate(),
        all.rate_of_unexplained(),
        all.explained
    );

    for mutant in survivors(results) {
        let why = mutant.survives.as_deref().unwrap_or("NO REASON GIVEN");
        let _ = writeln!(out, "survived: {} ({}): {why}", mutant.id, mutant.breaks);
    }
    for (mutant, record) in results {
        if record.is_some_and(|record| record.outcome == Outcome::DoesNotCompile) {
            let _ = writeln!(out, "does not compile: {}", mutant.id);
        }
        if mutant.survives.is_some() && record.is_some_and(|record| record.outcome.is_killed()) {
            let _ = writeln!(out, "has a reason to survive and is killed: {}", mutant.id);
        }
    }

    if is_complete {
        let records = results.iter().filter_map(|(_, record)| *record);
        let killers: BTreeSet<&String> = records.flat_map(|record| &record.by).collect();
        for script in scripts.iter().filter(|script| !killers.contains(script)) {
            let _ = writeln!(out, "kills no mutant: {script}");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mutant(id: &str, survives: Option<&str>) -> Mutant {
        Mutant {
            id: id.into(),
            area: "election".into(),
            file: "a.rs".into(),
            anchor: "a".into(),
            replacement: "b".into(),
            breaks: "A rule.".into(),
            survives: survives.map(str::to_owned),
        }
    }

    #[test]
    fn the_report_lists_totals_survivors_and_scripts_that_kill_nothing() {
        let a = mutant("a", None);
        let b = mutant("b", Some("nobody can see it"));
        let by = vec!["election/x".to_owned()];
        let killed = Record::new(&a, "", Outcome::KilledByScripts, by);
        let alive = Record::new(&b, "", Outcome::Survived, Vec::new());
        let results = [(&a, Some(&killed)), (&b, Some(&alive))];
        let scripts = ["election/x".to_owned(), "election/y".to_owned()];

        let text = render(&results, &scripts, true);
        let rates = "killed: 50.0 % of all, 100.0 % without the 1 survivors that have a reason";
        assert!(text.contains(rates), "{text}");
        assert!(text.contains("survived: b (A rule.): nobody can see it"), "{text}");
        assert!(text.contains("kills no mutant: election/y\n"), "{text}");
        assert!(!text.contains("kills no mutant: election/x"), "{text}");

        assert!(!is_unexplained(&b, Some(&alive)));
        assert!(is_unexplained(&a, Some(&alive)) && is_unexplained(&a, None));
    }
}
