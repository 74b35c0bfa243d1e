//! A thread pool for numbered jobs that delivers results in order.
//!
//! Each run depends only on its seed, so threads can execute runs in any order while the consumer
//! sees them as if they were sequential. Workers stay within a window of the oldest unfinished job,
//! so results do not pile up after a slow run.

mod queue;
pub(crate) mod watched;
pub(crate) mod window;

use core::{ops::ControlFlow, time::Duration};
use std::{collections::BTreeMap, sync::Arc, thread};

use queue::OrderedResults;
use watched::{POLL_INTERVAL, StallTimer, TIMEOUT_POLLS, spawn};

use super::guard::Crash;

/// The number of runs that still execute after a hang, unless one of them hangs too.
const RUNS_AFTER_HANG: u64 = queue::WINDOW_PER_JOB;
/// The polling interval for detecting hangs while stopping. It is short, because healthy runs show
/// progress immediately.
const FINAL_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The number of polls without progress after which a run counts as hung while stopping.
const FINAL_TIMEOUT_POLLS: u32 = 200;

/// Runs `work(0)`, `work(1)` and so on, below `count`, on `jobs` threads. Passes each result to
/// `take` in order, on the calling thread.
///
/// Stops when `take` breaks, and discards later results. If `count` is `None`, it runs until then.
pub fn in_order<T: Send>(
    jobs: usize,
    count: Option<u64>,
    work: impl Fn(u64) -> T + Sync,
    mut take: impl FnMut(u64, T) -> ControlFlow<()>,
) {
    let jobs = jobs.max(1);
    thread::scope(|scope| {
        let mut results = OrderedResults::new(jobs, count);
        for _ in 0..jobs {
            let worker = results.worker();
            let work = &work;
            scope.spawn(move || worker.run(work));
        }

        while let Some(number) = results.due() {
            let Ok(Some(result)) = results.wait(POLL_INTERVAL) else { continue };
            if take(number, result).is_break() {
                break;
            }
            results.advance();
        }
    });
}

/// The state of the run whose result is due next.
pub(crate) enum RunStatus<T> {
    /// The run with this number has finished with this result.
    Done(u64, T),
    /// The run with this number hangs.
    Hung(u64, Crash),
    /// The run is still in progress.
    Pending,
}

/// The reason why the caller of [`in_order_watched`] wants no more results.
pub(crate) enum StopReason {
    /// The caller has all the results that it needs.
    Enough,
    /// A signal arrived or the time limit was reached.
    Interrupted,
}

/// Like [`in_order`], for simulated runs that may hang.
///
/// A thread that hangs cannot be stopped and keeps its processor and its memory. After a hang, the
/// pool therefore does only [`RUNS_AFTER_HANG`] more runs, which are the same for any `jobs`.
///
/// Between results, `take` is called with [`RunStatus::Pending`] at least every 100 ms, so that
/// it can check for signals. After it returns [`StopReason::Interrupted`], it still receives the runs
/// that hang at that moment.
pub(crate) fn in_order_watched<T: Send + 'static>(
    jobs: usize,
    count: Option<u64>,
    work: Arc<dyn Fn(u64) -> T + Send + Sync>,
    take: &mut dyn FnMut(RunStatus<T>) -> ControlFlow<StopReason>,
) {
    let jobs = jobs.max(1);
    let mut results = OrderedResults::new(jobs, count);
    let add_worker = |results: &OrderedResults<T>| {
        let worker = results.worker();
        let work = work.clone();
        spawn(move || worker.run(&*work));
    };
    (0..jobs).for_each(|_| add_worker(&results));

    let mut timers = BTreeMap::new();
    let mut hung_before = false;
    while let Some(number) = results.due() {
        let status = match results.wait(POLL_INTERVAL) {
            Ok(Some(result)) => RunStatus::Done(number, result),
            Ok(None) => RunStatus::Pending,
            Err(_) => poll_for_hang(&results, &mut timers, number),
        };
        let hung = matches!(status, RunStatus::Hung(..));
        if !matches!(status, RunStatus::Pending) {
            results.advance();
        }

        match take(status) {
            ControlFlow::Continue(()) if hung => {
                results.end_at(number + 1 + if hung_before { 0 } else { RUNS_AFTER_HANG });
                hung_before = true;
                add_worker(&results);
            }
            ControlFlow::Continue(()) => {}
            ControlFlow::Break(StopReason::Enough) => return,
            ControlFlow::Break(StopReason::Interrupted) => {
                report_hangs(results, take);
                return;
            }
        }
    }
}

