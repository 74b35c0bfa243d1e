//! The configuration of a group: its members and their roles.

use alloc::{sync::Arc, vec::Vec};
use core::fmt;

use crate::{
    membership::seat::Seat,
    types::{Incarnation, LogIndex, Membership, NodeId, RecoveryEpoch},
};

/// The members of a group and their roles: voters, learners and witnesses.
///
/// A configuration is immutable and cheap to clone. During joint consensus it has two sets of
/// voters, called *halves*, and every decision needs a majority of both. The default value is the
/// *blank* configuration of a node that has not joined a group.
///
/// # Examples
///
/// ```
/// use raft_core::{Configuration, NodeId};
///
/// let configuration = Configuration::new([NodeId(3), NodeId(1), NodeId(2)])?;
/// assert_eq!(configuration.voters(), [NodeId(1), NodeId(2), NodeId(3)]);
/// assert!(!configuration.is_member(NodeId(4)));
/// # Ok::<(), raft_core::ConfigurationError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "ConfigurationParts", into = "ConfigurationParts"))]
pub struct Configuration {
    parts: Arc<ConfigurationParts>,
}

/// The fields of a [`Configuration`]. Each list of nodes must be in ascending order, without
/// duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ConfigurationParts {
    /// The voters. In a joint configuration, these are the new voters.
    pub voters: Vec<NodeId>,
    /// The old voters of a joint configuration. Empty if the configuration is not joint.
    pub outgoing: Vec<NodeId>,
    /// The members that receive the log but do not count towards quorums.
    pub learners: Vec<NodeId>,
    /// The old voters that become learners when the joint configuration is left.
    pub learners_next: Vec<NodeId>,
    /// The voters and learners that store no command payloads.
    pub witnesses: Vec<NodeId>,
    /// The disk incarnation of each member for which one is recorded. For other members, a node
    /// accepts the first incarnation that a voter reports, and the highest that a learner reports.
    pub incarnations: Vec<(NodeId, Incarnation)>,
    /// Whether the joint configuration remains until a `LeaveJoint` change, instead of being left
    /// automatically.
    pub explicit_leave: bool,
    /// The unsafe recoveries and forks that this group has gone through, oldest first, each with its
    /// log index.
    pub recoveries: Vec<(RecoveryEpoch, LogIndex)>,
}

/// Selects the active or the committed configuration of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ConfigLevel {
    /// The newest configuration in the log, committed or not. The node uses this one for quorums.
    InForce,
    /// The newest configuration that this node knows to be committed. Log truncation cannot undo
    /// it.
    Committed,
}

/// The error returned when member lists do not form a valid configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ConfigurationError {
    /// The configuration has no voters.
    NoVoters,
    /// The new or the old voter set has more than [`Configuration::VOTERS_MAX`] nodes.
    TooManyVoters {
        /// The number of voters in that set.
        given: usize,
    },
    /// There are more than [`Configuration::LEARNERS_MAX`] learners.
    TooManyLearners {
        /// The number of learners.
        given: usize,
    },
    /// This node appears twice in one list, or is out of ascending order.
    Duplicate(NodeId),
    /// This node is both a voter and a learner.
    VoterAndLearner(NodeId),
    /// This node is in `learners_next`, but is not an old voter that is losing its vote.
    NotLeaving(NodeId),
    /// This node is listed as a witness or with an incarnation, but is not a member.
    NotMember(NodeId),
    /// The new or the old voter set consists only of witnesses, which cannot lead.
    NoDataVoter,
    /// The configuration records more than [`Configuration::RECOVERIES_MAX`] unsafe recoveries.
    TooManyRecoveries,
}

