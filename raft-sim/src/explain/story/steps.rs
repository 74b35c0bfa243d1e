//! Describes the inputs and outputs of a node that are neither messages nor log entries.

use core::mem::discriminant;

use raft_core::Note;

use super::{
    actions::{Action, Kind},
    shape::Form,
    tag::Tag,
    words::{count, entries, time},
};
use crate::explain::evidence::{
    NodeInput, NodeOutput, Topic,
    steps::{Delivery, Snapshot},
};

pub(super) fn input(input: &NodeInput) -> Action {
    let limit = |left: &Option<u64>| {
        left.map(|ns| format!(", deadline in {}", time(ns))).unwrap_or_default()
    };
    let told = |topic, what: &str| (topic, format!("is told that {what}"));
    let asked = |topic, what: &str| (topic, format!("receives the request: {what}"));

    let (topic, text) = match input {
        NodeInput::Proposal { bytes, is_low, deadline_in } => {
            let priority = if *is_low { ", low priority" } else { "" };
            (
                Topic::Client,
                format!("receives a proposal ({bytes} bytes{priority}{})", limit(deadline_in)),
            )
        }
        NodeInput::Read { level, least, deadline_in } => {
            let least = least.map(|index| format!(", minimum index {index}")).unwrap_or_default();
            (Topic::Read, format!("receives a read (level {level}{least}{})", limit(deadline_in)))
        }
        NodeInput::WriteFailed => told(Topic::Lifecycle, "a disk write failed"),
        NodeInput::ApplyFailed { index } => {
            told(Topic::Lifecycle, &format!("its state machine failed at index {index}"))
        }
        NodeInput::EntriesRead { first, last } => {
            (Topic::Disk, format!("gets {} back from its disk", entries(*first, *last)))
        }
        NodeInput::ReadFailed => told(Topic::Disk, "a read from its disk failed"),
        NodeInput::StepDown => (Topic::Transfer, "is asked to step down".to_owned()),
        NodeInput::Transfer { to: Some(to) } => {
            asked(Topic::Transfer, &format!("transfer leadership to n{to}"))
        }
        NodeInput::Transfer { to: None } => {
            asked(Topic::Transfer, "transfer leadership to any voter")
        }
        NodeInput::Skip { index } => asked(Topic::Machine, &format!("skip entry {index}")),
        NodeInput::Bootstrap => (Topic::Membership, "is asked to bootstrap the group".to_owned()),
        NodeInput::Recovery => {
            (Topic::Lifecycle, "receives the plan for an unsafe recovery".to_owned())
        }
        NodeInput::Unreachable { peer } => {
            told(Topic::Replication, &format!("n{peer} is unreachable"))
        }
        NodeInput::SnapshotTaken => told(Topic::Snapshot, "its driver has taken the snapshot"),
        NodeInput::SnapshotFailed => {
            told(Topic::Snapshot, "its driver has failed to take the snapshot")
        }
        NodeInput::SnapshotSent { id, delivery } => {
            let result = match delivery {
                Delivery::Succeeded => "succeeded",
                Delivery::Failed => "failed",
                Delivery::Overloaded => "failed because the receiver is overloaded",
            };
            told(Topic::Snapshot, &format!("snapshot transfer {id} {result}"))
        }
        NodeInput::SnapshotReceived { from, snapshot } => {
            (Topic::Snapshot, format!("has received from n{from} all of {}", describe(snapshot)))
        }
        NodeInput::Request { topic, request } => asked(*topic, request),
    };

    let tag = if *input == NodeInput::SnapshotTaken { Tag::Housekeeping } else { Tag::Plain };
    Action { tag, form: Form::Input(discriminant(input)), ..Action::new(Kind::Input, topic, text) }
}

/// Describes `output`, unless it is a note on something that other actions show.
pub(super) fn output(output: &NodeOutput) -> Option<Action> {
    let (topic, text) = sentence(output)?;
    let form = match output {
        NodeOutput::Note(note) => Form::Note(discriminant(note)),
        NodeOutput::Files(_) => Form::Quoted(text.clone()),
        _ => Form::Output(discriminant(output)),
    };
    let mut action = Action { form, ..Action::new(Kind::Output, topic, text) };

    action.tag = match *output {
        NodeOutput::Rejected { .. } => Tag::Rejection,
        NodeOutput::Executed { .. } => Tag::Execution,
        NodeOutput::Install { index } => Tag::Install(index),
        NodeOutput::Compact { .. } | NodeOutput::RequestDone => Tag::Housekeeping,
        _ => Tag::Plain,
    };

    let about = &mut action.about;
    match *output {
        NodeOutput::SnapshotStored { index, .. }
        | NodeOutput::ReadReleased { index, .. }
        | NodeOutput::TakeSnapshot(Snapshot { index, .. })
        | NodeOutput::Install { index }
        | NodeOutput::Compact { index } => about.entries.extend([index]),
        NodeOutput::SendSnapshot { to, snapshot: Snapshot { index, .. }, .. } => {
            about.entries.insert(index);
            action.peer = to;
        }
        NodeOutput::Executed { op, index, session, .. } => {
            about.operations.insert(op);
            about.entries.insert(index);
            about.sessions.extend(session);
        }
        NodeOutput::Notified { ended, index } => {
            about.entries.insert(index);
            about.sessions.extend(ended);
        }
        _ => {}
    }
    Some(action)
}

