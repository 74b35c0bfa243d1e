//! Faults that wait for their moment, and strike in the very step in which it comes.
//!
//! A step changes a node and hands out work. What strikes it comes after some of that work was
//! carried out and before the rest: between any two outputs, as a real crash does.

use raft_core::{EntryKind, Role};

use crate::{
    net::partition::all_links_of,
    process::{Answer, Effect, erased::Erased},
    schedule::{
        plan::Axis,
        strike::{Moment, Strike},
    },
    units::Ns,
    world::{Event, World, event::Flight, node::host::ClientRequest, queue::Class},
};

/// Old messages kept for each receiver.
const KEPT: usize = 64;
/// One in so many messages is kept, so that some are old when they come again.
const KEPT_ONE_IN: u64 = 4;
/// So many of them come again at once.
const REPLAYED_MAX: usize = 12;
/// Domain of keyed choices: how much later does a node come back than the first?
const CHOOSE_RESTART_DELAY: u64 = 0x31;

/// A fault that waits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TriggeredFault {
    pub(crate) moment: Moment,
    /// Whose; 0 for anybody's.
    pub(crate) node: u64,
    pub(crate) after_outputs: u64,
    pub(crate) strike: Strike,
    pub(crate) for_ns: Ns,
}

impl TriggeredFault {
    /// How many outputs of the step are still carried out: all, if the node lives on.
    pub(crate) fn outputs_left(&self) -> usize {
        match self.strike {
            Strike::Kill | Strike::PowerLoss | Strike::PowerLossOfAll => {
                usize::try_from(self.after_outputs).unwrap_or(usize::MAX)
            }
            Strike::CutOff | Strike::OldMessages | Strike::Rush => usize::MAX,
        }
    }
}

/// All that waits, and what old messages need.
#[derive(Debug)]
pub(crate) struct Triggers<M> {
    waiting: Vec<TriggeredFault>,
    /// By receiver: some of what it was sent. Empty where no old message ever comes again.
    heard: Vec<Vec<Flight<M>>>,
    /// Until then clients do not think.
    pub(crate) rush_until: Ns,
}

impl<M: Clone> Triggers<M> {
    /// `keeps` if old messages will come again.
    pub(crate) fn new(nodes: usize, keeps: bool) -> Self {
        let heard = if keeps { vec![Vec::new(); nodes] } else { Vec::new() };
        Self { waiting: Vec::new(), heard, rush_until: 0 }
    }

    pub(crate) fn arm(&mut self, armed: TriggeredFault) {
        self.waiting.push(armed);
    }

    /// Whether nothing waits.
    pub(crate) const fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Nothing strikes any more.
    pub(crate) fn disarm(&mut self) {
        self.waiting.clear();
        self.heard.clear();
    }

    /// A message arrives.
    pub(crate) fn hear(&mut self, flight: &Flight<M>) {
        let Some(heard) = self.heard.get_mut(usize::from(flight.to)) else { return };
        if !flight.number.is_multiple_of(KEPT_ONE_IN) {
            return;
        }
        if heard.len() < KEPT {
            heard.push(flight.clone());
        } else {
            let place = (flight.number / KEPT_ONE_IN).wrapping_mul(0x9e37_79b9) >> 7;
            heard[place as usize % KEPT] = flight.clone();
        }
    }
}

