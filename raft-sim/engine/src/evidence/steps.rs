//! The inputs and outputs of a node that are neither messages nor log entries.
//!
//! The simulator drives most systems through [`Input`] and [`Effect`]. Servers and recordings
//! report the inputs and outputs of `raft-core` itself. A `String` holds a value of the system under
//! test, such as an error, which explanations only quote.

#[cfg(feature = "tape")]
use raft_core::{Input as CoreInput, Outcome, Output};
use raft_core::{Note, SnapshotMeta};
use serde::{Deserialize, Serialize};

use super::{Evidence, Topic, messages, plain};
use crate::{
    process::{Effect, Ending, Input, Process},
    units::Ns,
};

/// The metadata of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub index: u64,
    /// Its members and settings.
    pub contents: String,
}

/// The end of a snapshot transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Delivery {
    Succeeded,
    Failed,
    Overloaded,
}

/// Something that a driver passes to its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeInput {
    Proposal {
        bytes: usize,
        is_low: bool,
        deadline_in: Option<Ns>,
    },
    Read {
        level: String,
        least: Option<u64>,
        deadline_in: Option<Ns>,
    },
    WriteFailed,
    ApplyFailed {
        index: u64,
    },
    EntriesRead {
        first: u64,
        last: u64,
    },
    ReadFailed,
    StepDown,
    Transfer {
        to: Option<u64>,
    },
    Skip {
        index: u64,
    },
    Bootstrap,
    Recovery,
    Unreachable {
        peer: u64,
    },
    SnapshotTaken,
    SnapshotFailed,
    SnapshotSent {
        id: u64,
        delivery: Delivery,
    },
    SnapshotReceived {
        from: u64,
        snapshot: Snapshot,
    },
    /// Any other request of an operator.
    Request {
        topic: Topic,
        request: String,
    },
}

/// Something that a node, its state machine or its store does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeOutput {
    /// The node rejects its latest input.
    Rejected {
        why: String,
    },
    SnapshotStored {
        index: u64,
        keeps_log: bool,
    },
    Skip {
        index: u64,
    },
    ReadReleased {
        index: u64,
        staleness: Option<Ns>,
    },
    ReadFailed {
        why: Option<String>,
    },
    ProposalsEnded {
        count: u64,
        outcome: String,
    },
    ProposalAdmitted,
    DiskRead {
        first: u64,
        last: u64,
        bytes_max: u64,
    },
    TakeSnapshot(Snapshot),
    SendSnapshot {
        id: u64,
        to: u64,
        snapshot: Snapshot,
    },
    Install {
        index: u64,
    },
    DiscardSnapshot,
    Compact {
        index: u64,
    },
    RequestDone,
    RequestFailed {
        why: Option<String>,
    },
    Halted {
        why: String,
    },
    Rebuild,
    /// A `raft-core` node states a decision and its reason.
    Note(Note),
    /// The state machine executes the client operation `op`.
    Executed {
        op: u64,
        command: String,
        index: u64,
        session: Option<u64>,
    },
    /// The state machine handles the end of a session, or a tick of the clock if there is no `ended`.
    Notified {
        ended: Option<u64>,
        index: u64,
    },
    /// The store performs these file operations.
    Files(Vec<String>),
    /// The `changes` to files that are not durable `when` something happens.
    Unsynced {
        when: String,
        changes: Option<String>,
    },
}

