//! Checks that the cluster makes progress in bounded time after healing.
//!
//! No progress is required while the network is faulty. Once it has healed and a quorum with intact
//! logs is running, a leader must be elected and commands must commit before a generous deadline. A
//! node that halts although its disk is intact also violates liveness. Thesis §3.9 (timing) and §9
//! (elections).

use raft_core::NodeId;

use crate::oracle::{About, Check, Defect, Details, Phase};

/// The `live` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct Liveness {
    pub(crate) checks: u64,
}

impl Liveness {
    /// Checks that the phase `Settle`, `Drain` or `FinalReads` reached its goal, unless the cluster was
    /// unable to recover.
    pub(crate) fn on_phase(
        &mut self,
        phase: Phase,
        reached: bool,
        recoverable: bool,
        missing: &str,
    ) -> Check {
        let defect = match phase {
            Phase::Settle => Defect::NoCommitAfterHealing,
            Phase::Drain => Defect::OperationsPending,
            Phase::FinalReads => Defect::FinalReadsPending,
            Phase::Chaos | Phase::Quiesce => return Ok(()),
        };
        if !reached && !recoverable {
            return Ok(());
        }

        self.checks += 1;
        if reached {
            return Ok(());
        }
        defect.at(None, missing.to_owned().about(&[]))
    }

    /// Reports that `node` halted or failed to boot although its disk is intact.
    pub(crate) fn on_stopped(&mut self, node: NodeId, why: &str) -> Check {
        self.checks += 1;
        let details = Details::quote(why)
            .within(|why| format!("{node} {}: {why}", Defect::Stopped.headline()));
        Defect::Stopped.report(Some(node), details)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::{Observation, Rule::Live, testkit::Kit};

    fn ended(phase: Phase, reached: bool, recoverable: bool) -> Observation<'static> {
        Observation::PhaseEnded { phase, reached, recoverable, missing: "nobody leads" }
    }

    #[test]
    fn a_phase_that_misses_its_goal_is_detected() {
        for (phase, reason) in [
            (Phase::Settle, "no write committed after healing: nobody leads"),
            (Phase::Drain, "operations still pending"),
            (Phase::FinalReads, "final reads were not answered"),
        ] {
            let mut kit = Kit::new(3);
            let outcome = kit.observe(ended(phase, false, true));
            kit.assert_violation(outcome, Live, None, reason);
        }
    }

    #[test]
    fn a_reached_goal_is_counted_and_an_unrecoverable_cluster_is_not_checked() {
        let mut kit = Kit::new(3);
        kit.observe(ended(Phase::Chaos, false, true)).unwrap();
        kit.observe(ended(Phase::Settle, false, false)).unwrap();
        assert_eq!(kit.checks(Live), 0);

        kit.observe(ended(Phase::Settle, true, true)).unwrap();
        assert_eq!(kit.checks(Live), 1);
    }

    #[test]
    fn a_node_that_stops_by_itself_is_detected() {
        let mut kit = Kit::new(3);
        let outcome = kit.observe(Observation::Stopped { node: NodeId(2), why: "apply gap" });
        kit.assert_violation(outcome, Live, 2, "n2 stopped on an intact disk: apply gap");
    }
}
