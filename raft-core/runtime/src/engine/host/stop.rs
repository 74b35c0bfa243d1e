//! The last writes of a host that stops cleanly.

use super::{
    Host,
    disk::{Disk, DiskDone},
    groups::FinalRecord,
    membership::HostRecord,
};
use crate::{
    engine::{Work, group::FinalStateJob},
    store::{Storage, StoreError},
};

/// The records that the next start needs, some of which still lack the state of their replica.
pub(super) struct FinalRecords {
    host: HostRecord,
    has_changed: bool,
    state: Option<FinalStateJob>,
    named: Vec<FinalRecord>,
}

impl Host {
    pub(super) fn final_records(&self) -> FinalRecords {
        // A stop must not fail for lack of space, and nothing is known about a stand-in's state.
        let records_states = !self.is_disk_low && !self.is_repairing() && !self.disk.is_quick;
        let named = self.groups().filter(|_| records_states);

        FinalRecords {
            host: self.saved_record.clone(),
            has_changed: self.disk.next_save.has_host_record(),
            state: self.group.final_state().filter(|_| records_states),
            named: named.map(|groups| groups.final_records()).unwrap_or_default(),
        }
    }
}

impl FinalRecords {
    /// Returns the work that saves the records, and then records a clean shutdown. No other work may
    /// follow it.
    pub(super) fn save_and_close(self, disk: &Disk) -> Work {
        disk.on_log(|storage| {
            self.save(storage)?;
            storage.close().map(|()| DiskDone::Other)
        })
    }

    fn save(mut self, storage: &mut Storage) -> Result<(), StoreError> {
        let updates: Vec<_> = self.named.into_iter().filter_map(FinalRecord::complete).collect();
        if let Some(state) = self.state.and_then(|job| job()) {
            self.host.final_state = state;
            self.has_changed = true;
        }

        let host = self.has_changed.then(|| self.host.encode());
        if updates.is_empty() && host.is_none() {
            return Ok(());
        }
        storage.save_with(&[], updates, host)
    }
}
