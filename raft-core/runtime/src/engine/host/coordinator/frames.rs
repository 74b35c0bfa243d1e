//! Passing each frame from a client or a peer to the part that handles it.

use bytes::BytesMut;
use raft_core::{
    Instant, NodeId,
    client::{
        Never,
        protocol::{Operate, Operated},
    },
};

use super::{Host, Phase};
use crate::{
    engine::{
        Access, ConnectionId, Decision,
        catalogue::Update,
        group::Caller,
        host::{
            connections::access_control,
            groups::{HostTask, catalogue_commands, decline},
            monitoring::comparison,
        },
        network::{
            Failure, FailureKind, Incoming, Network,
            comparison::ComparisonFrame,
            frame::{self, Acknowledged, Control, UntypedFrame, kind},
            routed::Route,
        },
    },
    request::{
        command::{Command, CommandReply},
        page,
    },
};

impl Host {
    pub(in crate::engine) fn on_incoming(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        incoming: Incoming,
    ) {
        let result = match (incoming, self.resources.peers.node(connection)) {
            (Incoming::Handshake(greeting), dialed) => {
                self.on_handshake(now, network, connection, dialed, *greeting)
            }
            (Incoming::Frame(frame), Some(peer)) => self.on_peer_frame(now, network, peer, frame),
            (Incoming::Control(control), Some(peer)) => {
                self.on_peer_control(now, network, peer, control)
            }
            (Incoming::Frame(frame), None) => self.on_client_frame(now, network, connection, frame),
            (Incoming::Control(control), None) => {
                self.on_client_control(now, network, connection, control);
                return;
            }
            (Incoming::Http(request), _) => self.serve_page(now, network, connection, request),
        };

        if let Err(failure) = result {
            network.finish(now, connection, failure);
        }
    }

    /// Handles an encoded request from this process. A malformed one is ignored, because there is no
    /// connection to close.
    pub(in crate::engine) fn on_local_request(
        &mut self,
        now: Instant,
        network: &mut Network,
        frame: &[u8],
    ) {
        let is_serving = !self.is_held() && !self.has_ended() && self.failure.is_none();
        match frame::split(frame) {
            (kind, _) if !is_serving && kind != Some(kind::CONTROL) => self.decline_locally(frame),
            _ if self.groups.is_routed(frame) => {
                let _ = self.dispatch(now, network).on_routed_request(None, frame.into());
            }
            (Some(kind::CONTROL), body) => {
                if let Some(Control::Command(number, command)) = Control::decode(body) {
                    let reply = Control::Reply(number, self.on_command(now, &command));
                    self.resources.outbox.respond_locally(reply.encode());
                }
            }
            _ => {
                let _ = self.on_request(now, network, Caller::Admin, frame.into());
            }
        }
    }

    /// Responds to an operator's request from this process while no replica runs, as at the start of a repair.
    /// A remote caller would see its connection end, but this one would wait until its timeout.
    fn decline_locally(&mut self, frame: &[u8]) {
        let (route, request) = Route::split(frame);
        if request.first() == Some(&kind::ASK) {
            return; // The handle repeats such a request by itself.
        }

        let reason =
            format!("{} is stopping, is being repaired or serves no cluster yet", self.node().id());
        if let Some(response) = decline(request, reason) {
            let routed = route.map(|route| route.wrap(&response));
            self.resources.outbox.respond_locally(routed.unwrap_or(response));
        }
    }

    fn on_client_frame(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        if self.is_held() {
            return Err(Failure::new(FailureKind::Ended, "this node serves no cluster yet"));
        }

        let is_routed = self.groups.is_routed(&frame);
        let is_restricted = network.access(connection) == Some(Access::Client);

        if is_restricted && !self.access.is_for_all(&frame, is_routed) {
            let response = access_control::forbid(frame)?;
            network.respond(now, connection, &response);
            self.note_forbidden();
            Ok(())
        } else if is_routed {
            self.dispatch(now, network).on_routed_request(Some(connection), frame)
        } else {
            self.on_request(now, network, Caller::Remote(connection), frame)
        }
    }

