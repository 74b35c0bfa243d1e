//! Translates each event of a trace into protocol-level actions, described in words.

mod event;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::RangeInclusive,
};

use raft_json::Value;

use self::event::Event;
use super::{
    changes,
    clients::Clients,
    cluster::{Cluster, NodeNow, Role},
    facts,
    flaws::{self, Flaw, Step},
    knowledge::{Knowledge, Moment},
    notes,
    shape::{Form, Shape},
    tag::Tag,
    words,
};
use crate::{
    explain::evidence::{self, Evidence, Field, Message, Topic},
    oracle::{Subject, coverage::Point},
    outcome::Line,
    schedule::{ClientOp, Fault, Schedule},
    units::Ns,
};

/// The id by which a trace, and therefore an [`Action`], refers to no node.
pub(super) const NO_NODE: u64 = 0;

/// The kind of an action, which determines how relevant it is to a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Kind {
    /// A node starts for the first time.
    Start,
    /// A node restarts.
    Restart,
    /// A node stops.
    Stop,
    /// A node stops with state that is not durable.
    Loss,
    /// A fault begins or ends, an operator acts, or a remark has no kind of its own.
    Fault,
    /// A script describes its next steps, or a trace starts in the middle of its run.
    Caption,
    /// Fault injection stops, and faults are healed.
    Heal,
    /// A node starts an election or a Pre-Vote round.
    Campaign,
    /// A node votes for another node.
    Vote,
    /// A node becomes leader.
    Win,
    /// A leader steps down.
    StepDown,
    /// A node starts following a leader.
    Follow,
    /// A leader appends an entry.
    Write,
    /// A follower appends entries, or replaces its log with a snapshot.
    Store,
    /// A node truncates its log.
    Truncate,
    /// Entries become durable, or are rewritten on disk.
    Disk,
    /// Entries are committed.
    Commit,
    /// Entries are passed to the state machine.
    ApplyRequest,
    /// Entries are applied.
    Apply,
    /// A client operation starts or ends.
    Client,
    /// A message arrives after a long delay or is a duplicate, or a slow disk write completes.
    Delayed,
    /// The message, timer or completion that triggered the event.
    Cause,
    /// A node works on an input from its queue.
    Queued,
    /// A node sends a message.
    Send,
    /// An operator makes a request.
    Request,
    /// The driver reports something to a node.
    Input,
    /// A node tells its driver to do something, or reports a result.
    Output,
    /// A part of a node's state changes that normally stays the same.
    State,
    /// A counter or index of a node changes.
    Bookkeeping,
    /// A server or client of the runtime reports a decision.
    Log,
}

/// One protocol-level action within an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Action {
    /// The index of the event in the trace.
    pub(super) position: usize,
    pub(super) at: Ns,
    /// The node that acts, or [`NO_NODE`] if `text` is a complete sentence.
    pub(super) node: u64,
    /// The other node involved, or [`NO_NODE`].
    pub(super) peer: u64,
    /// Whether the node was the leader before the event, and still acts as the leader.
    pub(super) led: bool,
    pub(super) kind: Kind,
    pub(super) tag: Tag,
    pub(super) form: Form,
    pub(super) topic: Topic,
    /// The name of the mistake, if Raft does not allow the action.
    pub(super) flaw: Option<&'static str>,
    /// The log indexes involved, if any. The range is never empty.
    pub(super) entries: Option<RangeInclusive<u64>>,
    /// The term involved, or 0 for none.
    pub(super) term: u64,
    /// The client operation involved, if any.
    pub(super) operation: Option<u64>,
    /// The description, which follows the node's name in a sentence.
    pub(super) text: String,
    /// The description that replaces `text` if later events show that a loss was only apparent.
    pub(super) hindsight: Option<String>,
    /// The further nodes, entries, operations, sessions and keys that the action names, and its group.
    pub(super) about: Subject,
}

impl Action {
    /// Creates an action that has no event and no node yet.
    pub(super) fn new(kind: Kind, topic: Topic, text: String) -> Self {
        Self {
            position: 0,
            at: 0,
            node: NO_NODE,
            peer: NO_NODE,
            led: false,
            kind,
            tag: Tag::Plain,
            form: Form::Plain,
            topic,
            flaw: None,
            entries: None,
            term: 0,
            operation: None,
            text,
            hindsight: None,
            about: Subject::default(),
        }
    }

