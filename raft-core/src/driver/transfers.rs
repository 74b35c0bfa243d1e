//! Management of all chunked snapshot transfers to and from one node (thesis §5.1).
//!
//! This module starts and ends the senders and the receiver of [`crate::chunk`], and maps their
//! reads and writes to the journal's snapshot files. The driver only carries messages and performs
//! the file I/O.

use alloc::{boxed::Box, vec::Vec};

use bytes::Bytes;

use super::{Journal, SnapshotFile, StoredSnapshot};
use crate::{
    chunk::{
        ChunkMessage, ChunkOptions, ChunkReceiver, ChunkSender, Partial, ReceiverInput,
        ReceiverOutput, SenderInput, SenderOutput,
    },
    input::Input,
    output::SendSnapshot,
    snapshot::{ReceivedSnapshot, chunk::SnapshotDigest, meta::SnapshotMeta},
    types::{BootId, Instant, LogIndex, NodeId, Origin, StageId, Term},
};

/// Work that [`Transfers`] asks the driver to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum TransferOutput {
    /// Send a message to another node, which passes it to [`Transfers::receive`]. It may be
    /// dropped.
    Send {
        /// The node to send the message to.
        to: NodeId,
        /// The message to send.
        message: ChunkMessage,
    },
    /// Perform this file operation after all earlier ones, and pass the result to
    /// [`Transfers::report`].
    File(FileWork),
    /// Pass this input, the result of an outgoing transfer, to the node.
    Tell(Input),
    /// Pass this snapshot to the node as [`Input::SnapshotReceived`]. Use [`Journal::step`], which
    /// discards the stored data if the node rejects it.
    Received(Box<ReceivedSnapshot>),
}

/// A file operation for a snapshot transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum FileWork {
    /// Read a range of a file, and report [`FileReport::Read`].
    Read {
        /// The peer that the data is for.
        to: NodeId,
        /// The file to read.
        file: SnapshotFile,
        /// The byte offset at which to start.
        offset: u64,
        /// The number of bytes to read.
        len: u32,
    },
    /// Store these bytes in place of the previous note, so that [`Partial::resume`] can continue
    /// the incoming transfer after a restart. No report is needed.
    Note(Bytes),
    /// Write a range of a file, creating the file if necessary, and report [`FileReport::Written`].
    Write {
        /// The file to write.
        file: SnapshotFile,
        /// The byte offset at which to start.
        offset: u64,
        /// The data to write.
        bytes: Bytes,
    },
    /// Make the file durable, and report [`FileReport::Finished`].
    Finish(SnapshotFile),
}

impl FileWork {
    /// Builds the report for this operation, or returns `None` if it needs none.
    ///
    /// Pass `Some` with the data for a successful read, `Some` with any bytes for another
    /// successful operation, and `None` for a failure.
    #[must_use]
    pub fn report(self, done: Option<Bytes>) -> Option<FileReport> {
        Some(match (self, done) {
            // Losing a note only makes the transfer start over after a restart.
            (Self::Note(_), _) => return None,
            (Self::Read { to, offset, .. }, bytes) => FileReport::Read { to, offset, bytes },
            (Self::Write { file, .. } | Self::Finish(file), None) => FileReport::Failed(file),
            (Self::Write { file, offset, bytes }, Some(_)) => {
                FileReport::Written(file, offset.saturating_add(bytes.len() as u64))
            }
            (Self::Finish(file), Some(_)) => FileReport::Finished(file),
        })
    }
}

/// The result of a [`FileWork`] operation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum FileReport {
    /// A read has completed or failed.
    Read {
        /// The peer that the data is for.
        to: NodeId,
        /// The byte offset of the read.
        offset: u64,
        /// The data, or `None` if it could not be read, for example because a newer snapshot
        /// replaced the file.
        bytes: Option<Bytes>,
    },
    /// The file has been written up to this byte offset.
    Written(SnapshotFile, u64),
    /// The file is durable.
    Finished(SnapshotFile),
    /// The file could not be written or synced.
    Failed(SnapshotFile),
}

