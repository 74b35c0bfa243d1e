//! The named groups of the profiles `groups` and `groups-corruption`, and of the theme `groups`.
//!
//! The servers are the hosts of a `Runtime`, whose common group replicates the catalogue. Each named group
//! has its own ledger and its own clients, which pause long enough for it to go idle.
//!
//! | module | job |
//! |---|---|
//! | `view` | read-only access to the replicas of one group |
//! | `layout` | the hosts and roles that the operator wants for a group |
//! | `handles` | opening and closing the groups in each process |
//! | `changes`, `operator_call` | learners, moves, deletion and re-creation |
//! | `tenant`, `finale` | a group of `Runtime::create_group`, and a preferred host |
//! | `losses` | the losses that a group tolerates |
//! | `steps`, `history`, `idling`, `trial` | the oracles, in addition to the ledgers |

mod changes;
mod finale;
mod handles;
mod history;
mod idling;
mod layout;
mod losses;
mod operator_call;
mod overdue;
mod steps;
mod tenant;
mod trial;
mod view;

use core::cell::Cell;
use std::{collections::BTreeMap, rc::Rc};

use raft_core::{ClusterId, ConfigAction, Configuration, Incarnation, LogIndex, Node, NodeId};

pub(super) use self::{
    changes::Stage,
    handles::{GroupClients, Opening},
    tenant::tenant_machines,
    view::GroupView,
};
use self::{
    finale::{Attempts, Finale},
    history::KnownReplica,
    idling::Observed,
    layout::{Layout, Pool},
    operator_call::OperatorCall,
    steps::{Checker, Followed},
    tenant::Tenant,
    trial::Trial,
};
use super::{World, clients::Caller, operator::removes, tasks::Duty, view::ClusterView};
use crate::{
    evidence::Evidence,
    fault::fates::Fates,
    oracle::{About, Checked, InGroup, Oracles, Phase, servers},
    runtime::{
        Application,
        ledger::{Abilities, Mismatch, SharedLedger},
    },
    schedule::{Schedule, swarm::has_named_groups},
    units::Ns,
    world::observe::Watch,
};

/// The name of the group that gets the schedule's operations.
pub(super) const FIRST_GROUP: &str = "g0";
/// The key domains of the random choices.
const CHOOSE_LAYOUT: u64 = 0x58;
const CHOOSE_OPERATION: u64 = 0x59;
const CHOOSE_TRIAL: u64 = 0x5a;
const CHOOSE_CHANGE: u64 = 0x5b;
/// The number of named groups in a run.
const GROUPS: u64 = 3;
/// The number of the group whose state machine is on disk.
const ON_DISK: u64 = 2;
/// One in this many inspections closes a replica, deletes it or makes it the leader.
const OPERATION_ONE_IN: u64 = 16;
/// One in this many inspections begins a longer procedure.
const CHANGE_ONE_IN: u64 = 12;
/// One in this many inspections creates or uses the group of `Runtime::create_group`.
const TENANT_ONE_IN: u64 = 4;

/// The named groups of a run, if it has any.
#[derive(Default)]
pub(super) struct Groups {
    /// Whether the steps of the replicas go into the trace.
    is_tracing: bool,
    all: Vec<Group>,
    pool: Pool,
    /// Whether a group may lose more replicas than it tolerates.
    may_lose_quorums: bool,
    /// Whether corruption always leaves the hosts their own quorum, whose loss ends a run early.
    pub(super) spares_hosts: bool,
    /// Whether the clients of the groups must stop.
    has_healed: Rc<Cell<bool>>,
    tenant: Tenant,
    trial: Trial,
    finale: Finale,
    attempts: Attempts,
}

