//! The durable state of a node: what the driver stores, and what it passes in at boot (thesis
//! §3.8).
//!
//! A node's disk holds the hard state, the log and snapshots. The hard state is one small record
//! that is always replaced as a whole. At boot the driver supplies the hard state, the snapshot
//! metadata and a summary of the log, and the node rejects any combination that no crash could have
//! produced.

pub(crate) mod fetch;
pub(crate) mod recover;
pub(crate) mod write_queue;

use alloc::{boxed::Box, vec::Vec};
use core::{borrow::Borrow, fmt, ops::Deref};

use crate::{
    base::lazy::Lazy,
    log::{Entry, EntryKind, TermRun},
    membership::{configuration::Configuration, disks::Bindings},
    snapshot::meta::SnapshotMeta,
    types::{
        BootId, ClusterId, DiskId, GroupId, Incarnation, Instant, LogIndex, LogPosition, NodeId,
        Origin, RecoveryEpoch, Term,
    },
};

/// A node's persistent state apart from the log and snapshots: its identity, term, vote and
/// recovery information.
///
/// The driver creates it once for a new disk with [`HardState::new`]. Afterwards it stores each
/// version that a `Persist` carries, atomically and with all fields, and passes the newest to the
/// next boot.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct HardState {
    /// The cluster that the node belongs to, or 0 if it has not joined one yet.
    pub cluster: ClusterId,
    /// The Raft group that the node belongs to.
    pub group: GroupId,
    /// The id of the node.
    pub node: NodeId,
    /// The incarnation of this disk, which must be above 0. Use a new one whenever the node starts
    /// with an empty or different disk.
    pub incarnation: Incarnation,
    /// The recovery epoch, which identifies the group's latest forced recovery from a lost
    /// majority. Its number is 0 if there has been none.
    pub epoch: RecoveryEpoch,
    /// The current term, which never decreases.
    pub term: Term,
    /// The candidate that this node voted for in `term`. Once set, it does not change within the
    /// term.
    pub vote: Option<NodeId>,
    /// The duration of the longest vote promise that may still be running, in nanoseconds, or 0 for
    /// none. After a restart, the node grants no regular vote for this long.
    pub promise_ns: u64,
    /// The reason why the node is disabled, if it is.
    pub disabled: Option<DisableReason>,
    /// The disk watermark: a log position that was durable when this record was written. Truncation
    /// lowers it. If the log ends below it at boot, the disk has lost acknowledged entries and the
    /// node is quarantined.
    pub mark: LogPosition,
    /// Whether this node received its first configuration from a leader rather than by bootstrap.
    ///
    /// Such a node may be a former member with a wiped disk, which has forgotten its votes and
    /// acknowledgements. It therefore votes only if the configuration lists its current
    /// incarnation.
    pub joined: bool,
    /// Whether this node joined through a leader and has not caught up with a leader yet.
    ///
    /// Until then it does not vote, because the configurations that it has received so far may date
    /// from an earlier membership under the same incarnation.
    #[cfg_attr(feature = "serde", serde(default))]
    pub newcomer: bool,
    /// A position that was committed when this record was written. It lets a restarted node use the
    /// committed configuration and settings before it has contact with a leader.
    #[cfg_attr(feature = "serde", serde(default))]
    pub committed: LogPosition,
    /// The position of the newest configuration, settings or skip entry, not counting settings that
    /// were never changed. Boot fails if `Boot::marks` omits that entry.
    #[cfg_attr(feature = "serde", serde(default))]
    pub marker: LogPosition,
    /// The commit index as of which this node is known to have been removed from the group, or 0 if
    /// it is not known to be removed.
    #[cfg_attr(feature = "serde", serde(default))]
    pub removed: LogIndex,
    /// The approximate payload bytes applied since the newest snapshot, so that size-based snapshot
    /// triggers survive a restart.
    #[cfg_attr(feature = "serde", serde(default))]
    pub grown_bytes: u64,
    /// The indexes of the configuration, settings and skip entries that [`HardState::markers`]
    /// returns. Allocated lazily, because the list is empty in most groups.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) markers: Lazy<Vec<LogIndex>>,
    /// The id of this disk, which the node chooses before it stores its first term.
    #[cfg_attr(feature = "serde", serde(default))]
    pub disk: DiskId,
    /// The disks of the peers, which [`HardState::disk_of`] looks up.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) bindings: Bindings,
}

