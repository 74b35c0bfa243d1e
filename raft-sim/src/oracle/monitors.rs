//! The oracles that inspect the [`Cluster`], and the order in which each [`Fact`] reaches them.
//!
//! [`Oracles`](super::Oracles) work from observations alone, so they can also check a recording of
//! a real cluster. Monitors additionally need to know which faults were injected and what a node
//! reports about itself, so they only run in a simulation.

use raft_core::LogIndex;

use super::{
    Broken, Check, Cluster, Fact,
    contract::{
        driver_obeyed,
        error_reasons::{self, LaggingVoters},
        io_order,
        labels::Labels,
        request_completion::{self, RequestCompletion},
        status_accuracy::{self, StatusAccuracy},
        storage_requests, tasks, versions,
    },
    efficiency::{flow_control, retransmission::Retransmission, snapshot_supply::SnapshotSupply},
    liveness::{
        healthy::Healthy, progress_under_faults::Progress, request_deadline,
        snapshot_policy::SnapshotPolicy, sole_voter,
    },
    safety::{
        local_reads::{self, StalenessBound},
        membership_roles::{self, MembershipRoles},
        recovery, skips, snapshot_transfer,
        unsafe_changes::{self, UnsafeChanges},
    },
};
use crate::process::{Changed, MessageLabel};

/// All monitors of one run.
#[derive(Debug)]
pub(crate) struct Monitors {
    pub(crate) healthy: Healthy,
    pub(crate) progress: Progress,
    pub(crate) snapshot_policy: SnapshotPolicy,
    completion: RequestCompletion,
    labels: Labels,
    lagging: LaggingVoters,
    retransmission: Retransmission,
    roles: MembershipRoles,
    staleness: StalenessBound,
    status: StatusAccuracy,
    supply: SnapshotSupply,
    unsafe_changes: UnsafeChanges,
}

/// The violations that one fact caused, in the order of the checks.
///
/// A failed check does not stop the later ones, because its rule may be disabled.
#[derive(Debug, Default)]
#[must_use]
pub(crate) struct Violations(pub(crate) Vec<Broken>);

impl Violations {
    #[inline]
    fn add(&mut self, check: Check) {
        if let Err(broken) = check {
            self.0.push(*broken);
        }
    }
}

impl Monitors {
    pub(crate) fn new(nodes: usize) -> Self {
        Self {
            healthy: Healthy::default(),
            progress: Progress::new(nodes),
            snapshot_policy: SnapshotPolicy::new(nodes),
            completion: RequestCompletion::new(nodes),
            labels: Labels::new(nodes),
            lagging: LaggingVoters::default(),
            retransmission: Retransmission::new(nodes),
            roles: MembershipRoles::new(nodes),
            staleness: StalenessBound::new(nodes),
            status: StatusAccuracy::new(nodes),
            supply: SnapshotSupply::new(nodes),
            unsafe_changes: UnsafeChanges::default(),
        }
    }

