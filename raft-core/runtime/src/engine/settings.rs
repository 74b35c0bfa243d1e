//! The settings of an engine, as plain data.

use std::time::Duration;

use raft_core::{
    GroupId, Instant, Node, NodeId, Options,
    chunk::SnapshotDigest,
    client::protocol::Book,
    driver::{MemoryLog, Step},
};

use super::{Start, network::frame::LinkLimits};
use crate::{request::web::WebFilter, util::nanos};

const MILLISECOND_NS: u64 = 1_000_000;

pub(crate) type FrameTest = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// The settings that servers and clients have in common.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The name of the cluster. A connection to a cluster with another name is rejected.
    pub cluster: String,
    /// Addresses at which some server of the cluster can be reached.
    pub seeds: Vec<String>,
    /// The time after which a connection that carries no replies is closed.
    pub link_timeout: Duration,
    /// The default timeout of a call.
    pub call_timeout: Duration,
    /// The time to live of a handle's implicit sessions.
    pub session_ttl: Duration,
    /// The maximum size of a frame. A command may have half of this size.
    pub frame_bytes_max: u32,
    /// Whether the engine keeps its decisions, which the caller must then take after each poll with
    /// [`Engine::take_decision`](super::Engine::take_decision).
    pub keeps_decisions: bool,
}

impl Settings {
    /// The highest value of [`Settings::frame_bytes_max`].
    pub(crate) const FRAME_BYTES_MAX: u32 = 1 << 30;
    /// The default of [`Settings::frame_bytes_max`]. With the names of its fields, a list of small
    /// structs can be ten times as long in CBOR as in postcard.
    pub(crate) const FRAME_BYTES_DEFAULT: u32 = 16 << 20;
    /// The default of [`Settings::frame_bytes_max`] in release 0.2.0.
    pub(crate) const FRAME_BYTES_FORMER: u32 = 1 << 20;

    pub(super) fn link_limits(&self) -> LinkLimits {
        LinkLimits { frame_bytes_max: self.frame_bytes_max, timeout_ns: nanos(self.link_timeout) }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            cluster: "raft".into(),
            seeds: Vec::new(),
            link_timeout: Duration::from_secs(3),
            call_timeout: Duration::from_secs(10),
            session_ttl: Duration::from_secs(30),
            frame_bytes_max: Self::FRAME_BYTES_DEFAULT,
            keeps_decisions: false,
        }
    }
}

/// Returns the name under which the hosts of a `Runtime` run the cluster called `name`.
pub(crate) fn cluster_of_hosts(name: &str) -> String {
    format!("{name} (groups)")
}

/// Returns the id of the group of the cluster called `name`.
pub(crate) fn group_of(name: &str) -> GroupId {
    GroupId(SnapshotDigest::of(name.as_bytes()) >> 2)
}

