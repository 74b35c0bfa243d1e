//! Faults of a single member that report no error: a disk or state machine that hangs or breaks.

use raft_core::{LogIndex, NodeId};

use crate::{
    schedule::strike::{Demand, Hanging},
    units::Ns,
    world::{Event, World, node::host::Host, queue::Class},
};

/// It hangs until somebody does something about it.
const FOREVER: Ns = Ns::MAX;

/// The lasting effects of faults and operator requests on one member.
#[derive(Debug, Default)]
pub(crate) struct Condition {
    /// Its disk was emptied in this life.
    pub(crate) emptied: bool,
    /// Its machine was made from a snapshot without data.
    pub(crate) machine_lacks_data: bool,
    /// It may not campaign of its own accord.
    pub(crate) passive: bool,
    /// An operator said that it may not lead.
    pub(crate) barred: bool,
    disk_hangs_until: Ns,
    machine_hangs_until: Ns,
    /// The longest that it ever hangs, in all.
    pub(crate) total_hang: Ns,
    /// Its machine fails at the next command.
    fails_next_command: bool,
    /// Its machine failed alone.
    pub(crate) broken: bool,
    /// An operator takes that for the command's fault.
    pub(crate) blames_command: bool,
    /// An operator put it back into service in this boot, which its disk may not say yet.
    pub(crate) reenabled: bool,
    /// All is mended but this one, and the others must do without it.
    pub(crate) unrepaired: bool,
    /// The member runs on a new disk while its old incarnation is still in the configuration.
    pub(crate) unannounced: bool,
    /// The index of the last snapshot whose install was made to fail.
    failed_install: LogIndex,
}

impl Condition {
    /// Whether its disk or its machine hangs until somebody replaces it.
    pub(crate) const fn hangs_forever(&self) -> bool {
        self.disk_hangs_until == FOREVER || self.machine_hangs_until == FOREVER
    }

    /// A machine that is made anew works, whatever was to last. Before all is mended nobody is
    /// done without: what hangs then may be mended yet.
    pub(crate) const fn machine_replaced(&mut self) {
        if core::mem::replace(&mut self.broken, false) {
            self.unrepaired = self.unrepaired && self.hangs_forever();
        }
    }

    /// Whether its disk or its machine hangs.
    pub(crate) const fn hangs(&self, now: Ns) -> bool {
        self.disk_hangs(now) || self.machine_hangs_until > now
    }

    pub(crate) const fn disk_hangs(&self, now: Ns) -> bool {
        self.disk_hangs_until > now
    }

    /// Whatever hangs goes on, or was replaced.
    pub(crate) const fn end_hangs(&mut self) {
        self.disk_hangs_until = 0;
        self.machine_hangs_until = 0;
    }
}

impl Host {
    /// Whether this attempt to install the snapshot of `index` fails.
    pub(crate) fn install_fails(&mut self, index: LogIndex) -> bool {
        self.overrides.fails_installs
            && core::mem::replace(&mut self.condition.failed_install, index) != index
    }
}

