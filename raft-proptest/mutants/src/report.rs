//! The report: totals per area, surviving mutants, and scripts that kill no mutant.

use std::{collections::BTreeMap, fmt::Write, fs, path::Path};

use crate::{
    list::Mutant,
    state::{Outcome, Record},
};

type Results<'a> = [(&'a Mutant, Option<&'a Record>)];

/// Returns the sorted names of all scenario scripts.
pub(crate) fn scripts(root: &Path) -> Result<Vec<String>, String> {
    fn collect(folder: &Path, prefix: &str, found: &mut Vec<String>) -> std::io::Result<()> {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if entry.file_type()?.is_dir() {
                collect(&entry.path(), &format!("{prefix}{name}/"), found)?;
            } else if let Some(stem) = name.strip_suffix(".txt") {
                found.push(format!("{prefix}{stem}"));
            }
        }
        Ok(())
    }
    let folder = root.join("raft-core/testdata");
    let mut found = Vec::new();
    collect(&folder, "", &mut found).map_err(|error| format!("{}: {error}", folder.display()))?;
    found.sort();
    Ok(found)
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
        *match outcome {
            Some(Outcome::KilledByScripts) => &mut self.by_scripts,
            Some(Outcome::KilledByUnitTests) => &mut self.by_units,
            Some(Outcome::Hangs) => &mut self.hangs,
            Some(Outcome::Survived) => &mut self.survived,
            Some(Outcome::DoesNotCompile) => &mut self.not_compiled,
            None => &mut self.not_run,
        } += 1;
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
fn percent(part: usize, whole: usize) -> String {
    let per_mille = (part * 1000).checked_div(whole).unwrap_or(0);
    format!("{}.{} %", per_mille / 10, per_mille % 10)
}

fn count(results: &Results<'_>) -> (BTreeMap<String, Count>, Count) {
    let (mut areas, mut all) = (BTreeMap::<String, Count>::new(), Count::default());
    for (mutant, record) in results {
        let outcome = record.map(|record| record.outcome);
        areas.entry(mutant.area.clone()).or_default().add(mutant, outcome);
        all.add(mutant, outcome);
    }
    (areas, all)
}

/// Returns how many mutants each script kills.
fn kills_per_script<'a>(results: &Results<'_>, scripts: &'a [String]) -> Vec<(&'a str, usize)> {
    let dies = |script: &String| {
        results.iter().filter(|(_, r)| r.is_some_and(|r| r.by.contains(script))).count()
    };
    scripts.iter().map(|script| (script.as_str(), dies(script))).collect()
}

fn survivors<'a>(results: &'a Results<'_>) -> impl Iterator<Item = &'a Mutant> {
    results
        .iter()
        .filter(|(_, r)| r.is_some_and(|r| r.outcome == Outcome::Survived))
        .map(|(m, _)| *m)
}

/// Renders the report for a terminal. If `whole` is set, `results` covers all mutants, and the
/// report also lists the scripts that kill none.
pub(crate) fn plain(results: &Results<'_>, scripts: &[String], whole: bool) -> String {
    let mut out = String::new();
    let (areas, all) = count(results);
    let mut row = |name: &str, c: &Count| {
        let _ = writeln!(
            out,
            "{name:14} {:4} mutants  {:4} killed ({} by scripts, {} by unit tests, {} by a test \
             that hangs)  {} survived  {} not compiled  {} not run",
            c.mutants,
            c.killed(),
            c.by_scripts,
            c.by_units,
            c.hangs,
            c.survived,
            c.not_compiled,
            c.not_run
        );
    };
    areas.iter().for_each(|(name, count)| row(name, count));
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
        if record.is_some_and(|r| r.outcome == Outcome::DoesNotCompile) {
            let _ = writeln!(out, "does not compile: {}", mutant.id);
        }
        if mutant.survives.is_some() && record.is_some_and(|r| r.outcome.is_killed()) {
            let _ = writeln!(out, "has a reason to survive and is killed: {}", mutant.id);
        }
    }
    if whole {
        for (script, _) in
            kills_per_script(results, scripts).iter().filter(|(_, count)| *count == 0)
        {
            let _ = writeln!(out, "kills no mutant: {script}");
        }
    }
    out
}