    /// Marks the action as one that Raft does not allow, if there is a `flaw`.
    pub(super) fn flawed(self, flaw: Option<Flaw>) -> Self {
        let Some(Flaw { name, clause }) = flaw else { return self };
        Self { flaw: Some(name), text: self.text + &clause, ..self }
    }

    /// Makes the action involve entries `first` to `last`. A trace writes index 0 for "no entry",
    /// so a range that starts at 0 involves none.
    pub(super) fn with_entries(self, first: u64, last: u64) -> Self {
        let has_entries = 0 < first && first <= last;
        Self { entries: has_entries.then_some(first..=last), ..self }
    }

    pub(super) const fn has_node(&self) -> bool {
        self.node != NO_NODE
    }

    pub(super) const fn has_peer(&self) -> bool {
        self.peer != NO_NODE
    }

    /// Returns whether the action describes something that happens to its node.
    pub(super) const fn is_input(&self) -> bool {
        matches!(
            self.kind,
            Kind::Cause | Kind::Delayed | Kind::Queued | Kind::Input | Kind::Request
        )
    }

    /// Returns whether a server or client of the runtime makes a decision that is not routine.
    pub(super) fn is_notable_decision(&self) -> bool {
        matches!((self.kind, &self.form), (Kind::Log | Kind::Output, Form::Point(_)))
            && self.tag != Tag::Housekeeping
    }

    /// Returns whether the action describes a request from the operator's side.
    const fn is_operator_request(&self) -> bool {
        matches!(self.tag, Tag::Plan { is_request: true } | Tag::Upkeep)
    }

    pub(super) fn shape(&self) -> Shape<'_> {
        let Self { kind, topic, flaw, ref form, .. } = *self;
        Shape { kind, topic, form, flaw, is_rejected: self.tag == Tag::RejectedInput }
    }
}

/// A reader that turns the lines of a trace, in order, into actions.
pub(super) struct Narrator<'a> {
    schedule: Option<&'a Schedule>,
    /// The state of the cluster after the last processed event.
    pub(super) cluster: Cluster,
    pub(super) known: Knowledge,
    /// The trace index of the matching send, if the last event delivered a message.
    pub(super) sent: Option<usize>,
    clients: Clients<'a>,
    position: usize,
    /// The last index passed to each node's state machine.
    passed: BTreeMap<u64, u64>,
    /// The times at which each node issued its pending writes.
    writes: BTreeMap<u64, VecDeque<Ns>>,
    /// The rows of the catalogue that any host has read.
    rows: BTreeSet<String>,
}

/// The state of a node before an event, and the voters that it knew.
struct Before {
    state: NodeNow,
    voters: Vec<Vec<u64>>,
}

impl Before {
    fn was_leader(&self) -> bool {
        self.state.role == Role::Leader
    }
}

impl<'a> Narrator<'a> {
    /// Creates a reader. Without the `schedule`, only the evidence can identify client operations.
    pub(super) fn new(schedule: impl Into<Option<&'a Schedule>>) -> Self {
        let schedule = schedule.into();
        Self {
            schedule,
            cluster: Cluster::default(),
            known: Knowledge::default(),
            sent: None,
            clients: Clients::new(schedule),
            position: 0,
            passed: BTreeMap::new(),
            writes: BTreeMap::new(),
            rows: BTreeSet::new(),
        }
    }

