//! The format of a replica's snapshot data, called an image.
//!
//! An image contains a header (state machine id, index, versions and limits), the sessions, the
//! application's state, and a final checksum. It is accepted or rejected as a whole, because a
//! state machine restored without its sessions could execute a command twice.

use alloc::{collections::BTreeMap, string::String, sync::Arc, vec::Vec};
use core::{fmt, iter::Once};

use bytes::Bytes;

use super::{
    calendar::Calendar,
    calls::Calls,
    codec::{Codec, Reader, codec},
    encoding::Syntax,
    error::ImageError,
    feed::EventLog,
    field_digests::FieldDigests,
    format::{Format, FormatError},
    keyed::{self, KeyedReplies},
    limits::Limits,
    machine::HostFailure,
    pages::Pages,
    pieces::Pieces,
    rules::{Adopted, Rules, syntax_of},
    sessions::{Sessions, SessionsSnapshot},
    state::State,
    timer::{Suspension, Timer},
};
use crate::{
    snapshot::{SnapshotId, SnapshotTaken, chunk::SnapshotDigest, meta::SnapshotMeta},
    types::{LogIndex, NodeId},
    wire::CursorError,
};

const MAGIC: &[u8; 8] = b"raft-rsm";
/// The format without an [`Extension`], which every release can read.
const BASIC: u8 = 1;
/// The format with an [`Extension`] after the head.
const EXTENDED: u8 = 2;
/// The format with an [`Extension`] and a [`Description`] after the head.
const DESCRIBED: u8 = 3;
/// The format of a group that has adopted the [`Rules`], with an [`Extension`], an optional
/// [`Description`], the rules and the index of the latest call after the head.
const RULED: u8 = 4;
/// Like [`RULED`], with the [`Records`] after the sessions.
const RECORDED: u8 = 5;

struct Head {
    machine_id: u64,
    index: LogIndex,
    clock: u64,
    /// The application version in whose format the state is serialized.
    written_by: u32,
    /// The group's application version.
    version: u32,
    limits: Limits,
}

codec!(struct Head { machine_id, index, clock, written_by, version, limits });

impl Head {
    /// Checks that the data is that of the snapshot at `index`, and that `M` can read it.
    fn validate<M: Format>(&self, machine_id: u64, index: LogIndex) -> Result<(), ImageError> {
        if self.machine_id != machine_id {
            return Err(ImageError::WrongMachine { found: self.machine_id });
        }
        if self.index != index {
            return Err(ImageError::WrongIndex { found: self.index, expected: index });
        }

        let version = self.written_by.max(self.version);
        if version > M::VERSION {
            return Err(ImageError::NewerVersion { version, known: M::VERSION });
        }
        Ok(())
    }
}

/// The replicated state that format 1 cannot hold. It is omitted while it has its default value,
/// so that nodes of an older release can read the snapshots of a group that does not use it.
#[derive(Default, PartialEq, Eq)]
struct Extension {
    addresses: BTreeMap<NodeId, String>,
    suspension: Suspension,
}

codec!(struct Extension { addresses, suspension });

/// The data by which a reader can tell that it has misread the state.
struct Description {
    /// The driver's description of the state's type.
    shape: Bytes,
    fields: FieldDigests,
}

codec!(struct Description { shape, fields });

/// The state that only some applications have. It is omitted while all of it is empty.
struct Records {
    keys: Pages<Bytes, keyed::Record>,
    feed: EventLog<Bytes>,
    calendar: Calendar,
}

impl Records {
    fn of<M: Format>(state: &State<M>) -> Option<Self> {
        let State { keys, feed, calendar, .. } = state;
        let is_empty = keys.bytes() == 0 && feed.is_unused() && calendar.unix_ms == 0;
        (!is_empty).then(|| Self { keys: keys.freeze(), feed: feed.clone(), calendar: *calendar })
    }

