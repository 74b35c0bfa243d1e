//! A node's options, their defaults and their validation.
//!
//! All values are in nanoseconds, bytes or counts. Invalid values and combinations are rejected,
//! never silently adjusted. See thesis §9.1 (timeouts), §10.2 (batching and pipelining) and §6.2
//! (check-quorum).

use alloc::sync::Arc;
use core::fmt;

use bytes::Bytes;

use crate::settings::Settings;

const MILLISECOND: u64 = 1_000_000;

/// The default of the longest election timeout, and of the timeouts for requests and transfers.
const TIMEOUT_NS: u64 = 300 * MILLISECOND;

/// The default of `pending_after_loss_ns` and `snapshot_retry_ns`.
const LONG_TIMEOUT_NS: u64 = 1_000 * MILLISECOND;

/// The exclusive bound on `election_max_ns`.
const ELECTION_LIMIT_NS: u64 = 1 << 62;

/// The exclusive bound on `clock_error_ppm`.
const CLOCK_ERROR_LIMIT_PPM: u32 = 500_000;

/// The highest election priority.
pub(crate) const PRIORITY_MAX: u8 = 10;

/// The timeouts, limits and feature switches of one node.
///
/// Start from [`Options::default`] and change individual fields. The defaults suit a local network.
/// `Node::boot` rejects invalid options (see [`Options::validate`]) and never adjusts them.
/// Durations are in nanoseconds, and byte limits count entry payloads only.
///
/// Fields described as a *group setting* are replicated as [`Settings`]. A group starts with the
/// values of the node that bootstraps it or of its first leader, and `ConfigAction::SetSettings`
/// changes them on all members. The group's values override a node's own options, also after a
/// restart.
///
/// # Examples
///
/// ```
/// use raft_core::Options;
///
/// // Longer timeouts for a wide-area network.
/// let mut options = Options::default();
/// options.heartbeat_ns = 300_000_000;
/// options.election_min_ns = 1_000_000_000;
/// options.election_max_ns = 2_000_000_000;
/// options.check_quorum_ns = 2_000_000_000;
/// options.request_timeout_ns = 2_000_000_000;
/// options.transfer_timeout_ns = 2_000_000_000;
/// assert!(options.validate().is_ok());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Options {
    /// The minimum election timeout in nanoseconds. Default: 150 ms. This is a group setting.
    ///
    /// A follower that receives nothing from a leader for a random time between this and
    /// `election_max_ns` starts an election. This is also the duration of a voter's promise not to
    /// elect another node, and so bounds the length of a lease.
    ///
    /// Use at least ten times the one-way network delay (thesis §9.1), so raise it for wide-area
    /// networks. Too low a value causes needless elections, and a higher one lengthens the outage
    /// after a leader fails. It must be greater than `heartbeat_ns`.
    pub election_min_ns: u64,
    /// The maximum election timeout in nanoseconds. Default: 300 ms. This is a group setting.
    ///
    /// Use about twice `election_min_ns`, because a narrower range makes split votes more frequent.
    /// Several internal timeouts are multiples of this value. For example, a disk or state machine
    /// counts as stalled after ten of them without progress. It must be at least `election_min_ns`
    /// and below 2^62.
    pub election_max_ns: u64,
    /// The interval between a leader's heartbeats in nanoseconds. Default: 50 ms. This is a group
    /// setting.
    ///
    /// The default allows three heartbeats within the minimum election timeout. A shorter interval
    /// costs more messages in idle groups, and a longer one lets fewer lost messages cause an
    /// election. It must be above 0 and below `election_min_ns`.
    pub heartbeat_ns: u64,
    /// Whether to run a Pre-Vote round before incrementing the term (thesis §9.6). Default: `true`.
    ///
    /// Pre-Vote adds one round trip to each election. Without it, a partitioned node keeps raising
    /// its term and deposes a healthy leader when it reconnects.
    pub pre_vote: bool,
    /// Whether to enable check-quorum and leader stickiness (thesis §6.2, §4.2.3). Default: `true`.
    ///
    /// A leader steps down if no quorum responds within `check_quorum_ns`, and a voter that
    /// recently had contact with a leader ignores vote requests. Without this, an isolated leader
    /// keeps accepting proposals that cannot commit. `lease` requires it. Unlike `check_quorum_ns`,
    /// this switch is not a group setting.
    pub check_quorum: bool,
    /// How long a leader continues without replies from a quorum before it steps down, in
    /// nanoseconds. Default: 300 ms.
    ///
    /// A lower value makes a partitioned leader reject requests sooner, but a slow network can then
    /// depose a healthy leader. A value below two heartbeat intervals counts as two heartbeat
    /// intervals. This is a group setting.
    pub check_quorum_ns: u64,
    /// The maximum number of unacknowledged append messages to one peer. Default: 64.
    ///
    /// The default covers a round trip at thousands of messages per second. Too low a value limits
    /// throughput on high-latency links, and a higher one increases what must be resent after a
    /// loss. It must be above 0.
    pub inflight_messages_max: u32,
    /// The maximum unacknowledged payload sent to one peer, in bytes. Default: 4 MiB.
    ///
    /// The limit can be exceeded by one message. Replication throughput is limited to about this
    /// value per round trip, and the transport may have to buffer this much per peer. The leader
    /// also never has more in flight than `tail_entries_max` and `tail_bytes_max`, so that a peer
    /// with the same options can hold all of it. It must be above 0.
    pub inflight_bytes_max: u64,
    /// The maximum number of entries in one append message. Default: 4,096.
    ///
    /// Larger messages have less overhead per entry, but delay the heartbeats queued behind them.
    /// It must be above 0 and at most `tail_entries_max`.
    pub append_entries_max: u64,
    /// The maximum payload of one append message in bytes. Default: 1 MiB.
    ///
    /// A single larger entry is still sent, in a message of its own. Large messages delay the
    /// heartbeats queued behind them, which can cause elections on slow links. It must be above 0.
    pub append_bytes_max: u64,
    /// The maximum number of unacknowledged `Output::Persist` writes. Default: 4.
    ///
    /// While this many are pending, further changes accumulate in memory and go into one larger
    /// write. The default keeps a disk busy while still batching. A higher value produces more and
    /// smaller writes. It must be above 0.
    pub persist_inflight_max: u32,
    /// The maximum number of entries emitted in `Output::Apply` and not yet acknowledged. Default:
    /// 4,096.
    ///
    /// This bounds the driver's apply queue. Too low a value leaves an asynchronous state machine
    /// idle between acknowledgements. It must be above 0.
    pub apply_inflight_entries_max: u64,
    /// The maximum payload emitted in `Output::Apply` and not yet acknowledged, in bytes. Default:
    /// 4 MiB.
    ///
    /// This bounds the memory in the driver's apply queue. The limit can be exceeded by one entry,
    /// so that a large entry never blocks. It must be above 0.
    pub apply_inflight_bytes_max: u64,
    /// The maximum number of log entries cached in memory. Default: 65,536.
    ///
    /// An entry must stay cached until it is durable and, on a leader, committed. When such entries
    /// fill the cache, a leader rejects proposals with `CommitStalled` and a follower accepts only
    /// what fits. Older entries are evicted, and read back with `Output::ReadEntries` when needed.
    /// It must be at least `append_entries_max`.
    pub tail_entries_max: u64,
    /// The maximum payload of the log entries cached in memory, in bytes. Default: 16 MiB.
    ///
    /// This is usually the largest part of a busy node's memory, so consider lowering it when a
    /// host runs many groups. When entries that are not yet durable or committed reach the limit, a
    /// leader rejects proposals with `CommitStalled`. It must be at least `entry_bytes_max`.
    pub tail_bytes_max: u64,
    /// The maximum payload of one proposal in bytes. Default: 1 MiB.
    ///
    /// Larger proposals are rejected with `TooLarge`. An entry is never split across messages, so
    /// large entries delay heartbeats; store bulk data outside the log. It must be above 0 and at
    /// most `tail_bytes_max`.
    pub entry_bytes_max: u64,
    /// The maximum number of proposals that this node has accepted and that have not ended yet.
    /// Default: 65,536.
    ///
    /// Further proposals are rejected with `QueueFull`. Deferred and low-priority proposals count
    /// against `deferred_max` instead. A higher value absorbs larger bursts at the cost of longer
    /// queueing. It must be above 0.
    pub proposals_max: u64,
    /// The maximum number of reads that this node has accepted and that have not ended yet.
    /// Default: 5,000.
    ///
    /// Further reads are rejected with `QueueFull`. Each pending read takes a small amount of
    /// memory. It must be above 0.
    pub reads_max: u32,
    /// How long a former leader waits to learn the result of a pending proposal before it reports
    /// the outcome as unknown, in nanoseconds. Default: 1 s.
    ///
    /// A higher value gives more callers a definite result, but keeps them waiting longer. If the
    /// field is left at its default, the effective value is at least `3 * election_max_ns`.
    pub pending_after_loss_ns: u64,
    /// How long a leader waits for an append to carry a new commit index before it sends one just
    /// for that, in nanoseconds. Default: 5 ms.
    ///
    /// With 0, the leader notifies its followers immediately, which costs an extra message per peer
    /// and commit. A higher value delays applying on the followers of a lightly loaded group. The
    /// leader's own commit latency is unaffected.
    pub commit_notice_ns: u64,
    /// The number of distinct terms that the log may contain. Default: 65,536, which takes up to 1
    /// MiB of memory.
    ///
    /// The node requests a snapshot before the limit is reached. At the limit it neither campaigns
    /// nor accepts entries of a new term. A snapshot cannot free uncommitted terms, so the log
    /// always has room for 1,024 terms even if this value is lower. It must be above 0.
    pub term_runs_max: u32,
    /// Whether to emit `Output::Note` with the reasons for decisions such as rejected votes.
    /// Default: `false`.
    ///
    /// Notes are meant for tracing. Each costs an allocation, and they do not affect the node's
    /// behaviour.
    pub notes: bool,
    /// Whether the leader may serve `ReadLevel::Lease` reads without a heartbeat round (thesis
    /// §6.4.1). Default: `false`. This is a group setting.
    ///
    /// **Leases depend on clocks for safety.** Each node's clock rate must stay within
    /// `clock_error_ppm`, and its clock must keep running while the host is suspended. Otherwise a
    /// deposed leader may serve stale reads. Leave leases off on virtual machines that can be
    /// paused.
    ///
    /// With leases on, `Node::campaign` and `Node::forget_leader` are rejected while a vote promise
    /// is running. Requires `check_quorum`.
    pub lease: bool,
    /// The assumed maximum rate error of each node's clock, in parts per million. Default: 1,000
    /// (0.1 %), about ten times the drift of a quartz oscillator. This is a group setting.
    ///
    /// With an error of `e`, a lease lasts `(1 - e) / (1 + e)` of the voters' promises. A higher
    /// value only shortens leases, but a value below the real drift allows stale lease reads. It
    /// must be below 500,000.
    pub clock_error_ppm: u32,
    /// Whether witnesses receive an entry only after two data voters have stored it, instead of
    /// one. Default: `false`. This is a group setting.
    ///
    /// With `true`, every committed entry is on at least two disks with data, provided that the
    /// group has two data voters. The cost is availability: a group of two data voters and a
    /// witness cannot commit while either data voter is down. With `false`, it can, but an entry
    /// committed in that state is lost if the remaining data disk fails.
    pub witness_after_data_copy: bool,
    /// The number of committed but unapplied entries at which proposals and reads are rejected with
    /// `ApplyQueueFull`. Default: 65,536. This is a group setting.
    ///
    /// This is the backpressure from a slow state machine. A higher value absorbs longer bursts,
    /// but increases the latency of reads and writes that wait behind the backlog. It must be above
    /// 0.
    pub apply_queue_entries_max: u64,
    /// The payload of committed but unapplied entries, in bytes, at which proposals and reads are
    /// rejected with `ApplyQueueFull`. Default: 64 MiB. This is a group setting.
    ///
    /// A higher value absorbs longer bursts, but lets a slow state machine fall further behind. It
    /// must be above 0.
    pub apply_queue_bytes_max: u64,
    /// An application-defined id for the type and snapshot format of the state machine. Default: 0.
    ///
    /// The node records it in each snapshot, and rejects snapshots with a different id, both from
    /// peers and at boot. Change it when the state machine can no longer read its old snapshots.
    /// Members with different ids cannot send each other snapshots.
    pub machine_id: u64,
    /// This node's election priority, from 0 to 10. Default: 10. `Input::SetEligibility` changes it
    /// at run time.
    ///
    /// Election timeouts are multiplied by `10 / priority`, so nodes with a higher priority usually
    /// win. Failover is correspondingly slower if only low-priority nodes are left.
    ///
    /// A node with priority 0 campaigns only if it may be the only node that can win, or if a
    /// quorum would have elected it for ten timeouts and no leader appeared. One such timeout is
    /// enough if it has declined a transfer from the last leader. It transfers leadership as soon as
    /// another voter has caught up.
    pub priority: u8,
    /// Whether this node may become leader. Default: `true`.
    ///
    /// A leader for which this is switched off at run time keeps leading until another voter is
    /// ready to take over.
    pub can_lead: bool,
    /// Whether no disk ever gets the incarnation of an earlier one, for example because incarnations are
    /// random. Default: `false`. `raft-runtime` always switches this on.
    ///
    /// By default, a new disk votes only after it has caught up, because it may be a wiped member that has
    /// kept its incarnation. A group that needs its vote before then stays without a leader. With this
    /// option, the disk votes for any candidate whose configuration names its incarnation, and gets no
    /// [`DiskId`](crate::DiskId).
    ///
    /// **All nodes of a group must have the same value** whenever a disk is replaced, unless the
    /// configuration records the incarnation of every voter, as after
    /// [`Configuration::with_lives`](crate::Configuration::with_lives). A candidate without the option
    /// names any disk that has responded, so a new disk could elect it without the committed entries.
    #[cfg_attr(feature = "serde", serde(default))]
    pub unique_incarnations: bool,
    /// Whether a candidate queues proposals until its election is decided, instead of rejecting
    /// them. Default: `false`, because an immediate rejection is simpler to handle.
    ///
    /// Queued proposals get deferred tickets and count against `deferred_max`. On a node in a
    /// minority partition they can wait forever, so give them a deadline.
    pub buffer_while_candidate: bool,
    /// The maximum number of deferred proposals of each priority. Default: 250.
    ///
    /// Deferred proposals are those with low priority, which count until they are applied, and
    /// those that a candidate has queued. Further ones are rejected with `QueueFull`. A higher
    /// value lets more background work get ahead of later high-priority proposals. It must be above
    /// 0.
    pub deferred_max: u32,
    /// The maximum payload of the deferred proposals of each priority, in bytes. Default: 4 MiB.
    ///
    /// Further proposals are rejected with `QueueFull`, but an empty queue always accepts one.
    /// Low-priority proposals count until they are applied, and up to 16 KiB plus one entry may
    /// count slightly longer. It must be above 0.
    pub deferred_bytes_max: u64,
    /// How long low-priority proposals are collected before they are appended together, in
    /// nanoseconds. Default: 0, which appends them at the next poll.
    ///
    /// A delay adds up to that much latency in exchange for fewer writes. It is rarely needed,
    /// because proposals made between two polls or while the disk is busy are batched anyway.
    pub batch_delay_ns: u64,
    /// The number of waiting low-priority proposals at which they are appended without waiting for
    /// the rest of `batch_delay_ns`. Default: 64.
    ///
    /// It has no effect if `batch_delay_ns` is 0, and must be above 0.
    pub batch_max: u32,
    /// The number of entries applied since the last snapshot at which the node takes another.
    /// Default: 100,000. 0 disables this trigger.
    ///
    /// This bounds how many entries a restart has to replay. A lower value writes the whole state
    /// machine more often. If `snapshot_growth` and `snapshot_bytes` are also 0, the log can grow
    /// without bound.
    pub snapshot_entries: u64,
    /// Takes a snapshot when the payload applied since the last one exceeds that snapshot's size
    /// multiplied by this factor. Default: 0, which disables this trigger.
    ///
    /// This keeps the cost of snapshots proportional to the write volume, which suits large state
    /// machines. A snapshot smaller than 64 KiB counts as 64 KiB. `snapshot_entries` and
    /// `snapshot_bytes` still apply unless they are 0.
    pub snapshot_growth: u32,
    /// The number of entries below the newest snapshot that compaction keeps, so that a slightly
    /// lagging peer can catch up without a snapshot. Default: 1,000.
    ///
    /// A higher value costs disk space, up to `snapshot_keep_bytes`. A peer that lags further gets
    /// a snapshot, unless the leader retains the log for it. To force a snapshot transfer in a
    /// test, also lower `retained_entries_max`.
    pub snapshot_keep_entries: u64,
    /// The maximum log length, in entries, that a leader retains for lagging peers instead of
    /// compacting. Default: 100,000.
    ///
    /// A peer that falls further behind needs a snapshot. A higher value lets a member be offline
    /// for longer, at the cost of the leader's disk space. The limit does not apply to entries
    /// written while a snapshot is being transferred, which only `retained_bytes_max` bounds.
    pub retained_entries_max: u64,
    /// The maximum payload, in bytes, of the entries that `snapshot_keep_entries` keeps below the
    /// newest snapshot. Default: 64 MiB.
    ///
    /// This bounds the disk space used when entries are large. A lower value makes lagging peers
    /// need a snapshot sooner.
    #[cfg_attr(feature = "serde", serde(default = "default_keep_bytes"))]
    pub snapshot_keep_bytes: u64,
    /// The maximum log payload, in bytes, that a leader retains for lagging peers instead of
    /// compacting. Default: 1 GiB.
    ///
    /// Entries covered by the snapshot from which the node booted are not counted, and the limit is
    /// enforced at snapshot boundaries.
    ///
    /// This is the only limit on the entries written while a snapshot is being transferred to a
    /// peer. In the last quarter of it, the leader throttles proposals with `CommitStalled` so that
    /// the peer can catch up. Beyond it, the peer needs another snapshot, so set it well above the
    /// write volume during one transfer.
    #[cfg_attr(feature = "serde", serde(default = "default_retained_bytes"))]
    pub retained_bytes_max: u64,
    /// The payload applied since the last snapshot, in bytes, above which the node takes another,
    /// however few entries that is. Default: 1 GiB. 0 disables this trigger.
    ///
    /// This bounds the log's disk space and the replay at a restart when entries are large. A lower
    /// value writes the whole state machine more often.
    #[cfg_attr(feature = "serde", serde(default = "default_retained_bytes"))]
    pub snapshot_bytes: u64,
    /// How long to wait before retrying after a snapshot could not be taken or a peer rejected one,
    /// in nanoseconds. Default: 1 s.
    ///
    /// The delay keeps the node from retrying in a tight loop, for example while a disk is full.
    ///
    /// If the field is left at its default, the effective value is at least
    /// `0.6 * election_min_ns`, which is about three round trips.
    pub snapshot_retry_ns: u64,
    /// The maximum number of concurrent snapshot transfers from a leader. Default: 2.
    ///
    /// The limit keeps lagging peers from using the whole network; further peers wait their turn.
    /// The total may temporarily be higher, because two kinds of transfer do not block those to
    /// voters: transfers to learners, and, until the next commit, transfers during which the group has
    /// been unable to commit for ten times `election_max_ns`. It must be above 0.
    pub snapshot_sends_max: u32,
    /// How long a leadership transfer may take before it is abandoned, in nanoseconds. Default: 300
    /// ms.
    ///
    /// The leader rejects requests during a transfer, so a higher value lengthens the outage if the
    /// target does not respond. A transfer always gets at least twice as long as the leader's own
    /// election took.
    ///
    /// If the field is left at its default, the effective value is at least
    /// `0.6 * election_min_ns`, which is about three round trips.
    pub transfer_timeout_ns: u64,
    /// How many entries a peer's log and state machine may lag behind the voters and still count as
    /// ready for promotion or leadership transfer. Default: 5,000.
    ///
    /// With a higher value, commits may pause while a new voter catches up. With too low a value, a
    /// peer in a busy group may never qualify. Reads whose minimum index is more than this far
    /// beyond the log are rejected.
    pub ready_lag_max: u64,
    /// How long a peer may leave a request unanswered before the leader only probes it, at growing
    /// intervals, in nanoseconds. Default: 300 ms.
    ///
    /// Entries that are already in flight are not retransmitted until the peer reports that it
    /// lacks them.
    ///
    /// If the field is left at its default, the effective value is at least
    /// `0.6 * election_min_ns`, which is about three round trips.
    pub request_timeout_ns: u64,
    /// The number of entries by which the applied index may trail the leader's commit index before
    /// `Status::health` reports the node as lagging. Default: 5,000.
    ///
    /// This affects only health reporting.
    pub lagging_entries: u64,
    /// How long a node may go without contact with a leader before `Status::health` reports it as
    /// stale, in nanoseconds. Default: 30 s.
    ///
    /// This affects only health reporting.
    pub stale_ns: u64,
    /// The highest protocol level that this node uses. Default: [`Options::LEVEL_MAX`].
    ///
    /// During a rolling upgrade, keep it at the level of the oldest release in the group, because a
    /// leader at a higher level never considers older nodes ready for promotion. A lower level
    /// turns off newer features, such as skipping entries. A node that encounters an entry kind of
    /// a level above its own disables itself.
    pub level: u8,
}

