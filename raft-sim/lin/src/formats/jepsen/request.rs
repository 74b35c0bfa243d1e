//! Interprets the input and the output of a whole operation.
//!
//! Go programs often share one struct among all operations, and write zero or `false` for the
//! fields that an operation does not use. Such a zero means nothing, except as the result of a read
//! and as a success flag.

use super::{Context, FOUND};
use crate::formats::{
    Assumption, ReadOptions,
    classify::{is_absence, is_acknowledgement, is_error, is_interruption, is_query, is_zero},
    codec::{format_value, wrong_kind},
    datum::Datum,
    events::Kind,
    fields::{Fields, operation_named},
};

/// The names of each field. The first that occurs counts.
pub(super) const INPUT: &[&str] = &["input", "request"];
pub(super) const OUTPUT: &[&str] = &["output", "response", "result"];
const OPERATION: &[&str] = &["f", "op", "operation", "type"];
const OLD: &[&str] = &["old", "from", "expected"];
const NEW: &[&str] = &["new", "to"];
const RESULT: &[&str] = &["value", "result"];
const SUCCESS: &[&str] = &["ok", "success", "swapped"];
const ERROR: &[&str] = &["error", "err"];
const UNKNOWN: &[&str] = &["unknown", "timeout"];

/// Returns whether `map` has an input or the name of an operation.
pub(super) fn is_named(map: &Fields<'_>) -> bool {
    map.has(INPUT) || map.has(OPERATION)
}

/// Returns whether `false` is a regular result of the operation `f`.
pub(super) fn is_conditional(f: &str) -> bool {
    matches!(f, "cas" | "acquire" | "release" | "contains")
}

/// The meaning of an operation's input and output.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) f: String,
    pub(super) key: Datum,
    pub(super) arg: Datum,
    pub(super) outcome: Kind,
    pub(super) ret: Datum,
}

/// The parts of an output whose meaning depends on the rest of the file.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Flags {
    /// The success flag of a read or of a plain write.
    pub(super) success: Option<bool>,
    /// Whether a plain write has nothing that confirms its success.
    pub(super) is_unconfirmed: bool,
    /// Whether a plain write has a result, but only a zero.
    pub(super) has_zero_result: bool,
}

/// The parts of an operation's map, other than its times and its client.
pub(super) struct Parts<'a> {
    pub(super) line: usize,
    /// The fields next to the input and the output.
    pub(super) outer: Fields<'a>,
    pub(super) input: Option<Fields<'a>>,
    pub(super) output: Option<Datum>,
    pub(super) has_returned: bool,
}

/// Interprets an operation, and records its unused fields in `context`.
pub(super) fn interpret(
    parts: Parts<'_>,
    context: &mut Context<'_>,
) -> Result<(Request, Flags), String> {
    let Parts { line, mut outer, mut input, output, has_returned } = parts;
    let declared = take_declared_outcome(&mut outer)?;
    let is_flat = input.is_none();

    let call = input.as_mut().unwrap_or(&mut outer);
    context.remove_ignored(call);
    let value = call.take(&["value"]);
    let has_value = value.is_some();
    let mut request = take_call(call, value.unwrap_or_default())?;
    if !has_value {
        context.missing.record_call(line, &request.f);
    }

    let mut fields = output_fields(output, &request.f)?;
    context.remove_ignored(&mut fields);
    let mut output = Output::take(&mut fields, &mut outer)?;
    if is_flat && has_value && is_query(&request.f) && output.result.as_ref().is_none_or(is_nil) {
        output.result = Some(core::mem::take(&mut request.arg));
    }

    let mut flags = Flags::default();
    request.outcome = match declared {
        Some(kind @ (Kind::Fail | Kind::Info)) => kind,
        _ => output.outcome(&request, has_returned, context.read)?,
    };
    if request.outcome == Kind::Ok {
        let is_declared = declared.is_some();
        request.ret = if is_query(&request.f) {
            flags.success = output.success;
            output.read_result(line, context)?
        } else if is_conditional(&request.f) {
            output.condition_result(&request, is_declared, context.read)?
        } else {
            flags = output.write_flags(&request, is_declared);
            output.write_result(&request.f)
        };
        outer.append(fields);
    } else {
        context.extras.record_harmless(fields);
    }

    outer.append(input.unwrap_or_default());
    context.extras.record_call(line, outer);
    Ok((request, flags))
}

