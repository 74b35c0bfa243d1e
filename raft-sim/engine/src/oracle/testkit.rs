//! A manually driven cluster that produces observations for the oracles' tests.
//!
//! Each helper reports the observations that a correct host would report, in the same order. A test
//! then reports one incorrect observation and checks which oracle detects it. All oracles are
//! enabled, so a test also shows that no other oracle reports a violation earlier.

use raft_core::{LogIndex, LogPosition, NodeId, Role, Term};

use super::{Observation, OracleSetup, Oracles, Rule, Violation};
use crate::{
    oracle::OracleLevel,
    process::{
        Changed, Claim, EntryId, HardRecord, MessageKind, MessageLabel, NodeView, PeerView,
        Promises,
    },
};

pub(super) const ALL: Promises = Promises::ALL;

/// Returns the standard test entry of `term` at `index`.
pub(super) fn entry(term: u64, index: u64) -> EntryId {
    other_entry(term, index, 0)
}

/// Returns an entry of `term` at `index` whose hash also depends on `content`.
pub(super) fn other_entry(term: u64, index: u64, content: u64) -> EntryId {
    EntryId {
        position: LogPosition::new(Term(term), LogIndex(index)),
        hash: (term << 40) | (index << 8) | content,
    }
}

/// Returns a hard state of `term` with a vote for the node `vote`, or with no vote if that is 0.
pub(super) fn hard(term: u64, vote: u64) -> HardRecord {
    let vote = (vote > 0).then_some(NodeId(vote));
    HardRecord { term: Term(term), vote, ..HardRecord::default() }
}

/// The simulated state of one node.
#[derive(Clone, Debug, Default)]
pub(super) struct Node {
    pub(super) view: NodeView,
    boot: u64,
    sequence: u64,
    emitted: u64,
    hard: HardRecord,
    memory: Vec<EntryId>,
    disk: Vec<EntryId>,
}

pub(super) type Outcome = Result<(), Violation>;

/// The test cluster and its oracles.
pub(super) struct Kit {
    pub(super) oracles: Oracles,
    pub(super) event: u64,
    nodes: Vec<Node>,
    /// The votes that `Kit::vote` has persisted.
    votes: Vec<DurableVote>,
}

struct DurableVote {
    term: u64,
    candidate: u64,
    voter: u64,
}

impl Kit {
    /// Creates a cluster of `voters` running nodes with empty disks, with all oracles enabled.
    pub(super) fn new(voters: u64) -> Self {
        Self::with(voters, ALL, &[])
    }

    pub(super) fn with(voters: u64, promises: Promises, without: &[Rule]) -> Self {
        let ids: Vec<_> = (1..=voters).map(NodeId).collect();
        let level = OracleLevel::All;
        let mut kit = Self {
            oracles: Oracles::new(OracleSetup {
                voters: &ids,
                promises,
                without,
                level,
                clock_error_ppm: 1_000,
            }),
            event: 0,
            nodes: vec![Node::default(); voters as usize],
            votes: Vec::new(),
        };

        for node in 1..=voters {
            kit.boot(node).unwrap();
        }
        kit
    }

    pub(super) fn node(&mut self, node: u64) -> &mut Node {
        &mut self.nodes[node as usize - 1]
    }

    /// Reports one observation as an event of its own, 1 µs after the previous one.
    pub(super) fn observe(&mut self, observation: Observation<'_>) -> Outcome {
        self.event += 1;
        self.oracles.observe(self.event, self.event * 1_000, observation)
    }

    /// Boots `node` from its disk.
    pub(super) fn boot(&mut self, node: u64) -> Outcome {
        let state = self.node(node);
        state.boot += 1;
        state.sequence = 0;
        state.emitted = 0;
        state.memory.clone_from(&state.disk);
        state.view = NodeView {
            term: state.hard.term,
            vote: state.hard.vote,
            last: state.disk.last().map_or(LogPosition::ZERO, |entry| entry.position),
            durable: LogIndex(state.disk.len() as u64),
            ..NodeView::default()
        };

        let view = state.view.clone();
        self.boot_as(node, &view)
    }

