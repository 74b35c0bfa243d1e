//! The fault axes: the kinds of fault that a plan switches on and off, and that reports count.

macro_rules! axes {
    ($($(#[$doc:meta])* $variant:ident => $name:literal,)+) => {
        /// A kind of fault that can be enabled in a simulated run, such as message loss or power
        /// loss.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum AxisId { $($(#[$doc])* $variant,)+ }

        impl AxisId {
            /// All kinds of fault, in the order used by reports.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// Returns the name of this kind of fault in command-line flags, saved runs and
            /// reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }
        }
    };
}

axes! {
    /// Messages are dropped.
    Loss => "loss",
    /// Messages are duplicated, and some duplicates arrive late.
    Duplicate => "duplicate",
    /// Messages have longer and more variable delays than the baseline.
    Delay => "delay",
    /// Individual messages are delayed for a long time.
    Hold => "hold",
    /// A link holds all its messages back and delivers them later.
    Clog => "clog",
    /// The network is partitioned.
    Partition => "partition",
    /// A process is killed. Its disk keeps every write that was submitted.
    Crash => "crash",
    /// A node loses power, so writes that were not yet durable may be lost.
    PowerLoss => "power-loss",
    /// All nodes lose power simultaneously.
    ClusterPowerLoss => "cluster-power-loss",
    /// A process is paused, and handles its delayed inputs when it resumes.
    Pause => "pause",
    /// Clocks run fast or slow.
    Drift => "drift",
    /// Disk operations have latency and occasionally stall.
    DiskLatency => "disk-latency",
    /// Disk writes complete out of order.
    DiskReorder => "disk-reorder",
    /// One node's disk and state machine are slow for the whole run.
    SlowNode => "slow-node",
    /// Snapshots are taken frequently, and taking or sending one may fail.
    Snapshots => "snapshots",
    /// Operators add, remove, promote and demote members, and change the group's settings.
    Membership => "membership",
    /// Operators transfer leadership, make leaders step down and trigger elections.
    Leadership => "leadership",
    /// Nodes run different protocol versions, and are upgraded or downgraded one at a time.
    MixedVersions => "mixed-versions",
    /// A command makes every state machine fail, and the cluster must agree to skip it.
    Poison => "poison",
    /// A disk is lost permanently, and its node is replaced by a new incarnation.
    Replace => "replace",
    /// A majority is lost, and an operator performs an unsafe recovery with the survivors.
    Recovery => "recovery",
    /// Writes have priorities, deadlines and sequence numbers (labels), and nodes have tight
    /// limits on the requests that they accept.
    Admission => "admission",
    /// Snapshots are also triggered by operators and by log growth, and concurrent transfers
    /// are limited.
    SnapshotPolicy => "snapshot-policy",
    /// Stores fill up and reject new requests for a while, and disk writes fail.
    StorePressure => "store-pressure",
    /// The transport reports a peer as unreachable, sometimes wrongly.
    Unreachable => "unreachable",
    /// Operators disable and re-enable individual nodes, or shut them down.
    Disable => "disable",
    /// Membership changes have preconditions or are forced, and witnesses may receive an entry
    /// only after its data is replicated.
    ConditionalChanges => "conditional-changes",
    /// The group is bootstrapped node by node on empty disks, and each disk is forked into a
    /// new group at the end.
    Founding => "founding",
    // The remaining kinds are those of the system `runtime`.
    /// Connections of the runtime are reset, half-open, silently dead or limited in bandwidth.
    Connections => "connections",
    /// Client processes of the runtime are killed or partitioned.
    ClientFaults => "client-faults",
    /// Operators restart and move servers of the runtime, take and restore backups, and raise
    /// the version.
    Operations => "operations",
    /// Files of the runtime are corrupted, truncated, deleted or replaced by older versions.
    Corruption => "corruption",
}

impl AxisId {
    /// The kinds of fault that bare nodes can suffer. A seed chooses among these, whereas the profile
    /// and the theme enable the others.
    pub const OF_NODES: &'static [Self] = Self::ALL.split_at(Self::Connections as usize).0;

    /// Returns whether only the system `runtime` has this kind of fault.
    #[doc(hidden)]
    pub const fn is_of_runtime(self) -> bool {
        self as usize >= Self::OF_NODES.len()
    }

    /// Whether traces and reports list this axis. An axis of the runtime is listed only if it was
    /// `used`, because it means nothing to other systems.
    #[doc(hidden)]
    pub const fn is_listed(self, used: bool) -> bool {
        used || !self.is_of_runtime()
    }

    /// Returns `Some(n)` for a rare axis, which is enabled in one plan out of `n` because it
    /// dominates a run. Returns `None` for an axis of the runtime, and for a common axis, which is
    /// enabled in about half of all plans.
    #[must_use]
    pub const fn rare(self) -> Option<u64> {
        match self {
            Self::MixedVersions | Self::Poison => Some(16),
            Self::Replace | Self::Recovery => Some(32),
            Self::Admission | Self::StorePressure => Some(8),
            Self::Unreachable | Self::Disable => Some(12),
            Self::SnapshotPolicy | Self::ConditionalChanges | Self::Founding => Some(16),
            _ => None,
        }
    }

    /// Returns the kinds of fault that are each enabled in about half of all runs, as opposed to
    /// the rare ones. They form a prefix of [`AxisId::ALL`].
    #[must_use]
    pub fn common() -> &'static [Self] {
        let count = Self::ALL.iter().take_while(|axis| axis.rare().is_none()).count();
        &Self::ALL[..count]
    }
}