    fn write(&self, out: &mut Vec<u8>) {
        self.keys.capture(Vec::new()).for_each(|piece| out.extend_from_slice(&piece));
        self.feed.write(out);
        (self.calendar.unix_ms, self.calendar.skipped).write(out);
    }
}

/// The part of an image that precedes the application's state.
pub(super) struct Prefix {
    head: Head,
    extension: Extension,
    description: Option<Description>,
    /// The rules, and the index of the latest call of the state machine.
    rules: Option<(Rules, LogIndex)>,
    sessions: SessionsSnapshot,
    records: Option<Records>,
}

impl Prefix {
    /// Creates the prefix without the digests of the fields, which [`Image::new`] adds.
    pub(super) fn of<M: Format>(state: &State<M>, machine_id: u64, written_by: u32) -> Self {
        let State { index, clock, version, limits, .. } = *state;
        let extension = Extension {
            addresses: BTreeMap::clone(&state.addresses),
            suspension: state.timer.suspension,
        };
        let head = Head { machine_id, index, clock, written_by, version, limits };
        let description = match &state.description {
            Some(shape) if written_by == M::VERSION => {
                Some(Description { shape: shape.clone(), fields: FieldDigests::default() })
            }
            _ => None,
        };
        let rules = state.rules.clone().map(|rules| (rules, state.calls.latest_index()));
        let records = rules.as_ref().and_then(|_| Records::of(state));
        Self { head, extension, description, rules, sessions: state.sessions.freeze(), records }
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let format = match self.description {
            _ if self.records.is_some() => RECORDED,
            _ if self.rules.is_some() => RULED,
            Some(_) => DESCRIBED,
            None if self.extension != Extension::default() => EXTENDED,
            None => BASIC,
        };
        Preamble(format).write(out);
        self.head.write(out);

        if format != BASIC {
            self.extension.write(out);
        }
        if let Some(rules) = &self.rules {
            self.description.write(out);
            rules.write(out);
        } else if let Some(description) = &self.description {
            description.write(out);
        }
        self.sessions.write(out);
        if let Some(records) = &self.records {
            records.write(out);
        }
    }
}

/// Returns the application version in whose format the state after an encoded [`Prefix`] is.
pub(super) fn written_by(prefix: &Bytes) -> Option<u32> {
    let (_, head): (Preamble, Head) = Reader::new(prefix).read().ok()?;
    Some(head.written_by)
}

/// The snapshot data of a state machine and its sessions at one index.
///
/// Iterate over it and write the pieces in order. It is independent of the live state machine,
/// which keeps running meanwhile.
pub struct Image<M: Format> {
    prefix: Option<Prefix>,
    /// The encoded prefix, which an image of a database has instead of `prefix`.
    stored_prefix: Option<Bytes>,
    state: M::Capture,
    digest: SnapshotDigest,
    done: bool,
}

impl<M: Format> fmt::Debug for Image<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Image({} bytes written)", self.digest.len_bytes())
    }
}

impl<M: Format> Image<M> {
    pub(super) fn of(state: &State<M>, machine_id: u64) -> Result<Self, FormatError> {
        if state.is_torn {
            return Err(FormatError::Corrupt);
        }

        let older = if state.version < M::VERSION {
            state.machine.capture_older(state.version, state.syntax_at(state.version))
        } else {
            None
        };
        let (written_by, capture) = match older {
            Some(capture) => (state.version, capture),
            None => (M::VERSION, state.machine.capture_in(state.syntax_at(M::VERSION))?),
        };

        Ok(Self::new(Prefix::of(state, machine_id, written_by), &state.machine, capture))
    }

    /// Creates the image whose `state` was captured from `machine`.
    pub(super) fn new(mut prefix: Prefix, machine: &M, state: M::Capture) -> Self {
        if let Some(description) = &mut prefix.description {
            description.fields = machine.field_digests().unwrap_or_default();
        }

        let digest = SnapshotDigest::new();
        Self { prefix: Some(prefix), stored_prefix: None, state, digest, done: false }
    }

