//! The runtime's default rules for replacing the log with a snapshot.
//!
//! | rule | a snapshot is due when | purpose |
//! |---|---|---|
//! | growth | the log after the newest snapshot is larger than that snapshot | bounds the log |
//! | shrinkage | the state has less than half the size of a large snapshot | returns disk space |
//! | age | the log has an old entry | removes deleted data from the disk |

use raft_core::{Instant, LogIndex, Node};

use crate::store::is_named;

/// The size of the log below which a snapshot is not worth its syncs, in bytes.
const LOG_BYTES_MIN: u64 = 16 << 20;
/// The bounds of that size for a named group, between which its share of the host's log applies.
const NAMED_LOG_BYTES_MIN: u64 = 16 << 10;
const NAMED_LOG_BYTES_MAX: u64 = 512 << 10;
/// How often a named group is examined. With many groups, the figures are rarely in a cache.
const NAMED_INTERVAL_NS: u64 = 1_000_000_000;
/// The approximate size of a stored entry without its payload, in bytes.
const ENTRY_BYTES: u64 = 32;
/// The pause after a request, which grows by one second per 10 MB of the previous snapshot.
const PAUSE_NS: u64 = 10_000_000_000;
const PAUSE_NS_PER_BYTE: u64 = 100;
/// The time for which the log keeps an entry at least, which grows by 3 s per MB of the snapshot. Old
/// entries therefore cause less than 170 KB of writes per second, whatever the size of the state.
const AGE_NS: u64 = 300_000_000_000;
const AGE_NS_PER_BYTE: u64 = 3_000;

/// The work that the policy asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    Snapshot,
    /// Drop the entries up to this index, which a snapshot covers.
    Compaction(LogIndex),
    /// Pass the size of the state to [`SnapshotPolicy::on_measured`].
    Measurement,
}

/// Under the rule for growth, each snapshot is paid for by log writes of a similar size, so the total of
/// bytes written is linear in the data. A fixed number of entries or bytes would make it quadratic.
#[derive(Default)]
pub(super) struct SnapshotPolicy {
    pub(super) is_out_of_space: bool,
    /// The size of the log that a named group may have however small its state is.
    named_log_bytes: Option<u64>,
    /// The time before which a named group is not examined again.
    examine_at: Instant,
    requested: Option<Requested>,
    expiry: Option<Expiry>,
    /// The applied index at the latest measurement of the state.
    measured_index: LogIndex,
    measure_at: Instant,
    /// The largest measurement since the state has last shrunk. Growth of the log clears it.
    peak_bytes: Option<u64>,
}

/// The latest request for a snapshot.
#[derive(Clone, Copy)]
struct Requested {
    /// The index of the newest snapshot at that time.
    index: LogIndex,
    pause_until: Instant,
}

/// The time at which the log up to `index` is replaced, however short it is.
#[derive(Clone, Copy)]
struct Expiry {
    index: LogIndex,
    at: Instant,
    /// The time before which the request for a snapshot is not repeated.
    request_at: Instant,
}

impl Expiry {
    const fn new(index: LogIndex, at: Instant) -> Self {
        Self { index, at, request_at: at }
    }
}

const fn pause_ns(snapshot_bytes: u64) -> u64 {
    snapshot_bytes.saturating_mul(PAUSE_NS_PER_BYTE).saturating_add(PAUSE_NS)
}

impl SnapshotPolicy {
    /// Replaces the log up to `index` as soon as possible.
    pub(super) fn cover(&mut self, index: LogIndex) {
        let index = self.expiry.map_or(index, |expiry| expiry.index.max(index));
        self.expiry = Some(Expiry::new(index, Instant(0)));
    }

