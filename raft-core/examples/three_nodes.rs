//! A minimal three-node cluster in one process. It elects a leader and commits a command, then
//! loses that leader, commits another command and performs a read.

use raft_core::{
    Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant, Node,
    NodeId, Options, Output, Role, notification, request_result,
};

struct Cluster {
    nodes: Vec<Node>,
    machines: Vec<Vec<String>>, // the commands that each node has applied
    now: Instant,
    down: Option<usize>,
}

impl Cluster {
    /// Handles all outputs of node `at`: acknowledges writes immediately, applies committed entries
    /// and delivers messages.
    fn drain(&mut self, at: usize) {
        while let Some(output) = self.nodes[at].poll() {
            let (to, input) = match output {
                Output::Persist(write) => (at, Input::Persisted(write.ack)),
                Output::Apply(apply) => {
                    let commands =
                        apply.commands().map(|(_, command)| command.entry.payload.to_vec());
                    self.machines[at]
                        .extend(commands.filter_map(|bytes| String::from_utf8(bytes).ok()));
                    (at, Input::Applied(apply.last()))
                }
                Output::Send(envelope) => (envelope.to.0 as usize - 1, Input::Receive(envelope)),
                Output::ReadReady { index, .. } => {
                    println!("n{} reads at index {index}: {:?}", at + 1, self.machines[at]);
                    continue;
                }
                Output::Halted(reason) => panic!("n{} halted: {reason}", at + 1),
                request_result!() | notification!() => continue,
                Output::ReadEntries(_)
                | Output::CompactTo(_)
                | Output::TakeSnapshot { .. }
                | Output::SendSnapshot(_)
                | Output::InstallSnapshot(_)
                | Output::DiscardSnapshot(_) => {
                    unreachable!("the log is too short; raft-core/tokio-driver handles these")
                }
            };

            if self.down != Some(to) {
                let _rejected = self.nodes[to].step(self.now, input);
                self.drain(to);
            }
        }
    }

    /// Advances time to the earliest deadline of any running node, and ticks all running nodes.
    fn tick(&mut self) {
        let running: Vec<usize> = (0..3).filter(|at| self.down != Some(*at)).collect();
        self.now =
            running.iter().filter_map(|at| self.nodes[*at].deadline()).min().expect("one is up");
        for at in running {
            self.nodes[at].step(self.now, Input::Tick).expect("time passes");
            self.drain(at);
        }
    }

    fn leader(&self) -> Option<usize> {
        (0..3).find(|at| self.down != Some(*at) && self.nodes[*at].role() == Role::Leader)
    }

    /// Waits for a leader, proposes `command` to it, and waits until the leader has applied it.
    /// Returns the leader's position in the node list.
    fn write(&mut self, command: &'static str) -> usize {
        let leader = loop {
            match self.leader() {
                Some(leader) => break leader,
                None => self.tick(),
            }
        };

        self.nodes[leader].propose(self.now, command.into()).expect("it leads");
        self.drain(leader);
        while self.machines[leader].last().is_none_or(|last| last != command) {
            self.tick();
        }

        println!("n{} leads term {}: applied {command:?}", leader + 1, self.nodes[leader].term());
        leader
    }
}

fn main() {
    let voters = Configuration::new((1..=3).map(NodeId)).expect("three voters");
    let node = |id| {
        let disk = HardState::new(ClusterId(1), GroupId(1), NodeId(id), Incarnation(1));
        let boot = Boot::new(BootId(1), id, disk, voters.clone());
        Node::boot(Options::default(), boot, Instant(0)).expect("a fresh disk")
    };
    let nodes = (1..=3).map(node).collect();
    let machines = vec![Vec::new(); 3];
    let mut cluster = Cluster { nodes, machines, now: Instant(0), down: None };

    let first = cluster.write("x = 1");
    cluster.down = Some(first);

    let second = cluster.write("y = 2");
    cluster.nodes[second].read(cluster.now).expect("it leads");
    cluster.drain(second);
}
