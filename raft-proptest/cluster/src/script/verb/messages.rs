//! Script commands that deliver, drop, duplicate, reorder and forge messages.
//!
//! A command selects messages by link, by message type and by ordinal among the matches.

use super::{Reader, Verb};
use crate::script::{
    forge,
    parse::number,
    pattern::{Pattern, link},
    step::{Action, Handling, Step, TestAction},
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "deliver",
        usage: "LINK [KIND] [nth=1,…]",
        about: "Delivers messages in flight, oldest first or in the order of `nth`. LINK is \
                `n1->n2`, `n1->n2,n3`, `*->n1` or `*`.",
        read: |reader| messages(reader, Handling::Deliver),
    },
    Verb {
        name: "drop",
        usage: "LINK [KIND] [nth=1,…]",
        about: "Drops the matching messages.",
        read: |reader| messages(reader, Handling::Drop),
    },
    Verb {
        name: "duplicate",
        usage: "LINK [KIND] [nth=1,…]",
        about: "Queues a copy of each matching message after all others.",
        read: |reader| messages(reader, Handling::Duplicate),
    },
    Verb {
        name: "reorder",
        usage: "LINK [KIND]",
        about: "Reverses the order of the matching messages.",
        read: |reader| messages(reader, Handling::Reorder),
    },
    Verb {
        name: "hold",
        usage: "LINK [KIND] [nth=1,…]",
        about: "Sets the matching messages aside. No command delivers or drops them until \
                `release`.",
        read: |reader| messages(reader, Handling::Hold),
    },
    Verb {
        name: "release",
        usage: "LINK [KIND] [nth=1,…]",
        about: "Undoes `hold`.",
        read: |reader| messages(reader, Handling::Release),
    },
    Verb {
        name: "cut",
        usage: "n1->n2",
        about: "Drops every message that is sent over these links from now on.",
        read: cut,
    },
    Verb {
        name: "isolate",
        usage: "n1[,n2]",
        about: "Partitions these nodes from the others, and drops the messages in flight between \
                them.",
        read: |reader| reader.servers().map(Step::Isolate),
    },
    Verb {
        name: "heal",
        usage: "",
        about: "Restores all links.",
        read: |_| Ok(Action::Heal.into()),
    },
    Verb {
        name: "forge",
        usage: "n3->n2 KIND [term=1] [WORDS OF THE KIND] [cluster=C] [group=G] [epoch=E] \
                [from-life=L] [to-life=L] [claims-to=n1] [times=1]",
        about: "Delivers a made-up message to n2 that claims to be from n3.",
        read: forge_message,
    },
    Verb {
        name: "net",
        usage: "",
        about: "Prints the messages in flight.",
        read: |_| Ok(Step::Net),
    },
];

fn messages(reader: &mut Reader<'_>, handling: Handling) -> Result<Step, String> {
    let pattern = Pattern::read(&mut reader.args)?;
    for id in pattern.nodes() {
        reader.known(id);
    }
    Ok(Step::Messages(handling, pattern))
}

fn cut(reader: &mut Reader<'_>) -> Result<Step, String> {
    let (from, to) = link(reader.args.word("a link such as n1->n2")?)?;
    let senders = reader.side(from);
    let receivers = reader.side(to);

    let links = senders.iter().flat_map(|from| receivers.iter().map(|to| (*from, *to)));
    Ok(Step::Cut(links.collect()))
}

fn forge_message(reader: &mut Reader<'_>) -> Result<Step, String> {
    reader.needs_test_runner("`forge`");
    let (from, to) = reader.single_link()?;
    let times = reader.args.get("times", 1, number)?;
    let envelope = Box::new(forge::envelope(from, to, &mut reader.args)?);
    Ok(TestAction::Forge { to, envelope, times }.into())
}
