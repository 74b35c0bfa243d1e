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
#[doc(hidden)]
pub mod goals;
#[cfg(feature = "runtime")]
#[doc(hidden)]
pub mod groups;
#[cfg(feature = "runtime")]
#[doc(hidden)]
pub mod hung_leader;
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
#[doc(hidden)]
pub mod servers;
mod steps;
mod strictness;
mod summary;
#[cfg(test)]
mod testkit;
mod topics;

pub use observation::{Observation, Phase, Published};
pub use panel::{OracleSetup, Oracles};
use raft_core::NodeId;
pub use rule::Rule;

pub(crate) use self::{
    cluster::{Cluster, NodeFaults, NodeState, PendingRequest, RequestKind},
    fact::Fact,
    liveness::{healthy::LeaderInTerm, progress_under_faults::Progress, stall::Stall},
    monitors::Monitors,
    rule::RuleSet,
    safety::{
        linearizable::{Linearizability, check as check_history},
        restart::compare as compare_restart,
    },
};
#[doc(hidden)]
pub use self::{defect::Defect, strictness::Strictness};
pub(crate) use crate::subject::Key;
#[doc(hidden)]
pub use crate::subject::{About, Cause, Details, Op, Subject};
#[cfg(feature = "runtime")]
#[doc(hidden)]
pub use crate::subject::{InGroup, Part};
use crate::units::Ns;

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
    /// The rule that was broken.
    pub rule: Rule,
    /// The number of the event at which the violation was detected.
    pub event: u64,
    /// The simulated time of that event, in nanoseconds.
    pub at: Ns,
    /// The node at which the violation was detected, if it concerns a single node.
    pub node: Option<NodeId>,
    /// A sentence that describes the violation and the observed values.
    pub reason: String,
    #[doc(hidden)]
    pub defect: Option<Defect>,
    #[doc(hidden)]
    pub cause: Option<Cause>,
}

/// A violation that an oracle has found, before the event number and time are added.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Broken {
    pub(crate) rule: Rule,
    defect: Option<Defect>,
    pub(crate) node: Option<NodeId>,
    pub reason: String,
    pub(crate) subject: Box<Subject>,
    cause: Option<Cause>,
}

impl Broken {
    fn new(
        rule: Rule,
        defect: Option<Defect>,
        node: Option<NodeId>,
        details: Details,
    ) -> Box<Self> {
        let Details { text, mut subject, cause } = details;
        subject.topics.extend(rule.topics());
        subject.topics.extend(defect.map_or(&[][..], Defect::topics));
        if subject.nodes.is_empty() {
            subject.nodes.extend(node.map(|node| node.0));
        }
        Box::new(Self { rule, defect, node, reason: text, subject, cause })
    }

    /// Returns the public form of this violation, which was found in `event` at time `at`.
    pub fn violation(&self, event: u64, at: Ns) -> Violation {
        let Self { rule, defect, node, .. } = *self;
        Violation {
            rule,
            event,
            at,
            node,
            reason: self.reason.clone(),
            defect,
            cause: self.cause.clone(),
        }
    }

    /// States that the violation occurred in the named group `name`.
    #[cfg(feature = "runtime")]
    pub fn in_group(mut self: Box<Self>, name: &str) -> Box<Self> {
        InGroup(name).add_to(&mut self.subject);
        self
    }

    pub(crate) fn is(&self, defect: Defect) -> bool {
        self.defect == Some(defect)
    }
}

/// The result of one check. The error is boxed so that the result is only one word in size.
#[doc(hidden)]
pub type Check = Result<(), Box<Broken>>;

/// The result of a check, with the defect that it has looked for.
#[cfg(feature = "embed")]
#[doc(hidden)]
pub type Checked = (Defect, Check);

/// Returns a violation of `rule` at `node`. `name` tells this check from the others of the rule, unless
/// `details` state a cause.
#[cold]
pub(crate) fn broken(
    rule: Rule,
    name: &'static str,
    node: impl Into<Option<NodeId>>,
    mut details: Details,
) -> Check {
    details.cause.get_or_insert(Cause::Named(name));
    Err(Broken::new(rule, None, node.into(), details))
}
