//! Logs the reasons for a node's decisions by turning each `Note` into a `tracing` event, inside a
//! span that identifies the node.
//!
//! Three nodes run in one process. The leader is partitioned away with a command that it has not
//! replicated, another node is elected, and the old leader rejoins. The example ignores `RUST_LOG`
//! and prints everything at debug level and above.

use std::collections::VecDeque;

use raft_core::{
    Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant, Node,
    NodeId, Note, Options, Output, Role, notification, request_result,
};
use tracing::{Level, debug, error, info, warn};

/// Logs one of the node's diagnostic notes as a `tracing` event, at a log level that reflects how
/// much operator attention it needs. Copy this function into your own driver.
fn trace(note: Note) {
    match note {
        Note::VoteGranted { candidate } => info!(%candidate, "vote granted"),
        Note::AlreadyVoted { candidate, holder } => {
            debug!(%candidate, %holder, "vote refused: it is another's");
        }
        Note::LogBehind { candidate, ours } => {
            debug!(%candidate, %ours, "vote refused: log behind");
        }
        Note::LeaderAlive { candidate } => debug!(%candidate, "ignored: a leader is alive"),
        Note::AppendRefused { previous, hint } => debug!(%previous, %hint, "append refused"),
        Note::Truncated { from } => warn!(%from, "a suffix that was never committed is removed"),
        Note::SnapshotJudged { index, taken } => info!(%index, taken, "snapshot judged"),
        Note::TermsFull { runs } => error!(runs, "the index of terms is full: take a snapshot"),
        Note::QuorumLost { term } => warn!(%term, "no quorum answers: stepping down"),
        // Any other note, including kinds added in later releases.
        other => debug!(note = ?other, "note"),
    }
}

struct Cluster {
    nodes: Vec<Node>,
    now: Instant,
    partitioned: Option<usize>,
}

impl Cluster {
    /// Gives an input to the node at `index`, and processes all resulting outputs and messages
    /// until the cluster is idle.
    fn step(&mut self, index: usize, input: Input) {
        let mut queue = VecDeque::from([(index, input)]);
        while let Some((index, input)) = queue.pop_front() {
            let node = &mut self.nodes[index];
            let span = tracing::info_span!("raft", node = %node.id(), term = %node.term());
            let _inside = span.enter();
            if let Err(refused) = node.step(self.now, input) {
                debug!(%refused, "input refused");
            }

            while let Some(output) = node.poll() {
                match output {
                    Output::Persist(write) => queue.push_back((index, Input::Persisted(write.ack))),
                    Output::Apply(apply) => {
                        let Some(last) = apply.entries.last() else { continue };
                        info!(upto = %last, "applied");
                        queue.push_back((index, Input::Applied(last.index)));
                    }
                    Output::Send(envelope) => {
                        let to = envelope.to.0 as usize - 1;
                        if self.partitioned != Some(index) && self.partitioned != Some(to) {
                            queue.push_back((to, Input::Receive(envelope)));
                        }
                    }
                    Output::RoleChanged { role, term } => info!(%role, %term, "role changed"),
                    Output::Note(note) => trace(*note),
                    Output::Halted(reason) => panic!("the node halted: {reason}"),
                    request_result!() | notification!() => {}
                    Output::ReadEntries(_)
                    | Output::CompactTo(_)
                    | Output::TakeSnapshot { .. }
                    | Output::SendSnapshot(_)
                    | Output::InstallSnapshot(_)
                    | Output::DiscardSnapshot(_) => {
                        unreachable!("the log is too short; raft-core/tokio-driver handles these")
                    }
                }
            }
        }
    }

    /// Advances time until `done` returns true.
    fn run(&mut self, done: impl Fn(&Self) -> bool) {
        while !done(self) {
            self.now = self.nodes.iter().filter_map(Node::deadline).min().expect("they wait");
            for index in 0..self.nodes.len() {
                self.step(index, Input::Tick);
            }
        }
    }

    fn leader(&self) -> Option<usize> {
        let is_leader = |index: &usize| self.nodes[*index].role() == Role::Leader;
        (0..self.nodes.len()).find(|index| self.partitioned != Some(*index) && is_leader(index))
    }
}

fn main() {
    tracing_subscriber::fmt().with_max_level(Level::DEBUG).without_time().with_target(false).init();
    let mut options = Options::default();
    options.notes = true;
    let voters = Configuration::new((1..=3).map(NodeId)).expect("three voters");
    let node = |id| {
        let disk = HardState::new(ClusterId(1), GroupId(1), NodeId(id), Incarnation(1));
        let boot = Boot::new(BootId(1), id, disk, voters.clone());
        Node::boot(options.clone(), boot, Instant(0)).expect("a fresh disk")
    };

    let mut cluster =
        Cluster { nodes: (1..=3).map(node).collect(), now: Instant(0), partitioned: None };
    cluster.run(|cluster| cluster.leader().is_some());

    let first = cluster.leader().expect("just seen");
    cluster.partitioned = Some(first);
    cluster.step(first, Input::Propose("only here".into()));

    cluster.run(|cluster| cluster.leader().is_some());
    let second = cluster.leader().expect("just seen");
    cluster.step(second, Input::Propose("everywhere".into()));

    cluster.partitioned = None;
    let end = cluster.nodes[second].last().index;
    cluster.run(|cluster| cluster.nodes.iter().all(|node| node.applied() == end));
}
