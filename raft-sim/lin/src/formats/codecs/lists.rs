//! The codec for keys that hold lists, with arbitrary keys and values.
//!
//! It accepts `get`, `put`, `append`, `delete` and `cas`. A `put` creates a one-element list, an
//! `append` extends the list, and a `get` returns all of it.

use super::{
    super::{
        codec::{
            Codec, OUTCOME_UNKNOWN, Tokens, describe_call, format_value, mismatch, unknown_name,
            wrong_kind,
        },
        datum::Datum,
    },
    describe_cas, intern_key, key_name,
};
use crate::{
    hash::FixedMap,
    models::kv::{Call, Kv, Reply},
};

/// A codec for the key-value model that maps arbitrary keys and values to numbers.
#[derive(Debug, Default)]
pub(in crate::formats) struct ListsCodec {
    keys: FixedMap<Datum, u32>,
    tokens: Tokens,
}

impl ListsCodec {
    /// Parses the expected and the new value of a compare-and-set.
    fn cas_values(&mut self, arg: &Datum) -> Option<(Option<u64>, u64)> {
        let (old, new) = match arg {
            Datum::List(pair) => match &pair[..] {
                [old, new] => (old, new),
                _ => return None,
            },
            _ => (arg.get("old")?, arg.get("new")?),
        };
        let old = (*old != Datum::Nil).then(|| self.tokens.number(old));
        (*new != Datum::Nil).then(|| (old, self.tokens.number(new)))
    }

    fn list(&self, value: Option<&[u64]>) -> Datum {
        let name = |tokens: &[u64]| tokens.iter().map(|&token| self.tokens.name(token)).collect();
        value.map_or(Datum::Nil, |tokens| Datum::List(name(tokens)))
    }
}

impl Codec for ListsCodec {
    type Model = Kv;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<Call, String> {
        let key = intern_key(&mut self.keys, key);

        match (f, arg) {
            ("get", Datum::Nil) => Ok(Call::Get { key }),
            ("get", other) => Err(wrong_kind("the argument of a get", "nil", other)),
            ("delete", _) => Ok(Call::Delete { key }),
            ("put" | "append", Datum::Nil | Datum::List(_)) => {
                Err(wrong_kind("the argument", "one value", arg))
            }
            ("put", value) => Ok(Call::Put { key, value: self.tokens.number(value) }),
            ("append", value) => Ok(Call::Append { key, value: self.tokens.number(value) }),
            ("cas", pair) => match self.cas_values(pair) {
                Some((old, new)) => Ok(Call::Cas { key, old, new }),
                None => Err(wrong_kind("the argument", "[from to]", pair)),
            },
            _ => Err(unknown_name(f, "get, put, append, delete, cas")),
        }
    }

    fn reply(&mut self, call: &Call, ret: &Datum) -> Result<Reply, String> {
        let is_echo = match (call, ret) {
            (Call::Get { .. }, Datum::Nil) => return Ok(Reply::Value { value: None }),
            (Call::Get { .. }, Datum::List(items)) => {
                // Tools often write an empty list for an absent key.
                let list: Vec<u64> = items.iter().map(|item| self.tokens.number(item)).collect();
                return Ok(Reply::Value { value: (!list.is_empty()).then_some(list) });
            }
            (Call::Get { .. }, other) => return Err(wrong_kind("the result", "a list", other)),
            (Call::Cas { .. }, &Datum::Bool(ok)) => return Ok(Reply::Swapped { ok }),
            (&Call::Cas { old, new, .. }, pair) => {
                *pair == Datum::Nil || self.cas_values(pair) == Some((old, new))
            }
            (&Call::Put { value, .. } | &Call::Append { value, .. }, ret) => {
                *ret == Datum::Nil || self.tokens.number(ret) == value
            }
            (Call::Delete { .. }, ret) => *ret == Datum::Nil,
        };

        match call {
            _ if !is_echo => Err(mismatch(ret)),
            Call::Cas { .. } => Ok(Reply::Swapped { ok: true }),
            _ => Ok(Reply::Done),
        }
    }

    fn key_of(&self, call: &Call) -> Datum {
        key_name(&self.keys, call)
    }

    fn words(&self, call: &Call, reply: Option<&Reply>) -> String {
        let known = reply.is_some();
        match (call, reply) {
            (Call::Get { .. }, Some(Reply::Value { value })) => {
                format!("get returned {}", format_value(&self.list(value.as_deref())))
            }
            (Call::Get { .. }, _) => format!("get{OUTCOME_UNKNOWN}"),
            (&Call::Put { value, .. }, _) => describe_call("put", &self.tokens.name(value), known),
            (&Call::Append { value, .. }, _) => {
                describe_call("append", &self.tokens.name(value), known)
            }
            (Call::Delete { .. }, _) => describe_call("delete", &Datum::Nil, known),
            (&Call::Cas { old, new, .. }, reply) => {
                let old = old.map_or(Datum::Nil, |old| self.tokens.name(old));
                describe_cas("cas", &old, &self.tokens.name(new), reply)
            }
        }
    }

    fn finds(&self, state: &Option<Vec<u64>>, _call: &Call) -> String {
        format!("the value was {}", format_value(&self.list(state.as_deref())))
    }

    fn begin(&mut self, value: &Datum) -> Result<Option<Vec<u64>>, String> {
        Ok(match value {
            Datum::Nil => None,
            Datum::List(items) => Some(items.iter().map(|item| self.tokens.number(item)).collect()),
            item => Some(vec![self.tokens.number(item)]),
        })
    }

    fn begun(&self, state: &Option<Vec<u64>>) -> Option<Datum> {
        Some(self.list(state.as_deref()))
    }
}
