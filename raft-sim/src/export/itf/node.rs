//! Names the steps of the model that take a node from one observed state to the next.
//!
//! This module checks nothing. A change that Raft forbids becomes a step that the model rejects.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::step::{Config, Kind, Set, Step, Stored};
use crate::explain::evidence::{Field, Meaning, Terms};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub(super) enum Role {
    PreCandidate,
    Candidate,
    Leader,
    #[default]
    #[serde(other)]
    Follower,
}

/// The `view` of a trace line.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct View {
    role: Role,
    term: u64,
    vote: Option<u64>,
    commit: u64,
    applied: u64,
}

/// A cause of an event that changes which steps explain it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Bootstrap,
    /// The node has waited for its disk. It finishes one input, and may begin the next.
    Queue,
}

#[derive(Clone, Debug, Default)]
struct State {
    view: View,
    log: Vec<u64>,
    config: Config,
    config_index: u64,
    base: u64,
    disk: Stored,
}

#[derive(Debug, Default)]
pub(super) struct Node {
    n: u64,
    is_up: bool,
    is_booting: bool,
    /// The state that the steps so far have led to.
    told: State,
    /// The state that the trace shows.
    seen: State,
    /// The entries of a snapshot that the node has just accepted.
    snapshot: Option<Vec<u64>>,
    cause: Option<Cause>,
    /// The term in which an operator last asked for an election, which may follow a pre-vote.
    chosen_term: u64,
    /// The highest term and index that each peer has acknowledged.
    acks: BTreeMap<u64, (u64, u64)>,
    /// The highest term in which another leader has sent a message to the node.
    led_term: u64,
    /// The messages, applies and answers that follow the change of state.
    outputs: Vec<Step>,
}

impl Node {
    pub(super) fn new(n: u64) -> Self {
        Self { n, ..Self::default() }
    }

    pub(super) const fn term(&self) -> u64 {
        self.seen.view.term
    }

    pub(super) const fn is_up(&self) -> bool {
        self.is_up
    }

    pub(super) fn is_or_was_leader(&self) -> bool {
        let (told, seen) = (self.told.view, self.seen.view);
        seen.role == Role::Leader || (told.role == Role::Leader && told.term == seen.term)
    }

    pub(super) const fn see_view(&mut self, view: View) {
        self.seen.view = view;
    }

    pub(super) const fn see_cause(&mut self, cause: Cause) {
        self.cause = Some(cause);
    }

    pub(super) const fn see_election_request(&mut self, terms_ahead: u64) {
        self.chosen_term = self.told.view.term.saturating_add(terms_ahead);
    }

    pub(super) fn see_message(&mut self, from: u64, kind: Kind, term: u64, index: u64) {
        match kind {
            Kind::Ack => {
                let ack = self.acks.entry(from).or_default();
                *ack = (term, index).max(*ack);
            }
            Kind::Append => self.led_term = self.led_term.max(term),
            _ => {}
        }
    }

    /// A node that is down reports its log when it boots.
    pub(super) fn see_log(&mut self, from: u64, terms: &Terms) {
        self.is_booting |= !self.is_up;
        splice(&mut self.seen.log, from, terms);
    }

    pub(super) fn see_snapshot(&mut self, terms: &Terms) {
        let covered: Vec<u64> = entries(terms).collect();
        // A node also reports a snapshot when it compacts entries that it has committed itself.
        if covered.len() as u64 > self.told.view.commit || !self.seen.log.starts_with(&covered) {
            install(&mut self.seen.log, &covered);
            self.snapshot = Some(covered);
        }
    }

    pub(super) fn see_disk(
        &mut self,
        hard: Option<(u64, u64)>,
        from: Option<u64>,
        terms: &Terms,
        steps: &mut Vec<Step>,
    ) {
        // A write usually completes at the start of an event. If the node is killed during an event,
        // the write of that same event completes too, after the change that it stores.
        let hard_of = |view: View| Some((view.term, view.vote.unwrap_or(0)));
        let has_stepped = !self.outputs.is_empty()
            || self.seen.log != self.told.log
            || (hard == hard_of(self.seen.view) && hard != hard_of(self.told.view));
        if self.is_up && has_stepped {
            self.catch_up(steps);
        }

        if let Some(hard) = hard {
            (self.seen.disk.term, self.seen.disk.vote) = hard;
        }
        if let Some(from) = from {
            splice(&mut self.seen.disk.log, from, terms);
        }
    }

    pub(super) fn see_field(&mut self, field: Field, value: &Meaning) {
        match field {
            Field::Voters => self.seen.config.voters.members = value.nodes().to_vec(),
            Field::OutgoingVoters => self.seen.config.outgoing.members = value.nodes().to_vec(),
            Field::ConfigurationIndex => self.seen.config_index = value.number().unwrap_or(0),
            Field::LogBase => self.seen.base = value.number().unwrap_or(0),
            _ => {}
        }
    }

