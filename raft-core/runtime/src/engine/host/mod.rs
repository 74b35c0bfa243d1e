//! The server side of an engine: a group, its data directory, and its peers and clients.

mod access;
mod addresses;
mod bootstrap;
mod catalogue;
mod clients;
mod comparison;
mod configured;
mod connections;
mod disk;
mod groups;
mod handles;
mod leadership;
mod membership;
mod messages;
mod metrics;
mod outbox;
mod peers;
mod proposals;
mod rebuild;
mod record;
mod removals;
mod repair;
mod replaced;
mod report;
mod rollback;
mod saves;
mod seats;
mod space;
mod start;
mod stop;
mod survey;

use std::mem;

use raft_core::{
    GroupId, Incarnation, Instant, Node, Term,
    driver::{SnapshotFile, StoredSnapshot},
};

pub(super) use self::groups::Groups;
pub(crate) use self::groups::NewReplica;
pub(crate) use self::replaced::Replaced;
use self::{
    addresses::Addresses,
    bootstrap::PendingBootstrap,
    clients::Clients,
    comparison::Courier,
    configured::Configured,
    disk::{Disk, DiskDone, DiskResult},
    leadership::LeadershipEvents,
    messages::Messages,
    metrics::{Counters, Latencies},
    outbox::Outbox,
    peers::{Lane, Peers},
    proposals::Proposals,
    rebuild::DamagedPeers,
    record::HostRecord,
    removals::Removals,
    repair::Repair,
    rollback::Reminders,
    saves::Saved,
};
#[cfg(feature = "io")]
pub(crate) use self::{
    groups::{name_of_group, recorded_for_group},
    record::{recorded_incarnations, recorded_types},
};
use super::{
    Action, Completion, Level, Observer,
    group::{Caller, Group, GroupOutput},
    network::{
        Network,
        frame::{Control, Greeting},
    },
};
use crate::{
    Error, Result,
    request::{call::Reply, feed::End},
    store::{StoreError, is_named},
    util::earliest,
};

/// The most replicas that the scrub examines per step, so that thousands of idle groups cost little.
const SCRUB_SEARCH_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// The node is transferring leadership before it stops.
    Retiring,
    /// The node has shut down, and the host waits for its work in flight.
    Ended,
}

pub(super) struct Host {
    group: Box<dyn Group>,
    /// The named groups of a `Runtime`, whose `group` then only holds the list of hosts.
    named: Option<Box<Groups>>,
    incarnation: Incarnation,
    advertise: String,
    greeting: Greeting,
    /// Whether the greeting has changed since this process's client last read it.
    has_new_greeting: bool,
    /// Whether something has happened that [`Host::refresh`] must consider.
    is_stale: bool,
    refresh_at: Option<Instant>,
    proposals: Proposals,
    starts_at_newest_version: bool,
    /// Whether this process has taken part in the bootstrap of the cluster.
    has_bootstrapped: bool,
    is_administrative: Option<super::settings::FrameTest>,
    addresses: Addresses,
    record: HostRecord,
    saved_record: HostRecord,
    bootstrap: Option<PendingBootstrap>,
    configured: Configured,
    has_warned_of_disk: bool,
    repair: Repair,
    damaged: DamagedPeers,
    removals: Removals,
    reminders: Reminders,
    /// A corrupt snapshot file that the scrub has found since the last turn.
    corrupt_snapshot: Option<(GroupId, SnapshotFile)>,

    peers: Peers,
    messages: Messages,
    clients: Clients,

    disk: Disk,
    is_disk_low: bool,
    leadership: LeadershipEvents,
    observer: Option<Box<dyn Observer>>,
    counters: Counters,
    latencies: Latencies,
    metrics_prefix: String,
    /// When this server's certificate expires, in seconds since 1970.
    pub(super) certificate_expiry: Option<u64>,
    phase: Phase,
    failure: Option<Error>,
    outbox: Outbox,
}

impl Host {
    pub(super) fn node(&self) -> &Node {
        self.group.node()
    }

    pub(super) const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Returns this server's greeting if it has changed since the last call.
    pub(super) fn take_new_greeting(&mut self) -> Option<&Greeting> {
        mem::take(&mut self.has_new_greeting).then_some(&self.greeting)
    }

    pub(super) fn take_local_responses(&mut self) -> Vec<Vec<u8>> {
        self.outbox.take_local_responses()
    }

    pub(super) fn wait_for_leadership(&mut self, reply: Reply<(Term, End)>) {
        self.leadership.wait(reply);
    }

    pub(super) fn log(&mut self, level: Level, line: String) {
        self.outbox.log(level, line);
    }

    pub(super) fn poll(&mut self) -> Option<Action> {
        self.outbox.poll()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.phase == Phase::Ended {
            return None;
        }
        earliest([
            self.group.deadline(),
            self.group.comparer().deadline(self.node()),
            self.disk.deadline(),
            self.peers.deadline(),
            self.next_refresh(),
            self.removals.deadline(),
            self.groups().and_then(Groups::deadline),
        ])
    }

