//! Translates each event of a trace into protocol-level actions, described in words.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{
    clients::Clients,
    cluster::{Cluster, NodeNow, Origin, notes},
    flaws, logs, words,
};
use crate::{
    outcome::Line,
    schedule::{ClientOp, Fault, Schedule},
    units::Ns,
};

/// The kind of an action, which determines how relevant it is to a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A node starts for the first time.
    Start,
    /// A node restarts.
    Restart,
    /// A fault is injected.
    Fault,
    /// All faults are healed.
    Heal,
    /// A node starts an election or a Pre-Vote round.
    Campaign,
    /// A node votes for another node.
    Vote,
    /// A node becomes leader.
    Win,
    /// A leader steps down.
    StepDown,
    /// A node starts following a leader.
    Follow,
    /// A node does something that Raft forbids, whether or not that is the reported violation.
    Illegal,
    /// A node sends a message that asserts state that is not yet durable.
    UnpersistedClaim,
    /// A leader appends an entry.
    Write,
    /// A follower appends an entry.
    Store,
    /// A node truncates its log.
    Truncate,
    /// Entries become durable.
    Disk,
    /// Entries are committed.
    Commit,
    /// Entries are passed to the state machine.
    ApplyRequest,
    /// Entries are applied.
    Apply,
    /// A client operation starts or ends.
    Client,
    /// A message arrives after a long delay, or is a duplicate.
    DelayedMessage,
    /// The input that triggered the event.
    Cause,
}

/// One protocol-level action within an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Action {
    /// The index of the event in the trace.
    pub(super) place: usize,
    pub(super) at: Ns,
    /// The node that acts, or 0 if `text` is a complete sentence.
    pub(super) node: u64,
    /// Whether the node was the leader when it acted.
    pub(super) led: bool,
    pub(super) kind: Kind,
    /// The first and last log index involved, or zeros for none.
    pub(super) entries: (u64, u64),
    /// The term involved, or 0 for none.
    pub(super) term: u64,
    /// The client operation involved, if any.
    pub(super) operation: Option<u64>,
    /// The description, which follows the node's name in a sentence.
    pub(super) text: String,
}

/// A reader that turns the lines of a trace, in order, into actions.
pub(super) struct Narrator<'a> {
    schedule: &'a Schedule,
    /// The state of the cluster after the last processed event.
    pub(super) cluster: Cluster,
    /// The trace index of the matching send, if the last event delivered a message.
    pub(super) sent: Option<usize>,
    clients: Clients<'a>,
    place: usize,
    /// Whether the current event's node was the leader before the event.
    led: bool,
    /// The last index passed to each node's state machine.
    apply_requested: BTreeMap<u64, u64>,
    actions: Vec<Action>,
}

impl<'a> Narrator<'a> {
    pub(super) fn new(schedule: &'a Schedule) -> Self {
        Self {
            schedule,
            cluster: Cluster::default(),
            sent: None,
            clients: Clients::new(schedule),
            place: 0,
            led: false,
            apply_requested: BTreeMap::new(),
            actions: Vec::new(),
        }
    }

    /// Processes the next line of the trace and returns its actions.
    pub(super) fn next(&mut self, line: &Line) -> Vec<Action> {
        let before = self.cluster.node(line.n);
        let origin = self.cluster.take(self.place, line);
        self.sent = origin.map(|origin| origin.line);
        self.led = before.role == "Leader" && line.ev != "boot";
        // A restart or an installed snapshot changes the applied index without an apply note in the
        // trace.
        let applied = self.cluster.node(line.n).applied;
        let apply_requested = self.apply_requested.entry(line.n).or_default();
        *apply_requested = if line.ev == "boot" { applied } else { applied.max(*apply_requested) };
        self.event(line, &before, origin);
        if line.n > 0 {
            let now = self.cluster.node(line.n);
            self.role(line, &before, &now);
            self.log(line, &before, &now);
        }
        for note in notes(line) {
            self.note(line, note);
        }
        self.place += 1;
        core::mem::take(&mut self.actions)
    }

