//! Runs `yggr-core` 0.1 in `raft-sim`, in four variants.
//!
//! `yggr` uses the library as is, without leases. The other variants work around the problems that
//! `yggr` hits immediately, so that fuzzing can find others:
//!
//! - `yggr-careful` has only these workarounds.
//! - `yggr-lease` also uses the longest lease that the library's runtime allows.
//! - `yggr-runtime` also replies to clients as that runtime does, and halts when a reply is wrong.

use std::collections::BTreeMap;

use raft_sim::host::*;
use yggr_core::{
    Action, AppendEntriesResult, Engine, EngineConfig, Event, Incoming, LogEntry, LogId,
    LogPayload, Message as YggrMessage, RandomizedEnv, RecoveredHardState, RecoveredSnapshot,
    RoleState, VoteResult,
};

/// Variant numbers follow the order of the system names in `main`. Variant 0 is `yggr`.
const CAREFUL: u8 = 1;
const LEASE: u8 = 2;
const RUNTIME: u8 = 3;

/// The minimum election timeout and the heartbeat interval are the defaults of the library's runtime.
const ELECTION_TICKS: u64 = 10;
const HEARTBEAT_TICKS: u64 = 3;
/// The longest lease that the library's runtime allows.
const LEASE_TICKS: u64 = ELECTION_TICKS - HEARTBEAT_TICKS - 1;

struct Yggr {
    variant: u8,
    engine: Engine<Bytes>,
    tick_ns: u64,
    work: Vec<Work>,
    /// The positions of proposals, by log index. Only `yggr-runtime` reads and removes them.
    proposals: BTreeMap<yggr_core::LogIndex, LogPosition>,
}

fn sim_node(node: yggr_core::NodeId) -> NodeId {
    NodeId(node.get())
}

fn sim_index(index: impl Into<Option<yggr_core::LogIndex>>) -> LogIndex {
    LogIndex(index.into().map_or(0, yggr_core::LogIndex::get))
}

fn sim_position(id: impl Into<Option<LogId>>) -> LogPosition {
    match id.into() {
        Some(id) => LogPosition::new(Term(id.term.get()), sim_index(id.index)),
        None => LogPosition::ZERO,
    }
}

fn sim_entry(entry: LogEntry<Bytes>) -> Entry {
    let position = sim_position(entry.id);
    match entry.payload {
        LogPayload::Command(command) => Entry::command(position, command),
        _ => Entry::noop(position),
    }
}

fn yggr_node(node: NodeId) -> yggr_core::NodeId {
    yggr_core::NodeId::new(node.0).expect("nodes count from 1")
}

fn yggr_log_id(position: LogPosition) -> LogId {
    LogId::new(yggr_core::LogIndex::new(position.index.0), yggr_core::Term::new(position.term.0))
}

fn yggr_entry(entry: &Entry) -> LogEntry<Bytes> {
    let payload = match entry.kind {
        Entry::COMMAND => LogPayload::Command(entry.payload.clone()),
        _ => LogPayload::Noop,
    };
    LogEntry { id: yggr_log_id(entry.position), payload }
}