    /// Passes `fact`, something that just happened on node `n`, to the invariant checks, and
    /// returns the violations that they find.
    pub(crate) fn observe(&mut self, c: &impl Cluster, n: usize, fact: Fact<'_>) -> Violations {
        let mut found = Violations::default();
        match fact {
            Fact::Starting => {
                self.labels.on_start(c, n);
                self.lagging.on_start();
                self.retransmission.on_start(n);
                self.snapshot_policy.on_start(n);
                self.staleness.on_start(n);
                self.supply.on_start(n);
            }
            Fact::Started => found.add(sole_voter::on_started(c, n)),
            Fact::DiskLost => {
                self.roles.on_disk_lost(n);
                self.status.on_disk_lost(n);
            }
            Fact::Sampled => {
                found.add(request_deadline::check(c, n, self.completion.role_since(n)))
            }
            Fact::ViewChanged(changed) => self.on_view(c, n, changed, &mut found),
            Fact::OutputsCutOff(count) => found.add(driver_obeyed::endless_output(c, n, count)),
            Fact::Halted { applying } => found.add(request_completion::on_halted(c, n, applying)),
            Fact::SurvivedHalt { write_failed } => {
                found.add(driver_obeyed::survived_halt(c, n, write_failed));
            }
            Fact::MachineFailed => found.add(self.completion.on_machine_failed(c, n)),

            Fact::Sending(label) => found.add(driver_obeyed::on_sending(c, n, label)),
            Fact::Sent { to, label } => self.on_sent(c, n, to, label, &mut found),
            Fact::FirstContact { to, label, version, common } => {
                found.add(versions::on_first_contact(c, n, to, label, version, common));
            }
            Fact::ReplyArriving { from, label } => self.retransmission.on_reply(c, n, from, label),
            Fact::HeartbeatHandled { from } => found.add(self.status.on_heartbeat(c, n, from)),
            Fact::PeerUnreachable { peer } => self.retransmission.forget(n, peer),

            Fact::WriteAccepted => found.add(driver_obeyed::on_write_accepted(c, n)),
            Fact::WriteRejected(why) => {
                self.progress.on_write_rejected(c, n);
                found.add(error_reasons::on_write_rejected(c, n, why));
            }
            Fact::SucceededUnapplied { op } => found.add(tasks::succeeded_unapplied(c, n, op)),
            Fact::OtherVoters { voters, outgoing } => {
                found.add(tasks::other_voters(c, n, voters, outgoing))
            }
            Fact::ThreadUsed => found.add(tasks::thread_used(c, n)),
            Fact::TicketReissued(ticket) => found.add(request_completion::reissued(c, n, ticket)),
            Fact::UnknownTicketCompleted(kind, ticket) => {
                found.add(request_completion::not_pending(c, n, kind, ticket));
            }
            Fact::ReadReleased { index, staleness, too_stale } => {
                found.add(self.staleness.on_read(c, n, staleness));
                found.add(local_reads::on_released(c, n, index, too_stale));
            }
            Fact::OperationRequested(what) => {
                self.snapshot_policy.on_requested(c, n, what);
                self.unsafe_changes.on_requested(c, n, what);
                self.roles.on_requested(c, n, what);
            }
            Fact::OperationAnswered { what, accepted: true } => {
                self.roles.on_accepted();
                found.add(self.unsafe_changes.on_accepted());
                found.add(status_accuracy::on_accepted(c, n, what));
            }
            Fact::OperationAnswered { .. } => self.snapshot_policy.on_rejected(n),
            Fact::OperationStarted(what) => found.add(unsafe_changes::on_started(c, n, what)),
            Fact::SkipAccepted { index, peer } => found.add(skips::accepted(c, n, index, peer)),

            Fact::WriteWithSnapshot { first, snapshot } => {
                found.add(io_order::on_write_with_snapshot(c, n, first, snapshot));
            }
            Fact::WriteImpossible(why) => found.add(io_order::impossible_write(c, n, why)),
            Fact::WriteDurable => self.roles.on_durable(c, n),
            Fact::ConfigurationWritten { index, configuration } => {
                self.roles.on_configuration(c, n, index, configuration);
            }
            Fact::DiskRead { id, first, last, applying } => {
                found.add(self.retransmission.on_disk_read(c, n, id));
                found.add(flow_control::on_disk_read(c, n, first, last, applying));
            }
            Fact::DiskReadDone { id } => self.retransmission.on_disk_read_done(n, id),
            Fact::Compacting(index) => found.add(self.supply.on_compacting(c, n, index)),
            Fact::CompactionImpossible(index) => {
                found.add(storage_requests::compaction_beyond_snapshot(c, n, index));
            }
            Fact::ApplyDuringInstall { first, install } => {
                found.add(io_order::apply_during_install(c, n, first, install));
            }
            Fact::Applying { entry, level } => {
                found.add(versions::on_applying(c, n, entry, level));
                found.add(self.labels.on_applying(c, n, entry));
            }

            Fact::SnapshotRequested => self.snapshot_policy.on_taking(n),
            Fact::SnapshotDue(index) => found.add(io_order::on_snapshot_due(c, n, index)),
            Fact::SnapshotStored => self.snapshot_policy.on_stored(n),
            Fact::SnapshotPublished { meta, received } => {
                self.snapshot_policy.on_published(n, meta.index(), received);
                found.add(self.roles.on_published(c, n, meta, self.highest_commit()));
            }
            Fact::StageMissing(stage) => found.add(storage_requests::missing_stage(c, n, stage)),
            Fact::SnapshotMissing(index) => {
                found.add(storage_requests::missing_snapshot(c, n, index));
            }
            Fact::SnapshotUnknown(meta) => found.add(snapshot_transfer::unknown(c, n, meta)),
            Fact::SnapshotInstalled(meta) => self.labels.on_installed(n, meta),

            Fact::TransferRequested { id, to, index } => {
                if let Some(peer) = c.position(to) {
                    self.retransmission.forget(n, peer);
                }
                self.supply.on_requested(c, n, id, to, index);
            }
            Fact::ChunkingStarted { id } => self.supply.on_chunking(c, n, id),
            Fact::ChunkSent { id, to, confirmed } => {
                found.add(self.supply.on_chunk(c, n, id, to, confirmed));
            }
            Fact::TransferEnded { id, delivered } => self.supply.on_ended(n, id, delivered),
            Fact::ReceiveStarted(meta) => found.add(self.supply.on_receiving(c, n, meta)),
            Fact::ReceiveDiscarded(part) => self.supply.on_discarded(n, part),
            Fact::ReceiveMismatched { meta, from } => {
                found.add(snapshot_transfer::mismatched(c, n, meta, from));
            }

            Fact::ReplanFailed(why) => found.add(recovery::replan_failed(c, n, why)),
            Fact::ForkFailed(why) => found.add(recovery::fork_failed(c, n, why)),
        }
        found
    }

