//! What a strict run asks of a leader that brings members up by snapshots: it keeps the log behind one
//! that is on its way, and does not leave a member waiting that is back.

use raft_core::{LogIndex, NodeId, PeerStatus, ProgressState, Role, Term};

use super::{World, host::Host, oddities::Special};
use crate::{
    process::{Input, Process},
    schedule::{driver::ROOMY, strike::Demand},
};

/// At so many looks in a row a member that is back may be found waiting.
const WAITS_MAX: u8 = 2;

/// The last snapshot that a leader wanted brought to one peer.
#[derive(Debug)]
pub(super) struct Supply {
    id: u64,
    to: NodeId,
    index: LogIndex,
    /// The leader's term and configuration then: with either all begins anew.
    under: (Term, LogIndex),
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// It travels, and the log behind it is there.
    Travels,
    /// It travels in vain.
    Outrun,
    Failed,
    /// It failed and the peer was silent; since then it was found waiting so often.
    Missed(u8),
}

impl<P: Process> Host<P> {
    /// What this node says of `peer`, if it leads as it did `under` that term and configuration.
    fn status_of(&self, peer: NodeId, under: (Term, LogIndex)) -> Option<PeerStatus> {
        let view = &self.view;
        let same = view.role == Role::Leader && (view.term, view.configuration) == under;
        let standing = self.process.as_ref().filter(|_| same && view.members.contains(&peer))?;
        standing.standing()?.peers.into_iter().find(|status| status.peer == peer)
    }
}

impl<P: Process> World<'_, P> {
    /// Node `n` wants the snapshot of `index` brought to `to`, perhaps once more under the same `id`.
    pub(super) fn note_supply(&mut self, n: usize, id: u64, to: NodeId, index: LogIndex) {
        self.place(to).into_iter().for_each(|t| self.feed_anew(n, t.into()));
        let host = &mut self.hosts[n];
        let supplies = &mut host.special.supplies;
        if self.strict.demands(Demand::Supply) && !supplies.iter().any(|known| known.id == id) {
            let under = (host.view.term, host.view.configuration);
            supplies.retain(|known| known.to != to);
            supplies.push(Supply { id, to, index, under, state: State::Travels });
        }
    }

    /// The transfer `id` of node `n` has brought its snapshot.
    pub(super) fn report_sent(&mut self, n: usize, id: u64) {
        self.hosts[n].special.supplies.retain(|supply| supply.id != id);
        self.step(n, Input::SnapshotSent { id }, None);
    }

    /// It has failed.
    pub(super) fn report_unsent(&mut self, n: usize, id: u64, overloaded: bool) {
        let supplies = self.hosts[n].special.supplies.iter_mut();
        supplies.filter(|supply| supply.id == id).for_each(|supply| supply.state = State::Failed);
        self.step(n, Input::SnapshotSendFailed { id, overloaded }, None);
    }

    /// Node `n` lets go of its log up to `index`. Only a limit in bytes or terms, a full store or a skipped
    /// command may take what a peer that answers will need behind its snapshot.
    pub(super) fn check_retention(&mut self, n: usize, index: LogIndex) {
        for at in 0..self.hosts[n].special.supplies.len() {
            let host = &mut self.hosts[n];
            let supply = &mut host.special.supplies[at];
            if supply.state != State::Travels || index <= supply.index {
                continue;
            }
            supply.state = State::Outrun;
            let (to, under, from) = (supply.to, supply.under, supply.index);
            let Special { log_bytes, tuning, .. } = &host.special;
            let pressed = log_bytes.is_some() || tuning.term_runs > 0 || host.capacity < ROOMY;
            let needs = |peer: PeerStatus| !peer.silent && peer.matched < from;
            if !pressed && !self.poison.skip_asked && host.status_of(to, under).is_some_and(needs) {
                self.broken(n, "it drops the log behind a snapshot that is on its way");
            }
        }
    }

    /// Whoever was away while its snapshot failed gets another as soon as it answers again.
    pub(super) fn look_at_supplies(&mut self) {
        for n in 0..self.hosts.len() {
            for at in 0..self.hosts[n].special.supplies.len() {
                let state = self.supply_now(&self.hosts[n], &self.hosts[n].special.supplies[at]);
                self.hosts[n].special.supplies[at].state = state;
                if state == State::Missed(WAITS_MAX + 1) {
                    self.broken(n, "a member is back and waits for a snapshot, and none is sent");
                }
            }
        }
    }

    fn supply_now(&self, host: &Host<P>, supply: &Supply) -> State {
        let travels = |supply: &Supply| matches!(supply.state, State::Travels | State::Outrun);
        if travels(supply) {
            return supply.state;
        }
        let Some(peer) = host.status_of(supply.to, supply.under) else { return State::Failed };
        // One that lacks data may need a snapshot that is yet to be taken.
        let image = self.place(supply.to).map(|at| &self.hosts[usize::from(at)].disk.image);
        let plain = image.is_some_and(|image| image.last() > LogIndex::ZERO && !image.is_hollow());
        let free = host.paused_until <= self.watch.now
            && !host.special.supplies.iter().any(travels)
            && !self.poison.skip_asked;
        match supply.state {
            _ if peer.silent => State::Missed(0),
            State::Missed(waits) if peer.state == ProgressState::Snapshot && plain && free => {
                State::Missed(waits.saturating_add(1))
            }
            _ => State::Failed,
        }
    }
}
