//! What is written down: plans, schedules, and traces with a rolling digest.
//!
//! A plan says what kinds of trouble a run has, a schedule says everything that
//! makes the run, a trace says what happened. All three are text that survives editors, newer
//! versions and older readers.

pub mod diff;
pub mod document;
pub mod error;
pub mod read;
pub mod record;
pub mod write;

#[doc(hidden)]
pub use crate::{digest, schedule::keep};

#[cfg(test)]
mod tests;