struct Group {
    name: String,
    is_on_disk: bool,
    ledger: SharedLedger,
    layout: Layout,
    stage: Stage,
    /// The operator's pending call for the stage.
    operator_call: Option<OperatorCall>,
    /// The cluster id of each generation so far, once a replica has shown it.
    clusters: Vec<Option<ClusterId>>,
    /// The newest committed configuration of the last generation, and its index.
    committed: Option<(LogIndex, Configuration)>,
    /// Whether a replica of the last generation has been lost with its disk, or found replaced.
    has_lost_replica: bool,
    /// Whether a host that was to delete its replica has been asked to leave the cluster.
    has_lost_host: bool,
    /// The time after healing since which the group has had too few intact replicas.
    lost_since: Option<Ns>,
    /// The replicas that the operator has asked to delete.
    doomed: Vec<Incarnation>,
    /// The group's part on each server.
    places: Vec<Place>,
    /// The oracles of Raft for each generation.
    checkers: BTreeMap<usize, Checker>,
}

#[derive(Default)]
struct Place {
    followed: Option<Followed>,
    observed: Option<Observed>,
    replica: Option<KnownReplica>,
    /// The time until which the application keeps the group closed, unless the faults end first.
    closed_until: Ns,
    /// Whether the replica does not open, so that the operator must delete it.
    is_broken: bool,
    /// Whether `operate_group` has asked to delete a replica here, whose successor may then have to be
    /// added.
    has_given_up_role: bool,
    /// The generation that the operator deletes or has deleted, while the host may have a replica of it.
    leftover: Option<usize>,
    /// The pending call of `Runtime::delete`.
    deletion: Option<OperatorCall>,
    /// The number of databases that the operator has discarded.
    discarded_databases: u32,
}

/// A replica in a running process.
#[derive(Clone, Copy)]
struct RunningReplica<'a> {
    node: &'a Node,
    is_idle: bool,
}

impl Place {
    /// Records that the host has deleted its replica, which makes any database useless.
    const fn clear(&mut self) {
        self.replica = None;
        self.is_broken = false;
        self.leftover = None;
        self.discarded_databases += 1;
    }
}

impl Group {
    /// Returns the number of times that the operator has deleted the group.
    const fn generation(&self) -> usize {
        self.clusters.len() - 1
    }

    /// Returns the hosts that may still have a replica of a generation that the operator deletes.
    fn hosts_with_leftovers(&self) -> Vec<usize> {
        (0..self.places.len()).filter(|host| self.places[*host].leftover.is_some()).collect()
    }
}

impl Groups {
    /// Returns whether the operator is creating, moving, extending or deleting a group.
    pub(super) fn is_any_changing(&self) -> bool {
        self.tenant.is_busy() || self.all.iter().any(|group| group.stage != Stage::Serving)
    }

