//! The focused plans of the second generator.
//!
//! A broad plan spends most of its events on heartbeats between unrelated faults. A focused plan is
//! short, has few voters, and strikes one part of the protocol again and again. The plan records its
//! theme as its stratum, and `episodes.rs` has the faults that go with it.

use super::{profile::ProfileId, swarm::BROAD_STRATUM};
use crate::{
    random::stream::{Purpose, Stream},
    schedule::plan::{AxisId, Plan},
    units::{Chance, Ns},
};

/// The part of the system on which a run concentrates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Theme {
    /// Leaders are deposed as soon as they have written something, and old messages return.
    Elections,
    /// Clients mostly read, while leaders are paused, partitioned and replaced.
    Leases,
    /// Members fall behind a short log, and are disturbed while they receive a snapshot.
    Snapshots,
    /// Members come and go before earlier changes have settled.
    Membership,
    /// Members keep changing between witness and data voter.
    Witnesses,
    /// Several of the rare kinds of fault meet, such as full stores and old versions.
    Limits,
    /// The clients of the runtime lose their connections and sessions.
    Sessions,
    /// The files of the runtime are corrupted or rolled back.
    Corruption,
    /// The servers of the runtime host named groups.
    Groups,
    /// Members stay away or hang for longer than the backoffs and deadlines of their leader.
    Outages,
    /// Large entries reach the limits of the log in bytes, while nodes keep restarting.
    Growth,
    /// Disks are replaced one after another, so that leaders and snapshots disagree about them.
    Disks,
    /// A majority is lost, and the operator recovers the group from survivors whose logs differ.
    Recovery,
    /// The clients soon stop, so that no later write repairs what the faults have broken.
    Idle,
}

