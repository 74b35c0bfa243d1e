//! The repair of this server after its data has turned out to be corrupt.
//!
//! 1. The node stops, and a blank stand-in in memory takes its place. The stand-in keeps up the
//!    connections and reports the damage, but it processes no Raft message.
//! 2. A leader shows that the others have a quorum (see `repair/damaged_peers.rs`). Only then are the files set
//!    aside, so that nothing is touched if too many copies are corrupt.
//! 3. A blank node with a new incarnation starts in the directory, and the leader replaces the old
//!    incarnation with it. The host record keeps the node's role until that is committed.
//!
//! A state machine on disk keeps its database, which only the import of the leader's snapshot
//! changes. The host record lists the incarnations whose database may be overwritten in this way,
//! because the corrupt log no longer shows them, and a mistyped path must not destroy other data.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::{ClusterId, GroupId, HardState, Incarnation, Instant, LogIndex, NodeId, Options};
use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::{
    Error, Result,
    engine::{
        Decision, ServerSettings, Start, Work,
        decision::describe,
        group::Recipe,
        host::{
            connections::addresses::Addresses,
            disk::{Disk, DiskDone},
            lifecycle::{
                host_record::{HostRecord, RepairRecord},
                role_assignment::Claim,
            },
            outbox::Outbox,
            replica::HostedReplica,
        },
        network::frame::{Damage, RepairStage, Roles, Seat},
    },
    store::{BlankState, Storage, StoreError},
};

/// The number of random bits in an incarnation, below those of its creation time.
const RANDOM_BITS: u32 = 20;

/// Returns an incarnation that is higher than those that were created before `unix_ms`.
pub(in crate::engine::host) fn new_incarnation(random: &mut impl Rng, unix_ms: u64) -> Incarnation {
    let created = (unix_ms % (1 << (62 - RANDOM_BITS))) << RANDOM_BITS;
    Incarnation(created | random.random_range(1..1 << RANDOM_BITS))
}

/// Returns when a disk was created, in milliseconds since 1970.
pub(in crate::engine::host) const fn creation_ms(incarnation: Incarnation) -> u64 {
    incarnation.0 >> RANDOM_BITS
}

/// Returns the hard state of a new disk, and a random secret for its journal.
pub(in crate::engine::host) fn blank_disk(
    group: GroupId,
    node: NodeId,
    unix_ms: u64,
    random: &mut impl Rng,
) -> BlankState {
    let incarnation = new_incarnation(random, unix_ms);
    let hard_state = HardState::new(ClusterId(0), group, node, incarnation);
    BlankState { hard_state, secret: random.random() }
}

enum Step {
    StandIn(Arc<StoreError>),
    SetAside,
}

/// A member's notice of this node's former role.
pub(in crate::engine::host) struct Notice {
    pub(in crate::engine::host) roles: Roles,
    /// The disk that has this node's id in the sender's configuration.
    pub(in crate::engine::host) listed_disk: Option<Incarnation>,
}

/// The state that a host needs to replace its node.
pub(in crate::engine::host) struct Repair {
    is_enabled: bool,
    options: Options,
    /// The state machine's state before the first command.
    initial: Option<Bytes>,
    /// Whether the host can learn of members from addresses that are not in its address book.
    has_seeds: bool,
    /// Whether this server has been started with an address to join, or joins automatically.
    joins: bool,
    /// Whether any other disk with this node's id counts as lost.
    joins_automatically: bool,
    random: ChaCha8Rng,
    /// The wall clock at the start of the engine.
    unix_ms: u64,
    is_stand_in: bool,
    /// Whether the host record has shown no unfinished repair or join when the latest damage was found.
    was_settled: bool,
    /// The step that follows once the ended node has no more work in flight.
    next: Option<Step>,
}

