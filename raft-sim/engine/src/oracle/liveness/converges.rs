//! Checks that all members of the healed cluster reach the same state.
//!
//! Once faults have stopped and clients are idle, every member can catch up. A member that stays
//! behind is stuck, and a member with a different state has diverged. Thesis §3.5: a leader retries
//! until every follower stores all entries.

use raft_core::{LogIndex, NodeId};

use crate::oracle::{About, Check, Defect, Phase, Rule, broken};

/// The `converges` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct Convergence {
    pub(crate) checks: u64,
    /// The first final state that was reported.
    first: Option<FinalState>,
}

#[derive(Clone, Copy, Debug)]
struct FinalState {
    node: NodeId,
    applied: LogIndex,
    /// The digest of the state machine.
    machine: u64,
}

impl Convergence {
    /// Checks that the convergence phase reached its goal, unless the cluster was unable to
    /// recover.
    pub(crate) fn on_phase(
        &mut self,
        phase: Phase,
        reached: bool,
        recoverable: bool,
        missing: &str,
    ) -> Check {
        if phase != Phase::Quiesce || (!reached && !recoverable) {
            return Ok(());
        }

        self.checks += 1;
        if reached {
            return Ok(());
        }
        Defect::NotConverged.at(None, missing.to_owned().about(&[]))
    }

    /// Checks that the final state of `node` equals that of the first member.
    pub(crate) fn on_final(&mut self, node: NodeId, applied: LogIndex, machine: u64) -> Check {
        let Some(first) = self.first else {
            self.first = Some(FinalState { node, applied, machine });
            return Ok(());
        };

        self.checks += 1;
        if applied == first.applied && machine == first.machine {
            return Ok(());
        }

        let FinalState { node: other, applied: other_applied, machine: other_machine } = first;
        broken(
            Rule::Converges,
            "final-state",
            node,
            format!(
                "{node} ends with {applied} applied and digest {machine:016x}, {other} with \
                 {other_applied} and {other_machine:016x}"
            )
            .about(&[&node, &other, &applied, &other_applied]),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::{Observation, Rule::Converges, testkit::Kit};

    fn quiesced(reached: bool, recoverable: bool) -> Observation<'static> {
        let missing = "n3 is at 4 of 9";
        Observation::PhaseEnded { phase: Phase::Quiesce, reached, recoverable, missing }
    }

    fn report_final_state(
        kit: &mut Kit,
        node: u64,
        applied: u64,
        machine: u64,
    ) -> crate::oracle::testkit::Outcome {
        let view = kit.node(node).view.clone();
        let applied = LogIndex(applied);
        kit.observe(Observation::Final { node: NodeId(node), applied, machine, view: &view })
    }

    #[test]
    fn a_member_left_behind_is_detected() {
        let mut kit = Kit::settled(3);
        let outcome = kit.observe(quiesced(false, true));
        kit.assert_violation(
            outcome,
            Converges,
            None,
            "the healed nodes did not converge: n3 is at 4 of 9",
        );
    }

    #[test]
    fn a_member_that_ends_different_is_detected() {
        let mut kit = Kit::settled(3);
        report_final_state(&mut kit, 1, 3, 77).unwrap();
        let outcome = report_final_state(&mut kit, 2, 3, 78);
        kit.assert_violation(outcome, Converges, 2, "n2 ends with 3 applied");

        let mut kit = Kit::settled(3);
        report_final_state(&mut kit, 1, 3, 77).unwrap();
        let outcome = report_final_state(&mut kit, 2, 2, 77);
        kit.assert_violation(outcome, Converges, 2, "n2 ends with 2 applied");
    }

    #[test]
    fn equal_members_pass_and_an_unrecoverable_cluster_is_not_checked() {
        let mut kit = Kit::settled(3);
        kit.observe(quiesced(false, false)).unwrap();
        kit.observe(quiesced(true, true)).unwrap();
        for node in 1..=3 {
            report_final_state(&mut kit, node, 3, 77).unwrap();
        }
        assert_eq!(kit.checks(Converges), 1 + 2);
    }
}
