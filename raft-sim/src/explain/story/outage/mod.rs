//! Explains the periods in which no write could commit.
//!
//! | module | purpose |
//! | --- | --- |
//! | `find` | finds the outages |
//! | `blackouts` | finds the links that lose all messages without being cut |
//! | `reach` | describes which node could reach which |
//! | `elections` | explains why a node did not become leader |
//! | `ballots` | follows one vote request to its outcome |
//! | `leaders` | explains why a leader did not commit, and why it lost its role |

mod ballots;
mod blackouts;
mod elections;
mod find;
pub(super) mod leaders;
mod reach;

use core::cmp::Reverse;

use super::{
    history::History,
    sentences::{add, add_part},
    words,
};
use crate::units::Ns;

/// The maximum number of phases of one outage that are explained.
const PHASES_MAX: usize = 2;
/// The maximum number of outages that are listed without an explanation.
const LISTED_MAX: usize = 4;
/// The number of elections won under the same conditions from which leadership counts as unstable.
const UNSTABLE_WINS: usize = 4;

/// A part of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Period {
    pub(crate) from: Ns,
    pub(crate) until: Ns,
    /// `false` if the period lasts until the end of the run, or of the part that was read.
    pub(crate) is_over: bool,
}

impl Period {
    pub(crate) const fn length(self) -> Ns {
        self.until.saturating_sub(self.from)
    }

    /// Returns the length of the time that belongs to both periods.
    fn overlap(self, other: Self) -> Ns {
        self.until.min(other.until).saturating_sub(self.from.max(other.from))
    }

    const fn contains(self, at: Ns) -> bool {
        self.from <= at && at <= self.last()
    }

    /// Returns the last instant that belongs to the period.
    const fn last(self) -> Ns {
        if self.is_over { self.until.saturating_sub(1) } else { self.until }
    }

    fn describe(self, history: &History<'_>) -> String {
        let end = if self.is_over {
            words::instant(self.until)
        } else if history.is_partial {
            format!("{} or later", words::instant(self.until))
        } else {
            "the end of the run".to_owned()
        };
        format!("from {} to {end}", words::instant(self.from))
    }
}

pub(super) fn all(history: &History<'_>) -> Vec<Period> {
    find::outages(history)
}

/// Explains up to `limit` of the `outages`, and summarizes the others. An outage that never ended
/// is preferred, and then the longest. `group` is the name of the group, unless it is the main
/// group. With a `limit` of 0, the preferred outage still gets its heading.
pub(super) fn describe(
    history: &History<'_>,
    mut outages: Vec<Period>,
    limit: usize,
    group: Option<&str>,
) -> String {
    outages.sort_by_key(|outage| (outage.is_over, Reverse(outage.length())));
    let others = outages.split_off(limit.max(1).min(outages.len()));
    outages.sort_by_key(|outage| outage.from);

    let mut text = String::new();
    let group = group.map(|name| format!(" in group {name}")).unwrap_or_default();
    for outage in outages {
        let length = words::time(outage.length());
        let period = outage.describe(history);
        add(&mut text, &format!("\nOUTAGE{group}: no write could commit for {length}, {period}."));
        if limit > 0 {
            explain(&mut text, history, outage);
        }
    }

    if !others.is_empty() {
        add_part(&mut text, "Also:", &summarize(&others));
    }
    text
}

fn summarize(outages: &[Period]) -> String {
    let describe = |outage: &Period| {
        format!("{} at {}", words::time(outage.length()), words::instant(outage.from))
    };
    let longest: Vec<String> = outages.iter().take(LISTED_MAX).map(describe).collect();
    let count = words::count(outages.len() as u64, "other outage");
    if outages.len() <= LISTED_MAX {
        return format!("{count}: {}", words::listed(&longest));
    }

    let total = words::time(outages.iter().map(|outage| outage.length()).sum());
    format!("{count}, {total} in total; the longest: {}", words::listed(&longest))
}

/// Explains the longest phases of `outage`.
fn explain(text: &mut String, history: &History<'_>, outage: Period) {
    let mut phases = find::phases(history, outage);
    phases.sort_by_key(|phase| Reverse(phase.length()));
    let long = phases.partition_point(|phase| phase.length() >= outage.length() / 4);
    phases.truncate(long.clamp(1, PHASES_MAX));
    phases.sort_by_key(|phase| phase.from);

    // The conditions under which the cluster never recovered make the earlier ones irrelevant.
    if phases.last().is_some_and(|phase| !phase.is_over) && !history.is_scripted {
        phases.retain(|phase| !phase.is_over);
    }

    for phase in phases {
        if phase != outage {
            add_part(text, "Phase:", &phase.describe(history));
        }
        add_part(text, "Reach:", &reach::describe(history, phase));

        for n in history.nodes() {
            let mut lines = leaders::explain(history, n, phase);
            lines.extend(elections::explain(history, n, phase));
            add_part(text, &format!("n{n}:"), &lines.join("\n"));
        }
    }
}

/// Explains the period in which leadership changed most often although no fault began or ended.
/// Each of those leaders may commit, so that no single outage is long.
pub(super) fn instability(history: &History<'_>) -> Option<String> {
    let run = Period { from: 0, until: history.timeline.end, is_over: false };
    let terms: Vec<_> = history.nodes().flat_map(|n| leaders::terms_led(history, n)).collect();
    let wins = |phase: Period| {
        // The commands of a script can elect several leaders in one instant.
        terms
            .iter()
            .filter(|led| phase.contains(led.period.from) && led.period.from > phase.from)
            .count()
    };
    let phase = find::phases(history, run).into_iter().max_by_key(|phase| wins(*phase))?;
    if wins(phase) < UNSTABLE_WINS {
        return None;
    }

    let mut text =
        format!("\nUNSTABLE: {} elections are won {}.\n", wins(phase), phase.describe(history));
    add_part(&mut text, "Reach:", &reach::describe(history, phase));
    for n in history.nodes() {
        let lines = leaders::losses(history, n, phase);
        add_part(&mut text, &format!("n{n}:"), &lines.join("\n"));
    }
    Some(text)
}
