//! Selects the actions that explain a failure.
//!
//! Each action gets a weight from how it relates to the [`Focus`]. Of actions that differ only in
//! their numbers, only the latest stay relevant, so that repetition cannot crowd out a rare step. An
//! important step is described with the input that triggered it.

use std::collections::BTreeSet;

use super::{
    Detail,
    actions::{Action, Kind},
    cause::{self, Culprit},
    focus::Focus,
    stall::Stall,
    tag::Tag,
    unfinished::Unfinished,
};
use crate::{
    collections::{FixedMap, FixedSet},
    explain::evidence::Topic,
};

/// A run with more faults than this is assumed not to be shrunk, so that most of its faults are
/// irrelevant.
const FEW_FAULTS: usize = 16;
/// The weight from which an action is described together with its trigger.
const WITH_TRIGGER: u32 = 91;
/// The weight below which a short explanation does not choose an action by its weight.
const RELEVANT: u32 = 40;
/// The weight of a repetition, which only a long explanation shows.
const REPETITION: u32 = 30;
/// The maximum weight of a mere circumstance if a step is known to be wrong.
const CIRCUMSTANCE_MAX: u32 = 60;
/// The weight that an action loses for each of the next [`SIMILAR_MAX`] similar actions.
const SIMILAR_PENALTY: u32 = 4;
/// The number of the latest similar actions that stay relevant. Key actions get three times as many.
const SIMILAR_MAX: u32 = 2;
/// The bound on the weight that an action gains by being close to the failure.
const RECENCY: usize = 8;
/// The maximum number of actions that show a failing round of an election.
const ROUND_MAX: usize = 14;
/// The maximum number of actions of the failing event that are described whatever their weight, not
/// counting its triggers.
const LAST_EVENT_MAX: usize = 12;
/// The maximum number of actions that show how unfinished work began.
const BEGINNING_MAX: usize = 3;

/// How much one action matters to the focus, before it is compared with similar actions.
struct Relevance {
    /// The weight on a scale from 0 to 100.
    weight: u32,
    /// Whether the action involves an entry, operation, object or group that the focus names.
    is_named: bool,
}

/// The final weight of the action at index `at`. Of two equal weights, the later action ranks higher.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    weight: u32,
    at: usize,
}

/// The criteria by which actions are chosen.
pub(super) struct Criteria<'a> {
    pub(super) focus: &'a Focus,
    /// Whether the run has failed. If not, its key events are chosen.
    pub(super) has_failed: bool,
    /// The event that revealed the failure, if that event is also a cause.
    pub(super) last: Option<usize>,
    pub(super) culprit: Option<Culprit>,
    pub(super) stall: Option<&'a Stall>,
    pub(super) unfinished: &'a [Unfinished],
    pub(super) detail: Detail,
}