impl World<'_> {
    /// What strikes node `n` now, which has just been stepped and asks for `effects`.
    pub(crate) fn strikes(
        &mut self,
        n: usize,
        effects: &[Effect<Erased>],
        asked: Option<&ClientRequest>,
        answer: Option<Answer>,
    ) -> Option<TriggeredFault> {
        let host = &self.hosts[n];
        let (before, after) = (&host.before, &host.view);
        let accepted = matches!(answer, Some(Answer::Accepted(_)));
        let writes = |wanted: &dyn Fn(&Effect<Erased>) -> bool| effects.iter().any(wanted);
        let comes = |moment| match moment {
            Moment::Elected => after.role == Role::Leader && before.role != Role::Leader,
            Moment::ChangeWritten => writes(&|effect| match effect {
                Effect::Persist { entries, .. } => entries
                    .iter()
                    .any(|entry| EntryKind(entry.kind).base() == EntryKind::CONFIGURATION),
                _ => false,
            }),
            Moment::OperationAccepted => asked.is_none() && accepted,
            Moment::ProposalAccepted => {
                accepted && asked.is_some_and(|asked| !self.history.is_read(asked.op))
            }
            Moment::VoteWritten => writes(&|effect| match effect {
                Effect::Persist { hard: Some(hard), .. } => {
                    hard.vote.is_some_and(|vote| vote != host.id) && before.vote != hard.vote
                }
                _ => false,
            }),
            Moment::TailCut => {
                writes(&|effect| matches!(effect, Effect::Persist { truncate_from: Some(_), .. }))
            }
            Moment::SnapshotWritten => {
                writes(&|effect| matches!(effect, Effect::Persist { snapshot: Some(_), .. }))
            }
            Moment::InstallBegun => {
                writes(&|effect| matches!(effect, Effect::InstallSnapshot { .. }))
            }
        };
        let here = |armed: &TriggeredFault| armed.node == 0 || armed.node == host.id.0;
        let at =
            self.triggers.waiting.iter().position(|armed| here(armed) && comes(armed.moment))?;
        Some(self.triggers.waiting.remove(at))
    }

    /// Strikes node `n`.
    pub(crate) fn strike(&mut self, n: usize, armed: TriggeredFault) {
        let TriggeredFault { moment, strike, for_ns, .. } = armed;
        let node = self.hosts[n].id;
        self.watch.note(|| format!("{strike:?} strikes {node} at the moment {moment:?}"));
        match strike {
            Strike::Kill => {
                self.crash(n, false);
                self.boot_later(n, for_ns, 0);
                self.count_fault(Axis::Crash, true);
            }
            Strike::PowerLoss => {
                self.lose_sent(n);
                self.crash(n, true);
                self.boot_later(n, for_ns, 0);
                self.count_fault(Axis::PowerLoss, true);
            }
            Strike::PowerLossOfAll => {
                let election = self.schedule.plan.knobs.election_ns;
                for other in 0..self.hosts.len() {
                    if self.hosts[other].process.is_none() {
                        continue;
                    }
                    self.lose_sent(other);
                    self.crash(other, true);
                    let key = self.watch.events << 8 | other as u64;
                    let later = self.fates.choose(CHOOSE_RESTART_DELAY, key, election);
                    self.boot_later(other, for_ns.saturating_add(later), 0);
                }
                self.count_fault(Axis::ClusterPowerLoss, true);
            }
            Strike::CutOff => {
                let pairs = all_links_of(n, self.hosts.len());
                let sent = self.net.sent;
                let number = self.net.cuts.begin(&mut self.net.links, pairs, sent);
                let at = self.watch.now.saturating_add(for_ns.max(1));
                self.push(at, Class::World, 6 << 32, sent, Event::CutEnds { number });
                self.count_fault(Axis::Partition, true);
            }
            Strike::Rush => {
                self.triggers.rush_until = self.watch.now.saturating_add(for_ns);
                self.rush(n);
            }
            Strike::OldMessages => {
                let heard = self.triggers.heard.get(n).map_or(&[][..], |heard| heard);
                let again: Vec<_> = heard.iter().take(REPLAYED_MAX).cloned().collect();
                self.count_fault(Axis::Duplicate, !again.is_empty());
                for (nth, mut flight) in again.into_iter().enumerate() {
                    flight.copy = true;
                    let at = self.watch.now.saturating_add(1 + nth as Ns);
                    let (link, number) = (u64::from(flight.from) << 8 | n as u64, flight.number);
                    // It comes by another way than what its link may have dropped.
                    let event = Event::Deliver(Flight { number: u64::MAX, ..flight });
                    self.push(at, Class::Network, link, number, event);
                }
            }
        }
        self.note_faults();
    }

    /// Whatever node `n` has sent and nobody has heard is gone.
    fn lose_sent(&mut self, n: usize) {
        let mut pairs = all_links_of(n, self.hosts.len());
        pairs.retain(|(from, _)| usize::from(*from) == n);
        let number = self.net.cuts.begin(&mut self.net.links, pairs, self.net.sent);
        self.net.cuts.end(&mut self.net.links, number);
    }
}
