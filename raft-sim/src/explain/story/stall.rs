//! Explains a cluster that has stopped making progress.
//!
//! No single step is wrong in such a run. The explanation names the step that was due, the node
//! that had to take it, and what the nodes kept doing instead.

use std::collections::BTreeMap;

use super::{
    actions::{Action, Kind, NO_NODE, Narrator},
    cluster::NodeNow,
    flaws::is_majority,
    history::History,
    logs,
    mentions::nodes_in,
    sentences::with_subject,
    tag::Tag,
    words,
};
use crate::{
    explain::evidence::{Field, Meaning, Obstacle, Topic},
    units::Ns,
};

/// The maximum number of repeated actions that are listed.
const LOOPS_MAX: usize = 14;
/// The maximum number of pending client operations that are named.
const PENDING_MAX: usize = 2;

/// The nodes that a lasting fault keeps from making progress.
#[derive(Debug, Default)]
pub(super) struct Excused {
    pub(super) cut_off: Vec<u64>,
    hanging: Vec<u64>,
}

impl Excused {
    pub(super) fn at_end(history: &History<'_>) -> Self {
        let end = history.timeline.end;
        let conditions = history.timeline.conditions(end);
        let is_cut_off = |n: &u64| {
            let is_linked = |peer: &u64| conditions.connects(*n, *peer);
            let linked: Vec<u64> = history.nodes().filter(is_linked).collect();
            let voters = history.voters(*n, end);
            let lacks_quorum =
                !is_majority(&voters, &linked) || voters.is_empty() && linked.len() == 1;
            !conditions.runs(*n) || lacks_quorum && linked.len() < history.nodes().count()
        };
        let hangs = |n: &u64| {
            conditions.has(Obstacle::DiskHangs(*n)) || conditions.has(Obstacle::MachineHangs(*n))
        };

        Self {
            cut_off: history.nodes().filter(is_cut_off).collect(),
            hanging: history.nodes().filter(hangs).collect(),
        }
    }
}

/// The diagnosis of a cluster that makes no progress.
#[derive(Debug)]
pub(super) struct Stall {
    /// The node that had to act, followed by those that it had to deal with.
    pub(super) nodes: Vec<u64>,
    /// The steps that were due, one per line. It is empty if none is known.
    pub(super) expected: String,
    /// The circumstances that identify the stall. Finding IDs are derived from them.
    pub(super) traits: Vec<String>,
    /// The client operations that have been pending for long.
    pub(super) pending: Vec<u64>,
    /// The start of the second half of the time after healing, or of the run if it was not healed.
    pub(super) since: Ns,
    pub(super) is_leaderless: bool,
}

impl Stall {
    /// Diagnoses the cluster that `narrator` has reached through `actions`. Returns `None` if every
    /// node is down or cut off.
    pub(super) fn of(
        narrator: &Narrator<'_>,
        actions: &[Action],
        excused: &Excused,
    ) -> Option<Self> {
        let running = narrator
            .cluster
            .nodes
            .iter()
            .filter(|(n, node)| node.up && !excused.cut_off.contains(n));
        let leader =
            running.filter(|(_, node)| node.role == "Leader").max_by_key(|(_, node)| node.term);

        // Leave out the first half of the quiet time, in which the faults still have effects.
        let quiet =
            actions.iter().rfind(|action| action.kind == Kind::Heal).map_or(0, |action| action.at);
        let since = quiet + actions.last()?.at.saturating_sub(quiet) / 2;
        let recent = &actions[actions.partition_point(|action| action.at < since)..];
        let calls = pending_calls(actions, quiet, since);

        let Diagnosis { nodes, expected, traits } = match leader {
            None => leaderless(narrator, excused)?,
            Some((n, leader)) => behind(narrator, *n, leader, recent, excused)
                .unwrap_or_else(|| unanswered(*n, &calls)),
        };

        let pending = calls.iter().filter_map(|action| action.operation).collect();
        Some(Self { nodes, expected, traits, pending, since, is_leaderless: leader.is_none() })
    }