impl fmt::Display for ConfigurationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoVoters => f.write_str("a configuration needs at least one voter"),
            Self::TooManyVoters { given } => write!(
                f,
                "the configuration has {given} voters, but at most {} are allowed",
                Configuration::VOTERS_MAX
            ),
            Self::TooManyLearners { given } => write!(
                f,
                "the configuration has {given} learners, but at most {} are allowed",
                Configuration::LEARNERS_MAX
            ),
            Self::Duplicate(node) => write!(
                f,
                "{node} is listed twice or out of order; list each node once, in ascending \
                 order"
            ),
            Self::VoterAndLearner(node) => {
                write!(f, "{node} is listed as both a voter and a learner; choose one")
            }
            Self::NotLeaving(node) => {
                write!(f, "{node} is listed in learners_next but is not an outgoing voter")
            }
            Self::NotMember(node) => write!(
                f,
                "{node} is listed as a witness or with an incarnation but is not a member"
            ),
            Self::NoDataVoter => f.write_str(
                "every voter is a witness; at least one voter must hold data to be able to lead",
            ),
            Self::TooManyRecoveries => f.write_str(
                "the configuration records too many unsafe recoveries; bootstrap a new group \
                 from a snapshot",
            ),
        }
    }
}

impl core::error::Error for ConfigurationError {}

impl Configuration {
    /// The maximum number of voters. In a joint configuration, the limit applies to each half.
    pub const VOTERS_MAX: usize = 9;
    /// The maximum number of learners.
    pub const LEARNERS_MAX: usize = 32;
    /// The maximum number of unsafe recoveries that a configuration can record. Further recoveries
    /// are rejected.
    pub const RECOVERIES_MAX: usize = 64;

    /// Creates a configuration whose only members are the given voters, in any order.
    ///
    /// # Errors
    /// Returns a [`ConfigurationError`] if there are no voters, too many, or duplicates.
    pub fn new(voters: impl IntoIterator<Item = NodeId>) -> Result<Self, ConfigurationError> {
        let mut voters: Vec<NodeId> = voters.into_iter().collect();
        voters.sort_unstable();
        Self::from_parts(ConfigurationParts { voters, ..ConfigurationParts::default() })
    }

    /// Creates a configuration whose only members are the given voters, in any order, each with the
    /// incarnation of its disk. A node that has the same id but a different incarnation cannot
    /// vote.
    ///
    /// # Errors
    /// Returns a [`ConfigurationError`] if there are no voters, too many, or duplicates.
    pub fn with_lives(
        voters: impl IntoIterator<Item = (NodeId, Incarnation)>,
    ) -> Result<Self, ConfigurationError> {
        let mut incarnations: Vec<(NodeId, Incarnation)> = voters.into_iter().collect();
        incarnations.sort_unstable();
        let voters = incarnations.iter().map(|(node, _)| *node).collect();
        Self::from_parts(ConfigurationParts {
            voters,
            incarnations,
            ..ConfigurationParts::default()
        })
    }

    /// Creates a configuration from its fields. Each list of nodes must be in ascending order.
    ///
    /// # Errors
    /// Returns a [`ConfigurationError`] if a list is unsorted or too long, or if the lists are
    /// inconsistent.
    pub fn from_parts(parts: ConfigurationParts) -> Result<Self, ConfigurationError> {
        check_parts(&parts)?;
        Ok(Self { parts: Arc::new(parts) })
    }

    /// Returns the fields of the configuration.
    #[must_use]
    pub fn parts(&self) -> &ConfigurationParts {
        &self.parts
    }

    /// Returns the voters in ascending order. In a joint configuration, these are the new voters.
    #[must_use]
    pub fn voters(&self) -> &[NodeId] {
        &self.parts.voters
    }

    /// Returns the old voters of a joint configuration in ascending order, or an empty slice if it
    /// is not joint.
    #[must_use]
    pub fn outgoing(&self) -> &[NodeId] {
        &self.parts.outgoing
    }

    /// Returns the learners in ascending order.
    #[must_use]
    pub fn learners(&self) -> &[NodeId] {
        &self.parts.learners
    }

