//! The parts of the adapters that are the same for openraft 0.9 and 0.10.

mod ballot;
mod membership;
mod settings;
mod store;

pub use self::{
    ballot::Ballot,
    membership::VoterSets,
    settings::Settings,
    store::{Metrics, Store, VoteState},
};
