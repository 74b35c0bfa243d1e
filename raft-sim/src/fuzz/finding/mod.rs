//! Findings: the distinct failures of a fuzz campaign, each with the files that reproduce it.
//!
//! Failures with the same fingerprint form one finding, represented by the lowest failing seed. Its
//! schedule is saved in a form that replays without the seed. A finding is confirmed only if that
//! schedule, run on its own, fails in the same way.

mod collection;
mod command_flag;
mod record;
mod save;
mod shell;

pub(super) use self::save::{confirm, saved_schedule};
pub use self::{collection::Findings, record::Finding, save::write_run};
pub(crate) use self::{
    command_flag::{set_child_command, set_command_flag},
    shell::quoted,
};
