//! Detects the coverage points of one run.
//!
//! Most points are detected by comparing two values in the oracles' copy of the cluster state when
//! one of them changes. Only a few need state of their own.

use raft_core::{LogIndex, NodeId, Role, Term};

use super::{POINTS, Point};
use crate::{
    oracle::mirrors::{Mirrors, NODES_MAX},
    process::{Changed, NodeView},
};

/// The writes that became durable on one node in one event.
#[derive(Clone, Copy, Debug, Default)]
struct DurableBatch {
    event: u64,
    slot: usize,
    writes: u64,
}

impl DurableBatch {
    const fn has_writes_of(&self, event: u64, slot: usize) -> bool {
        self.event == event && self.slot == slot && self.writes > 0
    }
}

/// The highest indexes that one node has applied.
#[derive(Clone, Copy, Debug, Default)]
struct Applied {
    earlier_boots: LogIndex,
    this_boot: LogIndex,
}

/// The hit counts of all coverage points in one run, and the state needed to detect them.
#[derive(Clone, Debug)]
pub(in crate::oracle) struct Coverage {
    pub(in crate::oracle) counts: [u64; POINTS],
    /// The latest term that had a candidate.
    election_term: Term,
    /// The candidates of that term, as a bit set of node indexes.
    candidates: u64,
    /// Whether fewer than a quorum of voters are currently running.
    quorum_lost: bool,
    /// Whether a quorum of voters has been running at some point.
    started: bool,
    last_durable: DurableBatch,
    applied: Vec<Applied>,
    /// For each node, the latest term in which a commit was seen blocked by an entry of an earlier
    /// term.
    blocked: Vec<Term>,
    unknown_counted: bool,
}

impl Default for Coverage {
    fn default() -> Self {
        Self {
            counts: [0; POINTS],
            election_term: Term::ZERO,
            candidates: 0,
            quorum_lost: false,
            started: false,
            last_durable: DurableBatch::default(),
            applied: vec![Applied::default(); NODES_MAX],
            blocked: vec![Term::ZERO; NODES_MAX],
            unknown_counted: false,
        }
    }
}

impl Coverage {
    /// Counts one hit of the coverage point `mark`.
    pub(in crate::oracle) fn hit(&mut self, mark: impl Into<Point>) {
        self.counts[mark.into() as usize] += 1;
    }

    /// Counts one hit of the coverage point `mark` if `condition` is true.
    pub(in crate::oracle) fn hit_if(&mut self, condition: bool, mark: impl Into<Point>) {
        if condition {
            self.hit(mark);
        }
    }

    /// Updates the coverage counts when the node with index `slot` starts. `mirrors`, the checker's
    /// copy of the cluster state, must already reflect the start.
    pub(in crate::oracle) fn on_boot(&mut self, mirrors: &Mirrors, slot: usize) {
        let node = &mirrors.nodes[slot];
        self.hit_if(
            node.boot > 1 && node.disk.last() > mirrors.committed.last(),
            Point::RestartWithTail,
        );

        let applied = &mut self.applied[slot];
        applied.earlier_boots = applied.earlier_boots.max(applied.this_boot);
        applied.this_boot = LogIndex::ZERO;
        self.blocked[slot] = Term::ZERO;

        let up = mirrors.nodes_where(|node| node.up);
        if mirrors.commit_quorum.is_in(up) {
            self.hit_if(self.quorum_lost, Point::QuorumLostAndRegained);
            self.quorum_lost = false;
            self.started = true;
        }
    }

    /// Handles a crash of the node at `slot`, whose surviving writes were reported as durable
    /// earlier in the same event. `grew` specifies whether the disk holds more than those writes.
    pub(in crate::oracle) fn on_crash(
        &mut self,
        event: u64,
        mirrors: &Mirrors,
        slot: usize,
        grew: bool,
    ) {
        let survived = self.last_durable.has_writes_of(event, slot);
        if survived {
            // These writes became durable because of the crash, so they do not count as reordered.
            self.counts[Point::AcksOutOfOrder as usize] -= self.last_durable.writes - 1;
            self.last_durable.writes = 0;
        }
        self.hit_if(grew || survived, Point::CrashBetweenPersistAndSend);

        let up = mirrors.nodes_where(|node| node.up) & mirrors.voters();
        self.hit_if(up == 0, Point::AllNodesDown);
        if self.started && !mirrors.commit_quorum.is_in(up) {
            self.quorum_lost = true;
        }
    }

