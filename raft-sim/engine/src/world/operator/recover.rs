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
    evidence::Evidence,
    oracle::{About, Fact, Observation, coverage::Point},
    process::{Input, Start},
    schedule::strike::Demand,
    units::Ns,
    world::{Event, World, event::tie, queue::Class},
};

/// The id of the recovery plan that the survivors get.
const PLAN_ID: u64 = 1;
/// The id of the plans that only check that planning can be repeated.
const REPEATED_PLAN_ID: u64 = 2;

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
        let mut lost: Vec<usize> = nodes.iter().filter_map(|node| self.hosts.at(*node)).collect();
        lost.sort_unstable();
        lost.dedup();

        let voters = self.hosts.initial_voters().len();
        // In a run with membership changes, the operator might add a lost node again.
        let members_change = self.schedule.plan.members_change() || self.hosts.len() > voters;
        let is_bootstrapped = self.schedule.plan.founding.begins_after().is_none();
        let steady = !members_change && !self.replacement.is_in_progress() && is_bootstrapped;
        let breaks_quorum = lost.len() < voters && 2 * lost.len() >= voters;
        if !self.kind.promises.operable || self.recovery.has_begun() || !steady || !breaks_quorum {
            return false;
        }

        if !alive {
            for &n in &lost {
                self.crash(n, true);
                self.hosts[n].gone = true;
            }
        }
        self.recovery.begin(lost, back_after);
        if alive {
            self.recovery.partition_lost_nodes(voters, &mut self.net);
        }

        let at = self.watch.now.saturating_add(plan_after);
        self.push(at, Class::World, tie::RECOVERY, 0, Event::Recovery { back: false });
        true
    }

    /// Stops the survivors, makes a recovery plan without the lost nodes, and restarts the
    /// survivors. Returns whether a recovery was due.
    pub(crate) fn on_recovery(&mut self) -> bool {
        if self.phases.is_over() || !self.recovery.has_begun() {
            return false;
        }

        self.watch.begin(self.event_code, "given-up", 0);
        // A survivor that is disabled or has lost its log cannot take part, so it counts as lost.
        for n in 0..self.hosts.len() {
            if !self.recovery.is_lost(n) {
                self.crash(n, false);
                let host = &mut self.hosts[n];
                if host.disk.image.hard.disabled.is_some() || host.condition.lost_log {
                    host.gone = true;
                    self.recovery.lose(n);
                }
            }
        }
        if self.recovery.lost().len() == self.hosts.len() {
            self.cancel_recovery();
            return true;
        }

        match self.plan_recovery(PLAN_ID) {
            Ok(plan) => self.begin_epoch(plan),
            Err(why) => {
                self.watch.note(|| format!("no recovery plan is possible: {why}").about(&[]))
            }
        }
        for n in 0..self.hosts.len() {
            if !self.recovery.is_lost(n) {
                self.boot_soon(n);
            }
        }
        true
    }

    /// Cancels the recovery and brings the lost nodes back, because no survivor is left.
    fn cancel_recovery(&mut self) {
        self.watch.note(|| {
            String::from("no survivor can recover the cluster, so the lost nodes are restored")
                .about(&[])
        });
        self.recovery.cancel(&mut self.net);

        for host in self.hosts.iter_mut() {
            host.gone = false;
        }
        if !self.phases.in_chaos() {
            self.select_healed_nodes();
        }
        for n in 0..self.hosts.len() {
            self.boot_soon(n);
        }
    }

    fn plan_recovery(&self, plan_id: u64) -> Result<RecoveryPlan, String> {
        let survivors = self.recovery.survivors(self.hosts.len());
        let starts: Vec<Start<'_>> = survivors.map(|n| self.start_of(n)).collect();
        (self.family.plan_recovery)(&starts, plan_id)
    }

    /// Plans the recovery a second time while the first plan has not reached all of the disks, as
    /// an operator would after an interruption. A failure is a violation, and a plan is discarded.
    pub(crate) fn try_replanning(&mut self) {
        let Some(plan) = self.recovery.plan() else { return };
        let survivors = || self.recovery.survivors(self.hosts.len());
        let disks = || survivors().map(|n| &self.hosts[n].disk.image.hard);
        if self.strict.demands(Demand::Reasons)
            && disks().any(|hard| hard.epoch != plan.epoch)
            && disks().all(|hard| hard.disabled.is_none())
            && let Some(survivor) = self.hosts.index_of(plan.keep)
            && let Err(why) = self.plan_recovery(REPEATED_PLAN_ID)
        {
            self.report(survivor.into(), Fact::ReplanFailed(&why));
        }
    }

    /// Switches the simulation to the cluster that the recovery `plan` creates from the surviving
    /// nodes. All nodes must be stopped or lost, and all client connections are broken.
    fn begin_epoch(&mut self, plan: RecoveryPlan) {
        let last = plan.last.index;
        let excluded: Vec<_> = self.recovery.lost().iter().map(|n| self.hosts[*n].id).collect();
        self.watch.note(|| {
            let RecoveryPlan { keep, last, .. } = &plan;
            format!("{keep} is forced to continue without a majority, with its log up to {last}")
                .about(&[keep])
        });
        self.watch.note(|| Evidence::Rewritten {});
        self.watch.digest.word((plan.keep.0 << 48) ^ last.0);
        self.watch.split_off_old_epoch(excluded);
        self.watch.see(Observation::Recovered { plan: &plan });

        self.history.begin_epoch(self.watch.oracles.committed());
        self.poison.begin_epoch(last);
        self.tally.begin_epoch(last);
        let back_after = self.recovery.adopt(plan, self.net.sent());

        self.clients.restrict_targets(self.recovery.survivors(self.hosts.len()));
        for client in 0..self.clients.count() {
            self.redirect_client(client, last);
        }
        if let Some(after) = back_after {
            let at = self.watch.now.saturating_add(after);
            self.push(at, Class::World, tie::RECOVERY, 1, Event::Recovery { back: true });
        }
    }

    /// Breaks the connections of `client` and informs it that the recovered log ends at `last`.
    fn redirect_client(&mut self, client: usize, last: LogIndex) {
        self.clients.begin_epoch(client, last);

        let Some(pending) = self.clients.pending(client) else { return };
        if pending.call.is_read() {
            // Report the read to the invariant checks as newly invoked, because it now only has to
            // see the writes that survived the recovery.
            self.watch.see(Observation::OpInvoked { op: pending.op, read: true });
            self.on_client_timeout(client, self.clients.attempt(client));
        } else if pending.waiting {
            self.give_up(client);
        }
    }

    /// Passes the recovery plan to node `n` after it starts, unless the node is lost or its disk
    /// shows that it has already applied the plan.
    pub(crate) fn deliver_recovery_plan(&mut self, n: usize) {
        let Some(plan) = self.recovery.plan() else { return };
        let host = &self.hosts[n];
        if self.recovery.is_lost(n) || host.disk.image.hard.epoch == plan.epoch {
            return;
        }

        let node = host.id;
        let plan = Box::new(plan.clone());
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
        if !self.phases.in_chaos() {
            return false;
        }
        if let Some(partition) = self.recovery.partition() {
            self.net.end_partition(partition);
            return false;
        }

        for n in self.recovery.lost().to_vec() {
            self.hosts[n].gone = false;
            self.boot_soon(n);
        }
        false
    }

    /// Returns whether the message with sequence `number` from `from` to `to` passes between the
    /// old cluster and the one that an unsafe recovery created, and counts the coverage point if so.
    pub(crate) fn note_epoch_crossing(&mut self, from: usize, to: usize, number: u64) -> bool {
        let crosses = self.recovery.crosses_epochs(from, to, number);
        if crosses {
            self.watch.see(Observation::Met { mark: Point::OtherEpochHeard });
        }
        crosses
    }
}
