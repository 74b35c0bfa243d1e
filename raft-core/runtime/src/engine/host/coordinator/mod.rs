//! The owner of a host's parts, which passes events between them.
//!
//! | module | job |
//! |---|---|
//! | this one | the turn, the results of work, and the end |
//! | `start` | creating the parts from the data directory |
//! | `connections`, `frames` | the events of the network |
//! | `refresh` | following changes of the members and the peers |
//! | `entering` | joining the cluster, also after a removal or the loss of the disk |
//! | `readiness` | the reasons why the server is not ready |
//! | `entries` | repairing single corrupt entries |
//! | `replacement` | exchanging the replicas during a repair |

mod connections;
mod entering;
mod entries;
mod frames;
mod readiness;
mod refresh;
mod replacement;
mod start;

use std::{collections::BTreeSet, mem};

use raft_core::{GroupId, Incarnation, Instant, Node, NodeId, Term};

use super::{
    clocks::WallClock,
    connections::{
        access_control::AccessControl, addresses::Addresses, clients::Clients, greeting::Greeter,
        isolation::Isolation,
    },
    disk::{DiskDone, DiskResult},
    groups::{Dispatch, Groups, HostState, NamedGroups, catalogue_commands},
    lifecycle::{
        bootstrap::PendingBootstrap, configured_settings::Configured, host_record::HostRecord,
        join_check::JoinCheck, leader_proposals::Proposals, leadership_events::LeadershipEvents,
        removals::Removals,
    },
    monitoring::{metrics::Meters, server_status::Report},
    repair::{corrupt_entries::EntryRepair, damaged_peers::DamagedPeers, damaged_server::Repair},
    replica::Notice,
    saves::Save,
    services::Resources,
};
use crate::{
    Error, Result,
    engine::{
        Action, Completion, Decided, Decision, Metric,
        group::Conflict,
        network::{Network, frame::Greeting},
    },
    request::{call::Reply, feed::End, web::WebFilter},
    store::StoreError,
    util::earliest,
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// The node is transferring leadership before it stops.
    Retiring,
    /// The node has shut down, and the host waits for its work in flight.
    Ended,
}

pub(in crate::engine) struct Host {
    groups: Groups,
    resources: Resources,

    clients: Clients,
    access: AccessControl,
    web_filter: WebFilter,
    greeter: Greeter,
    addresses: Addresses,
    removals: Removals,

    record: HostRecord,
    saved_record: HostRecord,
    bootstrap: Option<PendingBootstrap>,
    join_check: Option<JoinCheck>,
    /// Whether this node may still enter its cluster automatically. That ends when it has run as a member
    /// or its repair has a role, so that it does not undo an operator's removal.
    may_enter: bool,
    /// Whether an earlier run or disk has asked to join, and a removal since must keep this node out.
    resumes_join: bool,
    proposals: Proposals,
    /// Whether a restored cluster starts at the newest version, like a new one.
    raises_restored: bool,
    configured: Configured,
    repair: Repair,
    entry_repair: EntryRepair,
    damaged: DamagedPeers,

    isolation: Isolation,
    leadership: LeadershipEvents,
    meters: Meters,

    needs_refresh: bool,
    has_warned_of_disk: bool,
    phase: Phase,
    failure: Option<Error>,
}

impl Host {
    pub(in crate::engine) fn node(&self) -> &Node {
        self.groups.main.node()
    }

    pub(in crate::engine) fn incarnation(&self) -> Incarnation {
        self.groups.main.incarnation()
    }

    pub(in crate::engine) fn named_groups(&self) -> Option<&NamedGroups> {
        self.groups.named()
    }

    pub(in crate::engine) fn named_groups_mut(&mut self) -> Option<&mut NamedGroups> {
        if self.has_ended() { None } else { self.groups.named_mut() }
    }

    pub(in crate::engine) fn named_groups_in_any_phase(&mut self) -> Option<&mut NamedGroups> {
        self.groups.named_mut()
    }

    fn dispatch<'a>(&'a mut self, now: Instant, network: &'a mut Network) -> Dispatch<'a> {
        let host = HostState {
            has_ended: self.has_ended(),
            is_stand_in: self.repair.is_stand_in(),
            is_repairing: self.is_repairing(),
            awaits_addition: self.record.is_joining && !self.record.was_added,
            may_have_unlisted_groups: self.record.may_have_unlisted_groups(self.node().id()),
        };
        Dispatch::new(&mut self.groups, host, self.resources.lend(now, network))
    }

