//! The codec for counters.

use super::{
    super::{
        codec::{Codec, OUTCOME_UNKNOWN, Tokens, describe_call, unknown_name, wrong_kind},
        datum::Datum,
    },
    expect_echo, expect_nil,
};
use crate::{
    model::Model,
    models::counter::{self, Counter},
};

/// A codec for the counter model. It accepts `add` with a number, and `read`.
///
/// The result of an `add` is the new sum in the simulator's format, and a repetition of the
/// argument in other formats.
#[derive(Debug, Default)]
pub(in crate::formats) struct CounterCodec {
    keys: Tokens,
    adds_answer: bool,
}

impl CounterCodec {
    /// Creates a codec. If `adds_answer` is set, the result of an `add` is the new sum rather than
    /// a repetition of its argument.
    pub(in crate::formats) fn new(adds_answer: bool) -> Self {
        Self { keys: Tokens::default(), adds_answer }
    }
}

impl Codec for CounterCodec {
    type Model = Counter;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<counter::Call, String> {
        let key = self.keys.number(key);
        match (f, arg) {
            ("add", Datum::Int(by)) => {
                let by = i64::try_from(*by)
                    .map_err(|_| wrong_kind("the argument", "a 64-bit number", arg))?;
                Ok(counter::Call::Add { key, by })
            }
            ("add", other) => Err(wrong_kind("the argument", "a number", other)),
            ("read", other) => {
                expect_nil("the argument of a read", other).map(|()| counter::Call::Read { key })
            }
            _ => Err(unknown_name(f, "add, read")),
        }
    }

    fn reply(&mut self, call: &counter::Call, ret: &Datum) -> Result<counter::Reply, String> {
        match (call, ret) {
            (counter::Call::Read { .. }, Datum::Int(sum)) => Ok(counter::Reply::Sum(*sum)),
            // A counter that is stored under a key is absent until the first addition.
            (counter::Call::Read { .. }, Datum::Nil) => Ok(counter::Reply::Sum(0)),
            (counter::Call::Read { .. }, other) => Err(wrong_kind("the result", "a number", other)),
            (counter::Call::Add { .. }, Datum::Int(sum)) if self.adds_answer => {
                Ok(counter::Reply::Sum(*sum))
            }
            (counter::Call::Add { by, .. }, _) => {
                expect_echo(*ret == Datum::Int(i128::from(*by)), ret).map(|()| counter::Reply::Done)
            }
        }
    }

    fn key_of(&self, call: &counter::Call) -> Datum {
        self.keys.name(Counter.key(call))
    }

    fn words(&self, call: &counter::Call, reply: Option<&counter::Reply>) -> String {
        match (call, reply) {
            (counter::Call::Read { .. }, Some(counter::Reply::Sum(sum))) => format!("read {sum}"),
            (counter::Call::Read { .. }, _) => format!("read{OUTCOME_UNKNOWN}"),
            (counter::Call::Add { by, .. }, Some(counter::Reply::Sum(sum))) => {
                format!("add {by} returned {sum}")
            }
            (counter::Call::Add { by, .. }, reply) => {
                describe_call("add", &Datum::Int((*by).into()), reply.is_some())
            }
        }
    }

    fn finds(&self, state: &i128, _call: &counter::Call) -> String {
        format!("the counter was {state}")
    }

    fn begin(&mut self, value: &Datum) -> Result<i128, String> {
        match value {
            Datum::Int(sum) => Ok(*sum),
            other => Err(wrong_kind("the initial state", "a number", other)),
        }
    }

    fn begun(&self, state: &i128) -> Option<Datum> {
        Some(Datum::Int(*state))
    }
}