    fn next_refresh(&self) -> Option<Instant> {
        let report_at = self.bootstrap.as_ref().map(|bootstrap| bootstrap.report_at);
        earliest([self.refresh_at, report_at, self.damaged.deadline(), self.configured.deadline()])
    }

    /// Handles the timers, and everything that follows from the events since the last turn.
    pub(super) fn turn(&mut self, now: Instant, network: &mut Network) {
        if self.phase == Phase::Ended {
            return self.replace_node(now);
        }
        if self.failure.is_none() {
            self.failure = self.advance(now, network).err();
        }
        let has_retired = self.phase == Phase::Retiring && self.group.has_retired(now);
        if self.failure.is_some() || has_retired || self.repair.has_next_step() {
            self.end(now, network);
        }
        self.leadership.update(self.group.node());
        if let Some(observer) = self.observer.as_mut().filter(|_| !self.repair.is_stand_in) {
            self.group.report_to(now, observer.as_mut());
        }
        if self.phase == Phase::Ended {
            self.replace_node(now);
        }
    }

    fn advance(&mut self, now: Instant, network: &mut Network) -> Result<()> {
        self.group.tick(now);
        self.group.begin_turn(now);
        match self.corrupt_snapshot.take() {
            Some((group, file)) if is_named(group) => {
                self.replace_named_snapshot(now, network, group, file)
            }
            Some((_, file)) => self.replace_snapshot(now, network, file),
            None => {}
        }
        self.is_stale |= self.next_refresh().is_some_and(|at| at <= now);
        self.is_stale |= self.is_joining() && self.reminders.is_outdated(self.group.node());
        self.run_group(now, network)?;
        if self.reminders.is_outdated(self.group.node()) {
            self.reminders.record(self.group.node());
        }
        let has_book = !self.addresses.replicated().is_empty();
        self.configured.compare_version(self.group.as_mut(), has_book, &mut self.outbox);
        self.latencies.update(now, self.group.node());
        self.counters.note_leader(self.group.node());
        self.removals.close_revoked(now, network, self.group.node(), &self.clients);
        self.peers.dial(now, network, &self.addresses);
        if self.named.is_some() {
            self.read_catalogue(now, network);
            self.turn_groups(now, network);
            self.run_group(now, network)?;
        }
        while let Some(work) = self.disk.poll(now) {
            self.outbox.run(work);
        }
        if self.disk.is_check_due(now) {
            let snapshot = self.snapshot_to_scrub();
            let work = self.disk.check(now, snapshot);
            self.outbox.run(work);
        }
        Ok(())
    }

    /// Returns the newest snapshot of the replica whose turn it is. The replicas take turns in the
    /// order of their ids.
    fn snapshot_to_scrub(&mut self) -> Option<(GroupId, StoredSnapshot)> {
        let replicas_from = |first: GroupId| {
            let main = Some(self.group.as_ref()).filter(|it| it.node().origin().group >= first);
            let named = self.named.iter().flat_map(move |groups| groups.replicas_from(first));
            main.into_iter().chain(named)
        };
        let replicas = replicas_from(self.disk.next_to_scrub).chain(replicas_from(GroupId(0)));

        for replica in replicas.take(SCRUB_SEARCH_MAX) {
            let id = replica.node().origin().group;
            if let Some(snapshot) = replica.newest_snapshot().filter(|it| it.file().is_some()) {
                return Some((id, snapshot.clone()));
            }
            self.disk.skip_scrub(id);
        }
        None
    }

    /// Handles the outputs of the group, and all that follows from them.
    fn run_group(&mut self, now: Instant, network: &mut Network) -> Result<()> {
        loop {
            while let Some(output) = self.group.poll(now)? {
                self.on_output(now, network, output);
            }
            self.is_stale |= self.configured.is_outdated(self.group.node());
            self.is_stale |= self.addresses.on_applied(self.group.node().applied());
            if !mem::take(&mut self.is_stale) {
                return Ok(());
            }
            self.refresh(now, network)?;
        }
    }

    fn replace_snapshot(&mut self, now: Instant, network: &mut Network, file: SnapshotFile) {
        self.group.replace_corrupt_snapshot(now, file);
        let newest = self.group.newest_snapshot().filter(|newest| newest.file() == Some(file));
        let leader = self.node().leader_hint();
        let connection = leader.and_then(|leader| self.peers.connection(leader, Lane::Urgent));
        let is_extended =
            leader.and_then(|it| self.peers.greeting(it)?.extension.as_ref()).is_some();
        if let Some((newest, connection)) = newest.zip(connection).filter(|_| is_extended) {
            network.send(now, connection, &Control::NeedsEntryAfter(newest.meta.index()).encode());
        }
    }

