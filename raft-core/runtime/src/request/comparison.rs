//! The result of a comparison of replicas.

use std::fmt;

use raft_core::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

/// The result of [`Admin::compare`](crate::Admin::compare): the digest of each replica's state at one log index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Comparison {
    /// The index of the last entry that the compared states include.
    pub index: LogIndex,
    /// All members, in the order of their ids.
    pub replicas: Vec<ReplicaDigest>,
    /// The digest that more than half of the voters have, if there is one. A witness does not count
    /// as a voter here, but a voter that is down does.
    pub majority: Option<u64>,
    /// For the hosts of a [`Runtime`](crate::Runtime), the name and the comparison of each group. The other
    /// fields then concern the catalogue. A group whose comparison has failed has the index 0.
    #[serde(skip)]
    pub groups: Vec<(String, Self)>,
}

/// One member in a [`Comparison`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaDigest {
    /// The id of the member.
    pub id: NodeId,
    /// The digest of the member's state, or the reason why the member was not compared.
    pub digest: Result<u64, NotCompared>,
}

/// The reason why a member has no digest in a [`Comparison`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NotCompared {
    /// The member is a witness, which has no state.
    Witness,
    /// The member does not respond to the leader.
    Unreachable,
    /// The member's server responds, but its replica is not open, is damaged or is still empty.
    NotRunning,
    /// The member runs a release of this library that cannot compare replicas, or cannot check a
    /// digest that no other member has.
    OlderRelease,
    /// The member's code has another [`Machine::VERSION`](crate::Machine::VERSION) than
    /// that of the compared members, so an equal state could have another digest.
    OtherCode,
    /// The member's state machine has stopped.
    Stopped,
    /// The member has passed the index without a digest, for example by loading a snapshot.
    Missed,
    /// The member took far longer than the others, or is still busy with an earlier comparison.
    Late,
    /// Computing the digest has failed or panicked, or a reload changes the digest. Contains the cause.
    Failed(String),
}

impl Comparison {
    /// Returns whether any two replicas have different states, here or in one of the groups.
    #[must_use]
    pub fn has_difference(&self) -> bool {
        let mut digests = self.replicas.iter().filter_map(|replica| replica.digest.as_ref().ok());
        let first = digests.next();
        digests.any(|digest| Some(digest) != first)
            || self.groups.iter().any(|(_, group)| group.has_difference())
    }

    /// Returns whether every member except the witnesses was compared, here and in all groups.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let is_compared =
            |replica: &ReplicaDigest| matches!(replica.digest, Ok(_) | Err(NotCompared::Witness));
        self.replicas.iter().all(is_compared)
            && self.groups.iter().all(|(_, group)| group.is_complete())
    }

    /// Returns the members whose state differs from that of the majority. Without a majority, the
    /// list is empty even if the replicas [differ](Self::has_difference).
    #[must_use]
    pub fn diverged(&self) -> Vec<NodeId> {
        let Some(majority) = self.majority else { return Vec::new() };
        let differs = |replica: &&ReplicaDigest| {
            replica.digest.as_ref().is_ok_and(|digest| *digest != majority)
        };
        self.replicas.iter().filter(differs).map(|replica| replica.id).collect()
    }
}

impl fmt::Display for Comparison {
    /// Writes the conclusion in the first line, and then one line for each member. Of the groups, only those
    /// that differ or are incomplete get lines of their own.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let diverged = self.diverged();
        let conclusion = if self.groups.iter().any(|(_, group)| group.has_difference()) {
            "the replicas of a group differ"
        } else if !diverged.is_empty() {
            "the replicas differ"
        } else if self.has_difference() {
            "the replicas differ, and no state has a majority"
        } else if self.is_complete() {
            "all replicas agree"
        } else {
            "no difference was found, but some replicas were not compared"
        };
        write!(f, "at index {}, {conclusion}", self.index)?;

        for ReplicaDigest { id, digest } in &self.replicas {
            match digest {
                Ok(digest) if diverged.contains(id) => {
                    write!(f, "\n{id}: {digest:016x}, which differs from the majority")?;
                }
                Ok(digest) => write!(f, "\n{id}: {digest:016x}")?,
                Err(reason) => write!(f, "\n{id}: not compared, because {reason}")?,
            }
        }

        let mut agreeing = self.groups.len();
        for (name, group) in &self.groups {
            if group.has_difference() || !group.is_complete() {
                agreeing -= 1;
                write!(f, "\nin the group `{name}`, {group}")?;
            }
        }
        if !self.groups.is_empty() {
            write!(f, "\nall replicas agree in {agreeing} of {} groups", self.groups.len())?;
        }
        Ok(())
    }
}

impl fmt::Display for NotCompared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Witness => "it is a witness",
            Self::Unreachable => "it does not respond to the leader",
            Self::NotRunning => "its replica is not open, is damaged or is still empty",
            Self::OlderRelease => "it runs an older release of the library",
            Self::OtherCode => "its state machine has another version",
            Self::Stopped => "its state machine has stopped",
            Self::Missed => "it passed the index without a digest, for example by a snapshot",
            Self::Late => "it did not finish in time",
            Self::Failed(reason) => return write!(f, "its digest failed: {reason}"),
        })
    }
}
