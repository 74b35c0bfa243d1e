//! A deliberately simple Raft implementation with optional planted bugs.
//!
//! The naive Raft holds every message until all earlier state changes are durable, keeps its whole
//! log in memory, and does not optimize replication. It has two purposes. As a second
//! implementation of [`Process`], it keeps the simulator from depending on details of `raft-core`.
//! With a [`Bug`] enabled, it shows that each oracle can detect a violation. It follows thesis
//! chapter 3, §6.2, §6.4 and §9.6.

mod accounts;
mod bug;
mod election;
mod lease;
mod message;
mod read;
mod replication;
mod store;

use std::collections::VecDeque;

use accounts::QueueCounters;
pub use bug::{Bug, systems};
pub use message::{Body, Message};
use raft_core::{Configuration, LogIndex, LogPosition, NodeId, Role, SnapshotMeta, Term};
use read::PendingRead;
use store::Store;

use crate::{
    digest::Digest,
    process::{
        BootRefused, Changed, Effect, Entry, EntryId, Input, MessageLabel, NodeView, PeerView,
        Process, Promises, Start, Stepped,
    },
    schedule::plan::Knobs,
    units::Ns,
};

/// The declared limit on the effects and held messages that wait to be polled.
const OUTBOX_MAX: u64 = 4096;

/// A leader's replication state for one follower.
#[derive(Clone, Debug)]
struct Peer {
    peer: NodeId,
    matched: LogIndex,
    next: LogIndex,
    /// The last index of each append in flight.
    inflight: VecDeque<LogIndex>,
    /// Whether the leader is still searching for the match point, with one append in flight at a
    /// time.
    probing: bool,
    probe_sent: bool,
    refused: bool,
    last_reply_at: Ns,
    /// The latest heartbeat round that the follower has acknowledged.
    round: u64,
    /// The send time, on the leader's clock, of the newest append that the follower has answered.
    answered: Ns,
    /// The end of the follower's vote promise, on the leader's clock.
    promised_until: Ns,
}

impl Peer {
    fn probing(peer: NodeId, next: LogIndex, now: Ns) -> Self {
        Self {
            peer,
            matched: LogIndex::ZERO,
            next,
            inflight: VecDeque::new(),
            probing: true,
            probe_sent: false,
            refused: false,
            last_reply_at: now,
            round: 0,
            answered: 0,
            promised_until: 0,
        }
    }
}

/// A proposal whose outcome is not yet known.
#[derive(Clone, Copy, Debug)]
struct PendingProposal {
    ticket: u64,
    index: LogIndex,
    term: Term,
}

/// One node of the naive Raft. The system's variant number selects its [`Bug`].
#[derive(Clone, Debug)]
pub struct Naive {
    bug: Bug,
    id: NodeId,
    voters: Vec<NodeId>,
    /// Whether [`Bug::VotersDropped`] has been triggered.
    alone: bool,
    /// The voter that [`Bug::RemovedVoterCounts`] removed.
    removed: Option<NodeId>,
    knobs: Knobs,
    random: u64,
    now: Ns,
    role: Role,
    term: Term,
    vote: Option<NodeId>,
    leader: Option<NodeId>,
    /// The whole log. Element `i` has log index `i + 1`.
    log: Vec<Entry>,
    commit: LogIndex,
    /// The last index passed to the state machine.
    emitted: LogIndex,
    applied: LogIndex,
    store: Store,
    election_at: Ns,
    heartbeat_at: Ns,
    /// The local time at which the node last became leader.
    leader_since: Ns,
    leader_contact_at: Option<Ns>,
    /// The local time until which this node may still be bound by a promise, made before its
    /// restart, not to elect another leader.
    bound_until: Ns,
    /// The votes or pre-votes received, with one bit per voter.
    granted: u32,
    /// The number of Pre-Vote attempts so far.
    round: u64,
    /// The number of the write that makes a candidate's own vote durable.
    own_vote_gate: u64,
    /// The index of this leader's first entry in its term.
    term_start: LogIndex,
    peers: Vec<Peer>,
    tickets: Vec<PendingProposal>,
    next_ticket: u64,
    reads: Vec<PendingRead>,
    next_read: u64,
    read_round: u64,
    round_due: bool,
    outbox: VecDeque<Effect<Self>>,
    accounts: QueueCounters,
    halted: bool,
    changed: Changed,
    log_from: Option<LogIndex>,
}

impl Naive {
    /// Returns whether `bug` is planted in this node.
    fn has(&self, bug: Bug) -> bool {
        self.bug == bug
    }

