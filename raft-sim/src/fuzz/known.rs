//! The `known.toml` file, which lists findings that are known but not yet fixed.
//!
//! Each line has a fingerprint and a reason. Runs that fail with such a fingerprint are counted and
//! listed, but do not fail the fuzz campaign. Other findings of the same oracle are still reported.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::fingerprint::Fingerprint;
use crate::story::words;

/// The file that is read when `--known` is not given.
pub const FILE: &str = "known.toml";

/// One entry of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KnownEntry {
    fingerprint: String,
    why: String,
}

/// A list of known findings to mute.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Known(Vec<KnownEntry>);

impl Known {
    /// Parses the contents of a `known.toml` file.
    ///
    /// # Errors
    /// Fails if the text is not valid TOML, a key is not eight lowercase hex digits, or a value is
    /// not a non-empty string.
    pub fn parse(text: &str) -> Result<Self, String> {
        let table: toml::Table = text.parse().map_err(|error| format!("{error}"))?;

        let mut known = Vec::new();
        for (fingerprint, why) in table {
            let hex = |c: char| c.is_ascii_digit() || ('a'..='f').contains(&c);
            if fingerprint.len() != 8 || !fingerprint.chars().all(hex) {
                return Err(format!(
                    "`{fingerprint}` is not a finding ID: expected eight hex digits in lower case"
                ));
            }
            let Some(why) = why.as_str().filter(|why| !why.trim().is_empty()) else {
                return Err(format!(
                    "`{fingerprint}` needs a reason: write {fingerprint} = \"why this finding is \
                     not fixed yet\""
                ));
            };

            known.push(KnownEntry { fingerprint, why: why.to_owned() });
        }
        Ok(Self(known))
    }

    /// Returns the indexes of the entries that mute `fingerprint`, matching its current form or one
    /// of an earlier version. Newer IDs come first.
    fn positions(&self, fingerprint: Fingerprint) -> impl Iterator<Item = usize> {
        let ids =
            [fingerprint].into_iter().chain(fingerprint.released()).chain(fingerprint.earlier());
        let names = ids.map(|id| id.to_string());
        names.filter_map(|name| self.0.iter().position(|entry| entry.fingerprint == name))
    }

    /// Returns the index of the one entry for which a failure with `fingerprint` is counted.
    fn position(&self, fingerprint: Fingerprint) -> Option<usize> {
        self.positions(fingerprint).next()
    }
}

/// An entry of `known.toml` with the number of failures that it muted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Muted {
    /// The fingerprint as written in the file.
    pub fingerprint: String,
    /// The reason given in the file.
    pub why: String,
    /// The number of runs that failed with this fingerprint.
    pub count: u64,
    /// The lowest seed that failed with this fingerprint.
    pub first_seed: Option<u64>,
}

/// The facts about the failures of a [`Muted`] entry for which that type has no fields.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct MutedDetails {
    /// The number of schedules of the corpus that failed.
    pub(crate) schedules: u64,
    /// The names of the oracles that reported the failures, or `panic` or `hang`.
    pub(crate) oracles: BTreeSet<String>,
}

/// The known findings and their counts in the current fuzz campaign.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownCounts {
    known: Known,
    /// The counts, in the same order as the known findings.
    muted: Vec<Muted>,
    /// The current fingerprints of the failures that each broad ID has muted.
    broad: BTreeMap<String, BTreeSet<Fingerprint>>,
    /// The details of each entry, by its fingerprint as written in the file.
    details: BTreeMap<String, MutedDetails>,
}

impl KnownCounts {
    pub(super) fn new(known: Known) -> Self {
        let muted = known.0.iter().map(|entry| Muted {
            fingerprint: entry.fingerprint.clone(),
            why: entry.why.clone(),
            count: 0,
            first_seed: None,
        });
        Self { muted: muted.collect(), known, ..Self::default() }
    }