fn reason(note: Note) -> Option<(Topic, String)> {
    let refuses = |candidate, why: &str| {
        (Topic::Election, format!("refuses its vote to {candidate}, because {why}"))
    };
    Some(match note {
        Note::AlreadyVoted { candidate, holder } => {
            refuses(candidate, &format!("it has voted for {holder}"))
        }
        Note::LogBehind { candidate, .. } => refuses(candidate, "it finds its own log newer"),
        Note::LeaderAlive { candidate } => refuses(candidate, "it believes that a leader is alive"),
        Note::QuorumLost { term } => {
            (Topic::Election, format!("finds that no quorum has responded in time in term {term}"))
        }
        Note::SnapshotJudged { index, taken: false } => (
            Topic::Snapshot,
            format!("decides that it does not need the snapshot at index {index}"),
        ),
        Note::TermsFull { runs } => (
            Topic::Replication,
            format!("accepts no entries of a new term, because its log has {runs} terms"),
        ),
        _ => return None,
    })
}

fn sentence(output: &NodeOutput) -> Option<(Topic, String)> {
    let because =
        |why: &Option<String>| why.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();

    Some(match output {
        NodeOutput::Note(note) => reason(*note)?,
        NodeOutput::Rejected { why } => (Topic::Membership, format!("rejects it ({why})")),
        NodeOutput::SnapshotStored { index, keeps_log } => {
            let log = if *keeps_log { "keeping" } else { "discarding" };
            (
                Topic::Snapshot,
                format!("writes the snapshot at index {index} to disk, {log} its log"),
            )
        }
        NodeOutput::Skip { index } => {
            (Topic::Machine, format!("tells its state machine to skip entry {index}"))
        }
        NodeOutput::ReadReleased { index, staleness } => {
            let age =
                staleness.map(|ns| format!(", which it considers at most {} stale", time(ns)));
            (Topic::Read, format!("releases a read at index {index}{}", age.unwrap_or_default()))
        }
        NodeOutput::ReadFailed { why } => {
            (Topic::Read, format!("fails a pending read{}", because(why)))
        }
        NodeOutput::ProposalsEnded { count: ended, outcome } => {
            (Topic::Client, format!("ends {}: {outcome}", count(*ended, "pending proposal")))
        }
        NodeOutput::ProposalAdmitted => (Topic::Client, "appends a deferred proposal".to_owned()),
        NodeOutput::DiskRead { first, last, bytes_max } => (
            Topic::Disk,
            format!("asks its disk for {}, at most {bytes_max} bytes", entries(*first, *last)),
        ),
        NodeOutput::TakeSnapshot(snapshot) => {
            (Topic::Snapshot, format!("starts to take {}", describe(snapshot)))
        }
        NodeOutput::SendSnapshot { id, to, snapshot } => (
            Topic::Snapshot,
            format!("starts snapshot transfer {id} to n{to}, of {}", describe(snapshot)),
        ),
        NodeOutput::Install { index } => (
            Topic::Snapshot,
            format!("tells its state machine to install the snapshot at index {index}"),
        ),
        NodeOutput::DiscardSnapshot => {
            (Topic::Snapshot, "discards a snapshot that it received".to_owned())
        }
        NodeOutput::Compact { index } => {
            (Topic::Snapshot, format!("compacts its log up to index {index}"))
        }
        NodeOutput::RequestDone => {
            (Topic::Membership, "reports an operator's request as done".to_owned())
        }
        NodeOutput::RequestFailed { why } => {
            (Topic::Membership, format!("reports an operator's request as failed{}", because(why)))
        }
        NodeOutput::Halted { why } => (Topic::Lifecycle, format!("halts: {why}")),
        NodeOutput::Rebuild => (Topic::Machine, "restarts to rebuild its state machine".to_owned()),
        NodeOutput::Executed { op, command, index, session } => {
            let session = session.map(|id| format!(" in session {id}")).unwrap_or_default();
            (
                Topic::Session,
                format!("executes operation {op}, {command}, at index {index}{session}"),
            )
        }
        NodeOutput::Notified { ended: Some(session), index } => {
            (Topic::Session, format!("executes the end of session {session} at index {index}"))
        }
        NodeOutput::Notified { ended: None, index } => {
            (Topic::Session, format!("executes a tick at index {index}"))
        }
        NodeOutput::Files(operations) => (Topic::Files, operations.join(", ")),
        NodeOutput::Unsynced { when, changes: Some(changes) } => {
            (Topic::Files, format!("has not synced, {when}: {changes}"))
        }
        NodeOutput::Unsynced { when, changes: None } => {
            (Topic::Files, format!("has synced all its files {when}"))
        }
    })
}

fn describe(Snapshot { index, contents }: &Snapshot) -> String {
    format!("the snapshot at index {index} ({contents})")
}
