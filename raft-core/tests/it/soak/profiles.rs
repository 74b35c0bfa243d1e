//! The profiles of the soak test: options, and the weight of each kind of event.

use raft_core::Options;

use super::{
    MS,
    events::Event::{self, *},
    requests::ChangeKind::{self, *},
};

/// The parameters of one run.
pub(super) struct Profile {
    pub(super) options: Options,
    /// The number of servers in addition to the three initial voters.
    pub(super) spares: u64,
    /// The number of events.
    pub(super) length: u64,
    pub(super) events: Vec<(u64, Event)>,
    /// The weights within [`Event::Change`].
    pub(super) changes: &'static [(u64, ChangeKind)],
    /// Whether the driver polls, completes work and reports it only when an event says so.
    pub(super) lazy: bool,
    /// How much each clock runs fast or slow, in millionths.
    pub(super) drift_ppm: u64,
    pub(super) recovery: Recovery,
}

/// How fast the cluster must recover once all faults are healed.
#[derive(Clone, Copy)]
pub(super) enum Recovery {
    /// After this many seconds without new requests, there is a leader and every request has ended.
    Idle(u64),
    /// The cluster converges within this many seconds, with one proposal in each.
    Busy(u64),
}

impl Profile {
    fn new(length: u64, recovery: Recovery, events: &[(u64, Event)]) -> Self {
        Self {
            options: Options::default(),
            spares: 0,
            length,
            events: events.to_vec(),
            changes: &[],
            lazy: false,
            drift_ppm: 0,
            recovery,
        }
    }

    pub(super) fn has_witnesses(&self) -> bool {
        self.changes.iter().any(|(_, kind)| matches!(kind, AddWitness | ToWitness))
    }
}

/// The least orderly driver that the contract allows. Any number of steps precede a poll, polls stop
/// halfway, work completes in any order and is reported in another, and clocks jump.
pub(super) fn driver(seed: u64) -> Profile {
    let check_quorum = !seed.is_multiple_of(5);
    let lease = check_quorum && seed % 4 == 3;
    let changes = seed.is_multiple_of(3);
    let rare = 100 / (1 + seed % 7);

    let mut events = vec![
        (1_600, DeliverAny),
        (200, Wait),
        (400, Tick),
        (1_200, Poll),
        (500, CompleteWrite),
        (300, CompleteRead),
        (400, Apply),
        (800, Report),
        (400, Propose),
        (100, DeliverSnapshot),
        (rare / 8, Crash),
        (200, Restart),
    ];
    if lease {
        // Leases assume that clocks do not jump.
        events.push((200, LeaseRead));
    } else {
        events.extend([(100, Read), (rare, Operate), (rare / 8, ClockJump)]);
        events.push((rare / 12, TakeSnapshot));
        events.push((if changes { rare / 2 } else { 0 }, Change));
    }

    let mut profile = Profile::new(4_000, Recovery::Idle(5), &events);
    profile.lazy = true;
    if changes {
        profile.spares = 2;
        profile.changes = &[
            (2, AddVoter),
            (1, AddWitness),
            (1, ToWitness),
            (1, Remove),
            (1, Demote),
            (1, ReplaceVoters),
        ];
    }

    let options = &mut profile.options;
    options.snapshot_entries = 5 + seed % 20;
    options.snapshot_keep_entries = seed % 3;
    options.retained_entries_max = 2 + seed % 9;
    options.snapshot_retry_ns = 20 * MS;
    options.append_entries_max = 1 + seed % 5;
    options.inflight_messages_max = 1 + (seed % 4) as u32;
    options.persist_inflight_max = 1 + (seed % 3) as u32;
    options.apply_inflight_entries_max = 1 + seed % 7;
    options.tail_entries_max = 8;
    options.entry_bytes_max = 64;
    options.commit_notice_ns = (seed % 2) * 5 * MS;
    options.pre_vote = !seed.is_multiple_of(4);
    options.check_quorum = check_quorum;
    options.lease = lease;
    options.buffer_while_candidate = seed.is_multiple_of(2);
    options.batch_delay_ns = (seed % 3) * MS;
    options.transfer_timeout_ns = 50 * MS;
    options.pending_after_loss_ns = 400 * MS;
    options.ready_lag_max = 8;
    profile
}