impl Repair {
    pub(in crate::engine::host) fn new(
        own: &ServerSettings,
        storage: &Storage,
        initial: Option<Bytes>,
        has_seeds: bool,
        seed: u64,
        unix_ms: u64,
    ) -> Self {
        Self {
            is_enabled: own.repairs && storage.is_repairable(),
            options: own.options.clone(),
            initial,
            has_seeds,
            joins: own.start == Start::Join || own.joins_automatically,
            joins_automatically: own.joins_automatically,
            random: ChaCha8Rng::seed_from_u64(seed),
            unix_ms,
            is_stand_in: false,
            was_settled: false,
            next: None,
        }
    }

    pub(in crate::engine::host) const fn unix_ms(&self, now: Instant) -> u64 {
        self.unix_ms + now.0 / 1_000_000
    }

    pub(in crate::engine::host) const fn has_next_step(&self) -> bool {
        self.next.is_some()
    }

    pub(in crate::engine::host) const fn is_stand_in(&self) -> bool {
        self.is_stand_in
    }

    /// Returns whether repair is on, and the other members might have a quorum without the node `me`.
    /// One other node has a quorum only if this node has no vote.
    pub(in crate::engine::host) fn is_possible(
        &self,
        me: NodeId,
        record: &HostRecord,
        addresses: &Addresses,
    ) -> bool {
        // The command line of an only voter may still list its former peers.
        let is_only_voter = record.is_voter && record.addresses.keys().eq([&me]);
        // An empty replica would create its group again if no other member could object.
        if !self.is_enabled || is_only_voter || record.has_sole_voter {
            return false;
        }

        let mut others = record.addresses.keys().copied().chain(addresses.possible_peers());
        let first = others.find(|node| *node != me);
        let has_second = others.any(|node| node != me && Some(node) != first);

        let can_search = self.has_seeds && record.addresses.is_empty();
        let is_learner = !record.is_voter && !record.addresses.is_empty();
        has_second || first.is_some() && is_learner || can_search
    }

    /// Returns the report of this server's damage, until its repair is complete.
    pub(in crate::engine::host) fn damage(&self, record: &HostRecord) -> Option<Damage> {
        let RepairRecord { description, seat } = record.repair.clone()?;
        let stage =
            if self.is_stand_in { RepairStage::Waiting } else { RepairStage::Rebuilding(seat) };
        Some(Damage { description, stage })
    }

    /// Begins the repair of a node that was running, if its state machine can be reset.
    pub(in crate::engine::host) fn request_stand_in(&mut self, damage: Arc<StoreError>) {
        if self.initial.is_some() {
            self.next = Some(Step::StandIn(damage));
        }
    }

    pub(in crate::engine::host) fn cancel(&mut self) {
        self.next = None;
    }

    pub(in crate::engine::host) fn on_stand_in_started(
        &mut self,
        damage: &Arc<StoreError>,
        record: &mut HostRecord,
        outbox: &mut Outbox,
    ) {
        let description = describe(damage);
        outbox.decide(Decision::DamageFound { error: Arc::clone(damage) });

        self.was_settled = record.is_settled();
        let seat = record.repair.take().and_then(|earlier| earlier.seat);
        record.repair = Some(RepairRecord { description, seat });
        record.first_disk.get_or_insert_default();
        record.may_be_accident = false; // The next disk is younger than its cluster.
        self.is_stand_in = true;
    }

    /// Handles a `notice`. A stand-in gets one only from a leader, and only once the other members have
    /// a quorum. A node that `may_enter` becomes a voter if it has no role.
    pub(in crate::engine::host) fn on_rebuild(
        &mut self,
        notice: &Notice,
        may_enter: bool,
        record: &mut HostRecord,
    ) {
        let Some(claimed) = record.repair.as_ref().map(|repair| repair.seat) else { return };

        if self.is_stand_in {
            if notice.listed_disk.is_some_and(|disk| self.has_missed(disk, record)) {
                record.is_outdated = true;
                record.granted_at = LogIndex::ZERO;
            }

            // The next disk starts without a vote, so it can be repaired too if it is damaged at once.
            record.is_voter = false;
            self.next = Some(Step::SetAside);
        }

        let Some(seat) = self.choose_seat(claimed, notice, may_enter, record) else { return };
        if claimed.is_none() || may_enter || record.granted_at == LogIndex::ZERO {
            record.granted_at = notice.roles.index;
        }
        if let Some(repair) = &mut record.repair {
            repair.seat = Some(seat);
        }
        record.restore_first_disk(notice.roles.first_disk);
        record.is_joining = false;
    }

