//! Support for nodes that run the state machine layer (`rsm`): its oracles and the data of its
//! snapshots.

use std::borrow::Cow;

use raft_core::{LogIndex, NodeId, SnapshotMeta};

use super::World;
use crate::{
    layer::{Rule as LayerRule, Sight, TTL_WRITES},
    oracle::{Defect, Details, Observation, Rule, broken, coverage::Point},
    process::Entry,
    schedule::plan::Plan,
    units::Ns,
    workload::kv::{Call, Command, Machine},
};

const fn rule_of(rule: LayerRule) -> Rule {
    match rule {
        LayerRule::Works => Rule::LaneOrder,
        LayerRule::SameState => Rule::ApplyOnceInOrder,
        LayerRule::Snapshots => Rule::SnapshotAgrees,
        LayerRule::Sessions => Rule::Sessions,
        LayerRule::EphemeralKeys => Rule::EphemeralKeys,
        LayerRule::Watches => Rule::Watches,
    }
}

pub(super) const fn mark_of(sight: Sight) -> Point {
    match sight {
        Sight::SessionOpened => Point::SessionOpened,
        Sight::WriteReplayed => Point::WriteReplayed,
        Sight::ExpiredInFlight => Point::SessionExpiredInFlight,
        Sight::OwnerEnded => Point::OwnersWatchFired,
        Sight::LeaderChanged => Point::LeaderChangedWithWatches,
        Sight::Skipped => Point::SkipTold,
        Sight::SnapshotWithSessions => Point::SnapshotWithSessions,
        Sight::LimitsBySnapshot => Point::LimitsBySnapshot,
    }
}

/// The first payload byte of an entry whose command every state machine executes.
const RUN: u8 = 1;

impl World<'_> {
    /// Returns `plan` with the latency of slow disks, to which the layer's clients fit their timeouts.
    pub(super) fn plan_for_layer<'p>(&self, plan: &'p Plan) -> Cow<'p, Plan> {
        let mut plan = Cow::Borrowed(plan);
        if self.layer.is_some() && self.strict.write_ns > plan.disk.latency_min_ns {
            plan.to_mut().disk.latency_min_ns = self.strict.write_ns;
        }
        plan
    }

    /// Returns the time that slow disks add to the life of an abandoned session, and to the retries of
    /// the layer's clients.
    pub(super) fn session_allowance(&self) -> Ns {
        if self.layer.is_none() {
            return 0;
        }

        let write_ns = self.strict.write_ns.max(self.schedule.plan.disk.latency_min_ns);
        write_ns.saturating_mul(TTL_WRITES)
    }

    /// Encodes a read as a command for the state machine layer, whose state the simulator cannot
    /// read directly. Returns `None` if the nodes do not run the layer.
    pub(super) fn layer_read_command(&self, op: u64, key: u32) -> Option<bytes::Bytes> {
        let read = || Command { op, call: Call::Get { key } }.encode(0);
        self.layer.is_some().then(read)
    }

    /// Returns whether `entry` can become a poison command, which requires that every state machine
    /// executes it.
    pub(super) fn all_may_fail_at(&mut self, entry: &Entry) -> bool {
        let Some(layer) = &mut self.layer else { return true };
        entry.kind == Entry::COMMAND
            && layer.record_entry(entry.position.index, entry.stamp, &entry.payload)
    }

    /// Returns whether any state machine that reaches `entry` executes it, and can therefore fail
    /// on it.
    pub(super) fn may_fail_at(&self, entry: &Entry) -> bool {
        self.layer.is_none() || entry.payload.first() == Some(&RUN)
    }

    /// Stub for builds without the `layer` feature, in which `News` has no values.
    #[cfg(not(feature = "layer"))]
    pub(super) const fn on_news(&mut self, _n: usize, news: crate::layer::News) {
        match news {}
    }

    /// Returns a copy of the state machine of node `n` for snapshot `id`, including the data of the
    /// state machine layer if there is one.
    pub(super) fn machine_with_data(&mut self, n: usize, id: u64) -> Machine {
        let host = &mut self.hosts[n];
        let mut machine = host.machine.clone();
        if self.layer.is_some() {
            for process in host.process.iter_mut().chain(&mut host.shadow) {
                machine.set_data(process.image(id));
            }
        }
        machine
    }

    /// Installs a snapshot in the state machine layer of node `n`, whose applied index was `from`.
    pub(super) fn install_in_layer(&mut self, n: usize, from: LogIndex, meta: &SnapshotMeta) {
        let Some(oracle) = &self.layer else { return };
        let index = meta.index();
        for sight in oracle.installed(from, index) {
            self.watch.see(Observation::Met { mark: mark_of(sight) });
        }

        let host = &mut self.hosts[n];
        let data = host.machine.data().clone();
        host.install_data(index, &data);
    }

    /// Returns whether the state machine layer has no outstanding obligations to clients.
    pub(super) fn layer_is_idle(&self) -> bool {
        self.layer_obligation().is_none()
    }

    fn layer_obligation(&self) -> Option<(LayerRule, Details)> {
        let is_healed = |node| self.hosts.healed().any(|host| host.id == node);
        self.layer.as_ref()?.unmet_obligation(is_healed)
    }

    /// Reports a violation if the state machine layer still has an obligation to a client at the
    /// phase's deadline.
    pub(super) fn check_layer_obligations(&mut self) {
        if let Some((rule, details)) = self.layer_obligation() {
            self.record_layer_check(rule, None, Some(details));
        }
    }

    /// Records a check of the layer's oracle, which failed if there is a `problem`.
    pub(super) fn record_layer_check(
        &mut self,
        rule: LayerRule,
        node: Option<NodeId>,
        problem: Option<Details>,
    ) {
        let checked = rule_of(rule);
        let check = match (rule, problem) {
            (_, None) => Ok(()),
            (LayerRule::Works, Some(details)) => Defect::StateMachineStopped.at(node, details),
            (_, Some(details)) => broken(checked, "layer", node, details),
        };
        self.watch.record(checked, check);
    }
}
