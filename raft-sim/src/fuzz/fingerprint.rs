//! Fingerprints, which decide whether two failures count as the same finding.
//!
//! Many seeds can fail for one reason. A fingerprint hashes the broken rule and the cause, which
//! the module `cause` puts into words. It excludes ids, terms, times and line numbers, because those
//! vary between seeds.
//!
//! Earlier versions hashed the kind of the last event and the role of its node, or the start of the
//! failure message. Unrelated bugs share those fingerprints. They are still computed, because users
//! have stored them in `known.toml`.

mod cause;
mod frozen;

use core::{
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
};

use raft_json::Value;

use crate::{
    digest::Digest,
    fuzz::guard::Crash,
    oracle::{OracleId, Rule, Violation},
    outcome::Line,
    story::Signature,
};

/// The trace fields that describe the context of a failure. Only string values are used.
const CONTEXT_FIELDS: &[&str] = &["kind", "role", "entry", "phase", "shape"];

/// The identity of a kind of failure, displayed as eight hex digits.
#[derive(Clone, Copy, Debug)]
pub struct Fingerprint {
    hash: u32,
    /// The legacy fingerprint, computed from the context alone. Unrelated failures may share it,
    /// and comparisons ignore it.
    former: u32,
    /// The fingerprint that was used until causes were taken into account. It is as broad as
    /// `former` for the safety rules, and comparisons ignore it too.
    previous: u32,
    /// The fingerprint of 0.1.2, which depends less on the cause and more on accidents of the run.
    /// Comparisons ignore it.
    released: u32,
    /// The fingerprint that 0.1.2 would compute if it left out the files that a server had not
    /// synced. Comparisons ignore it too.
    without_files: u32,
}

impl Fingerprint {
    /// Returns the legacy fingerprint of the same failure, which ignores the failure message. A
    /// `known.toml` that lists a legacy fingerprint mutes every failure that has it.
    #[must_use]
    pub const fn former(self) -> Self {
        Self::of(self.former)
    }

    /// Returns the broader fingerprints that 0.1.1 and earlier versions gave to the same failure.
    pub(super) const fn earlier(self) -> [Self; 2] {
        [Self::of(self.previous), self.former()]
    }

    /// Returns the fingerprints of the same failure that 0.1.2 derived from its cause, with and
    /// without the unsynced files.
    pub(super) const fn released(self) -> [Self; 2] {
        [Self::of(self.released), Self::of(self.without_files)]
    }

    const fn of(hash: u32) -> Self {
        Self { hash, former: hash, previous: hash, released: hash, without_files: hash }
    }

    /// Parses a fingerprint. Returns `None` unless `name` is eight hex digits.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        if name.len() != 8 || !name.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        u32::from_str_radix(name, 16).ok().map(Self::of)
    }
}

impl PartialEq for Fingerprint {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash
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
        self.hash.cmp(&other.hash)
    }
}

impl Hash for Fingerprint {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.hash.hash(state);
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.hash)
    }
}

/// Computes the fingerprint of an invariant violation. `trace` may be empty or incomplete, in which
/// case the context is omitted.
#[must_use]
pub fn of_violation(violation: &Violation, trace: &[Line]) -> Fingerprint {
    let earlier = of_earlier_versions(violation, trace);
    let Signature { words, twin_rule, released, files } = cause::describe(violation, trace);
    if words.is_empty() && released.is_empty() && files.is_empty() {
        return earlier;
    }

    // A forbidden step has the same fingerprint as the damage to which it leads.
    let rule = violation.rule();
    let rule = if Rule::OF_STEPS.contains(&rule) { Rule::of(rule.oracle()) } else { rule };
    let hash = of_cause(twin_rule.unwrap_or(rule), &words);
    let without_files = of_cause(rule, &released);
    let released = of_cause(rule, &[released, files].concat());
    Fingerprint { hash, released, without_files, ..earlier }
}

/// Returns the fingerprints that the first forbidden step before `violation` gets under each rule
/// that such a step can break. Returns none if `trace` has no forbidden step.
pub(super) fn of_same_step(violation: &Violation, trace: &[Line]) -> Vec<Fingerprint> {
    let Some(words) = cause::forbidden_step(violation, trace) else { return Vec::new() };
    let rules =
        Rule::ALL.iter().filter(|rule| is_named_by_event(rule.oracle()) || rule.is_liveness());
    rules.map(|rule| Fingerprint::of(of_cause(*rule, &words))).collect()
}

fn of_cause(rule: Rule, cause: &[String]) -> u32 {
    let words = core::iter::once(rule.id()).chain(cause.iter().map(String::as_str));
    of_words(&words.collect::<Vec<_>>())
}

