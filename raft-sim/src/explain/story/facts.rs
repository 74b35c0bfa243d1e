//! Turns the evidence of an event into actions.

use std::collections::BTreeMap;

use super::{
    actions::{Action, Kind, NO_NODE},
    cluster::Cluster,
    flaws,
    knowledge::Knowledge,
    logs,
    mentions::nodes_in,
    tag::Tag,
    words,
};
use crate::{
    explain::evidence::{
        Evidence, Field, Meaning, Message, Queued, Topic, plain, status, steps::RELEASES_READ,
    },
    schedule::Operation,
    units::Ns,
};

/// The start of the description of what a crash has lost.
pub(super) const STOPS: &str = "stops before it has persisted";
/// Replaces [`STOPS`] if some of the pending writes may have survived the crash.
pub(super) const STOPS_UNCONFIRMED: &str = "stops before its disk has confirmed";
/// The start of the clause on what a leader lacks when it releases a read. Finding IDs are derived
/// from the rest of that clause.
pub(super) const HAS_NOT: &str = "; it has not";

/// Returns whether the part of a node's state called `name` changes in normal operation.
pub(super) fn is_routine(name: &str) -> bool {
    const STARTS: &[&str] = &[
        "match index",
        "next index",
        "appends in",
        "applied index",
        "pending",
        "votes",
        "timer",
        "writes in",
        "entries being",
        "known commit",
        "log base",
        "snapshot index",
        "last label",
        "configuration",
        "stored disk watermark",
        "stored known commit",
        "stored index of the last",
    ];
    STARTS.iter().any(|start| name.starts_with(start))
}

/// Returns the topic of `message`.
pub(super) fn topic_of(message: &Message) -> Topic {
    match message.kind.as_str() {
        "pre-vote" | "pre-vote-reply" | "request-vote" | "vote-reply" => Topic::Election,
        "timeout-now" | "transfer-refused" => Topic::Transfer,
        "snapshot" | "install-meta" | "chunk" => Topic::Snapshot,
        "read-index" | "read-index-reply" => Topic::Read,
        "not-member" => Topic::Membership,
        "talk" | "call" => Topic::Session,
        _ => Topic::Replication,
    }
}

/// Describes the arrival of `message`. `delay` is how long it took, if that is notable.
pub(super) fn received(peer: u64, message: &Message, is_copy: bool, delay: Option<Ns>) -> Action {
    let copy = if is_copy { ", a duplicate" } else { "" };
    let age =
        delay.map(|ns| format!(", {} after it was sent", words::time(ns))).unwrap_or_default();
    let term = if message.term > 0 { format!(" (term {})", message.term) } else { String::new() };
    let kind = if is_copy || delay.is_some() { Kind::Delayed } else { Kind::Cause };
    let text = format!("receives from n{peer}{term}: {}{copy}{age}", message.text);
    message_action(kind, peer, message, text)
}

/// Creates the action in which a node sends `message` to `peer`, or receives it from `peer`.
fn message_action(kind: Kind, peer: u64, message: &Message, text: String) -> Action {
    let action = Action { peer, term: message.term, ..Action::new(kind, topic_of(message), text) };
    match message.entries {
        Some((first, last)) => action.with_entries(first, last),
        None => action,
    }
}

/// The properties that the changes of status in one action share. Actions are sorted by them.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ChangeGroup {
    is_stored: bool,
    is_routine: bool,
    topic: Topic,
    peer: u64,
}

impl ChangeGroup {
    fn describe(&self, changes: &[String], is_restart: bool) -> Action {
        let verb = if self.is_stored {
            "writes its hard state"
        } else if is_restart {
            "comes back with a different state"
        } else {
            "updates its state"
        };

        let kind = if self.is_routine { Kind::Bookkeeping } else { Kind::State };
        let tag = if is_restart && !self.is_stored { Tag::RestoredState } else { Tag::Plain };
        let text = format!("{verb} ({})", changes.join("; "));
        Action { peer: self.peer, tag, ..Action::new(kind, self.topic, text) }
    }
}

/// Describes the changes of the state of node `n`, one action per [`ChangeGroup`]. It must be called
/// before `known` takes them in.
pub(super) fn status_changes(
    known: &Knowledge,
    n: u64,
    fields: &BTreeMap<String, String>,
    is_restart: bool,
) -> Vec<Action> {
    // A node that halts or restarts loses its timer and its vote, which needs no mention.
    let lost_by_halt =
        [Field::Lifecycle, Field::Timer, Field::RightToVote].map(|field| field.to_string());
    let new_lifecycle = fields.get(&Field::Lifecycle.to_string()).map(|text| Meaning::parse(text));
    let is_halt = known.meaning(n, Field::Lifecycle) == Meaning::Halted
        || new_lifecycle == Some(Meaning::Halted);

    let mut groups: BTreeMap<ChangeGroup, Vec<String>> = BTreeMap::new();
    for (name, new) in fields.iter().filter(|(name, _)| !name.starts_with(status::OPTION)) {
        let old = known.field_named(n, name);
        let peer = nodes_in(name).first().copied().unwrap_or(NO_NODE);
        // A leader starts and stops tracking its peers with every change of its role.
        let is_tracked =
            peer != NO_NODE && (old.is_empty() || new.is_empty()) && !name.contains("flight");
        let is_number = old.parse::<u64>().is_ok() || new.parse::<u64>().is_ok();
        let shown = name.strip_prefix(status::STORED).unwrap_or(name);
        let text = match (old, new.as_str()) {
            _ if is_tracked || old == new => continue,
            _ if is_halt && lost_by_halt.contains(name) => continue,
            ("", _) if is_number => format!("{shown}: 0 → {new}"),
            (_, "") if is_number => format!("{shown}: {old} → 0"),
            ("", _) => format!("{shown}: {new}"),
            (_, "") => format!("{shown}: no longer {old}"),
            _ => format!("{shown}: {old} → {new}"),
        };

        let group = ChangeGroup {
            is_stored: shown != name,
            is_routine: is_routine(name) && !(is_restart && name.contains("label")),
            topic: if is_restart { Topic::Lifecycle } else { status::topic(name) },
            peer: if is_restart { NO_NODE } else { peer },
        };
        groups.entry(group).or_default().push(text);
    }

    groups.iter().map(|(group, changes)| group.describe(changes, is_restart)).collect()
}

