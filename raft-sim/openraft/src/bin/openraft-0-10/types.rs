//! Converts between the types of openraft 0.10 and those of the simulator.

use std::fmt;

use openraft_rt::deterministic_rng::DeterministicRng;
use openraft10::{
    EmptyNode, EntryPayload, SnapshotMeta,
    impls::TokioRuntime,
    type_config::alias::{EntryOf, LeaderIdOf, LogIdOf, SnapshotOf, StoredMembershipOf, VoteOf},
};
use raft_sim_openraft::{Ballot, VoteState, VoterSets};
use raft_sim_tokio::{self as sim, Bytes, LogIndex, LogPosition, Members, Term};

openraft10::declare_raft_types!(pub Types: D = Command, R = (), Node = EmptyNode, AsyncRuntime = SeededTokio);

pub type SeededTokio = DeterministicRng<TokioRuntime>;
pub type Entry = EntryOf<Types>;
pub type LeaderId = LeaderIdOf<Types>;
pub type Linearizer = openraft10::raft::linearizable_read::Linearizer<Types>;
pub type LogId = LogIdOf<Types>;
pub type Membership = openraft10::Membership<u64, EmptyNode>;
pub type Snapshot = SnapshotOf<Types, sim::Snapshot>;
pub type StoredMembership = StoredMembershipOf<Types>;
pub type Vote = VoteOf<Types>;

#[derive(Clone, Debug)]
pub struct Command(pub Bytes);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a command of {} bytes", self.0.len())
    }
}

pub fn ballot(leader: LeaderId) -> Ballot {
    Ballot { term: leader.term, node: leader.node_id }
}

pub fn vote_state(vote: Vote) -> VoteState {
    VoteState { ballot: ballot(vote.leader_id), is_committed: vote.committed }
}

pub fn term(vote: Vote) -> Term {
    ballot(vote.leader_id).into()
}

pub fn position(id: LogId) -> LogPosition {
    LogPosition::new(ballot(id.leader_id).into(), LogIndex(id.index))
}

pub fn log_id(position: LogPosition) -> LogId {
    let Ballot { term, node } = position.term.into();
    LogId::new(LeaderId { term, node_id: node }, position.index.0)
}

pub fn members(membership: &Membership) -> Members {
    VoterSets::members(membership.get_joint_config(), membership.non_write_voter_ids())
}

fn membership(members: Members) -> Membership {
    let VoterSets { sets, learners } = members.into();
    Membership::new_with_defaults(sets, learners)
}

pub fn stored_membership(position: LogPosition, members: Members) -> StoredMembership {
    StoredMembership::new(Some(log_id(position)), membership(members))
}

pub fn encode(entry: Entry) -> sim::Entry {
    let position = position(entry.log_id);
    match entry.payload {
        EntryPayload::Blank => sim::Entry::noop(position),
        EntryPayload::Normal(command) => sim::Entry::command(position, command.0),
        EntryPayload::Membership(membership) => members(&membership).into_entry(position),
    }
}

pub fn decode(entry: sim::Entry) -> Entry {
    let payload = match Members::of(&entry) {
        Some(members) => EntryPayload::Membership(membership(members)),
        None if entry.kind == sim::Entry::COMMAND => EntryPayload::Normal(Command(entry.payload)),
        None => EntryPayload::Blank,
    };
    Entry { log_id: log_id(entry.position), payload }
}

pub fn snapshot(data: sim::Snapshot) -> Snapshot {
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(data.last())),
        last_membership: stored_membership(data.members_position(), data.members()),
    };
    Snapshot { meta, snapshot: data }
}
