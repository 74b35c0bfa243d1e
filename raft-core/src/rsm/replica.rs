//! A node and its machine as one value.

use bytes::Bytes;

use super::{
    error::{ImageError, StartError, Stop},
    event::Event,
    format::Format,
    limits::Limits,
    machine_half::MachineHalf,
    protocol_half::{ProtocolHalf, Work, WriteError},
    state::State,
    watch::WatchId,
    write::Write,
};
use crate::{
    Accepted, Boot, Bootstrap, BootstrapError, CampaignError, Change, ChangeError, ConfigChange,
    Input, Instant, LogIndex, Node, OperationTicket, Options, Proposal, ReadError, ReadRequest,
    ReadTicket, Rejected, SkipError, SnapshotMeta, TakeSnapshotError, Term, Ticket, TransferError,
    TransferRequest,
};

/// A node with a machine of your own: typed from the command to the reply.
///
/// It is driven like a [`Node`]: `step` a fact, `poll` until there is nothing, call again at
/// `deadline`. What the machine is concerned with it does itself; the rest of the work comes out as
/// [`Event::Output`].
pub struct Replica<M: Format> {
    protocol: ProtocolHalf<M>,
    machine: MachineHalf<M>,
    now: Instant,
}

impl<M: Format> Replica<M> {
    /// Starts a node with `machine` in its first state. `image` is the data of the newest snapshot
    /// of this disk, or `None` if it has no snapshot with data: then the machine is made from the log
    /// alone.
    ///
    /// # Errors
    /// [`StartError`]: the disk is not fit for a node, or the image is not the one it needs.
    pub fn boot(
        options: Options,
        boot: Boot,
        machine: M,
        image: Option<Bytes>,
        now: Instant,
    ) -> Result<Self, StartError> {
        let mut state = State::new(machine);
        match (&boot.snapshot, image) {
            (Some(meta), Some(image)) if meta.size_bytes > 0 => {
                state.load(image, options.machine_id, meta)?;
            }
            (_, Some(_)) => return Err(StartError::NoSnapshot),
            (Some(meta), None) if meta.size_bytes > 0 => {
                return Err(StartError::ImageMissing { index: meta.index() });
            }
            (Some(meta), None) => state.begin_at(meta),
            (None, None) => {}
        }
        if boot.applied > state.index {
            return Err(StartError::Applied { applied: boot.applied });
        }
        let machine_id = options.machine_id;
        let node = Node::boot(options, boot, now).map_err(StartError::Boot)?;
        let machine = MachineHalf::new(state, machine_id);
        let mut replica = Self { protocol: ProtocolHalf::new(node, now), machine, now };
        replica.settle();
        Ok(replica)
    }

    /// The two halves, for two threads. Give each [`Work::Job`] of the first to the second, in order,
    /// and each report of the second to the first.
    #[must_use]
    pub fn split(self) -> (ProtocolHalf<M>, MachineHalf<M>) {
        (self.protocol, self.machine)
    }

    /// Tells the host of each command that runs while this node leads, by
    /// [`Event::Ran`](super::Event::Ran), for effects outside of the group. Call it right after `boot`.
    ///
    /// After a change of leader the new one also tells the newest `again` commands that it ran before:
    /// the old one may have failed first. So a command may be told once by each node that leads, and
    /// has one index everywhere. What was in the log when the node started it does not tell.
    pub fn tell_commands(&mut self, again: usize) {
        let begun = self.node().last();
        self.machine.tell_commands(again, begun);
    }

    /// The half with the node, for a desk that serves both.
    pub(crate) const fn protocol_mut(&mut self) -> &mut ProtocolHalf<M> {
        &mut self.protocol
    }

    /// Takes one fact, as [`Node::step`].
    ///
    /// # Errors
    /// [`Rejected`], as the node says; `Malformed` for a raw proposal, and for a report about the
    /// machine, which is made here.
    pub fn step(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        self.now = self.now.max(now);
        self.protocol.step(now, input)
    }

    /// The next thing that happened or is to be done; `None` until the next step.
    pub fn poll(&mut self) -> Option<Event<M>> {
        loop {
            if let Some(event) = self.machine.poll() {
                return Some(event);
            }
            self.settle();
            match self.protocol.poll()? {
                Work::Output(output) => return Some(Event::Output(output)),
                Work::Job(job) => self.machine.run(job),
            }
        }
    }

