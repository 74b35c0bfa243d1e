//! Names the nodes that served the client operations of a failure, with the state that they had.

use super::{
    actions::Kind,
    cluster::Role,
    focus::Focus,
    history::{Dated, History},
    words,
};
use crate::explain::evidence::Field;

/// The maximum number of responses that are described.
const RESPONSES_MAX: usize = 4;
/// The maximum number of actions that describe the step of a response.
const ACTIONS_MAX: usize = 5;

/// Describes the latest responses to the operations in `focus`.
pub(super) fn describe(history: &History<'_>, focus: &Focus) -> Vec<String> {
    let mut all: Vec<_> = responses(history, focus).collect();
    all.sort_by_key(|(_, response)| response.position);

    let latest = all.iter().skip(all.len().saturating_sub(RESPONSES_MAX));
    let served = latest.map(|(op, response)| describe_response(history, *op, response));
    let superseded = focus.operations.iter().filter_map(|op| describe_superseded(history, *op));
    served.chain(superseded).collect()
}

/// Describes the step in which a node has declared that the write `op` is lost.
fn describe_superseded(history: &History<'_>, op: u64) -> Option<String> {
    let report = history.superseded.get(&op)?;
    let n = report.value;
    let state = history.state_before(n, report.position + 1);

    Some(format!(
        "n{n} had accepted operation {op}, and at {} reported that another entry had superseded it; \
         n{n} was {}, with commit index {}{}",
        words::instant(report.at),
        state.describe(),
        state.commit,
        describe_step(history, report),
    ))
}

/// Returns a clause on what else the node has done in the event of its `response`.
fn describe_step(history: &History<'_>, response: &Dated<u64>) -> String {
    let own = history.event(response.position).filter(|action| action.node == response.value);
    let steps =
        own.filter(|action| !matches!(action.kind, Kind::Bookkeeping | Kind::Send | Kind::Client));
    let texts: Vec<&str> = steps.take(ACTIONS_MAX).map(|action| action.text.as_str()).collect();

    if texts.is_empty() { String::new() } else { format!("; in that step it {}", texts.join("; ")) }
}

/// Returns the operations in `focus`, each with a node that has served it.
pub(super) fn responses<'a>(
    history: &'a History<'_>,
    focus: &'a Focus,
) -> impl Iterator<Item = (u64, &'a Dated<u64>)> {
    let named = history.answers.iter().filter(|(op, _)| focus.operations.contains(op));
    named.flat_map(|(op, all)| all.iter().map(|response| (*op, response)))
}

fn describe_response(history: &History<'_>, op: u64, response: &Dated<u64>) -> String {
    let n = response.value;
    let state_of = |n: u64| history.state_before(n, response.position + 1);
    let own = state_of(n);

    let mut text = format!("n{n} served operation {op} at {}", words::instant(response.at));
    if own.role == Role::Down {
        return text;
    }

    text.push_str(&format!(
        " as {}, with commit index {} and applied index {}",
        own.describe(),
        own.commit,
        own.applied
    ));
    let lease = history.field(n, Field::Lease, response.at);
    if !lease.is_empty() {
        text.push_str(&format!(" (lease: {lease})"));
    }

    if let Some(level) = history.read_levels.get(&op) {
        text.push_str(&format!("; the client had asked for the read level \"{level}\""));
        text.push_str(&describe_step(history, response));
    }

    let ahead =
        history.nodes().max_by_key(|n| (state_of(*n).commit, state_of(*n).role == Role::Leader));
    if let Some(ahead) = ahead.filter(|n| state_of(*n).commit > own.commit) {
        let state = state_of(ahead);
        text.push_str(&format!(
            "; n{ahead} was {} and had commit index {}",
            state.describe(),
            state.commit
        ));
    }
    text
}
