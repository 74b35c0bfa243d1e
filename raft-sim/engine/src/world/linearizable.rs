//! Checks the client history for linearizability and turns the result into the verdict of the run.
//! The history before an unsafe recovery from the loss of a majority is checked separately.

use crate::{
    lin::history::Operation,
    oracle::{Linearizability, check_history},
    outcome::{LinHow, Verdict},
    world::observe::Watch,
};

/// Checks the linearizability of the `previous` epoch, if any, and then of `history`. Returns
/// the method that was needed. A previous epoch that is not linearizable replaces `history`.
pub(super) fn check_epochs(
    watch: &mut Watch,
    previous: Option<Vec<Operation>>,
    history: &mut Vec<Operation>,
    verdict: &mut Verdict,
) -> LinHow {
    let mut method = LinHow::Skipped;
    if let Some(previous) = previous {
        method = check_epoch(watch, &previous, verdict);
        if matches!(verdict, Verdict::Violation(_)) {
            *history = previous;
            return method;
        }
    }

    method.max(check_epoch(watch, history, verdict))
}

/// Checks that `history` is linearizable and returns the method that decided it. Updates
/// `verdict` if the history is malformed or not linearizable. An inconclusive check replaces only
/// a clean verdict.
fn check_epoch(watch: &mut Watch, history: &[Operation], verdict: &mut Verdict) -> LinHow {
    match check_history(history) {
        Linearizability::ByLogOrder => LinHow::Witness,
        Linearizability::BySearch => LinHow::Search,
        Linearizability::Violated(broken) => {
            *verdict = Verdict::Violation(broken.violation(watch.events, watch.now));
            watch.broken = Some(broken);
            LinHow::Search
        }
        Linearizability::Undecided(why) => {
            if *verdict == Verdict::Clean {
                *verdict = Verdict::Inconclusive(why);
            }
            LinHow::Unknown
        }
        Linearizability::Malformed(why) => {
            *verdict = Verdict::Internal(why);
            LinHow::Skipped
        }
    }
}
