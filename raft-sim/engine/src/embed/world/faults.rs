//! Injects the timed and the triggered faults of a schedule.

use super::{Event, Phase, World, choose, operator::changes_members, server_of};
use crate::{
    embed::{Activity, Order},
    evidence::{Evidence, Obstacle},
    fs::Failure,
    schedule::{
        Fault, Operation, TimedFault,
        plan::AxisId,
        strike::{Moment, Strike},
    },
    units::Ns,
    world::{TriggeredFault, net::partition::all_links_of},
};

/// The code of a fault's event in the digest.
const FAULT_EVENT_CODE: u64 = 9;

impl World<'_> {
    pub(super) fn on_fault(&mut self, timed: &TimedFault) {
        if self.phase != Phase::Faults {
            return;
        }

        self.watch.begin(FAULT_EVENT_CODE, "fault", 0);
        let aimed = timed.fault.aimed_at(self.leader().map(|index| index as u64 + 1));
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
                self.watch.note(|| Evidence::FaultMissed {});
            }
        }
    }

    /// Injects `fault`, whose details derive from `word`. Returns its kind and whether it applied, or
    /// `None` if the fault waits for a moment.
    fn inject(&mut self, fault: &Fault, word: u64) -> Option<(AxisId, bool)> {
        Some(match *fault {
            Fault::Cut { ref links, for_ns, drop_inflight, .. } => {
                let index = |node: u64| server_of(node) as u8;
                let links = match self.leader() {
                    Some(leader) if links.is_empty() => all_links_of(leader, self.servers.len()),
                    _ => links.iter().map(|(from, to)| (index(*from), index(*to))).collect(),
                };
                (AxisId::Partition, self.cut(links, drop_inflight, for_ns))
            }
            Fault::Clog { from, to, for_ns, capacity } => {
                let until = self.now().saturating_add(for_ns);
                self.net.clog(server_of(from), server_of(to), until, capacity);
                (AxisId::Clog, true)
            }
            Fault::Kill { node, down_ns, again_after_ns } => {
                let server = server_of(node);
                if again_after_ns > 0 {
                    let again =
                        Event::Kill { server, start: self.servers[server].starts + 1, down_ns };
                    self.push_after(down_ns.saturating_add(again_after_ns), again);
                }
                (AxisId::Crash, self.crash(server, false, down_ns))
            }
            Fault::PowerLoss { ref nodes, ref down_ns } => {
                for (node, down_ns) in nodes.iter().zip(down_ns) {
                    self.crash(server_of(*node), true, *down_ns);
                }
                let is_total = nodes.len() == self.servers.len() && nodes.len() > 1;
                (if is_total { AxisId::ClusterPowerLoss } else { AxisId::PowerLoss }, true)
            }
            Fault::Pause { node, for_ns } => (AxisId::Pause, self.pause(server_of(node), for_ns)),
            Fault::Operate { node, ref what } => {
                let server =
                    if node == Fault::TO_LEADER { self.leader() } else { Some(server_of(node)) };
                let is_applied = server.is_some_and(|server| match what {
                    Operation::FailWrite => self.fail_disk(server, word),
                    _ if changes_members(what) => self.operate(server, what),
                    _ => self.order(server, Order::Operate(what.clone())),
                });
                (what.axis(), is_applied)
            }
            Fault::LoseDisk { node } => (AxisId::Replace, self.lose_disk(server_of(node), word)),
            Fault::Poison {} => {
                (AxisId::Poison, self.order(word as usize % self.servers.len(), Order::Poison))
            }
            Fault::BreakMachine { node, .. } => {
                (AxisId::Poison, self.order(server_of(node), Order::BreakMachine))
            }
            Fault::Hang { node, what, for_ns } => {
                let for_ns = if for_ns == 0 { Ns::MAX } else { for_ns };
                (AxisId::DiskLatency, self.order(server_of(node), Order::Hang(what, for_ns)))
            }
            Fault::AtMoment { moment, node, after_outputs, strike, for_ns } => {
                self.arm(TriggeredFault { moment, node, after_outputs, strike, for_ns }, word);
                return None;
            }
            _ => (fault.axis_if_missed(), false),
        })
    }

    /// Cuts `links` for a while. Returns whether there are any.
    fn cut(&mut self, links: Vec<(u8, u8)>, drops_in_flight: bool, for_ns: Ns) -> bool {
        let has_links = !links.is_empty();
        let partition = self.net.partition(links, drops_in_flight);
        self.push_after(for_ns, Event::Reconnect { partition });
        has_links
    }

    fn pause(&mut self, server: usize, for_ns: Ns) -> bool {
        let end = self.now().saturating_add(for_ns);
        let Some(running) = &mut self.servers[server].running else { return false };
        running.paused_until = running.paused_until.max(end);
        self.push_at(end, Event::Wake { server });
        true
    }

    fn fail_disk(&self, server: usize, word: u64) -> bool {
        let failures = [
            Failure::Sync,
            Failure::Sync,
            Failure::Sync,
            Failure::Write,
            Failure::Write,
            Failure::Read,
        ];
        let failure =
            self.has(Activity::DiskErrors).then_some(failures[word as usize % failures.len()]);
        self.servers[server].disk.fail(failure);
        failure.is_some()
    }

    fn arm(&mut self, fault: TriggeredFault, word: u64) {
        if fault.moment != Moment::FileCreated || !fault.is_crash() {
            return self.triggers.arm(fault, self.watch.oracles.hits());
        }

        // Only the disk sees this moment, so the fault waits at one node, which should be a member.
        let voters = u64::from(self.schedule.plan.voters);
        let node = if fault.node == Fault::ANY_NODE { 1 + word % voters } else { fault.node };
        if let Some(running) = &self.servers[server_of(node)].running {
            let mut state = running.process.host.state();
            if state.crash.is_none() {
                state.arrange_crash(fault);
            }
        }
    }

    pub(super) fn strike(&mut self, server: usize, fault: TriggeredFault) {
        let TriggeredFault { moment, strike, for_ns, .. } = fault;
        let node = self.servers[server].id;
        self.begin_event("strike", node);
        self.watch.note(|| Evidence::Strike { n: node.0, strike, moment });

        let (axis, is_applied) = match strike {
            Strike::Kill => (AxisId::Crash, self.crash(server, false, for_ns)),
            Strike::PowerLoss => (AxisId::PowerLoss, self.crash(server, true, for_ns)),
            Strike::PowerLossOfAll => {
                (0..self.servers.len()).for_each(|server| _ = self.crash(server, true, for_ns));
                (AxisId::ClusterPowerLoss, true)
            }
            Strike::CutOff => (
                AxisId::Partition,
                self.cut(all_links_of(server, self.servers.len()), false, for_ns),
            ),
            Strike::OldMessages | Strike::Rush => (AxisId::Duplicate, false),
        };
        self.faults.count(axis, is_applied);
    }

    /// Records the lasting effects of faults on the servers and on the links between them.
    #[cold]
    pub(super) fn record_obstacles(&mut self) {
        let (now, links) = (self.now(), self.net.links());
        let mut obstacles = Vec::new();
        for (from, server) in self.servers.iter().enumerate() {
            let paused_until = server.running.as_ref().map_or(0, |running| running.paused_until);
            obstacles.push((Obstacle::Paused(server.id.0), paused_until));

            for (to, peer) in self.servers.iter().enumerate() {
                let cut_until = if links.is_cut(from, to) { Ns::MAX } else { 0 };
                obstacles.push((Obstacle::Cut(server.id.0, peer.id.0), cut_until));
                obstacles.push((
                    Obstacle::Clogged(server.id.0, peer.id.0),
                    links.clogged_until(from, to),
                ));
            }
        }

        obstacles.retain(|(_, until)| *until > now);
        self.watch.record_obstacles(obstacles);
    }
}
