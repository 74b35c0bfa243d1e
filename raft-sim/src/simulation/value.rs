//! Values of the application's types, in a form that does not depend on the type.

use std::any::{TypeId, type_name};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use raft_core::rsm::serde_format::{Shape, value_digest};
use raft_json::Value;
use raft_runtime::{Message, Replicated};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::{
    failure::{Cause, Checked, call},
    sorted::Sorted,
    wire::{Undecodable, Wire},
};

/// The maximum number of characters that are shown of one value.
const SHOWN_CHARS_MAX: usize = 300;

/// A command, a reply, a query, an answer or a state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Encoded {
    /// The value for people to read.
    pub(super) json: Value,
    #[serde(flatten)]
    pub(super) payload: Payload,
    /// Equal for equal values, whatever the order of their hash tables.
    #[serde(skip)]
    pub(super) digest: u64,
    /// The word from which a generator produced the value.
    #[serde(skip)]
    pub(super) word: Option<u64>,
}

/// The bytes of a value. A saved file has them in a field that is named after their encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Payload {
    Postcard(#[serde(serialize_with = "write_base64", deserialize_with = "read_base64")] Vec<u8>),
    Cbor(#[serde(serialize_with = "write_base64", deserialize_with = "read_base64")] Vec<u8>),
}

fn write_base64<S: Serializer>(bytes: &[u8], out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(&STANDARD.encode(bytes))
}

fn read_base64<'a, D: Deserializer<'a>>(input: D) -> Result<Vec<u8>, D::Error> {
    STANDARD.decode(String::deserialize(input)?).map_err(D::Error::custom)
}

impl Payload {
    pub(super) const fn new(wire: Wire, bytes: Vec<u8>) -> Self {
        match wire {
            Wire::Postcard => Self::Postcard(bytes),
            Wire::Cbor => Self::Cbor(bytes),
        }
    }

    pub(super) const fn wire(&self) -> Wire {
        match self {
            Self::Postcard(_) => Wire::Postcard,
            Self::Cbor(_) => Wire::Cbor,
        }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        let (Self::Postcard(bytes) | Self::Cbor(bytes)) = self;
        bytes
    }

    pub(super) fn decode<T: Message>(&self) -> Result<T, Undecodable> {
        self.wire().decode(self.bytes())
    }
}

pub(super) fn shortened(text: impl ToString) -> String {
    let text = text.to_string();
    match text.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

/// Describes bytes that have no JSON form.
pub(super) fn opaque(bytes: &[u8]) -> Value {
    Value::String(format!("{} bytes: {}", bytes.len(), bytes.escape_ascii()))
}

pub(super) fn json_of(value: &impl Serialize) -> Option<Value> {
    raft_json::to_value(Sorted(value)).ok()
}

impl Encoded {
    /// Encodes `value`, and verifies that it survives the network.
    pub(super) fn of<T: Message>(value: &T, wire: Wire) -> Checked<Self> {
        let encode = || {
            let (encoded, decoded) = Self::with_decoded(value, wire)?;
            if value_digest(&decoded) == Ok(encoded.digest) {
                return Ok(encoded);
            }

            // A type may normalize a value when it decodes it, but must then leave it alone.
            let (normalized, again) = Self::with_decoded(&decoded, wire)?;
            if value_digest(&again) == Ok(normalized.digest) {
                return Ok(normalized);
            }
            Err(format!("{} decodes as {}", shortened(encoded.json), shortened(normalized.json)))
        };

        call("the serialization of a value", encode)?.map_err(|error: String| {
            let name = type_name::<T>();
            wire.unreadable()
                .shown_by(format!("`{name}` cannot be sent in {wire}, because {error}"))
        })
    }

    fn with_decoded<T: Message>(value: &T, wire: Wire) -> Result<(Self, T), String> {
        let bytes = wire.encode(&Sorted(value)).map_err(|error| error.to_string())?;
        let digest = value_digest(value).map_err(|error| error.to_string())?;
        let json = json_of(value).unwrap_or_else(|| opaque(&bytes));

        let payload = Payload::new(wire, bytes);
        let decoded = payload
            .decode()
            .map_err(|error| format!("{} does not decode: {error}", shortened(&json)))?;
        Ok((Self { json, payload, digest, word: None }, decoded))
    }

    /// Describes a snapshot whose format is unknown. Its digest ignores the order of the bytes,
    /// because the snapshot may list the entries of a hash table in any order.
    pub(super) fn of_opaque(bytes: Vec<u8>) -> Self {
        let mut counts = [0_u64; 256];
        bytes.iter().for_each(|byte| counts[usize::from(*byte)] += 1);

        let digest = value_digest(&counts[..]).unwrap_or_default();
        Self { json: opaque(&bytes), payload: Payload::Postcard(bytes), digest, word: None }
    }

    /// Describes the encoded events of one step. The digest covers the order of the events, but not that of
    /// the bytes in each, like [`Encoded::of_opaque`].
    pub(super) fn of_events(events: &[Bytes]) -> Self {
        let sorted = |event: &Bytes| {
            let mut bytes = event.to_vec();
            bytes.sort_unstable();
            Bytes::from(bytes)
        };
        let digest =
            value_digest(&events.iter().map(sorted).collect::<Vec<_>>()).unwrap_or_default();
        let json = Value::Array(events.iter().map(|event| opaque(event)).collect());
        Self { json, payload: Payload::Cbor(Vec::new()), digest, word: None }
    }

    /// Returns whether the value has no JSON form, as a map with tuples for keys has none.
    pub(super) fn is_opaque(&self) -> bool {
        self.json == opaque(self.payload.bytes())
    }

    /// Decodes a value that was encoded from the same type.
    pub(super) fn decode<T: Message>(&self) -> Checked<T> {
        call("the deserialization of a value", || self.payload.decode())?.map_err(|error| {
            let text = format!("{} does not decode as `{}`: {error}", self.json, type_name::<T>());
            Cause::Unreadable.shown_by(text)
        })
    }
}

/// One of the application's types.
#[derive(Clone, Copy)]
pub(super) struct ValueType {
    /// Decodes the bytes as this type, and encodes the result.
    pub(super) read: fn(Role, &Payload, Wire) -> Result<Checked<Encoded>, Undecodable>,
    /// Decodes the bytes in which the cluster has carried a request of this type.
    pub(super) read_request: fn(&[u8], Wire) -> Checked<Encoded>,
    pub(super) shape: fn() -> Shape,
    /// Returns whether the JSON is a value of this type, with exactly these names.
    pub(super) has_value: fn(&Value) -> bool,
    /// Returns whether the JSON deserializes as this type, which may ignore unknown fields.
    pub(super) accepts: fn(&Value) -> bool,
}

impl ValueType {
    fn of<T: Message>() -> Self {
        Self {
            read: |role, payload, wire| {
                let decode = || payload.wire().receive::<T>(role, payload.bytes());
                let decoded = call("the deserialization of a value", decode);
                match decoded {
                    Ok(value) => Ok(Encoded::of(&value?, wire)),
                    Err(panic) => Ok(Err(panic)),
                }
            },
            read_request: |bytes, wire| {
                let value: T = wire.decode(bytes).map_err(|error| {
                    Cause::Unreadable.shown_by(format!("a request does not decode: {error}"))
                })?;
                Encoded::of(&value, wire)
            },
            has_value: |json| {
                from_json::<T>(json).and_then(|value| json_of(&value)).as_ref() == Some(json)
            },
            shape: || call("", Shape::of::<T>).unwrap_or_default(),
            accepts: |json| from_json::<T>(json).is_some(),
        }
    }
}

fn from_json<T: Message>(json: &Value) -> Option<T> {
    call("", || T::deserialize(json).ok()).ok().flatten()
}

/// The purpose of a value that is sent between processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Command,
    Reply,
    Query,
    Answer,
}

impl Role {
    pub(super) const ALL: [Self; 4] = [Self::Command, Self::Reply, Self::Query, Self::Answer];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Reply => "reply",
            Self::Query => "query",
            Self::Answer => "answer",
        }
    }
}