    /// Returns the scheduled client operation that corresponds to `op`, if it can be identified.
    pub(super) fn planned(&self, op: u64) -> Option<&'a ClientOp> {
        self.clients.planned(op)
    }

    fn add(&mut self, line: &Line, kind: Kind, text: String) -> &mut Action {
        self.actions.push(Action {
            place: self.place,
            at: line.t,
            node: line.n,
            led: self.led,
            kind,
            entries: (0, 0),
            term: 0,
            operation: None,
            text,
        });
        let last = self.actions.len() - 1;
        &mut self.actions[last]
    }

    fn add_sentence(&mut self, line: &Line, kind: Kind, text: String) {
        self.add(line, kind, text).node = 0;
    }

    /// Adds the action that describes the event's trigger.
    fn event(&mut self, line: &Line, before: &NodeNow, origin: Option<Origin>) {
        let word = |name: &str| line.rest.get(name).and_then(Value::as_u64).unwrap_or(0);
        match line.ev.as_str() {
            "deliver" => {
                let kind = line.rest.get("kind").and_then(Value::as_str).unwrap_or("message");
                let (first, last) = (word("first"), word("last"));
                let (from, term) = (word("from"), word("term"));
                let what = words::message(kind, first, last);
                let copy = line.rest.get("copy").and_then(Value::as_bool).unwrap_or(false);
                let took = origin.map_or(0, |origin| origin.took);
                let late = copy || took > self.schedule.plan.knobs.election_ns / 2;
                let age = match (copy, late) {
                    (true, _) => format!(", a duplicate, {} after it was sent", words::time(took)),
                    (_, true) => format!(", {} after it was sent", words::time(took)),
                    _ => String::new(),
                };
                let sender =
                    if term > 0 { format!("n{from} (term {term})") } else { format!("n{from}") };
                let kind = if late { Kind::DelayedMessage } else { Kind::Cause };
                let action = self.add(line, kind, format!("receives from {sender}: {what}{age}"));
                (action.entries, action.term) = ((first, last), term);
            }
            "timer" => self.cause(line, "handles an expired timer"),
            "write-done" | "write-told" => self.cause(line, "completes a disk write"),
            "apply-done" => self.cause(line, "finishes applying entries to its state machine"),
            "read-done" => self.cause(line, "finishes reading entries from its disk"),
            "request" => {
                let op = word("op");
                let what = self.clients.describe_operation(op);
                self.add(line, Kind::Cause, format!("receives a client request: {what}"))
                    .operation = Some(op);
            }
            "boot" if before.boots == 0 => {
                self.add(line, Kind::Start, "starts".to_owned());
            }
            "boot" => {
                let now = self.cluster.node(line.n);
                let (term, last) = (now.term, now.log.len());
                let text =
                    format!("restarts from its disk in term {term}, with last log index {last}");
                self.add(line, Kind::Restart, text);
            }
            "fault" => {
                let text = words::fault(line.rest.get("fault").unwrap_or(&Value::Null));
                self.add_sentence(line, Kind::Fault, text);
            }
            "snapshot-arrives" => self.cause(line, "receives a snapshot"),
            "look" | "operator" | "given-up" => {}
            other => self.cause(line, &format!("handles the event: {}", other.replace('-', " "))),
        }
    }

    fn cause(&mut self, line: &Line, text: &str) {
        self.add(line, Kind::Cause, text.to_owned());
    }

    fn role(&mut self, line: &Line, before: &NodeNow, now: &NodeNow) {
        let (n, term) = (line.n, now.term);
        let led = self.led;
        if now.vote != before.vote && before.vote > 0 && before.term == term && before.boots > 0 {
            let then = if now.vote == 0 {
                "has forgotten that vote".to_owned()
            } else {
                format!("has voted for n{}", now.vote)
            };
            let text = format!("had voted for n{} in term {term}, and now {then}", before.vote);
            self.add(line, Kind::Illegal, text).term = term;
        } else if now.vote != before.vote && now.vote > 0 && now.vote != n {
            let (kind, behind) = flaws::stale_candidate(&self.cluster, now.vote, term, before);
            let text = format!("votes for n{} in term {term}{behind}", now.vote);
            self.add(line, kind, text).term = term;
        }
        if now.role == before.role && (now.role != "Leader" || term == before.term) {
            return;
        }
        let (kind, text) = match now.role.as_str() {
            "Leader" => {
                (Kind::Win, flaws::describe_election(self.schedule, &self.cluster, n, before, term))
            }
            "PreCandidate" if !led => (Kind::Campaign, format!("starts a pre-vote in term {term}")),
            "Candidate" if !led => (Kind::Campaign, format!("starts an election in term {term}")),
            _ if led && term > before.term => (
                Kind::StepDown,
                format!("sees term {term} and steps down as leader of term {}", before.term),
            ),
            _ if led => (Kind::StepDown, format!("steps down as leader of term {term}")),
            "Follower" if now.leader > 0 && now.leader != n => {
                (Kind::Follow, format!("follows n{} in term {term}", now.leader))
            }
            _ => return,
        };
        self.add(line, kind, text).term = term;
    }

    fn log(&mut self, line: &Line, before: &NodeNow, now: &NodeNow) {
        if before.boots < now.boots {
            return;
        }
        let length = |log: &Vec<u64>| log.len() as u64;
        let same = logs::common(&before.log, &now.log) as u64;
        let (old, new) = (length(&before.log), length(&now.log));
        if same < old {
            let mut text =
                format!("truncates {} from its log", logs::describe(&before.log, same + 1, old));
            if before.commit > same {
                text.push_str(&format!(", although its commit index is {}", before.commit));
            }
            self.add(line, Kind::Truncate, text).entries = (same + 1, old);
        }
        if same < new {
            let term = now.log.last().copied().unwrap_or(0);
            let what = logs::describe(&now.log, same + 1, new);
            let (kind, text) = if now.role == "Leader" {
                (Kind::Write, format!("appends {what} to its log"))
            } else if is_snapshot(line) {
                (Kind::Store, format!("replaces its log with a snapshot up to entry {new}"))
            } else {
                (Kind::Store, format!("stores {what} in its log"))
            };
            let action = self.add(line, kind, text);
            (action.entries, action.term) = ((same + 1, new), term);
        }
        let numbers = [
            (Kind::Disk, before.durable, now.durable, "persisted"),
            (Kind::Commit, before.commit, now.commit, "committed"),
            (Kind::Apply, before.applied, now.applied, "applied"),
        ];
        for (kind, old, new, what) in numbers {
            if new > old {
                let entries = words::entries(old + 1, new);
                let text = match kind {
                    Kind::Commit => format!(
                        "has {what} {}{}",
                        logs::describe(&now.log, old + 1, new),
                        flaws::undurable_commit(self.schedule, &self.cluster, line.n, new)
                    ),
                    _ => format!("has {what} {entries}"),
                };
                self.add(line, kind, text).entries = (old + 1, new);
            } else if new < old && same >= old && kind == Kind::Disk {
                // The durable index dropped but the log is unchanged, so the entries are being
                // rewritten rather than lost.
                let text = format!("rewrites {} on its disk", words::entries(new + 1, old));
                self.add(line, kind, text).entries = (new + 1, old);
            } else if new < old && same >= old {
                let text =
                    format!("had {what} entries up to index {old}, but now only up to index {new}");
                self.add(line, Kind::Illegal, text).entries = (new + 1, old);
            }
        }
    }

    fn note(&mut self, line: &Line, note: &str) {
        let words: Vec<&str> = note.split(' ').collect();
        let number = |word: &str| word.trim_end_matches(':').parse::<u64>().ok();
        let before = self.actions.len();
        match words.as_slice() {
            // The system `runtime` writes complete sentences after a label.
            ["call", op, rest @ ..] => {
                self.add_sentence(line, Kind::Client, rest.join(" "));
                self.actions[before].operation = number(op);
            }
            ["runtime:", rest @ ..] => self.add_sentence(line, Kind::Fault, rest.join(" ")),
            ["log:", ..] => {}
            ["apply", first, "to", last] => {
                let (Some(first), Some(last)) = (number(first), number(last)) else { return };
                let before = self.apply_requested.insert(line.n, last).unwrap_or(0);
                let (kind, odd) = match first {
                    again if again <= before => (Kind::Illegal, " for a second time"),
                    next if next > before + 1 => (Kind::Illegal, ", skipping earlier entries"),
                    _ => (Kind::ApplyRequest, ""),
                };
                let text =
                    format!("sends {} to its state machine{odd}", words::entries(first, last));
                self.add(line, kind, text).entries = (first, last);
            }
            ["send", kind, _, "to", last, "to", to] => {
                let to = number(to.trim_start_matches('n')).unwrap_or(0);
                let last = number(last).unwrap_or(0);
                if let Some(text) =
                    flaws::unpersisted_claim(self.schedule, &self.cluster, line.n, kind, (last, to))
                {
                    self.add(line, Kind::UnpersistedClaim, text);
                }
            }
            ["send" | "persist" | "compact", ..] => {}
            ["client", client, "begins", "operation", op] => {
                let (Some(client), Some(op)) = (number(client), number(op)) else { return };
                self.clients.begin(client, op);
                let text = self.clients.describe_operation(op);
                self.add_sentence(line, Kind::Client, text);
            }
            ["operation", op, "returns", "at", index, ..] => {
                let Some(op) = number(op) else { return };
                let reply = words::reply(note.split_once(": ").map_or("", |(_, reply)| reply));
                let (name, index) =
                    (self.clients.describe_operation(op), number(index).unwrap_or(0));
                let old = self.clients.complete(op, index);
                let by = self.clients.served_by(op);
                let text = format!("{name}: completed{by} at log index {index}{reply}{old}");
                self.add_sentence(line, Kind::Client, text);
                if let Some(action) = self.actions.last_mut() {
                    action.entries = (index, index);
                }
            }
            ["operation", op, "refused", "for", "certain"] => {
                let Some(op) = number(op) else { return };
                self.clients.reject(op);
                let text =
                    format!("{}: rejected, with no effect", self.clients.describe_operation(op));
                self.add_sentence(line, Kind::Client, text);
            }
            ["operation", op, "stays", "unknown"] => {
                let Some(op) = number(op) else { return };
                self.clients.time_out(op);
                let text = format!(
                    "{}: timed out, so its outcome is unknown",
                    self.clients.describe_operation(op)
                );
                self.add_sentence(line, Kind::Client, text);
            }
            ["operation", op, "accepted"] => {
                if let Some(op) = number(op) {
                    self.clients.accept(op, line.n);
                }
            }
            ["operation", ..] => {}
            [who, "is", "down;", lost, "writes", "lost"] => {
                if *lost != "0" {
                    let writes = if *lost == "1" { "write" } else { "writes" };
                    let text = format!("{who} loses {lost} {writes} that had not reached its disk");
                    self.add_sentence(line, Kind::Fault, text);
                }
            }
            ["Chaos", "ends;", ..] => {
                let text = "fault injection stops and existing faults are healed".to_owned();
                self.add_sentence(line, Kind::Heal, text);
            }
            [_, "ends;", "goal", ..] => {}
            _ => {
                let text = self.operator_request(note).unwrap_or_else(|| describe_note(note));
                self.add_sentence(line, Kind::Fault, text);
            }
        }
        let operation = match words.as_slice() {
            ["operation", op, ..] | ["client", _, "begins", "operation", op] => number(op),
            _ => None,
        };
        if let (Some(op), Some(action)) =
            (operation, self.actions.get_mut(before..).and_then(<[Action]>::last_mut))
            && action.kind == Kind::Client
        {
            action.operation = Some(op);
        }
    }

    /// Describes an operator request issued after healing. The trace records it in its `Debug`
    /// form.
    fn operator_request(&self, note: &str) -> Option<String> {
        let asked = note.strip_prefix("an operator asks for ")?;
        let (asked, accepted) = asked.rsplit_once(": ")?;
        let operations = self.schedule.faults.iter().filter_map(|timed| match &timed.fault {
            Fault::Upkeep { what, .. } => Some(what),
            _ => None,
        });
        let what = operations.into_iter().find(|what| format!("{what:?}") == asked)?;
        let refused = if accepted == "true" { "" } else { ", and the request is rejected" };
        Some(format!("an operator asks to {}{refused}", words::operation(what)))
    }
}

