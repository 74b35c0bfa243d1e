//! What a strict run asks of a leader that brings members up by snapshots: it keeps the log behind one
//! that is on its way, and does not leave a member waiting that is back.

use raft_core::{LogIndex, NodeId, PeerStatus, ProgressState, Role, Term};

use super::{World, node::host::Host, node::overrides::Special};
use crate::{
    process::Input,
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

impl Supply {
    const fn travels(&self) -> bool {
        matches!(self.state, State::Travels | State::Outrun)
    }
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

impl Host {
    /// What this node says of `peer`, if it leads as it did `under` that term and configuration.
    fn status_of(&self, peer: NodeId, under: (Term, LogIndex)) -> Option<PeerStatus> {
        let view = &self.view;
        let same = view.role == Role::Leader && (view.term, view.configuration) == under;
        let process = self.process.as_ref().filter(|_| same && view.members.contains(&peer))?;
        process.peers().into_iter().find(|status| status.peer == peer)
    }
}

impl World<'_> {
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
            let waits = self.strict.demands(Demand::Reasons) && self.voter_waits_behind_others(n);
            let looks = &mut self.hosts[n].special.voter_waited;
            *looks = if waits { looks.saturating_add(1) } else { 0 };
            if *looks > WAITS_MAX {
                self.broken(n, "a voter waits for a snapshot behind members that do not vote");
            }
        }
    }

    /// Whether node `n` sends snapshots to learners alone, while a voter that answers needs one and was
    /// never offered any.
    fn voter_waits_behind_others(&self, n: usize) -> bool {
        let host = &self.hosts[n];
        let (view, supplies) = (&host.view, &host.special.supplies);
        let mut served = supplies.iter().filter(|supply| supply.travels()).peekable();
        let votes = |peer: &NodeId| view.voters.contains(peer) || view.outgoing.contains(peer);
        if served.peek().is_none() || served.any(|supply| votes(&supply.to)) {
            return false;
        }
        let waits = |peer: &PeerStatus| {
            let offered = supplies.iter().any(|supply| supply.to == peer.peer);
            let needs = peer.state == ProgressState::Snapshot && !peer.silent && !offered;
            needs && votes(&peer.peer) && self.takes_any_snapshot(peer.peer)
        };
        self.could_send(host) && host.peers().iter().any(waits)
    }

    /// One that lacks data may need a snapshot that is yet to be taken.
    fn takes_any_snapshot(&self, peer: NodeId) -> bool {
        let image = self.place(peer).map(|at| &self.hosts[usize::from(at)].disk.image);
        image.is_some_and(|image| image.last() > LogIndex::ZERO && !image.is_hollow())
    }

    fn could_send(&self, host: &Host) -> bool {
        host.paused_until <= self.watch.now && !self.poison.skip_asked
    }

    fn supply_now(&self, host: &Host, supply: &Supply) -> State {
        if supply.travels() {
            return supply.state;
        }
        let Some(peer) = host.status_of(supply.to, supply.under) else { return State::Failed };
        let plain = self.takes_any_snapshot(supply.to);
        let free = self.could_send(host) && !host.special.supplies.iter().any(Supply::travels);
        match supply.state {
            _ if peer.silent => State::Missed(0),
            State::Missed(waits) if peer.state == ProgressState::Snapshot && plain && free => {
                State::Missed(waits.saturating_add(1))
            }
            _ => State::Failed,
        }
    }
}