/// Raises a timeout that was left at its default to what the group's settings need, because the
/// defaults assume a local network. A value that the user chose is returned unchanged.
fn at_least_if_default(value_ns: u64, default_ns: u64, needed_ns: u64) -> u64 {
    if value_ns == default_ns { value_ns.max(needed_ns) } else { value_ns }
}

const fn default_keep_bytes() -> u64 {
    64 << 20
}

const fn default_retained_bytes() -> u64 {
    1 << 30
}

impl Default for Options {
    fn default() -> Self {
        Self {
            election_min_ns: 150 * MILLISECOND,
            election_max_ns: TIMEOUT_NS,
            heartbeat_ns: 50 * MILLISECOND,
            pre_vote: true,
            check_quorum: true,
            check_quorum_ns: 300 * MILLISECOND,
            inflight_messages_max: 64,
            inflight_bytes_max: 4 << 20,
            append_entries_max: 4_096,
            append_bytes_max: 1 << 20,
            persist_inflight_max: 4,
            apply_inflight_entries_max: 4_096,
            apply_inflight_bytes_max: 4 << 20,
            tail_entries_max: 65_536,
            tail_bytes_max: 16 << 20,
            entry_bytes_max: 1 << 20,
            proposals_max: 65_536,
            reads_max: 5_000,
            pending_after_loss_ns: LONG_TIMEOUT_NS,
            commit_notice_ns: 5 * MILLISECOND,
            term_runs_max: 65_536,
            notes: false,
            lease: false,
            clock_error_ppm: 1_000,
            witness_after_data_copy: false,
            apply_queue_entries_max: 65_536,
            apply_queue_bytes_max: 64 << 20,
            machine_id: 0,
            priority: PRIORITY_MAX,
            can_lead: true,
            unique_incarnations: false,
            buffer_while_candidate: false,
            deferred_max: 250,
            deferred_bytes_max: 4 << 20,
            batch_delay_ns: 0,
            batch_max: 64,
            snapshot_entries: 100_000,
            snapshot_growth: 0,
            snapshot_keep_entries: 1_000,
            retained_entries_max: 100_000,
            snapshot_keep_bytes: default_keep_bytes(),
            retained_bytes_max: default_retained_bytes(),
            snapshot_bytes: default_retained_bytes(),
            snapshot_retry_ns: LONG_TIMEOUT_NS,
            snapshot_sends_max: 2,
            transfer_timeout_ns: TIMEOUT_NS,
            ready_lag_max: 5_000,
            request_timeout_ns: TIMEOUT_NS,
            lagging_entries: 5_000,
            stale_ns: 30_000 * MILLISECOND,
            level: Self::LEVEL_MAX,
        }
    }
}

