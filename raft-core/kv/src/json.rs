//! The JSON that the HTTP API and `--json` share.
//!
//! A key or value that is not UTF-8 is written in base64, in a field whose name ends in `_base64`.

use base64::{
    Engine, alphabet,
    engine::{GeneralPurpose, GeneralPurposeConfig},
};
use bytes::Bytes;
use raft_core::{
    LogIndex,
    rsm::machines::{Changed, Expect, Guard},
};
use raft_json::{Map, Value, json};
use raft_runtime::EventId;

use crate::{
    api::parse_ttl,
    machine::{Entry, Event, Operation, Outcome, Transaction, Usage},
    quota,
    unique_fields::UniqueFields,
};

/// The maximum size of a transaction in JSON.
pub(crate) const TEXT_BYTES_MAX: usize = 1 << 20;

// The error codes on which a watcher must act.
pub(crate) const STALLED: &str = "stalled";
pub(crate) const TOO_FAR_BEHIND: &str = "too_far_behind";
pub(crate) const UNKNOWN_POSITION: &str = "unknown_position";

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

fn set_bytes(object: &mut Value, name: &str, bytes: &[u8]) {
    match str::from_utf8(bytes) {
        Ok(text) => object[name] = text.into(),
        Err(_) => object[format!("{name}_base64")] = BASE64.encode(bytes).into(),
    }
}

/// Adds the revision of the store to an object, if it is known.
pub(crate) fn with_revision(mut object: Value, revision: Option<u64>) -> Value {
    if let Some(revision) = revision {
        object["revision"] = revision.into();
    }
    object
}

pub(crate) fn entry(entry: &Entry, keys_only: bool) -> Value {
    let mut object = json!({});
    set_bytes(&mut object, "key", &entry.key);
    if !keys_only {
        set_bytes(&mut object, "value", &entry.item.value);
    }

    object["version"] = entry.item.version.into();
    object["created"] = entry.item.created.0.into();
    object["modified"] = entry.item.modified.0.into();
    if let Some(ttl) = entry.ttl_seconds {
        object["ttl"] = ttl.into();
    }
    object
}

fn change(kind: &str, key: &[u8], written: Option<&(u64, Bytes)>, at: Option<EventId>) -> Value {
    let mut object = json!({ "type": kind });
    set_bytes(&mut object, "key", key);
    if let Some((version, value)) = written {
        set_bytes(&mut object, "value", value);
        object["version"] = (*version).into();
    }
    if let Some(at) = at {
        object["revision"] = at.position.revision.into();
        object["id"] = at.to_string().into();
    }
    object
}

pub(crate) fn event(event: &Event, id: EventId) -> Value {
    let kind = if event.written.is_some() { "put" } else { "delete" };
    change(kind, &event.key, event.written.as_ref(), Some(id))
}

/// Returns the state of a key in the form of an event. A watch prints that when it starts, and for
/// every value on a cluster at version 1.
pub(crate) fn state(key: &[u8], written: Option<&(u64, Bytes)>, at: Option<EventId>) -> Value {
    change(if written.is_some() { "present" } else { "absent" }, key, written, at)
}

fn changed(changed: &Changed) -> Value {
    match changed {
        Changed::Put { version, modified, .. } => {
            json!({ "version": version, "modified": modified.0 })
        }
        Changed::Deleted { previous } => json!({ "deleted": previous.is_some() }),
    }
}

pub(crate) fn transaction_outcome(outcome: &Outcome) -> Value {
    let results: Vec<Value> = outcome.changed.iter().map(changed).collect();
    with_revision(json!({ "succeeded": outcome.succeeded, "results": results }), outcome.revision)
}

/// Returns the result of a single put or delete, which is an error if its condition has failed.
pub(crate) fn write_outcome(outcome: &Outcome) -> Value {
    let object = match (outcome.changed.first(), outcome.current) {
        (Some(effect), _) => changed(effect),
        (None, None) => error("condition_failed", "nothing was changed: the key does not exist"),
        (None, Some((version, modified))) => {
            let reason = format!(
                "nothing was changed: the key is at version {version}; read it, and try again"
            );
            let mut object = error("condition_failed", &reason);
            object["version"] = version.into();
            object["modified"] = modified.0.into();
            object
        }
    };
    with_revision(object, outcome.revision)
}

pub(crate) fn usage(usage: &Usage) -> Value {
    let Usage { revision, keys, used_bytes, quota_bytes } = *usage;
    let quota_bytes = quota::as_shown(quota_bytes);
    let object = json!({ "keys": keys, "used_bytes": used_bytes, "quota_bytes": quota_bytes });
    with_revision(object, revision)
}

pub(crate) fn error(code: &str, message: &str) -> Value {
    json!({ "error": code, "message": message })
}

pub(crate) fn not_found(revision: Option<u64>) -> Value {
    with_revision(error("not_found", "there is no such key"), revision)
}

/// Parses a transaction. The error names the place of the mistake.
pub(crate) fn parse_transaction(text: &[u8]) -> Result<Transaction, String> {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    let value = raft_json::from_slice(text)
        .map_err(|error| format!("the transaction is not valid JSON: {error}"))?;
    raft_json::from_slice::<UniqueFields>(text)
        .map_err(|error| format!("the transaction is ambiguous: {error}; keep one"))?;

    let mut fields = Fields::new("the transaction".into(), value, &["if", "then", "else"])?;
    let mut transaction = Transaction::default();
    for condition in fields.list("if", CONDITION_FIELDS)? {
        transaction.guards.extend(parse_condition(condition)?);
    }

    let mut branch = |name| -> Result<Vec<Operation>, String> {
        fields.list(name, OPERATION_FIELDS)?.into_iter().map(parse_operation).collect()
    };
    transaction.then = branch("then")?;
    transaction.otherwise = branch("else")?;
    Ok(transaction)
}

