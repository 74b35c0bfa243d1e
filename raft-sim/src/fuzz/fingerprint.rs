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
/// case only the oracle describes the cause.
#[must_use]
pub fn of_violation(violation: &Violation, trace: &[Line]) -> Fingerprint {
    let Signature { words, twin_rule } = cause::describe(violation, trace);

    // A forbidden step has the same fingerprint as the damage to which it leads.
    let rule = violation.rule;
    let rule = if Rule::OF_STEPS.contains(&rule) { rule.group() } else { rule };
    Fingerprint::of_cause(twin_rule.unwrap_or(rule), &words)
}

/// Computes the fingerprint of what the oracle has stated, whichever step has led to it.
pub(super) fn of_symptom(violation: &Violation) -> Fingerprint {
    Fingerprint::of_cause(violation.rule, &cause::stated(violation).words)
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
        explain::evidence::{self, Evidence, OperationStep, Overdue},
        oracle::{Cause, Defect, Details, Rule, Violation, coverage::Point},
        outcome::Line,
    };

    fn violation(event: u64) -> Violation {
        Violation {
            rule: Rule::LogMatching,
            event,
            at: event * 10,
            node: None,
            reason: format!("at {event}"),
            defect: None,
            cause: None,
        }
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
    fn the_stalls_behind_a_dead_connection_have_one_id() {
        let stall = |defect: Defect, keeps_dead_connection: bool| {
            let overdue = Overdue { keeps_dead_connection, ..Overdue::default() };
            let mut last = line(9, 1, &json!({}));
            evidence::append(&mut last.rest, &Evidence::Overdue(overdue));

            of_violation(
                &Violation { rule: Rule::Live, defect: Some(defect), ..violation(9) },
                &[last],
            )
        };

        let leaderless = stall(Defect::NoCommitAfterHealing, true);
        assert_eq!(leaderless, stall(Defect::OperationsPending, true));
        assert_ne!(leaderless, stall(Defect::NoCommitAfterHealing, false));
    }

    /// Returns the fingerprint of a stall in which n1 leads and a call fails with `error`. Both
    /// happen in the named `group`, if there is one.
    fn of_failing_call(group: Option<&str>, error: Point) -> Fingerprint {
        let view = json!({"role": "Leader", "term": 1, "last": "0/0", "commit": 0, "applied": 0});
        let step = OperationStep::Failed { error: String::new(), point: Some(error) };
        let boot = Line { ev: "boot".into(), ..line(0, 1, &json!({"view": view})) };
        let mut trace = [boot, line(9, 1, &json!({}))];
        evidence::append(&mut trace[1].rest, &Evidence::Operation { op: 7, step });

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
        let timeout = of_failing_call(None, Point::CallTimedOut);
        let expiry = of_failing_call(None, Point::CallSessionEnded);
        assert_ne!(timeout, expiry);

        assert_eq!(timeout, of_failing_call(Some("g0"), Point::CallTimedOut));
        assert_eq!(expiry, of_failing_call(Some("g0"), Point::CallSessionEnded));
    }

    /// Returns the fingerprint of a violation that has no trace.
    fn of_defect(defect: Defect, details: Details) -> Fingerprint {
        of_violation(&defect.at(None, details).unwrap_err().violation(0, 0), &[])
    }

    #[test]
    fn the_defect_and_its_cause_count_but_the_wording_does_not() {
        let stopped = |error: &str| Details::quote(error);
        let id = of_defect(Defect::Stopped, stopped("entry 7 is missing"));

        assert_eq!(id, of_defect(Defect::Stopped, stopped("entry 12 is missing")));
        assert_eq!(
            id,
            of_defect(
                Defect::Stopped,
                stopped("entry 7 is missing").within(|text| format!("in group users, {text}"))
            )
        );
        assert_ne!(id, of_defect(Defect::Stopped, stopped("snapshot 7 is too old")));
        assert_ne!(id, of_defect(Defect::OperationsPending, stopped("entry 7 is missing")));
    }

    #[test]
    fn a_corrupt_file_has_one_id_whether_a_real_or_a_trial_restart_finds_it() {
        let corrupt = |kind: &str, text: &str| {
            Details::quote(text).because(Cause::CorruptFile(kind.to_owned()))
        };
        let trial = of_defect(Defect::DurableWriteLost, corrupt("journal-", "a record is corrupt"));

        assert_eq!(
            trial,
            of_defect(Defect::FalseCorruption, corrupt("journal-", "it is too short"))
        );
        assert_ne!(
            trial,
            of_defect(Defect::DurableWriteLost, corrupt("MANIFEST", "a record is corrupt"))
        );
        assert_ne!(
            trial,
            of_defect(Defect::FalseCorruption, Details::quote("a record is corrupt"))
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
