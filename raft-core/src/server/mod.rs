//! The I/O-free core of a server: a replica together with its journal, snapshot transfers and
//! client requests.
//!
//! Most of a server's logic is the same for every application: responding to clients once their
//! commands are applied, sending snapshots in chunks, deleting obsolete files, and bootstrapping
//! the group. [`Server`] implements that logic. The embedding program carries out its [`Todo`]s and
//! reports [`Fact`]s, on any number of threads.

mod addresses;
mod bootstrap;
mod database;
mod downloads;
mod duplicates;
mod exports;
mod metrics;
mod operate;
mod pieces;
mod remark;
mod requests;
mod start;
mod work;

use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    string::{String, ToString},
    vec::Vec,
};

use addresses::OwnAddresses;
use bootstrap::PendingBootstrap;
#[doc(hidden)]
pub use database::{UNDO_FILE, resume_database};
use downloads::Downloads;
use duplicates::Duplicates;
use exports::Exports;
use metrics::{Counters, increment};
pub use remark::Remark;
pub use work::{Fact, Figure, FileTask, Folder, Halted, MachineTask, Todo, Who};

use crate::{
    Accepted, Capacity, Incarnation, Input, Instant, Lifecycle, LogIndex, Node, NodeId, Output,
    Rejected, Role, SendSnapshot, SnapshotId, SnapshotMeta, SnapshotTaken, TransferRequest,
    chunk::ChunkMessage,
    client::{
        RequestHandler, Tag,
        protocol::{Frame, FrameOf, Hello},
    },
    driver::{DriverError, Journal, SnapshotFile, TransferOutput, Transfers},
    rsm::{DatabaseEvent, Event, Format, ProtocolHalf, Work},
    wire,
};

/// The file with the newest [`FileWork::Note`](crate::driver::FileWork::Note).
pub const NOTE_FILE: &str = "incoming";
/// The minimum time for which a leader that is shutting down waits for a successor.
const HANDOVER_MIN_NS: u64 = 2_000_000_000;

/// A failure to serialize or export the state, which is reported to the next backup.
struct SnapshotFailure {
    /// The index that the snapshot was to include.
    index: LogIndex,
    reason: String,
}

