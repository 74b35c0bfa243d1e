//! Runs TiKV's `raft` 0.7 in `raft-sim`, in three documented modes of use.
//!
//! - `raft-rs` follows the documented `Ready` steps and reads with `ReadOnlyOption::Safe`.
//! - `raft-rs-lease` reads with `LeaseBased` instead.
//! - `raft-rs-async` processes all pending inputs, advances each `Ready` with
//!   `advance_append_async`, and then reports once that the writes are durable.

use raft::{
    GetEntriesContext, INVALID_ID, RaftState, RawNode, ReadOnlyOption, Ready, SnapshotStatus,
    StateRole, Storage,
    eraftpb::{self as pb, MessageType},
    storage::MemStorage,
};
use raft_sim::host::*;

/// Variant numbers follow the order of the system names in `main`. Variant 0 is `raft-rs`.
const LEASE: u8 = 1;
const ASYNC: u8 = 2;

/// The minimum election timeout. The randomized timeout is less than twice as long.
const ELECTION_TICKS: u64 = 10;
/// The multiplier of Fibonacci hashing, which mixes its input into the high bits of the product.
const HASH_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The library's `MemStorage` plus the state machine snapshot, which `MemStorage` does not store.
struct Store {
    log: MemStorage,
    snapshot: pb::Snapshot,
}

impl Store {
    fn recover(restart: &Restart<'_>) -> raft::Result<Self> {
        let voters: Vec<u64> = restart.voters.iter().map(|voter| voter.0).collect();
        let learners: Vec<u64> = Vec::new();
        let log = MemStorage::new_with_conf_state((voters, learners));

        let snapshot = restart.snapshot.as_ref().map(pb_snapshot).unwrap_or_default();
        let snapshot_index = snapshot.get_metadata().index;
        if snapshot_index > 0 {
            log.wl().apply_snapshot(snapshot.clone())?;
        }

        let entries: Vec<_> = restart.log.iter().map(pb_entry).collect();
        log.wl().append(&entries)?;

        let saved_commit = restart.words[..].try_into().map_or(0, u64::from_le_bytes);
        log.wl().set_hardstate(pb::HardState {
            term: restart.term.0,
            vote: restart.vote.map_or(INVALID_ID, |node| node.0),
            commit: saved_commit.max(snapshot_index),
            ..pb::HardState::default()
        });
        Ok(Self { log, snapshot })
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        self.log.initial_state()
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<pb::Entry>> {
        self.log.entries(low, high, max_size, context)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.log.term(index)
    }

    fn first_index(&self) -> raft::Result<u64> {
        self.log.first_index()
    }

    fn last_index(&self) -> raft::Result<u64> {
        self.log.last_index()
    }

    fn snapshot(&self, _: u64, _: u64) -> raft::Result<pb::Snapshot> {
        Ok(self.snapshot.clone())
    }
}

struct Tikv {
    variant: u8,
    node: RawNode<Store>,
    seed: u64,
    tick_ns: u64,
    work: Vec<Work>,
    /// The peers that were sent a snapshot whose outcome has not yet been reported to the library.
    snapshot_recipients: Vec<u64>,
    /// The `Ready` whose work was passed to the host but which has not been advanced yet.
    pending_ready: Option<Ready>,
    /// The number of the last `Ready` that was advanced asynchronously.
    last_ready_number: u64,
}

fn sim_node(id: u64) -> Option<NodeId> {
    (id != INVALID_ID).then_some(NodeId(id))
}

fn sim_snapshot(snapshot: &pb::Snapshot) -> Snapshot {
    let metadata = snapshot.get_metadata();
    Snapshot {
        last: LogPosition::new(Term(metadata.term), LogIndex(metadata.index)),
        voters: metadata.get_conf_state().voters.iter().copied().map(NodeId).collect(),
        outgoing: Vec::new(),
        data: snapshot.data.to_vec().into(),
    }
}

fn pb_snapshot(snapshot: &Snapshot) -> pb::Snapshot {
    let mut converted =
        pb::Snapshot { data: snapshot.data.to_vec().into(), ..pb::Snapshot::default() };

    let metadata = converted.mut_metadata();
    metadata.index = snapshot.last.index.0;
    metadata.term = snapshot.last.term.0;
    metadata.mut_conf_state().voters = snapshot.voters.iter().map(|voter| voter.0).collect();
    converted
}

fn sim_entry(entry: &pb::Entry) -> Entry {
    let position = LogPosition::new(Term(entry.term), LogIndex(entry.index));
    if entry.data.is_empty() {
        Entry::noop(position)
    } else {
        Entry::command(position, entry.data.to_vec().into())
    }
}

fn pb_entry(entry: &Entry) -> pb::Entry {
    pb::Entry {
        term: entry.position.term.0,
        index: entry.position.index.0,
        data: entry.payload.to_vec().into(),
        ..pb::Entry::default()
    }
}

/// Returns the label that the oracles check for `message`. `sender_term` is needed because a
/// pre-vote message carries a future term.
fn label(message: &pb::Message, sender_term: Term) -> MessageLabel {
    let term = Term(message.term);
    let index = LogIndex(message.index);
    let plain = |kind| MessageLabel::plain(kind, sender_term);

    match message.get_msg_type() {
        MessageType::MsgRequestPreVote => plain(MessageKind::PRE_VOTE),
        MessageType::MsgRequestPreVoteResponse => MessageLabel {
            grants_pre_vote: Some(!message.reject),
            ..plain(MessageKind::PRE_VOTE_REPLY)
        },
        MessageType::MsgRequestVote => {
            MessageLabel::request_vote(term, LogPosition::new(Term(message.log_term), index))
        }
        MessageType::MsgRequestVoteResponse => {
            MessageLabel::vote_reply(term, sim_node(message.to).filter(|_| !message.reject))
        }
        MessageType::MsgAppend => {
            let last = message.entries.last().map_or(index, |last| LogIndex(last.index));
            MessageLabel::append(term, index, last)
        }
        MessageType::MsgAppendResponse => {
            MessageLabel::append_reply(term, (!message.reject).then_some(index))
        }
        MessageType::MsgHeartbeat => plain(MessageKind::HEARTBEAT),
        MessageType::MsgHeartbeatResponse => MessageLabel::append_reply(term, None),
        MessageType::MsgSnapshot => plain(MessageKind::SNAPSHOT),
        other => panic!("the adapter does not support messages of type {other:?}"),
    }
}

impl Tikv {
    /// Must run after each input to the library.
    fn after_input(&mut self) {
        // On a role change the library picks an election timeout with its thread-local RNG. Derive
        // the timeout from the seed instead, so that a run can be replayed.
        let raft = &mut self.node.raft;
        let hash = (self.seed ^ raft.term).wrapping_mul(HASH_MULTIPLIER) >> u32::BITS;
        raft.set_randomized_election_timeout((ELECTION_TICKS + hash % ELECTION_TICKS) as usize);

        while self.variant == ASYNC && self.node.has_ready() {
            let ready = self.process_ready();
            self.last_ready_number = ready.number();
            self.node.advance_append_async(ready);
        }
    }