    /// Counts the failure if its fingerprint is known. Returns whether it is.
    pub(super) fn count(&mut self, fingerprint: Fingerprint, seed: u64) -> bool {
        let position = self.known.position(fingerprint);
        let Some(muted) = position.and_then(|position| self.muted.get_mut(position)) else {
            return false;
        };

        if fingerprint.to_string() != muted.fingerprint {
            self.broad.entry(muted.fingerprint.clone()).or_default().insert(fingerprint);
        }
        muted.count += 1;
        muted.first_seed.get_or_insert(seed);
        true
    }

    /// Records the name of a failure's `cause` in each entry that mutes `fingerprint`. Returns the
    /// details of the entry for which the failure is counted.
    pub(super) fn record_cause(
        &mut self,
        fingerprint: Fingerprint,
        cause: &str,
    ) -> Option<&mut MutedDetails> {
        for position in self.known.positions(fingerprint) {
            let id = self.known.0[position].fingerprint.clone();
            self.details.entry(id).or_default().oracles.insert(cause.to_owned());
        }

        let counted = self.muted.get(self.known.position(fingerprint)?)?;
        self.details.get_mut(&counted.fingerprint)
    }

    pub(super) fn details(&self, muted: &Muted) -> &MutedDetails {
        static NONE: MutedDetails = MutedDetails { schedules: 0, oracles: BTreeSet::new() };
        self.details.get(&muted.fingerprint).unwrap_or(&NONE)
    }

    /// Adds the details of `muted` from another shard.
    pub(super) fn join_details(&mut self, muted: &Muted, other: &MutedDetails) {
        let own = self.details.entry(muted.fingerprint.clone()).or_default();
        // Each shard replays the whole corpus.
        own.schedules = own.schedules.max(other.schedules);
        own.oracles.extend(other.oracles.iter().cloned());
    }

    pub(super) fn has_count(&self, muted: &Muted) -> bool {
        muted.count > 0 || self.details(muted).schedules > 0
    }

    /// Returns a warning for each entry that has matched no failure, not even one that was counted for
    /// a narrower entry.
    pub(super) fn unmatched(&self) -> impl Iterator<Item = String> {
        let is_unmatched =
            |muted: &&Muted| !self.has_count(muted) && self.details(muted).oracles.is_empty();
        self.muted.iter().filter(is_unmatched).map(|muted| {
            format!(
                "the known finding {} matched no failure of these seeds; check the ID, or remove \
                 the entry if the bug is fixed",
                muted.fingerprint
            )
        })
    }

    /// Returns a warning for each broad ID of an earlier version that has muted a failure.
    pub(super) fn broad_ids(&self) -> impl Iterator<Item = String> {
        self.broad.iter().map(|(old, current)| {
            let current: Vec<String> = current.iter().map(ToString::to_string).collect();
            format!(
                "the known finding {old} has a broad ID from an earlier version, which can also \
                 hide unrelated bugs; it muted {}, so list those that you know instead",
                words::listed(&current)
            )
        })
    }

    pub(super) fn knows(&self, fingerprint: Fingerprint) -> bool {
        self.known.position(fingerprint).is_some()
    }

    pub(super) fn list(&self) -> &[Muted] {
        &self.muted
    }

