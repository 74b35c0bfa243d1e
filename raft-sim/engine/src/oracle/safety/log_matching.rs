//! Checks Log Matching: an index and a term identify an entry and all entries before it.
//!
//! One global table maps each index and term to the hash of the entire prefix. Every log, in memory
//! or on disk, must agree with the table wherever it has that index and term. Terms must also never
//! decrease along a log. Thesis Fig. 3.2, §3.5, §3.6.3.

use raft_core::{LogIndex, NodeId, Term};

use crate::{
    collections::FixedMap,
    oracle::{
        About, Check, Rule, broken,
        chain::{Chain, Link},
        mirrors::Mirrors,
    },
    process::EntryId,
};

/// The first entry that any log had at some index.
#[derive(Clone, Copy, Debug)]
struct FirstSeen {
    term: Term,
    /// The hash of the log up to and including the entry.
    chain: u64,
}

/// The `log-matching` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogMatching {
    pub(crate) checks: u64,
    /// For each index, the first term seen there and its prefix hash. Most indexes only ever have
    /// one term.
    first: Vec<Option<FirstSeen>>,
    /// The prefix hashes for any further terms at an index.
    others: FixedMap<(LogIndex, Term), u64>,
}

impl LogMatching {
    /// Forgets all recorded entries after an unsafe recovery, because the recovered cluster may
    /// reuse earlier terms.
    pub(crate) fn begin_epoch(&mut self) {
        self.first.clear();
        self.others.clear();
    }

    /// Forgets the entries that the crashed node at `slot` had in memory, and that no node has any more.
    /// If a message still carries one, its receiver shows it again.
    pub(crate) fn forget_lost(&mut self, mirrors: &Mirrors, slot: usize) {
        let node = &mirrors.nodes[slot];
        for index in (node.disk.last().0 + 1..=node.memory.last().0).map(LogIndex) {
            let Some(link) = node.memory.link(index) else { continue };
            let has = |log: &Chain| log.link(index) == Some(link);
            let holders =
                mirrors.nodes_where(|other| has(&other.disk) || (other.up && has(&other.memory)));
            if holders != 0 {
                continue;
            }

            self.others.remove(&(index, link.term));
            // An empty place would hide the other terms at this index, and no entry has term 0.
            if let Some(Some(first)) = self.first.get_mut(index.0 as usize - 1)
                && first.term == link.term
            {
                first.term = Term::ZERO;
            }
        }
    }

    /// Checks that `entries`, which replace a log that ended at `last` from index `from` on, have
    /// consecutive indexes and leave no gap.
    pub(crate) fn on_indexes(
        &mut self,
        node: NodeId,
        from: LogIndex,
        last: LogIndex,
        entries: &[EntryId],
    ) -> Check {
        let mut expected = from.min(last.next());
        for entry in entries {
            if entry.position.index != expected {
                return broken(
                    Rule::LogMatching,
                    "misplaced",
                    node,
                    format!(
                        "the log of {node} holds an entry with index {} at index {expected}",
                        entry.position.index
                    )
                    .about(&[&node, &entry.position.index, &expected]),
                );
            }
            expected = expected.next();
        }
        Ok(())
    }

    /// Checks the entries of the log `chain` of `node` from index `from` on against the table.
    /// `location` states whether the log is in memory or on disk.
    pub(crate) fn on_log(
        &mut self,
        node: NodeId,
        chain: &Chain,
        from: LogIndex,
        location: &str,
    ) -> Check {
        let mut index = LogIndex(from.0.max(1));
        let mut before = chain.link(index.prev()).map_or(Term::ZERO, |link| link.term);
        while let Some(link) = chain.link(index) {
            if link.term < before {
                return broken(
                    Rule::LogMatching,
                    "terms-decrease",
                    node,
                    format!(
                        "terms decrease along the log of {node} ({location}): term {before} at \
                         index {}, then term {} at index {index}",
                        index.prev(),
                        link.term
                    )
                    .about(&[
                        &node,
                        &before,
                        &index.prev(),
                        &link.term,
                        &index,
                    ]),
                );
            }

            self.on_link(node, index, link, location)?;
            before = link.term;
            index = index.next();
        }
        Ok(())
    }

