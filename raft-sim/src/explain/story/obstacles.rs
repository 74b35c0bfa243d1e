//! Reconstructs when nodes were down, paused or hanging, and when links did not work.
//!
//! The planned duration of a fault is no fact, because healing, a restart or the end of the run can
//! come first. The simulator therefore records the obstacles that exist. Scripts and traces of
//! earlier releases lack that record, so their obstacles are inferred from their events.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::{
    actions::{NO_NODE, timed_of},
    cluster::Role,
};
use crate::{
    explain::evidence::{self, Evidence, Obstacle, Obstacles},
    outcome::{Line, WINDOW_START},
    schedule::{Fault, strike::Hanging},
    units::Ns,
    world::script,
};

/// The part of a run in which one obstacle existed without a break.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) obstacle: Obstacle,
    pub(super) from: Ns,
    /// `Ns::MAX` if the obstacle still exists at the end of the run.
    pub(super) until: Ns,
    /// The trace index of the line that reports the start.
    pub(super) first: usize,
    /// The trace index of the first event after which the obstacle is gone, or `usize::MAX`.
    pub(super) after: usize,
}

/// All obstacles of a run.
#[derive(Debug, Default)]
pub(super) struct Timeline {
    /// The spans in the order of their starts.
    pub(super) spans: Vec<Span>,
    /// The time at which the run ended, which may be long after its last event. In a partial
    /// `History`, it is the end of the part that was read.
    pub(super) end: Ns,
    /// Whether no obstacle can be missing.
    pub(super) is_complete: bool,
}

impl Timeline {
    pub(super) fn of(lines: &[Line]) -> Self {
        let mut reader = Reader::default();
        for (position, line) in lines.iter().enumerate() {
            reader.take(position, line);
        }

        for fact in lines.last().into_iter().flat_map(|line| evidence::of(&line.rest)) {
            if let Evidence::End { t } = fact {
                reader.update(t, lines.len() - 1, 0);
                reader.timeline.is_complete = true;
            }
        }
        reader.timeline
    }

    /// Returns the spans that include the time `at`.
    pub(super) fn at(&self, at: Ns) -> impl Iterator<Item = &Span> {
        self.spans
            .iter()
            .take_while(move |span| span.from <= at)
            .filter(move |span| at < span.until)
    }

    /// Returns the obstacles at the time `at`.
    pub(super) fn conditions(&self, at: Ns) -> Conditions {
        Conditions(self.at(at).map(|span| span.obstacle).collect())
    }

    /// Returns the spans that include the event of `line`, which has the trace index `position`.
    pub(super) fn after_event(&self, position: usize, line: &Line) -> impl Iterator<Item = &Span> {
        let at = line.t;
        self.spans
            .iter()
            .filter(move |span| (span.first..span.after).contains(&position) && span.from <= at)
    }
}

/// The obstacles that exist at one time.
#[derive(Debug)]
pub(super) struct Conditions(pub(super) BTreeSet<Obstacle>);

impl Conditions {
    pub(super) fn has(&self, obstacle: Obstacle) -> bool {
        self.0.contains(&obstacle)
    }

    pub(super) fn carries(&self, from: u64, to: u64) -> bool {
        !self.has(Obstacle::Cut(from, to)) && !self.has(Obstacle::Clogged(from, to))
    }

    /// Returns whether the links between two nodes work in both directions.
    pub(super) fn connects(&self, a: u64, b: u64) -> bool {
        self.carries(a, b) && self.carries(b, a)
    }

    pub(super) fn runs(&self, n: u64) -> bool {
        !self.has(Obstacle::Down(n)) && !self.has(Obstacle::Paused(n))
    }
}

/// Returns the fault that `line` injects.
pub(super) fn fault_in(line: &Line) -> Option<Fault> {
    Fault::of_value(line.rest.get("fault")?)
}

/// Returns the obstacles that `fault` names, other than crashes, with their planned durations.
pub(super) fn planned(fault: &Fault) -> Obstacles {
    match *fault {
        Fault::Cut { ref links, for_ns, .. } => {
            links.iter().map(|&(from, to)| (Obstacle::Cut(from, to), for_ns)).collect()
        }
        Fault::Clog { from, to, for_ns, .. } => vec![(Obstacle::Clogged(from, to), for_ns)],
        Fault::Pause { node, for_ns } => vec![(Obstacle::Paused(node), for_ns)],
        Fault::Hang { node, what, for_ns } => {
            let obstacle = match what {
                Hanging::Disk => Obstacle::DiskHangs(node),
                Hanging::Machine => Obstacle::MachineHangs(node),
            };
            vec![(obstacle, if for_ns == 0 { Ns::MAX } else { for_ns })]
        }
        _ => Vec::new(),
    }
}

/// Returns the obstacle that cannot exist any more, given that the event of `line` has occurred.
fn disproved_by(line: &Line) -> Option<Obstacle> {
    match line.ev.as_str() {
        "write-done" => Some(Obstacle::DiskHangs(line.n)),
        "apply-done" => Some(Obstacle::MachineHangs(line.n)),
        "deliver" | "timer" | "boot" => Some(Obstacle::Paused(line.n)),
        _ => None,
    }
}

/// A change that a line reports.
enum Change {
    Recorded(Obstacles),
    Crash(u64),
    Healing,
}

