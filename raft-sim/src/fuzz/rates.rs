//! Correlates findings with the fault axes and settings of the runs in which they occur.
//!
//! An axis or setting of a run is called a *trait*. Only counts are stored, so the statistics of
//! shards can be added. A correlation is reported only if it is statistically significant.

use std::{cmp::Reverse, collections::BTreeMap};

use super::fingerprint::Fingerprint;
use crate::{
    schedule::plan::{AxisId, Plan},
    story::words,
};

/// The maximum number of correlations reported per finding.
const SHOWN_MAX: usize = 3;
/// "Only with" is reported if the probability that all failures have the trait by chance is below
/// one in this many.
const CHANCE_ONE_IN: u128 = 100_000;
/// The minimum chi-square statistic for reporting "N times as often".
const CHI_SQUARE_MIN: u128 = 30;
/// The minimum number of failed runs for reporting "N times as often".
const RUNS_MIN: u64 = 8;

/// Returns the traits of `plan` under the names used in reports: its enabled axes, its number of
/// voters, and its settings that have an extreme value.
#[must_use]
pub fn traits(plan: &Plan) -> Vec<String> {
    let mut traits: Vec<String> =
        AxisId::ALL.iter().filter(|&&axis| plan.has(axis)).map(|axis| axis.name().into()).collect();
    traits.push(format!("{VOTERS}{}", plan.voters));

    let extreme = EXTREME_SETTINGS.iter().filter(|setting| (setting.holds)(plan));
    traits.extend(extreme.map(|setting| setting.name.to_owned()));
    traits
}

const VOTERS: &str = "voters=";

/// A setting with an extreme value, which counts as a trait.
struct ExtremeSetting {
    name: &'static str,
    holds: fn(&Plan) -> bool,
    /// The description of a run that has this setting.
    present: &'static str,
    /// The description of any other run.
    absent: &'static str,
}

const EXTREME_SETTINGS: &[ExtremeSetting] = &[
    ExtremeSetting {
        name: "knobs.pre_vote=false",
        holds: |plan| !plan.knobs.pre_vote,
        present: "Pre-Vote off",
        absent: "Pre-Vote on",
    },
    ExtremeSetting {
        name: "knobs.check_quorum=false",
        holds: |plan| !plan.knobs.check_quorum,
        present: "check-quorum off",
        absent: "check-quorum on",
    },
    ExtremeSetting {
        name: "knobs.lease=true",
        holds: |plan| plan.knobs.lease,
        present: "leases on",
        absent: "leases off",
    },
    ExtremeSetting {
        name: "knobs.inflight_messages=1",
        holds: |plan| plan.knobs.inflight_messages == 1,
        present: "one append in flight",
        absent: "several appends in flight",
    },
    ExtremeSetting {
        name: "knobs.append_entries=1",
        holds: |plan| plan.knobs.append_entries == 1,
        present: "one entry per append",
        absent: "several entries per append",
    },
    ExtremeSetting {
        name: "knobs.persist_inflight=1",
        holds: |plan| plan.knobs.persist_inflight == 1,
        present: "one disk write in flight",
        absent: "several disk writes in flight",
    },
    ExtremeSetting {
        name: "knobs.apply_inflight=1",
        holds: |plan| plan.knobs.apply_inflight == 1,
        present: "one entry applied at a time",
        absent: "several entries applied at a time",
    },
];

/// Describes the presence or absence of a trait, for example `with crashes`.
fn trait_phrase(name: &str, is_present: bool) -> String {
    if let Some(setting) = EXTREME_SETTINGS.iter().find(|setting| setting.name == name) {
        return format!("with {}", if is_present { setting.present } else { setting.absent });
    }

    let with = if is_present { "with" } else { "without" };
    if let Some(voters) = name.strip_prefix(VOTERS) {
        return format!("{with} {voters} voter{}", if voters == "1" { "" } else { "s" });
    }
    let axis = AxisId::ALL.iter().find(|axis| axis.name() == name);
    format!("{with} {}", axis.map_or(name, |&axis| words::axis(axis)))
}

/// Counts how many runs enabled each kind of fault or notable setting, both overall and within each
/// group of similar failures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rates {
    runs: u64,
    with: BTreeMap<String, u64>,
    found: BTreeMap<Fingerprint, FindingCounts>,
}

/// The number of runs that failed with one finding, in total and per trait.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct FindingCounts {
    runs: u64,
    with: BTreeMap<String, u64>,
}

impl Rates {
    /// Counts one run. `traits` names the kinds of fault and notable settings that it enabled. If
    /// the run failed, `found` identifies its group of similar failures.
    pub(super) fn add(&mut self, traits: &[String], found: Option<Fingerprint>) {
        self.runs += 1;
        let mut found = found.map(|fingerprint| self.found.entry(fingerprint).or_default());
        if let Some(found) = &mut found {
            found.runs += 1;
        }

        for name in traits {
            // There are few distinct names, so this stops allocating after the first runs.
            count(&mut self.with, name, 1);
            if let Some(found) = &mut found {
                count(&mut found.with, name, 1);
            }
        }
    }

