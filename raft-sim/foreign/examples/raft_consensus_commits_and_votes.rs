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

fn node(id: u64, of: u64, log: MemLog) -> Node {
    let peers = (1..=of).filter(|peer| *peer != id).map(ServerId).collect();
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

    fn stand(&mut self, id: u64) {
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
    fn talk(&mut self, one: u64, other: u64) {
        while self.deliver(one, other) | self.deliver(other, one) {}
    }

    fn lose(&mut self, from: u64) {
        self.node(from).handler.peer_messages.clear();
    }
}

/// Shows a follower acknowledging a heartbeat with its last index, even though its entries differ
/// from the leader's.
fn false_acknowledgement() {
    let mut cluster = Cluster::new(3);
    cluster.stand(3);
    cluster.talk(3, 2);
    cluster.write(3, "A");
    cluster.lose(3);
    cluster.stand(2);
    cluster.talk(2, 1);
    cluster.lose(2);
    cluster.heartbeat(2, 3);
    cluster.deliver(2, 3);
    cluster.write(2, "B");
    cluster.lose(2);
    cluster.deliver(3, 2);
    println!("only n2 has B, and n2 is partitioned");
    cluster.lose(3);
    cluster.stand(3);
    cluster.deliver(3, 1);
    cluster.deliver(1, 3);
    cluster.write(3, "C");
    cluster.talk(3, 1);
}

/// Shows a leader committing an entry of an earlier term by counting replicas (Figure 8 of the Raft
/// paper).
fn old_entry_committed() {
    let mut cluster = Cluster::new(3);
    cluster.stand(1);
    cluster.talk(1, 3);
    cluster.write(1, "A");
    cluster.lose(1);
    cluster.stand(2);
    cluster.stand(2);
    cluster.talk(2, 1);
    cluster.talk(2, 3);
    cluster.write(2, "B");
    cluster.lose(2);
    cluster.stand(1);
    cluster.talk(1, 2);
    cluster.talk(1, 3);
    cluster.stand(2);
    cluster.talk(2, 3);
}

/// Shows that a follower learns the commit index only from appends with new entries, never from
/// heartbeats.
fn silent_heartbeat() {
    let mut cluster = Cluster::new(2);
    cluster.stand(1);
    cluster.talk(1, 2);
    cluster.write(1, "A");
    for _ in 0..3 {
        cluster.talk(1, 2);
        cluster.heartbeat(1, 2);
    }
    cluster.talk(1, 2);
}

/// Shows that a node can vote again in a term after it receives a message from that term's leader.
fn forgotten_vote() {
    let mut cluster = Cluster::new(5);
    (1..=3).for_each(|id| cluster.stand(id));
    cluster.talk(2, 4);
    cluster.talk(2, 5);
    cluster.deliver(2, 1);
    println!("n1 voted for itself in term 1, and receives a vote request from n3");
    cluster.deliver(3, 1);
    cluster.deliver(1, 3);
}

/// Shows a voter rejecting a candidate with a shorter log, even though the candidate's last entry
/// has a later term.
fn nobody_elected() {
    let mut cluster = Cluster::new(3);
    cluster.stand(3);
    cluster.talk(3, 2);
    cluster.write(3, "A");
    cluster.write(3, "B");
    cluster.lose(3);
    cluster.stand(1);
    cluster.stand(1);
    cluster.talk(1, 2);
    cluster.write(1, "C");
    cluster.lose(1);
    println!("n2 is down, and the other two nodes are a majority");
    cluster.heartbeat(1, 3);
    cluster.deliver(1, 3);
    for candidate in [3, 1, 3, 1] {
        cluster.lose(1);
        cluster.lose(3);
        cluster.stand(candidate);
        cluster.talk(1, 3);
    }
}

/// Shows that a single-node cluster can elect its leader only once. After a restart, the persisted
/// vote causes a panic.
fn second_start() {
    let mut disk = MemLog::new();
    disk.set_current_term(1.into()).expect("memory");
    disk.set_voted_for(1.into()).expect("memory");
    Cluster(vec![node(1, 1, disk)]).stand(1);
}

fn main() {
    for (what, show) in [
        ("B is applied and lost", false_acknowledgement as fn()),
        ("A is applied and replaced by B", old_entry_committed),
        ("n2 never applies A", silent_heartbeat),
        ("n1 votes twice in term 1", forgotten_vote),
        ("no leader is elected", nobody_elected),
        ("a second start panics", second_start),
    ] {
        println!("\n{what}");
        show();
    }
}
