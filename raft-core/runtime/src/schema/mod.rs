//! Descriptions of a state machine's types, by which two programs tell whether they would misread each
//! other's bytes.
//!
//! An application version names its types, so two programs with the same version must have the same
//! shapes. Between versions, CBOR has names and fails by itself, so the shapes matter only for postcard.

mod interface;

use std::{
    any::{Any, TypeId},
    borrow::Cow,
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use raft_core::{
    chunk::SnapshotDigest,
    rsm::{Encoding, Format, Provenance, Syntax, serde_format::Shape},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub(crate) use self::interface::{Agreement, Interface};
use crate::{Replicated, boundary::contain, util::lock};

/// The largest description that is sent to another process, in bytes.
const SENT_BYTES_MAX: usize = 16 << 10;

const CONVERT_STATE: &str = "Raise `Machine::VERSION`, and read the old state in `from_older`";
const KEEP_COMMANDS: &str = "Keep the old variants and fields as they were, and append a variant \
                             for the new form of the command";
const KEEP_ENCODING: &str = "Keep `Machine::ENCODING` as it was, or move from postcard by raising \
                             `Machine::VERSION` and setting `Encoding::CborSince` to that version";

/// The types that a replica stores, and sends to its peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Schema {
    pub(crate) version: u32,
    /// The encoding, unless the group has only ever used CBOR.
    encoding: Encoding,
    /// Whether serde encodes the commands in the log. Otherwise nothing is known about the types.
    pub(crate) logs_with_serde: bool,
    command: Shape,
    /// The shape of the state, which is unknown unless serde encodes the snapshots.
    pub(crate) state: Shape,
    /// `None` from release 0.2.0, and from a tool that does not know these types.
    calls: Option<Calls>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Calls {
    reply: Shape,
    query: Shape,
    answer: Shape,
}

/// A schema as a replica sends it to its peers. New fields may only be appended.
#[derive(Clone, Serialize, Deserialize)]
struct Stated<'a> {
    /// Whether the sender's group still logs in postcard, as far as the sender knows.
    uses_postcard: bool,
    schema: Cow<'a, Schema>,
    has_only_cbor: bool,
}

/// The facts from which the encoding of a group follows, as far as one replica knows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupEncoding {
    /// The group's application version.
    pub(crate) version: u32,
    /// Whether the group has only ever used CBOR, whatever its programs declare.
    pub(crate) has_only_cbor: bool,
}

impl Schema {
    /// Describes the types that `F` stores.
    pub(crate) fn of<F: Format>() -> Self {
        let command = contain(F::command_shape).unwrap_or_else(|_| Some(Shape::default()));
        Self {
            version: F::VERSION,
            encoding: F::ENCODING.of_existing(),
            logs_with_serde: command.is_some(),
            command: command.unwrap_or_default(),
            state: contain(F::state_shape).ok().flatten().unwrap_or_default(),
            calls: None,
        }
    }

    /// Describes all types of `F`. The result is computed only once.
    pub(crate) fn shared<F: Format + Replicated>() -> Arc<Self> {
        shared::<F, _>(|| {
            let calls = Calls {
                reply: shape_of::<F::Reply>(),
                query: shape_of::<F::Query>(),
                answer: shape_of::<F::Answer>(),
            };
            Self { calls: Some(calls), ..Self::of::<F>() }
        })
    }

    /// Returns a digest of the state's shape.
    pub(crate) fn layout(&self) -> u64 {
        digest(&self.state)
    }

    /// Encodes the schema for the peers of a replica.
    pub(crate) fn state_to_peers(&self, group: GroupEncoding, frame_bytes_max: usize) -> Bytes {
        let stated = Stated {
            uses_postcard: self.uses_postcard(group),
            schema: Cow::Borrowed(self),
            has_only_cbor: group.has_only_cbor,
        };
        encode_within(&stated, frame_bytes_max, |stated| stated.schema.to_mut().shapes())
    }

    /// Encodes the schema for the log. The result is empty if nothing is known about the types.
    pub(crate) fn to_record(&self, frame_bytes_max: usize) -> Bytes {
        if !self.logs_with_serde {
            return Bytes::new();
        }
        encode_within(self, frame_bytes_max, Self::shapes)
    }

    /// Returns the shapes, beginning with those that matter least.
    fn shapes(&mut self) -> Vec<&mut Shape> {
        let calls = self
            .calls
            .iter_mut()
            .flat_map(|calls| [&mut calls.answer, &mut calls.query, &mut calls.reply]);
        calls.chain([&mut self.state, &mut self.command]).collect()
    }

