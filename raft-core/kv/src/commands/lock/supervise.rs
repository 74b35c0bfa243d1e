//! Runs the command under a lock, and ends all its processes before the lock is released.
//!
//! This process must keep running while it holds the lock, because it renews the session. It
//! therefore catches the signals that would end or stop it, where that is possible.

mod processes;

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Write},
    os::unix::process::CommandExt,
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

use raft_core::LogIndex;
use rustix::{
    process::{Signal, getpgrp, kill_current_process_group},
    termios::tcgetpgrp,
    time::{ClockId, clock_gettime},
};
use signal_hook::{
    consts::{FORBIDDEN, signal::*},
    iterator::{SignalsInfo, exfiltrator::WithOrigin},
};

use self::processes::ProcessTree;
use crate::error::Trouble;

/// The interval between checks for signals and for the end of the command.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time between SIGTERM and SIGKILL for the processes that outlive the command.
const GRACE: Duration = Duration::from_secs(5);
/// A pause of this process after which the lock counts as lost, without waiting for the session.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long after Ctrl-Z stopped processes are continued. An editor first restores the terminal, and
/// then stops itself.
const RESUME_PERIOD: Duration = Duration::from_secs(2);
/// The highest signal number on Linux.
const SIGNAL_MAX: i32 = 64;

/// Runs the command, and returns when it and all its descendants have ended. Kills them when the
/// lock is lost.
///
/// `await_loss` waits at most the given time, and returns the reason once the lock is no longer held.
pub(super) fn run(
    command: &[OsString],
    token: LogIndex,
    mut await_loss: impl FnMut(Duration) -> Option<String>,
) -> Result<ExitStatus, Trouble> {
    let (program, arguments) = command.split_first().ok_or("name a command to run")?;
    let mut command = Command::new(program);
    command.args(arguments).env("KV_LOCK_TOKEN", token.0.to_string());

    let mut signals = Signals::catch()?;
    // With a terminal, the command must stay in the job's process group to be able to use it.
    let has_own_group = signals.terminal.is_none();
    let tree = ProcessTree::spawn(&mut command, has_own_group);
    let mut tree = tree.map_err(|error| format!("{}: {error}", program.display()))?;
    let mut watchdog = Watchdog::start(&mut tree);

    let mut polled_at = uptime();
    let mut kill_at = None;
    loop {
        // Only a lock that is still held afterwards shows that the processes have ended in time.
        let outcome = tree.poll()?;
        let lost = await_loss(if outcome.is_some() { Duration::ZERO } else { POLL_INTERVAL });
        let now = uptime();
        if let Some(reason) = lost.or_else(|| explain_pause(now.saturating_sub(polled_at))) {
            let result = if tree.kill() {
                "the command was ended"
            } else {
                "the command could not be ended completely"
            };
            return Err(format!("{reason}, and somebody else may get the lock; {result}").into());
        }
        if let Some(status) = outcome {
            return Ok(status);
        }

        polled_at = now;
        signals.handle(now, &tree);
        match kill_at {
            None if tree.has_command_exited() => {
                drop(watchdog.take());
                tree.signal_all(Signal::TERM);
                tree.signal_all(Signal::CONT);
                kill_at = Some(now + GRACE);
            }
            Some(at) if at <= now => tree.signal_all(Signal::KILL),
            _ => {}
        }
    }
}

fn explain_pause(pause: Duration) -> Option<String> {
    let seconds = pause.as_secs();
    (pause > PAUSE_MAX).then(|| format!("this process or its host was suspended for {seconds} s"))
}

