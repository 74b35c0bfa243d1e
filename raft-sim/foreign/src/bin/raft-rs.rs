//! Runs TiKV's `raft` 0.7 in `raft-sim`, in three documented modes of use.
//!
//! - `raft-rs` follows the documented `Ready` steps and reads with `ReadOnlyOption::Safe`.
//! - `raft-rs-lease` reads with `LeaseBased` instead.
//! - `raft-rs-async` processes all pending inputs, advances each `Ready` with
//!   `advance_append_async`, and then reports once that the writes are durable.

use raft::{
    GetEntriesContext, RaftState, RawNode, ReadOnlyOption, Ready, SnapshotStatus, StateRole,
    Storage,
    eraftpb::{self as pb, MessageType},
    storage::MemStorage,
};
use raft_sim::host::*;

const LEASE: u8 = 1;
const ASYNC: u8 = 2;
/// The election timeout in ticks. The library randomizes it between this value and twice this
/// value.
const TICKS: u64 = 10;

/// The library's `MemStorage` plus the state machine snapshot, which `MemStorage` does not store.
struct Store {
    log: MemStorage,
    snapshot: pb::Snapshot,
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
    way: u8,
    node: RawNode<Store>,
    seed: u64,
    tick_ns: u64,
    work: Vec<Work>,
    /// The peers that were sent a snapshot whose outcome has not yet been reported to the library.
    snapshots_to: Vec<u64>,
    /// The `Ready` whose work was passed to the host but which has not been advanced yet.
    ready: Option<Ready>,
    /// The number of the last `Ready` that was advanced asynchronously.
    number: u64,
}

fn node(id: u64) -> Option<NodeId> {
    (id != 0).then_some(NodeId(id))
}

fn theirs(of: &Snapshot) -> pb::Snapshot {
    let mut snapshot = pb::Snapshot { data: of.data.to_vec().into(), ..pb::Snapshot::default() };
    let meta = snapshot.mut_metadata();
    (meta.index, meta.term) = (of.last.index.0, of.last.term.0);
    meta.mut_conf_state().voters = of.voters.iter().map(|voter| voter.0).collect();
    snapshot
}

fn ours(of: &pb::Snapshot) -> Snapshot {
    let meta = of.get_metadata();
    Snapshot {
        last: LogPosition::new(Term(meta.term), LogIndex(meta.index)),
        voters: meta.get_conf_state().voters.iter().copied().map(NodeId).collect(),
        outgoing: Vec::new(),
        data: of.data.to_vec().into(),
    }
}

fn entry(of: &pb::Entry) -> Entry {
    let at = LogPosition::new(Term(of.term), LogIndex(of.index));
    if of.data.is_empty() { Entry::noop(at) } else { Entry::command(at, of.data.to_vec().into()) }
}

