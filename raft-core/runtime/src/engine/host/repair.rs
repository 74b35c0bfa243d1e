//! The repair of this server after its data has turned out to be corrupt.
//!
//! 1. The node stops, and a blank stand-in in memory takes its place. The stand-in keeps up the
//!    connections and reports the damage, but it processes no Raft message.
//! 2. A leader shows that the others have a quorum (see `rebuild.rs`). Only then are the files set
//!    aside, so that nothing is touched if too many copies are corrupt.
//! 3. A blank node with a new incarnation starts in the directory, and the leader replaces the old
//!    incarnation with it. The host record keeps the node's role until that is committed.
//!
//! A state machine on disk keeps its database, which only the import of the leader's snapshot
//! changes. The host record lists the incarnations whose database may be overwritten in this way,
//! because the corrupt log no longer shows them, and a mistyped path must not destroy other data.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::{
    ClusterId, Configuration, GroupId, HardState, Incarnation, Instant, NodeId, Options,
};
use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use super::{Host, HostRecord, Phase, disk::DiskDone, peers::Lane, seats::Claim};
use crate::{
    Error,
    engine::{
        Level, ServerSettings,
        group::{Group, Recipe},
        network::{
            Failure, FailureKind, Network,
            frame::{Damage, RepairStage, Seat},
        },
    },
    store::{Storage, StoreError},
};

/// The number of random bits in an incarnation, below those of its creation time.
const RANDOM_BITS: u32 = 20;

/// The options of an operator while a damaged server waits.
pub(super) const OPTIONS: &str = "The repair starts by itself once the other members have a quorum, \
    so start those that are down. If too many are damaged, put back exactly what one of their disks \
    held, recover the cluster from the intact members, or restore a backup; docs/OPERATIONS.md has \
    the steps";

/// Returns an incarnation that is higher than those that were created before `unix_ms`.
pub(super) fn new_incarnation(random: &mut impl Rng, unix_ms: u64) -> Incarnation {
    let created = (unix_ms % (1 << (62 - RANDOM_BITS))) << RANDOM_BITS;
    Incarnation(created | random.random_range(1..1 << RANDOM_BITS))
}

/// Returns the hard state of a new disk, and a random secret for its journal.
pub(super) fn blank_disk(
    (group, node): (GroupId, NodeId),
    unix_ms: u64,
    random: &mut impl Rng,
) -> (HardState, u64) {
    let incarnation = new_incarnation(random, unix_ms);
    (HardState::new(ClusterId(0), group, node, incarnation), random.random())
}

impl Seat {
    pub(super) fn of(node: NodeId, configuration: &Configuration) -> Option<Self> {
        let (is_voter, is_witness) = (configuration.is_voter(node), configuration.is_witness(node));
        configuration.is_member(node).then_some(Self { is_voter, is_witness })
    }
}

/// The durable state of a repair that is not complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RepairRecord {
    description: String,
    /// The role that this node had before the first damage, once that is known.
    pub(super) seat: Option<Seat>,
}

enum Step {
    StandIn(Arc<StoreError>),
    SetAside,
}

/// The state that a host needs to replace its node.
pub(super) struct Repair {
    is_enabled: bool,
    options: Options,
    /// The state machine's state before the first command.
    pub(super) initial: Option<Bytes>,
    /// Whether the host can learn of members from addresses that are not in its address book.
    has_seeds: bool,
    random: ChaCha8Rng,
    /// The wall clock at the start of the engine.
    unix_ms: u64,
    pub(super) is_stand_in: bool,
    /// The step that follows once the ended node has no more work in flight.
    next: Option<Step>,
}

impl Repair {
    pub(super) fn new(
        (own, storage): (&ServerSettings, &Storage),
        initial: Option<Bytes>,
        has_seeds: bool,
        (seed, unix_ms): (u64, u64),
    ) -> Self {
        Self {
            is_enabled: own.repairs && storage.is_repairable(),
            options: own.options.clone(),
            initial,
            has_seeds,
            random: ChaCha8Rng::seed_from_u64(seed),
            unix_ms,
            is_stand_in: false,
            next: None,
        }
    }

    pub(super) const fn has_next_step(&self) -> bool {
        self.next.is_some()
    }
}

fn describe(damage: &StoreError) -> String {
    match damage {
        StoreError::Corrupt { file, cause } => format!("{file} is damaged: {cause}"),
        other => other.to_string(),
    }
}

