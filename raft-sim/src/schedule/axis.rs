//! The fault axes: the kinds of fault that a plan switches on and off, and that reports count.

macro_rules! axes {
    (
        frozen { $($(#[$doc:meta])* $variant:ident => $name:literal,)+ }
        added { $($(#[doc = $added_doc:literal])* $(#[cfg($cfg:meta)])? $added:ident => $added_name:literal,)* }
    ) => {
        /// The axes of trouble a plan can switch on.
        ///
        /// This enum never gains a variant. [`AxisId`] also contains the newer axes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Axis { $($(#[$doc])* $variant),+ }

        impl Axis {
            /// All axes, in the order of reports.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];
            /// Name in flags and reports.
            #[must_use]
            pub const fn name(self) -> &'static str { match self { $(Self::$variant => $name),+ } }
        }

        /// A fault axis, including the axes that are newer than [`Axis`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum AxisId {
            $($(#[$doc])* $variant,)+
            $($(#[doc = $added_doc])* $(#[cfg($cfg)])? $added,)*
        }

        impl AxisId {
            /// All axes, in the order of reports. The list starts with the axes of [`Axis::ALL`].
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+ $($(#[cfg($cfg)])? Self::$added,)*];

            /// Returns the name of this axis in flags, plans and reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                    $($(#[cfg($cfg)])? Self::$added => $added_name,)*
                }
            }
        }

        impl From<Axis> for AxisId {
            fn from(axis: Axis) -> Self {
                match axis { $(Axis::$variant => Self::$variant),+ }
            }
        }
    };
}

axes! {
    frozen {
        /// Messages are lost.
        Loss => "loss",
        /// Messages are delivered more than once, some copies late.
        Duplicate => "duplicate",
        /// One-way delays beyond the base.
        Delay => "delay",
        /// Single messages are held for a long time.
        Hold => "hold",
        /// A link stops and later delivers what it kept.
        Clog => "clog",
        /// The network splits.
        Partition => "partition",
        /// A process is killed; its disk keeps all that was written.
        Crash => "crash",
        /// Power loss: what was not synced may be gone.
        PowerLoss => "power-loss",
        /// All nodes lose power at once.
        ClusterPowerLoss => "cluster-power-loss",
        /// A process stands still and then catches up.
        Pause => "pause",
        /// Clocks run fast or slow.
        Drift => "drift",
        /// Disks take time, and stall.
        DiskLatency => "disk-latency",
        /// Writes complete out of order.
        DiskReorder => "disk-reorder",
        /// One node's disk and apply are slow throughout.
        SlowNode => "slow-node",
        /// Snapshots are taken often; taking and sending one may fail.
        Snapshots => "snapshots",
        /// Members are added, removed, promoted and demoted; settings change.
        Membership => "membership",
        /// Leadership is handed over, given up, and asked for.
        Leadership => "leadership",
        /// Nodes are of different protocol levels, and change them one by one.
        MixedVersions => "mixed-versions",
        /// A command makes every machine fail, and the cluster must agree to pass over it.
        Poison => "poison",
        /// A disk is lost for good, and its node replaced by a new life.
        Replace => "replace",
        /// A majority is lost, and an operator has the survivors go on without it.
        Recovery => "recovery",
        /// Writes come with priorities, deadlines and labels, and meet narrow limits.
        Admission => "admission",
        /// Snapshots are taken on request and by the growth of the log, and sent one by one.
        SnapshotPolicy => "snapshot-policy",
        /// Stores fill up and take no new requests for a while, and writes fail.
        StorePressure => "store-pressure",
        /// Transports say that a peer cannot be reached, rightly or wrongly.
        Unreachable => "unreachable",
        /// Operators take single nodes out of service and put them back, or shut them down.
        Disable => "disable",
        /// Changes of membership state what they expect, or are forced; witnesses wait for data.
        ConditionalChanges => "conditional-changes",
        /// A group is founded on empty disks, one after the other, and forked from each in the end.
        Founding => "founding",
    }
    // Append new axes here. The documentation of `generate` lists the other steps.
    added {
        /// Switches on `PlanExtension::example`, so that tests can follow a new axis.
        #[cfg(test)]
        Example => "example",
    }
}

impl AxisId {
    /// Returns this axis as an [`Axis`], or `None` if it is newer than that enum.
    #[must_use]
    pub fn as_axis(self) -> Option<Axis> {
        Axis::ALL.get(self as usize).copied()
    }

    /// Whether traces and reports list this axis. A newer axis is listed only if it was `used`, so
    /// that adding an axis does not change the files of runs without it.
    pub(crate) fn is_listed(self, used: bool) -> bool {
        used || self.as_axis().is_some()
    }
}

impl Axis {
    /// Once in how many plans it is drawn by itself, if not in every second one: it changes what a
    /// run is about.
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

    /// The axes of [`Axis::ALL`] that are not rare; they come first.
    #[must_use]
    pub fn common() -> &'static [Self] {
        let count = Self::ALL.iter().take_while(|axis| axis.rare().is_none()).count();
        &Self::ALL[..count]
    }
}
