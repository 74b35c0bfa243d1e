//! Reads the faults and client operations of a schedule from the arguments of a script's command.
//!
//! The arguments become the JSON of a hand-written schedule, so a new kind of fault needs no change here.

use raft_cluster::script::{Fields, duration};
use raft_json::{Value, json};
use serde::Deserialize;

use super::{Fault, check::KEYS_MAX, sparse};
use crate::{
    units::Ns,
    workload::{kv::Call, reads::ReadHow, terms::Terms},
};

/// The duration of a fault that states none, which is a year.
const LASTING_NS: Ns = 365 * 86_400_000_000_000;
/// The fields that hold a list, even of one item.
const LISTS: [&str; 4] = ["nodes", "links", "voters", "also"];
/// No known field is nested more deeply.
const DEPTH_MAX: usize = 8;

/// Returns the fault of `fault KIND FIELD=VALUE…`.
pub(crate) fn fault(kind: &str, fields: &Fields) -> Result<Fault, String> {
    read(json!({ "kind": kind }), fields, |mut written| {
        // A single downtime applies to all nodes.
        if let Some(nodes) = written["nodes"].as_array().map(Vec::len)
            && let Some(down) = written.get_mut("down_ns").filter(|down| down.is_number())
        {
            *down = vec![down.clone(); nodes].into();
        }

        let mut schedule = json!({ "faults": [{ "fault": written }] });
        sparse::complete_faults(&mut schedule, LASTING_NS);
        // The inherent function rejects an unknown kind, which that of the trait would preserve.
        Fault::deserialize(&schedule["faults"][0]["fault"])
    })
}

/// The part of a [`ClientOp`](super::ClientOp) that a script chooses.
#[derive(Deserialize)]
pub(crate) struct ScriptedCall {
    #[serde(flatten)]
    pub(crate) call: Call,
    #[serde(default)]
    pub(crate) how: ReadHow,
    #[serde(default)]
    pub(crate) with: Terms,
}

/// Returns the operation of `call NODE KIND FIELD=VALUE…`.
pub(crate) fn call(kind: &str, fields: &Fields) -> Result<ScriptedCall, String> {
    let operation: ScriptedCall =
        read(json!({ "f": kind, "key": 0 }), fields, raft_json::from_value)?;
    if operation.call.key() >= KEYS_MAX {
        return Err(format!("the key is too large; use one below {KEYS_MAX}"));
    }
    Ok(operation)
}

/// Adds `fields` to `written`, and passes it to `parse`. Fails if that ignores one of them.
fn read<T>(
    mut written: Value,
    fields: &Fields,
    parse: impl Fn(Value) -> raft_json::Result<T>,
) -> Result<T, String> {
    let mut paths = Vec::new();
    for (name, text) in fields {
        let path = path_of(name, text);
        if paths.contains(&path) {
            return Err(format!("`{name}` is given twice; keep one"));
        }

        let is_list = LISTS.iter().any(|list| path.ends_with(list)) || text.contains(',');
        let value = if is_list { text.split(',').map(value_of).collect() } else { value_of(text) };

        *field(&mut written, &path) = value;
        paths.push(path);
    }
    let parsed = parse(written.clone()).map_err(|error| error.to_string())?;

    // A field is known if a value of the wrong type in it is an error.
    for (path, (name, text)) in paths.iter().zip(fields) {
        let mut mistyped = written.clone();
        *field(&mut mistyped, path) = json!(0.5);
        if parse(mistyped).is_ok() {
            return Err(format!(
                "`{name}={text}` has no meaning here; docs/reference/schedules.md lists the fields, and a \
                 duration needs a unit"
            ));
        }
    }
    Ok(parsed)
}

/// Returns the name of a field in JSON, where that of a duration ends in `_ns`.
fn path_of(name: &str, text: &str) -> String {
    let path = name.replace('-', "_");
    let is_duration = text.split(',').all(|item| duration(item).is_ok());
    if is_duration && !path.ends_with("_ns") { path + "_ns" } else { path }
}

/// Returns the field at the dotted `path`, and creates any missing objects on the way.
fn field<'a>(root: &'a mut Value, path: &str) -> &'a mut Value {
    path.splitn(DEPTH_MAX, '.').fold(root, |parent, name| {
        if !parent.is_object() {
            *parent = json!({});
        }
        &mut parent[name]
    })
}

/// Converts an argument to JSON. For example, `n1->n2` becomes `[1, 2]`, `1ms` becomes `1000000`
/// and `on` becomes `true`.
fn value_of(text: &str) -> Value {
    if text.contains("->") {
        return text.split("->").map(value_of).collect();
    }

    let number = text.strip_prefix('n').unwrap_or(text).parse().or_else(|_| duration(text));
    match text {
        "on" | "true" => true.into(),
        "off" | "false" => false.into(),
        "none" => Value::Null,
        _ => number.map_or_else(|_| text.into(), Value::from),
    }
}
