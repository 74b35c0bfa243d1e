//! Interprets an input and an output whose fields the user's program has named.
//!
//! Go programs often share one struct among all operations, and write zero or `false` for the
//! fields that an operation does not use. Whether such a value means anything can only be decided
//! at the end of the file.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    ERROR, Entries, Extras, FOUND, OPERATION, Omitted, Operation, Operations, RESULT, Request,
    SUCCESS, UNKNOWN, VALUE,
};
use crate::{
    formats::{
        classify::{is_absence, is_acknowledgement, is_error, is_query, is_zero, may_be_absence},
        codec::{format_value, start_of, wrong_kind},
        datum::Datum,
        events::Kind,
        fields::operation_named,
        unused::EMPTY_DELETE,
    },
    history::HistoryError,
};

/// The accepted names of the arguments of a compare-and-set.
const OLD: &str = "old from expected";
const NEW: &str = "new to";

/// The evidence on how a file uses success flags and empty results. A line number is that of the
/// first such operation.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// An operation that cannot be rejected, but has `ok` false.
    unconditional_failure: Option<usize>,
    /// Whether an operation that cannot be rejected has `ok` true.
    has_unconditional_success: bool,
    /// The names of the writes that have a true success flag.
    flagged_writes: BTreeSet<String>,
    /// Whether a write has a result of `true` that can only be a success flag.
    has_flag_as_result: bool,
    /// A write with `ok` false.
    denied_write: Option<usize>,
    /// Whether `ok` is evidently meant for operations other than plain writes.
    is_flag_shared: bool,
    /// A delete whose result is zero or false.
    empty_delete: Option<usize>,
    /// Whether a write has such a result too, which suggests that the field is unused.
    has_unused_results: bool,
    /// The error for the first read whose error may mean that the key was absent.
    pub(super) unclear_absence: Option<HistoryError>,
    /// Whether a read has its result under a recognized name.
    has_read_result: bool,
    /// The zero values that reads return under unknown names, each with its line and its name.
    unknown_zeros: BTreeMap<Datum, (usize, String)>,
}

impl Evidence {
    /// Records the zero values among the `unused` entries of a read.
    pub(super) fn record_zeros(&mut self, line: usize, unused: &Entries, extras: &Extras) {
        for (name, value) in &unused.0 {
            if *value != Datum::Nil && is_zero(value) && extras.may_name_result(name) {
                self.unknown_zeros.entry(value.clone()).or_insert_with(|| (line, name.clone()));
            }
        }
    }
}

/// The recognized entries of an output. A missing entry is nil.
struct Output {
    result: Datum,
    success: Datum,
    error: Datum,
    unknown: Datum,
    found: Datum,
}

impl Output {
    fn take(entries: &mut Entries) -> Self {
        Self {
            result: entries.take(RESULT),
            success: entries.take(SUCCESS),
            error: entries.take(ERROR),
            unknown: entries.take(UNKNOWN),
            found: entries.take(FOUND),
        }
    }

    /// Returns whether `result` or `found` is present, but neither holds more than a zero value.
    fn is_empty(&self) -> bool {
        let is_present = self.result != Datum::Nil || self.found != Datum::Nil;
        is_present && is_zero(&self.result) && is_zero(&self.found)
    }

    /// Returns whether the operation `f` failed for another reason than an absent key.
    fn has_error(&self, f: &str) -> bool {
        let is_absent = is_query(f) && is_absence(&self.error);
        is_error(&self.error) && !is_absent
    }

    /// Returns whether the write `request` has a result of `true` that can only be a success flag.
    fn has_flag_as_result(&self, request: &Request) -> bool {
        // A result of `true` may also report that the state changed, or repeat the argument.
        let reports_change = matches!(&request.f[..], "delete" | "add" | "remove");
        self.result == Datum::Bool(true) && !reports_change && self.result != request.arg
    }

    /// Returns the field that this output of `request` lacks. `has_result` is set if the output has
    /// a result, even a null one.
    fn omitted(&self, request: &Request, has_result: bool) -> Option<Omitted> {
        if is_query(&request.f) {
            let is_absent = is_absence(&self.error) || self.found == Datum::Bool(false);
            let is_omitted = !has_result && self.result == Datum::Nil && !is_absent;
            return is_omitted.then_some(Omitted::ReadResult);
        }

        let is_bare = is_zero(&self.found) && (is_zero(&self.result) || self.result == request.arg);
        let is_omitted = is_write(&request.f) && self.success == Datum::Nil && is_bare;
        let may_be_flag = self.result == Datum::Bool(true);
        is_omitted.then_some(if may_be_flag {
            Omitted::WriteFlagUnlessResult
        } else {
            Omitted::WriteFlag
        })
    }

