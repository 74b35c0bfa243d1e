//! Everything that a host does for a running replica, whether of the main group or of a named one.

use std::{any::Any, mem, sync::Arc};

use bytes::{Bytes, BytesMut};
use raft_core::{
    Bootstrap, BootstrapError, GroupId, Incarnation, Input, Instant, LogIndex, LogPosition, Node,
    NodeId, Role, TransferRequest,
    client::protocol::Book,
    driver::{Batch, SnapshotFile},
};

use super::{
    clocks::Clocks,
    connections::peers::{Lane, Peers},
    disk::Disk,
    monitoring::{comparison, replica_health::status_of, slow_leader::Slowness},
    read_ahead::{Read, ReadAhead, ReadResult},
    repair::lost_writes::Reminders,
    services::Services,
};
use crate::{
    Result,
    engine::{
        Decision, Level, Observer,
        group::{Caller, Group, GroupOutput},
        network::{
            Failure,
            comparison::ComparisonMessage,
            frame::{Acknowledged, Control},
            routed::Route,
        },
    },
    request::command::{Command, CommandReply},
    store::is_named,
};

/// A replica on its host. Its methods take the engine's time, and those of `group` the node's.
pub(super) struct HostedReplica {
    pub(super) id: GroupId,
    pub(super) group: Box<dyn Group>,
    /// The engine's time at which the node's clock was 0. The node counts the vote promise of its
    /// previous boot from there.
    opened_at: Instant,
    reminders: Reminders,
    read_ahead: ReadAhead,
    slowness: Slowness,
    /// The target of the latest handover.
    last_successor: Option<NodeId>,
    observer: Option<Box<dyn Observer>>,
    /// The leader that the node knew at the latest call of [`HostedReplica::take_new_leader`].
    leader_hint: Option<NodeId>,
    /// The latest leader that was reported to the replica's handle.
    reported_leader: Option<NodeId>,
}

/// An output that concerns the owner of the replica.
pub(super) enum Notice {
    /// The replica has started a save or another job, whose result the owner must pass back.
    JobStarted,
    Decided(Option<Level>, Box<Decision>),
    Addresses(Arc<Book>),
    /// The digests of the state, for the owner to save.
    State(Bytes),
    Changed,
    Bootstrapped,
}

/// A request to the leader for any entry after `index`, at which a new snapshot can then be taken.
pub(super) struct EntryRequest {
    pub(super) leader: NodeId,
    pub(super) index: LogIndex,
}

impl HostedReplica {
    pub(super) fn new(
        group: Box<dyn Group>,
        opened_at: Instant,
        observer: Option<Box<dyn Observer>>,
    ) -> Self {
        Self {
            id: group.node().origin().group,
            group,
            opened_at,
            reminders: Reminders::default(),
            read_ahead: ReadAhead::default(),
            slowness: Slowness::default(),
            last_successor: None,
            observer,
            leader_hint: None,
            reported_leader: None,
        }
    }

    pub(super) fn node(&self) -> &Node {
        self.group.node()
    }

    pub(super) fn incarnation(&self) -> Incarnation {
        self.group.incarnation()
    }

    pub(super) fn is_blank(&self) -> bool {
        self.node().configuration_in_force_ref().is_blank()
    }

    /// Converts the engine's time to the node's.
    pub(super) const fn clock(&self, now: Instant) -> Instant {
        Instant(now.since(self.opened_at))
    }

    /// Converts the node's time to the engine's.
    pub(super) const fn engine_time(&self, local: Instant) -> Instant {
        self.opened_at.plus(local.0)
    }

    /// Returns when the node or its state machine needs a tick.
    pub(super) fn deadline(&self) -> Option<Instant> {
        Some(self.engine_time(self.group.deadline()?))
    }

    /// Returns when a comparison needs a turn, even if the group is idle.
    pub(super) fn comparison_deadline(&self) -> Option<Instant> {
        Some(self.engine_time(self.group.comparer().deadline()?))
    }

    /// Gives a leader the calendar time, if its state machine uses that. Call this at the start of a turn.
    pub(super) fn update_calendar(&mut self, now: Instant, clocks: &mut Clocks) {
        if self.group.needs_calendar() {
            let unix_ms = clocks.agree(now, self.node());
            self.group.set_calendar(self.clock(now), unix_ms);
        }
    }

