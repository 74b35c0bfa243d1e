//! Checks that a snapshot matches the committed log, and is the same on every node.
//!
//! A state machine that is captured or restored at an index must have the state that results from
//! applying the log up to that index. All snapshots at an index must also have the same metadata:
//! position, replicated time, configuration and settings. Thesis §5.1 lists what a snapshot must
//! include.

use raft_core::{LogIndex, NodeId, SnapshotMeta};

use crate::{
    collections::FixedMap,
    oracle::{About, Check, Rule, broken, mirrors::Mirrors},
};

/// The `snapshot-agrees` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotAgrees {
    pub(crate) checks: u64,
    /// The metadata of the first snapshot that was taken at each index.
    recorded: FixedMap<LogIndex, SnapshotMeta>,
    /// Whether a driver has omitted the group's initial settings at a boot, which the manual allows.
    /// That node then uses its own options, and passes them on in its snapshots.
    pub(crate) initial_settings_omitted: bool,
}

impl SnapshotAgrees {
    /// Forgets the snapshots after index `kept`, because an unsafe recovery has discarded those
    /// entries.
    pub(crate) fn begin_epoch(&mut self, kept: LogIndex) {
        self.recorded.retain(|index, _| *index <= kept);
    }

    /// Checks a snapshot that `node` captured with metadata `meta` and state digest `machine`.
    /// `expected` is the expected digest at that index, if known.
    pub(crate) fn on_captured(
        &mut self,
        mirrors: &Mirrors,
        node: NodeId,
        meta: &SnapshotMeta,
        machine: u64,
        expected: Option<u64>,
    ) -> Check {
        self.checks += 1;
        let index = meta.index();
        let committed = mirrors.committed.link(index).map(|link| link.term);
        if committed != Some(meta.position.term) {
            return broken(
                Rule::SnapshotAgrees,
                "position",
                node,
                match committed {
                    Some(term) => format!(
                        "{node} takes a snapshot whose metadata gives entry {index} the term {}, \
                         but that entry has term {term}",
                        meta.position.term
                    )
                    .about(&[&node, &index, &meta.position.term, &term]),
                    None => format!(
                        "{node} takes a snapshot up to entry {index}, which is not committed"
                    )
                    .about(&[&node, &index]),
                },
            );
        }

        self.check_state(node, index, machine, expected)?;
        match self.recorded.get(&index) {
            Some(recorded) if !self.agree(recorded, meta) => broken(
                Rule::SnapshotAgrees,
                "metadata",
                node,
                format!(
                    "the snapshot of {node} at {} has other metadata than that of another node: {}",
                    meta.position,
                    crate::plain::difference(recorded, meta)
                )
                .about(&[&node, &meta.position]),
            ),
            Some(_) => Ok(()),
            None => {
                self.recorded.insert(index, meta.clone());
                Ok(())
            }
        }
    }

    /// Returns whether two snapshots at the same index have the same metadata, as far as the nodes
    /// can know it.
    fn agree(&self, first: &SnapshotMeta, second: &SnapshotMeta) -> bool {
        let initial = first.settings.version == 0 && second.settings.version == 0;
        let mut second = second.clone();
        if initial && self.initial_settings_omitted {
            second.settings = first.settings;
        }
        *first == second
    }

    /// Checks that the digest `machine` of a snapshot that `node` installed equals `expected`, the
    /// expected digest at `index`, if that is known.
    pub(crate) fn on_installed(
        &mut self,
        node: NodeId,
        index: LogIndex,
        machine: u64,
        expected: Option<u64>,
    ) -> Check {
        self.checks += 1;
        self.check_state(node, index, machine, expected)
    }

    fn check_state(
        &self,
        node: NodeId,
        index: LogIndex,
        machine: u64,
        expected: Option<u64>,
    ) -> Check {
        if expected.is_none_or(|expected| expected == machine) {
            return Ok(());
        }

        broken(
            Rule::SnapshotAgrees,
            "state",
            node,
            format!(
                "the snapshot of {node} at index {index} differs from the state that results \
                     from applying the log"
            )
            .about(&[&node, &index]),
        )
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Configuration, LogPosition, Options};

    use super::*;

    #[test]
    fn only_initial_settings_that_a_driver_omitted_may_differ() {
        let voters = Configuration::new([NodeId(1)]).unwrap();
        let first =
            SnapshotMeta::empty(LogPosition::ZERO, voters, Options::default().settings(), 0);

        for omitted in [false, true] {
            let oracle = SnapshotAgrees { initial_settings_omitted: omitted, ..Default::default() };
            let mut first = first.clone();
            let mut second = first.clone();

            second.stamp += 1;
            assert!(!oracle.agree(&first, &second));

            second.stamp = first.stamp;
            second.settings.heartbeat_ns += 1;
            assert_eq!(oracle.agree(&first, &second), omitted);

            second.settings.version = 1;
            assert!(!oracle.agree(&first, &second));
            first.settings.version = 1;
            assert!(!oracle.agree(&first, &second));
        }
    }
}
