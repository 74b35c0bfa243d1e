//! Formats and parses the values in scripts: log positions, entries, configurations, settings,
//! snapshots and durations.
//!
//! Positions, configurations and durations have the same notation in input and output, so they can
//! be copied from a line of output into a command.

use bytes::Bytes;
use raft_core::{
    Configuration, ConfigurationParts, DisableReason, Entries, Entry, EntryKind, HardState,
    LogIndex, LogPosition, NodeId, Settings, SnapshotMeta, Status, Term, Ticket,
};
use raft_json::Value;
use serde::{Serialize, de::DeserializeOwned};

use super::parse::{self, list, node_id, number, switch};

/// Returns the default entry for `position`, used when a script specifies only a term. The payload
/// is the position as text, so entries at equal positions are equal.
fn entry_at(position: LogPosition) -> Entry {
    let payload = Bytes::from(position.to_string());
    Entry { kind: EntryKind::COMMAND, payload, ..Entry::default() }
}

/// Formats an inclusive range as `t1..t3`, or as `t1` if it has one element, where `t` is `prefix`.
pub(super) fn span(prefix: &str, first: u64, last: u64) -> String {
    if first == last {
        format!("{prefix}{first}")
    } else {
        format!("{prefix}{first}..{prefix}{last}")
    }
}

/// Formats a range of proposal handles, such as `t1..t3`. The handles of queued proposals, which
/// are not yet in the log, have the prefix `d`.
pub(super) fn tickets(first: Ticket, count: u64) -> String {
    let last = first.0.saturating_add(count.max(1) - 1);
    if !first.is_deferred() {
        return span("t", first.0, last);
    }

    let without_deferred_bit = |number: u64| number & (u64::MAX >> 1);
    span("d", without_deferred_bit(first.0), without_deferred_bit(last))
}

