//! The events of a host's groups that may send, log or start work.

use bytes::BytesMut;
use raft_core::{
    AppendResult, Envelope, GroupId, Input, Message, NodeId,
    client::{
        Answer,
        protocol::{Frame, Operate, Operated},
    },
    driver::SnapshotFile,
};

use super::{
    Groups, Io,
    log::{Done, NamedDone},
    member::Member,
    table::{TRANSFERS_MAX, Table},
};
use crate::{
    Result,
    engine::{
        ConnectionId, Decision,
        catalogue::{Batch, Change, Row},
        group::Caller,
        host::{
            repair::lost_writes::find_loss,
            replica::{EntryRequest, HostedReplica},
            services::Services,
        },
        network::{
            Failure,
            frame::{self, Acknowledged, Control, Seat, UntypedFrame, kind},
            routed::{GroupSignal, Route, Signal},
        },
    },
    replicated::{CATALOGUE_VERSION, HOSTS_VERSION},
    request::command::{Command, CommandReply},
    store::is_named,
};

fn no_route() -> Failure {
    Failure::garbage("a frame for a group has no valid address")
}

/// The state of the host that its named groups depend on.
#[derive(Clone, Copy)]
pub(in crate::engine::host) struct HostState {
    pub(in crate::engine::host) has_ended: bool,
    /// Whether the data directory is corrupt, and has not been replaced by an empty one yet.
    pub(in crate::engine::host) is_stand_in: bool,
    pub(in crate::engine::host) is_repairing: bool,
    pub(in crate::engine::host) awaits_addition: bool,
    /// Whether this host may have had groups that the catalogue has never listed.
    pub(in crate::engine::host) may_have_unlisted_groups: bool,
}

/// A consequence of a signal that only the host can carry out.
pub(in crate::engine::host) enum HostTask {
    Propose(Batch),
    CheckReminder(Acknowledged),
}

/// The groups of a host, with all that they need to handle an event.
pub(in crate::engine::host) struct Dispatch<'a> {
    groups: &'a mut Groups,
    host: HostState,
    services: Services<'a>,
}

impl<'a> Dispatch<'a> {
    pub(in crate::engine::host) const fn new(
        groups: &'a mut Groups,
        host: HostState,
        services: Services<'a>,
    ) -> Self {
        Self { groups, host, services }
    }

    /// Returns the named groups and their surroundings, unless the host has none or has ended.
    fn named(&mut self) -> Option<(&mut Table, Io<'_>)> {
        if self.host.has_ended {
            return None;
        }

        let named = self.groups.named.as_deref_mut()?;
        let Services { now, network, peers, messages, disk, outbox, clocks } = &mut self.services;
        let io = Io {
            now: *now,
            shared: &mut named.shared,
            hosts: self.groups.main.node(),
            incarnation: self.groups.main.incarnation(),
            host: self.host,
            network,
            peers,
            messages,
            disk,
            outbox,
            clocks,
        };
        Some((&mut named.table, io))
    }

    /// Returns a running replica like [`Groups::touch`], and starts its timers if it is idle.
    pub(in crate::engine::host) fn wake(&mut self, id: GroupId) -> Option<&mut HostedReplica> {
        if is_named(id) {
            let (table, mut io) = self.named()?;
            table.touch_member(id)?.on_activity(&mut io);
        }
        self.groups.touch(id)
    }

    /// Follows the catalogue, and runs the named replicas that have work. On the leader of the hosts,
    /// returns the batch that it is to propose.
    pub(in crate::engine::host) fn run_named(&mut self) -> Option<Batch> {
        let version = self.groups.main.group.cluster_version();
        let has_catalogue = version >= CATALOGUE_VERSION;
        let (table, mut io) = self.named()?;
        io.shared.hosts_version = version;
        let was_removed = io.shared.is_removed;
        io.shared.is_removed = io.is_removed_from_hosts();

        let mut news = io.shared.registrar.catch_up(io.hosts.id(), has_catalogue);
        news.concerns_all |= io.shared.is_removed != was_removed;
        if io.outbox.has_listener() {
            for row in news.groups.iter().filter_map(|id| io.shared.registrar.row(*id)) {
                io.outbox.decide_in(&row.name, Decision::CatalogueRead { row: row.to_string() });
            }
        }
        table.on_catalogue_news(news, &mut io);

        table.turn(&mut io);
        io.send_batch()
    }

