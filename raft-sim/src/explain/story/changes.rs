//! Describes how an event changed the role, log and commit index of one node.

use super::{
    actions::{Action, Kind},
    flaws::{Flaw, Step},
    logs, words,
};
use crate::explain::evidence::{Message, Topic};

/// The maximum number of entries whose contents one sentence describes.
const CONTENTS_MAX: usize = 3;

/// Returns the actions of `step`. `received` is the sender and the message that caused it, and
/// `is_snapshot` is whether the step stores a snapshot.
pub(super) fn of(
    step: &Step<'_>,
    received: Option<(u64, &Message)>,
    is_snapshot: bool,
) -> Vec<Action> {
    let mut actions: Vec<Action> = vote(step).into_iter().chain(role(step, received)).collect();
    if step.before.boots == step.now.boots {
        actions.extend(log(step, is_snapshot));
        actions.extend(progress(step));
    }
    actions
}

fn vote(step: &Step<'_>) -> Option<Action> {
    let Step { before, now, .. } = *step;
    let term = now.term;
    if now.vote == before.vote && term == before.term {
        return None;
    }
    // The election is over, so this is no vote. The node is described as following the leader.
    if step.known.deviations.votes_for_leader && step.known.leaders.get(&term) == Some(&now.vote) {
        return None;
    }

    // A crash may undo a vote that was never durable, and therefore never sent.
    let is_binding = before.boots == now.boots || before.disk == (term, before.vote);
    let action = if before.vote > 0 && before.term == term && is_binding {
        let (name, then) = match now.vote {
            0 => ("vote-forgotten", "has forgotten that vote".to_owned()),
            other => ("second-vote", format!("has voted for n{other}")),
        };
        let text = format!("had voted for n{} in term {term}", before.vote);
        let flaw = Flaw { name, clause: format!(", and now {then}") };
        Action::new(Kind::Vote, Topic::Election, text).flawed(Some(flaw))
    } else if now.vote > 0 && now.vote != step.n && before.boots == now.boots {
        if step.known.deviations.ballots {
            Action::new(Kind::Vote, Topic::Election, format!("adopts term {term} of n{}", now.vote))
        } else {
            let text = format!("votes for n{} in term {term}", now.vote);
            Action::new(Kind::Vote, Topic::Election, text).flawed(step.vote())
        }
    } else {
        return None;
    };
    Some(Action { term, peer: now.vote, ..action })
}

fn role(step: &Step<'_>, received: Option<(u64, &Message)>) -> Option<Action> {
    let Step { before, now, .. } = *step;
    let term = now.term;
    if (&now.role, term, now.leader) == (&before.role, before.term, before.leader) {
        return None;
    }

    let is_new = (&now.role, term) != (&before.role, before.term);
    let mut flaw = None;
    let (kind, text) = match now.role.as_str() {
        "Leader" if is_new => {
            let (text, found) = step.election();
            flaw = found;
            (Kind::Win, text)
        }
        "Leader" => return None,
        role if before.role == "Leader" && before.boots == now.boots => {
            // A leader also reaches a new term by campaigning, so blame only a message of that term.
            let why = match received
                .filter(|(_, message)| message.term == term && term > before.term)
            {
                Some((peer, _)) => format!(", because a message from n{peer} has term {term}"),
                None if role == "Candidate" => format!(" and starts an election in term {term}"),
                None => String::new(),
            };
            (Kind::StepDown, format!("steps down as leader of term {}{why}", before.term))
        }
        "PreCandidate" if is_new => (Kind::Campaign, format!("starts a pre-vote in term {term}")),
        "Candidate" if is_new => (Kind::Campaign, format!("starts an election in term {term}")),
        "Follower" if now.leader > 0 && now.leader != step.n => {
            (Kind::Follow, format!("follows n{} in term {term}", now.leader))
        }
        _ => return None,
    };
    Some(Action { term, ..Action::new(kind, Topic::Election, text).flawed(flaw) })
}