/// An alias that keeps serde from treating the field as borrowed from the input for `'static`.
type LimitName = &'static str;

/// Deserializes the name of an option that must be above 0.
#[cfg(feature = "serde")]
fn limit_name<'de, D: serde::Deserializer<'de>>(from: D) -> Result<LimitName, D::Error> {
    one_of(Options::default().limits().map(|(name, _)| name), from)
}

/// Deserializes a string that must be one of `names`.
#[cfg(feature = "serde")]
pub(crate) fn one_of<'de, D: serde::Deserializer<'de>>(
    names: impl IntoIterator<Item = &'static str>,
    from: D,
) -> Result<&'static str, D::Error> {
    let found = <alloc::string::String as serde::Deserialize>::deserialize(from)?;
    let known = names.into_iter().find(|name| *name == found);
    known.ok_or_else(|| serde::de::Error::custom("no limit of this name"))
}

/// The error returned when [`Options`] or [`Settings`] are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum OptionsError {
    /// `heartbeat_ns` must be above 0 and below `election_min_ns`.
    Heartbeat,
    /// `election_min_ns` must be at most `election_max_ns`, which must be below 2^62.
    ElectionTimeout,
    /// `check_quorum_ns` must be at least `election_min_ns`.
    CheckQuorum,
    /// The option with this name must be above 0.
    Zero(#[cfg_attr(feature = "serde", serde(deserialize_with = "limit_name"))] LimitName),
    /// `entry_bytes_max` must be at most `tail_bytes_max`, so that any accepted entry fits in the
    /// log cache.
    EntryAboveTail,
    /// `append_entries_max` must be at most `tail_entries_max`.
    AppendAboveTail,
    /// `priority` must be at most 10.
    Priority,
    /// `clock_error_ppm` must be below 500,000.
    ClockError,
    /// `lease` requires `check_quorum`, because a lease rests on the voters' promises not to elect
    /// another leader, which they make only with check-quorum enabled.
    LeaseWithoutCheckQuorum,
    /// The protocol version `level` must be at most [`Options::LEVEL_MAX`].
    Level,
}