impl Yggr {
    /// Returns the label that the oracles check for `message`.
    fn label(&self, to: NodeId, message: &YggrMessage<Bytes>) -> MessageLabel {
        let term = Term(self.engine.current_term().get());
        let plain = |kind| MessageLabel::plain(kind, term);

        match message {
            YggrMessage::VoteRequest(request) => {
                MessageLabel::request_vote(term, sim_position(request.last_log_id))
            }
            YggrMessage::VoteResponse(response) => {
                let is_granted = response.result == VoteResult::Granted;
                MessageLabel::vote_reply(term, is_granted.then_some(to))
            }
            YggrMessage::AppendEntriesRequest(request) => {
                let previous = sim_position(request.prev_log_id);
                let last = request.entries.last().map_or(previous, |entry| sim_position(entry.id));
                MessageLabel::append(term, previous.index, last.index)
            }
            YggrMessage::AppendEntriesResponse(response) => {
                let matched = match response.result {
                    AppendEntriesResult::Success { last_appended } => {
                        Some(sim_index(last_appended))
                    }
                    AppendEntriesResult::Conflict { .. } => None,
                };
                MessageLabel::append_reply(term, matched)
            }
            YggrMessage::InstallSnapshotResponse(response) => {
                let last = sim_position(response.last_included).index;
                MessageLabel::append_reply(term, response.done.then_some(last))
            }
            YggrMessage::InstallSnapshotRequest(_) => plain(MessageKind::SNAPSHOT),
            YggrMessage::TimeoutNow(_) => plain(MessageKind::TIMEOUT_NOW),
            YggrMessage::PreVoteRequest(_) => plain(MessageKind::PRE_VOTE),
            YggrMessage::PreVoteResponse(_) => plain(MessageKind::PRE_VOTE_REPLY),
        }
    }

    fn is_leader(&self) -> bool {
        matches!(self.engine.role(), RoleState::Leader(_))
    }

    fn step(&mut self, event: Event<Bytes>) {
        let actions = self.engine.step(event);
        self.execute_actions(actions);
    }

    fn execute_actions(&mut self, actions: Vec<Action<Bytes>>) {
        for action in actions {
            let work = match action {
                Action::PersistHardState { current_term: term, voted_for } => {
                    Work::Save(Save::hard(Term(term.get()), voted_for.map(sim_node)))
                }
                Action::PersistLogEntries(entries) => {
                    let entries: Vec<Entry> = entries.into_iter().map(sim_entry).collect();
                    Work::Save(Save::log(entries[0].position.index.prev(), entries))
                }
                Action::Send { to, message } => {
                    let to = sim_node(to);
                    Work::Send { to, message: Message::new(self.label(to, &message), message) }
                }
                Action::PersistSnapshot { peers, bytes, .. } => Work::Install(Snapshot {
                    last: sim_position(self.engine.log().snapshot_last()),
                    voters: peers.into_iter().map(sim_node).collect(),
                    outgoing: Vec::new(),
                    data: bytes.into(),
                }),
                Action::ReadReady { id: ticket } => {
                    Work::ReadReady { ticket, index: sim_index(self.engine.commit_index()) }
                }
                Action::ReadFailed { id: ticket, .. } => Work::ReadFailed { ticket },
                Action::Apply(entries) if self.variant == RUNTIME => {
                    match self.resolve_proposals(&entries) {
                        Some(error) => Work::Halt(error),
                        None => continue,
                    }
                }
                _ => continue,
            };
            self.work.push(work);
        }
    }

    /// Matches applied entries to pending proposals by index alone, as `apply_entries` in the
    /// runtime's `node.rs` does. Returns an error message if a client would receive the result of a
    /// different entry.
    fn resolve_proposals(&mut self, applied: &[LogEntry<Bytes>]) -> Option<String> {
        let mut error = None;
        for entry in applied {
            let Some(proposed) = self.proposals.remove(&entry.id.index) else { continue };
            let entry = sim_position(entry.id);
            if proposed != entry {
                error = Some(format!(
                    "the proposal at {proposed} was acknowledged, but entry {entry} was applied \
                     instead"
                ));
            }
        }

        if !self.is_leader() {
            self.proposals.clear();
        }
        error
    }
}

