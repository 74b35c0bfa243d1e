//! Fault injection: timed faults, triggered faults, the network, poison commands and version changes.

pub(super) mod manual;
pub(super) mod member;
pub(super) mod network;
pub(super) mod poison;
mod steps;
pub(super) mod timed;
pub(super) mod triggered;
pub(super) mod versions;
