//! Starts and ends the trace in the middle of a run.
//!
//! A trace records changes, so a trace that starts late begins with a line that restates the logs and
//! disks of all nodes.

use core::ops::Range;

use raft_json::{Map, json};

use super::Watch;
use crate::{
    evidence::Evidence,
    outcome::{Line, WINDOW_START},
};

impl Watch {
    /// Limits the trace, if there is one, to the `events` with these numbers.
    #[must_use]
    pub fn within(mut self, events: Range<u64>) -> Self {
        if self.trace && events.start > 0 {
            self.stop_trace();
            self.next_switch = events.start;
        } else if self.trace {
            self.next_switch = events.end;
        }
        self.window_end = events.end;
        self
    }

    /// Makes this observer of a named group record a trace exactly while the `run` does.
    pub fn trace_with(&mut self, run: &Self) {
        if run.trace && !self.trace {
            self.flush();
            self.start_trace();
        } else if !run.trace {
            self.stop_trace();
        }
    }

    /// Starts or ends the trace, because the run has reached an end of its window.
    #[cold]
    pub(super) fn switch_trace(&mut self) {
        if self.trace {
            self.flush();
            self.stop_trace();
        } else {
            self.start_trace();
            self.next_switch = self.window_end;
        }
    }

    fn stop_trace(&mut self) {
        self.trace = false;
        self.recorder = None;
    }

    /// Starts the trace with a line that stands for all events so far.
    fn start_trace(&mut self) {
        self.trace = true;
        self.needs_flush = true;
        self.place.lines().current = Some(Line {
            i: self.events.saturating_sub(1),
            t: self.now,
            n: 0,
            ev: WINDOW_START.to_owned(),
            d: String::new(),
            rest: Map::new(),
        });

        let recorder = self.recorder.insert(Box::default());
        recorder.has_sessions = self.has_sessions;
        recorder.begin(self.now);
        recorder.add(&Evidence::Deviations(self.deviations));

        for node in self.oracles.summaries() {
            let n = node.id.0;
            let (last_term, last) =
                node.log.iter().fold((0, 0), |(_, last), (term, count)| (*term, last + count));
            let vote = node.hard.vote.map_or(0, |vote| vote.0);
            let view = json!({
                "role": node.role.to_string(),
                "term": node.term.0,
                "vote": if node.hard.term == node.term { vote } else { 0 },
                "last": format!("{last_term}/{last}"),
                "durable": node.durable.0,
                "commit": node.commit.0,
                "applied": node.applied.0,
            });

            recorder.add(&Evidence::Log { n, from: 1, terms: node.log });
            let hard = Some((node.hard.term.0, vote));
            recorder.add(&Evidence::Durable { n, hard, from: Some(1), terms: node.disk });
            recorder.add(&Evidence::View { n, view });
            recorder.add(&Evidence::Present { n, is_up: node.is_up });
        }
    }
}
