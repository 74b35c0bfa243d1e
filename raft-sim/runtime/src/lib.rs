//! The system `runtime` of `raft-sim`, and its [`Cluster`].
//!
//! This package is internal to `raft-sim`, which re-exports its public items with the feature
//! `runtime`. Depend on `raft-sim` instead.

pub mod runtime;

// The simulator's packages all name the engine's modules by the same paths.
use raft_sim_engine::{
    digest, escape, evidence, fault, oracle, outcome, process, random, schedule, system, tape,
    units, workload, world,
};
pub use runtime::cluster::{Cluster, ClusterBuilder, NamedGroups};
