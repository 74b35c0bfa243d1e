//! Founding: operators give the first voters their group, one after the other.
//!
//! All first voters start from empty disks. To each an operator comes some time
//! after its start, and after every further start until its disk belongs to a group, and founds
//! the same group with the same words. Those who are founded elect and serve long before the last
//! one is, which may find that the others have taken it in.

use raft_core::{ClusterId, LogIndex, LogPosition, Term};

use crate::{
    oracle::{Observation, coverage::Mark},
    process::{EntryId, Input},
    schedule::plan::{Axis, FoundingPlan},
    workload::kv::Machine,
    world::{Event, World, queue::Class},
};

/// Domain of keyed choices: how late is the operator?
const CHOOSE_LATE: u64 = 0x23;
/// What a position counts as that no entry ever stood at.
const NO_ENTRY: u64 = 0x666f_756e_6465_6421;

impl FoundingPlan {
    /// What the group begins after; `None` if it was founded before the run.
    #[must_use]
    pub const fn begins_after(&self) -> Option<LogPosition> {
        if self.index == 0 {
            return None;
        }
        Some(LogPosition::new(Term(self.term), LogIndex(self.index)))
    }
}

impl World<'_> {
    /// Behind what the group of this run begins, if it is founded in it.
    pub(crate) fn bootstrap_position(&self) -> Option<LogPosition> {
        self.schedule.plan.founding.begins_after().filter(|_| self.kind.promises.operable)
    }

    /// Tells what is committed before anybody commits: the log begins behind it.
    pub(crate) fn report_bootstrap(&mut self) {
        let Some(after) = self.bootstrap_position() else { return };
        let id = |index| EntryId {
            position: LogPosition::new(after.term, LogIndex(index)),
            hash: NO_ENTRY ^ index,
        };
        let ids: Vec<EntryId> = (1..=after.index.0).map(id).collect();
        let machine = Machine::new().digest();
        self.watch.see(Observation::Founded { ids: &ids, machine });
    }

    /// Node `n` has started: an operator comes if it belongs to no group.
    pub(crate) fn schedule_bootstrap(&mut self, n: usize) {
        if self.bootstrap_position().is_none() || !self.needs_bootstrap(n) {
            return;
        }
        let host = &self.hosts[n];
        let (node, boot) = (n as u8, host.boot);
        let plan = &self.schedule.plan;
        let late = if self.in_chaos() { plan.founding.late_max_ns } else { 0 };
        let late = self.fates.choose(CHOOSE_LATE, host.id.0 << 32 ^ boot, late + 1);
        let at = self.watch.now.saturating_add(late + 1);
        self.push(at, Class::World, 5 << 32 | n as u64, boot, Event::Found { node, boot });
    }

    /// Whether node `n` is a first voter whose disk belongs to no group, and was not emptied: a
    /// group is founded once.
    fn needs_bootstrap(&self, n: usize) -> bool {
        let host = &self.hosts[n];
        !host.condition.emptied
            && n < self.voters.len()
            && host.life == 1
            && host.disk.image.hard.cluster == ClusterId(0)
    }

    /// The operator founds the group at node `n`.
    pub(crate) fn on_bootstrap(&mut self, n: usize, boot: u64) -> bool {
        if !self.is_boot(n, boot) {
            return false;
        }
        let Some(after) = self.bootstrap_position() else { return false };
        if let Some(at) = self.paused_until(n) {
            let event = Event::Found { node: n as u8, boot };
            self.push(at, Class::World, 5 << 32 | n as u64, boot, event);
            return false;
        }
        self.begin("found", n);
        self.axes[Axis::Founding as usize].injected += 1;
        self.operated = false;
        self.step(n, Input::Found { voters: self.voters.clone(), after }, None);
        let host = &self.hosts[n];
        if !self.operated && (host.disabled || host.disk.image.hard.disabled.is_some()) {
            // A disabled node rejects the bootstrap, so the operator tries again later.
            let at = self.watch.now.saturating_add(self.election());
            self.push(
                at,
                Class::World,
                5 << 32 | n as u64,
                boot,
                Event::Found { node: n as u8, boot },
            );
            return true;
        }
        // Whoever heard a leader before is taken in by the others.
        let mark = if self.operated { Mark::GroupFounded } else { Mark::FoundingCameLate };
        self.watch.see(Observation::Met { mark });
        true
    }
}