    /// Returns the scheduled client operation that corresponds to `op`, if it can be identified.
    pub(super) fn planned(&self, op: u64) -> Option<&'a ClientOp> {
        self.clients.planned(op)
    }

    /// Processes the next line of the trace and returns its actions: the inputs, then the changes
    /// of state, and then the outputs.
    pub(super) fn next(&mut self, line: &Line) -> Vec<Action> {
        self.next_with(line, &timed(line))
    }

    /// Processes `line` like [`Self::next`], given its evidence.
    pub(super) fn next_with(&mut self, line: &Line, facts: &[(Ns, Evidence)]) -> Vec<Action> {
        let before = self.states_before(line, facts);
        let matched_send =
            self.cluster.take_with(self.position, line, facts).map(|origin| origin.line);
        let status_changes = self.record_facts(line, facts);

        let received = facts.iter().find_map(|(_, fact)| match fact {
            Evidence::Received { peer, message, .. } => Some((*peer, message)),
            _ => None,
        });
        self.sent = self.recorded_send(line, received).map(|sent| sent.position).or(matched_send);

        let (inputs, outputs): (Vec<Action>, Vec<Action>) =
            self.fact_actions(facts).partition(Action::is_input);
        // A node with a queue asks for a tick to take its next input, so that tick is no timeout.
        let replaces_cause = |action: &Action| match action.kind {
            Kind::Queued => Event::of(line) == Event::Timer,
            _ => Event::of(line) != Event::Request,
        };
        let has_input = inputs.iter().any(|action| action.node == line.n && replaces_cause(action));

        let mut actions = self.trigger(line, received);
        if has_input {
            actions.retain(|action| action.kind != Kind::Cause);
        }
        actions.extend(inputs);
        for (&n, earlier) in &before {
            let Some(now) = state_after(&self.cluster, line, n, &earlier.state) else { continue };
            let message = received.filter(|_| n == line.n);
            let is_snapshot = involves_snapshot(line, received, &actions);
            if self.known.has_seen_step(n, earlier.state != *now, facts) {
                actions.extend(self.state_changes(n, earlier, &now, message, is_snapshot));
            }

            let passed = self.last_passed(n, &earlier.state, &now, &outputs);
            self.passed.insert(n, passed);
            self.known.note_step(&self.cluster, n);
        }

        actions.extend(status_changes.into_iter().chain(outputs));
        self.add_notes(line, facts, &mut actions);
        fold_rejections(&mut actions);
        flaws::mark_broken_rule(facts, &mut actions);

        // A request that reaches a node is described as an input of that node.
        if actions.iter().any(|action| action.kind == Kind::Request) {
            actions.retain(|action| !action.is_operator_request());
        }

        self.assign_event(line, &before, &mut actions);
        actions.sort_by_key(|action| action.at);
        self.position += 1;
        actions
    }

    /// Copies the current state of each node that the event of `line` can change.
    fn states_before(&self, line: &Line, facts: &[(Ns, Evidence)]) -> BTreeMap<u64, Before> {
        let others = facts.iter().filter_map(|(_, fact)| match fact {
            Evidence::View { n, .. } => Some(*n),
            _ => None,
        });
        let nodes = others.chain([line.n]).filter(|n| *n != NO_NODE);
        nodes
            .map(|n| (n, Before { state: self.cluster.node(n), voters: self.known.voters(n) }))
            .collect()
    }

    /// Records `facts`, and returns the changes of status among them.
    fn record_facts(&mut self, line: &Line, facts: &[(Ns, Evidence)]) -> Vec<Action> {
        let mut actions = Vec::new();
        for (at, fact) in facts {
            if let Evidence::Status { n, fields } = fact
                && self.known.has_status(*n)
                && (Event::of(line) != Event::Boot
                    || !self.known.field(*n, Field::Voters).is_empty())
            {
                let is_restart = Event::of(line) == Event::Boot && line.n == *n;
                for change in facts::status_changes(&self.known, *n, fields, is_restart) {
                    actions.push(Action { node: *n, at: *at, ..change });
                }
            }

            if let Evidence::Call { op, call, is_probe } = fact {
                self.clients.identify(*op, call, *is_probe);
            }
            self.known.take(fact, Moment { at: *at, position: self.position });
        }
        actions
    }

    /// Gives `actions` the position and time of the event, and marks those of a leader.
    fn assign_event(&self, line: &Line, before: &BTreeMap<u64, Before>, actions: &mut [Action]) {
        let leaders =
            before.iter().filter(|(_, node)| node.was_leader() && Event::of(line) != Event::Boot);
        let mut leaders: Vec<u64> = leaders.map(|(n, _)| *n).collect();

        for action in actions {
            action.position = self.position;
            action.at = action.at.max(line.t);
            // A trace without evidence does not reveal which deviations its system declares.
            if !self.known.is_present {
                action.flaw = None;
            }

            action.led = leaders.contains(&action.node) && action.at == line.t;
            if action.kind == Kind::StepDown {
                leaders.retain(|n| *n != action.node);
            }
        }
    }

    fn fact_actions(&self, facts: &[(Ns, Evidence)]) -> impl Iterator<Item = Action> {
        facts.iter().filter_map(|(at, fact)| {
            let action = match fact {
                Evidence::Crash { n, .. } => facts::crash(*n, &self.cluster, &self.known),
                _ => facts::other(fact, &self.cluster, &self.known, *at),
            };
            Some(Action { at: *at, ..action? })
        })
    }

    /// Describes how the event has changed the state of node `n`.
    fn state_changes(
        &self,
        n: u64,
        before: &Before,
        now: &NodeNow,
        received: Option<(u64, &Message)>,
        is_snapshot: bool,
    ) -> Vec<Action> {
        let step = Step {
            n,
            before: &before.state,
            now,
            voters_before: &before.voters,
            cluster: &self.cluster,
            known: &self.known,
        };
        let changes = changes::of(&step, received, is_snapshot);
        changes.into_iter().map(|action| Action { node: n, ..action }).collect()
    }

    /// Returns the last index passed to the state machine of node `n`. A restart or a snapshot
    /// changes that index without an apply in the trace.
    fn last_passed(&self, n: u64, before: &NodeNow, now: &NodeNow, outputs: &[Action]) -> u64 {
        let own_outputs = outputs.iter().filter(|action| action.node == n);
        let installed = own_outputs.filter_map(|action| action.tag.installed_index()).max();

        let has_restarted = before.boots < now.boots;
        let earlier = if has_restarted { 0 } else { self.passed.get(&n).copied().unwrap_or(0) };
        earlier.max(now.applied).max(installed.unwrap_or(0))
    }

    fn add_notes(&mut self, line: &Line, facts: &[(Ns, Evidence)], actions: &mut Vec<Action>) {
        if Event::of(line) == Event::Boot {
            self.writes.remove(&line.n);
        }

        for &(at, ref fact) in facts {
            let action = match *fact {
                Evidence::Persist { n, .. } => {
                    self.writes.entry(n).or_default().push_back(line.t);
                    None
                }
                Evidence::Apply { n, first, last } => self.record_apply(n, first, last),
                // Every host reads each row, which is news only the first time.
                Evidence::Decided { point: Point::CatalogueRead, ref text, .. }
                    if !self.rows.insert(text.clone()) =>
                {
                    let action = notes::describe(fact, &mut self.clients);
                    action.map(|action| Action { tag: Tag::Housekeeping, ..action })
                }
                _ => notes::describe(fact, &mut self.clients),
            };
            actions.extend(action.map(|action| Action { at, ..action }));
        }
    }

    /// Records and describes that node `n` passes entries `first` to `last` to its state machine.
    fn record_apply(&mut self, n: u64, first: u64, last: u64) -> Option<Action> {
        let node = self.cluster.nodes.get(&n)?;
        let before = self.passed.insert(n, last).unwrap_or(0);
        Some(Action { node: n, ..notes::apply(node, first, last, before, self.known.is_present) })
    }

    /// Describes what triggered the event.
    fn trigger(&mut self, line: &Line, received: Option<(u64, &Message)>) -> Vec<Action> {
        let by_node = |kind, topic, text: &str| Action {
            node: line.n,
            ..Action::new(kind, topic, text.into())
        };

        let action = match Event::of(line) {
            Event::Deliver => Action { node: line.n, ..self.delivery(line, received) },
            Event::Chunk if received.is_some() => {
                Action { node: line.n, ..self.delivery(line, received) }
            }
            Event::Timer => by_node(Kind::Cause, Topic::Election, "handles an expired timer"),
            Event::WriteDone | Event::WriteTold => match self.complete_write(line) {
                Some(took) => {
                    let text = format!("completes a disk write that took {}", words::time(took));
                    by_node(Kind::Delayed, Topic::Disk, &text)
                }
                None => by_node(Kind::Cause, Topic::Disk, "completes a disk write"),
            },
            Event::ApplyDone => {
                by_node(Kind::Cause, Topic::Machine, "finishes a batch on its state machine")
            }
            Event::ReadDone => {
                by_node(Kind::Cause, Topic::Disk, "finishes reading entries from its disk")
            }
            Event::Request => {
                let op = number_field(line, "op");
                let text =
                    format!("receives a client request: {}", self.clients.describe_operation(op));
                Action { operation: Some(op), ..by_node(Kind::Cause, Topic::Client, &text) }
            }
            Event::Boot => Action { node: line.n, ..self.boot(line.n) },
            Event::Fault => {
                let text = words::fault(line.rest.get("fault").unwrap_or(&Value::Null));
                let fault = super::obstacles::fault_in(line);
                let tag = Tag::Plan { is_request: matches!(fault, Some(Fault::Operate { .. })) };
                let about = Subject {
                    nodes: fault.map(|fault| fault.nodes()).unwrap_or_default(),
                    ..Subject::default()
                };
                Action { tag, about, ..Action::new(Kind::Fault, Topic::Lifecycle, text) }
            }
            Event::KillAgain => by_node(Kind::Fault, Topic::Lifecycle, "is killed again"),
            Event::Script => return script(line),
            Event::SnapshotArrives => by_node(Kind::Cause, Topic::Snapshot, "receives a snapshot"),
            Event::Piece => by_node(
                Kind::Cause,
                Topic::Snapshot,
                "handles a write or timer of a snapshot transfer",
            ),
            Event::WindowStart => {
                let text = format!("the run is long, so its events up to {} are left out", line.i);
                Action::new(Kind::Caption, Topic::Lifecycle, text)
            }
            Event::Silent => return Vec::new(),
            Event::Chunk | Event::Other => {
                let text = format!("handles the event: {}", line.ev.replace('-', " "));
                by_node(Kind::Cause, Topic::Lifecycle, &text)
            }
        };
        vec![action]
    }

    /// Describes the start or restart of node `n`.
    fn boot(&self, n: u64) -> Action {
        let NodeNow { boots, term, log, applied, .. } = self.cluster.node(n);
        if boots == 1 {
            return Action::new(Kind::Start, Topic::Lifecycle, "starts".to_owned());
        }

        let snapshot = match self.known.field(n, Field::SnapshotIndex) {
            "" => String::new(),
            index => format!(" (its snapshot is at index {index})"),
        };
        let text = format!(
            "restarts from its disk in term {term}, with last log index {} and \
             applied index {applied}{snapshot}",
            log.len()
        );
        Action::new(Kind::Restart, Topic::Lifecycle, text)
    }

    /// Removes the pending write that `line` completes. Returns its duration, if that is known and long.
    fn complete_write(&mut self, line: &Line) -> Option<Ns> {
        if Event::of(line) != Event::WriteDone {
            return None;
        }
        let issued = self.writes.get_mut(&line.n)?.pop_front()?;

        let plan = &self.schedule?.plan;
        let took = line.t.saturating_sub(issued);
        let is_slow = took > plan.knobs.election_ns / 4;
        // A disk that reorders writes may have completed another one than the oldest.
        (is_slow && !plan.disk.reorder).then_some(took)
    }

    /// Returns when the message that `line` delivers was sent, if the evidence records that.
    fn recorded_send(&self, line: &Line, received: Option<(u64, &Message)>) -> Option<&Moment> {
        if !matches!(Event::of(line), Event::Deliver | Event::Chunk) {
            return None;
        }
        let (_, message) = received?;
        self.known.sent.get(&message.id?)
    }

    /// Describes the arrival of a message.
    fn delivery(&self, line: &Line, received: Option<(u64, &Message)>) -> Action {
        let is_copy = line.rest.get("copy").and_then(Value::as_bool).unwrap_or(false);
        let Some((peer, message)) = received else {
            let first = number_field(line, "first");
            let last = number_field(line, "last");
            let term = number_field(line, "term");
            let kind = text_field(line, "kind").to_owned();
            let text = words::message(&kind, first, last);
            let entries = Some((first, last));
            let message = Message { kind, term, text, entries, ..Message::default() };
            return facts::received(number_field(line, "from"), &message, is_copy, None);
        };

        let origin = self.recorded_send(line, received);
        let long_delay =
            self.schedule.map_or(Ns::MAX, |schedule| schedule.plan.knobs.election_ns / 2);
        let delay = origin.map(|origin| line.t.saturating_sub(origin.at));
        facts::received(peer, message, is_copy, delay.filter(|ns| is_copy || *ns > long_delay))
    }
}