/// The reason why a node is disabled. It is stored in the hard state and survives restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum DisableReason {
    /// An operator disabled the node, giving this application-defined number.
    Operator(u64),
    /// The node encountered an entry that its release or configured protocol version
    /// (`Options::level`) does not support.
    UnsupportedEntry {
        /// The index of the entry.
        index: LogIndex,
        /// The numeric kind of the entry.
        kind: u8,
    },
    /// The group decided to skip an entry whose effects are already in this node's snapshot, so the
    /// node has diverged.
    SkipAfterApply {
        /// The index of the skipped entry.
        index: LogIndex,
    },
    /// The node's state can no longer be trusted, because it has diverged or its peers know another
    /// disk under its incarnation. It is quarantined, and must be removed and added again with a
    /// new incarnation.
    MustRejoin,
}

impl fmt::Display for DisableReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operator(number) => write!(f, "requested by an operator with code {number}"),
            Self::UnsupportedEntry { index, kind } => {
                write!(f, "entry {index} has kind {kind}, which this version does not support")
            }
            Self::SkipAfterApply { index } => {
                write!(f, "the group skips entry {index}, which this node has already applied")
            }
            Self::MustRejoin => {
                f.write_str("the disk was wiped or has diverged; remove the node, and add it with a new incarnation")
            }
        }
    }
}

impl HardState {
    /// Returns the indexes of the configuration, settings and skip entries between the newest
    /// snapshot and [`HardState::marker`], in ascending order. Boot fails if `Boot::marks` omits
    /// one of them. The list is empty if there are none or none are known.
    #[must_use]
    pub fn markers(&self) -> &[LogIndex] {
        &self.markers
    }

    /// Sets the indexes of the configuration, settings and skip entries that [`HardState::markers`]
    /// returns, for a driver that restores the hard state from its own storage format.
    pub fn set_markers(&mut self, markers: Vec<LogIndex>) {
        self.markers.set(markers);
    }

    /// Creates the hard state of a new disk, with term 0 and no vote. Use cluster id 0 for a node
    /// that will be bootstrapped or will join an existing group.
    #[must_use]
    pub const fn new(
        cluster: ClusterId,
        group: GroupId,
        node: NodeId,
        incarnation: Incarnation,
    ) -> Self {
        Self {
            cluster,
            group,
            node,
            incarnation,
            epoch: RecoveryEpoch { number: 0, plan_id: 0 },
            term: Term::ZERO,
            vote: None,
            promise_ns: 0,
            disabled: None,
            mark: LogPosition::ZERO,
            joined: false,
            newcomer: false,
            committed: LogPosition::ZERO,
            marker: LogPosition::ZERO,
            removed: LogIndex::ZERO,
            grown_bytes: 0,
            markers: Lazy::new(),
            disk: DiskId::NONE,
            bindings: Bindings::new(),
        }
    }

    /// Returns the disk to which this node has bound an incarnation of the peer `node`, or `None`
    /// if it has not learned of one. The node refuses any new disk under a bound incarnation.
    #[must_use]
    pub fn disk_of(&self, node: NodeId, incarnation: Incarnation) -> Option<DiskId> {
        self.bindings.get(node, incarnation)
    }

    /// Gives this disk an id if it has none: `new` if it has never been used.
    ///
    /// That needs no write of its own. A new disk stores the id with its first term, before which
    /// no peer binds it, and a used disk gets the same id at every boot.
    pub(crate) fn name_disk(&mut self, new: DiskId) {
        if self.disk == DiskId::NONE {
            self.disk = if self.term == Term::ZERO { new } else { DiskId::INHERITED };
        }
    }

    /// Gives a new disk its final id. Call this before each rise of the term.
    pub(crate) fn settle_disk(&mut self, now: Instant) {
        if self.term == Term::ZERO {
            self.disk = self.disk.at_first_term(now);
        }
    }