fn is_nil(value: &Datum) -> bool {
    *value == Datum::Nil
}

/// Removes a field such as `"type": "fail"`, and returns the outcome that it names.
fn take_declared_outcome(outer: &mut Fields<'_>) -> Result<Option<Kind>, String> {
    for name in ["type", "status", "outcome"] {
        let Some(kind) = outer.kind_in(name) else { continue };
        if kind == Kind::Invoke {
            return Err(
                "an invocation follows whole operations; use one form for the whole file".into()
            );
        }
        outer.take(&[name]);
        return Ok(Some(kind));
    }
    Ok(None)
}

/// Returns the request in `input`, which had the value `arg`, as yet without a result.
fn take_call(input: &mut Fields<'_>, mut arg: Datum) -> Result<Request, String> {
    let name = input.take(OPERATION).unwrap_or_default();
    let key = input.take_or_nil("key");

    // Porcupine's own tests give these numbers to the operations on strings.
    let is_text = matches!((&key, &arg), (Datum::Text(_), Datum::Text(_)));
    let f = match name {
        Datum::Keyword(word) | Datum::Text(word) => operation_named(word),
        Datum::Int(0) if is_text && is_zero(&arg) => "get".to_owned(),
        Datum::Int(1) if is_text => "put".to_owned(),
        Datum::Int(2) if is_text && !is_zero(&arg) => "append".to_owned(),
        _ => {
            return Err(format!(
                "the name of the operation is {}; give the input a field `Op` with a name such as \
                 \"get\" or \"put\"",
                format_value(&name)
            ));
        }
    };

    if f == "cas"
        && let Some(old) = input.take(OLD)
    {
        arg = Datum::List(vec![old, input.take(NEW).unwrap_or(arg)]);
    }
    Ok(Request { f, key, arg, outcome: Kind::Ok, ret: Datum::Nil })
}

/// Returns the fields of the `output` of `f`. An output that is not a struct becomes one field.
fn output_fields(output: Option<Datum>, f: &str) -> Result<Fields<'static>, String> {
    // A map with numbers as its keys is a result, such as the balances of a bank.
    let is_field = |key: &Datum| key.word().is_some() && key.as_count().is_none();
    let has_boolean_result = is_query(f) || matches!(f, "delete" | "add" | "remove");

    let mut fields = Fields::default();
    match output {
        None => {}
        Some(Datum::Map(entries)) if entries.iter().all(|(key, _)| is_field(key)) => {
            fields = Fields::of(Datum::Map(entries));
        }
        Some(flag @ Datum::Bool(_)) if !has_boolean_result => fields.insert("ok".into(), flag)?,
        Some(result) => fields.insert("value".into(), result)?,
    }
    Ok(fields)
}

/// The recognized fields of an output.
struct Output {
    result: Option<Datum>,
    success: Option<bool>,
    /// The error, if there was one.
    error: Option<Datum>,
    is_unknown: bool,
    found: Option<Datum>,
}

impl Output {
    /// Removes the recognized `fields`. Those that describe the outcome may also be in `outer`.
    fn take<'a>(fields: &mut Fields<'a>, outer: &mut Fields<'a>) -> Result<Self, String> {
        let result = fields.take(RESULT);
        let mut take_all = |names| {
            let mut all = fields.split_off(names);
            all.append(outer.split_off(names));
            all.into_iter().map(|(_, value)| value).filter(|value| !is_nil(value))
        };

        let mut success = None;
        for flag in take_all(SUCCESS) {
            let Datum::Bool(flag) = flag else {
                return Err(wrong_kind("the success flag", "true or false", &flag));
            };
            success = Some(flag && success != Some(false));
        }

