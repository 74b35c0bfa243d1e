//! Merges the reports of shards into the report that a single process would have produced.
//!
//! A run depends only on its seed, so it does not matter which process executed it. A seed that
//! appears in several reports is counted once. A finding is kept even if only one of those reports
//! has it.

mod shards;

use core::fmt;
use std::collections::BTreeMap;

use self::shards::Shards;
use super::{Asked, Report, campaign::Source};
use crate::fuzz::{CampaignResult, DIVERGENCES_MAX, gate, seeds::SeedSet};

/// One report to merge.
#[derive(Clone, Debug)]
pub struct Part {
    /// The name of the report in messages, usually its path.
    pub name: String,
    /// The parsed report.
    pub report: Report,
}

/// The result of merging reports, which may still lack some shards.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Whole {
    /// The combined report.
    pub report: Report,
    /// The number of reports that were not counted, because other reports cover all their seeds.
    pub repeated: usize,
}

/// The error returned when two reports cannot be merged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Apart {
    /// The name of one of the two reports.
    pub name: String,
    /// A description of the conflict, which names the other report.
    pub why: String,
}

impl fmt::Display for Apart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`: {}", self.name, self.why)
    }
}

impl core::error::Error for Apart {}

/// Merges `parts`, which may be in any order. Returns `None` if there are none.
///
/// # Errors
/// Fails if two reports differ in system or settings, or if their seeds overlap and neither is
/// redundant.
pub fn merge(mut parts: Vec<Part>) -> Result<Option<Whole>, Apart> {
    let Some(first) = parts.first() else { return Ok(None) };
    let subject = first.report.subject.clone();
    let name = first.name.clone();
    for part in &parts {
        if let Some((setting, own, theirs)) = part.report.subject.difference(&subject) {
            let why = format!(
                "{setting} is {own} in this report but {theirs} in `{name}`; only reports \
                    from the same fuzz campaign can be merged"
            );
            return Err(Apart { name: part.name.clone(), why });
        }
    }

    // Break ties by name, so that the result does not depend on the input order.
    let first_seed = |part: &Part| seeds(part).intervals().first().map(|interval| interval.start);
    parts.sort_by(|a, b| (first_seed(a), &a.name).cmp(&(first_seed(b), &b.name)));

    let repeated = redundant_indexes(&parts);
    let mut counted = Vec::new();
    let mut redundant = Vec::new();
    for (at, part) in parts.iter().enumerate() {
        if repeated.contains(&at) { redundant.push(part) } else { counted.push(part) }
    }
    check_disjoint(&counted)?;

    let mut merged = Report::new(subject, asked(&parts));
    merged.wall_ms = counted.iter().map(|part| part.report.wall_ms).sum();
    for part in &counted {
        join(&mut merged.result, &part.report.result, Runs::Counted);
    }
    for part in &redundant {
        join(&mut merged.result, &part.report.result, Runs::Redundant);
    }
    finish(&mut merged, distinct_sources(&parts));
    Ok(Some(Whole { report: merged, repeated: redundant.len() }))
}

fn seeds(part: &Part) -> &SeedSet {
    &part.report.result.summary.seeds
}

fn union<'a>(parts: impl Iterator<Item = &'a Part>) -> SeedSet {
    let mut all = SeedSet::default();
    parts.for_each(|part| all.join(seeds(part)));
    all
}

/// Returns the indexes of the reports whose seeds are all covered by others: reruns, duplicates and
/// earlier merges. Larger reports are dropped first, because they may be merges of the others.
fn redundant_indexes(parts: &[Part]) -> Vec<usize> {
    let sum: u64 = parts.iter().map(|part| seeds(part).count()).sum();
    let mut redundant: Vec<usize> =
        (0..parts.len()).filter(|&at| seeds(&parts[at]).count() == 0).collect();
    let are_disjoint = sum == union(parts.iter()).count();
    if are_disjoint {
        return redundant;
    }

    let mut order: Vec<usize> = (0..parts.len()).filter(|at| !redundant.contains(at)).collect();
    order.sort_by_key(|&at| core::cmp::Reverse(seeds(&parts[at]).count()));
    for &at in &order {
        let others = order.iter().filter(|&&other| other != at && !redundant.contains(&other));
        let overlapping = others.map(|&other| &parts[other]);
        let overlapping =
            overlapping.filter(|other| seeds(other).first_common(seeds(&parts[at])).is_some());
        if union(overlapping).covers(seeds(&parts[at])) {
            redundant.push(at);
        }
    }
    redundant
}

/// Fails if two counted reports share a seed, because that run would count twice.
fn check_disjoint(counted: &[&Part]) -> Result<(), Apart> {
    let sum: u64 = counted.iter().map(|part| seeds(part).count()).sum();
    if sum == union(counted.iter().copied()).count() {
        return Ok(());
    }

    for (at, part) in counted.iter().enumerate() {
        for other in &counted[at + 1..] {
            if let Some(seed) = seeds(part).first_common(seeds(other)) {
                let why = format!(
                    "this report partly overlaps `{}` (both contain seed {seed}), so some runs \
                     would be counted twice; pass the reports of the individual shards of one \
                     fuzz campaign",
                    other.name
                );
                return Err(Apart { name: part.name.clone(), why });
            }
        }
    }
    Ok(())
}

/// Returns the runs that the reports were asked for, taken together and without their shards.
fn asked(parts: &[Part]) -> Asked {
    let mut asked = Asked { gate: true, ..Asked::default() };
    for theirs in parts.iter().map(|part| &part.report.asked) {
        asked.seeds.join(&theirs.seeds);
        asked.open = asked.open.into_iter().chain(theirs.open).min();
        asked.gate &= theirs.gate;
    }
    asked
}

/// Whether the runs of a report add to the totals.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Runs {
    Counted,
    /// Other reports cover the same seeds, so only findings and divergences are taken.
    Redundant,
}

fn join(merged: &mut CampaignResult, part: &CampaignResult, runs: Runs) {
    let counted = runs == Runs::Counted;
    merged.findings.join(&part.findings, counted);
    if counted {
        merged.summary.join(&part.summary);
    }

    for (seed, divergence) in &part.divergences {
        if merged.divergences.iter().any(|(known, _)| known == seed) {
            continue;
        }
        merged.divergences.push((*seed, divergence.clone()));
        // Count a divergence even if the counted report of that seed did not show it.
        if !counted {
            merged.summary.diverged += 1;
        }
    }
    merged.divergences.sort_by_key(|(seed, _)| *seed);
    merged.divergences.truncate(DIVERGENCES_MAX);
}

/// Returns the sources of all `parts`, each only once, so that repeated merges do not grow.
fn distinct_sources(parts: &[Part]) -> Vec<Source> {
    let mut by_shard: BTreeMap<_, Vec<Source>> = BTreeMap::new();
    for source in parts.iter().flat_map(sources) {
        let first_seed = source.seeds.intervals().first().map(|interval| interval.start);
        let known = by_shard.entry((first_seed, source.numbers().to_vec())).or_default();
        if !known.iter().any(|other| source.is_copy_of(other)) {
            known.push(source);
        }
    }
    by_shard.into_values().flatten().collect()
}

/// Returns the sources that `part` lists, or else `part` itself.
fn sources(part: &Part) -> Vec<Source> {
    let Report { asked, result, .. } = &part.report;
    if !asked.sources.is_empty() {
        return asked.sources.clone();
    }

    vec![Source {
        name: part.name.clone(),
        asked: asked.clone(),
        seeds: seeds(part).clone(),
        complete: result.complete,
        stopped: result.stopped,
    }]
}

/// Determines whether the merged result is complete, lists what is missing, and checks its
/// coverage.
fn finish(merged: &mut Report, sources: Vec<Source>) {
    let Report { asked, result, missing, .. } = merged;
    result.unconfirmed = result.findings.count_unreproduced();
    if asked.gate {
        result.vacuous = gate::judge(&result.summary);
    }

    let shards = Shards::of(&sources);
    let problems = shards.problems();
    let all_finished = problems.is_empty() && !shards.is_cut_short;
    result.complete =
        result.summary.seeds.covers(&asked.seeds) && (asked.open.is_none() || all_finished);
    if result.complete {
        // Without a number of runs, the seeds do not show a later merge that all shards have run.
        if asked.open.is_some() {
            asked.sources = sources;
        }
        return;
    }

    *missing = problems;
    if missing.is_empty() && !accounted_seeds(&sources).covers(&asked.seeds) {
        missing.push(format!(
            "the reports cover only a part of the seeds {}; run the others",
            asked.seeds
        ));
    }

    result.stopped = sources.iter().find_map(Source::limit_reached);
    asked.parts = shards.finished(asked);
    asked.sources = sources;
}

/// Returns the seeds that have run, or that a limit on time or findings has kept from running.
fn accounted_seeds(sources: &[Source]) -> SeedSet {
    let mut accounted = SeedSet::default();
    for source in sources {
        accounted.join(&source.seeds);
        if source.limit_reached().is_some() {
            accounted.join(&source.asked.seeds);
        }
    }
    accounted
}
