//! Types for simulated time and probabilities.

use serde::{Deserialize, Serialize};

/// A time or duration in nanoseconds. Global simulated time counts from the start of the run, and
/// each node also has its own local clock.
pub type Ns = u64;

/// A probability in units of 2^-32. `Chance(0)` means never, and `Chance(u32::MAX)` means almost
/// always.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Chance(pub u32);

/// Formats a point in simulated time, precisely enough to order the steps of a run, for example
/// `20.812345 s`. The first millisecond has nanoseconds if it needs them, because a script can be that
/// short.
#[must_use]
pub fn instant(ns: Ns) -> String {
    let (seconds, fraction) = (ns / 1_000_000_000, ns % 1_000_000_000);
    if ns < 1_000_000 && !ns.is_multiple_of(1_000) {
        format!("{seconds}.{fraction:09} s")
    } else {
        format!("{seconds}.{:06} s", fraction / 1_000)
    }
}

/// Formats a duration for display, for example `40 µs`, `0.4 ms`, `312 ms`, `20.8 s` or
/// `2 min 5 s`.
#[must_use]
pub fn time(ns: Ns) -> String {
    let tenth = |value: Ns, unit: Ns| format!("{}.{}", value / unit, value / (unit / 10) % 10);
    match ns {
        0 => "0 ms".to_owned(),
        1..1_000 => format!("{ns} ns"),
        1_000..100_000 => format!("{} µs", ns / 1_000),
        100_000..10_000_000 => format!("{} ms", tenth(ns, 1_000_000)),
        10_000_000..1_000_000_000 => format!("{} ms", ns / 1_000_000),
        1_000_000_000..60_000_000_000 => format!("{} s", tenth(ns, 1_000_000_000)),
        60_000_000_000..3_600_000_000_000 => {
            format!("{} min {} s", ns / 60_000_000_000, ns / 1_000_000_000 % 60)
        }
        _ => format!("{} h {} min", ns / 3_600_000_000_000, ns / 60_000_000_000 % 60),
    }
}
