//! A Raft node combined with its state machine.

use bytes::Bytes;

use super::{
    checkpoint::{Checkpoint, DatabaseError, Owner},
    error::{ImageError, StartError, Stop},
    event::Event,
    format::Format,
    image::Incoming,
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

/// A Raft node together with a typed state machine, its client sessions and its watches.
///
/// Drive it like a [`Node`]: call `step` for each input, `poll` until it returns `None`, and send a
/// tick at `deadline`. The replica applies commands and serves reads itself, and emits the node's
/// remaining work as [`Event::Output`]. Use [`Replica::split`] to run the state machine on its own
/// thread.
///
/// The [module documentation](crate::rsm) has an example.
pub struct Replica<M: Format> {
    protocol: ProtocolHalf<M>,
    machine: MachineHalf<M>,
    now: Instant,
}

impl<M: Format> Replica<M> {
    /// Starts a replica. `machine` is the state machine in its initial state.
    ///
    /// `image` is the data of the disk's newest snapshot, or `None` if there is no snapshot with
    /// data. The entries after the snapshot are then applied again as they become known to be
    /// committed.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the boot state is invalid, or if the snapshot data is missing or
    /// does not match it.
    pub fn boot(
        options: Options,
        boot: Boot,
        machine: M,
        image: Option<Bytes>,
        now: Instant,
    ) -> Result<Self, StartError> {
        Self::start(options, boot, machine, image.map(Incoming::whole), now)
    }

    /// Starts a replica like [`Replica::boot`], but reads the snapshot's data from `pieces`, which
    /// may be cut anywhere. If reading fails, end the iterator early.
    ///
    /// # Errors
    /// Returns a [`StartError`] like `boot`. Any corrupt or missing byte gives
    /// [`ImageError::Damaged`].
    pub fn boot_from_pieces(
        options: Options,
        boot: Boot,
        machine: M,
        pieces: Option<impl IntoIterator<Item = Bytes>>,
        now: Instant,
    ) -> Result<Self, StartError> {
        let size_bytes = boot.snapshot.as_ref().map_or(0, |meta| meta.size_bytes);
        let image = pieces.map(|pieces| Incoming::new(pieces, size_bytes));
        Self::start(options, boot, machine, image, now)
    }

    fn start(
        options: Options,
        boot: Boot,
        machine: M,
        image: Option<Incoming<impl Iterator<Item = Bytes>>>,
        now: Instant,
    ) -> Result<Self, StartError> {
        let mut state = State::new(machine);
        match (&boot.snapshot, image) {
            (Some(meta), Some(image)) if meta.size_bytes > 0 => {
                let loaded = state.load(image, options.machine_id, meta);
                // A failed database explains a failed load, so it takes precedence.
                if let Some(database) = state.machine.on_disk_database()
                    && let Some(failure) = database.failure()
                {
                    return Err(DatabaseError::Failed(failure).into());
                }
                loaded?;
                state.commit(Owner::of(&boot.hard_state), meta).map_err(DatabaseError::Failed)?;
            }
            (_, Some(_)) => return Err(StartError::NoSnapshot),
            (Some(meta), None) if meta.size_bytes > 0 => {
                return Err(StartError::ImageMissing { index: meta.index() });
            }
            (Some(meta), None) => state.begin_at(meta),
            (None, None) => {}
        }

        Self::assemble(options, boot, state, now)
    }

    /// Starts a replica whose state machine is on disk and has reached the newest snapshot.
    pub(crate) fn resume(
        options: Options,
        boot: Boot,
        machine: M,
        checkpoint: Checkpoint,
        now: Instant,
    ) -> Result<Self, StartError> {
        let mut state = State::new(machine);
        state.resume(checkpoint, options.machine_id)?;
        Self::assemble(options, boot, state, now)
    }

    /// Starts a replica whose database is [stale](super::Contents::Stale), and whose log has no
    /// snapshot with data to replace it.
    pub(crate) fn await_snapshot(
        options: Options,
        boot: Boot,
        machine: M,
        now: Instant,
    ) -> Result<Self, StartError> {
        let mut state = State::new(machine);
        state.is_stale = true;
        if let Some(meta) = &boot.snapshot {
            state.begin_at(meta);
        }

        let mut replica = Self::assemble(options, boot, state, now)?;
        replica.protocol.lacks_initial_state = true;
        Ok(replica)
    }

    fn assemble(
        options: Options,
        boot: Boot,
        state: State<M>,
        now: Instant,
    ) -> Result<Self, StartError> {
        if boot.applied > state.index {
            return Err(StartError::Applied { applied: boot.applied });
        }

        let machine_id = options.machine_id;
        let owner = Owner::of(&boot.hard_state);
        let node = Node::boot(options, boot, now).map_err(StartError::Boot)?;
        let machine = MachineHalf::new(state, machine_id, owner);

        let mut replica = Self { protocol: ProtocolHalf::new(node, now), machine, now };
        replica.forward_report();
        Ok(replica)
    }

    /// Splits the replica so that the node and the state machine can run on separate threads.
    ///
    /// Pass each [`Work::Job`] of the protocol half to the state machine half in order, and pass
    /// each report back.
    #[must_use]
    pub fn split(self) -> (ProtocolHalf<M>, MachineHalf<M>) {
        (self.protocol, self.machine)
    }

    /// Enables an [`Event::Ran`](super::Event::Ran) for each command applied while this node is
    /// leader, so that the application can trigger external side effects. Call this directly after
    /// `boot`.
    ///
    /// A new leader also reports the last `again` commands that it applied as a follower, because
    /// the old leader may have crashed before reporting them. A command may therefore be reported
    /// once by each leader, always with the same index. Commands that were already in the log at
    /// boot are not reported.
    pub fn tell_commands(&mut self, again: usize) {
        self.machine.report_commands(again, self.node().last());
    }

    /// Returns the part of the replica that owns the Raft node, so that the client request handler
    /// works whether or not the state machine runs separately.
    pub(crate) const fn protocol_mut(&mut self) -> &mut ProtocolHalf<M> {
        &mut self.protocol
    }

    /// Passes an input to the node, like [`Node::step`].
    ///
    /// # Errors
    /// Returns the node's [`Rejected`] error, or `Malformed` for a raw proposal, for `ApplyFailed`,
    /// or for `Applied` beyond the applied index. The replica generates these itself.
    pub fn step(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        self.now = self.now.max(now);
        self.protocol.step(now, input)
    }

    /// Returns the next event, or `None` if there is none until the next input. Committed commands
    /// are applied during this call.
    pub fn poll(&mut self) -> Option<Event<M>> {
        loop {
            if let Some(event) = self.machine.poll() {
                return Some(event);
            }
            self.forward_report();
            match self.protocol.poll()? {
                Work::Output(output) => return Some(Event::Output(output)),
                Work::Job(job) => self.machine.run(job),
            }
        }
    }

    /// Returns when to send the next `Input::Tick`.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.protocol.deadline()
    }

    /// Proposes a command outside any session. When it is applied, [`Event::Written`] reports the
    /// reply with the returned ticket.
    ///
    /// # Errors
    /// Returns a [`WriteError`] if the command is invalid or the node rejects it. Nothing was
    /// appended.
    pub fn propose(&mut self, now: Instant, command: M::Command) -> Result<Ticket, WriteError> {
        self.write(now, &Write::Run(command))
    }

    /// Proposes any kind of write, such as a command within a session. When it is applied,
    /// [`Event::Written`] reports the result with the returned ticket.
    ///
    /// # Errors
    /// Returns a [`WriteError`] if the write is invalid or the node rejects it. Nothing was
    /// appended.
    pub fn write(&mut self, now: Instant, write: &Write<M::Command>) -> Result<Ticket, WriteError> {
        self.now = self.now.max(now);
        self.protocol.write(now, write)
    }

    /// Proposes `write` like [`Replica::write`], using the priority, deadline and label of `how`.
    /// `how.payload` is ignored.
    ///
    /// # Errors
    /// Returns a [`WriteError`] if the write is invalid or the node rejects it. Nothing was
    /// appended or queued.
    pub fn write_with(
        &mut self,
        now: Instant,
        write: &Write<M::Command>,
        how: Proposal,
    ) -> Result<Ticket, WriteError> {
        self.now = self.now.max(now);
        self.protocol.write_with(now, write, how)
    }

    /// Requests a linearizable read. [`Event::Answered`] reports the result of `query` with the
    /// returned ticket.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the node rejects the read.
    pub fn read(&mut self, now: Instant, query: M::Query) -> Result<ReadTicket, ReadError> {
        self.read_with(now, ReadRequest::default(), query)
    }

    /// Requests a read at the level given by `how`. [`Event::Answered`] reports the result of
    /// `query` with the returned ticket.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the node rejects the read.
    pub fn read_with(
        &mut self,
        now: Instant,
        how: ReadRequest,
        query: M::Query,
    ) -> Result<ReadTicket, ReadError> {
        self.now = self.now.max(now);
        self.protocol.read(now, how, query, None)
    }

    /// Requests a linearizable read, and registers a watch on the keys that its result depends on.
    /// Watches work only on the leader.
    ///
    /// [`Event::Fired`] is emitted once, when those keys may have changed, when this node loses or
    /// begins to transfer leadership, or when the watch's session ends.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the node rejects the read. An accepted request may still end in
    /// [`Event::NotArmed`].
    pub fn watch(
        &mut self,
        now: Instant,
        watch: WatchId,
        query: M::Query,
    ) -> Result<ReadTicket, ReadError> {
        self.now = self.now.max(now);
        self.protocol.read(now, ReadRequest::default(), query, Some(watch))
    }

    /// Cancels a watch, so that it does not fire. Returns whether it was registered, which it is not
    /// while its read is pending.
    pub fn cancel_watch(&mut self, watch: WatchId) -> bool {
        self.protocol.cancel_arming(watch);
        self.machine.cancel_watch(watch)
    }

    /// Installs the snapshot data `image` that [`Event::Load`] requested.
    ///
    /// # Errors
    /// Returns an [`ImageError`] if the data is invalid or was not requested. The state machine
    /// keeps waiting for the right data.
    pub fn install(
        &mut self,
        now: Instant,
        meta: &SnapshotMeta,
        image: Bytes,
    ) -> Result<(), ImageError> {
        self.now = self.now.max(now);
        self.machine.install(meta, image)?;
        self.forward_report();
        Ok(())
    }

    /// Installs a snapshot like [`Replica::install`], but reads its data from `pieces`; see
    /// [`MachineHalf::install_from_pieces`].
    ///
    /// # Errors
    /// Returns an [`ImageError`] if the data is invalid or was not requested. The state machine
    /// keeps waiting for the right data.
    pub fn install_from_pieces(
        &mut self,
        now: Instant,
        meta: &SnapshotMeta,
        pieces: impl IntoIterator<Item = Bytes>,
    ) -> Result<(), ImageError> {
        self.now = self.now.max(now);
        self.machine.install_from_pieces(meta, pieces)?;
        self.forward_report();
        Ok(())
    }

    /// Proposes raising the group's application version to `version`. Do this only after all nodes
    /// run code that supports it, because the state machines of the others stop.
    ///
    /// # Errors
    /// Returns a [`WriteError`] if this code does not support `version` or the node rejects the
    /// proposal. Nothing was appended.
    pub fn raise_version(&mut self, now: Instant, version: u32) -> Result<Ticket, WriteError> {
        self.write(now, &Write::RaiseVersion(version))
    }

    /// Proposes new session limits for all replicas.
    ///
    /// # Errors
    /// Returns a [`WriteError`] if the limits are invalid or the node rejects the proposal. Nothing
    /// was appended.
    pub fn set_limits(&mut self, now: Instant, limits: Limits) -> Result<Ticket, WriteError> {
        self.write(now, &Write::SetLimits(limits))
    }

    /// Returns the local state machine for inspection. It may be stale, so serve clients with
    /// `read` instead.
    #[must_use]
    pub const fn machine(&self) -> &M {
        self.machine.machine()
    }

    /// Returns the part of the replica that owns the state machine, for inspection.
    #[must_use]
    pub const fn machine_half(&self) -> &MachineHalf<M> {
        &self.machine
    }

    /// Returns the Raft node for inspection.
    #[must_use]
    pub const fn node(&self) -> &Node {
        self.protocol.node()
    }

    /// Returns the group's application version as of this replica's applied index.
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.protocol.version()
    }

    /// Returns the index of the last applied entry.
    #[must_use]
    pub const fn applied(&self) -> LogIndex {
        self.machine.applied()
    }

    /// Returns the reason why the state machine has stopped, if it has.
    #[must_use]
    pub const fn stopped(&self) -> Option<&Stop> {
        self.machine.stopped()
    }

    fn forward_report(&mut self) {
        if let Some(report) = self.machine.report() {
            self.protocol.report(self.now, report);
        }
    }
}

