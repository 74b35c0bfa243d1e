//! Reproduces snapshot bugs in `yggr-core` 0.1.0, without the simulator.
//!
//! The cluster has three nodes. Each node receives only messages that its peers could really have
//! sent.

use std::collections::BTreeSet;

use yggr_core::{
    Action, AppendEntriesResponse, AppendEntriesResult, ConfigChange, Engine, EngineConfig, Event,
    Incoming, LogEntry, LogId, LogIndex, LogPayload, Message, NodeId, RequestAppendEntries,
    RequestInstallSnapshot, StaticEnv, Term, VoteResponse, VoteResult,
};

fn id(node: u64) -> NodeId {
    NodeId::new(node).expect("nodes count from 1")
}

fn at(index: u64, term: u64) -> LogId {
    LogId::new(LogIndex::new(index), Term::new(term))
}

fn node(own: u64) -> Engine<String> {
    let config = EngineConfig::default().with_pre_vote(false);
    Engine::with_config(id(own), (1..=3).map(id), Box::new(StaticEnv(10)), 1, config)
}

fn from(node: u64, message: Message<String>) -> Event<String> {
    Event::Incoming(Incoming { from: id(node), message })
}

/// Builds an append from the leader of `term` with the given entries and commit index.
fn append(term: u64, previous: Option<LogId>, entries: &[LogId], commit: u64) -> Event<String> {
    let entry = |id: &LogId| {
        let command = format!("write {} of term {}", id.index.get(), id.term.get());
        LogEntry { id: *id, payload: LogPayload::Command(command) }
    };
    let leader = if term == 1 { 1 } else { 3 };
    from(
        leader,
        Message::AppendEntriesRequest(RequestAppendEntries {
            term: Term::new(term),
            leader_id: id(leader),
            prev_log_id: previous,
            entries: entries.iter().map(entry).collect(),
            leader_commit: LogIndex::new(commit),
        }),
    )
}

/// Builds an install-snapshot request from the leader of `term`.
fn snapshot(term: u64, last: LogId, commit: u64) -> Event<String> {
    let leader = if term == 1 { 1 } else { 3 };
    from(
        leader,
        Message::InstallSnapshotRequest(RequestInstallSnapshot {
            term: Term::new(term),
            leader_id: id(leader),
            last_included: last,
            data: format!("all up to {}", last.index.get()).into(),
            offset: 0,
            done: true,
            leader_commit: LogIndex::new(commit),
            peers: BTreeSet::from([1, 2, 3].map(id)),
        }),
    )
}

fn what_machines_see(actions: Vec<Action<String>>) {
    for action in actions {
        match action {
            Action::Apply(entries) => println!("  apply {:?}", entries[0].payload),
            Action::ApplySnapshot { bytes } => {
                println!("  restore the snapshot {:?}", String::from_utf8_lossy(&bytes));
            }
            _ => {}
        }
    }
}

/// Shows a snapshot rolling back the state machine of a follower that is already past it. A delayed
/// rejection can make the leader send such a snapshot.
fn machine_is_set_back() {
    println!("The state machine loses write 2:");
    let mut n2 = node(2);
    what_machines_see(n2.step(append(1, None, &[at(1, 1)], 1)));
    what_machines_see(n2.step(append(1, Some(at(1, 1)), &[at(2, 1)], 2)));
    what_machines_see(n2.step(snapshot(1, at(1, 1), 2)));
    what_machines_see(n2.step(append(1, Some(at(2, 1)), &[at(3, 1)], 3)));
}

/// Shows a follower treating entries after an installed snapshot as committed, even if they came
/// from an earlier leader.
fn stale_entry_is_committed() {
    println!(
        "Write 2 of term 1 reached only n2; n3 leads term 2 and has committed a different \
        entry at that index:"
    );
    let mut n2 = node(2);
    n2.step(append(1, None, &[at(1, 1), at(2, 1)], 1));
    n2.step(snapshot(2, at(1, 1), 2));
    let commit = n2.commit_index();
    println!("  n2 has committed {:?}", n2.log().entry_at(commit).map(|entry| &entry.payload));
    println!(
        "  and responds to the correct entry with: {:?}",
        n2.step(append(2, Some(at(1, 1)), &[at(2, 2)], 2))
    );
}

/// Returns n1 as the leader of term 1, with its first entry committed.
fn leader() -> Engine<String> {
    let mut n1 = node(1);
    while n1.step(Event::Tick).is_empty() {}
    let (term, result) = (n1.current_term(), VoteResult::Granted);
    n1.step(from(2, Message::VoteResponse(VoteResponse { term, result })));
    n1.step(answer(2, Some(1)));
    n1
}

/// Builds an append response from `node`: a success up to index `last`, or, for `None`, the
/// rejection of a node with an empty log.
fn answer(node: u64, last: Option<u64>) -> Event<String> {
    let result = match last.map(LogIndex::new) {
        last_appended @ Some(_) => AppendEntriesResult::Success { last_appended },
        None => AppendEntriesResult::Conflict { next_index_hint: LogIndex::new(1) },
    };
    let term = Term::new(1);
    from(node, Message::AppendEntriesResponse(AppendEntriesResponse { term, result }))
}

fn save(index: u64) -> Event<String> {
    Event::SnapshotTaken { last_included_index: LogIndex::new(index), bytes: vec![1] }
}

/// Shows that a snapshot's member list omits the node that created the snapshot.
fn leader_is_forgotten() {
    println!("n2 installs a snapshot from its leader n1:");
    let (mut n1, mut n2) = (leader(), node(2));
    n1.step(save(1));
    for action in n1.step(answer(2, None)) {
        if let Action::Send { message, .. } = action {
            n2.step(from(1, message));
        }
    }
    println!("  its peers are now {:?}", n2.peers());
    println!(
        "  and it responds to a heartbeat from n1 with: {:?}",
        n2.step(append(1, Some(at(1, 1)), &[], 1))
    );
}

/// Shows that a snapshot's member list is the initial membership plus only the changes since the
/// previous snapshot.
fn member_is_forgotten() {
    println!("n1 adds n4, and takes two snapshots:");
    let mut n1 = leader();
    n1.step(Event::ProposeConfigChange(ConfigChange::AddPeer(id(4))));
    for index in [2, 3] {
        n1.step(answer(2, Some(index)));
        n1.step(answer(3, Some(index)));
        for action in n1.step(save(index)) {
            if let Action::PersistSnapshot { peers, .. } = action {
                println!("  the snapshot of entry {index} has the members {peers:?}");
            }
        }
        n1.step(Event::ClientProposal("write".to_owned()));
    }
}

fn main() {
    machine_is_set_back();
    stale_entry_is_committed();
    leader_is_forgotten();
    member_is_forgotten();
}
