//! Describes the inputs and outputs of a node that are neither messages nor log entries.
//!
//! The simulator drives most systems through [`Input`] and [`Effect`]. Servers and recordings
//! report the inputs and outputs of `raft-core` itself.

#[cfg(feature = "tape")]
use raft_core::{Input as CoreInput, Output};
use raft_core::{LogIndex, NodeId, SnapshotMeta};

use super::{
    Evidence, Topic,
    messages::{range, snapshot},
    plain,
};
use crate::{
    process::{Effect, Ending, Input, Process},
    units::time,
};

/// The start of the output by which a node rejects the input before it.
pub const REJECTS: &str = "rejects it";
/// The start of the output by which a node lets a read proceed.
pub const RELEASES_READ: &str = "releases a read";
/// The words in the output by which a node has its state machine install a snapshot.
pub const TO_INSTALL: &str = "to install";

/// The topic of an input or output, and a predicate that describes it.
type Described = (Topic, String);

/// Describes an input of node `n`. `now` is the node's local time.
pub(crate) fn of_input<P: Process>(n: u64, now: u64, input: &Input<P>) -> Option<Evidence> {
    let limit = |deadline: Option<u64>| {
        deadline.map(|at| format!(", deadline in {}", time(at.saturating_sub(now))))
    };

    let (topic, text) = match input {
        Input::Operate(what) => return Some(Evidence::Request { n, what: what.clone() }),
        Input::ProposeWith(bytes, options) => {
            let priority = if options.low { ", low priority" } else { "" };
            let limit = limit(options.deadline).unwrap_or_default();
            (Topic::Client, format!("receives a proposal ({} bytes{priority}{limit})", bytes.len()))
        }
        Input::ReadWith(options) => {
            let level = plain::words(&options.level);
            let limit = limit(options.deadline).unwrap_or_default();
            let index = options.least;
            (Topic::Read, format!("receives a read (level {level}, minimum index {index}{limit})"))
        }
        Input::PersistFailed(_) => write_failed(),
        Input::ApplyFailed(index) => apply_failed(*index),
        Input::EntriesRead { entries, .. } => {
            let first = entries.first()?.position.index;
            let last = entries.last()?.position.index;
            (Topic::Disk, format!("gets {} back from its disk", range(first.0, last.0)))
        }
        Input::EntriesReadBusy { .. } => read_failed(),
        Input::StepDown => (Topic::Transfer, "is asked to step down".to_owned()),
        Input::Found { .. } => bootstrapped(),
        Input::Recover(_) => recovered(),
        Input::SnapshotTaken { .. } => snapshot_taken(),
        Input::SnapshotFailed { .. } => snapshot_failed(),
        Input::SnapshotSent { id } => snapshot_sent(*id, "succeeded"),
        Input::SnapshotSendFailed { id, overloaded: true } => snapshot_sent(*id, OVERLOADED),
        Input::SnapshotSendFailed { id, .. } => snapshot_sent(*id, "failed"),
        Input::SnapshotReceived { meta, from, .. } => snapshot_received(meta, *from),
        _ => return None,
    };

    Some(Evidence::Input { n, topic, text })
}

