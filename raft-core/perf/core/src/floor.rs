//! The baseline ("floor") benchmark, which exchanges the same messages as raft-core but runs no
//! protocol logic.
//!
//! There are two variants. The bare one creates a batch, sends it, acknowledges it and applies it.
//! The one "with lanes" also models the driver interface: each step is an output that is polled
//! from a queue, writes and applies are acknowledged, and the commit index is piggybacked on the
//! next append. The cost of any real protocol comes on top of this. Logs are bounded as in the
//! raft-core benchmark.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;

use super::{
    cell::{Cell, Machine, Outcome},
    clock,
    ours::LOG_BOUND,
};

enum Chunk {
    One(Bytes),
    Many(Vec<Bytes>),
}

impl Chunk {
    fn payloads(&self) -> &[Bytes] {
        match self {
            Self::One(payload) => core::slice::from_ref(payload),
            Self::Many(payloads) => payloads,
        }
    }
}

/// A message, padded to the size of a real one with its sender, recipient and group identifiers.
struct Message {
    identity: [u64; 16],
    to: usize,
    from: usize,
    run: Option<Arc<Chunk>>,
    /// In a response, the number of entries that the sender has. In an append, the number of
    /// committed entries.
    upto: u64,
}

impl Message {
    fn boxed(from: usize, to: usize, run: Option<Arc<Chunk>>, upto: u64) -> Box<Self> {
        Box::new(Self { identity: [upto; 16], to, from, run, upto })
    }
}

enum Output {
    Persist { sequence: u64, run: Arc<Chunk> },
    Send(Box<Message>),
    Apply { run: Arc<Chunk>, last: u64 },
}

#[derive(Default)]
struct Server {
    log: VecDeque<Arc<Chunk>>,
    log_len: u64,
    last: u64,
    durable: u64,
    committed: u64,
    applied: u64,
    matched: Vec<u64>,
    unapplied: VecDeque<(Arc<Chunk>, u64)>,
    outbox: VecDeque<Output>,
    disk: VecDeque<Arc<Chunk>>,
    disk_len: u64,
    sequence: u64,
    machine: Machine,
}

/// Appends `run`, and drops the oldest runs while the log has more than [`LOG_BOUND`] entries.
fn push_bounded(log: &mut VecDeque<Arc<Chunk>>, log_len: &mut u64, run: Arc<Chunk>) {
    *log_len += run.payloads().len() as u64;
    log.push_back(run);
    while *log_len > LOG_BOUND {
        let Some(oldest) = log.pop_front() else { return };
        *log_len -= oldest.payloads().len() as u64;
    }
}

impl Server {
    fn apply(&mut self, run: &Chunk) {
        run.payloads().iter().for_each(|payload| self.machine.apply(payload));
    }
}

struct Cluster {
    servers: Vec<Server>,
    /// The messages in flight to each server.
    inboxes: Vec<VecDeque<Box<Message>>>,
    /// Whether outputs go through an output queue, as they do with a real driver.
    queues_outputs: bool,
}

impl Cluster {
    fn quorum_index(&self) -> u64 {
        let mut matched: Vec<u64> = self.servers[0].matched.clone();
        matched.sort_unstable();
        matched[(matched.len() - 1) / 2]
    }

    fn append(&mut self, at: usize, run: Arc<Chunk>) {
        let queues_outputs = self.queues_outputs;
        let server = &mut self.servers[at];
        server.last += run.payloads().len() as u64;
        push_bounded(&mut server.log, &mut server.log_len, Arc::clone(&run));

        if queues_outputs {
            server.unapplied.push_back((Arc::clone(&run), server.last));
            server.sequence += 1;
            server.outbox.push_back(Output::Persist { sequence: server.sequence, run });
        } else {
            server.apply(&run);
        }
    }

    fn propose(&mut self, chunk: Chunk) {
        let run = Arc::new(chunk);
        self.append(0, Arc::clone(&run));
        let committed = self.servers[0].committed;
        for to in 1..self.servers.len() {
            self.send(Message::boxed(0, to, Some(Arc::clone(&run)), committed));
        }
    }

