//! The clock of an engine.

use std::time::{Duration, UNIX_EPOCH};

use raft_core::Instant;

use crate::engine::{Engine, VirtualTime};

/// A monotonic clock that starts at 0.
///
/// It keeps running while the host is suspended, because a lease or a session must not outlast its
/// time in the eyes of other hosts.
#[derive(Clone, Copy)]
pub(super) enum Clock {
    Real { start: Duration },
    Virtual { start: tokio::time::Instant },
}

impl Clock {
    pub(super) fn start() -> Self {
        match VirtualTime::current() {
            None => Self::Real { start: uptime() },
            Some(time) => Self::Virtual { start: time.now() },
        }
    }

    /// Lets `engine` read the system's wall clock, so that it follows corrections of that clock.
    pub(super) fn supply_wall_clock(self, engine: &mut Engine) {
        if let Self::Real { .. } = self {
            let unix_ms = |_| UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
            engine.set_wall_clock(Box::new(unix_ms));
        }
    }

    pub(super) fn now(self) -> Instant {
        let elapsed = match self {
            Self::Real { start } => uptime().saturating_sub(start),
            Self::Virtual { start } => start.elapsed(),
        };
        Instant(elapsed.as_nanos() as u64)
    }
}

#[cfg(unix)]
fn uptime() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    // On macOS, `CLOCK_MONOTONIC` counts suspended time, unlike the clock of `std`.
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    const CLOCK: ClockId = ClockId::Monotonic;
    #[cfg(any(target_os = "linux", target_os = "android"))]
    const CLOCK: ClockId = ClockId::Boottime;
    let time = clock_gettime(CLOCK);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// On Windows, `std` uses the performance counter, which counts suspended time.
#[cfg(not(unix))]
fn uptime() -> Duration {
    static START: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
    START.get_or_init(std::time::Instant::now).elapsed()
}
