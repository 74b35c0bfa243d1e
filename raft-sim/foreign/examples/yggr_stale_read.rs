//! Shows, without the simulator, that `yggr-core` 0.1.0 mistakes a delayed response for a current
//! one, so that a read misses a write. The scenario runs with and without leases.
//!
//! It uses three engines with identical clocks. The only lost messages are those dropped by a
//! partition.

use std::collections::VecDeque;

use yggr_core::{
    Action, Engine, EngineConfig, Event, Incoming, LogPayload, Message, NodeId, RoleState,
    StaticEnv,
};

const ELECTION_TICKS: u64 = 10;
const HEARTBEAT_TICKS: u64 = 1;
/// The library allows up to `ELECTION_TICKS - HEARTBEAT_TICKS - 1`.
const LEASE_TICKS: u64 = 6;
const NO_LEASE: u64 = 0;
const READ_ID: u64 = 7;

// The positions of the nodes in `Cluster`.
const N1: usize = 0;
const N2: usize = 1;
const N3: usize = 2;
const NODES: usize = 3;

struct Cluster {
    nodes: Vec<Engine<String>>,
    /// The commands that each node's state machine has applied.
    applied: Vec<Vec<String>>,
    /// Whether n1 is partitioned from the other nodes.
    is_partitioned: bool,
}

fn id(node: usize) -> NodeId {
    NodeId::new(node as u64 + 1).expect("nodes count from 1")
}

fn incoming(from: usize, message: Message<String>) -> Event<String> {
    Event::Incoming(Incoming { from: id(from), message })
}

impl Cluster {
    fn new(lease_ticks: u64) -> Self {
        let config = EngineConfig::default().with_lease_duration_ticks(lease_ticks);
        let engine = |node| {
            let env = Box::new(StaticEnv(ELECTION_TICKS));
            Engine::with_config(id(node), (0..NODES).map(id), env, HEARTBEAT_TICKS, config)
        };

        let nodes = (0..NODES).map(engine).collect();
        Self { nodes, applied: vec![Vec::new(); NODES], is_partitioned: false }
    }

    fn is_leader(&self, node: usize) -> bool {
        matches!(self.nodes[node].role(), RoleState::Leader(_))
    }

    /// Passes `event` to `node` and delivers all resulting messages, including the responses.
    fn step(&mut self, node: usize, event: Event<String>) {
        let mut inputs = VecDeque::from([(node, event)]);
        while let Some((node, event)) = inputs.pop_front() {
            for action in self.nodes[node].step(event) {
                match action {
                    Action::Send { to, message } => {
                        let to = to.get() as usize - 1;
                        if !self.is_partitioned || (node != N1 && to != N1) {
                            inputs.push_back((to, incoming(node, message)));
                        }
                    }
                    Action::Apply(entries) => {
                        self.applied[node].extend(entries.into_iter().filter_map(|entry| {
                            let LogPayload::Command(command) = entry.payload else { return None };
                            Some(command)
                        }));
                    }
                    _ => {}
                }
            }
        }
    }
}

/// Returns the first message in `actions` that is addressed to `to`.
fn message_to(actions: Vec<Action<String>>, to: usize) -> Option<Message<String>> {
    actions.into_iter().find_map(|action| match action {
        Action::Send { to: node, message } if node == id(to) => Some(message),
        _ => None,
    })
}

fn main() {
    for lease_ticks in [NO_LEASE, LEASE_TICKS] {
        println!("With a lease of {lease_ticks} ticks:");
        read_with_delayed_response(lease_ticks);
    }
}

fn read_with_delayed_response(lease_ticks: u64) {
    let mut cluster = Cluster::new(lease_ticks);
    while !cluster.is_leader(N1) {
        cluster.step(N1, Event::Tick);
    }
    cluster.step(N1, Event::ClientProposal("x = 1".to_owned()));
    println!("  n1 leads and has applied {:?}", cluster.applied[N1]);

    let heartbeat = message_to(cluster.nodes[N1].step(Event::Tick), N2).expect("a heartbeat");
    let actions = cluster.nodes[N2].step(incoming(N1, heartbeat));
    let response = incoming(N2, message_to(actions, N1).expect("an answer"));
    println!("  n2 responds to a heartbeat from n1, but the response is delayed");

    cluster.is_partitioned = true;
    while !cluster.is_leader(N2) && !cluster.is_leader(N3) {
        (0..NODES).for_each(|node| cluster.step(node, Event::Tick));
    }
    let new_leader = if cluster.is_leader(N2) { N2 } else { N3 };
    cluster.step(new_leader, Event::ClientProposal("x = 2".to_owned()));
    println!(
        "  n1 is partitioned; n{} leads and has applied {:?}",
        id(new_leader).get(),
        cluster.applied[new_leader]
    );

    // The response either confirms a pending read, or renews the lease for a later read.
    let read = Event::ProposeRead { id: READ_ID };
    let events = if lease_ticks == NO_LEASE { [read, response] } else { [response, read] };
    for event in events {
        let description = match &event {
            Event::ProposeRead { .. } => "a read request",
            _ => "the delayed response",
        };

        let actions = cluster.nodes[N1].step(event);
        if actions.contains(&Action::ReadReady { id: READ_ID }) {
            println!("  n1 receives {description}, and allows the read to proceed");
        } else {
            println!("  n1 receives {description}");
        }
    }
    println!("  the read returns {:?}", cluster.applied[N1]);
}
