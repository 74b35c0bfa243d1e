//! The entry point to all oracles of a run.
//!
//! The simulator passes in each observation and gets back the first invariant that it violates, if
//! any. An oracle is skipped if the implementation does not declare its guarantee, the oracle level
//! excludes it, or it is disabled.

mod clients;
mod judge;

use raft_core::{LogIndex, NodeId, Role};

use super::{
    Check, Observation, OracleLevel, Rule, RuleSet, Violation,
    contacts::Contacts,
    contract::{bounded::Bounded, io_order::LaneOrder, pure::Pure, role_order::RoleOrder},
    coverage::Coverage,
    liveness::{converges::Convergence, live::Liveness},
    mirrors::Mirrors,
    ops::Ops,
    safety::{
        append_only::AppendOnly, apply::Apply, committed::Committed, completeness::Completeness,
        configuration::ConfigurationSafety, durable::Durable, election::Election,
        lease_bound::LeaseBound, log_matching::LogMatching, monotone::Monotone,
        nothing_lost::NothingLost, only_voters::OnlyVoters, persist_before_send::PersistBeforeSend,
        quorum_at_election::QuorumAtElection, read_freshness::ReadFreshness,
        snapshot::SnapshotAgrees, vote::Vote,
    },
    steps::Steps,
};
use crate::{
    process::{Liberties, NodeView, Promises},
    units::Ns,
};

/// The number of groups of rules.
const GROUPS: usize = Rule::GROUPS.len();

/// The parameters of a run that the oracles need.
#[derive(Clone, Copy, Debug)]
pub struct OracleSetup<'a> {
    /// The initial voters, of which there may be at most 64.
    pub voters: &'a [NodeId],
    /// The guarantees that the implementation declares. Oracles for other optional guarantees are
    /// disabled.
    pub promises: Promises,
    /// The rules to disable. A rule after which a group is named disables that group.
    pub without: &'a [Rule],
    /// Selects which set of invariant checks runs.
    pub level: OracleLevel,
    /// The maximum drift of any clock, in parts per million.
    pub clock_error_ppm: u32,
}

impl OracleSetup<'_> {
    /// Returns whether this setup enables the rules of `group`.
    fn enables(&self, group: Rule) -> bool {
        let is_in_level = match self.level {
            OracleLevel::None => false,
            OracleLevel::Safety => group < Rule::Converges,
            OracleLevel::All => true,
        };
        let is_guaranteed = match group {
            Rule::PersistBeforeSend => self.promises.persist_before_send,
            Rule::ReadFreshness => self.promises.linearizable_reads,
            Rule::Bounded => self.promises.bounded,
            Rule::Pure => self.promises.pure,
            _ => true,
        };
        is_in_level && is_guaranteed && !self.without.contains(&group)
    }
}

/// All oracles of one run, together with their state.
#[derive(Clone, Debug)]
pub struct Oracles {
    /// The groups of rules that are checked.
    enabled: RuleSet,
    /// The rules that are disabled individually, rather than with their group.
    ignored: RuleSet,
    level: OracleLevel,
    pub(super) mirrors: Mirrors,
    pub(super) ops: Ops,
    pub(super) commit_max: LogIndex,
    pub(super) coverage: Coverage,
    election: Election,
    vote: Vote,
    quorum_at_election: QuorumAtElection,
    monotone: Monotone,
    append_only: AppendOnly,
    pub(super) log_matching: LogMatching,
    pub(super) completeness: Completeness,
    committed: Committed,
    durable: Durable,
    persist_before_send: PersistBeforeSend,
    pub(super) apply: Apply,
    pub(super) read_freshness: ReadFreshness,
    bounded: Bounded,
    io_order: LaneOrder,
    role_order: RoleOrder,
    pure: Pure,
    convergence: Convergence,
    liveness: Liveness,
    pub(super) nothing_lost: NothingLost,
    pub(super) snapshot: SnapshotAgrees,
    configuration: ConfigurationSafety,
    pub(super) only_voters: OnlyVoters,
    pub(super) lease_bound: LeaseBound,
    pub(super) contacts: Contacts,
    steps: Steps,
    checks_steps: bool,
    /// For each group, the number of checks that were made outside the type of its oracle.
    external_checks: [u64; GROUPS],
}