    /// Performs steps 1 to 6 of the documented `Ready` processing, except step 3, because the host
    /// applies committed entries.
    fn process_ready(&mut self) -> Ready {
        let mut ready = self.node.ready();
        self.send(ready.take_messages());

        for read in ready.take_read_states() {
            let ticket = read.request_ctx.try_into().map(u64::from_le_bytes).expect("a ticket");
            self.work.push(Work::ReadReady { ticket, index: LogIndex(read.index) });
        }

        self.persist(&ready);
        self.send(ready.take_persisted_messages());
        ready
    }

    /// Updates the library's store, and queues the same writes for the simulated disk.
    fn persist(&mut self, ready: &Ready) {
        let store = self.node.mut_store();
        if !ready.snapshot().is_empty() {
            store.snapshot = ready.snapshot().clone();
            store.log.wl().apply_snapshot(ready.snapshot().clone()).expect("a newer one");
            self.work.push(Work::Install(sim_snapshot(ready.snapshot())));
        }

        if let Some(first) = ready.entries().first() {
            store.log.wl().append(ready.entries()).expect("the log goes on");
            let entries = ready.entries().iter().map(sim_entry).collect();
            self.work.push(Work::Save(Save::log(LogIndex(first.index - 1), entries)));
        }

        if let Some(hard_state) = ready.hs() {
            store.log.wl().set_hardstate(hard_state.clone());
            let commit = Bytes::copy_from_slice(&hard_state.commit.to_le_bytes());
            let save = Save::hard(Term(hard_state.term), sim_node(hard_state.vote));
            self.work.push(Work::Save(Save { words: Some(commit), ..save }));
        }
    }

    fn send(&mut self, messages: Vec<pb::Message>) {
        for message in messages {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.snapshot_recipients.push(message.to);
            }

            let to = NodeId(message.to);
            let label = label(&message, Term(self.node.raft.term));
            self.work.push(Work::Send { to, message: Message::new(label, message) });
        }
    }

    fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }
}

