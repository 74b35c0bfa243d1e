//! Reports the events of a run to the oracles, the run digest and the trace.
//!
//! The digest covers every event and every changed field of a node's state. The trace is recorded
//! only on request, and costs nothing otherwise.

mod position;
mod views;
mod window;

use std::sync::Arc;

pub use position::{Place, place};
use raft_core::NodeId;
use raft_json::{Map, Value};
pub(crate) use views::{differ, first_difference};
use views::{digest_changes, view_value};

use super::evidence::Recorder;
use crate::{
    digest::{Digest, hex},
    evidence::{self, Deviations, Evidence, Obstacles},
    oracle::{Broken, Check, Observation, Oracles, Rule, Violation, coverage::Point},
    outcome::{Line, Verdict},
    process::{Changed, NodeView},
    units::Ns,
};

/// The number of events between two checkpoints of the digest.
pub(crate) const CHECKPOINT_EVERY: u64 = 256;

/// The nodes that were excluded when the cluster was forcibly recovered from the loss of a
/// majority, and a separate copy of the invariant checks for them.
#[derive(Debug)]
struct OldEpochNodes {
    nodes: Vec<NodeId>,
    oracles: Box<Oracles>,
    /// The number of terms that had had a leader at the time of the recovery.
    terms: u64,
}

/// The observer of one run, which owns its oracles, digest and trace.
#[derive(Debug)]
pub struct Watch {
    /// The current simulated time.
    pub now: Ns,
    /// The number of events so far.
    pub events: u64,
    /// The digest of the run so far.
    pub digest: Digest,
    /// The digest after every `CHECKPOINT_EVERY` events.
    pub checkpoints: Vec<u64>,
    /// The invariant checks for all nodes except those that an unsafe recovery has excluded.
    pub oracles: Oracles,
    /// The nodes that an unsafe recovery has excluded from the cluster, with their own invariant
    /// checks.
    old_epoch: Option<OldEpochNodes>,
    /// Whether the current event belongs to a node that an unsafe recovery has excluded from the
    /// cluster.
    in_old_epoch: bool,
    /// The first invariant violation, with the number and time of its event, in the form that the
    /// verdict contains. The run stops as soon as this is set.
    pub violation: Option<Violation>,
    /// The oracle's own report of the first violation, from which `violation` was made. It has the
    /// subject that the trace needs, and remains after the verdict has taken `violation`.
    pub broken: Option<Box<Broken>>,
    trace: bool,
    /// The number of events after which the trace starts or ends next.
    next_switch: u64,
    window_end: u64,
    /// The deviations of the system, which a trace states at its start.
    pub(super) deviations: Deviations,
    /// Whether commands are records of the state machine layer.
    has_sessions: bool,
    recorder: Option<Box<Recorder>>,
    /// Whether the previous event still has to be added to the checkpoints and the trace.
    needs_flush: bool,
    place: Arc<Place>,
}

impl Watch {
    pub fn new(oracles: Oracles, trace: bool) -> Self {
        let place = place();
        place.begin_run();
        Self { place, ..Self::detached(oracles, trace) }
    }

    /// Creates an observer whose events are not those of this thread's run.
    pub fn detached(oracles: Oracles, trace: bool) -> Self {
        Self {
            place: Arc::default(),
            now: 0,
            events: 0,
            digest: Digest::new(),
            checkpoints: Vec::new(),
            oracles,
            old_epoch: None,
            in_old_epoch: false,
            violation: None,
            broken: None,
            trace,
            next_switch: u64::MAX,
            window_end: u64::MAX,
            deviations: Deviations::default(),
            has_sessions: false,
            recorder: trace.then(Box::default),
            needs_flush: false,
        }
    }

    /// Returns whether the run records a trace.
    pub const fn tracing(&self) -> bool {
        self.trace
    }

    /// Starts the next event, with the given digest code and trace name. `node` is 0 if the event
    /// has no node.
    pub fn begin(&mut self, code: u64, name: &'static str, node: u64) {
        self.flush();
        self.in_old_epoch = self.is_in_old_epoch(NodeId(node));
        self.place.set(self.events, self.now, node);
        self.digest.word((node << 8) | code);
        self.digest.word(self.now);

        if let Some(recorder) = &mut self.recorder {
            recorder.begin(self.now);
            self.place.lines().current = Some(Line {
                i: self.events,
                t: self.now,
                n: node,
                ev: name.to_owned(),
                d: hex(self.digest.value()),
                rest: Map::new(),
            });
        }
    }