    /// Returns whether `record` was written before this node got the disk that the leader has `listed`.
    fn has_missed(&self, listed: Incarnation, record: &HostRecord) -> bool {
        let Some(latest) = record.incarnations.last() else { return false };
        let is_unknown = listed != Incarnation(0) && !record.incarnations.contains(&listed);

        // During a repair or a join, the leader may still list a predecessor.
        is_unknown && (self.was_settled || listed > *latest)
    }

    /// Returns the role to claim after `notice`, given the one that this node has `claimed` so far.
    fn choose_seat(
        &self,
        claimed: Option<Seat>,
        notice: &Notice,
        may_enter: bool,
        record: &HostRecord,
    ) -> Option<Seat> {
        let Roles { former, listed, .. } = notice.roles;
        let is_own_disk =
            notice.listed_disk.is_some_and(|disk| record.incarnations.contains(&disk));
        let is_record_lost = record.addresses.is_empty();
        let was_removed = claimed.is_none() && record.was_granted_seat();

        // The sender may have missed the end of a claim, which must not undo a removal or a demotion.
        let offered = if was_removed && !may_enter {
            listed
        } else if self.was_settled && is_own_disk && !record.is_outdated {
            listed.or(former)
        } else {
            former
        };
        let offered = offered.or(may_enter.then_some(Seat::VOTER));

        match claimed {
            // A joining server may replace only its own disk. Otherwise it goes on asking to be added.
            _ if record.is_joining && is_own_disk => Some(Seat::VOTER),
            _ if record.is_joining => offered.filter(|_| self.joins_automatically),
            // Such a node may have been told only how far its first repair had come.
            Some(claimed) if is_record_lost || record.is_outdated => {
                offered.filter(|offered| claimed.precedes(*offered)).or(Some(claimed))
            }
            Some(claimed) => Some(claimed),
            // A server that does not know that it has ever been a member has yet to join.
            None if self.joins && is_record_lost && !was_removed => offered.or(Some(Seat::VOTER)),
            None => offered,
        }
    }

    /// Returns the work that replaces the ended replica `main`, if the repair has a next step.
    pub(in crate::engine::host) fn take_step(
        &mut self,
        now: Instant,
        main: &mut HostedReplica,
        record: &HostRecord,
        disk: &Disk,
    ) -> Result<Option<Work>> {
        let Some(step) = self.next.take() else { return Ok(None) };
        let Some(restart) = main.group.release() else {
            return Err(Error::Halted("the state machine is still in use".into()));
        };

        // A later disk must have a higher incarnation, even if the wall clock has not advanced.
        let earliest_ms = creation_ms(main.incarnation()) + 1;
        let unix_ms = earliest_ms.max(self.unix_ms(now));
        let recipe = Recipe {
            blank: blank_disk(main.id, main.node().id(), unix_ms, &mut self.random),
            options: self.options.clone(),
            initial: if self.is_stand_in { None } else { self.initial.clone() },
            is_observed: main.is_observed() && self.is_stand_in,
            predecessors: record.incarnations.clone(),
        };

        let record = record.encode();
        Ok(Some(disk.on_storage(move |storage| {
            let changed = match step {
                Step::StandIn(damage) => storage.stand_in(damage),
                Step::SetAside => storage.set_aside(record),
            };
            let group = changed.map_err(Error::from).and_then(|()| restart(storage, recipe));
            Ok(DiskDone::Replaced(group))
        })))
    }

    pub(in crate::engine::host) fn on_set_aside(
        &mut self,
        record: &HostRecord,
        has_groups: bool,
        outbox: &mut Outbox,
    ) {
        assert!(self.is_stand_in, "only a stand-in learns that the others have a quorum");
        self.is_stand_in = false;

        let is_member = record.repair.as_ref().is_some_and(|repair| repair.seat.is_some());
        outbox.decide(Decision::FilesSetAside { is_member, has_groups });
    }