impl fmt::Display for OptionsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Heartbeat => {
                f.write_str("heartbeat_ns must be above 0 and below election_min_ns")
            }
            Self::ElectionTimeout => f.write_str(
                "election_min_ns must be at most election_max_ns, which must be below 2^62",
            ),
            Self::CheckQuorum => f.write_str("check_quorum_ns must be at least election_min_ns"),
            Self::Zero(name) => write!(f, "{name} must be above 0"),
            Self::EntryAboveTail => f.write_str("entry_bytes_max must be at most tail_bytes_max"),
            Self::AppendAboveTail => {
                f.write_str("append_entries_max must be at most tail_entries_max")
            }
            Self::Priority => f.write_str("priority must be at most 10"),
            Self::ClockError => f.write_str("clock_error_ppm must be below 500,000"),
            Self::LeaseWithoutCheckQuorum => {
                f.write_str("lease requires check_quorum; enable check_quorum or disable lease")
            }
            Self::Level => write!(f, "level must be at most {}", Options::LEVEL_MAX),
        }
    }
}

impl core::error::Error for OptionsError {}

impl Options {
    /// The minimum number of terms that a log has room for. Each leader that commits nothing leaves
    /// a term that no snapshot can free, and a group whose logs are full of those cannot elect a
    /// leader.
    const TERM_RUNS_MIN: u32 = 1_024;

