//! Kin: failures that look different and have one cause.
//!
//! A bug that counts a vote too early may be seen in an election, in a commit, or when a read is
//! stale. The smallest schedule of a failure tells: where one thing less happens in it, or the broken
//! rule is not watched, the same bug shows its other faces. Another bug hardly finds what it needs in
//! a handful of faults and operations that were kept because this one needs them.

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

/// Runs made for it, at most; what is larger than this was not shrunk to its end.
const RUNS_MAX: usize = 96;
/// Events run for it, at most.
const EVENTS_MAX: u64 = 300_000;
/// Events of one run in which all is drawn anew, at most: a group that finds no end says nothing.
const EVENTS_REDRAWN: u64 = 10_000;
/// How often all that chance decides is drawn anew, under each of the settings.
const REDRAWS: u64 = 12;
/// Settings that decide in which situation a bug is seen.
const SETTINGS: &[fn(&mut Plan)] = &[
    |_| {},
    |plan| plan.knobs.pre_vote = !plan.knobs.pre_vote,
    |plan| plan.knobs.check_quorum = !plan.knobs.check_quorum,
    |plan| plan.voters = 1,
    |plan| plan.voters = 3,
    |plan| plan.voters = 5,
];

/// Rules about one thing: a mistake in it breaks now one of them and now the other.
const RELATED_RULES: &[&[Rule]] = &[
    // Votes, and whether they are on disk.
    &[Rule::OneVotePerTerm, Rule::LeaderHoldsDurableQuorum, Rule::PersistBeforeSend],
    // What was committed stays.
    &[Rule::LeaderCompleteness, Rule::CommittedImmutable, Rule::CommittedDurable],
];

fn are_related(a: Rule, b: Rule) -> bool {
    a == b || RELATED_RULES.iter().any(|rules| rules.contains(&a) && rules.contains(&b))
}

/// The fingerprints of what `schedule`, in which `failure` was seen, comes to with one thing changed; as
/// many as were found until `stop` says yes.
pub(super) fn related_fingerprints(
    system: &System,
    options: &RunOptions,
    schedule: &Schedule,
    failure: &Failure,
    stop: &mut dyn FnMut() -> bool,
) -> Vec<Fingerprint> {
    let Cause::Oracle(broken) = failure.cause else { return Vec::new() };
    let rule = Rule::broken_by(broken, &failure.reason);
    let mut without_rule = options.clone();
    without_rule.without.push(broken);
    let less =
        with_one_item_removed(schedule).flat_map(|less| [(less.clone(), true), (less, false)]);
    let changed = core::iter::once((schedule.clone(), false)).chain(less);
    let mut prints = BTreeSet::new();
    let mut events = 0;
    for (one, watched) in changed.take(RUNS_MAX) {
        if stop() {
            break;
        }
        let options = if watched { options } else { &without_rule };
        prints.extend(failure_of(system, options, &one, &mut events).map(|(_, print)| print));
    }
    // Another timing and other settings show a bug in other situations. They also show any other bug
    // that needs next to nothing, so a failure of a rule about something else says nothing here.
    for number in 1..=REDRAWS {
        for set in SETTINGS {
            let key = RunKey { k0: schedule.key.k0 ^ number, ..schedule.key };
            let mut other = Schedule { key, ..schedule.clone() };
            set(&mut other.plan);
            other.plan.events_max = other.plan.events_max.min(EVENTS_REDRAWN);
            if !stop() && other.check().is_ok() {
                let failed = failure_of(system, options, &other, &mut events);
                let failed = failed.filter(|(other, _)| are_related(*other, rule));
                prints.extend(failed.map(|(_, print)| print));
            }
        }
    }
    prints.into_iter().collect()
}

fn with_one_item_removed(schedule: &Schedule) -> impl Iterator<Item = Schedule> + '_ {
    fn without<T: 'static>(
        schedule: &Schedule,
        len: usize,
        part: fn(&mut Schedule) -> &mut Vec<T>,
    ) -> impl Iterator<Item = Schedule> + '_ {
        (0..len).map(move |at| {
            let mut less = schedule.clone();
            part(&mut less).remove(at);
            less
        })
    }
    let faults = without(schedule, schedule.faults.len(), |less| &mut less.faults);
    let operations = without(schedule, schedule.ops.len(), |less| &mut less.ops);
    let fates = without(schedule, schedule.exceptions.len(), |less| &mut less.exceptions);
    faults.chain(operations).chain(fates).filter(|less| less.check().is_ok())
}

