//! Digests of the state machine at one log entry, by which a driver compares replicas.
//!
//! The entry is a clock entry with the comparison's number appended, which every release applies as
//! an ordinary clock entry. A replica computes a digest only for the entry that it has been told to
//! expect, so replaying a log with many old comparisons costs nothing.

use alloc::{boxed::Box, collections::VecDeque, string::ToString};
use core::fmt;

use bytes::Bytes;

use super::{
    feed::EventLog,
    format::{Format, FormatError},
    job::Task,
    machine::HostFailure,
    write::comparison_entry,
};
use crate::{
    Apply, EntryKind, LogIndex, Node, Settings, SnapshotMeta, Term, base::rng::mix,
    chunk::SnapshotDigest, log::EntryRef,
};

/// The result of [`Format::state_digest`]. `C` is the state machine's [`Format::Capture`].
#[derive(Debug)]
#[non_exhaustive]
pub enum StateDigest<C> {
    /// The digest itself.
    Value(u64),
    /// Bytes that are hashed on another thread while commands continue. Where the pieces are cut
    /// does not matter.
    Pieces(C),
}

/// Identifies a comparison by the term of its leader, and by that leader's count.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ComparisonId {
    pub term: Term,
    pub number: u64,
}

/// The reason why a replica that has reached the entry of a comparison has no digest.
#[doc(hidden)]
#[derive(Debug)]
pub enum DigestFailure {
    /// The state at that entry is not available, for example because a snapshot has replaced it.
    Missed,
    Stopped,
    Failed(HostFailure),
}

impl fmt::Display for DigestFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missed => f.write_str("the state at the compared entry is no longer available"),
            Self::Stopped => f.write_str("the state machine has stopped"),
            Self::Failed(failure) => write!(f, "{failure}"),
        }
    }
}

impl core::error::Error for DigestFailure {}

impl From<FormatError> for DigestFailure {
    fn from(error: FormatError) -> Self {
        Self::Failed(HostFailure(error.to_string()))
    }
}

/// The entry of one comparison.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct ComparisonPoint {
    pub id: ComparisonId,
    pub index: LogIndex,
}

/// A state machine's digest at the entry of a comparison, which may still need to be computed.
#[doc(hidden)]
pub struct PendingDigest<M: Format> {
    pub point: ComparisonPoint,
    pub(super) state: Result<StateDigest<M::Capture>, DigestFailure>,
    pub(super) feed: EventLog<Bytes>,
}

impl<M: Format> PendingDigest<M> {
    /// Returns whether [`PendingDigest::finish`] reads the whole state or a feed, and so may block or panic.
    pub const fn is_slow(&self) -> bool {
        matches!(self.state, Ok(StateDigest::Pieces(_))) || self.feed.bytes() > 0
    }

    pub fn finish(self) -> Result<FinishedDigest, DigestFailure> {
        let state = FinishedDigest::of_state::<M>(self.state?)?;
        let bytes = state.bytes.saturating_add(self.feed.bytes());
        Ok(FinishedDigest { feed: self.feed.digest(), bytes, ..state })
    }
}

/// The digest of a state.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct FinishedDigest {
    pub value: u64,
    /// A digest of the same bytes in any order, for a state machine whose hash tables may show in its
    /// bytes. A reload in place cannot reveal those, because a table that is cleared keeps its order.
    pub unordered: Option<u64>,
    /// The digest of the feed's events, which the other two digests leave out. It is 0 without events.
    pub feed: u64,
    /// The number of hashed bytes, without those of a state machine that has computed the digest itself.
    pub bytes: u64,
}

impl FinishedDigest {
    /// Reads the whole state of `machine`.
    pub fn of<M: Format>(machine: &M) -> Result<Self, DigestFailure> {
        Self::of_state::<M>(machine.state_digest()?)
    }

    fn of_state<M: Format>(state: StateDigest<M::Capture>) -> Result<Self, DigestFailure> {
        let mut pieces = match state {
            StateDigest::Value(value) => {
                return Ok(Self { value, unordered: None, feed: 0, bytes: 0 });
            }
            StateDigest::Pieces(pieces) => pieces,
        };

        let mut digest = SnapshotDigest::new();
        let mut unordered = (!M::HAS_CANONICAL_DIGEST && !M::HAS_COPIES).then_some(0_u64);
        for piece in pieces.by_ref() {
            digest.update(&piece);
            if let Some(sum) = &mut unordered {
                *sum = add_unordered(*sum, &piece);
            }
        }

        match M::capture_failure(&pieces) {
            Some(failure) => Err(DigestFailure::Failed(failure)),
            None => {
                Ok(Self { bytes: digest.len_bytes(), value: digest.finish(), unordered, feed: 0 })
            }
        }
    }
}

/// Adds `bytes` to a digest that does not depend on their order.
pub(super) fn add_unordered(sum: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(sum, |sum, byte| sum.wrapping_add(mix(1, (*byte).into())))
}

