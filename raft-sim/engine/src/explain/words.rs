//! Human-readable formatting of times, nodes, messages, faults and operations.

use std::collections::BTreeSet;

use raft_json::Value;

pub use crate::units::{instant, time};
use crate::{
    evidence::Obstacle,
    schedule::{
        Fault, Incident,
        plan::AxisId,
        strike::{Hanging, LogBytes, Moment, Oddity, Strike},
    },
    workload::kv::{Call, Reply},
};

/// Escapes the control and text-direction characters in untrusted `text`, so that a terminal or
/// editor displays them instead of acting on them. Newlines are kept.
#[must_use]
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        // These are the line and paragraph separators and the bidirectional controls.
        let unseen = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if (c.is_control() && c != '\n') || unseen {
            shown.extend(c.escape_unicode());
        } else {
            shown.push(c);
        }
    }
    shown
}

/// Formats node ids as a list, for example `n1, n2 and n3`.
#[must_use]
pub fn nodes(list: &[u64]) -> String {
    listed(&list.iter().copied().map(name).collect::<Vec<_>>())
}

/// Joins words into a list, for example `a, b and c`. An empty list gives `nobody`.
#[must_use]
pub fn listed(words: &[String]) -> String {
    match words {
        [] => "nobody".to_owned(),
        [word] => word.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Formats a count with a regular noun, for example `1 run` or `3 runs`.
#[must_use]
pub fn count(n: u64, noun: &str) -> String {
    format!("{n} {noun}{}", if n == 1 { "" } else { "s" })
}

/// Formats a number of repetitions, for example `once` or `3 times`.
pub fn times(count: usize) -> String {
    if count == 1 { "once".to_owned() } else { format!("{count} times") }
}

/// Formats a range of log indexes, for example `entry 3` or `entries 3 to 7`.
#[must_use]
pub fn entries(first: u64, last: u64) -> String {
    crate::evidence::messages::range(first, last)
}

/// Describes a message, given its kind as named in traces and its range of log indexes.
#[must_use]
pub fn message(kind: &str, first: u64, last: u64) -> String {
    match kind {
        "pre-vote" => "pre-vote request".to_owned(),
        "pre-vote-reply" => "pre-vote response".to_owned(),
        "request-vote" => "vote request".to_owned(),
        "vote-reply" => "vote response".to_owned(),
        "append" if first > 0 => entries(first, last),
        "append" => "empty append".to_owned(),
        "append-reply" if last > 0 => format!("acknowledgement up to entry {last}"),
        "append-reply" => "append response".to_owned(),
        "timeout-now" => "TimeoutNow (leadership transfer)".to_owned(),
        other => other.replace('-', " "),
    }
}

/// Describes a client operation, for example `reads key 1`.
#[must_use]
pub fn call(call: &Call) -> String {
    match call {
        Call::Get { key } => format!("reads key {key}"),
        Call::Put { key, value } => format!("writes {value} to key {key}"),
        Call::Delete { key } => format!("deletes key {key}"),
        Call::Cas { key, .. } => format!("runs compare-and-set on key {key}"),
        Call::Append { key, value } => format!("appends {value} to key {key}"),
    }
}

/// Converts a reply to a clause that follows the description of the operation. The clause is empty
/// except for a read or a compare-and-set.
#[must_use]
pub fn reply(reply: &Reply) -> String {
    match reply {
        Reply::Value { value: None } => ", returning no value".to_owned(),
        Reply::Value { value: Some(value) } => format!(", returning {value:?}"),
        Reply::Swapped { ok: true } => ", and the value was swapped".to_owned(),
        Reply::Swapped { ok: false } => ", and the comparison failed".to_owned(),
        Reply::Done => String::new(),
    }
}

fn name(node: u64) -> String {
    if node == Fault::LEADER { "the leader".to_owned() } else { format!("n{node}") }
}

/// Names the node that receives an operator's request, where 0 stands for the leader.
fn asked(node: u64) -> String {
    name(if node == 0 { Fault::LEADER } else { node })
}

/// Describes a fault, given its JSON form from a trace or schedule. The planned duration is left
/// out, because a fault can end earlier.
#[must_use]
pub fn fault(value: &Value) -> String {
    match Fault::deserialize(value) {
        Ok(fault) => describe_fault(&fault),
        Err(_) => format!("a fault that this version cannot parse: {value}"),
    }
}

fn describe_fault(fault: &Fault) -> String {
    match fault {
        Fault::Cut { links, .. } if links.is_empty() => {
            "the current leader is partitioned from all other nodes".to_owned()
        }
        Fault::Cut { links, .. } => cut(links),
        Fault::Clog { from, to, .. } => obstacle(Obstacle::Clogged(*from, *to)),
        Fault::Kill { node, .. } => format!("{node} is killed", node = name(*node)),
        Fault::PowerLoss { nodes: all, .. } => {
            let verb = if all.len() == 1 { "loses" } else { "lose" };
            format!("{} {verb} power", nodes(all))
        }
        Fault::Pause { node, .. } => obstacle(Obstacle::Paused(*node)),
        Fault::Operate { node, what } => {
            format!("an operator asks {} to {}", asked(*node), what.phrase())
        }
        Fault::Relevel { node, level, .. } => {
            format!("{node} is restarted with protocol level {level}", node = name(*node))
        }
        Fault::LoseDisk { node } => {
            format!("the disk of {node} is permanently lost", node = name(*node))
        }
        Fault::WipeRemoved { node } => {
            format!(
                "if {node} has been removed from the cluster, its disk is wiped and it \
                restarts with the same ID",
                node = name(*node)
            )
        }
        Fault::LoseMajority { nodes: all, .. } => {
            format!(
                "the majority ({}) is lost, and an operator forces the survivors to continue \
                 without it",
                nodes(all)
            )
        }
        Fault::Poison {} => "the next command makes every state machine fail".to_owned(),
        Fault::AtMoment { moment, node, strike, .. } => {
            let node = if *node == 0 { "a node".to_owned() } else { name(*node) };
            format!("from now on, {}", describe_trigger(&node, *moment, *strike))
        }
        Fault::Hang { node, what: Hanging::Disk, .. } => obstacle(Obstacle::DiskHangs(*node)),
        Fault::Hang { node, what: Hanging::Machine, .. } => obstacle(Obstacle::MachineHangs(*node)),
        Fault::BreakMachine { node, .. } => {
            format!("the state machine of {node} will fail at the next command", node = name(*node))
        }
        Fault::Unlike { node, how } => {
            format!("{} is configured differently: {}", name(*node), describe_override(how))
        }
        Fault::Upkeep { node, what } => {
            format!(
                "after the faults are healed, an operator asks {} to {}",
                asked(*node),
                what.phrase()
            )
        }
        Fault::SlowDisks { write_ns } => {
            format!("every disk write takes at least {}", time(*write_ns))
        }
        Fault::Chunks { bytes, .. } => format!("snapshots are sent in chunks of {bytes} bytes"),
        Fault::Strict { .. } => "strict checks are enabled for this run".to_owned(),
        Fault::Incident { node, what, .. } => describe_incident(*node, *what),
        Fault::Unknown(value) => format!("a fault that this version does not support: {value}"),
    }
}

fn describe_incident(node: u64, incident: Incident) -> String {
    let node = name(node);
    match incident {
        Incident::Reset => format!("connections of {node} are reset"),
        Incident::Silence => format!("connections of {node} die without notice"),
        Incident::HalfOpen => format!("connections of {node} end at one side only"),
        Incident::Throttle => format!("the bandwidth of {node} is limited"),
        Incident::KillClient => "a client process is killed".to_owned(),
        Incident::IsolateClient => "a client process is partitioned".to_owned(),
        Incident::Restart => format!("{node} is shut down"),
        Incident::Move => format!("{node} is given another address, and is shut down"),
        Incident::Backup => "an operator takes a backup".to_owned(),
        Incident::Restore => {
            "an operator replaces the cluster by its last backup, if any".to_owned()
        }
        Incident::RaiseVersion => "an operator asks to raise the version".to_owned(),
        Incident::Corrupt => format!("a file of {node} is corrupted"),
        Incident::CorruptStopped => format!("a file of {node} is corrupted while it is stopped"),
        Incident::CorruptEntries => "different entries are corrupted on a majority".to_owned(),
        Incident::RollBack => format!("the directory of {node} is copied"),
        Incident::FailCapture => "the next attempt to write a state is made to fail".to_owned(),
        Incident::StrayConnection => format!("another program connects to {node}"),
        Incident::SwapAddresses => format!("{node} is restarted with two addresses swapped"),
        Incident::ChangeFrameLimit => format!("{node} is restarted with another frame limit"),
        Incident::DeleteDirectory => format!("the data directory of {node} is deleted"),
        Incident::LoseReplies => "a client prepares a write whose reply will be lost".to_owned(),
        Incident::LongBatch => "a client starts a long batch of writes".to_owned(),
        Incident::WrongCertificate => {
            format!("{node} runs with another node's certificate")
        }
        Incident::LimitClients => format!("{node} runs with room for one client"),
        Incident::ForbiddenRequest => "a client asks for a change that it may not make".to_owned(),
        Incident::LoseVolume => format!("{node} is restarted on an empty volume"),
        Incident::Compare => "an operator compares the replicas".to_owned(),
        Incident::FailQuery => "the next query is made to panic".to_owned(),
    }
}

pub fn obstacle(obstacle: Obstacle) -> String {
    match obstacle {
        Obstacle::Down(n) => format!("{n} is down", n = name(n)),
        Obstacle::Paused(n) => format!("{n} is paused", n = name(n)),
        Obstacle::DiskHangs(n) => format!("the disk of {n} hangs", n = name(n)),
        Obstacle::MachineHangs(n) => format!("the state machine of {n} hangs", n = name(n)),
        Obstacle::Cut(from, to) => cut(&[(from, to)]),
        Obstacle::Clogged(from, to) => {
            format!("messages from {from} to {to} are held back", from = name(from), to = name(to))
        }
    }
}

/// Describes the cut links. Nodes that have lost their links to the same peers are listed together.
pub fn cut(links: &[(u64, u64)]) -> String {
    let mut remaining: BTreeSet<(u64, u64)> = links.iter().copied().collect();
    let mut parts = Vec::new();
    let side = |all: &[u64]| if all.len() == 1 { nodes(all) } else { format!("({})", nodes(all)) };

    while let Some(&(first, peer)) = remaining.first() {
        let is_mutual = remaining.contains(&(peer, first));
        let fits = |from: u64, to: u64| {
            remaining.contains(&(from, to)) && remaining.contains(&(to, from)) == is_mutual
        };
        let ends: BTreeSet<u64> = remaining.iter().flat_map(|(from, to)| [*from, *to]).collect();
        let targets: Vec<u64> = ends.iter().copied().filter(|to| fits(first, *to)).collect();
        let sources: Vec<u64> =
            ends.into_iter().filter(|from| targets.iter().all(|to| fits(*from, *to))).collect();

        let is_listed = |from: &u64, to: &u64| sources.contains(from) && targets.contains(to);
        remaining.retain(|(from, to)| !is_listed(from, to) && !is_listed(to, from));
        parts.push(if is_mutual {
            format!("between {} and {}", side(&sources), side(&targets))
        } else {
            format!("from {} to {}", side(&sources), side(&targets))
        });
    }
    format!("the network drops all messages {}", listed(&parts))
}

fn describe_trigger(node: &str, moment: Moment, strike: Strike) -> String {
    let reached;
    let moment = match moment {
        Moment::Point(point) => {
            reached = format!("reaches the coverage point `{}`", point.name());
            &reached
        }
        Moment::Elected => "is elected",
        Moment::ChangeWritten => "writes a membership change",
        Moment::OperationAccepted => "accepts an operator's request",
        Moment::ProposalAccepted => "accepts a command",
        Moment::VoteWritten => "writes its vote for another node",
        Moment::TailCut => "truncates its log",
        Moment::SnapshotWritten => "replaces its log with a snapshot",
        Moment::InstallBegun => "starts to install a snapshot",
        Moment::Recovering => "recovers its data directory",
        Moment::FileCreated => "creates a file",
        Moment::DiskRead => "reads entries from its disk",
        Moment::Booted => "boots from its disk",
    };
    let outcome = match strike {
        Strike::Kill => "it is killed",
        Strike::PowerLoss => "it loses power",
        Strike::PowerLossOfAll => "all nodes lose power",
        Strike::CutOff => "it is partitioned",
        Strike::OldMessages => "it receives old messages again",
        Strike::Rush => "all clients send it requests without pausing",
    };
    format!("the first time {node} {moment}, {outcome}")
}

fn describe_override(oddity: &Oddity) -> String {
    match oddity {
        Oddity::Smaller { by } => format!("its size limits are {by} times smaller"),
        Oddity::Timeouts { percent } => {
            format!("its local timeouts are {percent} % of the cluster's")
        }
        Oddity::DurableMachine => "its state machine is durable and survives restarts".to_owned(),
        Oddity::KeepsAll => "its storage never compacts the log".to_owned(),
        Oddity::SmallStore { bytes } => format!("its storage holds at most {bytes} bytes"),
        Oddity::LogBytes(LogBytes { keep, retained, .. }) => {
            format!(
                "it keeps {keep} bytes of log before a snapshot, and {retained} bytes for \
                lagging members"
            )
        }
        Oddity::TellsNoLabel => {
            "its driver does not report the label of the last entry at startup".to_owned()
        }
        Oddity::ForgetsMarks => {
            "its driver does not look up configuration and settings entries at startup".to_owned()
        }
        Oddity::FailsInstalls => "each snapshot installation fails on the first attempt".to_owned(),

        Oddity::Tuned(_) => "it overrides some node options".to_owned(),
        Oddity::KeepsIncarnation => {
            "if it loses its disk, it restarts with an empty disk under its old incarnation"
                .to_owned()
        }
        Oddity::ComesUnannounced => {
            "if it loses its disk, it restarts with an empty disk before it is removed from the \
             cluster"
                .to_owned()
        }
    }
}

/// Describes a kind of fault as a phrase that follows "with" or "without".
#[must_use]
pub const fn axis(axis: AxisId) -> &'static str {
    match axis {
        AxisId::Loss => "lost messages",
        AxisId::Duplicate => "duplicated messages",
        AxisId::Delay => "delayed messages",
        AxisId::Hold => "long-delayed messages",
        AxisId::Clog => "stalled links",
        AxisId::Partition => "partitions",
        AxisId::Crash => "crashes",
        AxisId::PowerLoss => "power losses",
        AxisId::ClusterPowerLoss => "power losses of the whole cluster",
        AxisId::Pause => "process pauses",
        AxisId::Drift => "clock drift",
        AxisId::DiskLatency => "stalling disks",
        AxisId::DiskReorder => "reordered disk writes",
        AxisId::SlowNode => "a slow node",
        AxisId::Snapshots => "snapshots",
        AxisId::Membership => "membership changes",
        AxisId::Leadership => "leadership changes",
        AxisId::MixedVersions => "mixed versions",
        AxisId::Poison => "commands that fail in every state machine",
        AxisId::Replace => "lost disks",
        AxisId::Recovery => "a lost majority",
        AxisId::Admission => "tight admission limits",
        AxisId::SnapshotPolicy => "snapshots on request",
        AxisId::StorePressure => "full or failing storage",
        AxisId::Unreachable => "reports of unreachable peers",
        AxisId::Disable => "disabled nodes",
        AxisId::ConditionalChanges => "conditional membership changes",
        AxisId::Founding => "a cluster that bootstraps during the run",
        AxisId::Connections => "connection faults",
        AxisId::ClientFaults => "client faults",
        AxisId::Operations => "operations on servers",
        AxisId::Corruption => "corrupt files",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_short_and_have_units() {
        assert_eq!([7, 40_900].map(time), ["7 ns", "40 µs"]);
        let formatted =
            [0, 400_000, 3_786_541, 312_150_000, 20_803_838_680, 125_000_000_000].map(time);
        assert_eq!(formatted, ["0 ms", "0.4 ms", "3.7 ms", "312 ms", "20.8 s", "2 min 5 s"]);
    }

    #[test]
    fn a_cut_is_described_with_its_direction() {
        assert_eq!(
            cut(&[(1, 2), (2, 1), (1, 3)]),
            "the network drops all messages between n1 and n2 and from n1 to n3"
        );
    }
}