/// Returns the time of a clock that keeps running while the host is suspended.
fn uptime() -> Duration {
    // On macOS, `CLOCK_MONOTONIC` counts suspended time, unlike the clock of `std`.
    #[cfg(not(target_os = "linux"))]
    let time = clock_gettime(ClockId::Monotonic);
    #[cfg(target_os = "linux")]
    let time = clock_gettime(ClockId::Boottime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// The signals that this process catches.
struct Signals {
    caught: SignalsInfo<WithOrigin>,
    /// The controlling terminal, if there is one.
    terminal: Option<File>,
    resume_until: Duration,
    /// Whether the command was stopped because it used the terminal from the background.
    waits_for_terminal: bool,
}

impl Signals {
    fn catch() -> io::Result<Self> {
        // SIGCHLD is caught because, if it were ignored, the command's exit code would be lost.
        let harmless = [SIGPIPE, SIGCONT, SIGURG, SIGWINCH];
        let caught = SignalsInfo::<WithOrigin>::new([SIGCHLD])?;
        for signal in (1..=SIGNAL_MAX)
            .filter(|signal| !FORBIDDEN.contains(signal) && !harmless.contains(signal))
        {
            if signal != SIGHUP || !is_under_nohup() {
                let _not_on_this_system = caught.add_signal(signal);
            }
        }

        let terminal = File::open("/dev/tty").ok();
        Ok(Self { caught, terminal, resume_until: Duration::ZERO, waits_for_terminal: false })
    }

    fn handle(&mut self, now: Duration, tree: &ProcessTree) {
        for origin in self.caught.pending() {
            let is_from_terminal = self.terminal.is_some() && origin.process.is_none();
            match origin.signal {
                SIGCHLD => {}
                // The terminal has sent these to the command too.
                SIGINT | SIGQUIT if is_from_terminal => {}
                SIGTTIN | SIGTTOU => self.waits_for_terminal = true,
                // A shell would continue the command before this process could check the lock.
                SIGTSTP => {
                    self.resume_until = now + RESUME_PERIOD;
                    if is_from_terminal {
                        let _includes_the_pipeline = kill_current_process_group(Signal::CONT);
                        notify("kv: a command that holds a lock cannot be suspended\n");
                    }
                }
                // Real-time signals have no name, and cannot be sent without `unsafe`.
                signal => tree.forward(Signal::from_named_raw(signal).unwrap_or(Signal::TERM)),
            }
        }

        let is_foreground = |terminal: &File| tcgetpgrp(terminal) == Ok(getpgrp());
        if self.waits_for_terminal && self.terminal.as_ref().is_some_and(is_foreground) {
            // The shell sends no SIGCONT for `fg`, because it has not seen this process stop.
            let _includes_the_pipeline = kill_current_process_group(Signal::CONT);
            self.waits_for_terminal = false;
        } else if now < self.resume_until {
            tree.resume();
        }
    }
}

/// Returns whether `/proc` shows that SIGHUP is ignored. Catching it would then expose the command to
/// it.
pub(super) fn is_under_nohup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let digits = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = digits.and_then(|digits| u128::from_str_radix(digits.trim(), 16).ok());
    // Bit 0 of the mask is signal 1.
    let hangup_bit = 1_u128 << (SIGHUP - 1);
    mask.is_some_and(|mask| (mask & hangup_bit) != 0)
}

/// Prints from another thread, because a blocked terminal must not delay the supervision.
fn notify(line: &'static str) {
    let _only_a_hint = thread::Builder::new().spawn(|| io::stderr().write_all(line.as_bytes()));
}

/// A shell that kills the command if this process dies without cleaning up, as after SIGKILL.
struct Watchdog(Child);

impl Watchdog {
    fn start(tree: &mut ProcessTree) -> Option<Self> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "read -r line || kill -KILL $0", &tree.target()]).process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());

        let shell = command.spawn().ok()?;
        tree.exclude(&shell);
        Some(Self(shell))
    }
}

impl Drop for Watchdog {
    /// Dismisses the shell, because the ids of ended processes may be used again.
    fn drop(&mut self) {
        if let Some(mut pipe) = self.0.stdin.take() {
            let _may_have_exited = pipe.write_all(b"\n");
        }
    }
}
