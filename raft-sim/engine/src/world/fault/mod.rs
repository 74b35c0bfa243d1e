//! Fault injection for individual messages and disk writes.
//!
//! The injected outcome of a message or write depends only on the run key and its own identity.
//! Removing one fault therefore leaves all others unchanged. [`crate::schedule`] generates the
//! faults that a run contains.

pub mod fates;
