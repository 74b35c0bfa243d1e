//! Checks progress while faults are active. If a quorum of members is working and connected, client
//! writes must commit in bounded time, whichever other members are partitioned, slow or down.
//!
//! Which nodes work and are connected is derived from the injected faults, not from what the nodes
//! report. This is sampled when faults change and every few election timeouts. A fault that ends
//! between two samples counts until the next one, so a violation may be reported late but never too
//! early.

use raft_core::{LogIndex, NodeId};

use crate::{
    oracle::{About, Check, Cluster, Defect, NodeState, strictness::longest_timeout_percent},
    schedule::{plan::Plan, strike::Demand},
    units::{Ns, time},
};

/// While no client is overdue, only one in this many surveys performs and counts a check.
const COUNTED_EVERY: u32 = 4;
/// The number of election rounds within which an entry must commit, on a network without message
/// loss.
const DEADLINE_ROUNDS: u64 = 16;

/// A period, within one boot, in which a node has been free of faults.
#[derive(Clone, Copy, Debug)]
struct Uptime {
    boot: u64,
    since: Ns,
}

/// The state of the progress check: which nodes have been working and connected, and since when.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// For each host, the period for which it has been free of faults, if it is now.
    working: Vec<Option<Uptime>>,
    /// For each pair of hosts, the time since which messages have passed in both directions.
    connected: Vec<Vec<Option<Ns>>>,
    /// For each host, the time since which it has been able to vote or to catch up with a leader.
    voting: Vec<Option<Ns>>,
    /// The highest commit index of any node.
    committed: LogIndex,
    /// The last time at which the group committed an entry, had no client write to commit, or had a
    /// leader that was ready for one.
    idle_at: Ns,
    /// Whether a leader has rejected a write since the previous survey.
    rejected: bool,
    /// The number of surveys so far.
    surveys: u32,
}

impl Progress {
    pub(crate) fn new(nodes: usize) -> Self {
        Self {
            working: vec![None; nodes],
            connected: vec![vec![None; nodes]; nodes],
            voting: vec![None; nodes],
            ..Self::default()
        }
    }

    /// Forgets for how long nodes have been working and clients have been waiting.
    pub(crate) fn restart(&mut self, now: Ns) {
        *self = Self { committed: self.committed, idle_at: now, ..Self::new(self.working.len()) };
    }

    /// Whether this rule applies to the run.
    pub(crate) fn applies(cluster: &impl Cluster) -> bool {
        let knobs = &cluster.schedule().plan.knobs;
        // Without Pre-Vote and check-quorum, a single returning member can depose every leader.
        let is_stable = knobs.pre_vote && knobs.check_quorum;
        // Raft is live only if a round trip is much shorter than the election timeout.
        cluster.demands(Demand::Progress)
            && is_stable
            && cluster.strictness().link_ns <= knobs.election_ns / 4
    }

    pub(crate) fn on_commit(&mut self, cluster: &impl Cluster, n: usize) {
        let index = cluster.node(n).view.commit;
        if index > self.committed {
            self.committed = index;
            self.idle_at = cluster.now();
        }
    }

    /// Returns the highest commit index of any node.
    pub(crate) const fn highest_commit(&self) -> LogIndex {
        self.committed
    }

    pub(crate) fn on_write_rejected(&mut self, cluster: &impl Cluster, n: usize) {
        self.rejected |= cluster.node(n).is_leader();
    }

    /// Updates which nodes are working and which pairs of nodes are connected.
    pub(crate) fn on_faults_changed(&mut self, cluster: &impl Cluster) {
        if !Self::applies(cluster) {
            return;
        }

        let now = cluster.now();
        for (n, node) in cluster.nodes().enumerate() {
            let before = self.working[n].filter(|uptime| uptime.boot == node.boot);
            let uptime = before.unwrap_or(Uptime { boot: node.boot, since: now });
            self.working[n] = is_working(&node, now).then_some(uptime);
            for (other, since) in self.connected[n].iter_mut().enumerate() {
                *since = cluster.connected(n, other).then(|| since.unwrap_or(now));
            }
        }

        // A new member cannot vote until it has caught up, for which it needs a working leader.
        for n in 0..cluster.size() {
            let leads = |at: usize| self.working[at].is_some() && cluster.node(at).is_leader();
            let counts = cluster.can_vote(n)
                || (0..cluster.size()).any(|at| leads(at) && cluster.connected(n, at));
            self.voting[n] = counts.then(|| self.voting[n].unwrap_or(now));
        }
    }

