//! Fingerprints, which decide whether two failures count as the same finding.
//!
//! Many seeds can fail for one reason. A fingerprint hashes the broken rule and the cause, which
//! the module `cause` puts into words. It excludes ids, terms, times and line numbers, because those
//! vary between seeds.

mod cause;

use core::fmt;

use serde::{Deserialize, Serialize};

pub(super) use self::cause::{is_caused_by_step, needs_trace};
use crate::{
    digest::Digest,
    fuzz::guard::Crash,
    oracle::{Rule, Violation},
    outcome::Line,
    story::Signature,
};

/// The identity of a kind of failure, displayed as eight hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Fingerprint(u32);

impl Fingerprint {
    /// Parses a fingerprint. Returns `None` unless `name` is eight hex digits in lower case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let fingerprint = Self(u32::from_str_radix(name, 16).ok()?);
        (fingerprint.to_string() == name).then_some(fingerprint)
    }

    fn of_words<'a>(words: impl IntoIterator<Item = &'a str>) -> Self {
        let mut digest = Digest::new();
        for word in words {
            digest.bytes(word.as_bytes());
        }
        Self((digest.value() >> 32) as u32)
    }

    fn of_cause(rule: Rule, cause: &[String]) -> Self {
        Self::of_words(core::iter::once(rule.id()).chain(cause.iter().map(String::as_str)))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl From<Fingerprint> for String {
    fn from(fingerprint: Fingerprint) -> Self {
        fingerprint.to_string()
    }
}

impl TryFrom<String> for Fingerprint {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Self::named(&name).ok_or_else(|| {
            format!("`{name}` is not a finding ID: expected eight hex digits in lower case")
        })
    }
}

/// Computes the fingerprint of an invariant violation. `trace` may be empty or incomplete, in which
/// case only the message describes the cause.
#[must_use]
pub fn of_violation(violation: &Violation, trace: &[Line]) -> Fingerprint {
    let Signature { words, twin_rule } = cause::describe(violation, trace);

    // A forbidden step has the same fingerprint as the damage to which it leads.
    let rule = violation.rule;
    let rule = if Rule::OF_STEPS.contains(&rule) { rule.group() } else { rule };
    Fingerprint::of_cause(twin_rule.unwrap_or(rule), &words)
}

/// Returns the fingerprints that the first forbidden step before `violation` gets under each rule
/// that such a step can break. Returns none if `trace` has no forbidden step.
pub(super) fn of_same_step(violation: &Violation, trace: &[Line]) -> Vec<Fingerprint> {
    let Some(words) = cause::forbidden_step(violation, trace) else { return Vec::new() };
    let rules = Rule::ALL.iter().filter(|rule| is_caused_by_step(**rule) || rule.is_liveness());
    rules.map(|rule| Fingerprint::of_cause(*rule, &words)).collect()
}

/// Computes the fingerprint of a panic from its source file and its message, ignoring digits.
#[must_use]
pub fn of_panic(crash: &Crash) -> Fingerprint {
    let message: String = crash.message.chars().filter(|c| !c.is_ascii_digit()).collect();
    let file = crash.file.to_string_lossy();
    Fingerprint::of_words(["panic", &*file, &*message])
}

#[cfg(test)]
mod tests {
    use raft_json::json;

    use super::{Crash, Fingerprint, of_panic, of_violation};
    use crate::{
        explain::evidence::{self, Evidence, Overdue, Topic},
        oracle::{Rule, Violation},
        outcome::Line,
    };

    fn violation(event: u64) -> Violation {
        Violation {
            rule: Rule::LogMatching,
            event,
            at: event * 10,
            node: None,
            reason: format!("at {event}"),
        }
    }

    /// Returns the fingerprint of a violation that has no trace.
    fn of_message(rule: Rule, reason: String) -> Fingerprint {
        of_violation(&Violation { rule, reason, ..violation(0) }, &[])
    }

    fn line(i: u64, n: u64, rest: &raft_json::Value) -> Line {
        let rest = rest.as_object().unwrap().clone();
        Line { i, t: i * 7, n, ev: "deliver".into(), d: String::new(), rest }
    }

    #[test]
    fn ids_terms_and_times_do_not_count() {
        let first = [
            line(0, 1, &json!({"role": "leader"})),
            line(1, 1, &json!({"kind": "append", "term": 3})),
        ];
        let second = [
            line(4, 2, &json!({"role": "leader"})),
            line(9, 2, &json!({"kind": "append", "term": 8})),
        ];

        let fingerprint = of_violation(&violation(1), &first);
        assert_eq!(fingerprint, of_violation(&violation(9), &second));
        assert_eq!(fingerprint.to_string().len(), 8);
    }

