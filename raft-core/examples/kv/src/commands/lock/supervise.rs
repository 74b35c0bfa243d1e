//! Supervises the command that runs under a lock.

use std::{
    io::{self, IsTerminal},
    os::unix::process::CommandExt,
    process::{Command, ExitStatus},
    time::Duration,
};

use raft_core::LogIndex;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use signal_hook::{consts, iterator::Signals};

use crate::commands::Trouble;

/// The interval between checks for signals and for the end of the command.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs the command until it exits, or kills it when the lock is lost.
///
/// `is_lost` waits at most the given time, and returns the reason once the lock is no longer held.
pub(super) fn run(
    command: &[String],
    token: LogIndex,
    mut is_lost: impl FnMut(Duration) -> Option<String>,
) -> Result<ExitStatus, Trouble> {
    // Without a terminal, the command gets its own process group, so that its descendants receive
    // the signals too. In a terminal it must stay in the foreground group.
    let has_own_group = !io::stdin().is_terminal();
    let mut signals = Signals::new([consts::SIGTERM, consts::SIGHUP, consts::SIGINT])?;
    let (program, arguments) = command.split_first().ok_or("name a command to run")?;
    let mut command = Command::new(program);
    command.args(arguments).env("KV_LOCK_TOKEN", token.0.to_string());
    if has_own_group {
        command.process_group(0);
    }
    let mut child = command.spawn().map_err(|error| format!("{program}: {error}"))?;
    let process = Pid::from_child(&child);
    let send = if has_own_group { kill_process_group } else { kill_process };
    loop {
        let lost = is_lost(POLL_INTERVAL);
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        for signal in signals.pending().filter_map(Signal::from_named_raw) {
            // A terminal sends SIGINT to the command itself.
            if has_own_group || signal != Signal::INT {
                let _may_have_exited = send(process, signal);
            }
        }
        if let Some(reason) = lost {
            send(process, Signal::KILL)?;
            child.wait()?;
            return Err(format!("the command was ended, because {reason}").into());
        }
    }
}
