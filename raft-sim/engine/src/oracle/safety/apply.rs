//! Checks that entries are applied in order, once per boot, and with the same result on every node.
//!
//! The state after each index is recorded when the first node applies it. Every later application
//! of that index, on any node and in any boot, must produce the same state. Thesis Fig. 3.2 (State
//! Machine Safety), §3.5, and §3.8 (a volatile state machine replays the log).

use raft_core::{LogIndex, NodeId};

use crate::{
    oracle::{
        About, Cause, Check, Rule, broken,
        mirrors::{Mirrors, NODES_MAX},
    },
    process::EntryId,
    subject::Topic,
};

/// The result of applying one index.
#[derive(Clone, Copy, Debug)]
struct ApplyResult {
    /// The hash of the entry.
    hash: u64,
    /// The digest of the state machine afterwards.
    machine: u64,
}

/// The `apply-once-in-order` oracle.
#[derive(Clone, Debug)]
pub(crate) struct Apply {
    pub(crate) checks: u64,
    /// For each node, the last index applied since its latest start.
    applied: Vec<LogIndex>,
    /// For each node, the last index that it has passed to its state machine since its latest
    /// start.
    emitted: Vec<LogIndex>,
    /// For each index, the result of its first application.
    results: Vec<ApplyResult>,
    /// Whether a node may apply only entries that are durable on its own disk.
    durable_first: bool,
}

impl Apply {
    /// Creates the oracle. `durable_first` specifies whether the implementation guarantees to apply
    /// only entries that are durable on the applying node.
    pub(crate) fn new(durable_first: bool) -> Self {
        Self {
            checks: 0,
            applied: vec![LogIndex::ZERO; NODES_MAX],
            emitted: vec![LogIndex::ZERO; NODES_MAX],
            results: Vec::with_capacity(1024),
            durable_first,
        }
    }

    /// Returns the digest of the state machine after `index`, if some node has applied that index.
    pub(crate) fn state_at(&self, index: LogIndex) -> Option<u64> {
        let at = usize::try_from(index.0.checked_sub(1)?).ok()?;
        self.results.get(at).map(|result| result.machine)
    }

    /// Records the bootstrap prefix `ids`, after which state machines have the digest `machine`.
    pub(crate) fn record_bootstrap(&mut self, ids: &[EntryId], machine: u64) {
        self.results.extend(ids.iter().map(|id| ApplyResult { hash: id.hash, machine }));
    }

    /// Forgets that entries after `kept` were applied, because an unsafe recovery has discarded
    /// them.
    pub(crate) fn begin_epoch(&mut self, kept: LogIndex) {
        self.results.truncate(usize::try_from(kept.0).unwrap_or(usize::MAX));
    }

    /// Records that the node at `slot` booted with applied index `applied`.
    pub(crate) fn on_boot(&mut self, slot: usize, applied: LogIndex) {
        self.applied[slot] = applied;
        self.emitted[slot] = applied;
    }

    /// Checks that a snapshot emitted for installation is not older than the entries already
    /// emitted, because they would be applied twice.
    pub(crate) fn on_install_emitted(
        &mut self,
        slot: usize,
        node: NodeId,
        index: LogIndex,
    ) -> Check {
        self.checks += 1;
        let before = core::mem::replace(&mut self.emitted[slot], index);
        if index >= before {
            return Ok(());
        }

        let details = format!(
            "{node} installs a snapshot at index {index}, but has already emitted entry \
                 {before} for apply"
        )
        .about(&[&node, &index, &before, &Topic::Snapshot]);
        broken(Rule::ApplyOnceInOrder, "install", node, details)
    }

    /// Records that the node at `slot` installed a snapshot at `index`.
    pub(crate) fn on_installed(&mut self, slot: usize, index: LogIndex) {
        self.applied[slot] = index;
    }