impl Oracles {
    /// Creates the oracles for one run.
    ///
    /// # Panics
    /// Panics if there are more than 64 voters.
    #[must_use]
    pub fn new(setup: OracleSetup<'_>) -> Self {
        Self {
            enabled: Rule::GROUPS.iter().copied().filter(|group| setup.enables(*group)).collect(),
            ignored: setup.without.iter().copied().filter(|rule| !rule.is_group()).collect(),
            level: setup.level,
            mirrors: Mirrors::new(setup.voters),
            ops: Ops::default(),
            commit_max: LogIndex::ZERO,
            coverage: Coverage::default(),
            election: Election::default(),
            vote: Vote::default(),
            quorum_at_election: QuorumAtElection::default(),
            monotone: Monotone::default(),
            append_only: AppendOnly::default(),
            log_matching: LogMatching::default(),
            completeness: Completeness::default(),
            committed: Committed::default(),
            durable: Durable::default(),
            persist_before_send: PersistBeforeSend::default(),
            apply: Apply::new(setup.promises.persist_before_send),
            read_freshness: ReadFreshness::default(),
            bounded: Bounded::default(),
            io_order: LaneOrder::default(),
            role_order: RoleOrder::default(),
            pure: Pure::default(),
            convergence: Convergence::default(),
            liveness: Liveness::default(),
            nothing_lost: NothingLost::default(),
            snapshot: SnapshotAgrees::default(),
            configuration: ConfigurationSafety::default(),
            only_voters: OnlyVoters::default(),
            lease_bound: LeaseBound::default(),
            contacts: Contacts::new(setup.clock_error_ppm),
            steps: Steps::default(),
            checks_steps: false,
            external_checks: [0; GROUPS],
        }
    }

    /// Adjusts the invariant checks to tolerate the legal but unusual behaviours in `liberties`.
    #[must_use]
    pub fn with_liberties(mut self, liberties: Liberties) -> Self {
        if liberties.no_leases {
            self.enabled = self.enabled.iter().filter(|group| *group != Rule::LeaseBound).collect();
        }

        self.vote.liberties = liberties;
        self.monotone.next_is_a_guess = liberties.next_is_a_guess;
        self.persist_before_send.late_votes = liberties.late_votes;
        self.quorum_at_election.late_votes = liberties.late_votes;
        self.only_voters.in_batches = liberties.waits_for_disk;
        self.only_voters.inherits_commit = liberties.inherits_commit;
        self.persist_before_send.log_ends = liberties.runs_tasks.then(Default::default);
        self.election.resumes_term = liberties.resumes_term;
        self.configuration.joint_changes = liberties.joint_changes;
        self.steps.liberties = liberties;
        self
    }

    /// Also reports the steps that Raft forbids, before they have done any damage. The caller must then
    /// pass every message as [`Observation::Sent`] and, if it arrives, as [`Observation::Delivered`].
    #[must_use]
    pub const fn with_step_rules(mut self) -> Self {
        self.checks_steps = true;
        self
    }

    /// Whether `rule` is disabled by its own id, rather than together with its group.
    pub(crate) const fn ignores(&self, rule: Rule) -> bool {
        self.ignored.contains(rule)
    }

    /// Checks one observation, which was made in event number `event` at simulated time `at`.
    ///
    /// # Errors
    /// Returns the first invariant that the observation violates. The oracles' state is unreliable
    /// after that, so the run must end.
    #[inline]
    pub fn observe(
        &mut self,
        event: u64,
        at: Ns,
        observation: Observation<'_>,
    ) -> Result<(), Violation> {
        self.watch(event, at, &observation).map_err(|broken| broken.violation(event, at))
    }

