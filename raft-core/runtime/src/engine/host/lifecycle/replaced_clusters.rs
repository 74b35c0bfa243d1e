//! The clusters that recoveries from a lost majority have replaced.
//!
//! A recovered cluster has a new id, so it ignores the members of the old one. Those could still
//! form a majority among themselves if they return. The new members therefore name the old cluster
//! in their greetings, and an old member stops when one of its peers' addresses responds that way.

use raft_core::{ClusterId, LogIndex, LogPosition, NodeId};
use serde::{Deserialize, Serialize};

#[cfg(feature = "io")]
use super::host_record::HostRecord;
use crate::{
    Error,
    engine::{
        host::connections::peers::Peers,
        network::{Failure, FailureKind, frame::Greeting},
    },
};

/// A cluster that a recovery has replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replaced {
    pub(crate) cluster: ClusterId,
    /// The survivor whose log was kept, and the end of that log.
    pub(crate) source: NodeId,
    pub(crate) kept: LogPosition,
    /// The members that are not in the new cluster.
    pub(crate) lost: Vec<NodeId>,
    pub(crate) gap: u64,
}

#[cfg(feature = "io")]
impl Replaced {
    /// The number of recoveries that a cluster remembers.
    const REMEMBERED: usize = 8;

    /// Returns the recovery that has created the cluster `own`, according to a host record.
    pub(crate) fn latest(record: &[u8], own: ClusterId) -> Option<Self> {
        let record = HostRecord::decode(record)?;
        record.replaced.into_iter().rfind(|replaced| replaced.cluster != own)
    }

    /// Returns the host record of a survivor after this recovery, given its record and its
    /// incarnation before.
    pub(crate) fn add_to(
        &self,
        record: Option<&[u8]>,
        members: &raft_core::Configuration,
        former: raft_core::Incarnation,
    ) -> bytes::Bytes {
        let record = record.and_then(HostRecord::decode).unwrap_or_default();
        let HostRecord {
            mut addresses,
            replicates_addresses,
            mut replaced,
            removals,
            incarnations,
            listed_hosts,
            ..
        } = record;

        addresses.retain(|node, _| members.is_member(*node));
        replaced.retain(|earlier| earlier.cluster != self.cluster);
        replaced.push(self.clone());
        replaced.drain(..replaced.len().saturating_sub(Self::REMEMBERED));

        let mut record = HostRecord {
            addresses,
            replicates_addresses,
            is_voter: true,
            replaced,
            removals,
            incarnations,
            listed_hosts,
            ..Default::default()
        };
        record.add_incarnation(former);
        record.encode()
    }
}

/// Returns the recovery by which the sender of `new` has replaced the cluster of `old`'s sender.
fn replacement<'a>(new: &'a Greeting, old: &Greeting) -> Option<&'a Replaced> {
    new.extension.replaced.iter().find(|replaced| Some(replaced.cluster) == old.cluster_id())
}

/// Copies the list of replaced clusters from a peer, so that later members also announce it.
pub(in crate::engine::host) fn learn_from_peers(
    known: &mut Vec<Replaced>,
    own: ClusterId,
    peers: &Peers,
) {
    // An interrupted recovery can leave a record that names the node's own cluster.
    known.retain(|replaced| replaced.cluster != own);

    let peers = peers.connected().map(|(_, greeting)| &greeting.extension);
    for peer in peers.filter(|peer| peer.cluster == own) {
        if peer.replaced.len() > known.len() {
            known.clone_from(&peer.replaced);
        }
    }
}

/// Returns the error with which this server must stop, if `theirs` shows that its cluster is replaced.
/// `log_end` is `None` if the server's data is corrupt.
pub(in crate::engine::host) fn reason_to_stop(
    own: &Greeting,
    theirs: &Greeting,
    log_end: Option<LogIndex>,
) -> Option<Error> {
    let replaced = replacement(theirs, own)?;
    let me = own.hello.node?;
    let peer = theirs.hello.node?;

    let kept = replaced.kept.index;
    let state = log_end.map_or("data is corrupt".into(), |end| format!("log ends at entry {end}"));
    let advice = if replaced.lost.contains(&me) || !theirs.hello.disks.contains_key(&me) {
        "If you need this node's data, take a backup of its directory. Then start it with --join in \
         an empty directory"
    } else {
        "The recovery has not converted this directory; stop the other survivors, and repeat the \
         command"
    };

    Some(Error::Halted(format!(
        "{peer} reports that a recovery has replaced this cluster and kept its log up to entry \
         {kept}; this node's {state}. {advice}"
    )))
}

/// Rejects a server of a cluster that this server's cluster has replaced.
pub(in crate::engine::host) fn check_peer(
    own: &Greeting,
    theirs: &Greeting,
) -> Result<(), Failure> {
    let Some(peer) = replacement(own, theirs).and(theirs.hello.node) else { return Ok(()) };
    let reason = format!(
        "{peer} still belongs to the cluster that a recovery has replaced; stop it, and start it \
         with --join in an empty directory"
    );
    Err(Failure::new(FailureKind::Foreign, reason))
}
