//! Ends the faults of a run, which starts the phase `Settle`.

use crate::runtime::{Application, stream::Link, world::World};

impl<A: Application> World<'_, A> {
    /// Ends all faults, may then isolate a minority, and makes the clients show progress.
    pub(super) fn heal(&mut self) {
        self.heal_network();
        self.cancel_pending_faults();
        self.heal_disks();
        self.heal_hosts();

        self.isolate_minority();
        (0..self.hosts.len()).for_each(|host| self.demand_progress(host));
    }

    /// Makes all links fast and reliable. Connections that have died without notice stay dead.
    fn heal_network(&mut self) {
        let now = self.now();
        let election_ns = self.schedule.plan.knobs.election_ns;
        self.fates.heal(election_ns / 100, election_ns / 1_000);
        self.net.set_link(Link {
            latency_ns: (election_ns / 200, election_ns / 100),
            ..self.sizes.link
        });
        self.net.regions.values_mut().for_each(|route| *route = route.healed(election_ns));
        self.partitions.heal(&mut self.net, now);
    }

    /// Cancels the faults that wait for a trigger or for the next operation of some kind. Also ends
    /// the check that nothing times out in a calm run, which applies only before healing.
    fn cancel_pending_faults(&mut self) {
        self.triggers.disarm();
        self.ledger.lock().is_calm = false;
        self.ledger.lock().poisons_next = false;
        self.client_ledger().lock().fails_next_read = false;
        self.client_ledger().lock().fails_next_capture = false;
        self.client_ledger().lock().breaking.clear();
    }

    fn heal_disks(&self) {
        for server in self.servers.iter() {
            server.disk.fail(None);
            server.disk.cancel_crash();
            server.disk.set_free_bytes(None);
        }
    }

    /// Corrects misconfigured servers, drops the remaining operations of the clients, ends all
    /// throttling and pauses, and starts the hosts that are down.
    fn heal_hosts(&mut self) {
        (0..self.servers.len()).for_each(|host| self.reconfigure(host, None));
        for host in 0..self.hosts.len() {
            self.hosts[host].scripts.iter().for_each(|script| script.borrow_mut().clear());
            self.throttle(host, None);
            self.resume(host);
            self.start(host);
        }
    }
}
