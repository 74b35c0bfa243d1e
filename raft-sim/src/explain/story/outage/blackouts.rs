//! Finds the periods in which a link that is not cut has lost all of its messages.
//!
//! Random loss has no start and no end in a trace, so only the traffic reveals it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Period, reach::barrier};
use crate::{story::history::History, units::Ns};

/// The number of election timeouts without traffic after which the state of a link is unknown.
const IDLE_TIMEOUTS: u64 = 2;

/// The periods in which messages were sent and none arrived, by sender and receiver.
pub(super) struct Blackouts(BTreeMap<(u64, u64), Vec<Period>>);

impl Blackouts {
    pub(super) fn of(history: &History<'_>) -> Self {
        let mut links = BTreeMap::new();
        for sender in history.nodes() {
            for receiver in history.nodes() {
                links.insert((sender, receiver), of_link(history, sender, receiver));
            }
        }
        Self(links)
    }

    /// Returns the times at which a blackout begins or ends.
    pub(super) fn times(&self) -> impl Iterator<Item = Ns> {
        self.0.values().flatten().flat_map(|period| [period.from, period.until])
    }

    /// Returns the blackout that a link has at the time `at`, if it has one.
    pub(super) fn at(&self, sender: u64, receiver: u64, at: Ns) -> Option<Period> {
        let periods = self.0.get(&(sender, receiver))?;
        periods.iter().copied().find(|period| period.contains(at))
    }

    /// Returns the sender and receiver of each link whose blackouts cover more than half of `phase`.
    pub(super) fn dominating(&self, phase: Period) -> Vec<(u64, u64)> {
        let mut links = Vec::new();
        for (link, periods) in &self.0 {
            let covered: Ns = periods.iter().map(|period| period.overlap(phase)).sum();
            if covered > phase.length() / 2 {
                links.push(*link);
            }
        }
        links
    }

    /// Returns whether either link between two nodes has a blackout at the time `at`.
    pub(super) fn separate(&self, a: u64, b: u64, at: Ns) -> bool {
        self.at(a, b, at).is_some() || self.at(b, a, at).is_some()
    }
}

/// Returns a period for each series of losses that lasts an election timeout or longer. The period
/// extends to the next arrival, unless the link was idle in between. It begins only with the first
/// loss, because two periods would otherwise join and hide the arrival between them.
fn of_link(history: &History<'_>, sender: u64, receiver: u64) -> Vec<Period> {
    let arrived = &history.traffic.link(sender, receiver).arrived;
    let arrivals_until = |at: Ns| arrived.partition_point(|arrival| arrival.at <= at);
    let is_near = |a: Ns, b: Ns| a.abs_diff(b) <= history.timeouts(IDLE_TIMEOUTS);
    let is_series = |a: &Ns, b: &Ns| is_near(*a, *b) && arrivals_until(*a) == arrivals_until(*b);

    let losses = unexplained_losses(history, sender, receiver);
    let mut periods = Vec::new();
    for series in losses.chunk_by(is_series) {
        let &[first, .., last] = series else { continue };
        if last.saturating_sub(first) < history.election_ns {
            continue;
        }

        let later = &arrived[arrivals_until(first)..];
        let next = later.first().map_or(history.timeline.end, |arrival| arrival.at);

        let until = if is_near(last, next) { next } else { last };
        let is_over = !later.is_empty() || until < history.timeline.end;
        periods.push(Period { from: first, until, is_over });
    }
    periods
}

/// Returns the send times of the messages that never arrived although no obstacle was in their way.
/// Only numbered messages count, because a recording has no numbers and may lack arrivals.
fn unexplained_losses(history: &History<'_>, sender: u64, receiver: u64) -> Vec<Ns> {
    let link = history.traffic.link(sender, receiver);
    let arrived: BTreeSet<u64> =
        link.arrived.iter().filter_map(|arrival| arrival.message.id).collect();

    link.sent
        .iter()
        .filter(|sent| sent.message.id.is_some_and(|id| !arrived.contains(&id)))
        .map(|sent| sent.at)
        .filter(|at| barrier(history, sender, receiver, *at).is_none())
        .collect()
}