    /// Ends the current event. Client activity before the next event is still attributed to this
    /// one.
    pub fn end(&mut self) {
        self.events += 1;
        self.needs_flush = true;
        self.in_old_epoch = false;
        if self.events == self.next_switch {
            self.switch_trace();
        }
    }

    /// Finalises the previous event by recording its digest checkpoint and its trace line.
    pub(crate) fn flush(&mut self) {
        if !self.needs_flush {
            return;
        }
        self.needs_flush = false;

        if self.events.is_multiple_of(CHECKPOINT_EVERY) {
            self.checkpoints.push(self.digest.value());
        }

        if self.trace {
            let current = self.place.lines().current.take();
            if let Some(mut line) = current {
                line.d = hex(self.digest.value());

                if let Some(facts) = self.recorder.as_mut().and_then(|recorder| recorder.take()) {
                    line.rest.insert(evidence::FIELD.to_owned(), facts);
                }
                self.place.complete(line);
            }
        }
    }

    /// Adds a field to the trace line of the current event. `value` is called only if tracing is
    /// enabled.
    pub fn field(&mut self, name: &str, value: impl FnOnce() -> Value) {
        if self.trace
            && let Some(line) = &mut self.place.lines().current
        {
            line.rest.insert(name.to_owned(), value());
        }
    }

    /// Records a consequence of the current event. `fact` is called only if the run is traced.
    #[inline]
    pub fn note<F: Into<Evidence>>(&mut self, fact: impl FnOnce() -> F) {
        self.record_evidence(|| [fact().into()]);
    }

    /// Returns the recorder of evidence, set to the current time, if the run records a trace.
    #[inline]
    pub fn recorder(&mut self) -> Option<&mut Recorder> {
        let recorder = self.recorder.as_deref_mut()?;
        recorder.advance(self.now);
        Some(recorder)
    }

    /// Describes commands as records of the state machine layer, also in a trace that starts later.
    pub fn expect_sessions(&mut self) {
        self.has_sessions = true;
        if let Some(recorder) = self.recorder() {
            recorder.has_sessions = true;
        }
    }

    /// Records the lasting effects of faults, if the run records a trace.
    pub fn record_obstacles(&mut self, all: Obstacles) {
        if let Some(recorder) = &mut self.recorder {
            recorder.obstacles(self.now, all);
        }
    }

    /// Removes and returns the lines so far. If a node has `stopped` since the last event, a line
    /// about that follows, which does not count as an event.
    #[cfg(feature = "runtime")]
    pub fn take_lines(&mut self, stopped: Option<NodeId>) -> Vec<Line> {
        self.flush();
        let mut lines = self.place.take_trace();
        let Some(node) = stopped else { return lines };

        let mut rest = Map::new();
        self.note(|| Evidence::Down { n: node.0, has_lost_writes: false });
        if let Some(facts) = self.recorder.as_mut().and_then(|recorder| recorder.take()) {
            rest.insert(evidence::FIELD.to_owned(), facts);
        }

        let ev = "stopped".to_owned();
        lines.push(Line { i: self.events, t: self.now, n: node.0, ev, rest, d: String::new() });
        lines
    }

    /// Passes `observation` to the invariant checks, and records the first violation. Nodes that an
    /// unsafe recovery has excluded use their own copy of the checks.
    pub fn see(&mut self, observation: Observation<'_>) {
        if let Some(recorder) = &mut self.recorder {
            recorder.observe(&observation);
        }
        let Self { events, now, .. } = *self;
        self.check(|| observation.node(), |oracles| oracles.watch(events, now, &observation));
    }

    /// Records a check that a monitor has made for the group of `rule`.
    pub fn record(&mut self, rule: Rule, check: Check) {
        let node = check.as_ref().err().and_then(|broken| broken.node);
        self.check(|| node, |oracles| oracles.adopt(rule, check));
    }

    /// Records a violation that a monitor has found, unless its rule is disabled.
    pub fn report(&mut self, broken: &Broken) {
        self.record(broken.rule, Err(Box::new(broken.clone())));
    }

    /// Makes a `check` with the oracles of `node`, unless the run has already failed.
    fn check(
        &mut self,
        node: impl FnOnce() -> Option<NodeId>,
        check: impl FnOnce(&mut Oracles) -> Check,
    ) {
        if self.violation.is_some() {
            return;
        }

        let oracles = match &mut self.old_epoch {
            Some(old_epoch)
                if node().map_or(self.in_old_epoch, |node| old_epoch.nodes.contains(&node)) =>
            {
                &mut old_epoch.oracles
            }
            _ => &mut self.oracles,
        };
        if let Err(broken) = check(oracles) {
            if let Some(node) = broken.node {
                let rule = broken.rule.id();
                self.record_evidence(|| [Evidence::Broken { n: node.0, rule: rule.to_owned() }]);
            }
            self.violation = Some(broken.violation(self.events, self.now));
            self.broken = Some(broken);
        }
    }