    /// Ends the repair once a committed configuration has `main` in its former role.
    pub(in crate::engine::host) fn finish(
        &self,
        main: &HostedReplica,
        record: &mut HostRecord,
        outbox: &mut Outbox,
    ) {
        let Some(repair) = &record.repair else { return };
        let seat = repair.seat.unwrap_or(Seat { is_voter: false, is_witness: false });
        let claim = Claim { node: main.node().id(), incarnation: main.incarnation(), seat };

        if claim.is_satisfied(main.node()) {
            assert!(!self.is_stand_in, "a stand-in receives no configuration");
            record.restore_first_disk(main.incarnation());
            record.end_repair();
            outbox.decide(Decision::RoleRegained);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEARNER: Seat = Seat { is_voter: false, is_witness: false };
    const LISTED_DISK: Incarnation = Incarnation(7);

    fn member(disk: Incarnation) -> HostRecord {
        let addresses = [(NodeId(1), "a:1".into())].into();
        HostRecord { addresses, incarnations: vec![disk], ..HostRecord::default() }
    }

    /// Returns the repair of a node with `record` that has just found damage.
    fn damaged(record: &mut HostRecord) -> Repair {
        let mut repair = Repair {
            is_enabled: true,
            options: Options::default(),
            initial: None,
            has_seeds: false,
            joins: false,
            joins_automatically: false,
            random: ChaCha8Rng::seed_from_u64(0),
            unix_ms: 0,
            is_stand_in: false,
            was_settled: false,
            next: None,
        };
        let damage = StoreError::Corrupt { file: "MANIFEST".into(), cause: "it is missing".into() };
        repair.on_stand_in_started(&damage.into(), record, &mut Outbox::default());
        repair
    }

    fn notice(former: Seat, listed: Option<Seat>) -> Notice {
        let roles = Roles { former: Some(former), listed, index: LogIndex(9), ..Roles::default() };
        Notice { roles, listed_disk: Some(LISTED_DISK) }
    }

    /// Returns the role that a node with `record` claims if the leader lists it as a learner, but
    /// remembers its claim to a vote.
    fn claim_after_damage(mut record: HostRecord) -> Option<Seat> {
        let mut repair = damaged(&mut record);
        repair.on_rebuild(&notice(Seat::VOTER, Some(LEARNER)), false, &mut record);
        record.repair?.seat
    }

    #[test]
    fn a_follower_corrects_the_leader_only_if_the_record_is_lost_or_outdated() {
        for (mut record, expected) in [
            (HostRecord::default(), Seat::VOTER),
            (member(Incarnation(6)), Seat::VOTER),
            (member(LISTED_DISK), LEARNER),
        ] {
            let mut repair = damaged(&mut record);
            repair.on_rebuild(&notice(LEARNER, Some(LEARNER)), false, &mut record);
            repair.on_set_aside(&record, false, &mut Outbox::default());
            repair.on_rebuild(&notice(Seat::VOTER, None), false, &mut record);

            assert_eq!(record.repair.and_then(|repair| repair.seat), Some(expected));
        }
    }

    #[test]
    fn an_outdated_claim_does_not_undo_a_demotion() {
        assert_eq!(claim_after_damage(member(LISTED_DISK)), Some(LEARNER));
    }

    #[test]
    fn a_claim_counts_unless_the_record_shows_its_end() {
        let repair = Some(RepairRecord { description: String::new(), seat: None });
        let repairing = HostRecord { repair, ..member(LISTED_DISK) };
        let joining = HostRecord { is_joining: true, ..member(LISTED_DISK) };
        let rolled_back = member(Incarnation(6));
        let lost = HostRecord::default();

        for record in [repairing, joining, rolled_back, lost] {
            assert_eq!(claim_after_damage(record.clone()), Some(Seat::VOTER), "{record:?}");
        }
    }
}