/// Describes an input of node `n`. `now` is the node's local time.
pub(crate) fn of_input<P: Process>(n: u64, now: u64, input: &Input<P>) -> Option<Evidence> {
    let left = |deadline: Option<u64>| deadline.map(|at| at.saturating_sub(now));
    let sent = |id: &u64, delivery| NodeInput::SnapshotSent { id: *id, delivery };

    let input = match input {
        Input::Operate(what) => return Some(Evidence::Request { n, what: what.clone() }),
        Input::ProposeWith(bytes, options) => NodeInput::Proposal {
            bytes: bytes.len(),
            is_low: options.low,
            deadline_in: left(options.deadline),
        },
        Input::ReadWith(options) => NodeInput::Read {
            level: plain::words(&options.level),
            least: Some(options.least.0),
            deadline_in: left(options.deadline),
        },
        Input::PersistFailed(_) => NodeInput::WriteFailed,
        Input::ApplyFailed(index) => NodeInput::ApplyFailed { index: index.0 },
        Input::EntriesRead { entries, .. } => NodeInput::EntriesRead {
            first: entries.first()?.position.index.0,
            last: entries.last()?.position.index.0,
        },
        Input::EntriesReadBusy { .. } => NodeInput::ReadFailed,
        Input::StepDown => NodeInput::StepDown,
        Input::Found { .. } => NodeInput::Bootstrap,
        Input::Recover(_) => NodeInput::Recovery,
        Input::SnapshotTaken { .. } => NodeInput::SnapshotTaken,
        Input::SnapshotFailed { .. } => NodeInput::SnapshotFailed,
        Input::SnapshotSent { id } => sent(id, Delivery::Succeeded),
        Input::SnapshotSendFailed { id, overloaded: true } => sent(id, Delivery::Overloaded),
        Input::SnapshotSendFailed { id, .. } => sent(id, Delivery::Failed),
        Input::SnapshotReceived { meta, from, .. } => {
            NodeInput::SnapshotReceived { from: from.0, snapshot: snapshot(meta) }
        }
        _ => return None,
    };
    Some(Evidence::Input { n, input })
}

/// Describes an input of the `raft-core` node `n`.
#[cfg(feature = "tape")]
pub(crate) fn of_core_input(n: u64, input: &CoreInput) -> Option<Evidence> {
    let request = |topic| NodeInput::Request { topic, request: plain::words(input) };

    let input = match input {
        CoreInput::ReadWith(options) => {
            NodeInput::Read { level: plain::words(&options.level), least: None, deadline_in: None }
        }
        CoreInput::PersistFailed(_) => NodeInput::WriteFailed,
        CoreInput::ApplyFailed(index) => NodeInput::ApplyFailed { index: index.0 },
        CoreInput::EntriesReadFailed { .. } => NodeInput::ReadFailed,
        CoreInput::Bootstrap(_) => NodeInput::Bootstrap,
        CoreInput::UnsafeRecover(_) | CoreInput::AcceptRecovery(_) => NodeInput::Recovery,
        CoreInput::SnapshotTaken(_) => NodeInput::SnapshotTaken,
        CoreInput::SnapshotFailed(_) => NodeInput::SnapshotFailed,
        CoreInput::SnapshotSent(id) => {
            NodeInput::SnapshotSent { id: id.number(), delivery: Delivery::Succeeded }
        }
        CoreInput::SnapshotSendFailed { id, .. } => {
            NodeInput::SnapshotSent { id: id.number(), delivery: Delivery::Failed }
        }
        CoreInput::SnapshotReceived(received) => NodeInput::SnapshotReceived {
            from: received.from.0,
            snapshot: snapshot(&received.meta),
        },
        CoreInput::ChangeConfig(change) => {
            NodeInput::Request { topic: Topic::Membership, request: plain::words(&change.action) }
        }
        CoreInput::TransferLeader(transfer) => {
            NodeInput::Transfer { to: transfer.to.map(|to| to.0) }
        }
        CoreInput::StepDown | CoreInput::CancelTransfer => request(Topic::Transfer),
        CoreInput::TakeSnapshot => request(Topic::Snapshot),
        CoreInput::SkipEntry { index, .. } => NodeInput::Skip { index: index.0 },
        CoreInput::Unreachable(peer) => NodeInput::Unreachable { peer: peer.0 },
        CoreInput::Capacity(_)
        | CoreInput::Disable(_)
        | CoreInput::Enable
        | CoreInput::Shutdown => request(Topic::Lifecycle),
        _ => return None,
    };
    Some(Evidence::Input { n, input })
}