    /// Captures the latest commit of a state machine on disk, in the format of application
    /// `version`. Without an encoded `prefix`, the result is only the export and its checksum.
    pub(super) fn of_export(machine: &M, version: u32, prefix: Option<Bytes>) -> Option<Self> {
        Some(Self {
            prefix: None,
            stored_prefix: prefix,
            state: machine.capture_as(version)?,
            digest: SnapshotDigest::new(),
            done: false,
        })
    }

    /// Creates the initial snapshot data for a group that starts with the state of `machine`. Store
    /// it as the `stage` of a [`Bootstrap`](crate::Bootstrap) whose position has `index`.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the state cannot be serialized.
    pub fn founding(machine: M, machine_id: u64, index: LogIndex) -> Result<Self, FormatError> {
        let mut state = State::new(machine);
        state.index = index;
        Self::of(&state, machine_id)
    }

    /// Returns the report to pass to the node once all pieces are durable, or `None` if the
    /// iterator is not exhausted yet or has ended early because of a failure.
    #[must_use]
    pub fn taken(&self, id: SnapshotId) -> Option<SnapshotTaken> {
        let digest = self.digest.finish();
        let size_bytes = self.digest.len_bytes();
        self.done.then_some(SnapshotTaken { id, digest, size_bytes })
    }

    /// Returns the failure of a database that has made the data end early, without its checksum.
    #[doc(hidden)]
    pub fn failure(&self) -> Option<HostFailure> {
        M::capture_failure(&self.state)
    }

    /// Concatenates the remaining pieces into one buffer.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        let mut data = Vec::new();
        for piece in self {
            data.extend_from_slice(&piece);
        }
        data.into()
    }
}

impl<M: Format> Iterator for Image<M> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let piece = if let Some(prefix) = self.prefix.take() {
            let mut out = Vec::new();
            prefix.write(&mut out);
            out.into()
        } else if let Some(piece) = self.stored_prefix.take().or_else(|| self.state.next()) {
            piece
        } else if !self.done && self.failure().is_none() {
            self.done = true;
            Bytes::copy_from_slice(&self.digest.finish().to_le_bytes())
        } else {
            return None;
        };

        self.digest.update(&piece);
        Some(piece)
    }
}

/// The first bytes of snapshot data: [`MAGIC`] and the format version.
pub(super) struct Preamble(u8);

impl Codec for Preamble {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(MAGIC);
        out.push(self.0);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        for byte in MAGIC {
            if from.tag()? != *byte {
                return Err(CursorError::Value);
            }
        }
        from.tag().map(Self)
    }
}

/// How a state was read from a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provenance {
    /// The application version in whose format the state was serialized.
    pub written_by: u32,
    /// The syntax in which a serde state was read.
    pub syntax: Syntax,
    /// The rules of the group at the snapshot, if it had adopted them.
    pub adopted: Option<Adopted>,
    /// Whether [`Machine::from_older`](super::Machine::from_older) has read a serde state.
    pub is_converted: bool,
    /// The writer's description of the state's type, if the snapshot has one.
    pub description: Option<Bytes>,
    /// The paths of the fields whose values differ from those that the writer had.
    pub changed_fields: Vec<String>,
}

/// Snapshot data to load, and its expected size in bytes.
pub(super) struct Incoming<I> {
    pieces: I,
    size_bytes: u64,
}

impl<I> Incoming<I> {
    pub(super) fn new(pieces: impl IntoIterator<IntoIter = I>, size_bytes: u64) -> Self {
        Self { pieces: pieces.into_iter(), size_bytes }
    }
}

impl Incoming<Once<Bytes>> {
    /// Wraps data that is in memory. Its checksum is verified before the state is touched.
    pub(super) fn whole(image: Bytes) -> Self {
        let size_bytes = image.len() as u64;
        Self::new(core::iter::once(image), size_bytes)
    }
}