    /// Lists what the nodes kept doing from `since` on, with the last example of each action.
    pub(super) fn loops(&self, actions: &[Action], since: Ns) -> Vec<String> {
        let mut seen: BTreeMap<(usize, u64, String), (u64, &Action)> = BTreeMap::new();
        for action in actions.iter().filter(|action| action.at >= since) {
            if !self.is_relevant(action) {
                continue;
            }

            let rank = self.nodes.iter().position(|n| *n == action.node).unwrap_or(usize::MAX);
            let peer = if self.nodes.len() == 2 { action.peer } else { NO_NODE };
            let (count, last) = seen.entry((rank, peer, action.shape())).or_insert((0, action));
            *count += 1;
            *last = action;
        }

        let describe = |(count, action): &(u64, &Action)| {
            let times = if *count == 1 {
                "once".to_owned()
            } else {
                format!("{count} times, most recently")
            };
            format!("{times}: {}", with_subject(action, &[action.node]))
        };
        let mut lines: Vec<String> = seen.values().take(LOOPS_MAX).map(describe).collect();

        let sends = |n: u64| {
            actions
                .iter()
                .any(|action| action.at >= since && action.node == n && action.kind == Kind::Send)
        };
        lines.extend(
            self.nodes.iter().filter(|n| !sends(**n)).map(|n| format!("n{n} sends nothing")),
        );
        lines
    }

    /// Returns whether the repetitions of `action` help to explain the stall.
    fn is_relevant(&self, action: &Action) -> bool {
        let is_involved = self.nodes.contains(&action.node);
        let is_own =
            !action.has_peer() || self.nodes.contains(&action.peer) || self.nodes.len() == 1;
        // The description of the outage covers the elections.
        let is_covered =
            self.is_leaderless && matches!(action.topic, Topic::Election | Topic::Client);
        let is_routine = matches!(action.topic, Topic::Client | Topic::Session | Topic::Files);

        match action.kind {
            Kind::Log => true,
            _ if is_covered => false,
            Kind::Client => {
                action.tag == Tag::FailedCall
                    || (action.led && action.tag == Tag::RejectedOperation)
            }
            _ if !is_involved || is_routine => false,
            Kind::Send => is_own && (self.nodes.len() > 1 || action.topic != Topic::Replication),
            Kind::Cause => is_own && action.tag == Tag::RejectedInput,
            Kind::Input
            | Kind::Request
            | Kind::Output
            | Kind::State
            | Kind::Win
            | Kind::Truncate
            | Kind::Delayed => is_own,
            _ => false,
        }
    }
}

/// Returns the starts of the first client operations that began between `from` and `until` and
/// never ended.
fn pending_calls(actions: &[Action], from: Ns, until: Ns) -> Vec<&Action> {
    let mut calls: BTreeMap<u64, Option<&Action>> = BTreeMap::new();
    for action in actions.iter().filter(|action| action.kind == Kind::Client && !action.has_node())
    {
        let Some(op) = action.operation else { continue };
        // The second action of an operation is its end.
        calls.entry(op).and_modify(|start| *start = None).or_insert(Some(action));
    }
    calls
        .into_values()
        .flatten()
        .filter(|action| (from..until).contains(&action.at))
        .take(PENDING_MAX)
        .collect()
}

/// The fields of a [`Stall`] that depend on its kind.
struct Diagnosis {
    nodes: Vec<u64>,
    expected: String,
    traits: Vec<String>,
}

/// Diagnoses a `leader` whose followers keep up, which leaves only the `pending` calls to blame.
fn unanswered(leader: u64, pending: &[&Action]) -> Diagnosis {
    let lines: Vec<String> =
        pending.iter().map(|call| format!("this call had to end: {}", call.text)).collect();
    Diagnosis { nodes: vec![leader], expected: lines.join("\n"), traits: Vec::new() }
}

/// Returns the unusual parts of the state of node `n`, without their numbers.
fn unusual(narrator: &Narrator<'_>, n: u64) -> Vec<String> {
    let names = [Field::Lifecycle, Field::RightToVote, Field::StateMachine];
    let fields = names.iter().map(|name| (name, narrator.known.field(n, *name)));
    let fields = fields.filter(|(_, value)| !value.is_empty());
    fields
        .map(|(name, value)| format!("{name} {}", value.split(' ').next().unwrap_or(value)))
        .collect()
}

