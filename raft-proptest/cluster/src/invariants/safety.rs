//! Raft's safety properties across the whole cluster (thesis Fig. 3.2).
//!
//! [`Safety`] remembers every vote, leader, committed entry and applied entry that it has seen, and
//! compares each node and disk with that record.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{
    Apply, ConfigLevel, Entry, Envelope, LogIndex, LogPosition, Message, Node, NodeId, Output,
    Role, SnapshotMeta, Term,
};

use super::NodeState;
use crate::{Error, server::Server};

/// A committed entry.
#[derive(Clone, Copy, Debug)]
struct Commit {
    /// The entry's term.
    term: Term,
    /// The term of the first node that was seen to have committed the entry.
    seen_in: Term,
}

/// One boot of a node that has led a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Leader {
    id: u64,
    boot: u64,
}

/// The record of everything that the cluster has decided.
#[derive(Clone, Debug, Default)]
pub(crate) struct Safety {
    /// The ids of the invariants that a script violates on purpose.
    pub(crate) ignored: BTreeSet<String>,
    leaders: BTreeMap<Term, Leader>,
    /// The vote on each server's disk, by server id and term.
    durable_votes: BTreeMap<(u64, Term), NodeId>,
    committed: BTreeMap<LogIndex, Commit>,
    applied: BTreeMap<LogIndex, (LogPosition, Entry)>,
    states: BTreeMap<u64, NodeState>,
}

impl Safety {
    /// Turns a violation of an ignored invariant into success.
    pub(crate) fn filter(&self, verdict: Result<(), Error>) -> Result<(), Error> {
        match verdict {
            Err(Error { rule: Some(rule), .. }) if self.ignored.contains(rule) => Ok(()),
            other => other,
        }
    }

    /// Forgets the votes and the state of server `id`.
    pub(crate) fn forget(&mut self, id: u64) {
        self.durable_votes.retain(|(node, _), _| *node != id);
        self.states.remove(&id);
    }

    pub(crate) fn last_observed(&self, id: u64) -> Option<NodeState> {
        self.states.get(&id).copied()
    }

    /// Returns the highest index that any node has committed.
    pub(crate) fn committed(&self) -> LogIndex {
        self.committed.keys().next_back().copied().unwrap_or_default()
    }

    /// Compares the current state of a node with the record, and adds it to the record.
    pub(crate) fn observe(&mut self, server: &Server) -> Result<(), Error> {
        let state = NodeState::of(server);
        if let Some(previous) = self.states.insert(server.id, state) {
            previous.check_successor(&state)?;
        }

        if state.role == Role::Leader {
            self.observe_leader(&state, &server.node)?;
        }
        self.observe_commits(server.id, &server.node)
    }

    fn observe_leader(&mut self, state: &NodeState, node: &Node) -> Result<(), Error> {
        let NodeState { id, boot, term, .. } = *state;
        let leader = Leader { id, boot };
        match self.leaders.insert(term, leader) {
            Some(known) if known == leader => return Ok(()),
            Some(Leader { id: other, .. }) => {
                return Err(Error::broken(
                    "election-safety",
                    format!(
                        "n{id} became leader of term {term}, which n{other} had \
                     already led"
                    ),
                ));
            }
            None => {}
        }

        // Delayed votes can elect a leader for an old term. It need not have later commits.
        let mut earlier = self.committed.iter().filter(|(_, commit)| commit.seen_in <= term);
        let missing = earlier.find(|(index, commit)| match node.term_at(**index) {
            Some(held) => held != commit.term,
            None => **index > node.last().index,
        });
        let Some((index, commit)) = missing else { return Ok(()) };

        Err(Error::broken(
            "leader-completeness",
            format!(
                "n{id} leads term {term} but lacks the committed entry \
             {}/{index}",
                commit.term
            ),
        ))
    }