impl<M: Format> State<M> {
    /// Replaces the whole state with the snapshot data `image`, whose metadata is `meta`. After an
    /// error, the state may be partly overwritten, and must not be used except to load another
    /// snapshot.
    pub(super) fn load(
        &mut self,
        mut image: Incoming<impl Iterator<Item = Bytes>>,
        machine_id: u64,
        meta: &SnapshotMeta,
    ) -> Result<(), ImageError> {
        let mut from = Pieces::of_image(&mut image.pieces, image.size_bytes);
        let result = self.decode(&mut from, machine_id, meta, M::restore_from_pieces);
        // Corruption can look like any other error.
        result.map_err(|error| if from.drain_and_verify() { error } else { ImageError::Damaged })
    }

    /// Reads a [`Prefix`], and lets `restore` read the application's state from the rest.
    pub(super) fn decode(
        &mut self,
        from: &mut Pieces<'_>,
        machine_id: u64,
        meta: &SnapshotMeta,
        restore: fn(&mut M, u32, &mut Pieces<'_>) -> Result<(), FormatError>,
    ) -> Result<(), ImageError> {
        let damaged = |_| ImageError::Damaged;
        let Preamble(format) = from.read().map_err(damaged)?;
        if !matches!(format, BASIC..=RECORDED) {
            return Err(ImageError::Format(format));
        }
        let head: Head = from.read().map_err(damaged)?;
        head.validate::<M>(machine_id, meta.index())?;

        let extension =
            if format == BASIC { Extension::default() } else { from.read().map_err(damaged)? };
        let description: Option<Description> = match format {
            DESCRIBED => Some(from.read().map_err(damaged)?),
            RULED | RECORDED => from.read().map_err(damaged)?,
            _ => None,
        };
        let rules: Option<(Rules, LogIndex)> =
            if format >= RULED { Some(from.read().map_err(damaged)?) } else { None };
        let sessions = Sessions::read(from).map_err(damaged)?;
        let (keys, feed, (unix_ms, skipped)) = if format == RECORDED {
            let keys = KeyedReplies::read_next(from).map_err(damaged)?;
            (keys, EventLog::read(from).map_err(damaged)?, from.read().map_err(damaged)?)
        } else {
            Default::default()
        };

        let adopted = rules.as_ref().map(|(rules, _)| rules.summary());
        let syntax = syntax_of(adopted, M::ENCODING, head.written_by);
        from.syntax = Some(syntax);
        self.is_torn = true;
        restore(&mut self.machine, head.written_by, from).map_err(ImageError::State)?;
        if !from.drain_and_verify() {
            return Err(ImageError::Damaged);
        }
        self.is_torn = false;
        self.is_stale = false;

        let mut changed_fields = Vec::new();
        if let Some(description) = &description
            && let Some(restored) = self.machine.field_digests()
        {
            changed_fields = description.fields.changed_in(&restored);
        }
        self.provenance = Some(Provenance {
            written_by: head.written_by,
            syntax,
            adopted,
            is_converted: from.is_converted,
            changed_fields,
            description: description.map(|description| description.shape),
        });

        self.index = head.index;
        self.clock = head.clock;
        self.version = head.version;
        self.limits = head.limits;
        self.sessions = sessions;
        self.calls = rules.as_ref().map_or_default(|(_, latest)| Calls::numbered_after(*latest));
        self.rules = rules.map(|(rules, _)| rules);
        self.addresses = Arc::new(extension.addresses);
        self.timer = Timer::new(&self.machine, extension.suspension);
        self.keys = keys;
        self.feed = feed;
        self.calendar = Calendar::new(&self.machine, unix_ms, skipped);

        // A cluster's first snapshot has timestamp 0, so snapshot data with a later clock comes
        // from a backup.
        if meta.stamp == 0 && head.clock > 0 {
            self.restored_at = head.index;
            // The addresses are those of the cluster that the backup was taken from.
            self.addresses = Arc::default();
        }
        Ok(())
    }
}
