//! The state machine layer and its clients.

pub(crate) mod addresses;
pub(crate) mod applications;
pub(crate) mod client_bounds;
pub(crate) mod client_guarantees;
pub(crate) mod clients;
pub(crate) mod decoding;
pub(crate) mod layers;
pub(crate) mod log;
pub(crate) mod machines;
pub(crate) mod out_of_space;
pub(crate) mod panics;
pub(crate) mod ran;
pub(crate) mod replica;
pub(crate) mod retries;
pub(crate) mod server_guarantees;
pub(crate) mod servers;
pub(crate) mod session_expiry;
pub(crate) mod sessions;
pub(crate) mod stored_data;
pub(crate) mod streams;
pub(crate) mod timers;
pub(crate) mod upgrade;
pub(crate) mod walkthroughs;
pub(crate) mod watches;
pub(crate) mod world;