    fn note_forbidden(&mut self) {
        let is_notable = self.meters.counters.count_forbidden();
        self.resources.outbox.decide_quietly(Decision::RequestForbidden, is_notable);
    }

    /// Passes a request to the main group, and records the removals that it causes.
    fn on_request(
        &mut self,
        now: Instant,
        network: &mut Network,
        from: Caller,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        if let Some(refusal) = self.refusal_of(&frame) {
            self.decide(Decision::RequestRefused);
            self.resources.lend(now, network).respond(self.groups.main.id, from, refusal);
            return Ok(());
        }

        let peers = &self.resources.peers;
        let requested = self.removals.requested_by(&frame, now, network, self.node(), peers);
        self.groups.main.on_request(now, from, frame)?;

        if let Some(requested) = requested {
            self.removals.on_request_handled(requested, self.groups.main.node());
            self.needs_refresh = true;
        }
        Ok(())
    }

    /// Returns the response to a request that the main group would answer in a misleading way.
    fn refusal_of(&self, request: &[u8]) -> Option<Vec<u8>> {
        // The incarnation of a stand-in is on no disk, so it must never become a member.
        let (number, Operate::Disk(_)) = frame::as_operation(request)? else { return None };
        if !self.repair.is_stand_in() {
            return None;
        }

        let reason = "the server's data is damaged; repeat the request once its repair has begun";
        UntypedFrame::Operated(number, Operated::Refused(reason.into()).into())
            .encode(usize::MAX)
            .ok()
    }

    fn on_client_control(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        control: Control,
    ) {
        let Control::Command(number, command) = control else { return };
        let is_restricted = network.access(connection) == Some(Access::Client);

        let reply = if is_restricted && !access_control::is_public(&command) {
            self.note_forbidden();
            CommandReply::Declined(Never::Forbidden.to_string())
        } else {
            self.on_command(now, &command)
        };
        network.respond(now, connection, &Control::Reply(number, reply).encode());
    }

    fn on_command(&mut self, now: Instant, command: &Command) -> CommandReply {
        match command {
            Command::Status => {
                let mut status = self.report(now).status();
                if let Some(cause) = status.health.and_then(|health| self.why_outside(now, health))
                {
                    status.summary = format!("{}; {cause}", status.summary);
                }
                if self.groups.named().is_some_and(|groups| groups.is_preferred(self.node().id())) {
                    status.summary.push_str("; preferred as the leader of its groups");
                }
                CommandReply::status(status)
            }
            Command::Init => self.on_init(now),
            _ if self.is_held() => CommandReply::Declined("this node serves no cluster yet".into()),
            Command::Catalogue(command) => {
                let (reply, update) = catalogue_commands::on_command(
                    command,
                    &mut self.groups,
                    &self.resources.peers,
                );
                if let Some(update) = update
                    && self.proposals.propose_order(now, self.groups.main.group.as_mut(), &update)
                    && let Update::Place { name, placement, .. } = update
                {
                    let decision = Decision::GroupPlaced { hosts: placement.members };
                    self.resources.outbox.decide_in(&name, decision);
                }
                reply
            }
            Command::HasOpened(name) => match self.groups.named() {
                Some(groups) if groups.has_opened(name) => CommandReply::Found,
                _ => CommandReply::Absent(Vec::new()),
            },
            _ => self.groups.main.on_command(now, command, self.resources.disk.is_low()),
        }
    }

    fn serve_page(
        &self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        request: page::Request,
    ) -> Result<(), Failure> {
        self.check_connection(network, connection)?;

        let report = self.report(now);
        let response = request
            .rejection(&self.web_filter)
            .unwrap_or_else(|| report.http_response(request.page, || self.meters.page(&report)));
        network.send(now, connection, request.select(&response));
        Err(Failure::new(FailureKind::Ended, "the page was served"))
    }

