//! What clients saw, judged at the end of a run: one order for each epoch.
//!
//! Where an operator went on without a majority, what was seen before and what was seen since are
//! two histories, and each must be explained by itself. Herlihy and Wing 1990.

use super::World;
use crate::{
    lin::{self, history::Operation},
    oracle::{OracleId, Violation},
    outcome::{LinHow, Verdict},
};

impl World<'_> {
    /// Judges the epoch `before`, if there was one, and then the last. The history that speaks for
    /// the run is the last one that was looked at.
    pub(super) fn judge_epochs(
        &self,
        before: Option<Vec<Operation>>,
        last: Vec<Operation>,
        verdict: &mut Verdict,
    ) -> (LinHow, Vec<Operation>) {
        let mut how = LinHow::Skipped;
        if let Some(before) = before {
            how = self.judge_history(&before, verdict);
            if matches!(verdict, Verdict::Violation(_)) {
                return (how, before);
            }
        }
        (how.max(self.judge_history(&last, verdict)), last)
    }

    /// Looks for an order that explains `history`; how it was found. `verdict` becomes what is
    /// wrong with it.
    fn judge_history(&self, history: &[Operation], verdict: &mut Verdict) -> LinHow {
        let report = match lin::check(history, &lin::Budget::default()) {
            Ok(report) => report,
            Err(error) => {
                *verdict = Verdict::Internal(format!("history: {error}"));
                return LinHow::Skipped;
            }
        };
        match report.verdict {
            lin::Verdict::Ok { how: lin::How::Witness } => LinHow::Witness,
            lin::Verdict::Ok { .. } => LinHow::Search,
            lin::Verdict::Illegal(illegal) => {
                *verdict = Verdict::Violation(Violation {
                    oracle: OracleId::Linearizable,
                    event: self.watch.events,
                    at: self.watch.now,
                    node: None,
                    reason: illegal.to_string(),
                });
                LinHow::Search
            }
            lin::Verdict::Unknown { key, exhausted } => {
                if *verdict == Verdict::Clean {
                    *verdict = Verdict::Inconclusive(format!(
                        "the search for an order on key {key} ran out of {exhausted}"
                    ));
                }
                LinHow::Unknown
            }
        }
    }
}
