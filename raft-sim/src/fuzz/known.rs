//! The `known.toml` file, which lists findings that are known but not yet fixed.
//!
//! Each line has a fingerprint and a reason. Runs that fail with such a fingerprint are counted and
//! listed, but do not fail the fuzz campaign. Other findings of the same rule are still reported.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{fingerprint::Fingerprint, trial::Failure};

/// The file that is read when `--known` is not given.
pub const FILE: &str = "known.toml";

/// An entry of `known.toml` with the failures that it has muted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Muted {
    /// The fingerprint of the failures.
    pub fingerprint: Fingerprint,
    /// The reason given in the file.
    pub why: String,
    /// The number of runs that failed with this fingerprint.
    pub count: u64,
    /// The lowest seed that failed with this fingerprint.
    pub first_seed: Option<u64>,
    /// The number of schedules of the corpus that failed with this fingerprint.
    #[serde(default)]
    pub schedules: u64,
    /// The groups of the rules that the failures broke, or `panic` or `hang`.
    #[serde(default)]
    pub oracles: BTreeSet<String>,
}

impl Muted {
    /// Returns whether this entry has muted a run or a schedule of the corpus.
    #[must_use]
    pub const fn has_occurred(&self) -> bool {
        self.count > 0 || self.schedules > 0
    }
}

/// The known findings, each with the failures that it has muted so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known(Vec<Muted>);

impl Known {
    /// Parses the contents of a `known.toml` file.
    ///
    /// # Errors
    /// Fails if the text is not valid TOML, a key is not eight lowercase hex digits, or a value is
    /// not a non-empty string.
    pub fn parse(text: &str) -> Result<Self, String> {
        let table: toml::Table = text.parse().map_err(|error| format!("{error}"))?;

        let mut known = Vec::new();
        for (id, why) in table {
            let fingerprint = Fingerprint::try_from(id)?;
            let Some(why) = why.as_str().filter(|why| !why.trim().is_empty()) else {
                return Err(format!(
                    "`{fingerprint}` needs a reason: write {fingerprint} = \"why this finding is \
                     not fixed yet\""
                ));
            };

            known.push(Muted {
                fingerprint,
                why: why.to_owned(),
                count: 0,
                first_seed: None,
                schedules: 0,
                oracles: BTreeSet::new(),
            });
        }
        Ok(Self(known))
    }

    /// Returns all entries.
    #[must_use]
    pub fn list(&self) -> &[Muted] {
        &self.0
    }

    /// Returns the entries that have muted a run or a schedule of the corpus.
    pub fn occurred(&self) -> impl Iterator<Item = &Muted> {
        self.0.iter().filter(|muted| muted.has_occurred())
    }

    /// Returns the number of runs whose failure was muted.
    #[must_use]
    pub fn runs(&self) -> u64 {
        self.0.iter().map(|muted| muted.count).sum()
    }

    /// Returns a warning for each entry that has matched no failure.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter(|muted| !muted.has_occurred()).map(|muted| {
            format!(
                "the known finding {} matched no failure of these seeds; check the ID, or remove \
                 the entry if the bug is fixed",
                muted.fingerprint
            )
        })
    }

    /// Counts `failure` if its fingerprint is known, and returns whether it is. A schedule of the
    /// corpus has no `seed`.
    pub(super) fn mute(&mut self, failure: &Failure, seed: Option<u64>) -> bool {
        let Some(muted) = self.entry(failure.fingerprint) else { return false };

        muted.oracles.insert(failure.cause.group_id().to_owned());
        match seed {
            Some(seed) => {
                muted.count += 1;
                muted.first_seed.get_or_insert(seed);
            }
            None => muted.schedules += 1,
        }
        true
    }

    /// Adds the failures of another shard. Its runs add to the totals only if they are `counted`.
    pub(super) fn join(&mut self, other: &Self, counted: bool) {
        for theirs in &other.0 {
            let Some(own) = self.entry(theirs.fingerprint) else {
                if counted {
                    self.0.push(theirs.clone());
                }
                continue;
            };

            // Each shard replays the whole corpus.
            own.schedules = own.schedules.max(theirs.schedules);
            own.oracles.extend(theirs.oracles.iter().cloned());
            if counted {
                own.count += theirs.count;
                own.first_seed = own.first_seed.into_iter().chain(theirs.first_seed).min();
            }
        }
    }

    fn entry(&mut self, fingerprint: Fingerprint) -> Option<&mut Muted> {
        self.0.iter_mut().find(|muted| muted.fingerprint == fingerprint)
    }
}

#[cfg(test)]
mod tests {
    use super::Known;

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
