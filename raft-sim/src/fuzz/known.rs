//! Findings that wait for their mending: `known.toml`.
//!
//! Each line names a fingerprint and says what it waits for. Runs that fail so are counted and
//! named, and nothing else is muted: another finding of the same oracle is told as ever.

use serde::Serialize;

use super::fingerprint::Fingerprint;

/// The file that is read where none is named.
pub const FILE: &str = "known.toml";

/// One line of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KnownEntry {
    fingerprint: String,
    why: String,
}

/// What is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Known(Vec<KnownEntry>);

impl Known {
    /// Reads the text of such a file.
    ///
    /// # Errors
    /// Says what a line must be.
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

    /// The place of the line that mutes `fingerprint`: by itself, or by what it was called before
    /// fingerprints told causes apart.
    fn position(&self, fingerprint: Fingerprint) -> Option<usize> {
        let names = [fingerprint.to_string(), fingerprint.former().to_string()];
        names.iter().find_map(|name| self.0.iter().position(|line| line.fingerprint == *name))
    }
}

/// How often one line of the file muted something.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Muted {
    /// The fingerprint as the file has it.
    pub fingerprint: String,
    /// What it waits for.
    pub why: String,
    /// Runs that failed so.
    pub count: u64,
    /// The lowest seed of them.
    pub first_seed: Option<u64>,
}

/// What was muted so far.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownCounts {
    known: Known,
    /// By line of the file.
    muted: Vec<Muted>,
}

impl KnownCounts {
    pub(super) fn new(known: Known) -> Self {
        let muted = known.0.iter().map(|line| Muted {
            fingerprint: line.fingerprint.clone(),
            why: line.why.clone(),
            count: 0,
            first_seed: None,
        });
        Self { muted: muted.collect(), known }
    }

    /// Counts a failure if it is known. Whether it is.
    pub(super) fn count(&mut self, fingerprint: Fingerprint, seed: u64) -> bool {
        let position = self.known.position(fingerprint);
        let Some(muted) = position.and_then(|position| self.muted.get_mut(position)) else {
            return false;
        };
        muted.count += 1;
        muted.first_seed.get_or_insert(seed);
        true
    }

    pub(super) fn knows(&self, fingerprint: Fingerprint) -> bool {
        self.known.position(fingerprint).is_some()
    }

    pub(super) fn list(&self) -> &[Muted] {
        &self.muted
    }

    /// Adds what another part of the campaign muted.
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
    use super::Known;

    #[test]
    fn each_line_is_a_fingerprint_and_a_reason() {
        let known = Known::parse("# comment\n83d4cde7 = \"waits\"\n12345678 = 'too'\n").unwrap();
        assert_eq!(known.0.len(), 2);
        assert_eq!(Known::parse("").unwrap(), Known::default());
        for (bad, said) in [
            ("live = 'x'", "eight hex digits"),
            ("83D4CDE7 = 'x'", "eight hex digits"),
            ("83d4cde7 = ''", "needs a reason"),
            ("83d4cde7 = 5", "needs a reason"),
            ("83d4cde7", "83d4cde7"),
        ] {
            let error = Known::parse(bad).unwrap_err();
            assert!(error.contains(said), "{bad}: {error}");
        }
    }
}
