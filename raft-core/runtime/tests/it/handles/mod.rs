//! Tests of the handles, against servers with real files.

mod admin;
mod all_groups;
mod automatic_comparison;
mod callbacks;
mod calls;
mod catalogue;
mod cluster;
mod comparison;
mod crowding;
mod front;
mod group_recovery;
mod groups;
mod hosts;
mod joining;
mod lost_replicas;
mod machine_types;
mod matrix;
mod older_clusters;
mod owners;
mod recovery;
mod removals;
mod shrinking;
mod timers;
mod upgrades;
mod upkeep;
mod walkthroughs;
