//! Decides what the unrecognized fields of a file mean for its verdict.
//!
//! Tests add many harmless fields to their events, so an unknown field is normally only reported.
//! The file is rejected if the name of the field, or the events that have it, suggest that it holds
//! a value, a key or an outcome.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    formats::{
        classify::{
            is_absence, is_acknowledgement, is_acknowledgement_text, is_error, is_query, is_zero,
        },
        clock::Time,
        codec::format_value,
        datum::Datum,
        events::{Event, Kind},
        fields::{Fields, misspelling_of, plain_name},
        limits::heap_bytes,
        unused::Unused,
    },
    history::HistoryError,
};

/// The content of a field, as its name suggests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Value,
    Outcome,
    Error,
    /// Whether the key had a value.
    Presence,
    /// The value that a conditional write expects.
    Condition,
    Key,
    Process,
    Time,
    /// The time of the invocation.
    Start,
    /// The time of the completion.
    End,
    /// A remark that tools commonly add.
    Remark,
    /// A field that the user asked to ignore.
    Ignored,
    Unknown,
}

/// The names for each role, in lowercase and without separators.
const ROLES: [(Role, &str); 11] = [
    (
        Role::Value,
        "value v val data arg args argument input payload result res ret retval return returned \
         returnvalue output out response resp reply readvalue writevalue newvalue",
    ),
    (Role::Outcome, "ok success succeeded status outcome swapped applied acquired"),
    (Role::Error, "error err exception"),
    (Role::Presence, "found exists existed deleted"),
    (Role::Condition, "expected expect ifmatch"),
    (Role::Key, "key k keyname keyid register reg object obj variable var path queue lock"),
    (Role::Process, "process proc processid pid client clientid thread threadid tid worker"),
    (Role::Time, "time t ts timestamp at when clock timens timeus timems nanos datetime"),
    (Role::Start, "start starttime begin call calltime invoked invoketime"),
    (Role::End, "end endtime finish returntime completed completetime"),
    (
        Role::Remark,
        "node host server debug message msg latency duration elapsed metadata \
         i id idx opid requestid reqid seq seqnum",
    ),
];

/// The names of unknown fields that describe how a request was served, and so are never keys.
const NOT_KEYS: &str = "replica leader peer endpoint addr address port region zone term epoch attempt \
                        try retry retries phase note comment";

/// The maximum number of fields that are named in a report.
const REPORTED_MAX: usize = 10;
/// The maximum number of characters of a field name in a report.
const NAME_CHARS_MAX: usize = 60;

/// The occurrences of one unrecognized field.
#[derive(Debug)]
struct Field {
    role: Role,
    /// The recognized field of which the name looks like a misspelling.
    intended_name: Option<&'static str>,
    line: usize,
    first: Datum,
    varies: bool,
    is_used_as_time: bool,
    /// Whether the field also occurs in an event with a value, or an invocation that needs none.
    occurs_with_value: bool,
    /// The first line on which the field may hold something that the check needs.
    suspect: Option<usize>,
    /// The values in the invocations, if the field may be a key and none of them has lacked it.
    keys: Option<Vec<Datum>>,
}

impl Field {
    /// Records the first occurrence of the field `name`, and infers its role from that name.
    fn new(line: usize, name: &str, value: &Datum, ignored: &[String]) -> Self {
        let plain = plain_name(name);
        let named = if ignored.contains(&plain) { Some(Role::Ignored) } else { role_of(&plain) };
        let intended_name = if named.is_none() { misspelling_of(&plain) } else { None };
        let role = named.or_else(|| role_of(intended_name?)).unwrap_or(Role::Unknown);
        let may_be_key = match role {
            Role::Unknown => !NOT_KEYS.split(' ').any(|known| known == plain),
            Role::Remark => plain == "id",
            _ => false,
        };

        Self {
            role,
            keys: may_be_key.then(Vec::new),
            intended_name,
            line,
            first: value.clone(),
            varies: false,
            is_used_as_time: false,
            occurs_with_value: false,
            suspect: None,
        }
    }
}

fn role_of(plain_name: &str) -> Option<Role> {
    let found = ROLES.iter().find(|(_, names)| names.split(' ').any(|name| name == plain_name));
    found.map(|&(role, _)| role)
}

/// Returns whether an unrecognized field of `map` reports that the key had no value.
pub(super) fn reports_absence(map: &Fields) -> bool {
    map.other.iter().any(|(name, content)| match role_of(&plain_name(name)) {
        Some(Role::Presence) => *content == Datum::Bool(false),
        Some(Role::Outcome | Role::Error) => is_absence(content) || *content == Datum::Int(404),
        _ => false,
    })
}

/// Returns whether the operation named `f` needs no argument.
fn takes_no_argument(f: &str) -> bool {
    is_query(f) || matches!(f, "delete" | "acquire" | "release")
}