    /// Checks that the entries `first` to `last` that a node emits for apply follow the previous
    /// ones, are committed and, if required, are durable.
    pub(crate) fn on_emitted(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        first: LogIndex,
        last: LogIndex,
    ) -> Check {
        self.checks += 1;
        let node = &mirrors.nodes[slot];
        let before = self.emitted[slot];

        if first != before.next() {
            return broken(
                Rule::ApplyOnceInOrder,
                "emit-gap",
                node.id,
                format!(
                    "{} emits entry {first} for apply, but the previous entry was {before}",
                    node.id
                )
                .about(&[&node.id, &first]),
            );
        }
        if last < first {
            let details = format!("{} emits the empty range {first} to {last} for apply", node.id)
                .about(&[&node.id]);
            return broken(Rule::ApplyOnceInOrder, "emit-again", node.id, details);
        }
        self.emitted[slot] = last;

        if last > node.commit {
            return broken(
                Rule::ApplyOnceInOrder,
                "emit-uncommitted",
                node.id,
                format!(
                    "{} emits entry {last} for apply, which is above its commit index {}",
                    node.id, node.commit
                )
                .about(&[&node.id, &last, &node.commit]),
            );
        }

        if self.durable_first && last > node.disk.last() {
            return broken(
                Rule::ApplyOnceInOrder,
                "emit-not-durable",
                node.id,
                format!(
                    "{} emits entry {last} for apply, but its disk is durable only up to {}",
                    node.id,
                    node.disk.last()
                )
                .about(&[&node.id, &last, &node.disk.last()]),
            );
        }
        Ok(())
    }

    /// Checks that `entry` is the next committed entry, and that the resulting state digest
    /// `machine` matches that of other nodes.
    pub(crate) fn on_applied(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        entry: EntryId,
        machine: u64,
    ) -> Check {
        self.checks += 1;
        let node = mirrors.nodes[slot].id;
        let index = entry.position.index;

        if index != self.applied[slot].next() {
            return broken(
                Rule::ApplyOnceInOrder,
                "apply-gap",
                node,
                format!("{node} applied entry {index} directly after entry {}", self.applied[slot])
                    .about(&[&node, &index, &self.applied[slot]]),
            );
        }
        self.applied[slot] = index;

        let Some(link) = mirrors.committed.link(index) else {
            return broken(
                Rule::ApplyOnceInOrder,
                "apply-uncommitted",
                node,
                format!(
                    "{node} applied entry {index}, but no node has committed beyond index {}",
                    mirrors.committed.last()
                )
                .about(&[&node, &index, &mirrors.committed.last()]),
            );
        };
        if link.hash != entry.hash || link.term != entry.position.term {
            return broken(
                Rule::ApplyOnceInOrder,
                "other-entry",
                node,
                format!(
                    "{node} applied an entry of term {} at {index} that is not the committed one \
                     (term {})",
                    entry.position.term, link.term
                )
                .about(&[&node, &entry.position.term, &index, &link.term]),
            );
        }

        self.check_same_result(node, index, entry.hash, machine)
    }

