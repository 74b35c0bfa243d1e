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
    self as theirs, ConsensusHandler, Log, ServerId, StateMachine,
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
        (self.term, self.vote) = (term, vote);
        self.work.push(Work::Save(Save::hard(term, vote)));
    }

    fn at(&self, index: u64) -> Option<&Entry> {
        self.log.get(index.checked_sub(1)? as usize)
    }

    fn last(&self) -> LogPosition {
        self.log.last().map_or(LogPosition::ZERO, |entry| entry.position)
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

    fn current_term(&self) -> fs::Result<theirs::Term> {
        Ok(self.disk().term.0.into())
    }

    fn set_current_term(&mut self, term: theirs::Term) -> fs::Result<()> {
        self.disk().save_vote(Term(term.0), None);
        Ok(())
    }

    fn inc_current_term(&mut self) -> fs::Result<theirs::Term> {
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

    fn latest_log_index(&self) -> fs::Result<theirs::LogIndex> {
        Ok(self.disk().last().index.0.into())
    }

    fn latest_log_term(&self) -> fs::Result<theirs::Term> {
        Ok(self.disk().last().term.0.into())
    }

    fn entry<W: io::Write>(&self, at: theirs::LogIndex, to: Option<W>) -> fs::Result<theirs::Term> {
        let disk = self.disk();
        let entry = disk.at(at.0).ok_or(Error::BadIndex)?;
        to.map_or(Ok(()), |mut to| to.write_all(&entry.payload))?;
        Ok(entry.position.term.0.into())
    }

    /// Appends entries, truncating the log at the first conflict. If all of them are already
    /// present, later entries are kept.
    fn append_entries<R: io::Read, I: Iterator<Item = (theirs::Term, R)>>(
        &mut self,
        from: theirs::LogIndex,
        entries: I,
    ) -> fs::Result<()> {
        let mut disk = self.disk();
        let mut new = Vec::new();
        for (index, (term, mut data)) in (from.0..).zip(entries) {
            let position = LogPosition::new(Term(term.0), LogIndex(index));
            if new.is_empty() && disk.at(index).is_some_and(|entry| entry.position == position) {
                continue;
            }
            let mut bytes = Vec::new();
            data.read_to_end(&mut bytes)?;
            new.push(Entry::command(position, bytes.into()));
        }
        if let Some(first) = new.first() {
            let after = first.position.index.prev();
            disk.log.truncate(after.0 as usize);
            disk.log.extend_from_slice(&new);
            disk.work.push(Work::Save(Save::log(after, new)));
        }
        Ok(())
    }
}

impl ConsensusHandler for Host {
    fn send_peer_message(&mut self, to: ServerId, message_body: PeerMessage) {
        let (mut disk, to) = (self.disk(), NodeId(to.0));
        let label = match &message_body {
            PeerMessage::AppendEntriesRequest(it) => {
                let previous = it.prev_log_index.0;
                let last = LogIndex(previous + it.entries.len() as u64);
                MessageLabel::append(Term(it.term.0), LogIndex(previous), last)
            }
            PeerMessage::AppendEntriesResponse(it) => {
                let matched = match it {
                    AppendEntriesResponse::Success(_, last) => Some(LogIndex(last.0)),
                    _ => None,
                };
                MessageLabel::append_reply(disk.term, matched)
            }
            PeerMessage::RequestVoteRequest(it) => {
                let last =
                    LogPosition::new(Term(it.last_log_term.0), LogIndex(it.last_log_index.0));
                MessageLabel::request_vote(Term(it.term.0), last)
            }
            PeerMessage::RequestVoteResponse(it) => {
                let granted = matches!(it, RequestVoteResponse::Granted(_));
                MessageLabel::vote_reply(disk.term, granted.then_some(to))
            }
        };
        disk.work.push(Work::Send { to, message: Message::new(label, message_body) });
    }

    fn send_client_response(&mut self, _: theirs::ClientId, _: ClientResponse) {}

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
    core: theirs::Consensus<Host, Applied>,
    host: Host,
    applied: Applied,
}

impl Node {
    fn leads(&self) -> bool {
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
    fn start(from: &Restart<'_>) -> Result<Self, String> {
        let (term, vote, log) = (from.term, from.vote, from.log.to_vec());
        let mut host = Host(Rc::new(RefCell::new(Disk { term, vote, log, work: Vec::new() })));
        let others = from.voters.iter().filter(|voter| **voter != from.node);
        let peers: Vec<ServerId> = others.map(|voter| voter.0.into()).collect();
        let (id, applied) = (from.node, Applied::default());
        let core =
            theirs::Consensus::new(id.0.into(), peers.clone(), host.clone(), applied.clone());
        let mut core = core.map_err(|error| error.to_string())?;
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
        if self.leads() {
            self.heartbeat();
        } else {
            let _ = self.core.apply_timeout(&mut self.host, ConsensusTimeout::Election);
        }
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        let request = ClientRequest::Proposal(command.to_vec());
        let _ = self.core.apply_client_message(&mut self.host, Default::default(), request);
        self.leads().then(|| self.host.disk().last())
    }

    /// Confirms leadership with a round of heartbeats, because the library has no linearizable
    /// read.
    fn read(&mut self, _: u64) -> Read {
        let commit = self.status().commit;
        let own = |disk: &Disk| disk.at(commit.0).is_some_and(|it| it.position.term == disk.term);
        if !self.leads() || !own(&self.host.disk()) {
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
        let (term, commit) = (self.host.disk().term, LogIndex(self.applied.0.load(Relaxed)));
        let leader = self.leads().then_some(self.id);
        Status { role, term, leader, commit, ..Status::default() }
    }
}

fn main() -> std::process::ExitCode {
    raft_sim::cli::main_of::<Node>(&["raft-consensus"])
}
