//! Script commands that deliver, drop, duplicate, reorder and forge messages.
//!
//! A command selects messages by link, by message type and by ordinal among the matches.

use super::Verb;
use crate::Flight;
use crate::script::{
    forge,
    parse::{Args, list, node, number},
    pattern::{Pattern, link},
    print,
    world::World,
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "deliver",
        usage: "LINK [KIND] [nth=1,…]",
        about: "Delivers messages in flight, oldest first or in the order of `nth`. LINK is \
                `n1->n2`, `n1->n2,n3`, `*->n1` or `*`.",
        run: deliver,
    },
    Verb {
        name: "drop",
        usage: "LINK [KIND] [nth=1,…]",
        about: "Drops the matching messages.",
        run: drop_messages,
    },
    Verb {
        name: "duplicate",
        usage: "LINK [KIND] [nth=1,…]",
        about: "Queues a copy of each matching message after all others.",
        run: duplicate,
    },
    Verb {
        name: "reorder",
        usage: "LINK [KIND]",
        about: "Reverses the order of the matching messages.",
        run: reorder,
    },
    Verb {
        name: "hold",
        usage: "LINK [KIND] [nth=1,…]",
        about: "Sets the matching messages aside. No command delivers or drops them until \
                `release`.",
        run: hold,
    },
    Verb {
        name: "release", usage: "LINK [KIND] [nth=1,…]", about: "Undoes `hold`.", run: release
    },
    Verb {
        name: "cut",
        usage: "n1->n2",
        about: "Drops every message that is sent over these links from now on.",
        run: cut,
    },
    Verb {
        name: "isolate",
        usage: "n1[,n2]",
        about: "Partitions these nodes from the others, and drops the messages in flight between \
                them.",
        run: isolate,
    },
    Verb { name: "heal", usage: "", about: "Restores all links.", run: heal },
    Verb {
        name: "forge",
        usage: "n3->n2 KIND [term=1] [WORDS OF THE KIND] [cluster=C] [group=G] [epoch=E] \
                [from-life=L] [to-life=L] [claims-to=n1] [times=1]",
        about: "Delivers a made-up message to n2 that claims to be from n3.",
        run: forge_message,
    },
    Verb { name: "net", usage: "", about: "Prints the messages in flight.", run: net },
];

fn deliver(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let pattern = Pattern::read(args)?;
    for envelope in pattern.take(&mut world.cluster.net)? {
        world.receive(envelope.to.0, envelope)?;
    }
    Ok(())
}

fn drop_messages(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let pattern = Pattern::read(args)?;
    pattern.take(&mut world.cluster.net).map(drop)
}

fn duplicate(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let pattern = Pattern::read(args)?;
    pattern.duplicate(&mut world.cluster.net)
}

fn reorder(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let pattern = Pattern::read(args)?;
    pattern.reverse(&mut world.cluster.net)
}

fn hold(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let pattern = Pattern::read(args)?;
    pattern.hold(&mut world.cluster.net)
}

fn release(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let pattern = Pattern::read(args)?;
    pattern.release(&mut world.cluster.net)
}

fn cut(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let (senders, receivers) = link(args.word("a link such as n1->n2")?)?;
    let all = world.cluster.ids();
    for from in senders.as_ref().unwrap_or(&all) {
        for to in receivers.as_ref().unwrap_or(&all) {
            world.cluster.net.partitioned.insert((*from, *to));
        }
    }
    Ok(())
}

fn isolate(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let isolated = list(node)(args.word("nodes")?)?;
    let others: Vec<u64> =
        world.cluster.ids().into_iter().filter(|id| !isolated.contains(id)).collect();

    for id in &isolated {
        for other in &others {
            world.cluster.net.partitioned.insert((*id, *other));
            world.cluster.net.partitioned.insert((*other, *id));
        }
    }

    world.cluster.net.retain(|envelope| {
        isolated.contains(&envelope.from.0) == isolated.contains(&envelope.to.0)
    });
    Ok(())
}

fn heal(world: &mut World, _: &mut Args<'_>) -> Result<(), String> {
    world.cluster.net.partitioned.clear();
    Ok(())
}

fn forge_message(world: &mut World, args: &mut Args<'_>) -> Result<(), String> {
    let text = args.word("a link such as n3->n2")?;
    let (senders, receivers) = link(text)?;
    let (Some([from]), Some([to])) = (senders.as_deref(), receivers.as_deref()) else {
        return Err(format!("expected one sender and one receiver, found {text:?}"));
    };

    let times = args.get("times", 1, number)?;
    let envelope = forge::envelope(*from, *to, args)?;
    for _ in 0..times {
        world.receive(*to, envelope.clone())?;
    }
    Ok(())
}

fn net(world: &mut World, _: &mut Args<'_>) -> Result<(), String> {
    let line = |Flight { envelope, held, .. }: &Flight| {
        let held = if *held { " (held)" } else { "" };
        let text = print::envelope(envelope, true)?;
        Ok(format!("{}->{} {text}{held}", envelope.from, envelope.to))
    };
    let lines: Vec<String> =
        world.cluster.net.flights.iter().map(line).collect::<Result<_, String>>()?;

    if lines.is_empty() {
        world.print_always("nothing is under way".to_owned());
    }
    for line in lines {
        world.print_always(line);
    }
    Ok(())
}
