//! Reproduces six bugs in the commit and voting rules of `raft-consensus` 0.4.0, without the
//! simulator.

use raft_consensus::{
    ClientId, Log, ServerId, StateMachine, consensus::HandledConsensus, handler::CollectHandler,
    message::*, persistent_log::MemLog,
};

/// A state machine that prints each command that it applies.
#[derive(Debug)]
struct Machine(u64);

impl StateMachine for Machine {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        println!("n{} APPLIES {}", self.0, String::from_utf8_lossy(command));
        Vec::new()
    }

    fn query(&self, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore_snapshot(&mut self, _: Vec<u8>) {}
}

type Node = HandledConsensus<MemLog, Machine, CollectHandler>;

fn node(id: u64, cluster_size: u64, log: MemLog) -> Node {
    let peers = (1..=cluster_size).filter(|peer| *peer != id).map(ServerId).collect();
    let mut node =
        Node::new(ServerId(id), peers, log, Machine(id), CollectHandler::new()).expect("a node");
    node.init();
    node
}

/// Nodes with ids starting at 1. Outgoing messages stay queued until the scenario delivers or drops
/// them.
struct Cluster(Vec<Node>);

impl Cluster {
    fn new(size: u64) -> Self {
        Self((1..=size).map(|id| node(id, size, MemLog::new())).collect())
    }

    fn node(&mut self, id: u64) -> &mut Node {
        &mut self.0[id as usize - 1]
    }

    fn campaign(&mut self, id: u64) {
        println!("n{id} starts an election");
        self.node(id).apply_timeout(ConsensusTimeout::Election).expect("no leader");
    }

    fn heartbeat(&mut self, from: u64, to: u64) {
        let timeout = ConsensusTimeout::Heartbeat(ServerId(to));
        self.node(from).apply_timeout(timeout).expect("a leader");
    }

    fn write(&mut self, id: u64, command: &str) {
        println!("a client proposes {command} at n{id}");
        let request = ClientRequest::Proposal(command.into());
        self.node(id).apply_client_message(ClientId::default(), request).expect("a leader");
    }

    /// Delivers all queued messages from `from` to `to`. Returns whether there were any.
    fn deliver(&mut self, from: u64, to: u64) -> bool {
        let messages =
            self.node(from).handler.peer_messages.remove(&ServerId(to)).unwrap_or_default();
        for message in &messages {
            println!("  n{from} to n{to}: {message:?}");
            if let Err(error) = self.node(to).apply_peer_message(ServerId(from), message.clone()) {
                println!("  n{to} returns an error: {error}");
            }
        }
        !messages.is_empty()
    }

    /// Delivers messages between two nodes until neither has any left for the other.
    fn exchange(&mut self, one: u64, other: u64) {
        while self.deliver(one, other) | self.deliver(other, one) {}
    }

    fn drop_outgoing(&mut self, from: u64) {
        self.node(from).handler.peer_messages.clear();
    }
}

/// Shows a follower acknowledging a heartbeat with its last index, even though its entries differ
/// from the leader's.
fn false_acknowledgement() {
    let mut cluster = Cluster::new(3);

    // n3 is elected, and appends A to its own log only.
    cluster.campaign(3);
    cluster.exchange(3, 2);
    cluster.write(3, "A");
    cluster.drop_outgoing(3);

    cluster.campaign(2);
    cluster.exchange(2, 1);
    cluster.drop_outgoing(2);

    // n3 responds to a heartbeat with the index of A, which n2 counts as an acknowledgement of B.
    cluster.heartbeat(2, 3);
    cluster.deliver(2, 3);
    cluster.write(2, "B");
    cluster.drop_outgoing(2);
    cluster.deliver(3, 2);

    println!("only n2 has B, and n2 is partitioned");
    cluster.drop_outgoing(3);
    cluster.campaign(3);
    cluster.deliver(3, 1);
    cluster.deliver(1, 3);
    cluster.write(3, "C");
    cluster.exchange(3, 1);
}

/// Shows a leader committing an entry of an earlier term by counting replicas (Figure 8 of the Raft
/// paper).
fn old_entry_committed() {
    let mut cluster = Cluster::new(3);

    // n1 is elected, and appends A to its own log only.
    cluster.campaign(1);
    cluster.exchange(1, 3);
    cluster.write(1, "A");
    cluster.drop_outgoing(1);

    // n2 is elected in term 2, and appends B at the same index.
    cluster.campaign(2);
    cluster.campaign(2);
    cluster.exchange(2, 1);
    cluster.exchange(2, 3);
    cluster.write(2, "B");
    cluster.drop_outgoing(2);

    // n1 is elected again, replicates A to n3 and commits it.
    cluster.campaign(1);
    cluster.exchange(1, 2);
    cluster.exchange(1, 3);

    // n2 can still win, because B has a later term than A.
    cluster.campaign(2);
    cluster.exchange(2, 3);
}

/// Shows that a follower learns the commit index only from appends with new entries, never from
/// heartbeats.
fn silent_heartbeat() {
    let mut cluster = Cluster::new(2);
    cluster.campaign(1);
    cluster.exchange(1, 2);

    cluster.write(1, "A");
    cluster.exchange(1, 2);

    for _ in 0..3 {
        cluster.heartbeat(1, 2);
        cluster.exchange(1, 2);
    }
}

/// Shows that a node can vote again in a term after it receives a message from that term's leader.
fn forgotten_vote() {
    let mut cluster = Cluster::new(5);

    // n2 wins term 1 against n1 and n3, and contacts n1.
    (1..=3).for_each(|id| cluster.campaign(id));
    cluster.exchange(2, 4);
    cluster.exchange(2, 5);
    cluster.deliver(2, 1);

    println!("n1 voted for itself in term 1, and receives a vote request from n3");
    cluster.deliver(3, 1);
    cluster.deliver(1, 3);
}

/// Shows a voter rejecting a candidate with a shorter log, even though the candidate's last entry
/// has a later term.
fn nobody_elected() {
    let mut cluster = Cluster::new(3);

    // n3 gets the longer log.
    cluster.campaign(3);
    cluster.exchange(3, 2);
    cluster.write(3, "A");
    cluster.write(3, "B");
    cluster.drop_outgoing(3);

    // n1 gets the log with the later term.
    cluster.campaign(1);
    cluster.campaign(1);
    cluster.exchange(1, 2);
    cluster.write(1, "C");
    cluster.drop_outgoing(1);

    println!("n2 is down, and the other two nodes are a majority");
    cluster.heartbeat(1, 3);
    cluster.deliver(1, 3);
    for candidate in [3, 1, 3, 1] {
        cluster.drop_outgoing(1);
        cluster.drop_outgoing(3);
        cluster.campaign(candidate);
        cluster.exchange(1, 3);
    }
}

/// Shows that a single-node cluster can elect its leader only once. After a restart, the persisted
/// vote causes a panic.
fn second_start() {
    let mut disk = MemLog::new();
    disk.set_current_term(1.into()).expect("memory");
    disk.set_voted_for(1.into()).expect("memory");
    Cluster(vec![node(1, 1, disk)]).campaign(1);
}

fn run(title: &str, scenario: fn()) {
    println!("\n{title}");
    scenario();
}

fn main() {
    run("B is applied and lost", false_acknowledgement);
    run("A is applied and replaced by B", old_entry_committed);
    run("n2 never applies A", silent_heartbeat);
    run("n1 votes twice in term 1", forgotten_vote);
    run("no leader is elected", nobody_elected);
    run("a second start panics", second_start);
}
