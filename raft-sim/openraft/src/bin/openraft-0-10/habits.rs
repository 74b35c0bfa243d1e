//! The choices that openraft leaves to an application. The nodes of a cluster may differ in all of them.

use openraft10::{Config, StepDownPolicy};
use raft_sim::random::stream::{Purpose, Stream};
use raft_sim_tokio::random;

/// The choices in the store, the transport and the reads. By default, each is the simplest.
#[derive(Clone, Copy, Default)]
pub struct Habits {
    pub saves_commit: bool,
    pub defers_snapshots: bool,
    pub reads_by_lease: bool,
    /// Whether several appends to one peer are in flight.
    pub pipelines: bool,
    /// Whether the transport sends only the first half of the entries of an append.
    pub halves_appends: bool,
    /// Whether a timeout counts as an unreachable peer, from which openraft backs off.
    pub reports_unreachable: bool,
}

impl Habits {
    /// Samples the habits, and those options in `config` that a plan does not set.
    pub fn sample(config: &mut Config) -> Self {
        let random = &mut Stream::new(random(), Purpose::APPLICATION);
        let heartbeat = config.heartbeat_interval;

        config.api_channel_size = sometimes(random, 1, 4);
        config.notification_channel_size = sometimes(random, 1, 4);
        config.state_machine_channel_size = sometimes(random, 1, 4);
        config.api_batch_capacity = sometimes(random, 1, 4);
        config.api_batch_linger_ms = sometimes(random, 0, heartbeat / 4);
        config.max_append_entries = sometimes(random, 1, 4);
        config.purge_batch_size = sometimes(random, 2, 16).unwrap_or(1);
        config.heartbeat_min_interval = sometimes(random, 0, heartbeat / 2);
        config.backoff = sometimes(random, 1, heartbeat).map(|ms| format!("{ms}ms"));

        let probe_min = 2 * config.election_timeout_max;
        config.quorum_loss_probe_interval = sometimes(random, probe_min, 2 * probe_min);
        if let Some(ms) = sometimes(random, 0, heartbeat) {
            config.removed_leader_step_down = StepDownPolicy::After(ms);
        }

        let mut toss = || random.one_in(1, 2);
        config.broadcast_submitted_on_append = Some(toss());
        config.enable_leader_restore = Some(toss());
        config.enable_local_lease_read = Some(toss());
        config.enable_relaxed_read = Some(toss());
        config.enable_unbounded_state_machine_buffer = Some(toss());
        Self {
            saves_commit: toss(),
            defers_snapshots: toss(),
            reads_by_lease: toss(),
            pipelines: toss(),
            halves_appends: toss(),
            reports_unreachable: toss(),
        }
    }
}

/// Returns a value from `low` to `high` in half of the calls.
fn sometimes(random: &mut Stream, low: u64, high: u64) -> Option<u64> {
    random.one_in(1, 2).then(|| random.between(low, high))
}
