//! Script commands that print state without changing it, and commands that filter the output or
//! turn off an invariant.
//!
//! For example, a script can end with a single command that shows that all logs are equal.

use raft_core::{LogIndex, Rejected};

use super::Verb;
use crate::script::{
    parse::{Args, list, node},
    print, words,
    world::World,
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "status",
        usage: "n1|all",
        about: "Prints a server's role, term, log, commit index and leader.",
        run: status,
    },
    Verb {
        name: "show",
        usage: "n1 FIELD…",
        about: "Prints fields of the status by name. Nested fields are written like \
                `queues.reads`.",
        run: show,
    },
    Verb {
        name: "rejected",
        usage: "n1 REASON…",
        about: "Prints how many inputs n1 has rejected for this reason.",
        run: rejected,
    },
    Verb {
        name: "log",
        usage: "n1|all [upto=INDEX]",
        about: "Prints the term of each entry in a node's log. Only the simulator has `upto`.",
        run: log,
    },
    Verb {
        name: "disk",
        usage: "n1|all",
        about: "Prints the state that is certain to survive a power loss.",
        run: disk,
    },
    Verb {
        name: "progress",
        usage: "n1",
        about: "Prints a leader's replication progress for each peer.",
        run: progress,
    },
    Verb {
        name: "mute",
        usage: "KIND,…|all",
        about: "Stops printing lines of these kinds.",
        run: mute,
    },
    Verb {
        name: "unmute",
        usage: "[KIND,…]",
        about: "Prints these kinds of lines again (default: all).",
        run: unmute,
    },
    Verb {
        name: "ignore",
        usage: "inv:ID",
        about: "Stops checking this invariant, for a script that violates it on purpose with a \
                forged message or disk.",
        run: ignore,
    },
];

pub(super) fn selected_nodes(world: &World, args: &mut Args<'_>) -> Result<Vec<u64>, String> {
    match args.word("a node or all")? {
        "all" => Ok(world.cluster.ids()),
        text => list(node)(text),
    }
}

fn status(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    for id in selected_nodes(world, args)? {
        world.cluster.server(id)?;
        let text = match world.node(id) {
            Ok(node) => node.status().to_string(),
            Err(down) => down,
        };
        world.print_always(text);
    }
    Ok(())
}

fn show(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let status = world.node(id)?.status();

    let mut text = format!("n{id}");
    text += &format!(" {}", words::field(&status, args.word("a field")?)?);
    while let Some(name) = args.next() {
        text += &format!(" {}", words::field(&status, name)?);
    }
    world.print_always(text);
    Ok(())
}

/// Returns the names of all rejection reasons that `raft-core` defines.
fn rejections() -> impl Iterator<Item = &'static str> {
    Rejected::ALL.iter().map(|rejected| rejected.name())
}

fn rejected(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let mut name = args.word("a reason")?;
    loop {
        if !rejections().any(|known| known == name) {
            let known = rejections().collect::<Vec<_>>().join(", ");
            return Err(format!("unknown rejection reason {name:?}; expected one of {known}"));
        }

        let counts = world.node(id)?.status().rejections;
        let count = counts.iter().find(|(why, _)| why.name() == name).map_or(0, |(_, n)| *n);
        world.print_always(format!("n{id} {name} {count}"));

        let Some(next) = args.next() else { return Ok(()) };
        name = next;
    }
}

fn log(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    for id in selected_nodes(world, args)? {
        let node = world.node(id)?;
        // The node knows no term for an entry that it has compacted.
        let indexes = (1..=node.last().index.0).map(LogIndex);
        let first = indexes.clone().find(|index| node.term_at(*index).is_some());
        let from = match first {
            Some(LogIndex(first)) if first > 1 => format!(" from {first}:"),
            _ => String::new(),
        };

        let terms = indexes.filter_map(|index| node.term_at(index));
        let terms = terms.map(|term| term.to_string()).collect::<Vec<_>>().join(",");
        let text = format!("n{id} log{from} {terms}");
        world.print_always(text.trim_end().to_owned());
    }
    Ok(())
}

fn disk(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    for id in selected_nodes(world, args)? {
        let disk = &world.cluster.server(id)?.disk;
        let log = disk.log.iter().map(|(position, entry)| words::entry(*position, entry));
        let log = log.collect::<Vec<_>>().join(",");
        let snapshot = match &disk.snapshot {
            Some(image) => format!(" snapshot={}", words::snapshot(&image.meta)),
            None => String::new(),
        };
        let hard = words::hard_state(&disk.hard);
        let text = format!("n{id} disk{hard}{snapshot} log={log}");
        world.print_always(text);
    }
    Ok(())
}

fn progress(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.node()?;
    let lines: Vec<String> = world.node(id)?.peers().map(|peer| print::peer(&peer)).collect();
    if lines.is_empty() {
        return Err(format!("n{id} has no peer progress because it is not a leader with peers"));
    }

    for line in lines {
        world.print_always(format!("n{id} to {line}"));
    }
    Ok(())
}

pub(in crate::script) fn kinds(args: &mut Args<'_>) -> Result<Vec<&'static str>, String> {
    let mut found = Vec::new();
    let mut words = Vec::new();
    while let Some(word) = args.next() {
        words.extend(word.split(','));
    }

    for word in words {
        match print::KINDS.iter().find(|kind| **kind == word) {
            Some(kind) => found.push(*kind),
            None if word == "all" => found.extend(print::KINDS),
            None => {
                let known = print::KINDS.join(", ");
                return Err(format!("unknown kind of line {word:?}; expected one of {known}"));
            }
        }
    }
    Ok(found)
}

fn mute(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let selected = kinds(args)?;
    if selected.is_empty() {
        return Err("missing argument: expected kinds of lines, or all".to_owned());
    }
    world.muted.extend(selected.into_iter().map(str::to_owned));
    Ok(())
}

fn unmute(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let selected = kinds(args)?;
    if selected.is_empty() {
        world.muted.clear();
    }
    for kind in selected {
        world.muted.remove(kind);
    }
    Ok(())
}

fn ignore(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let id = args.word("an invariant such as inv:committed-durable")?;
    if !id.starts_with("inv:") {
        return Err(format!("expected an invariant id that starts with inv:, found {id:?}"));
    }
    world.cluster.safety.ignored.insert(id.to_owned());
    Ok(())
}