    fn observe_commits(&mut self, id: u64, node: &Node) -> Result<(), Error> {
        for index in (1..=node.commit().min(node.last().index).0).rev().map(LogIndex) {
            // Compacted entries were compared while they were still in the log.
            let Some(term) = node.term_at(index) else { break };
            let commit = Commit { term, seen_in: node.term() };
            let known = self.committed.entry(index).or_insert(commit).term;
            if known != term {
                return Err(Error::broken(
                    "committed-immutable",
                    format!(
                        "n{id} committed entry {term}/{index}, but \
                     {known}/{index} was committed before"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Checks one output of a server against the server's disk, its requests and the record.
    pub(crate) fn check_output(
        &mut self,
        server: &mut Server,
        output: &Output,
    ) -> Result<(), Error> {
        server.requests.end(server.id, output)?;

        match output {
            Output::Send(envelope) => check_backed_by_disk(server, envelope),
            Output::Apply(apply) => self.check_apply(server, apply),
            Output::TakeSnapshot { meta, .. } => {
                let follows_applies = meta.index() == server.requests.emitted;
                self.check_snapshot(server, meta, follows_applies)
            }
            Output::InstallSnapshot(meta) => {
                let follows_applies = meta.index() >= server.requests.emitted;
                let verdict = self.check_snapshot(server, meta, follows_applies);
                server.requests.emitted = meta.index();
                verdict
            }
            _ => Ok(()),
        }
    }

    fn check_apply(&mut self, server: &mut Server, apply: &Apply) -> Result<(), Error> {
        let id = server.id;
        let mut last = server.requests.emitted;
        for at in apply.entries.iter() {
            let position = at.position;
            let index = position.index;
            let fail = |why: String| {
                Err(Error::broken(
                    "apply-once-in-order",
                    format!("n{id} applies entry {position}, but {why}"),
                ))
            };

            if index != last.next() {
                return fail(format!("the next index is {}", last.next()));
            }

            let stored = server.disk.entry(index);
            if stored.is_none_or(|(held, entry)| (*held, entry) != (position, at.entry)) {
                return fail(format!("its disk holds {stored:?} at that index"));
            }
            self.check_timestamp(id, position, at.entry.stamp)?;

            let known = self.applied.entry(index).or_insert_with(|| (position, at.entry.clone()));
            let (known_position, known_entry) = &*known;
            if *known_position != position || known_entry != at.entry {
                return fail(format!("{known:?} was applied there before, not {:?}", at.entry));
            }
            last = index;
        }

        server.requests.emitted = last;
        Ok(())
    }

    /// Checks that timestamps never decrease along the log. A timestamp of 0 means none.
    fn check_timestamp(&self, id: u64, position: LogPosition, stamp: u64) -> Result<(), Error> {
        if stamp == 0 {
            return Ok(());
        }

        let preceding = self.applied.range(..position.index).rev();
        let previous = preceding.map(|(_, (_, entry))| entry.stamp).find(|stamp| *stamp > 0);
        match previous {
            Some(earlier) if earlier > stamp => Err(Error::broken(
                "monotone",
                format!(
                    "n{id} applies entry {position} with timestamp {stamp}, but an \
                 earlier entry has timestamp {earlier}"
                ),
            )),
            _ => Ok(()),
        }
    }

    fn check_snapshot(
        &self,
        server: &Server,
        meta: &SnapshotMeta,
        follows_applies: bool,
    ) -> Result<(), Error> {
        let LogPosition { term, index } = meta.position;
        let why = match self.committed.get(&index) {
            _ if !follows_applies => format!("it has applied index {}", server.requests.emitted),
            Some(commit) if commit.term != term => format!("{}/{index} is committed", commit.term),
            _ => return Ok(()),
        };

        let id = server.id;
        Err(Error::broken(
            "snapshot-agrees",
            format!("n{id} has a snapshot at {term}/{index}, but {why}"),
        ))
    }

    /// Checks that no disk has changed its vote, and that all logs satisfy Log Matching.
    pub(crate) fn compare_servers(&mut self, servers: &[Server]) -> Result<(), Error> {
        for Server { id, disk, .. } in servers {
            if let Some(vote) = disk.hard.vote {
                let term = disk.hard.term;
                let known = *self.durable_votes.entry((*id, term)).or_insert(vote);
                if known != vote {
                    return Err(Error::broken(
                        "one-vote-per-term",
                        format!(
                            "the disk of n{id} has a vote for {vote} in term \
                         {term}, but had a vote for {known} before"
                        ),
                    ));
                }
            }
        }

        check_log_matching(servers)
    }
}

/// Compares every pair of logs, both on disk and in the running nodes.
fn check_log_matching(servers: &[Server]) -> Result<(), Error> {
    let mut logs = Vec::new();
    for Server { id, node, disk, up, .. } in servers {
        let on_disk = |index| disk.entry(index).map(|(position, _)| position.term);
        logs.push((format!("the disk of n{id}"), terms(disk.last().index, on_disk)));
        if *up {
            logs.push((format!("n{id}"), terms(node.last().index, |at| node.term_at(at))));
        }
    }

    for (at, (left_name, left)) in logs.iter().enumerate() {
        for (right_name, right) in logs.iter().skip(at + 1) {
            let newest_first = left.iter().zip(right).rev().filter_map(|(a, b)| a.zip(*b));
            if newest_first.skip_while(|(a, b)| a != b).any(|(a, b)| a != b) {
                return Err(Error::broken(
                    "log-matching",
                    format!(
                        "two logs share an entry but differ before it: {left_name} \
                     has the terms {left:?} and {right_name} has {right:?}"
                    ),
                ));
            }
        }
    }
    Ok(())
}

/// Checks that a majority of the leader's voters have its newest committed entry on disk.
pub(crate) fn check_commit_is_durable(leader: &Node, servers: &[Server]) -> Result<(), Error> {
    let commit = leader.commit();
    let holds = |Server { disk, .. }: &Server| {
        let term = disk.entry(commit).map(|(position, _)| position.term);
        disk.base().index >= commit || term == leader.term_at(commit)
    };

    let (configuration, ..) = leader.configuration(ConfigLevel::InForce);
    for voters in [configuration.voters(), configuration.outgoing()] {
        let is_voter = |server: &Server| voters.contains(&NodeId(server.id));
        let count = servers.iter().filter(|server| is_voter(server) && holds(server)).count();
        if !voters.is_empty() && count * 2 <= voters.len() {
            return Err(Error::broken(
                "committed-durable",
                format!(
                    "{} committed index {commit}, which only {count} of {} \
                 voters have on disk; expected a majority",
                    leader.id(),
                    voters.len()
                ),
            ));
        }
    }
    Ok(())
}

/// Checks that everything which `envelope` claims about its sender's disk is durable.
fn check_backed_by_disk(server: &Server, envelope: &Envelope) -> Result<(), Error> {
    let hard = &server.disk.hard;
    let last = server.disk.last();
    if server.late_polls && hard.term > envelope.term {
        // The message waited in the outbox while the node moved on to a later term.
        return Ok(());
    }

    let backed = match &envelope.message {
        _ if hard.term != envelope.term => false,
        Message::RequestVote(request) => hard.vote == Some(hard.node) && last >= request.last,
        Message::VoteReply(reply) => !reply.granted || hard.vote == Some(envelope.to),
        Message::AppendReply(reply) => reply.stored().is_none_or(|stored| last.index >= stored),
        _ => true,
    };
    if backed {
        return Ok(());
    }

    Err(Error::broken(
        "persist-before-send",
        format!(
            "n{} sent {envelope:?}, but its disk has only term {}, vote {:?} \
         and last entry {last}",
            server.id, hard.term, hard.vote
        ),
    ))
}

/// Returns the terms of a log from index 1 to `last`, with `None` for compacted entries.
fn terms(last: LogIndex, term_at: impl Fn(LogIndex) -> Option<Term>) -> Vec<Option<Term>> {
    (1..=last.0).map(|index| term_at(LogIndex(index))).collect()
}
