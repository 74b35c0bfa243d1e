//! Lost disks: a node whose disk is gone is removed, started empty as a new life, and added again.
//!
//! A node that comes back empty under its old name has forgotten votes and
//! acknowledgements, so nobody may take it for the one that gave them. The operator therefore
//! leaves it down until its removal is committed, starts it with a new incarnation, and adds it
//! with that incarnation stated. Nothing is lost by it: a dead voter is one that a quorum does
//! without, and to the oracles the old life stays a dead node and the new one is another.

use raft_core::{Incarnation, LogIndex, Membership, Term};

use crate::{
    disk::Disk,
    oracle::{Fact, Observation, coverage::Mark},
    schedule::{Operation, strike::Demand},
    units::Ns,
    workload::kv::Machine,
    world::{Event, World, phases::Stage, queue::Class},
};

/// Fewest voters with which one disk may be lost for good.
const VOTERS_MIN: u32 = 3;
/// Election timeouts for which nobody notices a disk that was not announced.
const UNNOTICED: u64 = 8;

/// How far the operator is with a node whose disk was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Its old life is to leave, once that is noticed.
    Remove(Ns),
    /// Its new life is to join, as the leader of this term was asked. The old one left at this index.
    Add(Term, LogIndex),
}

/// The node that is being replaced; one at a time, or two dead voters could be too many.
#[derive(Debug, Default)]
pub(crate) struct DiskReplacement(Option<(usize, Step)>);

impl DiskReplacement {
    pub(crate) const fn is_open(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn is_of(&self, n: usize) -> bool {
        self.0.is_some_and(|(replaced, _)| replaced == n)
    }
}

impl World<'_> {
    /// Node `n` loses its disk. Whether it did.
    pub(crate) fn lose_disk(&mut self, n: usize) -> bool {
        if self.strict.on {
            return self.lose_any_disk(n);
        }
        let plan = &self.schedule.plan;
        let sound = self.kind.promises.operable && plan.voters >= VOTERS_MIN;
        // Where members come and go anyway, somebody might add it without stating its life; and who
        // was given up with a majority is not taken back.
        let busy = plan.members_change() || self.replacing.is_open() || self.recovering.has_begun();
        // Who came too late to its founding waits for a leader, and is no voter until then.
        let holds = |other: &usize| self.hosts[*other].disk.image.last() > LogIndex::ZERO;
        let left = (0..self.voters.len()).filter(|other| *other != n).filter(holds).count();
        let enough = 2 * left > self.voters.len();
        if !sound || busy || !enough || n >= self.voters.len() {
            return false;
        }
        self.lose_disk_of(n);
        true
    }

    /// The same for a member of whatever configuration there is: one that a quorum does without.
    fn lose_any_disk(&mut self, n: usize) -> bool {
        let Some(leader) = self.operator_target(0) else { return false };
        let view = &self.hosts[leader].view;
        let id = self.hosts[n].id;
        let steady = view.outgoing.is_empty()
            && view.configuration <= view.commit
            && view.voters.len() as u32 >= VOTERS_MIN
            && view.voters.iter().all(|voter| view.members.contains(voter));
        let others = view.voters.iter().filter(|voter| **voter != id);
        let sound = others.filter_map(|voter| self.place(*voter)).all(|at| {
            let host = &self.hosts[usize::from(at)];
            host.process.is_some() && host.disk.image.last() > LogIndex::ZERO && !host.cannot_vote()
        });
        let busy = self.replacing.is_open() || self.recovering.has_begun();
        let free = self.kind.promises.operable && !busy && self.hosts[n].process.is_some();
        if !(free && steady && sound && view.members.contains(&id)) {
            return false;
        }
        self.lose_disk_of(n);
        true
    }

    fn lose_disk_of(&mut self, n: usize) {
        self.crash(n, false);
        let host = &mut self.hosts[n];
        host.disk = Disk::new();
        host.machine = Machine::new();
        host.condition.machine_lacks_data = false;
        host.skipped.clear();
        host.condition.emptied = false;
        host.life += 1;
        host.gone = !host.overrides.restarts_unannounced;
        host.condition.end_hangs();

        host.condition.unannounced = host.overrides.restarts_unannounced;
        let (node, life) = (host.id, host.life);
        self.watch.note(|| format!("{node} has lost its disk; its next life is {life}"));
        self.watch.see(Observation::DiskLost { node });
        self.report(n, Fact::DiskLost);
        let mut noticed_at = self.watch.now;
        if self.hosts[n].overrides.restarts_unannounced {
            self.boot_soon(n);
            noticed_at = noticed_at.saturating_add(self.election().saturating_mul(UNNOTICED));
        }
        self.replacing.0 = Some((n, Step::Remove(noticed_at)));
        self.call_operator();
    }