    fn last(&self) -> LogPosition {
        self.log.last().map_or(LogPosition::ZERO, |entry| entry.position)
    }

    fn position(&self, index: LogIndex) -> LogPosition {
        match index.0.checked_sub(1) {
            Some(at) => self.log.get(at as usize).map_or(LogPosition::ZERO, |entry| entry.position),
            None => LogPosition::ZERO,
        }
    }

    fn bit(&self, node: NodeId) -> u32 {
        self.voters.iter().position(|voter| *voter == node).map_or(0, |at| 1 << at)
    }

    /// Returns the next value of the node's random generator, which is a hashed Weyl sequence.
    fn next_random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut digest = Digest::new();
        digest.word(self.random);
        digest.value()
    }

    fn mark(&mut self, changed: Changed) {
        self.changed = self.changed.and(changed);
    }

    fn mark_log_changed(&mut self, index: LogIndex) {
        self.mark(Changed::LOG);
        self.log_from = Some(self.log_from.map_or(index, |old| old.min(index)));
    }

    fn set_role(&mut self, role: Role) {
        self.role = role;
        self.mark(Changed::ROLE);
    }

    fn set_leader(&mut self, leader: Option<NodeId>) {
        if self.leader != leader {
            self.leader = leader;
            self.mark(Changed::ROLE);
        }
    }

    fn set_term(&mut self, term: Term) {
        self.term = term;
        self.store.hard_changed();
        self.store.forget_held();
        self.mark(Changed::TERM);
    }

    fn set_vote(&mut self, vote: Option<NodeId>) {
        if self.vote != vote {
            self.vote = vote;
            self.store.hard_changed();
            self.mark(Changed::VOTE);
        }
    }

    fn message(&self, body: Body) -> Message {
        Message { term: self.term, body }
    }

    fn broadcast(&mut self, body: &Body) {
        for at in 0..self.voters.len() {
            let to = self.voters[at];
            if to != self.id {
                self.send_when_durable(to, self.message(body.clone()));
            }
        }
    }

    fn halt(&mut self, reason: String) {
        if !self.halted {
            self.halted = true;
            self.mark(Changed::LIFECYCLE);
            self.outbox.clear();
            self.outbox.push_back(Effect::Halted(reason));
        }
    }

    /// Returns whether a planted bug lets `body` pass although its term has ended.
    fn accepts_outdated(&self, body: &Body) -> bool {
        match body {
            Body::AppendReply { .. } => self.has(Bug::OldTermAck),
            Body::Append { .. } => self.has(Bug::OldTermAppend),
            Body::RequestVote { .. } => self.has(Bug::OldTermVote),
            _ => false,
        }
    }

    fn on_receive(&mut self, from: NodeId, message: Message) {
        if self.bit(from) == 0 || from == self.id {
            return;
        }

        let Message { term, body } = message;
        if let Body::PreVote { round, last } = body {
            // A Pre-Vote request never changes the receiver's term.
            self.on_pre_vote(from, term, round, last);
            return;
        }

        if term > self.term {
            let is_ignored = match body {
                Body::RequestVote { .. } => self.ignores_candidates(),
                Body::AppendReply { .. } => self.has(Bug::NewerTermIgnored),
                Body::PreVoteReply { .. } => self.has(Bug::PreVoteTermIgnored),
                Body::VoteReply { .. } => self.has(Bug::VoteTermIgnored),
                _ => false,
            };
            if is_ignored {
                return;
            }
            self.become_follower(term, None);
        }

        if term < self.term && !self.accepts_outdated(&body) {
            let rejection = match body {
                Body::RequestVote { .. } => Body::VoteReply { granted: None },
                Body::Append { .. } => {
                    let upto = LogIndex::ZERO;
                    Body::AppendReply { accepted: false, upto, round: 0, heard: 0, promise: 0 }
                }
                _ => return,
            };
            self.send_when_durable(from, self.message(rejection));
            return;
        }

        match body {
            Body::PreVote { .. } => {}
            Body::PreVoteReply { round, granted } => self.on_pre_vote_reply(from, round, granted),
            Body::RequestVote { last } => self.on_request_vote(from, last),
            Body::VoteReply { granted } => self.on_vote_reply(from, granted),
            Body::Append { prev, entries, commit, round, sent_at } => {
                self.on_append(from, prev, entries, commit, round, sent_at);
            }
            Body::AppendReply { accepted, upto, round, heard, promise } => {
                self.on_promise(from, heard, promise);
                self.on_append_reply(from, accepted, upto, round);
            }
        }
    }

    fn on_tick(&mut self) {
        if self.role == Role::Leader {
            if self.now >= self.heartbeat_at {
                self.on_heartbeat_timeout();
            }
        } else if self.now >= self.election_at {
            self.on_election_timeout();
        }
    }

    fn on_applied(&mut self, upto: LogIndex) {
        if upto > self.applied {
            self.applied = upto;
            self.mark(Changed::APPLIED);
            if self.has(Bug::SnapshotMisdated) && upto.0.is_multiple_of(16) {
                self.take_misdated_snapshot(upto);
            }
        }
    }

    /// Handles an operator request, which has no effect unless it triggers a planted bug such as
    /// [`Bug::VotersDropped`] or [`Bug::RemovedVoterCounts`].
    fn on_operate(&mut self) {
        self.count_request();
        if self.has(Bug::VotersDropped) && self.role == Role::Leader {
            self.alone = true;
            self.mark(Changed::CONFIGURATION);
        }

        // Remove a voter only from an odd number, so that the quorum size stays the same.
        let is_odd = self.voters.len() >= 3 && self.voters.len() % 2 == 1;
        if self.has(Bug::RemovedVoterCounts) && self.role == Role::Leader && is_odd {
            self.removed = self.voters.iter().copied().rfind(|voter| *voter != self.id);
            self.mark(Changed::CONFIGURATION);
        }
    }

    fn take_misdated_snapshot(&mut self, upto: LogIndex) {
        let Ok(voters) = Configuration::new(self.voters.iter().copied()) else { return };
        let term = Term(self.term.0 + 1);
        let position = LogPosition::new(term, upto);
        let settings = raft_core::Options::default().settings();
        let meta = Box::new(SnapshotMeta::empty(position, voters, settings, 0));
        self.outbox.push_back(Effect::TakeSnapshot { id: upto.0, meta });
    }

    /// Advances the protocol and queues all effects that are due.
    fn settle(&mut self) {
        self.count_votes();
        // Count again, because a pre-candidate that has just become a candidate may already have a
        // majority.
        self.count_votes();
        self.advance_commit();
        if self.role == Role::Leader {
            self.replicate();
        }
        self.persist();
        self.release();
        self.apply();
        self.serve_reads();
        self.release_buffered();
    }
}

