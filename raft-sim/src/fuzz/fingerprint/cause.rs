//! Puts the cause of a violation into the words from which its fingerprint is computed.

use super::is_named_by_event;
use crate::{
    oracle::{Defect, Rule, Violation},
    outcome::Line,
    story::{Cause, Failure, words},
};

/// The number of words that are taken from each of the first clauses of a failure message. Later
/// words tend to vary between runs, for example with the number of nodes in a list.
const CLAUSE_WORDS: [usize; 4] = [8, 3, 3, 3];

/// The cause of a violation, as its message and its trace show it.
#[derive(Default)]
pub(super) struct Description {
    /// The words that identify the cause. The list is empty if the start of the message identifies
    /// it, as it does for most errors of the system itself.
    pub(super) words: Vec<String>,
    /// The kinds of files that the end of the trace names. They do not identify the cause, because
    /// a correct server also has unsynced files at most times.
    pub(super) files: Vec<String>,
}

impl Description {
    const fn of(words: Vec<String>) -> Self {
        Self { words, files: Vec::new() }
    }
}

fn failure(violation: &Violation) -> Failure {
    let Violation { oracle, event, reason, .. } = violation;
    Failure { oracle: Some(*oracle), event: *event, reason: reason.clone() }
}

/// Returns whether the cause of `violation` is found in its trace rather than in its message.
pub(super) fn needs_trace(violation: &Violation) -> bool {
    is_named_by_event(violation.oracle) || failure(violation).is_stall()
}

/// Describes the cause of `violation`.
pub(super) fn describe(violation: &Violation, trace: &[Line]) -> Description {
    let reason = crate::pipe::frozen_wording(&violation.reason);
    let is_defect = Defect::ALL.iter().any(|defect| defect.describes(&reason));
    if needs_trace(violation) {
        match failure(violation).cause(trace) {
            Cause::Step(names) => Description::of(names.into_iter().map(str::to_owned).collect()),
            Cause::Circumstances(words) => Description::of([outline(&reason), words].concat()),
            Cause::Files(files) => Description { words: outline(&reason), files },
        }
    } else if is_defect || violation.rule() == Rule::SameAfterRestart || has_numbered_error(&reason)
    {
        Description::of(outline(&reason))
    } else {
        Description::default()
    }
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
    let Cause::Step(names) = failure(violation).cause(trace) else { return None };
    Some(names.into_iter().map(str::to_owned).collect())
}

/// Returns the first words of the first clauses of `reason`, without numbers and plurals.
fn outline(reason: &str) -> Vec<String> {
    let shown = words::evidence(reason);
    let claim = shown.split(['\n', ';', '{', '[']).next().unwrap_or_default();
    // A clause such as "if n1 lost power now" only says how the failure was noticed.
    let clauses = (claim.split(": "))
        .filter(|clause| !clause.starts_with("if ") && !words::without_numbers(clause).is_empty());
    let clauses = clauses.zip(CLAUSE_WORDS).flat_map(|(clause, limit)| {
        let start = clause.split(", ").next().unwrap_or(clause);
        words::without_numbers(start).into_iter().take(limit)
    });
    clauses.map(|word| word.trim_end_matches('s').replace("entrie", "entry")).collect()
}
