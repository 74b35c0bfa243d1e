//! Benchmarks for costs other than steady-state replication: idle ticks, many groups, catching up a
//! lagging follower, a long log, and the state machine layer.

use std::{collections::VecDeque, hint::black_box, sync::Arc};

use raft_core::{Envelope, Input, Instant, Node, Options, Output, Rejected, Role};

use super::{cell::payloads, clock, layer, ours, raft_rs};

/// One row of the second results table, with times in picoseconds.
#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct Cost {
    pub(crate) name: String,
    /// The measured time for each round.
    pub(crate) picos: Vec<u64>,
    /// The target that the time should not exceed, if there is one.
    pub(crate) goal: Option<u64>,
}

const PICOS_PER_NANO: u64 = 1_000;
const PICOS_PER_MILLI: u64 = 1_000_000_000;

/// Runs all benchmarks of the second results table.
pub(crate) fn all(rounds: usize) -> Vec<Cost> {
    let mut costs: Vec<Cost> = ticks(rounds).into();
    costs.extend(groups(rounds));
    costs.extend(catch_up(rounds));
    costs.extend(long_log(rounds));
    costs.extend(layer::all(rounds));
    costs
}

/// Measures `round`, which returns picoseconds, `rounds` times after one warm-up call.
pub(crate) fn cost(
    name: &str,
    goal: Option<u64>,
    rounds: usize,
    mut round: impl FnMut() -> u64,
) -> Cost {
    let name = String::from(name);
    Cost { name, picos: (0..=rounds).map(|_| round()).skip(1).collect(), goal }
}

/// Measures the cost of a tick on an idle follower that has a leader.
fn ticks(rounds: usize) -> [Cost; 2] {
    const TICKS: u64 = 2_000_000;

    let cluster = ours::Cluster::elected(3, ours::LOG_BOUND, ours::Shared);
    let mut node: Node = cluster.node(1).clone();
    // Use the instant just before the next deadline, because a time in the past would exercise a
    // different code path.
    let now = node.deadline().map_or(Instant(1), |due| Instant(due.0 - 1));

    let stepped =
        cost("a tick with nothing due, stepped", Some(10 * PICOS_PER_NANO), rounds, || {
            let nanos = clock::nanos(|| {
                for _ in 0..TICKS {
                    let node = black_box(&mut node);
                    node.step(now, Input::Tick).expect("time passes");
                    assert!(node.poll().is_none(), "nothing was due");
                }
            });
            nanos * PICOS_PER_NANO / TICKS
        });

    let compared =
        cost("the same, the caller compares `deadline()`", Some(PICOS_PER_NANO), rounds, || {
            let nanos = clock::nanos(|| {
                for _ in 0..TICKS {
                    assert!(!is_due(black_box(&node), now), "nothing was due");
                }
            });
            nanos * PICOS_PER_NANO / TICKS
        });

    [stepped, compared]
}

const GROUPS: usize = 10_000;
const NODES: usize = 3;
/// The number of ticks per round. Leaders send a heartbeat on every second tick.
const TICKS: u64 = 20;
/// The number of ticks after the elections, by which all groups have become idle.
const WARM_UP_TICKS: usize = 20;

/// Measures ticking every node of many idle groups, including the leaders' heartbeats and the
/// followers' responses.
fn groups(rounds: usize) -> [Cost; 3] {
    let mut ours = CoreGroups::elected();
    let mut measure_ticks = |name: &str, needs_tick: fn(&Node, Instant) -> bool| {
        cost(name, Some(6 * PICOS_PER_MILLI), rounds, || {
            clock::nanos(|| (0..TICKS).for_each(|_| ours.tick(needs_tick))) * PICOS_PER_NANO / TICKS
        })
    };
    let stepped = measure_ticks("a full tick of 10,000 groups of 3", |_, _| true);
    let compared = measure_ticks("the same, the host compares `deadline()`", is_due);
    drop(ours);

    let mut theirs = RaftRsGroups::elected();
    let peer = cost("the same with raft 0.7, which has none", None, rounds, || {
        clock::nanos(|| (0..TICKS).for_each(|_| theirs.tick())) * PICOS_PER_NANO / TICKS
    });
    [stepped, compared, peer]
}

fn is_due(node: &Node, now: Instant) -> bool {
    node.deadline().is_some_and(|at| at <= now)
}

struct CoreGroups {
    nodes: Vec<Node>,
    now: Instant,
    queue: VecDeque<Box<Envelope>>,
}

impl CoreGroups {
    fn elected() -> Self {
        let group = |number| (1..=NODES as u64).map(move |id| (number, id));
        let options = Arc::new(Options::default());
        let node = |(number, id)| ours::fresh(Arc::clone(&options), number, id, NODES);
        let nodes = (0..GROUPS as u64).flat_map(group).map(node).collect();
        let mut groups = Self { nodes, now: Instant(0), queue: VecDeque::new() };

        for at in (0..groups.nodes.len()).step_by(NODES) {
            while groups.nodes[at].role() != Role::Leader {
                groups.now = groups.nodes[at].deadline().unwrap_or_default().max(groups.now);
                groups.step(at, Input::Tick);
            }
        }

        // Commit each leader's first entry and let the followers learn of it, so that the groups
        // are idle afterwards.
        for _ in 0..WARM_UP_TICKS {
            groups.tick(is_due);
        }
        groups
    }

