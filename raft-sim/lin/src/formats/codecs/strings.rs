//! The codec for keys that hold strings.

use super::super::{
    codec::{
        Codec, OUTCOME_UNKNOWN, describe_call, format_near_difference, format_value, mismatch,
        unknown_name, wrong_kind,
    },
    datum::Datum,
};
use crate::{model::Model, models::strings};

/// A codec for string values that start empty. It accepts `get`, `put` and `append`.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::formats) struct StringsCodec;

impl Codec for StringsCodec {
    type Model = strings::Strings;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<strings::Call, String> {
        let Datum::Text(key) = key else { return Err(wrong_kind("the key", "a string", key)) };
        let key = key.clone();
        match (f, arg) {
            ("get", Datum::Nil) => Ok(strings::Call::Get { key }),
            ("put", Datum::Text(value)) => Ok(strings::Call::Put { key, value: value.clone() }),
            ("append", Datum::Text(value)) => {
                Ok(strings::Call::Append { key, value: value.clone() })
            }
            ("get", other) => Err(wrong_kind("the argument of a get", "nil", other)),
            ("put" | "append", other) => Err(wrong_kind("the argument", "a string", other)),
            _ => Err(unknown_name(f, "get, put, append")),
        }
    }

    fn reply(&mut self, call: &strings::Call, ret: &Datum) -> Result<strings::Reply, String> {
        match (call, ret) {
            (strings::Call::Get { .. }, Datum::Text(value)) => {
                Ok(strings::Reply::Value(value.clone()))
            }
            (strings::Call::Get { .. }, other) => Err(wrong_kind("the result", "a string", other)),
            (_, Datum::Nil) => Ok(strings::Reply::Done),
            (
                strings::Call::Put { value, .. } | strings::Call::Append { value, .. },
                Datum::Text(repeated),
            ) if value == repeated => Ok(strings::Reply::Done),
            (_, other) => Err(mismatch(other)),
        }
    }

    fn key_of(&self, call: &strings::Call) -> Datum {
        Datum::Text(strings::Strings.key(call))
    }

    fn words(&self, call: &strings::Call, reply: Option<&strings::Reply>) -> String {
        let text = |value: &str| Datum::Text(value.to_owned());
        match (call, reply) {
            (strings::Call::Get { .. }, Some(strings::Reply::Value(value))) => {
                format!("get returned {}", format_value(&text(value)))
            }
            (strings::Call::Get { .. }, _) => format!("get{OUTCOME_UNKNOWN}"),
            (strings::Call::Put { value, .. }, reply) => {
                describe_call("put", &text(value), reply.is_some())
            }
            (strings::Call::Append { value, .. }, reply) => {
                describe_call("append", &text(value), reply.is_some())
            }
        }
    }

    fn finds(&self, state: &String, _call: &strings::Call) -> String {
        format!("the value was {}", format_value(&Datum::Text(state.clone())))
    }

    fn contradiction(
        &self,
        state: &String,
        call: &strings::Call,
        reply: Option<&strings::Reply>,
    ) -> String {
        match reply {
            Some(strings::Reply::Value(seen)) => format!(
                "get returned {}, but the value was {}",
                format_near_difference(seen, state),
                format_near_difference(state, seen)
            ),
            _ => format!("{}, but {}", self.words(call, reply), self.finds(state, call)),
        }
    }

    fn begin(&mut self, value: &Datum) -> Result<String, String> {
        match value {
            Datum::Text(text) => Ok(text.clone()),
            other => Err(wrong_kind("the initial state", "a string", other)),
        }
    }

    fn begun(&self, state: &String) -> Option<Datum> {
        Some(Datum::Text(state.clone()))
    }
}