    /// Adds the counts from another shard.
    pub fn join(&mut self, other: &Self) {
        self.add_runs(other.runs, &other.with);
        for (fingerprint, found) in other.found.iter() {
            self.add_found(*fingerprint, found.runs, &found.with);
        }
    }

    /// Adds `runs` runs to the totals. `with` gives the number of them that had each trait.
    pub fn add_runs(&mut self, runs: u64, with: &BTreeMap<String, u64>) {
        self.runs += runs;
        with.iter().for_each(|(name, times)| count(&mut self.with, name, *times));
    }

    /// Adds `runs` failures with `fingerprint`. `with` counts those that had each trait.
    pub fn add_found(&mut self, fingerprint: Fingerprint, runs: u64, with: &BTreeMap<String, u64>) {
        let found = self.found.entry(fingerprint).or_default();
        found.runs += runs;
        with.iter().for_each(|(name, times)| count(&mut found.with, name, *times));
    }

    /// Returns the total number of runs with each trait.
    #[must_use]
    pub const fn with(&self) -> &BTreeMap<String, u64> {
        &self.with
    }

    /// Returns the number of failures with `fingerprint` that had each trait.
    #[must_use]
    pub fn found_with(&self, fingerprint: Fingerprint) -> Option<&BTreeMap<String, u64>> {
        self.found.get(&fingerprint).map(|found| &found.with)
    }

    /// Describes up to three significant correlations of a finding. Those such as "only with duplicated
    /// messages" come before those such as "4 times as often with 2 voters".
    #[must_use]
    pub fn told(&self, fingerprint: Fingerprint) -> Vec<String> {
        let Some(found) = self.found.get(&fingerprint) else { return Vec::new() };

        let mut correlations = Vec::new();
        for (name, &runs) in &self.with {
            let failed = found.with.get(name).copied().unwrap_or(0);
            let with = Sample { failed, runs };
            let without = Sample {
                failed: found.runs.saturating_sub(failed),
                runs: self.runs.saturating_sub(runs),
            };
            let Some(correlation) = Correlation::between(with, without) else { continue };

            // Omit "without 3 voters", because it does not indicate which cluster size matters.
            if !name.starts_with(VOTERS) || correlation.is_with() {
                correlations.push((correlation, name));
            }
        }

        correlations.sort_by_key(|(correlation, name)| (correlation.rank(), *name));
        correlations
            .iter()
            .take(SHOWN_MAX)
            .map(|(correlation, name)| correlation.describe(name))
            .collect()
    }
}

fn count(counts: &mut BTreeMap<String, u64>, name: &str, times: u64) {
    match counts.get_mut(name) {
        Some(count) => *count += times,
        None => {
            counts.insert(name.to_owned(), times);
        }
    }
}

/// The failure count and size of a subset of the runs.
#[derive(Clone, Copy, Debug)]
struct Sample {
    failed: u64,
    runs: u64,
}

/// A correlation between a trait and a finding. `weight` is its chi-square statistic, and `times` is
/// the ratio of the two failure rates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Correlation {
    OnlyWith { weight: u128 },
    OnlyWithout { weight: u128 },
    OftenWith { times: u64, weight: u128 },
    OftenWithout { times: u64, weight: u128 },
}

impl Correlation {
    fn between(with: Sample, without: Sample) -> Option<Self> {
        let weight = chi_square(with, without);
        if without.failed == 0 && is_significant(with, without) {
            return Some(Self::OnlyWith { weight });
        }
        if with.failed == 0 && is_significant(without, with) {
            return Some(Self::OnlyWithout { weight });
        }

        let often = |more: Sample, less: Sample| {
            // Compute `(more.failed / more.runs) / (less.failed / less.runs)` by cross-multiplying.
            let numerator = u128::from(more.failed) * u128::from(less.runs);
            let denominator = u128::from(less.failed) * u128::from(more.runs);
            let times = u64::try_from(numerator.checked_div(denominator)?).ok()?;
            (times >= 2 && more.failed >= RUNS_MIN && weight >= CHI_SQUARE_MIN).then_some(times)
        };
        often(with, without)
            .map(|times| Self::OftenWith { times, weight })
            .or_else(|| often(without, with).map(|times| Self::OftenWithout { times, weight }))
    }

    const fn is_with(self) -> bool {
        matches!(self, Self::OnlyWith { .. } | Self::OftenWith { .. })
    }

    /// Returns a sort key that puts "only" correlations first, and stronger ones before weaker
    /// ones.
    const fn rank(self) -> (u8, Reverse<u128>) {
        match self {
            Self::OnlyWith { weight } => (0, Reverse(weight)),
            Self::OnlyWithout { weight } => (1, Reverse(weight)),
            Self::OftenWith { weight, .. } | Self::OftenWithout { weight, .. } => {
                (2, Reverse(weight))
            }
        }
    }

