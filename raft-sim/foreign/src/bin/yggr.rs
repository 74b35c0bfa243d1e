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
use yggr_core::{self as y, Action, AppendEntriesResult, Event, LogPayload, RoleState};

/// Variant numbers follow the order of the system names in `main`. Variant 0 is `yggr`.
const CAREFUL: u8 = 1;
const LEASE: u8 = 2;
const RUNTIME: u8 = 3;

/// The election timeout in ticks. This and the heartbeat interval are the defaults of the library's
/// runtime.
const ELECTION: u64 = 10;
const HEARTBEAT: u64 = 3;

struct Yggr {
    way: u8,
    engine: y::Engine<Bytes>,
    tick: Work,
    work: Vec<Work>,
    /// The positions of proposals, by log index. Only `yggr-runtime` reads and removes them.
    waiting: BTreeMap<y::LogIndex, LogPosition>,
}

fn theirs(node: NodeId) -> y::NodeId {
    y::NodeId::new(node.0).expect("nodes count from 1")
}

fn ours(node: y::NodeId) -> NodeId {
    NodeId(node.get())
}

fn index(at: impl Into<Option<y::LogIndex>>) -> LogIndex {
    LogIndex(at.into().map_or(0, y::LogIndex::get))
}

fn position(at: impl Into<Option<y::LogId>>) -> LogPosition {
    at.into().map_or(LogPosition::ZERO, |at| LogPosition::new(Term(at.term.get()), index(at.index)))
}

impl Yggr {
    fn label(&self, to: y::NodeId, message_body: &y::Message<Bytes>) -> MessageLabel {
        let term = Term(self.engine.current_term().get());
        let plain = |kind| MessageLabel::plain(kind, term);
        match message_body {
            y::Message::VoteRequest(it) => {
                MessageLabel::request_vote(term, position(it.last_log_id))
            }
            y::Message::VoteResponse(it) => {
                let granted = it.result == y::VoteResult::Granted;
                MessageLabel::vote_reply(term, granted.then_some(ours(to)))
            }
            y::Message::AppendEntriesRequest(it) => {
                let last = it.entries.last().map(|entry| entry.id).or(it.prev_log_id);
                MessageLabel::append(term, position(it.prev_log_id).index, position(last).index)
            }
            y::Message::AppendEntriesResponse(it) => {
                let matched = match it.result {
                    AppendEntriesResult::Success { last_appended } => Some(index(last_appended)),
                    AppendEntriesResult::Conflict { .. } => None,
                };
                MessageLabel::append_reply(term, matched)
            }
            y::Message::InstallSnapshotResponse(it) => {
                let last = position(it.last_included).index;
                MessageLabel::append_reply(term, it.done.then_some(last))
            }
            y::Message::InstallSnapshotRequest(_) => plain(MessageKind::SNAPSHOT),
            y::Message::TimeoutNow(_) => plain(MessageKind::TIMEOUT_NOW),
            y::Message::PreVoteRequest(_) => plain(MessageKind::PRE_VOTE),
            y::Message::PreVoteResponse(_) => plain(MessageKind::PRE_VOTE_REPLY),
        }
    }

    fn step(&mut self, event: Event<Bytes>) {
        let actions = self.engine.step(event);
        self.execute_actions(actions);
    }

    fn execute_actions(&mut self, actions: Vec<Action<Bytes>>) {
        for action in actions {
            let work = match action {
                Action::PersistHardState { current_term: term, voted_for } => {
                    Work::Save(Save::hard(Term(term.get()), voted_for.map(ours)))
                }
                Action::PersistLogEntries(entries) => {
                    let entry = |entry: y::LogEntry<Bytes>| match entry.payload {
                        LogPayload::Command(it) => Entry::command(position(entry.id), it),
                        _ => Entry::noop(position(entry.id)),
                    };
                    let entries: Vec<Entry> = entries.into_iter().map(entry).collect();
                    Work::Save(Save::log(entries[0].position.index.prev(), entries))
                }
                Action::Send { to, message } => {
                    let message = Message::new(self.label(to, &message), message);
                    Work::Send { to: ours(to), message }
                }
                Action::PersistSnapshot { peers, bytes, .. } => Work::Install(Snapshot {
                    last: position(self.engine.log().snapshot_last()),
                    voters: peers.into_iter().map(ours).collect(),
                    outgoing: Vec::new(),
                    data: bytes.into(),
                }),
                Action::ReadReady { id: ticket } => {
                    Work::ReadReady { ticket, index: index(self.engine.commit_index()) }
                }
                Action::ReadFailed { id: ticket, .. } => Work::ReadFailed { ticket },
                Action::Apply(entries) if self.way == RUNTIME => match self.answer(&entries) {
                    Some(wrong) => Work::Halt(wrong),
                    None => continue,
                },
                _ => continue,
            };
            self.work.push(work);
        }
    }

