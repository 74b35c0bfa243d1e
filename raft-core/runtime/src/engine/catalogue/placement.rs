//! The additions of [`HOSTS_VERSION`](crate::replicated::HOSTS_VERSION) to the catalogue: where groups are to
//! run, and where they are to be led.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{GroupId, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::{Catalogue, Phase, Row};

/// The order of `Runtime::create_group` for a group whose replicas the hosts open by themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placement {
    /// The hosts that are to create the group. They are of no importance once the group is live.
    pub(in crate::engine) members: Vec<NodeId>,
    /// The host that the caller has listed first.
    pub(in crate::engine) first: Option<NodeId>,
    pub(in crate::engine) idles: bool,
}

/// The hosts that an operator prefers as leaders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Preference {
    pub(in crate::engine) hosts: Vec<NodeId>,
    /// The index of the entry that has stated the preference.
    pub(in crate::engine) index: LogIndex,
}

/// The part of a snapshot that follows the fields of the first version.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Additions {
    rows: BTreeMap<GroupId, (Option<Placement>, BTreeSet<NodeId>)>,
    preference: Preference,
}

impl Catalogue {
    pub(super) fn additions(&self) -> Additions {
        let rows = self.rows.iter();
        let rows = rows.filter(|(_, row)| row.placement.is_some() || !row.awaited.is_empty());
        Additions {
            rows: rows
                .map(|(id, row)| (*id, (row.placement.clone(), row.awaited.clone())))
                .collect(),
            preference: self.preference.clone(),
        }
    }

    pub(super) fn restore_additions(&mut self, additions: Additions) {
        for (id, (placement, awaited)) in additions.rows {
            if let Some(row) = self.rows.get_mut(&id) {
                row.placement = placement;
                row.awaited = awaited;
            }
        }
        self.preference = additions.preference;
    }

    /// Applies the entry at `index`, which places the group `name`.
    pub(super) fn place(&mut self, index: LogIndex, id: GroupId, name: &str, placement: Placement) {
        if !self.is_complete {
            return;
        }

        let row = self.rows.entry(id).or_insert_with(|| Row::new(name, index));
        if row.has_ended() {
            row.begin_again(name, index);
        } else if row.name != name {
            return;
        }

        match row.phase {
            Phase::Creating(_) => {
                row.begin_attempt(index);
                row.placement = Some(placement);
            }
            Phase::Live { .. } => {
                row.placement.get_or_insert(placement);
                let missing = row.voters_without_replica();
                row.awaited.extend(missing);
            }
            Phase::Deleted => {}
        }
    }
}

impl Row {
    /// Returns whether `host` is to open the group by itself.
    pub(in crate::engine) fn expects(&self, host: NodeId) -> bool {
        self.placement.as_ref().is_some_and(|placement| match self.phase {
            Phase::Creating(_) => placement.members.contains(&host),
            Phase::Live { .. } => self.needs(host) || self.awaited.contains(&host),
            Phase::Deleted => false,
        })
    }

    /// Returns the voters that have deleted their replicas, and are not awaited yet.
    pub(in crate::engine) fn voters_without_replica(&self) -> Vec<NodeId> {
        let voters = self.members.iter().filter(|(_, seat)| seat.is_voter).map(|(host, _)| *host);
        voters
            .filter(|host| !self.holders.contains_key(host) && !self.awaited.contains(host))
            .collect()
    }
}
