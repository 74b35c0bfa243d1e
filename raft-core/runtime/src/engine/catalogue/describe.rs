//! Describes the rows of the catalogue and their changes, for the decisions that quote them.

use std::{collections::BTreeMap, fmt};

use raft_core::NodeId;

use super::row::{Change, Holder, Phase, Row};
use crate::engine::{decision::list, network::frame::Seat};

const fn role(seat: Seat) -> &'static str {
    match seat {
        Seat { is_witness: true, .. } => "witness",
        Seat { is_voter: true, .. } => "voter",
        Seat { .. } => "learner",
    }
}

fn members(seats: &BTreeMap<NodeId, Seat>) -> String {
    let all: Vec<_> = seats.iter().map(|(node, seat)| format!("{} {node}", role(*seat))).collect();
    if all.is_empty() { "unknown".to_owned() } else { all.join(", ") }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let phase = match self.phase {
            Phase::Creating(_) => "being created",
            Phase::Live { .. } => "live",
            Phase::Deleted => "deleted",
        };
        write!(
            f,
            "generation {} is {phase}; members: {}; ",
            self.generation,
            members(&self.members)
        )?;

        let replicas: Vec<_> =
            self.holders.iter().map(|(host, it)| format!("{host}{it}")).collect();
        if replicas.is_empty() {
            return f.write_str("no replicas");
        }
        write!(f, "replicas on {}", replicas.join(", "))
    }
}

/// Lists everything that is unusual about the replica, in parentheses.
impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = [
            (self.is_invited(), "invited"),
            (self.is_doomed, "to be deleted"),
            (self.is_lost, "lost"),
            (self.is_given_up, "left out by a recovery"),
            (!self.predecessors.is_empty(), "succeeds a lost replica"),
        ];
        let set = flags.into_iter().filter(|(is_set, _)| *is_set);
        let mut parts: Vec<String> = set.map(|(_, text)| text.to_owned()).collect();
        parts.extend(self.claim.map(|seat| format!("is to become a {}", role(seat))));
        parts.extend(self.replaces.map(|member| format!("replaces {member}")));

        if parts.is_empty() { Ok(()) } else { write!(f, " ({})", parts.join(", ")) }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create { plan, .. } | Self::Offer { plan, .. } => {
                write!(f, "its empty replica offers to create the group on {}", list(&plan.members))
            }
            Self::Enter { claim: Some(seat), .. } => {
                write!(f, "its empty replica joins as a {}", role(*seat))
            }
            Self::Enter { claim: None, .. } => f.write_str("its empty replica joins"),
            Self::Settle(_) => f.write_str("its replica has its role"),
            Self::Adopt { .. } => f.write_str("it has a replica that is older than the catalogue"),
            Self::Doom(_) => f.write_str("it is about to delete its replica"),
            Self::Leave => f.write_str("it has deleted its replica"),
            Self::Members { index, members: seats, .. } => {
                write!(f, "the members at index {index} are {}", members(seats))
            }
            Self::Delete(generation) => write!(f, "an operator deletes generation {generation}"),
            Self::Reserve { .. } => f.write_str("the group may be created only from its backup"),
            Self::Invite { from, to, .. } => write!(f, "{to} is to get the role of {from}"),
            Self::Evict { host, .. } => write!(f, "{host} is to delete its replica"),
            Self::Lose(_) => f.write_str("it has lost its replica"),
            Self::Recover(_) => f.write_str("an operator has recovered its replica"),
            Self::Withdraw(_) => f.write_str("its replica was removed before it had its role"),
            Self::Excuse(absent) => write!(f, "the group need not wait for {}", list(absent)),
        }
    }
}
