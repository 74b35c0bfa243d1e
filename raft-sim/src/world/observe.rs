//! Turns what happens into facts for oracles, the digest and the trace.
//!
//! Each fact is told once. The digest takes in every event and every field of a
//! view that changed; the trace is written only on request and costs nothing otherwise.

use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::{NodeId, Role};
use serde_json::{Map, Value, json};

use crate::{
    digest::{Digest, hex},
    oracle::{Broken, Check, Observation, OracleId, Oracles, Violation, coverage::Mark},
    outcome::Line,
    process::{Changed, NodeView, view::same},
    units::Ns,
};

/// Events between two checkpoints of the digest.
pub(crate) const CHECKPOINT_EVERY: u64 = 256;

/// What a run has come to, for blaming a panic, and for whoever waits on another thread.
#[derive(Debug, Default)]
pub(crate) struct Place {
    event: AtomicU64,
    now: AtomicU64,
    node: AtomicU64,
    /// Events are being handled; what comes after them may take its time.
    runs: AtomicBool,
    /// Locked only by runs with a trace.
    trace: Mutex<Lines>,
}

/// The lines of a trace, beside the run: they outlive a panic, and can be had while a step does not
/// end.
#[derive(Debug, Default)]
struct Lines {
    whole: Vec<Line>,
    /// The event that is being handled, or whose account is still open.
    open: Option<Line>,
}

impl Place {
    fn set(&self, event: u64, now: Ns, node: u64) {
        self.event.store(event, Ordering::Relaxed);
        self.now.store(now, Ordering::Relaxed);
        self.node.store(node, Ordering::Relaxed);
    }

    /// Event, world time and node (0: none).
    pub(crate) fn get(&self) -> (u64, Ns, u64) {
        let get = |field: &AtomicU64| field.load(Ordering::Relaxed);
        (get(&self.event), get(&self.now), get(&self.node))
    }

    /// The same, if an event is being handled.
    pub(crate) fn busy(&self) -> Option<(u64, Ns, u64)> {
        self.runs.load(Ordering::Relaxed).then(|| self.get())
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.trace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the trace so far. Its last line may be of an event that never ended.
    pub(crate) fn take_trace(&self) -> Vec<Line> {
        let Lines { mut whole, open } = core::mem::take(&mut *self.lines());
        whole.extend(open);
        whole
    }
}

thread_local! {
    static PLACE: Arc<Place> = Arc::default();
}

/// What this thread's run has come to, now and later.
pub(crate) fn place() -> Arc<Place> {
    PLACE.with(Arc::clone)
}

/// Nodes that live on in an epoch that the others have left.
#[derive(Debug)]
struct OldEpochNodes {
    nodes: Vec<NodeId>,
    oracles: Box<Oracles>,
    /// Terms that had a leader when they were.
    terms: u64,
}

/// Watches one run.
#[derive(Debug)]
pub(crate) struct Watch {
    /// World time.
    pub(crate) now: Ns,
    /// Events so far.
    pub(crate) events: u64,
    /// Running digest.
    pub(crate) digest: Digest,
    /// Digest after every 256th event.
    pub(crate) checkpoints: Vec<u64>,
    /// Who judges.
    pub(crate) oracles: Oracles,
    /// After a recovery by plan: the nodes left behind, and who judges them.
    behind: Option<OldEpochNodes>,
    /// The event is one of theirs.
    aside: bool,
    /// The first broken invariant.
    pub(crate) violation: Option<Violation>,
    trace: bool,
    notes: Vec<Value>,
    /// The last event's account is still open.
    pending: bool,
    place: Arc<Place>,
}

impl Watch {
    pub(crate) fn new(oracles: Oracles, trace: bool) -> Self {
        let place = place();
        place.set(0, 0, 0);
        drop(place.take_trace());
        place.runs.store(true, Ordering::Relaxed);
        Self {
            place,
            now: 0,
            events: 0,
            digest: Digest::new(),
            checkpoints: Vec::new(),
            oracles,
            behind: None,
            aside: false,
            violation: None,
            trace,
            notes: Vec::new(),
            pending: false,
        }
    }

    /// Whether a trace is wanted.
    pub(crate) const fn tracing(&self) -> bool {
        self.trace
    }

    /// An event begins: the next number, its kind and its node (0: none).
    pub(crate) fn begin(&mut self, code: u64, name: &'static str, node: u64) {
        self.flush();
        self.aside = self.is_behind(NodeId(node));
        self.place.set(self.events, self.now, node);
        self.digest.word(code | node << 8);
        self.digest.word(self.now);
        if self.trace {
            self.place.lines().open = Some(Line {
                i: self.events,
                t: self.now,
                n: node,
                ev: name.to_owned(),
                d: hex(self.digest.value()),
                rest: Map::new(),
            });
        }
    }