/// Returns whether `content`, in a field with `role`, may contradict or supply the argument, the
/// result or the outcome of `event`.
fn may_change_meaning(event: &Event, role: Role, content: &Datum) -> bool {
    let f = &event.f[..];
    let is_invoke = event.kind == Kind::Invoke;
    let is_ok = event.kind == Kind::Ok;
    let value = if is_invoke { &event.arg } else { &event.ret };
    let needs_value = if is_invoke { !takes_no_argument(f) } else { is_ok && is_query(f) };
    let lacks_value = *value == Datum::Nil && (needs_value || (is_ok && f.is_empty()));

    match role {
        Role::Value if is_ok && !is_query(f) => {
            let is_unset = is_zero(content) && *content != Datum::Bool(false);
            content != value && !is_acknowledgement(content) && !is_unset
        }
        Role::Value if is_ok => content != value && !is_acknowledgement_text(content),
        Role::Value => {
            is_invoke && *value == Datum::Nil && !is_query(f) && (needs_value || !is_zero(content))
        }

        Role::Outcome | Role::Error if !is_ok || *value == Datum::Bool(false) => false,
        Role::Outcome | Role::Error if is_query(f) && is_absence(content) => false,
        Role::Outcome => is_refusal(content) && content != value,
        Role::Error if is_query(f) => lacks_value && is_error(content) && is_refusal(content),
        Role::Error => is_error(content),

        Role::Presence if !is_ok => false,
        Role::Presence if is_query(f) => is_zero(content) != lacks_value,
        Role::Presence => content != value && matches!(f, "delete" | "contains"),

        Role::Condition => is_invoke && matches!(f, "write" | "put") && !is_zero(content),
        Role::Unknown => lacks_value,
        _ => false,
    }
}

/// The unrecognized fields of a file, by name.
#[derive(Debug)]
pub(super) struct Extras {
    fields: BTreeMap<String, Field>,
    ignored: Vec<String>,
    needs_clients: bool,
    has_keys: bool,
    invocations: usize,
    new_bytes: usize,
}

impl Extras {
    pub(super) fn new(ignored: &[String], needs_clients: bool) -> Self {
        let ignored = ignored.iter().map(|name| plain_name(name)).collect();
        Self {
            fields: BTreeMap::new(),
            ignored,
            needs_clients,
            has_keys: false,
            invocations: 0,
            new_bytes: 0,
        }
    }

    /// Returns whether the user asked to ignore the field with the plain name `name`.
    pub(super) fn is_ignored(&self, name: &str) -> bool {
        self.ignored.iter().any(|ignored| ignored == name)
    }

    /// Returns whether the field `name` may hold a result, because the name suggests nothing else.
    pub(super) fn may_name_result(&self, name: &str) -> bool {
        let plain = plain_name(name);
        !self.is_ignored(&plain) && matches!(role_of(&plain), None | Some(Role::Value))
    }

    /// Returns the memory that has been allocated since the last call.
    pub(super) fn take_new_bytes(&mut self) -> usize {
        core::mem::take(&mut self.new_bytes)
    }

    /// Records that the field `name` holds `value` on `line`, and returns the field's record.
    fn record_value(&mut self, line: usize, name: String, value: &Datum) -> &mut Field {
        let Self { fields, ignored, new_bytes, .. } = self;
        let field = fields.entry(name).or_insert_with_key(|name| {
            *new_bytes += 2 * size_of::<Field>() + name.len() + heap_bytes(value);
            Field::new(line, name, value, ignored)
        });
        field.varies |= field.first != *value;
        field
    }

    /// Records the fields that remain in `map` after `event` was read from it. Returns `time`, or
    /// else a timestamp that the map has under another name.
    pub(super) fn record_event_fields(
        &mut self,
        event: &Event,
        mut map: Fields,
        mut time: Option<Time>,
        has_process: bool,
    ) -> Option<Time> {
        self.has_keys |= event.key != Datum::Nil;
        let Self { needs_clients, invocations, has_keys, .. } = *self;
        let needs_time = !self.is_ignored("time");
        let is_invoke = event.kind == Kind::Invoke;
        let value = if is_invoke { &event.arg } else { &event.ret };
        let has_value = *value != Datum::Nil || (is_invoke && takes_no_argument(&event.f));
        if is_invoke {
            self.invocations += 1;
        }

        for (name, content) in map.take_rest() {
            let exact = map.exact(&name);
            let field = self.record_value(event.line, name, &content);
            field.occurs_with_value |= has_value;

            let is_own_time = match field.role {
                Role::Time => true,
                Role::Start => is_invoke,
                Role::End => !is_invoke,
                _ => false,
            };
            let is_suspect = match field.role {
                _ if is_own_time && needs_time && time.is_none() => {
                    time = Time::parse(exact.as_ref().unwrap_or(&content)).ok();
                    field.is_used_as_time |= time.is_some();
                    time.is_none()
                }
                Role::Key => event.key == Datum::Nil && (is_invoke || !has_keys),
                Role::Process => needs_clients && !has_process,
                role => may_change_meaning(event, role, &content),
            };
            if is_suspect {
                field.suspect.get_or_insert(event.line);
            }

            if is_invoke {
                if field.keys.as_ref().is_some_and(|keys| keys.len() != invocations) {
                    // A key would have been in every earlier invocation.
                    field.keys = None;
                }
                if let Some(keys) = &mut field.keys {
                    let bytes = 2 * size_of::<Datum>() + heap_bytes(&content);
                    keys.push(content);
                    self.new_bytes += bytes;
                }
            }
        }
        time
    }