    /// Somebody empties the disk of node `n`, which the group has removed for good, and starts it
    /// again under its old life. Whether it was so.
    pub(crate) fn wipe_removed(&mut self, n: usize) -> bool {
        let Some(leader) = self.operator_target(0) else { return false };
        let (view, host) = (&self.hosts[leader].view, &self.hosts[n]);
        let named = [&view.voters, &view.outgoing, &view.members];
        // A witness without a vote is in none of the lists.
        let standing = host.process.as_ref().and_then(|it| it.standing());
        let witness = standing.is_some_and(|it| it.membership == Membership::Witness);
        let gone = !witness && !named.iter().any(|list| list.contains(&host.id));
        let decided = view.configuration <= view.commit && !view.voters.is_empty();
        let free = !self.replacing.is_open() && !self.recovering.has_begun();
        let used = host.disk.image.last() > LogIndex::ZERO;
        if !(self.kind.promises.operable && gone && decided && free && used && n != leader) {
            return false;
        }
        self.crash(n, false);
        let host = &mut self.hosts[n];
        host.disk = Disk::new();
        host.machine = Machine::new();
        host.condition.machine_lacks_data = false;
        host.skipped.clear();
        host.condition.emptied = true;
        let node = host.id;
        self.watch.note(|| format!("the disk of {node} is emptied"));
        self.watch.see(Observation::DiskEmptied { node });
        self.boot_soon(n);
        true
    }

    /// The operator goes on with what is open.
    pub(crate) fn on_operator(&mut self) -> bool {
        self.operator_called = false;
        if self.stage == Stage::Over || !(self.poison_is_open() || self.replacing.is_open()) {
            return false;
        }
        self.call_operator();
        let Some(leader) = self.operator_target(0) else { return false };
        self.begin("operator", leader);
        self.try_skip(leader);
        self.skip_poison(leader);
        self.replace(leader);
        true
    }

    /// Asks the leader for the next step, once the one before is committed.
    fn replace(&mut self, leader: usize) {
        let Some((n, step)) = self.replacing.0 else { return };
        let (id, life) = (self.hosts[n].id, self.hosts[n].life);
        let view = &self.hosts[leader].view;
        let decided = view.configuration <= view.commit;
        let settled = view.outgoing.is_empty() && decided;
        let (term, index) = (view.term, view.configuration);
        let (member, voter) = (view.members.contains(&id), view.voters.contains(&id));
        // A witness without a vote is in neither list, but the configuration still names its incarnation.
        let listed = member || voter || view.lives.iter().any(|(node, _)| *node == id);
        if !settled {
            if decided && self.stage != Stage::Chaos {
                // Whoever was to end the joint configuration has gone home.
                self.operate(0, &Operation::LeaveJoint);
            }
            return;
        }
        match step {
            // It had no vote, and was taken for the new disk that it is.
            Step::Remove(_) if voter && view.lives.contains(&(id, Incarnation(life))) => {
                self.hosts[n].condition.unannounced = false;
                self.replacing.0 = None;
                self.progress = true;
            }
            Step::Remove(noticed_at) if self.watch.now < noticed_at && self.in_chaos() => {}
            Step::Remove(_) if listed => {
                self.operate(0, &Operation::Remove { member: id.0 });
            }
            Step::Remove(_) => {
                self.hosts[n].condition.unannounced = false;
                self.replacing.0 = Some((n, Step::Add(Term::ZERO, index)));
                self.hosts[n].gone = false;
                self.boot_soon(n);
            }
            // A leader that was deposed and does not know it may still count the old one.
            Step::Add(_, left) if voter && index > left => {
                self.replacing.0 = None;
                self.progress = true;
                self.watch.see(Observation::Met { mark: Mark::DiskReplaced });
            }
            // It waits for its promotion, which is forgotten with the reign that was asked for it, and
            // with a change of all voters: in the end it is asked for until it is there.
            Step::Add(asked, _) if member && asked == term && self.stage == Stage::Chaos => {}
            Step::Add(_, left) => {
                // Some leave it to the leader to hear which it is.
                let unstated =
                    self.strict.demands(Demand::Endurance) && (id.0 + life).is_multiple_of(2);
                let life = if unstated { 0 } else { life };
                if self.operate(0, &Operation::AddVoter { member: id.0, witness: false, life }) {
                    self.replacing.0 = Some((n, Step::Add(term, left)));
                }
            }
        }
    }

    /// The operator looks again in half an election timeout.
    pub(crate) fn call_operator(&mut self) {
        if !core::mem::replace(&mut self.operator_called, true) {
            let at = self.watch.now.saturating_add(self.schedule.plan.knobs.election_ns / 2);
            self.push(at, Class::World, 3 << 32, 0, Event::Operator);
        }
    }
}
