//! Completes a hand-written schedule, which lists only what differs from the defaults.
//!
//! The functions here only add missing fields to the JSON. They leave malformed values alone, so
//! that the reader reports those. `docs/reference/schedules.md` lists the defaults.

use std::collections::BTreeMap;

use raft_json::{Value, json};
use serde::Deserialize;

use super::{
    Schedule,
    check::{CLIENTS_MAX, KEYS_MAX, TIME_MAX_NS},
    generate::{quiet, timed},
    plan::Plan,
};
use crate::{
    random::stream::{Purpose, Stream},
    units::Ns,
};

/// The minimum time from the start of the last fault until healing, unless the schedule sets that time.
const AFTER_LAST_FAULT_NS: Ns = 5_000_000_000;
/// The first value that is given to a write without one. Hand-written values are smaller.
const FIRST_VALUE: u64 = 1 << 40;

/// Returns whether `raw` is evidently a schedule, although it may have no `format` field.
pub(crate) fn is_schedule(raw: &Value) -> bool {
    ["plan", "faults", "ops"].iter().any(|name| raw.get(name).is_some())
}

/// Adds every missing field to the schedule `raw`.
pub(crate) fn complete(raw: &mut Value) {
    if !raw.is_object() {
        return;
    }

    // Clients that finish early would otherwise end the run before its faults start.
    if ["key", "ops", "heal_at_ns"].iter().any(|name| raw.get(name).is_none()) {
        fill(raw, &json!({ "plan": { "until_heal": true } }));
    }

    let last_fault = largest(&raw["faults"], "/at_ns").unwrap_or(0);
    let heal_at = raw["heal_at_ns"].as_u64().or(raw["plan"]["chaos_ns"].as_u64());
    let heal_at = heal_at.unwrap_or_else(|| {
        last_fault.saturating_add(AFTER_LAST_FAULT_NS).clamp(quiet::DURATION_NS, TIME_MAX_NS)
    });

    let counts_ops = raw.pointer("/plan/work/ops").is_some();
    complete_plan(raw, heal_at);
    complete_faults(raw, heal_at);
    complete_ops(raw);

    // An invalid plan generates nothing, and is reported when the schedule is read.
    let plan = Plan::deserialize(&raw["plan"]).ok().filter(|plan| plan.check().is_ok());
    let mut plan = plan.unwrap_or_else(|| quiet::plan(quiet::ELECTION_NS));
    if raw.get("ops").is_none() {
        if !counts_ops && let Some(ops) = raw.pointer_mut("/plan/work/ops") {
            plan.work.ops = quiet::lasting_ops(&plan);
            *ops = plan.work.ops.into();
        }
        raw["ops"] = json!(quiet::workload(&plan, 0));
    }
    if raw.get("faults").is_none() {
        raw["faults"] = json!(timed::sample_faults(&plan, 0));
    }

    let defaults = json!({
        "version": Schedule::VERSION,
        "system": "core",
        "key": Stream::new(0, Purpose::KEY).run_key(),
        "drawn": true,
        "heal_at_ns": heal_at,
        "core": timed::sample_healed_nodes(&plan, &mut Stream::new(0, Purpose::HEAL)),
        "drift_ppb": timed::sample_drift(&plan, &mut Stream::new(0, Purpose::DRIFT)),
    });
    fill(raw, &defaults);
}

fn complete_plan(raw: &mut Value, heal_at: Ns) {
    let election = raw["plan"]["knobs"]["election_ns"].as_u64();
    let mut plan = quiet::plan(election.unwrap_or(quiet::ELECTION_NS));
    plan.chaos_ns = heal_at;
    if let Some(ops) = raw["ops"].as_array() {
        let count = |path, limit: u32| {
            largest(&raw["ops"], path).unwrap_or(0).min(u64::from(limit) - 1) as u32 + 1
        };
        plan.work.clients = count("/client", CLIENTS_MAX);
        plan.work.keys = count("/call/key", KEYS_MAX);
        plan.work.ops = ops.len() as u32;
    }
    fill(raw, &json!({ "plan": plan }));

    // An optional section needs all of its fields once it is present.
    let all = plan.with_all_fields();
    for (name, section) in raw["plan"].as_object_mut().into_iter().flatten() {
        if name != "knobs" {
            fill(section, &all[name]);
        }
    }
}