impl Process for Naive {
    type Message = Message;
    type Ack = u64;

    const NAME: &'static str = Bug::None.system();
    const VERSION: &'static str = env!("CARGO_PKG_VERSION");

    fn promises() -> Promises {
        // The whole log stays in memory, and a commit waits for the leader's own disk.
        Promises {
            reads_log_back: false,
            commits_ahead_of_disk: false,
            operable: false,
            ..Promises::ALL
        }
    }

    fn boot(start: &Start<'_>) -> Result<Self, BootRefused> {
        let entries = &start.image.entries;
        for (at, entry) in entries.iter().enumerate() {
            if entry.position.index.0 != at as u64 + 1 {
                return Err(BootRefused(format!("the log has a hole at {}", at + 1)));
            }
            if entry.position.term > start.image.hard.term {
                return Err(BootRefused(format!("entry {} is of a later term", at + 1)));
            }
        }

        let last = entries.last().map_or(LogIndex::ZERO, |entry| entry.position.index);
        let mut node = Self {
            bug: Bug::ALL.get(usize::from(start.variant)).copied().unwrap_or(Bug::None),
            id: start.node,
            voters: start.voters.to_vec(),
            alone: false,
            removed: None,
            knobs: Knobs {
                pre_vote: start.plan.knobs.pre_vote && start.variant != Bug::PreVoteSkipped as u8,
                ..start.plan.knobs.clone()
            },
            random: start.seed,
            now: start.now,
            role: Role::Follower,
            term: start.image.hard.term,
            vote: start.image.hard.vote,
            leader: None,
            log: entries.clone(),
            commit: LogIndex::ZERO,
            emitted: LogIndex::ZERO,
            applied: LogIndex::ZERO,
            store: Store::at_boot(last),
            election_at: 0,
            heartbeat_at: 0,
            leader_since: 0,
            leader_contact_at: None,
            bound_until: 0,
            granted: 0,
            round: 0,
            own_vote_gate: 0,
            term_start: LogIndex::ZERO,
            peers: Vec::new(),
            tickets: Vec::new(),
            next_ticket: 0,
            reads: Vec::new(),
            next_read: 0,
            read_round: 0,
            round_due: false,
            outbox: VecDeque::new(),
            accounts: QueueCounters::default(),
            halted: false,
            changed: Changed::default(),
            log_from: None,
        };

        if start.image.hard.promise > 0 {
            node.bound_until = start.now.saturating_add(start.image.hard.promise);
        }
        node.arm_election();

        let was_leader = node.last().term == node.term && node.vote == Some(node.id);
        if node.has(Bug::ReignResumed) && was_leader {
            node.become_leader();
        }
        Ok(node)
    }

