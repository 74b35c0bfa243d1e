//! The codec for Elle's read-write register transactions.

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
    models::rw_register::{RwRegister, Step},
};

/// A codec for the `rw-register` model. It accepts `txn` with a list of `[:w key value]` and
/// `[:r key nil]` steps. The reply is the same list with the results of the reads filled in.
#[derive(Debug, Default)]
pub(in crate::formats) struct RwRegisterCodec {
    keys: Tokens,
    values: Tokens,
    /// The tokens of the registers that the history uses.
    used: BTreeSet<u64>,
}

const TXN_SYNTAX: &str = "a list of [w key value] and [r key nil]";

impl RwRegisterCodec {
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
                "w" if *value != Datum::Nil => {
                    steps.push(Step::Write { key, value: self.values.number(value) });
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

    fn value(&self, token: Option<u64>) -> Datum {
        token.map_or(Datum::Nil, |value| self.values.name(value))
    }
}

impl Codec for RwRegisterCodec {
    type Model = RwRegister;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<Vec<Step>, String> {
        if f != "txn" {
            return Err(unknown_name(f, "txn"));
        }
        expect_nil("the key of a transaction", key)?;

        let (steps, _) = self.steps(arg)?;
        self.used.extend(steps.iter().map(|step| step.key()));
        Ok(steps)
    }

    fn reply(&mut self, call: &Vec<Step>, ret: &Datum) -> Result<Vec<Option<u64>>, String> {
        let (steps, results) = self.steps(ret)?;
        if steps != *call {
            return Err(mismatch(ret));
        }

        let token = |value: &&Datum| (**value != Datum::Nil).then(|| self.values.number(value));
        Ok(results.iter().map(token).collect())
    }

    fn words(&self, call: &Vec<Step>, reply: Option<&Vec<Option<u64>>>) -> String {
        let mut results = reply.into_iter().flatten();
        let steps: Vec<String> = call
            .iter()
            .map(|step| {
                let key = format!("key {}", format_value(&self.keys.name(step.key())));
                match *step {
                    Step::Write { value, .. } => {
                        format!("write {} to {key}", format_value(&self.values.name(value)))
                    }
                    Step::Read { .. } => match results.next() {
                        Some(&token) => {
                            format!("read {} of {key}", format_value(&self.value(token)))
                        }
                        None => format!("read {key}"),
                    },
                }
            })
            .collect();

        steps.join(", ") + if reply.is_some() { "" } else { OUTCOME_UNKNOWN }
    }

    fn finds(&self, state: &BTreeMap<u64, u64>, call: &Vec<Step>) -> String {
        let mut keys: Vec<u64> = call
            .iter()
            .filter(|step| matches!(step, Step::Read { .. }))
            .map(|step| step.key())
            .collect();
        keys.sort();
        keys.dedup();

        let contents = keys.into_iter().map(|key| {
            let value = self.value(state.get(&key).copied());
            format!("key {} contained {}", format_value(&self.keys.name(key)), format_value(&value))
        });
        contents.collect::<Vec<_>>().join(" and ")
    }

    fn begin(&mut self, value: &Datum) -> Result<<RwRegister as Model>::State, String> {
        let values = initial_values(&mut self.keys, &self.used, value)?;
        Ok(values.into_iter().map(|(key, value)| (key, self.values.number(value))).collect())
    }

    fn begun(&self, state: &BTreeMap<u64, u64>) -> Option<Datum> {
        let entry = |(&key, &value)| (self.keys.name(key), self.values.name(value));
        Some(Datum::Map(state.iter().map(entry).collect()))
    }
}
