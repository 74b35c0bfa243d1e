//! Translates a schedule into the settings of engines, stores and links.

use core::time::Duration;

use raft_core::Options;
use raft_runtime::{engine::Settings, store::StorageOptions};

use crate::{
    fault::fates::Fates,
    oracle::Strictness,
    process::core::options::{limit_log, options, tune},
    runtime::stream::Link,
    schedule::{Fault, Schedule, plan::Knobs, strike::Oddity, swarm::ProfileId},
    units::Ns,
};

const SECOND_NS: Ns = 1_000_000_000;
/// The typical size of an entry without its padding.
const ENTRY_BYTES: u64 = 64;
/// The key domain of the random sizes and timeouts.
const CHOOSE_SETTING: u64 = 0x40;

/// The key of each random choice in that domain. Renumbering them changes the run of every seed.
#[derive(Clone, Copy)]
enum Setting {
    CacheBytes = 0,
    SegmentBytes = 1,
    FrameBytes = 2,
    LinkTimeout = 3,
    SessionTtl = 4,
    Splitting = 5,
    Authentication = 6,
}

/// The sizes and times of one run.
#[derive(Clone, Copy)]
pub(super) struct Sizes {
    /// The time that an election takes, including its writes. Most timeouts are multiples of it.
    pub(super) round_ns: Ns,
    /// The minimum latency of a write.
    pub(super) write_ns: Ns,
    pub(super) call_timeout_ns: Ns,
    pub(super) link_timeout_ns: Ns,
    pub(super) session_ttl_ns: Ns,
    pub(super) frame_bytes_max: u32,
    pub(super) storage: StorageOptions,
    pub(super) link: Link,
    /// Whether the transport proves the identity of servers.
    pub(super) is_authenticated: bool,
    /// Whether the schedule has the profile `calm`, no faults and no delays between regions.
    pub(super) is_calm: bool,
}

impl Sizes {
    pub(super) fn of(schedule: &Schedule, fates: &Fates) -> Self {
        let plan = &schedule.plan;
        let pick = |setting: Setting, values: [u64; 4]| {
            values[fates.choose(CHOOSE_SETTING, setting as u64, values.len() as u64) as usize]
        };

        let slow = schedule.faults.iter().filter_map(|timed| match timed.fault {
            Fault::SlowDisks { write_ns } => Some(write_ns),
            _ => None,
        });
        let write_ns = slow.max().unwrap_or(0);

        // Timeouts must allow for one entry of each process, or keep-alives alone overload the log.
        let Knobs { append_entries, append_bytes, inflight_messages, .. } = plan.knobs;
        let entry_bytes = ENTRY_BYTES + u64::from(plan.work.padding) / 2;
        let per_append = u64::from(append_entries).min(append_bytes / entry_bytes).max(1);
        let processes = u64::from(plan.work.clients) + u64::from(plan.nodes());
        let in_flight = per_append * u64::from(inflight_messages.clamp(1, 4));
        let limits = options(plan, 0);
        let appends = processes.div_ceil(in_flight.min(limits.proposals_max));
        let step_ns = write_ns.saturating_add(Strictness::of(schedule).healed_link_ns);
        let round_ns = plan.knobs.election_ns.saturating_add(step_ns.saturating_mul(2 * appends));

        let mut storage = StorageOptions::default();
        storage.may_create = true;
        storage.cache_bytes = pick(Setting::CacheBytes, [1, 256, 2 << 10, 1 << 20]);
        storage.segment_bytes = pick(Setting::SegmentBytes, [1 << 10, 2 << 10, 4 << 10, 32 << 10]);
        storage.reserve_bytes = 64 << 10;

        let delay_max_ns = plan.net.delay_min_ns.saturating_add(plan.net.delay_mean_ns);
        let frame_bytes = pick(Setting::FrameBytes, [8 << 10, 8 << 10, 64 << 10, 1 << 20]) as u32;
        Self {
            round_ns,
            write_ns,
            call_timeout_ns: plan
                .work
                .timeout_ns
                .saturating_add(step_ns.saturating_mul(12 * appends)),
            link_timeout_ns: round_ns.saturating_mul(pick(Setting::LinkTimeout, [3, 6, 6, 12])),
            session_ttl_ns: round_ns
                .saturating_mul(pick(Setting::SessionTtl, [6, 8, 12, 20]))
                .max(SECOND_NS),
            frame_bytes_max: frame_bytes.max(plan.work.padding * 4),
            storage,
            is_authenticated: pick(Setting::Authentication, [0, 0, 1, 1]) == 1,
            is_calm: is_calm(schedule),
            link: Link {
                latency_ns: (plan.net.delay_min_ns, delay_max_ns),
                split_one_in: pick(Setting::Splitting, [0, 0, 16, 4]) as _,
                ..Link::default()
            },
        }
    }

    pub(super) fn engine(&self, seeds: Vec<String>) -> Settings {
        let mut settings = Settings::default();
        settings.seeds = seeds;
        settings.keeps_decisions = true;
        settings.link_timeout = Duration::from_nanos(self.link_timeout_ns);
        settings.call_timeout = Duration::from_nanos(self.call_timeout_ns);
        settings.session_ttl = Duration::from_nanos(self.session_ttl_ns);
        settings.frame_bytes_max = self.frame_bytes_max;
        settings
    }

    /// Returns the options of the Raft node `id`.
    pub(super) fn node(&self, schedule: &Schedule, id: u64) -> Options {
        let mut options = options(&schedule.plan, u64::from(self.frame_bytes_max / 2));
        // A leader pipelines its appends only while its cache has room for the largest entry.
        let pipelines = self.write_ns > 0 || !(schedule.key.k0 >> 16).is_multiple_of(4);
        if pipelines {
            options.tail_bytes_max = options.entry_bytes_max + schedule.plan.knobs.tail_bytes;
        }

        for oddity in oddities(schedule, id) {
            match oddity {
                Oddity::LogBytes(limits) => limit_log(&mut options, limits),
                Oddity::Tuned(tuning) => tune(&mut options, tuning),
                _ => {}
            }
        }
        options
    }
}

fn is_calm(schedule: &Schedule) -> bool {
    let Schedule { plan, faults, .. } = schedule;
    let is_local = Strictness::of(schedule).link_ns == 0;
    is_local && plan.profile == ProfileId::Calm.name() && plan.axes.is_empty() && faults.is_empty()
}

/// Returns the ways in which node `id` differs from the others.
pub(super) fn oddities(schedule: &Schedule, id: u64) -> impl Iterator<Item = Oddity> {
    schedule.faults.iter().filter_map(move |timed| match timed.fault {
        Fault::Unlike { node, how } if node == id => Some(how),
        _ => None,
    })
}
