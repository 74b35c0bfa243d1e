//! How an empty replica compares its types with those of the other replicas before it becomes a member.
//!
//! A joining replica gets the schema of a member. For a creation, the group's row has the digest of each
//! initial member's schema, so equal schemas need no message. Otherwise a replica asks for the other
//! schema, and adds its digest to its own plan if the types are compatible.
//!
//! A member that is opened with other types after the row has become `Live` must compare them again.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{ClusterId, NodeId, rsm::Adoption};

use super::{Io, entrance::Entrance, member::Member};
use crate::{
    Error,
    engine::{
        catalogue::{Phase, Plan, Row},
        network::routed::GroupSignal,
    },
    schema,
};

/// The results of comparing the schema of an empty replica with the latest one of each other host.
#[derive(Default)]
pub(super) struct Verdicts(BTreeMap<NodeId, Verdict>);

struct Verdict {
    digest: u64,
    version: Option<u32>,
    conflict: Option<String>,
}

impl Verdicts {
    fn record(&mut self, host: NodeId, stated: &[u8], conflict: Option<String>) {
        let version = schema::version_with_rules(stated);
        self.0.insert(host, Verdict { digest: schema::digest(&stated), version, conflict });
    }

    /// Returns the application version of the schema with this `digest`, if it is known.
    fn version(&self, digest: u64) -> Option<u32> {
        self.0.values().find(|verdict| verdict.digest == digest)?.version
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
    fn hosts_to_compare(&self, row: &Row, me: NodeId, plan: &Plan) -> Vec<NodeId> {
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

impl Member {
    /// Returns the initial members of `row` whose types this replica must accept before it bootstraps.
    pub(super) fn hosts_to_compare(&self, row: &Row, io: &Io<'_>) -> Vec<NodeId> {
        let Entrance::Outside(application) = &self.entrance else { return Vec::new() };
        let mut hosts = application.verdicts.hosts_to_compare(row, io.hosts.id(), &self.plan(io));

        hosts.retain(|host| io.hosts.configuration_in_force_ref().is_member(*host));
        hosts
    }

    /// Returns the newest application version that all initial members are known to have.
    pub(super) fn common_version(&self, io: &Io<'_>) -> u32 {
        let first = Adoption::EXISTING.version;
        let (Entrance::Outside(application), Some(Row { phase: Phase::Live { schemas, .. }, .. })) =
            (&self.entrance, &io.shared.registrar.row(self.id))
        else {
            return first;
        };

        let own = self.plan(io).schema;
        let others = schemas.iter().filter(|digest| **digest != own);
        let versions = others.map(|digest| application.verdicts.version(*digest).unwrap_or(first));
        versions.fold(self.replica.group.version(), u32::min)
    }

    pub(super) fn ask_for_schemas(&self, hosts: &[NodeId], io: &mut Io<'_>) {
        for host in hosts {
            io.signal(*host, self.id, GroupSignal::Inquiry(self.replica.incarnation()));
        }
    }

    /// Tells the empty replica on the host `to` which types this replica has.
    pub(super) fn state_schema(&self, to: NodeId, io: &mut Io<'_>) {
        let cluster = self.replica.node().origin().cluster;
        io.signal(to, self.id, GroupSignal::Schema(self.replica.group.stated_schema(), cluster));
    }

    /// Compares the types of a replica that is not a member yet with those on the host `from`, and
    /// stops it if it would misread the group that it joins.
    ///
    /// A replica of another `cluster` is left over from a deleted group, whose types do not matter.
    pub(super) fn on_schema(&mut self, from: NodeId, theirs: &[u8], cluster: ClusterId) {
        let own = match &mut self.entrance {
            Entrance::Done => return,
            // This only concerns a creation. An existing group sends its schema with an invitation.
            Entrance::Outside(application) => {
                let conflict = self.replica.group.peer_conflict(theirs);
                application.verdicts.record(from, theirs, conflict);
                return;
            }
            Entrance::Admitted(own, _) => *own,
            _ => self.replica.node().origin().cluster,
        };

        if [ClusterId(0), cluster].contains(&own)
            && let Some(conflict) = self.conflict_with(from, theirs)
        {
            self.entrance = Entrance::Barred(Box::new(conflict));
        }
    }

    /// Returns an error if this replica would misread the one on `host`, which has this `schema`.
    pub(super) fn conflict_with(&self, host: NodeId, schema: &[u8]) -> Option<Error> {
        let conflict = self.replica.group.peer_conflict(schema)?;
        Some(Error::Config(format!(
            "the group `{}` has incompatible types on {host}: {conflict}; open it with the same \
             state machine on all hosts",
            self.config.name
        )))
    }
}