/// The state and logic of one run of a server, without any I/O. `C` identifies a client connection.
///
/// Report events with [`Server::take`] and [`Server::step`], and then carry out each [`Todo`] that
/// [`Server::poll`] returns.
///
/// # Examples
///
/// ```
/// use raft_core::{Input, server::{Fact, Folder, MachineTask, Server, Todo, Who}};
/// use raft_core::{client::{Answer, Request, protocol::{Frame, Hello}}, rsm::{Plain, Response, Write}};
/// # use raft_core::{ClusterId, Configuration, GroupId, HardState, Incarnation, NodeId, Options};
/// # use raft_core::{client::{CallId, Tag}, driver::{Batch, Journal}, rsm::machines::{Counter, CounterCommand}};
/// # struct Disk(Vec<u8>);
/// # impl Folder for Disk {
/// #     type Error = Box<dyn std::error::Error>;
/// #     fn names(&mut self) -> Result<Vec<String>, Self::Error> { Ok(Vec::new()) }
/// #     fn read(&mut self, _: &str) -> Result<Vec<u8>, Self::Error> { Ok(Vec::new()) }
/// #     fn write(&mut self, batch: &Batch) -> Result<(), Self::Error> {
/// #         batch.pieces().for_each(|piece| self.0.extend(piece));
/// #         Ok(())
/// #     }
/// # }
/// # let me = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
/// # let journal = Journal::new(me, Configuration::new([NodeId(1)])?, 0x5eed);
/// # let (mut disk, hello) = (Disk(Vec::new()), Hello::default());
/// # let tag = Tag { call: CallId(1), attempt: 1 };
/// let machine = Plain(Counter::default());
/// let (mut server, mut machine) =
///     Server::start(Options::default(), 1 << 20, hello, journal, machine, &mut disk)?;
/// let mut answer = None;
/// while answer.is_none() {
///     let now = server.deadline().unwrap_or_default(); // a real server waits for this or an event
///     server.step(now, Input::Tick)?;
///     let add = Frame::Ask(tag, Request::Write(Write::Run(CounterCommand::Add(5))).into());
///     server.take(now, Fact::Said(Who::Client("Ann"), add))?;
///     while let Some(todo) = server.poll(now)? {
///         match todo {
///             Todo::Write(batch) => {
///                 disk.write(&batch)?; // typically on a disk thread
///                 server.take(now, Fact::Written(batch))?;
///             }
///             Todo::Machine(MachineTask::Run(job)) => {
///                 machine.run(job); // typically on a state machine thread
///                 let events = std::iter::from_fn(|| machine.poll()).collect();
///                 server.take(now, Fact::Machine(events, machine.report()))?;
///             }
///             Todo::Answer("Ann", Frame::Answer(_, given)) => {
///                 answer = Some(*given).filter(|given| matches!(given, Answer::Written(_)));
///             }
///             _ => {} // messages, snapshots and log lines
///         }
///     }
/// }
/// assert_eq!(answer, Some(Answer::Written(Response::Reply(5))));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Server<M: Format, C> {
    replica: ProtocolHalf<M>,
    journal: Journal,
    transfers: Transfers,
    handler: RequestHandler<M, (C, Tag)>,
    duplicates: Duplicates,
    downloads: Downloads,
    /// `None` for a state machine in memory until it needs its first export.
    exports: Option<Box<Exports>>,
    peers: wire::Peers,
    hello: Hello,
    own_addresses: OwnAddresses,
    /// Whether the greeting must be emitted even if the term has not changed.
    is_hello_stale: bool,
    bootstrap: Option<PendingBootstrap>,
    /// The snapshot that is being installed in the state machine.
    loading: Option<Box<SnapshotMeta>>,
    /// The index of the latest snapshot that was found to be corrupt.
    corrupt_snapshot: Option<LogIndex>,
    /// Whether the snapshot that replaces the corrupt one has yet to be requested.
    needs_replacement: bool,
    snapshot_failure: Option<SnapshotFailure>,
    /// The journal's count of discarded snapshot files when garbage was last removed.
    discards: u64,
    todo: VecDeque<Todo<M, C>>,
    counters: Counters,
    /// The maximum size of a piece of a backup, which must fit into a frame.
    piece_bytes_max: u32,
    /// Whether the driver has reported that the disk is nearly full.
    is_full: bool,
    /// Whether messages to peers are emitted without being encoded.
    emits_messages: bool,
    /// During a graceful shutdown, the time at which to stop even if this node is still the leader.
    retires_by: Option<Instant>,
}

impl<M: Format, C: Clone> Server<M, C> {
    /// Makes the server emit each [`Output::Send`] in a [`Todo::Tell`] instead of encoding it, so
    /// that the embedding program can choose its connection and encoding.
    pub const fn emit_messages(&mut self) {
        self.emits_messages = true;
    }

    /// Returns the server's Raft node.
    pub const fn node(&self) -> &Node {
        self.replica.node()
    }

    /// Returns the part of the replica that owns the Raft node, for requests that `Server` has no
    /// method for. Do not poll it directly; [`Server::poll`] does that.
    pub const fn replica_mut(&mut self) -> &mut ProtocolHalf<M> {
        &mut self.replica
    }

    /// Sets whether only commands that free space are accepted; see
    /// [`RequestHandler::set_out_of_space`].
    pub const fn set_out_of_space(&mut self, is_out_of_space: bool) {
        self.handler.set_out_of_space(is_out_of_space);
        self.replica.set_out_of_space(is_out_of_space);
    }