impl Host {
    /// Returns whether repair is on, and the other members might have a quorum without this node.
    /// One other node has a quorum only if this node has no vote.
    pub(super) fn can_repair(&self) -> bool {
        let (me, record) = (self.node().id(), &self.record);
        // The command line of an only voter may still list its former peers.
        if record.is_voter && record.addresses.keys().eq([&me]) {
            return false;
        }
        let mut others = record.addresses.keys().copied().chain(self.addresses.rumored_nodes());
        let first = others.find(|node| *node != me);
        let has_second = others.any(|node| node != me && Some(node) != first);
        let can_search = self.repair.has_seeds && record.addresses.is_empty();
        let is_learner = !record.is_voter && !record.addresses.is_empty();
        // An empty replica would create its group again if no other member could object.
        let is_enabled = self.repair.is_enabled && !record.has_sole_voter;
        is_enabled && (has_second || first.is_some() && is_learner || can_search)
    }

    pub(in crate::engine) const fn is_repairing(&self) -> bool {
        self.record.repair.is_some()
    }

    /// Returns the report of this server's damage, until its repair is complete.
    pub(super) fn damage(&self) -> Option<Damage> {
        let RepairRecord { description, seat } = self.record.repair.clone()?;
        let is_waiting = self.repair.is_stand_in;
        let stage = if is_waiting { RepairStage::Waiting } else { RepairStage::Rebuilding(seat) };
        Some(Damage { description, stage })
    }

    /// Reacts to the failure with which the node has just ended, if that is corruption. Returns
    /// whether a repair follows.
    pub(super) fn on_failure(
        &mut self,
        now: Instant,
        network: &mut Network,
        may_go_on: bool,
    ) -> bool {
        let damage = match &self.failure {
            Some(Error::Store(error)) if matches!(**error, StoreError::Corrupt { .. }) => {
                error.clone()
            }
            _ => return false,
        };
        let mut greeting = self.greeting.clone();
        greeting.extension.get_or_insert_default().damage =
            Some(Damage { description: describe(&damage), stage: RepairStage::Stopping });
        self.publish_greeting(now, network, greeting);
        self.outbox.run(self.disk.mark_damaged(Arc::clone(&damage)));
        if may_go_on && self.can_repair() && self.repair.initial.is_some() {
            self.repair.next = Some(Step::StandIn(damage));
        }
        self.repair.next.is_some()
    }

    /// Gives up any repair, because the data directory was deleted.
    pub(super) fn on_gone(&mut self, gone: StoreError) {
        if self.repair.next.take().is_some() && self.phase == Phase::Ended {
            self.log(Level::Error, gone.to_string());
        }
        self.failure = Some(gone.into());
    }

    /// Records that the node is now a stand-in for one whose data has this `damage`.
    pub(super) fn begin_waiting(&mut self, damage: &StoreError) {
        let description = describe(damage);
        let line = format!(
            "{description}. This node neither votes nor serves until it has been rebuilt from its \
             peers. {OPTIONS}"
        );
        self.log(Level::Error, line);
        let as_joined = Seat { is_voter: true, is_witness: false };
        let seat = self.record.repair.take().and_then(|earlier| earlier.seat);
        let seat = seat.or(self.record.is_joining.then_some(as_joined));
        self.record.repair = Some(RepairRecord { description, seat });
        self.record.is_joining = false;
        self.bootstrap = None;
        self.repair.is_stand_in = true;
        self.observer.iter_mut().for_each(|observer| observer.on_damage());
    }

    /// Handles a notice of this node's former role. A stand-in gets it only from a leader, and only once
    /// the other members have a quorum.
    pub(super) fn on_rebuild(&mut self, incarnation: Incarnation, seat: Option<Seat>) {
        let is_meant = incarnation == self.incarnation && self.phase == Phase::Running;
        let Some(repair) = self.record.repair.as_mut().filter(|_| is_meant) else { return };
        // After a second damage, the configuration shows only how far the first repair had come.
        repair.seat = repair.seat.or(seat);
        self.is_stale = true;
        if self.repair.is_stand_in {
            self.repair.next = Some(Step::SetAside);
        }
    }

    /// Closes all connections, because the other ends know this server by its old incarnation.
    pub(super) fn disconnect(&self, now: Instant, network: &mut Network) {
        for connection in self.clients.all().chain(self.peers.connections()) {
            let why = Failure::new(FailureKind::Ended, "this node is being repaired");
            network.finish(now, connection, why);
        }
    }

