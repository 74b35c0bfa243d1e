//! What is wrong with a step, or could be taken back by a crash: seen from the whole cluster, which no
//! node sees.

use super::{
    actions::Kind,
    cluster::{Cluster, NodeNow},
    words,
};
use crate::schedule::Schedule;

/// Whether `candidate` gets a vote that `voter` may not give: its log is behind.
pub(super) fn stale_candidate(
    cluster: &Cluster,
    candidate: u64,
    term: u64,
    voter: &NodeNow,
) -> (Kind, String) {
    let end = |node: &NodeNow| (node.log.last().copied().unwrap_or(0), node.log.len());
    let requester = cluster.node(candidate);
    let (theirs, own) = (end(&requester), end(voter));
    if theirs >= own || requester.term != term {
        return (Kind::Vote, String::new());
    }
    let at = |(term, index)| match index {
        0 => "is empty".to_owned(),
        index => format!("ends with entry {index} of term {term}"),
    };
    let text = format!(", whose log {}, while its own {}", at(theirs), at(own));
    (Kind::Illegal, text)
}

/// What a message to `to` promises although it is not on the disk of `n`.
pub(super) fn unpersisted_claim(
    schedule: &Schedule,
    cluster: &Cluster,
    n: u64,
    kind: &str,
    (last, to): (u64, u64),
) -> Option<String> {
    let own = cluster.node(n);
    let vote = own.disk == (own.term, own.vote) || schedule.plan.disk.reorder;
    Some(match kind {
        "append-reply" if last > own.durable => format!(
            "acknowledges {} to n{to} before the write is durable",
            words::entries(own.durable + 1, last)
        ),
        "vote-reply" if own.vote == to && !vote => {
            format!("sends its vote to n{to} before the vote is durable")
        }
        "request-vote" if own.vote == n && !vote => {
            "requests votes before its own vote is durable".to_owned()
        }
        _ => return None,
    })
}

/// What is said of a leader's commit that too few disks hold.
pub(super) fn undurable_commit(
    schedule: &Schedule,
    cluster: &Cluster,
    n: u64,
    index: u64,
) -> String {
    let plan = &schedule.plan;
    let holds = |node: &NodeNow| node.durable >= index;
    let holders: Vec<u64> =
        cluster.nodes.iter().filter(|(_, node)| holds(node)).map(|(n, _)| *n).collect();
    // With members that change, who counts is not in a trace.
    let enough = holders.len() * 2 > plan.voters as usize || plan.operate.spares > 0;
    match holders.as_slice() {
        _ if enough || cluster.node(n).role != "Leader" => String::new(),
        [] => ", which no node has persisted yet".to_owned(),
        some => format!(", persisted only by {}", words::nodes(some)),
    }
}

/// Whose votes made `n` the leader, and which of them a crash could take back.
pub(super) fn describe_election(
    schedule: &Schedule,
    cluster: &Cluster,
    n: u64,
    before: &NodeNow,
    term: u64,
) -> String {
    let voters = cluster.voters(n, term);
    let elected = before.up && (before.role != "Follower" || before.term < term);
    if !elected || voters.is_empty() {
        return format!("leads term {term} without an election");
    }
    let unsure = |voter: &&u64| !cluster.is_vote_on_disk(**voter, n, term);
    // Writes that end out of order do not say which is done.
    let unpersisted: Vec<u64> = if schedule.plan.disk.reorder {
        Vec::new()
    } else {
        voters.iter().filter(unsure).copied().collect()
    };
    let name = |voter: &u64| if *voter == n { "itself".to_owned() } else { format!("n{voter}") };
    let votes = match voters.as_slice() {
        [one] if *one == n => "its own vote alone".to_owned(),
        [one] => format!("the vote of n{one} alone"),
        _ => {
            let names: Vec<String> = voters.iter().map(name).collect();
            format!("the votes of {}", words::listed(&names))
        }
    };
    let unpersisted = match unpersisted.as_slice() {
        [] => String::new(),
        [one] if *one == n => ", which is not yet durable".to_owned(),
        some => {
            let names: Vec<String> = some.iter().map(name).collect();
            format!("; not yet durable: the vote of {}", words::listed(&names))
        }
    };
    format!("wins term {term} with {votes}{unpersisted}")
}

/// How a cluster stands in which nothing happens any more.
pub(super) fn final_state(cluster: &Cluster) -> String {
    let leaders = cluster.nodes.iter().filter(|(_, node)| node.up && node.role == "Leader");
    let Some((_, leader)) = leaders.max_by_key(|(_, node)| node.term) else {
        return "no leader is elected".to_owned();
    };
    let last = leader.log.len();
    let behind = cluster.nodes.iter().filter(|(_, node)| node.up && node.log.len() < last);
    let behind: Vec<String> = behind
        .map(|(n, node)| {
            let missing = words::entries(node.log.len() as u64 + 1, last as u64);
            format!("n{n} is still missing {missing}")
        })
        .collect();
    if behind.is_empty() { "no relevant events".to_owned() } else { words::listed(&behind) }
}