/// Returns the label that the oracles check for `message`. `own` is the sender's current term,
/// which is needed because a pre-vote message carries a future term.
fn label(message: &pb::Message, own: Term) -> MessageLabel {
    let (term, index) = (Term(message.term), LogIndex(message.index));
    let plain = |kind| MessageLabel::plain(kind, own);
    match message.get_msg_type() {
        MessageType::MsgRequestPreVote => plain(MessageKind::PRE_VOTE),
        MessageType::MsgRequestPreVoteResponse => plain(MessageKind::PRE_VOTE_REPLY),
        MessageType::MsgRequestVote => {
            MessageLabel::request_vote(term, LogPosition::new(Term(message.log_term), index))
        }
        MessageType::MsgRequestVoteResponse => {
            MessageLabel::vote_reply(term, node(message.to).filter(|_| !message.reject))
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
    /// Runs after each input to the library. On a role change the library picks an election timeout
    /// with its thread-local RNG, so this function replaces the timeout with one derived from the
    /// seed. In the asynchronous mode it also advances every pending `Ready`.
    fn called(&mut self) {
        let raft = &mut self.node.raft;
        let draw = (self.seed ^ raft.term).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        raft.set_randomized_election_timeout((TICKS + draw % TICKS) as usize);
        while self.way == ASYNC && self.node.has_ready() {
            let ready = self.ready();
            self.number = ready.number();
            self.node.advance_append_async(ready);
        }
    }

    /// Performs steps 1 to 6 of the documented `Ready` processing, except step 3, because the host
    /// applies committed entries.
    fn ready(&mut self) -> Ready {
        let mut ready = self.node.ready();
        let messages = self.sends(ready.take_messages());
        self.work.extend(messages);
        for read in ready.take_read_states() {
            let ticket = read.request_ctx.try_into().map(u64::from_le_bytes).expect("a ticket");
            self.work.push(Work::ReadReady { ticket, index: LogIndex(read.index) });
        }
        let store = self.node.mut_store();
        if !ready.snapshot().is_empty() {
            store.snapshot = ready.snapshot().clone();
            store.log.wl().apply_snapshot(ready.snapshot().clone()).expect("a newer one");
            self.work.push(Work::Install(ours(ready.snapshot())));
        }
        if let Some(first) = ready.entries().first() {
            store.log.wl().append(ready.entries()).expect("the log goes on");
            let entries = ready.entries().iter().map(entry).collect();
            self.work.push(Work::Save(Save::log(LogIndex(first.index - 1), entries)));
        }
        if let Some(hard) = ready.hs() {
            store.log.wl().set_hardstate(hard.clone());
            let words = Some(Bytes::copy_from_slice(&hard.commit.to_le_bytes()));
            let save = Save { words, ..Save::hard(Term(hard.term), node(hard.vote)) };
            self.work.push(Work::Save(save));
        }
        let messages = self.sends(ready.take_persisted_messages());
        self.work.extend(messages);
        ready
    }

    fn sends(&mut self, messages: Vec<pb::Message>) -> Vec<Work> {
        let own = Term(self.node.raft.term);
        let snapshots = messages.iter().filter(|it| it.get_msg_type() == MessageType::MsgSnapshot);
        self.snapshots_to.extend(snapshots.map(|it| it.to));
        let send = |message_body: pb::Message| Work::Send {
            to: NodeId(message_body.to),
            message: Message::new(label(&message_body, own), message_body),
        };
        messages.into_iter().map(send).collect()
    }
}

impl Raft for Tikv {
    fn start(from: &Restart<'_>) -> Result<Self, String> {
        let knobs = &from.plan.knobs;
        let tick_ns = knobs.election_ns / TICKS;
        let log = MemStorage::new_with_conf_state((
            from.voters.iter().map(|voter| voter.0).collect::<Vec<_>>(),
            Vec::new(),
        ));
        let snapshot = from.snapshot.as_ref().map(theirs).unwrap_or_default();
        let applied = snapshot.get_metadata().index;
        if applied > 0 {
            log.wl().apply_snapshot(snapshot.clone()).map_err(|error| error.to_string())?;
        }
        let theirs = |entry: &Entry| pb::Entry {
            term: entry.position.term.0,
            index: entry.position.index.0,
            data: entry.payload.to_vec().into(),
            ..pb::Entry::default()
        };
        let entries: Vec<_> = from.log.iter().map(theirs).collect();
        log.wl().append(&entries).map_err(|error| error.to_string())?;
        let commit = from.words[..].try_into().map_or(0, u64::from_le_bytes).max(applied);
        let (term, vote) = (from.term.0, from.vote.map_or(0, |node| node.0));
        log.wl().set_hardstate(pb::HardState { term, vote, commit, ..pb::HardState::default() });
        let lease = from.variant == LEASE;
        let config = raft::Config {
            id: from.node.0,
            applied,
            election_tick: TICKS as usize,
            heartbeat_tick: (knobs.heartbeat_ns / tick_ns).clamp(1, TICKS - 1) as usize,
            max_size_per_msg: knobs.append_bytes,
            max_inflight_msgs: knobs.inflight_messages as usize,
            check_quorum: knobs.check_quorum || lease,
            pre_vote: knobs.pre_vote,
            read_only_option: if lease { ReadOnlyOption::LeaseBased } else { ReadOnlyOption::Safe },
            ..raft::Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&config, Store { log, snapshot }, &logger);
        let mut new = Self {
            way: from.variant,
            node: node.map_err(|error| error.to_string())?,
            seed: from.seed,
            tick_ns,
            work: vec![Work::Wait(Wait::For(tick_ns))],
            snapshots_to: Vec::new(),
            ready: None,
            number: 0,
        };
        new.called();
        Ok(new)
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
        self.called();
    }

    fn timeout(&mut self) {
        self.node.tick();
        self.work.push(Work::Wait(Wait::For(self.tick_ns)));
        self.called();
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        let leads = self.node.raft.state == StateRole::Leader;
        let taken = leads && self.node.propose(Vec::new(), command.to_vec()).is_ok();
        let last = LogIndex(self.node.raft.raft_log.last_index());
        self.called();
        taken.then(|| LogPosition::new(Term(self.node.raft.term), last))
    }

    fn read(&mut self, ticket: u64) -> Read {
        // A leader silently drops reads until it has committed an entry of its own term.
        if self.node.raft.state != StateRole::Leader || !self.node.raft.commit_to_current_term() {
            return Read::Refused;
        }
        self.node.read_index(ticket.to_le_bytes().to_vec());
        self.called();
        Read::Taken
    }

    fn compact(&mut self, snapshot: &Snapshot) -> bool {
        let store = self.node.mut_store();
        store.snapshot = theirs(snapshot);
        store.log.wl().compact(snapshot.last.index.0).is_ok()
    }

    fn batch(way: u8) -> usize {
        if way == ASYNC { usize::MAX } else { 1 }
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        // The host calls this only after it has completed all earlier work.
        if self.way == ASYNC {
            self.node.on_persist_ready(self.number);
            self.node.advance_apply();
            self.called();
        }
        loop {
            if let Some(ready) = self.ready.take() {
                let mut light = self.node.advance(ready);
                let messages = self.sends(light.take_messages());
                self.work.extend(messages);
                self.node.advance_apply();
            }
            for peer in self.snapshots_to.drain(..) {
                self.node.report_snapshot(peer, SnapshotStatus::Finish);
            }
            if self.node.has_ready() {
                self.ready = Some(self.ready());
            }
            work.append(&mut self.work);
            if !work.is_empty() || self.ready.is_none() {
                return;
            }
        }
    }

    fn status(&self) -> Status {
        let raft = &self.node.raft;
        let leads = raft.state == StateRole::Leader;
        let peers = raft.prs().iter().filter(|(id, _)| leads && **id != raft.id);
        let view = |(id, peer): (&u64, &raft::Progress)| {
            PeerView::new(NodeId(*id), LogIndex(peer.matched), LogIndex(peer.next_idx))
        };
        Status {
            role: match raft.state {
                StateRole::Follower => Role::Follower,
                StateRole::PreCandidate => Role::PreCandidate,
                StateRole::Candidate => Role::Candidate,
                StateRole::Leader => Role::Leader,
            },
            term: Term(raft.term),
            leader: node(raft.leader_id),
            commit: LogIndex(raft.raft_log.committed),
            peers: peers.map(view).collect(),
            ..Status::default()
        }
    }
}

fn main() -> std::process::ExitCode {
    raft_sim::cli::main_of::<Tikv>(&["raft-rs", "raft-rs-lease", "raft-rs-async"])
}
