//! Commands that no machine can apply, and the operator who has the cluster pass over them.
//!
//! Which command is a poisonous one is decided when the first machine comes to it: from then on
//! every machine fails there, at every attempt, until its process says that the entry is skipped.
//! The operator asks whoever leads, again and again, until no machine stands still. Mistakes seen
//! elsewhere: a command that takes down every replica, for ever.

use raft_core::{LogIndex, PeerStatus};

use crate::world::{World, node::host::ApplyWork};
use crate::{
    oracle::{Fact, Observation, coverage::Mark},
    process::{Entry, Input},
    schedule::{Operation, strike::Demand},
    world::clients::history::ClientResult,
};

/// Which entries are poisonous.
#[derive(Debug, Default)]
pub(crate) struct Poison {
    /// The next command that a machine comes to first of all is.
    armed: bool,
    /// Highest index any machine has come to.
    top: LogIndex,
    /// Those that are, ascending.
    at: Vec<LogIndex>,
    /// Those of the epoch that the others have left.
    behind: Vec<LogIndex>,
    /// The highest that the cluster agreed to skip.
    skipped: LogIndex,
    /// The highest that any machine has run.
    ran: LogIndex,
    /// An operator has asked for a skip.
    pub(crate) skip_requested: bool,
}

impl Poison {
    /// Whether a machine that comes to `entry` fails.
    fn strikes(&mut self, entry: &Entry, may: bool) -> bool {
        let index = entry.position.index;
        if self.armed && index > self.top && entry.kind == Entry::COMMAND && may {
            self.armed = false;
            self.at.push(index);
        }
        self.top = self.top.max(index);
        self.at.binary_search(&index).is_ok()
    }

    /// An epoch begins with a log that ends at `last`; what comes above it is new.
    pub(crate) fn begin_epoch(&mut self, last: LogIndex) {
        self.behind.clone_from(&self.at);
        self.at.retain(|index| *index <= last);
        self.top = self.top.min(last);
        self.ran = self.ran.min(last);
    }

    /// Some machine has run everything up to `index`.
    pub(crate) fn note_ran(&mut self, index: LogIndex) {
        self.ran = self.ran.max(index);
    }

    /// There will be no further one.
    pub(crate) const fn disarm(&mut self) {
        self.armed = false;
    }

    /// Whether some machine has run the entry at `index`. Who has passed over it is further and has not.
    fn was_run(&self, index: LogIndex) -> bool {
        self.ran >= index && self.at.binary_search(&index).is_err()
    }

    /// Those that are poisonous, ascending.
    pub(crate) fn at(&self) -> &[LogIndex] {
        &self.at
    }

    /// The last one is not known to be skipped.
    pub(crate) fn is_open(&self) -> bool {
        self.at.last().is_some_and(|last| *last > self.skipped)
    }
}