/// Describes an input of the `raft-core` node `n`.
#[cfg(feature = "tape")]
pub(crate) fn of_core_input(n: u64, input: &CoreInput) -> Option<Evidence> {
    let request = |topic, text: String| (topic, format!("receives the request: {text}"));
    let (topic, text) = match input {
        CoreInput::ReadWith(options) => {
            (Topic::Read, format!("receives a read (level {})", plain::words(&options.level)))
        }
        CoreInput::PersistFailed(_) => write_failed(),
        CoreInput::ApplyFailed(index) => apply_failed(*index),
        CoreInput::EntriesReadFailed { .. } => read_failed(),
        CoreInput::Bootstrap(_) => bootstrapped(),
        CoreInput::UnsafeRecover(_) | CoreInput::AcceptRecovery(_) => recovered(),
        CoreInput::SnapshotTaken(_) => snapshot_taken(),
        CoreInput::SnapshotFailed(_) => snapshot_failed(),
        CoreInput::SnapshotSent(id) => snapshot_sent(id.number(), "succeeded"),
        CoreInput::SnapshotSendFailed { id, .. } => snapshot_sent(id.number(), "failed"),
        CoreInput::SnapshotReceived(received) => snapshot_received(&received.meta, received.from),
        CoreInput::ChangeConfig(change) => request(Topic::Membership, plain::words(&change.action)),
        CoreInput::TransferLeader(transfer) => {
            let to = transfer.to.map_or_else(|| "any voter".to_owned(), |to| to.to_string());
            request(Topic::Transfer, format!("transfer leadership to {to}"))
        }
        CoreInput::StepDown | CoreInput::CancelTransfer => {
            request(Topic::Transfer, plain::words(input))
        }
        CoreInput::TakeSnapshot => request(Topic::Snapshot, plain::words(input)),
        CoreInput::SkipEntry { index, .. } => {
            request(Topic::Machine, format!("skip entry {index}"))
        }
        CoreInput::Unreachable(peer) => {
            (Topic::Replication, format!("is told that {peer} is unreachable"))
        }
        CoreInput::Capacity(_)
        | CoreInput::Disable(_)
        | CoreInput::Enable
        | CoreInput::Shutdown => request(Topic::Lifecycle, plain::words(input)),
        _ => return None,
    };

    Some(Evidence::Input { n, topic, text })
}

/// Describes an output of node `n`.
pub(crate) fn of_effect<P: Process>(n: u64, effect: &Effect<P>) -> Option<Evidence> {
    let (topic, text) = match effect {
        Effect::Persist { snapshot: Some(publish), .. } => {
            snapshot_stored(&publish.meta, publish.keep_log)
        }
        Effect::Apply { entries, skipped: true, .. } => skipped(entries.first()?.position.index),
        Effect::ReadReady { index, staleness, .. } => read_ready(*index, *staleness),
        Effect::ReadFailed { .. } => (Topic::Read, "fails a pending read".to_owned()),
        Effect::Ended { count, how, .. } => ended(
            *count,
            &match how {
                Ending::Superseded => "superseded".to_owned(),
                Ending::Unknown(why) => format!("outcome unknown, {why}"),
                Ending::Refused(why) => format!("rejected, {why}"),
            },
        ),
        Effect::ReadEntries { first, last, bytes_max, .. } => disk_read(*first, *last, *bytes_max),
        Effect::TakeSnapshot { meta, .. } => take_snapshot(meta),
        Effect::SendSnapshot { id, to, meta, .. } => send_snapshot(*id, *to, meta),
        Effect::InstallSnapshot { meta } => install_snapshot(meta),
        Effect::DiscardSnapshot { .. } => discard_snapshot(),
        Effect::CompactTo(index) => compact(*index),
        Effect::Admitted { .. } => (Topic::Client, "appends a deferred proposal".to_owned()),
        Effect::OperationEnded { done, .. } => {
            operation_ended(if *done { "done" } else { "failed" })
        }
        Effect::Halted(why) => (Topic::Lifecycle, format!("halts: {why}")),
        Effect::Rebuild => (Topic::Machine, "restarts to rebuild its state machine".to_owned()),
        _ => return None,
    };

    Some(Evidence::Output { n, topic, text })
}

/// Describes an output of the `raft-core` node `n`.
#[cfg(feature = "tape")]
pub(crate) fn of_output(n: u64, output: &Output) -> Option<Evidence> {
    let (topic, text) = match output {
        Output::Persist(write) => {
            write.snapshot().map(|publish| snapshot_stored(&publish.meta, publish.keep_log))?
        }
        Output::Apply(apply) if apply.skipped => skipped(apply.last()),
        Output::ReadReady { index, staleness_ns, .. } => read_ready(*index, *staleness_ns),
        Output::ReadFailed { reason, .. } => {
            (Topic::Read, format!("fails a pending read ({})", plain::words(reason)))
        }
        Output::Outcome { count, outcome, .. } => ended(*count, &plain::words(outcome)),
        Output::ReadEntries(read) => disk_read(read.first, read.last, read.bytes_max),
        Output::TakeSnapshot { meta, .. } => take_snapshot(meta),
        Output::SendSnapshot(send) => send_snapshot(send.id.number(), send.to, &send.meta),
        Output::InstallSnapshot(meta) => install_snapshot(meta),
        Output::DiscardSnapshot(_) => discard_snapshot(),
        Output::CompactTo(index) => compact(*index),
        Output::OperationEnded { result: Ok(_), .. } => operation_ended("done"),
        Output::OperationEnded { result: Err(why), .. } => {
            operation_ended(&format!("failed ({})", plain::words(why)))
        }
        _ => return None,
    };

    Some(Evidence::Output { n, topic, text })
}

