//! Puts the cause of a violation into the words from which its fingerprint is computed.

use super::is_named_by_event;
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

fn failure(violation: &Violation) -> Failure {
    let Violation { oracle, event, reason, .. } = violation;
    Failure { oracle: Some(*oracle), event: *event, reason: reason.clone() }
}

/// Returns whether the description of the cause of `violation` depends on its trace.
pub(super) fn needs_trace(violation: &Violation) -> bool {
    has_cause_in_trace(violation) || Circumstance::relevant_to(&failure(violation)).is_some()
}

/// Returns whether the cause of `violation` is found in its trace rather than in its message.
fn has_cause_in_trace(violation: &Violation) -> bool {
    is_named_by_event(violation.oracle) || failure(violation).is_stall()
}

/// Describes the cause of `violation`. There are no words if the start of the message identifies
/// the cause, as it does for most errors of the system itself.
pub(super) fn describe(violation: &Violation, trace: &[Line]) -> Signature {
    let failure = failure(violation);
    let reason = crate::pipe::frozen_wording(&violation.reason);
    let is_defect = Defect::ALL.iter().any(|defect| defect.describes(&reason));

    let mut found = if has_cause_in_trace(violation) {
        match failure.cause(trace) {
            Cause::Step(signature) => return signature,
            Cause::Circumstances(signature) => signature,
        }
    } else if is_defect || violation.rule() == Rule::SameAfterRestart || has_numbered_error(&reason)
    {
        Signature::default()
    } else {
        return Signature::default();
    };

    if let Some(circumstance) = Circumstance::relevant_to(&failure) {
        found.words.extend(circumstance.words(&failure, trace));
    }

    let mut signature = outline(&reason).followed_by(found);
    // The symptoms depend only on which connection has died.
    if failure.is_due_to_dead_connection(trace) {
        signature.words = vec!["dead connection".to_owned()];
    }
    signature
}

/// Returns whether a node has stopped with an error whose first clause contains a number. The
/// start of a message ends before such a clause, so it would be the same for all these errors.
fn has_numbered_error(reason: &str) -> bool {
    let error = reason.split_once("stopped on an intact disk: ").map(|(_, error)| error);
    let clause = error.and_then(|error| error.split(": ").next());
    clause.is_some_and(|clause| clause.contains(|c: char| c.is_ascii_digit()))
}

/// Returns the words that identify the first step before `violation` that Raft does not allow.
pub(super) fn forbidden_step(violation: &Violation, trace: &[Line]) -> Option<Vec<String>> {
    let Cause::Step(signature) = failure(violation).cause(trace) else { return None };
    Some(signature.words)
}

/// Returns the words of the failure message `reason` that identify its cause.
fn outline(reason: &str) -> Signature {
    let shown = words::evidence(reason);
    let claim = shown.split(['\n', ';', '{', '[']).next().unwrap_or_default();
    // A clause such as "if n1 lost power now" only says how the failure was noticed.
    let clauses: Vec<&str> = (claim.split(": "))
        .filter(|clause| !clause.starts_with("if ") && !words::without_numbers(clause).is_empty())
        .collect();
    let released = first_words(&clauses);

    let mut clauses: Vec<&str> = clauses.into_iter().map(without_accidents).collect();
    let mut twin_rule = None;
    // A real restart reports a corrupt file under one rule, and a trial restart under another.
    if let [headline, detail, ..] = clauses.as_mut_slice()
        && Defect::FalseCorruption.describes(headline)
        && corrupt_file(detail).is_some()
    {
        *headline = Defect::DurableWriteLost.headline();
        twin_rule = Defect::FalseCorruption.rule().twin();
    }

    Signature { twin_rule, ..Signature::new(identifying_words(&clauses), released) }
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
