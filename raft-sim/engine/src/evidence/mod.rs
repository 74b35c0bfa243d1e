//! The events that a traced run records, as data.
//!
//! A trace line names an event of the simulator and the basic state of its node. Its field [`FIELD`]
//! lists all that followed from it: messages, writes, changes of state, steps of clients, and decisions
//! of servers. These facts are not part of the digest, and traces are compared without them. A run
//! without a trace records nothing. The package `raft-sim` makes sentences of them. No code may look
//! into the text of a fact, which is only quoted.
//!
//! | module | purpose |
//! | --- | --- |
//! | `field`, `status` | the parts of a node's state |
//! | `messages`, `records` | messages and log entries |
//! | `steps` | the other inputs and outputs of a node |
//! | `obstacle` | the lasting effects of faults |

mod field;
pub(crate) mod messages;
mod obstacle;
#[cfg(any(feature = "layer", feature = "runtime"))]
mod records;
pub(crate) mod status;
pub mod steps;

use core::cmp::Ordering;

use raft_json::{Map, Value};
use serde::{Deserialize, Serialize};

pub use self::{
    field::{Field, FieldValue, Meaning, Mode, Place},
    obstacle::{Obstacle, Obstacles},
    steps::{NodeInput, NodeOutput},
};
pub(crate) use crate::plain::nodes;
pub use crate::{plain, subject::Topic};
use crate::{
    point::Point,
    process::{EntryId, HardRecord, MessageLabel},
    schedule::{
        Operation,
        strike::{Moment, Strike},
    },
    subject::{Details, Subject},
    units::Ns,
    workload::kv::{Call, Reply},
};

/// The field of a trace line that holds its evidence: a string with one JSON object per line. A
/// tree of JSON values would make traced runs several times slower and larger.
pub const FIELD: &str = "evidence";

/// The terms of consecutive log entries, as pairs of a term and a number of entries.
pub type Terms = Vec<(u64, u64)>;

/// One fact about an event. `n` is the node that the fact concerns, which need not be the node of
/// the event, because an operator or a fault can act on any node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Evidence {
    /// The following facts happened at `t`, which is later than the event.
    Time { t: Ns },
    /// The node sends a message about the log indexes `first` to `last`.
    Send { n: u64, peer: u64, kind: String, first: u64, last: u64 },
    /// The node issues a write. `hard` is its term and vote, if it has them. A vote of 0 is none.
    Persist { n: u64, hard: Option<(u64, u64)> },
    /// The node passes entries to its state machine.
    Apply { n: u64, first: u64, last: u64 },
    /// The node has stopped.
    Down { n: u64, has_lost_writes: bool },
    /// The node has lost all its data. It will rejoin as the incarnation `next`, if that is known.
    Wiped { n: u64, next: Option<u64> },
    /// Fault injection ends.
    Healing {},
    /// The client operation `op` advances.
    Operation { op: u64, step: OperationStep },
    /// A triggered fault hits the node.
    Strike { n: u64, strike: Strike, moment: Moment },
    /// The fault of this line has found nothing to hit.
    FaultMissed {},
    /// An operator makes a request after healing.
    Upkeep { what: Operation, is_accepted: bool },
    /// An operator has discarded history, so that terms and indexes may be used again.
    Rewritten {},
    /// An action of the simulated operator, or another event that explanations only quote.
    Remark { text: String, about: Box<Subject> },
    /// A server or client of the runtime makes a decision of the kind `point`, which `text` words.
    Decided { process: String, point: Point, after: Prompt, text: String, about: Box<Subject> },
    /// The system declares deviations that make some unusual steps legal.
    Deviations(Deviations),
    /// A client begins operation `op`. The probe client is the one that the simulator adds.
    Call { op: u64, call: Call, is_probe: bool },
    /// The `view` of a node other than that of the event.
    View { n: u64, view: Value },
    /// The parts of a node's state that changed. A part that is gone has its usual value.
    Status { n: u64, fields: Vec<(Field, Meaning)> },
    /// The next timer of a node that does not lead now expires at the world time `at`, or never.
    Timer { n: u64, at: Option<Ns> },
    /// The log in memory was replaced from index `from` on.
    Log { n: u64, from: u64, terms: Terms },
    /// The log now starts after a snapshot, which covers entries with these terms.
    Base { n: u64, terms: Terms },
    /// The node writes an entry that is more than a plain command.
    Entry { n: u64, index: u64, term: u64, topic: Topic, text: String, session: Option<u64> },
    /// The durable state changed: the term and vote, and the log from index `from` on.
    Durable { n: u64, hard: Option<(u64, u64)>, from: Option<u64>, terms: Terms },
    /// The node sends a message to `peer`.
    Sent { n: u64, peer: u64, message: Message },
    /// The node receives a message from `peer`.
    Received { n: u64, peer: u64, message: Message },
    /// A node that queues its inputs works on `input`, which may have arrived in an earlier event.
    Handles { n: u64, input: Queued },
    /// A power loss discards writes that the node had read back after a kill, and has never synced.
    UnsyncedLost { n: u64 },
    /// An operator makes a request.
    Request { n: u64, what: Operation },
    /// The node receives another input.
    Input { n: u64, input: NodeInput },
    /// The node emits another output.
    Output { n: u64, output: NodeOutput },
    /// The node crashed, and lost power if `power` is set.
    Crash { n: u64, power: bool },
    /// The step of the node has broken the rule with the ID `rule`.
    Broken { n: u64, rule: String },
    /// The node exists when the trace starts in the middle of its run.
    Present { n: u64, is_up: bool },
    /// The subject of the violation that ended the run. Only the last line has this fact.
    Violation(Box<Subject>),
    /// From `t` on, `all` are the obstacles other than nodes that are down.
    Obstacles { t: Ns, all: Obstacles },
    /// The fault of this line could not be injected.
    FaultSkipped {},
    /// The entries that were committed before the group started.
    Inherited(Inherited),
    /// The node computes its response to the client operation `op`.
    Answer { n: u64, op: u64 },
    /// The node reports that the write `op`, which it had accepted, will never take effect.
    Superseded { n: u64, op: u64 },
    /// The client operation `op` is a read that asks for this consistency `level`.
    ReadLevel { op: u64, level: String },
    /// The node accepts or completes the operator's request with the number `ticket`.
    Ticket { n: u64, ticket: u64, is_pending: bool },
    /// A replica of a named group takes a step. A group that is deleted and created again gets
    /// the next `generation`.
    GroupStep { group: String, generation: usize, line: Value },
    /// A fact about the clients or state machines of a named group.
    InGroup { group: String, fact: Box<Self> },
    /// The goal for which the run has waited in vain.
    Overdue(Overdue),
    /// The run ended at `t`. Only the last line has this fact.
    End { t: Ns },
}

