//! Stopping the timers of a group that has nothing to do, and starting them again.
//!
//! 1. A leader that has been quiescent for a while offers `Sleep` to its members, and keeps sending
//!    heartbeats.
//! 2. A follower that has applied the same log stops its election timer and accepts. From then on it
//!    relies on the liveness of the leader's host, and on a `Wake` if the leader steps down.
//! 3. The leader stops its heartbeats once each member on a live host has accepted or has no open
//!    replica, provided that those that have accepted form a quorum with it.
//! 4. The leader's host wakes it from time to time for a clock entry; see `timekeeping`.
//!
//! Only ticks are withheld. The node's clock keeps running, so leases and vote promises expire as
//! usual, and a mistake here can delay a group but cannot make it unsafe.

use raft_core::{
    ClusterId, Envelope, GroupId, Input, Instant, LogPosition, Membership, Message, NodeId, Role,
};
use rand::RngExt;

use super::{Io, member::Member};
use crate::engine::{Decision, network::routed::GroupSignal};

/// The time without activity before a leader offers to go idle, and between its offers.
const QUIET_HEARTBEATS: u64 = 2;
/// The time without activity after which a replica that is not a member stops its timer.
const QUIET_ELECTIONS: u64 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The replica has just been opened, and waits for its turn in the queue of wakes.
    Opened,
    Awake,
    /// The replica is not a member, and waits for a message.
    Outside,
    /// The follower relies on the host of `leader`, in this epoch.
    Following {
        leader: NodeId,
        epoch: u64,
    },
    Leading,
}

/// A member's response to the current offer, which holds while its host stays in `epoch`.
struct Response {
    node: NodeId,
    epoch: u64,
    /// Whether the member has accepted. Otherwise it has no open replica.
    is_asleep: bool,
}

pub(super) struct Idling {
    state: State,
    /// The time of the latest activity or offer.
    quiet_since: Instant,
    /// The number of the current offer, or of the next one.
    offer: u64,
    /// The end of the log for which the current offer was made, if there is one.
    offered_at: Option<LogPosition>,
    responses: Vec<Response>,
    /// Whether followers may rely on a `Wake` when this replica stops leading.
    has_led: bool,
}

impl Idling {
    pub(super) fn new(id: GroupId, io: &mut Io<'_>) -> Self {
        io.shared.wakes.add(id);
        Self {
            state: State::Opened,
            quiet_since: io.now,
            offer: io.shared.random.random::<u32>().into(),
            offered_at: None,
            responses: Vec::new(),
            has_led: false,
        }
    }

    fn withdraw_offer(&mut self) {
        if self.offered_at.take().is_some() {
            self.offer += 1;
            self.responses.clear();
        }
    }

    /// Returns the response of `node`, unless its host has been lost or has changed its epoch.
    fn response(&self, node: NodeId, io: &Io<'_>) -> Option<&Response> {
        let epoch = io.shared.liveness.epoch(node)?;
        self.responses.iter().find(|response| response.node == node && response.epoch == epoch)
    }
}

impl Member {
    pub(super) fn is_awake(&self) -> bool {
        self.idling.state == State::Awake
    }

    /// Returns whether the replica has been woken, or has gone idle, since it was opened.
    pub(super) fn has_woken(&self) -> bool {
        self.idling.state != State::Opened
    }

    pub(super) const fn is_idle(&self) -> bool {
        !matches!(self.idling.state, State::Awake | State::Opened)
    }

    fn others(&self) -> impl Iterator<Item = NodeId> + use<> {
        let node = self.replica.node();
        let me = node.id();
        node.configuration_in_force_ref().members().into_iter().filter(move |id| *id != me)
    }

    fn is_asleep(&self, node: NodeId, io: &Io<'_>) -> bool {
        self.idling.response(node, io).is_some_and(|response| response.is_asleep)
    }

    fn has_sleeping_quorum(&self, io: &Io<'_>) -> bool {
        let node = self.replica.node();
        let voters = node.configuration_in_force_ref().voters();
        let present = voters.iter().filter(|id| **id == node.id() || self.is_asleep(**id, io));
        2 * present.count() > voters.len()
    }

    /// Returns whether the liveness of the other hosts allows this replica to be in `state`.
    fn may_be(&self, state: State, io: &Io<'_>) -> bool {
        let liveness = &io.shared.liveness;
        match state {
            State::Opened => false,
            State::Awake | State::Outside => true,
            State::Following { leader, epoch } => liveness.epoch(leader) == Some(epoch),
            State::Leading => {
                let is_settled =
                    |id| liveness.epoch(id).is_none() || self.idling.response(id, io).is_some();
                self.others().all(is_settled) && self.has_sleeping_quorum(io)
            }
        }
    }