    /// Returns the maximum number of terms in the log.
    pub(crate) fn room_for_terms(&self) -> usize {
        self.term_runs_max.max(Self::TERM_RUNS_MIN) as usize
    }

    /// How long a leader goes on without replies from a quorum. The newest acknowledged round is up
    /// to one heartbeat period plus a round trip old, so the period spans at least two heartbeats.
    #[inline(always)]
    pub(crate) fn quorum_period(&self) -> u64 {
        self.check_quorum_ns.max(self.heartbeat_ns.saturating_mul(2))
    }

    /// The effective value of `request_timeout_ns`.
    pub(crate) fn request_timeout(&self) -> u64 {
        at_least_if_default(self.request_timeout_ns, TIMEOUT_NS, self.three_round_trips())
    }

    /// The effective value of `transfer_timeout_ns`.
    pub(crate) fn transfer_timeout(&self) -> u64 {
        at_least_if_default(self.transfer_timeout_ns, TIMEOUT_NS, self.three_round_trips())
    }

    /// The effective value of `pending_after_loss_ns`.
    pub(crate) fn pending_after_loss(&self) -> u64 {
        at_least_if_default(self.pending_after_loss_ns, LONG_TIMEOUT_NS, self.three_elections())
    }

    /// The effective value of `snapshot_retry_ns`.
    pub(crate) fn snapshot_retry(&self) -> u64 {
        at_least_if_default(self.snapshot_retry_ns, LONG_TIMEOUT_NS, self.three_round_trips())
    }

