//! The failure that an explanation leads up to, and the cause that identifies it.

use std::collections::BTreeSet;

use super::{
    actions::{Action, Kind, Narrator},
    focus::Focus,
    groups,
    stall::{Excused, Stall},
    tag::Tag,
};
use crate::{
    explain::evidence::{self, Evidence, Overdue, Topic},
    oracle::{self, Defect, Rule, Subject, Violation},
    outcome::Line,
    units::Ns,
};

/// The number of election timeouts by which the detection of a lack of progress can lag.
const LATE_FAULT_TIMEOUTS: u64 = 4;
/// The defects of idling, which are found while the group may still work. Their messages name the
/// cause, and the state of the nodes is an accident.
const FOUND_WHILE_WORKING: [Defect; 2] = [Defect::IdleWhileLagging, Defect::IdleGroupSlow];

/// The failure that an explanation leads up to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The rule that was broken, or `None` if the system panicked or hung.
    pub rule: Option<Rule>,
    /// Whether the system hung.
    pub is_hang: bool,
    /// The way in which the rule was broken, if it has several.
    pub defect: Option<Defect>,
    /// The detail that identifies the failure. A stored trace lacks it.
    pub cause: Option<oracle::Cause>,
    /// The number of the event at which the failure was detected.
    pub event: u64,
    /// The failure message.
    pub reason: String,
}

/// What a trace reveals about the cause of its failure.
pub(crate) enum Cause {
    /// The names of the mistakes in the first step that Raft does not allow.
    Step(Signature),
    /// The words that describe a run in which no step is known to be wrong.
    Circumstances(Vec<String>),
}

/// The words that identify a failure, from which its finding ID is derived.
#[derive(Debug)]
pub(crate) struct Signature {
    pub(crate) words: Vec<String>,
    /// The [twin](Rule::twin) that goes into the ID instead of the violated rule.
    pub(crate) twin_rule: Option<Rule>,
}

impl From<&Violation> for Failure {
    fn from(violation: &Violation) -> Self {
        Self {
            rule: Some(violation.rule),
            is_hang: false,
            defect: violation.defect,
            cause: violation.cause.clone(),
            event: violation.event,
            reason: violation.reason.clone(),
        }
    }
}

impl Failure {
    /// Returns the failure of a system that has panicked or hung at `node`.
    pub(super) fn of_crash(message: &str, is_hang: bool, node: u64, event: u64) -> Self {
        let verb = if is_hang { "hangs" } else { "panicked" };
        let reason = format!("n{node} {verb}: {}", super::words::printable(message));
        Self { rule: None, is_hang, defect: None, cause: None, event, reason }
    }

    /// Returns what the failure at the end of the trace `lines` is about.
    pub(super) fn subject(&self, lines: &[Line]) -> Subject {
        let mut facts = lines.last().into_iter().flat_map(|line| evidence::of(&line.rest));
        let stated = facts.find_map(|fact| match fact {
            Evidence::Violation(subject) => Some(*subject),
            _ => None,
        });
        let mut subject = stated.unwrap_or_default();

        // The message of a stall lists all groups, whichever of them is stuck.
        if self.is_stall()
            && let Some(overdue) = Self::overdue(lines)
        {
            subject.group = overdue.group;
            if let Some(node) = overdue.node {
                subject.nodes.insert(0, node);
            }
        }
        subject
    }

    /// Returns the goal that the run has missed, if the trace `lines` states it.
    pub(super) fn overdue(lines: &[Line]) -> Option<Overdue> {
        match evidence::of_kind(&lines.last()?.rest, "overdue").next()? {
            Evidence::Overdue(overdue) => Some(overdue),
            _ => None,
        }
    }

    /// Returns whether this is a stall in which the trace `lines` ends with a dead connection in use.
    pub(crate) fn is_due_to_dead_connection(&self, lines: &[Line]) -> bool {
        self.is_stall() && Self::overdue(lines).is_some_and(|overdue| overdue.keeps_dead_connection)
    }

    /// Returns whether the rule is checked long after the cause, so that the last event is
    /// unrelated to it.
    pub(super) fn is_found_late(&self) -> bool {
        use Rule as R;
        self.is_stall()
            || matches!(self.rule, Some(R::SameAfterRestart | R::Linearizable | R::Watches))
    }

    /// Returns whether the failure is a lack of progress.
    pub(crate) fn is_stall(&self) -> bool {
        self.defect != Some(Defect::Stopped) && self.rule.is_some_and(Rule::is_liveness)
    }

