//! Starts and stops the work of the clients and the operator in the phases after healing.

use crate::{
    runtime::{
        Application,
        world::{Event, World, tasks::Duty},
    },
    schedule::Fault,
};

/// The bit of the schedule's key that makes the operator wait for the status of all members in
/// `FinalReads`, instead of taking a backup. Each therefore happens in about half of the runs.
const SKIP_BACKUP_BIT: u32 = 12;

impl<A: Application> World<'_, A> {
    /// Makes the process on `host` show that the cluster serves requests, if the host has a client
    /// or the operator and is not isolated.
    pub(in crate::runtime::world) fn demand_progress(&mut self, host: usize) {
        let is_client = host == self.operator() || !self.hosts[host].scripts.is_empty();
        if !is_client || self.partitions.isolated().contains(&host) {
            return;
        }

        if !self.groups.is_empty() {
            self.spawn(host, Duty::Progress, |caller| async move { caller.list_groups().await });
        }
        // A majority of the hosts need not include a majority of a named group.
        if self.groups.is_empty() || self.partitions.isolated().is_empty() {
            self.spawn_client(host, Duty::Progress, |client| async move {
                client.write_and_read().await
            });
        }
    }

    /// Starts `Drain`: schedules the operator's last requests, one per round.
    pub(super) fn schedule_upkeep(&mut self) {
        for (index, timed) in self.schedule.faults.iter().enumerate() {
            if matches!(timed.fault, Fault::Upkeep { .. }) {
                let earlier = self.phases.add_upkeep();
                self.push_after(earlier * self.sizes.round_ns, Event::Fault(index));
            }
        }
    }

    /// Starts `FinalReads`: makes all watches catch up, and gives the operator its last calls.
    pub(super) fn start_final_reads(&mut self) {
        // Check the state machines first, because the watches of a faulty one may never catch up.
        self.check_replay();
        for host in 0..self.hosts.len() {
            self.spawn_client(host, Duty::Watch, async |client| client.catch_up_watches().await);
        }

        let operator = self.operator();
        self.spawn_client(operator, Duty::Calls, async |client| client.use_session().await);

        if self.ledger.lock().front.abilities.feed {
            self.spawn_client(operator, Duty::Background, |client| client.read_feed(u64::MAX));
        }

        let takes_backup = (self.schedule.key.k0 >> SKIP_BACKUP_BIT) & 1 == 0;
        if takes_backup {
            self.spawn_client(operator, Duty::Calls, async |client| client.complete_backup().await);
        } else {
            self.spawn(operator, Duty::Calls, async |caller| caller.await_status().await);
        }
    }

    /// Starts `Quiesce`: ends the work of all clients, so that their sessions end, and waits for
    /// each member to report that it is ready.
    pub(super) fn stop_clients(&mut self) {
        for host in 0..self.hosts.len() {
            if let Some(caller) = self.caller(host) {
                caller.tasks.cancel();
            }
            if let Some(client) = self.client(host) {
                client.spare_session.set(None);
            }
            self.ledger.lock().excuse(host);
            self.groups.excuse(host);
            if self.is_client_only(host) {
                self.spawn(host, Duty::Background, |caller| caller.shutdown());
            }
            self.drive(host);
        }

        for host in self.cluster().members() {
            self.spawn(host, Duty::Calls, |caller| async move { caller.await_ready().await });
        }
    }

    /// Returns whether `host` runs a client in a process of its own. Such hosts are numbered after
    /// the servers and the operator.
    fn is_client_only(&self, host: usize) -> bool {
        host > self.operator()
    }
}
