//! The codec for Elle's list-append transactions.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    super::{
        codec::{Codec, OUTCOME_UNKNOWN, Tokens, format_value, mismatch, unknown_name, wrong_kind},
        datum::Datum,
    },
    expect_nil, initial_values, split_step,
};
use crate::{
    model::Model,
    models::txn::{ListAppend, Step},
};

/// A codec for the list-append model. It accepts `txn` with a list of `[:append key value]` and
/// `[:r key nil]` steps. The reply is the same list with the results of the reads filled in.
#[derive(Debug, Default)]
pub(in crate::formats) struct ListAppendCodec {
    keys: Tokens,
    values: Tokens,
    /// The tokens of the lists that the history uses.
    used: BTreeSet<u64>,
}

const TXN_SYNTAX: &str = "a list of [append key value] and [r key nil]";

impl ListAppendCodec {
    /// Parses a transaction into its steps and the result field of each read.
    fn steps<'a>(&mut self, txn: &'a Datum) -> Result<(Vec<Step>, Vec<&'a Datum>), String> {
        let Datum::List(items) = txn else {
            return Err(wrong_kind("the transaction", TXN_SYNTAX, txn));
        };
        let mut steps = Vec::new();
        let mut results = Vec::new();

        for item in items {
            let Some((name, key, value)) = split_step(item) else {
                return Err(wrong_kind("a step", TXN_SYNTAX, item));
            };

            let key = self.keys.number(key);
            match name {
                "append" if *value != Datum::Nil => {
                    steps.push(Step::Append { key, value: self.values.number(value) });
                }
                "r" => {
                    steps.push(Step::Read { key });
                    results.push(value);
                }
                _ => return Err(wrong_kind("a step", TXN_SYNTAX, item)),
            }
        }
        Ok((steps, results))
    }

    fn list(&self, values: &[u64]) -> String {
        if values.is_empty() {
            return "nothing".to_owned();
        }
        format_value(&Datum::List(values.iter().map(|&value| self.values.name(value)).collect()))
    }
}

impl Codec for ListAppendCodec {
    type Model = ListAppend;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<Vec<Step>, String> {
        if f != "txn" {
            return Err(unknown_name(f, "txn"));
        }
        expect_nil("the key of a transaction", key)?;

        // Ignore any read results in the invocation. They are taken from the reply.
        let (steps, _) = self.steps(arg)?;
        self.used.extend(steps.iter().map(|(Step::Append { key, .. } | Step::Read { key })| key));
        Ok(steps)
    }

    fn reply(&mut self, call: &Vec<Step>, ret: &Datum) -> Result<Vec<Vec<u64>>, String> {
        let (steps, results) = self.steps(ret)?;
        if steps != *call {
            return Err(mismatch(ret));
        }

        results
            .into_iter()
            .map(|value| match value {
                // Tools often write nil for an empty list.
                Datum::Nil => Ok(Vec::new()),
                Datum::List(items) => {
                    Ok(items.iter().map(|item| self.values.number(item)).collect())
                }
                other => Err(wrong_kind("the result of a read", "a list or nil", other)),
            })
            .collect()
    }

    fn words(&self, call: &Vec<Step>, reply: Option<&Vec<Vec<u64>>>) -> String {
        let mut results = reply.into_iter().flatten();
        let steps: Vec<String> = call
            .iter()
            .map(|step| match *step {
                Step::Append { key, value } => {
                    let key = self.keys.name(key);
                    let value = self.values.name(value);
                    format!("append {} to key {}", format_value(&value), format_value(&key))
                }
                Step::Read { key } => {
                    let key = format!("key {}", format_value(&self.keys.name(key)));
                    match results.next() {
                        Some(list) => format!("read {} of {key}", self.list(list)),
                        None => format!("read {key}"),
                    }
                }
            })
            .collect();

        steps.join(", ") + if reply.is_some() { "" } else { OUTCOME_UNKNOWN }
    }

    fn finds(&self, state: &<ListAppend as Model>::State, call: &Vec<Step>) -> String {
        let mut keys: Vec<u64> = call
            .iter()
            .filter_map(|step| match *step {
                Step::Read { key } => Some(key),
                Step::Append { .. } => None,
            })
            .collect();
        keys.sort();
        keys.dedup();

        let contents = keys.into_iter().map(|key| {
            let list = state.get(&key).map_or(&[][..], Vec::as_slice);
            format!("key {} contained {}", format_value(&self.keys.name(key)), self.list(list))
        });
        contents.collect::<Vec<_>>().join(" and ")
    }

    fn begin(&mut self, value: &Datum) -> Result<BTreeMap<u64, Vec<u64>>, String> {
        let mut state = BTreeMap::new();
        for (key, list) in initial_values(&mut self.keys, &self.used, value)? {
            let Datum::List(items) = list else {
                return Err(wrong_kind("the initial state of a key", "a list", list));
            };
            if !items.is_empty() {
                state.insert(key, items.iter().map(|item| self.values.number(item)).collect());
            }
        }
        Ok(state)
    }

    fn begun(&self, state: &BTreeMap<u64, Vec<u64>>) -> Option<Datum> {
        let entries = state.iter().map(|(&key, list)| {
            let items = list.iter().map(|&value| self.values.name(value));
            (self.keys.name(key), Datum::List(items.collect()))
        });
        Some(Datum::Map(entries.collect()))
    }
}