/// The job that follows the entry of a comparison.
pub(super) struct DigestRequest {
    pub(super) point: ComparisonPoint,
    /// For a state machine on disk, the checkpoint to commit, because only a commit can be read.
    pub(super) checkpoint: Option<SnapshotMeta>,
}

struct Expected {
    id: ComparisonId,
    payload: Bytes,
    /// The group's settings before the entry.
    settings: Settings,
}

impl Expected {
    fn matches(&self, candidate: &EntryRef<'_>) -> bool {
        candidate.entry.payload == self.payload
            && candidate.entry.kind == EntryKind::COMMAND
            && candidate.position.term == self.id.term
    }
}

/// Splits the batch that contains the expected entry, and puts a [`DigestRequest`] after the entry.
pub(super) struct Splitter<M: Format> {
    expected: Option<Box<Expected>>,
    /// The jobs that follow the first part of a split batch.
    rest: VecDeque<Task<M>>,
}

impl<M: Format> Splitter<M> {
    pub(super) const fn new() -> Self {
        Self { expected: None, rest: VecDeque::new() }
    }

    pub(super) fn expect(&mut self, id: Option<ComparisonId>, node: &Node) {
        self.expected = id.map(|id| {
            let payload = comparison_entry(id.number);
            Box::new(Expected { id, payload, settings: node.settings_of_emitted() })
        });
    }

    pub(super) const fn is_expecting(&self) -> bool {
        self.expected.is_some()
    }

    /// Returns the next job of a split batch.
    #[inline]
    pub(super) fn next(&mut self) -> Option<Task<M>> {
        self.rest.pop_front()
    }

    /// Returns the part of `batch` up to the expected entry, and keeps the rest for `next`.
    #[cold]
    pub(super) fn split(&mut self, batch: Apply, node: &Node) -> Apply {
        let Some(expected) = &self.expected else { return batch };
        let Some(entry) = batch.entries.iter().find(|entry| expected.matches(entry)) else {
            return batch;
        };

        let index = entry.position.index;
        let checkpoint = if M::IS_ON_DISK { node.metadata_at(entry) } else { None };
        let request = DigestRequest {
            point: ComparisonPoint { id: expected.id, index },
            // Other settings may come from an entry after this one.
            checkpoint: checkpoint.filter(|meta| meta.settings == expected.settings),
        };
        self.expected = None;

        let (head, tail) = batch.split_after(index);
        self.rest.push_back(Task::Digest(Box::new(request)));
        if let Some(tail) = tail {
            self.rest.push_back(Task::Apply(tail));
        }
        head
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::{
        Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant,
        NodeId, Options, Output,
        rsm::{
            Applying, Event, Machine, Plain, ProtocolHalf, Replica, Response, Work, Write,
            machines::{Counter, CounterCommand},
        },
    };

    #[test]
    fn only_the_expected_entry_of_a_batch_is_digested_and_later_writes_keep_their_replies() {
        let me = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
        let boot = Boot::new(BootId(1), 42, me, Configuration::new([NodeId(1)]).unwrap());
        let counter = Plain(Counter::default());
        let replica = Replica::boot(Options::default(), boot, counter, None, Instant(0)).unwrap();
        let (mut protocol, mut machine) = replica.split();
        let now = protocol.deadline().unwrap_or_default();

        let mut settle = |protocol: &mut ProtocolHalf<_>| {
            while let Some(work) = protocol.poll() {
                match work {
                    Work::Job(job) => machine.run(job),
                    Work::Output(Output::Persist(write)) => {
                        protocol.step(now, Input::Persisted(write.ack)).unwrap();
                    }
                    Work::Output(_) => {}
                }
            }
            core::iter::from_fn(|| machine.poll()).collect::<Vec<_>>()
        };
        protocol.step(now, Input::Tick).unwrap();
        settle(&mut protocol);

        let term = protocol.node().term();
        let stale = ComparisonId { term, number: 1 };
        let expected = ComparisonId { term, number: 2 };
        let add = |amount| Write::Run(CounterCommand::Add(amount));
        protocol.expect_comparison(Some(expected));
        protocol.write_comparison(now, stale).unwrap();
        let before = protocol.write(now, &add(5)).unwrap();
        protocol.write_comparison(now, expected).unwrap();
        let after = protocol.write(now, &add(1)).unwrap();

        let mut replies = Vec::new();
        let mut digests = Vec::new();
        for event in settle(&mut protocol) {
            match event {
                Event::Written { ticket, response, .. } => replies.push((ticket, response)),
                Event::Digest(digest) => digests.push(digest.finish().unwrap().value),
                _ => {}
            }
        }
        assert_eq!(replies, [(before, Response::Reply(5)), (after, Response::Reply(6))]);

        let mut five = Plain(Counter::default());
        five.apply(&Applying::default(), CounterCommand::Add(5));
        assert_eq!(digests, [SnapshotDigest::of(&five.capture().unwrap().next().unwrap())]);
    }
}