    fn step(&mut self, now: Ns, input: Input<Self>) -> Stepped {
        self.now = self.now.max(now);
        let mut answer = None;
        if !self.halted {
            match input {
                Input::Tick => self.on_tick(),
                Input::Receive { from, message } => self.on_receive(from, message),
                Input::Propose(payload) | Input::ProposeWith(payload, _) => {
                    answer = Some(self.on_propose(payload));
                }
                Input::Read => answer = Some(self.on_read()),
                Input::ReadWith(wanted) => answer = Some(self.on_read_with(wanted)),
                Input::Persisted(sequence) => self.on_persisted(sequence),
                Input::PersistFailed(sequence) => self.halt(format!("write {sequence} failed")),
                Input::Applied(upto) => self.on_applied(upto),
                Input::Operate(_) => self.on_operate(),
                Input::StepDown if self.role == Role::Leader => {
                    self.become_follower(self.term, None);
                }
                Input::EntriesRead { .. }
                | Input::EntriesReadBusy { .. }
                | Input::StepDown
                | Input::SnapshotTaken { .. }
                | Input::SnapshotFailed { .. }
                | Input::ApplyFailed(_)
                | Input::Recover(_)
                | Input::Found { .. }
                | Input::SnapshotSent { .. }
                | Input::SnapshotSendFailed { .. }
                | Input::SnapshotReceived { .. } => {}
            }
            self.settle();
        }

        let changed = core::mem::take(&mut self.changed);
        Stepped { changed, log_from: self.log_from.take(), answer }
    }

    fn poll(&mut self) -> Option<Effect<Self>> {
        self.outbox.pop_front()
    }

    fn deadline(&self) -> Option<Ns> {
        if self.halted {
            return None;
        }
        let at = if self.role == Role::Leader { self.heartbeat_at } else { self.election_at };
        (at != Ns::MAX).then_some(at)
    }

    fn view(&self, view: &mut NodeView) {
        view.role = self.role;
        view.term = self.term;
        view.vote = self.vote;
        view.leader = self.leader;
        view.last = self.last();
        view.durable = self.store.durable;
        view.commit = self.commit;
        view.applied = self.applied;
        view.halted = self.halted;

        if self.has(Bug::VotersDropped) {
            view.voters.clear();
            if self.alone {
                view.voters.push(self.id);
            } else {
                view.voters.extend_from_slice(&self.voters);
            }
        }
        if self.has(Bug::RemovedVoterCounts) {
            view.voters.clear();
            let stays = |voter: &&NodeId| self.removed != Some(**voter);
            view.voters.extend(self.voters.iter().filter(stays));
        }

        view.peers.clear();
        let mut inflight = 0;
        for peer in &self.peers {
            inflight = inflight.max(peer.inflight.len() as u64);
            view.peers.push(PeerView {
                peer: peer.peer,
                matched: peer.matched,
                next: peer.next,
                inflight: peer.inflight.len() as u64,
                inflight_bytes: 0,
            });
        }

        let loads = &mut view.loads;
        loads.persists =
            (self.store.pending_writes(), u64::from(self.knobs.persist_inflight.max(1)));
        loads.reads = (self.reads.len() as u64, read::READS_MAX as u64);
        loads.applying =
            (self.emitted.since(self.applied), u64::from(self.knobs.apply_inflight.max(1)));
        loads.inflight = (inflight, u64::from(self.knobs.inflight_messages.max(1)));
        // The whole log stays in memory, so report no limit on cached entries or bytes.
        loads.tail_entries = (0, u64::MAX);
        loads.tail_bytes = (0, u64::MAX);
        loads.outbox = (self.outbox.len() as u64 + self.store.held(), OUTBOX_MAX);
        self.report_loads(loads);
    }

    fn log_from(&self, from: LogIndex, out: &mut Vec<EntryId>) {
        let at = (from.0.max(1) - 1) as usize;
        out.extend(self.log.iter().skip(at).map(Entry::id));
    }

    fn label(message: &Message) -> MessageLabel {
        message::label(message)
    }

    fn digest_message(message: &Message, digest: &mut Digest) {
        message::digest(message, digest);
    }
}

#[cfg(test)]
mod tests;
