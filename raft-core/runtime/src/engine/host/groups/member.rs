//! One running replica of a named group.

use std::{collections::BTreeMap, mem};

use raft_core::{GroupId, Incarnation, Input, Instant, Lifecycle, NodeId, driver::SnapshotFile};

use super::{Io, crowding::Pace, dormant::SeedResult, entrance::Entrance, idle::Idling};
use crate::{
    GroupConfig, Result,
    engine::{
        Level,
        client::ReplicaNews,
        group::{Group, GroupOutput},
        host::{
            comparison::Courier,
            peers::Lane,
            rollback::{Reminders, find_loss},
            seats::Probe,
        },
        network::{
            frame::{Acknowledged, Seat},
            routed::{GroupSignal, Route},
        },
    },
    util::earliest,
};

pub(super) struct Member {
    pub(super) id: GroupId,
    pub(super) config: GroupConfig,
    /// The channel of the replica's handle.
    channel: u64,
    pub(super) group: Box<dyn Group>,
    /// The engine's time at which the node's clock was 0. The node counts the vote promise of its
    /// previous boot from there.
    pub(super) opened_at: Instant,
    pub(super) entrance: Entrance,
    /// `None` once the replica has no use for a backup.
    pub(super) seed: Option<Box<SeedResult>>,
    pub(super) idling: Idling,
    pub(super) pace: Pace,
    /// The latest leader that the handle was told about, and the node's current belief.
    leader: (Option<NodeId>, Option<NodeId>),
    is_retiring: bool,
    /// Whether this replica has created the group, and is to raise its version if it leads.
    pub(super) must_raise_version: bool,
    /// Whether the replica or its row in the catalogue has changed since they were last compared.
    pub(super) must_check_row: bool,
    /// On a leader, the latest replica that has claimed a role on each host, with its probe.
    pub(super) probes: BTreeMap<NodeId, (Incarnation, Probe)>,
    reminders: Reminders,
}

impl Member {
    pub(super) fn new(
        mut group: Box<dyn Group>,
        (config, channel): (GroupConfig, u64),
        claim: Option<Seat>,
        seed: Box<SeedResult>,
        io: &mut Io<'_>,
    ) -> Self {
        let id = group.node().origin().group;
        group.set_checks(io.shared.comparisons.checks);
        Self {
            id,
            entrance: Entrance::new(group.node(), &config, claim),
            idling: Idling::new(id, io),
            seed: Some(seed),
            pace: Pace::default(),
            config,
            channel,
            group,
            opened_at: io.now,
            leader: (None, None),
            is_retiring: false,
            must_raise_version: false,
            must_check_row: true,
            probes: BTreeMap::new(),
            reminders: Reminders::default(),
        }
    }

    /// Converts the engine's time to the node's.
    pub(super) const fn clock(&self, now: Instant) -> Instant {
        Instant(now.since(self.opened_at))
    }

    /// Passes an input to the node, and returns whether the node has accepted it.
    pub(super) fn step(&mut self, now: Instant, input: Input) -> bool {
        self.group.step(self.clock(now), input).is_ok()
    }

    pub(super) fn deadline(&self, io: &Io<'_>) -> Option<Instant> {
        if !self.is_awake() {
            return self.comparison_deadline();
        }
        let node = self.tick_at(io).map(|at| self.opened_at.plus(at.0));
        earliest([node, self.entrance.deadline(), self.comparison_deadline()])
    }

    /// Handles the timers and the outputs. Each job that it starts is counted in `in_flight`.
    pub(super) fn turn(&mut self, io: &mut Io<'_>, in_flight: &mut usize) -> Result<()> {
        let now = self.clock(io.now);
        self.group.set_out_of_space(io.is_disk_low);
        self.group.share_retention_with(io.shared.open_count.saturating_sub(1));
        if io.shared.allows_descriptions {
            self.group.allow_descriptions();
        }
        if self.comparison_deadline().is_some_and(|at| at <= io.now) {
            self.on_activity(io);
        }
        loop {
            if self.is_awake() {
                self.advance_entrance(io)?;
                self.tick_if_due(io);
                io.compare_settings(now, &self.config.name, self.group.as_mut());
                self.group.begin_turn(now);
            }
            while let Some(output) = self.group.poll(now)? {
                self.on_output(output, io, in_flight);
            }
            if !self.wake_if_busy(io) {
                break;
            }
        }
        if self.reminders.is_outdated(self.group.node()) {
            self.reminders.record(self.group.node());
        }
        if self.seed.is_some()
            && !self.is_blank()
            && let Some(Ok(Some(unused))) = self.seed.take().as_deref()
        {
            *in_flight += 1;
            io.discard_seed(self.id, unused);
        }
        self.update_row(io)?;
        self.advance_idling(io);
        self.notify_handle(io);
        Ok(())
    }

    /// Returns whether the replica runs, but its state is of no use.
    pub(super) fn is_faulty(&self) -> bool {
        self.group.node().apply_halted().is_some() || self.is_diverged()
    }

