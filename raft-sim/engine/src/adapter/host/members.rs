//! Tracks the voter configurations in the log of the Raft library under test.

use raft_core::{Configuration, ConfigurationParts, EntryKind, LogIndex, LogPosition, NodeId};

use crate::{process::Entry, schedule::Operation};

impl Entry {
    /// Creates a configuration entry with the given `voters`. For a joint configuration, `outgoing`
    /// holds the old voters; otherwise it is empty.
    #[must_use]
    pub fn configuration(position: LogPosition, voters: &[NodeId], outgoing: &[NodeId]) -> Self {
        // An invalid configuration gets an empty payload, and the host reports it when the entry is
        // saved.
        let payload =
            configuration(voters, outgoing).map(|members| members.encode()).unwrap_or_default();
        Self { kind: EntryKind::CONFIGURATION.0, ..Self::command(position, payload) }
    }

    /// Returns the voters and the outgoing voters of a configuration entry. The second list is
    /// empty unless the configuration is joint. Returns `None` if the entry is not a valid
    /// configuration entry.
    #[must_use]
    pub fn members(&self) -> Option<(Vec<NodeId>, Vec<NodeId>)> {
        if EntryKind(self.kind) != EntryKind::CONFIGURATION {
            return None;
        }

        let members = Configuration::decode(self.payload.clone()).ok()?;
        Some((members.voters().to_vec(), members.outgoing().to_vec()))
    }
}

/// Builds a `Configuration` from the voter lists, or returns `None` if they are invalid.
pub(super) fn configuration(voters: &[NodeId], outgoing: &[NodeId]) -> Option<Configuration> {
    let ascending = |nodes: &[NodeId]| {
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable();
        nodes
    };
    let parts = ConfigurationParts {
        voters: ascending(voters),
        outgoing: ascending(outgoing),
        ..ConfigurationParts::default()
    };
    Configuration::from_parts(parts).ok()
}

/// A configuration, and the index of the entry that holds it.
#[derive(Debug)]
pub(super) struct IndexedConfiguration {
    pub(super) index: LogIndex,
    pub(super) configuration: Configuration,
}

/// The configurations in a log.
#[derive(Debug)]
pub(super) struct Members {
    /// Sorted by index. The first element was active before the log's first entry, and is never
    /// removed.
    history: Vec<IndexedConfiguration>,
}

impl Members {
    pub(super) fn new(index: LogIndex, configuration: Configuration) -> Self {
        Self { history: vec![IndexedConfiguration { index, configuration }] }
    }

    /// Drops the configurations after `index` and adds those in `entries`. Fails if one cannot be
    /// decoded.
    pub(super) fn append(&mut self, index: LogIndex, entries: &[Entry]) -> Result<(), String> {
        let keep = self.history.partition_point(|known| known.index <= index).max(1);
        self.history.truncate(keep);

        let is_configuration = |entry: &&Entry| EntryKind(entry.kind) == EntryKind::CONFIGURATION;
        for entry in entries.iter().filter(is_configuration) {
            let Ok(configuration) = Configuration::decode(entry.payload.clone()) else {
                return Err(format!(
                    "the configuration entry at position {} cannot be decoded; its payload must \
                     be an encoded `Configuration`",
                    entry.position
                ));
            };
            self.history.push(IndexedConfiguration { index: entry.position.index, configuration });
        }
        Ok(())
    }

    /// Returns the newest configuration at or before `index`.
    pub(super) fn at(&self, index: LogIndex) -> &IndexedConfiguration {
        let after = self.history.partition_point(|known| known.index <= index);
        &self.history[after.saturating_sub(1)]
    }
}

impl Operation {
    /// Returns the voters that this request asks for, given the `current` ones in ascending order.
    /// Returns `None` if it changes no voters or would leave none, and for any request other than
    /// adding a data voter, removing a member or replacing the voters.
    #[must_use]
    pub fn voters_after(&self, current: &[NodeId]) -> Option<Vec<NodeId>> {
        let mut voters = current.to_vec();
        match self {
            Self::AddVoter { member, witness: false, .. } => voters.push(NodeId(*member)),
            Self::Remove { member } => voters.retain(|voter| voter.0 != *member),
            Self::ReplaceVoters { voters: new, .. } => {
                voters = new.iter().copied().map(NodeId).collect();
            }
            _ => return None,
        }

        voters.sort_unstable();
        voters.dedup();
        (!voters.is_empty() && voters != current).then_some(voters)
    }
}
