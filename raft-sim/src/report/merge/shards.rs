//! Finds the shards that are absent or interrupted among the reports of a merge.

use std::collections::BTreeSet;

use super::Part;
use crate::{
    fuzz::Stop,
    report::account::{Asked, Parts},
};

/// The shards of all reports.
#[derive(Default)]
pub(super) struct Shards<'a> {
    divisions: Vec<Division<'a>>,
    interrupted: Vec<&'a Part>,
}

/// One way to divide one set of seeds. A shard's number has a meaning only within its division.
struct Division<'a> {
    asked: &'a Asked,
    count: u32,
    finished: BTreeSet<u32>,
    interrupted: BTreeSet<u32>,
}

impl<'a> Shards<'a> {
    pub(super) fn of(counted: &[&'a Part], redundant: &[&'a Part]) -> Self {
        let all = || counted.iter().chain(redundant);
        let mut shards = Self::default();
        for part in all() {
            if let Some(division) = shards.division_of(part)
                && has_finished(part)
            {
                division.finished.extend(numbers(part));
            }
        }

        for part in counted.iter().filter(|part| !has_finished(part)) {
            // Under a time limit, a rerun can have fewer seeds than the interrupted attempt.
            let asked = &part.report.asked;
            if asked.parts.is_some()
                && all().any(|rerun| rerun.report.asked == *asked && has_finished(rerun))
            {
                continue;
            }

            shards.interrupted.push(part);
            if let Some(division) = shards.division_of(part) {
                division.interrupted.extend(numbers(part));
            }
        }
        shards
    }

    /// Returns the division of a sharded report, and adds it if it is new.
    fn division_of(&mut self, part: &'a Part) -> Option<&mut Division<'a>> {
        let asked = &part.report.asked;
        let count = asked.parts.as_ref()?.of;
        let is_same = |known: &Division<'_>| known.count == count && known.divides(asked);

        if !self.divisions.iter().any(is_same) {
            self.divisions.push(Division {
                asked,
                count,
                finished: BTreeSet::new(),
                interrupted: BTreeSet::new(),
            });
        }
        self.divisions.iter_mut().find(|known| is_same(known))
    }

    /// Describes the absent and the interrupted shards.
    pub(super) fn problems(&self) -> Vec<String> {
        let mut problems: Vec<String> =
            self.divisions.iter().filter_map(Division::describe_absent).collect();
        if !problems.is_empty() && self.divisions.len() > 1 {
            let advice = "the reports divide their seeds in different ways; give all shards the same \
                          --seed, --runs and number of shards";
            problems.push(advice.to_owned());
        }

        for Part { name, report } in &self.interrupted {
            let runs = report.result.summary.runs;
            problems
                .push(format!("`{name}` was interrupted after {runs} runs; run that shard again"));
        }
        problems
    }

    /// Returns the finished shards, if they divide the seeds of `whole` and the other numbers account for
    /// all problems.
    pub(super) fn finished(&self, whole: &Asked) -> Option<Parts> {
        let [division] = &self.divisions[..] else { return None };
        if !division.divides(whole)
            || self.interrupted.iter().any(|part| part.report.asked.parts.is_none())
        {
            return None;
        }
        Some(Parts { numbers: division.finished.iter().copied().collect(), of: division.count })
    }
}

impl Division<'_> {
    fn divides(&self, asked: &Asked) -> bool {
        self.asked.seeds == asked.seeds && self.asked.open == asked.open
    }

    fn describe_absent(&self) -> Option<String> {
        let is_absent =
            |number: &u32| !self.finished.contains(number) && !self.interrupted.contains(number);
        let absent: Vec<u32> = (1..=self.count).filter(is_absent).collect();
        (!absent.is_empty()).then(|| missing_shards(&absent, self.count))
    }
}

/// Returns the limit on time or findings that has ended the runs of `part` early, if there is one.
/// A report without any run has shown nothing, whatever has stopped it.
pub(super) fn limit_reached(part: &Part) -> Option<Stop> {
    let result = &part.report.result;
    if result.complete || result.summary.runs == 0 {
        return None;
    }
    result.stopped.filter(|stop| matches!(stop, Stop::Time | Stop::Findings))
}

fn has_finished(part: &Part) -> bool {
    // An earlier merge lists only its finished shards, so the others count as absent.
    let is_merge = part.report.asked.parts.as_ref().is_some_and(|parts| parts.numbers.len() != 1);
    is_merge || part.report.result.complete || limit_reached(part).is_some()
}

fn numbers(part: &Part) -> &[u32] {
    part.report.asked.parts.as_ref().map_or(&[], |parts| &parts.numbers)
}

fn missing_shards(numbers: &[u32], of: u32) -> String {
    const SHOWN_MAX: usize = 10;

    let shown: Vec<String> = numbers.iter().take(SHOWN_MAX).map(ToString::to_string).collect();
    let more = numbers.len() - shown.len();
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    let word = if numbers.len() == 1 { "shard" } else { "shards" };
    format!("no report for {word} {}{more} of {of}", shown.join(", "))
}
