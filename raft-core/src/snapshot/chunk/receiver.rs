//! The receiving side of chunked snapshot transfers (thesis §5.1).
//!
//! A receiver handles one transfer at a time. It buffers a few out-of-order chunks, hashes and
//! writes chunks in order, and acknowledges only what has been written. The digest is verified at
//! the end. Partial data is kept when a transfer is interrupted, so a later offer of the same
//! snapshot, even from another leader, resumes from there.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
};
use core::mem::take;

use bytes::Bytes;

use super::{ChunkMessage, ChunkOptions, ChunkRefusal, SnapshotDigest, StreamId};
use crate::{
    base::rng::mix,
    snapshot::{ReceivedSnapshot, meta::SnapshotMeta},
    types::{BootId, ClusterId, Instant, LogIndex, NodeId, Origin, StageId, Term},
};

/// An event for [`ChunkReceiver::step`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ReceiverInput {
    /// Advances the idle timer. Send it at [`ChunkReceiver::deadline`].
    Tick,
    /// Delivers a message from a sender.
    Message {
        /// The node that sent the message.
        from: NodeId,
        /// The message received.
        message: ChunkMessage,
    },
    /// Reports that the first `upto` bytes of an incoming snapshot have been written to storage.
    /// They need not be durable yet.
    Written {
        /// The storage id of the incoming snapshot that was written to.
        stage: StageId,
        /// The total number of bytes written from the start of the snapshot data.
        upto: u64,
    },
    /// Reports that all data of an incoming snapshot is durable, in response to
    /// [`ReceiverOutput::Finish`].
    Finished {
        /// The storage id of the incoming snapshot that is now durable.
        stage: StageId,
    },
    /// Reports that the data of an incoming snapshot could not be written.
    WriteFailed {
        /// The storage id of the incoming snapshot that could not be written.
        stage: StageId,
    },
    /// Updates the receiver with the local node's state.
    ///
    /// The receiver ignores senders with a different origin, rejects those with an older term, and
    /// declines snapshots that the node does not need. Send this again after the node has rejected
    /// or discarded a snapshot, or the receiver will keep reporting that snapshot as done.
    Known {
        /// The value of [`crate::Node::origin`].
        origin: Origin,
        /// The node's current term.
        term: Term,
        /// The index that a snapshot must exceed to be useful: the value of
        /// [`crate::Node::snapshot_above`].
        commit: LogIndex,
    },
    /// Sets whether to reject new transfers as overloaded. A transfer in progress continues, and a
    /// newer offer may still replace it.
    Busy(bool),
}

/// Work that a [`ChunkReceiver`] asks its driver to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ReceiverOutput {
    /// Send a message to the snapshot's sender.
    Send {
        /// The node to send the message to.
        to: NodeId,
        /// The message to send.
        message: ChunkMessage,
    },
    /// Create storage for a snapshot, and store its metadata so that the transfer can resume after
    /// a restart.
    Open {
        /// The new id under which to store the incoming snapshot's data.
        stage: StageId,
        /// The metadata of the incoming snapshot.
        meta: Box<SnapshotMeta>,
    },
    /// Write a chunk after all earlier ones, and then report [`ReceiverInput::Written`].
    Write {
        /// The storage id of the incoming snapshot to write to.
        stage: StageId,
        /// The byte offset within the snapshot data.
        offset: u64,
        /// The data to write.
        bytes: Bytes,
    },
    /// Make the completely written snapshot data durable, and then report
    /// [`ReceiverInput::Finished`].
    Finish {
        /// The storage id of the incoming snapshot to make durable.
        stage: StageId,
    },
    /// Delete the snapshot data that is stored under this id.
    Discard(StageId),
    /// Pass this complete, verified and durable snapshot to the node as `Input::SnapshotReceived`.
    Received(Box<ReceivedSnapshot>),
}

/// A partly received snapshot, from which a transfer can resume.
///
/// After a restart, pass its stage to [`crate::driver::Journal::keep`], or the journal treats the
/// file as garbage.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Partial {
    /// The id under which the snapshot data received so far is stored.
    pub stage: StageId,
    /// The metadata of the complete snapshot.
    pub meta: SnapshotMeta,
    /// The running digest of the data received so far. After a restart, the driver recomputes it by
    /// reading the stored data.
    pub digest: SnapshotDigest,
}

impl Partial {
    /// Returns whether this is a prefix of the snapshot described by `meta`.
    fn is_prefix_of(&self, meta: &SnapshotMeta) -> bool {
        self.meta.position == meta.position
            && self.meta.digest == meta.digest
            && self.meta.size_bytes == meta.size_bytes
            && self.digest.len_bytes() <= meta.size_bytes
    }
}

