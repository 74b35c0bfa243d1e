//! The cluster's driver: it executes the outputs of nodes, delivers messages and advances time.

use raft_core::{
    Accepted, AppendResult, DiskBinding, Envelope, Input, LogIndex, Membership, Message, NodeId,
    Origin, Output, ReceivedSnapshot, Rejected, SendFailure, SendSnapshot, StageId, Term,
};

use crate::{
    Error,
    cluster::{Checks, Cluster},
    invariants,
    machine::Image,
    server::Server,
};

/// The number of delivery rounds after which the nodes are assumed to send messages forever.
const ROUNDS_MAX: usize = 10_000;

/// A snapshot in flight from one server to another.
#[derive(Clone, Debug)]
pub struct Parcel {
    /// The sender's id.
    pub from: u64,
    /// The output that requested the transfer.
    pub send: SendSnapshot,
    /// The snapshot.
    pub image: Image,
}

/// A node's response to an input, or the invariant that was violated on the way.
type Response = Result<Result<Accepted, Rejected>, Error>;

impl Cluster {
    /// Checks one output of node `id` and starts the work that it requests. Work that the server is
    /// not slow at completes immediately. Returns the inputs that report the completed work; the
    /// caller must give them to the node.
    ///
    /// # Errors
    /// Returns the invariant that the output violates.
    pub fn execute(&mut self, id: u64, output: Output) -> Result<Vec<Input>, Error> {
        let at = self.position(id)?;
        let server = &mut self.servers[at];
        self.safety.filter(invariants::allowed_output(server, &output))?;
        if self.checks == Checks::All {
            let verdict = self.safety.check_output(server, &output);
            self.safety.filter(verdict)?;
        }
        if self.records_history {
            server.history.record(&output);
        }

        let mut reports = Vec::new();
        match output {
            Output::Persist(write) => {
                server.disk.submit(write);
                while !server.slow_disk
                    && let Some(ack) = server.disk.complete(0)?
                {
                    reports.push(Input::Persisted(ack));
                }
            }
            Output::Send(envelope) => self.net.push(*envelope),
            Output::Apply(_) | Output::InstallSnapshot(_) => reports = server.enqueue(output)?,
            Output::TakeSnapshot { id, meta } => {
                if server.has_machine() {
                    reports = server.enqueue(Output::TakeSnapshot { id, meta })?;
                } else if let Some(report) = server.capture(id, *meta)? {
                    reports.push(report);
                }
                if !server.slow_takes {
                    while let Some(report) = server.finish_take() {
                        reports.push(report);
                    }
                }
            }
            Output::SendSnapshot(send) => self.parcels.push(server.parcel_for(*send)?),
            Output::DiscardSnapshot(stage) => {
                let discarded = server.disk.stages.remove(&stage.0);
                if discarded.is_none() && server.has_machine() {
                    return Err(
                        format!("n{id} discards stage {stage}, which holds no snapshot").into()
                    );
                }
            }
            Output::CompactTo(upto) => server.compact_to(upto)?,
            Output::ReadEntries(request) => {
                server.fetches.push(request);
                if !server.slow_reads {
                    reports.push(server.read_entries(request));
                }
            }
            Output::Halted(reason) => server.halted = Some(reason),
            // The history has recorded these.
            Output::Admitted { .. }
            | Output::Outcome { .. }
            | Output::OperationEnded { .. }
            | Output::ReadReady { .. }
            | Output::ReadFailed { .. }
            | Output::RoleChanged { .. }
            | Output::ConfigChanged(_)
            | Output::LifecycleChanged { .. }
            | Output::Note(_) => {}
        }

        Ok(reports)
    }

    /// Reports completed work to node `id` without polling it.
    ///
    /// # Errors
    /// Fails if the step violates an invariant, or if a node that has not halted rejects the report.
    /// Rejecting fetched entries as stale is not a failure.
    pub fn report(&mut self, id: u64, input: Input) -> Result<(), Error> {
        // Entries that were read back become useless if the log is truncated in the meantime.
        let may_be_stale = matches!(input, Input::EntriesRead { .. });
        match self.step_only(id, input)? {
            Err(Rejected::Stale) if may_be_stale => Ok(()),
            Err(why) if self.server(id)?.node.halted().is_none() => {
                Err(format!("n{id} rejected the result of work that it had requested: {why}")
                    .into())
            }
            _ => Ok(()),
        }
    }

