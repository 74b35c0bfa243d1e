//! Compares the private fields of a stuck node with those of the other nodes.
//!
//! All nodes run the same code, so a flag that only the stuck one has set, or has set for only one
//! of its peers, is often the reason why it does not act.

use std::collections::BTreeMap;

use super::{
    history::{History, Role},
    stall::Stall,
    words,
};

/// The maximum number of fields that are shown of a node, or of its record of a peer.
const FIELDS_MAX: usize = 12;
const NODES_MAX: usize = 2;

/// The values of fields, by their paths.
type Fields<'a> = BTreeMap<&'a str, &'a str>;

/// Lists the unusual fields of the first nodes of `stall`, and those of the leader's record of a
/// stuck peer.
pub(super) fn describe(history: &History<'_>, stall: &Stall) -> Vec<String> {
    let mut lines = Vec::new();
    for &n in stall.nodes.iter().take(NODES_MAX) {
        let others = members(history).filter(|other| *other != n);
        let others: Vec<_> = others.map(|other| fields(history, other, "")).collect();
        // The numbers of a leader always differ from those of its followers.
        let is_leader = history.state(n, history.timeline.end).role == Role::Leader;
        let is_unique = is_leader || others.is_empty();
        let weakest = if is_unique { Difference::Presence } else { Difference::Number };

        if let Some(list) = list_unusual(&fields(history, n, ""), &others, weakest) {
            lines.push(format!("n{n}: {list}"));
        }
    }

    if let [leader, peer] = stall.nodes[..]
        && !stall.is_leaderless
    {
        let record = |peer: u64| fields(history, leader, &format!("peers[n{peer}]."));
        let others = members(history).filter(|other| *other != peer).map(record);
        let others: Vec<_> = others.filter(|record| !record.is_empty()).collect();

        if let Some(list) = list_unusual(&record(peer), &others, Difference::Number) {
            lines.push(format!("n{leader} about n{peer}: {list}"));
        }
    }
    lines
}

/// Returns the running nodes that have taken part in the cluster.
fn members(history: &History<'_>) -> impl Iterator<Item = u64> {
    let running = history.internals.keys().copied();
    running.filter(|n| history.state(*n, history.timeline.end).term > 0)
}

/// Returns the fields of node `n` below the path `parent`, without its records of peers.
fn fields<'a>(history: &'a History<'_>, n: u64, parent: &str) -> Fields<'a> {
    let all = history.internals.get(&n).into_iter().flatten();
    all.filter_map(|(path, value)| Some((path.strip_prefix(parent)?, value.as_str())))
        .filter(|(path, _)| !path.starts_with("peers["))
        .collect()
}

/// Lists the fields whose difference from the `others` is at least as telling as `weakest`.
fn list_unusual(own: &Fields<'_>, others: &[Fields<'_>], weakest: Difference) -> Option<String> {
    let mut unusual: Vec<_> =
        own.iter().filter_map(|(path, value)| compare(path, value, others)).collect();
    unusual.retain(|(difference, _)| *difference <= weakest);
    unusual.sort();

    let shown: Vec<String> = unusual.into_iter().take(FIELDS_MAX).map(|(_, text)| text).collect();
    (!shown.is_empty()).then(|| shown.join("; "))
}

/// The ways in which a field can stand out, the most telling first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Difference {
    /// A flag or a variant differs, or a value is set that no other node has set.
    Kind,
    /// No other node has the field, for example because it belongs to a pending request.
    Presence,
    /// A number differs from the one on which all other nodes agree, or is routine and has no
    /// counterpart.
    Number,
}

/// Describes the field at `path` if its `value` sets it apart from the `others`.
fn compare(path: &str, value: &str, others: &[Fields<'_>]) -> Option<(Difference, String)> {
    let is_unset = |value: &str| matches!(value, "0" | "no" | "none" | "idle");
    let theirs: Vec<&str> = others.iter().filter_map(|fields| fields.get(path).copied()).collect();
    let Some(&usual) = theirs.first() else {
        let is_number = value.contains(|c: char| c.is_ascii_digit());
        let is_routine =
            is_number && ((others.is_empty() && !path.contains("[0]")) || is_part_of_role(path));
        let difference = if is_routine { Difference::Number } else { Difference::Presence };
        return (!is_unset(value)).then(|| (difference, format!("{path} = {value}")));
    };

    let is_time = value.starts_with("in ") || value.ends_with(" ago");
    let is_alike = words::without_numbers(value) == words::without_numbers(usual);
    let is_outlier = value != usual && theirs.iter().all(|other| *other == usual);
    if !is_outlier || value.starts_with('…') || (is_time && !is_unset(usual)) {
        return None;
    }

    let difference = if is_alike { Difference::Number } else { Difference::Kind };
    Some((difference, format!("{path} = {value} (others: {usual})")))
}

/// Returns whether every leader has the field at `path`.
fn is_part_of_role(path: &str) -> bool {
    path.starts_with("role.") && !path.contains("transfer")
}

#[cfg(test)]
mod tests {
    use super::{Difference, Fields, list_unusual};

    #[test]
    fn fields_stand_out_only_where_the_other_nodes_agree() {
        let node = |commit, issued, waits, timer| {
            Fields::from([
                ("commit", commit),
                ("issued", issued),
                ("waits", waits),
                ("timer", timer),
            ])
        };
        let own = node("7", "1", "yes", "in 3 ms");
        let others = [node("9", "2", "no", "in 5 ms"), node("9", "3", "no", "in 5 ms")];

        let all = list_unusual(&own, &others, Difference::Number);
        assert_eq!(all.unwrap(), "waits = yes (others: no); commit = 7 (others: 9)");

        let flags = list_unusual(&own, &others, Difference::Kind);
        assert_eq!(flags.unwrap(), "waits = yes (others: no)");
    }
}
