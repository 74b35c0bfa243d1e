//! Describes each fault with the effect and the duration that it really had.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    actions::{Action, Kind},
    obstacles::{self, Span, Timeline},
    shape::Form,
    tag::Tag,
    words,
};
use crate::{
    explain::evidence::{self, Obstacle, Topic},
    outcome::{Line, WINDOW_START},
    schedule::Fault,
    units::Ns,
};

/// The effect of one fault.
#[derive(Debug)]
pub(crate) struct Effect {
    /// The trace index of the line that reports the fault.
    pub(crate) first: usize,
    /// The trace index of the first event after the effect.
    pub(crate) after: usize,
    pub(crate) from: Ns,
    pub(crate) until: Ns,
    pub(crate) nodes: BTreeSet<u64>,
    pub(crate) text: String,
    /// Whether the fault is an event of its own, unlike a triggered fault.
    pub(crate) is_event: bool,
}

/// A description of a fault, or of one part of it.
struct Description<'a> {
    /// The obstacles that `text` covers.
    spans: Vec<&'a Span>,
    text: String,
}

/// Returns the effects of all faults in `lines`, in order. The partitions that the commands of a
/// script make are left out.
pub(crate) fn effects(lines: &[Line]) -> Vec<Effect> {
    effects_in(lines, &Timeline::of(lines))
}

fn effects_in(lines: &[Line], timeline: &Timeline) -> Vec<Effect> {
    let mut effects = Vec::new();
    let mut add = |position: usize, from: Ns, spans: &[&Span], text: String, is_event: bool| {
        let shortest = spans.iter().min_by_key(|span| span.until);
        let after = shortest.map_or(position, |span| span.after.min(lines.len())).max(position + 1);
        let until = shortest.map_or(from, |span| span.until.min(timeline.end));
        let nodes = spans.iter().flat_map(|span| span.obstacle.nodes()).collect();
        effects.push(Effect { first: position, after, from, until, nodes, text, is_event });
    };

    let mut described = BTreeSet::new();
    for (position, line) in
        lines.iter().enumerate().filter(|(_, line)| line.rest.contains_key("fault"))
    {
        for Description { spans, text } in describe_event(position, line, timeline) {
            described.extend(spans.iter().map(|span| (position, span.obstacle)));
            add(position, line.t, &spans, text, true);
        }
    }

    let is_undescribed = |span: &&Span| {
        !described.contains(&(span.first, span.obstacle))
            && !matches!(span.obstacle, Obstacle::Down(_))
            && !lines[span.first].rest.contains_key("cut")
    };
    let undescribed: Vec<&Span> = timeline.spans.iter().filter(is_undescribed).collect();
    for spans in
        undescribed.chunk_by(|span, next| (span.first, span.from) == (next.first, next.from))
    {
        let Span { first, from, .. } = *spans[0];
        let still = if lines[first].ev == WINDOW_START { "an earlier fault lasts: " } else { "" };
        let text = format!("{still}{} {}", describe(spans).join(" and "), how_long(from, spans));
        add(first, from, spans, text, false);
    }

    effects.sort_by_key(|effect| effect.first);
    effects
}

/// Describes the fault of `line`. A crash of nodes that restart at different times has several parts.
fn describe_event<'a>(
    position: usize,
    line: &Line,
    timeline: &'a Timeline,
) -> Vec<Description<'a>> {
    let plan = words::fault(&line.rest["fault"]);
    let Some(fault) = obstacles::fault_in(line) else {
        return vec![Description { spans: Vec::new(), text: plan }];
    };
    let is_caused = |span: &&Span| is_caused_by(&fault, span.obstacle, span.first == position);
    let spans: Vec<&Span> = timeline.after_event(position, line).filter(is_caused).collect();

    match fault {
        _ if spans.is_empty() && is_skipped(&fault, line) => {
            let text = format!("a scheduled fault has no effect (planned: {plan})");
            vec![Description { spans, text }]
        }
        _ if spans.is_empty() => vec![Description { spans, text: plan }],
        Fault::Kill { .. } => describe_crash(spans, "is killed", "are killed"),
        Fault::PowerLoss { .. } => describe_crash(spans, "loses power", "lose power"),
        _ => {
            let is_partition = matches!(fault, Fault::Cut { .. });
            let effect = if is_partition { describe(&spans).concat() } else { plan };
            let text = format!("{effect} {}", how_long(line.t, &spans));
            vec![Description { spans, text }]
        }
    }
}