/// The types that one version of the application sends between processes.
#[derive(Clone, Copy)]
pub(super) struct Types {
    pub(super) machine: TypeId,
    pub(super) version: u32,
    /// Whether postcard is the only encoding, for which servers compare the shapes of their types.
    pub(super) has_only_postcard: bool,
    /// Returns the encoding while the group is at the given version.
    pub(super) wire_at: fn(u32) -> Wire,
    by_role: [ValueType; 4],
}

impl Types {
    pub(super) fn of<F: Replicated>() -> Self {
        let by_role = [
            ValueType::of::<F::Command>(),
            ValueType::of::<F::Reply>(),
            ValueType::of::<F::Query>(),
            ValueType::of::<F::Answer>(),
        ];
        let has_only_postcard = Wire::at::<F>(u32::MAX) == Wire::Postcard;
        Self {
            machine: TypeId::of::<F>(),
            version: F::VERSION,
            has_only_postcard,
            wire_at: Wire::at::<F>,
            by_role,
        }
    }

    pub(super) const fn get(&self, role: Role) -> ValueType {
        self.by_role[role as usize]
    }

    /// Returns the encoding in which the simulation keeps the values of this code.
    pub(super) fn wire(&self) -> Wire {
        (self.wire_at)(self.version)
    }

    /// Decodes bytes that this code has encoded, and encodes the value in `wire`.
    pub(super) fn transcode(&self, role: Role, payload: &Payload, wire: Wire) -> Checked<Encoded> {
        (self.get(role).read)(role, payload, wire).map_err(|error| {
            Cause::Unreadable.shown_by(format!("a {} does not decode: {error}", role.name()))
        })?
    }
}