    fn describe(self, name: &str) -> String {
        let words = trait_phrase(name, self.is_with());
        match self {
            Self::OnlyWith { .. } | Self::OnlyWithout { .. } => format!("only {words}"),
            Self::OftenWith { times, .. } | Self::OftenWithout { times, .. } => {
                format!("{times} times as often {words}")
            }
        }
    }
}

/// Returns whether it is unlikely that every failure falls in the subset `all` by chance. That
/// probability is the subset's share of the runs raised to the number of failures.
fn is_significant(all: Sample, none: Sample) -> bool {
    let runs = u128::from(all.runs) + u128::from(none.runs);
    if runs == 0 {
        return false;
    }

    // Probabilities are fixed-point numbers in units of 2^-32.
    let share = (u128::from(all.runs) << 32) / runs;
    let mut chance: u128 = 1 << 32;
    for _ in 0..all.failed {
        if chance < (1 << 32) / CHANCE_ONE_IN {
            return true;
        }
        let next = (chance * share) >> 32;
        if next == chance {
            return false;
        }
        chance = next;
    }
    chance < (1 << 32) / CHANCE_ONE_IN
}

/// Returns Pearson's chi-square statistic of the 2×2 table, rounded down.
fn chi_square(with: Sample, without: Sample) -> u128 {
    // Scale the counts down above 2^24 runs to avoid overflow.
    let bits = u64::BITS - (with.runs.saturating_add(without.runs)).leading_zeros();
    let scaled = |n: u64| u128::from(n >> bits.saturating_sub(24));
    let a = scaled(with.failed);
    let b = scaled(with.runs).saturating_sub(a);
    let c = scaled(without.failed);
    let d = scaled(without.runs).saturating_sub(c);

    let difference = (a * d).abs_diff(b * c);
    let margins = (a + b) * (c + d) * (a + c) * (b + d);
    (difference * difference * (a + b + c + d)).checked_div(margins).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::{Correlation, Rates, Sample};
    use crate::fuzz::fingerprint::Fingerprint;

    const fn sample(failed: u64, runs: u64) -> Sample {
        Sample { failed, runs }
    }

    #[test]
    fn only_significant_correlations_are_reported() {
        // The chance that all 17 failures fall in one half of the runs is 1 in 131,072.
        assert!(matches!(
            Correlation::between(sample(17, 500), sample(0, 500)),
            Some(Correlation::OnlyWith { .. })
        ));
        assert_eq!(Correlation::between(sample(16, 500), sample(0, 500)), None);

        // A few failures are significant for a trait in a tenth of the runs, but a hundred are not
        // for a trait in nearly all runs.
        assert!(matches!(
            Correlation::between(sample(6, 100), sample(0, 900)),
            Some(Correlation::OnlyWith { .. })
        ));
        assert_eq!(Correlation::between(sample(100, 950), sample(0, 50)), None);

        assert!(matches!(
            Correlation::between(sample(0, 500), sample(40, 500)),
            Some(Correlation::OnlyWithout { .. })
        ));
    }

    #[test]
    fn a_ratio_below_two_is_not_reported() {
        let times = |with, without| match Correlation::between(with, without) {
            Some(Correlation::OftenWith { times, .. }) => Some(times),
            other => {
                assert_eq!(other, None);
                None
            }
        };
        assert_eq!(times(sample(40, 100), sample(90, 900)), Some(4));
        assert_eq!(times(sample(40, 100), sample(190, 900)), None, "less than twice");
        assert_eq!(times(sample(4, 10), sample(9, 90)), None, "too few");
        assert_eq!(times(sample(7, 100), sample(9, 900)), None, "too few");
        // Very large counts must not overflow.
        assert_eq!(times(sample(1 << 50, 1 << 52), sample(1 << 50, 1 << 56)), Some(16));
        assert_eq!(times(sample(0, 0), sample(5, 10)), None);
    }

    #[test]
    fn joined_shards_report_the_correlations_of_the_whole() {
        let fingerprint = Fingerprint::named("83d4cde7").unwrap();
        let mut whole = Rates::default();
        let mut parts = [Rates::default(), Rates::default()];
        for run in 0..600_usize {
            let mut traits = vec![format!("voters={}", run % 3 + 1)];
            if run % 2 == 0 {
                traits.push("duplicate".to_owned());
            }
            let failed = (run % 2 == 0 && (run % 3 == 1 || run % 20 == 0)).then_some(fingerprint);
            whole.add(&traits, failed);
            parts[run % 2].add(&traits, failed);
        }

        let [mut joined, other] = parts;
        joined.join(&other);
        assert_eq!(joined, whole);
        assert_eq!(
            whole.told(fingerprint),
            ["only with duplicated messages", "10 times as often with 2 voters"]
        );
        assert_eq!(whole.told(Fingerprint::named("00000000").unwrap()), [""; 0]);
    }
}
