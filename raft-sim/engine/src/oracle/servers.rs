//! The rules for a server of the runtime as a whole: its disk, its repair, its handle and its resources.

use core::fmt::Debug;

use raft_core::{
    Input, LogIndex, Node, NodeId, Role, Term,
    driver::{NodeState, SnapshotFile},
};

use super::{About, Checked, Defect, Details};
use crate::subject::Topic;

/// The number of files that a data directory may have in addition to one for each entry in its log.
const FILES_MAX: u64 = 16;
/// The number of snapshot files that a data directory may have: the newest two, one that is being
/// written, one that is being received, and two that are being sent.
const SNAPSHOTS_MAX: usize = 6;

/// Checks the start of `node`, which has lost the durable writes that `loss` describes, if any.
pub fn check_start(node: NodeId, loss: Option<Details>) -> Checked {
    Defect::DurableWriteLost.check(node, loss)
}

/// Checks that `leader` did not know of the entries that `follower` has lost in a rollback, because the
/// follower has replied to it instead of stopping. `term_at` looks up the follower's log.
pub fn check_reminder(
    leader: &Node,
    follower: &NodeState,
    term_at: impl Fn(LogIndex) -> Option<Term>,
) -> Checked {
    let id = follower.id;
    let last = follower.last.index;
    let disk = follower.incarnation;
    if leader.role() != Role::Leader || leader.term() != follower.term {
        return Defect::RollbackUnnoticed.check(id, None);
    }

    let lacks = |index| {
        let terms = leader.term_at(index).zip(term_at(index));
        index > last || terms.is_some_and(|(expected, actual)| expected != actual)
    };
    let known = leader
        .peers()
        .find(|peer| peer.peer == id && peer.incarnation == disk && lacks(peer.matched));
    let problem = known.map(|progress| {
        format!(
            "{id} has acknowledged index {} to {}, and follows it again with a log that ends at {last}",
            progress.matched,
            leader.id()
        ).about(&[&id, &leader.id(), &progress.matched, &last])
    });
    Defect::RollbackUnnoticed.check(id, problem)
}

/// Checks that `node`, which has set its files aside, has told its operator what was wrong with them.
pub fn check_damage_report(node: NodeId, is_reported: bool) -> Checked {
    let problem =
        || format!("{node} has set its files aside without naming a corrupt one").about(&[&node]);
    Defect::DamageNotReported.check(node, (!is_reported).then(problem))
}

/// Checks an `input` of `node`, which runs with the certificate of another node.
pub fn check_impostor(node: NodeId, input: Option<&Input>) -> Checked {
    let problem = match input {
        Some(Input::Receive(envelope)) => {
            let from = envelope.from;
            Some(format!("{from} has sent a Raft message to {node}").about(&[&from, &node]))
        }
        _ => None,
    };
    Defect::ImpostorAdmitted.check(node, problem)
}

/// Checks a `claim` of `node` that its files are corrupt.
pub fn check_corruption(
    node: NodeId,
    is_damaged: bool,
    claim: impl FnOnce() -> Details,
) -> Checked {
    Defect::FalseCorruption.check(node, (!is_damaged).then(claim))
}

/// Checks that the others have committed an entry before `node` has set its files aside. `noticed_at` is
/// the highest commit index at the time when the node found its damage.
pub fn check_repair(node: NodeId, noticed_at: Option<LogIndex>, commit: LogIndex) -> Checked {
    let is_early = noticed_at.is_none_or(|index| commit <= index);
    let problem = is_early
        .then(|| format!("nothing was committed since {node} found its damage").about(&[&node]));
    Defect::PrematureRepair.check(node, problem)
}

/// Checks that a fault explains why the state machine of `node` has failed at `index`.
pub fn check_machine_failure(node: NodeId, index: LogIndex, has_cause: bool) -> Checked {
    let problem = (!has_cause).then(|| {
        format!("{node} stopped applying at index {index} for no reason").about(&[&node, &index])
    });
    Defect::StateMachineStopped.check(node, problem)
}

