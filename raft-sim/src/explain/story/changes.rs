//! Describes how an event changed the role, log and commit index of one node.

use super::{
    actions::{Action, Kind},
    cluster::Role,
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
    let is_new = now.role != before.role || term != before.term;
    if !is_new && now.leader == before.leader {
        return None;
    }

    let mut flaw = None;
    let (kind, text) = match now.role {
        Role::Leader if is_new => {
            let (text, found) = step.election();
            flaw = found;
            (Kind::Win, text)
        }
        Role::Leader => return None,
        role if before.role == Role::Leader && before.boots == now.boots => {
            // A leader also reaches a new term by campaigning, so blame only a message of that term.
            let why =
                match received.filter(|(_, message)| message.term == term && term > before.term) {
                    Some((peer, _)) => format!(", because a message from n{peer} has term {term}"),
                    None if role == Role::Candidate => {
                        format!(" and starts an election in term {term}")
                    }
                    None => String::new(),
                };
            (Kind::StepDown, format!("steps down as leader of term {}{why}", before.term))
        }
        Role::PreCandidate if is_new => {
            (Kind::Campaign, format!("starts a pre-vote in term {term}"))
        }
        Role::Candidate if is_new => (Kind::Campaign, format!("starts an election in term {term}")),
        Role::Follower if now.leader > 0 && now.leader != step.n => {
            (Kind::Follow, format!("follows n{} in term {term}", now.leader))
        }
        _ => return None,
    };
    Some(Action { term, ..Action::new(kind, Topic::Election, text).flawed(flaw) })
}

fn log(step: &Step<'_>, is_snapshot: bool) -> Vec<Action> {
    let Step { before, now, .. } = *step;
    let shared = logs::common_prefix_len(&before.log, &now.log) as u64;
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
        actions.push(action.with_entries(shared + 1, old));
    }

    if shared < new {
        let entries = logs::describe(&now.log, shared + 1, new);
        let (topic, contents, sessions) = contents(step, shared + 1, new);
        let action = if now.role == Role::Leader {
            let mut action =
                Action::new(Kind::Write, topic, format!("appends {entries} to its log{contents}"));
            action.about.sessions.extend(sessions);
            action
        } else if is_snapshot {
            let text = format!("replaces its log with a snapshot up to entry {new}");
            Action::new(Kind::Store, Topic::Snapshot, text)
        } else {
            let flaw = step.agreement(new, "append-after-mismatch");
            Action::new(Kind::Store, Topic::Replication, format!("stores {entries} in its log"))
                .flawed(flaw)
        };
        let term = logs::term_at(&now.log, new);
        actions.push(Action { term, ..action.with_entries(shared + 1, new) });
    }
    actions
}

/// Returns the topic of entries `first` to `last` and a clause that describes the first few of them
/// that are more than plain commands, with their sessions.
fn contents(step: &Step<'_>, first: u64, last: u64) -> (Topic, String, Vec<u64>) {
    let known = step.known.entries.range((first, 0)..=(last, u64::MAX));
    let own = known.filter(|((index, term), _)| logs::term_at(&step.now.log, *index) == *term);

    let mut topic = Topic::Replication;
    let mut clauses = Vec::new();
    let mut sessions = Vec::new();
    for ((index, _), (entry_topic, text, session)) in own.take(CONTENTS_MAX) {
        sessions.extend(session);
        topic = *entry_topic;
        clauses.push(if first == last { text.clone() } else { format!("entry {index} is {text}") });
    }
    (
        topic,
        if clauses.is_empty() { String::new() } else { format!(" ({})", clauses.join("; ")) },
        sessions,
    )
}

/// Describes the changes of the durable index, the commit index and the applied index.
fn progress(step: &Step<'_>) -> Vec<Action> {
    let changes = [durable_change(step), commit_change(step), applied_change(step)];
    changes.into_iter().flatten().map(|action| Action { term: step.now.term, ..action }).collect()
}

fn durable_change(step: &Step<'_>) -> Option<Action> {
    let change = IndexChange::of(step, step.before.durable, step.now.durable)?;
    let entries = words::entries(change.first(), change.last());

    let text = if change.is_decrease() {
        // The log is intact, so the entries are being rewritten rather than lost.
        format!("rewrites {entries} on its disk")
    } else {
        format!("has persisted {entries}")
    };
    Some(change.action(Kind::Disk, Topic::Disk, text))
}

fn commit_change(step: &Step<'_>) -> Option<Action> {
    let Step { before, now, .. } = *step;
    let change = IndexChange::of(step, before.commit, now.commit)?;
    let action = |text: String| change.action(Kind::Commit, Topic::Replication, text);

    if change.is_decrease() {
        let text = format!("had committed entries up to index {}", change.old);
        return Some(action(text).flawed(Some(change.decrease_flaw("commit-decreases"))));
    }

    let entries = logs::describe(&now.log, change.first(), change.last());
    let has_led_this_term = before.role == Role::Leader && before.term == now.term;
    if now.role == Role::Leader || has_led_this_term {
        let (evidence, flaw) = step.leader_commit();
        Some(action(format!("commits {entries}{evidence}")).flawed(flaw))
    } else {
        let flaw = step.agreement(change.new, "commit-after-mismatch");
        Some(action(format!("has committed {entries}")).flawed(flaw))
    }
}

fn applied_change(step: &Step<'_>) -> Option<Action> {
    let change = IndexChange::of(step, step.before.applied, step.now.applied)?;
    let action = |text: String| change.action(Kind::Apply, Topic::Machine, text);

    if change.is_decrease() {
        let text = format!("had applied entries up to index {}", change.old);
        return Some(action(text).flawed(Some(change.decrease_flaw("applied-decreases"))));
    }
    Some(action(format!("has applied {}", words::entries(change.first(), change.last()))))
}

/// A change of one of a node's log indexes, in either direction.
#[derive(Clone, Copy)]
struct IndexChange {
    old: u64,
    new: u64,
}

impl IndexChange {
    /// Returns `None` if the index is unchanged, or if it has decreased in a `step` that truncates
    /// the log, because the truncation has its own action.
    fn of(step: &Step<'_>, old: u64, new: u64) -> Option<Self> {
        let is_log_intact =
            logs::common_prefix_len(&step.before.log, &step.now.log) == step.before.log.len();
        let is_notable = new > old || (new < old && is_log_intact);
        is_notable.then_some(Self { old, new })
    }

    const fn is_decrease(self) -> bool {
        self.new < self.old
    }

    /// Returns the first entry over which the index has moved.
    fn first(self) -> u64 {
        self.old.min(self.new) + 1
    }

    /// Returns the last entry over which the index has moved.
    fn last(self) -> u64 {
        self.old.max(self.new)
    }

    fn action(self, kind: Kind, topic: Topic, text: String) -> Action {
        Action::new(kind, topic, text).with_entries(self.first(), self.last())
    }

    fn decrease_flaw(self, name: &'static str) -> Flaw {
        Flaw { name, clause: format!(", but now only up to index {}", self.new) }
    }
}
