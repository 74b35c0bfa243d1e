//! Where a host passes the frames and events of its named groups.

use bytes::BytesMut;
use raft_core::{
    AppendResult, Envelope, GroupId, Instant, Message, NodeId,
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
    table::Table,
};
use crate::{
    engine::{
        ConnectionId, Defence,
        catalogue::Batch,
        group::Caller,
        host::{
            read_ahead::ReadResult, repair::lost_writes::find_loss, replica::HostedReplica,
            saves::Saved, services::Services,
        },
        network::{
            Failure,
            frame::{self, Acknowledged, Control, Seat, UntypedFrame, kind},
            routed::{GroupSignal, Route, Signal},
        },
    },
    request::command::{Command, CommandReply},
};

fn no_route() -> Failure {
    Failure::garbage("a frame for a group has no valid address")
}

/// The state of the host that its named groups depend on.
#[derive(Clone, Copy)]
pub(in crate::engine::host) struct HostState<'a> {
    pub(in crate::engine::host) main: &'a HostedReplica,
    pub(in crate::engine::host) is_stand_in: bool,
    pub(in crate::engine::host) is_repairing: bool,
    pub(in crate::engine::host) awaits_addition: bool,
    pub(in crate::engine::host) began_with_catalogue: bool,
}

/// A consequence of a signal that only the host can carry out.
pub(in crate::engine::host) enum HostTask {
    Propose(Batch),
    /// A replica lacks the acknowledged entries that the text describes.
    Repair(String),
}

/// The named groups, with all that they need to handle an event.
pub(in crate::engine::host) struct Dispatch<'a> {
    table: &'a mut Table,
    io: Io<'a>,
}

impl Groups {
    pub(in crate::engine::host) fn dispatch<'a>(
        &'a mut self,
        host: HostState<'a>,
        services: Services<'a>,
    ) -> Dispatch<'a> {
        let Services { now, network, peers, messages, disk, outbox } = services;
        let io = Io {
            now,
            shared: &mut self.shared,
            hosts: host.main.node(),
            incarnation: host.main.incarnation(),
            is_stand_in: host.is_stand_in,
            is_repairing: host.is_repairing,
            awaits_addition: host.awaits_addition,
            began_with_catalogue: host.began_with_catalogue,
            network,
            peers,
            messages,
            disk,
            outbox,
        };
        Dispatch { table: &mut self.table, io }
    }

    /// Records that a connection with `node` has opened or closed, which can lose or reorder signals.
    pub(in crate::engine::host) fn on_link_changed(&mut self, node: NodeId) {
        self.shared.liveness.change_own_epoch(node);
    }

    /// Tells the snapshot transfers to `node` that their chunks may be lost.
    pub(in crate::engine::host) fn on_connection_lost(&mut self, now: Instant, node: NodeId) {
        for member in self.table.entries.values_mut().filter_map(|entry| entry.member_mut()) {
            member.replica.on_connection_lost(now, node);
        }
    }

    /// Handles work that has finished after the end of the host.
    pub(in crate::engine::host) fn on_done_late(&mut self, done: NamedDone) {
        if let Done::Started(id, started) = done.0 {
            self.on_started_late(id, *started);
        }
    }
}