    /// Updates the coverage counts when a node's observable state changes. `mirrors`, the checker's
    /// copy of the cluster state and committed log, must already reflect the change.
    pub(in crate::oracle) fn on_view(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        changed: Changed,
        before: &NodeView,
        after: &NodeView,
    ) {
        if before.role != after.role || before.term != after.term {
            self.on_role(mirrors, slot, before, after);
        }

        if after.role == Role::Leader {
            self.hit_if(
                after.commit > after.durable && after.commit > before.commit,
                Point::CommitAheadOfDisk,
            );
            if before.role == Role::Leader && before.term == after.term {
                self.on_leader_progress(mirrors, slot, changed, before, after);
            }
        }

        let (pending, limit) = after.loads.persists;
        let (pending_before, _) = before.loads.persists;
        let has_filled = limit > 0 && pending >= limit && pending_before < limit;
        self.hit_if(has_filled, Point::PersistWindowFull);
    }

    fn on_role(&mut self, mirrors: &Mirrors, slot: usize, before: &NodeView, after: &NodeView) {
        match (before.role, after.role) {
            (Role::PreCandidate, Role::Follower) => self.hit(Point::PreVoteRefused),
            (Role::Leader, role) => {
                self.hit_if(
                    role == Role::Follower && before.term == after.term,
                    Point::CheckQuorumStepdown,
                );
                self.hit_if(mirrors.newest_leader_term > before.term, Point::MinorityLeaderFenced);
                self.hit_if(
                    before.last.index > mirrors.committed.last(),
                    Point::LeaderDeposedWithTail,
                );
                let commit_term =
                    mirrors.nodes[slot].memory.link(after.commit).map(|link| link.term);
                self.hit_if(
                    commit_term.is_none_or(|term| term < before.term),
                    Point::LeaderWithoutCommit,
                );
            }
            _ => {}
        }

        if after.role == Role::Candidate {
            if after.term > self.election_term {
                let split =
                    self.candidates.count_ones() > 1 && !mirrors.had_leader(self.election_term);
                self.hit_if(split, Point::VoteSplit);
                self.election_term = after.term;
                self.candidates = 1 << slot;
            } else if after.term == self.election_term {
                self.candidates |= 1 << slot;
            }
            let running =
                mirrors.nodes_where(|node| node.up && node.role == Role::Candidate).count_ones();
            self.hit_if(running >= 3, Point::ThreeCandidates);
        }

        if after.role == Role::Leader {
            let others = mirrors.nodes_where(|node| {
                node.up && node.role == Role::Leader && node.term != after.term
            });
            self.hit_if(others != 0, Point::TwoLeaders);
        }
    }

    fn on_leader_progress(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        changed: Changed,
        before: &NodeView,
        after: &NodeView,
    ) {
        if !changed.any(Changed::PEERS) && !changed.any(Changed::DURABLE) {
            return;
        }

        let next_decreased = after
            .peers
            .iter()
            .zip(&before.peers)
            .any(|(new, old)| new.peer == old.peer && new.next < old.next);
        self.hit_if(next_decreased, Point::AppendRefused);
        if self.blocked[slot] == after.term {
            return;
        }

        // Check whether a quorum has the first uncommitted entry, and whether that entry is from an
        // earlier term.
        let memory = &mirrors.nodes[slot].memory;
        let uncommitted = after.commit.next();
        if memory.link(uncommitted).is_none_or(|link| link.term >= after.term) {
            return;
        }

        let matched = |id: NodeId| {
            after
                .peers
                .iter()
                .find(|peer| peer.peer == id)
                .is_some_and(|peer| peer.matched >= uncommitted)
        };
        let own = mirrors.nodes[slot].id;
        let holders = mirrors.nodes_where(|node| {
            if node.id == own { after.durable >= uncommitted } else { matched(node.id) }
        });
        if mirrors.nodes[slot].quorum.is_in(holders) {
            self.blocked[slot] = after.term;
            self.hit(Point::CommitBlockedByPriorTerm);
        }
    }

    /// Records that a log that was durable up to `durable` was truncated from index `from`.
    pub(in crate::oracle) fn on_truncated(&mut self, from: LogIndex, durable: LogIndex) {
        self.hit(Point::FollowerTruncated);
        self.hit_if(from <= durable, Point::DurableTailTruncated);
    }

    /// Records that a write became durable at `slot` in `event`. A second write in the same event
    /// must have completed before the first, so it counts as reordered.
    pub(in crate::oracle) fn on_durable(&mut self, event: u64, slot: usize) {
        if self.last_durable.has_writes_of(event, slot) {
            self.last_durable.writes += 1;
            self.counts[Point::AcksOutOfOrder as usize] += 1;
        } else {
            self.last_durable = DurableBatch { event, slot, writes: 1 };
        }
    }

