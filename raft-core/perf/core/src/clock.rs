//! The clock for all benchmarks, which measures the CPU time of the current thread.
//!
//! Time during which other processes run is not counted, although their effect on the CPU caches
//! still is.

/// Runs `work` and returns the CPU time that it used, in nanoseconds.
#[cfg(unix)]
pub(crate) fn nanos(work: impl FnOnce()) -> u64 {
    let now = || {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
        seconds * 1_000_000_000 + u64::try_from(time.tv_nsec).unwrap_or(0)
    };
    let start = now();
    work();
    now() - start
}

/// Runs `work` and returns the elapsed wall-clock time in nanoseconds. This is the fallback for
/// platforms without a thread CPU clock.
#[cfg(not(unix))]
pub(crate) fn nanos(work: impl FnOnce()) -> u64 {
    let start = std::time::Instant::now();
    work();
    u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX)
}