    /// The event is over. What clients do until the next one still belongs to it.
    pub(crate) fn end(&mut self) {
        self.events += 1;
        self.pending = true;
        self.aside = false;
    }

    /// Closes the account of the last event: its checkpoint and its line.
    pub(crate) fn flush(&mut self) {
        if !core::mem::take(&mut self.pending) {
            return;
        }
        if self.events.is_multiple_of(CHECKPOINT_EVERY) {
            self.checkpoints.push(self.digest.value());
        }
        if self.trace {
            let mut lines = self.place.lines();
            if let Some(mut line) = lines.open.take() {
                line.d = hex(self.digest.value());
                if !self.notes.is_empty() {
                    let notes = core::mem::take(&mut self.notes);
                    line.rest.insert("out".to_owned(), Value::Array(notes));
                }
                lines.whole.push(line);
            }
        }
    }

    /// Adds a field to the trace line of this event; `value` is made only when tracing.
    pub(crate) fn field(&mut self, name: &str, value: impl FnOnce() -> Value) {
        if self.trace
            && let Some(line) = &mut self.place.lines().open
        {
            line.rest.insert(name.to_owned(), value());
        }
    }

    /// Adds to what this event led to; `text` is made only when tracing.
    pub(crate) fn note(&mut self, text: impl FnOnce() -> String) {
        if self.trace {
            self.notes.push(Value::String(text()));
        }
    }

    /// Tells the oracles.
    pub(crate) fn see(&mut self, observation: Observation<'_>) {
        if self.violation.is_some() {
            return;
        }
        let oracles = match &mut self.behind {
            Some(behind)
                if observation.node().map_or(self.aside, |node| behind.nodes.contains(&node)) =>
            {
                &mut behind.oracles
            }
            _ => &mut self.oracles,
        };
        self.violation = oracles.watch(self.events, self.now, &observation).err();
    }

    /// Records a check that a monitor has made for `oracle`.
    pub(crate) fn record(&mut self, oracle: OracleId, check: Check) {
        match check {
            Ok(()) => self.see(Observation::Judged { oracle, node: None, broken: None }),
            Err(broken) => self.report(&broken),
        }
    }

    /// Records a violation that a monitor has found, unless its rule is disabled.
    pub(crate) fn report(&mut self, broken: &Broken) {
        let Broken { rule, node, reason } = broken;
        self.see(Observation::Judged { oracle: rule.oracle(), node: *node, broken: Some(reason) });
    }

    /// From here on `nodes` live in an epoch of their own, with the oracles that there were.
    pub(crate) fn split_off_old_epoch(&mut self, nodes: Vec<NodeId>) {
        let (oracles, terms) = (Box::new(self.oracles.clone()), self.oracles.terms());
        self.behind = Some(OldEpochNodes { nodes, oracles, terms });
    }

    /// Whether an epoch was begun without `node`.
    pub(crate) fn is_behind(&self, node: NodeId) -> bool {
        self.behind.as_ref().is_some_and(|behind| behind.nodes.contains(&node))
    }

    /// Who judges `node`.
    pub(crate) fn oracles_of(&self, node: NodeId) -> &Oracles {
        match &self.behind {
            Some(behind) if behind.nodes.contains(&node) => &behind.oracles,
            _ => &self.oracles,
        }
    }

    /// Whether the event is of an epoch that the others have left.
    pub(crate) const fn in_old_epoch(&self) -> bool {
        self.aside
    }

    /// The run is over: tells whether those left behind had a leader of their own.
    pub(crate) fn close(&mut self) {
        self.place.runs.store(false, Ordering::Relaxed);
        self.flush();
        if self.behind.as_ref().is_some_and(|behind| behind.oracles.terms() > behind.terms) {
            self.see(Observation::Met { mark: Mark::OldEpochLed });
        }
    }

