//! Describes the facts of a trace line that are no steps of a node: those of clients, faults, operators
//! and the servers of the runtime.

use core::mem::discriminant;

use super::{
    actions::{Action, Kind, NO_NODE},
    clients::Clients,
    cluster::NodeNow,
    flaws::Flaw,
    shape::Form,
    steps,
    tag::Tag,
    words,
};
use crate::{
    explain::evidence::{Evidence, OperationStep, Prompt, Topic, plain},
    oracle::{Subject, coverage::Point},
    schedule::strike::Moment,
};

/// Describes `fact`, unless other actions cover it. A step of a client operation is also recorded in
/// `clients`.
pub(super) fn describe(fact: &Evidence, clients: &mut Clients<'_>) -> Option<Action> {
    let fault = |n: u64, text: String| {
        let about = Subject { nodes: vec![n], ..Subject::default() };
        Action {
            about,
            form: Form::Quoted(text.clone()),
            ..Action::new(Kind::Fault, Topic::Lifecycle, text)
        }
    };

    Some(match fact {
        Evidence::Operation { op, step } => operation(*op, step, clients)?,
        Evidence::InGroup { group, fact } => in_group(group, fact, clients)?,
        Evidence::Down { n, .. } => {
            Action { node: *n, ..Action::new(Kind::Stop, Topic::Lifecycle, "goes down".to_owned()) }
        }
        Evidence::Healing {} => {
            let sentence = "fault injection stops and existing faults are healed";
            Action::new(Kind::Heal, Topic::Lifecycle, sentence.to_owned())
        }
        Evidence::Wiped { n, next: Some(next) } => {
            fault(*n, format!("n{n} has lost its disk and will rejoin as incarnation {next}"))
        }
        Evidence::Wiped { n, next: None } => fault(*n, format!("n{n} has lost its data")),
        Evidence::Strike { n, strike, moment } => {
            let strike = plain::words(strike);
            let moment = match moment {
                Moment::Point(point) => point.name().to_owned(),
                moment => plain::words(moment),
            };
            fault(*n, format!("a triggered fault hits n{n}: {strike} (trigger: {moment})"))
        }
        Evidence::FaultMissed {} => {
            let sentence = "this is not possible at the moment, so nothing happens";
            Action { tag: Tag::Missed, ..fault(NO_NODE, sentence.to_owned()) }
        }
        Evidence::Upkeep { what, is_accepted } => {
            let rejection = if *is_accepted { "" } else { ", and the request is rejected" };
            let sentence = format!("an operator asks to {}{rejection}", what.phrase());
            Action { tag: Tag::Upkeep, ..fault(NO_NODE, sentence) }
        }
        Evidence::Remark { text, about } => {
            // A remark with a topic is about a client or a state machine, and any other about a fault.
            let (kind, topic) = about
                .topics
                .first()
                .map_or((Kind::Fault, Topic::Lifecycle), |topic| (Kind::Output, *topic));
            let form = Form::Quoted(text.clone());
            Action { form, about: (**about).clone(), ..Action::new(kind, topic, text.clone()) }
        }
        Evidence::Decided { process, point, after, text, about } => {
            let sentence = format!("{process} reports{}: {text}", occasion(*after));
            let action = match about.topics.first() {
                Some(topic) => Action::new(Kind::Output, *topic, sentence),
                None => Action::new(Kind::Log, Topic::Lifecycle, sentence),
            };
            let is_routine = matches!(
                point,
                Point::PeerConnected
                    | Point::PeerDisconnected
                    | Point::MessageRejected
                    | Point::KeyedWriteTaken
                    | Point::ReaderWaits
                    | Point::EventsSent
                    | Point::CalendarAdvanced
            );
            let tag = if is_routine { Tag::Housekeeping } else { Tag::Plain };
            let peer = about.nodes.first().copied().unwrap_or(NO_NODE);
            // These two only report what the steps of a node show.
            let is_report = matches!(point, Point::StatusLogged | Point::ClusterCreated);
            let form = if is_report { Form::Plain } else { Form::Point(point.name()) };
            Action { peer, tag, form, about: (**about).clone(), ..action }
        }
        _ => return None,
    })
}

