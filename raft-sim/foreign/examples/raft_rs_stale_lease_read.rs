//! Shows, without the simulator, that a `ReadOnlyOption::LeaseBased` read in `raft` 0.7.0 can miss
//! a committed write even when all clocks agree.
//!
//! The library's documentation warns only about clock drift: "leader might keep the lease longer
//! than it should". However, a leader checks its quorum only once per election timeout. If it is
//! partitioned just after the first responses of such a period, it remains leader for almost two
//! election timeouts, while the other nodes elect a new leader after one.

use raft::{Config, RawNode, ReadOnlyOption, StateRole, eraftpb::Message, storage::MemStorage};

const ELECTION_TICKS: usize = 10;
/// The timeout of n3, which is longer so that n2 wins the second election.
const SLOW_ELECTION_TICKS: usize = 15;

fn node(id: u64, timeout: usize) -> RawNode<MemStorage> {
    let config = Config {
        id,
        election_tick: ELECTION_TICKS,
        heartbeat_tick: 1,
        // Allow only one timeout value, so that the example is deterministic.
        min_election_tick: timeout,
        max_election_tick: timeout + 1,
        check_quorum: true,
        read_only_option: ReadOnlyOption::LeaseBased,
        ..Config::default()
    };
    let storage = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
    RawNode::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!())).unwrap()
}

/// Processes every pending `Ready` of `node` as the library documents, and returns the outgoing
/// messages.
fn process_ready(node: &mut RawNode<MemStorage>) -> Vec<Message> {
    let mut sent = Vec::new();
    while node.has_ready() {
        let mut ready = node.ready();
        sent.extend(ready.take_messages());
        for read in ready.take_read_states() {
            println!("n{} serves a read at index {}", node.raft.id, read.index);
        }

        node.mut_store().wl().append(ready.entries()).unwrap();
        if let Some(hard_state) = ready.hs() {
            node.mut_store().wl().set_hardstate(hard_state.clone());
        }

        sent.extend(ready.take_persisted_messages());
        sent.extend(node.advance(ready).take_messages());
        node.advance_apply();
    }
    sent
}

/// Delivers messages until none are left. Messages to a node that is not in `nodes` are dropped.
fn deliver_all(nodes: &mut [RawNode<MemStorage>]) {
    loop {
        let sent: Vec<_> = nodes.iter_mut().flat_map(process_ready).collect();
        if sent.is_empty() {
            return;
        }
        for message in sent {
            if let Some(to) = nodes.iter_mut().find(|node| node.raft.id == message.to) {
                to.step(message).unwrap();
            }
        }
    }
}

fn main() {
    let mut nodes =
        [node(1, ELECTION_TICKS), node(2, ELECTION_TICKS), node(3, SLOW_ELECTION_TICKS)];
    nodes[0].campaign().unwrap();
    deliver_all(&mut nodes);

    // The responses to this heartbeat let n1 pass its next quorum check.
    for node in &mut nodes {
        node.tick();
    }
    deliver_all(&mut nodes);

    println!("n1 is the leader, and is partitioned from now on");
    let mut ticks = 0;
    while nodes[1].raft.state != StateRole::Leader {
        ticks += 1;
        for node in &mut nodes {
            node.tick();
        }
        deliver_all(&mut nodes[1..]);
    }

    nodes[1].propose(vec![], b"a write".to_vec()).unwrap();
    deliver_all(&mut nodes[1..]);
    println!(
        "{ticks} ticks later n2 leads and has committed up to {}",
        nodes[1].raft.raft_log.committed
    );

    nodes[0].read_index(b"a read".to_vec());
    deliver_all(&mut nodes[..1]);
}
