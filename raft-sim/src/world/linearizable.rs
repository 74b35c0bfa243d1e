//! Turns the linearizability of each epoch into the verdict of the run.

use super::World;
use crate::{
    lin::history::Operation,
    oracle::{Linearizability, check_history},
    outcome::{LinHow, Verdict},
};

impl World<'_> {
    /// Judges the epoch `before`, if there was one, and then the last. The history that speaks for
    /// the run is the last one that was looked at.
    pub(super) fn check_epochs(
        &self,
        before: Option<Vec<Operation>>,
        last: Vec<Operation>,
        verdict: &mut Verdict,
    ) -> (LinHow, Vec<Operation>) {
        let mut how = LinHow::Skipped;
        if let Some(before) = before {
            how = self.check_history(&before, verdict);
            if matches!(verdict, Verdict::Violation(_)) {
                return (how, before);
            }
        }
        (how.max(self.check_history(&last, verdict)), last)
    }

    /// Looks for an order that explains `history`; how it was found. `verdict` becomes what is
    /// wrong with it.
    fn check_history(&self, history: &[Operation], verdict: &mut Verdict) -> LinHow {
        match check_history(history, self.watch.events, self.watch.now) {
            Linearizability::ByLogOrder => LinHow::Witness,
            Linearizability::BySearch => LinHow::Search,
            Linearizability::Violated(violation) => {
                *verdict = Verdict::Violation(violation);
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
}