    fn send(&mut self, message: Box<Message>) {
        if self.queues_outputs {
            self.servers[message.from].outbox.push_back(Output::Send(message));
        } else {
            self.inboxes[message.to].push_back(message);
        }
    }

    fn commit(&mut self, at: usize, upto: u64) {
        let server = &mut self.servers[at];
        server.committed = server.committed.max(upto);

        let ready = server.committed.min(server.durable);
        while let Some((run, last)) = server.unapplied.pop_front() {
            if last > ready {
                server.unapplied.push_front((run, last));
                break;
            }
            server.outbox.push_back(Output::Apply { run, last });
        }
    }

    fn drain(&mut self, at: usize) {
        while let Some(output) = self.servers[at].outbox.pop_front() {
            let server = &mut self.servers[at];
            match output {
                Output::Send(message) => self.inboxes[message.to].push_back(message),
                Output::Apply { run, last } => {
                    server.apply(&run);
                    server.applied = last;
                }
                Output::Persist { sequence, run } => {
                    assert_eq!(sequence, server.sequence, "one write at a time");
                    push_bounded(&mut server.disk, &mut server.disk_len, run);
                    server.durable = server.last;

                    let durable = server.durable;
                    if at == 0 {
                        self.on_matched(0, durable);
                    } else {
                        let committed = server.committed;
                        self.send(Message::boxed(at, 0, None, durable));
                        self.commit(at, committed);
                    }
                }
            }
        }
    }

    fn on_matched(&mut self, from: usize, upto: u64) {
        self.servers[0].matched[from] = upto;
        if self.queues_outputs {
            let reached = self.quorum_index();
            self.commit(0, reached);
        }
    }

    /// Delivers the pending messages to the followers, and then their responses to the leader.
    fn deliver_all(&mut self) {
        (1..self.servers.len()).for_each(|at| self.deliver(at));
        self.deliver(0);
    }

    fn deliver(&mut self, at: usize) {
        while let Some(mut message) = self.inboxes[at].pop_front() {
            let Message { from, to, upto, .. } = *message;
            assert_eq!(message.identity[from], upto, "nobody else wrote it");

            match message.run.take() {
                Some(run) => {
                    self.append(to, run);
                    if self.queues_outputs {
                        self.commit(to, upto);
                    } else {
                        let last = self.servers[to].last;
                        self.send(Message::boxed(to, from, None, last));
                    }
                }
                None if to == 0 => self.on_matched(from, upto),
                None => self.commit(to, upto),
            }
        }
        self.drain(at);
    }

    fn run(&mut self, payloads: Vec<Bytes>, per_round: usize) {
        let mut payloads = payloads.into_iter();
        while payloads.len() > 0 {
            let chunk = match per_round {
                1 => payloads.next().map(Chunk::One),
                _ => Some(Chunk::Many(payloads.by_ref().take(per_round).collect())),
            };
            let Some(chunk) = chunk else { break };
            self.propose(chunk);
            self.drain(0);
            self.deliver_all();
        }

        // Send the final commit index to the followers.
        let committed = self.servers[0].committed;
        for to in 1..self.servers.len() {
            self.inboxes[to].push_back(Message::boxed(0, to, None, committed));
        }
        self.deliver_all();
    }
}

/// Performs one measured run. Pipelining makes no difference here, because nothing waits for a
/// response.
pub(crate) fn measure(cell: Cell, payloads: Vec<Bytes>, queues_outputs: bool) -> Outcome {
    let servers = (0..cell.nodes)
        .map(|_| Server { matched: vec![0; cell.nodes], ..Server::default() })
        .collect();
    let inboxes = (0..cell.nodes).map(|_| VecDeque::new()).collect();
    let mut cluster = Cluster { servers, inboxes, queues_outputs };

    let nanos = clock::nanos(|| cluster.run(payloads, cell.per_round));
    Outcome { nanos, machines: cluster.servers.iter().map(|server| server.machine).collect() }
}