    pub(super) fn new<A: Application>(
        schedule: &Schedule,
        fates: &Fates,
        is_tracing: bool,
    ) -> Self {
        let plan = &schedule.plan;
        if !plan.profile.parse().is_ok_and(|profile| has_named_groups(profile, &plan.stratum)) {
            return Self::default();
        }

        let word = schedule.key.k1 >> 32;
        let pool = Pool::new(plan.voters as usize);
        let group = |number: u64| {
            let name = format!("g{number}");
            let word = fates.choose(CHOOSE_LAYOUT, number, u64::MAX);
            Group {
                is_on_disk: number == ON_DISK,
                ledger: SharedLedger::new::<A::Machine>(is_tracing).with(Abilities::of(schedule)),
                layout: Layout::new(&name, &pool, word),
                name,
                stage: Stage::Serving,
                operator_call: None,
                clusters: vec![None],
                committed: None,
                has_lost_replica: false,
                has_lost_host: false,
                lost_since: None,
                doomed: Vec::new(),
                checkers: BTreeMap::new(),
                places: (0..plan.nodes()).map(|_| Place::default()).collect(),
            }
        };

        Self {
            is_tracing,
            all: (0..GROUPS).map(group).collect(),
            pool,
            may_lose_quorums: !(word >> 8).is_multiple_of(4),
            spares_hosts: !(word >> 12).is_multiple_of(8),
            ..Self::default()
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn oracles(&self) -> impl Iterator<Item = &Oracles> {
        self.all.iter().flat_map(|group| group.checkers.values()).map(Checker::oracles)
    }

    pub(super) fn ledgers(&self) -> impl Iterator<Item = &SharedLedger> {
        self.all.iter().map(|group| &group.ledger)
    }

    /// Stops placing replicas on the hosts that `action` removes. Returns `false` instead if one of
    /// them has replicas, which the manual forbids, or if no host would be left.
    pub(super) fn prepare_for(&mut self, action: &ConfigAction) -> bool {
        let is_removed = |host: usize| removes(action, NodeId(host as u64 + 1));

        if self.is_empty() {
            return true;
        }
        let has_replicas = self.all.iter().flat_map(|group| group.layout.members()).any(is_removed);
        if has_replicas {
            return false;
        }

        let is_allowed = self.pool.remove(is_removed);
        self.note_leaving_hosts();
        is_allowed
    }

    /// Releases the process on `host` from the deadlines of its calls.
    pub(super) fn excuse(&self, host: usize) {
        self.all.iter().for_each(|group| group.ledger.lock().excuse(host));
    }

    /// Forgets the observations of the process on `host`, which has ended.
    pub(super) fn forget(&mut self, host: usize) {
        self.excuse(host);
        let places = self.all.iter_mut().filter_map(|group| group.places.get_mut(host));
        places.for_each(|place| place.observed = None);
    }

    /// Does for the ledgers of the groups what [`World::sync_ledger`] does for the main one.
    pub(super) fn sync_ledgers(&self, watch: &mut Watch) {
        for Group { name, ledger, .. } in &self.all {
            let mut ledger = ledger.lock();
            ledger.set_clock(watch.events.saturating_sub(1), watch.now);
            if ledger.checks.is_empty() && ledger.evidence.is_empty() {
                continue;
            }

            for fact in ledger.evidence.drain(..) {
                watch.note(|| Evidence::InGroup { group: name.clone(), fact: fact.into() });
            }

            for (defect, check) in ledger.checks.drain(..) {
                watch.digest.word(defect as u64);
                watch.record(defect.rule(), check.map_err(|broken| broken.in_group(name)));
            }
        }
    }

    /// Keeps the further steps of the replicas out of the trace.
    pub(super) const fn stop_tracing(&mut self) {
        self.is_tracing = false;
    }
}

impl ClusterView<'_> {
    /// Returns the number of log entries that the named groups keep on `host`.
    pub(super) fn group_entries(&self, host: usize) -> u64 {
        let replicas =
            (0..self.groups.all.len()).filter_map(|group| self.group(group).any_replica(host));
        replicas
            .map(|RunningReplica { node, .. }| node.last().index.since(node.log_base().index))
            .sum()
    }

    /// Checks that no idle replica on `host` caches more than the `budget` of bytes that the host
    /// has for all.
    pub(super) fn check_caches(&self, host: usize, budget: u64) -> Checked {
        let id = self.servers[host].id;
        let replicas =
            (0..self.groups.all.len()).filter_map(|group| self.group(group).replica(host));
        let idle = replicas.filter(|replica| replica.is_idle).map(|replica| replica.node);
        servers::check_caches(id, idle, budget)
    }
}

impl<'a, A: Application> World<'a, A> {
    /// Returns the caller on `host` whose handle takes the schedule's operations.
    pub(super) fn client(&self, host: usize) -> Option<Rc<Caller<'a, A>>> {
        if self.groups.is_empty() { self.caller(host) } else { self.group_caller(0, host) }
    }

    /// Returns the ledger of the schedule's operations.
    pub(super) fn client_ledger(&self) -> &SharedLedger {
        self.groups.all.first().map_or(&self.ledger, |group| &group.ledger)
    }

    /// Checks the replicas on `host` after a turn.
    pub(super) fn observe_groups(&mut self, host: usize) {
        if host >= self.servers.len() {
            return;
        }
        for group in 0..self.groups.all.len() {
            self.observe_history(group, host);
            self.observe_idling(group, host);
        }
        self.observe_preferred(host);
    }

