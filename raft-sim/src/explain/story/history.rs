//! Keeps the past states of all nodes, for the parts of an explanation that need hindsight.

use std::collections::BTreeMap;

use super::{
    actions::{Action, Kind, Narrator},
    cluster::{NodeNow, Role},
    faults, logs,
    obstacles::Timeline,
    traffic::Traffic,
};
use crate::{
    explain::evidence::{Evidence, Field, FieldValue, Meaning},
    outcome::Line,
    schedule::Schedule,
    units::Ns,
};

/// A value with the event that has set it.
#[derive(Debug)]
pub(super) struct Dated<T> {
    pub(super) at: Ns,
    pub(super) position: usize,
    pub(super) value: T,
}

/// A [`NodeNow`] without its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) role: Role,
    pub(super) term: u64,
    pub(super) vote: u64,
    pub(super) is_vote_durable: bool,
    pub(super) leader: u64,
    pub(super) last_term: u64,
    pub(super) last: u64,
    pub(super) durable: u64,
    pub(super) commit: u64,
    pub(super) applied: u64,
}

impl State {
    fn of(node: &NodeNow) -> Self {
        let NodeNow { term, vote, leader, durable, commit, applied, .. } = *node;
        let (last_term, last) = logs::last_position(&node.log);
        let is_vote_durable = node.disk == (term, vote);
        let role = if node.up { node.role } else { Role::Down };
        Self {
            role,
            term,
            vote,
            is_vote_durable,
            leader,
            last_term,
            last,
            durable,
            commit,
            applied,
        }
    }

    /// Returns the term and index of the last entry, which order logs by how up to date they are.
    pub(super) const fn log_end(self) -> (u64, u64) {
        (self.last_term, self.last)
    }

    /// Describes the role, for example `a follower of n2 in term 3`.
    pub(super) fn describe(self) -> String {
        let Self { term, leader, .. } = self;
        match self.role {
            Role::Down => "down".to_owned(),
            Role::Follower if leader > 0 => format!("a follower of n{leader} in term {term}"),
            Role::Follower => format!("a follower without a leader in term {term}"),
            Role::PreCandidate => format!("a pre-candidate in term {term}"),
            Role::Candidate => format!("a candidate in term {term}"),
            Role::Leader => format!("the leader of term {term}"),
        }
    }
}

/// A run that has been read to its end, or up to its failure.
pub(super) struct History<'a> {
    /// The reader, which has the final state.
    pub(super) narrator: Narrator<'a>,
    pub(super) actions: Vec<Action>,
    pub(super) timeline: Timeline,
    pub(super) traffic: Traffic,
    pub(super) election_ns: Ns,
    /// Whether the run went on after the lines that were read.
    pub(super) is_partial: bool,
    pub(super) is_scripted: bool,
    /// The times at which a leader advanced its commit index.
    pub(super) commits: Vec<Ns>,
    /// The nodes that computed a response to each client operation.
    pub(super) answers: BTreeMap<u64, Vec<Dated<u64>>>,
    /// The node that reported each superseded write.
    pub(super) superseded: BTreeMap<u64, Dated<u64>>,
    /// The consistency level for which each read has asked.
    pub(super) read_levels: BTreeMap<u64, String>,
    /// The trace index of each pending request of an operator, by node and ticket.
    pub(super) tickets: BTreeMap<(u64, u64), usize>,
    states: BTreeMap<u64, Vec<Dated<State>>>,
    fields: BTreeMap<u64, BTreeMap<Field, Vec<Dated<FieldValue>>>>,
}

impl<'a> History<'a> {
    pub(super) fn read(schedule: &'a Schedule, lines: &[Line]) -> Self {
        Self::read_first(lines.len(), schedule, lines)
    }

    /// Reads only the first `count` of `lines`. The others still show how long each fault lasted.
    pub(super) fn read_first(count: usize, schedule: &'a Schedule, lines: &[Line]) -> Self {
        let mut history = Self {
            narrator: Narrator::new(schedule),
            actions: Vec::new(),
            timeline: Timeline::of(lines),
            traffic: Traffic::default(),
            election_ns: schedule.plan.knobs.election_ns.max(1),
            is_partial: count < lines.len(),
            is_scripted: schedule.has_script(),
            commits: Vec::new(),
            answers: BTreeMap::new(),
            superseded: BTreeMap::new(),
            read_levels: BTreeMap::new(),
            tickets: BTreeMap::new(),
            states: BTreeMap::new(),
            fields: BTreeMap::new(),
        };

        for (position, line) in lines.iter().enumerate().take(count) {
            let facts = super::actions::timed(line);
            history.actions.extend(history.narrator.next_with(line, &facts));
            history.traffic.record(position, &facts);
            history.record_states(position, line, &facts);
            history.record_facts(position, facts);
        }

        history.commits.sort_unstable();
        faults::amend(&mut history.actions, lines, &history.timeline);
        history.actions.retain(|action| action.position < count);
        history.amend_losses();

        if let Some(next) = lines.get(count) {
            let last = lines[..count].last().map_or(0, |line| line.t);
            history.timeline.end = next.t.saturating_sub(1).max(last);
        }
        history
    }

