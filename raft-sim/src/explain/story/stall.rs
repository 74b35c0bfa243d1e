//! Explains a cluster that has stopped making progress.
//!
//! No single step is wrong in such a run. The explanation names the step that was due, the node
//! that had to take it, and what the nodes kept doing instead.

use std::collections::BTreeMap;

use super::{
    actions::{Action, Kind, NO_NODE, Narrator},
    cluster::{NodeNow, Role},
    flaws::is_majority,
    history::History,
    logs,
    sentences::with_subject,
    shape,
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
            let is_alone_without_voters = voters.is_empty() && linked.len() == 1;
            let lacks_quorum = !is_majority(&voters, &linked) || is_alone_without_voters;
            let has_broken_link = linked.len() < history.nodes().count();
            !conditions.runs(*n) || (lacks_quorum && has_broken_link)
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
    pub(super) signature: Vec<String>,
    /// The client operations that have been pending for long.
    pub(super) pending: Vec<u64>,
    /// The start of the second half of the time in which the cluster had to make progress.
    pub(super) since: Ns,
    pub(super) is_leaderless: bool,
}

impl Stall {
    /// Diagnoses the cluster that `narrator` has reached through `actions`, and that had to make
    /// progress from `start` on. Returns `None` if every node is down or cut off.
    pub(super) fn of(
        narrator: &Narrator<'_>,
        actions: &[Action],
        start: Ns,
        excused: &Excused,
    ) -> Option<Self> {
        let running = narrator
            .cluster
            .nodes
            .iter()
            .filter(|(n, node)| node.up && !excused.cut_off.contains(n));
        let leader =
            running.filter(|(_, node)| node.role == Role::Leader).max_by_key(|(_, node)| node.term);

        // Leave out the first half of that time, in which earlier events still have effects.
        let since = start + actions.last()?.at.saturating_sub(start) / 2;
        let recent = &actions[actions.partition_point(|action| action.at < since)..];
        let calls = pending_calls(actions, start, since);

        let Diagnosis { nodes, expected, signature } = match leader {
            None => leaderless(narrator, actions, excused)?,
            Some((n, leader)) => stuck_under_leader(narrator, *n, leader, recent, excused)
                .unwrap_or_else(|| unanswered(*n, &calls, recent)),
        };

        let pending = calls.iter().filter_map(|action| action.operation).collect();
        Some(Self { nodes, expected, signature, pending, since, is_leaderless: leader.is_none() })
    }

    /// Lists what the nodes kept doing from `since` on, with the last example of each action.
    pub(super) fn loops(&self, actions: &[Action], since: Ns) -> Vec<String> {
        let rank = |n: u64| self.nodes.iter().position(|node| *node == n).unwrap_or(usize::MAX);
        let peer = |action: &Action| if self.nodes.len() == 2 { action.peer } else { NO_NODE };
        let recent = actions.iter().filter(|action| action.at >= since && self.is_relevant(action));
        let mut loops = shape::group(recent, |&action| (action.node, peer(action), action.shape()));
        loops.sort_by_key(|all| (rank(all[0].node), peer(all[0])));

        let describe = |all: &Vec<&Action>| {
            let sentence = with_subject(all[all.len() - 1]);
            match all.len() {
                1 => format!("once: {sentence}"),
                count => format!("{count} times, most recently: {sentence}"),
            }
        };
        let mut lines: Vec<String> = loops.iter().take(LOOPS_MAX).map(describe).collect();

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
                matches!(action.tag, Tag::FailedCall(_))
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
    signature: Vec<String>,
}

/// Diagnoses a `leader` whose followers keep up, which leaves only the calls to blame: those that are
/// `pending`, and those that fail in the `recent` actions.
fn unanswered(leader: u64, pending: &[&Action], recent: &[Action]) -> Diagnosis {
    let lines: Vec<String> =
        pending.iter().map(|call| format!("this call had to end: {}", call.text)).collect();
    let signature = usual_error(recent);
    Diagnosis { nodes: vec![leader], expected: lines.join("\n"), signature }
}

/// Returns the name of the most frequent kind of error with which calls fail in `actions`.
fn usual_error(actions: &[Action]) -> Vec<String> {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for action in actions {
        if let Tag::FailedCall(kind) = action.tag {
            *counts.entry(kind.map_or("call-failed", |kind| kind.name())).or_default() += 1;
        }
    }

    let usual = counts.into_iter().max_by_key(|(_, count)| *count);
    usual.into_iter().map(|(name, _)| name.to_owned()).collect()
}

/// Returns the unusual parts of the state of node `n`, without their numbers.
fn unusual(narrator: &Narrator<'_>, n: u64) -> Vec<String> {
    let word = |field: Field| match narrator.known.meaning(n, field) {
        Meaning::Usual => None,
        Meaning::Lifecycle { name, .. } => Some(name),
        _ => Some(field.name()),
    };
    [Field::Lifecycle, Field::RightToVote, Field::StateMachine]
        .into_iter()
        .filter_map(word)
        .collect()
}

/// A running member of the leader's configuration.
struct Peer<'a> {
    id: u64,
    state: &'a NodeNow,
    /// The length of the prefix that the peer's log shares with that of the leader.
    shared: u64,
    /// The leader's match index for the peer, if the system exposes it.
    matched: Option<u64>,
}

