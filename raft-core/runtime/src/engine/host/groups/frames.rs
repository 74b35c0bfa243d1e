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
    log::{Done, Finished},
    member::Member,
    registrar::Mode,
    table::Table,
};
use crate::{
    engine::{
        Completion, ConnectionId,
        catalogue::Batch,
        group::Caller,
        host::{Host, report::status_of, saves::Saved},
        network::{
            Failure, Network,
            frame::{self, Control, Seat, UntypedFrame, kind},
            routed::{GroupSignal, Report, Route, Signal},
        },
    },
    request::command::{Command, CommandReply},
};

fn no_route() -> Failure {
    Failure::garbage("a frame for a group has no valid address")
}

impl Host {
    pub(in crate::engine) fn run_groups(&mut self, mut groups: Groups) {
        if self.repair.is_stand_in {
            groups.table.stored.clear();
        }
        groups.shared.is_repaired |= self.repair.is_stand_in;
        if groups.supports_catalogue() {
            self.group.decline_backups(
                "a backup of the hosts would contain none of their groups; upgrade this client, \
                 which then backs up all groups",
            );
        }
        if let Some((bootstrap, archive_id)) = self.bootstrap.as_mut().zip(groups.archive_id()) {
            bootstrap.proposal.data.1 = archive_id;
        }
        self.named = Some(Box::new(groups));
    }

    pub(in crate::engine) fn groups(&self) -> Option<&Groups> {
        self.named.as_deref()
    }

    pub(in crate::engine) fn groups_mut(&mut self) -> Option<&mut Groups> {
        let has_ended = self.has_ended();
        self.named.as_deref_mut().filter(|_| !has_ended)
    }

    /// Calls `function` if the host has named groups and has not ended.
    fn with_groups<T>(
        &mut self,
        now: Instant,
        network: &mut Network,
        function: impl FnOnce(&mut Table, &mut Io<'_>) -> T,
    ) -> Option<T> {
        let has_ended = self.has_ended();
        let Groups { table, shared } = self.named.as_deref_mut().filter(|_| !has_ended)?;
        let mut io = Io {
            now,
            shared,
            hosts: self.group.node(),
            incarnation: self.incarnation,
            is_disk_low: self.is_disk_low,
            is_stand_in: self.repair.is_stand_in,
            is_repairing: self.record.repair.is_some(),
            network,
            peers: &self.peers,
            messages: &mut self.messages,
            disk: &mut self.disk,
            outbox: &mut self.outbox,
        };
        Some(function(table, &mut io))
    }

    pub(in crate::engine::host) fn turn_groups(&mut self, now: Instant, network: &mut Network) {
        self.with_groups(now, network, Table::turn);
        if let Some(Some(batch)) = self.with_groups(now, network, |_, io| io.send_batch()) {
            self.on_batch(now, batch.host, batch);
        }

        let Some(Groups { shared, .. }) = self.named.as_deref() else { return };
        let me = self.node().id();
        let has_sole_voter = match shared.registrar.mode {
            Mode::Legacy => self.record.has_sole_voter || shared.has_sole_voter,
            Mode::Current if shared.registrar.read(|it| it.has_registered(me)) => false,
            _ => self.record.has_sole_voter,
        };
        self.is_stale |= has_sole_voter != self.record.has_sole_voter;
        self.record.has_sole_voter = has_sole_voter;
    }

    pub(in crate::engine::host) fn catch_up_with_catalogue(
        &mut self,
        now: Instant,
        network: &mut Network,
        observed: Mode,
    ) {
        self.with_groups(now, network, |table, io| {
            let news = io.shared.registrar.catch_up(io.hosts.id(), observed);
            table.on_catalogue_news(news, io);
        });
    }

    pub(in crate::engine::host) fn on_groups_saved(
        &mut self,
        now: Instant,
        network: &mut Network,
        saved: Saved,
    ) {
        self.with_groups(now, network, |table, io| table.on_saved(saved, io));
    }

    pub(in crate::engine::host) fn replace_named_snapshot(
        &mut self,
        now: Instant,
        network: &mut Network,
        group: GroupId,
        file: SnapshotFile,
    ) {
        self.with_groups(now, network, |table, io| {
            table.touch_member(group).into_iter().for_each(|it| it.replace_snapshot(file, io));
        });
    }

    pub(in crate::engine::host) fn hand_over_groups(
        &mut self,
        now: Instant,
        network: &mut Network,
    ) {
        self.with_groups(now, network, Table::hand_over);
    }

    pub(in crate::engine::host) fn end_groups(&mut self, now: Instant, network: &mut Network) {
        self.with_groups(now, network, Table::end);
    }

    /// Records that a connection with `node` has opened or closed, which can lose or reorder signals.
    pub(in crate::engine::host) fn on_link_changed(&mut self, node: NodeId) {
        if let Some(groups) = &mut self.named {
            groups.shared.liveness.change_own_epoch(node);
        }
    }

    pub(in crate::engine::host) fn on_groups_finished(
        &mut self,
        now: Instant,
        network: &mut Network,
        completion: Completion,
    ) {
        match completion.result.downcast::<Finished>().map(|finished| *finished) {
            Ok(Ok(Done::Started(id, started))) if self.has_ended() => {
                if let Some(groups) = &mut self.named {
                    groups.on_started_late(id, *started);
                }
            }
            Ok(Ok(done)) => _ = self.with_groups(now, network, |table, io| table.on_done(done, io)),
            Ok(Err(error)) => _ = self.failure.get_or_insert(error.into()),
            Err(result) => {
                if let Some((groups, id)) = self.groups_mut().zip(completion.group)
                    && let Some(member) = groups.table.on_finished(id)
                {
                    member.group.on_finished(member.clock(now), result);
                }
            }
        }
    }

    /// Passes a Raft message to its replica. Returns `false` if the replica rejects it.
    pub(in crate::engine::host) fn on_groups_message(
        &mut self,
        now: Instant,
        network: &mut Network,
        envelope: Envelope,
    ) -> bool {
        let deliver = |table: &mut Table, io: &mut Io<'_>| {
            let Some(member) = table.touch_member(envelope.group) else { return true };
            if may_follow_a_restart(&envelope.message) {
                member.remind(envelope.from, io);
            }
            !member.admits_message(&envelope, io) || member.on_message(envelope, io)
        };
        self.with_groups(now, network, deliver).unwrap_or(false)
    }

