//! Recognizes the steps that the rules of Raft do not allow.
//!
//! An oracle reports the consequence of a mistake, which may come many terms later. The checks here
//! look at one step and at what its node knew. They must never object to a correct system, so each
//! of them stays silent if the trace does not reveal enough.

use super::{
    actions::{Action, Kind},
    cluster::{Cluster, NodeNow, Role, Vote},
    knowledge::Knowledge,
    logs, words,
};
use crate::{
    explain::evidence::{Evidence, Field, Message},
    oracle::Rule,
    units::Ns,
};

// The mistakes that an oracle reports too.
const OUTDATED_VOTE: &str = "vote-for-outdated-log";
const OLDER_COMMIT: &str = "commit-of-older-term";
const NEEDLESS_TRUNCATION: &str = "truncation-without-conflict";

/// A step that Raft does not allow.
pub(super) struct Flaw {
    /// The kind of mistake. Finding IDs are derived from it.
    pub(super) name: &'static str,
    /// The facts that make the step wrong, as the end of the sentence that describes the step.
    pub(super) clause: String,
}

fn flaw(name: &'static str, clause: String) -> Option<Flaw> {
    Some(Flaw { name, clause })
}

/// Marks the action that an oracle has forbidden in an event with these `facts`, unless the checks here
/// have. An oracle knows more, for example which acknowledgements a leader has read.
pub(super) fn mark_broken_rule(facts: &[(Ns, Evidence)], actions: &mut [Action]) {
    for (_, fact) in facts {
        let Evidence::Broken { n, rule } = fact else { continue };
        let (kind, name) = match Rule::from_id(rule) {
            Some(Rule::VoteUpToDate) => (Kind::Vote, OUTDATED_VOTE),
            Some(Rule::CommitOwnTerm) => (Kind::Commit, OLDER_COMMIT),
            Some(Rule::TruncateOnConflict) => (Kind::Truncate, NEEDLESS_TRUNCATION),
            _ => continue,
        };

        let step = actions.iter_mut().rfind(|action| action.node == *n && action.kind == kind);
        if let Some(action) = step.filter(|action| action.flaw.is_none()) {
            action.flaw = Some(name);
            action.text.push_str(&format!(", against the rule {rule}"));
        }
    }
}

pub(super) fn is_majority(voters: &[Vec<u64>], nodes: &[u64]) -> bool {
    let has = |half: &Vec<u64>| half.iter().filter(|n| nodes.contains(n)).count() * 2 > half.len();
    voters.iter().all(has)
}

pub(super) fn describe_voters(voters: &[Vec<u64>]) -> String {
    let halves: Vec<String> = voters.iter().map(|half| words::nodes(half)).collect();
    format!("its voters are {}", halves.join(", jointly with "))
}

/// Describes the `end` of a log, which is the term and index of its last entry.
pub(super) fn describe_end(end: (u64, u64)) -> String {
    let (term, index) = end;
    if index == 0 {
        "is empty".to_owned()
    } else if term == 0 {
        format!("ends with entry {index}")
    } else {
        format!("ends with entry {index} of term {term}")
    }
}

/// One step of node `n`, with everything that is known after it.
pub(super) struct Step<'a> {
    pub(super) n: u64,
    pub(super) before: &'a NodeNow,
    pub(super) now: &'a NodeNow,
    /// The voters that the node knew before the step.
    pub(super) voters_before: &'a [Vec<u64>],
    pub(super) cluster: &'a Cluster,
    pub(super) known: &'a Knowledge,
}

