//! One comparison, as the leader runs it.

use std::collections::BTreeMap;

use raft_core::{Incarnation, Instant, LogIndex, Node, NodeId, rsm::ComparisonId};

use super::{Context, timeout_ns};
use crate::{
    Comparison, NotCompared, ReplicaDigest,
    engine::network::comparison::{ComparisonMessage, Digest, Outcome, Reload, ReplicaId},
};

/// Once half of the digests have arrived, the others get this multiple of the time so far, in
/// addition to the timeout.
const SLOWER_FACTOR: u64 = 3;

const NOT_REPRODUCIBLE: &str = "equal states have different digests, for example because the order \
    of a hash table shows in them";

pub(super) struct Round {
    pub(super) id: ComparisonId,
    /// Whether neither an operator nor the interval has asked for this comparison.
    pub(super) is_automatic: bool,
    /// Whether the members check that their digests survive a reload.
    pub(super) checks_reload: bool,
    started_at: Instant,
    members: BTreeMap<NodeId, Member>,
    /// When to repeat the request to the members that have no outcome.
    request_at: Instant,
    proposed_at: Option<Instant>,
    /// When to give up the members that are much slower than the others.
    ends_by: Option<Instant>,
}

struct Member {
    incarnation: Incarnation,
    /// Whether the member counts towards the majority.
    is_data_voter: bool,
    responded_at: Option<Instant>,
    outcome: Option<Outcome>,
}

#[derive(Clone)]
pub(super) struct Finished {
    pub(super) id: ComparisonId,
    pub(super) is_automatic: bool,
    /// The weakest result among the different digests.
    pub(super) reload: Reload,
    pub(super) comparison: Comparison,
    /// The members at the start of the comparison, with their disks.
    pub(super) replicas: Vec<ReplicaId>,
}

impl Round {
    pub(super) fn new(id: ComparisonId, now: Instant, node: &Node, is_automatic: bool) -> Self {
        let configuration = node.configuration_in_force_ref();
        let member = |id| {
            let is_witness = configuration.is_witness(id);
            Member {
                incarnation: configuration.incarnation(id),
                is_data_voter: configuration.is_voter(id) && !is_witness,
                responded_at: None,
                outcome: is_witness.then_some(Err(NotCompared::Witness)),
            }
        };
        let members = configuration.members().into_iter().map(|id| (id, member(id))).collect();

        Self {
            id,
            is_automatic,
            checks_reload: false,
            started_at: now,
            members,
            request_at: now,
            proposed_at: None,
            ends_by: None,
        }
    }

    pub(super) const fn deadline(&self) -> Instant {
        self.request_at
    }

    pub(super) const fn has_proposed(&self) -> bool {
        self.proposed_at.is_some()
    }

    pub(super) fn on_response(&mut self, now: Instant, from: NodeId, outcome: Option<Outcome>) {
        if let Some(member) = self.members.get_mut(&from).filter(|member| member.outcome.is_none())
        {
            member.responded_at = Some(now);
            member.outcome = outcome;
        }
    }

    /// Takes the steps that are due, and returns the result once every member has an outcome or the
    /// comparison is abandoned.
    pub(super) fn advance(&mut self, context: &mut Context<'_>) -> Option<Finished> {
        let now = context.now;
        self.give_up_members(now, context.node());
        if self.pending().next().is_none() || self.is_abandoned() {
            return Some(self.finish(context.node().last().index));
        }

        if self.request_at <= now {
            self.request_at = now.plus(context.node().options().heartbeat_ns);
            let index = self.index();
            for (to, _) in self.pending() {
                context.send(*to, ComparisonMessage::Request(self.id, index, self.checks_reload));
            }
        }

        if self.needs_entry(context) && context.protocol.write_comparison(now, self.id).is_ok() {
            self.proposed_at = Some(now);
        }
        None
    }

    /// Returns whether an automatic comparison ends before its entry, because a member runs an older
    /// release or because the leader cannot reach any other member with a state.
    fn is_abandoned(&self) -> bool {
        let is_older = |member: &Member| member.outcome == Some(Err(NotCompared::OlderRelease));
        let has_state = |member: &&Member| member.outcome != Some(Err(NotCompared::Witness));
        let needed = self.members.values().filter(has_state).count().min(2);
        self.is_automatic
            && !self.has_proposed()
            && (self.pending().count() < needed || self.members.values().any(is_older))
    }

    fn pending(&self) -> impl Iterator<Item = (&NodeId, &Member)> {
        self.members.iter().filter(|(_, member)| member.outcome.is_none())
    }

    fn digests(&self) -> impl Iterator<Item = &Digest> {
        self.members.values().filter_map(|member| member.outcome.as_ref()?.as_ref().ok())
    }

