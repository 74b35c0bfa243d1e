//! Script commands that perform many steps at once.
//!
//! Most scripts start by electing a leader and end by letting all nodes converge. These commands
//! keep such routine steps short.

use raft_core::{Envelope, Input, Role};

use super::{
    Verb, snapshots,
    time::{advance_to, expire_election},
};
use crate::Parcel;
use crate::script::{
    parse::{Args, duration, list, node},
    print,
    world::World,
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "stabilize",
        usage: "[n1,n2]",
        about: "Completes all writes and delivers all messages and snapshots among these servers \
                (default: all) until none is left. Time advances only for a system of async \
                tasks.",
        run: stabilize,
    },
    Verb {
        name: "elect",
        usage: "n1 [with=n2,n3] [votes-only]",
        about: "Makes n1 leader with the votes of these servers (default: all that are running) \
                and stabilizes them. Only role changes are printed, and messages to other \
                servers are dropped. In the simulator, `votes-only` also drops all appends.",
        run: elect,
    },
    Verb {
        name: "run",
        usage: "DURATION [n1,n2]",
        about: "Advances the clock while these servers (default: all) complete writes and \
                exchange messages.",
        run: run_for,
    },
];

/// The maximum number of iterations of each loop that waits for the cluster to become idle.
const ROUNDS_MAX: usize = 20_000;

/// The number of elections after which `elect` gives up.
const ELECTIONS_MAX: usize = 4;

fn members(world: &World, text: Option<&str>) -> Result<Vec<u64>, String> {
    text.map_or_else(|| Ok(world.cluster.ids()), list(node))
}

fn is_among(envelope: &Envelope, nodes: &[u64]) -> bool {
    nodes.contains(&envelope.from.0) && nodes.contains(&envelope.to.0)
}

/// Completes writes and delivers messages and snapshots among `nodes` until they are idle. Held
/// messages, and snapshots whose sender is down, stay in flight.
fn settle(world: &mut World, nodes: &[u64]) -> Result<(), String> {
    for _ in 0..ROUNDS_MAX {
        if let Some(id) = nodes.iter().copied().find(|id| is_writing(world, *id)) {
            world.sync(id, 0)?;
        } else if let Some(at) = first_message_among(world, nodes) {
            let envelope = world.cluster.net.remove(at);
            world.receive(envelope.to.0, envelope)?;
        } else if let Some(parcel) = next_shipment(world, nodes) {
            let from = parcel.from;
            let id = parcel.send.id;
            snapshots::deliver(world, parcel)?;
            world.step(from, Input::SnapshotSent(id))?;
        } else {
            return Ok(());
        }
    }

    Err(format!("the nodes are still busy after {ROUNDS_MAX} writes and messages"))
}

/// Returns whether server `id` is running and has a write in flight.
fn is_writing(world: &World, id: u64) -> bool {
    let Ok(server) = world.cluster.server(id) else { return false };
    server.up && server.disk.in_flight().next().is_some()
}

/// Returns the queue position of the oldest message among `nodes` that is not held.
fn first_message_among(world: &World, nodes: &[u64]) -> Option<usize> {
    let flights = &world.cluster.net.flights;
    flights.iter().position(|flight| !flight.held && is_among(&flight.envelope, nodes))
}

/// Removes and returns a pending snapshot transfer whose sender is running and whose sender and receiver
/// are both in `nodes`. Senders are tried in the order of `nodes`.
fn next_shipment(world: &mut World, nodes: &[u64]) -> Option<Parcel> {
    let at = nodes.iter().filter(|from| world.node(**from).is_ok()).find_map(|from| {
        let mut parcels = world.cluster.parcels.iter();
        parcels.position(|parcel| parcel.from == *from && nodes.contains(&parcel.send.to.0))
    })?;
    Some(world.cluster.parcels.remove(at))
}

fn stabilize(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let nodes = members(world, args.next())?;
    settle(world, &nodes)
}

fn elect(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let mut participants = args.get("with", world.cluster.up(), list(node))?;
    if !participants.contains(&id) {
        participants.push(id);
    }

    let muted = world.muted.clone();
    let all_but_role = print::KINDS.iter().copied().filter(|kind| *kind != "role");
    world.muted.extend(all_but_role.map(str::to_owned));
    let result = elect_among(world, id, &participants);
    world.muted = muted;
    result
}

fn elect_among(world: &mut World, id: u64, participants: &[u64]) -> Result<(), String> {
    for _ in 0..ELECTIONS_MAX {
        expire_election(world, id)?;
        for _ in 0..ROUNDS_MAX {
            world.cluster.net.retain(|envelope| is_among(envelope, participants));
            let in_flight = world.cluster.net.flights.iter().filter(|flight| !flight.held).count();
            settle(world, participants)?;
            if in_flight == 0 {
                break;
            }
        }

        if world.node(id)?.role() == Role::Leader {
            return Ok(());
        }
    }

    Err(format!("n{id} did not become leader in four elections among {participants:?}"))
}

fn run_for(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let end = world.cluster.now.0.saturating_add(duration(args.word("a duration")?)?);
    let nodes = members(world, args.next())?;

    for _ in 0..ROUNDS_MAX {
        settle(world, &nodes)?;
        let due = nodes.iter().filter_map(|id| world.due(*id)).min();
        let Some(due) = due.filter(|due| *due <= end) else {
            world.cluster.now.0 = end;
            return Ok(());
        };
        advance_to(world, due.max(world.cluster.now.0))?;
    }
    Err(format!("the nodes still have deadlines after {ROUNDS_MAX} ticks; use a shorter duration"))
}
