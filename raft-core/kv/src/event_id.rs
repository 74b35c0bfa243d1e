//! The id from which a watch resumes.

use std::{fmt, str::FromStr};

use raft_core::ClusterId;

use crate::machine::{Gap, Position};

/// A position in the changes of one cluster, written as `POSITION@CLUSTER`. A bare revision and the ids of
/// earlier releases name no cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventId {
    pub(crate) position: Position,
    pub(crate) cluster: Option<ClusterId>,
}

impl EventId {
    /// Returns the id of another position in the same cluster.
    pub(crate) const fn at(self, position: Position) -> Self {
        Self { position, ..self }
    }

    /// Returns this id as one of `cluster`, unless it belongs to another.
    pub(crate) fn within(self, cluster: Option<ClusterId>) -> Result<Self, Gap> {
        if self.cluster.is_some() && self.cluster != cluster {
            return Err(Gap::UnknownPosition);
        }
        Ok(Self { cluster, ..self })
    }
}

impl From<Position> for EventId {
    fn from(position: Position) -> Self {
        Self { position, cluster: None }
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.position.fmt(f)?;
        self.cluster.map_or(Ok(()), |cluster| write!(f, "@{:x}", cluster.0))
    }
}

impl FromStr for EventId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let cluster = text.split_once('@').map(|(_, digits)| u64::from_str_radix(digits, 16));
        let cluster = cluster.transpose().or(Err("pass the id of an event unchanged"))?;
        Ok(Self { position: text.parse()?, cluster: cluster.map(ClusterId) })
    }
}
