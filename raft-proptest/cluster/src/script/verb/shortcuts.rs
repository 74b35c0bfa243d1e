//! Script commands that perform many steps at once.
//!
//! Most scripts start by electing a leader and end by letting all nodes converge. These commands
//! keep such routine steps short.

use super::{Reader, Verb};
use crate::script::step::Step;

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "stabilize",
        usage: "[n1,n2]",
        about: "Completes all writes and delivers all messages and snapshots among these servers \
                (default: all) until none is left. Time advances only for a system of async \
                tasks.",
        read: |reader| reader.servers_or_all().map(Step::Stabilize),
    },
    Verb {
        name: "elect",
        usage: "n1 [with=n2,n3] [votes-only]",
        about: "Makes n1 leader with the votes of these servers (default: all that are running) \
                and stabilizes them. Only role changes are printed, and messages to other \
                servers are dropped. In the simulator, `votes-only` also drops all appends.",
        read: elect,
    },
    Verb {
        name: "run",
        usage: "DURATION [n1,n2]",
        about: "Advances the clock while these servers (default: all) complete writes and \
                exchange messages.",
        read: |reader| Ok(Step::Run { nanos: reader.nanos()?, nodes: reader.servers_or_all()? }),
    },
];

fn elect(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let with = reader.optional("with", Reader::server_list)?;
    let votes_only = reader.args.take_word("votes-only");
    reader.needs.simulator = votes_only;
    Ok(Step::Elect { node, with, votes_only })
}