/// Describes a fact that is neither a change of state nor the arrival of a message. `cluster` and
/// `known` must include its event, which happens at `now`.
pub(super) fn other(
    fact: &Evidence,
    cluster: &Cluster,
    known: &Knowledge,
    now: Ns,
) -> Option<Action> {
    let (n, action) = match fact {
        Evidence::Sent { n, peer, message } => {
            let flaw = flaws::claim(cluster, known, *n, *peer, message);
            let text = format!("sends to n{peer}: {}", message.text);
            (n, message_action(Kind::Send, *peer, message, text).flawed(flaw))
        }
        Evidence::Request { n, what } => {
            let text = format!("is asked to {}", words::operation(what));
            (n, Action::new(Kind::Request, topic_of_request(what), text))
        }
        Evidence::Input { n, topic, text } => (n, Action::new(Kind::Input, *topic, text.clone())),
        Evidence::Output { n, topic, text } => {
            let basis = basis_of_read(*n, text, cluster, known, now).unwrap_or_default();
            let main_clause = text.split('(').next().unwrap_or(text);
            let peer = nodes_in(main_clause).first().copied().unwrap_or(NO_NODE);
            let action = Action::new(Kind::Output, *topic, plain::json(text) + &basis);
            (n, Action { peer, tag: Tag::of_output(text), ..action })
        }
        Evidence::Handles { n, input } => (n, queued(input)),
        Evidence::UnsyncedLost { n } => {
            let text = "loses writes that it had read back after a kill, and never synced".into();
            (n, Action::new(Kind::Fault, Topic::Disk, text))
        }
        _ => return None,
    };
    Some(Action { node: *n, ..action })
}

/// Describes the work on an input that may have waited in the queue of its node.
fn queued(input: &Queued) -> Action {
    let (topic, input) = match input {
        Queued::Message { peer, message } => {
            let text = format!("handles from n{peer} (term {}): {}", message.term, message.text);
            return message_action(Kind::Queued, *peer, message, text);
        }
        Queued::Timeout => (Topic::Election, "an expired timer"),
        Queued::Proposal => (Topic::Client, "a proposal"),
        Queued::Read => (Topic::Read, "a read"),
        Queued::SnapshotTaken => (Topic::Snapshot, "a finished snapshot"),
        Queued::Reconfiguration => (Topic::Membership, "a request to change the voters"),
    };
    Action::new(Kind::Queued, topic, format!("handles {input}"))
}

/// If `text` describes the release of a read by a leader, returns a clause on what the leader knew,
/// if that is notable.
fn basis_of_read(
    n: u64,
    text: &str,
    cluster: &Cluster,
    known: &Knowledge,
    now: Ns,
) -> Option<String> {
    let node = cluster.nodes.get(&n).filter(|node| node.role == "Leader")?;
    if !text.starts_with(RELEASES_READ) {
        return None;
    }

    if logs::term_at(&node.log, node.commit) < node.term {
        return Some(format!("{HAS_NOT} committed an entry of its own term"));
    }
    let silence = now.checked_sub(*known.last_response.get(&n)?).filter(|ns| *ns > 0)?;
    Some(format!("; it last received an append response {} ago", words::time(silence)))
}

/// Describes what the crash of node `n` lost, if it lost anything that it had in memory.
pub(super) fn crash(n: u64, cluster: &Cluster, known: &Knowledge) -> Option<Action> {
    let node = cluster.nodes.get(&n)?;
    let kept = logs::common_prefix_len(&node.log, &known.disk(n)) as u64;
    let last = node.log.len() as u64;

    let mut lost = Vec::new();
    if kept < last {
        lost.push(logs::describe(&node.log, kept + 1, last));
    }
    let (durable_term, _) = node.disk;
    if durable_term < node.term {
        lost.push(format!("its term {}", node.term));
    }
    if node.vote > 0 && node.disk != (node.term, node.vote) {
        lost.push(format!("its vote for n{}", node.vote));
    }
    if lost.is_empty() {
        return None;
    }

    let text = format!("{STOPS} {}", words::listed(&lost));
    let action = Action::new(Kind::Loss, Topic::Disk, text).with_entries(kept + 1, last);
    Some(Action { node: n, ..action })
}

fn topic_of_request(operation: &Operation) -> Topic {
    use Operation as O;
    match operation {
        O::Transfer { .. } | O::CancelTransfer | O::StepDown => Topic::Transfer,
        O::Campaign { .. } | O::ForgetLeader | O::Eligibility { .. } => Topic::Election,
        O::TakeSnapshot => Topic::Snapshot,
        O::SkipEntry => Topic::Machine,
        O::Unreachable { .. } => Topic::Replication,
        O::Capacity { .. } | O::FailWrite | O::Disable { .. } | O::Shutdown => Topic::Lifecycle,
        _ => Topic::Membership,
    }
}