    /// Limits the entries that the node and a journal in a database cache without needing them. Both
    /// refer to the same payloads.
    #[doc(hidden)]
    pub fn limit_cache(&mut self, bytes_max: u64) {
        self.journal.set_cache_bytes(bytes_max);
        self.replica.shrink_cache(bytes_max);
    }

    /// Returns the journal, including changes that are not yet durable.
    pub const fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Returns the server's current greeting.
    pub const fn hello(&self) -> &Hello {
        &self.hello
    }

    /// Allocates a file name for snapshot data from an external source, such as the initial data
    /// for a bootstrap.
    ///
    /// # Errors
    /// Never fails on a server that has started.
    pub fn new_file(&mut self) -> Result<SnapshotFile, DriverError> {
        self.journal.new_stage().map(SnapshotFile)
    }

    /// Begins a graceful shutdown by transferring leadership, if this node is the leader. Keep
    /// running the server until [`Server::has_retired`] returns `true`.
    pub fn retire(&mut self, now: Instant) {
        let elections_ns = self.node().options().election_max_ns.saturating_mul(2);
        if self.retires_by.is_none() {
            self.retires_by = Some(now.plus(elections_ns.max(HANDOVER_MIN_NS)));
        }
        let _no_successor = self.replica.transfer(now, TransferRequest::default());
    }

    /// Whether the process may exit after [`Server::retire`]: this node no longer leads, or no node
    /// took over within two election timeouts (at least two seconds).
    pub fn has_retired(&self, now: Instant) -> bool {
        self.retires_by.is_some_and(|by| by <= now || self.node().role() != Role::Leader)
    }

