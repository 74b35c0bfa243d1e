//! The clock of an engine.

use std::time::Duration;

use raft_core::Instant;

/// A monotonic clock that starts at 0.
///
/// It keeps running while the host is suspended, because a lease or a session must not outlast its
/// time in the eyes of other hosts.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    start: Duration,
}

impl Clock {
    pub(super) fn start() -> Self {
        Self { start: uptime() }
    }

    pub(super) fn now(self) -> Instant {
        Instant(uptime().saturating_sub(self.start).as_nanos() as u64)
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