/// Computes the fingerprints that earlier versions gave to `violation`.
fn of_earlier_versions(violation: &Violation, trace: &[Line]) -> Fingerprint {
    let reason = crate::pipe::frozen_wording(&violation.reason);
    let violation = &Violation { reason, ..violation.clone() };

    let mut words = vec![violation.oracle.name()];
    let at = trace.partition_point(|line| line.i < violation.event);
    if let Some(line) = trace.get(at).filter(|line| line.i == violation.event) {
        words.push(&line.ev);
        for &field in CONTEXT_FIELDS {
            words.push(string_field(line, field));
        }
        // A trace records the role only when it changes, so use the node's most recent one.
        if string_field(line, "role").is_empty() {
            let earlier_lines = trace[..at].iter().rev().filter(|earlier| earlier.n == line.n);
            words.push(
                earlier_lines
                    .map(|l| string_field(l, "role"))
                    .find(|role| !role.is_empty())
                    .unwrap_or(""),
            );
        }
    }
    let former = of_words(&words);

    let kind = kind_of(violation);
    if kind.is_empty() {
        return Fingerprint::of(former);
    }

    let mut words = vec![violation.oracle.name()];
    words.extend(kind.iter().map(String::as_str));
    Fingerprint { former, ..Fingerprint::of(of_words(&words)) }
}

/// Returns whether the fingerprint of `violation` depends on the trace of its run.
#[must_use]
pub fn needs_trace(violation: &Violation) -> bool {
    cause::needs_trace(violation) || kind_of(violation).is_empty()
}

/// Returns whether the fingerprint of every failure of `oracle` needs the trace. Earlier versions
/// distinguished these failures by their last event rather than by their message.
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

/// Returns the leading words of the failure message, without numbers, up to the first later clause
/// that contains a digit. Returns none if `is_named_by_event` holds for the oracle.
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

/// Computes the fingerprint of a panic from its source file and its message, ignoring digits.
#[must_use]
pub fn of_panic(crash: &Crash) -> Fingerprint {
    let message: String = crash.message.chars().filter(|c| !c.is_ascii_digit()).collect();
    let hash = of_words(&["panic", &crash.file.to_string_lossy(), &message]);
    Fingerprint::of(hash)
}

