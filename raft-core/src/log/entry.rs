//! Log entries, and the shared batches in which they are stored (thesis §3.5).
//!
//! An entry is written once and then read by the disk, every peer and the state machine. To avoid
//! copies, each batch is frozen into one reference-counted chunk, and every user holds a [`Run`],
//! which is a range of that chunk. The entries of a chunk have one term and consecutive indexes, so
//! the chunk stores the term and first index only once.

use alloc::{sync::Arc, vec::Vec};
use core::fmt;

use bytes::Bytes;

use crate::{
    base::rng::mix,
    types::{LogIndex, LogPosition, Term},
};

/// The type of a log entry.
///
/// The numeric values are stable, and later versions may add more. A node that encounters a kind
/// that it does not know disables itself, because ignoring the entry could make it diverge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct EntryKind(pub u8);

impl EntryKind {
    /// An empty entry, such as a leader appends at the start of its term (thesis §6.4). While the
    /// group's settings have never been changed, a leader may append a settings entry in its place.
    pub const NOOP: Self = Self(0);
    /// A command for the state machine. The payload is supplied by the proposer.
    pub const COMMAND: Self = Self(1);
    /// A configuration, encoded by [`crate::Configuration::encode`]. It takes effect as soon as it
    /// is appended.
    pub const CONFIGURATION: Self = Self(2);
    /// The group's settings, encoded by [`crate::Settings::encode`]. They take effect when
    /// committed.
    pub const SETTINGS: Self = Self(3);
    /// A read through the log. The node that accepted the read serves it at this index, and other
    /// nodes ignore the entry.
    pub const QUERY: Self = Self(4);
    /// A decision to skip an earlier entry that no state machine can apply. Requires protocol
    /// version (`Options::level`) 1 or later.
    pub const SKIP: Self = Self(5);
    /// The flag bit that marks an entry as a stub, whose payload has been replaced by its digest.
    /// Witnesses, which vote but have no copy of the data, store stubs instead of commands.
    pub const STUB: u8 = 0x80;

    /// Returns whether a node that uses protocol version `level` understands this kind of entry.
    #[must_use]
    pub const fn is_known(self, level: u8) -> bool {
        let newest = if level == 0 { Self::QUERY.0 } else { Self::SKIP.0 };
        self.base().0 <= newest
    }

    /// Returns this entry kind without the flag that marks a payload as replaced by its digest.
    #[must_use]
    pub const fn base(self) -> Self {
        Self(self.0 & !Self::STUB)
    }

    /// Returns whether the entry is a stub, whose payload has been replaced by its digest.
    #[must_use]
    pub const fn is_stub(self) -> bool {
        self.0 & Self::STUB != 0
    }

    /// Returns whether the entry is a stub of a kind that this release knows. Any other kind must disable
    /// the node, and not make it wait for data.
    pub(crate) const fn is_known_stub(self) -> bool {
        self.is_stub() && self.is_known(u8::MAX)
    }

    /// Returns whether this is a configuration, settings or skip entry. The node interprets these
    /// *log markers* itself, so `Boot::from_log` needs their payloads.
    #[must_use]
    pub const fn is_mark(self) -> bool {
        matches!(self, Self::CONFIGURATION | Self::SETTINGS | Self::SKIP)
    }
}

impl fmt::Display for EntryKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::NOOP => f.write_str("noop"),
            Self::COMMAND => f.write_str("command"),
            Self::CONFIGURATION => f.write_str("configuration"),
            Self::SETTINGS => f.write_str("settings"),
            Self::QUERY => f.write_str("query"),
            Self::SKIP => f.write_str("skip"),
            stub if stub.is_stub() => write!(f, "stub-{}", stub.base()),
            Self(other) => write!(f, "kind-{other}"),
        }
    }
}

/// The content of a log entry. Its term and index are stored in the enclosing [`Run`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Entry {
    /// The type of the entry.
    pub kind: EntryKind,
    /// The replicated timestamp in nanoseconds, assigned by the leader on append. It never
    /// decreases along the log. Apart from `Input::RaiseStamp`, it advances only while a leader is
    /// in contact with a quorum.
    pub stamp: u64,
    /// An application-defined number set by the proposer. An entry proposed without a label
    /// inherits that of the previous entry. The initial value is 0.
    pub label: u64,
    /// The entry's data. The node does not interpret the payload of a command.
    pub payload: Bytes,
}