    /// Returns the work that is due now.
    pub(super) fn take_due(&mut self, now: Instant, node: &Node) -> Option<Due> {
        if let Some(expiry) = self.expiry
            && expiry.at <= now
            && expiry.index <= node.applied()
            && let Some(newest) = node.snapshot()
        {
            if expiry.index <= newest.index() {
                self.expiry = None;
                return Some(Due::Compaction(expiry.index));
            }
            if expiry.request_at <= now {
                let request_at = now.plus(pause_ns(newest.size_bytes));
                self.expiry = Some(Expiry { request_at, ..expiry });
                return Some(Due::Snapshot);
            }
        }

        if now < self.examine_at {
            return None;
        }
        if is_named(node.origin().group) {
            let share = node.retention_share();
            self.named_log_bytes = Some(share.clamp(NAMED_LOG_BYTES_MIN, NAMED_LOG_BYTES_MAX));
            self.examine_at = now.plus(NAMED_INTERVAL_NS);
        }

        let newest = node.snapshot()?;
        let options = node.options();
        if options.snapshot_entries > 0 || options.snapshot_bytes > 0 || options.snapshot_growth > 0
        {
            return None;
        }
        if self.expiry.is_none() && node.log_base().index < node.applied() {
            let age_ns = newest.size_bytes.saturating_mul(AGE_NS_PER_BYTE).saturating_add(AGE_NS);
            self.expiry = Some(Expiry::new(node.applied(), now.plus(age_ns)));
        }

        let entries = node.applied().since(newest.index());
        if entries == 0 {
            return None;
        }
        let log_bytes =
            node.bytes_since_snapshot().saturating_add(entries.saturating_mul(ENTRY_BYTES));
        if self.decide(now, newest.index(), newest.size_bytes, log_bytes) {
            return Some(Due::Snapshot);
        }

        let may_have_shrunk =
            newest.size_bytes > LOG_BYTES_MIN && self.measured_index < node.applied();
        if !may_have_shrunk || now < self.measure_at {
            return None;
        }
        self.measured_index = node.applied();
        self.measure_at = now.plus(PAUSE_NS);
        Some(Due::Measurement)
    }

    /// Compares the size of the state with that of the newest snapshot.
    pub(super) fn on_measured(&mut self, state_bytes: u64, node: &Node) {
        let Some(newest) = node.snapshot() else { return };
        if self.has_shrunk(state_bytes, newest.size_bytes) {
            self.cover(self.measured_index);
        }
    }

    /// A snapshot also holds the sessions, and a measurement is only a hint. The state must therefore
    /// have halved since the previous request too, or each measurement could cause a snapshot.
    fn has_shrunk(&mut self, state_bytes: u64, snapshot_bytes: u64) -> bool {
        let peak_bytes = self.peak_bytes.map(|peak| peak.max(state_bytes));
        let has_shrunk = state_bytes < snapshot_bytes.min(peak_bytes.unwrap_or(u64::MAX)) / 2;
        self.peak_bytes = if has_shrunk { Some(state_bytes) } else { peak_bytes };
        has_shrunk
    }

