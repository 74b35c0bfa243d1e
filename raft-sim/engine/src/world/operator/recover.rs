//! Simulates the loss of a majority and the operator's unsafe recovery.
//!
//! The lost nodes are either dead or only partitioned, and the operator cannot tell which. After a
//! delay, the operator stops all survivors, inspects their disks and makes one recovery plan. Each
//! survivor gets the plan immediately after every boot until its disk is in the plan's epoch,
//! because a survivor that ran without the plan could change its state so that the plan no longer
//! fits.
//!
//! From then on, clients use only the survivors. The lost nodes may return, but they are not
//! readmitted and must not disrupt the new group.

use raft_core::{LogIndex, RecoveryPlan};

use crate::{
    oracle::{Fact, Observation, coverage::Point},
    process::{Input, Start},
    schedule::strike::Demand,
    units::Ns,
    world::{Event, World, event::tie, phases::Stage, queue::Class},
};

/// The id of the recovery plan that the survivors get.
const PLAN_ID: u64 = 1;
/// The id of the plans that only check that planning can be repeated.
const REPEATED_PLAN_ID: u64 = 2;

/// The state of the majority loss and its recovery. A run has at most one recovery plan.
#[derive(Debug, Default)]
pub(crate) struct RecoveryState {
    /// The host indexes of the lost nodes.
    lost: Vec<usize>,
    /// The number of the partition between the lost nodes and the survivors, if the lost nodes are
    /// still running.
    partition: Option<u32>,
    /// The time after the recovery at which the lost nodes return, or 0 if they never do.
    back_after: Ns,
    /// The recovery plan, once the operator has made it.
    plan: Option<Box<RecoveryPlan>>,
    /// The sequence number of the first message sent after the recovery.
    sent_before: u64,
}

impl RecoveryState {
    /// Returns whether a majority has been lost in this run, and the recovery has not been cancelled.
    pub(crate) const fn has_begun(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Returns whether the operator has made a recovery plan.
    pub(crate) const fn is_planned(&self) -> bool {
        self.plan.is_some()
    }
}

impl World<'_> {
    /// Loses `nodes`, by a partition if `alive` is set and by a crash otherwise, and schedules the
    /// recovery after `plan_after`. Returns `false` if the fault does not apply, for example
    /// because it would leave a quorum or no survivor.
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

        let voters = self.voters.len();
        // In a run with membership changes, the operator might add a lost node again.
        let members_change = self.schedule.plan.members_change() || self.hosts.len() > voters;
        let is_bootstrapped = self.schedule.plan.founding.begins_after().is_none();
        // Clients of the state machine layer would talk to both the recovered cluster and the
        // excluded nodes, so runs with that layer have no unsafe recovery.
        let steady = !members_change
            && !self.replacement.is_in_progress()
            && is_bootstrapped
            && self.layer.is_none();
        let breaks_quorum = lost.len() < voters && 2 * lost.len() >= voters;
        if !self.kind.promises.operable || self.recovery.has_begun() || !steady || !breaks_quorum {
            return false;
        }

        if alive {
            let apart = |a: &usize, b: &usize| lost.contains(a) != lost.contains(b);
            let pairs = (0..voters).flat_map(|a| (0..voters).map(move |b| (a, b)));
            let pairs = pairs.filter(|(a, b)| apart(a, b)).map(|(a, b)| (a as u8, b as u8));
            let pairs = pairs.collect();
            self.recovery.partition = Some(self.net.cuts.begin(&mut self.net.links, pairs, 0));
        } else {
            for n in &lost {
                self.crash(*n, true);
                self.hosts[*n].gone = true;
            }
        }

