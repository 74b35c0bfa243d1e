//! Runs `raft-consensus` 0.4 in `raft-sim`. The adapter's log behaves like the library's `FsLog`.

use std::{
    cell::{RefCell, RefMut},
    io,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use raft_consensus::{
    self as consensus, ConsensusHandler, Log, ServerId, StateMachine,
    message::*,
    persistent_log::{Error, fs},
    state::ConsensusState,
};
use raft_sim::host::*;

/// The state that the core has written, and the work that it has requested, in request order.
#[derive(Debug)]
struct Disk {
    term: Term,
    vote: Option<NodeId>,
    log: Vec<Entry>,
    work: Vec<Work>,
}

impl Disk {
    fn save_vote(&mut self, term: Term, vote: Option<NodeId>) {
        self.term = term;
        self.vote = vote;
        self.work.push(Work::Save(Save::hard(term, vote)));
    }

    fn entry(&self, index: u64) -> Option<&Entry> {
        self.log.get(index.checked_sub(1)? as usize)
    }

    fn last(&self) -> LogPosition {
        self.log.last().map_or(LogPosition::ZERO, |entry| entry.position)
    }

    fn is_from_current_term(&self, index: LogIndex) -> bool {
        self.entry(index.0).is_some_and(|entry| entry.position.term == self.term)
    }
}

/// A shared handle to the disk. The core owns one clone as its log and borrows another as its
/// handler.
#[derive(Clone, Debug)]
struct Host(Rc<RefCell<Disk>>);

impl Host {
    fn disk(&self) -> RefMut<'_, Disk> {
        self.0.borrow_mut()
    }
}

impl Log for Host {
    type Error = Error;

    fn current_term(&self) -> fs::Result<consensus::Term> {
        Ok(self.disk().term.0.into())
    }

    fn set_current_term(&mut self, term: consensus::Term) -> fs::Result<()> {
        self.disk().save_vote(Term(term.0), None);
        Ok(())
    }

    fn inc_current_term(&mut self) -> fs::Result<consensus::Term> {
        let next = self.current_term()? + 1;
        self.set_current_term(next)?;
        Ok(next)
    }

    fn voted_for(&self) -> fs::Result<Option<ServerId>> {
        Ok(self.disk().vote.map(|vote| vote.0.into()))
    }

    fn set_voted_for(&mut self, server: ServerId) -> fs::Result<()> {
        let mut disk = self.disk();
        let term = disk.term;
        disk.save_vote(term, Some(NodeId(server.0)));
        Ok(())
    }

    fn latest_log_index(&self) -> fs::Result<consensus::LogIndex> {
        Ok(self.disk().last().index.0.into())
    }

    fn latest_log_term(&self) -> fs::Result<consensus::Term> {
        Ok(self.disk().last().term.0.into())
    }

    fn entry<W: io::Write>(
        &self,
        index: consensus::LogIndex,
        writer: Option<W>,
    ) -> fs::Result<consensus::Term> {
        let disk = self.disk();
        let entry = disk.entry(index.0).ok_or(Error::BadIndex)?;
        if let Some(mut writer) = writer {
            writer.write_all(&entry.payload)?;
        }
        Ok(entry.position.term.0.into())
    }

    /// Appends entries, truncating the log at the first conflict. If all of them are already
    /// present, later entries are kept.
    fn append_entries<R: io::Read, I: Iterator<Item = (consensus::Term, R)>>(
        &mut self,
        first_index: consensus::LogIndex,
        entries: I,
    ) -> fs::Result<()> {
        let mut disk = self.disk();
        let mut new_entries = Vec::new();
        for (index, (term, mut reader)) in (first_index.0..).zip(entries) {
            let position = LogPosition::new(Term(term.0), LogIndex(index));
            let is_stored = disk.entry(index).is_some_and(|entry| entry.position == position);
            if is_stored && new_entries.is_empty() {
                continue;
            }

            let mut command = Vec::new();
            reader.read_to_end(&mut command)?;
            new_entries.push(Entry::command(position, command.into()));
        }

        if let Some(first) = new_entries.first() {
            let after = first.position.index.prev();
            disk.log.truncate(after.0 as usize);
            disk.log.extend_from_slice(&new_entries);
            disk.work.push(Work::Save(Save::log(after, new_entries)));
        }
        Ok(())
    }
}

/// Returns the label that the oracles check for `message`.
fn label(to: NodeId, message: &PeerMessage, sender_term: Term) -> MessageLabel {
    match message {
        PeerMessage::AppendEntriesRequest(request) => {
            let previous = request.prev_log_index.0;
            let last = previous + request.entries.len() as u64;
            MessageLabel::append(Term(request.term.0), LogIndex(previous), LogIndex(last))
        }
        PeerMessage::AppendEntriesResponse(response) => {
            let matched = match response {
                AppendEntriesResponse::Success(_, last) => Some(LogIndex(last.0)),
                _ => None,
            };
            MessageLabel::append_reply(sender_term, matched)
        }
        PeerMessage::RequestVoteRequest(request) => {
            let last =
                LogPosition::new(Term(request.last_log_term.0), LogIndex(request.last_log_index.0));
            MessageLabel::request_vote(Term(request.term.0), last)
        }
        PeerMessage::RequestVoteResponse(response) => {
            let is_granted = matches!(response, RequestVoteResponse::Granted(_));
            MessageLabel::vote_reply(sender_term, is_granted.then_some(to))
        }
    }
}

