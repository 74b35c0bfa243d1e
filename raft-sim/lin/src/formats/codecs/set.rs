//! The codec for sets of arbitrary elements.

use std::collections::BTreeSet;

use super::{
    super::{
        codec::{
            Codec, OUTCOME_UNKNOWN, Tokens, describe_call, format_value, unknown_name, wrong_kind,
        },
        datum::Datum,
    },
    expect_echo, expect_nil,
};
use crate::models::set::{self, Set};

/// A codec for the set model. It accepts `add`, `remove` and `contains` with an element, and
/// `read`.
#[derive(Debug, Default)]
pub(in crate::formats) struct SetCodec {
    keys: Tokens,
    elements: Tokens,
    repeats: bool,
}

impl SetCodec {
    /// Creates a codec. If `repeats` is set, the result of an `add` or `remove` may repeat its
    /// argument. Such a result is then not read as a boolean that reports a change.
    pub(in crate::formats) fn new(repeats: bool) -> Self {
        Self { repeats, ..Self::default() }
    }

    fn describe(&self, elements: &BTreeSet<u64>) -> String {
        if elements.is_empty() {
            return "nothing".to_owned();
        }

        let listed = elements.iter().take(ELEMENTS_MAX).map(|&element| self.elements.name(element));
        let rest = match elements.len().saturating_sub(ELEMENTS_MAX) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        format_value(&Datum::List(listed.collect())) + &rest
    }
}

/// The maximum number of elements listed in a message.
const ELEMENTS_MAX: usize = 20;

impl Codec for SetCodec {
    type Model = Set;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<set::Call, String> {
        let key = self.keys.number(key);
        if f == "read" {
            return expect_nil("the argument of a read", arg).map(|()| set::Call::Read { key });
        }
        if !matches!(f, "add" | "remove" | "contains") {
            return Err(unknown_name(f, "add, remove, contains, read"));
        }
        if *arg == Datum::Nil {
            return Err(wrong_kind("the argument", "an element", arg));
        }

        let value = self.elements.number(arg);
        Ok(match f {
            "add" => set::Call::Add { key, value },
            "remove" => set::Call::Remove { key, value },
            _ => set::Call::Contains { key, value },
        })
    }

    fn reply(&mut self, call: &set::Call, ret: &Datum) -> Result<set::Reply, String> {
        match (call, ret) {
            (set::Call::Read { .. }, Datum::List(items)) => {
                if items.contains(&Datum::Nil) {
                    return Err(format!(
                        "the result {} contains nil, so it is not a set; if the read fetches \
                         its elements one by one, use elle-cli with its model `sequential`",
                        format_value(ret)
                    ));
                }

                let all = items.iter().map(|item| self.elements.number(item));
                let all: BTreeSet<u64> = all.collect();
                if all.len() != items.len() {
                    return Err(format!(
                        "the result {} contains a duplicate element; a set must list each \
                         element once",
                        format_value(ret)
                    ));
                }
                Ok(set::Reply::All(all))
            }
            // A set that is stored under a key is absent until the first addition.
            (set::Call::Read { .. }, Datum::Nil) => Ok(set::Reply::All(BTreeSet::new())),
            (set::Call::Read { .. }, other) => Err(wrong_kind("the result", "a list", other)),
            (set::Call::Add { value, .. } | set::Call::Remove { value, .. }, _)
                if self.repeats && self.elements.number(ret) == *value =>
            {
                Ok(set::Reply::Done)
            }
            (_, &Datum::Bool(result)) => Ok(set::Reply::Is(result)),
            (set::Call::Contains { .. }, other) => {
                Err(wrong_kind("the result", "true or false", other))
            }
            (set::Call::Add { value, .. } | set::Call::Remove { value, .. }, _) => {
                let is_echo = self.elements.number(ret) == *value;
                expect_echo(is_echo, ret).map(|()| set::Reply::Done)
            }
        }
    }

    fn key_of(&self, call: &set::Call) -> Datum {
        let (set::Call::Add { key, .. }
        | set::Call::Remove { key, .. }
        | set::Call::Contains { key, .. }
        | set::Call::Read { key }) = *call;
        self.keys.name(key)
    }

    fn words(&self, call: &set::Call, reply: Option<&set::Reply>) -> String {
        let (f, value) = match *call {
            set::Call::Add { value, .. } => ("add", value),
            set::Call::Remove { value, .. } => ("remove", value),
            set::Call::Contains { value, .. } => ("contains", value),
            set::Call::Read { .. } => {
                return match reply {
                    Some(set::Reply::All(all)) => format!("read {}", self.describe(all)),
                    _ => format!("read{OUTCOME_UNKNOWN}"),
                };
            }
        };

        let text = describe_call(f, &self.elements.name(value), reply.is_some());
        match reply {
            Some(set::Reply::Is(result)) => format!("{text}: {result}"),
            _ => text,
        }
    }

    fn finds(&self, state: &BTreeSet<u64>, call: &set::Call) -> String {
        match *call {
            // The state may hold only this element, because elements are checked separately.
            set::Call::Add { value, .. }
            | set::Call::Remove { value, .. }
            | set::Call::Contains { value, .. } => {
                let verb = if state.contains(&value) { "contained" } else { "did not contain" };
                format!("the set {verb} {}", format_value(&self.elements.name(value)))
            }
            set::Call::Read { .. } => format!("the set was {}", self.describe(state)),
        }
    }

    fn begin(&mut self, value: &Datum) -> Result<BTreeSet<u64>, String> {
        match value {
            Datum::List(items) => Ok(items.iter().map(|item| self.elements.number(item)).collect()),
            other => Err(wrong_kind("the initial state", "a list", other)),
        }
    }

    fn begun(&self, state: &BTreeSet<u64>) -> Option<Datum> {
        Some(Datum::List(state.iter().map(|&element| self.elements.name(element)).collect()))
    }
}