        self.recovery.lost = lost;
        self.recovery.back_after = back_after;
        self.schedule_recovery(plan_after);
        true
    }

    fn schedule_recovery(&mut self, after: Ns) {
        let at = self.watch.now.saturating_add(after);
        self.push(at, Class::World, tie::RECOVERY, 0, Event::Recovery { back: false });
    }

    fn schedule_return_of_lost_nodes(&mut self) {
        let at = self.watch.now.saturating_add(self.recovery.back_after);
        self.push(at, Class::World, tie::RECOVERY, 1, Event::Recovery { back: true });
    }

    /// Stops the survivors, makes a recovery plan without the lost nodes, and restarts the
    /// survivors. Returns whether a recovery was due.
    pub(crate) fn on_recovery(&mut self) -> bool {
        if self.stage == Stage::Over || self.recovery.lost.is_empty() {
            return false;
        }

        self.watch.begin(self.event_code, "given-up", 0);
        // A survivor that is disabled or has lost its log cannot take part, so it counts as lost.
        for n in 0..self.hosts.len() {
            if !self.is_lost(n) {
                self.crash(n, false);
                let host = &mut self.hosts[n];
                if host.disk.image.hard.disabled.is_some() || host.condition.lost_log {
                    host.gone = true;
                    self.recovery.lost.push(n);
                }
            }
        }
        if self.recovery.lost.len() == self.hosts.len() {
            self.cancel_recovery();
            return true;
        }

        match self.plan_recovery(PLAN_ID) {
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

    /// Cancels the recovery and brings the lost nodes back, because no survivor is left.
    fn cancel_recovery(&mut self) {
        self.watch.note(|| String::from("nobody is left to go on; the lost are repaired"));
        self.recovery.lost.clear();
        if let Some(partition) = self.recovery.partition.take() {
            self.net.cuts.end(&mut self.net.links, partition);
        }

        for host in &mut self.hosts {
            host.gone = false;
        }
        if self.stage > Stage::Chaos {
            self.select_healed_nodes();
        }
        for n in 0..self.hosts.len() {
            self.boot_soon(n);
        }
    }

    fn plan_recovery(&self, plan_id: u64) -> Result<RecoveryPlan, String> {
        let survivors = (0..self.hosts.len()).filter(|n| !self.is_lost(*n));
        let starts: Vec<Start<'_>> = survivors.map(|n| self.start_of(n)).collect();
        (self.family.plan_recovery)(&starts, plan_id)
    }

    /// Plans the recovery a second time while the first plan has not reached all of the disks, as
    /// an operator would after an interruption. A failure is a violation, and a plan is discarded.
    pub(crate) fn try_replanning(&mut self) {
        let Some(plan) = &self.recovery.plan else { return };
        let survivors = (0..self.hosts.len()).filter(|n| !self.is_lost(*n));
        let mut disks = survivors.map(|n| &self.hosts[n].disk.image.hard);
        if self.strict.demands(Demand::Reasons)
            && disks.clone().any(|hard| hard.epoch != plan.epoch)
            && disks.all(|hard| hard.disabled.is_none())
            && let Some(survivor) = self.host_index(plan.keep)
            && let Err(why) = self.plan_recovery(REPEATED_PLAN_ID)
        {
            self.report(survivor.into(), Fact::ReplanFailed(&why));
        }
    }

    /// Switches the simulation to the cluster that the recovery `plan` creates from the surviving
    /// nodes. All nodes must be stopped or lost, and all client connections are broken.
    fn begin_epoch(&mut self, plan: RecoveryPlan) {
        let last = plan.last.index;
        let lost = &self.recovery.lost;
        let excluded: Vec<_> = lost.iter().map(|n| self.hosts[*n].id).collect();
        self.watch.note(|| format!("{} goes on with what it has up to {}", plan.keep, plan.last));
        self.watch.digest.word((plan.keep.0 << 48) ^ last.0);
        self.watch.split_off_old_epoch(excluded);
        self.watch.see(Observation::Recovered { plan: &plan });

        self.history.begin_epoch(self.watch.oracles.committed());
        self.poison.begin_epoch(last);
        self.config_changed_at = self.config_changed_at.min(last);
        self.recovery.sent_before = self.net.sent;
        self.recovery.plan = Some(Box::new(plan));

        self.targets =
            (0..self.hosts.len()).filter(|n| !self.is_lost(*n)).map(|n| n as u8).collect();
        for client in 0..self.clients.len() {
            self.redirect_client(client, last);
        }
        if self.recovery.back_after > 0 {
            self.schedule_return_of_lost_nodes();
        }
    }

    /// Breaks the connections of `client` and informs it that the recovered log ends at `last`.
    fn redirect_client(&mut self, client: usize, last: LogIndex) {
        let state = &mut self.clients[client];
        state.seen = state.seen.min(last);
        state.hint = None;

        let attempt = state.attempt;
        let Some(pending) = &state.pending else { return };
        if pending.call.is_read() {
            // Report the read to the invariant checks as newly invoked, because it now only has to
            // see the writes that survived the recovery.
            self.watch.see(Observation::OpInvoked { op: pending.op, read: true });
            self.on_client_timeout(client, attempt);
        } else if pending.waiting {
            self.give_up(client);
        }
    }

    /// Passes the recovery plan to node `n` after it starts, unless the node is lost or its disk
    /// shows that it has already applied the plan.
    pub(crate) fn deliver_recovery_plan(&mut self, n: usize) {
        let Some(plan) = &self.recovery.plan else { return };
        let host = &self.hosts[n];
        if self.is_lost(n) || host.disk.image.hard.epoch == plan.epoch {
            return;
        }

        let node = host.id;
        let plan = plan.clone();
        self.operation_accepted = false;
        self.step(n, Input::Recover(plan), None);
        if !self.operation_accepted {
            let why = "it refuses the plan that was made of its own disk";
            self.watch.see(Observation::Stopped { node, why });
        }
    }

    /// Brings the lost nodes back, by ending their partition or restarting them, unless the fault
    /// phase is over. Returns `false`, because this does not count as an event of the run.
    pub(crate) fn on_lost_nodes_return(&mut self) -> bool {
        if self.stage != Stage::Chaos {
            return false;
        }
        if let Some(partition) = self.recovery.partition {
            self.net.cuts.end(&mut self.net.links, partition);
            return false;
        }

        for n in self.recovery.lost.clone() {
            self.hosts[n].gone = false;
            self.boot_soon(n);
        }
        false
    }

    /// Lets lost nodes that were only partitioned rejoin, if no recovery plan has been made yet.
    pub(crate) fn readmit_partitioned_nodes(&mut self) {
        if self.recovery.plan.is_none() && self.recovery.partition.is_some() {
            for n in core::mem::take(&mut self.recovery.lost) {
                self.hosts[n].gone = false;
            }
        }
    }

    /// Returns whether node `n` is part of the lost majority.
    pub(crate) fn is_lost(&self, n: usize) -> bool {
        self.recovery.lost.contains(&n)
    }

    /// Returns whether the group has been recovered without node `n`.
    pub(crate) fn is_abandoned(&self, n: usize) -> bool {
        self.recovery.plan.is_some() && self.is_lost(n)
    }

    /// Returns whether the message with sequence `number` from `from` to `to` passes between the
    /// old cluster and the one that an unsafe recovery created, and counts the coverage point if so.
    pub(crate) fn note_epoch_crossing(&mut self, from: usize, to: usize, number: u64) -> bool {
        if self.recovery.plan.is_none() {
            return false;
        }

        let from_old = self.is_lost(from) || number < self.recovery.sent_before;
        let crosses = from_old != self.is_lost(to);
        if crosses {
            self.watch.see(Observation::Met { mark: Point::OtherEpochHeard });
        }
        crosses
    }
}
