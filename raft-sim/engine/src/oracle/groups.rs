//! The rules for a named group as a whole: its generations, its replicas and its idling.

use raft_core::{ClusterId, Configuration, LogIndex, Node, NodeId, Term};

use super::{About, Checked, Defect, Details, InGroup};
use crate::units::{Ns, time};

/// The time for a write in addition to its elections, in rounds of an election. It covers opening a
/// session, the client's pauses between attempts, and the read that follows.
const WRITE_ROUNDS: u64 = 4;
/// The number of consecutive disk writes for which one round of an election allows: the candidate
/// and then the voters persist their votes, and the winner and then the followers persist the first
/// entry of the term.
const DISK_WRITES_PER_ROUND: u64 = 4;

/// Checks the replica on `host`, which is the first of its `generation` with the id `cluster`.
/// `clusters` has the earlier id of each generation.
pub fn check_new_history(
    group: &str,
    host: NodeId,
    cluster: ClusterId,
    generation: usize,
    clusters: &[Option<ClusterId>],
) -> Checked {
    if clusters.contains(&Some(cluster)) {
        let problem = format!("{host} has joined another generation of {group}")
            .about(&[&host, &InGroup(group)]);
        return Defect::TwoGenerationsServe.check(host, Some(problem));
    }

    let problem = clusters[generation].is_some().then(|| {
        format!("{host} has begun a second history of {group}").about(&[&host, &InGroup(group)])
    });
    Defect::GroupCreatedTwice.check(host, problem)
}

/// Checks the `sum` that a counter has returned for an addition of 1, after it had returned `earlier`.
pub fn check_sum(group: &str, earlier: i64, sum: i64) -> Checked {
    let problem = (sum <= earlier).then(|| {
        format!("group {group} has the sum {sum} after an addition, but had {earlier} before")
            .about(&[&InGroup(group)])
    });
    Defect::GroupCreatedTwice.check(None, problem)
}

/// Checks that a call has reported `group` as unknown if, and only if, the group `is_deleted`.
pub fn check_existence(group: &str, is_deleted: bool, is_reported_unknown: bool) -> Checked {
    let problem = match (is_deleted, is_reported_unknown) {
        (true, false) => Some("has been deleted, but a call to it was not told so"),
        (false, true) => Some("has been created, but a call was told that it does not exist"),
        _ => None,
    };
    let problem =
        problem.map(|problem| format!("group {group} {problem}").about(&[&InGroup(group)]));
    Defect::GroupMisreported.check(None, problem)
}

/// Checks a cluster at rest, in which the `preferred` host votes in the group `unled` but does not lead it.
pub fn check_preference(preferred: NodeId, unled: Option<&str>) -> Checked {
    let problem = unled.map(|group| {
        format!(
            "{preferred} is preferred and votes in the idle group {group}, but does not lead it"
        )
        .about(&[&preferred, &InGroup(group)])
    });
    Defect::LeadershipNotReturned.check(preferred, problem)
}

/// Checks that `host` has opened no empty replica in place of one whose data it had to keep.
pub fn check_opening(group: &str, host: NodeId, has_vanished: bool) -> Checked {
    let problem = has_vanished.then(|| {
        format!("{host} has an empty replica of group {group}").about(&[&host, &InGroup(group)])
    });
    Defect::ReplicaVanished.check(host, problem)
}

/// Checks that a replica has not stopped with an error that no fault explains.
pub fn check_stop(group: &str, host: NodeId, unexplained: Option<String>) -> Checked {
    let problem = unexplained.map(|error| {
        format!("the replica of group {group} on {host} has stopped: {error}")
            .about(&[&host, &InGroup(group)])
    });
    Defect::StateMachineStopped.check(host, problem)
}

/// Checks that the `configuration` at `index` gives none of the operator's `learners` a vote.
pub fn check_learners(
    group: &str,
    mut learners: impl Iterator<Item = NodeId>,
    configuration: &Configuration,
    index: LogIndex,
) -> Checked {
    let promoted = learners.find(|id| configuration.is_voter(*id));
    let problem = promoted.map(|id| {
        format!("{id} votes in group {group} from index {index}").about(&[
            &id,
            &index,
            &InGroup(group),
        ])
    });
    Defect::LearnerPromoted.check(promoted, problem)
}

/// Checks that the `live` members have applied the whole log of their `leader`, which has gone idle.
pub fn check_idling<'a>(
    group: &str,
    leader: &Node,
    mut live: impl Iterator<Item = &'a Node>,
) -> Checked {
    let id = leader.id();
    let last = leader.last().index;

    let problem = live.find(|member| member.applied() < last).map(|member| {
        format!(
            "{id} leads group {group} and went idle at index {last}, but {} is running and has \
             applied only index {}",
            member.id(),
            member.applied()
        )
        .about(&[&id, &member.id(), &last, &InGroup(group)])
    });
    Defect::IdleWhileLagging.check(id, problem)
}

/// An idle group that has got a write, has lost its leader, or both.
pub struct Awakening<'a> {
    pub leader: NodeId,
    /// The term in which the group went idle. No voter in `other_voters` may have a lower term.
    pub term: Term,
    pub other_voters: Vec<&'a Node>,
    /// The time since the leader has failed, if it has.
    pub silence_ns: Option<Ns>,
    /// The time for which the write has waited, if it is pending.
    pub waited_ns: Option<Ns>,
    pub disk_write_ns: Ns,
    /// The time in which a client tries each server over a connection that has died without notice.
    pub search_ns: Ns,
}

impl Awakening<'_> {
    /// Checks that the group is no slower than an active one could be.
    pub fn check(&self, group: &str, describe_group: impl FnOnce() -> String) -> Checked {
        let problem = self.delay().map(|delay| {
            delay.within(|delay| format!("{delay}; {}", describe_group())).about(&[&InGroup(group)])
        });
        Defect::IdleGroupSlow.check(None, problem)
    }

    fn delay(&self) -> Option<Details> {
        let Self { leader, term, .. } = *self;
        let options = self.other_voters.first()?.options();
        let elections = self.other_voters.iter().map(|node| node.term().0 - term.0).max()?;
        let has_failed = self.silence_ns.is_some();

        // The allowance is for the last pulse in flight, for the queue of wakes and for clock drift.
        let timeout = options.election_max_ns + options.election_max_ns / 8 + options.heartbeat_ns;
        let follows = |node: &&Node| node.leader_hint() == Some(leader) && node.term() == term;
        if let Some(silence) = self.silence_ns.filter(|silence| *silence > timeout)
            && self.other_voters.iter().any(follows)
        {
            return Some(
                format!("a member still follows {leader}, which failed {} ago", time(silence))
                    .about(&[&leader]),
            );
        }

        let round = options.election_max_ns + DISK_WRITES_PER_ROUND * self.disk_write_ns;
        let detection_rounds = if has_failed { 1 } else { 0 };
        let allowed = (elections + detection_rounds + WRITE_ROUNDS) * round + self.search_ns;
        if let Some(waited) = self.waited_ns.filter(|waited| *waited > allowed) {
            return Some(
                format!("a write has waited for {}, with {elections} elections", time(waited))
                    .about(&[]),
            );
        }

        (!has_failed && elections > 0)
            .then(|| "a write has caused an election".to_owned().about(&[]))
    }
}