    fn on_sent(
        &mut self,
        c: &impl Cluster,
        n: usize,
        to: usize,
        label: &MessageLabel,
        found: &mut Violations,
    ) {
        self.status.on_sent(n, label);
        found.add(self.retransmission.count_sent(c, n, to, label));
        if !c.node(n).is_leader() {
            return;
        }
        let idle = self.retransmission.peer_is_idle(c, n, to, label);
        found.add(self.roles.on_sent(c, n, to, label));
        found.add(self.retransmission.on_sent(c, n, to, label));
        found.add(skips::on_sent(c, n, to, label));
        if idle {
            found.add(status_accuracy::on_idle_peer(c, n, to));
        }
    }

    fn on_view(&mut self, c: &impl Cluster, n: usize, changed: Changed, found: &mut Violations) {
        if changed.any(Changed::ROLE) {
            self.completion.on_role(c, n);
            self.lagging.on_role(c, n);
        }
        if changed.any(Changed::COMMIT) {
            self.staleness.on_commit(c, n);
            self.progress.on_commit(c, n);
            found.add(membership_roles::check_copies(c, n));
            found.add(membership_roles::check_step_down(c, n));
            found.add(self.lagging.on_commit(c, n));
        }
        if changed.any(Changed::CONFIGURATION.and(Changed::LOG)) {
            found.add(self.roles.check_vote(c, n));
            found.add(membership_roles::check_witness_log(c, n));
        }
        if changed.any(Changed::PEERS) {
            found.add(flow_control::check_window(c, n));
        }
    }

    /// Runs the checks that look at the whole cluster every few election timeouts.
    pub(crate) fn survey(&mut self, c: &impl Cluster) -> Violations {
        let mut found = Violations::default();
        for n in 0..c.size() {
            found.add(self.supply.survey_retries(c, n));
            found.add(self.supply.survey_priority(c, n));
        }
        for n in 0..c.size() {
            found.add(self.status.survey(c, n, self.highest_commit()));
        }
        found
    }

    /// Checks whether the healed cluster is healthy at this moment.
    pub(crate) fn health(&self, c: &impl Cluster) -> Check {
        self.healthy.check(c, &self.snapshot_policy)
    }

    const fn highest_commit(&self) -> LogIndex {
        self.progress.highest_commit()
    }
}

#[cfg(test)]
mod fake;
#[cfg(test)]
mod tests;