fn changes_in(line: &Line) -> Vec<(Ns, Change)> {
    let mut changes = Vec::new();
    for (at, fact) in timed_of(line, &["healing", "down", "obstacles"]) {
        match fact {
            Evidence::Healing {} => changes.push((at, Change::Healing)),
            Evidence::Down { n, .. } => changes.push((at, Change::Crash(n))),
            Evidence::Obstacles { t, all } => changes.push((t, Change::Recorded(all))),
            _ => {}
        }
    }
    changes.sort_by_key(|(at, change)| (*at, matches!(change, Change::Recorded(_))));
    changes
}

/// Builds a [`Timeline`]. An obstacle exists while it is in any of `injected`, `scripted` and `down`.
#[derive(Default)]
struct Reader {
    timeline: Timeline,
    /// The index of the span of each current obstacle.
    current: BTreeMap<Obstacle, usize>,
    /// The obstacles that faults have caused, with the times at which they expire.
    injected: BTreeMap<Obstacle, Ns>,
    /// The links that the commands of a script have cut.
    scripted: Vec<Obstacle>,
    down: BTreeSet<u64>,
    /// Whether the trace records its obstacles, so that they need not be inferred.
    is_recorded: bool,
    /// The term that each node leads, if it leads one.
    terms_led: BTreeMap<u64, Option<u64>>,
}

impl Reader {
    fn take(&mut self, position: usize, line: &Line) {
        // Update before each change too, so that an obstacle that has expired by then gets its own
        // span even if the change starts the same obstacle again.
        self.update(line.t, position, line.t);
        if line.ev == "boot" {
            self.down.remove(&line.n);
        }
        if line.ev == WINDOW_START {
            self.down.extend(evidence::of(&line.rest).filter_map(|fact| match fact {
                Evidence::Present { n, is_up: false } => Some(n),
                _ => None,
            }));
        }
        self.take_command(line);
        if !self.is_recorded {
            self.infer(line);
        }
        self.update(line.t, position, line.t);

        for (at, change) in changes_in(line) {
            self.update(at, position, line.t);
            self.apply(change);
            self.update(at, position, line.t);
        }
    }

    fn take_command(&mut self, line: &Line) {
        if let Some(links) = line.rest.get("cut") {
            let links = Vec::<(u64, u64)>::deserialize(links).unwrap_or_default();
            self.scripted = links.into_iter().map(|(from, to)| Obstacle::Cut(from, to)).collect();
        }
        if line.rest.get("step").is_some_and(|step| step == script::END) {
            self.injected.extend(self.scripted.drain(..).map(|cut| (cut, Ns::MAX)));
        }
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Recorded(all) => {
                self.injected = all.into_iter().collect();
                self.is_recorded = true;
            }
            Change::Crash(n) => {
                self.down.insert(n);
                self.injected.remove(&Obstacle::Paused(n));
                self.terms_led.insert(n, None);
            }
            Change::Healing if self.is_recorded => {}
            // A hang without a planned end can outlast healing.
            Change::Healing => self.injected.retain(|obstacle, until| {
                *until == Ns::MAX && !matches!(obstacle, Obstacle::Cut(..))
            }),
        }
    }

    /// Infers the obstacles from `line`, for a trace that does not record them.
    fn infer(&mut self, line: &Line) {
        if let Some(obstacle) = disproved_by(line) {
            self.injected.remove(&obstacle);
        }

        if line.n != NO_NODE
            && let Some(view) = line.rest.get("view")
        {
            let term =
                if Role::of_view(view) == Role::Leader { view["term"].as_u64() } else { None };
            self.terms_led.insert(line.n, term);
        }

        let Some(mut fault) = fault_in(line) else { return };
        // A partition without links isolates the leader of the highest term.
        if let Fault::Cut { links, .. } = &mut fault
            && links.is_empty()
            && let Some((&leader, Some(_))) = self.terms_led.iter().max_by_key(|(_, term)| **term)
        {
            let others = self.terms_led.keys().filter(|n| **n != leader);
            links.extend(others.flat_map(|&n| [(leader, n), (n, leader)]));
        }

        for (obstacle, duration) in planned(&fault) {
            if !obstacle.nodes().contains(&Fault::LEADER) {
                let until = self.injected.entry(obstacle).or_default();
                *until = line.t.saturating_add(duration).max(*until);
            }
        }
    }

    /// Makes the spans agree with the obstacles at `now`. The latest event has the trace index
    /// `position` and happened at `event_at`.
    fn update(&mut self, now: Ns, position: usize, event_at: Ns) {
        let now = now.max(self.timeline.end);
        self.timeline.end = now;

        let injected = self.injected.iter().filter(|(_, until)| **until > now);
        let mut present: BTreeSet<Obstacle> = injected.map(|(obstacle, _)| *obstacle).collect();
        present.extend(&self.scripted);
        present.extend(self.down.iter().copied().map(Obstacle::Down));

        let spans = &mut self.timeline.spans;
        for (obstacle, index) in
            self.current.iter().filter(|(obstacle, _)| !present.contains(obstacle))
        {
            spans[*index].until = self.injected.get(obstacle).copied().unwrap_or(now);
            spans[*index].after = if now > event_at { position + 1 } else { position };
        }
        self.current.retain(|obstacle, _| present.contains(obstacle));
        self.injected.retain(|_, until| *until > now);

        for obstacle in present {
            self.current.entry(obstacle).or_insert_with(|| {
                spans.push(Span {
                    obstacle,
                    from: now,
                    until: Ns::MAX,
                    first: position,
                    after: usize::MAX,
                });
                spans.len() - 1
            });
        }
    }
}
