//! Runs the journal conformance tests on a correct file implementation, and on variants with
//! injected bugs.

use raft_core::driver::Batch;
use raft_proptest::conform::{Disk, JournalFile, Kit, Promise, Result};

use super::assert_caught;

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    None,
    NoSync,
    NoSyncOfNames,
    NewFileInPlace,
    RenameBeforeSync,
    IgnoresErrors,
}

struct File {
    disk: Disk,
    bug: Bug,
}

impl File {
    fn create(&self, batch: &Batch) -> Result {
        let Self { ref disk, bug } = *self;
        let name = if bug == Bug::NewFileInPlace { "journal" } else { "new" };
        disk.create(name)?;
        batch.pieces().try_for_each(|piece| disk.append(name, &piece))?;

        if bug == Bug::RenameBeforeSync {
            disk.rename(name, "journal")?;
            disk.sync_names()?;
            return Ok(disk.sync("journal")?);
        }

        disk.sync(name)?;
        if bug != Bug::NewFileInPlace {
            disk.rename(name, "journal")?;
        }
        if bug == Bug::NoSyncOfNames { Ok(()) } else { Ok(disk.sync_names()?) }
    }

    fn append(&self, batch: &Batch) -> Result {
        batch.pieces().try_for_each(|piece| self.disk.append("journal", &piece))?;
        if self.bug == Bug::NoSync { Ok(()) } else { Ok(self.disk.sync("journal")?) }
    }
}

impl JournalFile for File {
    fn load(&mut self) -> Result<Option<Vec<u8>>> {
        Ok(self.disk.read("journal")?)
    }

    fn save(&mut self, batch: &Batch) -> Result {
        let saved = if batch.is_new_file() { self.create(batch) } else { self.append(batch) };
        if self.bug == Bug::IgnoresErrors { Ok(()) } else { saved }
    }
}

#[test]
fn a_correct_file_passes() {
    Kit::default().journal(|disk| Ok(File { disk, bug: Bug::None })).unwrap();
}

#[test]
fn each_file_bug_violates_the_expected_guarantee() {
    for (bug, promise, steps) in [
        (Bug::NoSync, Promise::SyncedIsKept, 3),
        (Bug::NoSyncOfNames, Promise::SyncedIsKept, 3),
        (Bug::NewFileInPlace, Promise::OpensAgain, 3),
        (Bug::RenameBeforeSync, Promise::OpensAgain, 3),
        (Bug::IgnoresErrors, Promise::SyncedIsKept, 4),
    ] {
        assert_caught(Kit::default().journal(|disk| Ok(File { disk, bug })), promise, steps);
    }
}
