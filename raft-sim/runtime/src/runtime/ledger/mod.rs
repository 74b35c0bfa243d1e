//! The end-to-end oracles, which need no model of the application.
//!
//! The first state machine that reaches a command, a tick or the end of a session appends it to the
//! ledger as a *step*, and all others must repeat that step with the same reply. The number of steps
//! therefore identifies a state. `calls` compares the results of calls with the steps, and `replay`
//! runs a fresh state machine through them.

mod calls;
mod front;
mod generations;
mod leaders;
mod members;
mod replay;
#[cfg(test)]
mod tests;
mod time;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use raft_core::{
    LogIndex, NodeId, ReadLevel, Term,
    rsm::{Applying, SessionId},
};
use raft_runtime::{Message, Replicated};
use serde::Serialize;

use self::{
    calls::{Answer, Call},
    front::Front,
    leaders::Unreported,
    members::Members,
    time::ReplicatedTime,
};
pub(super) use self::{
    calls::{CallId, LONG_BATCH, Purpose},
    front::{Abilities, Emitted, Repeatable, START_MS, events_of},
    replay::Mismatch,
};
use crate::{
    evidence::{Evidence, NodeOutput, plain},
    oracle::{About, Check, Defect, Details, Op, Part, Subject, coverage::Point},
    units::Ns,
};

/// The maximum length of a value in a message.
const SHOWN_CHARS_MAX: usize = 160;

/// A node, and the number of steps that its state machine has taken.
#[derive(Clone, Copy)]
pub(super) struct Position {
    pub(super) node: NodeId,
    pub(super) steps: usize,
}

/// Encodes a value for comparison.
pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::serialize_with_flavor(value, Vec::with_capacity(64)).unwrap_or_default()
}

/// Returns an encoded `T` in words.
fn show<T: Message>(encoded: &[u8]) -> String {
    let value = postcard::from_bytes::<T>(encoded).ok();
    let json = value.and_then(|value| raft_json::to_value(&value).ok());
    let text = json.map_or_else(|| format!("the bytes {encoded:?}"), |json| plain::of_value(&json));
    match text.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

/// The functions that turn the application's encoded values into text.
struct Printers {
    command: fn(&[u8]) -> String,
    reply: fn(&[u8]) -> String,
    query: fn(&[u8]) -> String,
    answer: fn(&[u8]) -> String,
}

/// The cause of a step.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Input {
    Command(CallId, Vec<u8>),
    SessionEnded(SessionId),
    Tick,
    /// A calendar tick, with its time.
    Calendar(u64),
}

/// Something that a state machine has revealed about its state.
pub(super) enum Sample {
    Query {
        call: CallId,
        query: Vec<u8>,
        answer: Vec<u8>,
    },
    /// The digest of the state, serialized by the code of this version.
    State {
        version: u32,
        digest: u64,
    },
}

/// Where and when something was recorded.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    pub(super) node: NodeId,
    pub(super) event: u64,
    pub(super) at: Ns,
}

struct RecordedSample {
    /// The number of steps that the state machine had taken.
    steps: usize,
    origin: Origin,
    sample: Sample,
}

struct Step {
    context: Applying,
    input: Input,
    reply: Vec<u8>,
    origin: Origin,
}

impl Part for Step {
    fn add_to(&self, subject: &mut Subject) {
        self.origin.node.add_to(subject);
        self.context.index.add_to(subject);
        match self.input {
            Input::Command(call, _) => operation(call).add_to(subject),
            Input::SessionEnded(session) => session.add_to(subject),
            Input::Tick | Input::Calendar(_) => {}
        }
    }
}

/// Returns the operation as which explanations show `call`.
pub(super) const fn operation(call: CallId) -> Op {
    Op(call as u64)
}

#[derive(Default)]
struct SessionRecord {
    /// The process that relies on the session, and must be notified before the cluster ends it.
    trusted_by: Option<usize>,
    has_ended: bool,
}