    /// Three of the longest round trips that the group's settings allow for. The shortest election
    /// timeout is meant to span at least five.
    const fn three_round_trips(&self) -> u64 {
        (self.election_min_ns / 5).saturating_mul(3)
    }

    /// Three of the longest election timeouts.
    const fn three_elections(&self) -> u64 {
        self.election_max_ns.saturating_mul(3)
    }

    /// The newest protocol version that this release supports, and so the highest valid value of
    /// `Options::level`.
    pub const LEVEL_MAX: u8 = 1;

    /// Returns the replicated subset of these options as [`Settings`] of version 0, which a new
    /// group starts with.
    #[must_use]
    pub const fn settings(&self) -> Settings {
        Settings {
            version: 0,
            election_min_ns: self.election_min_ns,
            election_max_ns: self.election_max_ns,
            heartbeat_ns: self.heartbeat_ns,
            check_quorum_ns: self.check_quorum_ns,
            lease: self.lease,
            clock_error_ppm: self.clock_error_ppm,
            witness_after_data_copy: self.witness_after_data_copy,
            apply_queue_entries_max: self.apply_queue_entries_max,
            apply_queue_bytes_max: self.apply_queue_bytes_max,
        }
    }

    /// Overwrites shared options with the group's `settings`, cloning them only if a value differs.
    pub(crate) fn adopt_shared(this: &mut Arc<Self>, settings: &Settings) {
        if (Settings { version: settings.version, ..this.settings() }) != *settings {
            Arc::make_mut(this).adopt(settings);
        }
    }