    fn on_peer_control(
        &mut self,
        now: Instant,
        network: &mut Network,
        from: NodeId,
        control: Control,
    ) -> Result<(), Failure> {
        match control {
            Control::Greeting(greeting) => self.on_greeting(from, *greeting)?,
            Control::Comparison(frame) => self.on_comparison(now, network, from, frame),
            Control::Entries(frame) => self.on_entries_frame(now, network, from, frame),
            Control::Acknowledged(reminder) => self.on_reminder(now, network, from, reminder),
            Control::Rebuild(incarnation, roles)
                if incarnation == self.incarnation() && self.phase == Phase::Running =>
            {
                self.on_rebuild(from, roles);
            }
            Control::Removed(removals) => {
                self.removals.on_received(from, &removals);
                self.note_own_removal(&removals);
                self.give_up_removed_seat(&removals);
                self.needs_refresh = true;
            }
            // The peer closes the connection. Until then, its greeting shows the member's disk.
            Control::Rejected(reason) => {
                self.note_failure(
                    &from.to_string(),
                    &Failure::new(FailureKind::Foreign, reason),
                    true,
                );
            }
            Control::NeedsEntryAfter(index) => self.groups.main.ensure_entry_after(now, index),
            Control::AskClock => {
                let clock = Control::Clock((self.resources.clocks.own)(now));
                self.resources.lend(now, network).notify(from, &clock);
            }
            Control::Clock(unix_ms) => self.resources.clocks.on_reading(now, from, unix_ms),
            _ => {}
        }
        Ok(())
    }

    fn on_comparison(
        &mut self,
        now: Instant,
        network: &mut Network,
        from: NodeId,
        frame: ComparisonFrame,
    ) {
        let replica = if self.repair.is_stand_in() || self.has_ended() || self.is_held() {
            None
        } else {
            self.groups.touch(frame.group)
        };

        match replica.filter(|replica| replica.node().origin().cluster == frame.cluster) {
            Some(replica) => replica.on_comparison(now, from, frame.message),
            None => comparison::decline(from, &frame, &mut self.resources.lend(now, network)),
        }
    }

    fn on_peer_frame(
        &mut self,
        now: Instant,
        network: &mut Network,
        from: NodeId,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        // A node must not vote or acknowledge anything with corrupt or volatile data.
        if self.repair.is_stand_in() || self.failure.is_some() || self.is_held() {
            return Ok(());
        }

        // After a vote, the node could no longer bootstrap.
        if self.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.is_restaging()) {
            return Ok(());
        }

        match frame::split(&frame) {
            (Some(kind::RAFT), body) => self.on_messages(now, network, from, body),
            (Some(kind::SIGNAL), body) if self.groups.named().is_some() => {
                self.on_signal(now, network, from, body);
            }
            _ => self.dispatch(now, network).on_chunk(from, frame)?,
        }
        Ok(())
    }

    fn on_messages(&mut self, now: Instant, network: &mut Network, from: NodeId, body: &[u8]) {
        let Some(envelopes) = self.resources.messages.decode(body) else {
            self.meters.counters.invalid_frames += 1;
            return;
        };

        for envelope in envelopes {
            // The node trusts the `from` field, so it must be the connection's peer.
            let is_accepted =
                envelope.from == from && self.dispatch(now, network).on_message(envelope);
            if !is_accepted {
                self.decide(Decision::MessageRejected { from });
                self.meters.counters.rejected_messages += 1;
            }
        }
    }

    fn on_signal(&mut self, now: Instant, network: &mut Network, from: NodeId, body: &[u8]) {
        match self.dispatch(now, network).on_signal(from, body) {
            Some(HostTask::Propose(batch)) => {
                self.proposals.propose_batch(now, &mut self.groups, batch);
            }
            Some(HostTask::CheckReminder(reminder)) => {
                self.on_reminder(now, network, from, reminder);
            }
            None => {}
        }
    }

    fn on_reminder(
        &mut self,
        now: Instant,
        network: &mut Network,
        from: NodeId,
        reminder: Acknowledged,
    ) {
        if let Some(loss) = self.dispatch(now, network).on_reminder(from, reminder) {
            self.on_rollback(loss);
        }
    }
}