    /// Returns whether `configuration` denies this disk its vote: it lists a different incarnation,
    /// or lists the node as a voter without one although this disk may be a replacement
    /// ([`HardState::joined`]).
    pub(crate) fn is_excluded_by(&self, configuration: &Configuration) -> bool {
        match configuration.incarnation(self.node) {
            Incarnation::NONE => self.joined && configuration.is_voter(self.node),
            listed => listed != self.incarnation,
        }
    }

    /// Returns the cluster, group and recovery epoch that snapshots sent from this disk carry, so
    /// that the receiver can check their origin.
    pub(crate) const fn origin(&self) -> Origin {
        Origin { cluster: self.cluster, group: self.group, epoch: self.epoch }
    }
}

/// The durable state from which `Node::boot` starts a node.
///
/// It contains a summary of the log instead of the entries, which the node reads later as needed.
/// `driver::Journal::boot`, `driver::MemoryLog::boot` and [`Boot::from_log`] compute that summary.
/// Its [fields](BootState) can be read but not assigned, because a node cannot detect every wrong
/// value.
///
/// # Examples
///
/// ```
/// use raft_core::{Boot, BootId, ClusterId, GroupId, HardState, Incarnation};
/// use raft_core::{Instant, Membership, Node, NodeId, Options};
///
/// // A new node that waits to be bootstrapped or added to a group.
/// let hard_state = HardState::new(ClusterId(0), GroupId(1), NodeId(4), Incarnation(1));
/// let boot = Boot::blank(BootId(1), 42, hard_state);
/// let node = Node::boot(Options::default(), boot, Instant(0))?;
/// assert_eq!(node.membership(), Membership::Blank);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct Boot(pub(crate) BootState);

impl Deref for Boot {
    type Target = BootState;

    fn deref(&self) -> &BootState {
        &self.0
    }
}

#[cfg(test)]
impl core::ops::DerefMut for Boot {
    fn deref_mut(&mut self) -> &mut BootState {
        &mut self.0
    }
}

/// The contents of a [`Boot`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct BootState {
    /// An id that has never been used for this disk, such as a durable counter or 64 random bits.
    /// The node cannot detect reuse, and could then accept reports meant for an earlier boot.
    pub boot_id: BootId,
    /// The seed for randomized election timeouts. Use a different one for each node and group, or
    /// split votes become more frequent. A random one is best, because a new disk also derives its
    /// [`DiskId`] from it.
    pub seed: u64,
    /// The newest hard state on disk. Never substitute an older one.
    pub hard_state: HardState,
    /// The disk's initial configuration, as given to [`Boot::new`], or an empty configuration. It
    /// is ignored if there is a snapshot.
    pub configuration: Configuration,
    /// The metadata of the newest intact snapshot, if there is one.
    pub snapshot: Option<Box<SnapshotMeta>>,
    /// Every entry after the snapshot for which [`EntryKind::is_mark`] is true, in log order.
    ///
    /// The [`EntryKind::SKIP`] entries that the snapshot covers but the log still holds are included
    /// too, because the node could otherwise send a skipped command to a lagging peer.
    pub marks: Vec<(LogPosition, Entry)>,
    /// The first index of the log on disk. It must be 1, or at most one above the snapshot's index.
    pub first: LogIndex,
    /// The last index of the log on disk, or `first - 1` for an empty log.
    pub last: LogIndex,
    /// The first index of each term in the log, in ascending order.
    pub terms: Vec<TermRun>,
    /// The index up to which the state machine already reflects the log. For an in-memory state
    /// machine, this is the index of the snapshot that it was loaded from, or 0.
    ///
    /// A wrong value makes commands run twice or never. If it is below the snapshot's index, the
    /// node first emits `Output::InstallSnapshot`.
    pub applied: LogIndex,
    /// The replicated timestamp of the last log entry. For an empty log, this is the snapshot's
    /// timestamp, or 0.
    pub last_stamp: u64,
    /// The highest index of an entry for which [`EntryKind::is_stub`] is true, or 0 if there is
    /// none.
    pub stubs: LogIndex,
    /// The label of the last log entry, or `None` if the driver has not looked it up. In that case
    /// [`crate::Node::last_label`] is unknown at first, and the node reads the entry before it
    /// campaigns.
    pub last_label: Option<u64>,
    /// The indexes between the snapshot and `applied` that the state machine was told to skip
    /// ([`crate::Apply::skipped`]). Empty for an in-memory state machine.
    pub skipped: Vec<LogIndex>,
    /// Whether the disk gets no [`DiskId`], like a disk of 0.2.0. Only tests can set this.
    #[cfg_attr(feature = "serde", serde(default))]
    pub omits_disk_id: bool,
}

