//! The sending side of a chunked transfer.
//!
//! The sender repeats its offer until the receiver replies with a start offset, and then keeps a
//! window of unacknowledged chunks in flight. After a timeout it repeats only the offer, because on
//! a slow link the chunks are still in flight. It retransmits them when the reply to that offer
//! shows no progress, and gives up if the receiver stays silent. A restarted receiver reports its
//! own offset. Thesis §5.1.

use alloc::{boxed::Box, collections::VecDeque};

use bytes::Bytes;

use super::{ChunkMessage, ChunkOptions, ChunkRefusal, SnapshotDigest, StreamId};
use crate::{
    output::SendSnapshot,
    snapshot::{SendFailure, SnapshotId, meta::SnapshotMeta},
    types::{Instant, NodeId, Term},
};

/// An event for [`ChunkSender::step`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum SenderInput {
    /// Advances the resend timer. Send it at [`ChunkSender::deadline`].
    Tick,
    /// Delivers a message from the receiver.
    Message(ChunkMessage),
    /// Delivers the data requested by [`SenderOutput::Read`].
    Read {
        /// The offset from the request.
        offset: u64,
        /// The data, which must have exactly the requested length.
        bytes: Bytes,
    },
    /// Reports that the snapshot data could not be read, which fails the transfer.
    ReadFailed,
    /// Reports the node's current term. The transfer fails if this differs from the term in which
    /// it started.
    Term(Term),
    /// Aborts the transfer.
    Cancel,
    /// Reports that a connection that carried chunks has ended. The sender then sends the unconfirmed
    /// ones again at the next reply. Without this report, it can take an outage for a slow link,
    /// and wait for up to twice [`ChunkOptions::idle_ns`].
    ConnectionLost,
}

/// Work that a [`ChunkSender`] asks its driver to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum SenderOutput {
    /// Read a range of the snapshot data, and deliver it with [`SenderInput::Read`].
    Read {
        /// The byte offset at which to start.
        offset: u64,
        /// The number of bytes to read.
        len: u32,
    },
    /// Send this message to the receiver.
    Send(ChunkMessage),
    /// The transfer succeeded. Pass `Input::SnapshotSent` to the node.
    Sent(SnapshotId),
    /// The transfer failed. Pass `Input::SnapshotSendFailed` to the node.
    Failed(SnapshotId, SendFailure),
}

/// The multiple of [`ChunkOptions::idle_ns`] without progress after which a transfer fails, even if
/// the receiver keeps replying.
const STALL_IDLE_PERIODS: u64 = 10;

/// How often the delay before a retransmission doubles at most.
const BACKOFF_MAX: u8 = 4;

/// Before any backoff, a retransmission waits for [`ChunkOptions::resend_ns`] divided by this.
const RETRANSMIT_DELAY_DIVISOR: u64 = 4;

/// With each progress, the estimated time per chunk decays by itself divided by this.
const DECAY_DIVISOR: u64 = 8;

/// What the sender has found out about its unconfirmed chunks since the last progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
enum Delivery {
    /// Nothing indicates a loss.
    #[default]
    InFlight,
    /// A timeout passed, and the offer was repeated to ask for the receiver's offset.
    Probed,
    /// The receiver replied without progress: the offer overtook the chunks.
    Lost,
    /// The chunks were sent again.
    Retransmitted,
}

/// The result of a finished transfer.
type End = Result<(), SendFailure>;

/// Sends one snapshot to one peer in chunks.
///
/// Pass it events with [`ChunkSender::step`], and then carry out the outputs of
/// [`ChunkSender::poll`]. Drop it once it has ended and has no more outputs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ChunkSender {
    options: ChunkOptions,
    id: SnapshotId,
    to: NodeId,
    stream: StreamId,
    meta: Box<SnapshotMeta>,
    /// The receiver's session id, once it has replied since the last lost connection.
    session: Option<u64>,
    /// The number of bytes that the receiver has acknowledged.
    confirmed: u64,
    /// The offset up to which reads have been requested.
    asked: u64,
    /// The offset and length of each pending read.
    reading: VecDeque<(u64, u32)>,
    resend_at: Instant,
    resends: u32,
    /// When the acknowledged offset last changed.
    #[cfg_attr(feature = "serde", serde(default))]
    moved_at: Instant,
    ended: Option<End>,
    outbox: VecDeque<SenderOutput>,
    #[cfg_attr(feature = "serde", serde(default))]
    delivery: Delivery,
    /// How often the delay before a retransmission is doubled. It rises with each retransmission
    /// and falls with progress that needed none, so it adapts to a receiver with a slow disk.
    #[cfg_attr(feature = "serde", serde(default))]
    backoff: u8,
    /// When the last progress or retransmission happened.
    #[cfg_attr(feature = "serde", serde(default))]
    waiting_since: Instant,
    /// How long one chunk takes: the longest recent wait for progress.
    #[cfg_attr(feature = "serde", serde(default))]
    chunk_ns: u64,
}

