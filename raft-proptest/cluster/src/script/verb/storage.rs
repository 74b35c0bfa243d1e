//! Script commands that report the completion of disk and state machine work to a node.
//!
//! A script can make each report late, reordered, duplicated or incorrect, or report work that the
//! node never requested.

use raft_core::{FetchFailure, Input};

use super::{Reader, Verb, operator::operate};
use crate::script::{
    parse::{Args, index, number},
    step::{Action, Answer, EntryList, Step, TestAction},
};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "sync",
        usage: "n1 [N]",
        about: "Completes and acknowledges all pending writes in order, or only the N-th. A \
                write is durable only when all earlier writes are complete.",
        read: sync,
    },
    Verb {
        name: "fail-write",
        usage: "n1 [N]",
        about: "Reports that the N-th pending write failed. The default is the first.",
        read: fail_write,
    },
    Verb {
        name: "wrong-ack",
        usage: "n1 again|never-issued|foreign",
        about: "Repeats the last acknowledgement, or acknowledges a write that was never \
                requested or that belongs to another boot.",
        read: wrong_ack,
    },
    Verb {
        name: "applied",
        usage: "n1 INDEX",
        about: "Reports that the state machine has applied up to this index, whether or not that \
                is true.",
        read: applied,
    },
    Verb {
        name: "apply-failed",
        usage: "n1 INDEX",
        about: "Reports that the state machine failed at this index and applied nothing from \
                there on.",
        read: apply_failed,
    },
    Verb {
        name: "answer",
        usage: "n1 [N|older] [busy|broken|compacted] [first=I] [entries=TERM,…] [count=N]",
        about: "Responds to a request to read entries: the newest, the N-th of this boot, or the \
                newest of an earlier boot. The response is the disk's content, a failure, other \
                entries, or a part of the range.",
        read: answer,
    },
];

/// Parses the optional 1-based write number and returns it as a 0-based index.
fn write_number(args: &mut Args<'_>) -> Result<Option<usize>, String> {
    let Some(text) = args.next() else { return Ok(None) };
    let nth = number(text)?.checked_sub(1).ok_or("writes are numbered from 1, found 0")?;
    usize::try_from(nth).map(Some).map_err(|error| error.to_string())
}

fn sync(reader: &mut Reader<'_>) -> Result<Step, String> {
    Ok(Step::Sync { node: reader.server()?, nth: write_number(&mut reader.args)? })
}

fn fail_write(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    Ok(Action::FailWrite { node, nth: write_number(&mut reader.args)?.unwrap_or(0) }.into())
}

fn wrong_ack(reader: &mut Reader<'_>) -> Result<Step, String> {
    reader.needs_test_runner("`wrong-ack`");
    let node = reader.server()?;
    let field = match reader.args.word("again, never-issued or foreign")? {
        "again" => None,
        "never-issued" => Some("sequence"),
        "foreign" => Some("tag"),
        other => return Err(format!("expected again, never-issued or foreign, found {other:?}")),
    };
    Ok(TestAction::WrongAck { node, field }.into())
}

fn applied(reader: &mut Reader<'_>) -> Result<Step, String> {
    Ok(Action::Applied { node: reader.server()?, index: reader.index()? }.into())
}

fn apply_failed(reader: &mut Reader<'_>) -> Result<Step, String> {
    reader.needs_test_runner("`apply-failed`");
    Ok(operate(reader.server()?, Input::ApplyFailed(reader.index()?)))
}

fn answer(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    if !reader.args.is_empty() {
        reader.needs_test_runner("such a response");
    }

    let args = &mut reader.args;
    let mut answer = Answer::default();
    while let Some(word) = args.next() {
        match word {
            "busy" => answer.failure = Some(FetchFailure::Busy),
            "compacted" => answer.failure = Some(FetchFailure::Compacted),
            "broken" => answer.failure = Some(FetchFailure::Broken),
            "older" => answer.is_older = true,
            other => answer.nth = Some(number(other)?),
        }
    }

    // A failure has no entries, so these arguments stay unread and are an error.
    if answer.failure.is_none() {
        answer.first = args.optional("first", index)?;
        answer.count = args.optional("count", number)?;
        answer.entries = args.optional("entries", EntryList::read)?;
    }
    Ok(Action::Answer { node, answer }.into())
}