/// Describes an output of node `n`.
pub(crate) fn of_effect<P: Process>(n: u64, effect: &Effect<P>) -> Option<Evidence> {
    let output = match effect {
        Effect::Persist { snapshot: Some(publish), .. } => NodeOutput::SnapshotStored {
            index: publish.meta.index().0,
            keeps_log: publish.keep_log,
        },
        Effect::Apply { entries, skipped: true, .. } => {
            NodeOutput::Skip { index: entries.first()?.position.index.0 }
        }
        Effect::ReadReady { index, staleness, .. } => {
            NodeOutput::ReadReleased { index: index.0, staleness: *staleness }
        }
        Effect::ReadFailed { .. } => NodeOutput::ReadFailed { why: None },
        Effect::Ended { count, how, .. } => {
            let outcome = match how {
                Ending::Superseded => "superseded".to_owned(),
                Ending::Unknown(why) => format!("outcome unknown, {why}"),
                Ending::Refused(why) => format!("rejected, {why}"),
            };
            NodeOutput::ProposalsEnded { count: *count, outcome }
        }
        Effect::ReadEntries { first, last, bytes_max, .. } => {
            NodeOutput::DiskRead { first: first.0, last: last.0, bytes_max: *bytes_max }
        }
        Effect::TakeSnapshot { meta, .. } => NodeOutput::TakeSnapshot(snapshot(meta)),
        Effect::SendSnapshot { id, to, meta, .. } => {
            NodeOutput::SendSnapshot { id: *id, to: to.0, snapshot: snapshot(meta) }
        }
        Effect::InstallSnapshot { meta } => NodeOutput::Install { index: meta.index().0 },
        Effect::DiscardSnapshot { .. } => NodeOutput::DiscardSnapshot,
        Effect::CompactTo(index) => NodeOutput::Compact { index: index.0 },
        Effect::Admitted { .. } => NodeOutput::ProposalAdmitted,
        Effect::OperationEnded { done: true, .. } => NodeOutput::RequestDone,
        Effect::OperationEnded { .. } => NodeOutput::RequestFailed { why: None },
        Effect::Halted(why) => NodeOutput::Halted { why: why.to_string() },
        Effect::Rebuild => NodeOutput::Rebuild,
        _ => return None,
    };
    Some(Evidence::Output { n, output })
}

/// Describes an output of the `raft-core` node `n`.
#[cfg(feature = "tape")]
pub(crate) fn of_output(n: u64, output: &Output) -> Option<Evidence> {
    let output = match output {
        Output::Persist(write) => {
            let publish = write.snapshot()?;
            NodeOutput::SnapshotStored {
                index: publish.meta.index().0,
                keeps_log: publish.keep_log,
            }
        }
        Output::Apply(apply) if apply.skipped => NodeOutput::Skip { index: apply.last().0 },
        Output::ReadReady { index, staleness_ns, .. } => {
            NodeOutput::ReadReleased { index: index.0, staleness: *staleness_ns }
        }
        Output::ReadFailed { reason, .. } => {
            NodeOutput::ReadFailed { why: Some(reason.to_string()) }
        }
        Output::Outcome { count, outcome, .. } => {
            let outcome = match outcome {
                Outcome::Unknown(why) => format!("outcome unknown, {why}"),
                Outcome::Refused(why) => format!("rejected, {why}"),
                other => plain::words(other),
            };
            NodeOutput::ProposalsEnded { count: *count, outcome }
        }
        Output::ReadEntries(read) => NodeOutput::DiskRead {
            first: read.first.0,
            last: read.last.0,
            bytes_max: read.bytes_max,
        },
        Output::TakeSnapshot { meta, .. } => NodeOutput::TakeSnapshot(snapshot(meta)),
        Output::SendSnapshot(send) => NodeOutput::SendSnapshot {
            id: send.id.number(),
            to: send.to.0,
            snapshot: snapshot(&send.meta),
        },
        Output::InstallSnapshot(meta) => NodeOutput::Install { index: meta.index().0 },
        Output::DiscardSnapshot(_) => NodeOutput::DiscardSnapshot,
        Output::CompactTo(index) => NodeOutput::Compact { index: index.0 },
        Output::OperationEnded { result: Ok(_), .. } => NodeOutput::RequestDone,
        Output::OperationEnded { result: Err(why), .. } => {
            NodeOutput::RequestFailed { why: Some(why.to_string()) }
        }
        Output::Note(note) => NodeOutput::Note(**note),
        Output::Halted(why) => NodeOutput::Halted { why: why.to_string() },
        _ => return None,
    };
    Some(Evidence::Output { n, output })
}

fn snapshot(meta: &SnapshotMeta) -> Snapshot {
    Snapshot { index: meta.index().0, contents: messages::contents(meta) }
}