    /// Decides from the index and size of the newest snapshot, and the size of the log after it.
    fn decide(&mut self, now: Instant, newest: LogIndex, size_bytes: u64, log_bytes: u64) -> bool {
        let bytes_min = self.named_log_bytes.unwrap_or(LOG_BYTES_MIN);
        let has_grown = log_bytes > size_bytes.max(bytes_min);
        // Deleted data keeps its disk space until a snapshot replaces the files that hold it.
        let is_due = match self.requested {
            Some(requested) if now < requested.pause_until => {
                has_grown && requested.index != newest
            }
            _ => has_grown || self.is_out_of_space,
        };

        if is_due {
            let pause_until = now.plus(pause_ns(size_bytes));
            self.requested = Some(Requested { index: newest, pause_until });
            self.peak_bytes = None;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{
        Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, Input, NodeId,
        Output, SnapshotTaken,
    };

    use super::*;
    use crate::engine::settings::default_options;

    /// An only member whose snapshots have the size of its state.
    struct Member {
        node: Node,
        policy: SnapshotPolicy,
        now: Instant,
        state_bytes: u64,
        snapshots: u64,
    }

    impl Member {
        /// Returns a leader that has taken one snapshot.
        fn new(state_bytes: u64) -> Self {
            let hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
            let boot =
                Boot::new(BootId(1), 1, hard_state, Configuration::new([NodeId(1)]).unwrap());
            let now = Instant(0);
            let node = Node::boot(default_options(), boot, now).unwrap();
            let policy = SnapshotPolicy::default();
            let mut member = Self { node, policy, now, state_bytes, snapshots: 0 };
            member.wait(5);
            member.step(Input::TakeSnapshot);
            member
        }

        fn step(&mut self, input: Input) {
            self.node.step(self.now, input).unwrap();
            while let Some(output) = self.node.poll() {
                let done = match output {
                    Output::Persist(write) => Input::Persisted(write.ack),
                    Output::Apply(apply) => Input::Applied(apply.entries.last().unwrap().index),
                    Output::TakeSnapshot { id, .. } => {
                        self.snapshots += 1;
                        let size_bytes = self.state_bytes;
                        Input::SnapshotTaken(SnapshotTaken { id, digest: 1, size_bytes })
                    }
                    _ => continue,
                };
                self.node.step(self.now, done).unwrap();
            }
        }

        fn write(&mut self) -> LogIndex {
            self.step(Input::Propose("x".into()));
            self.node.applied()
        }

        fn wait(&mut self, seconds: u64) {
            for _ in 0..seconds * 10 {
                self.now = self.now.plus(100_000_000);
                self.step(Input::Tick);
                match self.policy.take_due(self.now, &self.node) {
                    None => {}
                    Some(Due::Snapshot) => self.step(Input::TakeSnapshot),
                    Some(Due::Compaction(index)) => self.step(Input::Compact(index)),
                    Some(Due::Measurement) => self.policy.on_measured(self.state_bytes, &self.node),
                }
            }
        }
    }

    #[test]
    fn an_old_entry_leaves_a_quiet_log_which_then_takes_no_more_snapshots() {
        let mut member = Member::new(100);
        member.wait(1);
        let index = member.write();
        member.wait(300);
        assert!(member.node.log_base().index < index);

        member.wait(310);
        assert_eq!(member.node.log_base().index, index);
        member.wait(3_600);
        assert_eq!(member.snapshots, 2);
    }

    #[test]
    fn a_large_snapshot_is_kept_under_few_writes_until_the_state_shrinks() {
        let mut member = Member::new(1 << 30);
        for _ in 0..300 {
            member.write();
            member.wait(10);
        }
        assert_eq!(member.snapshots, 1);

        member.state_bytes = 500 << 20;
        let index = member.write();
        member.wait(13);
        assert_eq!((member.snapshots, member.node.log_base().index), (2, index));
    }

    #[test]
    fn the_snapshots_of_a_growing_state_total_at_most_twice_its_size() {
        let mut policy = SnapshotPolicy::default();
        let mut newest = 0;
        let mut written = 0;

        for state in (1..=10_000).map(|megabytes| megabytes << 20) {
            if policy.decide(Instant(0), LogIndex(newest), newest, state - newest) {
                newest = state;
                written += state;
            }
            assert!(written <= 2 * state && state - newest <= newest.max(LOG_BYTES_MIN));
        }
    }

    #[test]
    fn a_hint_that_is_always_too_low_causes_one_snapshot() {
        let mut policy = SnapshotPolicy::default();
        let hints = [60, 20, 20, 30, 14, 14];
        let due = hints.map(|state_bytes| policy.has_shrunk(state_bytes, 100));
        assert_eq!(due, [false, true, false, false, true, false]);
    }

    #[test]
    fn a_failed_snapshot_is_repeated_only_after_a_pause() {
        for (is_out_of_space, log_bytes) in [(false, 1 << 30), (true, 1)] {
            let mut policy = SnapshotPolicy { is_out_of_space, ..SnapshotPolicy::default() };
            let due = [0, 19, 20].map(|seconds| {
                policy.decide(Instant(seconds * 1_000_000_000), LogIndex(1), 100_000_000, log_bytes)
            });
            assert_eq!(due, [true, false, true]);
        }
    }
}
