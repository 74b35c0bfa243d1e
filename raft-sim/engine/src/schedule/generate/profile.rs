//! Profiles: the named families of runs that seeds are generated from.

use core::{fmt, str::FromStr};

use crate::schedule::plan::AxisId;

/// A profile: a named preset that determines the length of runs and their mix of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ProfileId {
    /// Short runs for tests.
    Smoke,
    /// Runs of 400 operations with a random subset of the faults.
    Default,
    /// Runs of 5,000 operations.
    Deep,
    /// Runs of 50,000 operations.
    Soak,
    /// Runs without faults.
    Calm,
    /// Runs with faults at critical moments and all optional checks.
    Harsh,
    /// Short `harsh` runs with the faults that only the system `runtime` has.
    Runtime,
    /// Runs like those of `runtime`, in which files are also corrupted.
    Corruption,
    /// Runs like those of `runtime`, with several named groups on each host.
    Groups,
    /// Runs like those of `groups`, in which files are also corrupted.
    GroupsCorruption,
    /// Short runs that focus on one part of Raft, and some runs of `default`.
    Mixed,
    /// Runs like those of `mixed`, with the faults and checks of `harsh`.
    MixedHarsh,
    /// Runs like those of `mixed`, with the faults of `runtime`, corruption and named groups.
    MixedRuntime,
    /// Short runs for a user's driver, with many crashes in the middle of disk work.
    Driver,
}

impl ProfileId {
    /// All available profiles.
    pub const ALL: &'static [Self] = &[
        Self::Smoke,
        Self::Default,
        Self::Deep,
        Self::Soak,
        Self::Calm,
        Self::Harsh,
        Self::Runtime,
        Self::Corruption,
        Self::Groups,
        Self::GroupsCorruption,
        Self::Mixed,
        Self::MixedHarsh,
        Self::MixedRuntime,
        Self::Driver,
    ];

    /// Returns the name of this profile in `--profile` and in seed tokens.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Smoke => "smoke",
            Self::Default => "default",
            Self::Deep => "deep",
            Self::Soak => "soak",
            Self::Calm => "calm",
            Self::Harsh => "harsh",
            Self::Runtime => "runtime",
            Self::Corruption => "corruption",
            Self::Groups => "groups",
            Self::GroupsCorruption => "groups-corruption",
            Self::Mixed => "mixed",
            Self::MixedHarsh => "mixed-harsh",
            Self::MixedRuntime => "mixed-runtime",
            Self::Driver => "driver",
        }
    }

    /// Returns the length of this profile's runs.
    pub(super) const fn length(self) -> RunLength {
        match self {
            Self::Smoke => RunLength { ops: 60, chaos_elections: 60, events_max: 100_000 },
            Self::Default | Self::Calm | Self::Mixed => {
                RunLength { ops: 400, chaos_elections: 250, events_max: 300_000 }
            }
            Self::Deep => RunLength { ops: 5_000, chaos_elections: 3_000, events_max: 4_000_000 },
            Self::Soak => {
                RunLength { ops: 50_000, chaos_elections: 30_000, events_max: 40_000_000 }
            }
            Self::Harsh | Self::MixedHarsh => {
                RunLength { ops: 200, chaos_elections: 200, events_max: 300_000 }
            }
            Self::Runtime | Self::Corruption => {
                RunLength { ops: 80, chaos_elections: 80, events_max: 300_000 }
            }
            Self::Groups | Self::GroupsCorruption => {
                RunLength { ops: 60, chaos_elections: 100, events_max: 600_000 }
            }
            Self::MixedRuntime => RunLength { ops: 80, chaos_elections: 80, events_max: 600_000 },
            Self::Driver => RunLength { ops: 100, chaos_elections: 50, events_max: 300_000 },
        }
    }

    /// Returns the kinds of fault of the runtime that this profile enables.
    pub(super) const fn added_axes(self) -> &'static [AxisId] {
        match self {
            Self::Smoke | Self::Default | Self::Deep | Self::Soak | Self::Calm | Self::Harsh => &[],
            Self::Mixed | Self::MixedHarsh | Self::Driver => &[],
            Self::Runtime | Self::Groups | Self::MixedRuntime => {
                &[AxisId::Connections, AxisId::ClientFaults, AxisId::Operations]
            }
            Self::Corruption | Self::GroupsCorruption => {
                &[AxisId::Connections, AxisId::Operations, AxisId::Corruption]
            }
        }
    }

    /// Returns whether this profile is for the system `runtime`.
    pub(super) const fn is_for_runtime(self) -> bool {
        matches!(
            self,
            Self::Runtime
                | Self::Corruption
                | Self::Groups
                | Self::GroupsCorruption
                | Self::MixedRuntime
        )
    }

    /// Returns whether this profile has all faults of the `harsh` profile.
    pub(super) const fn is_harsh(self) -> bool {
        matches!(self, Self::Harsh | Self::MixedHarsh) || self.is_for_runtime()
    }
}

impl FromStr for ProfileId {
    type Err = UnknownProfile;

    fn from_str(name: &str) -> Result<Self, UnknownProfile> {
        let found = Self::ALL.iter().copied().find(|id| id.name() == name);
        found.ok_or_else(|| UnknownProfile(name.to_owned()))
    }
}

/// The length of a profile's runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunLength {
    /// The number of client operations in a run. A focused plan may have another number.
    pub(super) ops: u32,
    /// The maximum duration of the fault phase, in election timeouts.
    pub(super) chaos_elections: u64,
    /// The number of events after which a run ends as inconclusive.
    pub(super) events_max: u64,
}

/// The error returned when no profile has the given name. Its message lists the valid names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownProfile(pub String);

impl fmt::Display for UnknownProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known: Vec<&str> = ProfileId::ALL.iter().map(|profile| profile.name()).collect();
        write!(f, "unknown profile {:?}; use one of: {}", self.0, known.join(", "))
    }
}

impl core::error::Error for UnknownProfile {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_profile_parses_from_its_name() {
        for id in ProfileId::ALL {
            assert_eq!(format!("{id:?}").to_lowercase(), id.name().replace('-', ""));
            assert_eq!(id.name().parse(), Ok(*id));
        }
    }
}
