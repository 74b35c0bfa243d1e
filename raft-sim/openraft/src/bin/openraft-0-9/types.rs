//! Converts between the types of openraft 0.9 and those of the simulator.

use openraft9::{CommittedLeaderId, EmptyNode, EntryPayload, LeaderId, SnapshotMeta};
use raft_sim_openraft::{Ballot, VoteState, VoterSets};
use raft_sim_tokio::{self as sim, Bytes, LogIndex, LogPosition, Members, Term};

use crate::runtime::SeededTokio;

openraft9::declare_raft_types!(
    pub Types: D = Bytes, R = (), Node = EmptyNode, SnapshotData = sim::Snapshot, AsyncRuntime = SeededTokio
);

pub type Entry = openraft9::Entry<Types>;
pub type LogId = openraft9::LogId<u64>;
pub type Membership = openraft9::Membership<u64, EmptyNode>;
pub type Snapshot = openraft9::Snapshot<Types>;
pub type StoredMembership = openraft9::StoredMembership<u64, EmptyNode>;
pub type Vote = openraft9::Vote<u64>;

pub fn ballot(leader: LeaderId<u64>) -> Ballot {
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
    LogId::new(CommittedLeaderId::new(term, node), position.index.0)
}

pub fn members(membership: &Membership) -> Members {
    VoterSets::members(membership.get_joint_config(), membership.learner_ids())
}

fn membership(members: Members) -> Membership {
    let VoterSets { sets, learners } = members.into();
    Membership::new(sets, learners)
}

pub fn stored_membership(position: LogPosition, members: Members) -> StoredMembership {
    StoredMembership::new(Some(log_id(position)), membership(members))
}

pub fn encode(entry: Entry) -> sim::Entry {
    let position = position(entry.log_id);
    match entry.payload {
        EntryPayload::Blank => sim::Entry::noop(position),
        EntryPayload::Normal(command) => sim::Entry::command(position, command),
        EntryPayload::Membership(membership) => members(&membership).into_entry(position),
    }
}

pub fn decode(entry: sim::Entry) -> Entry {
    let payload = match Members::of(&entry) {
        Some(members) => EntryPayload::Membership(membership(members)),
        None if entry.kind == sim::Entry::COMMAND => EntryPayload::Normal(entry.payload),
        None => EntryPayload::Blank,
    };
    Entry { log_id: log_id(entry.position), payload }
}

pub fn snapshot(data: sim::Snapshot) -> Snapshot {
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(data.last())),
        last_membership: stored_membership(data.members_position(), data.members()),
        snapshot_id: data.last().to_string(),
    };
    Snapshot { meta, snapshot: Box::new(data) }
}