    /// Returns when to next pass [`Input::Tick`] to [`Server::step`] and poll.
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline_with(self.node().deadline())
    }

    /// Returns the latest time up to which ticks may be delayed in order to send fewer heartbeats;
    /// see [`Node::deadline_without_heartbeats`].
    pub fn deadline_without_heartbeats(&self) -> Option<Instant> {
        self.deadline_with(self.node().deadline_without_heartbeats())
    }

    /// Returns when a leader needs a tick to record replicated time in its log, even if it is
    /// [quiescent](Server::is_quiescent). If that tick is withheld, a failover loses more time.
    pub fn clock_deadline(&self) -> Option<Instant> {
        self.replica.clock_deadline()
    }

    fn deadline_with(&self, node: Option<Instant>) -> Option<Instant> {
        let bootstrap = self.bootstrap.iter().map(|bootstrap| bootstrap.report_at);
        let due = node
            .into_iter()
            .chain(self.replica.clock_deadline())
            .chain(self.transfers.deadline())
            .chain(bootstrap)
            .chain(self.retires_by)
            .min();
        let Some(exports) = &self.exports else { return due };
        due.into_iter().chain(exports.deadline()).min()
    }

    /// Returns whether the node is [quiescent](Node::is_quiescent), no snapshot is being
    /// transferred or exported, no query or shutdown is in progress, and no session or timer of the
    /// state machine can expire.
    pub fn is_quiescent(&self) -> bool {
        self.replica.is_quiescent()
            && self.transfers.deadline().is_none()
            && self.retires_by.is_none()
            && self.exports.as_ref().is_none_or(|exports| exports.is_empty())
    }

    /// Passes an input directly to the node. Use this for inputs that have no [`Fact`], such as
    /// ticks and capacity reports.
    ///
    /// # Errors
    /// Returns [`Rejected`] if the node rejects the input, usually because it is stale. The node is
    /// unchanged.
    pub fn step(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        if let Input::Capacity(capacity) = input {
            self.is_full = capacity != Capacity::All;
        }
        self.replica.step(now, input)
    }

    /// Reports that a connection that carried chunks to `peer` has ended, as
    /// [`Transfers::connection_lost`] does. This causes no task, and changes no deadline.
    pub fn connection_lost(&mut self, now: Instant, peer: NodeId) {
        self.transfers.connection_lost(now, peer);
    }

    /// Processes an event. Several events may precede one [`Server::poll`], which batches their
    /// writes and messages.
    ///
    /// # Errors
    /// Returns [`Halted`] if the server cannot continue.
    pub fn take(&mut self, now: Instant, fact: Fact<M, C>) -> Result<(), Halted> {
        match fact {
            Fact::Said(Who::Node(node), frame) => self.on_peer_frame(now, node, frame),
            Fact::Said(Who::Client(to), frame) => self.on_client_frame(now, to, frame),
            Fact::Written(batch) => {
                for report in self.journal.synced(*batch)? {
                    self.step_or_ignore(now, report);
                }
                self.remove_garbage(now);
            }
            Fact::Machine(events, report) => return self.take_progress(now, events, report),
            Fact::Saved(file, save) if save.id == SnapshotId::EXPORT => {
                self.on_exported(now, file, *save);
            }
            Fact::NotSaved(SnapshotId::EXPORT) => self.on_export_failed(now),
            Fact::Saved(file, save) => match save.image.taken(save.id) {
                Some(taken) => {
                    increment(&mut self.counters.snapshots);
                    self.journal.snapshot_taken(file.0, save.meta, taken)?;
                }
                None => self.step_or_ignore(now, Input::SnapshotFailed(save.id)),
            },
            Fact::NotSaved(id) => self.step_or_ignore(now, Input::SnapshotFailed(id)),
            Fact::File(report) => {
                self.transfers.report(now, report);
                if let Some(file) = self.transfers.take_corrupt() {
                    self.on_corrupt_export(file);
                    self.replace_corrupt_snapshot(now, file);
                }
            }
        }

        self.take_replacement_snapshot(now);
        Ok(())
    }

    fn take_replacement_snapshot(&mut self, now: Instant) {
        if self.needs_replacement && self.corrupt_snapshot < Some(self.node().applied()) {
            self.needs_replacement = false;
            // The node declines if it already has or awaits a newer snapshot, and otherwise retries
            // until it has taken one.
            let _in_progress = self.replica.take_snapshot(now);
        }
    }

    /// Arranges for a new snapshot if the corrupt `file` holds the newest one.
    ///
    /// A new snapshot needs an applied entry after the corrupt one. A leader proposes such an entry
    /// itself, and a follower waits for it; see [`Server::propose_empty`]. Until then, a peer that
    /// needs the snapshot is sent an export of the state machine.
    pub fn replace_corrupt_snapshot(&mut self, now: Instant, file: SnapshotFile) {
        let newest = self.journal.snapshot().filter(|newest| newest.file() == Some(file));
        let Some(index) = newest.map(|newest| newest.meta.index()) else { return };

        if self.corrupt_snapshot != Some(index) {
            self.log(Remark::SnapshotCorrupt(file));
        }
        self.corrupt_snapshot = Some(index);
        self.needs_replacement = true;

        if self.node().last().index <= index {
            self.propose_empty(now);
        }
        self.take_replacement_snapshot(now);
    }

    /// Sends the newest snapshot to a member that needs it in place of corrupt entries; see
    /// [`Input::EntriesLost`]. This server need not lead. Does nothing if it has no snapshot with data.
    pub fn send_snapshot(&mut self, now: Instant, to: NodeId) {
        let node = self.node();
        let Some(meta) = node.snapshot().filter(|meta| meta.has_data_for(to)) else { return };

        let send = SendSnapshot {
            id: SnapshotId::ASKED_BY_PEER,
            to,
            to_incarnation: self.disk_of(to),
            term: node.term(),
            origin: node.origin(),
            from_disk: node.own_disk(),
            meta: meta.clone(),
        };
        self.start_transfer(now, send);
    }

    /// Returns whether a peer is transferring a snapshot to this server.
    pub fn is_receiving_snapshot(&self) -> bool {
        self.transfers.is_receiving()
    }

    fn start_transfer(&mut self, now: Instant, send: SendSnapshot) {
        if self.needs_export(&send.meta) {
            self.exports.get_or_insert_default().on_send(send);
        } else {
            self.transfers.send(now, send);
        }
    }

    /// Proposes an entry without a command. Returns `false` if the node rejects it, for example
    /// because it is not the leader.
    pub fn propose_empty(&mut self, now: Instant) -> bool {
        self.replica.write_empty(now).is_ok()
    }

    /// Returns the next task, or `None` if there is none until the next event.
    ///
    /// # Errors
    /// Returns [`Halted`] if the server cannot continue.
    pub fn poll(&mut self, now: Instant) -> Result<Option<Todo<M, C>>, Halted> {
        cancel_transfers_to_removed(&mut self.transfers, now, self.replica.node());

        loop {
            let term = self.node().term();
            let node_state = (self.node().origin(), term, self.node().snapshot_above());

            if let Some(todo) = self.todo.pop_front() {
                return Ok(Some(todo));
            } else if let Some(work) = self.replica.poll() {
                match work {
                    Work::Job(job) => return Ok(Some(Todo::Machine(MachineTask::Run(job)))),
                    Work::Output(output) => {
                        self.handler.on_output(&output);
                        self.on_output(now, output)?;
                    }
                }
            } else if let Some(((to, tag), answer)) = self.poll_answer() {
                return Ok(Some(Todo::Answer(to, Frame::Answer(tag, Box::new(answer)))));
            } else if let Some(output) = self.transfers.poll(now, node_state, &mut self.journal) {
                self.on_transfer_output(now, output);
            } else if self.discards != self.journal.discards() {
                // A node that waits for a snapshot writes no batch, and may need the space now.
                self.remove_garbage(now);
            } else if self.exports.is_some() && self.advance_exports(now) {
                continue;
            } else if self.is_hello_stale || self.hello.term != term {
                self.update_hello();
                return Ok(Some(Todo::Greet(self.hello.clone())));
            } else if let Some(missing) = self.poll_missing_members(now) {
                return Ok(Some(Todo::Say(Remark::AwaitsMembers(missing))));
            } else if !self.bootstrap_if_ready(now)? {
                // Emit the journal batch last, so that as many writes as possible share one sync.
                return Ok(self.journal.next_batch().map(|batch| Todo::Write(Box::new(batch))));
            }
        }
    }

    fn remove_garbage(&mut self, now: Instant) {
        self.discards = self.journal.discards();
        for file in self.downloads.release(now, self.journal.take_garbage()) {
            self.todo.push_back(Todo::File(FileTask::Remove(file.to_string())));
        }
    }

    /// Shuts the node down, and returns a final response for each client that is still waiting.
    /// Drop the server afterwards.
    pub fn end(&mut self, now: Instant) -> impl Iterator<Item = (C, FrameOf<M>)> + '_ {
        self.step_or_ignore(now, Input::Shutdown);
        while let Some(work) = self.replica.poll() {
            if let Work::Output(output) = work {
                self.handler.on_output(&output);
            }
        }

        self.handler.end();
        let answers = core::iter::from_fn(|| self.handler.poll());
        answers.map(|((to, tag), answer)| (to, Frame::Answer(tag, Box::new(answer))))
    }

    /// Passes an input to the node and ignores a rejection, which only means that the input was
    /// stale.
    fn step_or_ignore(&mut self, now: Instant, input: Input) {
        let _stale = self.replica.step(now, input);
    }

    fn log(&mut self, remark: Remark) {
        self.todo.push_back(Todo::Say(remark));
    }

    fn disk_of(&self, id: NodeId) -> Incarnation {
        known_disk(self.node(), &self.journal, id)
    }

    fn update_hello(&mut self) {
        self.hello.disks = known_disks(self.node(), &self.journal);
        self.hello.node = Some(self.node().id());
        self.hello.term = self.node().term();
        self.is_hello_stale = false;
    }

    fn on_peer_frame(&mut self, now: Instant, from: NodeId, frame: FrameOf<M>) {
        match frame {
            Frame::Hello(Hello { book, disks, term, .. }) => {
                self.merge_addresses(from, book, &|node| disks.contains_key(&node));
                if self.node().configuration_in_force_ref().is_blank() {
                    self.learn_incarnations(from, &disks, term > self.bootstrap_term());
                }
            }
            Frame::Book(book) => self.merge_addresses(from, book, &|_| false),
            Frame::Raft(bytes) => match self.peers.decode(bytes) {
                Ok(decoded) => {
                    // The node trusts the `from` field, so drop envelopes that do not match the
                    // connection's peer.
                    for envelope in decoded.into_iter().filter(|envelope| envelope.from == from) {
                        if self.step(now, Input::Receive(Box::new(envelope))).is_err() {
                            increment(&mut self.counters.misdirected);
                        }
                    }
                }
                Err(_) => increment(&mut self.counters.unreadable),
            },
            Frame::Chunk(bytes) => match ChunkMessage::decode(bytes) {
                Ok(message) => self.transfers.receive(now, from, message),
                Err(_) => increment(&mut self.counters.unreadable),
            },
            _ => increment(&mut self.counters.unreadable),
        }
    }

    /// Handles an event that the request handler has not consumed.
    fn on_event(&mut self, now: Instant, event: Event<M>) -> Result<(), Halted> {
        let todo = match event {
            Event::Output(output) => return self.on_output(now, output),
            Event::Save(save) => {
                self.snapshot_failure = None;
                Todo::File(FileTask::Save(self.new_file()?, save))
            }
            Event::Database(DatabaseEvent::Committed(id, meta)) => {
                let taken = SnapshotTaken {
                    id,
                    digest: SnapshotMeta::CHECKPOINT_DIGEST,
                    size_bytes: SnapshotMeta::CHECKPOINT_SIZE_BYTES,
                };
                // A checkpoint has no file, so nothing is stored under this id.
                let stage = self.journal.new_stage()?;
                return Ok(self.journal.snapshot_taken(stage, *meta, taken)?);
            }
            Event::Database(DatabaseEvent::NotExported) => {
                self.on_export_failed(now);
                return Ok(());
            }
            Event::Load(meta) => {
                // If a newer snapshot has replaced this one, its install follows.
                let Some(stored) = self.journal.snapshot_of(&meta) else { return Ok(()) };
                let file = stored.file();
                self.loading = Some(meta.clone());
                Todo::Machine(MachineTask::Install(meta, file))
            }
            event => {
                self.on_machine_fault(&event);
                Todo::Tell(event)
            }
        };

        self.todo.push_back(todo);
        Ok(())
    }

    /// Logs `event` if it reports a fault of the state machine other than a failed query, and
    /// remembers a failed snapshot.
    fn on_machine_fault(&mut self, event: &Event<M>) {
        match event {
            Event::Stopped(why) => self.log(Remark::MachineStopped(Box::new(why.clone()))),
            Event::Unwritable(why) => {
                let index = self.node().applied();
                self.snapshot_failure = Some(SnapshotFailure { index, reason: why.to_string() });
                self.log(Remark::Unwritable(*why));
            }
            Event::NeverReadable(index) => self.log(Remark::NeverReadable(*index)),
            _ => {}
        }
    }

    fn on_output(&mut self, now: Instant, output: Output) -> Result<(), Halted> {
        match output {
            Output::Persist(write) => self.journal.write(&write)?,
            Output::CompactTo(index) => self.journal.compact_to(index)?,
            Output::ReadEntries(request) => match self.journal.evicted(&request) {
                Some(request) => {
                    self.todo.push_back(Todo::Tell(Event::Output(Output::ReadEntries(request))));
                }
                None => self.step_or_ignore(now, self.journal.answer(&request)),
            },
            Output::Send(message) if !self.emits_messages => {
                let mut bytes = Vec::new();
                // Drop a message that the peer's wire version cannot express. That is as safe as
                // any message loss.
                if self.peers.encode(&message, &mut bytes).is_ok() {
                    self.todo.push_back(Todo::Send(message.to, Frame::Raft(bytes.into())));
                }
            }
            Output::SendSnapshot(send) => self.start_transfer(now, *send),
            Output::DiscardSnapshot(stage) => self.journal.discard(stage),
            Output::Halted(reason) => return Err(Halted::Node(reason)),
            // The server has no duty for these, and passes them on to its driver.
            Output::Send(_)
            | Output::Apply(_)
            | Output::TakeSnapshot { .. }
            | Output::InstallSnapshot(_)
            | Output::Admitted { .. }
            | Output::Outcome { .. }
            | Output::OperationEnded { .. }
            | Output::ReadReady { .. }
            | Output::ReadFailed { .. }
            | Output::RoleChanged { .. }
            | Output::ConfigChanged(_)
            | Output::LifecycleChanged { .. }
            | Output::Note(_) => {
                self.on_status_change(&output);
                self.todo.push_back(Todo::Tell(Event::Output(output)));
            }
        }
        Ok(())
    }

    /// Logs a change of role, membership or lifecycle, and announces a new membership to peers.
    fn on_status_change(&mut self, output: &Output) {
        let me = self.node().id();
        match output {
            Output::RoleChanged { role, term } => {
                self.log(Remark::Role { node: me, role: *role, term: *term })
            }
            Output::ConfigChanged(change) => {
                self.is_hello_stale = true;
                self.share_book_if_full();
                self.log(Remark::Members(change.configuration.members().into()));
            }
            Output::LifecycleChanged { lifecycle, reason } => {
                self.log(Remark::Lifecycle { node: me, lifecycle: *lifecycle, reason: *reason });
                // A node that can vote only waits for a snapshot.
                if *lifecycle == Lifecycle::Quarantined && !self.node().can_vote() {
                    self.log(Remark::DataLost);
                }
            }
            _ => {}
        }
    }

    fn on_transfer_output(&mut self, now: Instant, output: TransferOutput) {
        match output {
            TransferOutput::Send { to, message } => {
                self.todo.push_back(Todo::Send(to, Frame::Chunk(message.encode())));
            }
            TransferOutput::File(work) => self.todo.push_back(Todo::File(FileTask::Transfer(work))),
            TransferOutput::Tell(input) => self.step_or_ignore(now, input),
            TransferOutput::Received(snapshot) => {
                let stage = snapshot.stage;
                if self.step(now, Input::SnapshotReceived(snapshot)).is_err() {
                    self.journal.discard(stage);
                }
            }
        }
    }
}

/// Returns the disk incarnation that `node` knows for `id`, which may be itself, or 0 if unknown.
fn known_disk(node: &Node, journal: &Journal, id: NodeId) -> Incarnation {
    let own = journal.log().hard_state();
    if own.node == id { own.incarnation } else { node.configuration_in_force_ref().incarnation(id) }
}

/// Returns the disk incarnations that `node` knows for the members and for itself.
fn known_disks(node: &Node, journal: &Journal) -> BTreeMap<NodeId, Incarnation> {
    let mut known = node.configuration_in_force_ref().members();
    known.push(node.id());
    known.into_iter().map(|id| (id, known_disk(node, journal, id))).collect()
}

#[inline]
fn cancel_transfers_to_removed(transfers: &mut Transfers, now: Instant, node: &Node) {
    transfers.cancel_for_removed(now, |to| {
        !node.configuration_in_force_ref().is_member(to)
            && node.peers().all(|progress| progress.peer != to)
    });
}
