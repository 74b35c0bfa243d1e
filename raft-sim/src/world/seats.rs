//! What a strict run asks about the parts that members have: who joins has no voice too early, data is
//! let go of only when that is decided, and no witness gets ahead of the disks that hold data.

use raft_core::{Configuration, LogIndex, Membership, NodeId, Role, Term};

use super::{World, node::host::Host};
use crate::{
    process::{MessageKind, MessageLabel},
    schedule::strike::Demand,
};

/// So many messages of its leader a disk that nobody announced may hear, and say nothing of it.
const UNANNOUNCED_MAX: u8 = 4;

/// What the world knows of one member's part.
#[derive(Debug, Default)]
pub(super) struct Seat {
    /// The least that a leader had committed when it spoke to this disk.
    spoken_to_at: Option<LogIndex>,
    /// The lowest index at which anybody wrote that it is a witness.
    witness_from: Option<LogIndex>,
    /// The furthest that its log on disk ever reached.
    pub(super) longest: LogIndex,
    /// Its new disk runs and the old one is still a member: how much it heard that was meant for that.
    pub(super) unannounced: Option<u8>,
}

impl Seat {
    /// The member goes on with another disk.
    pub(super) const fn disk_replaced(&mut self) {
        self.spoken_to_at = None;
    }
}

impl World<'_> {
    /// Node `n` writes `configuration` at `index`.
    pub(super) fn note_witnesses(
        &mut self,
        n: usize,
        index: LogIndex,
        configuration: &Configuration,
    ) {
        for t in 0..self.hosts.len() {
            let (before, id) = (&self.hosts[n].view, self.hosts[t].id);
            if !configuration.is_witness(id) {
                continue;
            }
            // Nobody counts on the data of who comes from outside.
            let outside = before.role == Role::Leader && !before.members.contains(&id);
            let index = if outside { LogIndex::ZERO } else { index };
            let from = &mut self.hosts[t].special.seat.witness_from;
            *from = Some(from.map_or(index, |from| from.min(index)));
        }
    }

    /// Node `n` writes a snapshot without data in the place of what it holds.
    pub(super) fn check_letting_go(&mut self, n: usize) {
        let host = &self.hosts[n];
        let decided = |from| from <= self.at_work.highest_commit();
        let holds = host.disk.image.last() > LogIndex::ZERO && !host.disk.image.is_hollow();
        let judged = self.strict.demands(Demand::Seats) && !self.recovering.has_begun();
        if judged && holds && !host.special.seat.witness_from.is_some_and(decided) {
            self.broken(n, "it lets go of its data before it is decided that it is a witness");
        }
    }

    /// Node `n` sends node `t` a message.
    pub(super) fn check_sent(&mut self, n: usize, t: usize, label: &MessageLabel) {
        let view = &self.hosts[n].view;
        if view.role != Role::Leader || !self.strict.demands(Demand::Seats) {
            return;
        }
        let (commit, to) = (view.commit, self.hosts[t].id);
        let settled = view.outgoing.is_empty() && view.configuration <= commit;
        let witness = settled && view.is_witness(to);
        if label.kind == MessageKind::APPEND && witness && label.last > self.held_as_data(n) {
            self.broken(n, "it sends a witness what too few disks hold as data");
        }
        let spoken = &mut self.hosts[t].special.seat.spoken_to_at;
        *spoken = Some(spoken.map_or(commit, |before| before.min(commit)));
    }

    /// How far witnesses of node `n` may be: as far as one voter with data ever was, or two.
    fn held_as_data(&self, n: usize) -> LogIndex {
        let view = &self.hosts[n].view;
        let data = |host: &&Host| view.voters.contains(&host.id) && view.members.contains(&host.id);
        let (mut most, mut second) = (None, None);
        for copy in self.hosts.iter().filter(data).map(|host| Some(host.special.seat.longest)) {
            second = second.max(most.min(copy));
            most = most.max(copy);
        }
        let wanted = if self.schedule.plan.conditions.after_copy { second.or(most) } else { most };
        wanted.unwrap_or_default().max(view.commit)
    }

    /// The log of node `n` has changed. If it has a voice and is no founder, it holds all that
    /// was committed when a leader first spoke to it: what is older may be of a time when it was alone.
    pub(super) fn check_voice(&mut self, n: usize) {
        let host = &self.hosts[n];
        let founder = self.voters.contains(&host.id) && host.life == 1;
        let behind = host.special.seat.spoken_to_at.is_some_and(|at| host.view.last.index < at);
        let judged = self.strict.demands(Demand::Seats) && !self.recovering.has_begun();
        if judged && !founder && behind && !host.view.voters.is_empty() && !host.is_mute() {
            self.broken(n, "it has a voice before it knows the configuration that it joined in");
        }
    }

    /// Node `n` has committed more. If it learns by that that it is a witness, it does not leave the
    /// lead before a voter with data holds all that it has appended.
    pub(super) fn check_leaving(&mut self, n: usize) {
        let Host { id, before, view, .. } = &self.hosts[n];
        let left =
            before.role == Role::Leader && view.role != Role::Leader && before.term == view.term;
        if !left || !view.is_witness(*id) {
            return;
        }
        let level = |host: &Host| view.members.contains(&host.id) && host.view.last >= view.last;
        if self.strict.demands(Demand::Seats) && !self.hosts.iter().any(level) {
            self.broken(n, "it leaves the lead as a witness, ahead of every disk with data");
        }
    }

    /// Node `n` has heard `from`. If that leads and takes it for the disk that was lost, it says that it
    /// takes no part: an operator must be able to see it.
    pub(super) fn check_unannounced(&mut self, n: usize, from: usize) {
        let host = &self.hosts[n];
        let Some(heard) = host.special.seat.unannounced else { return };
        let own = host.process.as_ref().and_then(|it| it.standing());
        let Some(own) = own.filter(|_| self.hosts[from].process.is_some()) else { return };
        let is_old =
            |(peer, life): (NodeId, u64)| peer == host.id && (1..host.life).contains(&life);
        let meant =
            self.hosts[from].peers().iter().any(|peer| is_old((peer.peer, peer.incarnation.0)));
        // The oldest protocol level has no word for whom a message is meant, and a leader may name nobody.
        let meant = meant && host.view.term == Term::ZERO;
        let unaware =
            meant && self.all_newest() && own.running && own.membership == Membership::Blank;
        self.hosts[n].special.seat.unannounced = Some(if unaware { heard + 1 } else { 0 });
        if unaware && heard == UNANNOUNCED_MAX {
            self.broken(n, "it is taken for the disk that it replaced, and does not say so");
        }
    }
}
