//! Dispatches each observation to the oracles that it can affect.
//!
//! The shared copy of the cluster's state is updated first, and then the oracles run. If one
//! observation violates several invariants, the most specific one is reported: a fault in a node's
//! own log comes before its consequences for the cluster.

use raft_core::{DisableReason, LogIndex, LogPosition, NodeId, Role, SnapshotMeta, Term};

use super::{
    super::{Check, coverage::Point, mirrors::CommitStep},
    Oracles, elected,
};
use crate::{
    oracle::{
        About, Defect, Details, Observation, OracleLevel, Phase, Published, Rule, broken,
        configurations::WrittenConfiguration, contract::storage_requests, safety::configuration,
        summary::NodeSummary,
    },
    process::{Changed, EntryId, HardRecord, MessageKind, MessageLabel, NodeView},
    units::Ns,
};

/// The contents of a disk write.
#[derive(Clone, Copy)]
struct Write<'a> {
    hard: Option<HardRecord>,
    truncate_from: Option<LogIndex>,
    entries: &'a [EntryId],
    snapshot: Option<Published<'a>>,
}

impl Oracles {
    /// Passes `observation` to its handler, and returns the first violation.
    ///
    /// A rule that can be ignored while its group is on must come last in its handler, because the
    /// run continues after that rule has returned early.
    pub(super) fn dispatch(&mut self, event: u64, at: Ns, observation: &Observation<'_>) -> Check {
        match *observation {
            Observation::Booted { node, boot, hard, log, view } => {
                self.on_boot(at, node, boot, hard, log, view)?
            }
            Observation::Crashed { node, hard, log, writes_lost, .. } => {
                self.on_crash(event, node, hard, log, writes_lost)?
            }
            Observation::View { node, changed, before, after, .. } => {
                self.on_view(at, node, changed, before, after)?
            }
            Observation::Log { node, from, entries, leading } => {
                self.on_log(node, from, entries, leading)?
            }
            Observation::Based { node, base, ids } => self.on_based(node, base, ids)?,
            Observation::RoleChanged { node, role, term } => self.on_role(node, role, term)?,

            Observation::Sent { node, to, label } => self.on_sent(at, node, to, label)?,
            Observation::Delivered { node, from, label } => {
                self.on_delivered(at, node, from, label)
            }
            Observation::LateDelivery { node, term, copy, sender_gone, .. } => {
                let slot = self.mirrors.slot(node);
                self.coverage.on_late(self.mirrors.nodes[slot].term, term, copy, sender_gone);
            }

            Observation::PersistHanded {
                node,
                sequence,
                hard,
                truncate_from,
                entries,
                snapshot,
            } => self.on_write(node, sequence, Write { hard, truncate_from, entries, snapshot })?,
            Observation::PersistDurable {
                node, hard, truncate_from, entries, snapshot, ..
            } => {
                self.on_durable(event, at, node, Write { hard, truncate_from, entries, snapshot })?
            }
            Observation::ConfigurationWritten { entry, voters, outgoing, lives } => {
                let quorum = self.mirrors.quorum_of(voters, outgoing, lives);
                self.mirrors.configurations.insert(WrittenConfiguration {
                    entry,
                    quorum,
                    voters: voters.to_vec(),
                    outgoing: outgoing.to_vec(),
                });
            }
            Observation::ReadEntries { node, first, last } => self.on_read(node, first, last)?,
            Observation::AckedWritesLost { count, .. } => {
                self.coverage.hit_if(count > 0, Point::AckAboveHoleLost)
            }

            Observation::ApplyHanded { node, first, last } => self.on_apply(node, first, last)?,
            Observation::Applied { node, entry, machine } => {
                self.on_applied(node, entry, machine)?
            }
            Observation::SnapshotCaptured { node, meta, machine } => {
                self.on_captured(node, meta, machine)?
            }
            Observation::InstallHanded { node, index } => self.on_install(node, index)?,
            Observation::Installed { node, index, machine } => {
                self.on_installed(node, index, machine)?
            }

            Observation::OpInvoked { .. }
            | Observation::OpAccepted { .. }
            | Observation::OpDeclined { .. }
            | Observation::OpApplied { .. }
            | Observation::OpReturned { .. }
            | Observation::OpRefused { .. }
            | Observation::OpUnknown { .. }
            | Observation::ReadFailed { .. }
            | Observation::LeaseRead { .. }
            | Observation::ReadReady { .. }
            | Observation::CasFailed { .. } => self.on_op(at, observation)?,

            Observation::Operated { what, accepted, displaced } => {
                self.coverage.on_operated(what, accepted, displaced)
            }
            Observation::DiskLost { node } => {
                self.mirrors.retire(node);
                self.monotone.replaced.push(node);
            }
            Observation::DiskEmptied { node } => self.mirrors.retire_wiped(node),
            Observation::Founded { ids, machine } => {
                self.mirrors.record_bootstrap(ids);
                self.apply.record_bootstrap(ids, machine);
            }
            Observation::Recovered { plan } => self.on_recovered(plan)?,

            Observation::ContractBroken { node, how } => self.on_contract_broken(node, how)?,
            Observation::ShadowAgreed { steps, .. } => {
                if self.is_on(Rule::Pure) {
                    self.pure.on_agreed(steps);
                }
            }
            Observation::ShadowDiffered { node, what } => {
                if self.is_on(Rule::Pure) {
                    self.pure.on_differed(node, what)?;
                }
            }
            Observation::Stopped { node, why } => {
                if self.is_on(Rule::Live) {
                    self.liveness.on_stopped(node, why)?;
                }
            }
            Observation::Judged { rule, node, broken } => {
                self.on_external_check(rule, node, broken)?
            }
            Observation::Met { mark } => self.coverage.hit(mark),
            Observation::PhaseEnded { phase, reached, recoverable, missing } => {
                self.on_phase(phase, reached, recoverable, missing)?
            }
            Observation::Final { node, applied, machine, .. } => {
                self.on_final(node, applied, machine)?
            }
        }
        Ok(())
    }