/// `is_new` is whether the obstacle began in the event of the fault.
fn is_caused_by(fault: &Fault, obstacle: Obstacle, is_new: bool) -> bool {
    match (fault, obstacle) {
        (Fault::Kill { .. } | Fault::PowerLoss { .. }, Obstacle::Down(_)) => is_new,
        (Fault::Cut { links, .. }, Obstacle::Cut(..)) if links.is_empty() => is_new,
        // The system `runtime` clogs a link by blocking it.
        (Fault::Clog { from, to, .. }, Obstacle::Cut(a, b)) => is_new && (*from, *to) == (a, b),
        _ => obstacles::planned(fault).iter().any(|(planned, _)| *planned == obstacle),
    }
}

/// Returns whether `fault`, which has caused no obstacle, has done nothing else either.
fn is_skipped(fault: &Fault, line: &Line) -> bool {
    match fault {
        _ if evidence::of_kind(&line.rest, "fault-missed").count() > 0 => true,
        // A server can crash without running a replica of the group that is being explained.
        Fault::Kill { .. } | Fault::PowerLoss { .. } => !line.rest.contains_key("group"),
        // A request that its node rejects has been made all the same.
        Fault::Operate { .. } if evidence::of_kind(&line.rest, "request").count() > 0 => false,
        _ => evidence::of_kind(&line.rest, "fault-skipped").count() > 0,
    }
}

fn describe_crash<'a>(spans: Vec<&'a Span>, singular: &str, plural: &str) -> Vec<Description<'a>> {
    let mut by_restart: BTreeMap<Ns, Vec<&Span>> = BTreeMap::new();
    for span in spans {
        by_restart.entry(span.until).or_default().push(span);
    }

    let describe = |spans: Vec<&'a Span>| {
        let nodes: Vec<u64> = spans.iter().flat_map(|span| span.obstacle.nodes()).collect();
        let is_one = nodes.len() == 1;
        let verb = if is_one { singular } else { plural };
        let duration = if spans[0].from != spans[0].until {
            how_long(spans[0].from, &spans)
        } else if is_one {
            "and restarts immediately".to_owned()
        } else {
            "and restart immediately".to_owned()
        };
        Description { spans, text: format!("{} {verb} {duration}", words::nodes(&nodes)) }
    };
    by_restart.into_values().map(describe).collect()
}

/// Returns for how long after `from` all of `spans` lasted, for example `for 6 ms`.
fn how_long(from: Ns, spans: &[&Span]) -> String {
    match spans.iter().map(|span| span.until).min() {
        None | Some(Ns::MAX) => "for the rest of the run".to_owned(),
        Some(until) => format!("for {}", words::time(until.saturating_sub(from))),
    }
}

/// Describes the obstacles of `spans`, with one clause for all links that are cut.
pub(super) fn describe(spans: &[&Span]) -> Vec<String> {
    let mut links = Vec::new();
    let mut clauses = Vec::new();
    for span in spans {
        match span.obstacle {
            Obstacle::Cut(from, to) => links.push((from, to)),
            other => clauses.push(words::obstacle(other)),
        }
    }

    if !links.is_empty() {
        clauses.push(words::cut(&links));
    }
    clauses
}

/// Rewrites the faults among `actions` with hindsight, and adds the effects of triggered faults.
pub(super) fn amend(actions: &mut Vec<Action>, lines: &[Line], timeline: &Timeline) {
    let is_plan = |action: &Action| matches!(action.tag, Tag::Plan { .. });
    let planned: BTreeSet<usize> =
        actions.iter().filter(|action| is_plan(action)).map(|action| action.position).collect();
    actions.retain(|action| !is_plan(action) && action.tag != Tag::Missed);

    let healing = actions.iter_mut().find(|action| action.kind == Kind::Heal);
    let healed_at = healing.as_ref().map(|action| action.at);
    if let Some(healing) = healing {
        let lasting: Vec<&Span> = timeline.at(healing.at).collect();
        if !lasting.is_empty() {
            let clauses = describe(&lasting).join("; ");
            healing.text = format!("fault injection stops, and only this is not healed: {clauses}");
        }
    }

    for Effect { first, from, text, is_event, nodes, .. } in
        effects_in(lines, timeline).into_iter().rev()
    {
        let index = if is_event && planned.contains(&first) {
            actions.partition_point(|action| action.position < first)
        } else if !is_event && healed_at != Some(from) {
            actions.partition_point(|action| (action.position, action.at) <= (first, from))
        } else {
            continue;
        };
        let mut action = Action::new(Kind::Fault, Topic::Lifecycle, text);
        if let Some(fault) = obstacles::fault_in(&lines[first]) {
            action.about.nodes = fault.nodes();
            action.form = Form::Fault(core::mem::discriminant(&fault));
        }
        action.about.nodes.extend(nodes);
        actions.insert(index, Action { position: first, at: from, ..action });
    }
}