impl Step<'_> {
    fn is_checkable(&self) -> bool {
        self.known.is_present && !self.known.is_rewritten
    }

    /// Returns whether `nodes` are a majority of the voters before or after the step, or the voters
    /// are unknown.
    fn is_enough(&self, nodes: &[u64]) -> bool {
        let before = self.voters_before;
        is_majority(&self.known.voters(self.n), nodes)
            || (!before.is_empty() && is_majority(before, nodes))
    }

    /// Returns the other node that still leads the node's term, if the step can be checked.
    fn leader(&self) -> Option<(u64, &NodeNow)> {
        let spans_terms = self.known.deviations.merges_terms && self.before.term != self.now.term;
        if spans_terms || !self.is_checkable() {
            return None;
        }

        let leads =
            |(_, node): &(&u64, &NodeNow)| node.role == Role::Leader && node.term == self.now.term;
        let (n, leader) = self.cluster.nodes.iter().find(leads)?;
        (*n != self.n).then_some((*n, leader))
    }

    /// Checks a vote for another node.
    pub(super) fn vote(&self) -> Option<Flaw> {
        let vote = Vote { voter: self.n, term: self.now.term, candidate: self.now.vote };
        let theirs = *self.known.candidacies.get(&vote)?;
        let own = logs::last_position(&self.before.log);
        if theirs >= own || !self.is_checkable() {
            return None;
        }

        let clause = format!(
            ", although the candidate's log {} and its own log {}",
            describe_end(theirs),
            describe_end(own)
        );
        flaw(OUTDATED_VOTE, clause)
    }

    /// Describes the votes with which the node became leader, and checks them.
    pub(super) fn election(&self) -> (String, Option<Flaw>) {
        let n = self.n;
        let term = self.now.term;
        if !self.known.has_all_of(term) {
            return (format!("wins term {term}"), None);
        }
        if self.known.deviations.resumes_term
            && self.before.role != Role::Candidate
            && self.before.term == term
        {
            return (format!("resumes its leadership of term {term}"), None);
        }
        if !self.before.up && self.before.term == term {
            let clause = ", although it has restarted and has not won a new election".to_owned();
            return (format!("leads term {term}"), flaw("leader-after-restart", clause));
        }

        let mut votes = self.known.votes(n, term);
        votes.push(n);
        let name = |voter: &u64| if *voter == n { "itself".into() } else { format!("n{voter}") };
        let names = |all: &[u64]| words::listed(&all.iter().map(name).collect::<Vec<String>>());
        let text = match votes.len() {
            1 => format!("wins term {term} with its own vote alone"),
            _ => format!("wins term {term} with the votes of {}", names(&votes)),
        };

        let (durable, pending): (Vec<u64>, Vec<u64>) =
            votes.iter().partition(|voter| self.known.is_vote_durable(**voter, term, n));
        let mistake = if !self.is_checkable() || self.is_enough(&durable) {
            None
        } else if self.is_enough(&votes) {
            let clause = format!(", although the vote of {} is not yet durable", names(&pending));
            let is_unwritten = pending.contains(&n) && !self.now.is_writing_vote(term, n);
            flaw(
                if is_unwritten { "request-without-write" } else { "win-with-unpersisted-vote" },
                clause,
            )
        } else {
            Some(self.win_without_majority(&votes))
        };
        (text, mistake)
    }

    /// Works out why the node has become leader although its `votes` are no majority.
    fn win_without_majority(&self, votes: &[u64]) -> Flaw {
        let voters = self.known.voters(self.n);
        let clause = format!(", which is no majority: {}", describe_voters(&voters));

        if !votes.iter().all(|vote| voters.concat().contains(vote)) {
            return Flaw { name: "win-with-non-voter", clause };
        }

        if voters.chunks(1).any(|half| is_majority(half, votes)) {
            let clause = format!("{clause}; it needs a majority of both");
            return Flaw { name: "win-without-joint-majority", clause };
        }

        let rejections = self.known.rejections(self.n, self.now.term);
        if self.is_enough(&[votes, &rejections].concat()) {
            let rejecting = words::nodes(&rejections);
            let clause = format!("{clause}; {rejecting} responded, but rejected the request");
            return Flaw { name: "win-with-rejection", clause };
        }
        Flaw { name: "win-with-minority", clause }
    }

    /// Describes the evidence by which a leader committed new entries, and checks it.
    pub(super) fn leader_commit(&self) -> (String, Option<Flaw>) {
        let index = self.now.commit;
        let own = self.now.term;
        let term = logs::term_at(&self.now.log, index);
        // The holders of an entry are known only if the trace has the whole term.
        let is_checkable = self.is_checkable() && self.known.has_all_of(own);
        if !is_checkable || term == 0 || index <= self.known.committed.len() as u64 {
            return (String::new(), None);
        }

        let holders = self.known.holders(index, term);
        let voters = self.known.voters(self.n);
        let text = match holders.as_slice() {
            [] => format!("; no node has persisted entry {index}"),
            all => format!("; entry {index} was persisted by {}", words::nodes(all)),
        };

        let mistake = if !self.is_enough(&holders) {
            Some(self.commit_without_majority(index, &holders, &voters))
        } else if term < own && voters.iter().flatten().any(|voter| !holders.contains(voter)) {
            let clause = format!(
                ", but it is an entry of an older term: the leader of term {own} may count \
                 replicas only for an entry of its own term"
            );
            flaw(OLDER_COMMIT, clause)
        } else {
            None
        };
        (text, mistake)
    }

    /// Works out why a leader has committed `index` although its `holders` are no majority.
    fn commit_without_majority(&self, index: u64, holders: &[u64], voters: &[Vec<u64>]) -> Flaw {
        let counted = self.counted(index);
        let unbacked: Vec<u64> = counted.iter().filter(|n| !holders.contains(n)).copied().collect();
        let non_voters: Vec<u64> =
            holders.iter().filter(|n| !voters.concat().contains(n)).copied().collect();

        let (name, why) = if self.is_enough(&[holders, &[self.n]].concat()) {
            ("commit-before-own-write", "its own write is not durable yet".to_owned())
        } else if self.is_enough(&counted) {
            ("commit-with-false-match", format!("it counts {}", words::nodes(&unbacked)))
        } else if !non_voters.is_empty() {
            ("commit-with-non-voter", format!("{} must not be counted", words::nodes(&non_voters)))
        } else if voters.len() > 1 {
            ("commit-without-joint-majority", "it needs a majority of both".to_owned())
        } else {
            ("commit-without-majority", format!("it knows of {}", words::nodes(&counted)))
        };

        let clause = format!(", which is no majority ({}); {why}", describe_voters(voters));
        Flaw { name, clause }
    }

    /// Returns the leader and the nodes whose match index has reached `index`.
    fn counted(&self, index: u64) -> Vec<u64> {
        let has_reached = |peer: &u64| {
            let matched = self.known.meaning(self.n, Field::MatchIndex(*peer)).number();
            *peer == self.n || matched.is_some_and(|matched| matched >= index)
        };
        self.cluster.nodes.keys().copied().filter(has_reached).collect()
    }

    /// Checks that the log of a follower equals that of its leader up to index `last`, which the
    /// follower has just stored or committed.
    pub(super) fn agreement(&self, last: u64, name: &'static str) -> Option<Flaw> {
        let (id, leader) = self.leader()?;
        let index = logs::common_prefix_len(&self.now.log, &leader.log) as u64 + 1;
        let own = logs::term_at(&self.now.log, index);
        let theirs = logs::term_at(&leader.log, index);
        if index > last || own == 0 || theirs == 0 {
            return None;
        }

        let clause = format!(
            ", although its entry {index} is of term {own} and that of leader n{id} is of term \
             {theirs}"
        );
        flaw(name, clause)
    }

    /// Checks the removal of the entries from index `first` on.
    pub(super) fn truncation(&self, first: u64) -> Option<Flaw> {
        let Self { before, now, .. } = *self;
        if before.role == Role::Leader && now.role == Role::Leader && before.term == now.term {
            return flaw("leader-truncates", ", although a leader may only append".to_owned());
        }

        let committed = &self.known.committed;
        let conflicts =
            logs::common_prefix_len(&before.log, committed) < before.log.len().min(committed.len());
        if self.known.deviations.drops_conflicting_log && conflicts {
            return None;
        }

        let (id, leader) = self.leader()?;
        let term = logs::term_at(&before.log, first);
        if term == 0 || term != logs::term_at(&leader.log, first) {
            return None;
        }

        let clause =
            format!(", although leader n{id} has the same entry {first}, so there is no conflict");
        flaw(NEEDLESS_TRUNCATION, clause)
    }
}