fn occasion(prompt: Prompt) -> String {
    let input = match prompt {
        Prompt::Start => "its start",
        Prompt::Message { from: Some(peer) } => return format!(" after a message from n{peer}"),
        Prompt::Message { from: None } => "a message from a client",
        Prompt::Connected => "a new connection",
        Prompt::Disconnected => "the end of a connection",
        // Nearly every step includes some work on a disk or state machine, which says little.
        Prompt::Work => return String::new(),
        Prompt::TimerOrCall => "a timer or a call",
    };
    format!(" after {input}")
}

/// Describes a `fact` about the clients or state machines of the named `group`.
fn in_group(group: &str, fact: &Evidence, clients: &mut Clients<'_>) -> Option<Action> {
    let mut action = if let Evidence::Output { n, output } = fact {
        let action = steps::output(output)?;
        Action { node: *n, text: format!("{} in group {group}", action.text), ..action }
    } else {
        // Each group numbers its own calls, so only the subject may name the operation.
        let mut action = describe(fact, clients)?;
        action.about.operations.extend(action.operation.take());
        let text = format!("in group {group}: {}", action.text);
        Action { kind: Kind::Client, topic: Topic::Client, text, ..action }
    };
    action.about.group = Some(group.to_owned());
    Some(action)
}

/// Describes how `node` passes entries `first` to `last` to its state machine, which has been given
/// those up to `before`. Only a trace that `has_evidence` assigns all such steps to the right node,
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

/// Records and describes a `step` of the client operation `op`.
fn operation(op: u64, step: &OperationStep, clients: &mut Clients<'_>) -> Option<Action> {
    let mut action =
        Action { operation: Some(op), ..Action::new(Kind::Client, Topic::Client, String::new()) };
    action.form = Form::Step(discriminant(step));
    action.about.keys.extend(clients.key(op));

    action.text = match step {
        OperationStep::Begun { client } => {
            clients.begin(*client, op);
            clients.describe_operation(op)
        }
        OperationStep::Accepted { n } => {
            clients.accept(op, *n);
            return None;
        }
        OperationStep::Declined { n, why } => {
            action.node = *n;
            action.tag = Tag::RejectedOperation;
            format!("rejects operation {op}: {}", why.replace('-', " "))
        }
        OperationStep::Returned { index, reply } => {
            let staleness = clients.complete(op, *index);
            let server = clients.served_by(op);
            action = action.with_entries(*index, *index);
            action.about.entries.insert(*index);
            action.about.nodes.extend(server);

            let server = server.map(|n| format!(" by n{n}")).unwrap_or_default();
            let reply = words::reply(reply);
            format!(
                "{}: completed{server} at log index {index}{reply}{staleness}",
                clients.describe_operation(op)
            )
        }
        OperationStep::Rejected => {
            clients.reject(op);
            format!("{}: rejected, with no effect", clients.describe_operation(op))
        }
        OperationStep::Abandoned => {
            clients.time_out(op);
            format!(
                "{}: the client gives up, so its outcome is unknown",
                clients.describe_operation(op)
            )
        }
        OperationStep::Called { caller, request } => format!("{caller} {request} (operation {op})"),
        OperationStep::Succeeded { result: None, .. } => format!("operation {op} succeeds"),
        OperationStep::Succeeded { result: Some(result), index } => {
            action.about.entries.extend(index);
            let source = index.map(|index| format!(" from index {index}")).unwrap_or_default();
            format!("operation {op} returns {result}{source}")
        }
        OperationStep::Failed { error, point } => {
            action.tag = Tag::FailedCall(*point);
            if let Some(point) = point {
                action.form = Form::Point(point.name());
            }
            format!("operation {op} fails: {error}")
        }
        OperationStep::Dropped => format!("operation {op} is dropped by its caller"),
    };
    Some(action)
}