    /// Returns the index of the comparison's entry, once a member has reported it.
    fn index(&self) -> Option<LogIndex> {
        self.digests().map(|digest| digest.index).min()
    }

    fn needs_entry(&self, context: &Context<'_>) -> bool {
        let Some(proposed_at) = self.proposed_at else {
            return self.pending().all(|(_, member)| member.responded_at.is_some());
        };
        // A busy node may queue a proposal, and drop it later.
        context.now.since(proposed_at) >= timeout_ns(context.node())
            && context.protocol.expects_comparison()
            && self.index().is_none()
    }

    /// Ends the wait for the members that are silent, or much slower than the others.
    fn give_up_members(&mut self, now: Instant, node: &Node) {
        // A named group stays awake during a comparison, and no operator needs a complete result.
        let timeout_ns =
            if self.is_automatic { node.options().election_max_ns } else { timeout_ns(node) };
        if self.ends_by.is_none() && self.digests().count() >= self.pending().count() {
            let slower_ns = now.since(self.started_at).saturating_mul(SLOWER_FACTOR);
            self.ends_by = Some(now.plus(slower_ns).plus(timeout_ns));
        }

        for (id, member) in self.members.iter_mut().filter(|(_, member)| member.outcome.is_none()) {
            let is_silent = now.since(member.responded_at.unwrap_or(self.started_at)) >= timeout_ns;
            let is_replicating = || node.peers().any(|peer| peer.peer == *id && !peer.silent);
            let reason = if is_silent && member.responded_at.is_none() && is_replicating() {
                NotCompared::OlderRelease
            } else if is_silent {
                NotCompared::Unreachable
            } else if self.ends_by.is_some_and(|at| at <= now) {
                NotCompared::Late
            } else {
                continue;
            };
            member.outcome = Some(Err(reason));
        }
    }

    /// Returns the application version of the code that most members run, or the newest of several such.
    fn common_version(&self) -> Option<u32> {
        let versions = || self.digests().map(|digest| digest.code.version);
        versions()
            .max_by_key(|version| (versions().filter(|other| other == version).count(), *version))
    }

    /// Returns the digest of `member` if it can be compared with the others.
    fn comparable(&self, member: &Member) -> Outcome {
        match member.outcome.clone().unwrap_or(Err(NotCompared::Late))? {
            digest if Some(digest.index) != self.index() => Err(NotCompared::Missed),
            digest if Some(digest.code.version) != self.common_version() => {
                Err(NotCompared::OtherCode)
            }
            digest => Ok(digest),
        }
    }

    /// Returns the result. Its index is `log_end` if no member has a digest.
    fn finish(&self, log_end: LogIndex) -> Finished {
        let index = self.index().unwrap_or(log_end);
        let comparable = self.members.values().filter_map(|member| self.comparable(member).ok());
        let current: Vec<_> =
            comparable.filter(|digest| digest.reload != Reload::OlderRelease).collect();
        let reload = weakest_reload(&current);

        let digest_of = |member: &Member| {
            // A member of 0.2.0 may run other types under the same version, so it can only confirm.
            let value = self.comparable(member)?.value;
            match current.iter().find(|digest| digest.value == value) {
                None => Err(NotCompared::OlderRelease),
                Some(_) if reload == Reload::Changes => {
                    Err(NotCompared::Failed(NOT_REPRODUCIBLE.into()))
                }
                Some(digest) => Ok(compared_value(digest)),
            }
        };

        // A voter without a digest counts against every state, because it might have another.
        let voters = self.members.values().filter(|member| member.is_data_voter);
        let votes: Vec<Option<u64>> = voters.map(|member| digest_of(member).ok()).collect();
        let count = |digest: u64| votes.iter().filter(|vote| **vote == Some(digest)).count();
        let majority =
            votes.iter().flatten().copied().find(|digest| 2 * count(*digest) > votes.len());

        let mut digests = Vec::new();
        let mut replicas = Vec::new();
        for (&id, member) in &self.members {
            digests.push(ReplicaDigest { id, digest: digest_of(member) });
            replicas.push(ReplicaId { node: id, incarnation: member.incarnation });
        }

        let comparison = Comparison { index, replicas: digests, majority, groups: Vec::new() };
        Finished { id: self.id, is_automatic: self.is_automatic, reload, comparison, replicas }
    }
}

fn compared_value(digest: &Digest) -> u64 {
    digest.unordered.unwrap_or(digest.value)
}

/// Returns [`Reload::Survives`] if that holds for each distinct digest, and otherwise the obstacle.
fn weakest_reload(digests: &[Digest]) -> Reload {
    let survives = |digest: &Digest| {
        let mut equal =
            digests.iter().filter(|other| compared_value(other) == compared_value(digest));
        equal.any(|other| other.reload == Reload::Survives)
    };
    let occurs = |reload| digests.iter().any(|digest| digest.reload == reload);

    if occurs(Reload::Changes) {
        Reload::Changes
    } else if digests.iter().all(survives) {
        Reload::Survives
    } else if occurs(Reload::TooLarge) {
        Reload::TooLarge
    } else {
        Reload::NotChecked
    }
}

