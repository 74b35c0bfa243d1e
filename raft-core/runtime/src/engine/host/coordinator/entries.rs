//! Giving the repair of corrupt entries, which `entry_repair/` describes, access to the replicas.

use raft_core::{GroupId, Instant, NodeId};

use super::Host;
use crate::{
    Result,
    engine::{
        host::{groups::Groups, replica::HostedReplica},
        network::{Network, entries::EntriesFrame},
    },
    store::is_named,
};

fn replica_of<'a>(
    group: GroupId,
    main: &'a mut HostedReplica,
    named: Option<&'a mut Groups>,
) -> Option<&'a mut HostedReplica> {
    if is_named(group) { named?.touch_replica(group) } else { Some(main) }
}

impl Host {
    pub(super) fn repair_entries(&mut self, now: Instant, network: &mut Network) -> Result<()> {
        for id @ (group, _) in self.entry_repair.take_due(now) {
            if is_named(group)
                && let Some(mut groups) = self.dispatch(now, network)
            {
                groups.wake(group);
            }

            if let Some(replica) = replica_of(group, &mut self.main, self.named.as_deref_mut()) {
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

        let group = frame.origin.group;
        if let Some(replica) = replica_of(group, &mut self.main, self.named.as_deref_mut()) {
            self.entry_repair.on_frame(
                from,
                frame,
                replica,
                &mut self.resources.lend(now, network),
            );
        }
    }
}
