//! Finds operations that a file records as failed, but whose effect a client observed.
//!
//! A failed operation is not part of the checked history, so a read of its value looks like a read
//! of a value from nowhere. This module reads the failures as unknown outcomes instead, and checks
//! whether that explains the reply that was blamed.

use super::{
    Initial, PairedFile, ParsedFile, ToldOperation, Violation,
    codec::OUTCOME_UNKNOWN,
    datum::Datum,
    describe::{Explainer, failed_write},
    events::{Failure, Kind},
};
use crate::{
    cut::truncate_at,
    explain::budget_for,
    hash::FixedSet,
    history::Operation,
    model::Model,
    search::{Answer, search},
};

/// The maximum number of failed operations that are considered, latest first.
const SUSPECTS_MAX: usize = 200;
/// The maximum number of failed operations that a hint names.
const NAMED_MAX: usize = 5;

/// Whether failed operations account for a violation.
pub(super) enum Finding {
    /// The violation remains even if the failed operations took effect.
    Unrelated,
    /// The search reached its budget or was stopped.
    Undecided,
    /// Failed operations account for the violation, as this hint describes.
    Observed(String),
}

/// Examines `violation` for the effects of failed operations, and adds those operations to it.
/// `file` must be a fresh parse of the file in which `failures` were found.
pub(super) fn examine(
    mut file: ParsedFile,
    failures: &[Failure],
    initial: &Initial,
    violation: &mut Violation,
    stop: &mut dyn FnMut() -> bool,
) -> Option<Finding> {
    for failure in failures {
        file.events[failure.event].kind = Kind::Info;
    }
    let PairedFile { clients, paired, mut decoded, .. } = PairedFile::new(file).ok()?;
    let initial_states = initial.states(&mut *decoded).ok()?;
    let history = decoded.operations();
    let model = initial_states.of(decoded.model(), &history);
    let explainer = Explainer::new(&*decoded, &model, &history, &paired.lines, &clients);

    let stuck = history.iter().position(|operation| Some(operation.op) == violation.stuck)?;
    let key = model.key(&history[stuck].call);
    let end = history[stuck].returned?;
    let failed: FixedSet<usize> = failures.iter().map(|failure| failure.operation).collect();
    let (mut suspects, others): (Vec<usize>, Vec<usize>) = (0..history.len())
        .filter(|&at| model.key(&history[at].call) == key && history[at].invoked <= end)
        .partition(|at| failed.contains(at));
    suspects.retain(|&at| {
        !model.is_read(&history[at].call, None) && model.may_see(&history[stuck], &history[at])
    });

    let seen = decoded.saw(stuck).or_else(|| decoded.takes(stuck));
    let seen = seen.filter(|seen| *seen != Datum::Nil && !explainer.is_valid_initially(stuck));
    let writes_seen = |at: &usize| seen.is_some() && decoded.puts(*at) == seen;
    let writer = suspects.iter().copied().rfind(writes_seen);
    let observed = match writer {
        Some(writer) if !others.iter().any(writes_seen) => {
            violation.sentence =
                failed_write(&decoded.words(stuck), paired.lines[writer].invocation);
            vec![writer]
        }
        _ if suspects.is_empty() => return Some(Finding::Unrelated),
        _ => {
            let suspects = &suspects[suspects.len().saturating_sub(SUSPECTS_MAX)..];
            match needed_suspects(&model, &history, &others, suspects, end, stop) {
                Ok(needed) => needed,
                Err(finding) => return Some(finding),
            }
        }
    };

    let names = add_failures(violation, &explainer, &observed);
    Some(Finding::Observed(format!(
        "{} {} recorded as `fail`, but would explain the result on line {}; either the system \
         applied an operation that it rejected, or the client recorded a timeout as `fail` instead \
         of `info`",
        names.join(" and "),
        if observed.len() == 1 { "is" } else { "are" },
        paired.lines[stuck].completion
    )))
}

/// Adds the first few `observed` operations to `violation`, and returns their names for a hint.
fn add_failures(
    violation: &mut Violation,
    explainer: &Explainer<'_, '_>,
    observed: &[usize],
) -> Vec<String> {
    let mut names = Vec::new();
    for &at in observed.iter().take(NAMED_MAX) {
        let operation = explainer.operation(at);
        let text = operation.text.replace(OUTCOME_UNKNOWN, "");
        names.push(format!("{text} ({})", operation.place()));
        violation.operations.push(ToldOperation { text: text + ", failed", ..operation });
    }
    violation.operations.sort_by_key(|operation| operation.asked);

    if observed.len() > NAMED_MAX {
        names.push(format!("{} more", observed.len() - NAMED_MAX));
    }
    names
}

/// Returns `suspects` that give `others` a valid order up to the time `end` if they took effect.
/// Operations are given as indexes into `history`.
fn needed_suspects<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    others: &[usize],
    suspects: &[usize],
    end: u64,
    stop: &mut dyn FnMut() -> bool,
) -> Result<Vec<usize>, Finding> {
    let mut used_of = |suspects: &[usize]| {
        let mut positions = [others, suspects].concat();
        positions.sort();
        let part: Vec<_> = positions.iter().map(|&at| &history[at]).collect();
        let mut pending = Vec::new();
        let part = truncate_at(&part, end, &mut pending);

        match search(&part, &mut *model.space(&part), &budget_for(part.len()), stop).0 {
            Answer::Order(order) => {
                let used = order.iter().map(|&at| positions[at as usize]);
                Ok(used.filter(|at| suspects.contains(at)).collect::<Vec<usize>>())
            }
            Answer::Impossible(_) => Err(Finding::Unrelated),
            Answer::OutOf(_) => Err(Finding::Undecided),
        }
    };

    let mut needed = used_of(suspects)?;
    needed.sort();

    // An order may use more operations than it has to.
    for suspect in needed.clone() {
        let rest: Vec<usize> = needed.iter().copied().filter(|&at| at != suspect).collect();
        if !rest.is_empty() && used_of(&rest).is_ok() {
            needed = rest;
        }
    }
    if needed.is_empty() { Err(Finding::Unrelated) } else { Ok(needed) }
}