/// Finds the node that is stuck under leader `n`, which may be the leader itself. A node that
/// advances in the `recent` actions is not stuck, even if it is behind at the moment.
fn behind(
    narrator: &Narrator<'_>,
    n: u64,
    leader: &NodeNow,
    recent: &[Action],
    excused: &Excused,
) -> Option<Diagnosis> {
    let is_stuck =
        |n: u64, kind: Kind| !recent.iter().any(|action| action.node == n && action.kind == kind);
    let known = &narrator.known;
    let tracked = known.status(n).filter(|(name, _)| name.starts_with("match index"));
    let mut members: Vec<u64> = tracked.flat_map(|(name, _)| nodes_in(name)).collect();
    if members.is_empty() {
        members = known.voters(n).concat();
    }
    let mut peers: Vec<(u64, &NodeNow)> = (narrator.cluster.nodes.iter())
        .filter(|(peer, node)| node.up && **peer != n && members.contains(peer))
        .filter(|(peer, _)| !excused.cut_off.contains(peer) && !excused.hanging.contains(peer))
        .map(|(peer, node)| (*peer, node))
        .collect();

    let shared = |node: &NodeNow| logs::common(&node.log, &leader.log) as u64;
    let matched =
        |peer: u64| known.meaning(n, Field::MatchIndex(peer)).number().unwrap_or(u64::MAX);
    // A node whose disk or state machine hangs is expected to lag, so look at the others first.
    let is_stalled = |peer: u64| !known.field(peer, Field::Stall).is_empty();
    peers.sort_by_key(|(peer, node)| {
        (is_stalled(*peer), shared(node).min(matched(*peer)), node.applied)
    });

    let last = leader.log.len() as u64;
    let lagging =
        peers.iter().filter(|(peer, _)| is_stuck(*peer, Kind::Store)).find_map(|(peer, node)| {
            let text = if shared(node) < last {
                format!("to replicate {} to n{peer}", words::entries(shared(node) + 1, last))
            } else if matched(*peer) < last {
                format!("to learn that n{peer} has the entries up to {last}")
            } else {
                return None;
            };
            Some((*peer, format!("leader n{n} had {text}")))
        });
    let unapplied = || {
        let mut all = peers.iter().copied().chain([(n, leader)]);
        let (peer, node) =
            all.find(|(peer, node)| node.applied < leader.commit && is_stuck(*peer, Kind::Apply))?;
        Some((
            peer,
            format!("n{peer} had to apply {}", words::entries(node.applied + 1, leader.commit)),
        ))
    };
    let uncommitted = || {
        let text = format!("leader n{n} had to commit {}", words::entries(leader.commit + 1, last));
        (leader.commit < last && is_stuck(n, Kind::Commit)).then_some((n, text))
    };

    let (peer, expected) = lagging.or_else(unapplied).or_else(uncommitted)?;
    let mode = known.field(n, Field::Replication(peer)).split(',').next().unwrap_or("");
    let mut traits = unusual(narrator, peer);
    traits.push(mode.to_owned());
    let nodes = if peer == n { vec![n] } else { vec![n, peer] };
    Some(Diagnosis { nodes, expected, traits })
}

/// Diagnoses a cluster that has no leader.
fn leaderless(narrator: &Narrator<'_>, excused: &Excused) -> Option<Diagnosis> {
    let nodes = &narrator.cluster.nodes;
    let known = &narrator.known;
    let is_witness = |n: u64| known.meaning(n, Field::Membership) == Meaning::Witness;
    let running = nodes.iter().filter(|(n, node)| node.up && !excused.cut_off.contains(n));
    let (n, best) = running.max_by_key(|(n, node)| {
        (logs::end(&node.log), node.role != "Follower", !is_witness(**n))
    })?;

    let mut involved = vec![*n];
    involved.extend(
        nodes
            .iter()
            .filter(|(peer, node)| *peer != n && node.up && node.term > 0)
            .map(|(peer, _)| *peer),
    );
    let expected = format!(
        "a node had to win an election; no reachable node has a more up-to-date log than n{n}"
    );

    let mut traits = unusual(narrator, *n);
    traits.push(known.field(*n, Field::Membership).to_owned());
    traits.push(if best.role == "Follower" { "waits" } else { "campaigns" }.to_owned());
    Some(Diagnosis { nodes: involved, expected, traits })
}
