//! A cluster whose state a test sets by hand.

use raft_core::{Incarnation, LogIndex, NodeId, PeerStatus, Role, Term};

use crate::{
    oracle::{Cluster, NodeFaults, NodeState, PendingRequest, Rule, Strictness},
    process::{DiskImage, NodeView, Standing, Start, core::Core, erased::ProcessFns},
    schedule::{
        Fault, Schedule, TimedFault,
        strike::{Demand, Tuning},
        swarm,
    },
    units::Ns,
    workload::kv::Machine,
};

pub(super) const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

pub(super) struct FakeNode {
    pub(super) view: NodeView,
    pub(super) before: NodeView,
    pub(super) disk: DiskImage,
    pub(super) machine: Machine,
    pub(super) tuning: Tuning,
    pub(super) faults: NodeFaults,
    pub(super) status: Standing,
    pub(super) proposals: Vec<PendingRequest>,
    pub(super) next_timer: Option<Ns>,
    pub(super) can_vote: bool,
}

/// Three healthy voters with empty logs, of which the first leads term 1.
pub(super) struct FakeCluster {
    pub(super) schedule: Schedule,
    strictness: Strictness,
    pub(super) now: Ns,
    pub(super) nodes: Vec<FakeNode>,
    pub(super) poisoned: Vec<LogIndex>,
    pub(super) ignored: Vec<Rule>,
}

impl FakeCluster {
    pub(super) fn demanding(also: &[Demand]) -> Self {
        let mut schedule = swarm::schedule(swarm::plan("calm", 1).unwrap(), 1, "core");
        let fault = Fault::Strict { also: also.to_vec() };
        schedule.faults = vec![TimedFault { id: 1, at_ns: 0, fault }];
        let plan = &mut schedule.plan;
        plan.voters = 3;
        plan.knobs.pre_vote = true;
        plan.knobs.check_quorum = true;

        let nodes = VOTERS.iter().map(|id| Self::healthy_node(&schedule, *id)).collect();
        let strictness = Strictness::of(&schedule);
        Self { schedule, strictness, now: 0, nodes, poisoned: Vec::new(), ignored: Vec::new() }
    }

    fn healthy_node(schedule: &Schedule, id: NodeId) -> FakeNode {
        let disk = DiskImage::default();
        let start = Start {
            node: id,
            voters: &VOTERS,
            incarnation: Incarnation(1),
            boot: 1,
            seed: 1,
            now: 0,
            plan: &schedule.plan,
            command_bytes_max: 64,
            level: None,
            variant: 0,
            image: &disk,
        };
        let status = (ProcessFns::of::<Core>().boot)(&start).unwrap().standing().unwrap();

        let view = NodeView {
            role: if id == VOTERS[0] { Role::Leader } else { Role::Follower },
            term: Term(1),
            leader: Some(VOTERS[0]),
            voters: VOTERS.to_vec(),
            members: VOTERS.to_vec(),
            ..NodeView::default()
        };

        FakeNode {
            can_vote: true,
            before: view.clone(),
            view,
            disk,
            machine: Machine::new(),
            tuning: Tuning::default(),
            faults: NodeFaults::default(),
            status: Standing { live: true, lagging: false, ..status },
            proposals: Vec::new(),
            next_timer: Some(0),
        }
    }
}

impl Cluster for FakeCluster {
    fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    fn strictness(&self) -> &Strictness {
        &self.strictness
    }

    fn now(&self) -> Ns {
        self.now
    }

    fn size(&self) -> usize {
        self.nodes.len()
    }

    fn node(&self, n: usize) -> NodeState<'_> {
        let FakeNode { view, before, disk, machine, tuning, faults, .. } = &self.nodes[n];
        NodeState {
            id: VOTERS[n],
            up: true,
            boot: 1,
            incarnation: 1,
            level: None,
            view,
            before,
            disk,
            durable_ids: &[],
            machine,
            plan: &self.schedule.plan,
            tuning,
            log_bytes: None,
            omits_marks: false,
            faults: *faults,
        }
    }

    fn local_time(&self, _: usize) -> Ns {
        self.now
    }

    fn status(&self, n: usize) -> Option<Standing> {
        Some(self.nodes[n].status.clone())
    }

    fn peers(&self, _: usize) -> Vec<PeerStatus> {
        Vec::new()
    }

    fn can_vote(&self, n: usize) -> bool {
        self.nodes[n].can_vote
    }

    fn reports_lagging(&self, _: usize, _: NodeId) -> bool {
        false
    }

    fn next_timer(&self, n: usize) -> Option<Ns> {
        self.nodes[n].next_timer
    }

    fn pending_proposals(&self, n: usize) -> impl Iterator<Item = PendingRequest> {
        self.nodes[n].proposals.iter().copied()
    }

    fn pending_reads(&self, _: usize) -> impl Iterator<Item = PendingRequest> {
        core::iter::empty()
    }

    fn pending_operations(&self, _: usize) -> usize {
        0
    }

    fn leader(&self) -> Option<usize> {
        self.nodes.iter().position(|node| node.view.role == Role::Leader)
    }

    fn terms(&self) -> u64 {
        1
    }

    fn connected(&self, _: usize, _: usize) -> bool {
        true
    }

    fn write_pending(&self) -> bool {
        true
    }

    fn command_bytes_max(&self) -> u64 {
        64
    }

    fn all_upgraded(&self) -> bool {
        true
    }

    fn majority_lost(&self) -> bool {
        false
    }

    fn under_repair(&self) -> bool {
        false
    }

    fn skip_requested(&self) -> bool {
        false
    }

    fn poisoned(&self) -> &[LogIndex] {
        &self.poisoned
    }

    fn ignores(&self, rule: Rule) -> bool {
        self.ignored.contains(&rule)
    }
}
