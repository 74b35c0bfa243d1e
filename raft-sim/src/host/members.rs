//! Who votes by a hosted core's own log.

use raft_core::{Configuration, ConfigurationParts, EntryKind, LogIndex, LogPosition, NodeId};

use crate::{process::Entry, schedule::Operation};

impl Entry {
    /// An entry from which on these voters decide; while joint, together with those `outgoing`.
    #[must_use]
    pub fn configuration(position: LogPosition, voters: &[NodeId], outgoing: &[NodeId]) -> Self {
        // One that cannot be is written as nothing, and told when it is to be saved.
        let payload = configuration(voters, outgoing).map(|it| it.encode()).unwrap_or_default();
        Self { kind: EntryKind::CONFIGURATION.0, ..Self::command(position, payload) }
    }

    /// The voters that decide from here on, and while joint those of the old half; `None` in an entry
    /// that changes none.
    #[must_use]
    pub fn members(&self) -> Option<(Vec<NodeId>, Vec<NodeId>)> {
        let is_one = EntryKind(self.kind) == EntryKind::CONFIGURATION;
        let members = is_one.then(|| Configuration::decode(self.payload.clone()).ok()).flatten()?;
        Some((members.voters().to_vec(), members.outgoing().to_vec()))
    }
}

/// These voters in the world's words, if they can be any.
pub(super) fn configuration(voters: &[NodeId], outgoing: &[NodeId]) -> Option<Configuration> {
    let ascending = |nodes: &[NodeId]| {
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable();
        nodes
    };
    let (voters, outgoing) = (ascending(voters), ascending(outgoing));
    let parts = ConfigurationParts { voters, outgoing, ..ConfigurationParts::default() };
    Configuration::from_parts(parts).ok()
}

/// The configurations in a log, ascending by index; the first is older than the log.
#[derive(Debug)]
pub(super) struct Members(Vec<(LogIndex, Configuration)>);

impl Members {
    pub(super) fn new(index: LogIndex, first: Configuration) -> Self {
        Self(vec![(index, first)])
    }

    /// The log goes on with `entries` after `index`.
    pub(super) fn append(&mut self, index: LogIndex, entries: &[Entry]) -> Result<(), String> {
        let keep = self.0.partition_point(|(at, _)| *at <= index).max(1);
        self.0.truncate(keep);
        for entry in entries.iter().filter(|it| EntryKind(it.kind) == EntryKind::CONFIGURATION) {
            let Ok(new) = Configuration::decode(entry.payload.clone()) else {
                return Err(format!(
                    "the configuration entry at position {} cannot be decoded; its payload must \
                     be an encoded `Configuration`",
                    entry.position
                ));
            };
            self.0.push((entry.position.index, new));
        }
        Ok(())
    }

    /// The newest up to `index`, and where it stands.
    pub(super) fn at(&self, index: LogIndex) -> &(LogIndex, Configuration) {
        let after = self.0.partition_point(|(at, _)| *at <= index);
        &self.0[after.saturating_sub(1)]
    }
}

/// The voters that an operator wants in the place of `now`, if that is what it asks for.
pub(super) fn wanted(what: &Operation, now: &[NodeId]) -> Option<Vec<NodeId>> {
    let mut voters = now.to_vec();
    match what {
        Operation::AddVoter { member, witness: false, .. } => voters.push(NodeId(*member)),
        Operation::Remove { member } => voters.retain(|voter| voter.0 != *member),
        Operation::ReplaceVoters { voters: new, .. } => {
            voters = new.iter().copied().map(NodeId).collect();
        }
        _ => return None,
    }
    voters.sort_unstable();
    voters.dedup();
    (!voters.is_empty() && voters != now).then_some(voters)
}