/// Returns whether the event of `line`, with its `actions` so far, delivers a snapshot.
fn involves_snapshot(line: &Line, received: Option<(u64, &Message)>, actions: &[Action]) -> bool {
    Event::of(line) == Event::SnapshotArrives
        || received.is_some_and(|(_, message)| facts::topic_of(message) == Topic::Snapshot)
        || actions
            .iter()
            .any(|action| action.kind == Kind::Input && action.topic == Topic::Snapshot)
        || matches!(text_field(line, "kind"), "snapshot" | "install-meta")
}

/// Returns the state that node `n` has reached in the event of `line`, even if it then crashed.
fn state_after<'a>(
    cluster: &'a Cluster,
    line: &Line,
    n: u64,
    before: &NodeNow,
) -> Option<Cow<'a, NodeNow>> {
    let now = cluster.nodes.get(&n)?;
    Some(if now.up { Cow::Borrowed(now) } else { Cow::Owned(state_at_crash(line, n, before, now)) })
}

/// Returns the state in which node `n`, which is down after `line`, took its last step.
fn state_at_crash(line: &Line, n: u64, before: &NodeNow, now: &NodeNow) -> NodeNow {
    let view = if line.n == n { line.rest.get("view") } else { None };
    let mut last = if view.is_some() && now.term > 0 { now.clone() } else { before.clone() };
    last.role = view.map_or(before.role, Role::of_view);
    last
}

