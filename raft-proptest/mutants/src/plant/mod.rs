//! Plants bugs in a copy of the workspace.
//!
//! A [`Patch`] describes one bug as replacements in the source text. A [`Workspace`] is a copy of
//! the source that patches can be applied to, so the original is never modified.
//!
//! Compiling the core once per bug takes much longer than finding the bug. [`make_switchable`]
//! therefore puts all patches into one copy, and the environment variable [`SWITCH_VARIABLE`]
//! selects the active patch when a program starts. The technique is known as mutant schemata
//! (Untch, Offutt and Harrold, 1993).

mod files;
mod patch;
mod switchable;
mod weave;
mod workspace;

pub(crate) use files::{files_of_type, hash, read, read_toml};
pub(crate) use patch::{Hunk, Patch, check, select};
pub(crate) use switchable::{LeftOut, SWITCH_VARIABLE, is_switchable, make_switchable};
pub(crate) use workspace::Workspace;