/// Returns the peers of leader `n` that are not `excused`, the most likely to be stuck first.
fn peers_by_lag<'a>(
    narrator: &'a Narrator<'_>,
    n: u64,
    leader: &NodeNow,
    excused: &Excused,
) -> Vec<Peer<'a>> {
    let known = &narrator.known;
    let tracked = known.status(n).filter(|(field, _)| matches!(field, Field::MatchIndex(_)));
    let mut members: Vec<u64> = tracked.filter_map(|(field, _)| field.peer()).collect();
    if members.is_empty() {
        members = known.voters(n).concat();
    }

    let mut peers = Vec::new();
    for (&id, state) in &narrator.cluster.nodes {
        let is_excused = excused.cut_off.contains(&id) || excused.hanging.contains(&id);
        if state.up && id != n && members.contains(&id) && !is_excused {
            let shared = logs::common_prefix_len(&state.log, &leader.log) as u64;
            let matched = known.meaning(n, Field::MatchIndex(id)).number();
            peers.push(Peer { id, state, shared, matched });
        }
    }

    peers.sort_by_key(|peer| {
        // A node whose disk or state machine hangs is expected to lag, so look at the others first.
        let is_stalled = !known.field(peer.id, Field::Stall).is_empty();
        let replicated = peer.matched.map_or(peer.shared, |matched| matched.min(peer.shared));
        (is_stalled, replicated, peer.state.applied)
    });
    peers
}

/// A step that is missing at `node`.
struct MissingStep {
    node: u64,
    /// The kind of step. Finding IDs are derived from it.
    name: &'static str,
    expected: String,
}

impl MissingStep {
    /// Returns the words that identify this step under `leader`. They do not tell probe mode from
    /// replicate mode, because one lost message turns one into the other.
    fn words(&self, narrator: &Narrator<'_>, leader: u64) -> Vec<String> {
        let mut words = unusual(narrator, self.node);
        words.push(self.name.to_owned());

        let mode = narrator.known.meaning(leader, Field::Replication(self.node));
        if mode.needs_snapshot() {
            words.push("snapshot".to_owned());
        }
        if matches!(mode, Meaning::Replication { has_new_disk: true, .. }) {
            words.push("new disk".to_owned());
        }
        words
    }
}