    /// Polls node `id` once and executes the output. Returns whether there was an output.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    pub fn poll_one(&mut self, id: u64) -> Result<bool, Error> {
        let Some(output) = self.server_mut(id)?.node.poll() else { return Ok(false) };
        for input in self.execute(id, output)? {
            self.report(id, input)?;
        }
        Ok(true)
    }

    /// Polls node `id` and executes its outputs until there are none left.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    pub fn drain(&mut self, id: u64) -> Result<(), Error> {
        while self.poll_one(id)? {}
        invariants::consistent(&self.server(id)?.node)
    }

    /// Gives node `id` one input, drains the node, and returns its response to the input.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    pub fn step(&mut self, id: u64, input: Input) -> Response {
        let response = self.step_only(id, input)?;
        self.drain(id)?;
        Ok(response)
    }

    /// Gives a message to its receiver and drains the receiver.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    pub fn receive(&mut self, mut envelope: Envelope) -> Response {
        let to = envelope.to.0;
        // The wire format of protocol version 0 has no field for the applied index.
        if self.server(to)?.options.level == 0
            && let Message::AppendReply(reply) = &mut envelope.message
            && matches!(reply.result, AppendResult::Matched { .. })
        {
            reply.applied = LogIndex::ZERO;
        }

        self.step(to, Input::Receive(Box::new(envelope)))
    }

    /// Delivers the matching messages that are in flight now and are not held. Messages to a server
    /// that is down are lost.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    pub fn deliver(&mut self, matches: impl Fn(&Envelope) -> bool) -> Result<(), Error> {
        for envelope in self.net.take(matches) {
            if self.server(envelope.to.0)?.up {
                let _rejected = self.receive(envelope)?;
            }
        }
        Ok(())
    }

    /// Delivers messages and, unless `slow_parcels` is set, snapshots until none is in flight.
    /// Held messages stay in the network.
    ///
    /// # Errors
    /// Fails if an invariant is violated, or if the nodes never stop sending.
    pub fn deliver_all(&mut self) -> Result<(), Error> {
        for _ in 0..ROUNDS_MAX {
            let has_messages = self.net.flights.iter().any(|flight| !flight.held);
            let has_parcels = !self.slow_parcels && !self.parcels.is_empty();
            if !has_messages && !has_parcels {
                return Ok(());
            }
            self.deliver(|_| true)?;
            if !self.slow_parcels {
                self.deliver_parcels()?;
            }
        }

        Err(format!("messages are still in flight after {ROUNDS_MAX} rounds of delivery").into())
    }

    /// Returns an id for storing snapshot data that no server has used yet.
    pub const fn next_stage(&mut self) -> StageId {
        self.stages += 1;
        StageId(self.stages)
    }

    /// Stages `image` on server `to`, reports it to the node as sent by `from` in `term`, and drains
    /// the node.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    pub fn stage(
        &mut self,
        to: u64,
        image: Image,
        (from, term, origin): (u64, u64, Origin),
        from_disk: Option<DiskBinding>,
    ) -> Response {
        let stage = self.next_stage();
        let meta = image.meta.clone();
        self.server_mut(to)?.disk.stages.insert(stage.0, image);

        let received = ReceivedSnapshot {
            stage,
            meta,
            from: NodeId(from),
            term: Term(term),
            origin,
            from_disk,
        };
        let response = self.step(to, Input::SnapshotReceived(Box::new(received)))?;

        if response.is_err() {
            self.server_mut(to)?.disk.stages.remove(&stage.0);
        }
        Ok(response)
    }

    /// Stores a snapshot that is in transit on its receiver and reports it to that node, without
    /// notifying the sender. Returns `false` if the receiver is down.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    pub fn deliver_parcel(&mut self, parcel: Parcel) -> Result<bool, Error> {
        let Parcel { from, send, image } = parcel;
        let up = self.server(send.to.0)?.up;
        if up {
            let sender = (from, send.term.0, send.origin);
            let _rejected = self.stage(send.to.0, image, sender, send.from_disk)?;
        }
        Ok(up)
    }

    /// Delivers the snapshots that are in flight now, and reports each result to the sender.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    pub fn deliver_parcels(&mut self) -> Result<(), Error> {
        for parcel in std::mem::take(&mut self.parcels) {
            let from = parcel.from;
            let id = parcel.send.id;
            let report = if self.deliver_parcel(parcel)? {
                Input::SnapshotSent(id)
            } else {
                Input::SnapshotSendFailed { id, failure: SendFailure::Failed }
            };

            if self.server(from)?.up {
                let _stale = self.step(from, report)?;
            }
        }
        Ok(())
    }

    /// Advances time by `nanos`, ticking the running nodes and delivering messages without delay.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    pub fn run(&mut self, nanos: u64) -> Result<(), Error> {
        let end = self.now.plus(nanos);
        loop {
            self.deliver_all()?;
            let due = self.servers.iter().filter_map(Server::due).min();
            let Some(due) = due.filter(|due| *due <= end) else { break };

            self.now = self.now.max(due);
            for id in self.up() {
                if self.server(id)?.node.halted().is_none() {
                    let ticked = self.step(id, Input::Tick)?;
                    ticked.map_err(|why| format!("n{id} rejected a tick: {why}"))?;
                }
            }
        }

        self.now = end;
        Ok(())
    }
}

impl Server {
    /// Adds an output to the apply queue and, unless the state machine is slow, executes the queue.
    fn enqueue(&mut self, output: Output) -> Result<Vec<Input>, Error> {
        if !self.slow_apply && !self.has_machine() {
            // Without a state machine, reporting the newest output covers all earlier ones.
            self.lane.clear();
        }
        self.lane.push_back(output);

        let mut reports = Vec::new();
        while !self.slow_apply && !self.lane.is_empty() {
            if let Some(report) = self.execute_next()? {
                reports.push(report);
            }
        }
        Ok(reports)
    }

    fn parcel_for(&self, send: SendSnapshot) -> Result<Parcel, Error> {
        let image = match self.disk.image(&send.meta) {
            Some(image) => image,
            None if !self.has_machine() => Image::without_data(send.meta.clone()),
            None => {
                return Err(format!(
                    "n{} sends the snapshot at {}, which is not on its disk",
                    self.id, send.meta.position
                )
                .into());
            }
        };
        Ok(Parcel { from: self.id, send, image })
    }

    fn compact_to(&mut self, upto: LogIndex) -> Result<(), Error> {
        // A witness has no state machine, and neither has a former witness that was removed.
        let no_data = self.node.membership() == Membership::Witness
            || self.disk.snapshot.as_ref().is_some_and(|image| image.meta.lacks_data());
        let applied = if no_data { self.node.applied().0 } else { self.machine.applied };
        if self.has_machine() && upto.0 > applied {
            return Err(format!(
                "n{} compacts its log up to index {upto}, but has applied only index {applied}",
                self.id
            )
            .into());
        }

        self.disk.compact_to(upto)
    }
}