    /// Reports that `node` booted from its disk with the given `view`.
    pub(super) fn boot_as(&mut self, node: u64, view: &NodeView) -> Outcome {
        let state = self.node(node);
        state.view.clone_from(view);
        let Node { boot, hard, .. } = *state;
        let log = state.disk.clone();
        self.observe(Observation::Booted { node: NodeId(node), boot, hard, log: &log, view })
    }

    /// Crashes `node`, whose disk keeps everything that is durable.
    pub(super) fn crash(&mut self, node: u64) -> Outcome {
        let state = self.node(node);
        let hard = state.hard;
        let log = state.disk.clone();
        self.observe(Observation::Crashed {
            node: NodeId(node),
            hard,
            log: &log,
            writes_lost: 0,
            power_loss: false,
        })
    }

    /// Cuts the power of `node`, leaving `hard` and the first `keep` entries on its disk.
    pub(super) fn crash_leaving(&mut self, node: u64, hard: HardRecord, keep: usize) -> Outcome {
        let state = self.node(node);
        state.hard = hard;
        state.disk.truncate(keep);
        let log = state.disk.clone();
        self.observe(Observation::Crashed {
            node: NodeId(node),
            hard,
            log: &log,
            writes_lost: 1,
            power_loss: true,
        })
    }

    /// Applies `change` to the view of `node` and reports the new view.
    pub(super) fn view(&mut self, node: u64, change: impl FnOnce(&mut NodeView)) -> Outcome {
        let state = self.node(node);
        let before = state.view.clone();
        change(&mut state.view);
        let after = state.view.clone();
        let boot = state.boot;

        self.observe(Observation::View {
            node: NodeId(node),
            boot,
            changed: Changed::ALL,
            before: &before,
            after: &after,
        })
    }

    /// Changes the term and the vote of `node` without persisting them. A `vote` of 0 means none.
    pub(super) fn vote_in_memory(&mut self, node: u64, term: u64, vote: u64) -> Outcome {
        let record = hard(term, vote);
        self.view(node, |view| {
            view.term = record.term;
            view.vote = record.vote;
        })
    }

    /// Sets the match index and the next index that `leader` has for its `nth` peer.
    pub(super) fn peer_progress(
        &mut self,
        leader: u64,
        nth: usize,
        matched: u64,
        next: u64,
    ) -> Outcome {
        self.view(leader, |view| {
            view.peers[nth].matched = LogIndex(matched);
            view.peers[nth].next = LogIndex(next);
        })
    }

    /// Reports that `node` emits a write with the given contents, and that the write becomes
    /// durable.
    pub(super) fn write(
        &mut self,
        node: u64,
        hard: Option<HardRecord>,
        truncate_from: Option<u64>,
        entries: &[EntryId],
    ) -> Outcome {
        self.emit_write(node, hard, truncate_from, entries)?;
        self.durable(node, hard, truncate_from, entries)
    }

    /// Reports that `node` emits a write with the given contents.
    pub(super) fn emit_write(
        &mut self,
        node: u64,
        hard: Option<HardRecord>,
        truncate_from: Option<u64>,
        entries: &[EntryId],
    ) -> Outcome {
        let state = self.node(node);
        state.sequence += 1;
        let sequence = state.sequence;

        let truncate_from = truncate_from.map(LogIndex);
        let node = NodeId(node);
        self.observe(Observation::PersistHanded {
            node,
            sequence,
            hard,
            truncate_from,
            entries,
            snapshot: None,
        })
    }

    /// Reports that the latest write of `node`, which has the given contents, becomes durable.
    pub(super) fn durable(
        &mut self,
        node: u64,
        hard: Option<HardRecord>,
        truncate_from: Option<u64>,
        entries: &[EntryId],
    ) -> Outcome {
        let state = self.node(node);
        let sequence = state.sequence;
        state.hard = hard.unwrap_or(state.hard);
        if let Some(from) = truncate_from {
            state.disk.truncate(from as usize - 1);
        }
        state.disk.extend_from_slice(entries);

        let truncate_from = truncate_from.map(LogIndex);
        let node = NodeId(node);
        self.observe(Observation::PersistDurable {
            node,
            sequence,
            hard,
            truncate_from,
            entries,
            snapshot: None,
        })
    }