    #[test]
    fn the_rule_counts_but_the_last_message_and_the_role_do_not() {
        let base = [line(0, 1, &json!({"kind": "append", "role": "leader"}))];
        let fingerprint = of_violation(&violation(0), &base);
        let other_kind = [line(0, 1, &json!({"kind": "heartbeat", "role": "leader"}))];
        let other_role = [line(0, 1, &json!({"kind": "append", "role": "follower"}))];

        for other in [other_kind, other_role] {
            assert_eq!(fingerprint, of_violation(&violation(0), &other));
        }

        let other = Violation { rule: Rule::Monotone, ..violation(0) };
        assert_ne!(fingerprint, of_violation(&other, &base));
    }

    #[test]
    fn liveness_failures_are_distinguished_by_their_symptom() {
        let live = |reason: &str| {
            let reason = reason.to_owned();
            of_violation(&Violation { rule: Rule::Live, reason, ..violation(9) }, &[])
        };
        let first = live("no probe: nobody leads; waiting: n1; n1 Voter Follower term 4");
        assert_eq!(first, live("no probe: nobody leads; waiting: n2; n2 Voter Candidate term 7"));

        let others = [
            live("no probe: nothing commits: n1: Leader in term 4"),
            live("operations stayed open: nobody leads: n1: Follower in term 4"),
            live("n2 stopped on an intact disk: apply gap"),
            live("n2 stopped on an intact disk: entry 7 is not the one that was read"),
        ];
        for (at, other) in others.iter().enumerate() {
            assert!(*other != first && !others[..at].contains(other), "{at}");
        }
    }

    #[test]
    fn the_stalls_behind_a_dead_connection_have_one_id() {
        let stall = |symptom: &str, keeps_dead_connection: bool| {
            let overdue = Overdue { keeps_dead_connection, ..Overdue::default() };
            let mut last = line(9, 1, &json!({}));
            evidence::append(&mut last.rest, &Evidence::Overdue(overdue));

            let reason = format!("no write committed after healing: {symptom}");
            of_violation(&Violation { rule: Rule::Live, reason, ..violation(9) }, &[last])
        };

        let leaderless = stall("there is no leader", true);
        assert_eq!(leaderless, stall("the members agree", true));
        assert_ne!(leaderless, stall("there is no leader", false));
    }

    /// Returns the fingerprint of a stall in which n1 leads and a call fails with `error`. Both
    /// happen in the named `group`, if there is one.
    fn of_failing_call(group: Option<&str>, error: &str) -> Fingerprint {
        let view = json!({"role": "Leader", "term": 1, "last": "0/0", "commit": 0, "applied": 0});
        let note = format!("call 7 operation 7 fails: {error}");
        let boot = Line { ev: "boot".into(), ..line(0, 1, &json!({"view": view})) };
        let mut trace = [boot, line(9, 1, &json!({"out": [note]}))];

        if let Some(group) = group {
            for outer in &mut trace {
                let step = raft_json::to_value(&*outer).unwrap();
                let step = Evidence::GroupStep { group: group.into(), generation: 0, line: step };
                outer.rest.clear();
                evidence::append(&mut outer.rest, &step);
            }
        }
        let overdue = Overdue { group: group.map(str::to_owned), ..Overdue::default() };
        evidence::append(&mut trace[1].rest, &Evidence::Overdue(overdue));

        let reason = "final reads were not answered: the members agree".to_owned();
        of_violation(&Violation { rule: Rule::Live, reason, ..violation(9) }, &trace)
    }

    #[test]
    fn calls_that_keep_failing_are_told_apart_by_their_error_in_any_group() {
        let timeout = of_failing_call(None, "n1 did not respond in time");
        let expiry = of_failing_call(None, "the session has expired");
        assert_ne!(timeout, expiry);

        assert_eq!(timeout, of_failing_call(None, "n2 did not respond in time"));
        assert_eq!(timeout, of_failing_call(Some("g0"), "n1 did not respond in time"));
        assert_eq!(expiry, of_failing_call(Some("g0"), "the session has expired"));
    }

    #[test]
    fn the_error_of_a_stopped_node_counts_even_if_it_contains_numbers() {
        let stopped = |error: &str| {
            let reason = format!("n2 stopped on an intact disk: {error}");
            of_violation(&Violation { rule: Rule::Live, reason, ..violation(9) }, &[])
        };
        assert_eq!(stopped("entry 7 is missing"), stopped("entry 12 is missing"));
        assert_ne!(stopped("entry 7 is missing"), stopped("snapshot 7 is too old"));
    }

    #[test]
    fn a_change_at_a_restart_is_identified_by_what_changes_but_not_by_how() {
        let changed = |property: &str, after: &str| {
            let reason = format!(
                "n1: a restart would change its {property}: Parts {{ voters: [1], learners: [] }} \
                 before, Parts {{ {after} }} after"
            );
            of_message(Rule::SameAfterRestart, reason)
        };

        let voters = changed("configuration", "voters: [2], learners: []");
        let learners = changed("configuration", "voters: [1], learners: [2]");
        assert_eq!(voters, learners);
        assert_ne!(voters, changed("settings", "voters: [2], learners: []"));
    }