    /// Matches applied entries to pending proposals by index alone, as `apply_entries` in the
    /// runtime's `node.rs` does. Returns an error message if a client would receive the result of a
    /// different entry.
    fn answer(&mut self, applied: &[y::LogEntry<Bytes>]) -> Option<String> {
        let mut wrong = None;
        for entry in applied {
            let (proposed, entry) = (self.waiting.remove(&entry.id.index), position(entry.id));
            if let Some(proposed) = proposed.filter(|proposed| *proposed != entry) {
                wrong = Some(format!(
                    "the proposal at {proposed} was acknowledged, but entry {entry} was applied \
                     instead"
                ));
            }
        }
        if !matches!(self.engine.role(), RoleState::Leader(_)) {
            self.waiting.clear();
        }
        wrong
    }
}

impl Raft for Yggr {
    fn start(from: &Restart<'_>) -> Result<Self, String> {
        let id =
            |at: LogPosition| y::LogId::new(y::LogIndex::new(at.index.0), y::Term::new(at.term.0));
        let entry = |entry: &Entry| {
            let command = LogPayload::Command(entry.payload.clone());
            let payload = if entry.kind == Entry::COMMAND { command } else { LogPayload::Noop };
            y::LogEntry { id: id(entry.position), payload }
        };
        let env = Box::new(y::RandomizedEnv::new(from.seed, ELECTION, 2 * ELECTION));
        let lease = if from.variant == LEASE { ELECTION - HEARTBEAT - 1 } else { 0 };
        let config = y::EngineConfig::default()
            .with_pre_vote(from.plan.knobs.pre_vote)
            .with_lease_duration_ticks(lease);
        let voters = from.voters.iter().copied().map(theirs);
        let mut engine = y::Engine::with_config(theirs(from.node), voters, env, HEARTBEAT, config);
        engine.recover_from(y::RecoveredHardState {
            current_term: y::Term::new(from.term.0),
            voted_for: from.vote.map(theirs),
            snapshot: from.snapshot.as_ref().map(|snapshot| y::RecoveredSnapshot {
                last_included_index: id(snapshot.last).index,
                last_included_term: id(snapshot.last).term,
                peers: snapshot.voters.iter().copied().map(theirs).collect(),
                bytes: snapshot.data.to_vec(),
            }),
            post_snapshot_log: from.log.iter().map(entry).collect(),
        });
        let tick = Work::Wait(Wait::For(from.plan.knobs.election_ns / ELECTION));
        let work = vec![tick.clone()];
        Ok(Self { way: from.variant, engine, tick, work, waiting: BTreeMap::new() })
    }

    fn liberties(way: u8) -> Liberties {
        let mut liberties = liberties();
        liberties.next_is_a_guess = way >= CAREFUL;
        liberties.reads_by_lease = way == LEASE;
        liberties
    }

    fn version() -> &'static str {
        "0.1.0"
    }

    fn receive(&mut self, from: NodeId, message: &Message) {
        let Some(mut message_body) = message.body::<y::Message<Bytes>>().cloned() else { return };
        // Workaround: a snapshot's member list omits its creator, so the receiver would ignore the
        // leader after installing the snapshot.
        if let y::Message::InstallSnapshotRequest(it) = &mut message_body
            && self.way >= CAREFUL
        {
            it.peers.insert(it.leader_id);
        }
        self.step(Event::Incoming(y::Incoming { from: theirs(from), message: message_body }));
    }

    fn timeout(&mut self) {
        self.work.push(self.tick.clone());
        self.step(Event::Tick);
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        let leads = matches!(self.engine.role(), RoleState::Leader(_));
        let actions = self.engine.step(Event::ClientProposal(command));
        let at = self.engine.log().last_log_id().filter(|_| leads);
        self.waiting.extend(at.map(|at| (at.index, position(at))));
        self.execute_actions(actions);
        at.map(position)
    }

    fn read(&mut self, ticket: u64) -> Read {
        self.step(Event::ProposeRead { id: ticket });
        Read::Taken
    }

    fn compact(&mut self, snapshot: &Snapshot) -> bool {
        let last_included_index = y::LogIndex::new(snapshot.last.index.0);
        let bytes = snapshot.data.to_vec();
        !self.engine.step(Event::SnapshotTaken { last_included_index, bytes }).is_empty()
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        work.append(&mut self.work);
    }

    fn status(&self) -> Status {
        let mut status = Status {
            term: Term(self.engine.current_term().get()),
            commit: index(self.engine.commit_index()),
            ..Status::default()
        };
        match self.engine.role() {
            RoleState::Follower(it) => status.leader = it.leader_id().map(ours),
            RoleState::PreCandidate(_) => status.role = Role::PreCandidate,
            RoleState::Candidate(_) => status.role = Role::Candidate,
            RoleState::Leader(it) => {
                let progress = it.progress();
                let view = |node| {
                    let (matched, next) = (progress.match_for(node), progress.next_for(node));
                    PeerView::new(ours(node), index(matched), index(next))
                };
                status.role = Role::Leader;
                status.leader = Some(ours(self.engine.id()));
                status.peers = progress.peers().map(view).collect();
            }
        }
        status
    }
}

fn main() -> std::process::ExitCode {
    raft_sim::cli::main_of::<Yggr>(&["yggr", "yggr-careful", "yggr-lease", "yggr-runtime"])
}
