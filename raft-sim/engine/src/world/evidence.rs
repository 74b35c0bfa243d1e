//! Collects the [`Evidence`] of a traced run. A run without a trace has no [`Recorder`].

use std::collections::BTreeMap;

use raft_core::{HardState, NodeId, driver::NodeState};
use raft_json::Value;

use super::{
    World,
    node::{host::Host, hosts::Hosts},
    observe::Watch,
};
use crate::{
    evidence::{
        Deviations, Evidence, Inherited, Meaning, Message, NodeOutput, Obstacle, Obstacles, Queued,
        messages,
        status::{self, Fields},
        steps,
    },
    host::{Handled, Hosted},
    oracle::Observation,
    process::{
        Answer, Effect, Entry, EntryId, HardRecord, Input, Kind, NodeView,
        core::Core,
        erased::{AnyMessage, Erased},
    },
    units::Ns,
};

/// A set of named parts of a node's state that is always reported as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Memory,
    Options,
    HardState,
}

/// The evidence of the current event, and the state that was last reported for each node.
#[derive(Debug, Default)]
pub struct Recorder {
    facts: Vec<u8>,
    /// The time of the latest fact or event.
    time: Ns,

    reported: BTreeMap<(NodeId, Group), Fields>,
    timers: BTreeMap<NodeId, Option<Ns>>,
    obstacles: Option<Obstacles>,
    inherited: Inherited,
    /// Whether commands are records of the state machine layer.
    pub(super) has_sessions: bool,
}

impl Recorder {
    /// Notes that an event starts at `now`.
    pub(super) const fn begin(&mut self, now: Ns) {
        self.time = now;
    }

    /// Notes that the time is `now`.
    pub(super) fn advance(&mut self, now: Ns) {
        if self.time != now {
            self.time = now;
            self.add(&Evidence::Time { t: now });
        }
    }

    /// Removes and returns the evidence of the current event, if it has any.
    pub(super) fn take(&mut self) -> Option<Value> {
        let text = str::from_utf8(self.facts.trim_ascii_end()).ok().filter(|text| !text.is_empty());
        let value = text.map(Value::from);
        self.facts.clear();
        value
    }

    pub(crate) fn add(&mut self, fact: &Evidence) {
        if raft_json::to_writer(&mut self.facts, fact).is_ok() {
            self.facts.push(b'\n');
        }
    }

    /// Records how the state of `node` differs from the last report. `core` is the node's state, if
    /// the system is `raft-core`.
    pub(crate) fn status(
        &mut self,
        node: NodeId,
        (view, has_timer): (&NodeView, bool),
        core: Option<&NodeState>,
    ) {
        let mut fields = status::of_view(view, has_timer);
        if let Some(core) = core {
            status::add_core(&mut fields, core);
            if !self.reported.contains_key(&(node, Group::Options)) {
                self.report(node, Group::Options, status::of_options(&core.options));
            }
        }
        self.report(node, Group::Memory, fields);
    }

    /// Records that the next timer of `node` expires `at` this time, if that has changed.
    fn timer(&mut self, node: NodeId, at: Option<Ns>) {
        if self.timers.insert(node, at) != Some(at) {
            self.add(&Evidence::Timer { n: node.0, at });
        }
    }

    /// Records the obstacles that exist at `now`, if they have changed.
    pub(super) fn obstacles(&mut self, now: Ns, mut all: Obstacles) {
        all.retain(|(_, until)| *until > now);
        if self.obstacles.as_ref() != Some(&all) {
            self.obstacles = Some(all.clone());
            self.add(&Evidence::Obstacles { t: now, all });
        }
    }

    /// Records that the entries up to `index` have placeholder terms. `term` is the real term at
    /// `index`, if the caller knows it.
    #[cfg(feature = "tape")]
    pub(crate) fn inherit(&mut self, index: u64, term: Option<u64>) {
        let known = (self.inherited.index == index).then_some(self.inherited.term);
        let inherited = Inherited { index, term: term.or(known).unwrap_or(0) };
        if inherited != self.inherited {
            self.inherited = inherited;
            self.add(&Evidence::Inherited(inherited));
        }
    }

    /// Records that `node` writes `hard`.
    pub(crate) fn hard_state(&mut self, node: NodeId, hard: &HardState) {
        self.report(node, Group::HardState, status::of_hard_state(hard));
    }

