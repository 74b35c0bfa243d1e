//! The commands that move the clock and tick nodes.

use raft_core::Role;

use super::{
    Halt, Losses, NodeState, PlayResult, QueuedMessage, Runner,
    messages::{keep_among, next_message, stabilize},
};
use crate::script::step::Timeout;

/// The number of elections that `elect` attempts.
const ELECTIONS_MAX: usize = 4;

/// Ticks only the node `id` at its deadlines, until `timeout` has fired.
pub fn expire(runner: &mut impl Runner, id: u64, timeout: Timeout) -> PlayResult {
    runner.require_awake(id)?;
    let before = runner.state(id)?;

    let ticks = runner.limits().timeout_ticks;
    for _ in 0..ticks {
        let due = runner.deadline(id).ok_or_else(|| format!("n{id} has no deadline"))?;
        runner.tick_at(id, due)?;
        if has_fired(timeout, before, runner.state(id)?) {
            return Ok(());
        }
    }

    let expected = if timeout == Timeout::Election { "an election" } else { "a round of appends" };
    Err(Halt::from(format!("n{id} did not start {expected} in {ticks} ticks")))
}

fn has_fired(timeout: Timeout, before: NodeState, after: NodeState) -> bool {
    let election = |state: NodeState| (state.role, state.term, state.pre_vote_round);
    match timeout {
        Timeout::Election => after.has_halted || election(after) != election(before),
        Timeout::Heartbeat => after.append_round > before.append_round,
        Timeout::Next => true,
    }
}

/// Lets `nanos` pass without ticking any server. Faults still end at their time.
pub(super) fn wait(runner: &mut impl Runner, nanos: u64) -> PlayResult {
    let end = runner.now().saturating_add(nanos);
    while runner.next_event_at().is_some_and(|at| at <= end) {
        runner.handle_next_event()?;
    }

    runner.set_now(end);
    Ok(())
}

/// Advances the clock to `end`, and ticks each running server at its deadlines.
pub(super) fn advance_to(runner: &mut impl Runner, end: u64) -> PlayResult {
    let ids = runner.ids();
    let ticks = runner.limits().advance_ticks;

    for _ in 0..ticks {
        let next = ids.iter().filter_map(|id| Some((runner.deadline(*id)?, *id))).min();
        let timer = next.filter(|(due, _)| *due <= end);

        if runner.next_event_at().is_some_and(|at| at <= timer.map_or(end, |(due, _)| due)) {
            runner.handle_next_event()?;
        } else if let Some((due, id)) = timer {
            runner.tick_at(id, due)?;
        } else {
            runner.set_now(end);
            return Ok(());
        }
    }
    Err(too_long(ticks))
}

/// Lets `nanos` pass while `nodes` complete writes and exchange messages.
pub fn run_for(runner: &mut impl Runner, nanos: u64, nodes: &[u64]) -> PlayResult {
    let end = runner.now().saturating_add(nanos);
    let rounds = runner.limits().rounds;

    for _ in 0..rounds {
        stabilize(runner, nodes, &|_, _| false)?;

        let timers = nodes.iter().filter_map(|id| runner.deadline(*id));
        let writes = nodes.iter().filter_map(|id| runner.next_write(*id)).map(|(due, _)| due);
        let message = next_message(runner, nodes).map(|(due, _)| due);
        let due = timers.chain(writes).chain(message).chain(runner.next_event_at()).min();
        let Some(due) = due.filter(|due| *due <= end) else {
            runner.set_now(end);
            return Ok(());
        };
        advance_to(runner, due.max(runner.now()))?;
    }
    Err(too_long(rounds))
}

fn too_long(ticks: usize) -> Halt {
    Halt::from(format!(
        "the nodes still have deadlines after {ticks} ticks; use a shorter duration"
    ))
}

/// Makes `id` the leader with the votes of `with`, or of all running servers. `votes_only` drops
/// all appends.
pub(super) fn elect<R: Runner>(
    runner: &mut R,
    id: u64,
    with: Option<&[u64]>,
    votes_only: bool,
) -> PlayResult {
    let running = || runner.ids().into_iter().filter(|id| runner.is_running(*id)).collect();
    let mut side = with.map_or_else(running, <[u64]>::to_vec);
    if !side.contains(&id) {
        side.push(id);
    }
    let is_lost: Losses<'_, R> = &|_, message| votes_only && message.kind() == "AppendEntries";

    for attempt in 1..=ELECTIONS_MAX {
        // Preparing the voters changes their state, so try elections without that first.
        if attempt == ELECTIONS_MAX - 1 {
            runner.prepare_voters(&side)?;
        }

        expire(runner, id, Timeout::Election)?;
        for _ in 0..runner.limits().rounds {
            let was_busy = keep_among(runner, &side);
            runner.settle(&side, is_lost)?;
            if !was_busy {
                break;
            }
        }

        if runner.state(id)?.role == Role::Leader {
            return Ok(());
        }
    }
    Err(Halt::from(format!("n{id} did not become leader in {ELECTIONS_MAX} elections")))
}