/// Returns whether the run `due` hangs. All runs in progress are timed, so that runs that hang
/// together are given up together.
fn poll_for_hang<T>(
    results: &OrderedResults<T>,
    timers: &mut BTreeMap<u64, StallTimer>,
    due: u64,
) -> RunStatus<T> {
    *timers = timers.split_off(&due);

    let mut status = RunStatus::Pending;
    for (number, place) in results.running() {
        let timer = timers.entry(number).or_default();
        let stalled_polls = timer.poll(&place);
        if number == due && stalled_polls >= TIMEOUT_POLLS {
            status = RunStatus::Hung(due, timer.crash(POLL_INTERVAL * TIMEOUT_POLLS));
        }
    }
    status
}

/// Passes the runs that are hanging at the end of the campaign to `take`. If there are any, it also
/// passes the finished results, in order.
fn report_hangs<T>(
    mut results: OrderedResults<T>,
    take: &mut dyn FnMut(RunStatus<T>) -> ControlFlow<StopReason>,
) {
    results.end_at(0);
    let mut stalled: Vec<_> = results
        .running()
        .into_iter()
        .map(|(number, place)| (number, place, StallTimer::default()))
        .collect();
    for polls in 0..=FINAL_TIMEOUT_POLLS {
        stalled.retain_mut(|(_, place, timer)| timer.poll(place) >= polls);
        if stalled.is_empty() {
            return;
        }
        thread::park_timeout(FINAL_POLL_INTERVAL);
    }

    let done =
        results.take_finished().into_iter().map(|(n, result)| (n, RunStatus::Done(n, result)));
    let waited = FINAL_POLL_INTERVAL * FINAL_TIMEOUT_POLLS;
    let hung =
        stalled.into_iter().map(|(n, _, timer)| (n, RunStatus::Hung(n, timer.crash(waited))));
    for status in done.chain(hung).collect::<BTreeMap<_, _>>().into_values() {
        // Ignore the return value, because the consumer has already asked to stop.
        let _: ControlFlow<StopReason> = take(status);
    }
}

#[cfg(test)]
mod tests {
    use std::{ops::ControlFlow, panic::catch_unwind};

    use super::in_order;

    fn collect(jobs: usize, stop_at: u64) -> Vec<(u64, u64)> {
        let mut seen = Vec::new();
        in_order(
            jobs,
            Some(1_000),
            |n| (0..(n * 7919) % 997).fold(n, |sum, i| sum.wrapping_mul(31) ^ i),
            |n, result| {
                seen.push((n, result));
                if n == stop_at { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            },
        );
        seen
    }

    #[test]
    fn the_number_of_jobs_changes_nothing() {
        let sequential = collect(1, 5_000);
        assert_eq!(sequential.len(), 1_000);
        assert_eq!(collect(4, 5_000), sequential);
    }

    #[test]
    fn a_break_discards_the_jobs_in_flight() {
        let sequential = collect(1, 321);
        assert_eq!(sequential.len(), 322);
        assert_eq!(collect(3, 321), sequential);
    }

    #[test]
    fn an_endless_source_ends_by_a_break() {
        let mut last = 0;
        in_order(
            2,
            None,
            |n| n,
            |_, n| {
                last = n;
                if n == 500 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            },
        );
        assert_eq!(last, 500);
    }

    #[test]
    fn a_panic_reaches_the_caller_instead_of_blocking_the_other_threads() {
        let go_on = |_, ()| ControlFlow::Continue(());
        assert!(catch_unwind(|| in_order(3, None, |n| assert_ne!(n, 7), go_on)).is_err());
        let fail = |_, ()| panic!("in the consumer");
        assert!(catch_unwind(|| in_order(3, None, |_| (), fail)).is_err());
    }
}
