//! Giving the repair of corrupt entries, which `repair/corrupt_entries/` describes, access to the replicas.

use raft_core::{Instant, NodeId};

use super::Host;
use crate::{
    Result,
    engine::network::{Network, entries::EntriesFrame},
};

impl Host {
    pub(super) fn repair_entries(&mut self, now: Instant, network: &mut Network) -> Result<()> {
        for id @ (group, _) in self.entry_repair.take_due(now) {
            self.dispatch(now, network).wake(group);
            if let Some(replica) = self.groups.touch(group) {
                self.entry_repair.run_round(id, replica, &mut self.resources.lend(now, network))?;
            }
        }
        Ok(())
    }

    pub(super) fn on_entries_frame(
        &mut self,
        now: Instant,
        network: &mut Network,
        from: NodeId,
        frame: EntriesFrame,
    ) {
        if self.repair.is_stand_in() || self.has_ended() || self.failure.is_some() {
            return;
        }

        if let Some(replica) = self.groups.touch(frame.origin.group) {
            self.entry_repair.on_frame(
                from,
                frame,
                replica,
                &mut self.resources.lend(now, network),
            );
        }
    }
}