    /// Handles a signal, or a part of a snapshot, from the host `from`.
    pub(in crate::engine::host) fn on_groups_frame(
        &mut self,
        now: Instant,
        network: &mut Network,
        from: NodeId,
        mut frame: BytesMut,
    ) -> Result<(), Failure> {
        if let (Some(kind::SIGNAL), body) = frame::split(&frame) {
            if let Some((epoch, signal)) = Signal::decode(body) {
                self.on_signal(now, network, from, epoch, signal);
            }
            return Ok(());
        }

        let deliver = |table: &mut Table, io: &mut Io<'_>| {
            let route = Route::take(&mut frame).ok_or_else(no_route)?;
            let member = table.touch_member(route.group).filter(|member| member.admits_data());
            let Some(member) = member else { return Ok(()) };
            member.on_activity(io);
            member.group.on_peer_frame(member.clock(now), from, frame)
        };
        self.with_groups(now, network, deliver).unwrap_or(Ok(()))
    }

    fn on_signal(
        &mut self,
        now: Instant,
        network: &mut Network,
        from: NodeId,
        epoch: u64,
        signal: Signal,
    ) {
        if let Signal::Batch(batch) = &signal
            && let Ok(batch) = postcard::from_bytes(batch)
        {
            self.on_batch(now, from, batch);
        }

        let deliver = |table: &mut Table, io: &mut Io<'_>| {
            table.on_signal((from, epoch), signal, io);
            io.shared.rollback.take()
        };
        if let Some(Some(loss)) = self.with_groups(now, network, deliver) {
            self.on_rollback(loss);
        }
    }

    /// Returns whether `frame` is a request for a named group.
    pub(in crate::engine::host) fn is_routed(&self, frame: &[u8]) -> bool {
        self.named.is_some() && frame.first() == Some(&kind::ROUTED)
    }

    /// Handles a request from a client or, without a connection, from this process.
    pub(in crate::engine::host) fn on_routed_request(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: Option<ConnectionId>,
        mut frame: BytesMut,
    ) -> Result<(), Failure> {
        let Route { group, channel } = Route::take(&mut frame).ok_or_else(no_route)?;
        let caller = Caller::Routed(connection, channel);
        let deliver = |table: &mut Table, io: &mut Io<'_>| {
            let response = match table.touch_member(group) {
                Some(member) => member.on_request(caller, frame, io)?,
                None => decline(io.hosts.id(), frame),
            };
            response.into_iter().for_each(|response| io.respond(group, caller, &response));
            Ok(())
        };
        self.with_groups(now, network, deliver).unwrap_or(Ok(()))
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
        let leader = self.hosts.leader_hint().filter(|_| self.is_member_of_hosts())?;
        let shared = &mut *self.shared;
        let batch = shared.registrar.poll(self.now, self.hosts, leader, &mut shared.random)?;
        if leader == self.hosts.id() {
            return Some(batch.clone());
        }

        let signal = Signal::Batch(postcard::to_allocvec(batch).ok()?.into());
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