    fn on_role(&mut self, node: NodeId, role: Role, term: Term) -> Check {
        let slot = self.mirrors.slot(node);
        if self.is_on(Rule::LaneOrder) {
            self.external_checks[Rule::LaneOrder as usize] += 1;
            self.role_order.on_role(slot, node, role, term)?;
        }
        Ok(())
    }

    fn on_read(&mut self, node: NodeId, first: LogIndex, last: LogIndex) -> Check {
        let slot = self.mirrors.slot(node);
        self.coverage.hit(Point::EntriesRead);

        if self.is_on(Rule::LaneOrder) {
            self.external_checks[Rule::LaneOrder as usize] += 1;
            storage_requests::on_read(node, first, last, self.mirrors.nodes[slot].disk.last())?;
        }
        Ok(())
    }

    fn on_apply(&mut self, node: NodeId, first: LogIndex, last: LogIndex) -> Check {
        let slot = self.mirrors.slot(node);
        if self.is_on(Rule::ApplyOnceInOrder) {
            self.apply.on_emitted(&self.mirrors, slot, first, last)?;
        }
        Ok(())
    }

    fn on_applied(&mut self, node: NodeId, entry: EntryId, machine: u64) -> Check {
        let slot = self.mirrors.slot(node);
        self.coverage.on_applied(slot, entry.position.index);

        if self.is_on(Rule::ApplyOnceInOrder) {
            self.apply.on_applied(&self.mirrors, slot, entry, machine)?;
        }
        Ok(())
    }

    fn on_captured(&mut self, node: NodeId, meta: &SnapshotMeta, machine: u64) -> Check {
        if self.is_on(Rule::SnapshotAgrees) {
            let expected = self.apply.state_at(meta.index());
            self.snapshot.on_captured(&self.mirrors, node, meta, machine, expected)?;
        }
        Ok(())
    }

    fn on_install(&mut self, node: NodeId, index: LogIndex) -> Check {
        let slot = self.mirrors.slot(node);
        if self.is_on(Rule::ApplyOnceInOrder) {
            self.apply.on_install_emitted(slot, node, index)?;
        }
        Ok(())
    }

    fn on_installed(&mut self, node: NodeId, index: LogIndex, machine: Option<u64>) -> Check {
        let slot = self.mirrors.slot(node);
        self.apply.on_installed(slot, index);
        self.coverage.hit(Point::SnapshotInstalled);

        if self.is_on(Rule::SnapshotAgrees)
            && let Some(machine) = machine
        {
            self.snapshot.on_installed(node, index, machine, self.apply.state_at(index))?;
        }
        Ok(())
    }