    /// Overwrites the replicated fields of these options with `settings`.
    pub(crate) const fn adopt(&mut self, settings: &Settings) {
        self.election_min_ns = settings.election_min_ns;
        self.election_max_ns = settings.election_max_ns;
        self.heartbeat_ns = settings.heartbeat_ns;
        self.check_quorum_ns = settings.check_quorum_ns;
        self.lease = settings.lease;
        self.clock_error_ppm = settings.clock_error_ppm;
        self.witness_after_data_copy = settings.witness_after_data_copy;
        self.apply_queue_entries_max = settings.apply_queue_entries_max;
        self.apply_queue_bytes_max = settings.apply_queue_bytes_max;
    }

    /// Returns the name and value of every option for which 0 is reported as `OptionsError::Zero`.
    fn limits(&self) -> [(&'static str, u64); 22] {
        [
            ("inflight_messages_max", u64::from(self.inflight_messages_max)),
            ("inflight_bytes_max", self.inflight_bytes_max),
            ("append_entries_max", self.append_entries_max),
            ("append_bytes_max", self.append_bytes_max),
            ("persist_inflight_max", u64::from(self.persist_inflight_max)),
            ("apply_inflight_entries_max", self.apply_inflight_entries_max),
            ("apply_inflight_bytes_max", self.apply_inflight_bytes_max),
            ("tail_entries_max", self.tail_entries_max),
            ("tail_bytes_max", self.tail_bytes_max),
            ("entry_bytes_max", self.entry_bytes_max),
            ("proposals_max", self.proposals_max),
            ("reads_max", u64::from(self.reads_max)),
            ("term_runs_max", u64::from(self.term_runs_max)),
            ("apply_queue_entries_max", self.apply_queue_entries_max),
            ("apply_queue_bytes_max", self.apply_queue_bytes_max),
            ("deferred_max", u64::from(self.deferred_max)),
            ("deferred_bytes_max", self.deferred_bytes_max),
            ("batch_max", u64::from(self.batch_max)),
            ("snapshot_retry_ns", self.snapshot_retry_ns),
            ("snapshot_sends_max", u64::from(self.snapshot_sends_max)),
            ("transfer_timeout_ns", self.transfer_timeout_ns),
            ("request_timeout_ns", self.request_timeout_ns),
        ]
    }

    /// Checks that each option is in range and consistent with the others.
    ///
    /// # Errors
    /// Returns the first constraint that is violated.
    pub fn validate(&self) -> Result<(), OptionsError> {
        if let Some((name, _)) = self.limits().iter().find(|(_, value)| *value == 0) {
            return Err(OptionsError::Zero(name));
        }

        if self.election_min_ns > self.election_max_ns || self.election_max_ns >= ELECTION_LIMIT_NS
        {
            return Err(OptionsError::ElectionTimeout);
        }
        if self.heartbeat_ns == 0 || self.heartbeat_ns >= self.election_min_ns {
            return Err(OptionsError::Heartbeat);
        }
        if self.check_quorum_ns < self.election_min_ns {
            return Err(OptionsError::CheckQuorum);
        }

        if self.entry_bytes_max > self.tail_bytes_max {
            return Err(OptionsError::EntryAboveTail);
        }
        if self.append_entries_max > self.tail_entries_max {
            return Err(OptionsError::AppendAboveTail);
        }

        if self.priority > PRIORITY_MAX {
            return Err(OptionsError::Priority);
        }
        if self.clock_error_ppm >= CLOCK_ERROR_LIMIT_PPM {
            return Err(OptionsError::ClockError);
        }
        if self.lease && !self.check_quorum {
            return Err(OptionsError::LeaseWithoutCheckQuorum);
        }
        if self.level > Self::LEVEL_MAX {
            return Err(OptionsError::Level);
        }
        Ok(())
    }
}

/// Validation of settings, which uses the same rules as [`Options::validate`].
impl Settings {
    /// Decodes the payload of a settings entry. Returns `None` if it is invalid or in a newer
    /// format.
    pub(crate) fn of_entry(payload: &Bytes) -> Option<Self> {
        Self::decode(payload.clone()).ok().filter(Self::hold)
    }

