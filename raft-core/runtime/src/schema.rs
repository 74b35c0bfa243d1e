//! Descriptions of a state machine's types, by which two programs tell whether they would misread each
//! other's bytes. CBOR has names and fails by itself, so the shapes matter only for postcard.

use std::{
    any::{Any, TypeId},
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use raft_core::{
    chunk::SnapshotDigest,
    rsm::{Encoding, Format, Provenance, Syntax, serde_format::Shape},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{Replicated, boundary::contain, util::lock};

/// The largest description that is sent to another process, in bytes.
const SENT_BYTES_MAX: usize = 16 << 10;

/// The types that a replica stores, and sends to its peers. New fields may only be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Schema {
    pub(crate) version: u32,
    pub(crate) encoding: Encoding,
    /// Whether serde encodes the commands in the log. Otherwise nothing is known about the types.
    pub(crate) logs_with_serde: bool,
    pub(crate) command: Shape,
    /// The shape of the state, which is unknown unless serde encodes the snapshots.
    pub(crate) state: Shape,
}

/// A schema as a replica sends it to its peers.
#[derive(Clone, Serialize, Deserialize)]
struct Stated {
    /// Whether the sender's group still logs in postcard, as far as the sender knows.
    uses_postcard: bool,
    schema: Schema,
}

/// The types that a server and its clients exchange. New fields may only be appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Interface {
    /// A digest of the other fields, which is never 0.
    pub(crate) id: u64,
    version: u32,
    encoding: Encoding,
    command: Shape,
    reply: Shape,
    query: Shape,
    answer: Shape,
}

/// The terms on which a client uses a server.
#[derive(Clone, Debug)]
pub(crate) struct Agreement {
    /// The [`Interface::id`] of the server, or 0 in order to make the server state its interface.
    pub(crate) id: u64,
    pub(crate) encoding: Syntax,
    pub(crate) write_conflict: Option<String>,
    pub(crate) read_conflict: Option<String>,
}

impl Schema {
    pub(crate) fn of<F: Format>() -> Self {
        let command = contain(F::command_shape).unwrap_or_else(|_| Some(Shape::default()));
        Self {
            version: F::VERSION,
            encoding: F::ENCODING,
            logs_with_serde: command.is_some(),
            command: command.unwrap_or_default(),
            state: contain(F::state_shape).ok().flatten().unwrap_or_default(),
        }
    }

    /// Returns the result of [`Schema::of`], which is computed only once for each type.
    pub(crate) fn shared<F: Format + 'static>() -> Arc<Self> {
        shared::<F, _>(Self::of::<F>)
    }

    /// Returns a digest of the state's shape.
    pub(crate) fn layout(&self) -> u64 {
        digest(&self.state)
    }

    /// Encodes the schema for the peers of a replica whose group is at application `version`.
    pub(crate) fn state_at(&self, version: u32, frame_bytes_max: usize) -> Bytes {
        let stated = Stated { uses_postcard: self.uses_postcard_at(version), schema: self.clone() };
        encode_within(&stated, frame_bytes_max, |stated| {
            vec![&mut stated.schema.state, &mut stated.schema.command]
        })
    }

    pub(crate) fn has_serde_state(&self) -> bool {
        self.state != Shape::default()
    }

    pub(crate) fn uses_postcard_at(&self, version: u32) -> bool {
        self.encoding.at(version) == Encoding::Postcard
    }

    /// Returns the description of the state's type for this program's snapshots, if serde encodes it.
    /// CBOR needs no shape.
    pub(crate) fn state_description(&self) -> Option<Bytes> {
        if !self.has_serde_state() {
            return None;
        }
        if !self.uses_postcard_at(self.version) {
            return Some(Bytes::new());
        }
        Some(postcard::to_vec(&self.state).unwrap_or_default().into())
    }

    /// Describes how this program has misread the snapshot that it has just loaded, and the remedy.
    /// `recorded` is the shape to assume if the snapshot describes none.
    pub(crate) fn snapshot_conflict(
        &self,
        snapshot: &Provenance,
        recorded: Option<&Shape>,
    ) -> Option<String> {
        if snapshot.is_converted || !self.uses_postcard_at(snapshot.written_by) {
            return None;
        }
        let described =
            snapshot.description.as_ref().and_then(|bytes| postcard::from_bytes(bytes).ok());
        let difference = conflict("the state", described.as_ref().or(recorded)?, &self.state)?;

        Some(format!(
            "{difference}. Raise `Machine::VERSION`, and read the old state in `from_older`"
        ))
    }

    /// Describes why the two programs disagree on the encoding of an application version that both
    /// know, if they do.
    pub(crate) fn encoding_conflict(&self, other: &Self) -> Option<String> {
        let newest_shared = self.version.min(other.version);
        let first_in_cbor = |encoding| match encoding {
            Encoding::Cbor => Some(1),
            Encoding::CborSince(first) if first <= newest_shared => Some(first.max(1)),
            _ => None,
        };

        let differs = first_in_cbor(self.encoding) != first_in_cbor(other.encoding);
        differs.then(|| describe_encodings(self.encoding, other.encoding))
    }

    /// Describes how a replica whose group is at `version` and the peer that has `stated` its schema would
    /// misread each other's log or snapshots, if they would.
    pub(crate) fn peer_conflict(&self, version: u32, stated: &[u8]) -> Option<String> {
        let Stated { uses_postcard, schema: peer } = postcard::from_bytes(stated).ok()?;
        if !self.logs_with_serde || !peer.logs_with_serde {
            return None;
        } else if let Some(conflict) = self.encoding_conflict(&peer) {
            return Some(conflict);
        } else if !uses_postcard || !self.uses_postcard_at(version) {
            return None;
        }

        let in_command = conflict("`Command`", &self.command, &peer.command);
        // The application converts between the states of different versions itself.
        if in_command.is_some() || self.version != peer.version {
            return in_command;
        }
        conflict("the state", &self.state, &peer.state)
    }
}

