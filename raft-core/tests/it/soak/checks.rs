//! The checks after each event of a soak run, in addition to those of `Checks::All`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_cluster::{History, Server};
use raft_core::{
    ConfigLevel, Configuration, Lifecycle, LogIndex, LogPosition, Outcome, ReadLevel, ReadRequest,
    Role, Ticket,
};

use super::{Soak, Verdict};

/// The results that clients have received, and the values that all nodes must agree on.
#[derive(Default)]
pub(super) struct Record {
    commands: u64,
    /// The command of each pending proposal, by server and ticket.
    pub(super) pending: BTreeMap<(u64, Ticket), Bytes>,
    /// Commands that, according to a node, will never be applied.
    pub(super) refused: BTreeSet<Bytes>,
    /// Commands that some node has applied.
    pub(super) applied: BTreeSet<Bytes>,
    /// The state machine's hash by applied index.
    hashes: BTreeMap<u64, u64>,
    /// The committed configurations by index.
    configurations: BTreeMap<LogIndex, Configuration>,
    /// The index of the configuration that each server reported last.
    reported: BTreeMap<u64, LogIndex>,
    /// The newest entry that any node has committed.
    newest_commit: LogPosition,
}

impl Record {
    /// Returns a command that was never proposed before.
    pub(super) fn next_command(&mut self) -> Bytes {
        self.commands += 1;
        self.commands.to_string().into()
    }

    fn end(&mut self, id: u64, ticket: Ticket) -> Result<Bytes, String> {
        let command = self.pending.remove(&(id, ticket));
        command.ok_or_else(|| format!("n{id} ended ticket {ticket}, which no client holds"))
    }

    fn check_server(&mut self, server: &Server, witnesses: bool) -> Verdict {
        let Server { id, node, machine, .. } = server;
        if let Some(reason) = node.halted() {
            return Err(format!("n{id} halted: {reason:?}"));
        }

        // The state machine of a witness has no data, so its hash is 0.
        if machine.hash != 0 || !witnesses {
            let known = *self.hashes.entry(machine.applied).or_insert(machine.hash);
            if known != machine.hash {
                return Err(format!("n{id} has {machine:?}, but another node had hash {known}"));
            }
        }
        if !witnesses && machine.applied < node.applied().0 {
            return Err(format!("n{id} reports applied index {} for {machine:?}", node.applied()));
        }

        let (configuration, index, committed) = node.configuration(ConfigLevel::Committed);
        if configuration.is_blank() {
            return Ok(());
        }
        let known = self.configurations.entry(index).or_insert_with(|| configuration.clone());
        if !committed || known != configuration {
            return Err(format!(
                "n{id} has {configuration:?} at index {index} (committed: {committed}); expected \
                 the committed {known:?}"
            ));
        }

        if let Some(term) = node.term_at(node.commit()) {
            self.newest_commit = self.newest_commit.max(LogPosition::new(term, node.commit()));
        }
        Ok(())
    }
}

impl Soak {
    pub(super) fn check(&mut self) -> Verdict {
        self.cluster.check_nodes()?;
        let witnesses = self.profile.has_witnesses();
        for id in self.cluster.up() {
            let history = std::mem::take(&mut self.server(id).history);
            self.check_results(id, &history)?;
            self.count_situations(id, &history);
            self.record.check_server(self.cluster.server(id)?, witnesses)?;
        }
        self.check_durability()
    }