impl World<'_> {
    /// The next command is a poisonous one. Not while there is another.
    pub(crate) fn arm_poison(&mut self) -> bool {
        let free = self.kind.promises.operable && !self.poison.armed && !self.poison.is_open();
        self.poison.armed |= free;
        free
    }

    /// Whether the machine of node `n` fails at `entry`.
    pub(crate) fn is_poisoned(&mut self, entry: &Entry) -> bool {
        if self.watch.in_old_epoch() {
            return self.poison.behind.binary_search(&entry.position.index).is_ok();
        }
        let first = self.poison.at.len();
        let may = self.all_may_fail_at(entry);
        let strikes = self.poison.strikes(entry, may);
        if self.poison.at.len() > first {
            self.call_operator();
        }
        strikes
    }

    /// The cluster passes over `index`.
    pub(crate) fn note_skipped(&mut self, index: LogIndex) {
        self.poison.skipped = self.poison.skipped.max(index);
        self.watch.see(Observation::Met { mark: Mark::EntrySkipped });
    }

    /// The machine of node `n` failed at the first of `entries`, and is thrown away with all work
    /// that waits for it.
    pub(crate) fn fail_machine(&mut self, n: usize, entries: &[Entry], first_ticket: Option<u64>) {
        let Some(index) = entries.first().map(|entry| entry.position.index) else { return };
        self.watch.note(|| format!("the machine fails at {index}"));
        self.watch.see(Observation::Met { mark: Mark::MachineFailed });
        self.hosts[n].machine_failed = true;
        self.call_operator();
        let mut unknown = Vec::new();
        let mut tickets = |first: Option<u64>, count: usize| {
            unknown.extend(first.into_iter().flat_map(|first| first..first + count as u64));
        };
        tickets(first_ticket, entries.len());
        let mut failed = Vec::new();
        self.hosts[n].apply_queue.retain(|work| match work {
            ApplyWork::Apply { entries, first_ticket, .. } => {
                tickets(*first_ticket, entries.len());
                false
            }
            ApplyWork::Take { id, .. } => {
                failed.push(*id);
                false
            }
            ApplyWork::Role(..) | ApplyWork::Install(_) => true,
        });
        for ticket in unknown {
            // Committed, and with an effect or without: nobody here can say.
            if let Some(asked) = self.end_ticket(n, ticket, false) {
                self.respond(n, asked, ClientResult::Unknown);
            }
        }
        self.run_apply_queue(n);
        self.step(n, Input::ApplyFailed(index), None);
        self.report(n, Fact::MachineFailed);
        for id in failed {
            self.step(n, Input::SnapshotFailed { id }, None);
        }
    }

    /// Whether some machine stands still, or will.
    pub(crate) fn poison_is_open(&self) -> bool {
        let stands = |n: usize| {
            let host = &self.hosts[n];
            host.machine_failed
                && !host.excluded
                && !host.condition.unrepaired
                && !self.is_abandoned(n)
        };
        self.poison.is_open() || (0..self.hosts.len()).any(stands)
    }

    /// Requests a skip of the entry at which the state machine of `leader` has failed, if the leader
    /// knows that another member has applied that entry. The leader must reject this request.
    pub(crate) fn try_skip(&mut self, leader: usize) {
        let host = &self.hosts[leader];
        if !host.machine_failed || !self.strict.demands(Demand::Reasons) {
            return;
        }
        let index = host.machine.applied().next();
        let applied =
            |peer: &PeerStatus| host.view.members.contains(&peer.peer) && peer.applied >= index;
        if let Some(PeerStatus { peer, .. }) = host.peers().into_iter().find(applied)
            && self.operate(0, &Operation::SkipEntry)
        {
            self.report(leader, Fact::SkipAccepted { index, peer });
        }
    }

    /// Has the leader's machine passed over the entry at which it stands still.
    pub(crate) fn skip_poison(&mut self, leader: usize) {
        // Whoever does not know what a skip is would stand still at it.
        let careful = !self.schedule.plan.versions.hostile || !self.in_chaos();
        let host = &self.hosts[leader];
        // A machine that failed alone has to be started anew, and whoever looks knows that.
        let guilty = !host.condition.broken || host.condition.blames_command;
        let looks = self.strict.on || host.condition.blames_command;
        let waits = looks && self.others_may_run(leader);
        if host.machine_failed && guilty && !waits && (self.all_newest() || !careful) {
            self.poison.skip_requested = true;
            self.operate(0, &Operation::SkipEntry);
        }
    }

    /// Whether another machine may still run the entry at which the leader's stands still, or one has.
    /// Only when each has failed there, an operator who looks at all of them can say that none can.
    fn others_may_run(&self, leader: usize) -> bool {
        let stands_at = self.hosts[leader].machine.applied();
        if self.poison.was_run(stands_at.next()) {
            return true;
        }
        let log = self.hosts[leader].disk.image.entries.first();
        let members = &self.hosts[leader].view.members;
        self.hosts.iter().enumerate().any(|(n, host)| {
            // Who is down is started again first, and who is replaced joins later.
            let away = host.gone || host.refused || host.excluded || self.replacing.is_of(n);
            let up = !away && !host.condition.hangs_forever();
            // Who is new, was a witness, or lacks the log's beginning, may wait for a snapshot that only
            // a working leader can take.
            let last = host.disk.image.last();
            let comes = last > LogIndex::ZERO
                && !host.disk.image.is_hollow()
                && !host.skipped_as_witness()
                && log.is_some_and(|first| last.next() >= first.position.index);
            up && comes && !host.machine_failed && members.contains(&host.id)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_passed_over_was_not_run_and_what_others_have_run_was() {
        let mut sut = Poison { at: vec![LogIndex(4)], ..Poison::default() };
        let run =
            |sut: &Poison| (3..=7).filter(|at| sut.was_run(LogIndex(*at))).collect::<Vec<_>>();
        sut.note_ran(LogIndex(6));
        assert_eq!(run(&sut), [3, 5, 6]);
        // Those who go on without the others have its last entry, and not what became of it.
        sut.begin_epoch(LogIndex(4));
        assert_eq!(run(&sut), [3]);
    }
}