/// Renders the report as a Markdown page.
pub(crate) fn markdown(results: &Results<'_>, scripts: &[String]) -> String {
    let mut out = String::from(
        "# Mutants\n\n\
         Each mutant is one wrong line in a copy of the core; the scripts run against it, and \
         where none of them fails, the unit tests. The list is `raft-core/testdata/mutants/`; this \
         page is written by the command and not by hand:\n\n\
         ```text\n\
         cargo run -p raft-mutants -- \
         --markdown mutants.md\n\
         ```\n\n",
    );
    let (areas, all) = count(results);
    let _ = writeln!(
        out,
        "{} mutants, {} killed, {} survived: {} of the whole list are killed. {} survivors have \
         a reason below why no test can detect them. Without those, the share is {}.\n",
        all.mutants,
        all.killed(),
        all.survived,
        all.rate(),
        all.explained,
        all.rate_of_unexplained()
    );
    if all.not_run + all.not_compiled > 0 {
        let _ =
            writeln!(out, "{} were not run, {} do not compile.\n", all.not_run, all.not_compiled);
    }
    out.push_str(
        "| area | mutants | killed | by scripts | by unit tests | by a test that hangs | \
         survived |\n|---|---|---|---|---|---|---|\n",
    );
    for (name, c) in areas.iter().map(|(n, c)| (n.as_str(), *c)).chain([("all", all)]) {
        let (killed, scripts, units) = (c.killed(), c.by_scripts, c.by_units);
        let _ = writeln!(
            out,
            "| {name} | {} | {killed} | {scripts} | {units} | {} | {} |",
            c.mutants, c.hangs, c.survived
        );
    }
    out.push_str("\n## Survivors\n\n");
    if survivors(results).next().is_none() {
        out.push_str("None.\n");
    } else {
        out.push_str("| mutant | breaks | why no test detects it |\n|---|---|---|\n");
        for mutant in survivors(results) {
            let why = mutant.survives.as_deref().unwrap_or("no reason is given: a gap");
            let _ = writeln!(out, "| `{}` | {} | {why} |", mutant.id, mutant.breaks);
        }
    }
    let kills_per_script = kills_per_script(results, scripts);
    let idle = kills_per_script.iter().filter(|(_, count)| *count == 0).count();
    let _ = writeln!(
        out,
        "\n## Scripts\n\nThe table shows how many mutants each of the {} scripts kills; {idle} \
         kill none.\n\n| script | mutants |\n|---|---|",
        kills_per_script.len()
    );
    for (script, count) in kills_per_script {
        let _ = writeln!(out, "| {script} | {count} |");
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
    fn the_report_counts_and_names_what_is_open() {
        let (a, b) = (mutant("a", None), mutant("b", Some("nobody can see it")));
        let by = vec!["election/x".to_owned()];
        let killed = Record::new(&a, "", Outcome::KilledByScripts, by);
        let alive = Record::new(&b, "", Outcome::Survived, Vec::new());
        let results = [(&a, Some(&killed)), (&b, Some(&alive))];
        let scripts = ["election/x".to_owned(), "election/y".to_owned()];
        let text = plain(&results, &scripts, true);
        let rates = "killed: 50.0 % of all, 100.0 % without the 1 survivors that have a reason";
        assert!(text.contains(rates), "{text}");
        assert!(text.contains("survived: b (A rule.): nobody can see it"), "{text}");
        assert!(text.contains("kills no mutant: election/y\n"), "{text}");
        assert!(!text.contains("kills no mutant: election/x"), "{text}");
        let page = markdown(&results, &scripts);
        assert!(page.contains("| all | 2 | 1 | 1 | 0 | 0 | 1 |"), "{page}");
        assert!(page.contains("50.0 % of the whole list are killed. 1 survivors have"), "{page}");
        assert!(page.contains("each of the 2 scripts kills; 1 kill none."), "{page}");
        assert!(page.contains("| election/x | 1 |\n| election/y | 0 |"), "{page}");
        assert!(!is_unexplained(&b, Some(&alive)));
        assert!(is_unexplained(&a, Some(&alive)) && is_unexplained(&a, None));
    }
}