    /// Advances time by half a heartbeat interval, and ticks each node for which `needs_tick` is
    /// true.
    fn tick(&mut self, needs_tick: impl Fn(&Node, Instant) -> bool) {
        self.now = self.now.plus(Options::default().heartbeat_ns / 2);
        for at in 0..self.nodes.len() {
            if needs_tick(&self.nodes[at], self.now) {
                self.step(at, Input::Tick);
            }
        }
    }

    /// Gives an input to one node, and delivers all resulting messages within its group.
    fn step(&mut self, at: usize, input: Input) {
        let group = at / NODES * NODES;
        self.settle(at, input);
        while let Some(envelope) = self.queue.pop_front() {
            let to = group + usize::try_from(envelope.to.0).unwrap_or(0) - 1;
            self.settle(to, Input::Receive(envelope));
        }
    }

    #[inline(always)]
    fn settle(&mut self, at: usize, input: Input) {
        let node = &mut self.nodes[at];
        // Responses that arrive after an election has been decided are rejected as stale.
        if let Err(rejected) = node.step(self.now, input) {
            assert_eq!(rejected, Rejected::Stale, "nothing else is refused");
        }

        while let Some(output) = node.poll() {
            let input = match output {
                Output::Send(envelope) => {
                    self.queue.push_back(envelope);
                    continue;
                }
                Output::Persist(write) => Input::Persisted(write.ack),
                Output::Apply(apply) => {
                    Input::Applied(apply.entries.last().unwrap_or_default().index)
                }
                _ => continue,
            };
            node.step(self.now, input).expect("what it asked for was done");
        }
    }
}

struct RaftRsGroups {
    nodes: Vec<raft_rs::Server>,
    queue: VecDeque<raft::prelude::Message>,
}

impl RaftRsGroups {
    fn elected() -> Self {
        let nodes = (0..GROUPS)
            .flat_map(|_| (1..=NODES as u64).map(|id| raft_rs::fresh(id, NODES)))
            .collect();
        let mut groups = Self { nodes, queue: VecDeque::new() };

        for at in (0..groups.nodes.len()).step_by(NODES) {
            groups.nodes[at].node.campaign().expect("it may campaign");
            groups.settle(at);
        }

        for _ in 0..WARM_UP_TICKS {
            groups.tick();
        }
        groups
    }

    fn tick(&mut self) {
        for at in 0..self.nodes.len() {
            self.nodes[at].node.tick();
            self.settle(at);
        }
    }

    fn settle(&mut self, at: usize) {
        let group = at / NODES * NODES;
        let queue = &mut self.queue;
        self.nodes[at].drain(|message| queue.push_back(message));

        while let Some(message) = self.queue.pop_front() {
            let to = group + usize::try_from(message.to).unwrap_or(0) - 1;
            self.nodes[to].node.step(message).expect("nothing is refused");
            let queue = &mut self.queue;
            self.nodes[to].drain(|message| queue.push_back(message));
        }
    }
}

/// Measures catching up a follower that has missed a million entries.
fn catch_up(rounds: usize) -> Vec<Cost> {
    const MISSED: usize = 1_000_000;

    // The leader takes the entries either from its in-memory log tail or from disk through
    // `ReadEntries`.
    let feeds = [("from memory", u64::MAX), ("from disk", ours::LOG_BOUND)];

    let mut costs = Vec::new();
    for (feed, tail) in feeds {
        for per_round in [1, 64] {
            let name = format!(
                "catching up 1,000,000 entries {feed}, written {per_round} at a time, an entry"
            );
            costs.push(cost(&name, None, rounds.min(5), || {
                let mut cluster = ours::Cluster::elected(3, tail, ours::Shared);
                cluster.keep_disk();
                cluster.set_last_partitioned(true);
                cluster.run(payloads(MISSED, 16), per_round, 1);

                cluster.set_last_partitioned(false);
                clock::nanos(|| cluster.finish(MISSED as u64)) * PICOS_PER_NANO / MISSED as u64
            }));
        }
    }
    costs
}

/// Measures the same workload on a short log and on a long one.
fn long_log(rounds: usize) -> [Cost; 2] {
    const STEP: usize = 200_000;

    let mut cluster = ours::Cluster::elected(3, ours::LOG_BOUND, ours::Shared);
    let mut step = |rounds: usize, name: &str| {
        cost(name, None, rounds, || {
            let payloads = payloads(STEP, 16);
            clock::nanos(|| cluster.run(payloads, 64, 1)) * PICOS_PER_NANO / STEP as u64
        })
    };

    let short = step(rounds, "64 at a time on a young log, an entry");
    step(40, ""); // only grows the log
    [short, step(rounds, "64 at a time after 8 million entries, an entry")]
}