/// Checks a message in which node `n` asserts a vote or entries to `peer`.
pub(super) fn claim(
    cluster: &Cluster,
    known: &Knowledge,
    n: u64,
    peer: u64,
    message: &Message,
) -> Option<Flaw> {
    let node = cluster.nodes.get(&n)?;

    let vote = |candidate: u64, if_writing: &'static str, if_unwritten: &'static str| {
        if known.is_vote_durable(n, message.term, candidate) {
            return None;
        }

        let (name, why) = if node.is_writing_vote(message.term, candidate) {
            (if_writing, "the write is still in flight")
        } else {
            (if_unwritten, "no write contains it")
        };
        flaw(name, format!(", although its vote is not durable: {why}"))
    };

    let is_over = node.term > message.term || known.leaders.range(message.term..).next().is_some();
    let may_ask = known.deviations.early_requests || (known.deviations.late_requests && is_over);
    match (message.kind.as_str(), message.entries) {
        _ if known.is_rewritten || !known.has_all_of(node.term) => None,
        ("vote-reply", _) if message.accepts == Some(true) => {
            vote(peer, "vote-before-write", "vote-without-write")
        }
        ("request-vote", _) if !may_ask => vote(n, "request-before-write", "request-without-write"),
        ("append-reply", Some((_, last))) if message.term == node.term && last > 0 => {
            let term = logs::term_at(&node.log, last);
            let leader = cluster
                .nodes
                .get(&peer)
                .filter(|peer| peer.role == Role::Leader && peer.term == node.term);
            let theirs = leader.map_or(0, |leader| logs::term_at(&leader.log, last));
            if term > 0 && theirs > 0 && term != theirs {
                let clause = format!(
                    ", although its entry {last} is of term {term} and the leader's is of term {theirs}"
                );
                return flaw("acknowledgement-after-mismatch", clause);
            }
            if term == 0 || known.holders(last, term).contains(&n) {
                return None;
            }

            let clause = format!(
                ", although its disk {}",
                describe_end(logs::last_position(&known.disk(n)))
            );
            flaw("acknowledgement-before-write", clause)
        }
        _ => None,
    }
}