#[cfg(test)]
mod tests {
    use raft_core::Term;

    use super::*;
    use crate::engine::network::comparison::Code;

    const CODE: Code = Code { version: 1, layout: 0 };

    fn voter(outcome: Outcome) -> Member {
        let outcome = Some(outcome);
        Member { incarnation: Incarnation(1), is_data_voter: true, responded_at: None, outcome }
    }

    fn digest(value: u64) -> Digest {
        Digest {
            index: LogIndex(7),
            code: CODE,
            value,
            unordered: None,
            reload: Reload::NotChecked,
        }
    }

    fn round(members: impl IntoIterator<Item = Member>) -> Round {
        Round {
            id: ComparisonId { term: Term(1), number: 1 },
            is_automatic: false,
            checks_reload: false,
            started_at: Instant(0),
            members: (1..).map(NodeId).zip(members).collect(),
            request_at: Instant(0),
            proposed_at: None,
            ends_by: None,
        }
    }

    fn compare(members: impl IntoIterator<Item = Member>) -> Comparison {
        round(members).finish(LogIndex(9)).comparison
    }

    #[test]
    fn only_an_automatic_comparison_is_abandoned_for_an_older_release() {
        let is_abandoned = |is_automatic, reason| {
            let pending = || Member { outcome: None, ..voter(Ok(digest(1))) };
            Round { is_automatic, ..round([pending(), pending(), voter(Err(reason))]) }
                .is_abandoned()
        };

        assert!(is_abandoned(true, NotCompared::OlderRelease));
        assert!(!is_abandoned(true, NotCompared::Unreachable));
        assert!(!is_abandoned(false, NotCompared::OlderRelease));
    }

    #[test]
    fn two_of_five_voters_are_no_majority_while_two_are_down() {
        let running = [1, 1, 2].map(|value| voter(Ok(digest(value))));
        let down = [(); 2].map(|()| voter(Err(NotCompared::Unreachable)));
        let comparison = compare(running.into_iter().chain(down));

        assert!(comparison.has_difference());
        assert_eq!(comparison.majority, None);
        assert_eq!(comparison.diverged(), []);
    }

    #[test]
    fn learners_are_compared_but_do_not_outvote_a_voter() {
        let learner = || Member { is_data_voter: false, ..voter(Ok(digest(2))) };
        let comparison = compare([voter(Ok(digest(1))), learner(), learner()]);
        assert_eq!(comparison.diverged(), [NodeId(2), NodeId(3)]);
    }

    #[test]
    fn the_order_of_the_bytes_is_no_difference_and_an_older_release_confirms_a_digest() {
        let unordered = |value| Digest { unordered: Some(9), ..digest(value) };
        let older = Digest { reload: Reload::OlderRelease, ..digest(2) };
        let comparison = compare([unordered(1), unordered(2), older].map(Ok).map(voter));
        assert!(comparison.is_complete() && !comparison.has_difference());
    }

    #[test]
    fn a_difference_is_established_only_if_the_digests_on_all_its_sides_survive_a_reload() {
        use Reload::{Changes, NotChecked, Survives, TooLarge};

        let cases = [
            ([Survives, NotChecked, Survives], Survives),
            ([Survives, Survives, NotChecked], NotChecked),
            ([TooLarge, TooLarge, Survives], TooLarge),
            ([Survives, Changes, Survives], Changes),
        ];
        for (reloads, expected) in cases {
            let digests = [1, 1, 2].into_iter().zip(reloads);
            let members =
                digests.map(|(value, reload)| voter(Ok(Digest { reload, ..digest(value) })));
            let finished = round(members).finish(LogIndex(9));
            assert_eq!(finished.reload, expected);
            assert_eq!(finished.comparison.has_difference(), expected != Changes);
        }
    }

    #[test]
    fn a_digest_of_other_code_or_another_index_is_no_difference() {
        let others = [
            (Digest { code: Code { version: 2, ..CODE }, ..digest(2) }, NotCompared::OtherCode),
            (Digest { reload: Reload::OlderRelease, ..digest(2) }, NotCompared::OlderRelease),
            (Digest { index: LogIndex(8), ..digest(2) }, NotCompared::Missed),
        ];
        for (other, reason) in others {
            let comparison = compare([other, digest(1), digest(1)].map(Ok).map(voter));
            assert_eq!(comparison.replicas[0].digest, Err(reason));
            assert!(!comparison.has_difference() && !comparison.is_complete());
        }
    }
}