/// The incoming and outgoing snapshot transfers of one node during one boot.
///
/// # Examples
///
/// ```
/// use raft_core::{Output, driver::{FileReport, FileWork, TransferOutput, Transfers}, chunk::ChunkOptions};
/// # use raft_core::{driver::Journal, *};
/// # let me = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
/// # let mut journal = Journal::new(me, Configuration::new([NodeId(1)])?, 1);
/// # let batch = journal.next_batch().unwrap();
/// # journal.synced(batch)?;
/// # let boot = journal.boot()?;
/// # let (boot_id, now) = (boot.boot_id, Instant(0));
/// # let mut node = Node::boot(Options::default(), boot, now)?;
/// let mut transfers =
///     Transfers::new(ChunkOptions::default(), (node.id(), boot_id), journal.new_stages()?, None);
/// // In the driver loop, pass in the node's requests and peers' messages, and then poll.
/// # let output = Output::DiscardSnapshot(StageId(0));
/// if let Output::SendSnapshot(send) = output {
///     transfers.send(now, *send);
/// }
/// while let Some(output) =
///     transfers.poll(now, (node.origin(), node.term(), node.snapshot_above()), &mut journal)
/// {
///     match output {
///         TransferOutput::Send { to, message } => { /* write to a socket */ }
///         TransferOutput::File(work) => { /* then `transfers.report(now, …)` */ }
///         TransferOutput::Tell(input) => drop(node.step(now, input)),
///         TransferOutput::Received(snapshot) => {
///             let _rejected = journal.step(&mut node, now, Input::SnapshotReceived(snapshot));
///         }
///     }
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Transfers {
    options: ChunkOptions,
    me: NodeId,
    receiver: ChunkReceiver,
    senders: Vec<ChunkSender>,
    /// The node's origin, term and minimum snapshot index as last passed to the receiver.
    known: Option<(Origin, Term, LogIndex)>,
    /// The journal's discard count at the last poll.
    #[cfg_attr(feature = "serde", serde(default))]
    discards: u64,
    /// The file that each sender reads.
    #[cfg_attr(feature = "serde", serde(default))]
    sources: Vec<Source>,
    /// A snapshot file that could not be read or does not match its digest.
    #[cfg_attr(feature = "serde", serde(default))]
    corrupt: Option<SnapshotFile>,
    /// The reads that have not been reported yet, oldest first. A report does not name its file,
    /// and may arrive after a transfer of another file to the same peer has begun.
    #[cfg_attr(feature = "serde", serde(default))]
    reads: Vec<PendingRead>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct PendingRead {
    to: NodeId,
    offset: u64,
    file: SnapshotFile,
}

/// The snapshot that is being sent to one peer. The journal keeps its file until the transfer ends,
/// because a transfer that restarted with each newer snapshot might never finish.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Source {
    to: NodeId,
    meta: SnapshotMeta,
    /// The file, once it has been looked up in the journal.
    file: Option<SnapshotFile>,
    /// The digest of the file's prefix that has been read so far.
    digest: SnapshotDigest,
}

impl Source {
    /// Adds the result of a read to the digest. Returns `false` if the read has failed, or if it
    /// completes the file and the digest does not match.
    fn update_digest(&mut self, offset: u64, bytes: Option<&Bytes>) -> bool {
        let Some(bytes) = bytes else { return false };
        if offset != self.digest.len_bytes() {
            return true; // a retransmission, or a transfer that resumed in the middle
        }
        self.digest.update(bytes);
        self.digest.len_bytes() < self.meta.size_bytes || self.digest.finish() == self.meta.digest
    }
}

impl Transfers {
    /// Creates the transfer state for node `me` in boot `boot`. `stages` is the result of
    /// [`Journal::new_stages`], and `part` is a partial snapshot left by an earlier boot.
    #[must_use]
    pub fn new(
        options: ChunkOptions,
        (me, boot): (NodeId, BootId),
        stages: u64,
        part: Option<Partial>,
    ) -> Self {
        let receiver = ChunkReceiver::new(options, boot, stages, part);
        Self {
            options,
            me,
            receiver,
            senders: Vec::new(),
            known: None,
            discards: 0,
            sources: Vec::new(),
            corrupt: None,
            reads: Vec::new(),
        }
    }

    /// Lowers the size of the chunks that this node sends. It still accepts larger ones, because
    /// other nodes may have other limits.
    #[cfg(feature = "rsm")]
    pub(crate) fn sending_at_most(mut self, chunk_bytes: u32) -> Self {
        self.options.chunk_bytes = self.options.chunk_bytes.min(chunk_bytes.max(1));
        self
    }

