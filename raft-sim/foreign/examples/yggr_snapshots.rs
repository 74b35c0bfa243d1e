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

const ELECTION_TICKS: u64 = 10;
const HEARTBEAT_TICKS: u64 = 1;

fn id(node: u64) -> NodeId {
    NodeId::new(node).expect("nodes count from 1")
}

fn log_id(index: u64, term: u64) -> LogId {
    LogId::new(LogIndex::new(index), Term::new(term))
}

fn engine(node: u64) -> Engine<String> {
    let config = EngineConfig::default().with_pre_vote(false);
    let env = Box::new(StaticEnv(ELECTION_TICKS));
    Engine::with_config(id(node), (1..=3).map(id), env, HEARTBEAT_TICKS, config)
}

/// In every scenario, n1 leads term 1 and n3 leads any later term.
fn leader_of(term: u64) -> u64 {
    if term == 1 { 1 } else { 3 }
}

fn incoming(node: u64, message: Message<String>) -> Event<String> {
    Event::Incoming(Incoming { from: id(node), message })
}

/// Builds an append from the leader of `term` with the given entries and commit index.
fn append(term: u64, previous: Option<LogId>, entries: &[LogId], commit: u64) -> Event<String> {
    let entry = |id: &LogId| {
        let command = format!("write {} of term {}", id.index.get(), id.term.get());
        LogEntry { id: *id, payload: LogPayload::Command(command) }
    };

    let leader = leader_of(term);
    incoming(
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
    let leader = leader_of(term);
    incoming(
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

/// Prints the actions that change the state machine.
fn print_applied(actions: Vec<Action<String>>) {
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
fn state_machine_is_rolled_back() {
    println!("The state machine loses write 2:");
    let mut n2 = engine(2);
    print_applied(n2.step(append(1, None, &[log_id(1, 1)], 1)));
    print_applied(n2.step(append(1, Some(log_id(1, 1)), &[log_id(2, 1)], 2)));

    print_applied(n2.step(snapshot(1, log_id(1, 1), 2)));
    print_applied(n2.step(append(1, Some(log_id(2, 1)), &[log_id(3, 1)], 3)));
}

/// Shows a follower treating entries after an installed snapshot as committed, even if they came
/// from an earlier leader.
fn stale_entry_is_committed() {
    println!(
        "Write 2 of term 1 reached only n2; n3 leads term 2 and has committed a different \
        entry at that index:"
    );
    let mut n2 = engine(2);
    n2.step(append(1, None, &[log_id(1, 1), log_id(2, 1)], 1));
    n2.step(snapshot(2, log_id(1, 1), 2));

    let commit = n2.commit_index();
    println!("  n2 has committed {:?}", n2.log().entry_at(commit).map(|entry| &entry.payload));
    println!(
        "  and responds to the correct entry with: {:?}",
        n2.step(append(2, Some(log_id(1, 1)), &[log_id(2, 2)], 2))
    );
}

/// Returns n1 as the leader of term 1, with its first entry committed.
fn leader() -> Engine<String> {
    let mut n1 = engine(1);
    while n1.step(Event::Tick).is_empty() {}

    let vote = VoteResponse { term: n1.current_term(), result: VoteResult::Granted };
    n1.step(incoming(2, Message::VoteResponse(vote)));
    n1.step(acknowledgement(2, 1));
    n1
}

/// Builds the response of a node whose log matches up to `index`.
fn acknowledgement(node: u64, index: u64) -> Event<String> {
    let last_appended = Some(LogIndex::new(index));
    append_response(node, AppendEntriesResult::Success { last_appended })
}

/// Builds the response of a node whose log is empty.
fn rejection(node: u64) -> Event<String> {
    append_response(node, AppendEntriesResult::Conflict { next_index_hint: LogIndex::new(1) })
}

fn append_response(node: u64, result: AppendEntriesResult) -> Event<String> {
    let term = Term::new(1);
    incoming(node, Message::AppendEntriesResponse(AppendEntriesResponse { term, result }))
}

fn snapshot_taken(index: u64) -> Event<String> {
    Event::SnapshotTaken { last_included_index: LogIndex::new(index), bytes: vec![1] }
}

/// Shows that a snapshot's member list omits the node that created the snapshot.
fn leader_is_forgotten() {
    println!("n2 installs a snapshot from its leader n1:");
    let mut n1 = leader();
    let mut n2 = engine(2);

    n1.step(snapshot_taken(1));
    for action in n1.step(rejection(2)) {
        if let Action::Send { message, .. } = action {
            n2.step(incoming(1, message));
        }
    }

    println!("  its peers are now {:?}", n2.peers());
    println!(
        "  and it responds to a heartbeat from n1 with: {:?}",
        n2.step(append(1, Some(log_id(1, 1)), &[], 1))
    );
}

/// Shows that a snapshot's member list is the initial membership plus only the changes since the
/// previous snapshot.
fn member_is_forgotten() {
    println!("n1 adds n4, and takes two snapshots:");
    let mut n1 = leader();
    n1.step(Event::ProposeConfigChange(ConfigChange::AddPeer(id(4))));

    for index in [2, 3] {
        n1.step(acknowledgement(2, index));
        n1.step(acknowledgement(3, index));
        for action in n1.step(snapshot_taken(index)) {
            if let Action::PersistSnapshot { peers, .. } = action {
                println!("  the snapshot of entry {index} has the members {peers:?}");
            }
        }
        n1.step(Event::ClientProposal("write".to_owned()));
    }
}

fn main() {
    state_machine_is_rolled_back();
    stale_entry_is_committed();
    leader_is_forgotten();
    member_is_forgotten();
}