impl Evidence {
    /// Returns whether even the traces of the earliest releases state facts of this kind. Those lack the
    /// contents of messages and disks, which an explanation must then guess.
    pub const fn is_basic(&self) -> bool {
        matches!(
            self,
            Self::Time { .. }
                | Self::Send { .. }
                | Self::Persist { .. }
                | Self::Apply { .. }
                | Self::Down { .. }
                | Self::Wiped { .. }
                | Self::Healing {}
                | Self::Operation { .. }
                | Self::Strike { .. }
                | Self::FaultMissed {}
                | Self::Upkeep { .. }
                | Self::Rewritten {}
                | Self::Remark { .. }
                | Self::Violation(_)
        )
    }

    /// Returns the fact that `node` issues a write with the hard state `hard`.
    pub(crate) fn persist(node: raft_core::NodeId, hard: Option<HardRecord>) -> Self {
        let hard = hard.map(|hard| (hard.term.0, hard.vote.map_or(0, |vote| vote.0)));
        Self::Persist { n: node.0, hard }
    }

    /// Returns the fact that `node` sends a message with this `label` to `to`.
    pub(crate) fn send(
        node: raft_core::NodeId,
        to: raft_core::NodeId,
        label: &MessageLabel,
    ) -> Self {
        let kind = label.kind.name().to_owned();
        Self::Send { n: node.0, peer: to.0, kind, first: label.first.0, last: label.last.0 }
    }
}

impl From<Details> for Evidence {
    fn from(Details { text, subject, .. }: Details) -> Self {
        Self::Remark { text, about: subject }
    }
}

/// A step of a client operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OperationStep {
    /// A client of the schedule starts the operation.
    Begun { client: u64 },
    /// Node `n` accepts the request.
    Accepted { n: u64 },
    /// Node `n` rejects the request.
    Declined { n: u64, why: String },
    /// The client receives the `reply`.
    Returned { index: u64, reply: Reply },
    /// The client learns that the operation has had no effect.
    Rejected,
    /// The client gives up without knowing the outcome.
    Abandoned,
    /// `caller` makes a call to an application, whose `request` is a phrase such as "opens a session".
    Called { caller: String, request: String },
    /// The call succeeds, with any `result`, which may come from the entry at `index`.
    Succeeded { result: Option<String>, index: Option<u64> },
    /// The call fails with `error`, which is of the kind `point`.
    Failed { error: String, point: Option<Point> },
    /// The caller drops the call.
    Dropped,
}

/// The input that an engine of the runtime was handling when it made a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Prompt {
    Start,
    /// Bytes have arrived, from this server unless they are from another process.
    Message {
        from: Option<u64>,
    },
    /// A connection has been opened.
    Connected,
    /// A connection has been closed, or could not be opened.
    Disconnected,
    /// Work on a disk or a state machine has finished.
    Work,
    /// A timer has expired, or a handle has made a call.
    TimerOrCall,
}