/// How `schedule` fails, if it does and not too much was run before.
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
        return Some((violation.rule(), fingerprint::of_violation(violation, &[])));
    }
    let again = watched::traced(system, schedule, options)?;
    Some((violation.rule(), fingerprint::of_violation(violation, &again.trace)))
}

/// One cause: the finding of the lowest seed, and the others that it shows as.
#[derive(Clone, Debug)]
pub struct Group<'a> {
    /// What is told.
    pub first: &'a Finding,
    /// Its other faces.
    pub also: Vec<&'a Finding>,
}

impl Group<'_> {
    /// Runs that failed by it.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.first.count + self.also.iter().map(|finding| finding.count).sum::<u64>()
    }

    /// Those of them that broke the rule which it is told by. The others broke other rules.
    #[must_use]
    pub fn count_of_rule(&self) -> u64 {
        let rule = self.first.rule_id();
        let also = self.also.iter().filter(|finding| finding.rule_id() == rule);
        self.first.count + also.map(|finding| finding.count).sum::<u64>()
    }

    /// In a few words, what else it shows as; nothing if it has one face. Each has its fingerprint, as a
    /// file of what is known needs it.
    #[must_use]
    pub fn told(&self) -> Option<String> {
        let mut also = self.also.clone();
        also.sort_by_key(|finding| core::cmp::Reverse(finding.count));
        let one = |finding: &&Finding| {
            let runs = if finding.count == 1 { "run" } else { "runs" };
            format!("{} [{}] ({} {runs})", finding.rule_id(), finding.fingerprint, finding.count)
        };
        let related: Vec<String> = also.iter().take(RELATED_SHOWN).map(one).collect();
        let more = also.len() - related.len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        (!also.is_empty())
            .then(|| format!("the same cause also appears as {}{more}", related.join(", ")))
    }
}

/// Other faces of a cause that are told; the report has all.
const RELATED_SHOWN: usize = 5;
/// Words of a reason, numbers aside, that say what is wrong before they say where.
const PREFIX_WORDS: usize = 5;
/// What stands behind a time.
const UNITS: [&str; 6] = ["ns", "µs", "ms", "s", "min", "h"];

fn reason_prefix(finding: &Finding) -> (&'static str, Vec<&str>) {
    let words = finding.reason.split_whitespace();
    let words = words.filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
    let words = words.filter(|word| !UNITS.contains(word));
    (finding.rule_id(), words.take(PREFIX_WORDS).collect())
}

/// Groups `findings`, which come by their lowest seed, by what each was found `beside`, and where the
/// event names a failure also by the words of the broken rule.
pub(super) fn groups<'a>(
    findings: &'a [Finding],
    beside: &[(Fingerprint, Vec<Fingerprint>)],
) -> Vec<Group<'a>> {
    let was_probed =
        |finding: &Finding| beside.iter().any(|(print, _)| *print == finding.fingerprint);
    let near = |a: &Finding, b: &Finding| {
        let by = |a: Fingerprint, b: Fingerprint| {
            beside.iter().any(|(print, others)| *print == a && others.contains(&b))
        };
        let linked = by(a.fingerprint, b.fingerprint) || by(b.fingerprint, a.fingerprint);
        // Where the situation names a failure, one rule broken in the same words is one cause. Where
        // the words do, they tell causes apart.
        let by_event = matches!(a.cause, Cause::Oracle(id) if fingerprint::is_named_by_event(id));
        let same_words = by_event && reason_prefix(a) == reason_prefix(b);
        linked || same_words && was_probed(a) && was_probed(b)
    };
    // Each begins as a group of its own, which is named by its lowest seed.
    let mut group_of: Vec<usize> = (0..findings.len()).collect();
    for (at, one) in findings.iter().enumerate() {
        for (before, other) in findings[..at].iter().enumerate() {
            if near(one, other) {
                let (own, theirs) = (group_of[at], group_of[before]);
                let joined = group_of.iter_mut().filter(|group| **group == own.max(theirs));
                joined.for_each(|group| *group = own.min(theirs));
            }
        }
    }
    let members = |of: usize| {
        let in_it = group_of.iter().zip(findings).skip(of + 1).filter(move |(at, _)| **at == of);
        in_it.map(|(_, finding)| finding).collect()
    };
    let firsts = findings.iter().enumerate().filter(|(at, _)| group_of[*at] == *at);
    firsts.map(|(at, first)| Group { first, also: members(at) }).collect()
}