fn string_field<'a>(line: &'a Line, field: &str) -> &'a str {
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
    use raft_json::json;

    use super::{Crash, Fingerprint, of_panic, of_violation};
    use crate::{
        explain::evidence::{self, Evidence, Overdue},
        oracle::{OracleId, Rule, Violation},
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

    /// Returns the fingerprint of a violation that has no trace.
    fn of_message(oracle: OracleId, reason: String) -> Fingerprint {
        of_violation(&Violation { oracle, reason, ..violation(0) }, &[])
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
    fn the_rule_counts_and_earlier_fingerprints_also_depend_on_the_message_and_the_role() {
        let base = [line(0, 1, &json!({"kind": "append", "role": "leader"}))];
        let fingerprint = of_violation(&violation(0), &base);
        let other_kind = [line(0, 1, &json!({"kind": "heartbeat", "role": "leader"}))];
        let other_role = [line(0, 1, &json!({"kind": "append", "role": "follower"}))];

        for other in [other_kind, other_role] {
            let other = of_violation(&violation(0), &other);
            assert_eq!(fingerprint, other);
            assert_ne!(fingerprint.earlier(), other.earlier());
        }

        let other = Violation { oracle: OracleId::Monotone, ..violation(0) };
        assert_ne!(fingerprint, of_violation(&other, &base));
    }

    #[test]
    fn liveness_failures_are_distinguished_by_their_symptom() {
        let live = |reason: &str| {
            let reason = reason.to_owned();
            of_violation(&Violation { oracle: OracleId::Live, reason, ..violation(9) }, &[])
        };
        let first = live("no probe: nobody leads; waiting: n1; n1 Voter Follower term 4");
        assert_eq!(first, live("no probe: nobody leads; waiting: n2; n2 Voter Candidate term 7"));

        let old = live("no probe: nobody leads: n1: Follower in term 4, log to 4/18; 2 open");
        let same = live("no probe: nobody leads: n2 (down): Candidate in term 7; 0 open");
        assert_eq!(old.earlier(), same.earlier());

        let others = [
            live("no probe: nothing commits: n1: Leader in term 4"),
            live("operations stayed open: nobody leads: n1: Follower in term 4"),
            live("n2 stopped on an intact disk: apply gap"),
            live("n2 stopped on an intact disk: entry 7 is not the one that was read"),
        ];
        for (at, other) in others.iter().enumerate() {
            assert!(*other != first && !others[..at].contains(other), "{at}");
            // All of these failures share one legacy fingerprint.
            assert_eq!(other.former().to_string(), "83d4cde7");
        }
    }

    #[test]
    fn the_stalls_behind_a_dead_connection_have_one_id() {
        let stall = |symptom: &str, keeps_dead_connection: bool| {
            let overdue = Overdue { keeps_dead_connection, ..Overdue::default() };
            let mut last = line(9, 1, &json!({}));
            evidence::append(&mut last.rest, &Evidence::Overdue(overdue));

            let reason = format!("no write committed after healing: {symptom}");
            of_violation(&Violation { oracle: OracleId::Live, reason, ..violation(9) }, &[last])
        };

        let leaderless = stall("there is no leader", true);
        assert_eq!(leaderless, stall("the members agree", true));
        assert_ne!(leaderless, stall("there is no leader", false));
        assert_eq!(leaderless.released(), stall("there is no leader", false).released());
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
        of_violation(&Violation { oracle: OracleId::Live, reason, ..violation(9) }, &trace)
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
            of_violation(&Violation { oracle: OracleId::Live, reason, ..violation(9) }, &[])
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
            of_message(OracleId::SameAfterRestart, reason)
        };

        let voters = changed("configuration", "voters: [2], learners: []");
        let learners = changed("configuration", "voters: [1], learners: [2]");
        assert_eq!(voters, learners);
        assert_ne!(voters.released(), learners.released());
        assert_ne!(voters, changed("settings", "voters: [2], learners: []"));
    }

    #[test]
    fn a_failed_restart_is_identified_by_its_error() {
        let failed = |error: &str| {
            let reason = format!("restart would fail: {error}: n1 must start");
            of_message(OracleId::SameAfterRestart, reason)
        };

        assert_ne!(failed("the log holds 9 terms"), failed("the state machine is at index 21"));
    }

    #[test]
    fn corruption_is_identified_by_the_kind_of_file() {
        let lost = |damage: &str| {
            let reason = format!("durable write lost: if n1 lost power now: {damage}");
            of_message(OracleId::PersistBeforeSend, reason)
        };

        let empty_log = lost("/n3 is damaged: its log is empty");
        let no_log = lost("/n1 is damaged: it contains snapshot-7, but the log is missing");
        let journal = lost("/n1/journal-1-1 is damaged: the record at byte 64 is corrupt");
        assert_eq!(empty_log, no_log);
        assert_ne!(empty_log, journal);
        assert_eq!(journal.released()[0].to_string(), "7ecd6682");
    }

    #[test]
    fn a_corrupt_file_has_one_id_whether_a_real_or_a_trial_restart_finds_it() {
        let damage = "/n1/journal-1-1 is damaged: the record at byte 64 is corrupt";
        let of = |rule: Rule, reason: String| of_message(rule.oracle(), reason);

        let trial = of(Rule::StoreDurable, format!("durable write lost: {damage}"));
        let real = of(Rule::CorruptionReal, format!("intact disk reported as corrupt: {damage}"));
        assert_eq!(trial, real);
        assert_ne!(trial.released(), real.released());

        let unspecified = "intact disk reported as corrupt: n1 waits for its repair";
        assert_ne!(real, of(Rule::CorruptionReal, unspecified.to_owned()));
    }

    #[test]
    fn the_name_of_a_group_does_not_count() {
        let lost = |details: &str| {
            of_message(Rule::StoreDurable.oracle(), format!("durable write lost: {details}"))
        };

        let forgotten = lost("n2 had persisted term 5, but started with term 3");
        assert_eq!(forgotten, lost("in group users, n1 had persisted term 4, but started empty"));
        assert_ne!(forgotten, lost("in group users, n1 would start with a new incarnation"));
    }

    #[test]
    fn the_roles_of_a_member_that_ignores_its_configuration_do_not_count() {
        let wrong = |headline: &str| {
            let reason = format!("{headline}: n1 disagrees with the configuration at index 14");
            of_message(OracleId::Healthy, reason)
        };

        let witness = wrong("a member that is configured as a Witness acts as a Voter");
        let voter = wrong("a member that is configured as a Voter acts as a Learner");
        let removed = wrong("a removed member still acts as a Voter");
        assert_eq!(witness, voter);
        assert_ne!(witness.released(), voter.released());
        assert_ne!(witness, removed);
        assert_eq!(removed, wrong("a removed member still acts as a Learner"));
    }

    #[test]
    fn an_overflow_is_identified_by_its_queue_alone() {
        let bounded = |reason: &str, kind: &str| {
            let reason = reason.to_owned();
            let violation = Violation { oracle: OracleId::Bounded, reason, ..violation(0) };
            of_violation(&violation, &[line(0, 1, &json!({ "kind": kind }))])
        };

        let first = bounded("n7 has 2 proposals that wait, more than its limit of 1", "append");
        let other = bounded("n1 has 9 proposals that wait, more than its limit of 8", "pre-vote");
        assert_eq!(first, other);
        assert_ne!(first.former(), other.former(), "as they were called once");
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