/// Operator requests.
impl<M: Format> Replica<M> {
    /// Requests a change of membership or settings, like [`Node::change`].
    ///
    /// # Errors
    /// Returns a [`ChangeError`] if the node rejects the change. Nothing was appended.
    pub fn change(&mut self, now: Instant, change: ConfigChange) -> Result<Change, ChangeError> {
        self.protocol.node.change(now, change)
    }

    /// Starts a leadership transfer, like [`Node::transfer`].
    ///
    /// # Errors
    /// Returns a [`TransferError`] if the transfer is not possible now.
    pub fn transfer(
        &mut self,
        now: Instant,
        request: TransferRequest,
    ) -> Result<OperationTicket, TransferError> {
        self.protocol.node.transfer(now, request)
    }

    /// Starts an election, like [`Node::campaign`].
    ///
    /// # Errors
    /// Returns a [`CampaignError`] if the node may not campaign now.
    pub fn campaign(&mut self, now: Instant, min_term: Term) -> Result<(), CampaignError> {
        self.protocol.node.campaign(now, min_term)
    }

    /// Bootstraps a new group, like [`Node::bootstrap`]. To start from a state other than the
    /// initial one, create the snapshot data with [`Image::founding`](super::Image::founding).
    ///
    /// # Errors
    /// Returns a [`BootstrapError`] if the disk is not empty or the arguments are invalid.
    pub fn bootstrap(
        &mut self,
        now: Instant,
        bootstrap: Bootstrap,
    ) -> Result<OperationTicket, BootstrapError> {
        self.protocol.node.bootstrap(now, bootstrap)
    }

    /// Requests a snapshot, like [`Node::take_snapshot`].
    ///
    /// # Errors
    /// Returns a [`TakeSnapshotError`] if no snapshot can be taken now.
    pub fn take_snapshot(&mut self, now: Instant) -> Result<(), TakeSnapshotError> {
        self.protocol.node.take_snapshot(now)
    }

    /// Proposes that the group skip the command at which its state machines panicked, like
    /// [`Node::skip_entry`]. Each affected node then halts, and must be restarted from its newest
    /// snapshot.
    ///
    /// # Errors
    /// Returns a [`SkipError`] if the entry cannot be skipped now. Nothing was appended.
    pub fn skip_entry(
        &mut self,
        now: Instant,
        index: LogIndex,
        digest: u64,
    ) -> Result<OperationTicket, SkipError> {
        self.protocol.node.skip_entry(now, index, digest)
    }
}