    pub(crate) fn has_serde_state(&self) -> bool {
        self.state != Shape::default()
    }

    pub(crate) fn uses_postcard(&self, group: GroupEncoding) -> bool {
        !group.has_only_cbor && self.encoding.at(group.version) == Encoding::Postcard
    }

    /// Returns the description of the state's type for this program's snapshots, if serde encodes it.
    /// A program that always writes CBOR needs no shape.
    pub(crate) fn state_description(&self) -> Option<Bytes> {
        if !self.has_serde_state() {
            return None;
        }
        if self.encoding.at(self.version) != Encoding::Postcard {
            return Some(Bytes::new());
        }
        Some(postcard::to_vec(&self.state).unwrap_or_default().into())
    }

    /// Describes how the types differ from those that are `recorded` for the same version, and the remedy.
    pub(crate) fn version_conflict(&self, recorded: &Self) -> Option<String> {
        if self.version != recorded.version || !self.logs_with_serde || !recorded.logs_with_serde {
            return None;
        }

        let mut types = vec![
            ("the state", &self.state, &recorded.state),
            ("`Command`", &self.command, &recorded.command),
        ];
        if let (Some(ours), Some(theirs)) = (&self.calls, &recorded.calls) {
            types.push(("`Reply`", &ours.reply, &theirs.reply));
            types.push(("`Query`", &ours.query, &theirs.query));
            types.push(("`Answer`", &ours.answer, &theirs.answer));
        }

        types.into_iter().find_map(|(name, ours, theirs)| {
            let difference = compare(ours, theirs, Shape::difference_from)?;
            Some(format!(
                "version {} has other types than this program: in {name}, {difference}. Raise \
                 `Machine::VERSION` in each release that changes a type",
                self.version
            ))
        })
    }

    /// Like [`Schema::version_conflict`], for the result of [`Schema::to_record`].
    pub(crate) fn record_conflict(&self, record: &[u8]) -> Option<String> {
        self.version_conflict(&decode(record)?)
    }

    /// Describes how this program has misread the snapshot that it has just loaded, and the remedy.
    /// `recorded` is the shape to assume if the snapshot describes none.
    pub(crate) fn snapshot_conflict(
        &self,
        snapshot: &Provenance,
        recorded: Option<&Shape>,
    ) -> Option<String> {
        if snapshot.is_converted || snapshot.syntax != Syntax::Postcard {
            return None;
        }
        if snapshot.description.as_ref().is_some_and(Bytes::is_empty) && self.has_serde_state() {
            return Some(format!("the snapshot is in CBOR. {KEEP_ENCODING}"));
        }

        let described = snapshot.description.as_ref().and_then(|bytes| decode(bytes));
        let written = described.as_ref().or(recorded)?;
        // Release 0.2.0 has let a program rename the fields of a snapshot.
        let difference = match snapshot.adopted {
            Some(_) => self.state.conflict_with(written),
            None => self.state.conflict_of_positions(written),
        };
        Some(format!("in the state, {}. {CONVERT_STATE}", difference?))
    }

    /// Describes how this program would misread the state of the one with the `earlier` schema, which has
    /// accepted `snapshot`, and the remedy.
    pub(crate) fn state_conflict(&self, earlier: &Self, snapshot: &Provenance) -> Option<String> {
        if snapshot.is_converted
            || snapshot.syntax != Syntax::Postcard
            || snapshot.written_by != earlier.version
        {
            return None;
        }
        let difference = conflict("the state", &self.state, &earlier.state)?;
        Some(format!("{difference}. {CONVERT_STATE}"))
    }

    /// Describes how this program would misread the commands that the one with the `earlier` schema has
    /// logged, and the remedy. The group has not always used CBOR.
    pub(crate) fn log_conflict(&self, earlier: &Self) -> Option<String> {
        if let Some(difference) = earlier.encoding_conflict(self) {
            return Some(format!("{difference}. {KEEP_ENCODING}"));
        } else if self.encoding.at(1) != Encoding::Postcard {
            return None;
        }
        let difference = conflict("`Command`", &earlier.command, &self.command)?;
        Some(format!("{difference}. {KEEP_COMMANDS}"))
    }