    /// Checks one observation like [`Oracles::observe`], but takes it by reference.
    pub(crate) fn watch(&mut self, event: u64, at: Ns, observation: &Observation<'_>) -> Check {
        if self.level == OracleLevel::None {
            self.count(observation);
            return Ok(());
        }

        let step = self.check_step(at, observation);
        let check = self.dispatch(event, at, observation);
        self.unless_ignored(check).and(step)
    }

    /// Counts a `check` that a monitor has made for the group of `rule`, and returns it unless the
    /// rule that it reports is disabled.
    pub(crate) fn adopt(&mut self, rule: Rule, check: Check) -> Check {
        let group = rule.group();
        if !self.is_on(group) {
            return Ok(());
        }

        self.external_checks[group as usize] += 1;
        self.unless_ignored(check)
    }

    fn unless_ignored(&self, check: Check) -> Check {
        match check {
            Err(broken) if self.ignores(broken.rule) => Ok(()),
            check => check,
        }
    }

    /// Returns the first violation of an enabled step rule.
    fn check_step(&mut self, at: Ns, observation: &Observation<'_>) -> Check {
        if !self.checks_steps {
            return Ok(());
        }

        let mut violations = Vec::new();
        let report = |check: Check| {
            if let Err(broken) = check {
                violations.push(broken);
            }
        };
        self.steps.observe(&mut self.mirrors, at, observation, report);

        let is_enabled = |rule: Rule| self.is_on(rule.group()) && !self.ignores(rule);
        violations.into_iter().find(|broken| is_enabled(broken.rule)).map_or(Ok(()), Err)
    }

    /// Records that `node` has accepted an operator's request to disable itself.
    pub(crate) fn on_disabled(&mut self, node: NodeId) {
        let slot = self.mirrors.slot(node);
        self.steps.on_disabled(slot);
    }

    /// Returns the number of checks in each group, in the order of [`Rule::GROUPS`]. An
    /// observation with nothing to compare does not count. Neither does the final check of the history
    /// for `linearizable`, because it runs elsewhere.
    #[must_use]
    pub fn checks(&self) -> [u64; GROUPS] {
        let mut checks = self.external_checks;
        for (id, count) in [
            (Rule::ElectionSafety, self.election.checks),
            (Rule::OneVotePerTerm, self.vote.checks),
            (Rule::LeaderHoldsDurableQuorum, self.quorum_at_election.checks),
            (Rule::Monotone, self.monotone.checks),
            (Rule::LeaderAppendOnly, self.append_only.checks),
            (Rule::LogMatching, self.log_matching.checks),
            (Rule::LeaderCompleteness, self.completeness.checks),
            (Rule::CommittedImmutable, self.committed.checks),
            (Rule::CommittedDurable, self.durable.checks),
            (Rule::PersistBeforeSend, self.persist_before_send.checks),
            (Rule::ApplyOnceInOrder, self.apply.checks),
            (Rule::ReadFreshness, self.read_freshness.checks),
            (Rule::Bounded, self.bounded.checks),
            (Rule::LaneOrder, self.io_order.checks),
            (Rule::Pure, self.pure.checks),
            (Rule::Converges, self.convergence.checks),
            (Rule::Live, self.liveness.checks),
            (Rule::NothingLost, self.nothing_lost.checks),
            (Rule::SnapshotAgrees, self.snapshot.checks),
            (Rule::ConfigurationSafety, self.configuration.checks),
            (Rule::OnlyVotersCount, self.only_voters.checks),
            (Rule::LeaseBound, self.lease_bound.checks),
        ] {
            checks[id as usize] += count;
        }
        checks
    }

    /// Returns how often each coverage point was hit, in the order of
    /// [`Point::ALL`](super::coverage::Point::ALL). Complete only when everything is checked.
    #[must_use]
    pub const fn hits(&self) -> &[u64] {
        &self.coverage.counts
    }

    /// Returns whether the rules of `group` are checked in this run.
    #[must_use]
    pub const fn is_on(&self, group: Rule) -> bool {
        self.enabled.contains(group)
    }

