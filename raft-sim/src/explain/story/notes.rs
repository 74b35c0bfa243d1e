//! Turns the notes of a trace line, which describe the effects of its event, into actions.

use super::{
    actions::{Action, Kind, NO_NODE},
    clients::Clients,
    cluster::{self, NodeNow},
    flaws::Flaw,
    mentions::nodes_in,
    tag::Tag,
    words,
};
use crate::{
    explain::evidence::{
        self, Evidence, Topic,
        plain::{self, split_camel_case},
    },
    outcome::Line,
    schedule::{Fault, Schedule},
    trace::note::{self, Note, OperationStep},
    units::Ns,
};

/// Returns the notes of `line`, each with its time.
pub(super) fn timed(line: &Line) -> Vec<(Ns, &str)> {
    let mut all: Vec<(Ns, &str)> = cluster::notes(line).map(|note| (line.t, note)).collect();
    for fact in evidence::of_kind(&line.rest, "time") {
        if let Evidence::Time { t, notes } = fact {
            all.iter_mut().skip(notes).for_each(|(at, _)| *at = t);
        }
    }
    all
}

/// Describes the note `text` of an event at node `n`, unless other actions cover it. A step of a
/// client operation is also recorded in `clients`.
pub(super) fn describe(
    text: &str,
    n: u64,
    clients: &mut Clients<'_>,
    schedule: Option<&Schedule>,
) -> Option<Action> {
    let fault = |sentence| Action::new(Kind::Fault, Topic::Lifecycle, sentence);

    Some(match Note::of(text) {
        Note::Send { .. } | Note::Persist { .. } | Note::Apply { .. } | Note::Ignored => {
            return None;
        }
        Note::Operation { op, step } => operation(op, step, n, clients)?,
        Note::Call { op, text } => Action { operation: op, ..call(text.to_owned()) },
        Note::InGroup { group, note } => {
            let sentence = if let Note::Call { text, .. } = Note::of(note) { text } else { note };
            call(format!("in group {group}: {sentence}"))
        }
        Note::Runtime(sentence) if note::mentions_session(sentence) => {
            Action::new(Kind::Output, Topic::Session, sentence.to_owned())
        }
        Note::Runtime(sentence) => fault(sentence.to_owned()),
        Note::ServerLog { server, line } => server_log(server, line)?,
        Note::Down { node, .. } => {
            Action { node, ..Action::new(Kind::Stop, Topic::Lifecycle, "goes down".to_owned()) }
        }
        Note::Healing => {
            let sentence = "fault injection stops and existing faults are healed";
            Action::new(Kind::Heal, Topic::Lifecycle, sentence.to_owned())
        }
        Note::LayerEvent => {
            let event = plain::text(text);
            let report = format!("reports: {}", event.strip_prefix("did ").unwrap_or(&event));
            Action { node: n, ..Action::new(Kind::Output, Topic::Session, report) }
        }
        Note::OperatorRequest { request, is_accepted } => match schedule {
            Some(schedule) => fault(operator_request(schedule, request, is_accepted)),
            None => fault(plain::text(text)),
        },
        _ => fault(describe_fault(text)),
    })
}

fn call(text: String) -> Action {
    let tag = Tag::of_call(&text);
    Action { tag, ..Action::new(Kind::Client, Topic::Client, text) }
}

/// Describes a `line` in the log of `server`, unless other actions cover it.
fn server_log(server: &str, line: &str) -> Option<Action> {
    if note::logs_role_or_members(server, line) {
        return None;
    }

    let action = Action::new(Kind::Log, Topic::Lifecycle, format!("{server} logs: {line}"));
    Some(Action { peer: nodes_in(server).first().copied().unwrap_or(NO_NODE), ..action })
}

