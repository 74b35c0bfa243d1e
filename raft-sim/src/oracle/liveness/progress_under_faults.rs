//! A group at work while faults last: where enough members work and hear each other, what clients
//! ask for is committed in bounded time, whoever else is cut off, slow or down.
//!
//! Who works and who hears whom is what the world has done to them, not what they say. It is noted
//! when faults change and every few election timeouts, never at an event; what ends unseen counts
//! from the next look, so the judge may be late and is never early.

use raft_core::{LogIndex, NodeId};

use crate::{
    oracle::{Check, Cluster, Defect, NodeState, strictness::longest_timeout_percent},
    schedule::strike::Demand,
    units::{Ns, time},
};

/// So many looks apart it is noted that somebody looked, also where nobody waits.
const COUNTED_EVERY: u32 = 4;
/// Rounds of an election in which something must be committed, where no message is lost.
const DEADLINE_ROUNDS: u64 = 16;

/// What the world knows of who could work.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// By position: which start is running, and since when nothing is wrong with it.
    working: Vec<Option<(u64, Ns)>>,
    /// By two positions: since when messages pass from the first to the second and back.
    connected: Vec<Vec<Option<Ns>>>,
    /// The highest index that anybody has committed.
    committed: LogIndex,
    /// When the group last owed nothing to anybody.
    idle_at: Ns,
    /// A leader refused a write since the last look.
    rejected: bool,
    /// Looks so far.
    surveys: u32,
}

impl Progress {
    pub(crate) fn new(nodes: usize) -> Self {
        let (working, connected) = (vec![None; nodes], vec![vec![None; nodes]; nodes]);
        Self { working, connected, ..Self::default() }
    }

    /// Whether this rule applies to the run.
    pub(crate) fn applies(c: &impl Cluster) -> bool {
        let knobs = &c.schedule().plan.knobs;
        // Without these two a single member that was away may depose every leader.
        c.demands(Demand::Progress) && knobs.pre_vote && knobs.check_quorum
    }

    pub(crate) fn on_commit(&mut self, c: &impl Cluster, n: usize) {
        let index = c.node(n).view.commit;
        if index > self.committed {
            self.committed = index;
            self.idle_at = c.now();
        }
    }

    /// The highest index that anybody has committed.
    pub(crate) const fn highest_commit(&self) -> LogIndex {
        self.committed
    }

    pub(crate) fn on_write_rejected(&mut self, c: &impl Cluster, n: usize) {
        self.rejected |= c.node(n).is_leader();
    }

    /// Notes who works and who hears whom.
    pub(crate) fn on_faults_changed(&mut self, c: &impl Cluster) {
        if !Self::applies(c) {
            return;
        }
        let now = c.now();
        for (n, node) in c.nodes().enumerate() {
            let before = self.working[n].filter(|(boot, _)| *boot == node.boot);
            self.working[n] = is_working(&node, now).then(|| before.unwrap_or((node.boot, now)));
            for (other, since) in self.connected[n].iter_mut().enumerate() {
                *since = c.connected(n, other).then(|| since.unwrap_or(now));
            }
        }
    }

    /// Checks that the group has committed recently. Returns `None` if no check was due or possible.
    pub(crate) fn survey(&mut self, c: &impl Cluster) -> Option<Check> {
        let now = c.now();
        let rejected = core::mem::take(&mut self.rejected);
        if !c.write_pending() || !rejected && (0..c.size()).any(|n| self.is_ready(c, n)) {
            self.idle_at = now;
        }
        self.surveys += 1;
        let (waited, limit) = (now.saturating_sub(self.idle_at), deadline(c));
        let late = waited > limit.max(c.election_timeout().saturating_mul(DEADLINE_ROUNDS));
        if !late && !self.surveys.is_multiple_of(COUNTED_EVERY) || now <= limit {
            return None;
        }
        let group = self.working_majority(c, now - limit)?;
        if waited <= limit {
            return Some(Ok(()));
        }
        let names: Vec<String> = members(c, group).map(|node| node.id.to_string()).collect();
        let details = format!(
            "{} are working and connected, but a client has waited {} and the commit index is \
             still {}; the limit is {}",
            names.join(", "),
            time(waited),
            self.committed,
            time(limit)
        );
        Some(Defect::NoProgress.at(None, details))
    }

