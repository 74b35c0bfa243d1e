//! Lost majorities: an operator gives them up, and has the survivors go on by plan.
//!
//! The lost are dead, or only cut off and taken for dead; the operator cannot tell.
//! After a while every survivor is stopped, its disk inspected, and one plan made for all. It is
//! handed to each of them right after its start, again after every start until its disk says that
//! it lives in the plan's epoch: a survivor that ran without it could move on and no longer fit.
//! Clients turn to the survivors alone from then on. The lost may be heard again, as many as there
//! are: nobody takes them back, and they may not disturb.

use raft_core::{LogIndex, RecoveryPlan};

use crate::{
    oracle::{Fact, Observation, coverage::Mark},
    process::{Input, Start},
    schedule::strike::Demand,
    units::Ns,
    world::{Event, World, phases::Stage, queue::Class},
};

/// How far the operator is with the one lost majority of a run.
#[derive(Debug, Default)]
pub(crate) struct RecoveryState {
    /// Who is lost, by position.
    lost: Vec<usize>,
    /// The cut between them and the survivors, if they are alive.
    cut: Option<u32>,
    back_after: Ns,
    /// What the survivors go on by.
    plan: Option<Box<RecoveryPlan>>,
    /// Messages numbered below this are of the epoch before.
    sent_before: u64,
}

impl RecoveryState {
    /// Whether a majority was lost in this run.
    pub(crate) const fn has_begun(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Whether the survivors go on by a plan.
    pub(crate) const fn is_planned(&self) -> bool {
        self.plan.is_some()
    }
}

impl World<'_> {
    /// `nodes` are lost, to be given up `plan_after` from now. Whether that leaves somebody, and
    /// no quorum.
    pub(crate) fn lose_majority(
        &mut self,
        nodes: &[u64],
        alive: bool,
        plan_after: Ns,
        back_after: Ns,
    ) -> bool {
        let mut lost: Vec<usize> = nodes.iter().filter_map(|node| self.node_at(*node)).collect();
        lost.sort_unstable();
        lost.dedup();
        let (voters, first) = (self.voters.len(), !self.recovering.has_begun());
        // Where members come and go, somebody might add the dead.
        let changes = self.schedule.plan.members_change() || self.hosts.len() > voters;
        let founded = self.schedule.plan.founding.begins_after().is_none();
        // Clients of the layer are given to no epoch, and would take part in both.
        let steady = !changes && !self.replacing.is_open() && founded && self.layer.is_none();
        let fits = lost.len() < voters && 2 * lost.len() >= voters;
        if !(self.kind.promises.operable && first && steady && fits) {
            return false;
        }
        if alive {
            let apart = |a: &usize, b: &usize| lost.contains(a) != lost.contains(b);
            let pairs = (0..voters).flat_map(|a| (0..voters).map(move |b| (a, b)));
            let pairs = pairs.filter(|(a, b)| apart(a, b)).map(|(a, b)| (a as u8, b as u8));
            let pairs = pairs.collect();
            self.recovering.cut = Some(self.net.cuts.begin(&mut self.net.links, pairs, 0));
        } else {
            for n in &lost {
                self.crash(*n, true);
                self.hosts[*n].gone = true;
            }
        }
        self.recovering.lost = lost;
        self.recovering.back_after = back_after;
        self.call_recovery(plan_after, false);
        true
    }

    fn call_recovery(&mut self, after: Ns, back: bool) {
        let at = self.watch.now.saturating_add(after);
        self.push(at, Class::World, 4 << 32, u64::from(back), Event::Recovery { back });
    }

    /// The operator gives up those who were lost.
    pub(crate) fn on_recovery(&mut self) -> bool {
        if self.stage == Stage::Over || self.recovering.lost.is_empty() {
            return false;
        }
        self.watch.begin(self.event_code, "given-up", 0);
        // A survivor that is out of service already is no help.
        for n in 0..self.hosts.len() {
            if !self.is_lost(n) {
                self.crash(n, false);
                if self.hosts[n].disk.image.hard.disabled.is_some() {
                    self.hosts[n].gone = true;
                    self.recovering.lost.push(n);
                }
            }
        }
        if self.recovering.lost.len() == self.hosts.len() {
            self.cancel_recovery();
            return true;
        }
        match self.plan_recovery(1) {
            Ok(plan) => self.begin_epoch(plan),
            Err(why) => self.watch.note(|| format!("no plan: {why}")),
        }
        for n in 0..self.hosts.len() {
            if !self.is_lost(n) {
                self.boot_soon(n);
            }
        }
        true
    }

    /// Nobody is left to go on, so those who were lost are repaired after all.
    fn cancel_recovery(&mut self) {
        self.watch.note(|| String::from("nobody is left to go on; the lost are repaired"));
        self.recovering.lost.clear();
        if let Some(cut) = self.recovering.cut.take() {
            self.net.cuts.end(&mut self.net.links, cut);
        }
        self.hosts.iter_mut().for_each(|host| host.gone = false);
        if self.stage > Stage::Chaos {
            self.select_healed_nodes();
        }
        (0..self.hosts.len()).for_each(|n| self.boot_soon(n));
    }

