//! Proptest strategies that generate plausible values of the types of `raft-core`.
//!
//! The effect of an input depends on the node's state. Messages and inputs are therefore generated
//! as templates, such as "a matching log position", "one round too old" or "a repeated
//! acknowledgement", and are resolved against the state that the test has actually reached. A
//! template shrinks independently, and stays meaningful when shrinking removes earlier steps.

pub mod ids;
pub mod input;
pub mod log;
pub mod message;
#[cfg(feature = "properties")]
pub mod schedule;
