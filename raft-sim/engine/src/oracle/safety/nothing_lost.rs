//! Checks that no acknowledged write is lost, no write is applied twice or inconsistently, and no
//! definitely rejected write is applied.
//!
//! A write that was acknowledged at index `i` must be applied at `i` and nowhere else, and every
//! member must have applied it by the end of the run. A write that was reported as having no effect
//! must never be applied. Thesis §6.3: a client gets its response after the command has been
//! applied.

use raft_core::{LogIndex, NodeId};

use crate::oracle::{About, Cause, Check, Details, Op, Rule, broken, ops::Ops};

/// The `nothing-lost` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct NothingLost {
    pub(crate) checks: u64,
    /// The acknowledged write with the highest index.
    highest: Option<AcknowledgedWrite>,
}

#[derive(Clone, Copy, Debug)]
struct AcknowledgedWrite {
    op: u64,
    index: LogIndex,
}

fn violation(node: Option<NodeId>, details: Details) -> Check {
    broken(Rule::NothingLost, "lost", node, details)
}

/// Reports that `node` rejected `op` as having no effect, although it was applied at `index`.
pub(crate) fn declined_yet_applied(node: NodeId, op: u64, index: LogIndex) -> Check {
    violation(
        Some(node),
        format!("operation {op} is rejected as having no effect, but was applied at index {index}")
            .about(&[&Op(op), &index]),
    )
}

impl NothingLost {
    /// Checks that `op` may be applied at `index`. Must be called before the application is
    /// recorded in `ops`.
    pub(crate) fn on_applied(&mut self, ops: &mut Ops, op: u64, index: LogIndex) -> Check {
        self.checks += 1;
        match ops.at(index) {
            // In the common case, another node or a later boot applies an operation that is already
            // recorded.
            Some(known) if known == op => return Ok(()),
            Some(known) => {
                return violation(
                    None,
                    format!(
                        "index {index} holds operation {op} on one node and operation {known} \
                             on another"
                    )
                    .about(&[&index, &Op(op), &Op(known)]),
                );
            }
            None => {}
        }

        Self::check_outcome(ops, op, index)
    }

    /// Checks that applying `op` at `index` agrees with everything known about that operation.
    fn check_outcome(ops: &mut Ops, op: u64, index: LogIndex) -> Check {
        let refused = ops.is_refused(op);
        let record = ops.record(op);
        if let Some(first) = record.applied
            && first != index
        {
            return violation(
                None,
                format!("operation {op} was applied twice, at index {first} and at index {index}")
                    .about(&[&Op(op), &first, &index]),
            );
        }

        if refused {
            return violation(
                None,
                format!(
                    "operation {op} was rejected as having no effect, and then applied at \
                         index {index}"
                )
                .about(&[&Op(op), &index]),
            );
        }
        if record.declined {
            return violation(
                None,
                format!(
                    "operation {op} was applied at index {index}, although every node that \
                     received it rejected it"
                )
                .about(&[&Op(op), &index]),
            );
        }

        match record.returned {
            Some(acknowledged) if acknowledged != index => violation(
                None,
                format!(
                    "operation {op} was acknowledged at index {acknowledged}, but applied at index \
                         {index}"
                )
                .about(&[&Op(op), &acknowledged, &index]),
            ),
            _ => Ok(()),
        }
    }

    /// Checks that the write `op`, which was acknowledged to its client at `index`, was applied at
    /// that index.
    pub(crate) fn on_returned(&mut self, ops: &mut Ops, op: u64, index: LogIndex) -> Check {
        self.checks += 1;
        let applied = ops.record(op).applied;
        if applied != Some(index) {
            let (cause, actual) = match applied {
                Some(other) => {
                    (Cause::Named("other-index"), format!("it was applied at index {other}"))
                }
                None => (Cause::NeverApplied, "no node has applied it".to_owned()),
            };
            let text = format!("operation {op} was acknowledged at index {index}, but {actual}");
            return violation(None, text.about(&[&Op(op), &index]).because(cause));
        }

        if self.highest.is_none_or(|highest| highest.index < index) {
            self.highest = Some(AcknowledgedWrite { op, index });
        }
        Ok(())
    }

    /// Checks that `op`, which was reported to its client as having no effect, has not been
    /// applied.
    pub(crate) fn on_refused(&mut self, ops: &mut Ops, op: u64) -> Check {
        self.checks += 1;
        match ops.record(op).applied {
            Some(index) => violation(
                None,
                format!(
                    "operation {op} was rejected as having no effect, but had been applied at \
                         index {index}"
                )
                .about(&[&Op(op), &index]),
            ),
            None => Ok(()),
        }
    }

    /// Records an unsafe recovery, after which only the acknowledged writes up to index `kept` must
    /// survive.
    pub(crate) fn begin_epoch(&mut self, ops: &Ops, kept: LogIndex) {
        let acknowledged = |index: u64| {
            let op = ops.at(LogIndex(index))?;
            ops.get(op)?.returned.map(|index| AcknowledgedWrite { op, index })
        };
        self.highest = (1..=kept.0).rev().find_map(acknowledged);
    }

