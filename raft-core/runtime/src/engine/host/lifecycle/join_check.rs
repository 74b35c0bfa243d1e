//! The check that a server's data belongs to the cluster that the server is told to join.
//!
//! A server may have data from elsewhere, for example because it once ran alone by mistake. Its replicas
//! therefore do not run until one of the addresses to join has responded with the id of their cluster. The
//! host record remembers the addresses that have passed, so that the server keeps working when they have
//! become unreachable or have been reused.

use std::collections::BTreeMap;

use raft_core::{ClusterId, NodeId, client::protocol::Book};

use super::host_record::HostRecord;
use crate::engine::{ServerSettings, Start};

/// The server that has responded at an address and its cluster, or the reason why none has.
pub(in crate::engine) type Finding = Result<(NodeId, Option<ClusterId>), String>;

/// A check that has not passed yet.
pub(in crate::engine::host) struct JoinCheck {
    me: NodeId,
    /// The addresses to join, each with the reason why it has not confirmed the cluster.
    addresses: BTreeMap<String, String>,
    /// The configured peers other than this node.
    peers: Book,
    /// Whether the peers would bootstrap only together with this node.
    is_initial_member: bool,
}

impl JoinCheck {
    /// Returns the check that a server with the stored `record` needs. If it needs none, its addresses to
    /// join are added to `record`. The server `is_new` if it has never belonged to a cluster.
    pub(in crate::engine::host) fn new(
        own: &ServerSettings,
        record: &mut HostRecord,
        is_new: bool,
    ) -> Option<Self> {
        let addresses = own.join_addresses.iter().filter(|address| **address != own.advertise);
        let untried = |address: &String| (address.clone(), "no response yet".to_owned());
        let mut peers = own.peers.clone();
        peers.remove(&own.id);
        let check = Self {
            me: own.id,
            addresses: addresses.map(untried).collect(),
            peers,
            is_initial_member: own.start == Start::Bootstrap,
        };

        if check.addresses.is_empty() && !is_new {
            record.join_addresses.get_or_insert_default();
            None
        } else if is_new || check.has_passed_before(record) {
            check.pass(record);
            None
        } else {
            Some(check)
        }
    }

    fn has_passed_before(&self, record: &HostRecord) -> bool {
        let mut others = record.addresses.iter().filter(|(node, _)| **node != self.me);
        let Some(passed) = &record.join_addresses else {
            // A recovery or an older release has written the record, so only a cluster that has never had
            // another member is in doubt.
            let had_others = !record.removals.is_empty() || !record.replaced.is_empty();
            return others.next().is_some() || had_others || record.was_added;
        };

        let mut known = passed.iter().chain(others.map(|(_, address)| address));
        known.any(|address| self.addresses.contains_key(address))
    }

    pub(in crate::engine::host) fn pass(self, record: &mut HostRecord) {
        record.join_addresses = Some(self.addresses.into_keys().collect());
    }

    pub(in crate::engine::host) const fn peers(&self) -> &Book {
        &self.peers
    }

    /// Returns whether `finding` shows that an address to join belongs to the cluster `own`.
    pub(in crate::engine::host) fn is_confirmed_by(
        &mut self,
        address: &str,
        finding: Finding,
        own: Option<ClusterId>,
    ) -> bool {
        let Some(reason) = self.addresses.get_mut(address) else { return false };
        *reason = match finding {
            Ok((node, None)) => format!("{node} belongs to no cluster yet"),
            Ok((node, theirs)) if theirs != own => format!("{node} belongs to another cluster"),
            Ok((node, _)) if node == self.me => "it leads to this node".into(),
            Ok(_) => return true,
            Err(failure) => failure,
        };
        false
    }

    /// Returns whether the initial members have no other cluster, as when a cluster of one grows. A peer of
    /// another cluster cannot connect.
    pub(in crate::engine::host) fn has_no_rival(
        &self,
        is_connected: impl Fn(NodeId) -> bool,
    ) -> bool {
        self.is_initial_member && self.peers.keys().all(|peer| is_connected(*peer))
    }

    pub(in crate::engine::host) fn explain(&self) -> String {
        let reasons = self.addresses.iter().map(|(address, reason)| format!("{address}: {reason}"));
        format!(
            "this node has the data of a cluster, and serves nothing until an address to join responds \
             as part of that cluster ({}). To join another cluster, start this node on an empty \
             directory. To keep this data, correct the addresses or start the node without joining",
            reasons.collect::<Vec<_>>().join("; ")
        )
    }
}
