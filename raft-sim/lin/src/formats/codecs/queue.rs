//! The codec for FIFO queues of arbitrary values.

use super::{
    super::{
        codec::{
            Codec, OUTCOME_UNKNOWN, Tokens, describe_call, format_value, unknown_name, wrong_kind,
        },
        datum::Datum,
    },
    expect_echo, expect_nil,
};
use crate::{
    model::Model,
    models::queue::{self, Queue},
};

/// A codec for the queue model. It accepts `enqueue` with a value, and `dequeue`, which returns a
/// value or nil if the queue was empty.
#[derive(Debug, Default)]
pub(in crate::formats) struct QueueCodec {
    keys: Tokens,
    values: Tokens,
}

impl Codec for QueueCodec {
    type Model = Queue;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<queue::Call, String> {
        let key = self.keys.number(key);
        match (f, arg) {
            ("enqueue", Datum::Nil) => Err(wrong_kind("the argument", "a value", arg)),
            ("enqueue", value) => {
                Ok(queue::Call::Enqueue { key, value: self.values.number(value) })
            }
            ("dequeue", other) => expect_nil("the argument of a dequeue", other)
                .map(|()| queue::Call::Dequeue { key }),
            _ => Err(unknown_name(f, "enqueue, dequeue")),
        }
    }

    fn reply(&mut self, call: &queue::Call, ret: &Datum) -> Result<queue::Reply, String> {
        match (call, ret) {
            (queue::Call::Dequeue { .. }, Datum::Nil) => Ok(queue::Reply::Taken(None)),
            (queue::Call::Dequeue { .. }, value) => {
                Ok(queue::Reply::Taken(Some(self.values.number(value))))
            }
            (queue::Call::Enqueue { value, .. }, _) => {
                let is_echo = self.values.number(ret) == *value;
                expect_echo(is_echo, ret).map(|()| queue::Reply::Done)
            }
        }
    }

    fn key_of(&self, call: &queue::Call) -> Datum {
        self.keys.name(Queue.key(call))
    }

    fn words(&self, call: &queue::Call, reply: Option<&queue::Reply>) -> String {
        match (*call, reply) {
            (queue::Call::Enqueue { value, .. }, reply) => {
                describe_call("enqueue", &self.values.name(value), reply.is_some())
            }
            (queue::Call::Dequeue { .. }, Some(&queue::Reply::Taken(taken))) => {
                let taken = taken.map_or(Datum::Nil, |value| self.values.name(value));
                format!("dequeue {}", format_value(&taken))
            }
            (queue::Call::Dequeue { .. }, _) => format!("dequeue{OUTCOME_UNKNOWN}"),
        }
    }

    fn finds(&self, state: &<Queue as Model>::State, _call: &queue::Call) -> String {
        match state.iter().next() {
            None => "the queue was empty".to_owned(),
            Some(&first) => {
                format!("the head of the queue was {}", format_value(&self.values.name(first)))
            }
        }
    }

    fn puts(&self, call: &queue::Call) -> Option<Datum> {
        match *call {
            queue::Call::Enqueue { value, .. } => Some(self.values.name(value)),
            queue::Call::Dequeue { .. } => None,
        }
    }

    fn takes(&self, _call: &queue::Call, reply: &queue::Reply) -> Option<Datum> {
        match *reply {
            queue::Reply::Taken(taken) => taken.map(|value| self.values.name(value)),
            queue::Reply::Done => None,
        }
    }

    fn begin(&mut self, value: &Datum) -> Result<Vec<u64>, String> {
        match value {
            Datum::List(items) => Ok(items.iter().map(|item| self.values.number(item)).collect()),
            other => Err(wrong_kind("the initial state", "a list", other)),
        }
    }

    fn begun(&self, state: &Vec<u64>) -> Option<Datum> {
        Some(Datum::List(state.iter().map(|&value| self.values.name(value)).collect()))
    }
}