    /// Records that the node at `slot` applied the entry at `index`.
    pub(in crate::oracle) fn on_applied(&mut self, slot: usize, index: LogIndex) {
        self.applied[slot].this_boot = index;
        self.hit_if(index <= self.applied[slot].earlier_boots, Point::ApplyReplayed);
    }

    /// Records the delivery of a duplicate, or of a message whose sender has crashed.
    pub(in crate::oracle) fn on_late(
        &mut self,
        receiver: Term,
        sent: Term,
        copy: bool,
        sender_gone: bool,
    ) {
        self.hit_if(copy && receiver > sent, Point::DuplicateCrossedTerms);
        self.hit_if(sender_gone, Point::MessageOutlivedSender);
    }

    /// Records at the end of a run that `unknown` writes had an unknown outcome, of which
    /// `unknown_applied` took effect.
    pub(in crate::oracle) fn on_final(&mut self, unknown: u64, unknown_applied: u64) {
        if !self.unknown_counted {
            self.unknown_counted = true;
            self.counts[Point::UnknownYetApplied as usize] = unknown_applied;
            self.counts[Point::UnknownNeverApplied as usize] = unknown - unknown_applied;
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::LogPosition;

    use super::*;
    use crate::oracle::{
        Observation,
        testkit::{Kit, entry, hard},
    };

    impl Kit {
        fn hits(&self, mark: Point) -> u64 {
            self.oracles.hits()[mark as usize]
        }
    }

    /// Asserts that the coverage point `mark` has not been hit yet, runs `action`, and asserts that
    /// it has been hit exactly once.
    #[track_caller]
    fn assert_hit_once(mark: Point, mut kit: Kit, action: impl FnOnce(&mut Kit)) -> Kit {
        assert_eq!(kit.hits(mark), 0, "{} came too early", mark.name());
        action(&mut kit);
        assert_eq!(kit.hits(mark), 1, "{}", mark.name());
        kit
    }

    fn truncate(kit: &mut Kit, node: u64, from: u64) {
        kit.log(node, from, &[]).unwrap();
    }

    #[test]
    fn election_points_are_detected() {
        let mut kit = Kit::new(3);
        kit.vote(1, 1, 1).unwrap();
        kit.vote(2, 1, 2).unwrap();
        assert_hit_once(Point::VoteSplit, kit, |kit| kit.vote(1, 2, 1).unwrap());

        let mut kit = Kit::new(3);
        kit.vote(1, 1, 1).unwrap();
        kit.vote(2, 1, 2).unwrap();
        kit.vote(3, 1, 2).unwrap();
        kit.lead(2).unwrap();
        kit.vote(1, 2, 1).unwrap();
        assert_eq!(kit.hits(Point::VoteSplit), 0, "n2 won the term");

        let mut kit = Kit::new(3);
        kit.vote(1, 1, 1).unwrap();
        kit.vote(2, 2, 2).unwrap();
        assert_hit_once(Point::ThreeCandidates, kit, |kit| kit.vote(3, 3, 3).unwrap());

        let mut kit = Kit::new(3);
        kit.view(1, |view| view.role = Role::PreCandidate).unwrap();
        assert_hit_once(Point::PreVoteRefused, kit, |kit| {
            kit.view(1, |view| view.role = Role::Follower).unwrap();
        });

        let mut kit = Kit::new(3);
        kit.view(1, |view| view.role = Role::PreCandidate).unwrap();
        kit.vote(1, 1, 1).unwrap();
        assert_eq!(kit.hits(Point::PreVoteRefused), 0, "n1 became a candidate");
    }

    #[test]
    fn leader_points_are_detected() {
        let kit = Kit::settled(2);
        assert_hit_once(Point::CheckQuorumStepdown, kit, |kit| {
            kit.view(1, |view| view.role = Role::Follower).unwrap();
        });

        let kit = Kit::settled(2);
        let kit = assert_hit_once(Point::TwoLeaders, kit, |kit| kit.elect(2, 2, &[3]).unwrap());
        let kit =
            assert_hit_once(Point::MinorityLeaderFenced, kit, |kit| kit.vote(1, 2, 0).unwrap());
        assert_eq!(kit.hits(Point::CheckQuorumStepdown), 0, "a newer term deposed it");
        assert_eq!(kit.hits(Point::LeaderWithoutCommit), 0);
        assert_eq!(kit.hits(Point::LeaderDeposedWithTail), 0);

        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2]).unwrap();
        kit.append(1, 1, 1).unwrap();
        let kit =
            assert_hit_once(Point::LeaderWithoutCommit, kit, |kit| kit.vote(1, 2, 0).unwrap());
        assert_eq!(kit.hits(Point::LeaderDeposedWithTail), 1);

        let kit = Kit::settled(2);
        assert_hit_once(Point::LeaderCrashed, kit, |kit| kit.crash(1).unwrap());

        let kit = Kit::settled(2);
        assert_hit_once(Point::AppendRefused, kit, |kit| {
            kit.view(1, |view| view.peers[0].next = LogIndex(3)).unwrap();
            kit.view(1, |view| view.peers[0].next = LogIndex(2)).unwrap();
        });
    }

