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

use raft_core::{LogIndex, NodeId, RecoveryPlan, Role, Term};

use crate::oracle::{
    About, Check, OracleId, Oracles, broken,
    coverage::Mark,
    mirrors::{Mirrors, Quorum},
};

impl Oracles {
    /// Checks `plan`, which forcibly recovers the cluster from the loss of a majority, and resets
    /// the invariant checks for the recovered cluster. All surviving nodes must be down.
    pub(crate) fn on_recovered(&mut self, plan: &RecoveryPlan) -> Check {
        let keeper = self.mirrors.slot(plan.keep);
        let survivors: Vec<usize> = plan.survivors.iter().map(|n| self.mirrors.slot(*n)).collect();
        let held = |mirrors: &Mirrors, slot: usize| {
            mirrors.committed.shares_with(&mirrors.nodes[slot].disk)
        };
        let kept = held(&self.mirrors, keeper);
        if self.is_on(OracleId::LeaderCompleteness) {
            for slot in &survivors {
                let known = self.mirrors.committed_for_certain(held(&self.mirrors, *slot));
                self.completeness.on_kept(plan.keep, self.mirrors.nodes[*slot].id, kept, known)?;
            }
        }
        self.mirrors.begin_epoch(keeper, kept);
        self.commit_max = kept;
        let lost = self.ops.begin_epoch(kept);
        self.coverage.hit(Mark::MajorityGivenUp);
        self.coverage.hit_if(lost, Mark::AcknowledgedWriteGivenUp);
        self.nothing_lost.begin_epoch(&self.ops, kept);
        self.read_freshness.begin_epoch(kept);
        self.apply.begin_epoch(kept);
        self.snapshot.begin_epoch(kept);
        self.only_voters.begin_epoch(kept);
        self.lease_bound.begin_epoch();
        self.contacts.begin_epoch();
        self.log_matching.begin_epoch();
        if self.is_on(OracleId::LogMatching) {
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
    /// log of node `keeper`. That log has the committed entries up to `kept`.
    fn begin_epoch(&mut self, keeper: usize, kept: LogIndex) {
        for node in &mut self.nodes {
            (node.up, node.role) = (false, Role::Follower);
        }
        let disk = &self.nodes[keeper].disk;
        let last = disk.last();
        self.kept = disk.at(last).map(|chain| KeptLog { last, chain });
        self.forget_terms(kept);
        // Until the new group commits an entry, this one disk is the only required copy.
        self.decided = Quorum { incoming: 1 << keeper, outgoing: 0 };
    }
}

impl crate::oracle::safety::completeness::Completeness {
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
            OracleId::LeaderCompleteness,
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
            OracleId::LeaderCompleteness,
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
        testkit::{Kit, Seen},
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
            kit.see(Observation::OpApplied { op: index, index: LogIndex(index) }).unwrap();
            let told = Observation::OpReturned { op: index, read: false, index: LogIndex(index) };
            kit.see(told).unwrap();
        }
        kit
    }

    /// Crashes all nodes and recovers `survivors` with the log of `keep`.
    fn recover(kit: &mut Kit, keep: u64, survivors: &[u64]) -> Seen {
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
        kit.see(Observation::Recovered { plan: &plan })
    }

    #[test]
    fn what_no_survivor_holds_may_be_lost_and_its_place_taken() {
        let mut kit = settled(2);
        recover(&mut kit, 3, &[3]).unwrap();
        assert_eq!(kit.oracles.committed(), LogIndex(2));
        assert!(kit.oracles.marks()[Mark::AcknowledgedWriteGivenUp as usize] > 0);
        // Another operation may be applied at index 3, although one was acknowledged there before
        // the recovery.
        kit.see(Observation::OpApplied { op: 9, index: LogIndex(3) }).unwrap();
        // An operation that the recovery kept must stay at its index.
        let seen = kit.see(Observation::OpApplied { op: 9, index: LogIndex(2) });
        kit.broke(
            seen,
            OracleId::NothingLost,
            None,
            "index 2 holds operation 9 on one node and operation 2",
        );
    }

    #[test]
    fn a_plan_that_keeps_less_than_a_survivor_knew_is_seen() {
        let mut kit = settled(2);
        let seen = recover(&mut kit, 3, &[2, 3]);
        let reason = "only up to 2, although n2 holds them up to 3";
        kit.broke(seen, OracleId::LeaderCompleteness, 3, reason);
    }

    #[test]
    fn a_leader_without_the_kept_log_is_seen() {
        for (node, lacks) in [(2, false), (3, true)] {
            let mut kit = settled(2);
            // The recovery also keeps an uncommitted entry.
            kit.replicate(1, 1, 1).unwrap();
            kit.replicate(2, 1, 1).unwrap();
            recover(&mut kit, 2, &[2, 3]).unwrap();
            kit.boot(2).unwrap();
            kit.boot(3).unwrap();
            if lacks {
                // n3 has all committed entries, but not the last entry of the kept log.
                kit.replicate(3, 1, 1).unwrap();
            }
            let seen = kit.elect(node, 2, &[5 - node]);
            if lacks {
                let reason = "without the log that the recovery kept, which ended at 4";
                kit.broke(seen, OracleId::LeaderCompleteness, 3, reason);
            } else {
                seen.unwrap();
            }
        }
    }

    #[test]
    fn terms_of_the_epoch_before_are_free_again() {
        let mut kit = settled(3);
        // n1 and n2 move to term 2 without n3.
        kit.elect(1, 2, &[2]).unwrap();
        recover(&mut kit, 3, &[3]).unwrap();
        kit.boot(3).unwrap();
        kit.view(3, |view| view.voters = vec![NodeId(3)]).unwrap();
        kit.elect(3, 2, &[]).unwrap();
        let seen = kit.vote(3, 2, 1);
        assert_eq!(seen.unwrap_err().oracle, OracleId::OneVotePerTerm, "and bind within it");
    }
}