    /// Makes `node` enter `term` and persist a vote for `vote`, or no vote if that is 0.
    pub(super) fn vote(&mut self, node: u64, term: u64, vote: u64) -> Outcome {
        let record = hard(term, vote);
        let role = if vote == node { Role::Candidate } else { Role::Follower };
        self.view(node, |view| {
            view.term = record.term;
            view.vote = record.vote;
            view.role = role;
            view.leader = None;
            view.peers.clear();
        })?;

        self.write(node, Some(record), None, &[])?;
        self.votes.push(DurableVote { term, candidate: vote, voter: node });
        Ok(())
    }

    /// Makes `node` win `term` with its own vote and those of `voters`.
    pub(super) fn elect(&mut self, node: u64, term: u64, voters: &[u64]) -> Outcome {
        self.vote(node, term, node)?;
        for voter in voters {
            self.vote(*voter, term, node)?;
        }
        self.lead(node)
    }

    /// Delivers a reply with `claim` from node `from` to node `to`, in the receiver's term.
    pub(super) fn deliver_reply(&mut self, from: u64, to: u64, claim: Claim) -> Outcome {
        let term = self.node(to).view.term;
        let kind = match claim {
            Claim::Vote(_) => MessageKind::VOTE_REPLY,
            _ => MessageKind::APPEND_REPLY,
        };
        let label = &MessageLabel { claim, ..MessageLabel::plain(kind, term) };
        self.observe(Observation::Delivered { node: NodeId(to), from: NodeId(from), label })
    }

    /// Delivers all persisted votes for `node` in its term, and makes it leader.
    pub(super) fn lead(&mut self, node: u64) -> Outcome {
        let term = self.node(node).view.term.0;
        let granted = self.votes.iter().filter(|vote| vote.term == term && vote.candidate == node);
        let voters: Vec<u64> = granted.map(|vote| vote.voter).collect();
        for voter in voters {
            self.deliver_reply(voter, node, Claim::Vote(NodeId(node)))?;
        }
        self.lead_without_votes(node)
    }

    /// Makes `node` leader of its term without delivering any votes.
    pub(super) fn lead_without_votes(&mut self, node: u64) -> Outcome {
        let count = self.nodes.len() as u64;
        self.view(node, |view| {
            view.role = Role::Leader;
            view.leader = Some(NodeId(node));
            view.peers = (1..=count)
                .filter(|peer| *peer != node)
                .map(|peer| PeerView {
                    peer: NodeId(peer),
                    matched: LogIndex::ZERO,
                    next: view.last.index.next(),
                    inflight: 0,
                    inflight_bytes: 0,
                })
                .collect();
        })
    }

    /// Replaces the in-memory log of `node` with `entries` from index `from` on.
    pub(super) fn log(&mut self, node: u64, from: u64, entries: &[EntryId]) -> Outcome {
        let state = self.node(node);
        state.memory.truncate(from as usize - 1);
        state.memory.extend_from_slice(entries);
        let last = state.memory.last().map_or(LogPosition::ZERO, |entry| entry.position);
        let leading = state.view.role == Role::Leader;

        let from = LogIndex(from);
        self.observe(Observation::Log { node: NodeId(node), from, entries, leading })?;
        self.view(node, |view| {
            view.last = last;
            view.durable = view.durable.min(from.prev());
        })
    }

    /// Appends `count` entries of `term` to the in-memory log of `node`.
    pub(super) fn append(&mut self, node: u64, term: u64, count: u64) -> Outcome {
        let last = self.node(node).memory.len() as u64;
        let entries: Vec<_> = (1..=count).map(|i| entry(term, last + i)).collect();
        self.log(node, last + 1, &entries)
    }

    /// Persists the in-memory log of `node`.
    pub(super) fn store(&mut self, node: u64) -> Outcome {
        let state = self.node(node);
        let same = state.memory.iter().zip(&state.disk).take_while(|(a, b)| a == b).count();
        let truncate_from = (same < state.disk.len()).then_some(same as u64 + 1);
        let entries = state.memory[same..].to_vec();
        self.write(node, None, truncate_from, &entries)?;

        let durable = LogIndex(self.node(node).disk.len() as u64);
        self.view(node, |view| view.durable = durable)
    }