    /// Returns whether this is a joint configuration, in which decisions need a majority of both
    /// the old and the new voters.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.parts.outgoing.is_empty()
    }

    /// Returns whether this is the empty configuration of a node that has not joined a group.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.parts.voters.is_empty()
    }

    /// Returns whether `node` is a voter. In a joint configuration, both old and new voters count.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        has(&self.parts.voters, node) || has(&self.parts.outgoing, node)
    }

    /// Returns whether `node` is a voter or a learner.
    #[must_use]
    pub fn is_member(&self, node: NodeId) -> bool {
        self.is_voter(node) || has(&self.parts.learners, node)
    }

    /// Returns whether `node` is a witness, which is a member that stores no command payloads.
    #[must_use]
    pub fn is_witness(&self, node: NodeId) -> bool {
        has(&self.parts.witnesses, node)
    }

    /// Returns the role of `node` in this configuration: `Removed` if it is not a member, or
    /// `Blank` if the configuration is empty.
    #[must_use]
    pub fn membership(&self, node: NodeId) -> Membership {
        if self.is_blank() {
            Membership::Blank
        } else if !self.is_member(node) {
            Membership::Removed
        } else if self.is_witness(node) {
            Membership::Witness
        } else if self.is_voter(node) {
            Membership::Voter
        } else {
            Membership::Learner
        }
    }

    /// Returns the disk incarnation recorded for `node`, or 0 if none is recorded.
    #[must_use]
    pub fn incarnation(&self, node: NodeId) -> Incarnation {
        let listed = &self.parts.incarnations;
        let at = listed.binary_search_by_key(&node, |(id, _)| *id);
        at.ok()
            .and_then(|at| listed.get(at))
            .map_or(Incarnation::NONE, |(_, incarnation)| *incarnation)
    }

    /// Returns all members in ascending order, without duplicates.
    #[must_use]
    pub fn members(&self) -> Vec<NodeId> {
        let parts = &*self.parts;
        let mut all: Vec<NodeId> = [&parts.voters, &parts.outgoing, &parts.learners]
            .into_iter()
            .flatten()
            .copied()
            .collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    pub(crate) fn seat(&self, node: NodeId) -> Seat {
        let parts = &*self.parts;
        Seat::new(
            has(&parts.voters, node),
            has(&parts.outgoing, node),
            has(&parts.learners, node),
            has(&parts.witnesses, node),
        )
    }
}

/// Returns whether the ascending `list` contains `node`.
pub(crate) fn has(list: &[NodeId], node: NodeId) -> bool {
    list.binary_search(&node).is_ok()
}

fn check_parts(parts: &ConfigurationParts) -> Result<(), ConfigurationError> {
    check_sizes(parts)?;

    let lists =
        [&parts.voters, &parts.outgoing, &parts.learners, &parts.learners_next, &parts.witnesses];
    for list in lists {
        check_ascending(list.iter().copied())?;
    }
    check_ascending(parts.incarnations.iter().map(|(node, _)| *node))?;

    check_roles(parts)
}

fn check_sizes(parts: &ConfigurationParts) -> Result<(), ConfigurationError> {
    if parts.voters.is_empty() {
        return Err(ConfigurationError::NoVoters);
    }
    for half in [&parts.voters, &parts.outgoing] {
        if half.len() > Configuration::VOTERS_MAX {
            return Err(ConfigurationError::TooManyVoters { given: half.len() });
        }
    }
    if parts.learners.len() > Configuration::LEARNERS_MAX {
        return Err(ConfigurationError::TooManyLearners { given: parts.learners.len() });
    }
    if parts.recoveries.len() > Configuration::RECOVERIES_MAX {
        return Err(ConfigurationError::TooManyRecoveries);
    }
    Ok(())
}

/// Checks that the lists, which must be sorted, give each node a consistent role.
fn check_roles(parts: &ConfigurationParts) -> Result<(), ConfigurationError> {
    let votes = |node| has(&parts.voters, node) || has(&parts.outgoing, node);
    if let Some(both) = parts.learners.iter().find(|node| votes(**node)) {
        return Err(ConfigurationError::VoterAndLearner(*both));
    }

    let leaves = |node| has(&parts.outgoing, node) && !has(&parts.voters, node);
    if let Some(stays) = parts.learners_next.iter().find(|node| !leaves(**node)) {
        return Err(ConfigurationError::NotLeaving(*stays));
    }

    let member = |node| votes(node) || has(&parts.learners, node);
    let named =
        parts.witnesses.iter().copied().chain(parts.incarnations.iter().map(|(node, _)| *node));
    if let Some(outsider) = named.into_iter().find(|node| !member(*node)) {
        return Err(ConfigurationError::NotMember(outsider));
    }

    let all_witnesses =
        |half: &[NodeId]| !half.is_empty() && half.iter().all(|node| has(&parts.witnesses, *node));
    if all_witnesses(&parts.voters) || all_witnesses(&parts.outgoing) {
        return Err(ConfigurationError::NoDataVoter);
    }
    Ok(())
}