/// The transfer in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Session {
    stream: StreamId,
    part: Partial,
    /// The number of bytes that the driver has reported as written.
    written: u64,
    /// The chunks that arrived out of order, by offset.
    early: BTreeMap<u64, Bytes>,
    /// Whether `Finish` has been emitted.
    finishing: bool,
    heard_at: Instant,
}

impl Session {
    /// Returns the offset of the first byte that has not been received in order.
    const fn next(&self) -> u64 {
        self.part.digest.len_bytes()
    }
}

/// Receives chunked snapshot transfers for one node, one transfer at a time.
///
/// Pass it events with [`ChunkReceiver::step`], and then carry out the outputs of
/// [`ChunkReceiver::poll`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ChunkReceiver {
    options: ChunkOptions,
    boot: BootId,
    /// The number of transfers started in this boot.
    begun: u64,
    /// The id of the next stage.
    stages: u64,
    origin: Origin,
    term: Term,
    commit: LogIndex,
    busy: bool,
    /// The transfer in progress. At most one of `open` and `part` is set.
    open: Option<Box<Session>>,
    /// The data of a suspended transfer.
    part: Option<Box<Partial>>,
    /// The number of bytes at the end of `part` whose writes are still pending.
    #[cfg_attr(feature = "serde", serde(default))]
    part_unwritten: u64,
    /// The transfer that completed last, whose sender may not have received `Done` yet.
    done: Option<StreamId>,
    outbox: VecDeque<ReceiverOutput>,
}

impl ChunkReceiver {
    /// Creates a receiver for the boot `boot`.
    ///
    /// The receiver numbers its stages upwards from `stages`, so that range must be unused on this
    /// disk and reserved for it, as by [`crate::driver::Journal::new_stages`]. `part` is a partial
    /// snapshot left by an earlier boot, with the digest of the bytes that are on disk now.
    #[must_use]
    pub fn new(options: ChunkOptions, boot: BootId, stages: u64, part: Option<Partial>) -> Self {
        Self {
            options,
            boot,
            begun: 0,
            stages,
            origin: Origin::default(),
            term: Term::ZERO,
            commit: LogIndex::ZERO,
            busy: false,
            open: None,
            part: part.map(Box::new),
            part_unwritten: 0,
            done: None,
            outbox: VecDeque::new(),
        }
    }

    /// Returns the transfer in progress and the number of bytes written so far, if there is one.
    #[must_use]
    pub fn progress(&self) -> Option<(StreamId, u64)> {
        self.open.as_ref().map(|session| (session.stream, session.written))
    }