    fn plan_recovery(&self, plan_id: u64) -> Result<RecoveryPlan, String> {
        let survivors = (0..self.hosts.len()).filter(|n| !self.is_lost(*n));
        let starts: Vec<Start<'_>> = survivors.map(|n| self.start_of(n)).collect();
        (self.family.plan_recovery)(&starts, plan_id)
    }

    /// Plans the recovery a second time while the first plan has reached only some of the disks, as
    /// an operator would after an interruption. The result is discarded.
    pub(crate) fn try_replanning(&mut self) {
        let Some(plan) = &self.recovering.plan else { return };
        let survivors = (0..self.hosts.len()).filter(|n| !self.is_lost(*n));
        let mut disks = survivors.map(|n| &self.hosts[n].disk.image.hard);
        if self.strict.demands(Demand::Reasons)
            && disks.clone().any(|hard| hard.epoch != plan.epoch)
            && disks.all(|hard| hard.disabled.is_none())
            && let Some(keeper) = self.place(plan.keep)
            && let Err(why) = self.plan_recovery(2)
        {
            self.report(keeper.into(), Fact::ReplanFailed(&why));
        }
    }

    /// Everybody of the epoch that ends is down or was given up, and every connection broken.
    fn begin_epoch(&mut self, plan: RecoveryPlan) {
        let last = plan.last.index;
        let lost = &self.recovering.lost;
        let left: Vec<_> = lost.iter().map(|n| self.hosts[*n].id).collect();
        self.watch.note(|| format!("{} goes on with what it has up to {}", plan.keep, plan.last));
        self.watch.digest.word(plan.keep.0 << 48 ^ last.0);
        self.watch.split_off_old_epoch(left);
        self.watch.see(Observation::Recovered { plan: &plan });
        self.history.begin_epoch(self.watch.oracles.committed());
        self.poison.begin_epoch(last);
        self.config_changed_at = self.config_changed_at.min(last);
        self.recovering.sent_before = self.net.sent;
        self.recovering.plan = Some(Box::new(plan));
        self.targets =
            (0..self.hosts.len()).filter(|n| !self.is_lost(*n)).map(|n| n as u8).collect();
        for client in 0..self.clients.len() {
            self.redirect_client(client, last);
        }
        if self.recovering.back_after > 0 {
            self.call_recovery(self.recovering.back_after, true);
        }
    }

    /// A client learns that the log ends at `last` and its connections are broken.
    fn redirect_client(&mut self, client: usize, last: LogIndex) {
        let state = &mut self.clients[client];
        state.seen = state.seen.min(last);
        state.hint = None;
        let attempt = state.attempt;
        let Some(open) = &state.open else { return };
        let (op, waiting) = (open.op, open.waiting);
        if open.call.is_read() {
            // What it is owed begins anew.
            self.watch.see(Observation::OpInvoked { op, read: true });
            self.on_client_timeout(client, attempt);
        } else if waiting {
            self.give_up(client);
        }
    }

    /// Node `n` has started: it is given the plan until its disk is of that epoch.
    pub(crate) fn deliver_recovery_plan(&mut self, n: usize) {
        let Some(plan) = &self.recovering.plan else { return };
        let host = &self.hosts[n];
        if self.is_lost(n) || host.disk.image.hard.epoch == plan.epoch {
            return;
        }
        let (node, plan) = (host.id, plan.clone());
        self.operated = false;
        self.step(n, Input::Recover(plan), None);
        if !self.operated {
            let why = "it refuses the plan that was made of its own disk";
            self.watch.see(Observation::Stopped { node, why });
        }
    }

    /// Those who were given up are back.
    pub(crate) fn on_lost_nodes_return(&mut self) -> bool {
        if self.stage != Stage::Chaos {
            return false;
        }
        if let Some(cut) = self.recovering.cut {
            self.net.cuts.end(&mut self.net.links, cut);
            return false;
        }
        for n in self.recovering.lost.clone() {
            self.hosts[n].gone = false;
            self.boot_soon(n);
        }
        false
    }

    /// Healing begins: who is lost for good. Those who were only cut off, and not given up yet,
    /// are back with the others.
    pub(crate) fn permanently_lost(&mut self) -> Vec<usize> {
        if self.recovering.plan.is_none() && self.recovering.cut.is_some() {
            for n in core::mem::take(&mut self.recovering.lost) {
                self.hosts[n].gone = false;
            }
        }
        self.recovering.lost.clone()
    }

    /// Whether node `n` was lost with its majority.
    pub(crate) fn is_lost(&self, n: usize) -> bool {
        self.recovering.lost.contains(&n)
    }

    /// Whether the others went on without node `n`.
    pub(crate) fn is_abandoned(&self, n: usize) -> bool {
        self.recovering.plan.is_some() && self.is_lost(n)
    }

    /// Whether message `number` from `from` to `to` passes from one epoch into another.
    pub(crate) fn crosses_epochs(&mut self, from: usize, to: usize, number: u64) -> bool {
        if self.recovering.plan.is_none() {
            return false;
        }
        let from_old = self.is_lost(from) || number < self.recovering.sent_before;
        let crosses = from_old != self.is_lost(to);
        if crosses {
            self.watch.see(Observation::Met { mark: Mark::OtherEpochHeard });
        }
        crosses
    }
}
