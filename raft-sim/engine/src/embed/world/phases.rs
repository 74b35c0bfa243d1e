//! Heals the faults, and checks that the group then serves its clients and converges.

use raft_core::{NodeId, driver::NodeState};

use super::{World, large_frames::LargeFrames, server_of};
use crate::{
    embed::{Activity, Application, Order, judge::Duties},
    evidence::Evidence,
    oracle::{About, Check, Defect},
};

/// The time after healing in which a run must reach its last goal, in election timeouts. It covers the
/// node's longest wait before it sends a snapshot again, and a driver's own timeouts.
const DEADLINE_ELECTIONS: u64 = 200;

/// The goal for which a run waits. A phase holds the request that would reach it, while that is pending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Faults,
    Write(Option<u64>),
    Read(Option<u64>),
    /// All members have applied the whole log, and nothing is pending.
    Converge,
    /// The state machines of all members have answered these requests.
    Inspect(Vec<u64>),
    /// A message with a large command has arrived.
    LargeFrames(LargeFrames),
    /// The writes that one member misses have been sent and answered. `Converge` follows again.
    Backlog {
        is_sent: bool,
    },
    Over,
}

impl Phase {
    pub(super) fn on_answer(&mut self, request: u64, is_done: bool) {
        match self {
            Self::Write(pending) if *pending == Some(request) => {
                *self = if is_done { Self::Read(None) } else { Self::Write(None) };
            }
            Self::Read(pending) if *pending == Some(request) => {
                *self = if is_done { Self::Converge } else { Self::Read(None) };
            }
            Self::Inspect(pending) if is_done => pending.retain(|id| *id != request),
            _ => {}
        }
    }
}