/// Six servers whose membership changes all the time: during elections, under successive leaders,
/// and with snapshots and crashes in between. Thesis §4.1 to §4.3.
pub(super) fn membership(seed: u64) -> Profile {
    let events = [
        (2_600, DeliverBatch),
        (1_000, WaitAndTick),
        (700, Propose),
        (500, Change),
        (100, ToggleDisk),
        (300, CompleteWrite),
        (20, Crash),
        (400, Restart),
        (100 / (1 + seed % 6), Partition),
        (25, Transfer),
        (50, DeliverSnapshot),
    ];

    let mut profile = Profile::new(1_600, Recovery::Busy(40), &events);
    profile.spares = 3;
    profile.changes = &[
        (4, AddLearner),
        (2, AddWitnessLearner),
        (8, AddVoter),
        (4, AddWitness),
        (3, Promote),
        (3, Demote),
        (9, Remove),
        (3, ToWitness),
        (4, ReplaceVoters),
        (2, EnterJoint),
        (3, LeaveJoint),
        (3, SetSettings),
    ];

    let options = &mut profile.options;
    options.snapshot_entries = 4 + seed % 7;
    options.snapshot_keep_entries = seed % 3;
    options.retained_entries_max = 2 + seed % 9;
    options.snapshot_retry_ns = 20 * MS;
    options.append_entries_max = 4;
    options.commit_notice_ns = 0;
    options.ready_lag_max = 4;
    options.pre_vote = !seed.is_multiple_of(4);
    options.check_quorum = !seed.is_multiple_of(3);
    options.witness_after_data_copy = seed.is_multiple_of(5);
    profile
}

/// Many kinds of request at any moment, while old messages reappear, clocks go back and disks are
/// replaced.
pub(super) fn operator(seed: u64) -> Profile {
    let events = [
        (2_600, DeliverBatch),
        (650, DeliverOld),
        (1_000, WaitAndTick),
        (500, Propose),
        (250, Read),
        (150, ReadAhead),
        (200, Change),
        (300, Operate),
        (100, ToggleDisk),
        (300, CompleteWrite),
        (100, ToggleApply),
        (200, Apply),
        (20, Crash),
        (200, Restart),
        (if seed.is_multiple_of(3) { 5 } else { 0 }, ReplaceDisk),
        (100, DeliverSnapshot),
        (17, ClockBack),
        (100, Partition),
    ];

    let mut profile = Profile::new(2_200, Recovery::Busy(14), &events);
    profile.spares = 2;
    profile.changes =
        &[(4, AddVoter), (2, Remove), (1, Demote), (1, ReplaceVoters), (1, SetSettings)];

    let options = &mut profile.options;
    options.lease = true;
    options.snapshot_entries = 5 + seed % 9;
    options.snapshot_keep_entries = seed % 4;
    options.retained_entries_max = 3 + seed % 9;
    options.snapshot_retry_ns = 20 * MS;
    options.ready_lag_max = 6;
    options.tail_entries_max = 12;
    options.append_entries_max = 4;
    options.proposals_max = 10;
    options.apply_queue_entries_max = 9;
    options.reads_max = 6;
    options.deferred_max = 4;
    options.batch_delay_ns = seed % 3 * 10 * MS;
    options.batch_max = 3;
    options.buffer_while_candidate = seed.is_multiple_of(2);
    options.pre_vote = !seed.is_multiple_of(5);
    profile
}

/// A snapshot every three entries, so that peers fall behind the compacted log all the time, and
/// snapshots arrive late, twice or out of date.
pub(super) fn snapshots(seed: u64) -> Profile {
    let events = [
        (30, DeliverAny),
        (18, WaitAndTick),
        (8, Propose),
        (9, CompleteWrite),
        (9, Apply),
        (6, DeliverSnapshot),
        (3, ToggleDisk),
        (3, ToggleApply),
        (1, Crash),
        (9, Restart),
        (3, TakeSnapshot),
    ];
    let mut profile = Profile::new(1_500, Recovery::Idle(3), &events);

    let options = &mut profile.options;
    options.snapshot_entries = 3;
    options.snapshot_keep_entries = seed % 3;
    options.retained_entries_max = 2 + seed % 5;
    options.snapshot_retry_ns = 20 * MS;
    options.tail_entries_max = 8;
    options.append_entries_max = 4;
    options.apply_inflight_entries_max = 1 + seed % 4;
    options.commit_notice_ns = 0;
    profile
}

/// Leases with clocks that drift by `drift_ppm` while the nodes assume at most 10 %, over a network
/// with delays longer than every timeout. Thesis §6.4.1.
pub(super) fn leases(drift_ppm: u64) -> Profile {
    let events = [
        (400, NextArrival),
        (2, Transfer),
        (1, Reboot),
        (8, Propose),
        (4, Campaign),
        (1, DelaySender),
    ];
    let mut profile = Profile::new(6_250, Recovery::Busy(3), &events);
    profile.drift_ppm = drift_ppm;

    let options = &mut profile.options;
    options.lease = true;
    options.clock_error_ppm = 100_000;
    options.election_max_ns = 170 * MS;
    profile
}