impl ChunkSender {
    /// Starts the transfer that a node requested with `Output::SendSnapshot`. `leader` is the id of
    /// that node.
    #[must_use]
    pub fn new(options: ChunkOptions, leader: NodeId, send: SendSnapshot, now: Instant) -> Self {
        let SendSnapshot { term, origin, from_disk, .. } = send;
        let stream = StreamId { leader, term, position: send.meta.position, origin, from_disk };
        let mut sender = Self {
            options,
            id: send.id,
            to: send.to,
            stream,
            meta: Box::new(send.meta),
            session: None,
            confirmed: 0,
            asked: 0,
            reading: VecDeque::new(),
            resend_at: now.plus(options.resend_ns),
            resends: 0,
            moved_at: now,
            ended: None,
            outbox: VecDeque::new(),
            delivery: Delivery::InFlight,
            backoff: 0,
            waiting_since: now,
            chunk_ns: 0,
        };

        sender.offer();
        sender
    }

    /// Returns the node to which this sender's messages must be delivered.
    #[must_use]
    pub const fn to(&self) -> NodeId {
        self.to
    }

    /// Returns the id of the transfer.
    #[must_use]
    pub const fn stream(&self) -> StreamId {
        self.stream
    }

    /// Returns the number of bytes that the receiver has acknowledged.
    #[must_use]
    pub const fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// Returns whether the transfer has succeeded or failed. Its last outputs may still have to be
    /// polled.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        self.ended.is_some()
    }

    /// Returns when to send [`SenderInput::Tick`], or `None` once the transfer has ended.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.ended.is_none().then_some(self.resend_at)
    }

    /// Processes one event at local time `now`. Stale or unexpected messages are ignored.
    pub fn step(&mut self, now: Instant, input: SenderInput) {
        if self.ended.is_some() {
            return;
        }

        match input {
            SenderInput::Tick => self.on_tick(now),
            SenderInput::Message(message) if message.stream() == self.stream => {
                self.on_message(now, message);
            }
            SenderInput::Message(_) => {}
            SenderInput::Read { offset, bytes } => self.on_read(offset, bytes),
            SenderInput::ReadFailed => self.cancel(SendFailure::Failed),
            SenderInput::Term(term) if term != self.stream.term => self.cancel(SendFailure::Failed),
            SenderInput::Term(_) => {}
            SenderInput::Cancel => self.cancel(SendFailure::Failed),
            SenderInput::ConnectionLost => {
                self.session = None;
                self.delivery = Delivery::InFlight;
            }
        }
    }

    /// Returns the next piece of work for the driver, if any.
    pub fn poll(&mut self) -> Option<SenderOutput> {
        self.outbox.pop_front()
    }

    fn offer(&mut self) {
        let message = ChunkMessage::Offer { stream: self.stream, meta: self.meta.clone() };
        self.outbox.push_back(SenderOutput::Send(message));
    }

    fn on_tick(&mut self, now: Instant) {
        if now < self.resend_at {
            return;
        }
        self.resend_at = now.plus(self.options.resend_ns);
        if !self.reading.is_empty() {
            // The delay is caused by the local disk, so do not count it against the receiver.
            return;
        }

        self.resends = self.resends.saturating_add(1);
        let stalled_ns = now.since(self.moved_at);
        // On a slow link the repeated offers queue behind the chunks, so silence proves nothing for as
        // long as the receiver itself waits for a chunk.
        let may_be_in_flight = self.asked > self.confirmed && stalled_ns < self.options.idle_ns;
        let silent = self.resends > self.options.resends_max && !may_be_in_flight;
        if silent || stalled_ns >= self.options.idle_ns.saturating_mul(STALL_IDLE_PERIODS) {
            self.cancel(SendFailure::Failed);
            return;
        }

        if self.delivery == Delivery::Lost {
            self.delivery = Delivery::Retransmitted;
            self.waiting_since = now;
            self.backoff = self.backoff.saturating_add(1).min(BACKOFF_MAX);
            self.asked = self.confirmed;
            self.fill_window();
        } else {
            // Repeat the offer to learn the receiver's offset, in case it has restarted.
            self.delivery = Delivery::Probed;
            self.offer();
        }
    }

    fn on_message(&mut self, now: Instant, message: ChunkMessage) {
        match message {
            ChunkMessage::Want { session, offset, .. } if offset <= self.meta.size_bytes => {
                self.on_want(now, session, offset);
            }
            ChunkMessage::Done { .. } => {
                self.ended = Some(Ok(()));
                self.outbox.push_back(SenderOutput::Sent(self.id));
            }
            ChunkMessage::Refuse { why, .. } => self.on_refusal(why),
            _ => {}
        }
    }

    fn on_refusal(&mut self, why: ChunkRefusal) {
        match why {
            ChunkRefusal::Unknown if self.session.is_some() => {
                self.session = None;
                self.offer();
            }
            // A new offer has already been sent, or follows at the next timeout.
            ChunkRefusal::Unknown => {}
            ChunkRefusal::Overloaded => self.end(SendFailure::Overloaded),
            _ => self.end(SendFailure::Failed),
        }
    }

    fn on_want(&mut self, now: Instant, session: u64, offset: u64) {
        let before = self.confirmed;
        if self.session != Some(session) {
            // In a new session, adopt the receiver's offset even if it is lower.
            self.session = Some(session);
            self.confirmed = offset;
            self.asked = offset;
        } else if offset > self.confirmed {
            self.confirmed = offset;
            self.asked = self.asked.max(offset);
            let decayed_ns = self.chunk_ns.saturating_sub(self.chunk_ns / DECAY_DIVISOR);
            self.chunk_ns = now.since(self.waiting_since).max(decayed_ns);
        } else {
            self.on_no_progress(now, offset);
            return;
        }

        if self.delivery == Delivery::InFlight {
            self.backoff = self.backoff.saturating_sub(1);
        }
        self.delivery = Delivery::InFlight;
        self.resends = 0;
        if self.confirmed != before {
            self.moved_at = now;
        }

        self.waiting_since = now;
        self.resend_at = now.plus(self.options.resend_ns);
        self.fill_window();
    }

    /// Handles a reply that acknowledges nothing new. The receiver is alive and may be writing
    /// slowly, which a longer timeout bounds.
    fn on_no_progress(&mut self, now: Instant, offset: u64) {
        self.resends = 0;
        if self.delivery == Delivery::Probed && offset == self.confirmed && self.is_overdue(now) {
            // The receiver confirms only what it has written, so wait for a pending write.
            let base_ns = self.options.resend_ns / RETRANSMIT_DELAY_DIVISOR;
            let delay_ns = base_ns.saturating_mul(1 << self.backoff.min(BACKOFF_MAX));
            self.delivery = Delivery::Lost;
            self.resend_at = now.plus(delay_ns);
        }
    }

    /// Whether the link has had the time to carry two windows. Until then, a reply without progress
    /// may answer an old offer or a duplicate that was queued ahead of the missing chunk. Taking that
    /// for a loss would add more duplicates, until the link carries nothing else.
    fn is_overdue(&self, now: Instant) -> bool {
        let window_ns = self.chunk_ns.saturating_mul(self.options.window.into());
        now.since(self.waiting_since) >= window_ns.min(self.options.idle_ns).saturating_mul(2)
    }

    /// Requests reads of further chunks, up to the window.
    fn fill_window(&mut self) {
        if self.session.is_none() {
            return;
        }

        let size = self.meta.size_bytes;
        let end = size.min(self.confirmed.saturating_add(self.options.window_bytes()));
        let window = u64::from(self.options.window);
        while self.asked < end && (self.reading.len() as u64) < window {
            let remaining = size.saturating_sub(self.asked);
            let len = u32::try_from(remaining).unwrap_or(u32::MAX).min(self.options.chunk_bytes);
            self.reading.push_back((self.asked, len));
            self.outbox.push_back(SenderOutput::Read { offset: self.asked, len });
            self.asked = self.asked.saturating_add(u64::from(len));
        }

        assert!(
            self.reading.len() as u64 <= window,
            "pending chunk reads fit in one window (inv:bounded)"
        );
    }

    fn on_read(&mut self, offset: u64, bytes: Bytes) {
        let Some(at) = self.reading.iter().position(|(at, _)| *at == offset) else { return };
        let Some((_, len)) = self.reading.remove(at) else { return };
        if bytes.len() as u64 != u64::from(len) {
            // The stored data is not as long as the metadata states.
            self.cancel(SendFailure::Failed);
            return;
        }

        let checksum = SnapshotDigest::of_chunk(offset, &bytes);
        let message = ChunkMessage::Data { stream: self.stream, offset, checksum, bytes };
        self.outbox.push_back(SenderOutput::Send(message));
        self.fill_window();
    }

    fn cancel(&mut self, failure: SendFailure) {
        let message = ChunkMessage::Cancel { stream: self.stream };
        self.outbox.push_back(SenderOutput::Send(message));
        self.end(failure);
    }

    fn end(&mut self, failure: SendFailure) {
        self.ended = Some(Err(failure));
        self.reading.clear();
        self.outbox.push_back(SenderOutput::Failed(self.id, failure));
    }
}
