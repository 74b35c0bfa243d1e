//! Oracles, which check the invariants of a simulated cluster from its observable behaviour.
//!
//! The simulator reports each event once, as an [`Observation`]. The oracles keep their own copies
//! of the in-memory logs, the durable logs and the committed log, and compare only what an
//! observation touched. The cost of a check therefore depends on the size of the change, not on the
//! size of the cluster's state. The safety properties are those of thesis Fig. 3.2.

mod about;
mod chain;
mod cluster;
mod configurations;
mod contacts;
mod contract;
pub mod coverage;
mod defect;
mod efficiency;
mod fact;
#[cfg(feature = "runtime")]
pub(crate) mod goals;
#[cfg(feature = "runtime")]
pub(crate) mod groups;
#[cfg(feature = "runtime")]
pub(crate) mod hung_leader;
#[cfg(test)]
mod liberties_tests;
mod liveness;
mod mirrors;
mod monitors;
mod observation;
mod ops;
mod panel;
mod rule;
mod safety;
#[cfg(feature = "runtime")]
pub(crate) mod servers;
mod steps;
mod strictness;
#[cfg(test)]
mod testkit;
mod topics;

/// The former name of [`coverage`].
pub use coverage as sometimes;
pub use observation::{Observation, Phase, Published};
pub use panel::{OracleSetup, Oracles};
pub use rule::Rule;

pub(crate) use self::{
    cluster::{Cluster, NodeFaults, NodeState, PendingRequest, RequestKind},
    defect::Defect,
    fact::Fact,
    liveness::{healthy::LeaderInTerm, progress_under_faults::Progress, stall::Stall},
    monitors::Monitors,
    rule::RuleSet,
    safety::{
        linearizable::{Linearizability, check as check_history},
        nothing_lost::NEVER_APPLIED,
        restart::compare as compare_restart,
    },
    strictness::Strictness,
};
pub(crate) use crate::subject::{About, Details, Key, Op, Subject};
#[cfg(feature = "runtime")]
pub(crate) use crate::subject::{InGroup, Part};

use core::fmt;

use raft_core::NodeId;

use crate::units::Ns;

macro_rules! oracle_ids {
    ($($(#[$doc:meta])* $variant:ident => $name:literal),+ $(,)?) => {
        /// The fixed list of oracles. Each oracle checks one or more [`Rule`]s; use `Rule` in new code,
        /// because only that list can grow.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum OracleId { $($(#[$doc])* $variant),+ }

        impl OracleId {
            /// Every oracle, in the order in which reports list them.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// Returns the id of this oracle as it appears in the manual, in traces and in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
            }
        }
    };
}

oracle_ids! {
    /// Each term has at most one leader, and that node leads the term only once.
    ElectionSafety => "election-safety",
    /// A node votes for at most one candidate in each term, even across restarts.
    OneVotePerTerm => "one-vote-per-term",
    /// When a node becomes leader, a quorum has persisted its vote for that node in that term.
    LeaderHoldsDurableQuorum => "leader-holds-durable-quorum",
    /// A node's term never decreases. Its commit and applied indexes do not decrease within a boot,
    /// and a leader's match indexes do not decrease within its term.
    Monotone => "monotone",
    /// A leader never removes or overwrites entries in its own log.
    LeaderAppendOnly => "leader-append-only",
    /// If two logs have an entry with the same index and term, they are identical up to that entry.
    LogMatching => "log-matching",
    /// A leader has all entries that were committed in earlier terms.
    LeaderCompleteness => "leader-completeness",
    /// The entry that is committed at an index never changes.
    CommittedImmutable => "committed-immutable",
    /// Every committed entry is durable on the disks of a quorum.
    CommittedDurable => "committed-durable",
    /// A message is sent only after the term, vote or entries that it relies on are durable.
    PersistBeforeSend => "persist-before-send",
    /// Entries are applied in order, without gaps, once per boot, and with the same result on every
    /// node.
    ApplyOnceInOrder => "apply-once-in-order",
    /// A snapshot's position, state and configuration match the committed log up to its index.
    SnapshotAgrees => "snapshot-agrees",
    /// The quorums of consecutive configurations overlap, and each configuration is committed
    /// before the next one is appended.
    ConfigurationSafety => "configuration-safety",
    /// Every election and commit is backed by replies that the leader received from a quorum of its
    /// voters.
    OnlyVotersCount => "only-voters-count",
    /// A leader's lease does not outlast the voters' promises not to elect another leader, and no
    /// node breaks or shortens such a promise.
    LeaseBound => "lease-bound",
    /// A linearizable read sees every write that was acknowledged before the read began.
    ReadFreshness => "read-freshness",
    /// Queues and windows stay within their declared limits.
    Bounded => "bounded",
    /// Writes and applies are emitted in order. This id also covers the other rules of the driver
    /// contract; [`Violation::rule`] tells them apart.
    LaneOrder => "lane-order",
    /// A node is deterministic: equal inputs produce equal outputs.
    Pure => "pure",
    /// After healing, all members of the healed cluster reach the same state.
    Converges => "converges",
    /// After healing, the cluster elects a leader and completes requests in bounded time.
    Live => "live",
    /// No acknowledged write is lost, no write is applied twice or on only some nodes, and no
    /// definitely rejected write is applied.
    NothingLost => "nothing-lost",
    /// The history of client operations is linearizable.
    Linearizable => "linearizable",
    /// After healing, every member becomes healthy, and the group stays healthy while an operator
    /// performs maintenance.
    Healthy => "healthy",
    /// An idle member recovers the same state from its disk after a restart.
    SameAfterRestart => "same-after-restart",
    /// A session ends at the same entry on every replica, and expires soon after its client
    /// disappears.
    Sessions => "sessions",
    /// An ephemeral key exists exactly as long as the session that owns it.
    EphemeralKeys => "ephemeral-keys",
    /// A watch fires exactly once, either for a change after its query was answered or because the
    /// watch has ended.
    Watches => "watches",
}

impl fmt::Display for OracleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The set of invariant checks (oracles) that a run performs. A benchmark compares the cost of
/// these sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OracleLevel {
    /// No oracle is checked.
    None,
    /// Only the safety oracles that run after each event are checked.
    Safety,
    /// All oracles are checked, including liveness and linearizability.
    All,
}