    pub(in crate::engine::host) fn on_named_done(
        &mut self,
        NamedDone(done): NamedDone,
    ) -> Result<()> {
        if let Some((table, mut io)) = self.named() {
            table.on_done(done, &mut io)?;
        } else if let Some(named) = &mut self.groups.named
            && let Done::Started(id, started) = done
        {
            named.on_started_late(id, *started);
        }
        Ok(())
    }

    /// Arranges for a new snapshot of the group `id` if the corrupt `file` holds its newest one.
    pub(in crate::engine::host) fn replace_snapshot(&mut self, id: GroupId, file: SnapshotFile) {
        let now = self.services.now;
        let Some(replica) = self.wake(id) else { return };
        let Some(EntryRequest { leader, index }) = replica.replace_snapshot(now, file) else {
            return;
        };

        if !is_named(id) {
            self.services.notify(leader, &Control::NeedsEntryAfter(index));
        } else if let Some((_, mut io)) = self.named() {
            io.signal(leader, id, GroupSignal::NeedsEntryAfter(index));
        }
    }

    /// Transfers the leadership of some groups to hosts whose disks have room.
    pub(in crate::engine::host) fn hand_over(&mut self) {
        let Services { now, peers, .. } = self.services;
        let replicas = self.groups.replicas_from(GroupId(0));
        let leaders = replicas.filter(|replica| !replica.successors(peers).is_empty());
        let ids: Vec<_> = leaders.take(TRANSFERS_MAX).map(|replica| replica.id).collect();

        for id in ids {
            if let Some(replica) = self.wake(id) {
                replica.hand_over(now, peers);
            }
        }
    }

    /// Shuts all replicas down, and responds to the callers that still wait.
    pub(in crate::engine::host) fn end(&mut self) {
        if let Some((table, mut io)) = self.named() {
            table.end(&mut io);
        }
        self.groups.main.end(&mut self.services);
    }

    /// Passes a Raft message to its replica. Returns `false` if the message is invalid there, or is for a
    /// named group and this host has ended or has no such groups. A message for a replica that does not
    /// run, or may not accept it yet, counts as valid.
    pub(in crate::engine::host) fn on_message(&mut self, envelope: Envelope) -> bool {
        if !is_named(envelope.group) {
            return self.groups.main.step(self.services.now, Input::Receive(Box::new(envelope)));
        }
        let Some((table, mut io)) = self.named() else { return false };
        let Some(member) = table.touch_member(envelope.group) else { return true };

        if may_follow_a_restart(&envelope.message) {
            member.remind(envelope.from, &mut io);
        } else if matches!(envelope.message, Message::AppendReply(_)) {
            member.replica.on_acknowledgement(io.now, envelope.from);
        }

        if !member.admits_message(&envelope, &mut io) {
            return true;
        }
        member.on_message(envelope, &mut io)
    }

    /// Describes what a replica lacks of the log that it has acknowledged to `from`, if anything.
    pub(in crate::engine::host) fn on_reminder(
        &mut self,
        from: NodeId,
        reminder: Acknowledged,
    ) -> Option<String> {
        let id = reminder.group;
        let loss = find_loss(self.groups.touch(id)?.group.as_ref(), from, reminder)?;
        if !is_named(id) {
            return Some(loss);
        }

        let (table, io) = self.named()?;
        let name = &table.member(id)?.config.name;
        io.outbox.decide_in(name, Decision::ReplicaRolledBack { leader: from });
        Some(format!("in the group `{name}`, {loss}"))
    }

    /// Handles a frame of a snapshot transfer from the host `from`.
    pub(in crate::engine::host) fn on_chunk(
        &mut self,
        from: NodeId,
        mut frame: BytesMut,
    ) -> Result<(), Failure> {
        let now = self.services.now;
        let mut id = self.groups.main.id;
        if self.groups.is_routed(&frame) {
            let Some((table, _)) = self.named() else { return Ok(()) };
            id = Route::take(&mut frame).ok_or_else(no_route)?.group;
            if !table.touch_member(id).is_some_and(|member| member.admits_data()) {
                return Ok(());
            }
        }

        self.wake(id).map_or(Ok(()), |replica| replica.on_chunk(now, from, frame))
    }