impl Boot {
    /// Creates the boot state for an empty log with the initial members `configuration`.
    ///
    /// This starts a group without `Node::bootstrap`, and is intended for tests. Every member must
    /// be given the same configuration and cluster id. Differing configurations are not detected
    /// and can lead to two leaders.
    #[must_use]
    pub const fn new(
        boot_id: BootId,
        seed: u64,
        hard_state: HardState,
        configuration: Configuration,
    ) -> Self {
        Self(BootState {
            boot_id,
            seed,
            hard_state,
            configuration,
            snapshot: None,
            marks: Vec::new(),
            first: LogIndex(1),
            last: LogIndex::ZERO,
            terms: Vec::new(),
            applied: LogIndex::ZERO,
            last_stamp: 0,
            stubs: LogIndex::ZERO,
            last_label: Some(0),
            skipped: Vec::new(),
            omits_disk_id: false,
        })
    }

    /// Creates the boot state by scanning `log`, which must yield all entries on disk in order.
    /// Only the payloads of configuration, settings and skip entries are kept.
    ///
    /// This is for a store with a log format of its own. The arguments are described at the fields
    /// of [`BootState`], and [`choose_snapshot`](crate::choose_snapshot) selects the `snapshot`.
    ///
    /// The result is complete for an in-memory state machine that was loaded from `snapshot`. For a
    /// persistent state machine, add [`Boot::with_applied`] and [`Boot::with_skipped`].
    #[must_use]
    pub fn from_log<E: Borrow<Entry>>(
        boot_id: BootId,
        seed: u64,
        hard_state: HardState,
        configuration: Configuration,
        snapshot: Option<SnapshotMeta>,
        log: impl IntoIterator<Item = (LogPosition, E)>,
    ) -> Self {
        let mut boot = Self::new(boot_id, seed, hard_state, configuration);
        let covered = snapshot.as_ref().map_or(LogIndex::ZERO, |meta| meta.index());
        if let Some(meta) = snapshot {
            boot.0.first = covered.next();
            boot.0.last = covered;
            boot.0.applied = covered;
            boot.0.last_stamp = meta.stamp;
            boot.0.last_label = Some(meta.label);
            boot.0.snapshot = Some(Box::new(meta));
        }

        for (position, entry) in log {
            let LogPosition { term, index } = position;
            let entry = entry.borrow();
            if boot.terms.last().is_none_or(|run| run.term != term) {
                boot.0.terms.push(TermRun { first: index, term });
            }
            if (index > covered && entry.kind.is_mark()) || entry.kind == EntryKind::SKIP {
                boot.0.marks.push((position, entry.clone()));
            }
            if entry.kind.is_known_stub() {
                boot.0.stubs = index;
            }
            boot.0.last = index;
            boot.0.last_stamp = entry.stamp;
            boot.0.last_label = Some(entry.label);
        }

        boot.0.first = boot.terms.first().map_or(boot.first, |run| run.first);
        boot
    }

    /// Creates the boot state for an empty disk that belongs to no group. The node stays passive
    /// until it is bootstrapped or a leader adds it to a group.
    #[must_use]
    pub fn blank(boot_id: BootId, seed: u64, hard_state: HardState) -> Self {
        Self::new(boot_id, seed, hard_state, Configuration::default())
    }

    /// Sets the index up to which a persistent state machine has durably applied the log.
    #[must_use]
    pub const fn with_applied(mut self, applied: LogIndex) -> Self {
        self.0.applied = applied;
        self
    }

    /// Sets the indexes that a persistent state machine was told to skip.
    #[must_use]
    pub fn with_skipped(mut self, skipped: Vec<LogIndex>) -> Self {
        self.0.skipped = skipped;
        self
    }

    /// Returns the fields for assignment, so that a test can describe a disk wrongly. This needs the
    /// feature `tamper`, which a driver must not enable.
    #[cfg(feature = "tamper")]
    pub const fn tamper(&mut self) -> &mut BootState {
        &mut self.0
    }
}