    /// When to call again with a tick.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.protocol.deadline()
    }

    /// Proposes a command. [`Event::Written`] brings the machine's reply under this ticket.
    ///
    /// # Errors
    /// [`WriteError`]: definite, nothing was appended.
    pub fn propose(&mut self, now: Instant, command: M::Command) -> Result<Ticket, WriteError> {
        self.write(now, &Write::Run(command))
    }

    /// Proposes any write, such as one of a session.
    ///
    /// # Errors
    /// [`WriteError`]: definite, nothing was appended.
    pub fn write(&mut self, now: Instant, write: &Write<M::Command>) -> Result<Ticket, WriteError> {
        self.now = self.now.max(now);
        self.protocol.write(now, write)
    }

    /// The same with a priority, a deadline or a label; the payload of `how` is left out.
    ///
    /// # Errors
    /// [`WriteError`]: definite, nothing was appended or kept.
    pub fn write_with(
        &mut self,
        now: Instant,
        write: &Write<M::Command>,
        how: Proposal,
    ) -> Result<Ticket, WriteError> {
        self.now = self.now.max(now);
        self.protocol.write_with(now, write, how)
    }

    /// Asks the machine; linearizable. [`Event::Answered`] brings the answer under this ticket.
    ///
    /// # Errors
    /// [`ReadError`], as the node says.
    pub fn read(&mut self, now: Instant, query: M::Query) -> Result<ReadTicket, ReadError> {
        self.read_with(now, ReadRequest::default(), query)
    }

    /// Asks the machine at a chosen level.
    ///
    /// # Errors
    /// [`ReadError`], as the node says.
    pub fn read_with(
        &mut self,
        now: Instant,
        how: ReadRequest,
        query: M::Query,
    ) -> Result<ReadTicket, ReadError> {
        self.now = self.now.max(now);
        self.protocol.read(now, how, query, None)
    }

    /// Asks the machine, and watches what the answer depends on: [`Event::Fired`] comes once, when that
    /// may have changed, when this node leads no longer, or when the session ends. Linearizable, and
    /// at the leader only.
    ///
    /// # Errors
    /// [`ReadError`], as the node says. [`Event::NotArmed`] may still follow.
    pub fn watch(
        &mut self,
        now: Instant,
        watch: WatchId,
        query: M::Query,
    ) -> Result<ReadTicket, ReadError> {
        self.now = self.now.max(now);
        self.protocol.read(now, ReadRequest::default(), query, Some(watch))
    }

    /// Takes a watch back: after this it does not fire. Whether it was armed.
    pub fn cancel_watch(&mut self, watch: WatchId) -> bool {
        self.machine.cancel_watch(watch)
    }

    /// Gives the image that [`Event::Load`] asked for.
    ///
    /// # Errors
    /// [`ImageError`]: the machine goes on waiting for the right image.
    pub fn install(
        &mut self,
        now: Instant,
        meta: &SnapshotMeta,
        image: Bytes,
    ) -> Result<(), ImageError> {
        self.now = self.now.max(now);
        self.machine.install(meta, image)?;
        self.settle();
        Ok(())
    }

    /// Lets the group work at `version` of the application from now on. Do it when all nodes run code
    /// that knows it: those that do not stop.
    ///
    /// # Errors
    /// [`WriteError`]: definite, nothing was appended.
    pub fn raise_version(&mut self, now: Instant, version: u32) -> Result<Ticket, WriteError> {
        self.write(now, &Write::RaiseVersion(version))
    }

    /// Replaces the limits of sessions, for all replicas.
    ///
    /// # Errors
    /// [`WriteError`]: definite, nothing was appended.
    pub fn set_limits(&mut self, now: Instant, limits: Limits) -> Result<Ticket, WriteError> {
        self.write(now, &Write::SetLimits(limits))
    }

    /// The machine as it stands here, to be looked at. Requests of clients go by `read`.
    #[must_use]
    pub const fn machine(&self) -> &M {
        self.machine.machine()
    }

    /// The half with the machine, to be asked.
    #[must_use]
    pub const fn machine_half(&self) -> &MachineHalf<M> {
        &self.machine
    }

    /// The node, to be asked.
    #[must_use]
    pub const fn node(&self) -> &Node {
        self.protocol.node()
    }

    /// The version of the application that the group works at, as far as it is known here.
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.protocol.version()
    }

    /// The last entry that the machine holds.
    #[must_use]
    pub const fn applied(&self) -> LogIndex {
        self.machine.applied()
    }

    /// Why the machine stands still, if it does.
    #[must_use]
    pub const fn stopped(&self) -> Option<&Stop> {
        self.machine.stopped()
    }

    fn settle(&mut self) {
        if let Some(report) = self.machine.report() {
            self.protocol.report(self.now, report);
        }
    }
}

/// What an operator asks of the node.
impl<M: Format> Replica<M> {
    /// As [`Node::change`].
    ///
    /// # Errors
    /// [`ChangeError`]: definite, nothing was appended.
    pub fn change(&mut self, now: Instant, change: ConfigChange) -> Result<Change, ChangeError> {
        self.protocol.node.change(now, change)
    }

    /// As [`Node::transfer`].
    ///
    /// # Errors
    /// [`TransferError`]: definite, nothing was begun.
    pub fn transfer(
        &mut self,
        now: Instant,
        request: TransferRequest,
    ) -> Result<OperationTicket, TransferError> {
        self.protocol.node.transfer(now, request)
    }

    /// As [`Node::campaign`].
    ///
    /// # Errors
    /// [`CampaignError`]: it may not now.
    pub fn campaign(&mut self, now: Instant, min_term: Term) -> Result<(), CampaignError> {
        self.protocol.node.campaign(now, min_term)
    }

    /// As [`Node::bootstrap`]. The data of a machine that does not begin in its first state comes from
    /// [`Image::founding`](super::Image::founding).
    ///
    /// # Errors
    /// [`BootstrapError`]: nothing was changed.
    pub fn bootstrap(
        &mut self,
        now: Instant,
        bootstrap: Bootstrap,
    ) -> Result<OperationTicket, BootstrapError> {
        self.protocol.node.bootstrap(now, bootstrap)
    }

    /// As [`Node::take_snapshot`].
    ///
    /// # Errors
    /// [`TakeSnapshotError`]: definite, nothing was begun.
    pub fn take_snapshot(&mut self, now: Instant) -> Result<(), TakeSnapshotError> {
        self.protocol.node.take_snapshot(now)
    }

    /// As [`Node::skip_entry`]: the group passes over the command at which its machines panicked.
    /// Then each node halts and is started again from its newest snapshot.
    ///
    /// # Errors
    /// [`SkipError`]: definite, nothing was appended.
    pub fn skip_entry(
        &mut self,
        now: Instant,
        index: LogIndex,
        digest: u64,
    ) -> Result<OperationTicket, SkipError> {
        self.protocol.node.skip_entry(now, index, digest)
    }
}