    fn on_contract_broken(&mut self, node: NodeId, reason: &str) -> Check {
        if !self.is_on(Rule::LaneOrder) {
            return Ok(());
        }

        self.external_checks[Rule::LaneOrder as usize] += 1;
        let details =
            Details::quote(reason).within(|why| format!("{why}: seen by the host of {node}"));
        Defect::ReportedByHost.at(node, details)
    }

    /// Counts a check that the simulator has made itself, and that failed if there is a `reason`.
    fn on_external_check(
        &mut self,
        rule: Rule,
        node: Option<NodeId>,
        reason: Option<&str>,
    ) -> Check {
        let check =
            reason.map_or(Ok(()), |reason| broken(rule, "external", node, Details::quote(reason)));
        self.adopt(rule, check)
    }

    fn on_final(&mut self, node: NodeId, applied: LogIndex, machine: u64) -> Check {
        self.coverage.on_final(self.ops.unknown, self.ops.unknown_applied);

        if self.is_on(Rule::NothingLost) {
            let committed = self.mirrors.committed.last();
            self.nothing_lost.on_final(node, applied, committed)?;
        }
        if self.is_on(Rule::Converges) {
            self.convergence.on_final(node, applied, machine)?;
        }
        Ok(())
    }

    /// Records that a script has rewritten the disk of `node`. The loss is not the node's fault, but its
    /// consequences still violate their rules.
    pub(crate) fn on_disk_rewritten(&mut self, node: NodeId, hard: HardRecord, log: &[EntryId]) {
        let slot = self.mirrors.slot(node);
        self.mirrors.note_hard(slot, hard);
        self.vote.forget(slot);
        self.monotone.replaced.push(node);

        if self.mirrors.committed.last() > LogIndex::ZERO {
            self.mirrors.nodes[slot].disk.replace_with(log);
        }
    }

    /// Returns the state of each node that has started.
    pub(crate) fn summaries(&self) -> impl Iterator<Item = NodeSummary> {
        self.mirrors.nodes.iter().filter(|node| node.boot > 0 && !node.retired).map(NodeSummary::of)
    }

    /// Records that a power loss takes the disk of `node` back to `hard`, because the later writes were
    /// never synced. The run fails only if the node has relied on them.
    pub(crate) fn on_unsynced_lost(&mut self, node: NodeId, hard: HardRecord) {
        let slot = self.mirrors.slot(node);
        self.mirrors.note_hard(slot, hard);
        self.vote.forget(slot);
    }

    fn on_boot(
        &mut self,
        at: Ns,
        node: NodeId,
        boot: u64,
        hard: HardRecord,
        log: &[EntryId],
        view: &NodeView,
    ) -> Check {
        let slot = self.mirrors.slot(node);
        let before = self.mirrors.nodes[slot].hard;
        let changed_from = self.mirrors.boot(slot, boot, hard, log, view);
        let last = self.mirrors.nodes[slot].disk.last();
        self.mirrors.update_quorum(slot, view);

        self.apply.on_boot(slot, view.applied);
        self.io_order.on_boot(slot, last);
        self.role_order.on_boot(slot, view.term);
        self.coverage.on_boot(&self.mirrors, slot);
        self.contacts.on_boot(slot);
        self.only_voters.on_boot(slot);

        if self.is_on(Rule::Monotone) {
            let durable = before.term.max(hard.term);
            self.monotone.on_boot(node, durable, self.mirrors.committed.last(), view)?;
        }
        if self.is_on(Rule::OneVotePerTerm) {
            self.vote.on_durable(slot, node, before, hard)?;
            self.vote.on_view(slot, node, None, view)?;
        }
        if self.is_on(Rule::LeaseBound) {
            self.lease_bound.on_view(&self.mirrors, slot, None, view, at)?;
        }

        self.on_disk_changed(slot, node, changed_from)?;
        if view.commit > LogIndex::ZERO {
            self.on_commit(slot, node, None, view)?;
        }
        if view.role == Role::Leader {
            self.on_elected(at, slot, view.term)?;
        }
        Ok(())
    }