/// Makes each rejection of an input a part of the sentence about that input.
fn fold_rejections(actions: &mut Vec<Action>) {
    while let Some(at) = actions.iter().position(|action| action.tag == Tag::Rejection) {
        let Action { node, text, .. } = actions.remove(at);
        let is_input = |action: &&mut Action| action.node == node && action.is_input();
        if let Some(input) = actions[..at].iter_mut().rfind(is_input)
            && input.tag != Tag::RejectedInput
        {
            input.tag = Tag::RejectedInput;
            input.text.push_str(&format!(", and {text}"));
        }
    }
}

/// Describes a command of a scenario script, if it has a caption or injects a fault.
fn script(line: &Line) -> Vec<Action> {
    let step = text_field(line, "step");
    let caption = text_field(line, "caption");

    let mut actions = Vec::new();
    if !caption.is_empty() {
        actions.push(Action::new(Kind::Caption, Topic::Lifecycle, caption.to_owned()));
    }

    let faults = ["power-loss", "crash", "kill", "cut", "isolate", "partition", "heal", "drop"];
    if faults.contains(&step.split(' ').next().unwrap_or(step)) {
        let text = format!("the script does `{step}` (line {})", number_field(line, "line"));
        actions.push(Action::new(Kind::Fault, Topic::Lifecycle, text));
    }
    actions
}

/// Returns the evidence of `line`, each fact with its time.
pub(super) fn timed(line: &Line) -> Vec<(Ns, Evidence)> {
    with_times(line, evidence::of(&line.rest))
}

/// Returns the facts of these `kinds` like [`timed`], without parsing the others.
pub(super) fn timed_of(line: &Line, kinds: &[&str]) -> Vec<(Ns, Evidence)> {
    with_times(line, evidence::of_kinds(&line.rest, |kind| kind == "time" || kinds.contains(&kind)))
}

fn with_times(line: &Line, all: impl Iterator<Item = Evidence>) -> Vec<(Ns, Evidence)> {
    let mut now = line.t;
    let mut facts = Vec::new();
    for fact in all {
        if let Evidence::Time { t } = fact {
            now = t;
        }
        facts.push((now, fact));
    }
    facts
}

fn number_field(line: &Line, name: &str) -> u64 {
    line.rest.get(name).and_then(Value::as_u64).unwrap_or(0)
}

fn text_field<'a>(line: &'a Line, name: &str) -> &'a str {
    line.rest.get(name).and_then(Value::as_str).unwrap_or("")
}