    /// Returns `lines` up to the failure.
    pub(super) fn past<'a>(&self, lines: &'a [Line]) -> &'a [Line] {
        &lines[..lines.partition_point(|line| line.i <= self.event)]
    }

    /// Returns the `lines` that can have caused the failure. Progress under faults is checked only
    /// periodically, and a crash since the last check would hide the state in which the cluster was
    /// stuck.
    pub(super) fn causes<'a>(&self, lines: &'a [Line], election_ns: Ns) -> &'a [Line] {
        let past = self.past(lines);
        if self.rule != Some(Rule::ProgressUnderFaults) {
            return past;
        }

        let end = past.last().map_or(0, |line| line.t);
        let since = end.saturating_sub(election_ns.saturating_mul(LATE_FAULT_TIMEOUTS));
        let late_fault = past.iter().position(|line| line.ev == "fault" && line.t > since);
        let has_crash = |first: &usize| {
            past[*first..].iter().any(|line| evidence::of_kind(&line.rest, "crash").count() > 0)
        };
        &past[..late_fault.filter(has_crash).unwrap_or(past.len())]
    }

    /// Returns the cause of the failure in the trace `lines`. The result contains no nodes, terms
    /// or times, so that it is the same for most runs that one bug breaks.
    pub(crate) fn cause(&self, lines: &[Line]) -> Cause {
        let mut narrator = Narrator::new(None);
        let actions: Vec<Action> =
            self.past(lines).iter().flat_map(|line| narrator.next(line)).collect();
        if let Some(first) = actions.iter().find(|action| action.flaw.is_some()) {
            let step = actions.iter().filter(|action| action.position == first.position);
            let words = sorted(step.filter_map(|action| action.flaw));

            // One rule counts the votes that have arrived, and its twin those that are durable.
            let lacks_votes =
                |rule: &Rule| first.kind == Kind::Win && *rule == Rule::OnlyVotersCount;
            let twin_rule = self.rule.filter(lacks_votes).and_then(Rule::twin);
            return Cause::Step(Signature { words, twin_rule });
        }

        if self.is_stall() {
            return Cause::Circumstances(self.stall_words(&narrator, &actions, lines));
        }
        Cause::Circumstances(Vec::from_iter(self.omission_of_stale_read(&actions, lines)))
    }

    /// Returns what the node had failed to do when it released a stale read, if this failure is one.
    fn omission_of_stale_read(&self, actions: &[Action], lines: &[Line]) -> Option<String> {
        if self.rule != Some(Rule::ReadFreshness) {
            return None;
        }

        let focus = Focus::on(self.subject(lines));
        let release = actions
            .iter()
            .rfind(|action| action.topic == Topic::Read && focus.has_entry(action))?;
        (release.tag == Tag::EarlyRead).then(|| "read-before-commit".to_owned())
    }

    /// Returns the words that identify the stall at the end of `lines`. The `narrator` has told the
    /// `actions` of the main group.
    fn stall_words(
        &self,
        narrator: &Narrator<'_>,
        actions: &[Action],
        lines: &[Line],
    ) -> Vec<String> {
        match self.subject(lines).group {
            Some(name) => self.stall_words_in_group(lines, &name).unwrap_or_default(),
            None => diagnose(narrator, actions, self.stall_start(actions)),
        }
    }

    /// Returns the words that identify a stall of the group `name`, or `None` if its message is
    /// enough or `lines` lacks its steps.
    fn stall_words_in_group(&self, lines: &[Line], name: &str) -> Option<Vec<String>> {
        if self.defect.is_some_and(|defect| FOUND_WHILE_WORKING.contains(&defect)) {
            return None;
        }

        let lines = groups::at_failure(lines, name, self)?;
        let mut narrator = Narrator::new(None);
        let actions: Vec<Action> =
            self.past(&lines).iter().flat_map(|line| narrator.next(line)).collect();
        Some(diagnose(&narrator, &actions, self.stall_start(&actions)))
    }

    /// Returns the time from which the cluster had to make the progress that is missing. Earlier
    /// progress would hide the missing step.
    pub(super) fn stall_start(&self, actions: &[Action]) -> Ns {
        let is_under_faults = self.rule == Some(Rule::ProgressUnderFaults);
        last_time_of(if is_under_faults { Kind::Commit } else { Kind::Heal }, actions)
    }
}

/// Returns what identifies the lack of progress since `start`.
fn diagnose(narrator: &Narrator<'_>, actions: &[Action], start: Ns) -> Vec<String> {
    let stall = Stall::of(narrator, actions, start, &Excused::default());
    stall.map(|stall| stall.signature).unwrap_or_default()
}

/// Returns each of the `names` once, in alphabetical order.
fn sorted(names: impl Iterator<Item = &'static str>) -> Vec<String> {
    let names: BTreeSet<&str> = names.collect();
    names.into_iter().map(str::to_owned).collect()
}

/// Returns the time of the last action of this `kind`, or 0 if there is none.
fn last_time_of(kind: Kind, actions: &[Action]) -> Ns {
    actions.iter().rfind(|action| action.kind == kind).map_or(0, |action| action.at)
}
