//! Finds the requests to which a node has never responded.

use super::{
    actions::{Action, Kind},
    history::{Dated, History},
    unfinished::{Unfinished, is_old},
    words,
};
use crate::explain::evidence::{Field, FieldValue, Topic};

/// The maximum number of operator requests per node that are described.
const REQUESTS_MAX: usize = 2;

/// Returns the first few requests of operators that node `n` accepted long ago and never completed.
pub(super) fn unanswered(history: &History<'_>, n: u64) -> Vec<Unfinished> {
    let end = history.timeline.end;
    let describe = |position: &usize| {
        let request = history
            .event(*position)
            .find(|action| action.node == n && action.kind == Kind::Request)?;
        let mut text = format!(
            "at {}, n{n} {}; it accepts, and never reports a result",
            words::instant(request.at),
            request.text
        );

        for &peer in &request.about.nodes {
            let matched = history.field(n, Field::MatchIndex(peer), end);
            let role = history.field(peer, Field::Membership, end).to_lowercase();
            if !matched.is_empty() && !role.is_empty() {
                let last = history.state(n, end).last;
                text.push_str(&format!(
                    "; at the end n{peer} ({role}) has acknowledged {matched} of {last} entries"
                ));
            }
        }
        is_old(history, request.at).then_some(Unfinished {
            node: n,
            position: Some(*position),
            text,
        })
    };

    let pending = history.tickets.range((n, 0)..=(n, u64::MAX));
    pending.filter_map(|(_, position)| describe(position)).take(REQUESTS_MAX).collect()
}

/// Returns the last steps in which node `n` has removed proposals or reads without any output.
pub(super) fn dropped(history: &History<'_>, n: u64) -> Vec<Unfinished> {
    let describe = |(queue, topic): (Field, Topic)| {
        let count = |change: &Dated<FieldValue>| change.value.meaning.number().unwrap_or(0);
        let is_outcome = |action: &Action| match action.kind {
            Kind::Output => action.topic == topic || action.topic == Topic::Lifecycle,
            Kind::Commit | Kind::ApplyRequest | Kind::Apply | Kind::Restart | Kind::Stop => true,
            _ => false,
        };
        let is_silent = |[before, after]: &&[Dated<FieldValue>; 2]| {
            count(after) < count(before) && !history.event(after.position).any(is_outcome)
        };

        let [before, after] = history.values(n, queue).array_windows().rfind(is_silent)?;
        let text = format!(
            "at {}, the {queue} of n{n} fall from {} to {} in a step that reports no outcome; \
             n{n} was {} when the number last changed, and is {} after this step",
            words::instant(after.at),
            count(before),
            count(after),
            history.state_before(n, before.position + 1).describe(),
            history.state_before(n, after.position + 1).describe(),
        );
        Some(Unfinished { node: n, position: Some(after.position), text })
    };

    let queues = [(Field::PendingProposals, Topic::Client), (Field::PendingReads, Topic::Read)];
    queues.into_iter().filter_map(describe).collect()
}
