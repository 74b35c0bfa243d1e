//! The server side of an engine: its replicas, its data directory, and its peers and clients.
//!
//! Each module is a part that owns its state, and gets everything else as arguments. Only
//! `coordinator` knows all parts, and passes events between them. The files in this directory run one
//! replica of any group, and give it the disk and the network that all replicas share.

mod clocks;
mod connections;
mod coordinator;
mod disk;
mod groups;
mod lifecycle;
mod monitoring;
mod outbox;
mod read_ahead;
mod repair;
mod replica;
mod saves;
mod services;

pub use self::{clocks::WallClock, groups::UnopenedMachine};
pub(super) use self::{
    coordinator::Host,
    groups::NamedGroups,
    lifecycle::{join_check::Finding, role_assignment::Claim},
};
pub(crate) use self::{groups::NewReplica, lifecycle::replaced_clusters::Replaced};
#[cfg(feature = "io")]
pub(crate) use self::{
    groups::{GroupRecord, name_of_group, recorded_for_group},
    lifecycle::host_record::{recorded_addresses, recorded_incarnations, recorded_types},
};