impl Raft for Yggr {
    fn start(restart: &Restart<'_>) -> Result<Self, String> {
        let lease_ticks = if restart.variant == LEASE { LEASE_TICKS } else { 0 };
        let config = EngineConfig::default()
            .with_pre_vote(restart.plan.knobs.pre_vote)
            .with_lease_duration_ticks(lease_ticks);

        let id = yggr_node(restart.node);
        let voters = restart.voters.iter().copied().map(yggr_node);
        let env = Box::new(RandomizedEnv::new(restart.seed, ELECTION_TICKS, 2 * ELECTION_TICKS));
        let mut engine = Engine::with_config(id, voters, env, HEARTBEAT_TICKS, config);

        engine.recover_from(RecoveredHardState {
            current_term: yggr_core::Term::new(restart.term.0),
            voted_for: restart.vote.map(yggr_node),
            snapshot: restart.snapshot.as_ref().map(|snapshot| RecoveredSnapshot {
                last_included_index: yggr_log_id(snapshot.last).index,
                last_included_term: yggr_log_id(snapshot.last).term,
                peers: snapshot.voters.iter().copied().map(yggr_node).collect(),
                bytes: snapshot.data.to_vec(),
            }),
            post_snapshot_log: restart.log.iter().map(yggr_entry).collect(),
        });

        let tick_ns = restart.plan.knobs.election_ns / ELECTION_TICKS;
        let work = vec![Work::Wait(Wait::For(tick_ns))];
        Ok(Self { variant: restart.variant, engine, tick_ns, work, proposals: BTreeMap::new() })
    }

    fn liberties(variant: u8) -> Liberties {
        let mut liberties = liberties();
        liberties.next_is_a_guess = variant >= CAREFUL;
        liberties.reads_by_lease = variant == LEASE;
        liberties
    }

    fn version() -> &'static str {
        "0.1.0"
    }

    fn receive(&mut self, from: NodeId, message: &Message) {
        let Some(mut message) = message.body::<YggrMessage<Bytes>>().cloned() else { return };

        // Workaround: a snapshot's member list omits its creator, so the receiver would ignore the
        // leader after installing the snapshot.
        if let YggrMessage::InstallSnapshotRequest(request) = &mut message
            && self.variant >= CAREFUL
        {
            request.peers.insert(request.leader_id);
        }

        self.step(Event::Incoming(Incoming { from: yggr_node(from), message }));
    }

    fn timeout(&mut self) {
        self.work.push(Work::Wait(Wait::For(self.tick_ns)));
        self.step(Event::Tick);
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        let is_leader = self.is_leader();
        let actions = self.engine.step(Event::ClientProposal(command));

        // Record the proposal first, because the actions may already apply it.
        let appended = self.engine.log().last_log_id().filter(|_| is_leader);
        if let Some(id) = appended {
            self.proposals.insert(id.index, sim_position(id));
        }

        self.execute_actions(actions);
        appended.map(sim_position)
    }

    fn read(&mut self, ticket: u64) -> Read {
        self.step(Event::ProposeRead { id: ticket });
        Read::Taken
    }

    fn compact(&mut self, snapshot: &Snapshot) -> bool {
        let last_included_index = yggr_core::LogIndex::new(snapshot.last.index.0);
        let bytes = snapshot.data.to_vec();
        !self.engine.step(Event::SnapshotTaken { last_included_index, bytes }).is_empty()
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        work.append(&mut self.work);
    }

    fn status(&self) -> Status {
        let mut status = Status {
            term: Term(self.engine.current_term().get()),
            commit: sim_index(self.engine.commit_index()),
            ..Status::default()
        };

        match self.engine.role() {
            RoleState::Follower(follower) => status.leader = follower.leader_id().map(sim_node),
            RoleState::PreCandidate(_) => status.role = Role::PreCandidate,
            RoleState::Candidate(_) => status.role = Role::Candidate,
            RoleState::Leader(leader) => {
                status.role = Role::Leader;
                status.leader = Some(sim_node(self.engine.id()));

                let progress = leader.progress();
                for peer in progress.peers() {
                    let matched = sim_index(progress.match_for(peer));
                    let next = sim_index(progress.next_for(peer));
                    status.peers.push(PeerView::new(sim_node(peer), matched, next));
                }
            }
        }
        status
    }
}

fn main() -> std::process::ExitCode {
    raft_sim::cli::main_of::<Yggr>(&["yggr", "yggr-careful", "yggr-lease", "yggr-runtime"])
}
