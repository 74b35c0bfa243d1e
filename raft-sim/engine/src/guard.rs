//! Runs a system with its panics silenced and their source locations captured.
//!
//! A panic in the system is a failure like an invariant violation, and is reported and deduplicated
//! in the same way. A panic in the simulator's own code is an internal error and must never be
//! attributed to the system.

use std::{
    cell::{Cell, RefCell},
    panic::{self, PanicHookInfo},
    path::PathBuf,
    sync::Once,
};

use crate::{
    outcome::{RunOptions, RunOutcome, Verdict},
    schedule::Schedule,
    system::{System, panic_text},
};

/// The directories of the simulator's own code.
const OUR_SOURCES: [&str; 4] =
    ["raft-sim/src", "raft-sim/engine/src", "raft-sim/explore/src", "raft-sim/runtime/src"];

/// The directories within [`OUR_SOURCES`] that belong to a system under test.
const SYSTEM_SOURCES: [&str; 2] =
    ["raft-sim/engine/src/adapter/process", "raft-sim/engine/src/systems/naive"];

/// A panic or hang that ended a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Crash {
    /// The source file of the panic, as the compiler recorded it.
    pub file: PathBuf,
    /// The line of the panic, or 0 for a hang.
    pub line: u32,
    /// The panic message, or a description of the hang.
    pub message: String,
    /// The node that was executing, or 0 for none.
    pub node: u64,
    /// The number of the event that was being processed.
    pub event: u64,
    /// The simulated time, in nanoseconds.
    pub at_ns: u64,
}

impl Crash {
    /// Returns whether this is a step that never returned, rather than a panic.
    #[must_use]
    pub const fn hangs(&self) -> bool {
        self.line == 0 && !self.message.is_empty()
    }

    /// Returns whether the panic occurred in the simulator itself, rather than in the system under
    /// test.
    #[must_use]
    pub fn is_ours(&self) -> bool {
        // The path may be absolute or relative to the workspace, so search for a substring.
        let file = self.file.to_string_lossy();
        let within = |directory: &&str| file.contains(directory);
        OUR_SOURCES.iter().any(within) && !SYSTEM_SOURCES.iter().any(within)
    }
}

/// The place in the source at which a panic occurred.
#[derive(Debug)]
struct Location {
    file: PathBuf,
    line: u32,
}

thread_local! {
    static GUARDED: Cell<bool> = const { Cell::new(false) };
    static LOCATION: RefCell<Option<Location>> = const { RefCell::new(None) };
    /// The first panic on this thread since [`first_panic`] was last called.
    static FIRST_PANIC: RefCell<Option<CaughtPanic>> = const { RefCell::new(None) };
}

static HOOK: Once = Once::new();

/// Runs `schedule` on `system` without printing panic messages.
///
/// # Errors
/// Returns the panic and its location if the run panicked.
pub fn run(
    system: &System,
    schedule: &Schedule,
    options: &RunOptions,
) -> Result<Box<RunOutcome>, Crash> {
    judge(Box::new(guarded(|| system.run(schedule, options))))
}

/// Calls `work` with panic messages suppressed on this thread, and records the location of any
/// panic for [`judge`]. It does not catch panics.
pub fn guarded<T>(work: impl FnOnce() -> T) -> T {
    install_hook();
    let was_guarded = GUARDED.replace(true);
    let result = work();
    GUARDED.set(was_guarded);
    result
}

fn install_hook() {
    HOOK.call_once(|| {
        let previous_hook = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let caught =
                || CaughtPanic { location: location_of(info), message: panic_text(info.payload()) };
            // A thread that is ending may have dropped the variable.
            let _ = FIRST_PANIC.try_with(|first| _ = first.borrow_mut().get_or_insert_with(caught));

            if GUARDED.get() {
                LOCATION.set(location_of(info));
            } else {
                previous_hook(info);
            }
        }));
    });
}

/// A panic that was caught, either by the system under test or by `first_panic`.
#[derive(Debug)]
pub struct CaughtPanic {
    location: Option<Location>,
    message: String,
}

impl CaughtPanic {
    /// Ends the run as if the panic had not been caught.
    pub fn resume(self) -> ! {
        LOCATION.set(self.location);
        panic::resume_unwind(Box::new(self.message))
    }
}

/// Calls `work`, and returns its first panic, even one that it has caught as an executor does.
pub fn first_panic(work: impl FnOnce()) -> Option<CaughtPanic> {
    install_hook();
    FIRST_PANIC.set(None);
    let escaped = panic::catch_unwind(panic::AssertUnwindSafe(work)).err();

    FIRST_PANIC.take().or_else(|| {
        escaped.map(|payload| CaughtPanic {
            location: Some(take_location()),
            message: panic_text(&*payload),
        })
    })
}

/// Calls `work` and catches its panic silently. The error reads `panics at FILE:LINE: MESSAGE`.
pub fn catch<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    guarded(|| panic::catch_unwind(panic::AssertUnwindSafe(work))).map_err(|payload| {
        let Location { file, line } = take_location();
        let message = panic_text(payload.as_ref());
        format!("panics at {}:{line}: {message}", file.display())
    })
}

/// Converts an outcome that ended in a panic into an error. Call this on the same thread,
/// immediately after [`guarded`].
///
/// # Errors
/// Returns the panic and its location if the run panicked.
pub fn judge(outcome: Box<RunOutcome>) -> Result<Box<RunOutcome>, Crash> {
    crash_of(&outcome).map_or(Ok(outcome), Err)
}

/// Returns the panic that ended a run, if any. Must be called on the same thread, immediately after
/// [`guarded`].
pub fn crash_of(outcome: &RunOutcome) -> Option<Crash> {
    let Verdict::Panic { message, node, event, at, .. } = &outcome.verdict else { return None };
    let Location { file, line } = take_location();
    Some(Crash { file, line, message: message.clone(), node: *node, event: *event, at_ns: *at })
}

/// Returns the file and line of the latest panic. The line is never 0, which would mean a hang.
fn take_location() -> Location {
    // The hook has seen nothing if the system has replaced it.
    LOCATION.take().unwrap_or_else(|| Location { file: "an unknown file".into(), line: 1 })
}

fn location_of(info: &PanicHookInfo<'_>) -> Option<Location> {
    let location = info.location()?;
    Some(Location { file: location.file().into(), line: location.line() })
}

#[cfg(test)]
mod tests {
    use super::Crash;

    #[test]
    fn panics_of_the_simulator_are_not_attributed_to_the_system() {
        let is_ours = |file: &str| Crash { file: file.into(), ..Crash::default() }.is_ours();
        assert!(is_ours("raft-sim/engine/src/world/mod.rs"));
        assert!(is_ours("/somewhere/raft-sim/engine/src/world/net/link.rs"));
        assert!(is_ours("raft-sim/runtime/src/runtime/world/mod.rs"));
        assert!(is_ours("raft-sim/src/fuzz/trial.rs"));
        assert!(!is_ours("raft-sim/engine/src/adapter/process/core/mod.rs"));
        assert!(!is_ours("raft-sim/engine/src/systems/naive/replication.rs"));
        assert!(!is_ours("raft-core/src/node/mod.rs"));
        assert!(!is_ours("/users/own/raft.rs"));
    }
}
