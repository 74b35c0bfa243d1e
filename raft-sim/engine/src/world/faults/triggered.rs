//! Triggered faults, which wait for a protocol event and are injected in the same step in which it
//! occurs.
//!
//! A step changes a node and emits outputs. A triggered crash happens after some of those outputs
//! have been executed and before the rest, as a real crash can.

use raft_core::{EntryKind, Role};

use crate::{
    process::{Answer, Effect, erased::Erased},
    schedule::{
        plan::AxisId,
        strike::{Moment, Strike},
    },
    units::Ns,
    world::{
        Event, World,
        event::{Flight, LATEST_MESSAGE, tie},
        net::partition::all_links_of,
        node::host::ClientRequest,
        queue::Class,
    },
};

/// The maximum number of old messages that are kept for replay to each receiver.
const KEPT_MAX: usize = 64;
/// One in this many messages is kept for replay, so that the kept messages span a long time.
const KEPT_ONE_IN: u64 = 4;
/// The maximum number of old messages that one fault replays.
const REPLAYED_MAX: usize = 12;
/// The key domain of the random choice of each node's extra restart delay after a cluster-wide
/// power loss.
const CHOOSE_RESTART_DELAY: u64 = 0x31;

/// A fault that is waiting for its trigger.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TriggeredFault {
    pub(crate) moment: Moment,
    /// The id of the node on which the trigger must occur, or 0 for any node.
    pub(crate) node: u64,
    pub(crate) after_outputs: u64,
    pub(crate) strike: Strike,
    pub(crate) for_ns: Ns,
}

impl TriggeredFault {
    /// Returns how many outputs of the triggering step are executed before the fault. All of them
    /// are if the fault is not a crash.
    pub(crate) fn outputs_left(&self) -> usize {
        match self.strike {
            Strike::Kill | Strike::PowerLoss | Strike::PowerLossOfAll => {
                usize::try_from(self.after_outputs).unwrap_or(usize::MAX)
            }
            Strike::CutOff | Strike::OldMessages | Strike::Rush => usize::MAX,
        }
    }
}

/// The armed triggered faults, and the messages that are kept for replay.
#[derive(Debug)]
pub(crate) struct Triggers<M> {
    waiting: Vec<TriggeredFault>,
    /// A sample of the messages delivered to each node. Empty if the schedule never replays old
    /// messages.
    delivered: Vec<Vec<Flight<M>>>,
    /// The time until which clients skip their think time.
    pub(crate) rush_until: Ns,
}

impl<M: Clone> Triggers<M> {
    /// Creates the state for `nodes` nodes. `keeps` specifies whether messages are kept for replay.
    pub(crate) fn new(nodes: usize, keeps: bool) -> Self {
        let delivered = if keeps { vec![Vec::new(); nodes] } else { Vec::new() };
        Self { waiting: Vec::new(), delivered, rush_until: 0 }
    }

    pub(crate) fn arm(&mut self, fault: TriggeredFault) {
        self.waiting.push(fault);
    }

    /// Returns whether no fault is armed.
    pub(crate) const fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Cancels all armed faults and discards the kept messages.
    pub(crate) fn disarm(&mut self) {
        self.waiting.clear();
        self.delivered.clear();
    }

    /// Records a delivered message, which may be kept for replay.
    pub(crate) fn record_delivered(&mut self, flight: &Flight<M>) {
        let Some(delivered) = self.delivered.get_mut(usize::from(flight.to)) else { return };
        if !flight.number.is_multiple_of(KEPT_ONE_IN) {
            return;
        }

        if delivered.len() < KEPT_MAX {
            delivered.push(flight.clone());
        } else {
            // Replace a pseudorandom message, chosen by a multiplicative hash, so that some old
            // messages remain.
            let slot = (flight.number / KEPT_ONE_IN).wrapping_mul(0x9e37_79b9) >> 7;
            delivered[slot as usize % KEPT_MAX] = flight.clone();
        }
    }
}