    /// Appends `count` entries of `term` to the log of `node` and persists them.
    pub(super) fn replicate(&mut self, node: u64, term: u64, count: u64) -> Outcome {
        self.append(node, term, count)?;
        self.store(node)
    }

    /// Delivers acknowledgements from all nodes that have stored `index`, and sets the commit index
    /// of `node` to it.
    pub(super) fn commit(&mut self, node: u64, index: u64) -> Outcome {
        for peer in 1..=self.nodes.len() as u64 {
            if peer != node && self.node(peer).disk.len() as u64 >= index {
                self.deliver_reply(peer, node, Claim::Match(LogIndex(index)))?;
            }
        }
        self.commit_without_acks(node, index)
    }

    /// Sets the commit index of `node` to `index` without delivering any acknowledgements.
    pub(super) fn commit_without_acks(&mut self, node: u64, index: u64) -> Outcome {
        self.view(node, |view| view.commit = LogIndex(index))
    }

    /// Makes `node` emit and apply its remaining entries up to `upto`.
    pub(super) fn apply(&mut self, node: u64, upto: u64) -> Outcome {
        let state = self.node(node);
        let first = state.emitted + 1;
        let entries = state.memory.clone();
        state.emitted = upto;

        self.observe(Observation::ApplyHanded {
            node: NodeId(node),
            first: LogIndex(first),
            last: LogIndex(upto),
        })?;
        for index in first..=upto {
            self.applied(node, entries[index as usize - 1], index * 7)?;
        }
        self.view(node, |view| view.applied = LogIndex(upto))
    }

    pub(super) fn applied(&mut self, node: u64, entry: EntryId, machine: u64) -> Outcome {
        self.observe(Observation::Applied { node: NodeId(node), entry, machine })
    }

    /// Makes `node` send a message with `claim` to node `to`, in its current term.
    pub(super) fn send(&mut self, node: u64, to: u64, claim: Claim) -> Outcome {
        let term = self.node(node).view.term;
        let kind = match claim {
            Claim::Term => MessageKind::APPEND,
            Claim::Candidacy(_) => MessageKind::REQUEST_VOTE,
            Claim::Vote(_) => MessageKind::VOTE_REPLY,
            Claim::Match(_) => MessageKind::APPEND_REPLY,
        };
        let label = &MessageLabel { claim, ..MessageLabel::plain(kind, term) };
        self.observe(Observation::Sent { node: NodeId(node), to: NodeId(to), label })
    }

    /// Creates a three-node cluster in which n1 leads term 1, and all nodes have stored and
    /// committed entries 1 to `count`.
    pub(super) fn settled(count: u64) -> Self {
        Self::settled_without(count, &[])
    }

    /// Creates the cluster of [`Kit::settled`], with the rules in `without` disabled.
    pub(super) fn settled_without(count: u64, without: &[Rule]) -> Self {
        let mut kit = Self::with(3, ALL, without);
        kit.elect(1, 1, &[2, 3]).unwrap();
        kit.replicate(1, 1, count).unwrap();
        for node in [2, 3] {
            kit.replicate(node, 1, count).unwrap();
        }
        for node in 1..=3 {
            kit.commit(node, count).unwrap();
        }
        kit
    }

    /// Asserts that the last observation violated `oracle` at `node`, with a message that contains
    /// `reason`.
    #[track_caller]
    pub(super) fn assert_violation(
        &self,
        outcome: Outcome,
        oracle: Rule,
        node: impl Into<Option<u64>>,
        reason: &str,
    ) {
        let violation = outcome.expect_err("an oracle objects");
        assert_eq!(violation.rule.group(), oracle, "{}", violation.reason);
        assert_eq!(violation.event, self.event, "{violation:?}");
        assert_eq!(violation.at, self.event * 1_000, "{violation:?}");
        assert_eq!(violation.node, node.into().map(NodeId), "{violation:?}");
        assert!(violation.reason.contains(reason), "{}", violation.reason);
    }

    pub(super) fn checks(&self, id: Rule) -> u64 {
        self.oracles.checks()[id as usize]
    }
}
