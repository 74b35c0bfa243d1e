//! Records the file operations, the effects of faults and the missed goals of a traced run.

use super::{World, view::ClusterView};
use crate::{
    evidence::{Evidence, NodeOutput, Obstacle, Overdue},
    oracle::Phase,
    runtime::{Application, fs::Disk},
    units::Ns,
};

/// The number of rounds after which a dead connection that is still in use is blamed for a stall.
const DEAD_CONNECTION_ROUNDS: u64 = 30;

impl ClusterView<'_> {
    /// Returns a server that lacks its role in the main group.
    fn overdue_member(&self) -> Option<Overdue> {
        let configuration = self.leader_node()?.configuration_in_force_ref();

        self.servers.iter().find_map(|server| {
            let step = if server.disk.is_deleted() {
                "notice that its data directory was deleted"
            } else if server.replacement.is_lost() {
                "be replaced after the loss of its disk"
            } else if server.replacement.must_join() && !configuration.is_voter(server.id) {
                "join as a voter"
            } else {
                let role = server.role?;
                if server.has_its_role(configuration) {
                    return None;
                }
                if role.is_witness {
                    "become a witness again, as before its data was corrupted"
                } else if role.is_voter {
                    "become a voter again, as before its data was corrupted"
                } else {
                    "become a learner again, as before its data was corrupted"
                }
            };
            Some(Overdue::of(server.id.0, step))
        })
    }
}

impl<A: Application> World<'_, A> {
    /// Records the lasting effects of faults on the servers and on the links between them.
    #[cold]
    pub(super) fn record_obstacles(&mut self) {
        let id = |host: usize| Some(self.servers.get(host)?.id.0);
        let cuts = self.partitions.cut_links().filter_map(|(from, to)| id(from).zip(id(to)));
        let mut obstacles: Vec<_> =
            cuts.map(|(from, to)| (Obstacle::Cut(from, to), Ns::MAX)).collect();

        for (server, host) in self.servers.iter().zip(&self.hosts) {
            let Some(process) = &host.process else { continue };
            obstacles.extend(process.stalls.obstacles(server.id.0));
        }

        self.watch.record_obstacles(obstacles);
    }

    /// Records which group has kept `phase` from reaching its goal.
    pub(super) fn record_overdue(&mut self, phase: Phase) {
        if !self.watch.tracing() || phase == Phase::Chaos {
            return;
        }

        let overdue = if self.cluster().has_converged() && self.partitions.isolated().is_empty() {
            self.cluster().overdue_group(phase)
        } else if phase == Phase::Quiesce {
            self.cluster().overdue_member()
        } else {
            None
        };
        let mut overdue = overdue.unwrap_or_default();
        if let Some(close) = self.overdue_close(phase) {
            overdue.keeps_dead_connection = true;
            overdue.text = format!("{close}\n{}", overdue.text).trim_end().to_owned();
        }

        self.watch.note(|| Evidence::Overdue(overdue));
    }

    /// Returns a sentence about a dead connection that a server or client has not closed in time,
    /// if that connection can explain a stall in `phase`.
    fn overdue_close(&self, phase: Phase) -> Option<String> {
        let limit_ns = self.sizes.round_ns.saturating_mul(DEAD_CONNECTION_ROUNDS);
        let kept = self.net.kept_dead_connections(self.now().saturating_sub(limit_ns));

        // The servers have the lowest numbers. Only their connections can prevent an election.
        let (dialer, acceptor) = kept.min()?;
        let is_client = dialer as usize >= self.servers.len();
        if is_client && self.cluster().lacks_leader(phase) {
            return None;
        }

        let dialer = &self.hosts.get(dialer as usize)?.name;
        let acceptor = &self.hosts.get(acceptor as usize)?.name;
        Some(format!("{dialer} had to close its connection to {acceptor}, which loses all packets"))
    }

    /// Records the file operations of the server on `host` since the last call.
    pub(super) fn record_files(&mut self, host: usize) {
        let Some(server) = self.servers.get(host) else { return };
        self.watch.record_evidence(|| {
            let n = server.id.0;
            let journal = server.disk.take_journal();
            (!journal.is_empty())
                .then_some(Evidence::Output { n, output: NodeOutput::Files(journal) })
        });
    }

    /// Describes the unsynced changes on `disk`, which belongs to the server on `host` or is a
    /// copy of its disk. Returns `None` if the run is not traced.
    pub(super) fn unsynced(&self, host: usize, disk: &Disk, when: &str) -> Option<Evidence> {
        if !self.watch.tracing() {
            return None;
        }

        let output = NodeOutput::Unsynced { when: when.to_owned(), changes: disk.unsynced() };
        Some(Evidence::Output { n: self.servers[host].id.0, output })
    }
}