impl ConsensusHandler for Host {
    fn send_peer_message(&mut self, to: ServerId, message: PeerMessage) {
        let mut disk = self.disk();
        let to = NodeId(to.0);
        let label = label(to, &message, disk.term);
        disk.work.push(Work::Send { to, message: Message::new(label, message) });
    }

    fn send_client_response(&mut self, _: consensus::ClientId, _: ClientResponse) {}

    fn set_timeout(&mut self, timeout: ConsensusTimeout) {
        if timeout == ConsensusTimeout::Election {
            self.disk().work.push(Work::Wait(Wait::Election));
        }
    }

    /// Switches to the heartbeat timer when the election timeout is cleared, because only a leader
    /// clears it.
    fn clear_timeout(&mut self, timeout: ConsensusTimeout) {
        if timeout == ConsensusTimeout::Election {
            self.disk().work.push(Work::Wait(Wait::Heartbeat));
        }
    }
}

/// A state machine that counts applied entries, because the library does not expose its commit
/// index.
#[derive(Clone, Debug, Default)]
struct Applied(Arc<AtomicU64>);

impl StateMachine for Applied {
    fn apply(&mut self, _: &[u8]) -> Vec<u8> {
        self.0.fetch_add(1, Relaxed);
        Vec::new()
    }

    fn query(&self, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore_snapshot(&mut self, _: Vec<u8>) {}
}

struct Node {
    id: NodeId,
    peers: Vec<ServerId>,
    core: consensus::Consensus<Host, Applied>,
    host: Host,
    applied: Applied,
}

impl Node {
    fn is_leader(&self) -> bool {
        self.core.get_state() == ConsensusState::Leader
    }

    /// Fires the heartbeat timeout of every peer. The library has one timer per peer, but the host
    /// has a single timer.
    fn heartbeat(&mut self) {
        for peer in &self.peers {
            let _ = self.core.apply_timeout(&mut self.host, ConsensusTimeout::Heartbeat(*peer));
        }
        self.host.disk().work.push(Work::Wait(Wait::Heartbeat));
    }
}

impl Raft for Node {
    fn start(restart: &Restart<'_>) -> Result<Self, String> {
        let id = restart.node;
        let other_voters = restart.voters.iter().filter(|voter| **voter != id);
        let peers: Vec<ServerId> = other_voters.map(|voter| voter.0.into()).collect();

        let disk = Disk {
            term: restart.term,
            vote: restart.vote,
            log: restart.log.to_vec(),
            work: Vec::new(),
        };
        let mut host = Host(Rc::new(RefCell::new(disk)));
        let applied = Applied::default();

        let mut core =
            consensus::Consensus::new(id.0.into(), peers.clone(), host.clone(), applied.clone())
                .map_err(|error| error.to_string())?;
        core.init(&mut host);
        Ok(Self { id, peers, core, host, applied })
    }

    fn liberties(_: u8) -> Liberties {
        let mut liberties = liberties();
        liberties.hides_progress = true;
        liberties
    }

    fn version() -> &'static str {
        "0.4.0"
    }

    fn receive(&mut self, from: NodeId, message: &Message) {
        let message_body =
            message.body::<PeerMessage>().expect("all nodes use the same message type").clone();
        // Ignore errors, because the library also returns one for a message that is merely late.
        let _ = self.core.apply_peer_message(&mut self.host, from.0.into(), message_body);
    }

    fn timeout(&mut self) {
        if self.is_leader() {
            self.heartbeat();
        } else {
            let _ = self.core.apply_timeout(&mut self.host, ConsensusTimeout::Election);
        }
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        let request = ClientRequest::Proposal(command.to_vec());
        let _ = self.core.apply_client_message(&mut self.host, Default::default(), request);
        self.is_leader().then(|| self.host.disk().last())
    }

    /// Confirms leadership with a round of heartbeats, because the library has no linearizable
    /// read.
    fn read(&mut self, _: u64) -> Read {
        let commit = self.status().commit;
        if !self.is_leader() || !self.host.disk().is_from_current_term(commit) {
            return Read::Refused;
        }

        self.heartbeat();
        Read::Confirm(commit)
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        work.append(&mut self.host.disk().work);
    }

    fn status(&self) -> Status {
        let role = match self.core.get_state() {
            ConsensusState::Follower => Role::Follower,
            ConsensusState::Candidate => Role::Candidate,
            ConsensusState::Leader => Role::Leader,
        };

        Status {
            role,
            term: self.host.disk().term,
            leader: self.is_leader().then_some(self.id),
            commit: LogIndex(self.applied.0.load(Relaxed)),
            ..Status::default()
        }
    }
}

fn main() -> std::process::ExitCode {
    raft_sim::cli::main_of::<Node>(&["raft-consensus"])
}