/// Describes how `node` passes entries `first` to `last` to its state machine, which has been given
/// those up to `before`. Only a trace that `has_evidence` assigns all such notes to the right node,
/// so other traces are not checked.
pub(super) fn apply(
    node: &NodeNow,
    first: u64,
    last: u64,
    before: u64,
    has_evidence: bool,
) -> Action {
    let flaw = |name, clause| Some(Flaw { name, clause });
    let mistake = if !has_evidence {
        None
    } else if first <= before {
        flaw("apply-twice", format!(", although it has already passed on entries up to {before}"))
    } else if first - 1 > before {
        flaw("apply-with-gap", format!(", skipping {}", words::entries(before + 1, first - 1)))
    } else if last > node.commit {
        flaw("apply-before-commit", format!(", although its commit index is {}", node.commit))
    } else {
        None
    };

    let text = format!("sends {} to its state machine", words::entries(first, last));
    Action::new(Kind::ApplyRequest, Topic::Machine, text).flawed(mistake).with_entries(first, last)
}

/// Records and describes a `step` of the client operation `op` at node `n`.
fn operation(
    op: u64,
    step: OperationStep<'_>,
    n: u64,
    clients: &mut Clients<'_>,
) -> Option<Action> {
    let returned_index = match step {
        OperationStep::Returned { index, .. } => Some(index),
        _ => None,
    };
    let result = match step {
        OperationStep::Begun { client } => {
            clients.begin(client, op);
            String::new()
        }
        OperationStep::Returned { index, reply } => {
            let reply = words::reply(reply);
            let staleness = clients.complete(op, index);
            let server = clients.served_by(op);
            format!(": completed{server} at log index {index}{reply}{staleness}")
        }
        OperationStep::Rejected => {
            clients.reject(op);
            ": rejected, with no effect".to_owned()
        }
        OperationStep::Abandoned => {
            clients.time_out(op);
            ": the client gives up, so its outcome is unknown".to_owned()
        }
        // An event without a node is an operator's request, whose number is not that of an operation.
        OperationStep::Accepted | OperationStep::RejectedByNode { .. } if n == NO_NODE => {
            return None;
        }
        OperationStep::Accepted => {
            clients.accept(op, n);
            return None;
        }
        OperationStep::RejectedByNode { why } => {
            let text = format!("rejects operation {op}: {}", why.replace('-', " "));
            let action = Action::new(Kind::Client, Topic::Client, text);
            return Some(Action {
                node: n,
                tag: Tag::RejectedOperation,
                operation: Some(op),
                ..action
            });
        }
    };

    let text = format!("{}{result}", clients.describe_operation(op));
    let action = Action { operation: Some(op), ..Action::new(Kind::Client, Topic::Client, text) };
    Some(match returned_index {
        Some(index) => action.with_entries(index, index),
        None => action,
    })
}

/// Describes an operator request issued after healing. The trace records it in its `Debug` form.
fn operator_request(schedule: &Schedule, request: &str, is_accepted: bool) -> String {
    let planned = schedule.faults.iter().find_map(|timed| match &timed.fault {
        Fault::Upkeep { what, .. } if format!("{what:?}") == request => {
            Some(words::operation(what))
        }
        _ => None,
    });
    let action = planned.unwrap_or_else(|| plain::text(request));
    let rejection = if is_accepted { "" } else { ", and the request is rejected" };
    format!("{} to {action}{rejection}", words::OPERATOR_ASKS)
}

/// Rewrites a note about a fault as a sentence.
fn describe_fault(note: &str) -> String {
    match Note::of(note) {
        Note::Strike { strike, node, moment } => format!(
            "a triggered fault hits {node}: {} (trigger: {})",
            split_camel_case(strike),
            split_camel_case(moment)
        ),
        Note::DiskLost { node, incarnation } => {
            format!("{node} has lost its disk and will rejoin as incarnation {incarnation}")
        }
        Note::LevelChanged { node, old, new } => {
            format!("{node} changes from protocol level {old} to {new}")
        }
        Note::ForcedRecovery { node, last } => {
            format!("{node} is forced to continue without a majority, with its log up to {last}")
        }
        Note::ApplyFailed { index } => {
            format!("the state machine fails to apply entry {index}")
        }
        Note::InstallFailed { index } => {
            format!("installing the snapshot at index {index} fails")
        }
        Note::NoRecoveryPlan { why } => format!("no recovery plan is possible: {why}"),
        Note::NoSurvivor => {
            "no survivor can recover the cluster, so the lost nodes are restored".to_owned()
        }
        _ => plain::text(note),
    }
}

#[cfg(test)]
mod tests {
    use super::describe_fault;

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
            assert_eq!(describe_fault(note), sentence);
        }
    }
}
