//! The catalogue of named groups, which the group of all hosts replicates.
//!
//! The catalogue knows every replica that may hold data of a group, because an empty replica commits
//! itself to the group's row before it accepts anything. A group is created only if it has no row, and
//! a row ends only when those replicas are deleted. A name therefore never has two histories.
//!
//! A group's own log remains the authority on its members, and a group that exists never waits for the
//! catalogue. All types here are stored, so `docs/reference/data-directory.md` specifies them.

mod describe;
mod history;
mod machine;
mod placement;
mod row;
mod start;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{GroupId, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use self::placement::Preference;
pub(super) use self::{
    history::History,
    row::{Change, Holder, Phase, Plan, Row},
    start::VersionRaise,
};
pub(crate) use self::{machine::SharedCatalogue, placement::Placement};

/// A command of the catalogue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Update {
    /// States that the cluster is new, so that no host has replicas to register.
    Begin,
    /// The changes of one host, and the members of the cluster as its leader has known them.
    Batch { batch: Batch, hosts: Vec<NodeId> },
    /// Makes hosts create the group, or open it by themselves if it exists.
    ///
    /// This is not a change in a batch, because a host repeats its batch even after it has lost the
    /// leadership, and could then create a group that has been deleted since the request.
    Place { id: GroupId, name: String, placement: Placement },
    /// Replaces the preferred hosts.
    Prefer(Vec<NodeId>),
}

/// Changes that one host proposes together.
///
/// A batch takes effect only directly after the batch `previous`. The changes of a host are therefore
/// applied once and in order, however often they are repeated and however long they are delayed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Batch {
    pub(super) host: NodeId,
    pub(super) previous: u64,
    /// A random number that identifies this batch.
    pub(super) id: u64,
    /// Whether the catalogue knows all of the host's replicas after this batch.
    pub(super) registers: bool,
    pub(super) changes: Vec<(GroupId, Change)>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Catalogue {
    rows: BTreeMap<GroupId, Row>,
    /// The id of the latest batch of each host.
    batches: BTreeMap<NodeId, u64>,
    /// The hosts that have registered the replicas that are older than the catalogue. The set is
    /// cleared once all hosts have registered.
    registered: BTreeSet<NodeId>,
    /// Whether all hosts have registered. Until then, a group without a row may still exist.
    is_complete: bool,
    /// The hosts as of the latest batch.
    hosts: Vec<NodeId>,
    /// Stored among the [`placement::Additions`].
    #[serde(skip)]
    preference: Preference,
}

/// The circumstances of a change.
struct Context<'a> {
    host: NodeId,
    hosts: &'a [NodeId],
    index: LogIndex,
    may_create: bool,
}

impl Catalogue {
    pub(super) fn row(&self, id: GroupId) -> Option<&Row> {
        self.rows.get(&id)
    }

    pub(super) const fn rows(&self) -> &BTreeMap<GroupId, Row> {
        &self.rows
    }

    pub(super) fn latest_batch(&self, host: NodeId) -> u64 {
        self.batches.get(&host).copied().unwrap_or_default()
    }

    pub(super) fn hosts(&self) -> &[NodeId] {
        &self.hosts
    }

    pub(super) const fn preference(&self) -> &Preference {
        &self.preference
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) fn has_registered(&self, host: NodeId) -> bool {
        self.is_complete || self.registered.contains(&host)
    }

    /// Applies the entry at `index`, and adds the groups whose rows have changed to `changed`.
    fn apply(&mut self, index: LogIndex, update: Update, changed: &mut BTreeSet<GroupId>) {
        match update {
            Update::Begin => self.is_complete = true,
            Update::Batch { batch, hosts } => self.apply_batch(index, batch, &hosts, changed),
            Update::Place { id, name, placement } => {
                self.place(index, id, &name, placement);
                changed.insert(id);
            }
            Update::Prefer(hosts) => self.preference = Preference { hosts, index },
        }
    }

    fn apply_batch(
        &mut self,
        index: LogIndex,
        batch: Batch,
        hosts: &[NodeId],
        changed: &mut BTreeSet<GroupId>,
    ) {
        if batch.previous != self.latest_batch(batch.host) {
            return;
        }
        self.batches.insert(batch.host, batch.id);

        if hosts != self.hosts {
            self.hosts = hosts.to_vec();
            self.forget_removed_hosts(changed);
        }

        let context = Context { host: batch.host, hosts, index, may_create: self.is_complete };
        for (id, change) in batch.changes {
            let before = self.rows.remove(&id);
            let after = change.apply(before.clone(), &context);
            if let Some((before, after)) = before.as_ref().zip(after.as_ref()) {
                assert!(after.generation >= before.generation, "generations only grow");
                assert!(
                    !before.is_live() || after.generation == before.generation,
                    "a live group is never replaced"
                );
            }
            if after != before {
                changed.insert(id);
            }
            if let Some(row) = after {
                self.rows.insert(id, row);
            }
        }

        if batch.registers && !self.is_complete {
            self.registered.insert(batch.host);
        }
        if hosts.iter().all(|host| self.has_registered(*host)) {
            self.is_complete = true;
            self.registered.clear();
        }
    }

    /// A removed host cannot report that it has deleted its replicas.
    fn forget_removed_hosts(&mut self, changed: &mut BTreeSet<GroupId>) {
        self.rows.retain(|id, row| {
            let holders = row.holders.len();
            let is_needed = row.forget_removed_hosts(&self.hosts);
            if row.holders.len() != holders {
                changed.insert(*id);
            }
            is_needed
        });
    }
}