    fn on_output(&mut self, now: Instant, network: &mut Network, output: GroupOutput) {
        let group = self.node().origin().group;
        match output {
            GroupOutput::Message(envelope) => {
                self.messages.send(now, network, &self.peers, self.group.node(), &envelope);
            }
            GroupOutput::Chunk(to, frame) => {
                let connection = self.peers.connection(to, Lane::Bulk);
                let is_sent =
                    connection.is_some_and(|connection| network.send(now, connection, &frame));
                self.messages.dropped += u64::from(!is_sent);
            }
            GroupOutput::Comparison(to, message) => {
                let mut courier = Courier { now, network, peers: &self.peers };
                courier.send(self.group.as_mut(), now, to, *message);
            }
            GroupOutput::Response(to, frame) => self.respond(now, network, to, frame),
            GroupOutput::Save(batch) => self.disk.next_save.push(group, batch),
            GroupOutput::Read(ask) => self.outbox.run(self.disk.read(group, ask)),
            GroupOutput::Run(work) => self.outbox.run(work),
            GroupOutput::Log(level, line) => self.log(level, line),
            GroupOutput::Addresses(book) => {
                self.addresses.replicate(book, |node| self.peers.greeting(node).is_some());
                self.is_stale = true;
                self.refresh_at = None;
            }
            GroupOutput::Changed => self.is_stale = true,
            GroupOutput::Bootstrapped => self.outbox.run(self.disk.remove_backup()),
        }
    }

    fn respond(&mut self, now: Instant, network: &mut Network, to: Caller, frame: Vec<u8>) {
        match to {
            Caller::Remote(connection) | Caller::Legacy(connection) => {
                network.respond(now, connection, &frame)
            }
            Caller::Admin | Caller::Handle | Caller::Routed(..) => {
                self.outbox.respond_locally(frame)
            }
        }
    }

    pub(super) fn on_finished(
        &mut self,
        now: Instant,
        network: &mut Network,
        completion: Completion,
    ) {
        self.outbox.on_finished();
        if completion.group.is_some_and(is_named) {
            self.on_groups_finished(now, network, completion);
        } else if completion.group.is_some() {
            if self.phase != Phase::Ended {
                self.group.on_finished(now, completion.result);
            }
        } else if let Ok(result) = completion.result.downcast::<DiskResult>() {
            match *result {
                Ok(DiskDone::Replaced(group)) => self.on_replaced(now, group),
                Ok(done) if self.phase != Phase::Ended => self.on_disk_done(now, network, done),
                Ok(_) => {}
                // The deletion of the directory may first have shown as a missing file.
                Err(gone @ StoreError::Gone { .. }) => self.on_gone(gone),
                Err(error) => _ = self.failure.get_or_insert(error.into()),
            }
        }
    }

    fn on_disk_done(&mut self, now: Instant, network: &mut Network, done: DiskDone) {
        self.disk.on_done(now, &done);
        match done {
            DiskDone::Saved(saved) => self.on_saved(now, network, saved),
            DiskDone::Read(input) => _ = self.group.step(now, input),
            DiskDone::Checked(has_room, scrub, _) => {
                self.corrupt_snapshot = scrub.and_then(|(group, it)| Some((group, it.err()?)));
                self.on_disk_checked(now, network, !has_room);
            }
            DiskDone::Scrubbed | DiskDone::Replaced(_) | DiskDone::Other => {}
        }
    }

    fn on_saved(&mut self, now: Instant, network: &mut Network, mut saved: Saved) {
        for (_, batch) in saved.batches.extract_if(.., |(group, _)| !is_named(*group)) {
            self.group.on_saved(now, batch);
        }
        self.on_groups_saved(now, network, saved);
    }

    /// Starts a graceful shutdown, unless one has begun.
    pub(super) fn retire(&mut self, now: Instant) {
        if self.phase == Phase::Running && self.groups_mut().is_none_or(|it| it.retire(now)) {
            self.phase = Phase::Retiring;
            self.group.retire(now);
        }
    }

    fn end(&mut self, now: Instant, network: &mut Network) {
        self.end_groups(now, network);
        let was_running = mem::replace(&mut self.phase, Phase::Ended) == Phase::Running;
        for (to, frame) in self.group.end(now) {
            self.respond(now, network, to, frame);
        }
        if self.repair.has_next_step() || self.on_failure(now, network, was_running) {
            return self.disconnect(now, network);
        }
        match &self.failure {
            Some(failure) => self.log(Level::Error, failure.to_string()),
            None => self.close_storage(),
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.phase == Phase::Ended
    }

    /// Returns the result of the host, once it has ended and has no work in flight.
    pub(super) fn outcome(&self) -> Option<Result<()>> {
        (self.has_ended() && !self.outbox.has_work_in_flight() && !self.repair.has_next_step())
            .then(|| self.failure.clone().map_or(Ok(()), Err))
    }
}
