//! Checks the guarantees that remain after an unsafe recovery.
//!
//! An unsafe recovery is the only event that may lose acknowledged writes, so each epoch is checked
//! by its own set of oracles. The existing oracles keep checking the nodes that were left behind.
//! The survivors' oracles start with the committed entries that the kept log contains, and enforce
//! all invariants from there.
//!
//! Two rules connect the epochs. Every leader of the new epoch must have the entire kept log, and
//! that log must contain every entry that any survivor could know to be committed. Thesis §3.6.1
//! defines which log is more up to date.

use raft_core::{LogIndex, NodeId, RecoveryPlan, Term};

use crate::oracle::{
    About, Check, Oracles, Rule, broken,
    coverage::Point,
    mirrors::{Mirrors, Quorum},
    safety::completeness::Completeness,
};

impl Oracles {
    /// Checks `plan`, which forcibly recovers the cluster from the loss of a majority, and resets
    /// the invariant checks for the recovered cluster. All surviving nodes must be down.
    pub(crate) fn on_recovered(&mut self, plan: &RecoveryPlan) -> Check {
        let source = self.mirrors.slot(plan.keep);
        let survivors: Vec<usize> =
            plan.survivors.iter().map(|node| self.mirrors.slot(*node)).collect();
        let committed_on = |mirrors: &Mirrors, slot: usize| {
            mirrors.committed.common_prefix(&mirrors.nodes[slot].disk)
        };
        let kept = committed_on(&self.mirrors, source);

        if self.is_on(Rule::LeaderCompleteness) {
            for slot in &survivors {
                let known = self.mirrors.committed_for_certain(committed_on(&self.mirrors, *slot));
                self.completeness.on_kept(plan.keep, self.mirrors.nodes[*slot].id, kept, known)?;
            }
        }

        self.mirrors.begin_epoch(source, kept);
        self.commit_max = kept;
        let lost = self.ops.begin_epoch(kept);
        self.coverage.hit(Point::MajorityGivenUp);
        self.coverage.hit_if(lost, Point::AcknowledgedWriteGivenUp);

        self.nothing_lost.begin_epoch(&self.ops, kept);
        self.read_freshness.begin_epoch(kept);
        self.apply.begin_epoch(kept);
        self.snapshot.begin_epoch(kept);
        self.only_voters.begin_epoch(kept);
        self.lease_bound.begin_epoch();
        self.contacts.begin_epoch();
        self.log_matching.begin_epoch();

        if self.is_on(Rule::LogMatching) {
            for slot in survivors {
                let node = &self.mirrors.nodes[slot];
                self.log_matching.on_log(node.id, &node.disk, LogIndex(1), "on disk")?;
            }
        }
        Ok(())
    }
}

/// The log from which the cluster continues after an unsafe recovery from the loss of a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeptLog {
    /// The last index of the log.
    pub(crate) last: LogIndex,
    /// The prefix hash at that index.
    pub(crate) chain: u64,
}

impl Mirrors {
    /// Returns the highest index up to `upto` whose entry was committed in its own term. Every
    /// later leader has that entry. In contrast, an entry that was committed only by a later entry
    /// looks uncommitted to nodes that lack the later one.
    fn committed_for_certain(&self, upto: LogIndex) -> LogIndex {
        let mut index = upto;
        while let Some(link) = self.committed.link(index) {
            if self.committed_in(index) == Some(link.term) {
                return index;
            }
            index = index.prev();
        }
        LogIndex::ZERO
    }

    /// Resets the tracked cluster state after an unsafe recovery that continues from the durable
    /// log of node `source`. That log has the committed entries up to `kept`.
    fn begin_epoch(&mut self, source: usize, kept: LogIndex) {
        for node in &mut self.nodes {
            node.stop();
        }

        let disk = &self.nodes[source].disk;
        let last = disk.last();
        self.kept = disk.at(last).map(|chain| KeptLog { last, chain });
        self.forget_terms(kept);
        // Until the new group commits an entry, this one disk is the only required copy.
        self.commit_quorum = Quorum { incoming: 1 << source, outgoing: 0 };
    }
}

impl Completeness {
    /// Checks that the kept log of `keep`, which has the committed entries up to `kept`, includes
    /// everything up to `known`, which `survivor` could know to be committed.
    fn on_kept(
        &mut self,
        keep: NodeId,
        survivor: NodeId,
        kept: LogIndex,
        known: LogIndex,
    ) -> Check {
        self.checks += 1;
        if known <= kept {
            return Ok(());
        }

        broken(
            Rule::LeaderCompleteness,
            "recovery-loses-entries",
            keep,
            format!(
                "the recovery keeps the log of {keep}, which holds committed entries only up to \
                 {kept}, although {survivor} holds them up to {known}"
            )
            .about(&[&keep, &survivor, &kept, &known]),
        )
    }