    /// Returns the time at which to poll again, or `None` if no timer is running.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let senders = self.senders.iter().filter_map(ChunkSender::deadline);
        senders.chain(self.receiver.deadline()).min()
    }

    /// Starts the transfer that an [`crate::Output::SendSnapshot`] requests, unless one to that
    /// peer is already running in the same term.
    pub fn send(&mut self, now: Instant, send: SendSnapshot) {
        self.send_file(now, send, None);
    }

    /// Returns whether a transfer to the peer of `send` is running in the term of `send`.
    #[cfg(feature = "rsm")]
    pub(crate) fn is_sending(&self, send: &SendSnapshot) -> bool {
        self.senders
            .iter()
            .any(|sender| sender.to() == send.to && sender.stream().term == send.term)
    }

    #[cfg(feature = "rsm")]
    pub(crate) fn is_receiving(&self) -> bool {
        self.receiver.progress().is_some()
    }

    #[cfg(feature = "rsm")]
    pub(crate) fn is_reading(&self, file: SnapshotFile) -> bool {
        self.sources.iter().any(|source| source.file == Some(file))
    }

    /// Cancels the transfers to the nodes that the leader has removed and no longer replicates to.
    #[cfg(feature = "rsm")]
    pub(crate) fn cancel_for_removed(&mut self, now: Instant, is_removed: impl Fn(NodeId) -> bool) {
        for sender in &mut self.senders {
            if is_removed(sender.to()) {
                sender.step(now, SenderInput::Cancel);
            }
        }
    }

    /// Starts a transfer like [`Transfers::send`]. Without a `file`, the journal supplies it.
    pub(crate) fn send_file(
        &mut self,
        now: Instant,
        send: SendSnapshot,
        file: Option<SnapshotFile>,
    ) {
        // Replace only a transfer from another term. A repeated request continues the existing one.
        self.senders.retain(|sender| sender.to() != send.to || sender.stream().term == send.term);
        if self.senders.iter().all(|sender| sender.to() != send.to) {
            let to = send.to;
            let meta = send.meta.clone();
            let digest = SnapshotDigest::new();
            self.sources.retain(|source| source.to != to);
            self.sources.push(Source { to, meta, file, digest });
            self.senders.push(ChunkSender::new(self.options, self.me, send, now));
        }
    }

    /// Processes a transfer message from node `from`.
    pub fn receive(&mut self, now: Instant, from: NodeId, message: ChunkMessage) {
        if message.stream().leader == self.me {
            self.step_sender(now, from, SenderInput::Message(message));
        } else {
            self.receiver.step(now, ReceiverInput::Message { from, message });
        }
    }

    /// Reports that a connection that carried chunks to `peer` has ended, so that the transfer does
    /// not wait for those that were in flight.
    pub fn connection_lost(&mut self, now: Instant, peer: NodeId) {
        self.step_sender(now, peer, SenderInput::ConnectionLost);
    }

    /// Processes the result of a file operation.
    pub fn report(&mut self, now: Instant, report: FileReport) {
        let input = match report {
            FileReport::Read { to, offset, bytes } => {
                self.on_read(now, to, offset, bytes);
                return;
            }
            FileReport::Written(SnapshotFile(stage), upto) => {
                ReceiverInput::Written { stage, upto }
            }
            FileReport::Finished(SnapshotFile(stage)) => ReceiverInput::Finished { stage },
            FileReport::Failed(SnapshotFile(stage)) => ReceiverInput::WriteFailed { stage },
        };
        self.receiver.step(now, input);
    }

    /// Verifies the result of a read, and passes it to the sender for peer `to`.
    fn on_read(&mut self, now: Instant, to: NodeId, offset: u64, bytes: Option<Bytes>) {
        let file = self.take_pending_read(to, offset);
        let Some(source) = self.sources.iter_mut().find(|source| source.to == to) else { return };
        if file.is_some() && source.file != file {
            return; // The read belongs to an earlier transfer.
        }

        let is_intact = source.update_digest(offset, bytes.as_ref());
        if !is_intact {
            self.corrupt = source.file;
        }

        let input = match bytes {
            Some(bytes) => SenderInput::Read { offset, bytes },
            None => SenderInput::ReadFailed,
        };
        self.step_sender(now, to, input);
    }

    /// Removes the oldest pending read at `offset` for peer `to`, and returns its file.
    fn take_pending_read(&mut self, to: NodeId, offset: u64) -> Option<SnapshotFile> {
        let position = self.reads.iter().position(|read| read.to == to && read.offset == offset)?;
        Some(self.reads.remove(position).file)
    }

    /// Returns a snapshot file that a transfer could not read or that does not match its digest.
    ///
    /// No peer can catch up from such a file, so take a new snapshot and notify the operator.
    pub const fn take_corrupt(&mut self) -> Option<SnapshotFile> {
        self.corrupt.take()
    }

    fn step_sender(&mut self, now: Instant, to: NodeId, input: SenderInput) {
        if let Some(sender) = self.senders.iter_mut().find(|sender| sender.to() == to) {
            sender.step(now, input);
        }
    }

    /// Returns the next piece of work, if any. Pass the node's current [`origin`], its term, and
    /// the index that a snapshot must be [above] to be useful.
    ///
    /// [`origin`]: crate::Node::origin
    /// [above]: crate::Node::snapshot_above
    pub fn poll(
        &mut self,
        now: Instant,
        (origin, term, snapshot_above): (Origin, Term, LogIndex),
        journal: &mut Journal,
    ) -> Option<TransferOutput> {
        for source in self.sources.iter_mut().filter(|source| source.file.is_none()) {
            source.file = journal.snapshot_of(&source.meta).and_then(StoredSnapshot::file);
        }
        journal.set_sending(self.sources.iter().filter_map(|source| source.file));

        // Refresh the receiver after a discard too, or it would keep reporting the discarded
        // snapshot as done.
        let known = Some((origin, term, snapshot_above));
        if self.known != known || self.discards != journal.discards() {
            self.known = known;
            self.discards = journal.discards();
            self.receiver.step(now, ReceiverInput::Known { origin, term, commit: snapshot_above });
        }

        if let Some(output) = self.poll_receiver(now, journal) {
            return Some(output);
        }
        if let Some(output) = self.poll_senders(now, term) {
            return Some(output);
        }

        self.senders.retain(|sender| !sender.has_ended());
        self.sources.retain(|source| self.senders.iter().any(|sender| sender.to() == source.to));
        journal.set_sending(self.sources.iter().filter_map(|source| source.file));
        None
    }

    fn poll_receiver(&mut self, now: Instant, journal: &mut Journal) -> Option<TransferOutput> {
        self.receiver.step(now, ReceiverInput::Tick);

        while let Some(output) = self.receiver.poll() {
            return Some(match output {
                ReceiverOutput::Send { to, message } => TransferOutput::Send { to, message },
                ReceiverOutput::Open { stage, meta } => {
                    TransferOutput::File(FileWork::Note(encode_note(stage, &meta)))
                }
                ReceiverOutput::Write { stage, offset, bytes } => {
                    TransferOutput::File(FileWork::Write {
                        file: SnapshotFile(stage),
                        offset,
                        bytes,
                    })
                }
                ReceiverOutput::Finish { stage } => {
                    TransferOutput::File(FileWork::Finish(SnapshotFile(stage)))
                }
                ReceiverOutput::Received(snapshot) => TransferOutput::Received(snapshot),
                ReceiverOutput::Discard(stage) => {
                    journal.discard(stage);
                    continue;
                }
            });
        }
        None
    }

    fn poll_senders(&mut self, now: Instant, term: Term) -> Option<TransferOutput> {
        for sender in &mut self.senders {
            sender.step(now, SenderInput::Term(term));
            sender.step(now, SenderInput::Tick);

            let to = sender.to();
            while let Some(output) = sender.poll() {
                return Some(match output {
                    SenderOutput::Send(message) => TransferOutput::Send { to, message },
                    SenderOutput::Read { offset, len } => {
                        let source = self.sources.iter().find(|source| source.to == to);
                        let Some(file) = source.and_then(|source| source.file) else {
                            // A newer snapshot has replaced the one being sent.
                            sender.step(now, SenderInput::ReadFailed);
                            continue;
                        };
                        self.reads.push(PendingRead { to, offset, file });
                        TransferOutput::File(FileWork::Read { to, file, offset, len })
                    }
                    SenderOutput::Sent(id) => TransferOutput::Tell(Input::SnapshotSent(id)),
                    SenderOutput::Failed(id, failure) => {
                        TransferOutput::Tell(Input::SnapshotSendFailed { id, failure })
                    }
                });
            }
        }
        None
    }
}