    /// Compares the state machines of each group with a fresh one.
    pub(super) fn replay_groups(&mut self) {
        (0..self.groups.all.len()).for_each(|group| self.replay_group(group));
    }

    fn replay_group(&mut self, group: usize) {
        let Group { name, ledger, .. } = &self.groups.all[group];
        let replayed = ledger.lock().replay(self.application);
        if let Err(Mismatch { origin, defect, details }) = replayed {
            let details = details.within(|text| format!("in group {name}, {text}"));
            self.record(defect.check(origin.node, Some(details.about(&[&InGroup(name)]))));
        }
    }

    /// Reopens the replicas that have stopped, and takes the operator's next steps.
    pub(super) fn inspect_groups(&mut self) {
        if self.groups.is_empty() {
            return;
        }

        self.groups.has_healed.set(!self.phases.is_in(Phase::Chaos));
        (0..self.groups.all.len()).for_each(|group| self.inspect_group(group));

        if matches!(self.groups.trial, Trial::Passed) {
            return self.advance_finale();
        }

        let is_healed = !self.phases.is_in(Phase::Chaos);
        let word = self.fates.choose(CHOOSE_TRIAL, self.now(), u64::MAX);
        self.advance_tenant(!is_healed && word.is_multiple_of(TENANT_ONE_IN), is_healed);

        match self.phases.current() {
            Some(Phase::Quiesce) if self.groups.tenant.is_gone() => self.advance_trial(),
            Some(Phase::Chaos) if !self.sizes.is_calm => self.disturb_groups(),
            _ => {}
        }
    }

    fn inspect_group(&mut self, group: usize) {
        self.groups.all[group].ledger.lock().check_pending();
        if !self.phases.is_in(Phase::Chaos) {
            self.give_up_if_lost(group);
        }
        for host in 0..self.servers.len() {
            self.advance_deletion(group, host);
            self.maintain_handle(group, host);
        }
        self.advance_change(group);
    }

    fn disturb_groups(&mut self) {
        let word = self.fates.choose(CHOOSE_OPERATION, self.now(), u64::MAX);
        if word.is_multiple_of(OPERATION_ONE_IN) {
            self.operate_group(word >> 8);
        }

        let word = self.fates.choose(CHOOSE_CHANGE, self.now(), u64::MAX);
        if word.is_multiple_of(CHANGE_ONE_IN) {
            self.begin_change(word >> 8);
        }
    }

    /// Closes a replica, deletes it, or makes it the leader.
    fn operate_group(&mut self, word: u64) {
        let index = (word % GROUPS) as usize;
        let group = &self.groups.all[index];
        let name = group.name.clone();
        let members = group.layout.members();
        let Some(nth) = (word >> 8).checked_rem(members.len() as u64) else { return };
        let host = members[nth as usize];
        let Some(caller) = self.group_caller(index, host) else { return };
        let Some(clients) = self.group_clients(host) else { return };

        let incarnation = self.group(index).node(host).map(|node| node.status().incarnation);
        let id = self.servers[host].id;
        let (action, call) = match ((word >> 16) % 3, incarnation) {
            (0, Some(incarnation))
                if !group.is_on_disk && self.group(index).tolerates_loss(host) =>
            {
                let call = clients.runtime.delete(&name);
                self.groups.all[index].doomed.push(incarnation);
                self.groups.all[index].places[host].has_given_up_role = true;
                ("deletes its replica of", Some(call))
            }
            (1, _) => ("asks for the leadership of", Some(caller.handle.admin().transfer_to(id))),
            _ => ("closes its replica of", None),
        };

        self.begin_event("operator", host);
        self.note(|| format!("{id} {action} group {name}").about(&[&id, &InGroup(&name)]));
        match call {
            Some(call) => _ = self.spawn(host, Duty::Background, |_| call),
            None => self.close_group(index, host),
        }
    }
}
