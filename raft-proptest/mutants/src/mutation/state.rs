//! The recorded results, stored as one line of JSON per mutant.
//!
//! A record is valid while the mutant and its source file are unchanged. Changes to the tests do
//! not invalidate it, so use `--retry` to test the survivors against a new script.

use std::{
    fmt,
    fs::{self, OpenOptions},
    io::Write,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use super::list::Mutant;
use crate::plant::{hash, read};

/// The result of running the tests against a mutant.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// At least one scenario script fails.
    KilledByScripts,
    /// No script fails, but a unit test does.
    KilledByUnitTests,
    /// A test hangs or crashes the test program.
    Hangs,
    /// All tests pass.
    Survived,
    /// The mutant does not compile, so it proves nothing about the tests.
    DoesNotCompile,
}

impl Outcome {
    pub(crate) fn is_killed(self) -> bool {
        matches!(self, Self::KilledByScripts | Self::KilledByUnitTests | Self::Hangs)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KilledByScripts => "killed by scripts",
            Self::KilledByUnitTests => "killed by unit tests",
            Self::Hangs => "killed by a test that hangs",
            Self::Survived => "SURVIVED",
            Self::DoesNotCompile => "DOES NOT COMPILE",
        })
    }
}

/// The result for one mutant.
#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) id: String,
    pub(crate) area: String,
    /// The hash of the source file.
    source: u64,
    /// The hash of the anchor and the replacement.
    change: u64,
    pub(crate) outcome: Outcome,
    /// The names of the tests that fail.
    pub(crate) by: Vec<String>,
}

impl Record {
    /// Creates a record. `text` is the source file before the mutant is applied.
    pub(crate) fn new(mutant: &Mutant, text: &str, outcome: Outcome, by: Vec<String>) -> Self {
        Self {
            id: mutant.id.clone(),
            area: mutant.area.clone(),
            source: hash(text),
            change: hash((&mutant.anchor, &mutant.replacement)),
            outcome,
            by,
        }
    }
}

/// The records, newest last.
pub(crate) struct State {
    path: PathBuf,
    records: Vec<Record>,
}

impl State {
    /// Reads the records in `path`, and truncates the file if its last line is incomplete.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let text = if path.exists() { read(path)? } else { String::new() };
        let mut records = Vec::new();
        for (at, line) in text.lines().enumerate() {
            match serde_json::from_str(line) {
                Ok(record) => records.push(record),
                // An interrupted write leaves half a line at the end.
                Err(_) if at + 1 == text.lines().count() && !text.ends_with('\n') => {}
                Err(error) => bail!("{}:{}: {error}", path.display(), at + 1),
            }
        }

        if !text.is_empty() && !text.ends_with('\n') {
            let complete_len = text.rfind('\n').map_or(0, |end| end + 1);
            fs::write(path, &text[..complete_len]).with_context(|| path.display().to_string())?;
        }
        Ok(Self { path: path.to_owned(), records })
    }

    /// Returns the newest record of `mutant` that is valid for the sources below `root`.
    pub(crate) fn record_of(&self, mutant: &Mutant, root: &Path) -> Option<&Record> {
        let text = read(&root.join(&mutant.file)).ok()?;
        let current = Record::new(mutant, &text, Outcome::Survived, Vec::new());
        let is_current = |record: &&Record| {
            record.id == current.id
                && record.source == current.source
                && record.change == current.change
        };
        self.records.iter().rev().find(is_current)
    }

    pub(crate) fn add(&mut self, record: Record) -> Result<()> {
        let path = || self.path.display().to_string();
        let mut line = serde_json::to_string(&record)?;
        line.push('\n');

        if let Some(directory) = self.path.parent() {
            fs::create_dir_all(directory).with_context(path)?;
        }
        let file = OpenOptions::new().create(true).append(true).open(&self.path);
        let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
        written.with_context(path)?;

        self.records.push(record);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "a < b";
    const STATE_FILE: &str = "state/known.jsonl";

    fn mutant() -> Mutant {
        Mutant {
            id: "m".into(),
            area: "election".into(),
            file: "a.rs".into(),
            anchor: "<".into(),
            replacement: "<=".into(),
            breaks: "A rule.".into(),
            survives: None,
        }
    }

    /// Writes the mutant's source file below `root`, and records that a script kills the mutant.
    fn state_with_record(root: &Path) -> State {
        fs::write(root.join("a.rs"), SOURCE).unwrap();
        let mut state = State::read(&root.join(STATE_FILE)).unwrap();
        assert!(state.record_of(&mutant(), root).is_none());

        let by = vec!["election/x".to_owned()];
        state.add(Record::new(&mutant(), SOURCE, Outcome::KilledByScripts, by)).unwrap();
        state
    }

    #[test]
    fn a_torn_last_line_is_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        state_with_record(root);

        let path = root.join(STATE_FILE);
        let intact = read(&path).unwrap();
        fs::write(&path, format!("{intact}{{\"id\":\"half")).unwrap();

        let state = State::read(&path).unwrap();
        assert_eq!(state.record_of(&mutant(), root).unwrap().outcome, Outcome::KilledByScripts);
        assert_eq!(read(&path).unwrap(), intact);
    }

    #[test]
    fn a_record_is_invalid_for_another_replacement() {
        let directory = tempfile::tempdir().unwrap();
        let state = state_with_record(directory.path());

        let changed = Mutant { replacement: "==".into(), ..mutant() };
        assert!(state.record_of(&changed, directory.path()).is_none());
    }

    #[test]
    fn a_record_is_invalid_after_its_source_file_changes() {
        let directory = tempfile::tempdir().unwrap();
        let state = state_with_record(directory.path());

        fs::write(directory.path().join("a.rs"), "a < b ").unwrap();
        assert!(state.record_of(&mutant(), directory.path()).is_none());
    }
}
