//! Finds the shards that are absent or interrupted among the reports of a merge.

use std::collections::BTreeSet;

use crate::{
    fuzz::{Stop, seeds::SeedSet},
    report::campaign::{Asked, Parts, Source},
};

/// The shards of all reports.
#[derive(Default)]
pub(super) struct Shards<'a> {
    divisions: Vec<Division<'a>>,
    interrupted: Vec<&'a Source>,
    /// Whether a limit has ended a process early, and no complete one has repeated its seeds.
    pub(super) is_cut_short: bool,
}

/// One way to divide one set of seeds. A shard's number has a meaning only within its division.
struct Division<'a> {
    asked: &'a Asked,
    count: u32,
    finished: BTreeSet<u32>,
    interrupted: BTreeSet<u32>,
}

impl<'a> Shards<'a> {
    pub(super) fn of(sources: &'a [Source]) -> Self {
        let (finished, unfinished): (Vec<_>, Vec<_>) =
            sources.iter().partition(|source| source.has_finished());

        let completed = union(finished.iter().copied().filter(|source| source.complete));
        let mut limited = finished.iter().filter(|source| source.limit_reached().is_some());
        let is_cut_short = limited.any(|source| !completed.covers(&source.seeds));

        let mut shards = Self { is_cut_short, ..Self::default() };
        for source in &finished {
            if let Some(division) = shards.division_of(source) {
                division.finished.extend(source.numbers());
            }
        }

        let covered = union(finished.iter().copied());
        for source in unfinished {
            // Under a time limit, a rerun can have fewer seeds than the interrupted attempt.
            let has_rerun = source.asked.parts.is_some()
                && finished.iter().any(|rerun| rerun.asked == source.asked);
            let division = shards.division_of(source);
            if has_rerun || covered.covers(&source.seeds) {
                continue;
            }

            if let Some(division) = division {
                division.interrupted.extend(source.numbers());
            }
            shards.interrupted.push(source);
        }
        shards
    }

    /// Returns the division of a sharded report, and adds it if it is new.
    fn division_of(&mut self, source: &'a Source) -> Option<&mut Division<'a>> {
        let asked = &source.asked;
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

        for Source { name, seeds, .. } in &self.interrupted {
            let runs = seeds.count();
            problems
                .push(format!("`{name}` was interrupted after {runs} runs; run that shard again"));
        }
        problems
    }

    /// Returns the finished shards, if they divide the seeds of `whole`.
    pub(super) fn finished(&self, whole: &Asked) -> Option<Parts> {
        let [division] = &self.divisions[..] else { return None };
        if !division.divides(whole) {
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

impl Source {
    /// Returns the limit on time or findings that has ended the runs early, if there is one. A report
    /// without any run has shown nothing, whatever has stopped it.
    pub(super) fn limit_reached(&self) -> Option<Stop> {
        if self.complete || self.seeds.count() == 0 {
            return None;
        }
        self.stopped.filter(|stop| matches!(stop, Stop::Time | Stop::Findings))
    }

    fn has_finished(&self) -> bool {
        // A merge by 0.1.2 has no sources, so it shows only which shards were absent.
        let is_older_merge = self.numbers().len() > 1;
        let has_run_nothing = self.asked.open.is_some() && self.seeds.count() == 0;
        is_older_merge || (self.complete && !has_run_nothing) || self.limit_reached().is_some()
    }

    pub(super) fn is_copy_of(&self, other: &Self) -> bool {
        let Self { name: _, asked, seeds, complete, stopped } = other;
        self.asked == *asked
            && self.seeds == *seeds
            && self.complete == *complete
            && self.stopped == *stopped
    }

    pub(super) fn numbers(&self) -> &[u32] {
        self.asked.parts.as_ref().map_or(&[], |parts| &parts.numbers)
    }
}

fn union<'a>(sources: impl Iterator<Item = &'a Source>) -> SeedSet {
    let mut all = SeedSet::default();
    sources.for_each(|source| all.join(&source.seeds));
    all
}

fn missing_shards(numbers: &[u32], of: u32) -> String {
    const SHOWN_MAX: usize = 10;

    let shown: Vec<String> = numbers.iter().take(SHOWN_MAX).map(ToString::to_string).collect();
    let more = numbers.len() - shown.len();
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    let word = if numbers.len() == 1 { "shard" } else { "shards" };
    format!("no report for {word} {}{more} of {of}", shown.join(", "))
}
