//! The forms in which the simulated cluster carries the application's values.
//!
//! As JSON, which only explanations use, each of them looks like the value that it stands for.

use std::marker::PhantomData;

use raft_json::Value;
use raft_runtime::{Machine, Message};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    failure::{Cause, Checked},
    value::{Encoded, shortened},
    wire::Wire,
};

/// The bytes of a command or a query `T` of the state machine `F`.
pub(super) struct Request<T, F> {
    bytes: Vec<u8>,
    types: PhantomData<fn() -> (T, F)>,
}

impl<T, F> Request<T, F> {
    pub(super) const fn new(bytes: Vec<u8>) -> Self {
        Self { bytes, types: PhantomData }
    }

    pub(super) fn of(value: &Encoded) -> Self {
        Self::new(value.payload.bytes().to_vec())
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl<T: Message, F: Machine> Request<T, F> {
    pub(super) fn encoded(&self) -> Checked<Encoded> {
        let wire = Wire::newest::<F>();
        let value: T = wire.decode(&self.bytes).map_err(|error| {
            Cause::Unreadable.shown_by(format!("a request does not decode: {error}"))
        })?;
        Encoded::of(&value, wire)
    }
}

impl<T, F> Clone for Request<T, F> {
    fn clone(&self) -> Self {
        Self::new(self.bytes.clone())
    }
}

impl<T: Message, F: Machine> Serialize for Request<T, F> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        if out.is_human_readable() {
            return self.encoded().map(|value| value.json).unwrap_or_default().serialize(out);
        }
        out.serialize_bytes(&self.bytes)
    }
}

impl<'a, T, F> Deserialize<'a> for Request<T, F> {
    fn deserialize<D: Deserializer<'a>>(input: D) -> Result<Self, D::Error> {
        Vec::deserialize(input).map(Self::new)
    }
}

/// A reply or an answer. Equal values have equal bytes.
#[derive(Deserialize)]
pub(super) struct Outcome {
    digest: u64,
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