pub(super) fn complete_faults(raw: &mut Value, heal_at: Ns) {
    let mut id = largest(&raw["faults"], "/id").unwrap_or(0);
    for timed in items(raw, "faults") {
        if timed.get("id").is_none() {
            id = id.wrapping_add(1);
        }
        fill(timed, &json!({ "id": id, "at_ns": 0 }));

        let left_ns = heal_at.saturating_sub(timed["at_ns"].as_u64().unwrap_or(0));
        let Some(fault) = timed.get_mut("fault") else { continue };
        let length = |name: &str| fault[name].as_array().map_or(0, Vec::len);
        let defaults = match fault["kind"].as_str().unwrap_or_default() {
            "cut" => {
                let shape = if length("links") == 0 { "isolate-leader" } else { "listed" };
                json!({ "shape": shape, "links": [], "for_ns": left_ns, "drop_inflight": false })
            }
            "clog" => json!({ "for_ns": left_ns, "capacity": 1_024 }),
            "kill" => json!({ "down_ns": left_ns, "again_after_ns": 0 }),
            "power-loss" => json!({ "down_ns": vec![left_ns; length("nodes")] }),
            "pause" | "hang" | "at-moment" => json!({ "for_ns": left_ns }),
            "operate" => json!({ "node": 0 }),
            "relevel" => json!({ "down_ns": 0 }),
            "lose-majority" => json!({ "plan_after_ns": 0 }),
            _ => json!({}),
        };
        fill(fault, &defaults);
        complete_request(fault);
    }
}

/// Completes the operator's request in `parent.what`, if there is one.
fn complete_request(parent: &mut Value) {
    let Some(request) = parent.get_mut("what") else { return };
    let defaults = match request["op"].as_str().unwrap_or_default() {
        "add-learner" | "add-voter" => json!({ "witness": false }),
        "replace-voters" => json!({ "explicit_leave": false }),
        "settings" => json!({ "election_percent": 100, "lease": false }),
        "transfer" => json!({ "to": 0, "replace": false }),
        "eligibility" => json!({ "priority": 10, "can_lead": true }),
        "conditional" => json!({ "expect": "nothing", "force": false }),
        "unreachable" => json!({ "peer": 0 }),
        _ => json!({}),
    };
    fill(request, &defaults);
    complete_request(request);
}

fn complete_ops(raw: &mut Value) {
    let mut next_numbers = BTreeMap::new();
    for (op, value) in items(raw, "ops").zip(FIRST_VALUE..) {
        let next = next_numbers.entry(op["client"].as_u64().unwrap_or(0)).or_insert(0_u64);
        let call = match op["call"]["f"].as_str() {
            Some("put" | "append") => json!({ "key": 0, "value": value }),
            Some("cas") => json!({ "key": 0, "new": value }),
            _ => json!({ "key": 0 }),
        };
        fill(op, &json!({ "client": 0, "number": *next, "think_ns": 0, "call": call }));
        *next = op["number"].as_u64().unwrap_or(0).saturating_add(1).max(*next);
    }
}

fn items<'a>(raw: &'a mut Value, list: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    raw.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Returns the largest number at the JSON pointer `path` in the items of `list`.
fn largest(list: &Value, path: &str) -> Option<u64> {
    list.as_array()?.iter().filter_map(|item| item.pointer(path)?.as_u64()).max()
}

/// Adds the fields of `defaults` that `value` lacks, at every depth.
fn fill(value: &mut Value, defaults: &Value) {
    let (Value::Object(fields), Value::Object(defaults)) = (value, defaults) else { return };
    for (name, default) in defaults {
        match fields.get_mut(name) {
            Some(given) => fill(given, default),
            None => drop(fields.insert(name.clone(), default.clone())),
        }
    }
}