    /// Records that `node` writes `entry`.
    pub(crate) fn entry(&mut self, node: NodeId, entry: &Entry) {
        if let Some(fact) = messages::of_entry(node.0, entry, self.has_sessions) {
            self.add(&fact);
        }
    }

    /// Records the fields that differ from the last report. A removed field gets its usual value.
    fn report(&mut self, node: NodeId, group: Group, current: Fields) {
        let previous = self.reported.entry((node, group)).or_default();
        let gone = previous.0.keys().filter(|field| !current.0.contains_key(field));
        let mut fields: Vec<_> = gone.map(|field| (*field, Meaning::Usual)).collect();
        let changed =
            current.0.iter().filter(|(field, value)| previous.0.get(field) != Some(value));
        fields.extend(changed.map(|(field, value)| (*field, value.clone())));
        *previous = current;

        if !fields.is_empty() {
            self.add(&Evidence::Status { n: node.0, fields });
        }
    }

    /// Records the changes of logs and disks that the oracles are told about.
    pub(super) fn observe(&mut self, observation: &Observation<'_>) {
        match *observation {
            Observation::Booted { node, hard, log, .. } => {
                self.reported.remove(&(node, Group::Options));
                self.add(&Evidence::Log { n: node.0, from: 1, terms: self.inherited.terms(log) });
                self.durable(node, Some(hard), Some(1), log);
            }
            Observation::Crashed { node, hard, log, power_loss, .. } => {
                self.add(&Evidence::Crash { n: node.0, power: power_loss });
                self.durable(node, Some(hard), Some(1), log);
            }
            Observation::Log { node, from, entries, .. } => {
                let terms = self.inherited.terms(entries);
                self.add(&Evidence::Log { n: node.0, from: from.0, terms });
            }
            Observation::Based { node, ids, .. } => {
                self.add(&Evidence::Base { n: node.0, terms: self.inherited.terms(ids) });
            }
            Observation::PersistDurable {
                node, hard, truncate_from, entries, snapshot, ..
            } => {
                if let Some(snapshot) = snapshot.filter(|snapshot| !snapshot.keep_log) {
                    self.durable(node, None, Some(1), snapshot.ids);
                }
                let first = entries.first().map(|id| id.position.index);
                self.durable(node, hard, first.or(truncate_from).map(|index| index.0), entries);
            }
            _ => {}
        }
    }

    fn durable(&mut self, n: NodeId, hard: Option<HardRecord>, from: Option<u64>, ids: &[EntryId]) {
        let hard = hard.map(|hard| (hard.term.0, hard.vote.map_or(0, |node| node.0)));
        self.add(&Evidence::Durable { n: n.0, hard, from, terms: self.inherited.terms(ids) });
    }
}

impl Watch {
    /// Records the facts that `facts` returns. `facts` is called only if the run is traced.
    #[inline]
    pub fn record_evidence<I: IntoIterator<Item = Evidence>>(&mut self, facts: impl FnOnce() -> I) {
        if let Some(recorder) = self.recorder() {
            facts().into_iter().for_each(|fact| recorder.add(&fact));
        }
    }

    /// Records that `node` has accepted or completed an operator's request.
    pub(super) fn record_ticket(&mut self, node: NodeId, ticket: u64, is_pending: bool) {
        self.record_evidence(|| [Evidence::Ticket { n: node.0, ticket, is_pending }]);
    }

    /// Records the deviations that systems of this `kind` declare, if there are any.
    pub(super) fn record_deviations(&mut self, kind: &Kind) {
        let declared = Deviations {
            votes_for_leader: kind.liberties.votes_for_leader,
            early_requests: !kind.promises.persist_before_send,
            late_requests: kind.liberties.late_votes,
            resumes_term: kind.liberties.resumes_term,
            ballots: kind.liberties.ballots,
            drops_conflicting_log: kind.liberties.drops_conflicting_log,
            merges_terms: kind.liberties.runs_tasks,
        };
        self.deviations = declared;
        self.record_evidence(|| {
            (declared != Deviations::default()).then_some(Evidence::Deviations(declared))
        });
    }

    /// Records the input that the node on `host` is about to handle.
    #[cold]
    pub(super) fn record_input(&mut self, host: &Host, input: &Input<Erased>) {
        let now = host.clock.local(self.now);
        self.record_evidence(|| host.process.as_ref().and(steps::of_input(host.id.0, now, input)));

        let core = host.process.as_ref().and_then(|process| process.peek::<Core>());
        if let (Input::Operate(operation), Some(core)) = (input, core) {
            self.record_evidence(|| {
                core.objection(now, operation).map(|why| rejection(host.id, &why))
            });
        }
    }