    pub(super) fn output(&mut self, step: Step) {
        self.outputs.push(step);
    }

    pub(super) fn crash(&mut self, steps: &mut Vec<Step>) {
        self.catch_up(steps);
        if core::mem::take(&mut self.is_up) {
            steps.push(Step::Crash { n: self.n });
        }
    }

    /// Appends the steps for everything that was seen since the last call.
    pub(super) fn catch_up(&mut self, steps: &mut Vec<Step>) {
        if core::mem::take(&mut self.is_booting) {
            self.boot(steps);
        }
        self.sync(steps);
        let cause = self.cause.take();
        if !self.is_up {
            steps.append(&mut self.outputs);
            return;
        }

        let n = self.n;
        match cause {
            Some(Cause::Bootstrap) => self.bootstrap(steps),
            Some(Cause::Queue) if self.seen.view.term > self.told.view.term => self.end_term(steps),
            _ => {}
        }
        let has_new_log = self.seen.log != self.told.log;
        self.complete_view();
        self.elect(steps);
        if self.told.view.role == Role::Leader {
            self.reconfigure(steps);
        }
        self.replicate(steps);
        if self.seen.base > self.told.base {
            steps.push(Step::Compact { n, index: self.seen.base });
        }
        // A new log may call for another configuration, even if the node keeps its old one.
        let may_differ = has_new_log || self.seen.config != self.told.config;
        if may_differ && self.seen.config != Config::default() {
            steps.push(Step::Use { n, config: self.seen.config.clone() });
        }
        steps.append(&mut self.outputs);

        // A leader that steps down in its term has done all of the above as the leader.
        if self.told.view.role == Role::Leader && self.seen.view.role != Role::Leader {
            self.change_role(steps);
        }
        self.told.clone_from(&self.seen);
    }

    fn boot(&mut self, steps: &mut Vec<Step>) {
        let (n, disk) = (self.n, self.seen.disk.clone());
        if disk != self.told.disk {
            steps.push(Step::ReplaceDisk { n, disk: disk.clone() });
        }
        let View { commit, applied, .. } = self.seen.view;
        steps.push(Step::Restart { n, commit, applied });

        let vote = Some(disk.vote).filter(|vote| *vote != 0);
        let view = View { role: Role::Follower, term: disk.term, vote, commit, applied };
        self.told = State { view, log: disk.log.clone(), disk, ..State::default() };
        self.is_up = true;
    }

    fn sync(&mut self, steps: &mut Vec<Step>) {
        let disk = &self.seen.disk;
        if *disk != self.told.disk {
            let keep = shared(&self.told.disk.log, &disk.log);
            let entries = disk.log[keep..].to_vec();
            steps.push(Step::Sync { n: self.n, term: disk.term, vote: disk.vote, keep, entries });
            self.told.disk.clone_from(disk);
        }
    }

    fn bootstrap(&mut self, steps: &mut Vec<Step>) {
        let Some(log) = self.snapshot.take() else { return };
        self.told.view.term = self.told.view.term.max(log.last().copied().unwrap_or(0));
        self.told.view.commit = log.len() as u64;
        self.told.log.clone_from(&log);
        steps.push(Step::Bootstrap { n: self.n, log });
    }

    /// Names the steps with which the node finishes an input before the next one raises its term.
    /// The node then waits for its disk again, so any commit is a part of those steps.
    fn end_term(&mut self, steps: &mut Vec<Step>) {
        let old = self.told.view.term;
        if self.told.view.role == Role::Candidate && self.sends_append(old) {
            self.told.view.role = Role::Leader;
            steps.push(Step::Lead { n: self.n });
        }
        if self.snapshot.is_none() {
            self.commit(self.seen.view.commit, steps);
        }
        let is_old = |step: &mut Step| matches!(step, Step::Send { term, .. } if *term == old);
        steps.extend(self.outputs.extract_if(.., is_old));
    }

    fn sends_append(&self, in_term: u64) -> bool {
        self.outputs.iter().any(
            |step| matches!(step, Step::Send { kind: Kind::Append, term, .. } if *term == in_term),
        )
    }

    /// While a hosted Raft waits for its disk, its view shows a new leader as a candidate, and may lack
    /// a candidate's own vote.
    fn complete_view(&mut self) {
        let View { role, term, .. } = self.seen.view;
        if role != Role::Candidate {
            return;
        }

        self.seen.view.vote.get_or_insert(self.n);
        let has_own_entry = self.seen.log.last() == Some(&term) && self.led_term < term;
        if self.is_or_was_leader() || has_own_entry || self.sends_append(term) {
            self.seen.view.role = Role::Leader;
        }
    }

