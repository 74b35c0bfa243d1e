//! The last write of a host that stops cleanly.

use std::mem;

use super::{Host, disk::DiskDone, groups::Groups};

impl Host {
    /// Saves the changes that still wait and the final states of the replicas, and then records a
    /// clean shutdown. No other work may follow.
    pub(super) fn close_storage(&mut self) {
        // A stop must not fail for lack of space, and a store in memory has no next start.
        let records_states = !self.is_disk_low && !self.is_repairing() && !self.disk.is_quick;
        let main = self.group.final_state().filter(|_| records_states);
        let named = self.groups().filter(|_| records_states).map(Groups::final_records);

        let mut save = mem::take(&mut self.disk.next_save);
        let mut record = self.saved_record.clone();
        let work = self.disk.on_log(move |storage| {
            if let Some(state) = main.and_then(|job| job()) {
                record.final_state = state;
                save.set_host_record(record.encode());
            }
            named.into_iter().flatten().for_each(|it| it.add_to(&mut save));

            if !save.is_empty() {
                save.run(storage)?;
            }
            storage.close().map(|()| DiskDone::Other)
        });
        self.outbox.run(work);
    }
}