impl World<'_> {
    pub(super) fn heal(&mut self) {
        self.begin_event("phase", NodeId(0));
        self.watch.note(|| Evidence::Healing {});
        self.phase = Phase::Write(None);

        let election_ns = self.election_ns();
        self.fates.heal(election_ns / 100, election_ns / 1_000);
        self.net.heal(&[]);
        self.net.heal_regions(election_ns);
        self.triggers.disarm();
        if let Some(index) = self.servers.iter().position(|server| server.is_corrupt) {
            self.discard_disk(index);
        }

        for index in 0..self.servers.len() {
            let server = &mut self.servers[index];
            server.disk.fail(None);
            server.disk.cancel_crash();
            server.running.iter_mut().for_each(|running| running.paused_until = 0);
            self.order(index, Order::Heal);
            self.run_process(index);
            self.start(index);
        }
    }

    /// Takes the next step towards the goal of the phase, or reports that time has run out.
    pub(super) fn pursue_goal(&mut self) {
        let is_lost =
            |request: &Option<u64>| request.and_then(|id| self.ledger.pending(id)).is_none();
        match &self.phase {
            Phase::Faults | Phase::Over => return,
            Phase::Write(request) if is_lost(request) => {
                self.phase = Phase::Write(self.leader().and_then(|leader| self.write(leader)));
            }
            Phase::Read(_) if !self.has(Activity::Reads) => self.phase = Phase::Converge,
            Phase::Read(request) if is_lost(request) => {
                self.phase = Phase::Read(self.leader().and_then(|leader| self.read(leader, 0)));
            }
            Phase::Converge if self.check_convergence().is_ok() => {
                let members = self.members().into_iter().map(|member| server_of(member.0));
                self.phase =
                    Phase::Inspect(members.flat_map(|index| self.inspect(index)).collect());
            }
            Phase::Inspect(pending) if pending.is_empty() => {
                let check =
                    self.check_nodes(|duties, node| duties.check_transfers(node, self.healed_at));
                self.record(Defect::TransferUnreported, check);
                self.record(Defect::NotConverged, Ok(()));
                self.record(Defect::NoCommitAfterHealing, Ok(()));
                if self.watch.violation.is_some() || self.backlog.is_some() {
                    self.phase = Phase::Over;
                    return;
                }
                return self.finish_goals(LargeFrames::default());
            }
            Phase::LargeFrames(frames) => return self.finish_goals(*frames),
            Phase::Backlog { is_sent } => self.pursue_backlog(*is_sent),
            _ => {}
        }

        if self.now() - self.healed_at > DEADLINE_ELECTIONS * self.election_ns() {
            self.begin_event("phase", NodeId(0));
            self.report_stall();
            self.phase = Phase::Over;
        }
    }

    /// Continues with the large frames, and then with the backlog if the run has one.
    fn finish_goals(&mut self, frames: LargeFrames) {
        if !self.pursue_large_frames(frames)
            && (self.watch.violation.is_some() || !self.begin_backlog())
        {
            self.phase = Phase::Over;
        }
    }

    /// Returns the members according to the leader, or else to the node with the best log.
    fn members(&self) -> Vec<NodeId> {
        let leader = self.leader().and_then(|leader| self.servers[leader].node());
        let nodes = self.servers.iter().filter_map(|server| server.node());
        let best = leader.or_else(|| nodes.max_by_key(|node| node.last));
        best.map(|node| node.configuration.members()).unwrap_or_default()
    }

    fn check_nodes(&self, check: impl Fn(&Duties, &NodeState) -> Check) -> Check {
        self.servers.iter().try_for_each(|server| match (&server.running, server.node()) {
            (Some(running), Some(node)) => check(&running.duties, node),
            _ => Ok(()),
        })
    }

    fn check_convergence(&self) -> Check {
        let stalled = |node: Option<NodeId>, text: String| {
            let text = format!("{text}{}; {}", self.describe_backlog(), self.describe_nodes());
            Defect::NotConverged.at(node, text.about(&[&node]))
        };
        if let Some(wiped) = self.operator.replacing().map(|index| self.servers[index].id) {
            return stalled(
                Some(wiped),
                format!("the wiped disk of {wiped} has not been replaced"),
            );
        }
        let Some(leader) = self.settled_leader() else {
            return stalled(None, "no leader has a committed configuration".to_owned());
        };

        for member in leader.configuration.members() {
            let node = self.servers[server_of(member.0)].node();
            if node.is_none_or(|node| node.applied < leader.last.index) {
                let text = format!("{member} has not applied the log up to {}", leader.last.index);
                return stalled(Some(member), text);
            }
        }
        self.check_nodes(|duties, node| duties.check_queues(node))?;
        self.ledger.check_answered()?;
        self.application.map_or(Ok(()), Application::check_goals)
    }

    /// Reports each reason for the stall that can be found, the most specific first.
    fn report_stall(&mut self) {
        let since = self.healed_at;
        let stalled = |defect: Defect, text: &str| {
            defect.at(None, format!("{text}; {}", self.describe_nodes()).about(&[]))
        };
        let goal = match &self.phase {
            Phase::Write(_) => {
                stalled(Defect::NoCommitAfterHealing, "no `Request::Write` succeeds")
            }
            Phase::Read(_) => stalled(
                Defect::OperationsPending,
                "no `Request::Read` at the leader succeeds; if the driver has no reads, exclude \
                 `Activity::Reads`",
            ),
            Phase::Inspect(_) => stalled(
                Defect::OperationsPending,
                "a `Request::Inspect` does not succeed; if the driver cannot answer it, exclude \
                 `Activity::Inspections`",
            ),
            Phase::Backlog { .. } => {
                let text = format!("the group stalls{}", self.describe_backlog());
                stalled(Defect::NotConverged, &text)
            }
            _ => self.check_convergence(),
        };

        // Drivers that wait for a member cannot answer, so a lagging member is the better reason.
        let are_idle = self
            .servers
            .iter()
            .filter_map(|server| server.node())
            .all(|node| node.proposals + node.reads + node.operations == 0);
        let is_served = matches!(self.phase, Phase::Read(_) | Phase::Inspect(_));
        // Before a backlog, every kind of message has arrived, so size is the better reason.
        let members = if self.backlog.is_some() { Vec::new() } else { self.members() };
        let checks = [
            self.check_nodes(|duties, node| duties.check_queues(node)),
            self.transport.check_arrivals(&members, since),
            if are_idle { self.ledger.check_answered() } else { Ok(()) },
            self.check_nodes(
                |duties, node| if is_served { Ok(()) } else { duties.check_optional(node, since) },
            ),
            goal,
        ];
        for check in checks.into_iter().filter(Result::is_err) {
            self.record(Defect::NotConverged, check);
        }
    }

    fn describe_nodes(&self) -> String {
        let describe = |server: &super::Server<'_>| match server.node() {
            Some(NodeState {
                id,
                membership,
                role,
                term,
                last,
                commit,
                applied,
                lifecycle,
                ..
            }) => {
                format!(
                    "{id}: {role} in term {term} ({membership}, {lifecycle}), log to {last}, \
                     committed {commit}, applied {applied}"
                )
            }
            None if server.running.is_some() => format!("{}: has not booted a node", server.id),
            None => format!("{}: down", server.id),
        };
        self.servers.iter().map(describe).collect::<Vec<_>>().join("; ")
    }
}