    pub(in crate::engine::host) fn on_signal(
        &mut self,
        from: NodeId,
        body: &[u8],
    ) -> Option<HostTask> {
        let (table, mut io) = self.named()?;
        let (epoch, signal) = Signal::decode(body)?;
        io.shared.liveness.on_signal(io.now, from, epoch, &mut io.shared.wakes);

        match signal {
            Signal::Pulse => io.shared.liveness.set_crowded(from, false),
            Signal::CrowdedPulse => io.shared.liveness.set_crowded(from, true),
            Signal::Group(id, signal) => return table.on_signal(from, epoch, id, signal, &mut io),
            Signal::Batch(bytes) => {
                let batch: Batch = postcard::from_bytes(&bytes).ok()?;
                return (batch.host == from).then_some(HostTask::Propose(batch));
            }
        }
        None
    }

    /// Handles a request for a named group from a client or, without a connection, from this process.
    pub(in crate::engine::host) fn on_routed_request(
        &mut self,
        connection: Option<ConnectionId>,
        mut frame: BytesMut,
    ) -> Result<(), Failure> {
        let Some((table, mut io)) = self.named() else { return Ok(()) };
        let Route { group, channel } = Route::take(&mut frame).ok_or_else(no_route)?;
        let caller = Caller::Routed(connection, channel);

        if let Some(member) = table.touch_member(group) {
            if let Some(response) = member.on_request(caller, frame, &mut io)? {
                self.services.respond(group, caller, response);
            }
            return Ok(());
        }

        let is_unknown = !table.has_opened(group) && io.is_unlisted(group);
        let reason = format!("{} has no open replica of this group", io.hosts.id());
        if let Some(response) = decline(&frame, reason) {
            self.services.respond(group, caller, response);
        }
        if is_unknown {
            self.services.outbox.decide(Decision::GroupUnlisted);
            self.services.respond(group, caller, Control::Unlisted.encode());
        }
        Ok(())
    }
}

/// Returns whether the sender of `message` may have lost entries that it has acknowledged.
const fn may_follow_a_restart(message: &Message) -> bool {
    match message {
        Message::AppendReply(reply) => !matches!(reply.result, AppendResult::Matched { .. }),
        Message::PreVote(_) | Message::RequestVote(_) | Message::PreVoteReply(_) => true,
        _ => false,
    }
}

impl Io<'_> {
    /// Returns whether this host's copy of the catalogue lacks the group `id`, and all hosts understand the
    /// commands with which a client would confirm that.
    fn is_unlisted(&self, id: GroupId) -> bool {
        self.shared.hosts_version >= HOSTS_VERSION
            && self
                .shared
                .registrar
                .read(|catalogue| catalogue.row(id).is_none_or(Row::is_being_deleted))
    }

    /// Sends the batch of changes that is due to the leader of the hosts, or returns it on that leader.
    fn send_batch(&mut self) -> Option<Batch> {
        let leader = self.hosts.leader_hint()?;
        if !self.is_member_of_hosts() {
            return None;
        }

        let shared = &mut *self.shared;
        let batch =
            shared.registrar.poll(self.now, self.hosts, leader, &mut shared.random)?.clone();
        if self.outbox.has_listener() {
            for (id, change) in &batch.changes {
                let name = shared.registrar.row(*id).map(|row| row.name);
                let decision = Decision::CatalogueAsked { leader, change: change.to_string() };
                self.outbox.decide_at(None, name.as_deref(), decision);
                if let Change::Excuse(absent) = change
                    && !absent.is_empty()
                {
                    let decision = Decision::HostsExcused { absent: absent.clone() };
                    self.outbox.decide_at(None, name.as_deref(), decision);
                }
            }
        }

        if leader == self.hosts.id() {
            return Some(batch);
        }

        let signal = Signal::Batch(postcard::to_vec(&batch).ok()?.into());
        self.send_signal(leader, &signal);
        None
    }
}