    /// Checks the results of the requests that server `id` has ended since the last event.
    fn check_results(&mut self, id: u64, history: &History) -> Verdict {
        for (deferred, ticket, _) in &history.admitted {
            let command = self.record.end(id, *deferred)?;
            self.record.pending.insert((id, *ticket), command);
        }

        for apply in &history.applies {
            for (at, offset) in apply.entries.iter().zip(0..) {
                let applied = &at.entry.payload;
                self.record.applied.insert(applied.clone());
                let Some(first) = apply.first_ticket else { continue };
                let proposed = self.record.end(id, Ticket(first.0 + offset))?;
                if proposed != *applied {
                    return Err(format!("n{id} ended the proposal {proposed:?} with {applied:?}"));
                }
                self.count("proposal applied", 1);
            }
        }

        for (first, count, outcome) in &history.ends {
            for ticket in first.0..first.0 + count {
                let command = self.record.end(id, Ticket(ticket))?;
                if !matches!(outcome, Outcome::Unknown(_)) {
                    self.record.refused.insert(command);
                }
            }
            let situation = match outcome {
                Outcome::Unknown(_) => "proposal unknown",
                Outcome::Superseded => "proposal superseded",
                _ => "proposal refused",
            };
            self.count(situation, *count as usize);
        }

        let applied = self.server(id).machine.applied;
        match history.ready.iter().find(|(_, index, _)| index.0 > applied) {
            Some((_, index, _)) if !self.profile.has_witnesses() => {
                Err(format!("n{id} served a read at index {index}, but applied only {applied}"))
            }
            _ => Ok(()),
        }
    }

    fn count_situations(&mut self, id: u64, history: &History) {
        for (level, _) in &history.freshness {
            let situation = match level {
                ReadLevel::Linearizable => "linearizable read",
                ReadLevel::Lease => "lease read",
                ReadLevel::ThroughLog => "read through the log",
                ReadLevel::Local => "local read",
            };
            self.count(situation, 1);
        }

        for (_, result) in &history.operations {
            self.count(if result.is_ok() { "operation succeeded" } else { "operation failed" }, 1);
        }
        for publish in history.writes.iter().filter_map(|write| write.snapshot()) {
            self.count("snapshot kept the log", publish.keep_log.into());
            self.count("snapshot replaced the log", (!publish.keep_log).into());
        }

        for changed in &history.configs {
            let before = self.record.reported.insert(id, changed.index);
            self.count("configuration reverted", (Some(changed.index) < before).into());
            self.count("joint configuration", changed.configuration.is_joint().into());
        }
        for (role, _) in &history.roles {
            self.count("leader elected", (*role == Role::Leader).into());
        }

        let quarantined = self.server(id).node.lifecycle() == Lifecycle::Quarantined;
        self.count("quarantined", quarantined.into());
        self.count("read served", history.ready.len());
        self.count("read failed", history.failed_reads.len());
        self.count("snapshot taken", history.asked_takes.len());
        self.count("snapshot installed", history.installs.len());
        self.count("snapshot discarded", history.discards.len());
        self.count("log compacted", history.compactions.len());
    }

    /// With three fixed voters, the newest committed entry is on two disks at every moment.
    fn check_durability(&self) -> Verdict {
        let newest = self.record.newest_commit;
        let holds = |Server { disk, .. }: &&Server| {
            disk.base().index >= newest.index
                || disk.entry(newest.index).is_some_and(|(held, _)| *held == newest)
        };
        let copies = self.cluster.servers.iter().filter(holds).count();
        if copies < 2 && self.profile.changes.is_empty() {
            return Err(format!("inv:committed-durable: {newest} is on {copies} of 3 disks"));
        }
        Ok(())
    }

    /// No node may accept a lease read while there is a leader of a later term.
    pub(super) fn check_leases(&mut self) -> Verdict {
        if !self.profile.options.lease {
            return Ok(());
        }

        let request = ReadRequest { level: ReadLevel::Lease, ..ReadRequest::default() };
        for id in self.cluster.up() {
            let node = &self.cluster.server(id)?.node;
            // Only a read checks the lease against the current clock, so try one on a clone.
            let may_hold = node.role() == Role::Leader || node.lease().is_ok();
            if !may_hold || node.clone().read_with(self.cluster.clock(id)?, request).is_err() {
                continue;
            }

            if let Some(leader) = self.cluster.leader() {
                let term = node.term();
                let newest = self.cluster.server(leader)?.node.term();
                if newest > term {
                    return Err(format!(
                        "inv:lease-bound: n{id} holds a lease in term {term}, but n{leader} leads \
                         term {newest}"
                    ));
                }
            }
            self.count("lease held", 1);
        }
        Ok(())
    }
}