impl Theme {
    const ALL: [Self; 14] = [
        Self::Elections,
        Self::Leases,
        Self::Snapshots,
        Self::Membership,
        Self::Witnesses,
        Self::Limits,
        Self::Sessions,
        Self::Corruption,
        Self::Groups,
        Self::Outages,
        Self::Growth,
        Self::Disks,
        Self::Recovery,
        Self::Idle,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Elections => "elections",
            Self::Leases => "leases",
            Self::Snapshots => "snapshots",
            Self::Membership => "membership",
            Self::Witnesses => "witnesses",
            Self::Limits => "limits",
            Self::Sessions => "sessions",
            Self::Corruption => "corruption",
            Self::Groups => "groups",
            Self::Outages => "outages",
            Self::Growth => "growth",
            Self::Disks => "disks",
            Self::Recovery => "recovery",
            Self::Idle => "idle",
        }
    }

    pub fn of(stratum: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|theme| theme.name() == stratum)
    }

    /// Samples the theme of `seed`, or `None` if it keeps the broad plan with this `stratum`.
    pub(super) fn sample(profile: ProfileId, stratum: &str, seed: u64) -> Option<Self> {
        // The weights are in the order of `ALL`, and the last is that of a broad plan.
        let mut weights = match profile {
            ProfileId::Mixed => [12, 6, 4, 3, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 4],
            ProfileId::MixedHarsh => [3, 3, 7, 6, 5, 6, 0, 0, 0, 4, 1, 1, 1, 0, 3],
            ProfileId::MixedRuntime => [2, 2, 3, 4, 1, 3, 7, 6, 2, 0, 0, 0, 0, 0, 2],
            _ => return None,
        };
        if stratum != BROAD_STRATUM {
            weights[Self::ALL.len()] *= 2; // Only these runs have no faults, one kind, or all.
        }
        Self::ALL.get(Stream::new(seed, Purpose::THEME).weighted(&weights)).copied()
    }

    /// Samples the kinds of fault: those that the theme needs, about half of those that go well with
    /// it, and a few others.
    pub(super) fn axes(self, random: &mut Stream) -> Vec<AxisId> {
        use AxisId::*;
        let (needed, related): (&[AxisId], &[AxisId]) = match self {
            Self::Elections => {
                (&[Partition, Delay, Duplicate], &[Crash, PowerLoss, Hold, DiskLatency, Loss])
            }
            Self::Leases => {
                (&[Partition, Delay, Leadership], &[Crash, Pause, Drift, Duplicate, Clog])
            }
            Self::Snapshots => (
                &[Snapshots, Partition],
                &[Crash, SnapshotPolicy, Membership, DiskLatency, Delay, Duplicate],
            ),
            Self::Membership => (
                &[Membership, Delay],
                &[Leadership, Partition, Crash, Snapshots, Replace, Founding, Duplicate],
            ),
            Self::Witnesses => (
                &[ConditionalChanges, Membership, Delay],
                &[Snapshots, Partition, Crash, DiskLatency, Leadership],
            ),
            Self::Limits => (&[], &[Partition, Crash, Delay, Snapshots, Leadership, Admission]),
            Self::Sessions => (&[Partition], &[Crash, Pause, Delay, Leadership, Clog]),
            Self::Corruption | Self::Groups => (&[], &[Crash, PowerLoss, Partition, Replace]),
            Self::Outages => (&[Snapshots, Partition], &[Delay]),
            Self::Idle => (&[Snapshots], &[Partition, Crash, Membership, DiskLatency, DiskReorder]),
            Self::Growth => (&[Snapshots, Crash], &[PowerLoss, Admission]),
            Self::Disks => {
                (&[Replace, Founding, Snapshots, Leadership], &[Partition, Delay, Duplicate])
            }
            Self::Recovery => (&[Recovery, Partition, Delay], &[Crash, Snapshots, DiskLatency]),
        };

        let is_on = |axis: &AxisId| match axis.rare() {
            _ if needed.contains(axis) => true,
            _ if related.contains(axis) => random.one_in(1, 2),
            Some(_) if self == Self::Limits => random.one_in(1, 4),
            Some(_) => random.one_in(1, 32),
            None => random.one_in(1, 8),
        };
        AxisId::OF_NODES.iter().copied().filter(is_on).collect()
    }

    /// Returns the kinds of fault of the runtime that this theme adds to those of its profile.
    pub(super) const fn added_axes(self, seed: u64) -> &'static [AxisId] {
        match self {
            Self::Corruption => &[AxisId::Corruption],
            Self::Groups if seed & 1 == 1 => &[AxisId::Corruption],
            _ => &[],
        }
    }

    /// Adjusts the sizes and rates of a broad `plan`.
    pub(super) fn shape(self, plan: &mut Plan, random: &mut Stream) {
        // Groups need long pauses to go idle.
        if self == Self::Groups {
            return;
        }

        let election_ns = plan.knobs.election_ns;
        let weights = match self {
            Self::Membership | Self::Limits | Self::Idle => [2, 4, 9, 1, 1],
            Self::Recovery => [0, 0, 1, 4, 4], // Several members can survive.
            _ => [0, 1, 12, 1, 2],
        };
        plan.voters = 1 + random.weighted(&weights) as u32;
        plan.disk.slow_node = plan.disk.slow_node.min(plan.voters.into());
        plan.operate.spares = plan.operate.spares.min(2);
        plan.knobs.heartbeat_ns = random.between(election_ns / 4, election_ns / 2);
        shorten(plan, random);

        match self {
            Self::Elections => unsettle_leaders(plan, random),
            Self::Leases => {
                plan.knobs.check_quorum = random.one_in(3, 4);
                plan.knobs.lease = plan.knobs.check_quorum;
                plan.net.delay_mean_ns = random.log_uniform(election_ns / 20, election_ns * 3 / 10);
                plan.timed.pause_gap_ns = random.log_uniform(4 * election_ns, 16 * election_ns);
                plan.timed.pause_max_ns = 3 * election_ns;
            }
            Self::Membership | Self::Witnesses => {
                plan.operate.change_gap_ns = random.log_uniform(election_ns, 8 * election_ns);
                plan.replace.gap_ns = random.log_uniform(4 * election_ns, 16 * election_ns);
                plan.knobs.append_entries = random.log_uniform(1, 8) as u32;
                if self == Self::Membership && plan.is_harsh() && random.one_in(1, 2) {
                    slow_down_catching_up(plan, random);
                }
            }
            Self::Outages => {
                plan.chaos_ns = election_ns * random.between(100, 160);
                plan.operate.spares = 2;
                plan.timed.partition_gap_ns = plan.chaos_ns;
            }
            Self::Idle => {
                plan.chaos_ns = election_ns * random.between(8, 24);
                plan.work.ops = random.log_uniform(4, 24) as u32;
                plan.work.think_mean_ns = random.log_uniform(election_ns / 100, election_ns);
                plan.snapshots.every_entries = random.between(1, 4) as u32;
                plan.snapshots.keep_entries = random.between(1, 2) as u32;
                plan.timed.partition_gap_ns = random.log_uniform(2 * election_ns, 8 * election_ns);
                plan.timed.crash_gap_ns = random.log_uniform(2 * election_ns, 8 * election_ns);
                plan.operate.change_gap_ns = random.log_uniform(2 * election_ns, 8 * election_ns);
            }
            Self::Growth => {
                plan.snapshots.every_entries = 1_000;
                plan.work.ops = 240;
                plan.work.think_mean_ns /= 2;
            }
            _ => {}
        }
    }
}