impl World<'_> {
    /// The disk or the machine of node `n` hangs for so long; 0 for good.
    pub(crate) fn hang(&mut self, n: usize, what: Hanging, for_ns: Ns) -> bool {
        let until = if for_ns == 0 { FOREVER } else { self.watch.now.saturating_add(for_ns) };
        let condition = &mut self.hosts[n].condition;
        let hangs = match what {
            Hanging::Disk => &mut condition.disk_hangs_until,
            Hanging::Machine => &mut condition.machine_hangs_until,
        };
        *hangs = until.max(*hangs);
        condition.total_hang =
            condition.total_hang.saturating_add(if for_ns == 0 { FOREVER } else { for_ns });
        self.hosts[n].process.is_some()
    }

    /// Puts off `event` of node `n` if what it waits for hangs.
    pub(crate) fn defer_if_hanging(
        &mut self,
        n: usize,
        what: Hanging,
        event: Event,
    ) -> Option<Event> {
        let condition = &self.hosts[n].condition;
        let until = match what {
            Hanging::Disk => condition.disk_hangs_until,
            Hanging::Machine => condition.machine_hangs_until,
        };
        if until <= self.watch.now {
            return Some(event);
        }
        // What hangs for good hangs until all is mended. Writes and applies are asked for again then,
        // and nobody remembers a piece of a snapshot.
        if until < FOREVER {
            self.push(until, Class::Storage, n as u64, 0, event);
        } else if self.in_chaos() && matches!(event, Event::Piece { .. }) {
            self.push(self.heals_at().saturating_add(1), Class::Storage, n as u64, 0, event);
        }
        None
    }

    /// Until when reads of node `n` wait for a disk that hangs for a while.
    pub(crate) fn reads_hang_until(&self, n: usize) -> Option<Ns> {
        let until = self.hosts[n].condition.disk_hangs_until;
        let hangs = until > self.watch.now && until < FOREVER && self.in_chaos();
        (hangs && self.strict.demands(Demand::Endurance)).then(|| until.min(self.heals_at()))
    }

    /// The machine of node `n` fails at its next command, and no other does.
    pub(crate) fn break_machine(&mut self, n: usize, mistaken: bool) -> bool {
        let up = self.hosts[n].process.is_some() && self.kind.promises.operable;
        self.hosts[n].condition.fails_next_command |= up;
        self.hosts[n].condition.blames_command = mistaken;
        up
    }

    /// Whether the machine of node `n` fails here, alone.
    pub(crate) fn machine_fails_alone(&mut self, n: usize, command: bool) -> bool {
        let condition = &mut self.hosts[n].condition;
        let breaks = command && core::mem::take(&mut condition.fails_next_command);
        condition.broken |= breaks;
        breaks
    }

    /// All is mended, except what was to last: one member's disk or machine, if the others are a
    /// quorum without it. Nobody does anything about that one.
    pub(crate) fn heal_member_faults(&mut self) {
        for n in 0..self.hosts.len() {
            let condition = &self.hosts[n].condition;
            let lasting = condition.hangs_forever() || condition.broken;
            // A newcomer that cannot work would be removed again, and never ends its addition.
            let counts = self.newest_voters().contains(&self.hosts[n].id);
            let stays = counts && !self.hosts[n].excluded && !self.replacing.is_of(n);
            // Nor may it lead where a command is to be skipped: only who failed there can ask for that.
            let alone = condition.broken && !condition.blames_command && !self.poison.is_open();
            let alone = alone && self.strict.demands(Demand::Endurance);
            let spared =
                lasting && stays && self.is_dispensable(n) && (alone || !self.poison_is_open());
            let condition = &mut self.hosts[n].condition;
            condition.fails_next_command = false;
            if spared {
                condition.unrepaired = true;
                continue;
            }
            condition.end_hangs();
            if core::mem::take(&mut condition.broken) && self.hosts[n].process.is_some() {
                // An operator starts it anew, with a machine that works.
                self.crash(n, false);
            }
        }
    }

    /// The voters of the newest configuration that anybody holds.
    fn newest_voters(&self) -> &[NodeId] {
        let newest =
            self.hosts.iter().max_by_key(|host| (host.view.last.term, host.view.last.index));
        newest.map_or(&[], |host| &host.view.voters)
    }

    /// Whether the others are a quorum without node `n`, whoever's configuration counts, and hold
    /// whatever was committed.
    fn is_dispensable(&self, n: usize) -> bool {
        let useful = |host: &Host| {
            !host.excluded && !host.refused && !host.is_lost() && !host.condition.unrepaired
        };
        let id = self.hosts[n].id;
        // Who joins has no voice before a leader has brought it level; a founder has.
        let heard = |host: &Host| {
            let holds = host.disk.image.last() > LogIndex::ZERO;
            (holds || self.voters.contains(&host.id)) && !host.cannot_vote()
        };
        let sound = |node| {
            let at = self.place(node).map(usize::from);
            let counts = |host: &Host| useful(host) && heard(host);
            node != id && at.is_some_and(|at| counts(&self.hosts[at]))
        };
        self.hosts.iter().filter(|host| useful(host)).all(|host| {
            let view = &host.view;
            let voters = if view.voters.is_empty() { &self.voters } else { &view.voters };
            [voters, &view.outgoing].into_iter().all(|half| {
                // Beside witnesses one disk may be all there is.
                let data =
                    half.iter().all(|node| view.members.is_empty() || view.members.contains(node));
                let left = half.iter().filter(|node| sound(**node)).count();
                half.is_empty() || (data && left * 2 > half.len())
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_got_a_new_machine_is_done_without_only_where_its_disk_hangs_when_all_is_mended() {
        for (unrepaired, disk_hangs_until, then) in
            [(false, FOREVER, false), (true, FOREVER, true), (true, 0, false)]
        {
            let mut sut =
                Condition { broken: true, unrepaired, disk_hangs_until, ..Condition::default() };
            sut.machine_replaced();
            assert_eq!((sut.broken, sut.unrepaired), (false, then));
        }
    }
}
