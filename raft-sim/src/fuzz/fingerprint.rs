//! Fingerprints: which failures count as the same.
//!
//! A thousand seeds may fail for one reason. What names the reason is the broken
//! property and the situation it broke in (what was being handled, by a node in which role), never
//! ids, terms, times or line numbers, which differ from seed to seed.
//!
//! Where the event says nothing of the cause, as when a group does not recover or a queue outgrows its
//! limit, the reason begins with what happened in words without numbers, and these name it.

mod frozen;

use core::{
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
};

use serde_json::Value;

use crate::{
    digest::Digest,
    fuzz::guard::Crash,
    oracle::{OracleId, Violation},
    outcome::Line,
};

/// Fields of a trace line that tell the situation, if they hold words. Numbers never count.
const SITUATION: &[&str] = &["kind", "role", "entry", "phase", "shape"];

/// Eight hex digits.
#[derive(Clone, Copy, Debug)]
pub struct Fingerprint {
    print: u32,
    /// The situation alone, which unrelated failures may share; no part of the identity.
    former: u32,
}

impl Fingerprint {
    /// What the same failure was called before its reason counted. Files that have this name go on
    /// meaning all that it stood for.
    #[must_use]
    pub const fn former(self) -> Self {
        Self { print: self.former, former: self.former }
    }

    /// The fingerprint of this name: eight hex digits.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let print = u32::from_str_radix(name, 16).ok().filter(|_| name.len() == 8)?;
        Some(Self { print, former: print })
    }
}

impl PartialEq for Fingerprint {
    fn eq(&self, other: &Self) -> bool {
        self.print == other.print
    }
}

impl Eq for Fingerprint {}

impl PartialOrd for Fingerprint {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Fingerprint {
    fn cmp(&self, other: &Self) -> Ordering {
        self.print.cmp(&other.print)
    }
}

impl Hash for Fingerprint {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.print.hash(state);
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.print)
    }
}

/// The fingerprint of a broken property; `trace` may be empty or end early.
#[must_use]
pub fn of_violation(violation: &Violation, trace: &[Line]) -> Fingerprint {
    let reason = crate::pipe::frozen_wording(&violation.reason);
    let violation = &Violation { reason, ..violation.clone() };
    let mut words = vec![violation.oracle.name()];
    let at = trace.partition_point(|line| line.i < violation.event);
    if let Some(line) = trace.get(at).filter(|line| line.i == violation.event) {
        words.push(&line.ev);
        for &field in SITUATION {
            words.push(word(line, field));
        }
        // The node's role is told when it changes: the last time is the one that holds.
        if word(line, "role").is_empty() {
            let told = trace[..at].iter().rev().filter(|earlier| earlier.n == line.n);
            words.push(told.map(|l| word(l, "role")).find(|role| !role.is_empty()).unwrap_or(""));
        }
    }
    let former = of_words(&words);
    let kind = kind_of(violation);
    if kind.is_empty() {
        return Fingerprint { print: former, former };
    }
    let mut words = vec![violation.oracle.name()];
    words.extend(kind.iter().map(String::as_str));
    Fingerprint { print: of_words(&words), former }
}

/// Whether the trace of its run takes part in the fingerprint of `violation`.
#[must_use]
pub fn needs_trace(violation: &Violation) -> bool {
    kind_of(violation).is_empty()
}

/// Whether what was being handled tells the causes of such failures apart.
pub(super) const fn is_named_by_event(oracle: OracleId) -> bool {
    matches!(
        oracle,
        OracleId::ElectionSafety
            | OracleId::OneVotePerTerm
            | OracleId::LeaderHoldsDurableQuorum
            | OracleId::Monotone
            | OracleId::LeaderAppendOnly
            | OracleId::LogMatching
            | OracleId::LeaderCompleteness
            | OracleId::CommittedImmutable
            | OracleId::CommittedDurable
            | OracleId::PersistBeforeSend
            | OracleId::ApplyOnceInOrder
            | OracleId::SnapshotAgrees
            | OracleId::ConfigurationSafety
            | OracleId::OnlyVotersCount
            | OracleId::LeaseBound
            | OracleId::ReadFreshness
            | OracleId::Pure
            | OracleId::NothingLost
            | OracleId::Linearizable
    )
}

/// The words a reason begins with, up to the first part that is about a node or a number; none
/// where the event tells more.
fn kind_of(violation: &Violation) -> Vec<String> {
    if is_named_by_event(violation.oracle) {
        return Vec::new();
    }
    let has_digit = |text: &str| text.contains(|c: char| c.is_ascii_digit());
    let mut words = Vec::new();
    for part in frozen::wording(&violation.reason).split(": ") {
        if has_digit(part) && !words.is_empty() {
            break;
        }
        words.extend(part.split_whitespace().filter(|word| !has_digit(word)).map(str::to_owned));
    }
    words
}

