//! Describes what a server does to its files, for the explanation of a traced run.

use super::{Disk, Inode, State};

impl Disk {
    /// Returns the file operations since the last call, and makes the disk record further ones.
    pub fn take_journal(&self) -> Vec<String> {
        self.state().journal.replace(Vec::new()).unwrap_or_default()
    }

    /// Lists the changes that a power loss may undo, or returns `None` if everything is synced.
    pub fn unsynced(&self) -> Option<String> {
        let state = self.state();
        let names = &state.names;
        let durable = &state.durable_names;
        let new = names.iter().filter(|(name, inode)| durable.get(*name) != Some(inode));
        let removed = durable.keys().filter(|name| !names.contains_key(*name));
        let written = names.iter().filter(|(_, inode)| {
            state.files.get(inode).is_some_and(|file| file.cache != file.durable)
        });

        let changes: Vec<String> = (written.map(|(name, _)| format!("data in `{name}`")))
            .chain(new.map(|(name, _)| format!("the directory entry of `{name}`")))
            .chain(removed.map(|name| format!("the removal of `{name}`")))
            .collect();
        (!changes.is_empty()).then(|| changes.join(", "))
    }
}

impl State {
    /// Adds an operation to the journal, if there is one. Consecutive repetitions are listed once.
    pub(super) fn record(&mut self, operation: impl FnOnce() -> String) {
        if let Some(journal) = &mut self.journal {
            journal.push(operation());
            journal.dedup();
        }
    }

    /// Adds an operation on a file to the journal, if there is one.
    pub(super) fn record_on(&mut self, verb: &str, inode: Inode) {
        if self.journal.is_some() {
            let name = self.names.iter().find(|(_, named)| **named == inode);
            let name = name.map_or("a removed file".to_owned(), |(name, _)| format!("`{name}`"));
            self.record(|| format!("{verb} {name}"));
        }
    }
}
