//! Takes, transfers and installs snapshots (thesis §5).
//!
//! A snapshot is captured at one point in the apply queue and becomes durable after a delay. It is
//! sent like a large message, which may be lost, delayed or duplicated, and the receiver stages it
//! before reporting it to the node. A snapshot contains the actual state machine, so the oracles
//! compare real state.

use std::sync::Arc;

use raft_core::{DiskBinding, LogIndex, NodeId, Origin, SnapshotMeta, Term};

use crate::{
    oracle::{Fact, Observation},
    process::{EntryId, Input, MessageKind, MessageLabel, Publish, Snapshot},
    schedule::{MessageId, plan::AxisId},
    units::Ns,
    workload::kv::Machine,
    world::{
        Event, World,
        disk::{SnapshotWrite, latency},
        event::{LATEST_MESSAGE, link_number},
        node::log_bytes::note_compaction,
        queue::Class,
    },
};

/// The key domain of the random choice whether taking a snapshot fails.
const CHOOSE_TAKE: u64 = 0x21;
/// The key domain of the random choice whether the receiver of a snapshot is overloaded.
const CHOOSE_REFUSE: u64 = 0x22;
/// Writing or sending a snapshot in one piece takes this many times as long as an ordinary write or
/// message.
const SLOWDOWN: u64 = 4;

/// The facts about a snapshot's sender that the receiving node checks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Provenance {
    pub(crate) term: Term,
    pub(crate) origin: Origin,
    pub(crate) from_disk: Option<DiskBinding>,
}

/// A snapshot in flight to a peer.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotTransfer {
    /// The host index of the sender.
    pub(crate) from: u8,
    pub(crate) boot: u64,
    /// The host index of the receiver.
    pub(crate) to: u8,
    /// The request that this attempt belongs to.
    pub(crate) id: u64,
    pub(crate) provenance: Provenance,
    /// Whether this is a duplicate injected by the network.
    pub(crate) copy: bool,
    pub(crate) snapshot: Snapshot,
}

