//! The codec for the simulator's key-value histories, in which keys and values are numbers.

use super::{
    super::{
        codec::{Codec, OUTCOME_UNKNOWN, describe_call, format_value, unknown_name, wrong_kind},
        datum::Datum,
    },
    describe_cas,
};
use crate::{
    model::Model,
    models::kv::{Call, Kv, Reply},
};

/// A codec for the simulator's key-value operations: `get`, `put`, `delete`, `cas` and `append`.
/// `docs/reference/files.md` specifies the format.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::formats) struct KvCodec;

impl Codec for KvCodec {
    type Model = Kv;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<Call, String> {
        if !matches!(f, "get" | "put" | "delete" | "cas" | "append") {
            return Err(unknown_name(f, "get, put, delete, cas, append"));
        }

        let key = (key.unsigned())
            .and_then(|key| u32::try_from(key).ok())
            .ok_or_else(|| wrong_kind("the key", "a number below 2^32", key))?;
        let token = |value: &Datum| {
            value.unsigned().ok_or_else(|| wrong_kind("the argument", "a number", value))
        };

        match f {
            "get" | "delete" => match arg {
                Datum::Nil if f == "get" => Ok(Call::Get { key }),
                Datum::Nil => Ok(Call::Delete { key }),
                other => Err(wrong_kind("the argument", "null", other)),
            },
            "put" => Ok(Call::Put { key, value: token(arg)? }),
            "append" => Ok(Call::Append { key, value: token(arg)? }),
            _ => match (arg.get("old"), arg.get("new"), arg) {
                (Some(old), Some(new), Datum::Map(entries)) if entries.len() == 2 => {
                    let old = if *old == Datum::Nil { None } else { Some(token(old)?) };
                    Ok(Call::Cas { key, old, new: token(new)? })
                }
                _ => Err(wrong_kind("the argument", "{\"old\":…,\"new\":…}", arg)),
            },
        }
    }

    fn reply(&mut self, call: &Call, ret: &Datum) -> Result<Reply, String> {
        match (call, ret) {
            (Call::Get { .. }, Datum::Nil) => Ok(Reply::Value { value: None }),
            (Call::Get { .. }, Datum::List(items)) if !items.is_empty() => {
                let list: Option<Vec<u64>> = items.iter().map(Datum::unsigned).collect();
                let value =
                    Some(list.ok_or_else(|| wrong_kind("the result", "a list of numbers", ret))?);
                Ok(Reply::Value { value })
            }
            (Call::Get { .. }, _) => {
                Err(wrong_kind("the result", "null or a non-empty list of numbers", ret))
            }
            (Call::Cas { .. }, &Datum::Bool(ok)) => Ok(Reply::Swapped { ok }),
            (Call::Cas { .. }, _) => Err(wrong_kind("the result", "true or false", ret)),
            (_, Datum::Nil) => Ok(Reply::Done),
            (_, _) => Err(wrong_kind("the result", "null", ret)),
        }
    }

    fn key_of(&self, call: &Call) -> Datum {
        Datum::Int(Kv.key(call).into())
    }

    fn words(&self, call: &Call, reply: Option<&Reply>) -> String {
        let number = |token: u64| Datum::Int(token.into());
        let known = reply.is_some();

        match (call, reply) {
            (Call::Get { .. }, Some(Reply::Value { value })) => {
                format!("get returned {}", format_value(&list(value.as_deref(), &number)))
            }
            (Call::Get { .. }, _) => format!("get{OUTCOME_UNKNOWN}"),
            (&Call::Put { value, .. }, _) => describe_call("put", &number(value), known),
            (&Call::Append { value, .. }, _) => describe_call("append", &number(value), known),
            (Call::Delete { .. }, _) => describe_call("delete", &Datum::Nil, known),
            (&Call::Cas { old, new, .. }, reply) => {
                let old = old.map_or(Datum::Nil, number);
                describe_cas("cas", &old, &number(new), reply)
            }
        }
    }

    fn finds(&self, state: &Option<Vec<u64>>, _call: &Call) -> String {
        format!(
            "the value was {}",
            format_value(&list(state.as_deref(), &|token| Datum::Int(token.into())))
        )
    }

    fn begin(&mut self, value: &Datum) -> Result<Option<Vec<u64>>, String> {
        let items = match value {
            Datum::Nil => return Ok(None),
            Datum::List(items) => &items[..],
            item => core::slice::from_ref(item),
        };
        let tokens: Option<Vec<u64>> = items.iter().map(Datum::unsigned).collect();
        tokens.map(Some).ok_or_else(|| wrong_kind("the initial state", "a list of numbers", value))
    }

    fn begun(&self, state: &Option<Vec<u64>>) -> Option<Datum> {
        Some(list(state.as_deref(), &|token| Datum::Int(token.into())))
    }
}

/// Converts a list of tokens to a value, or to nil if the key is absent.
fn list(value: Option<&[u64]>, name: &dyn Fn(u64) -> Datum) -> Datum {
    value.map_or(Datum::Nil, |tokens| Datum::List(tokens.iter().copied().map(name).collect()))
}