    /// Checks that a member has applied every acknowledged write at the end of the run.
    pub(crate) fn on_final(
        &mut self,
        node: NodeId,
        applied: LogIndex,
        committed: LogIndex,
    ) -> Check {
        let Some(AcknowledgedWrite { op, index }) = self.highest else { return Ok(()) };
        self.checks += 1;
        if index > applied || index > committed {
            return violation(
                Some(node),
                format!(
                    "operation {op} was acknowledged at index {index}, but {node} has applied \
                     only up to {applied} at the end of the run (the commit index is {committed})"
                )
                .about(&[&node, &Op(op), &index, &applied]),
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::{
        Observation,
        Rule::NothingLost,
        testkit::{Kit, Outcome},
    };

    fn applied(kit: &mut Kit, op: u64, index: u64) -> Outcome {
        kit.observe(Observation::OpApplied { op, index: LogIndex(index) })
    }

    fn returned(kit: &mut Kit, op: u64, index: u64) -> Outcome {
        kit.observe(Observation::OpReturned { op, read: false, index: LogIndex(index) })
    }

    fn report_final_state(kit: &mut Kit, node: u64, applied: u64) -> Outcome {
        let view = kit.node(node).view.clone();
        let applied = LogIndex(applied);
        kit.observe(Observation::Final { node: NodeId(node), applied, machine: 0, view: &view })
    }

    #[test]
    fn a_rejection_holds_only_within_its_epoch() {
        let mut oracle = super::NothingLost::default();
        let mut ops = Ops::default();
        ops.note_refused(1);
        assert!(oracle.on_applied(&mut ops, 1, LogIndex(1)).is_err());

        ops.begin_epoch(LogIndex::ZERO);
        assert!(oracle.on_applied(&mut ops, 1, LogIndex(1)).is_ok());
    }

    #[test]
    fn an_operation_applied_at_two_places_is_detected() {
        let mut kit = Kit::settled(5);
        applied(&mut kit, 9, 2).unwrap();
        let outcome = applied(&mut kit, 9, 4);
        kit.assert_violation(
            outcome,
            NothingLost,
            None,
            "operation 9 was applied twice, at index 2 and at index 4",
        );
    }

    #[test]
    fn an_index_with_two_operations_is_detected() {
        let mut kit = Kit::settled(5);
        applied(&mut kit, 9, 2).unwrap();
        let outcome = applied(&mut kit, 8, 2);
        kit.assert_violation(
            outcome,
            NothingLost,
            None,
            "index 2 holds operation 8 on one node and operation 9 on another",
        );
    }

    #[test]
    fn an_apply_after_the_client_saw_a_rejection_is_detected() {
        let mut kit = Kit::settled(5);
        kit.observe(Observation::OpRefused { op: 9 }).unwrap();
        let outcome = applied(&mut kit, 9, 2);
        kit.assert_violation(
            outcome,
            NothingLost,
            None,
            "operation 9 was rejected as having no effect, and then applied at index 2",
        );
    }

    #[test]
    fn a_rejection_that_reaches_the_client_after_the_apply_is_detected() {
        let mut kit = Kit::settled(5);
        applied(&mut kit, 9, 2).unwrap();
        let outcome = kit.observe(Observation::OpRefused { op: 9 });
        kit.assert_violation(
            outcome,
            NothingLost,
            None,
            "no effect, but had been applied at index 2",
        );
    }

    #[test]
    fn declined_by_all_yet_applied_is_detected_in_either_order() {
        let node = NodeId(2);
        let declined = Observation::OpDeclined { op: 9, node, why: "queue-full" };
        let mut kit = Kit::settled(5);
        kit.observe(Observation::OpAccepted { op: 9, node }).unwrap();
        kit.observe(declined).unwrap();
        let outcome = applied(&mut kit, 9, 2);
        kit.assert_violation(outcome, NothingLost, None, "every node that received it rejected it");

        let mut kit = Kit::settled(5);
        kit.observe(declined).unwrap();
        kit.observe(Observation::OpAccepted { op: 9, node }).unwrap();
        applied(&mut kit, 9, 2).unwrap();
        let outcome = kit.observe(declined);
        kit.assert_violation(
            outcome,
            NothingLost,
            2,
            "operation 9 is rejected as having no effect, but was applied at index 2",
        );
    }

    #[test]
    fn an_acknowledgement_without_an_apply_is_detected() {
        let mut kit = Kit::settled(5);
        let outcome = returned(&mut kit, 9, 2);
        kit.assert_violation(
            outcome,
            NothingLost,
            None,
            "acknowledged at index 2, but no node has applied it",
        );
    }

    #[test]
    fn an_acknowledgement_of_the_wrong_index_is_detected() {
        let mut kit = Kit::settled(5);
        applied(&mut kit, 9, 3).unwrap();
        let outcome = returned(&mut kit, 9, 2);
        kit.assert_violation(
            outcome,
            NothingLost,
            None,
            "acknowledged at index 2, but it was applied at index 3",
        );
    }

    #[test]
    fn an_acknowledged_write_beyond_a_members_end_is_detected() {
        let mut kit = Kit::settled(5);
        applied(&mut kit, 9, 5).unwrap();
        returned(&mut kit, 9, 5).unwrap();
        let outcome = report_final_state(&mut kit, 2, 4);
        kit.assert_violation(
            outcome,
            NothingLost,
            2,
            "operation 9 was acknowledged at index 5, but n2 has applied only up to 4",
        );
    }

    #[test]
    fn valid_outcomes_pass() {
        let mut kit = Kit::settled(5);
        for _ in 0..3 {
            applied(&mut kit, 9, 2).unwrap();
        }
        returned(&mut kit, 9, 2).unwrap();
        kit.observe(Observation::OpRefused { op: 10 }).unwrap();
        kit.observe(Observation::OpUnknown { op: 11 }).unwrap();
        applied(&mut kit, 11, 3).unwrap();
        report_final_state(&mut kit, 1, 5).unwrap();

        assert_eq!(kit.oracles.commits(), 2);
        assert_eq!(kit.oracles.applied_index(11), Some(LogIndex(3)));
        assert_eq!(kit.oracles.applied_index(10), None);
        assert_eq!(kit.checks(NothingLost), 3 + 1 + 1 + 1 + 1);
    }
}