const CONDITION_FIELDS: &[&str] =
    &["key", "key_base64", "exists", "version_is", "modified_is", "value_is", "value_is_base64"];
const OPERATION_FIELDS: &[&str] = &["op", "key", "key_base64", "value", "value_base64", "ttl"];

/// The conditions on one key, of which all that are set must hold.
pub(crate) struct Conditions {
    pub(crate) exists: Option<bool>,
    pub(crate) version_is: Option<u64>,
    pub(crate) modified_is: Option<u64>,
    pub(crate) value_is: Option<Bytes>,
}

impl Conditions {
    pub(crate) fn on(self, key: &Bytes) -> Vec<Guard> {
        let all = [
            self.exists.map(|exists| if exists { Expect::Present } else { Expect::Absent }),
            self.version_is.map(Expect::Version),
            self.modified_is.map(LogIndex).map(Expect::Modified),
            self.value_is.map(Expect::Value),
        ];
        all.into_iter().flatten().map(|expect| Guard { key: key.clone(), expect }).collect()
    }
}

/// Accepts `3.0` as well, which some languages write for every number, unless it may have been rounded.
fn whole_number(value: Value) -> Option<u64> {
    let is_whole = |float: &f64| float.fract() == 0.0 && (0.0..2_f64.powi(53)).contains(float);
    value.as_u64().or_else(|| value.as_f64().filter(is_whole).map(|float| float as u64))
}

fn parse_condition(mut fields: Fields) -> Result<Vec<Guard>, String> {
    let key = fields.required_bytes("key")?;
    let conditions = Conditions {
        exists: fields.take("exists", "true or false", |value| value.as_bool())?,
        version_is: fields.take("version_is", "a whole number", whole_number)?,
        modified_is: fields.take("modified_is", "a whole number", whole_number)?,
        value_is: fields.bytes("value_is")?,
    };

    let guards = conditions.on(&key);
    if guards.is_empty() {
        let place = fields.place;
        return Err(format!("{place} needs `exists`, `version_is`, `modified_is` or `value_is`"));
    }
    Ok(guards)
}

fn parse_operation(mut fields: Fields) -> Result<Operation, String> {
    let key = fields.required_bytes("key")?;
    match fields.map.swap_remove("op").as_ref().and_then(Value::as_str) {
        // No URL could read the empty key. Older commands can create it, so it can be deleted.
        Some("put") if key.is_empty() => {
            Err(format!("{} has an empty key; name one", fields.place))
        }
        Some("put") => {
            let seconds = |value: Value| match value {
                Value::String(text) => parse_ttl(&text).ok(),
                number => parse_ttl(&whole_number(number)?.to_string()).ok(),
            };
            let ttl_ms = fields.take("ttl", "a number of seconds from 1 to 315360000", seconds)?;
            Ok(Operation::Put { key, value: fields.required_bytes("value")?, ttl_ms })
        }
        Some("delete") if fields.map.is_empty() => Ok(Operation::Delete(key)),
        Some("delete") => Err(format!("{} is a delete, so it may have only a key", fields.place)),
        _ => Err(format!(r#"{} needs "op": "put" or "op": "delete""#, fields.place)),
    }
}

/// The fields of an object that have not been parsed yet.
struct Fields {
    /// The name of the object in messages.
    place: String,
    map: Map<String, Value>,
}

impl Fields {
    fn new(place: String, value: Value, names: &[&str]) -> Result<Self, String> {
        let Value::Object(mut map) = value else {
            return Err(format!("{place} must be an object"));
        };
        // Many languages write null for an optional field that is not set.
        map.retain(|name, value| !value.is_null() || !names.contains(&name.as_str()));

        match map.keys().find(|name| !names.contains(&name.as_str())) {
            None => Ok(Self { place, map }),
            Some(name) => Err(format!(
                "{place} has the unknown field `{name:.100}`; its fields are {}",
                names.join(", ")
            )),
        }
    }

    fn take<T>(
        &mut self,
        name: &str,
        expected: &str,
        convert: impl FnOnce(Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let wrong_type = || format!("`{name}` in {} must be {expected}", self.place);
        self.map.swap_remove(name).map(|value| convert(value).ok_or_else(wrong_type)).transpose()
    }

    fn list(&mut self, name: &str, names: &[&str]) -> Result<Vec<Self>, String> {
        let as_list = |value| if let Value::Array(list) = value { Some(list) } else { None };
        let list = self.take(name, "a list", as_list)?.unwrap_or_default().into_iter().enumerate();
        list.map(|(at, value)| Self::new(format!("{name}[{at}]"), value, names)).collect()
    }

    fn bytes(&mut self, name: &str) -> Result<Option<Bytes>, String> {
        let text =
            self.take(name, "a string", |value| Some(value.as_str()?.as_bytes().to_vec()))?;
        let decode = |value: Value| BASE64.decode(value.as_str()?).ok();
        let binary = self.take(&format!("{name}_base64"), "padded base64", decode)?;
        if text.is_some() && binary.is_some() {
            return Err(format!("{} has both `{name}` and `{name}_base64`; keep one", self.place));
        }
        Ok(text.or(binary).map(Bytes::from))
    }

    fn required_bytes(&mut self, name: &str) -> Result<Bytes, String> {
        self.bytes(name)?.ok_or_else(|| format!("{} needs `{name}` or `{name}_base64`", self.place))
    }
}