    fn on_crash(
        &mut self,
        event: u64,
        node: NodeId,
        hard: HardRecord,
        log: &[EntryId],
        lost: u64,
    ) -> Check {
        let slot = self.mirrors.slot(node);
        let mirror = &self.mirrors.nodes[slot];
        let before = mirror.hard;
        let role = mirror.role;
        let changed_from = self.mirrors.crash(slot, hard, log);
        if self.election.resumes_term {
            self.log_matching.forget_lost(&self.mirrors, slot);
        }

        let grew =
            hard != before || changed_from.is_some_and(|from| from <= LogIndex(log.len() as u64));
        self.coverage.on_crash(event, &self.mirrors, slot, grew);
        self.coverage.hit_if(role == Role::Leader, Point::LeaderCrashed);
        self.coverage.hit_if(lost > 0, Point::PowerLossLostWrites);

        if self.is_on(Rule::OneVotePerTerm) {
            self.vote.on_durable(slot, node, before, hard)?;
        }
        self.on_disk_changed(slot, node, changed_from)
    }

    /// Checks the durable log of `node` if it differs from the recorded copy from index `from` on.
    fn on_disk_changed(&mut self, slot: usize, node: NodeId, from: Option<LogIndex>) -> Check {
        let Some(from) = from else { return Ok(()) };
        if self.is_on(Rule::LogMatching) {
            self.log_matching.on_log(node, &self.mirrors.nodes[slot].disk, from, "on disk")?;
        }
        if self.is_on(Rule::CommittedDurable) {
            self.durable.on_disk_truncated(&self.mirrors, node, from)?;
        }
        Ok(())
    }

    fn on_view(
        &mut self,
        at: Ns,
        node: NodeId,
        changed: Changed,
        before: &NodeView,
        after: &NodeView,
    ) -> Check {
        let slot = self.mirrors.slot(node);
        if changed.any(Changed::CONFIGURATION) {
            self.contacts.on_configuration(&self.mirrors, slot, at);
        }
        self.mirrors.nodes[slot].update(after);
        if changed.any(Changed::CONFIGURATION) {
            self.mirrors.update_quorum(slot, after);
            if after.role == Role::Leader && before.role == Role::Leader {
                self.coverage.hit_if(before.voters != after.voters, Point::VotersChanged);
                self.coverage.hit_if(!after.outgoing.is_empty(), Point::JointEntered);
            }
            if self.is_on(Rule::ConfigurationSafety) {
                self.configuration.on_view(&self.mirrors, slot, before, after)?;
            }
        } else {
            self.mirrors.keep_quorum(slot);
        }

        if self.is_on(Rule::Monotone) {
            self.monotone.on_view(node, changed, before, after)?;
        }
        if self.is_on(Rule::OneVotePerTerm)
            && (before.vote != after.vote || before.term != after.term)
        {
            self.vote.on_view(slot, node, Some(before), after)?;
        }
        if self.is_on(Rule::LeaseBound) {
            self.lease_bound.on_view(&self.mirrors, slot, Some(before), after, at)?;
        }

        if after.commit > before.commit {
            self.on_commit(slot, node, Some(before), after)?;
        }
        if elected(before, after) {
            self.on_elected(at, slot, after.term)?;
        }

        if self.level == OracleLevel::All {
            self.coverage.on_view(&self.mirrors, slot, changed, before, after);
        }
        if self.is_on(Rule::Bounded) {
            self.bounded.check(node, &after.loads)?;
        }
        Ok(())
    }

    fn on_elected(&mut self, at: Ns, slot: usize, term: Term) -> Check {
        let (leadership, previous) = self.mirrors.begin_leadership(slot, term);
        self.coverage
            .hit_if(self.lease_bound.won_by_transfer(slot, term), Point::LeadershipHandedOver);
        self.contacts.on_elected(slot, at);
        self.vote.on_elected(term, self.mirrors.nodes[slot].id);

        let is_resumed = self.election.is_resumed(leadership, previous);
        if self.is_on(Rule::ElectionSafety) && !is_resumed {
            self.election.check(term, leadership, previous)?;
        }
        if self.is_on(Rule::LeaderHoldsDurableQuorum) && !is_resumed {
            self.quorum_at_election.check(&self.mirrors, slot, term)?;
        }
        if self.is_on(Rule::OnlyVotersCount) && !is_resumed {
            self.only_voters.on_elected(&self.mirrors, slot, term)?;
        }
        if self.is_on(Rule::LeaderCompleteness) {
            self.completeness.on_elected(&self.mirrors, slot, term)?;
            self.completeness.on_elected_in_epoch(&self.mirrors, slot, term)?;
        }
        Ok(())
    }

