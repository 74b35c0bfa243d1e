//! Groups findings that have different fingerprints but the same cause.
//!
//! One bug can violate several invariants. For example, counting a vote too early may surface in an
//! election, in a commit or as a stale read. To find such related failures, this module reruns the
//! shrunk schedule with one item removed or with the violated oracle disabled. An unrelated bug is
//! unlikely to appear, because the few remaining faults and operations were kept only for this one.

use std::collections::BTreeSet;

use super::{
    finding::Finding,
    fingerprint::{self, Fingerprint},
    trial::{Cause, Failure},
    watched,
};
use crate::{
    oracle::Rule,
    outcome::{RunOptions, Verdict},
    random::prf::RunKey,
    schedule::{Schedule, plan::Plan},
    system::System,
};

/// The maximum number of reduced variations to run. A schedule that has more was not fully shrunk.
const RUNS_MAX: usize = 96;
/// The total event budget for all variations.
const EVENTS_MAX: u64 = 300_000;
/// The event limit of one run with a different random key. A run that does not finish is
/// uninformative.
const EVENTS_PER_KEY: u64 = 10_000;
/// The number of different random keys tried for each variation of the settings.
const KEYS: u64 = 12;
/// Variations of the settings that affect how a bug surfaces.
const SETTINGS: &[fn(&mut Plan)] = &[
    |_| {},
    |plan| plan.knobs.pre_vote = !plan.knobs.pre_vote,
    |plan| plan.knobs.check_quorum = !plan.knobs.check_quorum,
    |plan| plan.voters = 1,
    |plan| plan.voters = 3,
    |plan| plan.voters = 5,
];

/// Sets of related invariants, any of which the same bug may violate.
const RELATED_RULES: &[&[Rule]] = &[
    // Votes and their durability.
    &[Rule::OneVotePerTerm, Rule::LeaderHoldsDurableQuorum, Rule::PersistBeforeSend],
    // The permanence of committed entries.
    &[Rule::LeaderCompleteness, Rule::CommittedImmutable, Rule::CommittedDurable],
];

fn are_related(a: Rule, b: Rule) -> bool {
    a == b || RELATED_RULES.iter().any(|rules| rules.contains(&a) && rules.contains(&b))
}

/// Returns the fingerprints produced by small variations of `schedule`, which failed with
/// `failure`, and those of other violations after the same forbidden step. Ends early when `stop`
/// returns `true`.
pub(super) fn related_fingerprints(
    system: &System,
    options: &RunOptions,
    schedule: &Schedule,
    failure: &Failure,
    stop: &mut dyn FnMut() -> bool,
) -> Vec<Fingerprint> {
    let Cause::Oracle(rule) = failure.cause else { return Vec::new() };
    let mut without_rule = options.clone();
    without_rule.without.push(rule.group());
    let reduced = with_one_item_removed(schedule)
        .flat_map(|reduced| [(reduced.clone(), options), (reduced, &without_rule)]);
    let variations = core::iter::once((schedule.clone(), &without_rule)).chain(reduced);

    let mut fingerprints = BTreeSet::new();
    if let Some(outcome) = watched::traced(system, schedule, options)
        && let Verdict::Violation(violation) = &outcome.verdict
    {
        fingerprints.extend(fingerprint::of_same_step(violation, &outcome.trace));
    }

    let mut events = 0;
    for (variation, options) in variations.take(RUNS_MAX) {
        if stop() {
            break;
        }
        if let Some((_, fingerprint)) = failure_of(system, options, &variation, &mut events) {
            fingerprints.insert(fingerprint);
        }
    }

    // Different timing and settings expose the bug in other contexts. They can also expose any
    // unrelated bug that is easy to trigger, so only failures of related invariants count.
    for number in 1..=KEYS {
        for set in SETTINGS {
            let key = RunKey { k0: schedule.key.k0 ^ number, ..schedule.key };
            let mut other = Schedule { key, ..schedule.clone() };
            set(&mut other.plan);
            other.plan.events_max = other.plan.events_max.min(EVENTS_PER_KEY);
            if stop() || other.check().is_err() {
                continue;
            }

            let failed = failure_of(system, options, &other, &mut events);
            if let Some((broken, fingerprint)) = failed
                && are_related(broken, rule)
            {
                fingerprints.insert(fingerprint);
            }
        }
    }

    fingerprints.into_iter().collect()
}

fn with_one_item_removed(schedule: &Schedule) -> impl Iterator<Item = Schedule> + '_ {
    fn without<T: 'static>(
        schedule: &Schedule,
        len: usize,
        part: fn(&mut Schedule) -> &mut Vec<T>,
    ) -> impl Iterator<Item = Schedule> + '_ {
        (0..len).map(move |at| {
            let mut reduced = schedule.clone();
            part(&mut reduced).remove(at);
            reduced
        })
    }

    let faults = without(schedule, schedule.faults.len(), |reduced| &mut reduced.faults);
    let operations = without(schedule, schedule.ops.len(), |reduced| &mut reduced.ops);
    let exceptions =
        without(schedule, schedule.exceptions.len(), |reduced| &mut reduced.exceptions);
    faults.chain(operations).chain(exceptions).filter(|reduced| reduced.check().is_ok())
}