    /// Returns the result of the operation `f` in the form that the codecs expect.
    fn into_result(self, f: &str) -> Result<Datum, String> {
        let is_empty = self.is_empty();
        let Self { result, success, error, found, .. } = self;

        if is_query(f) {
            if !is_absence(&error) && found != Datum::Bool(false) {
                return Ok(result);
            }
            if is_zero(&result) {
                return Ok(Datum::Nil);
            }
            return Err(format!(
                "the read found nothing, but returned {}; remove one of the two",
                format_value(&result)
            ));
        }

        let is_unset = result != Datum::Bool(false) && is_zero(&result);
        Ok(if f == "delete" && !is_empty {
            if is_zero(&result) { found } else { result }
        } else if f == "contains" && found != Datum::Nil {
            found
        } else if is_conditional(f) && success != Datum::Nil && is_zero(&result) {
            success
        } else if is_unset || (!is_conditional(f) && is_acknowledgement(&result)) {
            Datum::Nil
        } else {
            result
        })
    }
}

/// Returns whether the operation `f` changes the state without a condition.
fn is_write(f: &str) -> bool {
    !is_query(f) && !is_conditional(f)
}

/// Returns whether `false` is a regular result of the operation `f`.
fn is_conditional(f: &str) -> bool {
    can_be_rejected(f) || f == "contains"
}

/// Returns whether the operation `f` changes the state only if its result is `true`.
fn can_be_rejected(f: &str) -> bool {
    matches!(f, "cas" | "acquire" | "release")
}

impl Operation {
    /// Returns whether the operation can be rejected, and has a reply that is empty or only repeats
    /// the argument. A boolean reply is a flag even if it equals the argument.
    fn lacks_flag(&self) -> bool {
        let reply = &self.completion.event;
        let is_flag = matches!(reply.ret, Datum::Bool(_));
        let is_echo = !is_flag && reply.ret == self.invocation.event.arg;
        let is_bare = reply.ret == Datum::Nil || is_echo;
        can_be_rejected(&reply.f) && reply.kind == Kind::Ok && is_bare
    }

    /// Returns whether the operation lacks a flag, and has neither a result nor the type `ok`.
    fn is_unmarked(&self) -> bool {
        self.lacks_flag() && self.completion.event.ret == Datum::Nil && !self.is_declared_ok
    }

    /// Replaces the reply by an unknown outcome.
    fn discard_reply(&mut self) {
        self.completion.event.kind = Kind::Info;
        self.completion.event.ret = Datum::Nil;
        self.completion.time = self.invocation.time;
    }
}

impl Operations {
    /// Returns the request in `input`, as yet without a result.
    pub(super) fn interpret_input(
        &mut self,
        line: usize,
        input: &mut Entries,
    ) -> Result<Request, String> {
        let has_value = input.has(VALUE);
        let name = input.take(OPERATION);
        let key = input.take("key");
        let mut arg = input.take(VALUE);

        let is_text = matches!(key, Datum::Text(_)) && matches!(arg, Datum::Text(_));
        let numbered = match name {
            Datum::Int(0) if is_text && is_zero(&arg) => Some("get"),
            Datum::Int(1) if is_text => Some("put"),
            Datum::Int(2) if is_text && !is_zero(&arg) => Some("append"),
            _ => None,
        };
        if numbered.is_some() {
            self.warn(line, "the operations 0, 1 and 2 are read as get, put and append");
        }
        let Some(f) = numbered.or(name.word()) else {
            return Err(format!(
                "the name of the operation is {}; give the input a field `Op` with a name such as \
                 \"get\" or \"put\"",
                format_value(&name)
            ));
        };
        let f = operation_named(f.to_owned());

        self.has_values |= has_value;
        if !has_value && matches!(&f[..], "write" | "put") {
            self.write_without_value.get_or_insert(line);
        }

        if f == "cas" && input.has(OLD) {
            let old = input.take(OLD);
            let new = if input.has(NEW) { input.take(NEW) } else { arg };
            arg = Datum::List(vec![old, new]);
        }
        Ok(Request { f, key, arg, outcome: Kind::Ok, ret: Datum::Nil, omitted: None })
    }

