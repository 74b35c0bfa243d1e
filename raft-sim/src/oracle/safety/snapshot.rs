//! A snapshot holds what the log up to it decided, at every node alike.
//!
//! Whoever captures or installs a snapshot of an index must stand in the state that the log leads
//! to there, and say the same of it as everybody else: position, clock, membership, settings. The
//! first to speak of an index writes it down. Thesis §5.1 (what a snapshot must include).

use raft_core::{LogIndex, NodeId, SnapshotMeta};

use crate::{
    collections::FixedMap,
    oracle::{Check, OracleId, broken, mirrors::Mirrors},
};

/// The oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotAgrees {
    pub(crate) checks: u64,
    /// What was first said of each index.
    said: FixedMap<LogIndex, SnapshotMeta>,
}

impl SnapshotAgrees {
    /// A new epoch begins, in which there is nothing above `kept`.
    pub(crate) fn begin_epoch(&mut self, kept: LogIndex) {
        self.said.retain(|index, _| *index <= kept);
    }

    /// `node` captured its machine, which is in state `machine`, as `meta`; the log leads to
    /// `state` there.
    pub(crate) fn on_captured(
        &mut self,
        mirrors: &Mirrors,
        node: NodeId,
        meta: &SnapshotMeta,
        machine: u64,
        state: Option<u64>,
    ) -> Check {
        self.checks += 1;
        let index = meta.index();
        let committed = mirrors.committed.link(index).map(|link| link.term);
        if committed != Some(meta.position.term) {
            return broken(
                OracleId::SnapshotAgrees,
                node,
                match committed {
                    Some(term) => format!(
                        "{node} takes a snapshot whose metadata gives entry {index} the term {}, \
                         but that entry has term {term}",
                        meta.position.term
                    ),
                    None => format!(
                        "{node} takes a snapshot up to entry {index}, which is not committed"
                    ),
                },
            );
        }
        self.check_state(node, index, machine, state)?;
        match self.said.get(&index) {
            Some(said) if said != meta => broken(
                OracleId::SnapshotAgrees,
                node,
                format!(
                    "the snapshot of {node} has the metadata {meta:?}, but another node \
                         recorded {said:?}"
                ),
            ),
            Some(_) => Ok(()),
            None => {
                self.said.insert(index, meta.clone());
                Ok(())
            }
        }
    }

    /// The machine of `node` became a snapshot of `index` in state `machine`.
    pub(crate) fn on_installed(
        &mut self,
        node: NodeId,
        index: LogIndex,
        machine: u64,
        state: Option<u64>,
    ) -> Check {
        self.checks += 1;
        self.check_state(node, index, machine, state)
    }

    fn check_state(
        &self,
        node: NodeId,
        index: LogIndex,
        machine: u64,
        state: Option<u64>,
    ) -> Check {
        if state.is_none_or(|state| state == machine) {
            return Ok(());
        }
        broken(
            OracleId::SnapshotAgrees,
            node,
            format!(
                "the snapshot of {node} at index {index} differs from the state that results \
                     from applying the log"
            ),
        )
    }
}
