//! Checks that the cluster makes progress in bounded time after healing.
//!
//! No progress is required while the network is faulty. Once it has healed and a quorum with intact
//! logs is running, a leader must be elected and commands must commit before a generous deadline. A
//! node that halts although its disk is intact also violates liveness. Thesis §3.9 (timing) and §9
//! (elections).

use raft_core::NodeId;

use crate::oracle::{Check, Defect, Details, OracleId, Phase, broken};

/// The `live` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct Liveness {
    pub(crate) checks: u64,
}

impl Liveness {
    /// Checks that a phase reached its goal. A phase in which the cluster was unable to recover is
    /// not checked.
    pub(crate) fn on_phase(
        &mut self,
        phase: Phase,
        reached: bool,
        recoverable: bool,
        missing: &str,
    ) -> Check {
        let what = match phase {
            Phase::Settle => Defect::NoCommitAfterHealing.headline(),
            Phase::Drain => Defect::OperationsPending.headline(),
            Phase::FinalReads => "final reads were not answered",
            Phase::Chaos | Phase::Quiesce => return Ok(()),
        };
        if !reached && !recoverable {
            return Ok(());
        }
        self.checks += 1;
        if reached {
            return Ok(());
        }
        broken(OracleId::Live, None, Details::quote(format!("{what}: {missing}")))
    }

    /// Reports that `node` halted or failed to boot although its disk is intact.
    pub(crate) fn on_stopped(&mut self, node: NodeId, why: &str) -> Check {
        self.checks += 1;
        broken(
            OracleId::Live,
            node,
            Details::quote(format!("{node} stopped on an intact disk: {why}")),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::testkit::Kit;
    use crate::oracle::{Observation, OracleId::Live};

    fn ended(phase: Phase, reached: bool, recoverable: bool) -> Observation<'static> {
        Observation::PhaseEnded { phase, reached, recoverable, missing: "nobody leads" }
    }

    #[test]
    fn a_core_that_never_settles_drains_or_answers_is_seen() {
        for (phase, reason) in [
            (Phase::Settle, "no write committed after healing: nobody leads"),
            (Phase::Drain, "operations still pending"),
            (Phase::FinalReads, "final reads were not answered"),
        ] {
            let mut kit = Kit::new(3);
            let seen = kit.see(ended(phase, false, true));
            kit.broke(seen, Live, None, reason);
        }
    }

    #[test]
    fn success_is_counted_and_hopeless_cores_are_excused() {
        let mut kit = Kit::new(3);
        kit.see(ended(Phase::Chaos, false, true)).unwrap();
        kit.see(ended(Phase::Settle, false, false)).unwrap();
        assert_eq!(kit.checks(Live), 0);
        kit.see(ended(Phase::Settle, true, true)).unwrap();
        assert_eq!(kit.checks(Live), 1);
    }

    #[test]
    fn a_node_that_stops_by_itself_is_seen() {
        let mut kit = Kit::new(3);
        let seen = kit.see(Observation::Stopped { node: NodeId(2), why: "apply gap" });
        kit.broke(seen, Live, 2, "n2 stopped on an intact disk: apply gap");
    }
}
