//! Script commands that print state without changing it, and commands that filter the output or
//! turn off an invariant.
//!
//! For example, a script can end with a single command that shows that all logs are equal.

use super::{Reader, Verb};
use crate::script::{
    parse::Args,
    print,
    step::{Action, Details, Step},
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "status",
        usage: "n1|all",
        about: "Prints a server's role, term, log, commit index and leader.",
        read: |reader| Ok(Action::Status(reader.servers()?).into()),
    },
    Verb {
        name: "show",
        usage: "n1 FIELD…",
        about: "Prints fields of the status by name. Nested fields are written like \
                `queues.reads`.",
        read: show,
    },
    Verb {
        name: "rejected",
        usage: "n1 REASON…",
        about: "Prints how many inputs n1 has rejected for this reason.",
        read: rejected,
    },
    Verb {
        name: "log",
        usage: "n1|all [upto=INDEX]",
        about: "Prints the term of each entry in a node's log. Only the simulator has `upto`.",
        read: |reader| Ok(Step::Log { nodes: reader.servers()?, upto: reader.upto()? }),
    },
    Verb {
        name: "disk",
        usage: "n1|all",
        about: "Prints the state that is certain to survive a power loss.",
        read: |reader| Ok(Action::Details(Details::Disk(reader.servers()?)).into()),
    },
    Verb {
        name: "progress",
        usage: "n1",
        about: "Prints a leader's replication progress for each peer.",
        read: |reader| Ok(Action::Details(Details::Progress(reader.server()?)).into()),
    },
    Verb {
        name: "mute",
        usage: "KIND,…|all",
        about: "Stops printing lines of these kinds.",
        read: |reader| Ok(Action::Mute(kinds(&mut reader.args)?).into()),
    },
    Verb {
        name: "unmute",
        usage: "[KIND,…]",
        about: "Prints these kinds of lines again (default: all).",
        read: unmute,
    },
    Verb {
        name: "ignore",
        usage: "inv:ID",
        about: "Stops checking this invariant, for a script that violates it on purpose with a \
                forged message or disk.",
        read: ignore,
    },
];

fn show(reader: &mut Reader<'_>) -> Result<Step, String> {
    Ok(Action::Show { node: reader.server()?, fields: reader.words("a field")? }.into())
}

fn rejected(reader: &mut Reader<'_>) -> Result<Step, String> {
    let details = Details::Rejected { node: reader.server()?, reasons: reader.words("a reason")? };
    Ok(Action::Details(details).into())
}

fn kinds(args: &mut Args<'_>) -> Result<Vec<&'static str>, String> {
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

fn unmute(reader: &mut Reader<'_>) -> Result<Step, String> {
    let named = kinds(&mut reader.args)?;
    Ok(Action::Unmute(if named.is_empty() { print::KINDS.to_vec() } else { named }).into())
}

fn ignore(reader: &mut Reader<'_>) -> Result<Step, String> {
    let word = reader.args.word("an invariant such as inv:committed-durable")?;
    let Some(id) = word.strip_prefix("inv:") else {
        return Err(format!("expected an invariant id that starts with inv:, found {word:?}"));
    };
    Ok(Action::Ignore(id.to_owned()).into())
}