    fn on_commit(
        &mut self,
        slot: usize,
        node: NodeId,
        before: Option<&NodeView>,
        view: &NodeView,
    ) -> Check {
        self.commit_max = self.commit_max.max(view.commit);
        let step = self.mirrors.raise_commit(slot, view.term, view.commit);
        if self.is_on(Rule::CommittedImmutable) {
            self.committed.on_commit(&self.mirrors, node, view.commit, step)?;
        }

        let is_new = matches!(step, CommitStep::Advanced { .. });
        if is_new && self.is_on(Rule::CommittedDurable) {
            self.durable.on_committed(&self.mirrors, node)?;
        }
        if self.is_on(Rule::OnlyVotersCount) {
            self.only_voters.on_committed(&self.mirrors, slot, before, view, is_new)?;
        }
        if self.is_on(Rule::ConfigurationSafety) {
            configuration::check_adopted(&self.mirrors, slot, view)?;
        }
        if is_new && self.is_on(Rule::LeaderCompleteness) {
            self.completeness.on_committed(&self.mirrors, view.commit, view.term)?;
        }
        Ok(())
    }

    fn on_log(
        &mut self,
        node: NodeId,
        from: LogIndex,
        entries: &[EntryId],
        leading: bool,
    ) -> Check {
        let checks_append_only = leading && self.is_on(Rule::LeaderAppendOnly);
        let slot = self.mirrors.slot(node);
        let mirror = &mut self.mirrors.nodes[slot];
        let last = mirror.memory.last();
        // Entries that the node has evicted from memory are durable and unchanged, so keep the
        // recorded copy of them.
        let from = entries.first().map_or(from, |entry| from.max(entry.position.index));
        if checks_append_only {
            self.append_only.on_log(node, from, last)?;
        }

        let mut truncated = false;
        if from <= last {
            truncated = mirror.memory.differs(from, entries);
            mirror.memory.truncate_from(from);
        }
        for entry in entries {
            mirror.memory.push(*entry);
        }
        let commit = mirror.commit;
        if truncated {
            self.coverage.on_truncated(from, self.mirrors.nodes[slot].disk.last());
        }

        if self.is_on(Rule::LogMatching) {
            self.log_matching.on_indexes(node, from, last, entries)?;
            self.log_matching.on_log(node, &self.mirrors.nodes[slot].memory, from, "in memory")?;
        }
        if self.is_on(Rule::CommittedImmutable) {
            self.committed.on_log(&self.mirrors, slot, from, commit)?;
        }
        Ok(())
    }

    fn on_write(&mut self, node: NodeId, sequence: u64, write: Write<'_>) -> Check {
        let Write { hard, truncate_from, entries, snapshot } = write;
        let slot = self.mirrors.slot(node);
        if let Some(published) = snapshot {
            self.io_order.on_publish(slot, published.index, published.keep_log);
        }
        if self.is_on(Rule::LaneOrder) {
            let commit = self.mirrors.nodes[slot].commit;
            self.io_order.on_persist(slot, node, commit, sequence, truncate_from, entries)?;
        }

        if let Some(hard) = hard {
            let before = self.mirrors.nodes[slot].emitted_term;
            self.mirrors.nodes[slot].emitted_term = hard.term;
            if self.is_on(Rule::Monotone) {
                self.monotone.on_hard(node, before, hard)?;
            }
        }
        Ok(())
    }