impl Dispatch<'_> {
    /// Follows the catalogue, and runs the replicas that have work. On the leader of the hosts, returns
    /// the batch that it is to propose.
    pub(in crate::engine::host) fn turn(&mut self, has_catalogue: bool) -> Option<Batch> {
        let Self { table, io } = self;
        let was_removed = io.shared.is_removed;
        io.shared.is_removed = io.is_removed_from_hosts();

        let mut news = io.shared.registrar.catch_up(io.hosts.id(), has_catalogue);
        news.concerns_all |= io.shared.is_removed != was_removed;
        table.on_catalogue_news(news, io);

        table.turn(io);
        io.send_batch()
    }

    /// Returns whether the catalogue is known to list all replicas of this host.
    pub(in crate::engine::host) fn has_registered(&self) -> bool {
        self.io.shared.registrar.knows_rows_of(self.io.hosts.id())
    }

    pub(in crate::engine::host) fn on_saved(&mut self, saved: Saved) {
        self.table.on_saved(saved, &self.io);
    }

    pub(in crate::engine::host) fn on_read(&mut self, result: ReadResult) {
        if let Some(member) = self.table.on_finished(result.group) {
            member.replica.on_read(self.io.now, result);
        }
    }

    pub(in crate::engine::host) fn on_finished(
        &mut self,
        group: GroupId,
        result: Box<dyn std::any::Any + Send>,
    ) {
        if let Some(member) = self.table.on_finished(group) {
            member.replica.on_finished(self.io.now, result);
        }
    }

    pub(in crate::engine::host) fn on_done(&mut self, done: NamedDone) {
        self.table.on_done(done.0, &mut self.io);
    }

    pub(in crate::engine::host) fn replace_snapshot(&mut self, group: GroupId, file: SnapshotFile) {
        let Some(member) = self.table.touch_member(group) else { return };
        member.on_activity(&mut self.io);

        if let Some(request) = member.replica.replace_snapshot(self.io.now, file) {
            self.io.signal(request.leader, group, GroupSignal::NeedsEntryAfter(request.index));
        }
    }

    pub(in crate::engine::host) fn wake(&mut self, group: GroupId) {
        if let Some(member) = self.table.touch_member(group) {
            member.on_activity(&mut self.io);
        }
    }

    pub(in crate::engine::host) fn hand_over(&mut self) {
        self.table.hand_over(&mut self.io);
    }

    pub(in crate::engine::host) fn end(&mut self) {
        self.table.end(&mut self.io);
    }

    /// Passes a Raft message to its replica. Returns `false` if the message is invalid there. One
    /// for a replica that does not run, or may not accept it yet, counts as valid.
    pub(in crate::engine::host) fn on_message(&mut self, envelope: Envelope) -> bool {
        let Self { table, io } = self;
        let Some(member) = table.touch_member(envelope.group) else { return true };

        if may_follow_a_restart(&envelope.message) {
            member.remind(envelope.from, io);
        } else if matches!(envelope.message, Message::AppendReply(_)) {
            member.replica.on_acknowledgement(io.now, envelope.from);
        }

        if !member.admits_message(&envelope, io) {
            return true;
        }
        member.on_message(envelope, io)
    }

    /// Describes what the replica lacks of the log that it has acknowledged to `from`, if anything.
    pub(in crate::engine::host) fn on_reminder(
        &mut self,
        from: NodeId,
        reminder: Acknowledged,
    ) -> Option<String> {
        self.table.touch_member(reminder.group)?.on_reminder(from, reminder, &mut self.io)
    }

    /// Handles a frame of a snapshot transfer from the host `from`.
    pub(in crate::engine::host) fn on_chunk(
        &mut self,
        from: NodeId,
        mut frame: BytesMut,
    ) -> Result<(), Failure> {
        let route = Route::take(&mut frame).ok_or_else(no_route)?;
        let member = self.table.touch_member(route.group).filter(|member| member.admits_data());
        let Some(member) = member else { return Ok(()) };

        member.on_activity(&mut self.io);
        member.replica.on_chunk(self.io.now, from, frame)
    }

    pub(in crate::engine::host) fn on_signal(
        &mut self,
        from: NodeId,
        body: &[u8],
    ) -> Option<HostTask> {
        let Self { table, io } = self;
        let (epoch, signal) = Signal::decode(body)?;
        io.shared.liveness.on_signal(io.now, from, epoch, &mut io.shared.wakes);

        match signal {
            Signal::Pulse => io.shared.liveness.set_crowded(from, false),
            Signal::CrowdedPulse => io.shared.liveness.set_crowded(from, true),
            Signal::Group(id, signal) => return table.on_signal(from, epoch, id, signal, io),
            Signal::Batch(bytes) => {
                let batch: Batch = postcard::from_bytes(&bytes).ok()?;
                return (batch.host == from).then_some(HostTask::Propose(batch));
            }
        }
        None
    }

    /// Handles a request from a client or, without a connection, from this process.
    pub(in crate::engine::host) fn on_request(
        &mut self,
        connection: Option<ConnectionId>,
        mut frame: BytesMut,
    ) -> Result<(), Failure> {
        let Route { group, channel } = Route::take(&mut frame).ok_or_else(no_route)?;
        let caller = Caller::Routed(connection, channel);

        let response = match self.table.touch_member(group) {
            Some(member) => member.on_request(caller, frame, &mut self.io)?,
            None => decline(self.io.hosts.id(), frame),
        };
        if let Some(response) = response {
            self.io.services().respond(group, caller, response);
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
    /// Sends the batch of changes that is due to the leader of the hosts, or returns it on that leader.
    fn send_batch(&mut self) -> Option<Batch> {
        let leader = self.hosts.leader_hint()?;
        if !self.is_member_of_hosts() {
            return None;
        }

        let shared = &mut *self.shared;
        let batch = shared.registrar.poll(self.now, self.hosts, leader, &mut shared.random)?;
        if leader == self.hosts.id() {
            return Some(batch.clone());
        }

        let signal = Signal::Batch(postcard::to_vec(batch).ok()?.into());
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

/// Returns the response of the host `me`, which has no running replica of the request's group.
fn decline(me: NodeId, frame: BytesMut) -> Option<Vec<u8>> {
    let reason = || format!("{me} has no open replica of this group");
    if let Some((number, _)) = as_command(&frame) {
        return Some(Control::Reply(number, CommandReply::Declined(reason())).encode());
    }

    let response: UntypedFrame = match frame::as_operation(&frame) {
        Some((number, _)) => Frame::Operated(number, Operated::Refused(reason()).into()),
        None => Frame::Answer(frame::tag(&frame, kind::ASK)?, Answer::NotLeader(None).into()),
    };
    response.encode(usize::MAX).ok()
}

impl Member {
    fn on_reminder(&self, from: NodeId, reminder: Acknowledged, io: &mut Io<'_>) -> Option<String> {
        let loss = find_loss(self.replica.group.as_ref(), from, reminder)?;
        io.outbox.note(Defence::ReplicaRolledBack);
        Some(format!("in the group `{}`, {loss}", self.config.name))
    }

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
            GroupSignal::Acknowledged(reminder) => {
                return member.on_reminder(from, reminder, io).map(HostTask::Repair);
            }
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
