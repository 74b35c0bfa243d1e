//! Finds the nodes, entries and topics that a text mentions.
//!
//! Some facts exist only as text: the errors and log lines of the system under test, the notes of a
//! trace, and the violations in the traces of earlier releases.

use std::collections::BTreeSet;

use super::Failure;
use crate::{explain::evidence::Topic, oracle::Subject};

/// The words by which a failure message or the id of its rule reveals a topic.
///
/// Each is matched as a substring of the id and the message together. Some are therefore stems
/// (`configur` for "configuration" and "configured"), some end in a hyphen to match an id (`read-`
/// for `read-freshness`), and `vote ` ends in a space so that it does not match "voter".
///
/// Finding IDs depend on the subject of a failure, so changing this table can change them.
const TOPICS: &[(Topic, &[&str])] = &[
    (Topic::Snapshot, &["snapshot", "compact", "log too large", "backup"]),
    (Topic::Transfer, &["leadership", "stepped down"]),
    (Topic::Read, &["read-", "lease", "promise", "a read", "stale", "read overdue", "read result"]),
    (Topic::Election, &["election", "vote ", "votes", "vote-", "leader-completeness"]),
    (Topic::Machine, &["state machine", "apply", "skip", "unsupported", "state of"]),
    (Topic::Client, &["proposal", "label", "queue", "write accepted", "ticket"]),
    (Topic::Disk, &["disk read", "log read", "read of entries", "write seq", "written entries"]),
    (Topic::Files, &["store-durable", "corrupt", "files"]),
    (Topic::Session, &["session", "watch", "ephemeral", "state of", "replicated time"]),
    (
        Topic::Replication,
        &["retransmi", "in flight to", "silent", "log sent", "acknowledges", "heartbeat"],
    ),
    (Topic::Membership, &["configur", "member", "voter", "witness", "settings", "incarnation"]),
];

/// The words after which a number in a failure message is taken for a log index.
///
/// Messages often leave out the word "index", as in "committed up to 7", "its log ends at 7" or
/// "commits up to 7, but 5 ...". ` at` starts with a space so that it matches only the whole word.
const INDEX_MARKERS: &[&str] =
    &["index", "entry", "entries", "up to", " at", "since", "that", "but"];

/// Returns the subject that the message of `failure` suggests.
pub(super) fn subject_in(failure: &Failure) -> Subject {
    let claim = failure.claim();
    let mut nodes = nodes_in(&claim);
    let Some(rule) = failure.rule else {
        // A panic message is arbitrary text, so use only the node name at its start.
        nodes.truncate(1);
        return Subject { nodes, ..Subject::default() };
    };

    let after = |words: &[&str]| -> BTreeSet<u64> {
        words.iter().flat_map(|word| numbers_after(&claim, word)).collect()
    };
    let id_and_claim = format!("{} {claim}", rule.id());

    Subject {
        nodes,
        terms: after(&["term"]),
        entries: after(INDEX_MARKERS),
        operations: after(&["operation", "read"]),
        sessions: after(&["session"]),
        keys: after(&["key"]),
        topics: topics_in(&id_and_claim).collect(),
        group: group_in(&failure.reason),
    }
}

/// Returns the topics that `text` mentions, in the order of [`TOPICS`].
fn topics_in(text: &str) -> impl Iterator<Item = Topic> {
    let mentioned =
        TOPICS.iter().filter(move |(_, words)| words.iter().any(|word| text.contains(word)));
    mentioned.map(|(topic, _)| *topic)
}

/// Returns the nodes that `text` names, such as 3 for `n3`, in order.
pub(super) fn nodes_in(text: &str) -> Vec<u64> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric());
    words.filter_map(|word| word.strip_prefix('n')?.parse().ok()).collect()
}

/// Returns the name of the first group that `text` names, such as `g1`.
pub(super) fn group_in(text: &str) -> Option<String> {
    // Reduce "group `g1`" and "group g1" to "group 1".
    let unquoted = text.replace('`', "");
    let normalized = unquoted.replace("group g", "group ");

    let numbers = numbers_after(&normalized, "group");
    let number = numbers.first()?;
    Some(format!("g{number}"))
}

/// Returns the shortened random numbers in `text`, such as `…1234`.
pub(super) fn tokens_in(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', ',', '(', ')']).filter(|word| word.starts_with('…'))
}

/// Returns the numbers that directly follow `word` in `text`.
pub(super) fn numbers_after(text: &str, word: &str) -> Vec<u64> {
    let number = |(at, _): (usize, &str)| {
        let rest = text[at + word.len()..].strip_prefix(' ')?;
        rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
    };
    text.match_indices(word).filter_map(number).collect()
}

#[cfg(test)]
mod tests {
    use super::{INDEX_MARKERS, Topic, group_in, numbers_after, topics_in};

    #[test]
    fn a_number_after_a_marker_is_a_log_index() {
        for (text, expected) in [
            ("n1 committed up to 7", vec![7]),
            ("n1 has entry 4, and its log ends at 9", vec![4, 9]),
            ("n1 leads term 3 with heartbeat 5", vec![]),
        ] {
            let indexes: Vec<u64> =
                INDEX_MARKERS.iter().flat_map(|marker| numbers_after(text, marker)).collect();
            assert_eq!(indexes, expected, "{text}");
        }
    }

    #[test]
    fn words_and_stems_reveal_topics() {
        for (text, expected) in [
            ("read-freshness", vec![Topic::Read]),
            ("n1 sent a vote to n2", vec![Topic::Election]),
            ("n1 is not a voter", vec![Topic::Membership]),
            ("n1 compacted its configuration", vec![Topic::Snapshot, Topic::Membership]),
        ] {
            assert_eq!(topics_in(text).collect::<Vec<_>>(), expected, "{text}");
        }
    }

    #[test]
    fn a_group_is_found_in_each_spelling() {
        for text in ["in group `g1`", "in group g1", "in group 1"] {
            assert_eq!(group_in(text).as_deref(), Some("g1"), "{text}");
        }
    }
}