impl Criteria<'_> {
    /// Returns the indexes of the chosen `actions` in ascending order.
    pub(super) fn choose(&self, actions: &[Action]) -> Vec<usize> {
        // A step that Raft forbids explains the failure, so that little else is needed.
        let first_flaw = actions.iter().position(|action| action.flaw.is_some());
        let (min_weight, max_actions) = match self.detail {
            Detail::Long => (8, 100),
            Detail::Short if first_flaw.is_some() => (66, 28),
            Detail::Short if self.has_failed => (45, 30),
            Detail::Short => (RELEVANT, 24),
        };

        let mut ranks = self.rank(actions, first_flaw.is_some());
        ranks.retain(|rank| rank.weight >= min_weight);
        ranks.sort_by(|a, b| b.cmp(a));
        ranks.truncate(max_actions);
        if let Some(at) = first_flaw {
            ranks.push(Rank { weight: u32::MAX, at });
        }

        let mut chosen: BTreeSet<usize> = ranks.iter().map(|rank| rank.at).collect();
        let important = ranks.iter().filter(|rank| rank.weight >= WITH_TRIGGER);
        chosen.extend(important.flat_map(|rank| cause::inputs(actions, rank.at)));
        chosen.extend(self.culprit.iter().flat_map(|step| cause::inputs(actions, step.action)));
        chosen.extend(cause::decisions(actions, self.focus));
        chosen.extend((0..actions.len()).filter(|at| actions[*at].kind == Kind::Caption));
        if first_flaw.is_none() {
            chosen.extend(self.last_steps(actions));
            chosen.extend(self.unfinished.iter().flat_map(|work| beginning(actions, work)));
        }
        if let Some(last) = self.last {
            chosen.extend(self.failing_event(actions, last, first_flaw.is_some()));
        }
        chosen.into_iter().collect()
    }

    /// Returns the notable actions of the event at trace index `position`, and its triggers.
    fn failing_event(&self, actions: &[Action], position: usize, has_flaw: bool) -> Vec<usize> {
        let start = actions.partition_point(|action| action.position < position);
        if start == actions.len() {
            return Vec::new();
        }

        let mut shapes = FixedSet::default();
        let mut notable = Vec::new();
        for (at, action) in actions.iter().enumerate().skip(start) {
            let matters = self.focus.topics.contains(&action.topic)
                || self.focus.nodes.contains(&action.peer);
            let is_noise =
                matches!(action.kind, Kind::Bookkeeping | Kind::Send | Kind::Client | Kind::Follow);
            if is_noise && (has_flaw || !matters) {
                continue;
            }
            if shapes.insert((action.node, action.shape())) {
                notable.push(at);
            }
        }

        notable.truncate(LAST_EVENT_MAX);
        notable.extend(cause::inputs(actions, start));
        notable
    }

    fn is_leaderless(&self) -> bool {
        self.stall.is_some_and(|stall| stall.is_leaderless)
    }

    /// Returns the weight that `action` has because the run has stalled, if that makes a difference.
    /// The causes of a stall are early and rare, whereas the retries of clients are only its effect.
    fn weight_in_stall(&self, action: &Action, few_faults: bool) -> Option<u32> {
        let stall = self.stall?;
        let is_rejected =
            action.tag == Tag::RejectedInput && self.focus.nodes.contains(&action.node);
        let is_retry = action.operation.is_some() && action.has_node();

        match action.kind {
            _ if is_retry || (stall.is_leaderless && action.kind == Kind::Client) => Some(0),
            // One round of the failing elections is shown in full, and the outage summarizes the others.
            Kind::Vote | Kind::Campaign | Kind::Bookkeeping | Kind::Delayed
                if stall.is_leaderless =>
            {
                Some(REPETITION)
            }
            Kind::Heal => Some(82),
            Kind::Fault if few_faults => Some(82),
            Kind::Request | Kind::Input if is_rejected && action.topic != Topic::Client => Some(80),
            Kind::StepDown if self.focus.nodes.contains(&action.node) => Some(78),
            _ => None,
        }
    }

    /// Returns the last two changes of state of the first two nodes in focus, with their triggers. If
    /// elections fail, also returns one whole round, because its order and timing are the cause.
    fn last_steps(&self, actions: &[Action]) -> Vec<usize> {
        let mut steps = Vec::new();
        let latest = |n: u64| (0..actions.len()).rev().filter(move |at| actions[*at].node == n);
        if self.focus.group.is_none() {
            let is_change = |at: &usize| matches!(actions[*at].kind, Kind::State | Kind::StepDown);
            for n in self.focus.nodes.iter().take(2) {
                for at in latest(*n).filter(is_change).take(2) {
                    steps.extend(cause::inputs(actions, at));
                    steps.push(at);
                }
            }
        }

        if self.is_leaderless()
            && let Some(n) = self.focus.nodes.first()
        {
            let is_part = |action: &Action| {
                (action.topic == Topic::Election && action.kind != Kind::Bookkeeping)
                    || action.kind == Kind::Delayed
            };
            let mut shapes = FixedSet::default();
            for at in latest(*n).filter(|at| is_part(&actions[*at])).take(ROUND_MAX) {
                if shapes.insert((actions[at].peer, actions[at].shape())) {
                    steps.push(at);
                }
            }
        }
        steps
    }

    /// Returns the rank of each action. `has_flaw` is whether a step is known to be
    /// wrong, so that the circumstances of the failure matter less.
    fn rank(&self, actions: &[Action], has_flaw: bool) -> Vec<Rank> {
        let few_faults =
            actions.iter().filter(|action| action.kind == Kind::Fault).count() <= FEW_FAULTS;
        let mut similar: FixedMap<_, u32> = FixedMap::default();
        let mut ranks = Vec::new();
        for (at, action) in actions.iter().enumerate().rev() {
            let Relevance { mut weight, is_named } = self.relevance(action, few_faults);
            if weight > 0 && !has_flaw {
                weight = self.weight_in_stall(action, few_faults).unwrap_or(weight);
            }

            let is_circumstance = matches!(
                action.kind,
                Kind::Request | Kind::Input | Kind::Output | Kind::State | Kind::Write
            );
            if has_flaw && is_circumstance && !is_named && action.flaw.is_none() {
                weight = weight.min(CIRCUMSTANCE_MAX);
            }

            if weight >= RELEVANT {
                let operation = action.operation.filter(|_| is_named);
                let key = (action.node, action.peer, operation, action.shape());
                let later = similar.entry(key).or_default();
                let is_key = matches!(action.kind, Kind::Win | Kind::Fault | Kind::Restart);
                let max_similar = if is_named || is_key { 3 * SIMILAR_MAX } else { SIMILAR_MAX };
                weight = if *later >= max_similar {
                    REPETITION
                } else {
                    weight - SIMILAR_PENALTY * SIMILAR_MAX.min(*later)
                };
                *later += 1;

                // Among actions of similar relevance, prefer those that are close to the failure.
                if self.has_failed && !has_flaw {
                    weight += (at * RECENCY / actions.len()) as u32;
                }
            }
            ranks.push(Rank { weight, at });
        }
        ranks
    }

    fn relevance(&self, action: &Action, few_faults: bool) -> Relevance {
        let focus = self.focus;
        let either = |matters: bool, yes: u32, no: u32| if matters { yes } else { no };
        let is_own = |n: &u64| focus.nodes.contains(n);

        // Each of these flags is whether that aspect of the action is in focus.
        let node = is_own(&action.node);
        let peer = is_own(&action.peer);
        let topic = focus.topics.contains(&action.topic);
        let term = focus.terms.contains(&action.term);
        let entry = focus.has_entry(action);
        let operation = focus.has_operation(action);
        let object = focus.has_object(action);
        let decision = focus.has_decision(action);
        let is_of_group = decision && action.about.group.is_some();

        let involved = node || peer || focus.nodes.is_empty();
        // A message or a change of state matters most if it concerns only the nodes in focus.
        let between = node && (peer || !action.has_peer() || focus.nodes.len() == 1);
        let is_rare = matches!(
            action.topic,
            Topic::Membership | Topic::Lifecycle | Topic::Transfer | Topic::Snapshot
        );
        let is_elsewhere = (focus.group.is_some()
            || matches!(action.kind, Kind::Client | Kind::Log | Kind::Output))
            && !focus.has_group_of(action);

        let weight = match action.kind {
            _ if action.flaw.is_some() => either(entry || (term && node), 95, 60),
            _ if decision => either(is_of_group, 82, 72),
            Kind::Fault | Kind::Heal | Kind::Restart if is_elsewhere && few_faults => 70,
            _ if is_elsewhere => 0,
            _ if operation => 83,
            _ if focus.group.is_some() => either(action.kind == Kind::Client, 60, 74),
            Kind::Fault if few_faults => 76,
            Kind::Fault => either(action.about.nodes.iter().any(is_own), 60, 44),
            Kind::Heal => 70,
            Kind::Restart => either(node, 80, either(few_faults, 66, 40)),
            Kind::State if node && action.tag == Tag::RestoredState => 80,
            Kind::Loss => either(node || entry, 79, 45),
            Kind::Stop => either(node, 50, 20),
            Kind::Win => either(term || node, 82, 55),
            Kind::StepDown => either(node || term, 62, 42),
            Kind::Truncate => either(entry, 81, either(node, 68, 44)),
            Kind::Write if entry || object => 78,
            Kind::Write => either(action.topic == Topic::Membership, either(topic, 72, 62), 20),
            Kind::Commit => either(entry, either(action.led, 77, either(node, 58, 35)), 10),
            Kind::Store => {
                either(entry, either(node || !topic, 67, 50), either(node && is_rare, 65, 9))
            }
            Kind::Vote => either(node && (term || topic), 67, 10),
            Kind::Campaign => either(node && topic, 58, 11),
            Kind::Delayed => either(node, either(entry || topic, 66, 46), 12),
            Kind::ApplyRequest | Kind::Apply => {
                either(node && (entry || topic), either(entry, 59, 47), 6)
            }
            Kind::Disk => either(node && entry, 48, 5),
            _ if object => 73,
            Kind::Request => either(involved, 75, 56),
            Kind::Input | Kind::Output if entry && topic && involved => 86,
            Kind::Output if action.tag == Tag::Execution => 20,
            // Taking a snapshot is routine, unlike sending or installing one.
            Kind::Input | Kind::Output if !topic && action.tag == Tag::Housekeeping => {
                either(node, 46, 10)
            }
            Kind::Send | Kind::Cause if self.is_leaderless() => 0,
            Kind::Input | Kind::Output | Kind::State if topic && involved => {
                either(between, 74, 64)
            }
            Kind::Input | Kind::Output | Kind::State if is_rare => {
                either(involved && self.has_failed, either(between, 63, 54), 25)
            }
            Kind::State => either(between, 52, 12),
            Kind::Log if action.tag == Tag::Housekeeping => 10,
            Kind::Log => either(self.has_failed, 50, 15),
            Kind::Send | Kind::Cause if action.has_peer() && node && (topic || is_rare) => {
                either(between, either(topic, 61, 53), 40)
                    - either(action.kind == Kind::Cause && peer, 20, 0)
            }
            Kind::Bookkeeping => either(between && topic, 49, 0),
            Kind::Client => 15,
            Kind::Follow => 10,
            Kind::Start => 7,
            Kind::Input | Kind::Output | Kind::Send | Kind::Cause | Kind::Queued => 0,
            Kind::Caption => 0,
        };
        Relevance { weight, is_named: entry || operation || object || is_of_group }
    }
}

/// Returns the actions with which `work` began.
fn beginning(actions: &[Action], work: &Unfinished) -> Vec<usize> {
    let Some(position) = work.position else { return Vec::new() };
    let first = actions.partition_point(|action| action.position < position);
    let event = (first..actions.len()).take_while(|at| actions[*at].position == position);

    let is_shown = |action: &Action| {
        action.node == work.node && !matches!(action.kind, Kind::Bookkeeping | Kind::Start)
    };
    event.filter(|at| is_shown(&actions[*at])).take(BEGINNING_MAX).collect()
}
