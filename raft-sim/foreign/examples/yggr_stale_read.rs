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

struct Cluster {
    nodes: Vec<Engine<String>>,
    /// The commands that each node's state machine has applied.
    applied: Vec<Vec<String>>,
    /// Whether n1 is partitioned from the other nodes.
    split: bool,
}

fn id(node: usize) -> NodeId {
    NodeId::new(node as u64 + 1).expect("nodes count from 1")
}

fn incoming(from: usize, message: Message<String>) -> Event<String> {
    Event::Incoming(Incoming { from: id(from), message })
}

impl Cluster {
    fn leads(&self, node: usize) -> bool {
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
                        if !self.split || (node != 0 && to != 0) {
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
    for lease in [0, 6] {
        println!("With a lease of {lease} ticks:");
        read_after_late_answer(lease);
    }
}

/// Runs the scenario with a lease of `lease` ticks. The election timeout is at least 10 ticks and
/// the heartbeat interval is 1, so the library allows leases of up to 8 ticks.
fn read_after_late_answer(lease: u64) {
    let config = EngineConfig::default().with_lease_duration_ticks(lease);
    let node =
        |node| Engine::with_config(id(node), (0..3).map(id), Box::new(StaticEnv(10)), 1, config);
    let nodes = (0..3).map(node).collect();
    let mut cluster = Cluster { nodes, applied: vec![Vec::new(); 3], split: false };
    while !cluster.leads(0) {
        cluster.step(0, Event::Tick);
    }
    cluster.step(0, Event::ClientProposal("x = 1".to_owned()));
    println!("  n1 leads and has applied {:?}", cluster.applied[0]);

    let heartbeat = message_to(cluster.nodes[0].step(Event::Tick), 1).expect("a heartbeat");
    let answer = message_to(cluster.nodes[1].step(incoming(0, heartbeat)), 0).expect("an answer");
    println!("  n2 responds to a heartbeat from n1, but the response is delayed");

    cluster.split = true;
    while !cluster.leads(1) && !cluster.leads(2) {
        (0..3).for_each(|node| cluster.step(node, Event::Tick));
    }
    let new = if cluster.leads(1) { 1 } else { 2 };
    cluster.step(new, Event::ClientProposal("x = 2".to_owned()));
    println!("  n1 is partitioned; n{} leads and has applied {:?}", new + 1, cluster.applied[new]);

    let (read, answer) = (Event::ProposeRead { id: 7 }, incoming(1, answer));
    let events = if lease == 0 { [read, answer] } else { [answer, read] };
    for event in events {
        let what = if matches!(event, Event::ProposeRead { .. }) {
            "a read request"
        } else {
            "the delayed response"
        };
        let actions = cluster.nodes[0].step(event);
        let ready = actions.contains(&Action::ReadReady { id: 7 });
        println!(
            "  n1 receives {what}{}",
            if ready { ", and allows the read to proceed" } else { "" }
        );
    }
    println!("  the read returns {:?}", cluster.applied[0]);
}
