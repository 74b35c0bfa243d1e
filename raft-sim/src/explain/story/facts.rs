//! Turns the evidence of an event into actions.

use core::mem::discriminant;
use std::collections::BTreeMap;

use super::{
    actions::{Action, Kind, NO_NODE},
    cluster::{Cluster, Role},
    flaws,
    knowledge::Knowledge,
    logs,
    shape::Form,
    steps,
    tag::Tag,
    words,
};
use crate::{
    explain::evidence::{Evidence, Field, Meaning, Message, NodeOutput, Place, Queued, Topic},
    schedule::Operation,
    units::Ns,
};

/// Returns the topic of `message`.
pub(super) fn topic_of(message: &Message) -> Topic {
    match message.kind.as_str() {
        "pre-vote" | "pre-vote-reply" | "request-vote" | "vote-reply" => Topic::Election,
        "timeout-now" | "transfer-refused" => Topic::Transfer,
        "snapshot" | "install-meta" | "chunk" => Topic::Snapshot,
        "read-index" | "read-index-reply" => Topic::Read,
        "not-member" => Topic::Membership,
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
    let form = Form::Message { kind: message.kind.clone(), accepts: message.accepts };
    let action =
        Action { peer, form, term: message.term, ..Action::new(kind, topic_of(message), text) };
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

/// The description of a change of status, with its field and new value.
type Change<'a> = (String, Field, &'a Meaning);

impl ChangeGroup {
    fn describe(&self, changes: &[Change<'_>], is_restart: bool) -> Action {
        let verb = if self.is_stored {
            "writes its hard state"
        } else if is_restart {
            "comes back with a different state"
        } else {
            "updates its state"
        };

        let kind = if self.is_routine { Kind::Bookkeeping } else { Kind::State };
        let tag = if is_restart && !self.is_stored { Tag::RestoredState } else { Tag::Plain };
        let kinds = changes.iter().map(|(_, field, new)| (discriminant(field), discriminant(*new)));
        let clauses: Vec<&str> = changes.iter().map(|(clause, ..)| clause.as_str()).collect();
        let text = format!("{verb} ({})", clauses.join("; "));
        Action {
            peer: self.peer,
            tag,
            form: Form::Fields(kinds.collect()),
            ..Action::new(kind, self.topic, text)
        }
    }
}

/// Describes the changes of the state of node `n`, one action per [`ChangeGroup`]. It must be called
/// before `known` takes them in.
pub(super) fn status_changes(
    known: &Knowledge,
    n: u64,
    fields: &[(Field, Meaning)],
    is_restart: bool,
) -> Vec<Action> {
    // A node that halts or restarts loses its timer and its vote, which needs no mention.
    let lost_by_halt = [Field::Lifecycle, Field::Timer, Field::RightToVote];
    let is_halt = known.meaning(n, Field::Lifecycle).is_halted()
        || fields.iter().any(|(_, new)| new.is_halted());

    let mut groups: BTreeMap<ChangeGroup, Vec<Change<'_>>> = BTreeMap::new();
    for &(field, ref new) in fields.iter().filter(|(field, _)| field.place() != Place::Option) {
        let old = known.meaning(n, field);
        let name = field.name();

        // A leader starts and stops tracking its peers with every change of its role.
        let is_tracked = field.peer().is_some()
            && (old == Meaning::Usual || *new == Meaning::Usual)
            && !matches!(field, Field::AppendsInFlight(_));
        let text = match (&old, new) {
            _ if is_tracked || old == *new => continue,
            _ if is_halt && lost_by_halt.contains(&field) => continue,
            (Meaning::Usual, Meaning::Number(_)) => format!("{name}: 0 → {new}"),
            (Meaning::Number(_), Meaning::Usual) => format!("{name}: {old} → 0"),
            (Meaning::Usual, _) => format!("{name}: {new}"),
            (_, Meaning::Usual) => format!("{name}: no longer {old}"),
            _ => format!("{name}: {old} → {new}"),
        };

        let group = ChangeGroup {
            is_stored: field.place() == Place::Stored,
            is_routine: field.is_routine() && !(is_restart && field == Field::LastLabel),
            topic: if is_restart { Topic::Lifecycle } else { field.topic() },
            peer: field.peer().filter(|_| !is_restart).unwrap_or(NO_NODE),
        };
        groups.entry(group).or_default().push((text, field, new));
    }
    groups.values_mut().for_each(|changes| changes.sort_by(|a, b| a.0.cmp(&b.0)));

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
            let mut action = Action::new(
                Kind::Request,
                topic_of_request(what),
                format!("is asked to {}", what.phrase()),
            );
            action.about.nodes = what.nodes();
            action.form = Form::Request(discriminant(what));
            (n, action)
        }
        Evidence::Input { n, input } => (n, steps::input(input)),
        Evidence::Output { n, output } => {
            let mut action = steps::output(output)?;
            if let NodeOutput::ReadReleased { .. } = output {
                add_basis_of_read(&mut action, *n, cluster, known, now);
            }
            (n, action)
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

/// Adds to the `release` of a read what node `n` knew, if it leads and that is notable.
fn add_basis_of_read(release: &mut Action, n: u64, cluster: &Cluster, known: &Knowledge, now: Ns) {
    let Some(node) = cluster.nodes.get(&n).filter(|node| node.role == Role::Leader) else { return };
    let silence = known.last_response.get(&n).map_or(0, |at| now.saturating_sub(*at));

    if logs::term_at(&node.log, node.commit) < node.term {
        release.tag = Tag::EarlyRead;
        release.text.push_str("; it has not committed an entry of its own term");
    } else if silence > 0 {
        release.text +=
            &format!("; it last received an append response {} ago", words::time(silence));
    }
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

    let lost = words::listed(&lost);
    let text = format!("stops before it has persisted {lost}");
    let hindsight = Some(format!("stops before its disk has confirmed {lost}"));
    let action = Action::new(Kind::Loss, Topic::Disk, text).with_entries(kept + 1, last);
    Some(Action { node: n, hindsight, ..action })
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
