//! Faults that name "the leader" instead of a node id.
//!
//! In a file, a fault other than `unlike` accepts the string `"leader"` in place of any node id. In
//! memory that is the id [`Fault::LEADER`], which the simulator replaces when the fault starts.

use core::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::{Fault, Operation, plan::AxisId};

const LEADER_NAME: &str = "leader";

impl Fault {
    /// The node id that means "the node that leads when the fault starts". It is written as
    /// `"leader"`. If no node leads at that time, the fault is counted as not applied.
    pub const LEADER: u64 = u64::from_be_bytes(*b"\0\0leader");

    /// Returns this fault with [`Fault::LEADER`] replaced by `leader`, or `None` if the fault names
    /// the leader and there is none.
    #[doc(hidden)]
    pub fn aimed_at(&self, leader: Option<u64>) -> Option<Self> {
        let mut aimed = self.clone();
        aim(aimed.nodes_mut(), leader)?;
        Some(aimed)
    }

    /// Returns every node id that this fault names, except that of [`Fault::Unlike`].
    #[doc(hidden)]
    pub fn nodes(&self) -> Vec<u64> {
        self.clone().nodes_mut().into_iter().map(|node| *node).collect()
    }

    fn nodes_mut(&mut self) -> Vec<&mut u64> {
        match self {
            Self::Cut { links, .. } => links.iter_mut().flat_map(|(a, b)| [a, b]).collect(),
            Self::Clog { from, to, .. } => vec![from, to],
            Self::PowerLoss { nodes, .. } | Self::LoseMajority { nodes, .. } => {
                nodes.iter_mut().collect()
            }
            Self::Operate { node, what } | Self::Upkeep { node, what } => {
                what.nodes_mut().into_iter().chain([node]).collect()
            }
            Self::Kill { node, .. }
            | Self::Pause { node, .. }
            | Self::Relevel { node, .. }
            | Self::LoseDisk { node }
            | Self::AtMoment { node, .. }
            | Self::Hang { node, .. }
            | Self::BreakMachine { node, .. }
            | Self::WipeRemoved { node }
            | Self::Incident { node, .. } => vec![node],
            _ => Vec::new(),
        }
    }

    /// Returns the kind of fault under which this fault is counted if there is no leader to hit.
    #[doc(hidden)]
    pub fn axis_if_missed(&self) -> AxisId {
        match self {
            Self::Cut { .. } => AxisId::Partition,
            Self::Clog { .. } => AxisId::Clog,
            Self::PowerLoss { .. } => AxisId::PowerLoss,
            Self::Pause { .. } => AxisId::Pause,
            Self::Operate { what, .. } | Self::Upkeep { what, .. } => what.axis(),
            Self::Relevel { .. } => AxisId::MixedVersions,
            Self::LoseDisk { .. } | Self::WipeRemoved { .. } => AxisId::Replace,
            Self::LoseMajority { .. } => AxisId::Recovery,
            Self::Hang { .. } => AxisId::DiskLatency,
            Self::BreakMachine { .. } => AxisId::Poison,
            Self::Incident { what, .. } => what.axis(),
            _ => AxisId::Crash,
        }
    }
}

impl Operation {
    /// Returns this request with [`Fault::LEADER`] replaced by `leader`, or `None` if the request
    /// names the leader and there is none.
    pub(crate) fn aimed_at(&self, leader: Option<u64>) -> Option<Self> {
        let mut aimed = self.clone();
        aim(aimed.nodes_mut(), leader)?;
        Some(aimed)
    }

    /// Returns every node id that this request names.
    #[doc(hidden)]
    pub fn nodes(&self) -> Vec<u64> {
        self.clone().nodes_mut().into_iter().map(|node| *node).collect()
    }

    fn nodes_mut(&mut self) -> Vec<&mut u64> {
        match self {
            Self::AddLearner { member, .. }
            | Self::AddVoter { member, .. }
            | Self::Promote { member }
            | Self::PromoteNow { member }
            | Self::Demote { member }
            | Self::Remove { member }
            | Self::ToWitness { member }
            | Self::Transfer { to: member, .. }
            | Self::Unreachable { peer: member } => vec![member],
            Self::ReplaceVoters { voters, .. } => voters.iter_mut().collect(),
            Self::Conditional { what, .. } => what.nodes_mut(),
            _ => Vec::new(),
        }
    }
}

fn aim(nodes: Vec<&mut u64>, leader: Option<u64>) -> Option<()> {
    for node in nodes.into_iter().filter(|node| **node == Fault::LEADER) {
        *node = leader?;
    }
    Some(())
}

/// A node id as it is written in a file.
pub(super) struct Target(u64);

impl Serialize for Target {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Fault::LEADER => serializer.serialize_str(LEADER_NAME),
            node => serializer.serialize_u64(node),
        }
    }
}

impl<'de> Deserialize<'de> for Target {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TargetVisitor)
    }
}

struct TargetVisitor;

impl de::Visitor<'_> for TargetVisitor {
    type Value = Target;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a node id or {LEADER_NAME:?}")
    }

    fn visit_u64<E: de::Error>(self, node: u64) -> Result<Target, E> {
        Ok(Target(node))
    }

    fn visit_i64<E: de::Error>(self, node: i64) -> Result<Target, E> {
        let negative = |_| E::invalid_value(de::Unexpected::Signed(node), &self);
        u64::try_from(node).map(Target).map_err(negative)
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Target, E> {
        match name {
            LEADER_NAME => Ok(Target(Fault::LEADER)),
            _ => Err(E::invalid_type(de::Unexpected::Str(name), &self)),
        }
    }
}

/// The type of a field that holds node ids, for `#[serde(with = "target")]`.
pub(super) trait Nodes {
    type Written: Serialize + de::DeserializeOwned;

    fn written(&self) -> Self::Written;
    fn read(written: Self::Written) -> Self;
}

impl Nodes for u64 {
    type Written = Target;

    fn written(&self) -> Target {
        Target(*self)
    }

    fn read(written: Target) -> Self {
        written.0
    }
}

impl Nodes for (u64, u64) {
    type Written = (Target, Target);

    fn written(&self) -> Self::Written {
        (Target(self.0), Target(self.1))
    }

    fn read((from, to): Self::Written) -> Self {
        (from.0, to.0)
    }
}

impl<T: Nodes> Nodes for Vec<T> {
    type Written = Vec<T::Written>;

    fn written(&self) -> Self::Written {
        self.iter().map(T::written).collect()
    }

    fn read(written: Self::Written) -> Self {
        written.into_iter().map(T::read).collect()
    }
}

pub(super) fn serialize<T: Nodes, S: Serializer>(nodes: &T, to: S) -> Result<S::Ok, S::Error> {
    nodes.written().serialize(to)
}

pub(super) fn deserialize<'de, T: Nodes, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    T::Written::deserialize(from).map(T::read)
}