    /// Fills in the outcome and the result of `request`. If the map `is_flat`, it has no separate
    /// input, and the value of a read is its result.
    pub(super) fn interpret_output(
        &mut self,
        line: usize,
        request: &mut Request,
        output: &mut Entries,
        is_flat: bool,
    ) -> Result<(), String> {
        let f = &request.f[..];
        let has_result = output.has(RESULT);
        let mut output = Output::take(output);
        if is_query(f) && is_flat && output.result == Datum::Nil {
            output.result = core::mem::replace(&mut request.arg, Datum::Nil);
        }

        let has_error = output.has_error(f);
        if has_error {
            self.warn(line, "an operation with an error is read as having an unknown outcome");
        }
        if has_error
            && is_query(f)
            && self.evidence.unclear_absence.is_none()
            && may_be_absence(&output.error)
        {
            let reason = format!(
                "the error {} may mean that the key was absent; remove the error if it does, or \
                 add \"type\": \"info\" if the read failed",
                format_value(&output.error)
            );
            self.evidence.unclear_absence = Some(HistoryError::Line { line, reason });
        }

        request.omitted = output.omitted(request, has_result);
        let has_flag_as_result = output.has_flag_as_result(request);
        if is_write(f) && (has_flag_as_result || output.success == Datum::Bool(true)) {
            self.evidence.has_flag_as_result |= has_flag_as_result;
            self.evidence.flagged_writes.insert(f.to_owned());
        }

        let is_ok = !has_error && is_zero(&output.unknown);
        let is_empty = output.is_empty();
        let success = output.success.clone();
        request.outcome = if is_ok { Kind::Ok } else { Kind::Info };
        request.ret = output.into_result(f)?;

        let evidence = &mut self.evidence;
        evidence.has_unused_results |= is_empty && matches!(f, "write" | "put");
        evidence.is_flag_shared |= is_conditional(f);
        evidence.has_read_result |=
            is_ok && is_query(f) && (has_result || request.ret != Datum::Nil);
        if is_ok && f == "delete" && is_empty {
            evidence.empty_delete.get_or_insert(line);
        }
        if is_ok && success == Datum::Bool(false) {
            if is_query(f) {
                evidence.is_flag_shared |= !is_zero(&request.ret);
            } else {
                evidence.denied_write.get_or_insert(line);
            }
        }

        match success {
            Datum::Nil => {}
            Datum::Bool(false) if is_conditional(f) => request.ret = success,
            Datum::Bool(true) if is_conditional(f) => {
                if can_be_rejected(f) && request.ret == request.arg {
                    request.ret = success;
                }
            }
            Datum::Bool(false) => {
                evidence.unconditional_failure.get_or_insert(line);
            }
            Datum::Bool(true) => evidence.has_unconditional_success = true,
            other => return Err(wrong_kind("the success flag", "true or false", &other)),
        }
        Ok(())
    }

    /// Decides the outcome of each cas, acquire and release without a success flag, which may have
    /// been rejected because Go's `omitempty` drops `false`. If the file does not settle these
    /// outcomes, makes them unknown and returns the error that replaces a pass.
    ///
    /// # Errors
    /// Fails if such an operation has the same name as one whose flag is true.
    pub(super) fn resolve_missing_flags(&mut self) -> Result<Option<HistoryError>, HistoryError> {
        let replies = self.all.iter().map(|operation| &operation.completion.event);
        let replies = replies.filter(|reply| can_be_rejected(&reply.f));
        let successes = replies.clone().filter(|reply| reply.ret == Datum::Bool(true));
        let flagged_names: BTreeSet<&str> = successes.map(|reply| &reply.f[..]).collect();

        // Compare by name, because many locks report a flag for an acquire but none for a release.
        for operation in self.all.iter().filter(|operation| operation.lacks_flag()) {
            let f = &operation.completion.event.f[..];
            if flagged_names.contains(f) {
                return Err(missing_flag_error(operation, "unlike others, "));
            }
        }

        let Some(first) = self.all.iter().find(|operation| operation.is_unmarked()) else {
            return Ok(None);
        };
        let line = first.line();
        let error = missing_flag_error(first, "");

        // The type `fail` stands for a rejection only in a file that does not use flags.
        let has_false_flag = replies.clone().any(|reply| reply.ret == Datum::Bool(false));
        let has_failure = replies.clone().any(|reply| reply.kind == Kind::Fail);
        if has_false_flag || (has_failure && flagged_names.is_empty()) {
            let warning = "a cas, acquire or release without a success flag is read as \
                           successful, because the file marks others as failed";
            self.warn(line, warning);
            return Ok(None);
        }

        for operation in self.all.iter_mut().filter(|operation| operation.is_unmarked()) {
            operation.discard_reply();
        }
        let warning = "a cas, acquire or release without a success flag is read as having an \
                       unknown outcome";
        self.warn(line, warning);
        Ok(Some(error))
    }

