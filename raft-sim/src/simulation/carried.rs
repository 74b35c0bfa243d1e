//! The forms in which the simulated cluster carries the application's values.
//!
//! As JSON, which only explanations use, each of them looks like the value that it stands for.

use raft_json::Value;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    failure::Checked,
    release::running,
    value::{Encoded, Role, shortened},
};

pub(super) type Command = Request<false>;
pub(super) type Query = Request<true>;

/// The bytes of a command or a query of the new code.
#[derive(Clone)]
pub(super) struct Request<const IS_QUERY: bool> {
    bytes: Vec<u8>,
}

impl<const IS_QUERY: bool> Request<IS_QUERY> {
    const ROLE: Role = if IS_QUERY { Role::Query } else { Role::Command };

    pub(super) const fn new(bytes: Vec<u8>) -> Self {
        Self { bytes }
    }

    pub(super) fn of(value: &Encoded) -> Self {
        Self::new(value.payload.bytes().to_vec())
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn encoded(&self) -> Checked<Encoded> {
        let types = running().new.types;
        (types.get(Self::ROLE).read_request)(&self.bytes, types.wire())
    }

    /// Returns the request as the old or the new code reads it, or `None` if that code cannot.
    pub(super) fn read_by(&self, is_old: bool) -> Option<Encoded> {
        let request = self.encoded().ok()?;
        match running().exchange() {
            Some(exchange) if is_old && exchange.old.machine != exchange.new.machine => {
                exchange.request_to_old(Self::ROLE, &request).ok()
            }
            _ => Some(request),
        }
    }
}

impl<const IS_QUERY: bool> Serialize for Request<IS_QUERY> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        if out.is_human_readable() {
            return self.encoded().map(|value| value.json).unwrap_or_default().serialize(out);
        }
        out.serialize_bytes(&self.bytes)
    }
}

impl<'a, const IS_QUERY: bool> Deserialize<'a> for Request<IS_QUERY> {
    fn deserialize<D: Deserializer<'a>>(input: D) -> Result<Self, D::Error> {
        Vec::deserialize(input).map(Self::new)
    }
}

/// A reply or an answer. Equal values have equal bytes.
#[derive(Deserialize)]
pub(super) struct Outcome {
    pub(super) digest: u64,
    /// The JSON of the value, or its beginning.
    text: String,
}

impl Outcome {
    pub(super) fn of(mut value: Encoded) -> Self {
        // A flattened hash map is still in its own order.
        value.json.sort_all_objects();
        Self { digest: value.digest, text: shortened(value.json) }
    }
}

impl Serialize for Outcome {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        if !out.is_human_readable() {
            return (self.digest, &self.text).serialize(out);
        }
        match raft_json::from_str::<Value>(&self.text) {
            Ok(json) => json.serialize(out),
            Err(_) => self.text.serialize(out),
        }
    }
}
