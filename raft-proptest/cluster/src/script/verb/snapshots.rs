//! Script commands that take, send and receive snapshots.
//!
//! The driver takes snapshots on request and sends them over its own transport. A script can make
//! each of the driver's reports late, duplicated, incorrect or missing.

use raft_core::{Input, NodeId, ReceivedSnapshot, SendFailure, SnapshotTaken, Term};

use super::Verb;
use crate::Parcel;
use crate::script::{
    forge::snapshot_meta,
    parse::{Args, number},
    pattern::link,
    world::World,
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "snapshot",
        usage: "n1",
        about: "Asks n1 to take a snapshot now, regardless of the policy.",
        run: snapshot,
    },
    Verb {
        name: "take",
        usage: "n1 [failed|again|older]",
        about: "Reports that the requested snapshot is durable or has failed. `again` and \
                `older` repeat the last report of this boot or of an earlier boot.",
        run: take,
    },
    Verb {
        name: "ship",
        usage: "n1->n3 [lost|unreported|overloaded|failed|again|older]",
        about: "Stages the newest snapshot that n1 wants to send on n3, and reports success to \
                n1. `lost` does neither, `unreported` only stages it, `overloaded` and `failed` \
                report a failure, and `again` and `older` repeat a report.",
        run: ship,
    },
    Verb {
        name: "stage",
        usage: "n3 from=n1 term=T at=T/I config=CONFIG [config-index=I] [machine=0] [size=0]",
        about: "Reports to n3 that this made-up snapshot is staged.",
        run: stage,
    },
];

fn snapshot(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    world.call(id, "snapshot", |node, now| node.take_snapshot(now))?;
    world.drain(id)
}

fn take(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let none_pending = || format!("n{id} has no pending request to take a snapshot");

    match args.next() {
        None => {
            let taken = world.cluster.server_mut(id)?.finish_take().ok_or_else(none_pending)?;
            world.step(id, taken)
        }
        Some("failed") => {
            let takes = &mut world.cluster.server_mut(id)?.takes;
            let (request, _) = takes.pop_front().ok_or_else(none_pending)?;
            world.step(id, Input::SnapshotFailed(request))
        }
        Some(which @ ("again" | "older")) => {
            let memo = world.memo(id);
            let request = if which == "again" { memo.last_take } else { memo.older_take };
            let request =
                request.ok_or(format!("n{id} has no earlier request to take a snapshot"))?;
            let taken = SnapshotTaken { id: request, digest: 0, size_bytes: 0 };
            world.step(id, Input::SnapshotTaken(taken))
        }
        Some(other) => Err(format!("expected failed, again or older, found {other:?}")),
    }
}

/// Reports a snapshot that is in transit to its receiver as staged, unless the receiver is down.
pub(super) fn deliver(world: &mut World, parcel: Parcel) -> Result<(), String> {
    let Parcel { from, send, .. } = parcel;
    let stage = world.cluster.next_stage();
    if !world.cluster.server(send.to.0)?.up {
        return Ok(());
    }

    let received = ReceivedSnapshot {
        stage,
        meta: send.meta,
        from: NodeId(from),
        term: send.term,
        origin: send.origin,
    };
    world.step(send.to.0, Input::SnapshotReceived(Box::new(received)))
}

fn ship(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let text = args.word("a link such as n1->n3")?;
    let (senders, receivers) = link(text)?;
    let (Some(&[from]), Some(&[to])) = (senders.as_deref(), receivers.as_deref()) else {
        return Err(format!("expected one sender and one receiver, found {text:?}"));
    };

    let outcome = args.next();
    let memo = world.memo(from);
    if let Some(which @ ("again" | "older")) = outcome {
        let request = if which == "again" { memo.last_ship } else { memo.older_ship };
        let request =
            request.ok_or(format!("n{from} has no earlier request to send a snapshot"))?;
        return world.step(from, Input::SnapshotSent(request));
    }

    let is_on_link = |parcel: &Parcel| parcel.from == from && parcel.send.to.0 == to;
    let at = world.cluster.parcels.iter().rposition(is_on_link);
    let at = at.ok_or(format!("no snapshot is in flight from n{from} to n{to}"))?;
    let parcel = world.cluster.parcels.remove(at);
    let id = parcel.send.id;
    let failure = |failure| Input::SnapshotSendFailed { id, failure };

    match outcome {
        None => {
            deliver(world, parcel)?;
            world.step(from, Input::SnapshotSent(id))
        }
        Some("unreported") => deliver(world, parcel),
        Some("lost") => Ok(()),
        Some("overloaded") => world.step(from, failure(SendFailure::Overloaded)),
        Some("failed") => world.step(from, failure(SendFailure::Failed)),
        Some(other) => Err(format!(
            "expected lost, unreported, overloaded, failed, again or older, found {other:?}"
        )),
    }
}

fn stage(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let from = NodeId(args.get("from", 0, crate::script::parse::node)?);
    let term = Term(args.get("term", 0, number)?);
    let meta = snapshot_meta(args)?;

    let stage = world.cluster.next_stage();
    let origin = world.node(id)?.origin();
    let received = ReceivedSnapshot { stage, meta, from, term, origin };
    world.step(id, Input::SnapshotReceived(Box::new(received)))
}
