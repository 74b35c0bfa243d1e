//! The `version-compatibility` check: in a cluster of mixed protocol versions, a node respects the
//! limits of each version.

use raft_core::EntryKind;

use crate::{
    oracle::{About, Check, Cluster, Defect},
    process::{Entry, MessageLabel},
    schedule::strike::Demand,
};

/// Checks that node `n`, which runs protocol version `level`, supports the kind of an entry that it
/// applies.
pub(crate) fn on_applying(
    cluster: &impl Cluster,
    n: usize,
    entry: &Entry,
    level: Option<u8>,
) -> Check {
    let Some(level) = level.filter(|level| !EntryKind(entry.kind).is_known(*level)) else {
        return Ok(());
    };

    let id = cluster.node(n).id;
    let index = entry.position.index;
    let kind = entry.kind;
    Defect::UnsupportedEntryApplied.at(
        id,
        format!(
            "{id} applied entry {index} of kind {kind}, which its protocol level {level} does not \
             support"
        )
        .about(&[&id, &index]),
    )
}

/// A vote request that follows a leadership transfer must say so, or voters that have promised
/// their vote to the old leader ignore it. An older wire version has no field for that.
pub(crate) fn on_first_contact(
    cluster: &impl Cluster,
    n: usize,
    to: usize,
    label: &MessageLabel,
    version: u8,
    common: u8,
) -> Check {
    if version >= common || label.authority.is_none() || !cluster.demands(Demand::Promptness) {
        return Ok(());
    }

    let id = cluster.node(n).id;
    let to = cluster.node(to).id;
    let term = label.term;
    Defect::VersionTooOld.at(
        id,
        format!(
            "{id} requested the vote of {to} for term {term} in version {version}, which cannot \
             mark a leadership transfer, although both nodes support version {common}"
        )
        .about(&[&id, &to, &term]),
    )
}
