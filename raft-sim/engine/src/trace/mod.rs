//! The file formats of plans, schedules and traces.
//!
//! A plan specifies the kinds of faults in a run, a schedule specifies everything needed to
//! reproduce it, and a trace records what happened. All three are JSON text, and readers preserve
//! fields that they do not know. `docs/reference/files.md` is the reference.

pub mod diff;
pub mod document;
pub mod error;
#[doc(hidden)]
pub mod hand_written;
mod layout;
mod migrate;
pub mod read;
pub mod record;
pub mod spelling;
pub mod write;

#[cfg(test)]
mod tests;