/// The fingerprint of a panic: where, and in which words, digits aside.
#[must_use]
pub fn of_panic(crash: &Crash) -> Fingerprint {
    let message: String = crash.message.chars().filter(|c| !c.is_ascii_digit()).collect();
    let print = of_words(&["panic", &crash.file.to_string_lossy(), &message]);
    Fingerprint { print, former: print }
}

fn word<'a>(line: &'a Line, field: &str) -> &'a str {
    let direct = line.rest.get(field);
    let nested = || line.rest.get("view").and_then(|view| view.get(field));
    direct.or_else(nested).and_then(Value::as_str).unwrap_or("")
}

fn of_words(words: &[&str]) -> u32 {
    let mut digest = Digest::new();
    for word in words {
        digest.bytes(word.as_bytes());
    }
    (digest.value() >> 32) as u32
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Crash, of_panic, of_violation};
    use crate::{
        oracle::{OracleId, Violation},
        outcome::Line,
    };

    fn violation(event: u64) -> Violation {
        Violation {
            oracle: OracleId::LogMatching,
            event,
            at: event * 10,
            node: None,
            reason: format!("at {event}"),
        }
    }

    fn line(i: u64, n: u64, rest: &serde_json::Value) -> Line {
        let rest = rest.as_object().unwrap().clone();
        Line { i, t: i * 7, n, ev: "deliver".into(), d: String::new(), rest }
    }

    #[test]
    fn ids_terms_and_times_do_not_count() {
        let one = [
            line(0, 1, &json!({"role": "leader"})),
            line(1, 1, &json!({"kind": "append", "term": 3})),
        ];
        let two = [
            line(4, 2, &json!({"role": "leader"})),
            line(9, 2, &json!({"kind": "append", "term": 8})),
        ];
        let print = of_violation(&violation(1), &one);
        assert_eq!(print, of_violation(&violation(9), &two));
        assert_eq!(print.to_string().len(), 8);
    }

    #[test]
    fn property_message_and_role_count() {
        let base = [line(0, 1, &json!({"kind": "append", "role": "leader"}))];
        let print = of_violation(&violation(0), &base);
        let other_kind = [line(0, 1, &json!({"kind": "heartbeat", "role": "leader"}))];
        let other_role = [line(0, 1, &json!({"kind": "append", "role": "follower"}))];
        assert_ne!(print, of_violation(&violation(0), &other_kind));
        assert_ne!(print, of_violation(&violation(0), &other_role));
        let other = Violation { oracle: OracleId::Monotone, ..violation(0) };
        assert_ne!(print, of_violation(&other, &base));
    }

    #[test]
    fn a_group_that_does_not_recover_is_named_by_what_it_cannot_do() {
        let live = |reason: &str| {
            let reason = reason.to_owned();
            of_violation(&Violation { oracle: OracleId::Live, reason, ..violation(9) }, &[])
        };
        let one = live("no probe: nobody leads: n1: Follower in term 4, log to 4/18; 2 open");
        assert_eq!(one, live("no probe: nobody leads: n2 (down): Candidate in term 7; 0 open"));
        let others = [
            live("no probe: nothing commits: n1: Leader in term 4"),
            live("operations stayed open: nobody leads: n1: Follower in term 4"),
            live("n2 stopped on an intact disk: apply gap"),
            live("n2 stopped on an intact disk: entry 7 is not the one that was read"),
        ];
        for (at, other) in others.iter().enumerate() {
            assert!(*other != one && !others[..at].contains(other), "{at}");
            // As all of them were called once.
            assert_eq!(other.former().to_string(), "83d4cde7");
        }
    }

    #[test]
    fn a_queue_that_outgrows_its_limit_is_named_by_itself_alone() {
        let bounded = |reason: &str, kind: &str| {
            let reason = reason.to_owned();
            let violation = Violation { oracle: OracleId::Bounded, reason, ..violation(0) };
            of_violation(&violation, &[line(0, 1, &json!({ "kind": kind }))])
        };
        let one = bounded("n7 has 2 proposals that wait, more than its limit of 1", "append");
        let other = bounded("n1 has 9 proposals that wait, more than its limit of 8", "pre-vote");
        assert_eq!(one, other);
        assert_ne!(one.former(), other.former(), "as they were called once");
        assert_ne!(
            one,
            bounded("n1 has 9 appends on their way, more than its limit of 8", "append")
        );
    }

    #[test]
    fn panics_differ_by_place_and_words_only() {
        let crash = |file: &str, message: &str| Crash {
            file: file.into(),
            line: message.len() as u32,
            message: message.into(),
            ..Crash::default()
        };
        let print = of_panic(&crash("a.rs", "index 7 of 3"));
        assert_eq!(print, of_panic(&crash("a.rs", "index 12 of 11")));
        assert_ne!(print, of_panic(&crash("b.rs", "index 7 of 3")));
    }
}