    /// Returns the fields that divide the operations as a key would, each with its values. Such a
    /// field is in every invocation, and is neither constant nor unique like a request id.
    pub(super) fn take_possible_keys(&mut self) -> Vec<(String, Vec<Datum>)> {
        let mut possible = Vec::new();
        for (name, field) in &mut self.fields {
            let Some(keys) = field.keys.take() else { continue };
            if keys.len() != self.invocations {
                continue;
            }

            let distinct = keys.iter().collect::<BTreeSet<_>>().len();
            // Two values are too few to show that they never repeat, so the name decides.
            let is_id =
                distinct == keys.len() && (distinct > 2 || plain_name(name).ends_with("id"));
            if distinct > 1 && !is_id {
                possible.push((name.clone(), keys));
            }
        }
        possible
    }

    /// Records an unused field of a whole operation. `is_data` is set if the field is part of the
    /// request or the response, and `is_ok` if the operation is read as a success.
    pub(super) fn record_operation_field(
        &mut self,
        line: usize,
        name: String,
        value: &Datum,
        is_data: bool,
        is_ok: bool,
    ) {
        let field = self.record_value(line, name, value);
        let is_suspect = match field.role {
            Role::Remark | Role::Ignored | Role::Process | Role::Time => false,
            Role::Error => is_ok && is_error(value),
            Role::Outcome if is_ok && is_refusal(value) => true,
            role => (is_data || role == Role::Key) && !is_zero(value),
        };

        if is_suspect {
            field.suspect.get_or_insert(line);
            field.varies = true;
        }
    }

    /// Adds the fields to `unused`, or returns an error if ignoring one could change the verdict.
    pub(super) fn report(&self, unused: &mut Unused) -> Result<(), HistoryError> {
        let mut fields: Vec<(String, &Field)> = (self.fields.iter())
            .map(|(name, field)| (name.chars().take(NAME_CHARS_MAX).collect(), field))
            .collect();
        fields.sort_by_key(|(_, field)| field.line);

        for (name, field) in &fields {
            let (Some(line), Some(content)) = (field.suspect, self.may_hold(field)) else {
                continue;
            };
            let name = name.escape_debug();
            let reason = format!(
                "the field `{name}` is unknown, and ignoring it could change the verdict because \
                 it may hold {content}; pass --ignore-field {name} if it does not matter"
            );
            return Err(HistoryError::Line { line, reason });
        }

        for (name, field) in fields.iter().take(REPORTED_MAX) {
            let name = name.escape_debug();
            let line = field.line;
            let guess = field
                .intended_name
                .map_or(String::new(), |name| format!("; did you mean `{name}`?"));
            if field.is_used_as_time {
                unused
                    .warnings
                    .push(format!("line {line}: the field `{name}` is read as the time{guess}"));
            } else if matches!(field.role, Role::Remark | Role::Error | Role::Ignored) {
                unused.ignored.push(format!("the field `{name}`"));
            } else {
                let value = format_value(&field.first);
                unused.warnings.push(format!(
                    "line {line}: the field `{name}` is ignored, for example {value}{guess}"
                ));
            }
        }
        unused.count(fields.len().saturating_sub(REPORTED_MAX), "more unknown field");
        Ok(())
    }

    /// Returns what a suspect field may hold, or `None` if the file as a whole clears it.
    fn may_hold(&self, field: &Field) -> Option<&'static str> {
        Some(match field.role {
            Role::Unknown if field.occurs_with_value => return None,
            Role::Key if !field.varies && !self.has_keys => return None,
            Role::Condition => "a condition, which belongs in a `cas`",
            Role::Value | Role::Presence | Role::Unknown => {
                "an argument or a result, which belongs in `value`"
            }
            Role::Outcome | Role::Error => "the outcome, which belongs in `type`",
            Role::Key => "the key, which belongs in `key`",
            Role::Process => "the client, which belongs in `process`",
            _ => "a time, which must be a number or a date such as \"2026-01-31T10:00:00.5Z\"",
        })
    }
}

/// Returns whether `value` denies that an operation succeeded.
fn is_refusal(value: &Datum) -> bool {
    let words = ["fail", "err", "timeout", "unknown", "reject", "abort", "conflict", "false"];
    let denies = |word: &str| words.iter().any(|sign| word.to_ascii_lowercase().contains(sign));
    // HTTP reports an absent key as 404.
    let is_http_error = matches!(value, Datum::Int(400..=403 | 405..=599));
    *value == Datum::Bool(false) || is_http_error || value.word().is_some_and(denies)
}