    /// Describes why the two programs disagree on the encoding of an application version that both
    /// know, if they do.
    fn encoding_conflict(&self, other: &Self) -> Option<String> {
        let newest_shared = self.version.min(other.version);
        let first_in_cbor = |encoding| match encoding {
            Encoding::Cbor => Some(1),
            Encoding::CborSince(first) if first <= newest_shared => Some(first.max(1)),
            _ => None,
        };

        if first_in_cbor(self.encoding) == first_in_cbor(other.encoding) {
            return None;
        }
        let [one, other] = [self.encoding, other.encoding].map(describe_encoding);
        Some(format!("one program has {one} and the other {other}"))
    }

    /// Describes how a replica of `group` and the peer that has `stated` its schema would misread each
    /// other's log or snapshots, if they would.
    pub(crate) fn peer_conflict(&self, group: GroupEncoding, stated: &[u8]) -> Option<String> {
        let Stated { uses_postcard, schema: peer, has_only_cbor } = decode(stated)?;
        if !self.logs_with_serde || !peer.logs_with_serde {
            return None;
        } else if let Some(conflict) = self.version_conflict(&peer) {
            return Some(conflict);
        } else if group.has_only_cbor || has_only_cbor {
            return None;
        } else if let Some(conflict) = self.encoding_conflict(&peer) {
            return Some(conflict);
        } else if !uses_postcard || !self.uses_postcard(group) {
            return None;
        }

        // The application converts between the states of different versions itself.
        conflict("`Command`", &self.command, &peer.command)
    }
}

/// Returns the application version of the peer that has `stated` its schema, if its release knows the
/// rules that a group adopts.
pub(crate) fn version_with_rules(stated: &[u8]) -> Option<u32> {
    let Stated { schema, .. } = decode(stated)?;
    schema.calls.is_some().then_some(schema.version)
}

/// Decodes a description. Zeros stand for the fields that were appended after it was written.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    if bytes.is_empty() {
        return None;
    }
    postcard::from_bytes(&[bytes, &[0; 2]].concat()).ok()
}

/// Describes how postcard would be misread between two shapes of the type called `name`.
fn conflict(name: &str, ours: &Shape, theirs: &Shape) -> Option<String> {
    compare(ours, theirs, Shape::conflict_with).map(|difference| format!("in {name}, {difference}"))
}

/// Returns the difference that `find` describes. Equal shapes are the usual case, and need no search.
fn compare(
    ours: &Shape,
    theirs: &Shape,
    find: fn(&Shape, &Shape) -> Option<String>,
) -> Option<String> {
    if ours == theirs { None } else { find(ours, theirs) }
}

fn describe_encoding(encoding: Encoding) -> String {
    if encoding == Encoding::Auto.of_existing() {
        "no `ENCODING`".into()
    } else {
        format!("`Encoding::{encoding:?}`")
    }
}

/// Returns the shape of `T`, which is unknown if the application's code panics on made-up input.
fn shape_of<T: DeserializeOwned>() -> Shape {
    contain(Shape::of::<T>).unwrap_or_default()
}

pub(crate) fn digest(value: &impl Serialize) -> u64 {
    SnapshotDigest::of(&postcard::to_vec(value).unwrap_or_default())
}

/// Encodes a description for another process. Its `shapes` are sent as unknown, in their order, until
/// it fits into both a quarter of a frame and `SENT_BYTES_MAX`.
fn encode_within<T: Clone + Serialize>(
    description: &T,
    frame_bytes_max: usize,
    shapes: fn(&mut T) -> Vec<&mut Shape>,
) -> Bytes {
    let bytes_max = SENT_BYTES_MAX.min(frame_bytes_max / 4);
    let mut description = Cow::Borrowed(description);
    loop {
        let bytes = postcard::to_vec(&description).unwrap_or_default();
        if bytes.len() <= bytes_max {
            return bytes.into();
        }

        match shapes(description.to_mut()).into_iter().find(|shape| **shape != Shape::default()) {
            Some(shape) => *shape = Shape::default(),
            None => return bytes.into(),
        }
    }
}

/// Returns the description `T` of the state machine `M`. It is computed only once, because a host may
/// open thousands of groups of one type.
fn shared<M: 'static, T: Send + Sync + 'static>(compute: impl FnOnce() -> T) -> Arc<T> {
    static DESCRIPTIONS: Mutex<BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>> =
        Mutex::new(BTreeMap::new());

    let key = TypeId::of::<(M, T)>();
    let known = lock(&DESCRIPTIONS).get(&key).cloned();
    known.and_then(|description| description.downcast().ok()).unwrap_or_else(|| {
        let description = Arc::new(compute());
        lock(&DESCRIPTIONS).insert(key, description.clone());
        description
    })
}