/// The additional settings of a server.
#[non_exhaustive]
pub struct ServerSettings {
    /// The id of this node.
    pub id: NodeId,
    /// The address at which other processes can reach this node.
    pub advertise: String,
    /// The configured address of each initial member, which may include this node.
    pub peers: Book,
    /// The behaviour of this node while it belongs to no cluster.
    pub start: Start,
    /// Whether this node enters its cluster by itself after the loss of its disk, or after a removal.
    pub(crate) joins_automatically: bool,
    /// The addresses of the cluster that this node is told to join, by itself or through an operator.
    pub(crate) join_addresses: Vec<String>,
    /// Whether an initial member bootstraps only when an operator asks for that.
    pub(crate) needs_init: bool,
    /// How long an empty node waits for the members of an existing cluster before it bootstraps.
    pub(crate) bootstrap_delay: Duration,
    /// The options of the Raft node.
    pub options: Options,
    /// The maximum number of client connections.
    pub clients_max: usize,
    /// The number of awake named groups above which the hosts send fewer heartbeats.
    pub crowded_above: u64,
    /// Whether a node with corrupt data is rebuilt from its peers. Otherwise it stops.
    pub repairs: bool,
    /// Whether a restored cluster or group starts at the newest application version, like a new one.
    pub starts_at_newest_version: bool,
    /// The interval of a leader's periodic comparison of its replicas' states, if there is one.
    pub compare_interval: Option<Duration>,
    /// Whether a leader also compares serde states on its own, as commands are applied.
    pub compares_automatically: bool,
    /// Whether the transport authenticates nodes, so that the removal of a node must be remembered.
    pub has_certificate: bool,
    /// Keeps web pages from reading the metrics at the Raft port.
    pub(crate) web_filter: WebFilter,
    /// Whether the timeouts in `options` were chosen, so that an existing cluster should adopt them.
    pub(crate) sets_timeouts: bool,
    /// Recognizes the frames with a command that only administrators may write.
    pub(crate) is_administrative: Option<FrameTest>,
    /// The prefix of the metric names on the `/metrics` page.
    pub metrics_prefix: String,
    /// Receives every step of the Raft node.
    pub observer: Option<Box<dyn Observer>>,
    /// Receive every step of the replicas of named groups.
    pub group_observers: Option<GroupObservers>,
    /// The state machines with which a host opens the groups of `Runtime::create_group`.
    pub group_machines: Option<GroupMachines>,
}

/// Creates the state machine for the replica of the named group on the given host.
pub type GroupMachines =
    std::sync::Arc<dyn Fn(&str, NodeId) -> crate::Result<super::UnopenedMachine> + Send + Sync>;

/// Creates the observer for a replica of the named group, each time that one starts.
pub type GroupObservers = std::sync::Arc<dyn Fn(&str) -> Box<dyn Observer> + Send + Sync>;

pub(super) fn default_options() -> Options {
    let mut options = Options::default();
    // The disks and processors of small hosts pause for longer than the core's defaults allow.
    options.election_min_ns = 500 * MILLISECOND_NS;
    options.election_max_ns = 1_000 * MILLISECOND_NS;
    options.heartbeat_ns = 100 * MILLISECOND_NS;
    options.check_quorum_ns = 1_000 * MILLISECOND_NS;
    // A heartbeat waits behind a whole batch, and 0.2.0 accepts no larger one by default.
    options.append_bytes_max = u64::from(Settings::FRAME_BYTES_FORMER / 2);
    // Without these triggers, the runtime's own `SnapshotPolicy` applies.
    options.snapshot_entries = 0;
    options.snapshot_bytes = 0;
    options
}

impl ServerSettings {
    /// Creates the default settings for node `id`.
    #[must_use]
    pub fn new(id: NodeId, advertise: String) -> Self {
        Self {
            id,
            advertise,
            peers: Book::new(),
            start: Start::Bootstrap,
            joins_automatically: false,
            join_addresses: Vec::new(),
            needs_init: false,
            bootstrap_delay: Duration::ZERO,
            options: default_options(),
            clients_max: 16_384,
            crowded_above: 64,
            repairs: true,
            starts_at_newest_version: false,
            compare_interval: None,
            compares_automatically: true,
            has_certificate: false,
            web_filter: WebFilter::default(),
            sets_timeouts: false,
            is_administrative: None,
            metrics_prefix: "raft".into(),
            observer: None,
            group_observers: None,
            group_machines: None,
        }
    }

    pub(super) fn checks(&self) -> Checks {
        let clock_error_ppm = self.options.clock_error_ppm;
        let is_chosen = clock_error_ppm != Options::default().clock_error_ppm;
        Checks {
            clock_error_ppm_min: if is_chosen { clock_error_ppm } else { 0 },
            compare_interval: self.compare_interval,
            compares_automatically: self.compares_automatically,
            has_listener: false,
        }
    }
}