impl Entry {
    /// Returns the payload size in bytes.
    #[must_use]
    pub const fn len_bytes(&self) -> u64 {
        self.payload.len() as u64
    }

    /// Returns a non-cryptographic hash of the entry's kind and payload. It does not depend on the
    /// entry's position.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let word = |chunk: &[u8]| {
            chunk.iter().fold(0_u64, |word, byte| word.wrapping_shl(8) | u64::from(*byte))
        };
        let start = mix(u64::from(self.kind.0), self.len_bytes());
        self.payload.chunks(8).fold(start, |digest, chunk| mix(digest, word(chunk)))
    }
}

/// A borrowed log entry together with its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryRef<'a> {
    /// The entry's term and index.
    pub position: LogPosition,
    /// The entry's content.
    pub entry: &'a Entry,
}

/// The entries of a [`Chunk`].
#[derive(Clone, Debug)]
enum Body {
    // Single-entry batches are common, and storing the entry inline saves an allocation.
    One(Entry),
    Many(Vec<Entry>),
}

/// An immutable batch of consecutive entries of one term, which runs share.
#[derive(Clone, Debug)]
struct Chunk {
    term: Term,
    first: LogIndex,
    bytes: u64,
    len: u32,
    /// The numerically highest kind of any entry in the chunk. Entries whose payload was replaced
    /// by its digest rank above all others.
    newest_kind: EntryKind,
    body: Body,
}

impl Chunk {
    fn entries(&self) -> &[Entry] {
        match &self.body {
            Body::One(entry) => core::slice::from_ref(entry),
            Body::Many(entries) => entries,
        }
    }
}

/// The index range and size of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) first: LogIndex,
    pub(crate) last: LogIndex,
    /// The total payload size in bytes.
    pub(crate) bytes: u64,
}

/// A non-empty sequence of consecutive log entries that have the same term.
///
/// A run is a range of an immutable, reference-counted batch, so cloning or slicing it copies no
/// entries. Two runs are equal if they contain equal entries at equal positions.
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "RunParts", into = "RunParts"))]
pub struct Run {
    chunk: Arc<Chunk>,
    span: Span,
}

/// A range within a chunk: a zero-based start offset and a length, packed into one word. Separate
/// 32-bit fields would cause a store-forwarding stall when they are read together right after being
/// written.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Span(u64);

impl Span {
    const HALF: u64 = u32::MAX as u64;

    /// Packs `start` and `len`. Both must be below 2^32, the maximum length of a chunk.
    const fn new(start: u64, len: u64) -> Self {
        debug_assert!(
            start <= Self::HALF && len <= Self::HALF,
            "a chunk has fewer than 2^32 entries"
        );
        Self(start << 32 | len & Self::HALF)
    }

    const fn start(self) -> u64 {
        self.0 >> 32
    }

    const fn len(self) -> u64 {
        self.0 & Self::HALF
    }
}

impl PartialEq for Run {
    fn eq(&self, other: &Self) -> bool {
        self.first_position() == other.first_position() && self.as_slice() == other.as_slice()
    }
}

impl Eq for Run {}

/// The serde representation of a run. Deserialization validates it with [`Run::seal`].
#[cfg(feature = "serde")]
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename = "Run")]
struct RunParts {
    term: Term,
    first: LogIndex,
    entries: Vec<Entry>,
}

#[cfg(feature = "serde")]
impl From<Run> for RunParts {
    fn from(run: Run) -> Self {
        Self { term: run.term(), first: run.first(), entries: run.as_slice().to_vec() }
    }
}

#[cfg(feature = "serde")]
impl TryFrom<RunParts> for Run {
    type Error = &'static str;

    fn try_from(parts: RunParts) -> Result<Self, Self::Error> {
        Self::seal(parts.term, parts.first, parts.entries)
            .ok_or("a run has at least one entry, from index 1 and below the last index")
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Run({} x{})", self.first_position(), self.len())
    }
}

impl Run {
    /// The maximum number of entries in one run.
    pub const ENTRIES_MAX: usize = u32::MAX as usize;