/// The term and the end of the log on a disk.
pub struct Durable {
    pub term: Term,
    pub last: LogIndex,
}

/// Checks that `leader` counts on no entry that a follower does not have. `disk_of` returns the durable
/// state of each follower that has never lost any.
pub fn check_match_indexes(
    leader: &NodeState,
    disk_of: impl Fn(NodeId) -> Option<Durable>,
) -> Checked {
    let id = leader.id;
    let problem = leader.peers.iter().find_map(|progress| {
        let peer = progress.peer;
        let matched = progress.matched;
        // A later leader may truncate the log.
        let last = disk_of(peer).filter(|disk| disk.term <= leader.term)?.last;
        (last < matched).then(|| {
            format!("{id} has the match index {matched} for {peer}, whose disk ends at {last}")
                .about(&[&id, &peer, &matched, &last])
        })
    });
    Defect::MatchBeyondLog.check(id, problem)
}

/// Checks that a handle holds a `Leadership`, for the term `held`, exactly while its `node` leads and
/// has applied all entries of earlier terms.
pub fn check_leadership(node: &Node, held: Option<Term>) -> Checked {
    let id = node.id();
    let is_leader = node.role() == Role::Leader && node.halted().is_none();
    let is_ready = is_leader && node.term_at(node.applied()) == Some(node.term());
    let expected = is_ready.then(|| node.term());

    let text =
        |term: Option<Term>| term.map_or("no term".to_owned(), |term| format!("term {term}"));
    let problem = (held != expected).then(|| {
        format!("{id} leads in {}, but its handle reports {}", text(expected), text(held))
            .about(&[&id])
    });
    Defect::FalseStatus.check(id, problem)
}

/// Checks that the files with these `names` are not far too many for a log of `entries`.
pub fn check_files(node: NodeId, names: &[String], entries: u64) -> Checked {
    let snapshots = names.iter().filter(|name| name.parse::<SnapshotFile>().is_ok()).count();
    let is_excessive = snapshots > SNAPSHOTS_MAX || names.len() as u64 > FILES_MAX + entries;

    let problem = is_excessive.then(|| {
        format!("{node} has {} files for {entries} entries: {}", names.len(), names.join(", "))
            .about(&[&node, &Topic::Files])
    });
    Defect::ResourcesPileUp.check(node, problem)
}

/// Checks that none of the `idle` replicas on `host` caches more bytes than the host allows for all.
pub fn check_caches<'a>(
    host: NodeId,
    idle: impl Iterator<Item = &'a Node>,
    budget: u64,
) -> Checked {
    let mut sizes = idle.filter(|node| node.is_quiescent()).map(|node| node.queues().tail_bytes);
    let problem = sizes.find(|bytes| *bytes > budget).map(|bytes| {
        format!("an idle replica on {host} caches {bytes} bytes, but the limit is {budget}")
            .about(&[&host])
    });
    Defect::ResourcesPileUp.check(host, problem)
}

/// Checks that `node` could restore a backup whose call has succeeded.
pub fn check_restore(node: NodeId, error: Option<impl ToString>) -> Checked {
    Defect::BackupIncomplete.check(node, error.map(|error| Details::quote(error.to_string())))
}

/// Reports that the engine of `process` keeps asking for another turn immediately.
pub fn report_spinning(process: &str) -> Checked {
    Defect::EngineSpins.check(None, Some(format!("the engine of {process} never waits").about(&[])))
}

/// Reports that `process` has queued more `jobs` than any bounded queue would hold.
pub fn report_backlog(process: &str, queue: impl Debug, jobs: usize) -> Checked {
    let problem = format!("{jobs} jobs wait in the queue {queue:?} of {process}").about(&[]);
    Defect::ResourcesPileUp.check(None, Some(problem))
}
