//! Accounts for the parts of a file that the check does not use.
//!
//! Every such part is reported. If it may hold something that the check needs, such as a result
//! under another name, the file gets no verdict.

use std::collections::BTreeMap;

use super::{
    ReadOptions,
    classify::{
        is_acknowledgement, is_acknowledgement_text, is_interruption, is_query, is_write, is_zero,
    },
    codec::format_value,
    datum::Datum,
    events::{Event, Kind},
};
use crate::history::HistoryError;

/// The name under which `--ignore-field` ignores the results of deletes.
const DELETE_RESULT: &str = "delete-result";

const TRANSFER_FIELDS: [&str; 3] = ["from", "to", "amount"];

/// The parts of a history file that the check did not use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unused {
    /// The parts that are assumed or declared not to matter, such as "3 nemesis events".
    pub ignored: Vec<String>,
    /// Sentences about the parts that the user should look at, such as times that decrease.
    pub warnings: Vec<String>,
}

impl Unused {
    /// Records that `count` things were ignored, if there were any. `noun` is in the singular.
    pub(super) fn count(&mut self, count: usize, noun: &str) {
        if count > 0 {
            self.ignored.push(format!("{count} {noun}{}", if count == 1 { "" } else { "s" }));
        }
    }
}

/// Examines the arguments and results that the models have no place for, and removes the results
/// of deletes and of operations with an unknown outcome. Also removes the arguments of reads if `shares_value_field` is set.
///
/// # Errors
/// Returns an error for the first one that changes what its operation means.
pub(super) fn examine_values(
    events: &mut [Event],
    shares_value_field: bool,
    read: &ReadOptions,
    unused: &mut Unused,
) -> Result<(), HistoryError> {
    let has_keys = events.iter().any(|event| event.key != Datum::Nil);
    let ignores_deletes = read.ignores(DELETE_RESULT);
    let mut check =
        ValueCheck { has_keys, shares_value_field, ignores_deletes, ..ValueCheck::default() };

    for event in events {
        let result = match event.kind {
            Kind::Invoke => check.invocation(event),
            Kind::Ok | Kind::Fail | Kind::Info => check.completion(event),
        };
        result.map_err(|reason| HistoryError::Line { line: event.line, reason })?;
    }

    for (warning, line) in check.warnings {
        unused.warnings.push(format!("line {line}: {warning}"));
    }
    Ok(())
}

/// The state of [`examine_values`].
#[derive(Default)]
struct ValueCheck {
    has_keys: bool,
    shares_value_field: bool,
    ignores_deletes: bool,
    /// By client, the argument with which the result of the pending operation must be compared.
    arguments: BTreeMap<u64, Datum>,
    /// The first line to which each warning applies.
    warnings: BTreeMap<&'static str, usize>,
}

impl ValueCheck {
    fn warn(&mut self, event: &Event, warning: &'static str) {
        self.warnings.entry(warning).or_insert(event.line);
    }

    fn invocation(&mut self, event: &mut Event) -> Result<(), String> {
        if self.has_keys && event.key == Datum::Nil {
            self.warn(
                event,
                "unlike others, this operation has no key, so it uses an object of its own",
            );
        }

        let entries = if let Datum::Map(entries) = &event.arg { entries.len() } else { 0 };
        match &event.f[..] {
            // Knossos copies the result of a read into its invocation.
            f if self.shares_value_field && is_query(f) => {
                let argument = core::mem::replace(&mut event.arg, Datum::Nil);
                if !is_zero(&argument) {
                    self.arguments.insert(event.client, argument);
                }
            }
            f if self.shares_value_field && is_write(f) && event.arg == Datum::Nil => {
                self.arguments.insert(event.client, Datum::Nil);
            }
            "cas" if entries > 2 => {
                let found = format_value(&event.arg);
                return Err(format!("a cas takes only `old` and `new`, found {found}"));
            }
            "delete" if !is_zero(&event.arg) => {
                if event.key == Datum::Nil {
                    return Err(format!(
                        "a delete takes no value, found {}; if that is the key, put it in the \
                         field `key`",
                        format_value(&event.arg)
                    ));
                }
                self.warn(event, "the argument of a delete is ignored");
                self.arguments.insert(event.client, event.arg.clone());
            }
            "transfer" => {
                if entries > TRANSFER_FIELDS.len() {
                    self.warn(
                        event,
                        "a transfer has entries other than from, to and amount, which are ignored",
                    );
                }
                self.arguments.insert(event.client, event.arg.clone());
            }
            _ => {}
        }
        Ok(())
    }

    fn completion(&mut self, event: &mut Event) -> Result<(), String> {
        let argument = self.arguments.remove(&event.client);
        if event.kind == Kind::Info {
            let value = core::mem::take(&mut event.ret);
            let is_value = value != Datum::Nil && !is_interruption(&value, &event.key);
            if argument == Some(Datum::Nil) && is_value && is_write(&event.f) {
                return Err(format!(
                    "this write was invoked with nil, but may have written {}; put the value in \
                     the invocation, or remove it here",
                    format_value(&value)
                ));
            }
        }
        if event.kind != Kind::Ok {
            return Ok(());
        }

        let result = &event.ret;
        let is_plain = *result == Datum::Nil || is_acknowledgement(result);
        let differs = |argument: &Datum| {
            TRANSFER_FIELDS.iter().any(|field| argument.get(field) != result.get(field))
        };

        match &event.f[..] {
            "delete" if *result != Datum::Nil => {
                let is_echo = argument.as_ref() == Some(result);
                if !is_echo && !is_acknowledgement_text(result) && !self.ignores_deletes {
                    return Err(format!(
                        "this delete returns {}, which the model cannot check; pass \
                         --ignore-field {DELETE_RESULT} if such results do not matter",
                        format_value(result)
                    ));
                }
                event.ret = Datum::Nil;
            }
            "transfer" if !is_plain && argument.as_ref().is_some_and(differs) => {
                return Err(format!(
                    "the response contains {}, which does not match its invocation; record a \
                     rejected transfer as `fail`",
                    format_value(result)
                ));
            }
            f if is_query(f) && argument.is_some_and(|argument| argument != *result) => {
                self.warn(event, "the invocation of this read has a value, which is ignored");
            }
            _ => {}
        }
        Ok(())
    }
}