    /// Records the decisions that `node` has noted in its step, if it is a `raft-core` node.
    #[cold]
    pub(super) fn record_notes(&mut self, node: NodeId, core: Option<&Core>) {
        let notes = core.into_iter().flat_map(Core::notes);
        self.record_evidence(|| {
            notes.map(|note| Evidence::Output { n: node.0, output: NodeOutput::Note(*note) })
        });
    }

    /// Records the state of node `n` after a step, and its rejection of an operator's request.
    #[cold]
    pub(super) fn record_step(&mut self, hosts: &Hosts, n: usize, answer: Option<Answer>) {
        let host = &hosts[n];
        let Some(process) = &host.process else { return };
        let Some(recorder) = self.recorder() else { return };
        if let Some(Answer::Refused { why, .. }) = answer {
            recorder.add(&rejection(host.id, &why.replace('-', " ")));
        }

        for input in process.peek::<Hosted>().map_or_default(Hosted::handled_late) {
            recorder.add(&Evidence::Handles { n: host.id.0, input: queued(*input) });
        }

        let core = process.peek::<Core>().map(|core| NodeState::of(core.node()));
        // A system with a fixed membership does not report its voters.
        let is_fixed = core.is_none()
            && host.view.voters.is_empty()
            && hosts.len() == hosts.initial_voters().len();
        let fixed = is_fixed
            .then(|| NodeView { voters: hosts.initial_voters().to_vec(), ..(*host.view).clone() });
        recorder.status(
            host.id,
            (fixed.as_ref().unwrap_or(&host.view), process.deadline().is_some()),
            core.as_ref(),
        );
        if host.view.role != raft_core::Role::Leader {
            recorder.timer(host.id, process.deadline().map(|local| host.clock.world(local)));
        }
    }

    /// Records an output of `node` that is about to be executed.
    #[cold]
    pub(super) fn record_effect(&mut self, node: NodeId, effect: &Effect<Erased>) {
        self.record_evidence(|| steps::of_effect(node.0, effect));

        let Some(recorder) = self.recorder() else { return };

        if let Effect::Persist { entries, .. } = effect {
            entries.iter().for_each(|entry| recorder.entry(node, entry));
        }
    }
}

/// Describes `message`, which has the number `id` in its run.
pub(super) fn describe(message: &AnyMessage, id: u64) -> Message {
    let label = message.label();
    let described = match message.peek::<Core>() {
        None => messages::of_foreign(&label),
        Some(letter) => messages::of_envelope(&letter.envelope),
    };
    Message { id: Some(id), ..described }
}

fn rejection(node: NodeId, why: &str) -> Evidence {
    Evidence::Output { n: node.0, output: NodeOutput::Rejected { why: why.to_owned() } }
}

impl World<'_> {
    /// Records the lasting effects of faults. Call this only if the run is traced.
    #[cold]
    pub(super) fn record_obstacles(&mut self) {
        let mut all = Vec::new();
        for (from, host) in self.hosts.iter().enumerate() {
            let n = host.id.0;
            all.push((Obstacle::Paused(n), host.paused_until));
            all.push((Obstacle::DiskHangs(n), host.condition.disk_hangs_until));
            all.push((Obstacle::MachineHangs(n), host.condition.machine_hangs_until));

            for (to, peer) in self.hosts.iter().enumerate().filter(|(to, _)| *to != from) {
                let links = self.net.links();
                all.push((Obstacle::Clogged(n, peer.id.0), links.clogged_until(from, to)));
                if links.is_cut(from, to) {
                    all.push((Obstacle::Cut(n, peer.id.0), Ns::MAX));
                }
            }
        }

        self.watch.record_obstacles(all);
    }
}

fn queued(input: Handled) -> Queued {
    match input {
        Handled::Message { from, label } => {
            Queued::Message { peer: from.0, message: messages::of_label(&label) }
        }
        Handled::Timeout => Queued::Timeout,
        Handled::Proposal => Queued::Proposal,
        Handled::Read => Queued::Read,
        Handled::SnapshotTaken => Queued::SnapshotTaken,
        Handled::Reconfiguration => Queued::Reconfiguration,
    }
}
