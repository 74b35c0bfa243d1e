//! Fault injection: timed faults, triggered faults, the network, poison commands and version changes.

pub(super) mod control;
pub(super) mod manual;
pub(super) mod member;
pub(super) mod network;
pub(super) mod old_messages;
mod poison;
pub(super) mod poisoned;
mod steps;
pub(super) mod timed;
mod triggered;
pub(super) mod triggers;
pub(super) mod versions;