    fn report(&self, now: Instant) -> Report<'_> {
        Report {
            now,
            main: &self.groups.main,
            named: self.groups.named(),
            resources: &self.resources,
            clients: &self.clients,
            repair: &self.repair,
            entry_repair: &self.entry_repair,
            record: &self.record,
            damaged: &self.damaged,
            is_held: self.is_held(),
        }
    }

    pub(in crate::engine) fn metrics(&self, now: Instant) -> Vec<Metric> {
        self.meters.read(&self.report(now))
    }

    pub(in crate::engine) fn metrics_page(&self, now: Instant) -> String {
        self.meters.page(&self.report(now))
    }

    pub(in crate::engine) const fn set_certificate_expiry(&mut self, unix_seconds: Option<u64>) {
        self.meters.certificate_expiry = unix_seconds;
    }

    pub(in crate::engine) fn set_wall_clock(&mut self, clock: WallClock) {
        self.resources.clocks.own = clock;
    }

    /// Returns this server's greeting if it has changed since the last call.
    pub(in crate::engine) fn take_new_greeting(&mut self) -> Option<&Greeting> {
        self.greeter.take_new()
    }

    /// Returns the previous leader and the present one, if the node has learned of a leader since the
    /// last call.
    pub(in crate::engine) fn take_new_leader(&mut self) -> Option<(Option<NodeId>, NodeId)> {
        self.groups.main.take_new_leader()
    }

    pub(in crate::engine) fn take_local_responses(&mut self) -> Vec<Vec<u8>> {
        self.resources.outbox.take_local_responses()
    }

    pub(in crate::engine) fn wait_for_leadership(&mut self, reply: Reply<(Term, End)>) {
        self.leadership.wait(reply);
    }

    pub(in crate::engine) fn decide(&mut self, decision: Decision) {
        self.resources.outbox.decide(decision);
    }

    pub(in crate::engine) fn take_decision(&mut self) -> Option<Decided> {
        self.resources.outbox.take_decision()
    }

    pub(in crate::engine) fn poll(&mut self) -> Option<Action> {
        self.resources.outbox.poll()
    }

    pub(in crate::engine) fn deadline(&self) -> Option<Instant> {
        if self.has_ended() {
            return None;
        }
        if self.is_held() {
            return self.resources.peers.deadline();
        }

        earliest([
            self.groups.deadline(),
            self.resources.disk.deadline(),
            self.resources.peers.deadline(),
            self.next_refresh(),
            self.removals.deadline(),
            self.entry_repair.deadline(),
            self.resources.clocks.deadline(),
        ])
    }

    /// Handles the timers, and everything that follows from the events since the last turn.
    pub(in crate::engine) fn turn(&mut self, now: Instant, network: &mut Network) {
        if self.has_ended() {
            self.replace_node(now);
            return;
        }
        if self.is_held() {
            self.hold(now, network);
        }
        if !self.is_held() {
            if self.may_enter {
                self.enter_automatically(now);
            }
            if self.failure.is_none() {
                self.failure = self.advance(now, network).err();
            }
        }

        let has_retired =
            self.phase == Phase::Retiring && (self.is_held() || self.groups.main.has_retired(now));
        if self.failure.is_some() || has_retired || self.repair.has_next_step() {
            self.end(now, network);
        }

        if !self.is_held() {
            self.leadership.update(self.groups.main.node());
        }
        if !self.repair.is_stand_in() {
            self.groups.main.report_steps(now);
        }

        if self.has_ended() {
            self.replace_node(now);
        }
    }

    fn advance(&mut self, now: Instant, network: &mut Network) -> Result<()> {
        self.groups.main.update_calendar(now, &mut self.resources.clocks);
        self.groups.main.group.tick(now);
        self.groups.main.group.begin_turn(now);
        if let Some((group, file)) = self.resources.disk.take_corrupt_snapshot() {
            self.decide(Decision::SnapshotCorrupt);
            self.dispatch(now, network).replace_snapshot(group, file);
        }
        self.repair_entries(now, network)?;

        self.needs_refresh |= self.next_refresh().is_some_and(|at| at <= now);
        self.needs_refresh |= self.isolation.update(now, self.groups.main.node());
        self.needs_refresh |= self.is_joining() && self.groups.main.has_new_commits();
        self.run_main(now, network)?;
        self.groups.main.record_new_commits();

        let peers = &mut self.resources.peers;
        self.meters.update(now, self.groups.main.node());
        self.removals.close_revoked(now, network, self.groups.main.node(), &self.clients);
        peers.dial(now, network, &self.addresses);

        if self.groups.named().is_some() {
            self.run_named(now, network);
            self.run_main(now, network)?;
        }

        self.resources.clocks.ask(now, network, &self.resources.peers);
        self.start_disk_work(now);
        Ok(())
    }

    /// Handles the outputs of the main group, and all that follows from them.
    fn run_main(&mut self, now: Instant, network: &mut Network) -> Result<()> {
        loop {
            while let Some(notice) =
                self.groups.main.poll(&mut self.resources.lend(now, network))?
            {
                self.on_notice(notice);
            }

            self.needs_refresh |= self.configured.is_outdated(self.groups.main.node());
            self.needs_refresh |= self.removals.is_decided(self.groups.main.node());
            self.needs_refresh |= self.addresses.on_applied(self.groups.main.node().applied());
            if !self.needs_refresh {
                return Ok(());
            }
            self.needs_refresh = false;
            self.refresh(now, network)?;
        }
    }

    fn on_notice(&mut self, notice: Notice) {
        let Resources { peers, disk, outbox, .. } = &mut self.resources;
        match notice {
            Notice::JobStarted => {}
            Notice::Decided(level, decision) => outbox.decide_at(level, None, *decision),
            Notice::Addresses(book) => {
                self.addresses.replicate(book, |node| peers.greeting(node).is_some());
                self.proposals.on_addresses_applied();
                self.needs_refresh = true;
            }
            Notice::State(state) => {
                self.record.final_state = state;
                self.needs_refresh = true;
            }
            Notice::Changed => self.needs_refresh = true,
            Notice::Bootstrapped => outbox.run(disk.remove_backup()),
        }
    }

    fn run_named(&mut self, now: Instant, network: &mut Network) {
        let batch = self.dispatch(now, network).run_named();
        // A cluster with `founding` terms has had its catalogue from the start.
        if self.record.founding.is_none() {
            self.record_registration();
        }

        if let Some(batch) = batch {
            self.proposals.propose_batch(now, &mut self.groups, batch);
        }
    }

    /// Records that the cluster is older than its catalogue, and then that this host has registered. A
    /// complete catalogue shows neither its age, nor whether a host was repaired before it registered.
    fn record_registration(&mut self) {
        let me = self.node().id();
        let Some(named) = self.groups.named() else { return };
        let HostRecord { listed_hosts, has_sole_voter, .. } = &mut self.record;

        if listed_hosts.is_none() && named.awaits_registrations() {
            *listed_hosts = Some(BTreeSet::new());
            self.needs_refresh = true;
        }
        if named.has_registered(me) {
            self.needs_refresh |= mem::take(has_sole_voter);
            if let Some(listed) = listed_hosts
                && !named.is_repaired()
            {
                self.needs_refresh |= listed.insert(me);
            }
        }
    }

    /// Returns the application version for which this host of named groups must ask its cluster.
    pub(in crate::engine) fn needed_version(&mut self) -> Option<u32> {
        if self.phase != Phase::Running || self.is_held() || self.groups.main.is_blank() {
            return None;
        }
        let has_book = !self.addresses.replicated().is_empty();
        catalogue_commands::needed_version(&mut self.groups, has_book)
    }

    fn start_disk_work(&mut self, now: Instant) {
        let Resources { disk, outbox, .. } = &mut self.resources;
        while let Some(work) = disk.poll(now) {
            outbox.run(work);
        }

        if disk.is_check_due(now) {
            let later = self.groups.replicas_from(disk.next_to_scrub());
            let replicas = later.chain(self.groups.replicas_from(GroupId(0)));
            outbox.run(disk.check(now, replicas.map(|replica| replica.group.as_ref())));
        }
    }

    pub(in crate::engine) fn on_finished(
        &mut self,
        now: Instant,
        network: &mut Network,
        completion: Completion,
    ) {
        self.resources.outbox.on_finished();

        match completion.group {
            Some(_) if self.has_ended() => {}
            Some(group) => self.groups.on_finished(now, group, completion.result),
            None => {
                if let Ok(result) = completion.result.downcast::<DiskResult>() {
                    self.on_disk_result(now, network, *result);
                }
            }
        }
    }

    fn on_disk_result(&mut self, now: Instant, network: &mut Network, result: DiskResult) {
        match result {
            Ok(DiskDone::Replaced(group)) => self.on_replaced(now, group),
            Ok(DiskDone::Named(done)) => {
                if let Err(error) = self.dispatch(now, network).on_named_done(done) {
                    self.failure.get_or_insert(error);
                }
            }
            Ok(_) if self.has_ended() => {}
            Ok(done) => self.on_disk_done(now, network, done),
            // The deletion of the directory may first have shown as a missing file.
            Err(gone @ StoreError::Gone { .. }) => self.on_gone(gone),
            Err(error) => {
                self.failure.get_or_insert(error.into());
            }
        }
    }

    fn on_disk_done(&mut self, now: Instant, network: &mut Network, done: DiskDone) {
        let was_low = self.resources.disk.is_low();
        self.resources.disk.on_done(now, &done);

        match done {
            DiskDone::Saved(saved) => self.groups.on_saved(now, saved),
            DiskDone::Read(result) => self.groups.on_read(now, result),
            DiskDone::Checked { .. } => self.on_space_checked(now, network, was_low),
            DiskDone::Restaged(file, meta) => {
                if let Some(bootstrap) = &mut self.bootstrap {
                    bootstrap.on_restaged(file.0, &meta);
                    self.needs_refresh = true;
                }
            }
            DiskDone::Scrubbed(corrupt) => {
                self.entry_repair.on_found(corrupt, &mut self.resources.outbox);
            }
            DiskDone::Entries(done) => {
                self.entry_repair.on_done(done, &mut self.resources.lend(now, network));
            }
            DiskDone::Named(_) | DiskDone::Replaced(_) | DiskDone::Other => {}
        }
    }

    fn on_space_checked(&mut self, now: Instant, network: &mut Network, was_low: bool) {
        let is_low = self.resources.disk.is_low();
        if is_low != was_low {
            self.decide(if is_low { Decision::DiskLow } else { Decision::DiskFreed });
            self.groups.set_out_of_space(is_low);
            self.needs_refresh = true;
        }

        if is_low {
            self.dispatch(now, network).hand_over();
        }
    }

    /// Starts a graceful shutdown, unless one has begun.
    pub(in crate::engine) fn retire(&mut self, now: Instant) {
        if self.phase != Phase::Running {
            return;
        }

        let have_groups_retired =
            self.is_held() || self.named_groups_mut().is_none_or(|groups| groups.retire(now));
        if have_groups_retired {
            self.decide(Decision::RetirementBegun);
            self.phase = Phase::Retiring;
            self.groups.main.retire(now);
        }
    }

    fn end(&mut self, now: Instant, network: &mut Network) {
        assert!(!self.has_ended(), "a node ends once");
        let was_running = self.phase == Phase::Running;

        self.dispatch(now, network).end();
        self.phase = Phase::Ended;

        if !self.repair.has_next_step() {
            self.report_corruption(now, network, was_running);
        }
        match &self.failure {
            _ if self.repair.has_next_step() => self.disconnect(now, network),
            Some(failure) => self.decide(Decision::Stopped { error: failure.clone() }),
            None => self.close_storage(),
        }

        // A supervisor will start the server again, which must neither reopen the second cluster nor give up
        // the last copy of an entry.
        let conflict = Conflict::of(self.groups.main.node());
        self.record.conflict = conflict.or(self.record.conflict);
        if (self.record.rival.is_some() || conflict.is_some()) && !self.repair.has_next_step() {
            let Resources { disk, outbox, .. } = &mut self.resources;
            let record = self.record.encode();
            outbox.run(disk.close(|save: &mut Save| save.set_host_record(record)));
        }
    }

    /// Saves the final states of the replicas, and records a clean shutdown.
    fn close_storage(&mut self) {
        let Resources { disk, outbox, .. } = &mut self.resources;
        // A stop must not fail for lack of space, and a store in memory has no next start.
        let records_states = !disk.is_low() && self.record.repair.is_none() && !disk.is_quick;
        let main = if records_states { self.groups.main.group.final_state() } else { None };
        let named = match self.groups.named() {
            Some(groups) if records_states => groups.final_records(),
            _ => Vec::new(),
        };
        let mut record = self.saved_record.clone();

        outbox.run(disk.close(move |save: &mut Save| {
            if let Some(state) = main.and_then(|job| job()) {
                record.final_state = state;
                save.set_host_record(record.encode());
            }
            for final_record in named {
                final_record.add_to(save);
            }
        }));
    }

    pub(in crate::engine) fn has_ended(&self) -> bool {
        self.phase == Phase::Ended
    }

    /// Returns the result of the host, once it has ended and has no work in flight.
    pub(in crate::engine) fn outcome(&self) -> Option<Result<()>> {
        let is_busy = self.resources.outbox.has_work_in_flight() || self.repair.has_next_step();
        (self.has_ended() && !is_busy).then(|| self.failure.clone().map_or(Ok(()), Err))
    }
}
