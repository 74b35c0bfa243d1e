//! Script commands that report the completion of disk and state machine work to a node.
//!
//! A script can make each report late, reordered, duplicated or incorrect, or report work that the
//! node never requested.

use raft_core::{FetchFailure, Input, LogIndex, PersistAck, ReadEntries};
use raft_json::Value;

use super::Verb;
use crate::script::{
    parse::{Args, number},
    words::entries_after,
    world::World,
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "sync",
        usage: "n1 [N]",
        about: "Completes and acknowledges all pending writes in order, or only the N-th. A \
                write is durable only when all earlier writes are complete.",
        run: sync,
    },
    Verb {
        name: "fail-write",
        usage: "n1 [N]",
        about: "Reports that the N-th pending write failed. The default is the first.",
        run: fail_write,
    },
    Verb {
        name: "wrong-ack",
        usage: "n1 again|never-issued|foreign",
        about: "Repeats the last acknowledgement, or acknowledges a write that was never \
                requested or that belongs to another boot.",
        run: wrong_ack,
    },
    Verb {
        name: "applied",
        usage: "n1 INDEX",
        about: "Reports that the state machine has applied up to this index, whether or not that \
                is true.",
        run: applied,
    },
    Verb {
        name: "apply-failed",
        usage: "n1 INDEX",
        about: "Reports that the state machine failed at this index and applied nothing from \
                there on.",
        run: apply_failed,
    },
    Verb {
        name: "answer",
        usage: "n1 [N|older] [busy|broken|compacted] [first=I] [entries=TERM,…] [count=N]",
        about: "Responds to a request to read entries: the newest, the N-th of this boot, or the \
                newest of an earlier boot. The response is the disk's content, a failure, other \
                entries, or a part of the range.",
        run: answer,
    },
];

/// Parses the optional 1-based write number and returns it as a 0-based index.
pub(in crate::script) fn write_number(args: &mut Args<'_>) -> Result<Option<usize>, String> {
    let Some(text) = args.next() else { return Ok(None) };
    let nth = number(text)?.checked_sub(1).ok_or("writes are numbered from 1, found 0")?;
    usize::try_from(nth).map(Some).map_err(|error| error.to_string())
}

fn sync(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    world.node(id)?;
    let pending = world.cluster.server(id)?.disk.in_flight().count();
    if pending == 0 {
        return Err(format!("n{id} has no pending write to sync"));
    }

    if let Some(nth) = write_number(args)? {
        return world.sync(id, nth);
    }
    // Complete only the writes that are pending now. Writes that they trigger need another `sync`.
    for _ in 0..pending {
        world.sync(id, 0)?;
    }
    Ok(())
}

fn fail_write(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let nth = write_number(args)?.unwrap_or(0);
    let ack = world.write_in_flight(id, nth)?;
    world.step(id, Input::PersistFailed(ack))
}

/// Returns `ack` with 1,000 added to the field named `key`. The fields of `PersistAck` are private,
/// so the change is made on its serialised form.
fn altered(ack: PersistAck, key: &str) -> Result<PersistAck, String> {
    let mut json = raft_json::to_value(ack).map_err(|error| error.to_string())?;
    let part = json.get_mut(key).ok_or(format!("a serialised PersistAck has no field {key}"))?;
    let number = part.as_u64().ok_or(format!("the field {key} of PersistAck is not a number"))?;
    *part = Value::from(number.wrapping_add(1_000));
    raft_json::from_value(json).map_err(|error| error.to_string())
}

fn wrong_ack(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let newest = world.memo(id).last_ack;
    let newest =
        newest.ok_or(format!("no write of n{id} was acknowledged yet; `sync` it first"))?;

    let ack = match args.word("again, never-issued or foreign")? {
        "again" => newest,
        "never-issued" => altered(newest, "sequence")?,
        "foreign" => altered(newest, "tag")?,
        other => return Err(format!("expected again, never-issued or foreign, found {other:?}")),
    };
    world.step(id, Input::Persisted(ack))
}

fn applied(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let index = number(args.word("an index")?)?;
    world.step(id, Input::Applied(LogIndex(index)))
}

fn apply_failed(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let index = number(args.word("an index")?)?;
    world.step(id, Input::ApplyFailed(LogIndex(index)))
}

/// Returns the `nth` request of node `id` to read entries, counting from 1, or else its newest.
fn fetch_of_this_boot(world: &World, id: u64, nth: Option<u64>) -> Result<ReadEntries, String> {
    let fetches = &world.cluster.server(id)?.fetches;
    let count = fetches.len() as u64;

    let at = nth.unwrap_or(count).checked_sub(1).and_then(|at| usize::try_from(at).ok());
    let request = at.and_then(|at| fetches.get(at)).copied();
    request.ok_or_else(|| {
        format!("no such request: n{id} has requested entries {count} times in this boot")
    })
}

fn answer(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let mut failure = None;
    let mut nth = None;
    let mut older = false;
    while let Some(word) = args.next() {
        match word {
            "busy" => failure = Some(FetchFailure::Busy),
            "compacted" => failure = Some(FetchFailure::Compacted),
            "broken" => failure = Some(FetchFailure::Broken),
            "older" => older = true,
            other => nth = Some(number(other)?),
        }
    }

    let request = if older {
        world.cluster.server(id)?;
        world.memo(id).older_fetch.ok_or(format!("n{id} requested no entries before this boot"))?
    } else {
        fetch_of_this_boot(world, id, nth)?
    };
    if let Some(failure) = failure {
        return world.step(id, Input::EntriesReadFailed { id: request.id, failure });
    }

    let first = args.get("first", request.first, |text| number(text).map(LogIndex))?;
    let count = args.get("count", u64::MAX, number)?;
    let last = request.last.min(first.plus(count.saturating_sub(1)));
    let entries = match args.value("entries") {
        Some(terms) => entries_after(first.prev(), terms)?,
        None => world.cluster.server(id)?.disk.read(first, last, request.bytes_max),
    };
    world.step(id, Input::EntriesRead { id: request.id, entries })
}
