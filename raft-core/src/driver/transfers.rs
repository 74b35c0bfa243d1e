//! Transfers: all snapshots on their way from and to one node, in chunks.
//!
//! Which transfers there are, what ends them, which file holds what a peer is sent: that is the same
//! for every driver that uses [`crate::chunk`]. What is left to it is to carry messages and to read
//! and write files. Thesis §5.1.

use alloc::{boxed::Box, vec::Vec};
use core::mem::replace;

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

/// What the transfers ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum TransferOutput {
    /// Send this to the transfers of another node; it may get lost.
    Send {
        /// To whom.
        to: NodeId,
        /// What.
        message: ChunkMessage,
    },
    /// Do something with a file, one after the other, and report it.
    File(FileWork),
    /// Tell the node how a transfer to a peer ended.
    Tell(Input),
    /// Tell the node [`Input::SnapshotReceived`]. If it refuses, [`Journal::discard`] the stage.
    Received(Box<ReceivedSnapshot>),
}

/// Work with files.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum FileWork {
    /// Read a part; then [`FileReport::Read`].
    Read {
        /// For the transfer to this peer.
        to: NodeId,
        /// Which file.
        file: SnapshotFile,
        /// Where the part begins.
        offset: u64,
        /// How long it is.
        len: u32,
    },
    /// Keep this note in the place of the last one, so that a transfer goes on after a restart: see
    /// [`Partial::resume`]. Nothing is reported.
    Note(Bytes),
    /// Write a part, and make the file if it is not there; then [`FileReport::Written`].
    Write {
        /// Which file.
        file: SnapshotFile,
        /// Where the part begins.
        offset: u64,
        /// The part.
        bytes: Bytes,
    },
    /// Make the file durable; then [`FileReport::Finished`].
    Finish(SnapshotFile),
}

impl FileWork {
    /// What to report of it. `done` holds what was read, or nothing for other work; it is `None` if the
    /// work failed.
    #[must_use]
    pub fn report(self, done: Option<Bytes>) -> Option<FileReport> {
        Some(match (self, done) {
            (Self::Note(_), _) => return None, // without it a transfer begins anew after a restart
            (Self::Read { to, offset, .. }, bytes) => FileReport::Read { to, offset, bytes },
            (Self::Write { file, .. } | Self::Finish(file), None) => FileReport::Failed(file),
            (Self::Write { file, offset, bytes }, Some(_)) => {
                FileReport::Written(file, offset.saturating_add(bytes.len() as u64))
            }
            (Self::Finish(file), Some(_)) => FileReport::Finished(file),
        })
    }
}

/// What became of it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum FileReport {
    /// A part was read.
    Read {
        /// For the transfer to this peer.
        to: NodeId,
        /// Where it begins.
        offset: u64,
        /// The part; `None` if the file is gone, as after a newer snapshot.
        bytes: Option<Bytes>,
    },
    /// The file is written up to here.
    Written(SnapshotFile, u64),
    /// It is durable.
    Finished(SnapshotFile),
    /// It cannot be written, or not be made durable.
    Failed(SnapshotFile),
}

/// All transfers of one node, in one boot.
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
/// // In the loop: tell it what the node wants and what peers say, then do what it asks for.
/// # let output = Output::DiscardSnapshot(StageId(0));
/// if let Output::SendSnapshot(send) = output {
///     transfers.send(now, *send);
/// }
/// while let Some(output) =
///     transfers.poll(now, (node.origin(), node.term(), node.snapshot_above()), &mut journal)
/// {
///     match output {
///         TransferOutput::Send { to, message } => { /* into a socket */ }
///         TransferOutput::File(work) => { /* then `transfers.report(now, …)` */ }
///         TransferOutput::Tell(input) => drop(node.step(now, input)),
///         TransferOutput::Received(snapshot) => {
///             let stage = snapshot.stage;
///             if node.step(now, Input::SnapshotReceived(snapshot)).is_err() {
///                 journal.discard(stage);
///             }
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
    /// What of the node the receiver was last told.
    known: Option<(Origin, Term, LogIndex)>,
    /// How often the journal had discarded data by then.
    #[cfg_attr(feature = "serde", serde(default))]
    discards: u64,
    /// The file that each sender reads.
    #[cfg_attr(feature = "serde", serde(default))]
    sources: Vec<Source>,
    /// A snapshot file that could not be read or does not match its digest.
    #[cfg_attr(feature = "serde", serde(default))]
    corrupt: Option<SnapshotFile>,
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
    /// Takes in a part of the file. Returns `false` if the file has turned out to be corrupt.
    fn verify(&mut self, offset: u64, bytes: Option<&Bytes>) -> bool {
        let Some(bytes) = bytes else { return false };
        if offset != self.digest.len_bytes() {
            return true; // a retransmission, or a transfer that resumed in the middle
        }
        self.digest.update(bytes);
        self.digest.len_bytes() < self.meta.size_bytes || self.digest.finish() == self.meta.digest
    }
}