        let error = take_all(ERROR).find(is_error);
        let is_unknown = take_all(UNKNOWN).any(|flag| flag == Datum::Bool(true));
        Ok(Self { result, success, error, is_unknown, found: take_all(FOUND).next() })
    }

    /// Returns the outcome of `request`, which is `Ok` or `Info`.
    fn outcome(
        &self,
        request: &Request,
        has_returned: bool,
        read: &ReadOptions,
    ) -> Result<Kind, String> {
        let Request { f, key, .. } = request;
        // An output that was never filled in shows no error either.
        let has_value = is_query(f) && self.result.as_ref().is_some_and(|result| !is_zero(result));
        let is_filled = has_value || (is_conditional(f) && self.success == Some(true));
        if self.is_unknown || !(has_returned || is_filled) {
            return Ok(Kind::Info);
        }

        let Some(error) = &self.error else { return Ok(Kind::Ok) };
        let absent = Assumption::ReadErrorIsAbsent;
        let unknown = Assumption::ReadErrorIsUnknown;
        if !(is_query(f) || f == "contains") || is_interruption(error, key) {
            Ok(Kind::Info)
        } else if is_absence(error) || read.assumes(absent) {
            Ok(Kind::Ok)
        } else if read.assumes(unknown) {
            Ok(Kind::Info)
        } else {
            Err(format!(
                "the error {} may mean that the key was absent; pass --assume {absent} if it does, \
                 or --assume {unknown} if the read failed",
                format_value(error)
            ))
        }
    }

    /// Returns the result of a successful read. An error here reports an absent key.
    fn read_result(self, line: usize, context: &mut Context<'_>) -> Result<Datum, String> {
        let is_absent = self.error.is_some() || self.found == Some(Datum::Bool(false));
        match self.result {
            Some(result) if !is_absent => Ok(result),
            Some(result) if !is_zero(&result) => Err(format!(
                "the read found nothing, but returned {}; remove one of the two",
                format_value(&result)
            )),
            None if !is_absent => {
                context.missing.record_read(line);
                Ok(Datum::Nil)
            }
            _ => Ok(Datum::Nil),
        }
    }

    /// Returns whether the conditional `request` succeeded. `is_declared` is set if it has the type
    /// `ok`.
    fn condition_result(
        self,
        request: &Request,
        is_declared: bool,
        read: &ReadOptions,
    ) -> Result<Datum, String> {
        // Only a `contains` on an absent key succeeds with an error.
        if self.error.is_some() {
            return Ok(Datum::Bool(false));
        }
        if request.f == "contains"
            && let Some(found) = self.found
        {
            return Ok(found);
        }

        let result = self.result.unwrap_or_default();
        let is_plain = is_zero(&result) || is_acknowledgement(&result) || result == request.arg;
        Ok(match (self.success, result) {
            (Some(false), _) => Datum::Bool(false),
            // The codec rejects a result that it cannot check.
            (_, result) if !is_plain => result,
            (None, flag @ Datum::Bool(_)) => flag,
            (Some(true), _) => Datum::Bool(true),
            (None, _) if is_declared && request.f != "contains" => Datum::Bool(true),
            (None, _) => Datum::Bool(assumed_success(&request.f, read)?),
        })
    }

    fn write_flags(&self, request: &Request, is_declared: bool) -> Flags {
        let results = || self.result.iter().chain(&self.found).filter(|result| !is_nil(result));
        let is_bare = results().all(|result| is_zero(result) || *result == request.arg);
        Flags {
            success: self.success,
            is_unconfirmed: self.success.is_none() && is_bare && !is_declared,
            has_zero_result: results().next().is_some() && results().all(is_zero),
        }
    }

    /// Returns the result of the plain write `f` in the form that the codecs expect.
    fn write_result(self, f: &str) -> Datum {
        let result = self.result.unwrap_or_default();
        match (f, result) {
            ("delete", result) if is_zero(&result) => self.found.unwrap_or(result),
            ("delete", result) | ("add" | "remove", result @ Datum::Bool(false)) => result,
            (_, result) if is_zero(&result) || is_acknowledgement(&result) => Datum::Nil,
            (_, result) => result,
        }
    }
}

/// Returns whether an operation `f` without a success flag succeeded. Go's `omitempty` drops
/// `false`, so only the user can know.
pub(super) fn assumed_success(f: &str, read: &ReadOptions) -> Result<bool, String> {
    let succeeded = Assumption::MissingOkIsTrue;
    let failed = Assumption::MissingOkIsFalse;
    if read.assumes(succeeded) || read.assumes(failed) {
        return Ok(read.assumes(succeeded));
    }

    Err(format!(
        "this {} has no success flag, so it may have failed; add `Ok`, or pass --assume \
         {succeeded} or --assume {failed}",
        f.escape_debug()
    ))
}