/// An input that can wait in the queue of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Queued {
    Message { peer: u64, message: Message },
    Timeout,
    Proposal,
    Read,
    SnapshotTaken,
    Reconfiguration,
}

/// The last entry from before the start of a group, such as the end of a restored backup. The
/// oracles and the `view` of a line give all entries up to this one a placeholder term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inherited {
    pub(crate) index: u64,
    /// The real term of the entry, or 0 if it is unknown.
    pub(crate) term: u64,
}

impl Inherited {
    /// Returns the real term of the entry at `index`, or 0 if it is unknown.
    pub fn real_term(self, index: u64, reported: u64) -> u64 {
        match index.cmp(&self.index) {
            Ordering::Less => 0,
            Ordering::Equal => self.term,
            Ordering::Greater => reported,
        }
    }

    /// Returns the real terms of `ids`.
    pub(crate) fn terms(self, ids: &[EntryId]) -> Terms {
        let term = |id: &EntryId| self.real_term(id.position.index.0, id.position.term.0);
        let runs = ids.chunk_by(|previous, next| term(previous) == term(next));
        runs.map(|run| (term(&run[0]), run.len() as u64)).collect()
    }
}

/// A goal that a stalled run has not reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overdue {
    /// The named group that is stuck, or `None` for the main group.
    pub group: Option<String>,
    pub node: Option<u64>,
    /// A sentence for each goal, one per line. It is empty if the steps of the nodes reveal the goal.
    pub text: String,
    /// Whether the goal is to close a connection that has long been dead.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub keeps_dead_connection: bool,
}

#[cfg(feature = "runtime")]
impl Overdue {
    /// Returns the goal that node `n` takes `step`, which is a phrase such as "become a voter".
    pub fn of(n: u64, step: &str) -> Self {
        Self { node: Some(n), text: format!("n{n} had to {step}"), ..Self::default() }
    }
}

/// The declared deviations of a system that matter for checking its steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deviations {
    /// A follower may record the leader of its term as its vote.
    pub votes_for_leader: bool,
    /// A candidate may request votes before its own vote is durable.
    pub early_requests: bool,
    /// A candidate may still request votes when the election is over.
    pub late_requests: bool,
    /// A leader may continue its term after a restart.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub resumes_term: bool,
    /// A stored vote only names the candidate to which the term belongs.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub ballots: bool,
    /// A follower whose log conflicts with a committed entry may drop earlier entries too.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub drops_conflicting_log: bool,
    /// One step may finish the work of a term and begin the next term.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub merges_terms: bool,
}

/// The contents of a message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The kind, as in the field `kind` of a trace line.
    pub kind: String,
    pub term: u64,
    /// A noun phrase that describes the message.
    pub text: String,
    /// The number that identifies the message in the run, if the network numbers its messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
    /// The first and last index of the entries that the message carries. For an acknowledgement,
    /// both are the match index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entries: Option<(u64, u64)>,
    /// The term and index at which the log of a candidate ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_end: Option<(u64, u64)>,
    /// Whether a response grants the vote or accepts the entries, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepts: Option<bool>,
    /// The number of the leader's round of heartbeats that an append carries or a response echoes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round: Option<u64>,
}

/// Returns the evidence in the fields of a trace line. Kinds that this version does not know are
/// skipped.
pub fn of(fields: &Map<String, Value>) -> impl Iterator<Item = Evidence> {
    let all = fields.get(FIELD).and_then(Value::as_str).unwrap_or_default();
    all.lines().filter_map(parse)
}

/// Returns the evidence whose variant has the name `kind` in a trace, without parsing the rest.
pub fn of_kind(fields: &Map<String, Value>, kind: &str) -> impl Iterator<Item = Evidence> {
    of_kinds(fields, move |name| name == kind)
}

/// Returns the evidence whose variant has a name that `is_wanted`, without parsing the rest.
pub fn of_kinds(
    fields: &Map<String, Value>,
    is_wanted: impl Fn(&str) -> bool,
) -> impl Iterator<Item = Evidence> {
    let all = fields.get(FIELD).and_then(Value::as_str).unwrap_or_default();
    let wanted = all.lines().filter(move |fact| fact.split('"').nth(1).is_some_and(&is_wanted));
    wanted.filter_map(parse)
}

/// Parses one fact. As a closure, this parser would be compiled in the caller's package.
fn parse(fact: &str) -> Option<Evidence> {
    raft_json::from_str(fact).ok()
}

/// Adds `fact` to the evidence in the fields of a trace line.
pub fn append(fields: &mut Map<String, Value>, fact: &Evidence) {
    let Ok(fact) = raft_json::to_string(fact) else { return };
    let all = match fields.get(FIELD).and_then(Value::as_str) {
        Some(earlier) => format!("{earlier}\n{fact}"),
        None => fact,
    };
    fields.insert(FIELD.to_owned(), all.into());
}
