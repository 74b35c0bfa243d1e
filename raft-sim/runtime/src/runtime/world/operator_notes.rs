//! The results of the operator's earlier requests, on which later requests depend.

use core::cell::Cell;
use std::rc::Rc;

use raft_core::{ConfigAction, LogIndex};
use raft_runtime::{Error, Limits};

use super::choose;
use crate::fault::fates::Fates;

/// The last backup that the operator has taken.
pub(super) struct BackupFile {
    pub(super) bytes: Vec<u8>,
    pub(super) index: LogIndex,
}

/// The operator's memory, which outlives its process. Its tasks write to the shared cells.
#[derive(Default)]
pub(super) struct OperatorNotes {
    backup: Rc<Cell<Option<BackupFile>>>,
    /// Whether the latest removal has been declined. `force` skips only the checks whose errors advise it.
    needs_force: Rc<Cell<bool>>,
    lacks_sessions: bool,
}

impl OperatorNotes {
    /// Returns the function with which a task stores its backup in place of any earlier one.
    pub(super) fn backup_keeper(&self) -> impl FnOnce(BackupFile) + use<> {
        let slot = Rc::clone(&self.backup);
        move |backup| slot.set(Some(backup))
    }

    pub(super) fn take_backup(&self) -> Option<BackupFile> {
        self.backup.take()
    }

    /// Returns the function with which a task reports the result of `action`.
    pub(super) fn observe_change(
        &self,
        action: &ConfigAction,
    ) -> impl FnOnce(&Result<(), Error>) + use<> {
        let needs_force = Rc::clone(&self.needs_force);
        let is_removal = matches!(action, ConfigAction::Remove { .. });
        move |result| needs_force.set(is_removal && matches!(result, Err(Error::Declined(_))))
    }

    /// Returns whether the next removal has to be forced, because the latest one was declined.
    pub(super) fn take_needs_force(&self) -> bool {
        self.needs_force.take()
    }

    /// In some runs, chooses limits on sessions that the clients on `hosts` hosts will reach.
    pub(super) fn tighten_limits(&mut self, fates: &Fates, hosts: usize) -> Option<Limits> {
        let mut limits = Limits::default();
        match fates.choose(choose::LIMITS, 0, 12) {
            0 => limits.window = 1,
            1 => limits.replies_bytes_max = 2,
            2 => {
                limits.sessions_max = hosts as u64;
                self.lacks_sessions = true;
            }
            3 => {
                limits.sessions_max = 2;
                self.lacks_sessions = true;
            }
            4 => limits.window = 3,
            _ => return None,
        }
        Some(limits)
    }

    /// Returns whether the operator has allowed fewer sessions than the clients need.
    pub(super) const fn lacks_sessions(&self) -> bool {
        self.lacks_sessions
    }
}