/// Sets the fault phase to 30 to 70 election timeouts, and makes most faults more frequent.
fn shorten(plan: &mut Plan, random: &mut Stream) {
    let election_ns = plan.knobs.election_ns;
    plan.chaos_ns = election_ns * random.between(30, 70);
    plan.snapshots.every_entries = random.log_uniform(3, 24) as u32;
    plan.snapshots.keep_entries = random.between(1, 4) as u32;

    let work = &mut plan.work;
    work.ops = work.ops.min(120);
    work.clients = work.clients.max(3);
    work.burst = work.burst.min(16);
    work.think_mean_ns = plan.chaos_ns * 3 / 4 / u64::from(work.ops) * u64::from(work.clients);

    let times: [&mut Ns; 13] = [
        &mut plan.timed.partition_gap_ns,
        &mut plan.timed.partition_mean_ns,
        &mut plan.timed.crash_gap_ns,
        &mut plan.timed.down_max_ns,
        &mut plan.timed.cluster_power_gap_ns,
        &mut plan.timed.pause_gap_ns,
        &mut plan.operate.change_gap_ns,
        &mut plan.operate.lead_gap_ns,
        &mut plan.conditions.gap_ns,
        &mut plan.versions.gap_ns,
        &mut plan.poison.gap_ns,
        &mut plan.replace.gap_ns,
        &mut plan.recovery.gap_ns,
    ];
    for time in times {
        *time = (*time / 3).max(election_ns);
    }
}

/// Makes a new member fetch the whole log, one entry per round trip.
fn slow_down_catching_up(plan: &mut Plan, random: &mut Stream) {
    let election_ns = plan.knobs.election_ns;
    plan.snapshots.every_entries = 1_000;
    plan.knobs.append_entries = 1;
    plan.knobs.inflight_messages = 1;
    plan.net.delay_mean_ns = random.log_uniform(election_ns / 30, election_ns / 8);
}

/// Makes terms short, logs diverge, and followers catch up in appends of at most four entries.
fn unsettle_leaders(plan: &mut Plan, random: &mut Stream) {
    let election_ns = plan.knobs.election_ns;
    plan.knobs.pre_vote = random.one_in(1, 2);
    plan.knobs.check_quorum = random.one_in(1, 2);
    plan.knobs.lease &= plan.knobs.check_quorum;
    plan.knobs.append_entries = random.log_uniform(1, 4) as u32;

    plan.timed.partition_gap_ns = random.log_uniform(election_ns, 6 * election_ns);
    plan.timed.partition_mean_ns = election_ns;
    plan.timed.crash_gap_ns = random.log_uniform(2 * election_ns, 10 * election_ns);
    plan.timed.down_max_ns = 2 * election_ns;
    plan.timed.quorum_loss = true;

    plan.net.loss = Chance(plan.net.loss.0 / 4);
    plan.net.duplicate = random.chance_ppm(20_000, 200_000);
    plan.net.duplicate_late_ns = random.log_uniform(2 * election_ns, 12 * election_ns);
    plan.net.hold = random.chance_ppm(10_000, 50_000);
    plan.net.hold_max_ns = random.log_uniform(2 * election_ns, 12 * election_ns);
}