    /// Checks that the group has committed recently. Returns `None` if no check was due or possible.
    pub(crate) fn survey(&mut self, cluster: &impl Cluster) -> Option<Check> {
        let now = cluster.now();
        let rejected = core::mem::take(&mut self.rejected);
        let has_ready_leader = || (0..cluster.size()).any(|n| self.is_ready(cluster, n));
        if !cluster.write_pending() || (!rejected && has_ready_leader()) {
            self.idle_at = now;
        }

        self.surveys += 1;
        let waited = now.saturating_sub(self.idle_at);
        let limit = deadline(cluster);
        let late = waited > limit.max(cluster.election_timeout().saturating_mul(DEADLINE_ROUNDS));
        let is_due = late || self.surveys.is_multiple_of(COUNTED_EVERY);
        if !is_due || now <= limit {
            return None;
        }

        let group = self.working_majority(cluster, now - limit)?;
        if waited <= limit {
            return Some(Ok(()));
        }

        let names: Vec<String> = members(cluster, group).map(|node| node.id.to_string()).collect();
        let details = format!(
            "{} are working and connected, but a client has waited {} and the commit index is \
             still {}; the limit is {}",
            names.join(", "),
            time(waited),
            self.committed,
            time(limit)
        )
        .about(&[]);
        Some(Defect::NoProgress.at(None, details))
    }

    /// Returns whether node `n` is a leader that is connected to a working quorum and has committed
    /// its entire log.
    fn is_ready(&self, cluster: &impl Cluster, n: usize) -> bool {
        let node = cluster.node(n);
        let view = node.view;
        let works = |at: &usize| self.working[*at].is_some() && self.connected[n][*at].is_some();
        let majority = |half: &[NodeId]| {
            half.iter().filter_map(|id| cluster.position(*id)).filter(works).count() * 2
                > half.len()
        };

        node.is_leader()
            && self.working[n].is_some()
            && view.last.index == view.commit
            && view.last.term == view.term
            && majority(&view.voters)
            && (view.outgoing.is_empty() || majority(&view.outgoing))
    }

    /// Finds nodes that have been working and connected `since` that time, and that form a quorum in
    /// every configuration in use. The result has one bit for each position.
    fn working_majority(&self, cluster: &impl Cluster, since: Ns) -> Option<u32> {
        if cluster.majority_lost() || cluster.under_repair() {
            return None;
        }

        let halves = voter_sets_in_use(cluster);
        let voters = halves.iter().fold(0, |all, half| all | half);
        let long_enough = |start: Option<Ns>| start.is_some_and(|at| at <= since);
        let reachable =
            |n: usize| bits((0..cluster.size()).filter(|at| long_enough(self.connected[n][*at])));

        // Do not rely on the deliberately slow node, although it may be the leader.
        let slow = cluster.schedule().plan.disk.slow_node;
        let works = |n: &usize| {
            cluster.node(*n).id.0 != slow
                && long_enough(self.working[*n].map(|uptime| uptime.since))
        };
        let working: Vec<_> =
            (0..cluster.size()).filter(works).map(|n| (n, reachable(n))).collect();
        let all = bits(working.iter().map(|(n, _)| *n));
        let voting = bits((0..cluster.size()).filter(|n| long_enough(self.voting[*n])));

        // Try every subset of the working nodes, starting with the complete set.
        let mut group = all;
        while group != 0 {
            let quorum = |half: &u32| (half & group & voting).count_ones() * 2 > half.count_ones();
            let linked =
                |(n, reachable): &(usize, u32)| !contains(group, *n) || (group & !reachable) == 0;
            if halves.iter().all(quorum)
                && working.iter().all(linked)
                && can_supply_log(cluster, group & voters)
                && !witnesses_await_copy(cluster, group)
            {
                return (!halves.is_empty()).then_some(group);
            }
            group = (group - 1) & all;
        }
        None
    }
}

/// Returns the voter sets of all configurations that are at least as new as the newest committed
/// one. Each set has one bit for each position.
fn voter_sets_in_use(cluster: &impl Cluster) -> Vec<u32> {
    let views = || cluster.nodes().map(|node| node.view);
    let committed = views().filter(|view| view.configuration <= view.commit);
    let newest = committed.map(|view| view.configuration).max().unwrap_or_default();

    let to_bits = |voters: &[NodeId]| bits(voters.iter().filter_map(|id| cluster.position(*id)));
    let mut sets = Vec::new();
    for view in views().filter(|view| view.configuration >= newest) {
        sets.extend([to_bits(&view.voters), to_bits(&view.outgoing)]);
    }

    sets.sort_unstable();
    sets.dedup();
    sets.retain(|set| *set != 0);
    sets
}