fn log(step: &Step<'_>, is_snapshot: bool) -> Vec<Action> {
    let Step { before, now, .. } = *step;
    let shared = logs::common(&before.log, &now.log) as u64;
    let old = before.log.len() as u64;
    let new = now.log.len() as u64;

    let mut actions = Vec::new();
    if shared < old {
        let mut text =
            format!("truncates {} from its log", logs::describe(&before.log, shared + 1, old));
        if before.commit > shared {
            text.push_str(&format!(" (its commit index is {})", before.commit));
        }
        let flaw = if is_snapshot { None } else { step.truncation(shared + 1) };
        let action = Action::new(Kind::Truncate, Topic::Replication, text).flawed(flaw);
        actions.push(Action { entries: (shared + 1, old), ..action });
    }

    if shared < new {
        let entries = logs::describe(&now.log, shared + 1, new);
        let (topic, contents) = contents(step, shared + 1, new);
        let action = if now.role == "Leader" {
            Action::new(Kind::Write, topic, format!("appends {entries} to its log{contents}"))
        } else if is_snapshot {
            let text = format!("replaces its log with a snapshot up to entry {new}");
            Action::new(Kind::Store, Topic::Snapshot, text)
        } else {
            let flaw = step.agreement(new, "append-after-mismatch");
            Action::new(Kind::Store, Topic::Replication, format!("stores {entries} in its log"))
                .flawed(flaw)
        };
        actions.push(Action { entries: (shared + 1, new), term: logs::end(&now.log).0, ..action });
    }
    actions
}

/// Returns the topic of entries `first` to `last` and a clause that describes the first few of them
/// that are more than plain commands.
fn contents(step: &Step<'_>, first: u64, last: u64) -> (Topic, String) {
    let known = step.known.entries.range((first, 0)..=(last, u64::MAX));
    let own = known.filter(|((index, term), _)| logs::term_at(&step.now.log, *index) == *term);

    let mut topic = Topic::Replication;
    let mut clauses = Vec::new();
    for ((index, _), (entry_topic, text)) in own.take(CONTENTS_MAX) {
        topic = *entry_topic;
        clauses.push(if first == last { text.clone() } else { format!("entry {index} is {text}") });
    }
    (topic, if clauses.is_empty() { String::new() } else { format!(" ({})", clauses.join("; ")) })
}

fn progress(step: &Step<'_>) -> Vec<Action> {
    let Step { before, now, .. } = *step;
    let is_intact = logs::common(&before.log, &now.log) == before.log.len();
    let numbers = [
        (Kind::Disk, Topic::Disk, before.durable, now.durable, "persisted"),
        (Kind::Commit, Topic::Replication, before.commit, now.commit, "committed"),
        (Kind::Apply, Topic::Machine, before.applied, now.applied, "applied"),
    ];

    let mut actions = Vec::new();
    for (kind, topic, old, new, verb) in numbers {
        let first = old.min(new) + 1;
        let last = old.max(new);
        let entries = words::entries(first, last);
        let (text, flaw) = match kind {
            _ if new == old || new < old && !is_intact => continue,
            // The log is unchanged, so the entries are being rewritten rather than lost.
            Kind::Disk if new < old => (format!("rewrites {entries} on its disk"), None),
            _ if new < old => {
                let name =
                    if kind == Kind::Commit { "commit-decreases" } else { "applied-decreases" };
                let clause = format!(", but now only up to index {new}");
                (format!("had {verb} entries up to index {old}"), Some(Flaw { name, clause }))
            }
            Kind::Commit => {
                let entries = logs::describe(&now.log, first, last);
                if now.role == "Leader" || (before.role == "Leader" && before.term == now.term) {
                    let (evidence, flaw) = step.leader_commit();
                    (format!("commits {entries}{evidence}"), flaw)
                } else {
                    (
                        format!("has committed {entries}"),
                        step.agreement(new, "commit-after-mismatch"),
                    )
                }
            }
            _ => (format!("has {verb} {entries}"), None),
        };
        let action = Action::new(kind, topic, text).flawed(flaw);
        actions.push(Action { entries: (first, last), term: now.term, ..action });
    }
    actions
}
