//! How the initial members of a group compare their types before they create it.
//!
//! The group's row has the digest of each member's schema, so equal schemas need no message. Otherwise
//! a replica asks for the other schema, and adds its digest to its own plan if the types are compatible.
//! A member that is opened with other types after the row has become `Live` must compare them again.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;

use crate::engine::catalogue::{Phase, Plan, Row};

/// The results of comparing the schema of an empty replica with the latest one of each other host.
#[derive(Default)]
pub(super) struct Verdicts(BTreeMap<NodeId, Verdict>);

struct Verdict {
    digest: u64,
    conflict: Option<String>,
}

impl Verdicts {
    pub(super) fn record(&mut self, host: NodeId, digest: u64, conflict: Option<String>) {
        self.0.insert(host, Verdict { digest, conflict });
    }

    /// Returns the digests of the compatible schemas.
    pub(super) fn compatible(&self) -> BTreeSet<u64> {
        let compatible = self.0.values().filter(|verdict| verdict.conflict.is_none());
        compatible.map(|verdict| verdict.digest).collect()
    }

    /// Returns why the schema with this `digest` is incompatible, if that is known.
    pub(super) fn conflict(&self, digest: u64) -> Option<&str> {
        self.0.values().find(|verdict| verdict.digest == digest)?.conflict.as_deref()
    }

    /// Returns the initial members of `row` whose types the replica with `plan` on the host `me` has yet
    /// to accept.
    pub(super) fn hosts_to_compare(&self, row: &Row, me: NodeId, plan: &Plan) -> Vec<NodeId> {
        let mut hosts: Vec<NodeId> = match &row.phase {
            Phase::Creating(plans) => {
                let differs = |host: &NodeId| {
                    plans.get(host).is_some_and(|other| !plan.accepts_types_of(other))
                };
                plan.members.iter().copied().filter(differs).collect()
            }
            Phase::Live { initial, schemas } if !schemas.contains(&plan.schema) => {
                // The successor of a lost replica compares its types when it joins.
                let remaining = initial.iter().filter(|(host, incarnation)| {
                    row.holder(*host, *incarnation).is_some_and(|holder| !holder.is_lost)
                });
                remaining.map(|(host, _)| *host).filter(|host| !self.accepts(*host)).collect()
            }
            Phase::Live { .. } | Phase::Deleted => Vec::new(),
        };

        hosts.retain(|host| *host != me);
        hosts
    }

    fn accepts(&self, host: NodeId) -> bool {
        self.0.get(&host).is_some_and(|verdict| verdict.conflict.is_none())
    }
}