fn check_ascending(list: impl Iterator<Item = NodeId>) -> Result<(), ConfigurationError> {
    let mut before: Option<NodeId> = None;
    for node in list {
        if before.is_some_and(|before| before >= node) {
            return Err(ConfigurationError::Duplicate(node));
        }
        before = Some(node);
    }
    Ok(())
}

impl TryFrom<ConfigurationParts> for Configuration {
    type Error = ConfigurationError;

    fn try_from(parts: ConfigurationParts) -> Result<Self, Self::Error> {
        if parts == ConfigurationParts::default() {
            return Ok(Self::default());
        }
        Self::from_parts(parts)
    }
}

impl From<Configuration> for ConfigurationParts {
    fn from(configuration: Configuration) -> Self {
        (*configuration.parts).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn invalid_voter_lists_are_rejected() {
        assert_eq!(Configuration::new([]), Err(ConfigurationError::NoVoters));
        assert_eq!(
            Configuration::new((1..=10).map(NodeId)),
            Err(ConfigurationError::TooManyVoters { given: 10 })
        );
        assert_eq!(
            Configuration::new([NodeId(3), NodeId(1), NodeId(3)]),
            Err(ConfigurationError::Duplicate(NodeId(3)))
        );

        let ok = Configuration::new([NodeId(3), NodeId(1)]).unwrap();
        assert_eq!(ok.voters(), [NodeId(1), NodeId(3)]);
        assert!(ok.is_voter(NodeId(3)) && !ok.is_voter(NodeId(2)));
    }

    #[test]
    fn each_relation_between_the_lists_is_checked() {
        let base = ConfigurationParts {
            voters: nodes(&[1, 2, 4]),
            outgoing: nodes(&[1, 2, 3]),
            learners: nodes(&[7]),
            learners_next: nodes(&[3]),
            witnesses: nodes(&[2]),
            ..ConfigurationParts::default()
        };
        let validate = |change: fn(&mut ConfigurationParts)| {
            let mut parts = base.clone();
            change(&mut parts);
            Configuration::from_parts(parts).map(|_| ())
        };

        assert_eq!(validate(|_| ()), Ok(()));
        let both = ConfigurationError::VoterAndLearner(NodeId(3));
        assert_eq!(validate(|parts| parts.learners = nodes(&[3])), Err(both));
        let stays = ConfigurationError::NotLeaving(NodeId(2));
        assert_eq!(validate(|parts| parts.learners_next = nodes(&[2])), Err(stays));
        let outsider = ConfigurationError::NotMember(NodeId(9));
        assert_eq!(validate(|parts| parts.witnesses = nodes(&[9])), Err(outsider));
        assert_eq!(
            validate(|parts| parts.incarnations = [(NodeId(9), Incarnation(1))].to_vec()),
            Err(outsider)
        );
        assert_eq!(
            validate(|parts| parts.witnesses = nodes(&[1, 2, 3])),
            Err(ConfigurationError::NoDataVoter)
        );
        assert_eq!(
            validate(|parts| parts.learners = (10..43).map(NodeId).collect()),
            Err(ConfigurationError::TooManyLearners { given: 33 })
        );
        assert_eq!(
            validate(|parts| parts.learners = nodes(&[8, 7])),
            Err(ConfigurationError::Duplicate(NodeId(7)))
        );
    }

    #[test]
    fn membership_returns_the_role_of_a_node() {
        let joint = Configuration::from_parts(ConfigurationParts {
            voters: nodes(&[1, 2, 4]),
            outgoing: nodes(&[1, 2, 3]),
            learners: nodes(&[7]),
            witnesses: nodes(&[2]),
            ..ConfigurationParts::default()
        })
        .unwrap();

        let membership = |id| joint.membership(NodeId(id));
        assert_eq!(membership(1), Membership::Voter);
        assert_eq!(membership(2), Membership::Witness);
        assert_eq!(membership(3), Membership::Voter);
        assert_eq!(membership(7), Membership::Learner);
        assert_eq!(membership(9), Membership::Removed);
        assert_eq!(Configuration::default().membership(NodeId(1)), Membership::Blank);
        assert_eq!(joint.members(), nodes(&[1, 2, 3, 4, 7]));
    }
}
