//! Noticing that a server has created a second cluster by accident.
//!
//! A server whose volume is missing cannot tell that from its first start. The members of its real cluster
//! keep dialing it, though, and their greetings list an older disk under its id.

use raft_core::{Incarnation, Node, NodeId};

use crate::{
    Error,
    engine::{host::repair::damaged_server::creation_ms, network::frame::Greeting},
};

/// The age from which a cluster of several voters counts as intended. A forgotten server of its predecessor
/// must not be able to stop it.
const PROBATION_MS: u64 = 600_000;

/// Returns the sender of `theirs` if an older cluster of the same name still has `node` as a member, and the
/// new cluster is young or has no other voter. `own` is the greeting of `node`, whose cluster was created
/// without data.
pub(in crate::engine::host) fn find(
    node: &Node,
    own: &Greeting,
    theirs: &Greeting,
    unix_ms: u64,
) -> Option<NodeId> {
    let me = node.id();
    let disk = *own.hello.disks.get(&me)?;
    let is_young = unix_ms.saturating_sub(creation_ms(disk)) < PROBATION_MS;
    let is_in_doubt = is_young || node.configuration_in_force_ref().voters() == [me];

    let listed = *theirs.hello.disks.get(&me)?;
    let is_rival = theirs.hello.cluster == own.hello.cluster
        && theirs.cluster_id()? != own.cluster_id()?
        && listed != Incarnation(0)
        && creation_ms(listed) < creation_ms(disk);
    theirs.hello.node.filter(|sender| *sender != me && is_rival && is_in_doubt)
}

pub(in crate::engine::host) fn reason_to_stop(me: NodeId, rival: NodeId) -> Error {
    Error::Halted(format!(
        "this node has created a new, empty cluster, but {rival} belongs to an older one in which {me} has \
         another disk, so the data directory was probably missing. Start this node on its real directory, \
         or replace its disk as docs/operate/repair.md describes. To keep the new cluster instead, start this \
         node with --no-bootstrap or, for kv, with --id and without --new"
    ))
}