/// Finds the first missing step under leader `n`: replication, then applying, then committing. A
/// node that advances in the `recent` actions is not stuck, even if it is behind at the moment.
fn missing_step(
    n: u64,
    leader: &NodeNow,
    peers: &[Peer<'_>],
    recent: &[Action],
) -> Option<MissingStep> {
    let is_stuck =
        |n: u64, kind: Kind| !recent.iter().any(|action| action.node == n && action.kind == kind);
    let last = leader.log.len() as u64;

    for peer in peers.iter().filter(|peer| is_stuck(peer.id, Kind::Store)) {
        let node = peer.id;
        if peer.shared < last {
            let entries = words::entries(peer.shared + 1, last);
            let expected = format!("leader n{n} had to replicate {entries} to n{node}");
            return Some(MissingStep { node, name: "replicate", expected });
        }
        if peer.matched.is_some_and(|matched| matched < last) {
            let expected =
                format!("leader n{n} had to learn that n{node} has the entries up to {last}");
            return Some(MissingStep { node, name: "acknowledge", expected });
        }
    }

    let followers = peers.iter().map(|peer| (peer.id, peer.state));
    for (node, state) in followers.chain([(n, leader)]) {
        if state.applied < leader.commit && is_stuck(node, Kind::Apply) {
            let entries = words::entries(state.applied + 1, leader.commit);
            let expected = format!("n{node} had to apply {entries}");
            return Some(MissingStep { node, name: "apply", expected });
        }
    }

    if leader.commit < last && is_stuck(n, Kind::Commit) {
        let entries = words::entries(leader.commit + 1, last);
        let expected = format!("leader n{n} had to commit {entries}");
        return Some(MissingStep { node: n, name: "commit", expected });
    }
    None
}

/// Diagnoses the node that is stuck under leader `n`, which may be the leader itself.
fn stuck_under_leader(
    narrator: &Narrator<'_>,
    n: u64,
    leader: &NodeNow,
    recent: &[Action],
    excused: &Excused,
) -> Option<Diagnosis> {
    let mut peers = peers_by_lag(narrator, n, leader, excused);
    let step = missing_step(n, leader, &peers, recent)?;

    // A peer that is silent or needs a snapshot may lag because of a fault, so a stuck peer in
    // plain replicate mode says more about the cause.
    let known = &narrator.known;
    peers.retain(|peer| known.meaning(n, Field::Replication(peer.id)) == Meaning::REPLICATING);
    let at_plain_peer = missing_step(n, leader, &peers, recent).filter(|step| step.node != n);
    let signature = at_plain_peer.as_ref().unwrap_or(&step).words(narrator, n);

    let MissingStep { node, expected, .. } = step;
    let nodes = if node == n { vec![n] } else { vec![n, node] };
    Some(Diagnosis { nodes, expected, signature })
}

/// Diagnoses a cluster that has no leader.
fn leaderless(narrator: &Narrator<'_>, actions: &[Action], excused: &Excused) -> Option<Diagnosis> {
    let nodes = &narrator.cluster.nodes;
    let known = &narrator.known;
    let running = nodes.iter().filter(|(n, node)| node.up && !excused.cut_off.contains(n));

    let has_role = |n: u64, role: Meaning| known.meaning(n, Field::Membership) == role;
    let claim = |n: u64, node: &NodeNow| {
        (
            logs::last_position(&node.log),
            node.role != Role::Follower,
            !has_role(n, Meaning::Witness),
        )
    };
    // Among equals, a voter had to win.
    let (&n, best) =
        running.max_by_key(|(n, node)| (claim(**n, node), has_role(**n, Meaning::Voter)))?;

    let mut signature = election_state(narrator, n, best);
    signature.push(election_obstacle(narrator, actions, n, best).to_owned());

    let others = nodes.iter().filter(|(peer, node)| **peer != n && node.up && node.term > 0);
    let involved = core::iter::once(n).chain(others.map(|(peer, _)| *peer)).collect();
    let expected = format!(
        "a node had to win an election; no reachable node has a more up-to-date log than n{n}"
    );
    Some(Diagnosis { nodes: involved, expected, signature })
}

/// Returns the words that describe how `node`, whose id is `n`, takes part in elections.
fn election_state(narrator: &Narrator<'_>, n: u64, node: &NodeNow) -> Vec<String> {
    let mut words = unusual(narrator, n);
    words.push(narrator.known.field(n, Field::Membership).to_owned());
    words.push(if node.role == Role::Follower { "waits" } else { "campaigns" }.to_owned());
    words
}

/// Names the first known circumstance that may keep `node`, whose id is `n`, from winning. Finding
/// IDs are derived from the name.
fn election_obstacle(
    narrator: &Narrator<'_>,
    actions: &[Action],
    n: u64,
    node: &NodeNow,
) -> &'static str {
    let known = &narrator.known;
    let is_voter = known.meaning(n, Field::Membership) == Meaning::Voter;
    let ignores_term =
        |(n, node): (&u64, &NodeNow)| node.up && known.rejecting_term(*n) > node.term;

    if is_voter && !known.counts_itself(n) {
        "leaves"
    } else if node.role == Role::Follower && has_unapplied_terms(node, actions) {
        "unapplied terms"
    } else if narrator.cluster.nodes.iter().any(ignores_term) {
        "ignored term"
    } else {
        "unknown"
    }
}

/// Returns whether the log of `node` ends with entries of several terms that no node has applied.
/// A node whose log has no room for another term does not campaign.
fn has_unapplied_terms(node: &NodeNow, actions: &[Action]) -> bool {
    let applications = actions.iter().filter(|action| action.kind == Kind::Apply);
    let ends = applications.filter_map(|action| Some(*action.entries.as_ref()?.end()));
    let applied = ends.max().unwrap_or(0);

    let (last_term, last) = logs::last_position(&node.log);
    applied < last && logs::term_at(&node.log, applied + 1) != last_term
}