    /// Returns the number of distinct client commands that some node has applied.
    #[must_use]
    pub const fn commits(&self) -> u64 {
        self.ops.commits
    }

    /// Returns the number of terms that had a leader.
    #[must_use]
    pub const fn terms(&self) -> u64 {
        self.mirrors.terms
    }

    /// Returns the highest index that any node has committed. An unsafe recovery lowers it to the last
    /// committed index that was kept.
    #[must_use]
    pub const fn committed(&self) -> LogIndex {
        self.commit_max
    }

    /// Returns the ids of the committed entries up to `index`.
    #[must_use]
    pub fn committed_ids(&self, index: LogIndex) -> Vec<crate::process::EntryId> {
        self.mirrors.committed_ids(index)
    }

    /// Returns the running node that reports itself as leader of the highest term, if any.
    #[must_use]
    pub fn leader_now(&self) -> Option<NodeId> {
        self.mirrors.leader_now()
    }

    /// Returns the index at which the command of `op` was applied, if it was.
    #[must_use]
    pub fn applied_index(&self, op: u64) -> Option<LogIndex> {
        self.ops.get(op).and_then(|record| record.applied)
    }

    /// Records that a driver has omitted the group's initial settings when it booted a node.
    pub(crate) const fn note_omitted_settings(&mut self) {
        self.snapshot.initial_settings_omitted = true;
    }

    /// Updates only the counters that reports need. Used when no oracle is checked.
    fn count(&mut self, observation: &Observation<'_>) {
        match *observation {
            Observation::Booted { node, boot, view, .. } => {
                let slot = self.mirrors.slot(node);
                self.mirrors.nodes[slot].start(boot, view);
            }
            Observation::Crashed { node, .. } => {
                let slot = self.mirrors.slot(node);
                self.mirrors.nodes[slot].stop();
            }
            Observation::View { node, before, after, .. } => {
                let slot = self.mirrors.slot(node);
                self.mirrors.nodes[slot].update(after);
                if elected(before, after) {
                    self.mirrors.begin_leadership(slot, after.term);
                }
                self.commit_max = self.commit_max.max(after.commit);
            }
            Observation::OpApplied { op, index } if self.ops.at(index) != Some(op) => {
                self.ops.note_applied(op, index);
            }
            _ => {}
        }
    }
}

/// Returns whether the node became leader between the two views.
fn elected(before: &NodeView, after: &NodeView) -> bool {
    after.role == Role::Leader && (before.role != Role::Leader || before.term != after.term)
}

#[cfg(test)]
mod tests {
    use super::super::testkit::{ALL, Kit, entry};
    use super::*;
    use crate::process::{Changed, HardRecord};
    use raft_core::Term;

    fn panel(level: OracleLevel, without: &[Rule]) -> Oracles {
        let voters = &[NodeId(1), NodeId(2), NodeId(3)];
        let clock_error_ppm = 1_000;
        Oracles::new(OracleSetup { voters, promises: ALL, without, level, clock_error_ppm })
    }

    #[test]
    fn levels_switch_oracles_off() {
        for level in [OracleLevel::None, OracleLevel::Safety, OracleLevel::All] {
            let panel = panel(level, &[]);
            assert_eq!(panel.is_on(Rule::ElectionSafety), level != OracleLevel::None);
            assert_eq!(panel.is_on(Rule::Pure), level != OracleLevel::None);
            assert_eq!(panel.is_on(Rule::Live), level == OracleLevel::All);
            assert_eq!(panel.is_on(Rule::Linearizable), level == OracleLevel::All);
        }
    }

    #[test]
    fn every_oracle_can_be_switched_off_alone() {
        for id in Rule::GROUPS {
            let panel = panel(OracleLevel::All, &[*id]);
            let off = Rule::GROUPS.iter().filter(|other| !panel.is_on(**other));
            assert_eq!(off.collect::<Vec<_>>(), [id]);
        }
    }