/// Returns whether the event delivers a snapshot.
fn is_snapshot(line: &Line) -> bool {
    let kind = line.rest.get("kind").and_then(Value::as_str).unwrap_or("");
    line.ev == "snapshot-arrives" || matches!(kind, "snapshot" | "install-meta")
}

/// Rewrites a note of the trace as a sentence. The wording of notes is part of the trace
/// format,
/// so it is translated here and not changed where the notes are written.
fn describe_note(note: &str) -> String {
    let words: Vec<&str> = note.split(' ').collect();
    match words.as_slice() {
        [strike, "strikes", node, "at", "the", "moment", moment] => format!(
            "a triggered fault hits {node}: {} (trigger: {})",
            split_camel_case(strike),
            split_camel_case(moment)
        ),
        [node, "has", "lost", "its", "disk;", .., incarnation] => {
            format!("{node} has lost its disk and will rejoin as incarnation {incarnation}")
        }
        [node, "goes", "from", "level", old, "to", new] => {
            format!("{node} changes from protocol level {old} to {new}")
        }
        [node, "goes", "on", "with", .., last] => {
            format!("{node} is forced to continue without a majority, with its log up to {last}")
        }
        ["the", "machine", "fails", "at", index] => {
            format!("the state machine fails to apply entry {index}")
        }
        ["the", "install", "of", index, "fails"] => {
            format!("installing the snapshot at index {index} fails")
        }
        ["no", "plan:", why @ ..] => format!("no recovery plan is possible: {}", why.join(" ")),
        ["nobody", "is", "left", ..] => {
            "no survivor can recover the cluster, so the lost nodes are restored".to_owned()
        }
        _ => split_camel_case(note),
    }
}

/// Converts camel case to lowercase words, for example `PowerLoss strikes n1` to
/// `power loss strikes n1`.
fn split_camel_case(note: &str) -> String {
    let mut text = String::new();
    for c in note.chars() {
        if c.is_ascii_uppercase() {
            if text.ends_with(|before: char| before.is_ascii_lowercase()) {
                text.push(' ');
            }
            text.push(c.to_ascii_lowercase());
        } else {
            text.push(c);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::describe_note;

    #[test]
    fn notes_of_the_trace_become_sentences() {
        for (note, sentence) in [
            (
                "PowerLoss strikes n1 at the moment VoteWritten",
                "a triggered fault hits n1: power loss (trigger: vote written)",
            ),
            (
                "n2 has lost its disk; its next life is 3",
                "n2 has lost its disk and will rejoin as incarnation 3",
            ),
            ("n2 goes from level 1 to 2", "n2 changes from protocol level 1 to 2"),
            ("the machine fails at 7", "the state machine fails to apply entry 7"),
            ("the disk of n3 is emptied", "the disk of n3 is emptied"),
        ] {
            assert_eq!(describe_note(note), sentence);
        }
    }
}
