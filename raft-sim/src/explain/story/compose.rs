//! Puts an explanation together from its sentences, its conclusion and its outages.

use std::borrow::Cow;

use super::{
    Account, Detail, Failure, answers,
    cause::{self, Culprit},
    choose::Criteria,
    conclusion::{self, Findings},
    describe_setup,
    focus::Focus,
    groups,
    history::History,
    outage::{self, Period},
    sentences,
    stall::{Excused, Stall},
    unfinished,
};
use crate::{outcome::Line, schedule::Schedule};

/// The number of election timeouts from which a short explanation mentions an outage next to an
/// unrelated failure.
const NOTABLE_TIMEOUTS: u64 = 4;
/// The maximum number of outages that a short explanation goes into, except for a script that passed.
const OUTAGES_IF_SHORT: usize = 1;
/// The number of outages that a long explanation of a failure goes into.
const OUTAGES_OF_FAILURE: usize = 3;
/// The number of outages that are explained for a run that passed, if the explanation is long or
/// the run follows a script.
const OUTAGES_OF_SUCCESS: usize = 5;

/// An explanation with the events that it describes.
pub(crate) struct Explanation<'a> {
    /// The sentences refer to `lines`.
    pub(crate) account: Account,
    /// The lines of the trace, or those of the named group that the explanation follows.
    pub(crate) lines: Cow<'a, [Line]>,
    pub(crate) outages: Vec<Period>,
}

pub(super) fn compose<'a>(
    schedule: &Schedule,
    lines: &'a [Line],
    failure: Option<&Failure>,
    detail: Detail,
) -> Explanation<'a> {
    match failure {
        Some(failure) => of_failure(schedule, lines, failure, detail),
        None => of_success(schedule, lines, detail),
    }
}

fn of_success<'a>(schedule: &Schedule, lines: &'a [Line], detail: Detail) -> Explanation<'a> {
    let history = History::read(schedule, lines);
    let actions = &history.actions;
    let criteria = Criteria {
        focus: &Focus::default(),
        has_failed: false,
        stall: None,
        unfinished: &[],
        last: None,
        culprit: None,
        detail,
    };
    let sentences = sentences::compose(actions, &criteria.choose(actions), None);

    let outages = outage::all(&history);
    let is_detailed = detail == Detail::Long || schedule.has_script();
    let limit = if is_detailed { OUTAGES_OF_SUCCESS } else { OUTAGES_IF_SHORT };

    let mut conclusion = String::new();
    if let Some(step) = actions.iter().find(|action| action.flaw.is_some()) {
        sentences::add(&mut conclusion, &cause::first_wrong_step(step));
    }
    conclusion.push_str(&outage::describe(&history, outages.clone(), limit, None));
    if let Some(instability) = outage::instability(&history) {
        conclusion.push_str(&instability);
    }

    // Named groups get less room, so a short explanation only lists their outages.
    let group_limit = limit - 1;
    for (name, generation) in groups::traced(lines) {
        let group = History::read(schedule, &groups::extract(lines, &name, generation));
        conclusion.push_str(&outage::describe(
            &group,
            outage::all(&group),
            group_limit,
            Some(&name),
        ));
    }

    let account = Account { setup: describe_setup(schedule), sentences, conclusion };
    Explanation { account, lines: lines.into(), outages }
}

fn of_failure<'a>(
    schedule: &Schedule,
    lines: &'a [Line],
    failure: &Failure,
    detail: Detail,
) -> Explanation<'a> {
    let mut focus = Focus::on(failure.subject(lines));
    let mut lines = Cow::Borrowed(lines);
    if let Some(name) = &focus.group
        && let Some(extracted) = groups::at_failure(&lines, name, failure)
    {
        lines = Cow::Owned(extracted);
        focus.switch_to_group();
    }

    let past = failure.causes(&lines, schedule.plan.knobs.election_ns);
    let history = History::read_first(past.len(), schedule, &lines);
    let actions = &history.actions;

    let excused = Excused::at_end(&history);
    // A stall cannot be diagnosed in a named group whose steps the trace lacks.
    let needs_diagnosis = failure.is_stall() && focus.group.is_none();
    let diagnose = || Stall::of(&history.narrator, actions, failure.stall_start(actions), &excused);
    let stall = needs_diagnosis.then(diagnose).flatten();
    let servers: Vec<u64> =
        answers::responses(&history, &focus).map(|(_, response)| response.value).collect();
    focus.nodes.extend(servers);
    focus.follow(failure, stall.as_ref(), &history.narrator, actions);

    let mut unfinished = Vec::new();
    let mut goal = String::new();
    if needs_diagnosis {
        unfinished = unfinished::find(&history, &focus.nodes, &excused.cut_off);
        goal = Failure::overdue(&lines).unwrap_or_default().text;
    }

    // The last event is unrelated to a failure that is found late, so a summary replaces it.
    let is_late = failure.is_found_late();
    let last = if is_late { None } else { past.len().checked_sub(1) };
    let end = if is_late { actions.last().map(|action| action.at) } else { None };
    // A stall is caused by a step that is missing, unless an earlier step was wrong.
    let has_flaw = actions.iter().any(|action| action.flaw.is_some());
    let is_overdue = !has_flaw && (stall.is_some() || !goal.is_empty());
    let culprit = if is_overdue { None } else { Culprit::of(failure, &focus, &history) };

    let criteria = Criteria {
        focus: &focus,
        has_failed: true,
        stall: stall.as_ref(),
        unfinished: &unfinished,
        last,
        culprit,
        detail,
    };
    let sentences = sentences::compose(actions, &criteria.choose(actions), end);

    let outages = outage::all(&history);
    let findings = Findings {
        focus: &focus,
        stall: stall.as_ref(),
        unfinished: &unfinished,
        goal: &goal,
        culprit,
        outages: &outages,
    };
    let mut conclusion = conclusion::of(failure, &findings, &history);
    if focus.group.is_none() {
        conclusion.push_str(&describe_outages(&history, &findings, detail));
    }

    let account = Account { setup: describe_setup(schedule), sentences, conclusion };
    Explanation { account, lines, outages }
}

/// Explains the outage in which a stalled run has ended. Other outages rarely cause a failure, so
/// only a long explanation goes into them.
fn describe_outages(history: &History<'_>, findings: &Findings<'_>, detail: Detail) -> String {
    let mut outages = findings.outages.to_vec();
    let has_diagnosis = findings.stall.is_some();
    let is_cause = |outage: &Period| has_diagnosis && !outage.is_over;
    if detail == Detail::Short {
        let notable = history.timeouts(NOTABLE_TIMEOUTS);
        outages.retain(|outage| is_cause(outage) || outage.length() >= notable);
    }

    let limit = match detail {
        Detail::Long => OUTAGES_OF_FAILURE,
        Detail::Short if outages.iter().any(is_cause) => OUTAGES_IF_SHORT,
        Detail::Short => 0,
    };
    let mut text =
        outage::describe(history, outages, limit, findings.focus.followed_group.as_deref());
    if has_diagnosis && let Some(instability) = outage::instability(history) {
        text.push_str(&instability);
    }
    text
}
