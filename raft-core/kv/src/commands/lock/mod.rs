//! Runs a command while holding a lock.

mod acquire;
mod supervise;

use std::{
    ffi::{OsStr, OsString},
    os::unix::process::ExitStatusExt,
    process::{ExitCode, ExitStatus},
    time::Duration,
};

pub use acquire::Lock;
use signal_hook::{
    consts::{SIGHUP, TERM_SIGNALS},
    iterator::Signals,
    low_level::emulate_default_handler,
};

use super::{Group, Trouble};

/// The time after which the cluster releases the lock of a holder that has disappeared.
const SESSION_TTL: Duration = Duration::from_secs(10);
/// A shell reports a command that a signal has killed as this number plus that of the signal.
const SIGNAL_EXIT_BASE: i32 = 128;

impl Group {
    /// Acquires the lock, runs the command and releases the lock. Returns the command's exit code.
    pub fn lock(&self, name: &OsStr, command: &[OsString]) -> Result<ExitCode, Trouble> {
        let mut signal: Option<i32> = None;
        let status = self.with_api(|api| {
            // A waiter that just died would keep its place in the queue until its session expires.
            let hangup = (!supervise::is_under_nohup()).then_some(&SIGHUP);
            let mut signals = Signals::new(TERM_SIGNALS.iter().chain(hangup))?;
            let mut is_cancelled = || {
                if signal.is_none() {
                    signal = signals.pending().next();
                }
                signal.is_some()
            };

            // A signal takes priority over an error. In that case the command has no status.
            let lock = Lock::acquire(api, name.as_encoded_bytes(), SESSION_TTL, &mut is_cancelled);
            if is_cancelled() {
                return Ok(None);
            }
            let Some(mut lock) = lock? else { return Ok(None) };

            let status = supervise::run(command, lock.token, |wait| lock.await_loss(wait));
            let _expires_otherwise = lock.release().wait();
            status.map(Some)
        })?;

        if let Some(signal) = signal {
            emulate_default_handler(signal)?;
        }
        Ok(status.and_then(exit_code).unwrap_or(ExitCode::FAILURE))
    }
}

/// Returns the code with which a shell would report `status`, if that code fits into a byte.
fn exit_code(status: ExitStatus) -> Option<ExitCode> {
    let code = match status.signal() {
        Some(signal) => SIGNAL_EXIT_BASE + signal,
        None => status.code()?,
    };
    u8::try_from(code).ok().map(ExitCode::from)
}