    /// Adds the counts from another shard.
    pub(super) fn join(&mut self, other: &[Muted]) {
        for theirs in other {
            match self.muted.iter_mut().find(|own| own.fingerprint == theirs.fingerprint) {
                Some(own) => {
                    own.count += theirs.count;
                    let seeds = own.first_seed.into_iter().chain(theirs.first_seed);
                    own.first_seed = seeds.min();
                }
                None => self.muted.push(theirs.clone()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_json::Map;

    use super::{Fingerprint, Known, KnownCounts};
    use crate::{
        explain::evidence::{self, Evidence, Topic},
        fuzz::fingerprint::of_violation,
        oracle::{OracleId, Violation},
        outcome::Line,
    };

    /// Returns the fingerprint of a lost write on a server that has not synced `changes`.
    fn lost_write(changes: &str) -> Fingerprint {
        let text = format!("has not synced, when it stops: {changes}");
        let mut rest = Map::new();
        evidence::append(&mut rest, &Evidence::Output { n: 2, topic: Topic::Files, text });
        let line = Line { i: 0, t: 0, n: 2, ev: "apply-done".into(), d: String::new(), rest };

        let reason =
            "durable write lost: /n2/journal-1-1 is damaged: the record at byte 448 is corrupt";
        let oracle = OracleId::PersistBeforeSend;
        let violation = Violation { oracle, event: 1, at: 0, node: None, reason: reason.into() };
        of_violation(&violation, &[line])
    }

    #[test]
    fn unsynced_files_do_not_change_an_id_and_an_id_that_includes_them_still_mutes() {
        let one_file = lost_write("data in `journal-1-1`");
        let two_files = lost_write("data in `MANIFEST`, data in `journal-1-1`");
        assert_eq!(one_file, two_files);

        let mut counts = KnownCounts::new(Known::parse("a487f1d3 = 'with files'").unwrap());
        assert!(counts.count(two_files, 0));
        assert!(!counts.count(one_file, 1));
    }

    #[test]
    fn an_id_of_0_1_2_comes_with_a_warning_and_yields_to_the_current_id() {
        let current = lost_write("data in `journal-1-1`");
        let count_with = |text: &str| {
            let mut counts = KnownCounts::new(Known::parse(text).unwrap());
            assert!(counts.count(current, 0));
            counts
        };

        let only_old = count_with("7ecd6682 = 'old'");
        let warning = only_old.broad_ids().next().unwrap();
        assert!(warning.contains(&format!("it muted {current}")), "{warning}");

        let both = count_with(&format!("7ecd6682 = 'old'\n{current} = 'new'"));
        let counted = both.list().iter().find(|muted| muted.count > 0).unwrap();
        assert_eq!(counted.why, "new");
        assert_eq!(both.broad_ids().count(), 0);
    }

    #[test]
    fn a_failure_counts_for_the_narrowest_id_that_mutes_it() {
        let known = Known::parse("7ecd6682 = 'without files'\na487f1d3 = 'with files'").unwrap();
        let mut counts = KnownCounts::new(known);
        counts.count(lost_write("data in `journal-1-1`"), 0);
        counts.count(lost_write("data in `MANIFEST`, data in `journal-1-1`"), 1);

        let first_seeds: Vec<_> = counts.list().iter().map(|muted| muted.first_seed).collect();
        assert_eq!(first_seeds, [Some(0), Some(1)]);
    }

    #[test]
    fn an_entry_matches_a_failure_that_counts_for_a_narrower_one() {
        let known = Known::parse("7ecd6682 = 'without files'\na487f1d3 = 'with files'").unwrap();
        let mut counts = KnownCounts::new(known);
        assert_eq!(counts.unmatched().count(), 2);

        let fingerprint = lost_write("data in `MANIFEST`, data in `journal-1-1`");
        counts.record_cause(fingerprint, "persist-before-send");
        counts.count(fingerprint, 0);
        assert_eq!(counts.unmatched().count(), 0);
    }

    #[test]
    fn each_line_is_a_fingerprint_and_a_reason() {
        let known = Known::parse("# comment\n83d4cde7 = \"waits\"\n12345678 = 'too'\n").unwrap();
        assert_eq!(known.0.len(), 2);
        assert_eq!(Known::parse("").unwrap(), Known::default());

        for (bad, expected) in [
            ("live = 'x'", "eight hex digits"),
            ("83D4CDE7 = 'x'", "eight hex digits"),
            ("83d4cde7 = ''", "needs a reason"),
            ("83d4cde7 = 5", "needs a reason"),
            ("83d4cde7", "83d4cde7"),
        ] {
            let error = Known::parse(bad).unwrap_err();
            assert!(error.contains(expected), "{bad}: {error}");
        }
    }
}
