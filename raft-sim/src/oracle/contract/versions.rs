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
pub(crate) fn on_applying(c: &impl Cluster, n: usize, entry: &Entry, level: Option<u8>) -> Check {
    let Some(level) = level.filter(|level| !EntryKind(entry.kind).is_known(*level)) else {
        return Ok(());
    };
    let (id, index, kind) = (c.node(n).id, entry.position.index, entry.kind);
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
    c: &impl Cluster,
    n: usize,
    to: usize,
    label: &MessageLabel,
    version: u8,
    common: u8,
) -> Check {
    if version >= common || label.authority.is_none() || !c.demands(Demand::Promptness) {
        return Ok(());
    }
    let (id, to, term) = (c.node(n).id, c.node(to).id, label.term);
    Defect::VersionTooOld.at(
        id,
        format!(
            "{id} requested the vote of {to} for term {term} in version {version}, which cannot \
             mark a leadership transfer, although both nodes support version {common}"
        )
        .about(&[&id, &to, &term]),
    )
}