    fn enter(&mut self, state: State, io: &mut Io<'_>) {
        assert!(!self.is_idle() || io.shared.idle_count > 0, "each idle replica is counted");
        if self.is_idle() {
            io.shared.idle_count -= 1;
        }
        self.idling.state = state;
        if self.is_idle() {
            io.shared.idle_count += 1;
            io.shared.wakes.on_idle(io.now, self.id);
        }

        let clock_due = self.replica.group.clock_deadline().filter(|_| state == State::Leading);
        io.shared.timekeeping.set(self.id, clock_due.map(|at| self.replica.engine_time(at)));

        let liveness = &mut io.shared.liveness;
        match state {
            State::Following { leader, .. } => liveness.add_dependent(leader, self.id),
            State::Leading => self.others().for_each(|id| liveness.add_dependent(id, self.id)),
            State::Opened | State::Awake | State::Outside => liveness.remove_dependent(self.id),
        }
    }

    /// Wakes the replica if it has just been opened or is to lead, or if a change of another host requires it.
    pub(super) fn examine(&mut self, io: &mut Io<'_>) {
        let state = self.idling.state;
        if self.may_be(state, io) && !self.asks_for_leadership() {
            self.enter(state, io);
            return;
        }

        self.on_activity(io);
        io.shared.wakes.on_woken(io.now, self.id, self.replica.node().options());
    }

    /// Wakes the replica for a request, and keeps it awake for a while.
    pub(super) fn on_activity(&mut self, io: &mut Io<'_>) {
        self.wake(None, io);
    }

    /// `cause` is the member whose message wakes this replica, if any.
    fn wake(&mut self, cause: Option<NodeId>, io: &mut Io<'_>) {
        let state = self.idling.state;
        if state != State::Awake {
            // However late a follower is woken, it draws a random delay, which avoids split votes.
            let timeout_ns = self.replica.node().options().election_min_ns;
            let alive_at = self.alive_at(io).max(Instant(io.now.0.saturating_sub(timeout_ns)));
            if state == State::Leading {
                for node in self.others() {
                    if !self.is_asleep(node, io) {
                        self.replica.step(io.now, Input::Unreachable(node));
                    }
                }
            }
            self.replica.step(io.now, Input::Resume(self.replica.clock(alive_at)));
            self.enter(State::Awake, io);
        }

        match state {
            State::Following { leader, .. } if cause != Some(leader) => {
                io.signal(leader, self.id, GroupSignal::Wake);
            }
            // The leader may have gone idle without this replica, and may have joined after the
            // latest configuration that this replica knows.
            State::Opened => {
                let peers = io.peers;
                peers.connected().for_each(|(to, _)| io.signal(to, self.id, GroupSignal::Wake));
            }
            _ => {}
        }

        self.idling.quiet_since = io.now;
        self.idling.withdraw_offer();
    }

    /// Returns the latest time at which the leader or, on the leader, a quorum was known to run.
    fn alive_at(&self, io: &Io<'_>) -> Instant {
        match self.idling.state {
            State::Following { leader, epoch } => io.shared.liveness.last_signal_at(leader, epoch),
            State::Leading if self.has_sleeping_quorum(io) => io.now,
            _ => Instant(0),
        }
    }

    fn wake_others(&self, io: &mut Io<'_>) {
        self.others().for_each(|to| io.signal(to, self.id, GroupSignal::Wake));
    }

    /// Passes a Raft message to the node. Returns `false` if it is from another cluster, or the node
    /// rejects it.
    pub(super) fn on_message(&mut self, envelope: Envelope, io: &mut Io<'_>) -> bool {
        let node = self.replica.node();
        let state = self.idling.state;
        let from = envelope.from;
        let is_current = envelope.term == node.term();
        let is_member = || node.configuration_in_force_ref().is_member(from);
        let own_cluster = node.origin().cluster;
        let is_other_cluster = envelope.cluster != own_cluster
            && envelope.cluster != ClusterId(0)
            && own_cluster != ClusterId(0);

        match (&envelope.message, state) {
            // The sender was left over when an earlier group of this name was deleted.
            _ if is_other_cluster => {
                io.outbox.decide_in(
                    &self.config.name,
                    Decision::OtherGenerationHeard { from: envelope.from },
                );
                return false;
            }
            // The leader sends heartbeats until all members have accepted its offer.
            (Message::AppendEntries(append), State::Following { .. })
                if is_current && append.entries.is_empty() => {}
            (Message::AppendReply(_), State::Leading | State::Awake) if is_current => {}
            // The node would grant a pre-vote, because it does not know that the leader is running.
            // A replica that has missed its removal needs the reply, in order to stop asking.
            (Message::PreVote(_), State::Following { .. })
                if is_member() && self.may_be(state, io) =>
            {
                return true;
            }
            (Message::PreVote(_), State::Leading) if is_member() => {
                self.on_activity(io);
                return true;
            }
            _ => self.wake(Some(from), io),
        }

        let is_append = matches!(envelope.message, Message::AppendEntries(_));
        let is_accepted = self.replica.step(io.now, Input::Receive(Box::new(envelope)));
        if is_accepted && is_append && self.replica.node().leader_hint() == Some(from) {
            self.pace.last_append_at = io.now;
        }
        is_accepted
    }

