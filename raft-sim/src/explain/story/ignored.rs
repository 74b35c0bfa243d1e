//! Finds the inputs that a stuck node keeps receiving without ever acting on them.

use super::{
    actions::{Action, Kind},
    history::History,
    shape::{self, Form},
    traffic::from_event,
};
use crate::{explain::evidence::Topic, units::Ns};

/// The number of repetitions from which the lack of an effect is no coincidence.
const REPETITIONS_MIN: usize = 3;

/// Describes each kind of message or timer that node `n` has repeatedly handled from `since` on,
/// always without an effect.
pub(super) fn inputs(history: &History<'_>, n: u64, since: Ns) -> Vec<String> {
    let own = history.actions.iter().filter(|action| action.at >= since && action.node == n);
    let inputs = own.filter(|action| action.kind == Kind::Cause && needs_reaction(history, action));
    let kinds = shape::group(inputs, |&action| (action.peer, action.shape()));

    let is_effect = |action: &Action| {
        action.node == n && action.kind != Kind::Cause && !matches!(action.form, Form::Note(_))
    };
    let has_effect = |input: &&Action| history.event(input.position).any(is_effect);
    let describe = |inputs: Vec<&Action>| {
        let count = inputs.len();
        let last = &inputs.last()?.text;
        let is_ignored = count >= REPETITIONS_MIN && !inputs.iter().any(has_effect);
        is_ignored.then(|| format!("{count} times, always without a visible effect: n{n} {last}"))
    };
    kinds.into_iter().filter_map(describe).collect()
}

/// Returns whether `input` is a timer, a request of another node, or a response that should change
/// what a leader sends.
fn needs_reaction(history: &History<'_>, input: &Action) -> bool {
    if !input.has_peer() {
        return input.topic == Topic::Election;
    }

    let arrived = &history.traffic.link(input.peer, input.node).arrived;
    let Some(arrival) = from_event(arrived, input.position).first() else {
        return false;
    };
    if arrival.error.is_some() || arrival.is(&["vote-reply", "pre-vote-reply"]) {
        return false;
    }

    if arrival.is(&["append-reply"])
        && let Some((_, acknowledged)) = arrival.message.entries
    {
        let matched = history.match_index(input.node, input.peer, input.at);
        return matched.is_some_and(|matched| matched < acknowledged);
    }
    true
}

#[cfg(test)]
mod tests {
    use raft_json::Map;

    use super::{History, inputs};
    use crate::{
        outcome::{Line, RunOptions},
        schedule::{Schedule, swarm},
    };

    fn calm_run() -> (Schedule, Vec<Line>) {
        let core = crate::systems()[0];
        let mut schedule = swarm::schedule(swarm::plan("calm", 1).unwrap(), 1, core.name);
        schedule.ops.retain(|op| op.number < 8);
        let options = RunOptions { trace: true, ..RunOptions::default() };
        let lines = core.run(&schedule, &options).trace;
        (schedule, lines)
    }

    #[test]
    fn heartbeats_of_a_healthy_run_are_not_reported() {
        let (schedule, lines) = calm_run();
        let healthy = History::read(&schedule, &lines);

        let ignored: Vec<_> = healthy.nodes().flat_map(|n| inputs(&healthy, n, 0)).collect();
        assert!(ignored.iter().all(|line| !line.contains("heartbeat")), "{ignored:?}");
    }

    #[test]
    fn a_repeated_timer_without_an_effect_is_reported() {
        let (schedule, mut lines) = calm_run();
        let last = lines.last().unwrap().clone();
        let since = last.t + 1;
        let timer = Line { t: since, n: 1, ev: "timer".to_owned(), rest: Map::new(), ..last };
        lines.extend(vec![timer; 3]);
        assert_eq!(
            inputs(&History::read(&schedule, &lines), 1, since),
            ["3 times, always without a visible effect: n1 handles an expired timer"]
        );
    }
}
