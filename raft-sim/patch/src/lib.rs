//! Plants bugs in a copy of the workspace, for `raft-sim zoo` and for `raft-mutants`.
//!
//! A [`Patch`] describes one bug as replacements in the source text. A [`Workspace`] is a copy of
//! the source that patches can be applied to, so the original is never modified.
//!
//! Compiling the core once per bug takes much longer than finding the bug. [`make_switchable`]
//! therefore puts all patches into one copy, and the environment variable [`SWITCH_VARIABLE`]
//! selects the active patch when a program starts. The technique is known as mutant schemata
//! (Untch, Offutt and Harrold, 1993).
//!
//! This package is a development tool of the project, and its interface may change.

mod error;
mod patch;
mod switchable;
mod weave;
mod workspace;

pub use error::Error;
pub use patch::{Hunk, Patch, Sources};
pub use switchable::{SWITCH_VARIABLE, is_switchable, make_switchable};
pub use workspace::Workspace;