    #[test]
    fn log_points_are_detected() {
        let mut kit = Kit::settled(2);
        kit.append(2, 1, 1).unwrap();
        let kit = assert_hit_once(Point::FollowerTruncated, kit, |kit| truncate(kit, 2, 3));
        assert_eq!(kit.hits(Point::DurableTailTruncated), 0);

        let mut kit = Kit::settled(2);
        kit.replicate(2, 1, 1).unwrap();
        assert_hit_once(Point::DurableTailTruncated, kit, |kit| truncate(kit, 2, 3));

        // n2 leads term 2, and a quorum has an uncommitted entry of term 1.
        let mut kit = Kit::settled(2);
        kit.replicate(2, 1, 1).unwrap();
        kit.replicate(3, 1, 1).unwrap();
        kit.elect(2, 2, &[3]).unwrap();
        let n3 = |view: &mut NodeView, upto| {
            view.peers[1].matched = LogIndex(upto);
            view.peers[1].next = LogIndex(upto + 1);
        };
        kit.view(2, |view| n3(view, 2)).unwrap();
        assert_hit_once(Point::CommitBlockedByPriorTerm, kit, |kit| {
            kit.view(2, |view| n3(view, 3)).unwrap();
            kit.view(2, |view| view.peers[1].inflight = 1).unwrap();
        });

        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2, 3]).unwrap();
        kit.append(1, 1, 1).unwrap();
        for node in [2, 3] {
            kit.replicate(node, 1, 1).unwrap();
        }
        assert_hit_once(Point::CommitAheadOfDisk, kit, |kit| kit.commit(1, 1).unwrap());
    }

    #[test]
    fn disk_points_are_detected() {
        let kit = Kit::new(3);
        assert_hit_once(Point::AcksOutOfOrder, kit, |kit| {
            let write = |sequence| Observation::PersistDurable {
                node: NodeId(1),
                sequence,
                hard: None,
                truncate_from: None,
                entries: &[],
                snapshot: None,
            };
            kit.oracles.observe(7, 0, write(1)).unwrap();
            kit.oracles.observe(8, 0, write(2)).unwrap();
            kit.oracles.observe(8, 0, write(3)).unwrap();
        });

        assert_hit_once(Point::PersistWindowFull, Kit::new(3), |kit| {
            kit.view(1, |view| view.loads.persists = (4, 4)).unwrap();
            kit.view(1, |view| view.term = Term(1)).unwrap();
        });

        let mut kit = Kit::new(3);
        kit.emit_write(1, Some(hard(1, 1)), None, &[]).unwrap();
        assert_hit_once(Point::CrashBetweenPersistAndSend, kit, |kit| {
            kit.crash_leaving(1, hard(1, 1), 0).unwrap();
        });

        let mut kit = Kit::new(3);
        kit.emit_write(1, Some(hard(1, 1)), None, &[]).unwrap();
        let kit = assert_hit_once(Point::PowerLossLostWrites, kit, |kit| {
            kit.crash_leaving(1, hard(0, 0), 0).unwrap();
        });
        assert_eq!(kit.hits(Point::CrashBetweenPersistAndSend), 0);

        let mut kit = Kit::new(3);
        kit.emit_write(1, Some(hard(1, 1)), None, &[]).unwrap();
        let survivors = |kit: &mut Kit| {
            for sequence in [1, 2] {
                let durable = Observation::PersistDurable {
                    node: NodeId(1),
                    sequence,
                    hard: Some(hard(1, 1)),
                    truncate_from: None,
                    entries: &[],
                    snapshot: None,
                };
                kit.oracles.observe(9, 0, durable).unwrap();
            }
            let gone = Observation::Crashed {
                node: NodeId(1),
                hard: hard(1, 1),
                log: &[],
                writes_lost: 0,
                power_loss: false,
            };
            kit.oracles.observe(9, 0, gone).unwrap();
        };
        let kit = assert_hit_once(Point::CrashBetweenPersistAndSend, kit, survivors);
        assert_eq!(kit.hits(Point::AcksOutOfOrder), 0);

        assert_hit_once(Point::AckAboveHoleLost, kit, |kit| {
            kit.observe(Observation::AckedWritesLost { node: NodeId(1), count: 2 }).unwrap();
        });
    }

    #[test]
    fn crash_points_are_detected() {
        let mut kit = Kit::settled(2);
        kit.replicate(2, 1, 1).unwrap();
        kit.crash(2).unwrap();
        assert_hit_once(Point::RestartWithTail, kit, |kit| kit.boot(2).unwrap());

        let mut kit = Kit::settled(2);
        kit.crash(1).unwrap();
        kit.crash(2).unwrap();
        let mut kit = assert_hit_once(Point::AllNodesDown, kit, |kit| kit.crash(3).unwrap());
        kit.boot(1).unwrap();
        let kit = assert_hit_once(Point::QuorumLostAndRegained, kit, |kit| {
            kit.boot(2).unwrap();
            kit.boot(3).unwrap();
        });
        assert_eq!(kit.hits(Point::RestartWithTail), 0, "all of it was committed");

        let mut kit = Kit::settled(2);
        kit.apply(2, 1).unwrap();
        kit.crash(2).unwrap();
        kit.boot(2).unwrap();
        kit.commit(2, 2).unwrap();
        assert_hit_once(Point::ApplyReplayed, kit, |kit| kit.apply(2, 2).unwrap());

        assert_hit_once(Point::EntriesRead, Kit::settled(2), |kit| {
            let read =
                Observation::ReadEntries { node: NodeId(1), first: LogIndex(1), last: LogIndex(2) };
            kit.observe(read).unwrap();
        });
    }

    #[test]
    fn message_points_are_detected() {
        let late = |copy, sender_gone, term| Observation::LateDelivery {
            node: NodeId(2),
            from: NodeId(1),
            term: Term(term),
            copy,
            sender_gone,
        };

        assert_hit_once(Point::DuplicateCrossedTerms, Kit::settled(1), |kit| {
            kit.observe(late(true, false, 1)).unwrap();
            kit.observe(late(true, false, 0)).unwrap();
        });
        assert_hit_once(Point::MessageOutlivedSender, Kit::settled(1), |kit| {
            kit.observe(late(false, true, 1)).unwrap();
        });
    }

    #[test]
    fn operation_points_are_detected() {
        let mut kit = Kit::settled(5);
        for op in 1..=3 {
            kit.observe(Observation::OpInvoked { op, read: op == 3 }).unwrap();
            kit.observe(Observation::OpUnknown { op }).unwrap();
        }
        kit.observe(Observation::OpApplied { op: 2, index: LogIndex(2) }).unwrap();
        let view = kit.node(1).view.clone();
        let node = NodeId(1);
        let applied = LogIndex(5);
        let final_state = Observation::Final { node, applied, machine: 0, view: &view };
        let kit =
            assert_hit_once(Point::UnknownYetApplied, kit, |kit| kit.observe(final_state).unwrap());
        assert_eq!(kit.hits(Point::UnknownNeverApplied), 1, "reads do not count");

        let mut kit = Kit::settled(1);
        kit.observe(Observation::OpRefused { op: 1 }).unwrap();
        kit.observe(Observation::OpAccepted { op: 2, node }).unwrap();
        assert_hit_once(Point::ProposalSuperseded, kit, |kit| {
            kit.observe(Observation::OpRefused { op: 2 }).unwrap();
        });

        let mut kit = Kit::settled(1);
        kit.observe(Observation::OpInvoked { op: 1, read: true }).unwrap();
        let kit = assert_hit_once(Point::ReadWaitedForApply, kit, |kit| {
            kit.observe(Observation::OpAccepted { op: 1, node }).unwrap();
        });
        let kit = assert_hit_once(Point::ReadFailed, kit, |kit| {
            kit.observe(Observation::ReadFailed { op: 1, node }).unwrap();
        });
        assert_hit_once(Point::CasFailed, kit, |kit| {
            kit.observe(Observation::CasFailed { op: 1 }).unwrap()
        });
    }

    #[test]
    fn a_node_that_campaigns_twice_does_not_split_the_vote() {
        let mut kit = Kit::new(3);
        kit.vote(1, 1, 1).unwrap();
        kit.vote(1, 2, 1).unwrap();
        assert_eq!(kit.hits(Point::VoteSplit), 0);
        kit.log(1, 1, &[entry(1, 1)]).unwrap();
        assert_eq!(kit.node(1).view.last, LogPosition::new(Term(1), LogIndex(1)));
    }
}