    /// Arranges for a new snapshot if the corrupt `file` holds the newest one.
    pub(super) fn replace_snapshot(&mut self, file: SnapshotFile, io: &mut Io<'_>) {
        self.on_activity(io);
        self.group.replace_corrupt_snapshot(self.clock(io.now), file);

        let newest = self.group.newest_snapshot().filter(|newest| newest.file() == Some(file));
        if let Some((newest, leader)) = newest.zip(self.group.node().leader_hint()) {
            io.signal(leader, self.id, GroupSignal::NeedsEntryAfter(newest.meta.index()));
        }
    }

    /// Reminds the replica on `host`, which may have restarted, of what it has acknowledged.
    pub(super) fn remind(&mut self, host: NodeId, io: &mut Io<'_>) {
        if let Some(reminder) = self.reminders.for_peer(self.group.node(), host) {
            io.signal(host, self.id, GroupSignal::Acknowledged(reminder));
        }
    }

    pub(super) fn on_reminder(&self, from: NodeId, reminder: Acknowledged, io: &mut Io<'_>) {
        if let Some(loss) = find_loss(self.group.as_ref(), from, reminder) {
            io.shared.rollback = Some(format!("in the group `{}`, {loss}", self.config.name));
        }
    }

    fn on_output(&mut self, output: GroupOutput, io: &mut Io<'_>, in_flight: &mut usize) {
        let node = self.group.node();
        match output {
            GroupOutput::Message(envelope) if io.shared.is_crowded => {
                io.messages.send_crowded(io.now, io.network, io.peers, &envelope);
            }
            GroupOutput::Message(envelope) => {
                let times = (io.now, self.clock(io.now));
                io.messages.send_named(times, io.network, io.peers, node, &envelope);
            }
            GroupOutput::Chunk(to, frame) => {
                let frame = Route { group: self.id, channel: 0 }.wrap(&frame);
                let connection = io.peers.connection(to, Lane::Bulk);
                let is_sent = connection.is_some_and(|it| io.network.send(io.now, it, &frame));
                io.messages.dropped += u64::from(!is_sent);
            }
            GroupOutput::Comparison(to, message) => {
                let local = self.clock(io.now);
                let mut courier = Courier { now: io.now, network: io.network, peers: io.peers };
                courier.send(self.group.as_mut(), local, to, *message);
            }
            GroupOutput::Response(to, frame) => io.respond(self.id, to, &frame),
            GroupOutput::Save(batch) => {
                *in_flight += 1;
                io.disk.next_save.push(self.id, batch);
            }
            GroupOutput::Read(ask) => {
                *in_flight += 1;
                io.read(self.id, ask);
            }
            // After the turns of all other groups, this replica would no longer be in the cache.
            GroupOutput::Run(work) if work.is_quick() => {
                self.group.on_finished(self.clock(io.now), work.run().result);
            }
            GroupOutput::Run(work) => {
                *in_flight += 1;
                io.run(work);
            }
            GroupOutput::Log(level, line) => {
                // The elections of thousands of groups would hide everything else.
                let is_sound =
                    node.lifecycle() == Lifecycle::Running && node.apply_halted().is_none();
                let level = if level == Level::Info && is_sound { Level::Debug } else { level };
                io.log(level, &self.config.name, &line);
            }
            GroupOutput::Changed => {
                let voters = node.configuration_in_force_ref().voters();
                io.shared.has_sole_voter |= voters == [node.id()];
                self.must_check_row = true;
                self.record_difference(io);
                self.raise_initial_version(io.now);
            }
            GroupOutput::Addresses(_) | GroupOutput::Bootstrapped => {}
        }
    }

    fn notify_handle(&mut self, io: &mut Io<'_>) {
        let hint = self.group.node().leader_hint();
        if mem::replace(&mut self.leader.1, hint) != hint
            && let Some(leader) = hint
        {
            let news = ReplicaNews::Leader(self.leader.0.replace(leader), leader);
            io.shared.news.push((self.channel, news));
        }
        if self.group.has_local_answers() {
            io.shared.news.push((self.channel, ReplicaNews::Answers));
        }
    }

    /// Starts to transfer leadership before the replica is closed, unless that has begun.
    pub(super) fn retire(&mut self, io: &mut Io<'_>) {
        if !mem::replace(&mut self.is_retiring, true) {
            self.on_activity(io);
            self.group.retire(self.clock(io.now));
        }
    }

    /// Returns whether the transfer of leadership has ended, or was impossible.
    pub(super) fn has_retired(&self, now: Instant) -> bool {
        self.group.has_retired(self.clock(now)) || self.group.node().transfer_status().is_none()
    }

    pub(super) fn end(&mut self, io: &mut Io<'_>) {
        self.end_idling(io);
        io.shared.comparisons.forget(self.id);
        for (to, frame) in self.group.end(self.clock(io.now)) {
            io.respond(self.id, to, &frame);
        }
    }
}