/// Formats nanoseconds in the largest unit that divides them exactly, such as `150ms`.
pub(super) fn duration(nanos: u64) -> String {
    for (unit, size) in [("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1_000)] {
        if nanos > 0 && nanos.is_multiple_of(size) {
            return format!("{}{unit}", nanos / size);
        }
    }
    format!("{nanos}ns")
}

fn nodes(ids: &[NodeId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Formats a hard state as ` term=1 vote=n1`, followed by those of these that are set: the duration
/// of the promise not to elect another leader, the recovery epoch, and the reason why the node is
/// disabled.
pub(super) fn hard_state(hard: &HardState) -> String {
    let vote = hard.vote.map_or("none".to_owned(), |node| node.to_string());
    let mut text = format!(" term={} vote={vote}", hard.term);
    if hard.promise_ns > 0 {
        text += &format!(" promise={}", duration(hard.promise_ns));
    }
    if hard.epoch.number > 0 {
        text += &format!(" epoch={}/{}", hard.epoch.number, hard.epoch.plan_id);
    }
    if let Some(reason) = hard.disabled {
        text += &format!(" disabled={}", disabled(reason));
    }
    text
}

fn disabled(reason: DisableReason) -> String {
    match reason {
        DisableReason::Operator(number) => format!("operator-{number}"),
        DisableReason::UnsupportedEntry { index, kind } => format!("kind-{kind}-at-{index}"),
        DisableReason::SkipAfterApply { index } => format!("skip-after-apply-of-{index}"),
        other => format!("{other:?}").replace(' ', ""),
    }
}

/// Formats a configuration, such as `(1,2,3)`, or `(1,2,4)&(1,2,3)` if it is joint. Suffixes show
/// learners as `+(5)`, voters that become learners after the joint phase as `~(3)`, witnesses as
/// `w(2)`, and the explicit-leave flag as `!`.
pub(super) fn configuration(configuration: &Configuration) -> String {
    let parts = configuration.parts();
    let numbers = |ids: &[NodeId]| nodes(ids).replace('n', "");
    let mut text = format!("({})", numbers(&parts.voters));

    let lists = [
        ("&", &parts.outgoing),
        ("+", &parts.learners),
        ("~", &parts.learners_next),
        ("w", &parts.witnesses),
    ];
    for (sign, ids) in lists {
        if !ids.is_empty() {
            text += &format!("{sign}({})", numbers(ids));
        }
    }

    if parts.explicit_leave {
        text.push('!');
    }
    text
}

/// Parses the notation that [`configuration`] produces. The node ids in a list may be in any order.
pub(super) fn read_configuration(text: &str) -> Result<Configuration, String> {
    let malformed =
        || format!("expected a configuration such as (1,2,3)&(1,2)+(4)~(3)w(2)!, found {text:?}");

    let mut parts = ConfigurationParts::default();
    let mut rest = text;
    let mut is_first_list = true;
    while !rest.is_empty() {
        if rest == "!" {
            parts.explicit_leave = true;
            break;
        }

        let (sign, after) = rest.split_once('(').ok_or_else(malformed)?;
        let (inside, remainder) = after.split_once(')').ok_or_else(malformed)?;
        let mut ids = list(node_id)(inside)?;
        ids.sort_unstable();

        match sign {
            "" if is_first_list => parts.voters = ids,
            "&" => parts.outgoing = ids,
            "+" => parts.learners = ids,
            "~" => parts.learners_next = ids,
            "w" => parts.witnesses = ids,
            _ => return Err(malformed()),
        }
        is_first_list = false;
        rest = remainder;
    }

    if parts == ConfigurationParts::default() {
        return Ok(Configuration::default());
    }
    Configuration::from_parts(parts).map_err(|error| error.to_string())
}

/// Formats snapshot metadata as its last position and its configuration, such as `2/5 (1,2,3)`.
pub(super) fn snapshot(meta: &SnapshotMeta) -> String {
    format!("{} {}", meta.position, configuration(&meta.configuration))
}

/// Formats an entry as its position, such as `2/3`, followed by its content unless the entry is the
/// default entry for that position.
pub(super) fn entry(position: LogPosition, entry: &Entry) -> String {
    if *entry == (Entry { stamp: entry.stamp, ..entry_at(position) }) {
        return position.to_string();
    }

    let payload = std::str::from_utf8(&entry.payload).ok().filter(|text| text.len() <= 16);
    let payload_bytes = || entry.payload.clone();
    let mut content = match (entry.kind, payload) {
        (EntryKind::COMMAND, Some(text)) => text.to_owned(),
        (EntryKind::COMMAND, None) => format!("{}B", entry.payload.len()),
        (EntryKind::CONFIGURATION, _) => Configuration::decode(payload_bytes())
            .map_or("configuration?".to_owned(), |c| format!("config{}", configuration(&c))),
        (EntryKind::SETTINGS, _) => Settings::decode(payload_bytes())
            .map_or("settings?".to_owned(), |s| format!("settings-v{}", s.version)),
        (kind, _) => kind.to_string(),
    };

    if entry.label != 0 {
        content += &format!("#{}", entry.label);
    }
    format!("{position}:{content}")
}

/// Formats entries as a comma-separated list, or as a range `first..last` if there are more than
/// six.
pub(super) fn entries(entries: &Entries) -> String {
    const SHOWN_MAX: u64 = 6;
    if let (Some(first), Some(last)) = (entries.iter().next(), entries.last())
        && entries.len() > SHOWN_MAX
    {
        return format!("{}..{last}", first.position);
    }

    let items = entries.iter().map(|at| entry(at.position, at.entry));
    items.collect::<Vec<_>>().join(",")
}

/// Splits `text` at the commas that are outside parentheses.
fn split_outside_parentheses(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut depth = 0_u32;
    for (at, letter) in text.char_indices() {
        match letter {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            ',' if depth == 0 => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }

    parts.push(&text[start..]);
    parts.retain(|part| !part.is_empty());
    parts
}

/// Parses a list of `TERM[:CONTENT]` items, such as `1,2:x,3:noop,3:config(1,2)`, into entries that
/// start at index `before + 1`.
pub(super) fn entries_after(before: LogIndex, text: &str) -> Result<Entries, String> {
    let mut entries = Vec::new();
    for (part, offset) in split_outside_parentheses(text).into_iter().zip(1_u64..) {
        let (term, content) = part.split_once(':').unwrap_or((part, ""));
        let at = LogPosition::new(Term(number(term)?), before.plus(offset));
        entries.push((at, read_content(at, content)?));
    }
    Entries::collect(entries).map_err(|error| error.to_string())
}

fn read_content(at: LogPosition, content: &str) -> Result<Entry, String> {
    let entry = |kind, payload| Entry { kind, payload, ..Entry::default() };
    if let Some(members) = content.strip_prefix("config").filter(|rest| rest.starts_with('(')) {
        return Ok(entry(EntryKind::CONFIGURATION, read_configuration(members)?.encode()));
    }
    if let Some(kind) = content.strip_prefix("kind-") {
        let kind = kind.parse().map_err(|_| format!("{content:?} is no kind of entry"))?;
        return Ok(entry(EntryKind(kind), Bytes::new()));
    }

    Ok(match content {
        "" => entry_at(at),
        "noop" => entry(EntryKind::NOOP, Bytes::new()),
        "query" => entry(EntryKind::QUERY, Bytes::new()),
        // Entries whose payload cannot be decoded.
        "config?" => entry(EntryKind::CONFIGURATION, Bytes::from_static(b"?")),
        "settings?" => entry(EntryKind::SETTINGS, Bytes::from_static(b"?")),
        text => entry(EntryKind::COMMAND, Bytes::copy_from_slice(text.as_bytes())),
    })
}

/// Sets the field of `record` (options or settings) named by `key`. For example,
/// `election-min=100ms` sets `election_min_ns`. The names are those of the serialised form, so
/// scripts can set a new option without any change here.
pub(super) fn set_field<T: Serialize + DeserializeOwned>(
    record: &mut T,
    key: &str,
    text: &str,
) -> Result<(), String> {
    let mut json = raft_json::to_value(&*record).map_err(|error| error.to_string())?;
    let fields = json.as_object_mut().ok_or("the options do not serialise as an object")?;
    let name = key.replace('-', "_");
    let duration_name = format!("{name}_ns");

    // The value decides which field is meant: `check-quorum=on` sets `check_quorum`, and
    // `check-quorum=300ms` sets `check_quorum_ns`.
    let has_duration_field = fields.contains_key(&duration_name);
    let value =
        if has_duration_field && (!fields.contains_key(&name) || parse::duration(text).is_ok()) {
            Some((duration_name, Value::from(parse::duration(text)?)))
        } else {
            match fields.get(&name) {
                Some(Value::Bool(_)) => Some((name, Value::from(switch(text)?))),
                Some(Value::Number(_)) => Some((name, Value::from(number(text)?))),
                Some(Value::String(_)) => Some((name, Value::from(text))),
                _ => None,
            }
        };
    let Some((name, value)) = value else {
        let known = fields.keys().map(|key| key.trim_end_matches("_ns").replace('_', "-"));
        let known = known.collect::<Vec<_>>().join(", ");
        return Err(format!("unknown option {key}; expected one of {known}"));
    };

    fields.insert(name, value);
    *record = raft_json::from_value(json).map_err(|error| error.to_string())?;
    Ok(())
}

/// Calls [`set_field`] for each of `fields`, in order.
pub(super) fn set_fields<T: Serialize + DeserializeOwned>(
    record: &mut T,
    fields: &[(String, String)],
) -> Result<(), String> {
    fields.iter().try_for_each(|(key, text)| set_field(record, key, text))
}

/// Formats the field `name` of `status` as `name=value`. Nested fields are named with dots, such as
/// `queues.reads`.
///
/// # Errors
/// Fails if there is no such field.
pub fn field(status: &Status, name: &str) -> Result<String, String> {
    let json = raft_json::to_value(status).map_err(|error| error.to_string())?;
    let mut value = &json;
    let mut key = String::new();
    for part in name.split('.') {
        key = part.replace('-', "_");
        value = value.get(&key).ok_or_else(|| {
            let known = value.as_object().into_iter().flatten();
            let known = known.map(|(key, _)| key.replace('_', "-")).collect::<Vec<_>>();
            format!("status has no {name}; there are {}", known.join(", "))
        })?;
    }

    if key == "configuration" {
        return Ok(format!("{name}={}", configuration(&status.configuration)));
    }
    let node = NODE_FIELDS.contains(&key.as_str()) && value.is_u64();
    Ok(format!("{name}={}{}", if node { "n" } else { "" }, compact_json(value)))
}

/// The status fields whose value is a node id.
const NODE_FIELDS: &[&str] = &["node", "vote", "leader"];

/// Formats a JSON value compactly, without quotes or spaces between elements. A log position
/// becomes `term/index`.
fn compact_json(value: &Value) -> String {
    match value {
        Value::Null => "none".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(parts) => {
            format!("({})", parts.iter().map(compact_json).collect::<Vec<_>>().join(","))
        }
        Value::Object(fields) => {
            if fields.len() == 2
                && let Some(term) = fields.get("term")
                && let Some(index) = fields.get("index")
            {
                return format!("{}/{}", compact_json(term), compact_json(index));
            }
            let items = fields.iter().map(|(key, value)| format!("{key}={}", compact_json(value)));
            format!("{{{}}}", items.collect::<Vec<_>>().join(","))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configurations_round_trip_through_their_notation() {
        for text in ["(1,2,3)", "(1,2,4)&(1,2,3)+(7)~(3)w(2)!", "(1)+(2)"] {
            assert_eq!(configuration(&read_configuration(text).unwrap()), text);
        }
    }

    #[test]
    fn invalid_configurations_are_rejected() {
        assert!(read_configuration("1,2").is_err());
        assert!(read_configuration("(1)x(2)").is_err());
        assert!(read_configuration("(1)+(1)").is_err(), "a voter cannot also be a learner");
    }

    #[test]
    fn entries_are_printed_with_their_positions_and_contents() {
        let text = "1,2:x,2:noop,3:config(1,2)+(3),3:kind-77,4:query";
        let read = entries_after(LogIndex(4), text).unwrap();
        assert_eq!(entries(&read), "1/5,2/6:x,2/7:noop,3/8:config(1,2)+(3),3/9:kind-77,4/10:query");
    }

    #[test]
    fn entries_with_decreasing_terms_are_rejected() {
        assert!(entries_after(LogIndex(0), "2,1").is_err());
    }

    #[test]
    fn many_entries_are_printed_as_a_range() {
        let many = entries_after(LogIndex(0), "1,1,1,1,1,1,1").unwrap();
        assert_eq!(entries(&many), "1/1..1/7");
    }

    #[test]
    fn a_duration_is_printed_in_the_largest_exact_unit() {
        assert_eq!(duration(1_500), "1500ns");
        assert_eq!(duration(3_000_000_000), "3s");
    }
}