/// Encodes the metadata of an incoming snapshot, preceded by the id under which its data is stored.
fn encode_note(StageId(stage): StageId, meta: &SnapshotMeta) -> Bytes {
    [&stage.to_le_bytes()[..], &meta.encode()].concat().into()
}

impl Partial {
    /// Restores a partly received snapshot from the last [`FileWork::Note`] and the file contents
    /// that `read` returns. Returns `None` if either is missing or invalid.
    ///
    /// Pass the stage to [`Journal::keep`] before calling [`Journal::found`].
    pub fn resume(note: &[u8], read: impl FnOnce(SnapshotFile) -> Option<Vec<u8>>) -> Option<Self> {
        Self::resume_from_digest(note, |file| {
            let mut digest = SnapshotDigest::new();
            digest.update(&read(file)?);
            Some(digest)
        })
    }

    /// Does the same as [`Partial::resume`], but needs only the digest of the file's contents.
    pub(crate) fn resume_from_digest(
        note: &[u8],
        digest_of: impl FnOnce(SnapshotFile) -> Option<SnapshotDigest>,
    ) -> Option<Self> {
        let (stage, meta) = note.split_first_chunk()?;
        let stage = StageId(u64::from_le_bytes(*stage));
        let meta = SnapshotMeta::decode(meta.to_vec().into()).ok()?;
        let digest = digest_of(SnapshotFile(stage))?;
        (digest.len_bytes() <= meta.size_bytes).then_some(Self { stage, meta, digest })
    }
}
