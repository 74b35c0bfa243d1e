//! The server side of an engine: its replicas, its data directory, and its peers and clients.
//!
//! Each module is a part that owns its state, and gets everything else as arguments. Only
//! `coordinator` knows all parts, and passes events between them.

mod access;
mod addresses;
mod admission;
mod bootstrap;
mod catalogue;
mod claims;
mod clients;
mod comparison;
mod configured;
mod coordinator;
mod disk;
mod entry_repair;
mod greeter;
mod groups;
mod handles;
mod health;
mod isolation;
mod join_check;
mod leadership;
mod messages;
mod metrics;
mod outbox;
mod peers;
mod proposals;
mod read_ahead;
mod rebuild;
mod record;
mod removals;
mod repair;
mod replaced;
mod replica;
mod report;
mod restored;
mod rival;
mod rollback;
mod saves;
mod seats;
mod services;
mod slowness;
mod survey;

pub(super) use self::{coordinator::Host, groups::Groups, join_check::Finding, seats::Claim};
pub(crate) use self::{groups::NewReplica, replaced::Replaced};
#[cfg(feature = "io")]
pub(crate) use self::{
    groups::{GroupRecord, name_of_group, recorded_for_group},
    record::{recorded_addresses, recorded_incarnations, recorded_types},
};
