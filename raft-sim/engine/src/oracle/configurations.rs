//! The configuration entries that the nodes have written, from which the voters of each log follow.

use raft_core::{LogIndex, NodeId};

use super::mirrors::{NodeMirror, Quorum};
use crate::process::EntryId;

/// A configuration entry that some node has written.
#[derive(Clone, Debug)]
pub(super) struct WrittenConfiguration {
    pub(super) entry: EntryId,
    pub(super) quorum: Quorum,
    pub(super) voters: Vec<NodeId>,
    pub(super) outgoing: Vec<NodeId>,
}

/// All configuration entries of all logs, in ascending order of index.
#[derive(Clone, Debug, Default)]
pub(super) struct Configurations(Vec<WrittenConfiguration>);

impl Configurations {
    /// Records `written`, unless another node has written the same entry before.
    pub(super) fn insert(&mut self, written: WrittenConfiguration) {
        let index = written.entry.position.index;
        let at = self.0.partition_point(|known| known.entry.position.index < index);
        if !self.0[at..].iter().any(|known| known.entry == written.entry) {
            self.0.insert(at, written);
        }
    }

    /// Returns the newest configuration in the log of `node`. Returns `None` if there is none, or if
    /// the node uses a later one that it has not yet emitted for writing.
    pub(super) fn newest_in(&self, node: &NodeMirror) -> Option<&WrittenConfiguration> {
        let is_in_log = |written: &&WrittenConfiguration| {
            let entry = written.entry;
            let link = node.memory.link(entry.position.index);
            link.is_some_and(|link| link.hash == entry.hash && link.term == entry.position.term)
        };

        let newest = self.0.iter().rev().find(is_in_log)?;
        (node.configuration <= newest.entry.position.index).then_some(newest)
    }
}

/// The voters of a configuration, and its outgoing voters if it is joint.
type Halves<'a> = [&'a [NodeId]; 2];

/// Returns the message that the voters `used` by node `id` are not those of its `newest`
/// configuration, which is at `index`.
pub(super) fn describe_mismatch(
    id: NodeId,
    used: Halves<'_>,
    index: LogIndex,
    newest: Halves<'_>,
) -> String {
    format!(
        "{id} uses the voters {}, but its newest configuration, at index {index}, has {}",
        describe_voters(used),
        describe_voters(newest)
    )
}

fn describe_voters([voters, outgoing]: Halves<'_>) -> String {
    let list =
        |nodes: &[NodeId]| nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
    match outgoing {
        [] => list(voters),
        _ => format!("{} (joint with {})", list(voters), list(outgoing)),
    }
}
