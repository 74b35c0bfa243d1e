//! Script commands that advance the script's clock.
//!
//! Time passes only when a command advances it. `expire` names the timeout that should fire, so
//! that a script does not depend on the node's randomised timeout values.

use super::{Reader, Verb};
use crate::script::step::{Action, Details, Step, Timeout};

pub(super) const VERBS: &[Verb] = &[
    Verb {
        name: "expire",
        usage: "n1 election|heartbeat|next",
        about: "Advances the clock and ticks only n1: until its role, term or Pre-Vote round \
                changes (`election`), until it starts a round of appends (`heartbeat`), or once \
                (`next`).",
        read: expire,
    },
    Verb {
        name: "advance",
        usage: "DURATION",
        about: "Advances the clock and ticks each server at its deadlines. No message is \
                delivered.",
        read: |reader| reader.nanos().map(Step::Advance),
    },
    Verb {
        name: "wait",
        usage: "DURATION",
        about: "Advances the clock without ticking any server.",
        read: |reader| reader.nanos().map(Step::Wait),
    },
    Verb {
        name: "tick",
        usage: "n1",
        about: "Ticks n1 now, even if it is not due.",
        read: |reader| Ok(Action::Tick(reader.server()?).into()),
    },
    Verb {
        name: "clock",
        usage: "n1 ahead=DURATION|behind=DURATION",
        about: "Sets the offset of n1's clock from the script's clock.",
        read: clock,
    },
    Verb {
        name: "deadline",
        usage: "n1",
        about: "Prints the time until n1 needs its next tick.",
        read: |reader| Ok(Action::Details(Details::Deadline(reader.server()?)).into()),
    },
];

fn expire(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let timeout = match reader.args.word("election, heartbeat or next")? {
        "election" => Timeout::Election,
        "heartbeat" => Timeout::Heartbeat,
        "next" => Timeout::Next,
        other => return Err(format!("expected election, heartbeat or next, found {other:?}")),
    };
    Ok(Step::Expire(node, timeout))
}

fn clock(reader: &mut Reader<'_>) -> Result<Step, String> {
    let node = reader.server()?;
    let ahead = reader.optional("ahead", Reader::span)?;
    let behind = reader.optional("behind", Reader::span)?;
    let offset = match (ahead, behind) {
        (Some(nanos), None) => i128::from(nanos),
        (None, Some(nanos)) => -i128::from(nanos),
        _ => return Err("expected exactly one of ahead= and behind=".to_owned()),
    };
    Ok(Action::Clock { node, offset }.into())
}