/// The part of [`ServerSettings`] that selects how each replica checks its results.
#[derive(Clone, Copy, Default)]
pub(super) struct Checks {
    /// The clock error that the group must allow for before this server trusts its lease.
    pub(super) clock_error_ppm_min: u32,
    pub(super) compare_interval: Option<Duration>,
    pub(super) compares_automatically: bool,
    /// Whether anything takes the decisions that are not logged.
    pub(super) has_listener: bool,
}

/// Derives the limits on entries from the limit on frames. Returns a warning if the options
/// contradict that limit.
pub(super) fn fit_to_frames(options: &mut Options, frame_bytes_max: u32) -> Option<String> {
    let default = Options::default();
    let half = u64::from(frame_bytes_max / 2);

    if options.entry_bytes_max != default.entry_bytes_max {
        return (options.entry_bytes_max > half).then(|| {
            format!(
                "entry_bytes_max is {}, but a command may have only {half} bytes, which is half \
                     of frame_bytes_max; raise frame_bytes_max instead",
                options.entry_bytes_max
            )
        });
    }
    if half <= default.entry_bytes_max {
        return None;
    }

    // A leader pipelines its appends only while its cache has room for another large entry.
    if options.tail_bytes_max == default.tail_bytes_max {
        options.tail_bytes_max = options.tail_bytes_max.max(2 * half);
    }
    options.entry_bytes_max = half.min(options.tail_bytes_max);

    // A program that has only lowered the cache must not lose its pipelining.
    if frame_bytes_max == Settings::FRAME_BYTES_DEFAULT {
        let former_bytes_max = u64::from(Settings::FRAME_BYTES_FORMER / 2);
        let pipelined_bytes_max = (options.tail_bytes_max / 2).max(former_bytes_max);
        options.entry_bytes_max = options.entry_bytes_max.min(pipelined_bytes_max);
    }
    None
}

/// All that an engine learns from the wall clock and from the system's random generator.
#[derive(Clone, Copy, Debug)]
pub struct Entropy {
    /// A random seed, which must differ for every engine.
    pub seed: [u8; 32],
    /// The milliseconds since 1970, which make a new disk's incarnation higher than earlier ones.
    pub unix_ms: u64,
}

/// Receives every step of a server's Raft node, for example to record it.
pub trait Observer: Send {
    /// Called with no steps directly after the boot, and then whenever the node has no more
    /// outputs. `node` and `log` are the state after the `steps`.
    fn observe(&mut self, now: Instant, node: &Node, log: &MemoryLog, steps: Vec<Step>);

    /// Called when the node has stopped or has not booted, because its data is corrupt. The next
    /// call of [`Observer::observe`] follows the boot of the blank node that replaces it.
    fn on_damage(&mut self) {}

    /// Returns whether `log` must hold all entries, which switches their eviction off. A server that
    /// starts with corrupt entries drops such an observer.
    fn needs_whole_log(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_may_have_half_of_the_largest_frame() {
        let mut options = Options::default();
        assert_eq!(fit_to_frames(&mut options, Settings::FRAME_BYTES_MAX), None);

        assert_eq!(options.entry_bytes_max, u64::from(Settings::FRAME_BYTES_MAX / 2));
        assert_eq!(options.validate(), Ok(()));
    }

    #[test]
    fn options_that_contradict_the_frame_limit_cause_a_warning() {
        let mut options = Options::default();
        options.entry_bytes_max = 4 << 20;
        assert!(
            fit_to_frames(&mut options, 1 << 20).is_some_and(|warning| warning.contains("524288"))
        );
    }

    #[test]
    fn a_small_cache_has_room_for_two_entries() {
        let mut options = Options::default();
        options.tail_bytes_max = 4 << 20;
        assert_eq!(fit_to_frames(&mut options, Settings::FRAME_BYTES_DEFAULT), None);

        assert_eq!(options.entry_bytes_max, 2 << 20);
        assert_eq!(options.validate(), Ok(()));
    }
}