impl World<'_> {
    /// Removes and returns the first armed fault that the latest step of node `n` triggers.
    /// `effects` are the outputs of that step.
    pub(crate) fn take_triggered_fault(
        &mut self,
        n: usize,
        effects: &[Effect<Erased>],
        request: Option<&ClientRequest>,
        answer: Option<Answer>,
    ) -> Option<TriggeredFault> {
        let host = &self.hosts[n];
        let before = &host.before;
        let after = &host.view;
        let accepted = matches!(answer, Some(Answer::Accepted(_)));
        let emits = |predicate: &dyn Fn(&Effect<Erased>) -> bool| effects.iter().any(predicate);

        let has_occurred = |moment| match moment {
            Moment::Elected => after.role == Role::Leader && before.role != Role::Leader,
            Moment::ChangeWritten => emits(&|effect| match effect {
                Effect::Persist { entries, .. } => entries
                    .iter()
                    .any(|entry| EntryKind(entry.kind).base() == EntryKind::CONFIGURATION),
                _ => false,
            }),
            Moment::OperationAccepted => request.is_none() && accepted,
            Moment::ProposalAccepted => {
                accepted && request.is_some_and(|request| !self.history.is_read(request.op))
            }
            Moment::VoteWritten => emits(&|effect| match effect {
                Effect::Persist { hard: Some(hard), .. } => {
                    hard.vote.is_some_and(|vote| vote != host.id) && before.vote != hard.vote
                }
                _ => false,
            }),
            Moment::TailCut => {
                emits(&|effect| matches!(effect, Effect::Persist { truncate_from: Some(_), .. }))
            }
            Moment::SnapshotWritten => {
                emits(&|effect| matches!(effect, Effect::Persist { snapshot: Some(_), .. }))
            }
            Moment::InstallBegun => {
                emits(&|effect| matches!(effect, Effect::InstallSnapshot { .. }))
            }
            Moment::Recovering | Moment::FileCreated | Moment::DiskRead => false,
        };

        let targets_node = |fault: &TriggeredFault| fault.node == 0 || fault.node == host.id.0;
        let at = self
            .triggers
            .waiting
            .iter()
            .position(|fault| targets_node(fault) && has_occurred(fault.moment))?;
        Some(self.triggers.waiting.remove(at))
    }

    /// Injects the triggered `fault` on node `n`.
    pub(crate) fn strike(&mut self, n: usize, fault: TriggeredFault) {
        let TriggeredFault { moment, strike, for_ns, .. } = fault;
        let node = self.hosts[n].id;
        self.watch.note(|| format!("{strike:?} strikes {node} at the moment {moment:?}"));

        match strike {
            Strike::Kill => {
                self.crash(n, false);
                self.boot_later(n, for_ns, 0);
                self.count_fault(AxisId::Crash, true);
            }
            Strike::PowerLoss => {
                self.drop_sent_messages(n);
                self.crash(n, true);
                self.boot_later(n, for_ns, 0);
                self.count_fault(AxisId::PowerLoss, true);
            }
            Strike::PowerLossOfAll => self.cut_power_of_all(for_ns),
            Strike::CutOff => {
                let pairs = all_links_of(n, self.hosts.len());
                let sent = self.net.sent;
                let number = self.net.cuts.begin(&mut self.net.links, pairs, sent);
                let at = self.watch.now.saturating_add(for_ns.max(1));
                self.push(at, Class::World, tie::ISOLATION_END, sent, Event::CutEnds { number });
                self.count_fault(AxisId::Partition, true);
            }
            Strike::Rush => {
                self.triggers.rush_until = self.watch.now.saturating_add(for_ns);
                self.rush(n);
            }
            Strike::OldMessages => self.replay_old_messages(n),
        }
        self.note_faults();
    }

    /// Cuts the power of every running node. Each restarts after `down` plus a random delay.
    fn cut_power_of_all(&mut self, down: Ns) {
        let election = self.schedule.plan.knobs.election_ns;
        for n in 0..self.hosts.len() {
            if self.hosts[n].process.is_none() {
                continue;
            }
            self.drop_sent_messages(n);
            self.crash(n, true);

            let key = (self.watch.events << 8) | n as u64;
            let delay = self.fates.choose(CHOOSE_RESTART_DELAY, key, election);
            self.boot_later(n, down.saturating_add(delay), 0);
        }
        self.count_fault(AxisId::ClusterPowerLoss, true);
    }

    /// Delivers copies of some of the messages that node `n` has received earlier.
    fn replay_old_messages(&mut self, n: usize) {
        let delivered = self.triggers.delivered.get(n).into_iter().flatten();
        let copies: Vec<_> = delivered.take(REPLAYED_MAX).cloned().collect();
        self.count_fault(AxisId::Duplicate, !copies.is_empty());

        for (nth, mut flight) in copies.into_iter().enumerate() {
            flight.copy = true;
            let at = self.watch.now.saturating_add(1 + nth as Ns);
            let link = flight.link();
            let number = flight.number;
            // Give the replayed message the highest sequence number, so that an earlier
            // partition of its link does not drop it.
            let event = Event::Deliver(Flight { number: LATEST_MESSAGE, ..flight });
            self.push(at, Class::Network, link, number, event);
        }
    }

    /// Drops all in-flight messages that node `n` has sent.
    fn drop_sent_messages(&mut self, n: usize) {
        let mut pairs = all_links_of(n, self.hosts.len());
        pairs.retain(|(from, _)| usize::from(*from) == n);
        let number = self.net.cuts.begin(&mut self.net.links, pairs, self.net.sent);
        self.net.cuts.end(&mut self.net.links, number);
    }
}
