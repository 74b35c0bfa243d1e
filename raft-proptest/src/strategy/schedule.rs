//! Strategies for complete simulator runs, each identified by a profile, a seed and the disabled
//! fault axes.
//!
//! The simulator derives a fault plan and a schedule from the seed, so this module generates only
//! the seed and the axes to disable. Shrinking disables one kind of fault after another and leaves
//! the rest of the run unchanged.

use proptest::prelude::*;
use raft_sim::{
    random::token::SeedToken,
    schedule::{
        Schedule,
        axes::AxisFilter,
        plan::{AxisId, Plan},
        swarm,
    },
};

/// The parameters that identify one simulator run: a fault profile, a seed and the kinds of fault
/// that are disabled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunChoice {
    /// The name of the fault profile.
    pub profile: &'static str,
    /// The seed of the run.
    pub seed: u64,
    /// The kinds of fault, such as message loss or power loss, that are disabled regardless of the
    /// seed.
    pub without: Vec<AxisId>,
}

impl RunChoice {
    /// Returns the fault plan of this run.
    ///
    /// # Errors
    /// Returns an error if the profile name is unknown.
    pub fn plan(&self) -> Result<Plan, swarm::UnknownProfile> {
        let axes = AxisFilter { only: Vec::new(), without: self.without.clone() };
        swarm::plan_with(self.profile, self.seed, &axes)
    }

    /// Returns the schedule of this run for the Raft implementation named `system`.
    ///
    /// # Errors
    /// Returns an error if the profile name is unknown.
    pub fn schedule(&self, system: &str) -> Result<Schedule, swarm::UnknownProfile> {
        Ok(swarm::schedule(self.plan()?, self.seed, system))
    }

    /// Returns the shell command that reproduces this run on the Raft implementation named
    /// `system`.
    #[must_use]
    pub fn command(&self, system: &str) -> String {
        let token = SeedToken { profile: self.profile.to_owned(), seed: self.seed };
        let mut line =
            format!("cargo run --release -p raft-sim -- run --seed {token} --system {system}");
        if !self.without.is_empty() {
            let names: Vec<&str> = self.without.iter().map(|axis| axis.name()).collect();
            line.push_str(" --without ");
            line.push_str(&names.join(","));
        }
        line
    }
}

/// Generates a simulator run of `profile` with a random seed and a random set of enabled fault
/// kinds. Shrinking disables fault kinds and keeps the seed.
pub fn run_choice(profile: &'static str) -> impl Strategy<Value = RunChoice> {
    let enabled = proptest::collection::vec(any::<bool>(), AxisId::ALL.len());
    (any::<u64>().no_shrink(), enabled).prop_map(move |(seed, enabled)| {
        let disabled = AxisId::ALL.iter().zip(enabled).filter(|(_, enabled)| !enabled);
        RunChoice { profile, seed, without: disabled.map(|(axis, _)| *axis).collect() }
    })
}