    fn on_link(&mut self, node: NodeId, index: LogIndex, link: Link, location: &str) -> Check {
        let at = (index.0 - 1) as usize;
        if at >= self.first.len() {
            self.first.resize(at + 1, None);
        }

        let known = match &mut self.first[at] {
            Some(first) if first.term == link.term => first.chain,
            Some(_) => match self.others.get(&(index, link.term)) {
                Some(chain) => *chain,
                None => {
                    self.others.insert((index, link.term), link.chain);
                    return Ok(());
                }
            },
            empty => {
                *empty = Some(FirstSeen { term: link.term, chain: link.chain });
                return Ok(());
            }
        };

        self.checks += 1;
        if known == link.chain {
            return Ok(());
        }

        broken(
            Rule::LogMatching,
            "prefix-differs",
            node,
            format!(
                "the log of {node} ({location}) differs at or before index {index}, term {}, from \
                 another log that had an entry with this index and term",
                link.term
            )
            .about(&[&node, &index, &link.term]),
        )
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::oracle::{
        Rule::LogMatching as ID,
        testkit::{Kit, entry, other_entry},
    };

    #[test]
    fn another_entry_at_the_same_place_is_detected() {
        let mut kit = Kit::new(3);
        kit.log(1, 1, &[entry(1, 1)]).unwrap();
        let outcome = kit.log(2, 1, &[other_entry(1, 1, 9)]);
        kit.assert_violation(outcome, ID, 2, "(in memory) differs at or before index 1, term 1");
    }

    #[test]
    fn another_prefix_under_the_same_entry_is_detected() {
        let mut kit = Kit::new(3);
        kit.log(1, 1, &[entry(1, 1), entry(2, 2), entry(3, 3)]).unwrap();
        let outcome = kit.log(2, 1, &[entry(1, 1), entry(1, 2), entry(3, 3)]);
        kit.assert_violation(outcome, ID, 2, "before index 3, term 3");
    }

    #[test]
    fn a_disk_that_differs_from_memory_is_detected() {
        let mut kit = Kit::new(3);
        kit.log(1, 1, &[entry(1, 1)]).unwrap();
        let outcome = kit.write(1, None, None, &[other_entry(1, 1, 9)]);
        kit.assert_violation(outcome, ID, 1, "(on disk) differs at or before");
    }

    #[test]
    fn a_decreasing_term_is_detected() {
        let mut kit = Kit::new(3);
        let outcome = kit.log(1, 1, &[entry(2, 1), entry(1, 2)]);
        kit.assert_violation(
            outcome,
            ID,
            1,
            "terms decrease along the log of n1 (in memory): term 2 at index 1, then term 1 at \
             index 2",
        );
    }

    #[test]
    fn a_gap_in_the_log_is_detected() {
        let mut kit = Kit::new(3);
        let outcome = kit.log(1, 1, &[entry(1, 2)]);
        kit.assert_violation(outcome, ID, 1, "holds an entry with index 2 at index 1");
    }

    #[test]
    fn different_terms_at_an_index_may_differ_and_a_truncated_log_may_grow_again() {
        let mut kit = Kit::new(3);
        kit.log(1, 1, &[entry(1, 1), entry(1, 2)]).unwrap();
        kit.log(2, 1, &[entry(1, 1), entry(2, 2), entry(2, 3)]).unwrap();
        kit.log(1, 2, &[entry(2, 2), entry(2, 3)]).unwrap();
        kit.store(1).unwrap();
        assert_eq!(kit.checks(ID), 1 + 2 + 3);
    }

    #[test]
    fn random_logs_that_copy_one_another_match_and_a_flipped_bit_does_not() {
        let mut rng = ChaCha8Rng::seed_from_u64(7);
        let mut draw = move |below: u64| rng.random_range(0..below);
        for _ in 0..50 {
            // Build a tree of logs, in which each new log is a prefix of an earlier one plus
            // entries of a new term.
            let mut logs: Vec<Vec<EntryId>> = vec![Vec::new()];
            let mut kit = Kit::new(9);
            for term in 1..20u64 {
                let from = draw(logs.len() as u64) as usize;
                let keep = draw(logs[from].len() as u64 + 1) as usize;
                let mut log = logs[from][..keep].to_vec();
                for _ in 0..=draw(4) {
                    let index = log.len() as u64 + 1;
                    log.push(other_entry(term, index, draw(256)));
                }
                let node = draw(9) + 1;
                kit.log(node, 1, &log).unwrap();
                logs.push(log);
            }

            let victim = logs.iter().max_by_key(|log| log.len()).unwrap();
            let mut bad = victim.clone();
            let at = draw(bad.len() as u64) as usize;
            bad[at].hash ^= 1 << 60;
            let outcome = kit.log(1, 1, &bad);
            kit.assert_violation(outcome, ID, 1, &format!("index {}", at + 1));
        }
    }
}