    /// Checks that a new leader at `slot` has the entire log that the unsafe recovery kept, if
    /// there was a recovery.
    pub(crate) fn on_elected_in_epoch(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        term: Term,
    ) -> Check {
        let Some(KeptLog { last, chain }) = mirrors.kept else { return Ok(()) };
        self.checks += 1;
        let node = &mirrors.nodes[slot];
        if node.memory.at(last) == Some(chain) {
            return Ok(());
        }

        broken(
            Rule::LeaderCompleteness, "recovered-log-missing",
            node.id,
            format!(
                "{} leads term {term} without the log that the recovery kept, which ended at {last}",
                node.id
            ).about(&[&node.id, &term, &last]),
        )
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogPosition, RecoveryEpoch};

    use super::*;
    use crate::oracle::{
        Observation,
        testkit::{Kit, Outcome},
    };

    /// Returns a cluster in which n1 leads term 1, entries 1 to 3 are committed and stored on n1
    /// and n2, and n3 has the first `held` of them.
    fn settled(held: u64) -> Kit {
        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2, 3]).unwrap();
        for (node, entries) in [(1, 3), (2, 3), (3, held)] {
            kit.replicate(node, 1, entries).unwrap();
        }
        kit.commit(1, 3).unwrap();

        for index in 1..=3 {
            kit.observe(Observation::OpApplied { op: index, index: LogIndex(index) }).unwrap();
            let returned =
                Observation::OpReturned { op: index, read: false, index: LogIndex(index) };
            kit.observe(returned).unwrap();
        }
        kit
    }

    /// Crashes all nodes and recovers `survivors` with the log of `keep`.
    fn recover(kit: &mut Kit, keep: u64, survivors: &[u64]) -> Outcome {
        for node in 1..=3 {
            kit.crash(node).unwrap();
        }
        let plan = RecoveryPlan {
            data_may_be_lost: true,
            survivors: survivors.iter().copied().map(NodeId).collect(),
            keep: NodeId(keep),
            last: LogPosition::ZERO,
            term: Term(1),
            epoch: RecoveryEpoch { number: 1, plan_id: 1 },
        };
        kit.observe(Observation::Recovered { plan: &plan })
    }

    #[test]
    fn an_entry_that_no_survivor_has_may_be_lost_and_replaced() {
        let mut kit = settled(2);
        recover(&mut kit, 3, &[3]).unwrap();
        assert_eq!(kit.oracles.committed(), LogIndex(2));
        assert!(kit.oracles.hits()[Point::AcknowledgedWriteGivenUp as usize] > 0);

        // Another operation may be applied at index 3, although one was acknowledged there before
        // the recovery.
        kit.observe(Observation::OpApplied { op: 9, index: LogIndex(3) }).unwrap();

        // An operation that the recovery kept must stay at its index.
        let outcome = kit.observe(Observation::OpApplied { op: 9, index: LogIndex(2) });
        kit.assert_violation(
            outcome,
            Rule::NothingLost,
            None,
            "index 2 holds operation 9 on one node and operation 2",
        );
    }

    #[test]
    fn a_plan_that_keeps_less_than_a_survivor_knew_is_detected() {
        let mut kit = settled(2);
        let outcome = recover(&mut kit, 3, &[2, 3]);
        let reason = "only up to 2, although n2 holds them up to 3";
        kit.assert_violation(outcome, Rule::LeaderCompleteness, 3, reason);
    }

    /// Returns a cluster in which n2 and n3 have restarted after a recovery that keeps the log of n2.
    /// That log ends with the uncommitted entry 4, and the log of n3 ends at 2.
    fn recovered_with_an_uncommitted_entry() -> Kit {
        let mut kit = settled(2);
        kit.replicate(1, 1, 1).unwrap();
        kit.replicate(2, 1, 1).unwrap();
        recover(&mut kit, 2, &[2, 3]).unwrap();
        kit.boot(2).unwrap();
        kit.boot(3).unwrap();
        kit
    }

    #[test]
    fn the_node_with_the_kept_log_may_lead() {
        recovered_with_an_uncommitted_entry().elect(2, 2, &[3]).unwrap();
    }

    #[test]
    fn a_leader_without_the_kept_log_is_detected() {
        let mut kit = recovered_with_an_uncommitted_entry();
        // n3 gets all committed entries, but not the last entry of the kept log.
        kit.replicate(3, 1, 1).unwrap();

        let outcome = kit.elect(3, 2, &[2]);
        let reason = "without the log that the recovery kept, which ended at 4";
        kit.assert_violation(outcome, Rule::LeaderCompleteness, 3, reason);
    }

    #[test]
    fn a_new_epoch_may_reuse_terms() {
        let mut kit = settled(3);
        // n1 and n2 move to term 2 without n3.
        kit.elect(1, 2, &[2]).unwrap();
        recover(&mut kit, 3, &[3]).unwrap();
        kit.boot(3).unwrap();
        kit.view(3, |view| view.voters = vec![NodeId(3)]).unwrap();
        kit.elect(3, 2, &[]).unwrap();

        let outcome = kit.vote(3, 2, 1);
        assert_eq!(outcome.unwrap_err().rule, Rule::OneVotePerTerm, "n3 voted twice");
    }
}
