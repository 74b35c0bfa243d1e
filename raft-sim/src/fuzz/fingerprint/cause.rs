//! Puts the cause of a violation into the words from which its fingerprint is computed.

use crate::{
    oracle::{Defect, Rule, Violation},
    outcome::Line,
    story::{Cause, Circumstance, Failure, Signature, words},
};

/// The number of words that are taken from each of the first clauses of a failure message. Later
/// words tend to vary between runs, for example with the number of nodes in a list.
const CLAUSE_WORDS: [usize; 4] = [8, 3, 3, 3];

/// The defects whose headlines end with the roles that the member happens to have.
const ENDING_IN_ROLES: [Defect; 2] = [Defect::WrongMembership, Defect::RemovalUnnoticed];

/// Returns whether the fingerprint of `violation` depends on the trace of its run.
pub(in crate::fuzz) fn needs_trace(violation: &Violation) -> bool {
    let failure = Failure::from(violation);
    has_cause_in_trace(&failure) || Circumstance::relevant_to(&failure).is_some()
}

/// Returns whether a violation of `rule` usually follows from an earlier step that Raft forbids, so
/// that its message describes only the damage.
pub(in crate::fuzz) const fn is_caused_by_step(rule: Rule) -> bool {
    matches!(
        rule.group(),
        Rule::ElectionSafety
            | Rule::OneVotePerTerm
            | Rule::LeaderHoldsDurableQuorum
            | Rule::Monotone
            | Rule::LeaderAppendOnly
            | Rule::LogMatching
            | Rule::LeaderCompleteness
            | Rule::CommittedImmutable
            | Rule::CommittedDurable
            | Rule::PersistBeforeSend
            | Rule::ApplyOnceInOrder
            | Rule::SnapshotAgrees
            | Rule::ConfigurationSafety
            | Rule::OnlyVotersCount
            | Rule::LeaseBound
            | Rule::ReadFreshness
            | Rule::Pure
            | Rule::NothingLost
            | Rule::Linearizable
    )
}

/// Returns whether the cause of `failure` is found in its trace rather than in its message.
fn has_cause_in_trace(failure: &Failure) -> bool {
    failure.rule.is_some_and(is_caused_by_step) || failure.is_stall()
}

/// Describes the cause of `violation`.
pub(super) fn describe(violation: &Violation, trace: &[Line]) -> Signature {
    let failure = Failure::from(violation);
    let Violation { rule, reason, .. } = violation;
    let is_defect = Defect::ALL.iter().any(|defect| defect.describes(reason));

    let mut signature = outline(reason);
    if has_cause_in_trace(&failure) {
        match failure.cause(trace) {
            Cause::Step(signature) => return signature,
            Cause::Circumstances(words) => signature.words.extend(words),
        }
    } else if !is_defect && *rule != Rule::SameAfterRestart && !has_numbered_error(reason) {
        // The start of the message identifies the cause, as for most errors of the system itself.
        return Signature { words: leading_words(reason), twin_rule: None };
    }

    if let Some(circumstance) = Circumstance::relevant_to(&failure) {
        signature.words.extend(circumstance.words(&failure, trace));
    }

    // The symptoms depend only on which connection has died.
    if failure.is_due_to_dead_connection(trace) {
        signature.words = vec!["dead connection".to_owned()];
    }
    signature
}

fn has_digit(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_digit())
}

/// Returns the words of `reason` without numbers, up to the first later clause that has a number.
fn leading_words(reason: &str) -> Vec<String> {
    let mut words = Vec::new();
    for clause in reason.split(": ") {
        if has_digit(clause) && !words.is_empty() {
            break;
        }
        words.extend(clause.split_whitespace().filter(|word| !has_digit(word)).map(str::to_owned));
    }
    words
}

/// Returns whether a node has stopped with an error whose first clause contains a number. The
/// [leading words](leading_words) end before such a clause, so they are the same for all these errors.
fn has_numbered_error(reason: &str) -> bool {
    let error = reason.split_once("stopped on an intact disk: ").map(|(_, error)| error);
    error.and_then(|error| error.split(": ").next()).is_some_and(has_digit)
}

/// Returns the words that identify the first step before `violation` that Raft does not allow.
pub(super) fn forbidden_step(violation: &Violation, trace: &[Line]) -> Option<Vec<String>> {
    let Cause::Step(signature) = Failure::from(violation).cause(trace) else { return None };
    Some(signature.words)
}

/// Returns the words of the failure message `reason` that identify its cause.
fn outline(reason: &str) -> Signature {
    let shown = words::evidence(reason);
    let claim = shown.split(['\n', ';', '{', '[']).next().unwrap_or_default();
    // A clause such as "if n1 lost power now" only says how the failure was noticed.
    let mut clauses: Vec<&str> = (claim.split(": "))
        .filter(|clause| !clause.starts_with("if ") && !words::without_numbers(clause).is_empty())
        .map(without_accidents)
        .collect();

    let mut twin_rule = None;
    // A real restart reports a corrupt file under one rule, and a trial restart under another.
    if let [headline, detail, ..] = clauses.as_mut_slice()
        && Defect::FalseCorruption.describes(headline)
        && corrupt_file(detail).is_some()
    {
        *headline = Defect::DurableWriteLost.headline();
        twin_rule = Defect::FalseCorruption.rule().twin();
    }

    Signature { words: identifying_words(&clauses), twin_rule }
}

/// Returns `clause` without the name of a group at its start or the roles of a member at its end.
fn without_accidents(clause: &str) -> &str {
    if let Some(defect) = ENDING_IN_ROLES.iter().find(|defect| defect.describes(clause)) {
        return defect.headline();
    }

    let in_group = clause.strip_prefix("in group ").and_then(|rest| rest.split_once(", "));
    in_group.map_or(clause, |(_, rest)| rest)
}

/// Returns the words that identify a cause in `clauses`. A clause that names a changed or corrupt
/// thing is the last to count, because the later ones describe accidents of the run.
fn identifying_words(clauses: &[&str]) -> Vec<String> {
    for (at, clause) in clauses.iter().enumerate() {
        let mut words = first_words(&clauses[..=at]);
        if clause.starts_with("a restart would change") {
            return words;
        }
        if let Some(file) = corrupt_file(clause) {
            words.push(file.to_owned());
            return words;
        }
    }
    first_words(clauses)
}

/// Returns the kind of the file or directory that `clause` reports as corrupt.
fn corrupt_file(clause: &str) -> Option<&str> {
    let path = clause.strip_suffix(" is damaged")?;
    path.rsplit('/').next().map(words::file_kind)
}

/// Returns the first words of the first `clauses`, without numbers and plurals.
fn first_words(clauses: &[&str]) -> Vec<String> {
    let words = clauses.iter().zip(CLAUSE_WORDS).flat_map(|(clause, limit)| {
        let start = clause.split(", ").next().unwrap_or(clause);
        words::without_numbers(start).into_iter().take(limit)
    });
    words.map(|word| word.trim_end_matches('s').replace("entrie", "entry")).collect()
}