    /// Creates a run from `entries`, all of term `term`, with the first entry at index `first`.
    ///
    /// Returns `None` if `entries` is empty or longer than [`Run::ENTRIES_MAX`], if `first` is 0,
    /// or if the indexes would overflow.
    #[must_use]
    pub fn seal(term: Term, first: LogIndex, mut entries: Vec<Entry>) -> Option<Self> {
        let len = u32::try_from(entries.len()).ok()?;
        if len == 0 || first == LogIndex::ZERO || first.0.checked_add(u64::from(len)).is_none() {
            return None;
        }

        let (bytes, newest_kind) =
            entries.iter().fold((0_u64, EntryKind::NOOP), |(bytes, kind), entry| {
                (bytes.saturating_add(entry.len_bytes()), kind.max(entry.kind))
            });
        let body = match (len, entries.pop()) {
            (1, Some(entry)) => Body::One(entry),
            (_, Some(entry)) => {
                entries.push(entry);
                Body::Many(entries)
            }
            (_, None) => return None,
        };

        let chunk = Chunk { term, first, bytes, len, newest_kind, body };
        Some(Self { chunk: Arc::new(chunk), span: Span::new(0, u64::from(len)) })
    }

    /// Creates a run that contains a single entry.
    pub(crate) fn one(position: LogPosition, entry: Entry) -> Self {
        let chunk = Chunk {
            term: position.term,
            first: position.index,
            bytes: entry.len_bytes(),
            len: 1,
            newest_kind: entry.kind,
            body: Body::One(entry),
        };
        Self { chunk: Arc::new(chunk), span: Span::new(0, 1) }
    }

    /// Returns the term shared by all entries of the run.
    #[must_use]
    pub fn term(&self) -> Term {
        self.chunk.term
    }

    /// Returns the index of the first entry.
    #[must_use]
    pub fn first(&self) -> LogIndex {
        // The arithmetic here and below cannot wrap, because `Run::seal` guarantees that a run is
        // non-empty and ends below the maximum index.
        LogIndex(self.chunk.first.0.wrapping_add(self.span.start()))
    }