    /// Passes an input to the node, and returns whether the node has accepted it.
    pub(super) fn step(&mut self, now: Instant, input: Input) -> bool {
        self.group.step(self.clock(now), input).is_ok()
    }

    pub(super) fn on_request(
        &mut self,
        now: Instant,
        from: Caller,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        self.group.on_request(self.clock(now), from, frame)
    }

    /// Handles an encoded frame of a snapshot transfer.
    pub(super) fn on_chunk(
        &mut self,
        now: Instant,
        from: NodeId,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        self.group.on_peer_frame(self.clock(now), from, frame)
    }

    pub(super) fn on_comparison(&mut self, now: Instant, from: NodeId, message: ComparisonMessage) {
        self.group.on_comparison(self.clock(now), from, message);
    }

    pub(super) fn on_saved(&mut self, now: Instant, batch: Box<Batch>) {
        self.group.on_saved(self.clock(now), batch);
    }

    pub(super) fn on_finished(&mut self, now: Instant, result: Box<dyn Any + Send>) {
        self.group.on_finished(self.clock(now), result);
    }

    pub(super) fn on_connection_lost(&mut self, now: Instant, peer: NodeId) {
        self.group.on_connection_lost(self.clock(now), peer);
    }

    /// Makes the replica an initial member. Returns `false` if a leader has contacted it first, and
    /// will send it the initial state.
    pub(super) fn bootstrap(
        &mut self,
        now: Instant,
        bootstrap: Bootstrap,
    ) -> Result<bool, BootstrapError> {
        assert!(self.is_blank(), "only an empty replica creates its group");

        match self.group.bootstrap(self.clock(now), bootstrap) {
            Ok(()) => Ok(true),
            Err(BootstrapError::NotEmpty(_) | BootstrapError::AlreadyBootstrapped) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// On the leader, proposes the application `version` unless the group has it. Returns `false` if that
    /// must be repeated.
    pub(super) fn raise_version(&mut self, now: Instant, version: u32) -> bool {
        self.group.cluster_version() >= version
            || self.node().role() == Role::Leader
                && self.group.propose_version(self.clock(now), version)
    }

    /// Carries out the replica's outputs, up to the next one that concerns its owner.
    pub(super) fn poll(&mut self, services: &mut Services<'_>) -> Result<Option<Notice>> {
        loop {
            while let Some(output) = self.group.poll(self.clock(services.now))? {
                if let Some(notice) = self.carry_out(output, services) {
                    return Ok(Some(notice));
                }
            }
            if self.hand_over_if_slow(services).is_none() {
                return Ok(None);
            }
        }
    }

    fn carry_out(&mut self, output: GroupOutput, services: &mut Services<'_>) -> Option<Notice> {
        let local = self.clock(services.now);
        match output {
            GroupOutput::Message(envelope) => {
                if is_named(self.id) {
                    self.remind_if_reconnected(envelope.to, services);
                }
                let Services { now, network, peers, messages, .. } = services;
                messages.send(*now, local, network, peers, self.node(), &envelope);
            }
            GroupOutput::Chunk(to, mut frame) => {
                if is_named(self.id) {
                    frame = Route { group: self.id, channel: 0 }.wrap(&frame);
                }
                services.messages.chunk_carriers.extend(services.peers.connection(to, Lane::Bulk));
                let is_sent = services.send(to, Lane::Bulk, &frame);
                if !is_sent {
                    services.messages.dropped += 1;
                }
            }
            GroupOutput::Comparison(to, message) => {
                comparison::send(self.group.as_mut(), local, to, *message, services);
            }
            GroupOutput::Response(to, frame) => services.respond(self.id, to, frame),
            // After the turns of all other groups, this replica would no longer be in the cache.
            GroupOutput::Run(work) if work.is_quick() && is_named(self.id) => {
                self.group.on_finished(local, work.run().result);
            }

            GroupOutput::Run(work) => {
                services.outbox.run(work);
                return Some(Notice::JobStarted);
            }
            GroupOutput::RunOnLog(create) => {
                services.outbox.run(create(Arc::clone(&services.disk.storage)));
                return Some(Notice::JobStarted);
            }
            GroupOutput::Save(batch) => {
                services.disk.next_save.push(self.id, batch);
                return Some(Notice::JobStarted);
            }
            GroupOutput::Read(request) => match self.read_ahead.answer(&request) {
                Some(input) => {
                    self.step(services.now, input);
                }
                None => {
                    services.outbox.run(services.disk.read(Read::new(self.node(), request)));
                    return Some(Notice::JobStarted);
                }
            },

            GroupOutput::Decided(level, decision) => return Some(Notice::Decided(level, decision)),
            GroupOutput::Addresses(book) => return Some(Notice::Addresses(book)),
            GroupOutput::State(_) if services.disk.is_low() => {}
            GroupOutput::State(state) => return Some(Notice::State(state)),
            GroupOutput::Changed => {
                self.read_ahead.clear(); // A reader may be gone.
                return Some(Notice::Changed);
            }
            GroupOutput::Bootstrapped => return Some(Notice::Bootstrapped),
        }
        None
    }

    pub(super) fn on_read(&mut self, now: Instant, result: ReadResult) {
        let input = self.read_ahead.on_read(result);
        self.step(now, input);
    }

    /// Returns whether entries have been committed since the last call of
    /// [`HostedReplica::record_progress`].
    pub(super) fn has_new_commits(&self) -> bool {
        self.reminders.is_outdated(self.node())
    }

    /// On the leader, records what the followers have acknowledged.
    pub(super) fn record_progress(&mut self) {
        self.reminders.record(self.group.node());
    }

    /// Calls [`HostedReplica::record_progress`] at the end of a turn that has committed entries.
    pub(super) fn record_new_commits(&mut self) {
        if self.has_new_commits() {
            self.record_progress();
        }
    }

    /// Returns what `peer`, which may have restarted, has acknowledged to this replica.
    pub(super) fn reminder_for(&mut self, peer: NodeId) -> Option<Acknowledged> {
        self.reminders.for_peer(self.group.node(), peer)
    }

    pub(super) fn on_acknowledgement(&mut self, now: Instant, peer: NodeId) {
        self.reminders.on_reply(now, self.group.node(), peer);
    }

    /// Puts a reminder ahead of the next message to `peer`, unless that has replied since it connected.
    /// One reminder at the handshake would not do, because a named replica may be opened later.
    fn remind_if_reconnected(&mut self, peer: NodeId, services: &mut Services<'_>) {
        if self.node().role() == Role::Leader
            && let Some(replied_at) = self.reminders.replied_at(peer)
            && services.peers.has_connected_since(peer, replied_at)
            && let Some(reminder) = self.reminder_for(peer)
        {
            let frame = Control::Acknowledged(reminder).encode();
            for connection in services.peers.open_connections(peer) {
                services.network.send(services.now, connection, &frame);
            }
        }
    }

    pub(super) fn send_snapshot(&mut self, now: Instant, to: NodeId) {
        self.group.send_snapshot(self.clock(now), to);
    }

    pub(super) fn is_receiving_snapshot(&self) -> bool {
        self.group.is_receiving_snapshot()
    }

    /// Arranges for a new snapshot if the corrupt `file` holds the newest one.
    pub(super) fn replace_snapshot(
        &mut self,
        now: Instant,
        file: SnapshotFile,
    ) -> Option<EntryRequest> {
        self.group.replace_corrupt_snapshot(self.clock(now), file);

        let corrupt = self.group.newest_snapshot().filter(|newest| newest.file() == Some(file))?;
        Some(EntryRequest { leader: self.node().leader_hint()?, index: corrupt.meta.index() })
    }

    /// Handles a follower's [`EntryRequest`].
    pub(super) fn ensure_entry_after(&mut self, now: Instant, index: LogIndex) {
        if self.node().last().index <= index {
            self.group.propose_empty(self.clock(now));
        }
    }

    /// On the leader, returns the connected voters whose disks have room.
    pub(super) fn successors(&self, peers: &Peers) -> Vec<NodeId> {
        let node = self.node();
        if node.role() != Role::Leader {
            return Vec::new();
        }

        let is_suitable = |peer: &NodeId| {
            node.configuration_in_force_ref().is_voter(*peer)
                && peers.extension(*peer).is_none_or(|extension| !extension.is_disk_low)
        };
        peers.connected().map(|(peer, _)| peer).filter(is_suitable).collect()
    }

    /// Transfers leadership to a voter whose disk has room.
    pub(super) fn hand_over(&mut self, now: Instant, peers: &Peers) {
        self.transfer_to_any(now, self.successors(peers));
    }

    /// Transfers leadership to a voter whose state machine is further than this replica's.
    pub(super) fn hand_over_to_further(&mut self, now: Instant, peers: &Peers) {
        let node = self.node();
        let mut successors = self.successors(peers);
        successors.retain(|id| {
            node.peers().any(|peer| peer.peer == *id && peer.applied > node.applied())
        });
        self.transfer_to_any(now, successors);
    }

    /// Returns the successor if a transfer has begun.
    fn hand_over_if_slow(&mut self, services: &mut Services<'_>) -> Option<NodeId> {
        let node = self.group.node();
        let lag = self.slowness.update(services.now, node, self.group.has_reads())?;

        let mut successors = self.successors(services.peers);
        successors.retain(|id| node.peers().any(|peer| peer.peer == *id && lag.is_ahead(&peer)));
        let successor = self.transfer_to_any(services.now, successors)?;

        let is_named = is_named(self.id);
        let decision = Decision::LeaderSlow { successor, is_named, lag: lag.to_string() };
        services.outbox.warn_rarely(services.now, decision);
        Some(successor)
    }

    /// Starts a transfer to one of `successors`, and returns that voter. They take turns, because one may
    /// decline.
    fn transfer_to_any(&mut self, now: Instant, mut successors: Vec<NodeId>) -> Option<NodeId> {
        successors.sort_by_key(|id| self.last_successor.is_some_and(|last| *id <= last));

        for successor in successors {
            let request = TransferRequest { to: Some(successor), replace: false };
            if self.step(now, Input::TransferLeader(request)) {
                self.last_successor = Some(successor);
                return Some(successor);
            }
        }
        None
    }

    pub(super) fn on_command(
        &mut self,
        now: Instant,
        command: &Command,
        is_disk_low: bool,
    ) -> CommandReply {
        match *command {
            Command::Status => CommandReply::status(status_of(self.group.as_ref(), is_disk_low)),
            Command::Skip { index, digest } => {
                let skipped = self.group.skip(self.clock(now), index, digest);
                skipped.map_or_else(CommandReply::Declined, |()| CommandReply::Begun)
            }
            Command::Compare(awaited) => self.group.compare(awaited),
            Command::Catalogue(_) | Command::HasOpened(_) => CommandReply::NoCatalogue,
            Command::ImplicitOwner => CommandReply::Begun,
            Command::Init => CommandReply::Declined("a named group needs no `init`".into()),
        }
    }

    /// Returns the previous leader and the present one, if the node has learned of a leader since the
    /// last call.
    pub(super) fn take_new_leader(&mut self) -> Option<(Option<NodeId>, NodeId)> {
        let hint = self.node().leader_hint();
        if mem::replace(&mut self.leader_hint, hint) == hint {
            return None;
        }

        let leader = hint?;
        Some((self.reported_leader.replace(leader), leader))
    }

    pub(super) const fn is_observed(&self) -> bool {
        self.observer.is_some()
    }

    /// Passes the node's steps since the last call to the observer, if there is one.
    pub(super) fn report_steps(&mut self, now: Instant) {
        let local = self.clock(now);
        if let Some(observer) = &mut self.observer {
            self.group.report_to(local, observer.as_mut());
        }
    }

    /// Notifies the observer, if there is one, that the node's data is corrupt.
    pub(super) fn report_damage(&mut self) {
        if let Some(observer) = &mut self.observer {
            observer.on_damage();
        }
    }

    /// Starts to transfer leadership before the replica stops.
    pub(super) fn retire(&mut self, now: Instant) {
        self.group.retire(self.clock(now));
    }

    pub(super) fn has_retired(&self, now: Instant) -> bool {
        self.group.has_retired(self.clock(now))
    }

    /// Stores the commit index of a replica that stops, so that no later run truncates those entries.
    pub(super) fn save_commit(&self, disk: &mut Disk) {
        // A stop must not fail for lack of space, and a store in memory has no next start.
        if disk.is_quick || disk.is_low() {
            return;
        }

        let node = self.node();
        let index = node.commit().min(node.durable());
        if let Some(term) = node.term_at(index) {
            disk.next_save.set_commit(self.id, self.incarnation(), LogPosition::new(term, index));
        }
    }

    /// Shuts the node down, and responds to the callers that still wait.
    pub(super) fn end(&mut self, services: &mut Services<'_>) {
        self.save_commit(services.disk);
        for (to, frame) in self.group.end(self.clock(services.now)) {
            services.respond(self.id, to, frame);
        }
    }
}