fn bits(positions: impl Iterator<Item = usize>) -> u32 {
    positions.fold(0, |bits, n| bits | (1 << n))
}

const fn contains(group: u32, n: usize) -> bool {
    (group >> n) & 1 == 1
}

fn members(cluster: &impl Cluster, group: u32) -> impl Iterator<Item = NodeState<'_>> + Clone {
    (0..cluster.size()).filter(move |n| contains(group, *n)).map(|n| cluster.node(n))
}

/// Returns whether a node is free of faults: it is running, its disk and state machine work, and no
/// operator has disabled it or made it ineligible.
fn is_working(node: &NodeState<'_>, now: Ns) -> bool {
    let faults = &node.faults;
    node.up
        && faults.paused_until <= now
        && node.disk.hard.disabled.is_none()
        && !(faults.disabled || faults.barred || faults.passive)
        && !(faults.store_full || faults.io_impaired || faults.wiped)
        && !(faults.machine_failed || faults.machine_broken)
}

/// Returns how long a client may have to wait for a commit. This is a fixed number of election
/// rounds, each with its timeout, messages and writes, and is extended in proportion to the message
/// loss.
fn deadline(cluster: &impl Cluster) -> Ns {
    let Plan { knobs, net, disk, .. } = &cluster.schedule().plan;
    let percent = longest_timeout_percent(cluster.schedule(), cluster.now());
    let timeout = knobs.election_ns.saturating_add(knobs.election_jitter_ns);
    let timeout = timeout.saturating_mul(percent) / 100;

    let delay = net.delay_min_ns.saturating_add(net.delay_mean_ns.saturating_mul(2));
    let delay = delay.saturating_add(cluster.strictness().link_ns);
    let write = disk.latency_min_ns.saturating_add(disk.latency_mean_ns.saturating_mul(2));
    let write = write.max(cluster.strictness().write_ns);
    let round = timeout.saturating_add(delay.saturating_add(write).saturating_mul(4));

    // If a fraction `p` of the messages is lost or held, the factor is `1 + floor(64 p) / 8`.
    let lost = ((u64::from(net.loss.0) + u64::from(net.hold.0)) * 64) >> 32;
    round.saturating_mul(DEADLINE_ROUNDS).saturating_mul(8 + lost) / 8
}

/// Returns whether `witness_after_data_copy` requires a copy on a data voter outside `group`. A voter
/// that the group's newest configuration has dropped is no substitute, even before that is committed.
fn witnesses_await_copy(cluster: &impl Cluster, group: u32) -> bool {
    let views = members(cluster, group).map(|node| node.view);
    let newest = views.max_by_key(|view| view.last);
    let Some(newest) = newest else { return false };

    let has_witness = newest.voters.iter().any(|id| newest.is_witness(*id));
    if !has_witness || !cluster.schedule().plan.conditions.after_copy {
        return false;
    }

    let data_voters = newest.voters.iter().filter(|id| !newest.is_witness(**id));
    let data_voters = bits(data_voters.filter_map(|id| cluster.position(*id)));
    (data_voters & group).count_ones() < data_voters.count_ones().min(2)
}

/// Returns whether a data voter in `group` has the most up-to-date log and can catch up the others
/// without a snapshot. Copies on learners or spare disks do not count towards the copies that a
/// witness waits for.
fn can_supply_log(cluster: &impl Cluster, group: u32) -> bool {
    let end = |node: NodeState<'_>| node.durable_ids.last().map(|id| id.position);
    let longest = members(cluster, group).map(end).max().flatten();
    let shortest = members(cluster, group).map(|node| node.disk.last()).min().unwrap_or_default();
    let mut with_data = members(cluster, group)
        .filter(|node| node.view.members.is_empty() || node.view.members.contains(&node.id));
    let copies = if cluster.schedule().plan.conditions.after_copy { 2 } else { 1 };

    with_data.clone().count() >= copies
        && with_data.any(|node| end(node) == longest)
        && members(cluster, group).all(|node| node.disk.first() <= shortest.next())
}