    /// Returns when to send [`ReceiverInput::Tick`], or `None` if no timer is running.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let session = self.open.as_ref().filter(|session| !session.finishing)?;
        Some(session.heard_at.plus(self.options.idle_ns))
    }

    /// Processes one event at local time `now`. Stale or invalid messages are ignored or rejected
    /// with a reply.
    pub fn step(&mut self, now: Instant, input: ReceiverInput) {
        match input {
            ReceiverInput::Tick => {
                if self.deadline().is_some_and(|at| now >= at) {
                    self.suspend_transfer();
                }
            }
            ReceiverInput::Message { from, message } => self.on_message(now, from, message),
            ReceiverInput::Written { stage, upto } => self.on_written(stage, upto),
            ReceiverInput::Finished { stage } => self.on_finished(stage),
            ReceiverInput::WriteFailed { stage } => {
                if self.open.as_ref().is_some_and(|session| session.part.stage == stage) {
                    self.discard_transfer();
                } else if self.part.as_ref().is_some_and(|part| part.stage == stage) {
                    self.discard_partial();
                }
            }
            ReceiverInput::Known { origin, term, commit } => {
                self.origin = origin;
                self.on_known(term, commit);
            }
            ReceiverInput::Busy(busy) => self.busy = busy,
        }
    }

    /// Returns the next piece of work for the driver, if any.
    pub fn poll(&mut self) -> Option<ReceiverOutput> {
        self.outbox.pop_front()
    }

    fn on_known(&mut self, term: Term, commit: LogIndex) {
        self.term = self.term.max(term);
        // This can decrease, when a former witness needs data that it never had.
        self.commit = commit;
        if self.done.is_some_and(|done| done.position.index > self.commit) {
            // The node did not accept the completed snapshot, so it may need to be sent again.
            self.done = None;
        }
        if self.part.as_ref().is_some_and(|part| part.meta.index() <= self.commit) {
            self.discard_partial();
        }

        // A transfer that is being made durable runs to its end.
        let Some(session) = self.open.as_ref().filter(|session| !session.finishing) else { return };
        let stream = session.stream;
        if stream.position.index <= self.commit {
            self.send_reply(stream, ChunkMessage::Done { stream });
            self.suspend_transfer();
            self.discard_partial();
        } else if stream.term < self.term || self.is_foreign(stream) {
            // Keep the partial data, because the next leader may offer the same snapshot.
            self.suspend_transfer();
        }
    }

    fn on_message(&mut self, now: Instant, from: NodeId, message: ChunkMessage) {
        let stream = message.stream();
        if stream.leader != from || self.is_foreign(stream) {
            return;
        }

        match message {
            ChunkMessage::Offer { meta, .. } => self.on_offer(now, stream, *meta),
            ChunkMessage::Data { offset, checksum, bytes, .. } => {
                self.on_data(now, stream, offset, checksum, bytes);
            }
            ChunkMessage::Cancel { .. } => self.on_cancel(stream),
            _ => {}
        }
    }

    /// Returns whether the sender belongs to a different cluster, group or epoch. If the local node
    /// has no cluster yet, the check is left to the node once the snapshot is complete.
    fn is_foreign(&self, stream: StreamId) -> bool {
        self.origin.cluster != ClusterId::NONE && stream.origin != self.origin
    }

    fn on_cancel(&mut self, stream: StreamId) {
        if self.open.as_ref().is_some_and(|session| session.stream == stream && !session.finishing)
        {
            self.suspend_transfer();
        }
    }

    fn on_offer(&mut self, now: Instant, stream: StreamId, meta: SnapshotMeta) {
        if stream.position != meta.position {
            return;
        }
        if self.done == Some(stream) || stream.position.index <= self.commit {
            self.send_reply(stream, ChunkMessage::Done { stream });
            return;
        }

        if let Some(session) = &mut self.open {
            if session.stream == stream {
                if !session.finishing {
                    session.heard_at = now;
                }
                self.acknowledge();
                return;
            }
            // An offer with a newer term or a newer snapshot preempts the transfer in progress,
            // unless that is already being made durable. Other offers must wait.
            let newer =
                (stream.term, stream.position) > (session.stream.term, session.stream.position);
            if session.finishing || !newer {
                self.refuse(stream, ChunkRefusal::Overloaded);
                return;
            }
        }

        if stream.term < self.term {
            self.refuse(stream, ChunkRefusal::StaleTerm);
            return;
        }
        if meta.size_bytes > self.options.size_bytes_max {
            self.refuse(stream, ChunkRefusal::TooLarge);
            return;
        }
        if self.busy && self.open.is_none() {
            self.refuse(stream, ChunkRefusal::Overloaded);
            return;
        }

        self.suspend_transfer();
        self.begin(now, stream, meta);
    }

    fn begin(&mut self, now: Instant, stream: StreamId, meta: SnapshotMeta) {
        if self.part.as_ref().is_some_and(|part| !part.is_prefix_of(&meta)) {
            self.discard_partial();
        }

        let part = match self.part.take() {
            Some(part) => Partial { meta, ..*part },
            None => {
                let stage = StageId(self.stages);
                self.stages = self.stages.saturating_add(1);
                let open = ReceiverOutput::Open { stage, meta: Box::new(meta.clone()) };
                self.outbox.push_back(open);
                Partial { stage, meta, digest: SnapshotDigest::new() }
            }
        };

        self.begun = self.begun.saturating_add(1);
        let written = part.digest.len_bytes().saturating_sub(take(&mut self.part_unwritten));
        let early = BTreeMap::new();
        let session = Session { stream, part, written, early, finishing: false, heard_at: now };
        self.open = Some(Box::new(session));

        self.acknowledge();
        self.finish_if_complete();
    }

    fn on_data(
        &mut self,
        now: Instant,
        stream: StreamId,
        offset: u64,
        checksum: u64,
        bytes: Bytes,
    ) {
        let window = self.options.window_bytes();
        let Some(session) = self.open.as_mut().filter(|session| session.stream == stream) else {
            // Only an offer starts a transfer, never a delayed chunk.
            if self.done == Some(stream) {
                self.send_reply(stream, ChunkMessage::Done { stream });
            } else {
                self.refuse(stream, ChunkRefusal::Unknown);
            }
            return;
        };

        let len = bytes.len() as u64;
        let end = offset.saturating_add(len);
        // The limit of two windows bounds the memory of the chunks that are not written yet.
        let is_valid = len > 0
            && len <= u64::from(self.options.chunk_bytes)
            && end <= session.part.meta.size_bytes
            && end <= session.written.saturating_add(window.saturating_mul(2))
            && SnapshotDigest::of_chunk(offset, &bytes) == checksum;
        if !is_valid || session.finishing {
            return;
        }

        session.heard_at = now;
        if end <= session.next() {
            // This chunk is a duplicate, so its acknowledgement may have been lost.
            self.acknowledge();
            return;
        }
        if offset > session.next() && session.early.len() as u64 >= u64::from(self.options.window) {
            return;
        }

        session.early.insert(offset, bytes);
        self.write_contiguous_chunks();
    }

    /// Hashes and writes the buffered chunks that continue the data received so far.
    fn write_contiguous_chunks(&mut self) {
        let Some(session) = &mut self.open else { return };
        let stage = session.part.stage;
        while let Some((offset, bytes)) = session.early.pop_first() {
            let next = session.next();
            if offset > next {
                session.early.insert(offset, bytes);
                break;
            }
            let Ok(skip) = usize::try_from(next.saturating_sub(offset)) else { continue };
            if skip >= bytes.len() {
                continue;
            }

            let bytes = bytes.slice(skip..);
            session.part.digest.update(&bytes);
            self.outbox.push_back(ReceiverOutput::Write { stage, offset: next, bytes });
        }
    }

    fn on_written(&mut self, stage: StageId, upto: u64) {
        if let Some(part) = self.part.as_ref().filter(|part| part.stage == stage) {
            let unwritten = part.digest.len_bytes().saturating_sub(upto);
            self.part_unwritten = self.part_unwritten.min(unwritten);
            return;
        }

        let Some(session) = self.open.as_mut().filter(|session| session.part.stage == stage) else {
            return;
        };
        if upto > session.next() || upto <= session.written {
            return;
        }

        session.written = upto;
        self.acknowledge();
        self.finish_if_complete();
    }

    fn finish_if_complete(&mut self) {
        let Some(session) = &mut self.open else { return };
        if session.finishing || session.written < session.part.meta.size_bytes {
            return;
        }

        // The metadata of a snapshot without data has a placeholder instead of a digest.
        let has_data = session.part.meta.size_bytes > 0;
        if has_data && session.part.digest.finish() != session.part.meta.digest {
            self.discard_transfer();
            return;
        }

        session.finishing = true;
        self.outbox.push_back(ReceiverOutput::Finish { stage: session.part.stage });
    }

    fn on_finished(&mut self, stage: StageId) {
        let is_finishing =
            |session: &mut Box<Session>| session.part.stage == stage && session.finishing;
        let Some(session) = self.open.take_if(is_finishing) else { return };
        let stream = session.stream;
        self.done = Some(stream);

        let StreamId { leader: from, term, origin, from_disk, .. } = stream;
        let meta = session.part.meta;
        let received = ReceivedSnapshot { stage, meta, from, term, origin, from_disk };
        self.outbox.push_back(ReceiverOutput::Received(Box::new(received)));
        self.send_reply(stream, ChunkMessage::Done { stream });
    }

    /// Suspends the transfer in progress, keeping its partial data for a later resume.
    fn suspend_transfer(&mut self) {
        let Some(session) = self.open.take() else { return };
        // The digest may cover bytes whose writes are still pending. Those writes complete
        // regardless.
        self.part_unwritten = session.next().saturating_sub(session.written);
        self.part = Some(Box::new(session.part));
    }

    fn discard_partial(&mut self) {
        self.part_unwritten = 0;
        if let Some(part) = self.part.take() {
            self.outbox.push_back(ReceiverOutput::Discard(part.stage));
        }
    }

    fn discard_transfer(&mut self) {
        if let Some(session) = self.open.take() {
            self.outbox.push_back(ReceiverOutput::Discard(session.part.stage));
            self.refuse(session.stream, ChunkRefusal::Broken);
        }
    }

    /// Tells the sender how many bytes have been written.
    fn acknowledge(&mut self) {
        let Some(open) = &self.open else { return };
        let session = mix(self.boot.0, self.begun);
        let stream = open.stream;
        let offset = open.written;
        self.send_reply(stream, ChunkMessage::Want { stream, session, offset });
    }

    fn refuse(&mut self, stream: StreamId, why: ChunkRefusal) {
        self.send_reply(stream, ChunkMessage::Refuse { stream, why });
    }

    fn send_reply(&mut self, stream: StreamId, message: ChunkMessage) {
        self.outbox.push_back(ReceiverOutput::Send { to: stream.leader, message });
    }
}