impl Interface {
    pub(crate) fn of<M: Replicated>() -> Arc<Self> {
        shared::<M, _>(|| {
            let mut interface = Self {
                id: 0,
                version: M::VERSION,
                encoding: M::ENCODING,
                command: shape_of::<M::Command>(),
                reply: shape_of::<M::Reply>(),
                query: shape_of::<M::Query>(),
                answer: shape_of::<M::Answer>(),
            };
            interface.id = digest(&interface) | 1;
            interface
        })
    }

    pub(crate) fn encode(&self, frame_bytes_max: usize) -> Bytes {
        encode_within(self, frame_bytes_max, |interface| {
            vec![
                &mut interface.answer,
                &mut interface.reply,
                &mut interface.query,
                &mut interface.command,
            ]
        })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }

    /// Returns the name of a type that has values which postcard writes but cannot read, if postcard is
    /// the encoding.
    fn unreadable_type(&self, state: &Shape) -> Option<&'static str> {
        let types = [
            ("the state", state),
            ("`Command`", &self.command),
            ("`Reply`", &self.reply),
            ("`Query`", &self.query),
            ("`Answer`", &self.answer),
        ];
        let (name, _) = types.into_iter().find(|(_, shape)| shape.needs_names())?;
        (self.encoding == Encoding::Postcard).then_some(name)
    }

    /// Returns the terms that a client assumes until a server states its own interface.
    pub(crate) fn assumed_agreement(&self) -> Agreement {
        // A server that predates CBOR states nothing, so a program that moves to CBOR begins with
        // postcard. No server has the id 0, so all newer servers reply with their interface.
        let encoding = self.encoding.syntax_at(1);
        let id = if encoding == self.encoding.syntax_at(u32::MAX) { self.id } else { 0 };
        Agreement { id, encoding, write_conflict: None, read_conflict: None }
    }

    /// Returns the terms on which a client with this interface can use `server`.
    pub(crate) fn agree_with(&self, server: &Self) -> Agreement {
        let has_postcard = [self.encoding, server.encoding].contains(&Encoding::Postcard);
        let encoding = if has_postcard { Syntax::Postcard } else { Syntax::PrefixedCbor };
        let mut agreement =
            Agreement { id: server.id, encoding, write_conflict: None, read_conflict: None };

        if has_postcard && self.encoding.at(1) != server.encoding.at(1) {
            agreement.write_conflict = Some(describe_encodings(self.encoding, server.encoding));
            agreement.read_conflict = agreement.write_conflict.clone();
        } else if has_postcard {
            agreement.write_conflict = conflict("`Command`", &self.command, &server.command)
                .or_else(|| conflict("`Reply`", &self.reply, &server.reply));
            agreement.read_conflict = conflict("`Query`", &self.query, &server.query)
                .or_else(|| conflict("`Answer`", &self.answer, &server.answer));
        }
        agreement
    }
}

/// Describes how postcard would be misread between two shapes of the type called `name`.
pub(crate) fn conflict(name: &str, ours: &Shape, theirs: &Shape) -> Option<String> {
    ours.conflict_with(theirs).map(|difference| format!("in {name}, {difference}"))
}

fn describe_encodings(one: Encoding, other: Encoding) -> String {
    format!("one program has `Encoding::{one:?}` and the other `Encoding::{other:?}`")
}

/// Returns a warning for each way in which the types of `F` may lose data.
pub(crate) fn type_warnings<F: Format + Replicated>() -> Arc<Vec<String>> {
    shared::<F, _>(|| {
        let unreadable = Interface::of::<F>().unreadable_type(&Schema::shared::<F>().state);
        let unreadable = unreadable.map(|name| {
            format!(
                "{name} has values that postcard cannot read back, such as a `serde_json::Value` or \
                 a tagged enum. Calls and snapshots with those values will fail; use `Encoding::Cbor`"
            )
        });

        let partial = [contain(F::partial_structs), contain(Shape::partial_structs::<F::Command>)];
        let partial = partial.into_iter().flatten().flatten().map(|name| {
            format!(
                "`{name}` seems to have a field that serde skips. Such a field is not replicated or \
                 stored, and returns to its default at a restart; remove `skip` unless it is a cache"
            )
        });

        let mutable = contain(F::mutable_part).ok().flatten().map(|name| {
            format!(
                "the state contains a `{name}`. A change outside `apply` is not replicated, and two \
                 pointers to one value become separate values in a snapshot; store plain values, and \
                 refer to them by key"
            )
        });
        unreadable.into_iter().chain(partial).chain(mutable).collect()
    })
}

/// Returns the warning for a state machine that releases data with its sessions, and gets plain writes.
pub(crate) fn implicit_owner_warning<F: Format>() -> String {
    format!(
        "`{}` may release data in `session_ended`, and a client sends it plain writes, whose sessions \
         end a few seconds after their last use. Any data that such a session owns is then lost. Send \
         commands that own data through `Handle::session`, and return `false` from `binds_to_session` \
         for all others",
        std::any::type_name::<F>()
    )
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
    let mut description = description.clone();
    loop {
        let bytes = postcard::to_vec(&description).unwrap_or_default();
        match shapes(&mut description).into_iter().find(|shape| **shape != Shape::default()) {
            Some(shape) if bytes.len() > bytes_max => *shape = Shape::default(),
            _ => return bytes.into(),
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