    #[test]
    fn a_failed_restart_is_identified_by_its_error() {
        let failed = |error: &str| {
            let reason = format!("restart would fail: {error}: n1 must start");
            of_message(Rule::SameAfterRestart, reason)
        };

        assert_ne!(failed("the log holds 9 terms"), failed("the state machine is at index 21"));
    }

    #[test]
    fn corruption_is_identified_by_the_kind_of_file() {
        let lost = |damage: &str| {
            let reason = format!("durable write lost: if n1 lost power now: {damage}");
            of_message(Rule::StoreDurable, reason)
        };

        let empty_log = lost("/n3 is damaged: its log is empty");
        let no_log = lost("/n1 is damaged: it contains snapshot-7, but the log is missing");
        let journal = lost("/n1/journal-1-1 is damaged: the record at byte 64 is corrupt");
        assert_eq!(empty_log, no_log);
        assert_ne!(empty_log, journal);
    }

    #[test]
    fn a_corrupt_file_has_one_id_whether_a_real_or_a_trial_restart_finds_it() {
        let damage = "/n1/journal-1-1 is damaged: the record at byte 64 is corrupt";

        let trial = of_message(Rule::StoreDurable, format!("durable write lost: {damage}"));
        let real =
            of_message(Rule::CorruptionReal, format!("intact disk reported as corrupt: {damage}"));
        assert_eq!(trial, real);

        let unspecified = "intact disk reported as corrupt: n1 waits for its repair";
        assert_ne!(real, of_message(Rule::CorruptionReal, unspecified.to_owned()));
    }

    #[test]
    fn unsynced_files_do_not_count() {
        let lost = |changes: &str| {
            let text = format!("has not synced, when it stops: {changes}");
            let mut last = line(1, 2, &json!({}));
            evidence::append(&mut last.rest, &Evidence::Output { n: 2, topic: Topic::Files, text });

            let reason = "durable write lost: /n2/journal-1-1 is damaged".to_owned();
            of_violation(&Violation { rule: Rule::StoreDurable, reason, ..violation(1) }, &[last])
        };

        assert_eq!(
            lost("data in `journal-1-1`"),
            lost("data in `MANIFEST`, data in `journal-1-1`")
        );
    }

    #[test]
    fn the_name_of_a_group_does_not_count() {
        let lost = |details: &str| {
            of_message(Rule::StoreDurable, format!("durable write lost: {details}"))
        };

        let forgotten = lost("n2 had persisted term 5, but started with term 3");
        assert_eq!(forgotten, lost("in group users, n1 had persisted term 4, but started empty"));
        assert_ne!(forgotten, lost("in group users, n1 would start with a new incarnation"));
    }

    #[test]
    fn the_roles_of_a_member_that_ignores_its_configuration_do_not_count() {
        let wrong = |headline: &str| {
            let reason = format!("{headline}: n1 disagrees with the configuration at index 14");
            of_message(Rule::Healthy, reason)
        };

        let witness = wrong("a member that is configured as a Witness acts as a Voter");
        let voter = wrong("a member that is configured as a Voter acts as a Learner");
        let removed = wrong("a removed member still acts as a Voter");
        assert_eq!(witness, voter);
        assert_ne!(witness, removed);
        assert_eq!(removed, wrong("a removed member still acts as a Learner"));
    }

    #[test]
    fn an_overflow_is_identified_by_its_queue_alone() {
        let bounded = |reason: &str, kind: &str| {
            let reason = reason.to_owned();
            let violation = Violation { rule: Rule::Bounded, reason, ..violation(0) };
            of_violation(&violation, &[line(0, 1, &json!({ "kind": kind }))])
        };

        let first = bounded("n7 has 2 proposals that wait, more than its limit of 1", "append");
        let other = bounded("n1 has 9 proposals that wait, more than its limit of 8", "pre-vote");
        assert_eq!(first, other);
        assert_ne!(
            first,
            bounded("n1 has 9 appends on their way, more than its limit of 8", "append")
        );
    }

    #[test]
    fn panics_differ_only_by_file_and_wording() {
        let crash = |file: &str, message: &str| Crash {
            file: file.into(),
            line: message.len() as u32,
            message: message.into(),
            ..Crash::default()
        };

        let fingerprint = of_panic(&crash("a.rs", "index 7 of 3"));
        assert_eq!(fingerprint, of_panic(&crash("a.rs", "index 12 of 11")));
        assert_ne!(fingerprint, of_panic(&crash("b.rs", "index 7 of 3")));
    }

    #[test]
    fn a_name_has_no_sign() {
        assert!(Fingerprint::named("01234567").is_some());
        assert!(Fingerprint::named("+1234567").is_none());
    }
}