fn as_command(frame: &[u8]) -> Option<(u64, Command)> {
    let (Some(kind::CONTROL), body) = frame::split(frame) else { return None };
    match Control::decode(body)? {
        Control::Command(number, command) => Some((number, command)),
        _ => None,
    }
}

/// Returns the response to the request `frame` from a host that has no running replica of its group.
pub(in crate::engine::host) fn decline(frame: &[u8], reason: String) -> Option<Vec<u8>> {
    if let Some((number, _)) = as_command(frame) {
        return Some(Control::Reply(number, CommandReply::Declined(reason)).encode());
    }

    let response: UntypedFrame = match frame::as_operation(frame) {
        Some((number, _)) => Frame::Operated(number, Operated::Refused(reason).into()),
        None => Frame::Answer(frame::tag(frame, kind::ASK)?, Answer::NotLeader(None).into()),
    };
    response.encode(usize::MAX).ok()
}

impl Member {
    /// Handles a request, and returns the response if there is one immediately. Monitoring does not
    /// wake a group.
    fn on_request(
        &mut self,
        from: Caller,
        frame: BytesMut,
        io: &mut Io<'_>,
    ) -> Result<Option<Vec<u8>>, Failure> {
        let Some((number, command)) = as_command(&frame) else {
            if !matches!(frame::as_operation(&frame), Some((_, Operate::Status))) {
                self.on_activity(io);
            }
            self.replica.on_request(io.now, from, frame)?;
            return Ok(None);
        };

        if matches!(command, Command::Skip { .. }) {
            self.on_activity(io);
        }
        let reply = self.replica.on_command(io.now, &command, io.disk.is_low());
        Ok(Some(Control::Reply(number, reply).encode()))
    }
}

impl Table {
    /// Handles a signal from a host in the given epoch.
    fn on_signal(
        &mut self,
        from: NodeId,
        epoch: u64,
        id: GroupId,
        signal: GroupSignal,
        io: &mut Io<'_>,
    ) -> Option<HostTask> {
        let Some(member) = self.touch_member(id) else {
            if let GroupSignal::Sleep { offer, .. } = signal {
                io.signal(from, id, GroupSignal::Absent(offer));
            }
            return None;
        };

        match signal {
            GroupSignal::Inquiry(_) => member.state_schema(from, io),
            GroupSignal::Schema(theirs, cluster) => member.on_schema(from, &theirs, cluster),
            GroupSignal::Report => {}
            GroupSignal::Sleep { offer, last } => member.on_sleep(from, epoch, offer, last, io),
            GroupSignal::Asleep(offer) => member.on_response(from, epoch, offer, true),
            GroupSignal::Absent(offer) => member.on_response(from, epoch, offer, false),
            GroupSignal::Wake => {
                member.remind(from, io);
                member.on_wake(from, io);
            }
            GroupSignal::Join(theirs) => member.on_claim(from, theirs, Seat::VOTER, io),
            GroupSignal::Claim(theirs, seat) => member.on_claim(from, theirs, seat, io),
            GroupSignal::Handover(cluster) => member.on_handover(from, cluster, io),
            GroupSignal::Removed(incarnation) => member.on_removed(incarnation),
            // The indexes and versions of a deleted group say nothing about its successor.
            GroupSignal::Listed { cluster, .. } | GroupSignal::ConfiguredSince(_, cluster)
                if cluster != member.replica.node().origin().cluster => {}
            GroupSignal::Listed { incarnation, index, .. } => {
                member.learners.add(from, incarnation, index);
            }
            GroupSignal::Application(theirs) => member.on_application(from, theirs, io),
            GroupSignal::Invitation(invitation, schema) => {
                member.on_invitation(from, invitation, &schema, io)
            }
            GroupSignal::Acknowledged(reminder) => return Some(HostTask::CheckReminder(reminder)),
            GroupSignal::ConfiguredSince(version, _) => {
                member.configured_since = member.configured_since.max(version);
            }
            GroupSignal::NeedsEntryAfter(index) => {
                member.on_activity(io);
                member.replica.ensure_entry_after(io.now, index);
            }
        }
        None
    }
}