    fn check_same_result(
        &mut self,
        node: NodeId,
        index: LogIndex,
        hash: u64,
        machine: u64,
    ) -> Check {
        let at = (index.0 - 1) as usize;
        match self.results.get(at) {
            Some(first) if first.hash == hash && first.machine == machine => Ok(()),
            Some(first) => {
                let part = if first.hash == hash { "state" } else { "entry" };
                broken(
                    Rule::ApplyOnceInOrder,
                    "other-state",
                    node,
                    format!(
                        "{node} applied index {index}, and its {part} differs from an earlier \
                             apply of that index"
                    )
                    .about(&[&node, &index])
                    .because(Cause::StateDiffers),
                )
            }
            // Entries are applied without gaps, so the first application of an index extends the
            // list by exactly one.
            None if at == self.results.len() => {
                self.results.push(ApplyResult { hash, machine });
                Ok(())
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        oracle::{
            Observation,
            Rule::ApplyOnceInOrder,
            testkit::{ALL, Kit, entry, other_entry},
        },
        process::Promises,
    };

    fn emit(kit: &mut Kit, node: u64, first: u64, last: u64) -> crate::oracle::testkit::Outcome {
        kit.observe(Observation::ApplyHanded {
            node: NodeId(node),
            first: LogIndex(first),
            last: LogIndex(last),
        })
    }

    #[test]
    fn an_empty_range_is_detected() {
        let mut kit = Kit::settled(3);
        let outcome = emit(&mut kit, 2, 1, 0);
        kit.assert_violation(outcome, ApplyOnceInOrder, 2, "emits the empty range 1 to 0");
    }

    #[test]
    fn a_gap_in_the_emitted_entries_is_detected() {
        let mut kit = Kit::settled(3);
        let outcome = emit(&mut kit, 2, 2, 3);
        kit.assert_violation(
            outcome,
            ApplyOnceInOrder,
            2,
            "emits entry 2 for apply, but the previous entry was 0",
        );
    }

    #[test]
    fn a_gap_in_the_applied_entries_is_detected() {
        let mut kit = Kit::settled(3);
        let outcome = kit.applied(2, entry(1, 2), 0);
        kit.assert_violation(
            outcome,
            ApplyOnceInOrder,
            2,
            "n2 applied entry 2 directly after entry 0",
        );
    }

    #[test]
    fn an_entry_applied_twice_is_detected() {
        let mut kit = Kit::settled(3);
        kit.apply(2, 3).unwrap();
        let outcome = kit.applied(2, entry(1, 3), 21);
        kit.assert_violation(
            outcome,
            ApplyOnceInOrder,
            2,
            "n2 applied entry 3 directly after entry 3",
        );
    }

    #[test]
    fn a_replay_after_a_restart_must_produce_the_same_state() {
        let mut kit = Kit::settled(3);
        kit.apply(2, 3).unwrap();
        kit.crash(2).unwrap();
        kit.boot(2).unwrap();
        kit.commit(2, 3).unwrap();
        kit.apply(2, 2).unwrap();

        let outcome = kit.applied(2, entry(1, 3), 22);
        kit.assert_violation(
            outcome,
            ApplyOnceInOrder,
            2,
            "n2 applied index 3, and its state differs",
        );
    }

    #[test]
    fn another_entry_than_the_committed_one_is_detected() {
        let mut kit = Kit::settled(3);
        let outcome = kit.applied(3, other_entry(1, 1, 9), 7);
        kit.assert_violation(outcome, ApplyOnceInOrder, 3, "that is not the committed one");
    }

    #[test]
    fn an_uncommitted_entry_is_detected() {
        let mut kit = Kit::settled(2);
        kit.apply(1, 2).unwrap();
        kit.replicate(1, 1, 1).unwrap();
        let outcome = emit(&mut kit, 1, 3, 3);
        kit.assert_violation(
            outcome,
            ApplyOnceInOrder,
            1,
            "emits entry 3 for apply, which is above its commit index 2",
        );

        let outcome = kit.applied(1, entry(1, 3), 21);
        kit.assert_violation(
            outcome,
            ApplyOnceInOrder,
            1,
            "applied entry 3, but no node has committed",
        );
    }

    #[test]
    fn an_entry_must_be_durable_before_apply_only_if_the_system_guarantees_it() {
        let emit_before_durable = |promises| {
            let mut kit = Kit::with(3, promises, &[]);
            kit.elect(1, 1, &[2, 3]).unwrap();
            kit.append(1, 1, 1).unwrap();
            for node in [2, 3] {
                kit.replicate(node, 1, 1).unwrap();
            }
            kit.commit(1, 1).unwrap();
            let outcome = emit(&mut kit, 1, 1, 1);
            (kit, outcome)
        };

        let (kit, outcome) = emit_before_durable(ALL);
        kit.assert_violation(outcome, ApplyOnceInOrder, 1, "its disk is durable only up to 0");

        let (_, outcome) = emit_before_durable(Promises { persist_before_send: false, ..ALL });
        outcome.unwrap();
    }

    #[test]
    fn nodes_that_agree_are_fine() {
        let mut kit = Kit::settled(3);
        for node in 1..=3 {
            kit.apply(node, 2).unwrap();
            kit.apply(node, 3).unwrap();
        }
        assert_eq!(kit.checks(ApplyOnceInOrder), 3 * (2 + 3));
    }
}
