//! Shows that the `yggr` 0.1.0 runtime can report a lost write to the client as applied. The
//! example runs three nodes in one process and partitions the leader. It does not use the
//! simulator.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use tokio::sync::mpsc;
use yggr::{
    Config, DecodeError, Node, NodeId, Role, StateMachine, Storage, StoredHardState,
    StoredSnapshot, Transport, storage::RecoveredState,
};
use yggr_core::{Incoming, LogEntry, LogIndex, Message};

const TICK_INTERVAL: Duration = Duration::from_millis(10);
/// Matches no node, because ids start at 1.
const NO_NODE: u64 = 0;

/// A state machine that records the commands that it applies.
#[derive(Default)]
struct Machine(Vec<String>);

impl StateMachine for Machine {
    type Command = String;
    type Response = String;

    fn encode_command(command: &String) -> Vec<u8> {
        command.clone().into()
    }

    fn decode_command(bytes: &[u8]) -> Result<String, DecodeError> {
        Ok(String::from_utf8_lossy(bytes).into_owned())
    }

    fn apply(&mut self, command: String) -> String {
        self.0.push(command.clone());
        format!("applied `{command}`")
    }
}

/// A storage that discards all writes. This is safe because no node restarts.
struct Disk;

impl Storage<Vec<u8>> for Disk {
    type Error = !;

    async fn recover(&mut self) -> Result<RecoveredState<Vec<u8>>, !> {
        Ok(RecoveredState::default())
    }

    async fn persist_hard_state(&mut self, _: StoredHardState) -> Result<(), !> {
        Ok(())
    }

    async fn append_log(&mut self, _: Vec<LogEntry<Vec<u8>>>) -> Result<(), !> {
        Ok(())
    }

    async fn truncate_log(&mut self, _: LogIndex) -> Result<(), !> {
        Ok(())
    }

    async fn persist_snapshot(&mut self, _: StoredSnapshot) -> Result<(), !> {
        Ok(())
    }
}

/// A transport over in-process channels that drops all messages to and from the partitioned node.
struct Link {
    id: NodeId,
    /// The id of the partitioned node, or `NO_NODE`.
    partitioned: Arc<AtomicU64>,
    inbox: mpsc::UnboundedReceiver<Incoming<Vec<u8>>>,
    inboxes: Vec<mpsc::UnboundedSender<Incoming<Vec<u8>>>>,
}

impl Transport<Vec<u8>> for Link {
    type Error = !;

    async fn send(&self, to: NodeId, message: Message<Vec<u8>>) -> Result<(), !> {
        let partitioned = self.partitioned.load(SeqCst);
        if self.id.get() != partitioned && to.get() != partitioned {
            let incoming = Incoming { from: self.id, message };
            // Sending fails if the receiving node has stopped.
            let _ = self.inboxes[to.get() as usize - 1].send(incoming);
        }
        Ok(())
    }

    async fn recv(&mut self) -> Option<Incoming<Vec<u8>>> {
        self.inbox.recv().await
    }
}

/// Waits until a node other than `excluded` is leader, and returns that node.
async fn wait_for_leader(nodes: &[Node<Machine>], excluded: u64) -> Node<Machine> {
    loop {
        for node in nodes {
            let status = node.status().await.expect("a running node");
            if status.role == Role::Leader && status.node_id.get() != excluded {
                println!("n{} leads term {}", status.node_id.get(), status.current_term.get());
                return node.clone();
            }
        }
        tokio::time::sleep(TICK_INTERVAL).await;
    }
}

async fn start_cluster(partitioned: &Arc<AtomicU64>) -> Vec<Node<Machine>> {
    let ids: Vec<NodeId> = (1..=3).filter_map(NodeId::new).collect();
    let (inboxes, receivers): (Vec<_>, Vec<_>) =
        ids.iter().map(|_| mpsc::unbounded_channel()).unzip();

    let mut nodes = Vec::new();
    for (id, inbox) in ids.iter().copied().zip(receivers) {
        let mut config = Config::new(id, ids.iter().copied().filter(|peer| *peer != id));
        config.tick_interval = TICK_INTERVAL;
        let link = Link { id, partitioned: partitioned.clone(), inbox, inboxes: inboxes.clone() };
        nodes.push(Node::start(config, Machine::default(), Disk, link).await.expect("a node"));
    }
    nodes
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let partitioned = Arc::new(AtomicU64::new(NO_NODE));
    let nodes = start_cluster(&partitioned).await;
    let old_leader = wait_for_leader(&nodes, NO_NODE).await;
    old_leader.propose("first".to_owned()).await.expect("a majority");

    let old_id = old_leader.status().await.expect("a running node").node_id.get();
    partitioned.store(old_id, SeqCst);
    println!("n{old_id} is partitioned, and clients propose `lost 0` and `lost 1`");
    let clients = ["lost 0", "lost 1"].map(|command| {
        let node = old_leader.clone();
        (command, tokio::spawn(async move { node.propose(command.to_owned()).await }))
    });

    // The new leader's no-op entry replaces `lost 0`, and its first command replaces `lost 1`.
    let new_leader = wait_for_leader(&nodes, old_id).await;
    println!("the client of `kept` receives {:?}", new_leader.propose("kept".to_owned()).await);

    println!("n{old_id} is reconnected");
    partitioned.store(NO_NODE, SeqCst);
    for (command, client) in clients {
        println!("the client of `{command}` receives {:?}", client.await.expect("a running node"));
    }

    let applied = new_leader.read_linearizable(|machine: &Machine| machine.0.clone()).await;
    println!("applied commands: {:?}", applied.expect("a leader"));
}
