//! The steps in which a state machine on disk commits, crashes, exports and imports.
//!
//! Crashes, exports and imports are checked against the state as of the latest commit.

use super::{
    difference,
    failure::{Cause, Checked},
    instance::{Database, Snapshot},
    on_disk,
    run::{Observation, Position, Run},
    script::{DiskStep, Step},
    value::{Encoded, opaque, shortened},
};

/// The contents of a database when it committed, or when it was new.
#[derive(Clone)]
struct Commit {
    checkpoint: Option<Vec<u8>>,
    export: Option<Snapshot>,
    observation: Observation,
    position: Position,
}

#[derive(Default)]
pub(super) struct Commits {
    latest: Option<Commit>,
    /// The export of the commit before the latest.
    earlier_export: Option<Snapshot>,
    /// The entries that have been applied since the latest commit.
    uncommitted: Vec<Step>,
    count: usize,
}

impl Commits {
    pub(super) fn on_entry(&mut self, step: &Step) {
        if self.latest.is_some() {
            self.uncommitted.push(step.clone());
        }
    }
}

fn export(database: &dyn Database, version: u32) -> Checked<Snapshot> {
    on_disk::finish(database.export(version)?, version)
}

fn check_checkpoint(database: &dyn Database, expected: Option<&[u8]>) -> Checked {
    let found = database.checkpoint().map_err(|failure| failure.caused_by(Cause::Checkpoint))?;
    if found.as_deref() == expected {
        return Ok(());
    }

    let show =
        |bytes: Option<&[u8]>| bytes.map_or("`None`".into(), |bytes| opaque(bytes).to_string());
    let text = format!("`checkpoint` returns {}, not {}", show(found.as_deref()), show(expected));
    Err(Cause::Checkpoint.shown_by(text))
}

fn check_export(found: &Snapshot, expected: &Snapshot, cause: Cause) -> Checked {
    let found = Encoded::of_opaque(found.bytes.to_vec());
    let expected = Encoded::of_opaque(expected.bytes.to_vec());
    if found.digest == expected.digest {
        return Ok(());
    }
    Err(cause.shown_by(changed("the export", &found, &expected)))
}

fn changed(subject: &str, found: &Encoded, expected: &Encoded) -> String {
    let found = shortened(&found.json);
    format!("{subject} is {found}, but as of the last commit it is {}", shortened(&expected.json))
}

impl Run<'_> {
    pub(super) fn note_new_database(&mut self) -> Checked {
        let Some(database) = self.machine()?.database() else { return Ok(()) };
        check_checkpoint(database, None)?;

        let observation = self.observe()?;
        let position = self.position;
        self.commits.latest =
            Some(Commit { checkpoint: None, export: None, observation, position });
        Ok(())
    }

    /// Runs `step`, which does nothing if the state is in memory.
    pub(super) fn disk_step(&mut self, step: DiskStep) -> Checked {
        let Some(latest) = self.commits.latest.clone() else { return Ok(()) };
        match step {
            DiskStep::Commit => self.commit(),
            DiskStep::Crash => self.crash(&latest),
            DiskStep::Export => self.export_while_committing(&latest),
            DiskStep::Import => self.import(&latest),
            DiskStep::InterruptedImport => self.interrupt_import(&latest),
            DiskStep::Upgrade => self.upgrade(),
        }
    }

    fn commit(&mut self) -> Checked {
        // The length varies, as that of a real checkpoint does with the sessions.
        self.commits.count += 1;
        let padding = ".".repeat(self.commits.count % 3 * 4);
        let checkpoint = format!("commit {}{padding}", self.commits.count).into_bytes();
        let position = self.position;
        let observation = self.observe()?;

        let Some(database) = self.machine()?.database() else { return Ok(()) };
        database.commit(&checkpoint)?;
        check_checkpoint(database, Some(&checkpoint))?;
        let exported = export(database, position.at.version)?;

        let commit =
            Commit { checkpoint: Some(checkpoint), export: Some(exported), observation, position };
        self.commits.earlier_export =
            self.commits.latest.replace(commit).and_then(|earlier| earlier.export);
        self.commits.uncommitted.clear();
        Ok(())
    }

    fn crash(&mut self, latest: &Commit) -> Checked {
        let has_changes = !self.commits.uncommitted.is_empty();
        let cause = if has_changes { Cause::OutsideTransaction } else { Cause::IncompleteCommit };
        self.transcript.suspect = Some(cause);

        self.reopen()?;
        self.continue_from(latest, cause)
    }

    fn export_while_committing(&mut self, latest: &Commit) -> Checked {
        let Some(expected) = &latest.export else { return Ok(()) };
        let Some(database) = self.machine()?.database() else { return Ok(()) };

        let export = database.export(expected.version)?;
        self.commit()?;
        let found = on_disk::finish(export, expected.version)?;
        check_export(&found, expected, Cause::UncommittedExport)
    }

    fn import(&mut self, latest: &Commit) -> Checked {
        let Commit { export: Some(export), checkpoint: Some(checkpoint), .. } = latest else {
            return Ok(());
        };
        self.transcript.suspect = Some(Cause::ImportKeepsState);

        let Some(database) = self.machine()?.database() else { return Ok(()) };
        database.import(export)?;
        database.commit(checkpoint)?;
        self.continue_from(latest, Cause::ImportKeepsState)
    }

    fn interrupt_import(&mut self, latest: &Commit) -> Checked {
        let Some(export) = self.commits.earlier_export.clone() else { return Ok(()) };
        let cause = Cause::ImportOutsideTransaction;
        self.transcript.suspect = Some(cause);

        let Some(database) = self.machine()?.database() else { return Ok(()) };
        database.import(&export)?;
        self.reopen()?;
        self.continue_from(latest, cause)
    }

    /// Checks that the state is that of `commit`, and applies the later entries again.
    fn continue_from(&mut self, commit: &Commit, cause: Cause) -> Checked {
        let Some(database) = self.machine()?.database() else { return Ok(()) };
        check_checkpoint(database, commit.checkpoint.as_deref())?;
        let exported = match &commit.export {
            Some(expected) => Some(export(database, expected.version)?),
            None => None,
        };

        let observation = self.observe()?;
        if let Some(part) = difference::part(&observation, &commit.observation)
            && let Some((found, expected)) = part.of(&observation).zip(part.of(&commit.observation))
        {
            let subject = format!("the {}", part.name(self.script()));
            return Err(cause.shown_by(changed(&subject, found, expected)));
        }
        if let Some((found, expected)) = exported.as_ref().zip(commit.export.as_ref()) {
            check_export(found, expected, cause)?;
        }

        self.position = commit.position;
        for step in std::mem::take(&mut self.commits.uncommitted) {
            self.step(&step)?;
        }
        Ok(())
    }
}