/// Returns whether `text`, as written below, describes a finished snapshot, a compaction or a
/// successful request.
pub fn is_housekeeping(text: &str) -> bool {
    ["has taken the snapshot", "compacts its log", "request as done"]
        .iter()
        .any(|phrase| text.contains(phrase))
}

const OVERLOADED: &str = "failed because the receiver is overloaded";

fn write_failed() -> Described {
    (Topic::Lifecycle, "is told that a disk write failed".to_owned())
}

fn apply_failed(index: LogIndex) -> Described {
    (Topic::Lifecycle, format!("is told that its state machine failed at index {index}"))
}

fn read_failed() -> Described {
    (Topic::Disk, "is told that a read from its disk failed".to_owned())
}

fn bootstrapped() -> Described {
    (Topic::Membership, "is asked to bootstrap the group".to_owned())
}

fn recovered() -> Described {
    (Topic::Lifecycle, "receives the plan for an unsafe recovery".to_owned())
}

fn snapshot_taken() -> Described {
    (Topic::Snapshot, "is told that its driver has taken the snapshot".to_owned())
}

fn snapshot_failed() -> Described {
    (Topic::Snapshot, "is told that its driver has failed to take the snapshot".to_owned())
}

fn snapshot_sent(id: u64, result: &str) -> Described {
    (Topic::Snapshot, format!("is told that snapshot transfer {id} {result}"))
}

fn snapshot_received(meta: &SnapshotMeta, from: NodeId) -> Described {
    (Topic::Snapshot, format!("has received from {from} all of {}", snapshot(meta)))
}

fn snapshot_stored(meta: &SnapshotMeta, keeps_log: bool) -> Described {
    let log = if keeps_log { "keeping" } else { "discarding" };
    (
        Topic::Snapshot,
        format!("writes the snapshot at index {} to disk, {log} its log", meta.index()),
    )
}

fn skipped(index: LogIndex) -> Described {
    (Topic::Machine, format!("tells its state machine to skip entry {index}"))
}

fn read_ready(index: LogIndex, staleness: Option<u64>) -> Described {
    let age = staleness
        .map(|ns| format!(", which it considers at most {} stale", time(ns)))
        .unwrap_or_default();
    (Topic::Read, format!("{RELEASES_READ} at index {index}{age}"))
}

fn ended(count: u64, outcome: &str) -> Described {
    let proposals = if count == 1 { "proposal" } else { "proposals" };
    (Topic::Client, format!("ends {count} pending {proposals}: {outcome}"))
}

fn disk_read(first: LogIndex, last: LogIndex, bytes_max: u64) -> Described {
    let entries = range(first.0, last.0);
    (Topic::Disk, format!("asks its disk for {entries}, at most {bytes_max} bytes"))
}

fn take_snapshot(meta: &SnapshotMeta) -> Described {
    (Topic::Snapshot, format!("starts to take {}", snapshot(meta)))
}

fn send_snapshot(id: u64, to: NodeId, meta: &SnapshotMeta) -> Described {
    (Topic::Snapshot, format!("starts snapshot transfer {id} to {to}, of {}", snapshot(meta)))
}

fn install_snapshot(meta: &SnapshotMeta) -> Described {
    (
        Topic::Snapshot,
        format!("tells its state machine {TO_INSTALL} the snapshot at index {}", meta.index()),
    )
}

fn discard_snapshot() -> Described {
    (Topic::Snapshot, "discards a snapshot that it received".to_owned())
}

fn compact(index: LogIndex) -> Described {
    (Topic::Snapshot, format!("compacts its log up to index {index}"))
}

fn operation_ended(result: &str) -> Described {
    (Topic::Membership, format!("reports an operator's request as {result}"))
}