    /// Handles the offer of the leader `from`, whose log ends at `last`.
    pub(super) fn on_sleep(
        &mut self,
        from: NodeId,
        epoch: u64,
        offer: u64,
        last: LogPosition,
        io: &mut Io<'_>,
    ) {
        let node = self.replica.node();
        let is_caught_up = node.last() == last && self.replica.group.is_quiescent();
        let follows = node.leader_hint() == Some(from) && node.term() == last.term;
        if is_caught_up && follows && self.may_idle() {
            self.enter(State::Following { leader: from, epoch }, io);
            io.signal(from, self.id, GroupSignal::Asleep(offer));
        }
    }

    fn may_idle(&self) -> bool {
        self.config.idles && self.entrance.is_passive() && !self.asks_for_leadership()
    }

    /// Returns whether this leader only needs a quiet period before its first offer.
    pub(super) fn is_about_to_offer(&self) -> bool {
        self.may_idle() && self.idling.offered_at.is_none() && self.replica.group.is_quiescent()
    }

    /// Records a member's response to an offer.
    pub(super) fn on_response(&mut self, node: NodeId, epoch: u64, offer: u64, is_asleep: bool) {
        let Idling { offer: current, offered_at, responses, .. } = &mut self.idling;
        let is_member = self.replica.node().configuration_in_force_ref().is_member(node);
        if offer == *current && offered_at.is_some() && is_member {
            responses.retain(|response| response.node != node);
            responses.push(Response { node, epoch, is_asleep });
        }
    }

    pub(super) fn on_wake(&mut self, from: NodeId, io: &mut Io<'_>) {
        let node = self.replica.node();
        if node.leader_hint() == Some(from) {
            self.pace.abandoned_term = node.term();
        }
        if node.role() == Role::Leader || node.leader_hint() == Some(from) {
            self.wake(Some(from), io);
        }
    }

    /// Wakes an idle member that has been given work. Returns whether it did.
    pub(super) fn wake_if_busy(&mut self, io: &mut Io<'_>) -> bool {
        let relies = matches!(self.idling.state, State::Following { .. } | State::Leading);
        let is_busy = relies && !self.replica.group.is_quiescent();
        if is_busy {
            self.on_activity(io);
        }
        is_busy
    }

    /// Takes the next step towards going idle, at the end of a turn.
    pub(super) fn advance_idling(&mut self, io: &mut Io<'_>) {
        let node = self.replica.node();
        if node.role() == Role::Leader {
            self.idling.has_led = true;
            self.advance_offer(io);
            return;
        }

        if self.idling.has_led {
            self.idling.has_led = false;
            self.idling.withdraw_offer();
            self.wake_others(io);
        }

        let quiet_ns = node.options().election_max_ns.saturating_mul(QUIET_ELECTIONS);
        let is_quiet = io.now.since(self.idling.quiet_since) >= quiet_ns;
        let is_outside = || {
            let is_unlisted = !node.configuration_in_force_ref().is_member(node.id())
                && node.configuration_index() <= node.commit();
            is_unlisted || node.membership() == Membership::Removed
        };
        if is_quiet && self.is_awake() && self.may_idle() && is_outside() {
            self.enter(State::Outside, io);
        }
    }

    fn advance_offer(&mut self, io: &mut Io<'_>) {
        let node = self.replica.node();
        let last = node.last();
        let quiet_ns = node.options().heartbeat_ns.saturating_mul(QUIET_HEARTBEATS);
        let is_due = io.now.since(self.idling.quiet_since) >= quiet_ns;
        let offered_at = self.idling.offered_at;

        if !(self.is_awake() && self.may_idle() && (is_due || offered_at.is_some())) {
            return;
        }
        if !self.replica.group.is_quiescent() || offered_at.is_some_and(|end| end != last) {
            self.idling.withdraw_offer();
            return;
        }

        if is_due {
            self.idling.offered_at = Some(last);
            self.idling.quiet_since = io.now;
            for to in self.others() {
                if io.shared.liveness.epoch(to).is_some() && self.idling.response(to, io).is_none()
                {
                    io.signal(to, self.id, GroupSignal::Sleep { offer: self.idling.offer, last });
                }
            }
        }

        if self.may_be(State::Leading, io) {
            self.enter(State::Leading, io);
        }
    }

    /// Tells the members that rely on this replica that it is about to end.
    pub(super) fn end_idling(&mut self, io: &mut Io<'_>) {
        self.on_activity(io);
        if self.idling.has_led {
            self.wake_others(io);
        }
    }
}
