//! The codec for registers of arbitrary values.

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

/// A codec for registers. It accepts `read`, `write` and `cas` with `[from to]`, and also the names
/// `get`, `put` and `delete`.
///
/// Keys and values are mapped to numbers for the key-value model, in which a register is a key that
/// holds a single value.
#[derive(Debug)]
pub(in crate::formats) struct RegisterCodec {
    cas: bool,
    cas_failure_is_answer: bool,
    tokens: Tokens,
    keys: FixedMap<Datum, u32>,
    /// Whether the file uses `get` and `put` rather than `read` and `write`, so that messages can
    /// do the same.
    uses_get_put: bool,
}

impl RegisterCodec {
    /// Creates a codec. `cas` enables the compare-and-set operation.
    ///
    /// If `cas_failure_is_answer` is set, a failed compare-and-set means that the value differed,
    /// as in `jepsen.log`. Otherwise it only means that the operation had no effect.
    pub(in crate::formats) fn new(cas: bool, cas_failure_is_answer: bool) -> Self {
        Self {
            cas,
            cas_failure_is_answer,
            tokens: Tokens::default(),
            keys: FixedMap::default(),
            uses_get_put: false,
        }
    }

    fn token(&mut self, value: &Datum) -> u64 {
        self.tokens.number(value)
    }

    /// Returns the token for `value`, or `None` for nil, which denotes an empty register.
    fn optional_token(&mut self, value: &Datum) -> Option<u64> {
        (*value != Datum::Nil).then(|| self.token(value))
    }

    fn name(&self, token: Option<u64>) -> Datum {
        token.map_or(Datum::Nil, |token| self.tokens.name(token))
    }
}

impl Codec for RegisterCodec {
    type Model = Kv;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<Call, String> {
        let number = intern_key(&mut self.keys, key);
        self.uses_get_put |= matches!(f, "get" | "put");

        match (f, arg) {
            ("read" | "get", Datum::Nil) => Ok(Call::Get { key: number }),
            ("read" | "get", other) => Err(wrong_kind("the argument of a read", "nil", other)),
            ("write" | "put", Datum::Nil) | ("delete", _) => Ok(Call::Delete { key: number }),
            ("write" | "put", value) => Ok(Call::Put { key: number, value: self.token(value) }),
            ("cas", Datum::Map(_)) if self.cas => match (arg.get("old"), arg.get("new")) {
                (Some(old), Some(new)) => {
                    let pair = Datum::List(vec![old.clone(), new.clone()]);
                    self.call(f, key, &pair)
                }
                _ => Err(wrong_kind("the argument", "[from to]", arg)),
            },
            ("cas", Datum::List(pair)) if self.cas && pair.len() == 2 => {
                let old = self.optional_token(&pair[0]);
                let new = self
                    .optional_token(&pair[1])
                    .ok_or("a cas to nil is not supported; use a value other than nil")?;
                Ok(Call::Cas { key: number, old, new })
            }
            ("cas", other) if self.cas => Err(wrong_kind("the argument", "[from to]", other)),
            _ if self.cas => Err(unknown_name(f, "read, write, cas")),
            _ => Err(unknown_name(f, "read, write")),
        }
    }

    fn reply(&mut self, call: &Call, ret: &Datum) -> Result<Reply, String> {
        // Formats that use one field for both argument and result repeat the argument in the reply.
        let is_echo = match (call, ret) {
            (Call::Get { .. }, _) => {
                return Ok(Reply::Value {
                    value: self.optional_token(ret).map(|token| vec![token]),
                });
            }
            // The simulator's format reports whether the swap took effect.
            (Call::Cas { .. }, &Datum::Bool(ok)) => return Ok(Reply::Swapped { ok }),
            (_, Datum::Nil) => true,
            (&Call::Put { value, .. }, ret) => self.token(ret) == value,
            (&Call::Cas { old, new, .. }, Datum::List(pair)) if pair.len() == 2 => {
                self.optional_token(&pair[0]) == old && self.optional_token(&pair[1]) == Some(new)
            }
            (&Call::Cas { old, new, .. }, Datum::Map(_)) => {
                let field = |name| ret.get(name).cloned().unwrap_or(Datum::Nil);
                self.optional_token(&field("old")) == old
                    && self.optional_token(&field("new")) == Some(new)
            }
            (Call::Cas { .. } | Call::Append { .. } | Call::Delete { .. }, _) => false,
        };
        if !is_echo {
            return Err(mismatch(ret));
        }

        Ok(match call {
            Call::Cas { .. } => Reply::Swapped { ok: true },
            _ => Reply::Done,
        })
    }

    fn refusal(&self, call: &Call) -> Option<Reply> {
        (self.cas_failure_is_answer && matches!(call, Call::Cas { .. }))
            .then_some(Reply::Swapped { ok: false })
    }

    fn key_of(&self, call: &Call) -> Datum {
        key_name(&self.keys, call)
    }

    fn words(&self, call: &Call, reply: Option<&Reply>) -> String {
        let known = reply.is_some();
        let (read, write) = if self.uses_get_put { ("get", "put") } else { ("read", "write") };

        match (call, reply) {
            (Call::Get { .. }, Some(Reply::Value { value })) => {
                let value = value.as_ref().and_then(|list| list.first().copied());
                format!("{read} {}", format_value(&self.name(value)))
            }
            (Call::Get { .. }, _) => format!("{read}{OUTCOME_UNKNOWN}"),
            (&Call::Put { value, .. } | &Call::Append { value, .. }, _) => {
                describe_call(write, &self.name(Some(value)), known)
            }
            (Call::Delete { .. }, _) if self.uses_get_put => {
                describe_call("delete", &Datum::Nil, known)
            }
            (Call::Delete { .. }, _) => describe_call("write nil", &Datum::Nil, known),
            (&Call::Cas { old, new, .. }, reply) => {
                describe_cas("cas", &self.name(old), &self.name(Some(new)), reply)
            }
        }
    }

    fn finds(&self, state: &Option<Vec<u64>>, _call: &Call) -> String {
        let value = state.as_ref().and_then(|list| list.first().copied());
        format!("the value was {}", format_value(&self.name(value)))
    }

    fn puts(&self, call: &Call) -> Option<Datum> {
        match *call {
            Call::Put { value, .. } | Call::Append { value, .. } | Call::Cas { new: value, .. } => {
                Some(self.name(Some(value)))
            }
            Call::Delete { .. } => Some(Datum::Nil),
            Call::Get { .. } => None,
        }
    }

    fn saw(&self, call: &Call, reply: &Reply) -> Option<Datum> {
        match (call, reply) {
            (Call::Get { .. }, Reply::Value { value }) => {
                Some(self.name(value.as_ref().and_then(|list| list.first().copied())))
            }
            (Call::Cas { old, .. }, Reply::Swapped { ok: true }) => Some(self.name(*old)),
            _ => None,
        }
    }

    fn begin(&mut self, value: &Datum) -> Result<Option<Vec<u64>>, String> {
        Ok(self.optional_token(value).map(|token| vec![token]))
    }

    fn begun(&self, state: &Option<Vec<u64>>) -> Option<Datum> {
        Some(self.name(state.as_ref().and_then(|list| list.first().copied())))
    }
}