    /// Whether node `n` leads enough members that work, and has committed all it was given.
    fn is_ready(&self, c: &impl Cluster, n: usize) -> bool {
        let node = c.node(n);
        let view = node.view;
        let works = |at: &usize| self.working[*at].is_some() && self.connected[n][*at].is_some();
        let majority = |half: &[NodeId]| {
            half.iter().filter_map(|id| c.position(*id)).filter(works).count() * 2 > half.len()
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
    fn working_majority(&self, c: &impl Cluster, since: Ns) -> Option<u32> {
        if c.majority_lost() || c.under_repair() {
            return None;
        }
        let of_ids = |half: &[NodeId]| bits(half.iter().filter_map(|id| c.position(*id)));
        // Nobody goes by what came before the newest configuration that is committed.
        let views = || c.nodes().map(|node| node.view);
        let committed = views().filter(|view| view.configuration <= view.commit);
        let newest = committed.map(|view| view.configuration).max().unwrap_or_default();
        let mut halves = Vec::new();
        for view in views().filter(|view| view.configuration >= newest) {
            halves.extend([of_ids(&view.voters), of_ids(&view.outgoing)]);
        }
        halves.sort_unstable();
        halves.dedup();
        halves.retain(|half| *half != 0);
        let voters = halves.iter().fold(0, |all, half| all | half);
        let long_enough = |start: Option<Ns>| start.is_some_and(|at| at <= since);
        let reached =
            |n: usize| bits((0..c.size()).filter(|at| long_enough(self.connected[n][*at])));
        // A slow one may lead; nobody is held to work with it.
        let slow = c.schedule().plan.disk.slow_node;
        let works =
            |n: &usize| c.node(*n).id.0 != slow && long_enough(self.working[*n].map(|(_, at)| at));
        let working: Vec<_> = (0..c.size()).filter(works).map(|n| (n, reached(n))).collect();
        let all = bits(working.iter().map(|(n, _)| *n));
        let mut group = all;
        while group != 0 {
            let quorum = |half: &u32| (half & group).count_ones() * 2 > half.count_ones();
            let linked = |(n, reached): &(usize, u32)| group >> n & 1 == 0 || group & !reached == 0;
            if halves.iter().all(quorum)
                && working.iter().all(linked)
                && has_the_log(c, group & voters)
            {
                return (!halves.is_empty()).then_some(group);
            }
            group = (group - 1) & all;
        }
        None
    }
}

fn bits(positions: impl Iterator<Item = usize>) -> u32 {
    positions.fold(0, |bits, n| bits | 1 << n)
}

fn members(c: &impl Cluster, group: u32) -> impl Iterator<Item = NodeState<'_>> + Clone {
    (0..c.size()).filter(move |n| group >> n & 1 == 1).map(|n| c.node(n))
}

/// Whether nothing is wrong with a member: it is up, its disk takes everything, its machine runs,
/// and nobody has told it to stand back.
fn is_working(node: &NodeState<'_>, now: Ns) -> bool {
    let faults = &node.faults;
    node.up
        && faults.paused_until <= now
        && node.disk.hard.disabled.is_none()
        && !(faults.disabled || faults.barred || faults.passive)
        && !(faults.store_full || faults.io_impaired || faults.wiped)
        && !(faults.machine_failed || faults.machine_broken)
}

/// How long clients may have to wait: so many rounds of an election, each with its timeout, its
/// messages and its writes, and more of them where messages are lost.
fn deadline(c: &impl Cluster) -> Ns {
    let plan = &c.schedule().plan;
    let (knobs, net, disk) = (&plan.knobs, &plan.net, &plan.disk);
    let percent = longest_timeout_percent(c.schedule(), c.now());
    let timeout = knobs.election_ns.saturating_add(knobs.election_jitter_ns);
    let timeout = timeout.saturating_mul(percent) / 100;
    let delay = net.delay_min_ns.saturating_add(net.delay_mean_ns.saturating_mul(2));
    let write = disk.latency_min_ns.saturating_add(disk.latency_mean_ns.saturating_mul(2));
    let write = write.max(c.strictness().write_ns);
    let round = timeout.saturating_add(delay.saturating_add(write).saturating_mul(4));
    let lost = ((u64::from(net.loss.0) + u64::from(net.hold.0)) * 64) >> 32;
    round.saturating_mul(DEADLINE_ROUNDS).saturating_mul(8 + lost) / 8
}

/// Whether one of the voters in `group` that holds data could lead them, and bring up all others by
/// entries. A learner's copy, or a spare disk, is none that a witness may wait for.
fn has_the_log(c: &impl Cluster, group: u32) -> bool {
    let end = |node: NodeState<'_>| node.durable_ids.last().map(|id| id.position);
    let longest = members(c, group).map(end).max().flatten();
    let shortest = members(c, group).map(|node| node.disk.last()).min().unwrap_or_default();
    let mut with_data = members(c, group)
        .filter(|node| node.view.members.is_empty() || node.view.members.contains(&node.id));
    let copies = if c.schedule().plan.conditions.after_copy { 2 } else { 1 };
    with_data.clone().count() >= copies
        && with_data.any(|node| end(node) == longest)
        && members(c, group).all(|node| node.disk.first() <= shortest.next())
}