    /// Makes the outcome of each write without a success flag unknown if other writes have a true
    /// flag, because Go's `omitempty` drops `false`. Returns the error that then replaces a pass.
    pub(super) fn resolve_missing_write_flags(&mut self) -> Option<HistoryError> {
        // The flag of a delete may only mean that the key existed, so other writes need none.
        let flagged = &self.evidence.flagged_writes;
        let all_need_flags = flagged.iter().any(|name| name != "delete");
        let is_unclear = |operation: &Operation| {
            let reply = &operation.completion.event;
            let lacks_flag = match operation.omitted {
                Some(Omitted::WriteFlag) => true,
                Some(Omitted::WriteFlagUnlessResult) => !self.evidence.has_flag_as_result,
                Some(Omitted::ReadResult) | None => false,
            };
            lacks_flag
                && reply.kind == Kind::Ok
                && !operation.is_declared_ok
                && (all_need_flags || flagged.contains(&reply.f))
        };

        let first = self.all.iter().find(|operation| is_unclear(operation))?;
        let line = first.line();
        let error = missing_flag_error(first, "unlike other writes, ");

        for operation in self.all.iter_mut().filter(|operation| is_unclear(operation)) {
            operation.discard_reply();
        }
        let warning = "a write without a success flag is read as having an unknown outcome, \
                       because other writes have a flag";
        self.warn(line, warning);
        Some(error)
    }

    /// Fails if a zero under an unknown name may be the result of a read, because no read has
    /// another result and an operation writes that zero. Reading nil would be a false violation.
    fn check_unknown_zeros(&self) -> Result<(), HistoryError> {
        if self.evidence.has_read_result {
            return Ok(());
        }

        for (zero, (line, name)) in &self.evidence.unknown_zeros {
            if self.all.iter().any(|operation| operation.writes(zero)) {
                let name = start_of(&name.escape_debug());
                let reason = format!(
                    "the field `{name}` is unknown, and its value {zero} may be the result of this \
                     read; rename it to `Value`, or pass --ignore-field {name} if it does not matter"
                );
                return Err(HistoryError::Line { line: *line, reason });
            }
        }
        Ok(())
    }

    /// Fails if the file as a whole leaves the outcome of an operation unclear.
    pub(super) fn check_ambiguities(&mut self) -> Result<(), HistoryError> {
        let fail = |line, reason: &str| Err(HistoryError::Line { line, reason: reason.into() });
        let evidence = &self.evidence;

        if !self.has_returns
            && let Some(first) = self.all.first()
        {
            let reason = "no operation has a `Return`; add the times at which they returned";
            return fail(first.line(), reason);
        }

        let is_delete_with_result = |operation: &Operation| {
            let reply = &operation.completion.event;
            reply.f == "delete" && !is_zero(&reply.ret)
        };
        if let Some(line) = evidence.empty_delete
            && (!evidence.has_unused_results || self.all.iter().any(is_delete_with_result))
        {
            return fail(line, EMPTY_DELETE);
        }

        let denied_write = if evidence.is_flag_shared { None } else { evidence.denied_write };
        let failure =
            if evidence.has_unconditional_success { evidence.unconditional_failure } else { None };
        if let Some(line) = denied_write.or(failure) {
            let reason = "it is unclear whether this unsuccessful operation may have taken \
                          effect; add \"type\": \"fail\" if it had none, or \"type\": \"info\" \
                          if it may have";
            return fail(line, reason);
        }

        if let Some(line) = evidence.unconditional_failure {
            self.warn(line, "the success flag of reads and writes is always false, and is ignored");
        }
        self.check_unknown_zeros()
    }
}

/// Returns the error for an `operation` without a success flag. The message starts with `prefix`.
fn missing_flag_error(operation: &Operation, prefix: &str) -> HistoryError {
    let reason = format!(
        "{prefix}this {} has no success flag, so it may have failed; add `Ok` with true or false, \
         and do not mark that field `omitempty`",
        start_of(&operation.completion.event.f.escape_debug())
    );
    HistoryError::Line { line: operation.line(), reason }
}