/// Runs `schedule` and returns its violation, if any. Adds to the count in `events`, and runs
/// nothing once the budget is exhausted.
fn failure_of(
    system: &System,
    options: &RunOptions,
    schedule: &Schedule,
    events: &mut u64,
) -> Option<(Rule, Fingerprint)> {
    if *events > EVENTS_MAX {
        return None;
    }

    let outcome = watched::run(system, schedule, options).ok()?;
    *events += outcome.stats.events;
    let Verdict::Violation(violation) = &outcome.verdict else { return None };

    if !fingerprint::needs_trace(violation) {
        return Some((violation.rule, fingerprint::of_violation(violation, &[])));
    }
    let again = watched::traced(system, schedule, options)?;
    Some((violation.rule, fingerprint::of_violation(violation, &again.trace)))
}

/// A set of findings that appear to have the same cause.
#[derive(Clone, Debug)]
pub struct Group<'a> {
    /// The finding with the lowest seed, which represents the group in reports.
    pub first: &'a Finding,
    /// The other findings in the group.
    pub also: Vec<&'a Finding>,
}

impl Group<'_> {
    /// Returns the total number of failed runs in the group.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.first.count + self.also.iter().map(|finding| finding.count).sum::<u64>()
    }

    /// Returns the number of failed runs in the group that violated the same invariant as the first
    /// finding.
    #[must_use]
    pub fn count_of_rule(&self) -> u64 {
        let rule = self.first.rule_id();
        let also = self.also.iter().filter(|finding| finding.rule_id() == rule);
        self.first.count + also.map(|finding| finding.count).sum::<u64>()
    }

    /// Returns a summary of the group's other findings, or `None` if there are none. It includes
    /// their fingerprints, which `known.toml` needs.
    #[must_use]
    pub fn told(&self) -> Option<String> {
        let mut also = self.also.clone();
        also.sort_by_key(|finding| core::cmp::Reverse(finding.count));

        let describe = |finding: &&Finding| {
            let runs = if finding.count == 1 { "run" } else { "runs" };
            format!("{} [{}] ({} {runs})", finding.rule_id(), finding.fingerprint, finding.count)
        };
        let related: Vec<String> = also.iter().map(describe).collect();
        (!also.is_empty()).then(|| format!("the same cause also appears as {}", related.join(", ")))
    }
}

/// Groups `findings`, which must be sorted by lowest seed.
///
/// `probes` returns the results of [`related_fingerprints`] that were recorded for a finding.
///
/// Two findings are grouped if a variation of one produced the other. Shrunk findings of the
/// rules in `is_caused_by_step` are also grouped if they have the same
/// symptom. A stall is never grouped with another kind of failure.
pub(super) fn groups<'a>(
    findings: &'a [Finding],
    probes: impl Fn(&Finding) -> &'a [Vec<Fingerprint>],
) -> Vec<Group<'a>> {
    let was_probed = |finding: &Finding| !probes(finding).is_empty();
    let share_cause = |a: &Finding, b: &Finding| {
        let produces = |a: &Finding, b: &Finding| {
            probes(a).iter().any(|related| related.contains(&b.fingerprint))
        };
        let linked = produces(a, b) || produces(b, a);
        // If the fingerprint can come from a forbidden step, equal symptoms indicate one cause.
        // Otherwise, different fingerprints already mean different causes.
        let by_step = a.cause.group().is_some_and(fingerprint::is_caused_by_step);
        let both_probed = was_probed(a) && was_probed(b);
        let look_alike = by_step && both_probed && a.symptom == b.symptom;
        // A stall must not stand for a violation of safety, even if they have one cause.
        let would_hide = b.is_stall() != a.is_stall();
        !would_hide && (linked || look_alike)
    };

    // Each finding starts in its own group. A merged group takes the index of its earliest finding.
    let mut group_of: Vec<usize> = (0..findings.len()).collect();
    for (at, finding) in findings.iter().enumerate() {
        for (before, other) in findings[..at].iter().enumerate() {
            if share_cause(finding, other) {
                let kept = group_of[at].min(group_of[before]);
                let absorbed = group_of[at].max(group_of[before]);
                for group in group_of.iter_mut().filter(|group| **group == absorbed) {
                    *group = kept;
                }
            }
        }
    }

    let members = |group: usize| {
        let in_group =
            group_of.iter().zip(findings).skip(group + 1).filter(move |(at, _)| **at == group);
        in_group.map(|(_, finding)| finding).collect()
    };
    let firsts = findings.iter().enumerate().filter(|(at, _)| group_of[*at] == *at);
    firsts.map(|(at, first)| Group { first, also: members(at) }).collect()
}