fn as_operation(frame: &[u8]) -> Option<(u64, Operate)> {
    frame.first().filter(|found| **found == kind::OPERATE)?;
    match frame::decode_untyped(frame.into())? {
        Frame::Operate(number, what) => Some((number, what)),
        _ => None,
    }
}

/// Returns the response of the host `me`, which has no running replica of the request's group.
fn decline(me: NodeId, frame: BytesMut) -> Option<Vec<u8>> {
    let why = || format!("{me} has no open replica of this group");
    if let Some((number, _)) = as_command(&frame) {
        return Some(Control::Reply(number, CommandReply::Declined(why())).encode());
    }
    let response: UntypedFrame = match as_operation(&frame) {
        Some((number, _)) => Frame::Operated(number, Operated::Refused(why()).into()),
        None => Frame::Answer(frame::tag(&frame, kind::ASK)?, Answer::NotLeader(None).into()),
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
        let now = self.clock(io.now);
        let Some((number, command)) = as_command(&frame) else {
            if !matches!(as_operation(&frame), Some((_, Operate::Status))) {
                self.on_activity(io);
            }
            return self.group.on_request(now, from, frame).map(|()| None);
        };
        let reply = match command {
            Command::Status => CommandReply::status(status_of(&*self.group, io.is_disk_low)),
            Command::Skip { index, digest } => {
                self.on_activity(io);
                let skipped = self.group.skip(now, index, digest);
                skipped.map_or_else(CommandReply::Declined, |()| CommandReply::Begun)
            }
            Command::Compare(awaited) => self.group.compare(awaited),
            Command::Catalogue(_) => CommandReply::NoCatalogue,
        };
        Ok(Some(Control::Reply(number, reply).encode()))
    }
}

impl Table {
    /// Handles a signal from a host in the given epoch.
    fn on_signal(&mut self, sender: (NodeId, u64), signal: Signal, io: &mut Io<'_>) {
        let (from, epoch) = sender;
        io.shared.liveness.on_signal(io.now, from, epoch, &mut io.shared.wakes);
        let (id, signal) = match signal {
            Signal::Group(id, signal) => (id, signal),
            Signal::Pulse => return io.shared.liveness.set_crowded(from, false),
            Signal::CrowdedPulse => return io.shared.liveness.set_crowded(from, true),
            Signal::Batch(_) => return,
        };
        let Some(member) = self.touch_member(id) else {
            return self.respond_without_replica(from, id, &signal, io);
        };
        match signal {
            GroupSignal::Inquiry(theirs) => {
                member.state_schema(from, io);
                member.on_inquiry(from, theirs, io);
            }
            GroupSignal::Schema(theirs) => member.on_schema(from, &theirs),
            GroupSignal::Report(asker, report) => member.on_report(from, asker, report),
            GroupSignal::Sleep { offer, last } => member.on_sleep(sender, (offer, last), io),
            GroupSignal::Asleep(offer) => member.on_response(sender, offer, true),
            GroupSignal::Absent(offer) => member.on_response(sender, offer, false),
            GroupSignal::Wake => {
                member.remind(from, io);
                member.on_wake(from, io);
            }
            GroupSignal::Join(theirs) => member.on_claim(from, theirs, Seat::VOTER, io),
            GroupSignal::Claim(theirs, seat) => member.on_claim(from, theirs, seat, io),
            GroupSignal::Application(theirs) => member.on_application(from, theirs, io),
            GroupSignal::Invitation(invitation) => member.on_invitation(invitation, io),
            GroupSignal::Acknowledged(reminder) => member.on_reminder(from, reminder, io),
            GroupSignal::NeedsEntryAfter(index) if member.group.node().last().index <= index => {
                member.on_activity(io);
                member.group.propose_empty(member.clock(io.now));
            }
            GroupSignal::NeedsEntryAfter(_) => {}
        }
    }

    fn respond_without_replica(
        &self,
        to: NodeId,
        id: GroupId,
        signal: &GroupSignal,
        io: &mut Io<'_>,
    ) {
        // A host that has not applied the raise of the version yet must create nothing on its own.
        let may_exist = self.stored.contains_key(&id) || io.shared.registrar.has_catalogue();
        let response = match *signal {
            GroupSignal::Inquiry(theirs) if may_exist => {
                GroupSignal::Report(theirs, Report::Unopened)
            }
            GroupSignal::Inquiry(theirs) => GroupSignal::Report(theirs, Report::Nothing),
            GroupSignal::Sleep { offer, .. } => GroupSignal::Absent(offer),
            _ => return,
        };
        io.signal(to, id, response);
    }
}
