//! Profiles: the named families of runs that seeds are generated from.

use core::{fmt, str::FromStr};

use crate::schedule::plan::AxisId;

/// Identifies a profile. Later releases add profiles, but never change an existing one.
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
}

impl ProfileId {
    /// All profiles.
    pub const ALL: &'static [Self] =
        &[Self::Smoke, Self::Default, Self::Deep, Self::Soak, Self::Calm, Self::Harsh];

    /// Returns the name and the run length of this profile.
    #[must_use]
    pub const fn profile(self) -> &'static Profile {
        &PROFILES[self as usize]
    }

    /// Returns the name of this profile in `--profile` and in seed tokens.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.profile().name
    }

    /// Returns the axes newer than [`Axis`](crate::schedule::plan::Axis) that are on in this profile.
    pub(super) const fn added_axes(self) -> &'static [AxisId] {
        match self {
            // Seed tokens of these profiles are in circulation, so this list stays empty.
            Self::Smoke | Self::Default | Self::Deep | Self::Soak | Self::Calm | Self::Harsh => &[],
        }
    }
}

impl FromStr for ProfileId {
    type Err = UnknownProfile;

    fn from_str(name: &str) -> Result<Self, UnknownProfile> {
        let found = Self::ALL.iter().copied().find(|id| id.name() == name);
        found.ok_or_else(|| UnknownProfile(name.to_owned()))
    }
}

/// A profile: how long runs are, and from which strata.
///
/// This struct never gains a field. Newer properties are methods of [`ProfileId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Name for `--profile` and tokens.
    pub name: &'static str,
    /// One line for people.
    pub about: &'static str,
    /// Client operations of a run.
    pub ops: u32,
    /// Chaos lasts at most this many election timeouts.
    pub chaos_elections: u64,
    /// Events after which a run is given up as inconclusive.
    pub events_max: u64,
    /// Whether only the calm stratum is drawn.
    pub calm: bool,
}

/// All profiles, in the order of [`ProfileId::ALL`].
pub const PROFILES: &[Profile] = &[
    Profile {
        name: "smoke",
        about: "short runs for tests",
        ops: 60,
        chaos_elections: 60,
        events_max: 100_000,
        calm: false,
    },
    Profile {
        name: "default",
        about: "400 operations per run, with a random subset of the faults",
        ops: 400,
        chaos_elections: 250,
        events_max: 300_000,
        calm: false,
    },
    Profile {
        name: "deep",
        about: "5,000 operations per run",
        ops: 5_000,
        chaos_elections: 3_000,
        events_max: 4_000_000,
        calm: false,
    },
    Profile {
        name: "soak",
        about: "50,000 operations per run, for overnight testing",
        ops: 50_000,
        chaos_elections: 30_000,
        events_max: 40_000_000,
        calm: false,
    },
    Profile {
        name: "calm",
        about: "no faults at all: every operation must succeed",
        ops: 400,
        chaos_elections: 250,
        events_max: 300_000,
        calm: true,
    },
    Profile {
        name: "harsh",
        about: "faults at critical moments, with all optional checks enabled",
        ops: 200,
        chaos_elections: 200,
        events_max: 300_000,
        calm: false,
    },
];

/// There is no profile of this name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownProfile(pub String);

impl fmt::Display for UnknownProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known: Vec<&str> = PROFILES.iter().map(|profile| profile.name).collect();
        write!(f, "unknown profile {:?}; use one of: {}", self.0, known.join(", "))
    }
}

impl core::error::Error for UnknownProfile {}

/// The profile of this name.
///
/// # Errors
/// Names the known ones.
pub fn profile(name: &str) -> Result<&'static Profile, UnknownProfile> {
    name.parse().map(ProfileId::profile)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_profile_has_the_id_of_its_name() {
        let ids: Vec<String> = ProfileId::ALL.iter().map(|id| format!("{id:?}")).collect();
        let names: Vec<&str> = PROFILES.iter().map(|profile| profile.name).collect();
        assert_eq!(ids.concat().to_lowercase(), names.concat().replace('-', ""));
        for (id, name) in ProfileId::ALL.iter().zip(names) {
            assert_eq!(name.parse(), Ok(*id));
        }
    }
}