    /// Starts to replace the ended node, once its work has finished.
    pub(super) fn replace_node(&mut self, now: Instant) {
        let Some(step) = self.repair.next.take_if(|_| !self.outbox.has_work_in_flight()) else {
            return;
        };
        let Some(restart) = self.group.release() else {
            self.failure.get_or_insert(Error::Halted("the state machine is still in use".into()));
            return;
        };
        let (ids, repair) = ((self.node().origin().group, self.node().id()), &mut self.repair);
        // A later disk must have a higher incarnation, even if the wall clock has not advanced.
        let unix_ms =
            (repair.unix_ms + now.0 / 1_000_000).max((self.incarnation.0 >> RANDOM_BITS) + 1);
        let recipe = Recipe {
            blank: blank_disk(ids, unix_ms, &mut repair.random),
            options: repair.options.clone(),
            initial: repair.initial.clone().filter(|_| !repair.is_stand_in),
            is_observed: self.observer.is_some() && repair.is_stand_in,
            predecessors: self.record.incarnations.clone(),
        };
        let record = self.record.encode();
        self.outbox.run(self.disk.on_storage(move |storage| {
            let changed = match step {
                Step::StandIn(damage) => storage.stand_in(damage),
                Step::SetAside => storage.set_aside(record),
            };
            let group = changed.map_err(Error::from).and_then(|()| restart(storage, recipe));
            Ok(DiskDone::Replaced(group))
        }));
    }

    pub(super) fn on_replaced(&mut self, now: Instant, group: crate::Result<Box<dyn Group>>) {
        self.group = match group {
            Ok(group) => group,
            Err(error) => {
                self.log(Level::Error, format!("the repair has failed: {error}"));
                self.failure = Some(error);
                return;
            }
        };
        debug_assert!(self.has_ended(), "only an ended node is replaced");
        debug_assert!(!self.outbox.has_work_in_flight(), "no work of the old node is left");

        self.incarnation = self.group.incarnation();
        self.phase = Phase::Running;
        self.failure = None;
        self.is_stale = true;
        self.is_disk_low = false;
        self.saved_record = HostRecord::default();
        self.named.iter_mut().for_each(|groups| groups.start_over());
        if let Some(damage) = self.disk.reopen(now, self.group.node().origin().group) {
            return self.begin_waiting(&damage);
        }
        self.repair.is_stand_in = false;
        self.record.add_incarnation(self.incarnation);
        if let Some(observer) = &mut self.observer {
            self.group.report_to(Instant(0), observer.as_mut());
        }
        let next = match self.record.repair.as_ref().and_then(|repair| repair.seat) {
            Some(_) => "is being rebuilt from its peers",
            None => "waits to be added, because it is not a member",
        };
        let when = if self.named.is_some() { " once this host is ready again" } else { "" };
        let line = format!(
            "the other members have a quorum, so this node has set its files aside and {next}; the \
             files have the prefix `damaged.` and may be deleted{when}"
        );
        self.log(Level::Warn, line);
    }

    /// Takes the next step in the repair of this node and, on the leader, in that of each peer.
    pub(super) fn advance_repairs(&mut self, now: Instant, network: &mut Network) {
        self.finish_repair();

        let seats = &self.record.seats;
        let mut notices = self.damaged.forgotten_seats(self.group.node(), seats);
        let is_rebuilding = self.is_repairing() && !self.repair.is_stand_in;
        for peer in self.damaged.due(now, self.group.node(), &self.peers, is_rebuilding) {
            let notice =
                self.damaged.advance(now, self.group.as_mut(), peer, seats, &mut self.outbox);
            notices.extend(notice.map(|notice| (peer, notice)));
        }

        for (peer, notice) in notices {
            if let Some(connection) = self.peers.connection(peer, Lane::Urgent) {
                network.send(now, connection, &notice.encode());
            }
        }
    }

    /// Ends the repair once a committed configuration has this incarnation in its former role.
    fn finish_repair(&mut self) {
        let Some(repair) = &self.record.repair else { return };
        let seat = repair.seat.unwrap_or(Seat { is_voter: false, is_witness: false });
        let claim = Claim { node: self.node().id(), incarnation: self.incarnation, seat };

        if claim.is_satisfied(self.node()) {
            self.record.repair = None;
            self.log(Level::Info, "the repair is complete".into());
        }
    }
}