    /// Records that an unsafe recovery has excluded `nodes` from the cluster. From now on they get
    /// their own copy of the invariant checks.
    pub(crate) fn split_off_old_epoch(&mut self, nodes: Vec<NodeId>) {
        let oracles = Box::new(self.oracles.clone());
        let terms = self.oracles.terms();
        self.old_epoch = Some(OldEpochNodes { nodes, oracles, terms });
    }

    /// Returns whether `node` was excluded when the cluster was forcibly recovered from the loss of
    /// a majority.
    pub(crate) fn is_in_old_epoch(&self, node: NodeId) -> bool {
        self.old_epoch.as_ref().is_some_and(|old_epoch| old_epoch.nodes.contains(&node))
    }

    /// Returns the invariant checks for `node`, which are a separate copy if an unsafe recovery has
    /// excluded it from the cluster.
    pub(crate) fn oracles_of(&self, node: NodeId) -> &Oracles {
        match &self.old_epoch {
            Some(old_epoch) if old_epoch.nodes.contains(&node) => &old_epoch.oracles,
            _ => &self.oracles,
        }
    }

    /// Notifies the oracles of all epochs that a driver has omitted a settings entry at boot.
    pub(crate) fn note_omitted_settings(&mut self) {
        self.oracles.note_omitted_settings();
        if let Some(old_epoch) = &mut self.old_epoch {
            old_epoch.oracles.note_omitted_settings();
        }
    }

    /// Returns whether the current event belongs to a node that an unsafe recovery has excluded
    /// from the cluster.
    pub(crate) const fn in_old_epoch(&self) -> bool {
        self.in_old_epoch
    }

    /// Ends the run, and counts a coverage point if the nodes that an unsafe recovery excluded have
    /// elected a leader of their own.
    pub fn close(&mut self) {
        self.place.end_run();
        self.flush();

        if let Some(old_epoch) = &self.old_epoch
            && old_epoch.oracles.terms() > old_epoch.terms
        {
            self.see(Observation::Met { mark: Point::OldEpochLed });
        }
    }

    /// Adds the `changed` fields of the state of `node` to the digest, and the state to the trace.
    pub(crate) fn digest_view(&mut self, node: NodeId, changed: Changed, view: &NodeView) {
        digest_changes(&mut self.digest, changed, view);
        self.trace_view(node, view);
    }

    fn trace_view(&mut self, node: NodeId, view: &NodeView) {
        // An operator may step another node within the same event, but a trace line shows only the
        // state of its own node.
        let own = |line: &Line| line.n == node.0;
        if self.trace && self.place.lines().current.as_ref().is_some_and(own) {
            self.field("view", || view_value(view));
        } else {
            self.record_evidence(|| [Evidence::View { n: node.0, view: view_value(view) }]);
        }
    }

    /// Removes and returns the trace, which is empty if tracing was disabled.
    pub fn take_trace(&mut self) -> Vec<Line> {
        self.recorder = None;
        let mut trace = self.place.take_trace();
        if !core::mem::take(&mut self.trace) {
            return trace;
        }

        if let Some(last) = trace.last_mut() {
            evidence::append(&mut last.rest, &Evidence::End { t: self.now });
        }

        let subject = self.broken.as_ref().map(|broken| &broken.subject);
        if let Some((last, subject)) = trace.last_mut().zip(subject) {
            evidence::append(&mut last.rest, &Evidence::Violation(subject.clone()));
        }
        trace
    }

    /// Removes the violation, if there is one, and returns the verdict of the run. `excuse` is the
    /// reason why the cluster did not have to recover. `cut_off_at` is the limit on events, if the run
    /// did not reach its end.
    pub fn take_verdict(&mut self, excuse: Option<String>, cut_off_at: Option<u64>) -> Verdict {
        match (self.violation.take(), excuse, cut_off_at) {
            (Some(violation), ..) => Verdict::Violation(violation),
            (None, Some(why), _) => Verdict::Excused(why),
            (None, None, Some(events_max)) => {
                Verdict::Inconclusive(format!("the run did not end within {events_max} events"))
            }
            (None, None, None) => Verdict::Clean,
        }
    }
}
