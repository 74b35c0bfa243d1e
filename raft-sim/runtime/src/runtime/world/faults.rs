//! Injects the timed and the triggered faults of a schedule.

use raft_core::{NodeId, Options};

use super::{Event, World, choose, mistakes::Misconfiguration, partitions::links_of, tasks::Duty};
use crate::{
    evidence::Evidence,
    oracle::{About, Phase},
    runtime::{Application, fs::Failure, stream::Link},
    schedule::{
        Fault, Incident, Operation, TimedFault,
        driver::ROOMY,
        plan::AxisId,
        strike::{Hanging, Moment, Strike},
    },
    units::Ns,
    world::TriggeredFault,
};

/// The code of a fault's event in the digest.
const FAULT_EVENT_CODE: u64 = 9;

/// Returns the host of the node with this id. The schedule has been checked, so it exists.
const fn host_of(node: u64) -> usize {
    node.saturating_sub(1) as usize
}

impl<A: Application> World<'_, A> {
    pub(super) fn on_fault(&mut self, timed: &TimedFault) {
        if matches!(timed.fault, Fault::Upkeep { .. }) {
            self.phases.on_upkeep_started();
        } else if !self.phases.is_in(Phase::Chaos) {
            return;
        }

        self.watch.begin(FAULT_EVENT_CODE, "fault", 0);
        let aimed = timed.fault.aimed_at(self.cluster().leader().map(|host| host as u64 + 1));
        self.watch.field("fault", || raft_json::json!(aimed.as_ref().unwrap_or(&timed.fault)));
        self.watch.end();

        let word = self.fates.choose(choose::FAULT, timed.id, u64::MAX);
        let outcome = match aimed {
            Some(fault) => self.inject(&fault, word),
            None => Some((timed.fault.axis_if_missed(), false)),
        };
        if let Some((axis, is_applied)) = outcome {
            self.faults.count(axis, is_applied);
            if !is_applied {
                self.note(|| Evidence::FaultMissed {});
            }
        }
    }

    /// Injects `fault`, whose details derive from `word`. Returns its kind and whether it applied, or
    /// `None` if the fault waits for a moment or is not injected here.
    fn inject(&mut self, fault: &Fault, word: u64) -> Option<(AxisId, bool)> {
        Some(match *fault {
            Fault::Cut { ref links, for_ns, drop_inflight, .. } => {
                let links = match self.cluster().leader() {
                    Some(leader) if links.is_empty() => links_of(leader, self.servers.len()),
                    _ => links.iter().map(|(from, to)| (host_of(*from), host_of(*to))).collect(),
                };
                // A stream loses nothing in the middle, so a loss kills the whole connection.
                if drop_inflight {
                    for (from, to) in &links {
                        self.net.silence(*from as u64, *to as u64);
                    }
                }
                (AxisId::Partition, self.cut(links, for_ns))
            }
            Fault::Clog { from, to, for_ns, .. } => {
                (AxisId::Clog, self.cut(vec![(host_of(from), host_of(to))], for_ns))
            }
            Fault::Kill { node, down_ns, again_after_ns } => {
                let host = host_of(node);
                if again_after_ns > 0 {
                    let delay_ns = down_ns.saturating_add(again_after_ns);
                    self.push_after(delay_ns, Event::KillAgain { host, down_ns });
                }
                (AxisId::Crash, self.kill(host, down_ns))
            }
            Fault::PowerLoss { ref nodes, ref down_ns } => {
                for (node, down_ns) in nodes.iter().zip(down_ns) {
                    self.power_off(host_of(*node), *down_ns);
                }
                let is_total = nodes.len() == self.servers.len() && nodes.len() > 1;
                (if is_total { AxisId::ClusterPowerLoss } else { AxisId::PowerLoss }, true)
            }
            Fault::Pause { node, for_ns } => {
                (AxisId::Pause, self.stall(host_of(node), None, for_ns))
            }
            Fault::Hang { node, what, for_ns } => {
                let for_ns = if for_ns == 0 { self.schedule.plan.chaos_ns } else { for_ns };
                (AxisId::DiskLatency, self.stall(host_of(node), Some(what), for_ns))
            }
            Fault::Operate { node, ref what } | Fault::Upkeep { node, ref what } => {
                let host = if node == Fault::TO_LEADER {
                    self.cluster().leader()
                } else {
                    Some(host_of(node))
                };
                (what.axis(), host.is_some_and(|host| self.on_operation(host, what, word)))
            }
            Fault::Relevel { node, level, down_ns, .. } => (
                AxisId::MixedVersions,
                self.change_version(host_of(node), level == Options::LEVEL_MAX, down_ns),
            ),
            Fault::LoseDisk { node } => (AxisId::Replace, self.lose_disk(host_of(node))),
            Fault::WipeRemoved { node } => (AxisId::Replace, self.wipe_removed(host_of(node))),
            Fault::LoseMajority { .. } => (AxisId::Recovery, self.restore(word)),
            // The operator skips commands only in the group that the oracles of Raft check.
            Fault::Poison {} if !self.groups.is_empty() => (AxisId::Poison, false),
            Fault::Poison {} => {
                self.ledger.lock().poisons_next = true;
                (AxisId::Poison, true)
            }
            Fault::BreakMachine { node, .. } => {
                (AxisId::Poison, self.client_ledger().lock().breaking.insert(NodeId(node)))
            }
            Fault::AtMoment { moment, node, after_outputs, strike, for_ns } => {
                let fault = TriggeredFault { moment, node, after_outputs, strike, for_ns };
                self.triggers.arm(fault, self.watch.oracles.hits());
                return None;
            }
            Fault::Incident { node, what, for_ns } => {
                (what.axis(), self.on_incident(host_of(node), what, for_ns, word))
            }
            _ => return None,
        })
    }

    /// Restarts the server on `host` with the new or the old code, unless a downgrade is too late.
    fn change_version(&mut self, host: usize, is_upgrade: bool, down_ns: Ns) -> bool {
        // Until its first command, the cluster may still start at the new version.
        let has_version = self.ledger.lock().first_version().is_some();
        if !is_upgrade && (self.servers.is_version_raised() || !has_version) {
            return false;
        }

        self.servers[host].is_upgraded = is_upgrade;
        self.shut_down(host, down_ns, None);
        if !has_version {
            self.expect_newest_version(down_ns);
        }
        true
    }

    /// Upgrades the other servers too, if all initial members of a new cluster have the new code.
    fn expect_newest_version(&mut self, down_ns: Ns) {
        let voters = self.schedule.plan.voters as usize;
        if !self.servers.iter().take(voters).all(|server| server.is_upgraded) {
            return;
        }

        self.servers.raise_version();
        for host in voters..self.servers.len() {
            if !core::mem::replace(&mut self.servers[host].is_upgraded, true) {
                self.shut_down(host, down_ns, None);
            }
        }
    }

    fn on_operation(&mut self, host: usize, operation: &Operation, word: u64) -> bool {
        let server = &self.servers[host];
        match *operation {
            Operation::Capacity { level } => {
                server.disk.set_free_bytes(match level {
                    0 => Some(word % 2_048),
                    ROOMY.. => None,
                    _ => Some(self.sizes.storage.reserve_bytes / 2),
                });
            }
            Operation::FailWrite => {
                let failures = [Failure::Sync, Failure::Sync, Failure::Write, Failure::Read];
                server.disk.fail(Some(failures[(word % 4) as usize]));
                self.servers.note_disk_fault();
            }
            Operation::Shutdown => return self.shut_down(host, self.sizes.round_ns / 2, None),
            _ => return self.operate(host, operation, word),
        }
        true
    }

    fn on_incident(&mut self, host: usize, incident: Incident, for_ns: Ns, word: u64) -> bool {
        let first_client = self.operator() + 1;
        let clients = self.hosts.len() - first_client;
        let client = word.checked_rem(clients as u64).map(|nth| first_client + nth as usize);

        match incident {
            Incident::Reset | Incident::Silence | Incident::HalfOpen => {
                self.break_connections(host, incident, word);
            }
            Incident::Throttle => {
                self.throttle(host, Some(1_000 << (word % 7)));
                self.push_after(for_ns, Event::Unthrottle { host });
            }
            Incident::KillClient | Incident::IsolateClient => {
                let Some(client) = client else { return false };
                self.watch.note(|| format!("this hits {}", self.hosts[client].name).about(&[]));
                let is_graceful = (word >> 33) & 1 == 0;
                let is_power_loss = (word >> 32) & 1 == 0;
                return match incident {
                    Incident::KillClient if is_graceful => {
                        self.spawn(client, Duty::Background, |caller| caller.shutdown())
                    }
                    Incident::KillClient if is_power_loss => self.power_off(client, for_ns),
                    Incident::KillClient => self.kill(client, for_ns),
                    _ => self.cut(links_of(client, self.hosts.len()), for_ns),
                };
            }
            Incident::Restart => return self.shut_down(host, for_ns, None),
            Incident::Move => {
                self.servers[host].moves += 1;
                self.configure_addresses(host);
                self.shut_down(host, for_ns, None);
            }
            Incident::Backup => return self.back_up(),
            Incident::Restore => return self.restore(word),
            Incident::RaiseVersion => return self.raise_version(),
            Incident::Corrupt => return self.corrupt_running(host, word),
            Incident::CorruptStopped => return self.shut_down(host, for_ns, Some(word)),
            Incident::CorruptEntries => return self.corrupt_entries(word, for_ns),
            Incident::RollBack => return self.copy_directory(host, for_ns),
            Incident::LoseVolume => return self.lose_volume(host),
            Incident::DeleteDirectory => return self.delete_directory(host),
            Incident::SwapAddresses => return self.swap_addresses(host, word),
            Incident::ChangeFrameLimit => return self.change_frame_limit(host),
            Incident::WrongCertificate => {
                return self.misconfigure(host, Misconfiguration::WrongCertificate, for_ns);
            }
            Incident::LimitClients => {
                return self.misconfigure(host, Misconfiguration::OneClient, for_ns);
            }
            Incident::ForbiddenRequest => {
                return client.is_some_and(|client| self.administer_as_client(client));
            }
            Incident::LoseReplies => {
                return client.is_some_and(|client| self.prepare_lost_replies(client, word));
            }
            Incident::LongBatch => {
                // Slow disks cannot take such a batch within the timeouts.
                let client = client.filter(|_| self.sizes.write_ns == 0);
                return client.is_some_and(|client| {
                    self.spawn_client(client, Duty::Calls, move |caller| async move {
                        caller.start_long_batch(word);
                    })
                });
            }
            Incident::StrayConnection => return self.connect_by_mistake(host, word),
            Incident::FailCapture => self.client_ledger().lock().fails_next_capture = true,
            Incident::Compare => return self.compare(),
            Incident::FailQuery => self.client_ledger().lock().fails_next_read = true,
        }
        true
    }

    /// Breaks the connections between `host` and all other hosts, or those that `word` selects.
    fn break_connections(&mut self, host: usize, incident: Incident, word: u64) {
        let now = self.now();
        let host = host as u64;
        // Bit 0 selects all hosts, bit 1 the direction, and each higher bit one host.
        let hits_all = word & 1 == 0;
        let is_outgoing = word & 2 == 0;
        let is_hit = |other: &u64| hits_all || (word >> (2 + other % 60)) & 1 == 0;

        for other in (0..self.hosts.len() as u64).filter(is_hit) {
            let (from, to) = if is_outgoing { (host, other) } else { (other, host) };
            match incident {
                Incident::Reset => self.net.reset(now, from, to),
                Incident::Silence => self.net.silence(from, to),
                _ => self.net.half_open(now, from, to),
            }
        }
    }

    /// Lets the client on `host` open a session, and lose its replies soon afterwards.
    fn prepare_lost_replies(&mut self, host: usize, word: u64) -> bool {
        self.push_after(self.sizes.round_ns, Event::LoseReplies { host, word });
        self.spawn_client(host, Duty::Calls, |client| client.open_spare_session())
    }

    /// Lets a write of the client on `host` through, and holds back the replies to that client or to its
    /// leader. That lasts until the connections have timed out, and sometimes the sessions too.
    pub(super) fn lose_replies(&mut self, host: usize, word: u64) {
        if !self.phases.is_in(Phase::Chaos) {
            return;
        }

        let extra_ns = self.sizes.session_ttl_ns.saturating_mul(2) >> ((word >> 32) % 6);
        let for_ns = self.sizes.link_timeout_ns.saturating_add(extra_ns);
        let hits_leader = (word >> 48) & 1 == 0;
        let receiver = match self.cluster().leader() {
            Some(leader) if hits_leader => leader,
            _ => host,
        };
        let senders = (0..self.servers.len()).filter(|server| *server != receiver);

        self.begin_event("operator", receiver);
        self.watch.note(|| {
            format!("{} stops hearing from the servers", self.hosts[receiver].name).about(&[])
        });
        self.cut(senders.map(|server| (server, receiver)).collect(), for_ns);

        let timeout_ns = for_ns.saturating_add(self.sizes.link_timeout_ns);
        self.spawn_client(host, Duty::Calls, |client| client.watch_and_write(word, timeout_ns));
    }

    /// Blocks `links` for a while. Returns whether there are any.
    pub(super) fn cut(&mut self, links: Vec<(usize, usize)>, for_ns: Ns) -> bool {
        self.partitions.cut(&links, &mut self.net);

        let has_links = links.iter().any(|(from, to)| from != to);
        self.push_after(for_ns, Event::Reconnect(links));
        has_links
    }

    /// Limits the bandwidth of all links of `host`, or lifts the limit.
    pub(super) fn throttle(&mut self, host: usize, bytes_per_second: Option<u64>) {
        let link = Link { bytes_per_second, buffer_bytes: 2 << 10, ..self.sizes.link };
        for (from, to) in links_of(host, self.hosts.len()) {
            self.net.set_link_between(from as u64, to as u64, bytes_per_second.map(|_| link));
        }
    }

    /// Makes a part of the process on `host` hang, or pauses all of it.
    fn stall(&mut self, host: usize, part: Option<Hanging>, for_ns: Ns) -> bool {
        let end = self.now().saturating_add(for_ns);
        let Some(process) = &mut self.hosts[host].process else { return false };
        match part {
            Some(part) => process.stalls.hang(part, end),
            None => {
                self.net.pause(host as u64);
                self.ledger.lock().excuse(host);
                self.groups.excuse(host);
                process.stalls.pause(self.watch.now, end);
            }
        }

        self.push_at(end, Event::Resume { host });
        true
    }

    /// Arranges for the disk on `host` to crash after its next file creation, if the first unarmed
    /// trigger for that moment applies to `host`.
    pub(super) fn arm_disk_trigger(&mut self, host: usize) {
        let server = &self.servers[host];
        if let Some(trigger) = self.triggers.reserve(server.id, Moment::FileCreated) {
            server.disk.crash_after_creation(trigger.after_outputs as u32);
        }
    }

    /// Kills the server on `host` if its disk has reached the crash that a trigger has arranged.
    pub(super) fn strike_if_disk_crashed(&mut self, host: usize) -> bool {
        if !self.servers[host].disk.has_crashed() {
            return false;
        }

        match self.triggers.take_reserved(self.servers[host].id) {
            Some(trigger) => self.strike(host, trigger),
            None => _ = self.kill(host, 0),
        }
        true
    }

    pub(super) fn strike(&mut self, host: usize, fault: TriggeredFault) {
        let TriggeredFault { moment, strike, for_ns, .. } = fault;
        let node = self.servers[host].id;
        self.begin_event("strike", host);
        self.watch.note(|| Evidence::Strike { n: node.0, strike, moment });

        let axis = match strike {
            Strike::Kill => {
                self.kill(host, for_ns);
                AxisId::Crash
            }
            Strike::PowerLoss => {
                self.power_off(host, for_ns);
                AxisId::PowerLoss
            }
            Strike::PowerLossOfAll => {
                for host in 0..self.servers.len() {
                    self.power_off(host, for_ns);
                }
                AxisId::ClusterPowerLoss
            }
            Strike::CutOff => {
                self.cut(links_of(host, self.hosts.len()), for_ns);
                AxisId::Partition
            }
            // A stream delivers no message twice, but a reset makes the peers send them again.
            Strike::OldMessages | Strike::Rush => {
                self.break_connections(host, Incident::Reset, 0);
                AxisId::Connections
            }
        };
        self.faults.count(axis, true);
    }
}
