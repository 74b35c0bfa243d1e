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
        healthy::Healthy, progress_under_faults::Progress, request_deadline::RequestDeadline,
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
    deadline: RequestDeadline,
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
            deadline: RequestDeadline::new(nodes),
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
    pub(crate) fn observe(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        fact: Fact<'_>,
    ) -> Violations {
        let mut violations = Violations::default();
        match fact {
            Fact::Starting => {
                self.labels.on_start(cluster, n);
                self.lagging.on_start();
                self.retransmission.on_start(n);
                self.snapshot_policy.on_start(n);
                self.staleness.on_start(n);
                self.supply.on_start(n);
            }
            Fact::Started => {
                self.healthy.removals.on_history_lost(cluster, n);
                violations.add(sole_voter::on_started(cluster, n));
            }
            Fact::DiskLost => {
                self.roles.on_disk_lost(n);
                self.status.on_disk_lost(n);
            }
            Fact::Sampled => {
                violations.add(self.deadline.check(cluster, n, self.completion.role_since(n)))
            }
            Fact::ViewChanged(changed) => self.on_view(cluster, n, changed, &mut violations),
            Fact::OutputsCutOff(count) => {
                violations.add(driver_obeyed::endless_output(cluster, n, count))
            }
            Fact::Halted { applying } => {
                violations.add(request_completion::on_halted(cluster, n, applying))
            }
            Fact::SurvivedHalt { write_failed } => {
                violations.add(driver_obeyed::survived_halt(cluster, n, write_failed));
            }
            Fact::MachineFailed => violations.add(self.completion.on_machine_failed(cluster, n)),

            Fact::Sending(label) => violations.add(driver_obeyed::on_sending(cluster, n, label)),
            Fact::Sent { to, label } => self.on_sent(cluster, n, to, label, &mut violations),
            Fact::FirstContact { to, label, version, common } => {
                violations.add(versions::on_first_contact(cluster, n, to, label, version, common));
            }
            Fact::ReplyArriving { from, label } => {
                self.retransmission.on_reply(cluster, n, from, label)
            }
            Fact::HeartbeatHandled { from } => {
                violations.add(self.status.on_heartbeat(cluster, n, from))
            }
            Fact::PeerUnreachable { peer } => self.retransmission.forget(n, peer),

            Fact::WriteAccepted => violations.add(driver_obeyed::on_write_accepted(cluster, n)),
            Fact::WriteRejected(why) => {
                self.progress.on_write_rejected(cluster, n);
                violations.add(error_reasons::on_write_rejected(cluster, n, why));
            }
            Fact::SucceededUnapplied { op } => {
                violations.add(tasks::succeeded_unapplied(cluster, n, op))
            }
            Fact::OtherVoters { voters, outgoing } => {
                violations.add(tasks::other_voters(cluster, n, voters, outgoing))
            }
            Fact::ThreadUsed => violations.add(tasks::thread_used(cluster, n)),
            Fact::TicketReissued(ticket) => {
                violations.add(request_completion::reissued(cluster, n, ticket))
            }
            Fact::UnknownTicketCompleted(kind, ticket) => {
                violations.add(request_completion::not_pending(cluster, n, kind, ticket));
            }
            Fact::ReadReleased { index, staleness, too_stale } => {
                violations.add(self.staleness.on_read(cluster, n, staleness));
                violations.add(local_reads::on_released(cluster, n, index, too_stale));
            }
            Fact::OperationRequested(operation) => {
                self.snapshot_policy.on_requested(cluster, n, operation);
                self.unsafe_changes.on_requested(cluster, n, operation);
                self.roles.on_requested(cluster, n, operation);
            }
            Fact::OperationAnswered { what, accepted: true } => {
                self.roles.on_accepted();
                violations.add(self.unsafe_changes.on_accepted());
                violations.add(status_accuracy::on_accepted(cluster, n, what));
            }
            Fact::OperationAnswered { .. } => self.snapshot_policy.on_rejected(n),
            Fact::OperationStarted(what) => {
                violations.add(unsafe_changes::on_started(cluster, n, what))
            }
            Fact::SkipAccepted { index, peer } => {
                violations.add(skips::accepted(cluster, n, index, peer))
            }

            Fact::WriteWithSnapshot { first, snapshot } => {
                violations.add(io_order::on_write_with_snapshot(cluster, n, first, snapshot));
            }
            Fact::WriteImpossible(why) => {
                violations.add(io_order::impossible_write(cluster, n, why))
            }
            Fact::WriteDurable => self.roles.on_durable(cluster, n),
            Fact::ConfigurationWritten { index, configuration } => {
                self.roles.on_configuration(cluster, n, index, configuration);
            }
            Fact::DiskRead { id, first, last, applying } => {
                violations.add(self.retransmission.on_disk_read(cluster, n, id));
                violations.add(flow_control::on_disk_read(cluster, n, first, last, applying));
            }
            Fact::DiskReadDone { id } => self.retransmission.on_disk_read_done(n, id),
            Fact::Compacting(index) => violations.add(self.supply.on_compacting(cluster, n, index)),
            Fact::CompactionImpossible(index) => {
                violations.add(storage_requests::compaction_beyond_snapshot(cluster, n, index));
            }
            Fact::ApplyDuringInstall { first, install } => {
                violations.add(io_order::apply_during_install(cluster, n, first, install));
            }
            Fact::Applying { entry, level } => {
                violations.add(versions::on_applying(cluster, n, entry, level));
                violations.add(self.labels.on_applying(cluster, n, entry));
            }

            Fact::SnapshotRequested => self.snapshot_policy.on_taking(n),
            Fact::SnapshotDue(index) => {
                violations.add(io_order::on_snapshot_due(cluster, n, index))
            }
            Fact::SnapshotStored => self.snapshot_policy.on_stored(n),
            Fact::SnapshotPublished { meta, received } => {
                self.snapshot_policy.on_published(n, meta.index(), received);
                if received {
                    self.healthy.removals.on_history_lost(cluster, n);
                }
                violations.add(self.roles.on_published(cluster, n, meta, self.highest_commit()));
            }
            Fact::StageMissing(stage) => {
                violations.add(storage_requests::missing_stage(cluster, n, stage))
            }
            Fact::SnapshotMissing(index) => {
                violations.add(storage_requests::missing_snapshot(cluster, n, index));
            }
            Fact::SnapshotUnknown(meta) => {
                violations.add(snapshot_transfer::unknown(cluster, n, meta))
            }
            Fact::SnapshotInstalled(meta) => self.labels.on_installed(n, meta),

            Fact::TransferRequested { id, to, index } => {
                if let Some(peer) = cluster.position(to) {
                    self.retransmission.forget(n, peer);
                }
                self.supply.on_requested(cluster, n, id, to, index);
            }
            Fact::ChunkingStarted { id } => self.supply.on_chunking(cluster, n, id),
            Fact::ChunkSent { id, to, confirmed } => {
                violations.add(self.supply.on_chunk(cluster, n, id, to, confirmed));
            }
            Fact::TransferEnded { id, delivered } => self.supply.on_ended(n, id, delivered),
            Fact::ReceiveStarted(meta) => {
                violations.add(self.supply.on_receiving(cluster, n, meta))
            }
            Fact::ReceiveDiscarded(part) => self.supply.on_discarded(cluster, n, part),
            Fact::ReceiveMismatched { meta, from } => {
                violations.add(snapshot_transfer::mismatched(cluster, n, meta, from));
            }

            Fact::ReplanFailed(why) => violations.add(recovery::replan_failed(cluster, n, why)),
            Fact::ForkFailed(why) => violations.add(recovery::fork_failed(cluster, n, why)),
        }
        violations
    }

    fn on_sent(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        to: usize,
        label: &MessageLabel,
        violations: &mut Violations,
    ) {
        self.status.on_sent(n, label);
        violations.add(self.retransmission.count_sent(cluster, n, to, label));
        if !cluster.node(n).is_leader() {
            return;
        }

        self.supply.on_sent(cluster, n, to, label);
        let idle = self.retransmission.peer_is_idle(cluster, n, to, label);
        violations.add(self.roles.on_sent(cluster, n, to, label));
        violations.add(self.retransmission.on_sent(cluster, n, to, label));
        violations.add(skips::on_sent(cluster, n, to, label));
        if idle {
            violations.add(status_accuracy::on_idle_peer(cluster, n, to));
        }
    }

    fn on_view(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        changed: Changed,
        violations: &mut Violations,
    ) {
        if changed.any(Changed::ROLE) {
            self.completion.on_role(cluster, n);
            self.lagging.on_role(cluster, n);
        }

        if changed.any(Changed::COMMIT) {
            self.staleness.on_commit(cluster, n);
            self.progress.on_commit(cluster, n);
            violations.add(membership_roles::check_copies(cluster, n));
            violations.add(membership_roles::check_step_down(cluster, n));
            violations.add(self.lagging.on_commit(cluster, n));
        }

        if changed.any(Changed::CONFIGURATION) {
            self.healthy.removals.on_configuration(cluster, n);
        }

        // A node may report its right to vote only once it has persisted that.
        if changed.any(Changed::CONFIGURATION.and(Changed::LOG).and(Changed::DURABLE)) {
            violations.add(self.roles.check_vote(cluster, n));
        }

        if changed.any(Changed::CONFIGURATION.and(Changed::LOG)) {
            violations.add(membership_roles::check_witness_log(cluster, n));
        }

        if changed.any(Changed::PEERS) {
            violations.add(flow_control::check_window(cluster, n));
        }
    }

    /// Runs the checks that look at the whole cluster every few election timeouts.
    pub(crate) fn survey(&mut self, cluster: &impl Cluster) -> Violations {
        let mut violations = Violations::default();
        for n in 0..cluster.size() {
            violations.add(self.supply.survey_retries(cluster, n));
            violations.add(self.supply.survey_priority(cluster, n));
        }
        for n in 0..cluster.size() {
            violations.add(self.status.survey(cluster, n, self.highest_commit()));
        }
        violations
    }

    /// Checks whether the healed cluster is healthy at this moment.
    pub(crate) fn health(&self, cluster: &impl Cluster) -> Check {
        self.healthy.check(cluster, &self.snapshot_policy)
    }

    const fn highest_commit(&self) -> LogIndex {
        self.progress.highest_commit()
    }
}

#[cfg(test)]
mod fake;
#[cfg(test)]
mod tests;