impl Raft for Tikv {
    fn start(restart: &Restart<'_>) -> Result<Self, String> {
        let store = Store::recover(restart).map_err(|error| error.to_string())?;

        let knobs = &restart.plan.knobs;
        let tick_ns = knobs.election_ns / ELECTION_TICKS;
        let uses_lease = restart.variant == LEASE;
        let config = raft::Config {
            id: restart.node.0,
            applied: store.snapshot.get_metadata().index,
            election_tick: ELECTION_TICKS as usize,
            heartbeat_tick: (knobs.heartbeat_ns / tick_ns).clamp(1, ELECTION_TICKS - 1) as usize,
            max_size_per_msg: knobs.append_bytes,
            max_inflight_msgs: knobs.inflight_messages as usize,
            check_quorum: knobs.check_quorum || uses_lease,
            pre_vote: knobs.pre_vote,
            read_only_option: if uses_lease {
                ReadOnlyOption::LeaseBased
            } else {
                ReadOnlyOption::Safe
            },
            ..raft::Config::default()
        };

        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut adapter = Self {
            variant: restart.variant,
            node: RawNode::new(&config, store, &logger).map_err(|error| error.to_string())?,
            seed: restart.seed,
            tick_ns,
            work: vec![Work::Wait(Wait::For(tick_ns))],
            snapshot_recipients: Vec::new(),
            pending_ready: None,
            last_ready_number: 0,
        };
        adapter.after_input();
        Ok(adapter)
    }

    fn liberties(variant: u8) -> Liberties {
        let mut liberties = liberties();
        liberties.next_is_a_guess = true;
        liberties.reads_by_lease = variant == LEASE;
        liberties
    }

    fn version() -> &'static str {
        "0.7.0"
    }

    fn receive(&mut self, _: NodeId, message: &Message) {
        let message =
            message.body::<pb::Message>().expect("all nodes use the same message type").clone();
        // An error only means that the library rejected the message.
        let _ = self.node.step(message);
        self.after_input();
    }

    fn timeout(&mut self) {
        self.node.tick();
        self.work.push(Work::Wait(Wait::For(self.tick_ns)));
        self.after_input();
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        let is_accepted =
            self.is_leader() && self.node.propose(Vec::new(), command.to_vec()).is_ok();
        let last = LogIndex(self.node.raft.raft_log.last_index());
        self.after_input();

        is_accepted.then(|| LogPosition::new(Term(self.node.raft.term), last))
    }

    fn read(&mut self, ticket: u64) -> Read {
        // A leader silently drops reads until it has committed an entry of its own term.
        if !self.is_leader() || !self.node.raft.commit_to_current_term() {
            return Read::Refused;
        }

        self.node.read_index(ticket.to_le_bytes().to_vec());
        self.after_input();
        Read::Taken
    }

    fn compact(&mut self, snapshot: &Snapshot) -> bool {
        let store = self.node.mut_store();
        store.snapshot = pb_snapshot(snapshot);
        store.log.wl().compact(snapshot.last.index.0).is_ok()
    }

    fn batch(variant: u8) -> usize {
        if variant == ASYNC { usize::MAX } else { 1 }
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        // The host calls this only after it has completed all earlier work.
        if self.variant == ASYNC {
            self.node.on_persist_ready(self.last_ready_number);
            self.node.advance_apply();
            self.after_input();
        }

        loop {
            if let Some(ready) = self.pending_ready.take() {
                let mut light_ready = self.node.advance(ready);
                self.send(light_ready.take_messages());
                self.node.advance_apply();
            }
            for peer in self.snapshot_recipients.drain(..) {
                self.node.report_snapshot(peer, SnapshotStatus::Finish);
            }

            if self.node.has_ready() {
                self.pending_ready = Some(self.process_ready());
            }
            work.append(&mut self.work);

            // A `Ready` without work for the host can be advanced immediately.
            if !work.is_empty() || self.pending_ready.is_none() {
                return;
            }
        }
    }

    fn status(&self) -> Status {
        let raft = &self.node.raft;
        let mut peers = Vec::new();
        for (&id, progress) in raft.prs().iter() {
            if self.is_leader() && id != raft.id {
                let matched = LogIndex(progress.matched);
                peers.push(PeerView::new(NodeId(id), matched, LogIndex(progress.next_idx)));
            }
        }

        Status {
            role: match raft.state {
                StateRole::Follower => Role::Follower,
                StateRole::PreCandidate => Role::PreCandidate,
                StateRole::Candidate => Role::Candidate,
                StateRole::Leader => Role::Leader,
            },
            term: Term(raft.term),
            leader: sim_node(raft.leader_id),
            commit: LogIndex(raft.raft_log.committed),
            peers,
            ..Status::default()
        }
    }
}

fn main() -> std::process::ExitCode {
    raft_sim::cli::main_of::<Tikv>(&["raft-rs", "raft-rs-lease", "raft-rs-async"])
}