impl Transfers {
    /// None yet, at this node in this boot. `stages` is what [`Journal::new_stages`] gives, `part` what
    /// an earlier boot received of a snapshot.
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
        }
    }

    /// When to poll again at the latest.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let senders = self.senders.iter().filter_map(ChunkSender::deadline);
        senders.chain(self.receiver.deadline()).min()
    }

    /// The node wants a peer to have its newest snapshot ([`crate::Output::SendSnapshot`]).
    pub fn send(&mut self, now: Instant, send: SendSnapshot) {
        // Asked for again in the same term, a transfer just goes on.
        self.senders.retain(|sender| sender.to() != send.to || sender.stream().term == send.term);
        if self.senders.iter().all(|sender| sender.to() != send.to) {
            let (to, meta, digest) = (send.to, send.meta.clone(), SnapshotDigest::new());
            self.sources.retain(|source| source.to != to);
            self.sources.push(Source { to, meta, file: None, digest });
            self.senders.push(ChunkSender::new(self.options, self.me, send, now));
        }
    }

    /// The transfers of another node said something.
    pub fn receive(&mut self, now: Instant, from: NodeId, message: ChunkMessage) {
        if message.stream().leader == self.me {
            self.step_sender(now, from, SenderInput::Message(message));
        } else {
            self.receiver.step(now, ReceiverInput::Message { from, message });
        }
    }

    /// Work with a file was done, or failed.
    pub fn report(&mut self, now: Instant, report: FileReport) {
        let input = match report {
            FileReport::Read { to, offset, bytes } => {
                let source = self.sources.iter_mut().find(|source| source.to == to);
                if let Some(source) = source
                    && !source.verify(offset, bytes.as_ref())
                {
                    self.corrupt = source.file;
                }
                let read = |bytes| SenderInput::Read { offset, bytes };
                return self.step_sender(now, to, bytes.map_or(SenderInput::ReadFailed, read));
            }
            FileReport::Written(SnapshotFile(stage), upto) => {
                ReceiverInput::Written { stage, upto }
            }
            FileReport::Finished(SnapshotFile(stage)) => ReceiverInput::Finished { stage },
            FileReport::Failed(SnapshotFile(stage)) => ReceiverInput::WriteFailed { stage },
        };
        self.receiver.step(now, input);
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

    /// The next piece of work, as the node and its journal stand now: the node's [`origin`], its term, and
    /// what a snapshot must be [above] to be of use.
    ///
    /// [`origin`]: crate::Node::origin
    /// [above]: crate::Node::snapshot_above
    pub fn poll(
        &mut self,
        now: Instant,
        (origin, term, commit): (Origin, Term, LogIndex),
        journal: &mut Journal,
    ) -> Option<TransferOutput> {
        for source in self.sources.iter_mut().filter(|source| source.file.is_none()) {
            source.file = journal.snapshot_of(&source.meta).and_then(StoredSnapshot::file);
        }
        journal.set_sending(self.sources.iter().filter_map(|source| source.file));
        let known = (origin, term, commit);
        // What the node threw away is said again to be missing, or it would never come again.
        let has_discarded = replace(&mut self.discards, journal.discards()) != self.discards;
        if self.known.replace(known) != Some(known) || has_discarded {
            self.receiver.step(now, ReceiverInput::Known { origin, term, commit });
        }
        self.receiver.step(now, ReceiverInput::Tick);
        while let Some(output) = self.receiver.poll() {
            return Some(match output {
                ReceiverOutput::Send { to, message } => TransferOutput::Send { to, message },
                ReceiverOutput::Open { stage, meta } => {
                    TransferOutput::File(FileWork::Note(note(stage, &meta)))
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
                            sender.step(now, SenderInput::ReadFailed); // a newer one took its place
                            continue;
                        };
                        TransferOutput::File(FileWork::Read { to, file, offset, len })
                    }
                    SenderOutput::Sent(id) => TransferOutput::Tell(Input::SnapshotSent(id)),
                    SenderOutput::Failed(id, failure) => {
                        TransferOutput::Tell(Input::SnapshotSendFailed { id, failure })
                    }
                });
            }
        }
        self.senders.retain(|sender| !sender.has_ended());
        self.sources.retain(|source| self.senders.iter().any(|sender| sender.to() == source.to));
        journal.set_sending(self.sources.iter().filter_map(|source| source.file));
        None
    }
}

/// Number and description of a snapshot that comes in.
fn note(StageId(stage): StageId, meta: &SnapshotMeta) -> Bytes {
    [&stage.to_le_bytes()[..], &meta.encode()].concat().into()
}

impl Partial {
    /// What an earlier boot received of a snapshot: from the last [`FileWork::Note`], and the data
    /// that `read` finds in the file. Tell [`Journal::keep`] of it before [`Journal::found`].
    pub fn resume(note: &[u8], read: impl FnOnce(SnapshotFile) -> Option<Vec<u8>>) -> Option<Self> {
        let (stage, meta) = note.split_first_chunk()?;
        let stage = StageId(u64::from_le_bytes(*stage));
        let meta = SnapshotMeta::decode(meta.to_vec().into()).ok()?;
        let mut digest = SnapshotDigest::new();
        digest.update(&read(SnapshotFile(stage))?);
        (digest.len_bytes() <= meta.size_bytes).then_some(Self { stage, meta, digest })
    }
}
