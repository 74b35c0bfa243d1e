//! The `--command` flag of suggested commands, which is set once for the whole process.
//!
//! A system under test that runs as a child process can be replayed only with its command line,
//! which a [`Finding`](super::Finding) does not contain.

use std::sync::OnceLock;

use super::shell::quoted;
use crate::system::System;

/// The `--command` flag to append to suggested commands, if the system under test is a child
/// process.
static COMMAND_FLAG: OnceLock<String> = OnceLock::new();

/// Makes all later suggested commands include the command line of `system`, if it runs as a child
/// process.
pub(crate) fn set_command_flag(system: &System) {
    let (flag, value) = system.flag();
    if flag != "--system" {
        set_child_command(value);
    }
}

/// Makes all later suggested commands run the system under test with the command line `child`. Only
/// the first call has an effect.
pub(crate) fn set_child_command(child: &str) {
    COMMAND_FLAG.get_or_init(|| format!(" --command {}", quoted(child)));
}

/// Returns the flag with a leading space, or an empty string if no command line has been set.
pub(super) fn suffix() -> &'static str {
    COMMAND_FLAG.get().map_or("", String::as_str)
}
