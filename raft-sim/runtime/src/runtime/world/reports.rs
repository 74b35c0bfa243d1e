//! Compares what servers and their handles claim with the state of the nodes.

use raft_core::{Configuration, LogIndex, LogPosition, NodeId, Role};
use raft_runtime::engine::Start;

use super::{World, host_of, server_set::Servers, servers::Server};
use crate::{
    oracle::{Phase, hung_leader, servers},
    runtime::{Application, ledger::SharedLedger},
    tape::Reporter,
};

impl Servers {
    /// Passes the configurations that the node on `host` has newly committed to the ledger.
    pub(super) fn report_configurations(
        &mut self,
        host: usize,
        ledger: &SharedLedger,
        reporter: &Reporter,
    ) {
        // One step may commit a configuration and append the next.
        let previous = self[host].uncommitted.take();
        let Some(replica) = &self[host].replica else { return };
        let node = &replica.state;
        if let Some((at, configuration)) = &previous
            && at.index <= node.commit
            && replica.term_at(at.index) == Some(at.term)
        {
            self.report_committed(at.index, configuration, ledger, reporter);
        }

        let index = node.configuration_index;
        let active = &node.configuration;
        if index <= node.commit {
            self.report_committed(index, active, ledger, reporter);
            return;
        }

        let at = replica.term_at(index).map(|term| LogPosition::new(term, index));
        self[host].uncommitted = at.map(|at| (at, active.clone()));
    }

    fn report_committed(
        &self,
        index: LogIndex,
        configuration: &Configuration,
        ledger: &SharedLedger,
        reporter: &Reporter,
    ) {
        let mut ledger = ledger.lock();
        if ledger.is_newer_configuration(index) && !configuration.is_blank() {
            ledger.on_configuration(index, configuration, |id| {
                let joins =
                    |server: &Server| server.start == Start::Join || server.damage.is_some();
                self.iter().any(|server| server.id == id && joins(server))
                    || !self.has_first_disk(id, reporter)
            });
        }
    }
}

impl<A: Application> World<'_, A> {
    /// Checks that the leader on `host` counts on no entry that a follower does not have on disk.
    pub(super) fn check_match_indexes(&mut self, host: usize) {
        let Some(leader) = self.servers[host].node().filter(|node| node.role == Role::Leader)
        else {
            return;
        };

        let disk_of = |id: NodeId| {
            let server = self.servers.get(host_of(id))?;
            if server.damage.is_some() || !self.servers.has_first_disk(id, &self.reporter) {
                return None;
            }
            let disk = server.durable_disk()?;
            Some(servers::Durable { term: disk.hard.term, last: LogIndex(disk.last()) })
        };
        self.record(servers::check_match_indexes(leader, disk_of));
    }

    /// Checks that a leader whose write hangs steps down. This is skipped after a disk fault, because
    /// the other voters may then lack the room to take over.
    pub(super) fn check_hung_leader(&mut self, host: usize) {
        let now = self.now();
        if !self.servers.has_disk_faults()
            && let Some(process) = &mut self.hosts[host].process
            && let Some(node) = process.engine.node()
        {
            let checked = hung_leader::check(&mut process.pending_write, now, node);
            self.record(checked);
        }
    }

    /// Checks that the handle on `host` holds a `Leadership` exactly while its node leads and has
    /// applied all entries of earlier terms.
    pub(super) fn check_leadership(&mut self, host: usize) {
        let Some(process) = &self.hosts[host].process else { return };
        // A `Runtime` does not report the leadership of the hosts.
        if !self.groups.is_empty() {
            return;
        }
        let Some(node) = process.engine.node() else { return };
        let held = process.caller.leadership.get();

        // A server that is stopping takes no more requests, and the last phase has cancelled all tasks.
        let is_stopping = held.is_none() && self.servers[host].restart.is_some();
        if !is_stopping && !self.phases.is_in(Phase::Quiesce) {
            self.record(servers::check_leadership(node, held));
        }
    }
}