    #[test]
    fn an_unsafe_commit_is_detected_by_the_first_enabled_oracle() {
        // Committing an entry that is not durable is detected first by `committed-durable` and then
        // by `only-voters-count`. Without both, it goes unnoticed until the entry is lost.
        let unsafe_commit = |without: &[Rule]| {
            let mut kit = Kit::with(3, ALL, without);
            kit.elect(1, 1, &[2, 3]).unwrap();
            kit.append(1, 1, 1).unwrap();
            kit.commit(1, 1).and_then(|()| kit.elect(3, 2, &[2]))
        };

        let first = unsafe_commit(&[]).unwrap_err();
        assert_eq!(first.rule, Rule::CommittedDurable);
        let next = unsafe_commit(&[Rule::CommittedDurable]).unwrap_err();
        assert_eq!(next.rule, Rule::OnlyVotersCount);

        let two = [Rule::CommittedDurable, Rule::OnlyVotersCount];
        assert_eq!(unsafe_commit(&two).unwrap_err().rule, Rule::LeaderCompleteness);
        unsafe_commit(&[two[0], two[1], Rule::LeaderCompleteness]).unwrap();
    }

    #[test]
    fn counts_are_the_same_whatever_is_checked() {
        for level in [OracleLevel::None, OracleLevel::Safety, OracleLevel::All] {
            let mut kit = Kit::new(3);
            kit.oracles = panel(level, &[]);
            for node in 1..=3 {
                kit.boot(node).unwrap();
            }

            kit.elect(1, 1, &[2, 3]).unwrap();
            for node in [1, 2] {
                kit.replicate(node, 1, 3).unwrap();
            }
            kit.commit(1, 3).unwrap();
            kit.apply(1, 3).unwrap();
            for op in [1, 1, 2] {
                kit.observe(Observation::OpApplied { op, index: LogIndex(op) }).unwrap();
            }

            let oracles = &kit.oracles;
            assert_eq!(oracles.commits(), 2);
            assert_eq!(oracles.terms(), 1);
            assert_eq!(oracles.committed(), LogIndex(3));
            assert_eq!(oracles.leader_now(), Some(NodeId(1)));
            assert_eq!(oracles.checks().iter().any(|n| *n > 0), level != OracleLevel::None);
            kit.crash(1).unwrap();
            assert_eq!(kit.oracles.leader_now(), None);
        }
    }

    #[test]
    fn the_vote_of_a_non_voter_does_not_count() {
        let voters = &[NodeId(10), NodeId(20), NodeId(30)];
        let setup = OracleSetup {
            voters,
            promises: ALL,
            without: &[],
            level: OracleLevel::All,
            clock_error_ppm: 1_000,
        };
        let mut oracles = Oracles::new(setup);
        let vote = HardRecord { term: Term(1), vote: Some(NodeId(10)), ..HardRecord::default() };
        let view = NodeView::default();

        for (node, log) in [(10, &[][..]), (20, &[]), (77, &[entry(1, 1)])] {
            let booted = Observation::Booted {
                node: NodeId(node),
                boot: 1,
                hard: HardRecord::default(),
                log,
                view: &view,
            };
            oracles.observe(0, 0, booted).unwrap();
        }

        for node in [10, 77] {
            let durable = Observation::PersistDurable {
                node: NodeId(node),
                sequence: 1,
                hard: Some(vote),
                truncate_from: None,
                entries: &[],
                snapshot: None,
            };
            oracles.observe(1, 0, durable).unwrap();
        }

        let after = NodeView { role: Role::Leader, term: Term(1), ..NodeView::default() };
        let led = Observation::View {
            node: NodeId(10),
            boot: 1,
            changed: Changed::ALL,
            before: &view,
            after: &after,
        };
        let violation = oracles.observe(2, 0, led).unwrap_err();

        assert_eq!(violation.rule, Rule::LeaderHoldsDurableQuorum);
        assert!(violation.reason.contains("of 3 voters only n10 ever"), "{}", violation.reason);
    }
}