    fn elect(&mut self, steps: &mut Vec<Step>) {
        let (n, seen) = (self.n, self.seen.view);
        let told = &mut self.told.view;
        let campaigns = seen.term > told.term && seen.vote == Some(n);
        let adopted = seen.term - u64::from(campaigns);
        if adopted != told.term {
            steps.push(if campaigns && seen.term == self.chosen_term {
                Step::SkipTerms { n, term: adopted }
            } else {
                Step::AdoptTerm { n, term: adopted }
            });
            (told.role, told.vote) = (Role::Follower, None);
        }

        if campaigns {
            steps.push(Step::Campaign { n });
            told.role = Role::Candidate;
        } else if seen.vote != told.vote {
            steps.push(Step::Grant { n, candidate: seen.vote.unwrap_or(0) });
        }
        if told.role != Role::Leader && told.role != seen.role {
            self.change_role(steps);
        }
    }

    fn change_role(&mut self, steps: &mut Vec<Step>) {
        let n = self.n;
        self.told.view.role = self.seen.view.role;
        steps.push(match self.seen.view.role {
            Role::Leader => Step::Lead { n },
            Role::PreCandidate => Step::PreCampaign { n },
            Role::Candidate => Step::Campaign { n },
            Role::Follower => Step::Follow { n },
        });
    }

    /// Names the steps of a leader up to a configuration entry that it has just appended.
    fn reconfigure(&mut self, steps: &mut Vec<Step>) {
        let (told, seen) = (&self.told, &self.seen);
        let index = seen.config_index as usize;
        if index <= told.log.len() || index > seen.log.len() {
            return;
        }

        // The event may also commit entries, some before the change and some because of it.
        let before = seen.view.commit.min(self.acknowledged());
        let is_own = before > 0 && seen.log.get(before as usize - 1) == Some(&seen.view.term);
        let commit = if is_own { before.max(told.view.commit) } else { told.view.commit };

        self.write(index - 1, steps);
        self.commit(commit, steps);
        steps.push(Step::Reconfigure { n: self.n, config: self.seen.config.clone() });
        self.told.log.push(self.seen.view.term);
    }

    /// Returns the highest index that a quorum of the configuration so far has acknowledged.
    fn acknowledged(&self) -> u64 {
        let State { view, config, log, disk, .. } = &self.told;
        let stored = |voter: &u64| match self.acks.get(voter) {
            _ if *voter == self.n => shared(&disk.log, log) as u64,
            Some(&(term, index)) if term == view.term => index,
            _ => 0,
        };
        let of_majority = |half: &Set| {
            let mut indexes: Vec<u64> = half.members.iter().map(stored).collect();
            indexes.sort_unstable();
            indexes.get(indexes.len().saturating_sub(1) / 2).copied().unwrap_or(u64::MAX)
        };
        of_majority(&config.voters).min(of_majority(&config.outgoing))
    }

    fn replicate(&mut self, steps: &mut Vec<Step>) {
        if let Some(log) = self.snapshot.take() {
            install(&mut self.told.log, &log);
            self.told.view.commit = self.told.view.commit.max(log.len() as u64);
            steps.push(Step::Install { n: self.n, log });
        }
        self.write(self.seen.log.len(), steps);
        self.commit(self.seen.view.commit, steps);
    }

    /// Names the write that leaves the first `length` entries of the log that was seen.
    fn write(&mut self, length: usize, steps: &mut Vec<Step>) {
        let log = &self.seen.log[..length];
        if log != self.told.log {
            let keep = shared(&self.told.log, log);
            steps.push(Step::Write { n: self.n, keep, entries: log[keep..].to_vec() });
            self.told.log = log.to_vec();
        }
    }

    fn commit(&mut self, index: u64, steps: &mut Vec<Step>) {
        if index != self.told.view.commit {
            steps.push(Step::Commit { n: self.n, index });
            self.told.view.commit = index;
        }
    }
}

fn entries(terms: &Terms) -> impl Iterator<Item = u64> {
    terms.iter().flat_map(|&(term, count)| (0..count).map(move |_| term))
}

/// Replaces the entries of `log` from index `from` on.
fn splice(log: &mut Vec<u64>, from: u64, terms: &Terms) {
    log.truncate(from.saturating_sub(1) as usize);
    log.extend(entries(terms));
}

fn install(log: &mut Vec<u64>, covered: &[u64]) {
    if !log.starts_with(covered) {
        *log = covered.to_vec();
    }
}

/// Returns the length of the common prefix of two logs.
fn shared(one: &[u64], other: &[u64]) -> usize {
    one.iter().zip(other).take_while(|(left, right)| left == right).count()
}
