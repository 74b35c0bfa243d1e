//! Script commands for client requests: `propose` and `read`.

use raft_core::{Priority, ReadLevel};

use super::{Reader, Verb};
use crate::script::{
    parse::{index, number},
    step::{Action, Proposals, Reads, Step},
};

/// The largest size of a command that the simulator can propose.
const SIZE_MAX: u64 = u16::MAX as u64;
/// The largest number of reads in one command of the simulator.
const READS_MAX: u64 = 1_000;

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "propose",
        usage: "n1 CONTENT… [size=BYTES] [priority=low|high] [deadline=DURATION] [label=N] \
                [upto=INDEX]",
        about: "Proposes one command for each word, and one of the given size, before the node \
                is polled. A priority, deadline or label selects `ProposeWith`. In the \
                simulator, `upto` leaves out the commands that would follow this index.",
        read: propose,
    },
    Verb {
        name: "read",
        usage: "n1 [count=N] [level=linearizable|lease|through-log|local] [min-index=I] \
                [deadline=DURATION]",
        about: "Requests one or more reads before the node is polled. A level, index or deadline \
                selects `ReadWith`.",
        read,
    },
];

fn propose(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let contents = std::iter::from_fn(|| reader.args.next()).map(str::to_owned).collect();
    let mut proposals = Proposals { contents, upto: reader.upto()?, ..Proposals::default() };

    // `upto` limits only plain commands, so other arguments stay unread and are an error.
    if proposals.upto.is_none() {
        reader.needs_test_runner_for(&["label"]);
        proposals.size = reader.args.optional("size", number)?;
        proposals.priority = reader.args.optional("priority", priority)?;
        proposals.deadline = reader.optional("deadline", Reader::span)?;
        proposals.label = reader.args.optional("label", number)?;
    }

    match proposals.size {
        None if proposals.contents.is_empty() => {
            return Err("missing argument: expected a command to propose, or size=".to_owned());
        }
        Some(size) if size > SIZE_MAX => {
            reader.needs_test_runner(&format!("a command of more than {SIZE_MAX} bytes"));
        }
        _ => {}
    }
    Ok(Action::Propose { node, proposals }.into())
}

fn priority(text: &str) -> Result<Priority, String> {
    match text {
        "low" => Ok(Priority::Low),
        "high" => Ok(Priority::High),
        other => Err(format!("expected low or high, found {other:?}")),
    }
}

fn read(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let count = reader.optional("count", |reader, text| reader.at_most(text, READS_MAX))?;
    let reads = Reads {
        count: count.unwrap_or(1),
        level: reader.args.optional("level", read_level)?,
        min_index: reader.args.optional("min-index", index)?,
        deadline: reader.optional("deadline", Reader::span)?,
    };
    Ok(Action::Read { node, reads }.into())
}

fn read_level(text: &str) -> Result<ReadLevel, String> {
    match text {
        "linearizable" => Ok(ReadLevel::Linearizable),
        "lease" => Ok(ReadLevel::Lease),
        "through-log" => Ok(ReadLevel::ThroughLog),
        "local" => Ok(ReadLevel::Local),
        other => Err(format!(
            "expected level linearizable, lease, through-log or local, found {other:?}"
        )),
    }
}