pub(super) struct Ledger {
    /// The number of the current event.
    event: u64,
    now: Ns,
    /// The results of checks that the oracles have not received yet.
    pub(super) checks: Vec<(Defect, Check)>,
    is_tracing: bool,
    /// The evidence that the trace has not received yet.
    pub(super) evidence: Vec<Evidence>,
    printers: Printers,
    steps: Vec<Step>,
    samples: Vec<RecordedSample>,
    calls: Vec<Call>,
    /// The generation of a named group that has taken the steps.
    generation: usize,
    /// The first call since that generation was created.
    first_call: CallId,
    /// The number of steps that the result of a new call must reflect, unless it is a local read.
    observed_steps: usize,
    sessions: BTreeMap<SessionId, SessionRecord>,
    leaders: BTreeMap<Term, NodeId>,
    unreported: BTreeMap<NodeId, Unreported>,
    members: Members,
    time: ReplicatedTime,
    pub(super) front: Front,
    /// Whether the schedule has no faults and healing has not begun, so that nothing may time out or
    /// expire.
    pub(super) is_calm: bool,
    /// Whether the next new command becomes one on which every state machine fails.
    pub(super) poisons_next: bool,
    /// The log indexes of such commands.
    pub(super) poisoned: BTreeSet<LogIndex>,
    /// The nodes whose state machine fails on its next command.
    pub(super) breaking: BTreeSet<NodeId>,
    /// The nodes whose state machine has failed in that way.
    pub(super) broken: BTreeSet<NodeId>,
    /// Whether the query of the next read panics.
    pub(super) fails_next_read: bool,
    pub(super) fails_next_capture: bool,
    /// The coverage points that the statistics have not received yet.
    pub(super) points: Vec<Point>,
}

/// The ledger of a run, which its state machines, clients and world share.
#[derive(Clone)]
pub(super) struct SharedLedger {
    ledger: Arc<Mutex<Ledger>>,
    /// The generation of the replica that holds this value.
    generation: usize,
}

impl SharedLedger {
    pub(super) fn new<M: Replicated>(is_tracing: bool) -> Self {
        let printers = Printers {
            command: show::<M::Command>,
            reply: show::<M::Reply>,
            query: show::<M::Query>,
            answer: show::<M::Answer>,
        };

        let ledger = Ledger {
            event: 0,
            now: 0,
            checks: Vec::new(),
            is_tracing,
            evidence: Vec::new(),
            printers,
            steps: Vec::new(),
            samples: Vec::new(),
            calls: Vec::new(),
            generation: 0,
            first_call: 0,
            observed_steps: 0,
            sessions: BTreeMap::new(),
            leaders: BTreeMap::new(),
            unreported: BTreeMap::new(),
            members: Members::default(),
            time: ReplicatedTime::default(),
            front: Front::default(),
            is_calm: false,
            poisons_next: false,
            poisoned: BTreeSet::new(),
            breaking: BTreeSet::new(),
            broken: BTreeSet::new(),
            fails_next_read: false,
            fails_next_capture: false,
            points: Vec::new(),
        };

        Self { ledger: Arc::new(Mutex::new(ledger)), generation: 0 }
    }