/// A violated invariant, with the event at which it was detected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The oracle that detected the violation.
    pub oracle: OracleId,
    /// The number of the event at which the violation was detected.
    pub event: u64,
    /// The simulated time of that event, in nanoseconds.
    pub at: Ns,
    /// The node at which the violation was detected, if it concerns a single node.
    pub node: Option<NodeId>,
    /// A sentence that describes the violation and the observed values.
    pub reason: String,
}

impl Violation {
    /// Returns the rule that was broken, which can be more specific than [`Violation::oracle`].
    #[must_use]
    pub fn rule(&self) -> Rule {
        Rule::broken_by(self.oracle, &self.reason)
    }
}

/// A violation that an oracle has found, before the event number and time are added.
#[derive(Clone, Debug)]
pub(crate) struct Broken {
    pub(crate) rule: Rule,
    defect: Option<Defect>,
    pub(crate) node: Option<NodeId>,
    pub(crate) reason: String,
    pub(crate) subject: Option<Box<Subject>>,
}

impl Broken {
    fn new(
        rule: Rule,
        defect: Option<Defect>,
        node: Option<NodeId>,
        details: Details,
    ) -> Box<Self> {
        let Details { text, mut subject } = details;
        if let Some(subject) = &mut subject {
            subject.topics.extend(rule.topics());
            if let Some(defect) = defect {
                subject.topics.extend(defect.topics());
            }
        }
        Box::new(Self { rule, defect, node, reason: text, subject })
    }

    /// Returns the public form of this violation, which was found in `event` at time `at`.
    pub(crate) fn violation(&self, event: u64, at: Ns) -> Violation {
        let oracle = self.rule.oracle();
        Violation { oracle, event, at, node: self.node, reason: self.reason.clone() }
    }

    /// States that the violation occurred in the named group `name`.
    #[cfg(feature = "runtime")]
    pub(crate) fn in_group(mut self: Box<Self>, name: &str) -> Box<Self> {
        if let Some(subject) = &mut self.subject {
            InGroup(name).add_to(subject);
        }
        self
    }

    pub(crate) fn is(&self, defect: Defect) -> bool {
        self.defect == Some(defect)
    }
}

/// The result of one check. The error is boxed so that the result is only one word in size.
pub(crate) type Check = Result<(), Box<Broken>>;

/// The result of a check, with the defect that it has looked for.
#[cfg(feature = "runtime")]
pub(crate) type Checked = (Defect, Check);

/// Returns a violation of `oracle` at `node`.
#[cold]
pub(crate) fn broken(oracle: OracleId, node: impl Into<Option<NodeId>>, details: Details) -> Check {
    Err(Broken::new(Rule::of(oracle), None, node.into(), details))
}