    /// Corrects the crashes whose unconfirmed writes turn out to have reached the disk.
    fn amend_losses(&mut self) {
        for loss in self.actions.iter_mut().filter(|action| action.kind == Kind::Loss) {
            let states = self.states.get(&loss.node).into_iter().flatten();
            let mut later =
                states.skip_while(|state| state.position < loss.position).map(|state| state.value);
            let Some(crashed) = later.next() else { continue };
            let Some(restarted) = later.find(|state| state.role != Role::Down) else { continue };

            let has_entries =
                loss.entries.as_ref().is_some_and(|lost| *lost.start() <= restarted.last);
            let has_term = !crashed.is_vote_durable && restarted.term == crashed.term;
            if (has_entries || has_term)
                && let Some(text) = loss.hindsight.take()
            {
                loss.text = text;
            }
        }
    }

    fn record_states(&mut self, position: usize, line: &Line, facts: &[(Ns, Evidence)]) {
        for (id, node) in self.narrator.cluster.nodes.iter().filter(|(id, _)| **id > 0) {
            let states = self.states.entry(*id).or_default();
            let before = states.last().map(|state| state.value).unwrap_or_default();
            let value = State::of(node);
            if value == before {
                continue;
            }

            let step = facts.iter().rfind(|(_, fact)| {
                matches!(fact, Evidence::View { n, .. } | Evidence::Crash { n, .. } if n == id)
            });
            let at = step.map_or(line.t, |(at, _)| *at);
            states.push(Dated { at, position, value });

            let has_led = before.role == Role::Leader && before.term == value.term;
            if value.commit > before.commit && (has_led || value.role == Role::Leader) {
                self.commits.push(if line.n == *id { line.t } else { at });
            }
        }
    }

    fn record_facts(&mut self, position: usize, facts: Vec<(Ns, Evidence)>) {
        for (at, fact) in facts {
            match fact {
                Evidence::Answer { n, op } => {
                    self.answers.entry(op).or_default().push(Dated { at, position, value: n });
                }
                Evidence::Superseded { n, op } => {
                    self.superseded.insert(op, Dated { at, position, value: n });
                }
                Evidence::ReadLevel { op, level } => {
                    self.read_levels.insert(op, level);
                }
                Evidence::Ticket { n, ticket, is_pending: true } => {
                    self.tickets.insert((n, ticket), position);
                }
                Evidence::Ticket { n, ticket, is_pending: false } => {
                    self.tickets.remove(&(n, ticket));
                }
                Evidence::Crash { n, .. } => self.tickets.retain(|(node, _), _| *node != n),
                Evidence::Status { n, fields } => {
                    let known = self.fields.entry(n).or_default();
                    for (field, value) in fields {
                        known.entry(field).or_default().push(Dated {
                            at,
                            position,
                            value: value.into(),
                        });
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = u64> {
        self.states.keys().copied()
    }

    /// Returns every state that node `n` has had.
    pub(super) fn states(&self, n: u64) -> &[Dated<State>] {
        self.states.get(&n).map_or(&[], Vec::as_slice)
    }

    /// Returns the state of node `n` after all events up to the time `at`.
    pub(super) fn state(&self, n: u64, at: Ns) -> State {
        latest(self.states(n), |state| state.at <= at).copied().unwrap_or_default()
    }

    /// Returns the state of node `n` before the event with the trace index `position`.
    pub(super) fn state_before(&self, n: u64, position: usize) -> State {
        latest(self.states(n), |state| state.position < position).copied().unwrap_or_default()
    }

    /// Returns every value that the `field` of node `n` has had.
    pub(super) fn values(&self, n: u64, field: Field) -> &[Dated<FieldValue>] {
        self.fields.get(&n).and_then(|fields| fields.get(&field)).map_or(&[], Vec::as_slice)
    }

    /// Returns a part of the state of node `n` at the time `at`. Its usual value is the empty string.
    pub(super) fn field(&self, n: u64, field: Field, at: Ns) -> &str {
        self.value(n, field, at).map_or("", |value| value.text.as_str())
    }

    /// Returns the meaning of the `field` of node `n` at the time `at`.
    pub(super) fn meaning(&self, n: u64, field: Field, at: Ns) -> Meaning {
        self.value(n, field, at).map_or(Meaning::Usual, |value| value.meaning.clone())
    }

    fn value(&self, n: u64, field: Field, at: Ns) -> Option<&FieldValue> {
        latest(self.values(n, field), |value| value.at <= at)
    }

    /// Returns the match index that `leader` has for `peer` at the time `at`, if it exposes that.
    pub(super) fn match_index(&self, leader: u64, peer: u64, at: Ns) -> Option<u64> {
        self.meaning(leader, Field::MatchIndex(peer), at).number()
    }

    /// Returns the voters that node `n` knows at the time `at`, as two lists if they are joint.
    pub(super) fn voters(&self, n: u64, at: Ns) -> Vec<Vec<u64>> {
        let halves = [Field::Voters, Field::OutgoingVoters]
            .map(|field| self.meaning(n, field, at).nodes().to_vec());
        halves.into_iter().filter(|half| !half.is_empty()).collect()
    }

    /// Returns the actions of the event with the trace index `position`.
    pub(super) fn event(&self, position: usize) -> impl Iterator<Item = &Action> {
        let first = self.actions.partition_point(|action| action.position < position);
        self.actions[first..].iter().take_while(move |action| action.position == position)
    }

    /// Returns the duration of `count` election timeouts.
    pub(super) const fn timeouts(&self, count: u64) -> Ns {
        self.election_ns.saturating_mul(count)
    }
}

fn latest<T>(values: &[Dated<T>], is_past: impl Fn(&Dated<T>) -> bool) -> Option<&T> {
    values[..values.partition_point(is_past)].last().map(|dated| &dated.value)
}