    pub(super) fn with(self, abilities: Abilities) -> Self {
        self.lock().front.abilities = abilities;
        self
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ledger {
    pub(super) const fn set_clock(&mut self, event: u64, now: Ns) {
        self.event = event;
        self.now = now;
    }

    /// Records a check, which has failed if there is a `problem`.
    pub(super) fn check(&mut self, defect: Defect, node: Option<NodeId>, problem: Option<Details>) {
        self.checks.push((defect, problem.map_or(Ok(()), |details| defect.at(node, details))));
    }

    /// Adds a fact to the trace, if there is one.
    pub(super) fn note<F: Into<Evidence>>(&mut self, fact: impl FnOnce(&Self) -> F) {
        if self.is_tracing {
            let fact = fact(self).into();
            self.evidence.push(fact);
        }
    }

    const fn origin(&self, node: NodeId) -> Origin {
        Origin { node, event: self.event, at: self.now }
    }

    /// Returns the number of commands that have been applied.
    pub(super) fn commands(&self) -> u64 {
        self.steps.iter().filter(|step| matches!(step.input, Input::Command(..))).count() as u64
    }

    /// Returns the log index of the last step among the first `steps`.
    fn index_after(&self, steps: usize) -> LogIndex {
        let last = steps.checked_sub(1).and_then(|last| self.steps.get(last));
        last.map_or(LogIndex::ZERO, |step| step.context.entry)
    }

    fn describe(&self, context: &Applying, input: &Input) -> String {
        let cause = match input {
            Input::Command(call, command) => {
                format!("operation {call}, {},", (self.printers.command)(command))
            }
            Input::SessionEnded(session) => format!("the end of {session}"),
            Input::Tick => "a tick".to_owned(),
            Input::Calendar(unix_ms) => format!("the calendar time {unix_ms}"),
        };
        format!("{cause} at index {}", context.index)
    }

    /// Injects any failure that is due for the command of `call`. Returns whether the state machine
    /// must fail instead of applying that command.
    pub(super) fn inject_apply_failure(
        &mut self,
        Position { node, steps }: Position,
        at: LogIndex,
        call: CallId,
    ) -> bool {
        let is_new = steps == self.steps.len();
        let Some(call) = self.calls.get_mut(call) else { return false };
        if is_new && self.poisons_next {
            self.poisons_next = false;
            call.is_poison = true;
        }

        if !call.is_poison {
            let breaks = self.breaking.remove(&node);
            if breaks {
                self.broken.insert(node);
            }
            return breaks;
        }

        self.poisoned.insert(at);
        // The skip will also undo the ticks and the ends of sessions at this entry.
        while let Some(step) = self.steps.pop_if(|step| step.context.entry == at) {
            if let Input::SessionEnded(session) = step.input {
                self.sessions.entry(session).or_default().has_ended = false;
            }
        }
        true
    }

    /// Returns whether a state machine must fail instead of writing its state.
    pub(super) fn take_capture_failure(&mut self) -> bool {
        if self.fails_next_capture {
            self.points.push(Point::CaptureFailed);
        }
        core::mem::take(&mut self.fails_next_capture)
    }

    pub(super) fn on_panic(&mut self, node: NodeId, message: &str) {
        let problem = format!("the state machine of {node} panicked: {message}").about(&[&node]);
        self.check(Defect::StateMachineStopped, Some(node), Some(problem));
    }

    pub(super) fn on_step(
        &mut self,
        Position { node, steps }: Position,
        at: &Applying,
        input: Input,
        reply: Vec<u8>,
    ) {
        if self.poisoned.contains(&at.entry) {
            return;
        }
        if let (Input::Command(..), Some(unreported)) = (&input, self.unreported.get_mut(&node)) {
            unreported.on_command(at);
        }

        // The original also carries the keys that the step has changed.
        let mut context = Applying::at(at.index, at.now_ns);
        context.entry = at.entry;
        context.term = at.term;
        context.version = at.version;
        context.session = at.session;
        let step = Step { context, input, reply, origin: self.origin(node) };
        self.note(|ledger| {
            let index = at.index.0;
            let output = match &step.input {
                Input::Command(call, command) => NodeOutput::Executed {
                    op: *call as u64,
                    command: (ledger.printers.command)(command),
                    index,
                    session: at.session.map(|session| session.0),
                },
                Input::SessionEnded(session) => {
                    NodeOutput::Notified { ended: Some(session.0), index }
                }
                Input::Tick | Input::Calendar(_) => NodeOutput::Notified { ended: None, index },
            };
            Evidence::Output { n: node.0, output }
        });

        if let Some(first) = self.steps.get(steps) {
            let problem = self.difference(first, &step);
            self.check(Defect::ReplicasDiffer, Some(node), problem);
            return;
        }

        let problem = self.time.on_step(self.now, at);
        self.check(Defect::TimeJumps, Some(node), problem);
        let problem = self.repeated_index(at);
        self.check(Defect::IndexRepeated, Some(node), problem);
        match step.input {
            Input::Command(call, _) => self.on_command(node, call, at),
            Input::SessionEnded(session) => self.on_session_ended(node, session, at.index),
            Input::Calendar(unix_ms) => self.on_calendar_tick(node, unix_ms),
            Input::Tick => {}
        }
        self.steps.push(step);
    }

    /// Returns the problem if the index of a new step does not exceed that of the previous one.
    fn repeated_index(&self, at: &Applying) -> Option<Details> {
        // Sessions can end before the group has adopted the rules, but no command runs that early.
        self.first_version()?;
        let previous = self.steps.last()?.context.index;
        (at.index <= previous).then(|| {
            format!("a call has index {}, after one with index {previous}", at.index)
                .about(&[&at.index])
        })
    }

    /// Returns the application version at the first command, if there has been one.
    pub(super) fn first_version(&self) -> Option<u32> {
        let first = self.steps.iter().find(|step| matches!(step.input, Input::Command(..)))?;
        Some(first.context.version)
    }

    fn difference(&self, first: &Step, second: &Step) -> Option<Details> {
        let [a, b] = [first, second].map(|step| step.origin.node);
        let describe = |step: &Step| self.describe(&step.context, &step.input);

        let text = if first.context.index != second.context.index || first.input != second.input {
            format!(
                "from the same state, {a} applied {}, but {b} applied {}",
                describe(first),
                describe(second)
            )
        } else if first.context != second.context {
            format!(
                "for {}, {a} had the context {:?}, but {b} had {:?}",
                describe(first),
                first.context,
                second.context
            )
        } else if first.reply != second.reply {
            let print = self.printers.reply;
            format!(
                "for {}, {a} replied {}, but {b} replied {}",
                describe(first),
                print(&first.reply),
                print(&second.reply)
            )
        } else {
            return None;
        };
        Some(text.about(&[first, second]))
    }

    fn on_session_ended(&mut self, node: NodeId, session: SessionId, index: LogIndex) {
        self.note(|_| {
            format!("the cluster ends {session} at index {index}").about(&[&session, &index])
        });
        let record = self.sessions.entry(session).or_default();
        let was_ended = record.has_ended;
        let is_trusted = record.trusted_by.is_some();
        record.has_ended = true;

        let again = was_ended
            .then(|| format!("{session} ended again at index {index}").about(&[&session, &index]));
        self.check(Defect::EndedSessionUsed, Some(node), again);

        let early = is_trusted.then(|| {
            format!("the cluster ended {session} at index {index}, but `ended` has not completed")
                .about(&[&session, &index])
        });
        self.check(Defect::SessionEndedEarly, Some(node), early);
    }

    /// Records that `process` holds `session`, and has not been notified of its end.
    pub(super) fn trust(&mut self, process: usize, session: SessionId) {
        let record = self.sessions.entry(session).or_default();
        record.trusted_by = Some(process);
        let late = record
            .has_ended
            .then(|| format!("{session} was opened after it had ended").about(&[&session]));
        self.check(Defect::SessionEndedEarly, None, late);
    }

    /// Records that the holder of `session` no longer relies on it.
    pub(super) fn distrust(&mut self, session: SessionId) {
        self.sessions.entry(session).or_default().trusted_by = None;
    }

    /// Checks that the cluster has ended `session`, whose `close` has succeeded.
    pub(super) fn on_closed(&mut self, session: SessionId) {
        let is_open = !self.sessions.entry(session).or_default().has_ended;
        let problem = is_open
            .then(|| format!("`close` succeeded, but {session} is still open").about(&[&session]));
        self.check(Defect::FalseStatus, None, problem);
    }

    /// Checks that a fault explains the `failure` of a call, a session or a connection.
    pub(super) fn on_failure(&mut self, failure: impl FnOnce() -> Details) {
        let problem = self.is_calm.then(failure);
        self.check(Defect::FailureWithoutFault, None, problem);
    }

    /// Releases `process` from all deadlines, because it is paused or stopping.
    pub(super) fn excuse(&mut self, process: usize) {
        for record in self.sessions.values_mut() {
            if record.trusted_by == Some(process) {
                record.trusted_by = None;
            }
        }
        for call in self.calls.iter_mut().filter(|call| call.process == process) {
            call.due = Ns::MAX;
        }
    }

    /// Returns a session that has been used and has not ended.
    pub(super) fn open_session(&self) -> Option<SessionId> {
        self.sessions.iter().find(|(_, record)| !record.has_ended).map(|(session, _)| *session)
    }

    /// Adds to the trace that the read `call` asks for `level`.
    pub(super) fn record_level(&mut self, call: CallId, level: ReadLevel) {
        if self.is_tracing {
            self.evidence
                .push(Evidence::ReadLevel { op: call as u64, level: plain::words(&level) });
        }
    }

    /// Adds to the trace that `node` has responded to a query, if `sample` is such a response.
    fn record_answer(&mut self, node: NodeId, sample: &Sample) {
        if let Sample::Query { call, .. } = sample
            && self.is_tracing
        {
            self.evidence.push(Evidence::Answer { n: node.0, op: *call as u64 });
        }
    }

    pub(super) fn on_sample(&mut self, Position { node, steps }: Position, sample: Sample) {
        self.record_answer(node, &sample);
        if let Sample::Query { call, answer, .. } = &sample
            && let Some(call) = self.calls.get_mut(*call)
        {
            call.answers.push(Answer { steps, bytes: answer.clone() });
        }
        self.samples.push(RecordedSample { steps, origin: self.origin(node), sample });
    }

    /// Forgets everything after `index`, because the cluster restarts from a backup.
    pub(super) fn rewind(&mut self, index: LogIndex) {
        self.steps.retain(|step| step.context.entry <= index);
        self.observed_steps = self.steps.len();
        self.samples.clear();
        self.leaders.clear();
        self.members = Members::default();
        self.time = ReplicatedTime::default();
        self.poisoned.clear();
        self.front.rewind();

        self.sessions.clear();
        for step in &self.steps {
            let (session, has_ended) = match step.input {
                Input::SessionEnded(session) => (Some(session), true),
                _ => (step.context.session, false),
            };
            if let Some(session) = session {
                self.sessions.insert(session, SessionRecord { trusted_by: None, has_ended });
            }
        }
    }
}