    fn on_durable(&mut self, event: u64, at: Ns, node: NodeId, write: Write<'_>) -> Check {
        let Write { hard, truncate_from, entries, snapshot } = write;
        let slot = self.mirrors.slot(node);
        self.coverage.on_durable(event, slot);

        if let Some(hard) = hard {
            let before = self.mirrors.nodes[slot].hard;
            let stopped = matches!(hard.disabled, Some(DisableReason::UnsupportedEntry { .. }));
            self.coverage
                .hit_if(stopped && hard.disabled != before.disabled, Point::UnknownEntryStopped);
            self.persist_before_send.on_term(&self.mirrors, slot, hard.term);
            self.mirrors.note_hard(slot, hard);
            if self.is_on(Rule::OneVotePerTerm) {
                self.vote.on_durable(slot, node, before, hard)?;
            }
            if self.is_on(Rule::LeaseBound) {
                self.lease_bound.on_durable(&self.contacts, slot, node, before, hard, at)?;
            }
        }

        let mirror = &mut self.mirrors.nodes[slot];
        let mut replaced = None;
        if let Some(published) = snapshot.filter(|published| !published.keep_log) {
            replaced = mirror.disk.replace_with(published.ids);
        }
        if let Some(from) = truncate_from {
            mirror.disk.truncate_from(from);
        }
        let from = mirror.disk.last().next();
        for entry in entries {
            mirror.disk.push(*entry);
        }

        if self.is_on(Rule::LogMatching) && !entries.is_empty() {
            self.log_matching.on_log(node, &self.mirrors.nodes[slot].disk, from, "on disk")?;
        }
        if let Some(from) = truncate_from.or(replaced)
            && self.is_on(Rule::CommittedDurable)
        {
            self.durable.on_disk_truncated(&self.mirrors, node, from)?;
        }
        Ok(())
    }

    /// Handles that the in-memory log of `node` now starts after `base`. If the recorded log has no
    /// entry there, a snapshot must have replaced the log.
    fn on_based(&mut self, node: NodeId, base: LogPosition, ids: &[EntryId]) -> Check {
        let slot = self.mirrors.slot(node);
        let mirror = &mut self.mirrors.nodes[slot];
        if mirror.memory.has(base) {
            return Ok(());
        }

        let changed = mirror.memory.replace_with(ids);
        if !mirror.memory.has(base) && self.is_on(Rule::SnapshotAgrees) {
            return broken(
                Rule::SnapshotAgrees,
                "log-base",
                node,
                format!(
                    "the log of {node} starts after {base}, but {node} has received no \
                         snapshot at that position"
                )
                .about(&[&node, &base]),
            );
        }

        if self.is_on(Rule::LogMatching)
            && let Some(from) = changed
        {
            self.log_matching.on_log(node, &self.mirrors.nodes[slot].memory, from, "in memory")?;
        }
        Ok(())
    }

    fn on_sent(&mut self, at: Ns, node: NodeId, to: NodeId, label: &MessageLabel) -> Check {
        let slot = self.mirrors.slot(node);
        let to = self.mirrors.slot(to);
        self.contacts.on_sent(slot, to, label, at);
        self.coverage.hit_if(label.kind == MessageKind::TIMEOUT_NOW, Point::TransferAsked);

        if self.is_on(Rule::PersistBeforeSend) {
            self.persist_before_send.on_sent(&self.mirrors, slot, label)?;
        }
        if self.is_on(Rule::OneVotePerTerm) {
            self.vote.on_sent(slot, node, label)?;
        }
        if self.is_on(Rule::LeaseBound) {
            self.lease_bound.on_sent(&self.mirrors, &self.contacts, slot, to, label)?;
        }
        Ok(())
    }

    fn on_delivered(&mut self, at: Ns, node: NodeId, from: NodeId, label: &MessageLabel) {
        let slot = self.mirrors.slot(node);
        // A message that was in flight when a disk was lost belongs to the sender's old
        // incarnation.
        let from = self.mirrors.slot_of_incarnation(from, label.life);
        self.contacts.on_delivered(&self.mirrors, slot, from, label, at);
        self.only_voters.on_delivered(&self.mirrors, slot, from, label);
    }

    fn on_phase(&mut self, phase: Phase, reached: bool, recoverable: bool, missing: &str) -> Check {
        if self.is_on(Rule::Live) {
            self.liveness.on_phase(phase, reached, recoverable, missing)?;
        }
        if self.is_on(Rule::Converges) {
            self.convergence.on_phase(phase, reached, recoverable, missing)?;
        }
        Ok(())
    }
}