    /// Folds in what changed in the view of `node`.
    pub(crate) fn digest_view(&mut self, node: NodeId, changed: Changed, view: &NodeView) {
        let digest = &mut self.digest;
        digest.word(u64::from(changed.0));
        if changed.any(Changed::TERM.and(Changed::VOTE)) {
            digest.word(view.term.0);
            digest.word(view.vote.map_or(0, |node| node.0));
        }
        if changed.any(Changed::ROLE) {
            digest.word(role_number(view.role) | view.leader.map_or(0, |node| node.0) << 8);
        }
        if changed.any(Changed::LOG) {
            digest.word(view.last.term.0);
            digest.word(view.last.index.0);
        }
        if changed.any(Changed::DURABLE) {
            digest.word(view.durable.0);
        }
        if changed.any(Changed::COMMIT) {
            digest.word(view.commit.0);
        }
        if changed.any(Changed::APPLIED) {
            digest.word(view.applied.0);
        }
        if changed.any(Changed::PEERS) {
            for peer in &view.peers {
                digest.word(peer.peer.0 << 48 ^ peer.matched.0);
                digest.word(peer.inflight << 48 ^ peer.next.0);
                digest.word(peer.inflight_bytes);
            }
        }
        if changed.any(Changed::LIFECYCLE) {
            digest.word(u64::from(view.halted));
        }
        if changed.any(Changed::LOADS) {
            let loads = &view.loads;
            for (load, _) in [
                loads.tail_entries,
                loads.tail_bytes,
                loads.persists,
                loads.reads,
                loads.applying,
                loads.inflight,
                loads.outbox,
            ] {
                digest.word(load);
            }
        }
        if changed.any(Changed::BASE) && view.base.index.0 > 0 {
            digest.word(view.base.term.0 << 48 ^ view.base.index.0);
        }
        if changed.any(Changed::CONFIGURATION) {
            digest.word(view.configuration.0);
            for (half, nodes) in (1_u64..).zip([&view.voters, &view.outgoing, &view.members]) {
                for node in nodes {
                    digest.word(half << 56 ^ node.0);
                }
            }
        }
        // An operator may ask another node in the same event: a line is about its own.
        let own = |line: &Line| line.n == node.0;
        if self.trace && self.place.lines().open.as_ref().is_some_and(own) {
            self.field("view", || view_value(view));
        }
    }

    /// The trace, if one was wanted.
    pub(crate) fn take_trace(&mut self) -> Vec<Line> {
        if core::mem::take(&mut self.trace) { self.place.take_trace() } else { Vec::new() }
    }
}

const fn role_number(role: Role) -> u64 {
    match role {
        Role::Follower => 0,
        Role::PreCandidate => 1,
        Role::Candidate => 2,
        Role::Leader => 3,
    }
}

fn view_value(view: &NodeView) -> Value {
    let id = |node: Option<NodeId>| node.map(|node| node.0);
    json!({
        "role": view.role.to_string(),
        "term": view.term.0,
        "vote": id(view.vote),
        "leader": id(view.leader),
        "last": view.last.to_string(),
        "durable": view.durable.0,
        "commit": view.commit.0,
        "applied": view.applied.0,
    })
}

/// Which fields differ between two views.
pub(crate) fn differ(before: &NodeView, after: &NodeView) -> Changed {
    let mut bits = 0;
    let mut bit = |differs: bool, changed: Changed| {
        if differs {
            bits |= changed.0;
        }
    };
    bit(before.term != after.term, Changed::TERM);
    bit(before.vote != after.vote, Changed::VOTE);
    bit(before.role != after.role || before.leader != after.leader, Changed::ROLE);
    bit(before.last != after.last, Changed::LOG);
    bit(before.durable != after.durable, Changed::DURABLE);
    bit(before.commit != after.commit, Changed::COMMIT);
    bit(before.applied != after.applied, Changed::APPLIED);
    bit(before.peers != after.peers, Changed::PEERS);
    bit(before.halted != after.halted, Changed::LIFECYCLE);
    bit(before.loads != after.loads, Changed::LOADS);
    bit(before.base != after.base, Changed::BASE);
    bit(
        before.configuration != after.configuration
            || !same(&before.voters, &after.voters)
            || !same(&before.outgoing, &after.outgoing)
            || !same(&before.members, &after.members),
        Changed::CONFIGURATION,
    );
    Changed(bits)
}

/// The first field by which two views differ, for people.
pub(crate) fn first_difference(a: &NodeView, b: &NodeView) -> Option<&'static str> {
    let changed = differ(a, b);
    [
        (Changed::TERM, "term"),
        (Changed::VOTE, "vote"),
        (Changed::ROLE, "role or leader"),
        (Changed::LOG, "last log position"),
        (Changed::DURABLE, "durable index"),
        (Changed::COMMIT, "commit index"),
        (Changed::APPLIED, "applied index"),
        (Changed::PEERS, "progress of peers"),
        (Changed::LIFECYCLE, "halted"),
        (Changed::LOADS, "queue sizes"),
        (Changed::BASE, "base of the log"),
        (Changed::CONFIGURATION, "configuration"),
    ]
    .into_iter()
    .find_map(|(bits, name)| changed.any(bits).then_some(name))
}