    /// Returns whether these settings are consistent in themselves. A node follows such settings
    /// even if they conflict with its own options.
    pub(crate) fn hold(&self) -> bool {
        self.validate(&Options::default()).is_ok()
    }

    /// Checks that `options` would be valid with these settings applied.
    ///
    /// # Errors
    /// Returns the first constraint that is violated.
    pub fn validate(&self, options: &Options) -> Result<(), OptionsError> {
        let mut combined = options.clone();
        combined.adopt(self);
        combined.validate()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid_and_each_constraint_is_checked() {
        assert_eq!(Options::default().validate(), Ok(()));

        let error_after = |change: fn(&mut Options)| {
            let mut options = Options::default();
            change(&mut options);
            options.validate().unwrap_err()
        };
        assert_eq!(error_after(|o| o.heartbeat_ns = o.election_min_ns), OptionsError::Heartbeat);
        assert_eq!(error_after(|o| o.heartbeat_ns = 0), OptionsError::Heartbeat);
        assert_eq!(error_after(|o| o.election_max_ns = 1), OptionsError::ElectionTimeout);
        assert_eq!(error_after(|o| o.check_quorum_ns = 1), OptionsError::CheckQuorum);
        assert_eq!(error_after(|o| o.reads_max = 0), OptionsError::Zero("reads_max"));
        assert_eq!(error_after(|o| o.entry_bytes_max = u64::MAX), OptionsError::EntryAboveTail);
        assert_eq!(error_after(|o| o.append_entries_max = u64::MAX), OptionsError::AppendAboveTail);
        assert_eq!(error_after(|o| o.priority = 11), OptionsError::Priority);
        assert_eq!(error_after(|o| o.clock_error_ppm = 500_000), OptionsError::ClockError);
        let lease = |options: &mut Options| {
            options.lease = true;
            options.check_quorum = false;
        };
        assert_eq!(error_after(lease), OptionsError::LeaseWithoutCheckQuorum);
        assert_eq!(error_after(|o| o.level = Options::LEVEL_MAX + 1), OptionsError::Level);
    }

    #[test]
    fn inconsistent_settings_are_rejected() {
        let options = Options::default();
        let good = options.settings();
        assert_eq!(good.validate(&options), Ok(()));

        let bad = Settings { heartbeat_ns: good.election_min_ns, ..good };
        assert_eq!(bad.validate(&options), Err(OptionsError::Heartbeat));
        assert_eq!(Settings::of_entry(&good.encode()), Some(good));
        assert_eq!(Settings::of_entry(&bad.encode()), None);
    }
}