impl World<'_> {
    /// Captures the state machine of node `n` for the snapshot request `id`, and starts writing the
    /// snapshot in the background.
    pub(crate) fn capture(&mut self, n: usize, id: u64, meta: &SnapshotMeta) {
        self.report(n, Fact::SnapshotDue(meta.index()));
        let host = &mut self.hosts[n];
        let node = host.id;
        let index = meta.index();
        if host.machine.applied() != index {
            return;
        }

        let ids: Vec<EntryId> = host.disk.ids.iter().take(index.0 as usize).copied().collect();
        let machine = Arc::new(host.machine.clone());
        let digest = machine.digest();
        self.watch.see(Observation::SnapshotCaptured { node, meta, machine: digest });

        let mut meta = meta.clone();
        meta.digest = digest;
        meta.size_bytes = machine.size_bytes();
        let mut snapshot = Snapshot { meta, machine, ids: Arc::new(ids) };
        self.describe_data(n, &mut snapshot);

        let host = &mut self.hosts[n];
        let op = host.disk.identify(node.0, host.boot, latency::SNAPSHOT, index.0, index.0);
        let boot = host.boot;
        let at = self.watch.now.saturating_add(self.disk_time(&op).saturating_mul(SLOWDOWN));
        let event = Event::SnapshotDone { node: n as u8, boot, id, snapshot: Box::new(snapshot) };
        self.push(at, Class::Storage, n as u64, id, event);
    }

    /// Completes the background write of a snapshot on node `n`, or injects a failure, and reports
    /// the result to the node.
    pub(crate) fn on_snapshot_done(&mut self, n: usize, id: u64, snapshot: Snapshot) {
        let key = (self.hosts[n].id.0 << 32) ^ (self.hosts[n].boot << 16) ^ id;
        // The storage calls of tasks have no error to return.
        let may_fail = !self.kind.liberties.runs_tasks;
        if may_fail
            && self.injects_failure(CHOOSE_TAKE, key, self.schedule.plan.snapshots.fail_one_in)
        {
            self.faults.count(AxisId::Snapshots, true);
            self.step(n, Input::SnapshotFailed { id }, None);
            return;
        }

        let host = &mut self.hosts[n];
        let newest = host.disk.image.snapshot.as_ref().map_or(LogIndex::ZERO, Snapshot::index);
        let SnapshotMeta { digest, size_bytes, .. } = snapshot.meta;
        if self.kind.liberties.carries_snapshots {
            self.known_snapshots.on_taken(&snapshot);
        }
        if snapshot.index() > newest {
            host.disk.image.snapshot = Some(snapshot);
            self.report(n, Fact::SnapshotStored);
        }

        self.step(n, Input::SnapshotTaken { id, digest, size_bytes }, None);
    }

    /// Returns whether node `n` is too busy to accept the transfer that is offered under `key`, as
    /// an injected fault.
    pub(crate) fn is_busy(&self, n: usize, key: u64) -> bool {
        let one_in = self.schedule.plan.snapshots.refuse_one_in;
        self.injects_failure(CHOOSE_REFUSE, (self.hosts[n].id.0 << 48) ^ key, one_in)
    }

    /// Returns `true` with a probability of one in `one_in`. Never does so after healing, because a
    /// sender's backoff after failures would exceed the recovery deadline.
    fn injects_failure(&self, choice: u64, key: u64, one_in: u32) -> bool {
        let chance = u64::from(one_in);
        self.phases.in_chaos() && chance > 0 && self.fates.choose(choice, key, chance) == 0
    }

    /// Starts sending the newest snapshot of node `n` to node `to`.
    pub(crate) fn send_snapshot(
        &mut self,
        n: usize,
        id: u64,
        to: NodeId,
        provenance: Provenance,
        meta: &SnapshotMeta,
    ) {
        self.report(n, Fact::TransferRequested { id, to, index: meta.index() });
        let host = &self.hosts[n];
        let Some(target) = self.hosts.index_of(to) else { return };
        if host.transfers.is_sending(id) {
            return;
        }

        let stored = host.disk.image.snapshot.clone();
        let Some(snapshot) = stored.filter(|stored| stored.meta.position == meta.position) else {
            // A newer snapshot has replaced the requested one, so report an ordinary transfer
            // failure.
            self.fail_transfer_after(n, id, 1);
            return;
        };

        let boot = host.boot;
        if !self.send_in_chunks(n, id, to, provenance, &snapshot) {
            self.send_whole(SnapshotTransfer {
                from: n as u8,
                boot,
                to: target,
                id,
                provenance,
                copy: false,
                snapshot,
            });
        }
    }

    fn fail_transfer_after(&mut self, n: usize, id: u64, delay: Ns) {
        let at = self.watch.now.saturating_add(delay);
        let event = Event::TransferFailed { node: n as u8, boot: self.hosts[n].boot, id };
        self.push(at, Class::Storage, n as u64, id, event);
    }

    /// Sends a snapshot as one large message, which is subject to network faults.
    fn send_whole(&mut self, transfer: SnapshotTransfer) {
        let SnapshotTransfer { to: target, id, provenance: Provenance { term, .. }, .. } = transfer;
        let n = usize::from(transfer.from);
        let from = self.hosts[n].id.0;
        let to = self.hosts[usize::from(target)].id.0;

        let kind = MessageKind::SNAPSHOT.0;
        let last = transfer.snapshot.index().0;
        let nth = self.net.next_similar(n, [(to << 8) | u64::from(kind), term.0, last]);
        let message_id = MessageId { from, to, kind, term: term.0, first: 0, last, nth };
        let fate = self.fates.message(&message_id, self.watch.now);
        self.faults.count_each(fate.axes);

        let wide =
            self.net.wide_delay(n, target, transfer.snapshot.machine.size_bytes(), self.watch.now);
        if fate.lost || wide.is_none() || self.net.links().is_cut(n, usize::from(target)) {
            self.fail_transfer_after(n, id, self.schedule.plan.knobs.election_ns);
            return;
        }

        let transfer_time = |delay: Ns| {
            delay.saturating_mul(SLOWDOWN).saturating_add(wide.unwrap_or(0)).saturating_add(1)
        };
        let link = link_number(transfer.from, target);
        for copy in fate.copies_ns.iter().take(usize::from(fate.copies)) {
            let at = self.watch.now.saturating_add(transfer_time(*copy));
            let copy = Box::new(SnapshotTransfer { copy: true, ..transfer.clone() });
            self.push(at, Class::Network, link, id, Event::SnapshotArrives(copy));
        }
        let at = self.watch.now.saturating_add(transfer_time(fate.delay_ns));
        self.push(at, Class::Network, link, id, Event::SnapshotArrives(Box::new(transfer)));
    }

    /// Reports to node `n` that its transfer `id` has delivered the snapshot.
    pub(crate) fn report_sent(&mut self, n: usize, id: u64) {
        self.report(n, Fact::TransferEnded { id, delivered: true });
        self.step(n, Input::SnapshotSent { id }, None);
    }

    /// Reports to node `n` that its transfer `id` has failed.
    pub(crate) fn report_send_failure(&mut self, n: usize, id: u64, overloaded: bool) {
        self.report(n, Fact::TransferEnded { id, delivered: false });
        self.step(n, Input::SnapshotSendFailed { id, overloaded }, None);
    }

    /// Reports to `node` that its transfer `id` has failed. Returns whether the node is still in
    /// the same `boot`.
    pub(crate) fn on_transfer_failed(
        &mut self,
        node: u8,
        boot: u64,
        id: u64,
        overloaded: bool,
    ) -> bool {
        let n = usize::from(node);
        if !self.is_current_boot(n, boot) {
            return false;
        }

        // An arrival that fails counts as this kind of event too.
        self.event_code = Event::TransferFailed { node, boot, id }.code();
        self.begin("ship-failed", n);
        self.report_send_failure(n, id, overloaded);
        true
    }

    /// Delivers a snapshot: the receiver stores it for later installation, and both nodes are
    /// notified. Returns whether the event reached a running node.
    pub(crate) fn on_snapshot_arrives(&mut self, transfer: Box<SnapshotTransfer>) -> bool {
        let n = usize::from(transfer.to);
        if let Some(at) = self.paused_until(n) {
            let link = link_number(transfer.from, transfer.to);
            let id = transfer.id;
            self.push(at, Class::Network, link, id, Event::SnapshotArrives(transfer));
            return false;
        }

        let SnapshotTransfer { from, boot, id, provenance, copy, snapshot, .. } = *transfer;
        let Provenance { term, origin, from_disk } = provenance;
        let source = usize::from(from);
        let sender = self.hosts[source].id;
        if self.hosts[n].process.is_none() || self.net.links().is_cut(source, n) {
            // The sender does not know of a duplicate, so its loss is not reported.
            if copy {
                return false;
            }
            let overloaded = false;
            return self.on_transfer_failed(from, boot, id, overloaded);
        }

        let key = (self.hosts[n].id.0 << 32) ^ (snapshot.index().0 << 8) ^ id;
        let one_in = self.schedule.plan.snapshots.refuse_one_in;
        if !copy && self.injects_failure(CHOOSE_REFUSE, key, one_in) {
            self.faults.count(AxisId::Snapshots, true);
            let overloaded = true;
            return self.on_transfer_failed(from, boot, id, overloaded);
        }

        self.begin("snapshot-arrives", n);
        self.watch.digest.word(snapshot.index().0);
        let label = MessageLabel::plain(MessageKind::SNAPSHOT, term);
        let node = self.hosts[n].id;
        if !self.note_epoch_crossing(source, n, LATEST_MESSAGE) {
            self.watch.see(Observation::Delivered { node, from: sender, label: &label });
        }

        let meta = Box::new(snapshot.meta.clone());
        let stage = self.hosts[n].disk.stage(snapshot);
        let received =
            Input::SnapshotReceived { stage, meta, from: sender, term, origin, from_disk };
        let rejected = self.step(n, received, None);
        if rejected {
            self.discard_stage(n, stage);
        }
        if !copy && self.is_current_boot(source, boot) {
            self.report_sent(source, id);
        }
        true
    }

    /// Returns the snapshot that a write publishes, and whether the log is kept. A snapshot without
    /// data gets an empty state machine and represents the committed entries up to its index.
    pub(crate) fn snapshot_to_publish(
        &mut self,
        n: usize,
        publish: Publish,
    ) -> Option<SnapshotWrite> {
        let Publish { stage, meta, keep_log } = publish;

        let snapshot = match stage {
            Some(stage) => {
                let Some(staged) = self.hosts[n].disk.unstage(stage) else {
                    self.report(n, Fact::StageMissing(stage));
                    return None;
                };
                staged
            }
            None if self.kind.liberties.carries_snapshots => {
                self.snapshot_from_message(n, &meta)?
            }
            None => {
                let oracles = self.watch.oracles_of(self.hosts[n].id);
                let ids = oracles.committed_ids(meta.index());
                let mut machine = Machine::new();
                machine.skip_to(meta.index());
                Snapshot { meta, machine: Arc::new(machine), ids: Arc::new(ids) }
            }
        };
        Some(SnapshotWrite { snapshot, keep_log })
    }

    /// Looks up the contents of the snapshot `meta`, which node `n` received in its own messages.
    /// Reports a violation if no node took that snapshot.
    fn snapshot_from_message(&mut self, n: usize, meta: &SnapshotMeta) -> Option<Snapshot> {
        let known = self.known_snapshots.described_by(meta);
        if known.is_none() {
            self.report(n, Fact::SnapshotUnknown(meta));
        }
        known
    }

    /// Compacts the stored log of node `n` up to `index`, unless its store ignores such requests.
    pub(crate) fn compact(&mut self, n: usize, index: LogIndex) {
        note_compaction(&self.hosts[n], &self.schedule.plan, index, &mut self.watch);
        self.report(n, Fact::Compacting(index));

        let host = &mut self.hosts[n];
        if host.overrides.keeps_all {
            return;
        }
        if host.disk.compact_to(index).is_err() {
            self.report(n, Fact::CompactionImpossible(index));
        }
    }

    /// Restores the state machine of node `n` from the snapshot `meta` on its disk. Returns whether
    /// the snapshot was installed.
    pub(crate) fn install(&mut self, n: usize, meta: &SnapshotMeta) -> bool {
        let host = &mut self.hosts[n];
        let node = host.id;
        let index = meta.index();
        let newest = host.disk.image.snapshot.as_ref();
        let mut stored = newest.into_iter().chain(&host.disk.superseded);
        let Some(snapshot) = stored.find(|snapshot| snapshot.index() == index).cloned() else {
            if newest.is_some_and(|newest| newest.index() > index) {
                // A newer snapshot has replaced this one while it was queued, and will be installed
                // next.
                return false;
            }
            self.report(n, Fact::SnapshotMissing(index));
            return false;
        };

        host.machine = (*snapshot.machine).clone();
        host.machine_failed = false;
        host.condition.machine_replaced();
        host.condition.machine_lacks_data = meta.lacks_data();

        // A snapshot without data has no state to compare.
        let machine = (!meta.lacks_data()).then(|| host.machine.digest());
        self.tally.on_snapshot_installed();
        self.watch.see(Observation::Installed { node, index, machine });
        self.report(n, Fact::SnapshotInstalled(meta));
        true
    }
}
