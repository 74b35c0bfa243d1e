//! Triggered faults, which wait for a protocol event and are injected in the same step in which it
//! occurs.
//!
//! A step changes a node and emits outputs. A triggered crash happens after some of those outputs
//! have been executed and before the rest, as a real crash can.

use raft_core::{EntryKind, Role};

use crate::{
    evidence::Evidence,
    process::{Answer, Effect, erased::Erased},
    schedule::{
        plan::AxisId,
        strike::{Moment, Strike},
    },
    units::Ns,
    world::{
        Event, World,
        clients::history::History,
        event::{Flight, LATEST_MESSAGE, tie},
        faults::triggers::TriggeredFault,
        net::partition::all_links_of,
        node::host::{ClientRequest, Host},
        queue::Class,
    },
};

/// The key domain of the random choice of each node's extra restart delay after a cluster-wide
/// power loss.
const CHOOSE_RESTART_DELAY: u64 = 0x31;

/// Returns whether the latest step of the node on `host` marks `moment`. The step has handled
/// `request`, if any, and has produced `answer` and `effects`.
fn has_occurred(
    moment: Moment,
    host: &Host,
    effects: &[Effect<Erased>],
    request: Option<&ClientRequest>,
    answer: Option<Answer>,
    history: &History,
) -> bool {
    let before = &host.before;
    let after = &host.view;
    let accepted = matches!(answer, Some(Answer::Accepted(_)));
    let emits = |predicate: &dyn Fn(&Effect<Erased>) -> bool| effects.iter().any(predicate);

    match moment {
        Moment::Elected => after.role == Role::Leader && before.role != Role::Leader,
        Moment::ChangeWritten => emits(&|effect| match effect {
            Effect::Persist { entries, .. } => {
                entries.iter().any(|entry| EntryKind(entry.kind).base() == EntryKind::CONFIGURATION)
            }
            _ => false,
        }),
        Moment::OperationAccepted => request.is_none() && accepted,
        Moment::ProposalAccepted => {
            accepted && request.is_some_and(|request| !history.is_read(request.op))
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
        Moment::InstallBegun => emits(&|effect| matches!(effect, Effect::InstallSnapshot { .. })),
        Moment::Recovering
        | Moment::FileCreated
        | Moment::DiskRead
        | Moment::Booted
        | Moment::Point(_) => false,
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
        let occurs = |moment| has_occurred(moment, host, effects, request, answer, &self.history);
        self.triggers.take(host.id, occurs).or_else(|| self.take_reached_fault(n))
    }

    /// Removes and returns the first armed fault whose coverage point has just been reached, if node `n` runs.
    pub(crate) fn take_reached_fault(&mut self, n: usize) -> Option<TriggeredFault> {
        let host = &self.hosts[n];
        host.process.as_ref()?;
        self.triggers.take_reached(host.id, self.watch.oracles.hits())
    }

    /// Injects the triggered `fault` on node `n`.
    pub(crate) fn strike(&mut self, n: usize, fault: TriggeredFault) {
        let TriggeredFault { moment, strike, for_ns, .. } = fault;
        let node = self.hosts[n].id;
        self.watch.note(|| Evidence::Strike { n: node.0, strike, moment });

        match strike {
            Strike::Kill => {
                self.crash(n, false);
                self.boot_later(n, for_ns, 0);
                self.count_fault(AxisId::Crash, true);
            }
            Strike::PowerLoss => {
                self.net.drop_sent_by(n);
                self.crash(n, true);
                self.boot_later(n, for_ns, 0);
                self.count_fault(AxisId::PowerLoss, true);
            }
            Strike::PowerLossOfAll => self.cut_power_of_all(for_ns),
            Strike::CutOff => {
                let pairs = all_links_of(n, self.hosts.len());
                let sent = self.net.sent();
                let number = self.net.partition(pairs, true);
                let at = self.watch.now.saturating_add(for_ns.max(1));
                self.push(at, Class::World, tie::ISOLATION_END, sent, Event::CutEnds { number });
                self.count_fault(AxisId::Partition, true);
            }
            Strike::Rush => {
                for client in self.clients.rush(n, self.watch.now.saturating_add(for_ns)) {
                    self.wake_after(client, 0);
                }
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
            self.net.drop_sent_by(n);
            self.crash(n, true);

            let key = (self.watch.events << 8) | n as u64;
            let delay = self.fates.choose(CHOOSE_RESTART_DELAY, key, election);
            self.boot_later(n, down.saturating_add(delay), 0);
        }
        self.count_fault(AxisId::ClusterPowerLoss, true);
    }

    /// Delivers copies of some of the messages that node `n` has received earlier.
    fn replay_old_messages(&mut self, n: usize) {
        let copies = if self.streams.is_some() { Vec::new() } else { self.old_messages.of(n) };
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
}