    /// Returns the index of the last entry.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        LogIndex(self.first().0.wrapping_add(self.len()).wrapping_sub(1))
    }

    /// Returns the term and index of the first entry.
    #[must_use]
    pub fn first_position(&self) -> LogPosition {
        LogPosition::new(self.term(), self.first())
    }

    /// Returns the number of entries, which is never 0.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "a run is never empty")]
    pub const fn len(&self) -> u64 {
        self.span.len()
    }

    /// Returns the run's first index, last index and payload size in one call.
    #[inline(always)]
    pub(crate) fn extent(&self) -> Extent {
        Extent { first: self.first(), last: self.last(), bytes: self.len_bytes() }
    }

    /// Returns the last entry.
    pub(crate) fn newest(&self) -> Option<&Entry> {
        match &self.chunk.body {
            Body::One(entry) => Some(entry),
            Body::Many(_) => self.as_slice().last(),
        }
    }

    /// Returns the total payload size in bytes. This takes constant time unless the run has been
    /// sliced.
    #[must_use]
    pub fn len_bytes(&self) -> u64 {
        if self.len() == u64::from(self.chunk.len) { self.chunk.bytes } else { self.sum_bytes() }
    }

    // A separate function, so that the common whole-chunk case does not pay for the loop.
    #[inline(never)]
    fn sum_bytes(&self) -> u64 {
        self.as_slice().iter().fold(0, |sum, entry| sum.saturating_add(entry.len_bytes()))
    }

    /// Returns the entries as a slice.
    #[must_use]
    pub fn as_slice(&self) -> &[Entry] {
        let end = self.span.start().saturating_add(self.span.len());
        let place = |at| usize::try_from(at).ok();
        let range = place(self.span.start()).zip(place(end));
        range.and_then(|(start, end)| self.chunk.entries().get(start..end)).unwrap_or_default()
    }

    /// Returns the entry at `index`, or `None` if it is outside this run.
    #[must_use]
    pub fn get(&self, index: LogIndex) -> Option<&Entry> {
        let offset = index.0.checked_sub(self.first().0)?;
        self.as_slice().get(usize::try_from(offset).ok()?)
    }

    /// Returns `true` if the run contains only commands and no-ops, which need no special handling
    /// at any protocol level. The check takes constant time and covers the whole chunk, so it may
    /// return `false` for a slice that qualifies.
    pub(crate) fn is_plain(&self) -> bool {
        self.chunk.newest_kind <= EntryKind::COMMAND
    }

    /// Iterates over the entries and their positions in log order.
    pub fn iter(&self) -> impl Iterator<Item = EntryRef<'_>> + '_ {
        let term = self.term();
        let first = self.first();
        self.as_slice().iter().zip(0_u64..).map(move |(entry, offset)| EntryRef {
            position: LogPosition::new(term, first.plus(offset)),
            entry,
        })
    }

    /// Returns the entries from index `from` onwards, or `None` if there are none.
    #[must_use]
    pub fn suffix(&self, from: LogIndex) -> Option<Self> {
        let skip = from.since(self.first());
        let len = self.len().checked_sub(skip).filter(|len| *len > 0)?;
        let span = Span::new(self.span.start().saturating_add(skip), len);
        Some(Self { chunk: Arc::clone(&self.chunk), span })
    }

    /// Returns the entries up to and including index `upto`, or `None` if there are none.
    #[must_use]
    pub fn prefix(&self, upto: LogIndex) -> Option<Self> {
        if upto < self.first() {
            return None;
        }

        let wanted = upto.since(self.first()).saturating_add(1);
        let span = Span::new(self.span.start(), wanted.min(self.len()));
        Some(Self { chunk: Arc::clone(&self.chunk), span })
    }

    /// Returns the longest prefix with at most `entries` entries and `bytes` payload bytes. The
    /// result always contains at least one entry, so that an oversized entry can still be sent.
    #[must_use]
    pub fn limited(&self, entries: u64, bytes: u64) -> Self {
        if self.len() <= entries && self.len_bytes() <= bytes {
            return self.clone();
        }

        let mut sum = 0_u64;
        let mut count = 0_u64;
        for entry in self.as_slice() {
            sum = sum.saturating_add(entry.len_bytes());
            if count > 0 && (count >= entries || sum > bytes) {
                break;
            }
            count = count.saturating_add(1);
        }

        let span = Span::new(self.span.start(), count.max(1));
        Self { chunk: Arc::clone(&self.chunk), span }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(byte: u8) -> Entry {
        Entry {
            kind: EntryKind::COMMAND,
            payload: Bytes::copy_from_slice(&[byte]),
            ..Entry::default()
        }
    }

    fn run(term: u64, first: u64, count: u8) -> Run {
        Run::seal(Term(term), LogIndex(first), (0..count).map(entry).collect()).unwrap()
    }

    #[test]
    fn a_run_is_sixteen_bytes_and_an_entry_stays_small() {
        assert_eq!(size_of::<Run>(), 16);
        assert!(size_of::<Entry>() <= 56);
    }

    #[test]
    fn sealing_nothing_or_beyond_the_last_index_is_refused() {
        assert!(Run::seal(Term(1), LogIndex(1), Vec::new()).is_none());
        assert!(Run::seal(Term(1), LogIndex(0), alloc::vec![entry(1)]).is_none());
        assert!(Run::seal(Term(1), LogIndex(u64::MAX), alloc::vec![entry(1)]).is_none());
    }

    #[test]
    fn prefix_and_suffix_cut_where_asked() {
        let whole = run(2, 5, 4);
        assert_eq!((whole.first(), whole.last()), (LogIndex(5), LogIndex(8)));
        assert_eq!(whole.suffix(LogIndex(7)).unwrap().as_slice(), &[entry(2), entry(3)]);
        assert_eq!(whole.prefix(LogIndex(6)).unwrap().as_slice(), &[entry(0), entry(1)]);
        assert_eq!(whole.suffix(LogIndex(3)).unwrap(), whole);
        assert!(whole.suffix(LogIndex(9)).is_none());
        assert!(whole.prefix(LogIndex(4)).is_none());

        let middle = whole.suffix(LogIndex(6)).unwrap().prefix(LogIndex(7)).unwrap();
        assert_eq!(middle.get(LogIndex(7)), Some(&entry(2)));
        assert_eq!(middle.get(LogIndex(8)), None);
        assert_eq!(middle.len_bytes(), 2);
    }

    #[test]
    fn a_limited_run_keeps_at_least_one_entry() {
        let whole = run(2, 5, 4);
        assert_eq!(whole.limited(2, 100).len(), 2);
        assert_eq!(whole.limited(100, 3).len(), 3);
        assert_eq!(whole.limited(100, 0).len(), 1);
        assert_eq!(whole.limited(4, 4).len(), 4);
    }
}
