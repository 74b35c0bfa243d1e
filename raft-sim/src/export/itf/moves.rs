//! Turns the moves of `search.qnt` into the commands of a scenario script.
//!
//! The trace may come from a model that lacks a rule of Raft. A correct system then refuses to
//! follow it, so the script expects no output, and only tries the commands that can fail.

use std::{collections::BTreeMap, fmt::Write};

use raft_json::Value;
use serde::Deserialize;

use crate::export::Refused;

#[derive(Deserialize)]
struct Trace {
    states: Vec<BTreeMap<String, Value>>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "BigInt")]
struct Int(u32);

#[derive(Deserialize)]
struct BigInt {
    #[serde(rename = "#bigint")]
    digits: String,
}

impl TryFrom<BigInt> for Int {
    type Error = core::num::ParseIntError;

    fn try_from(number: BigInt) -> Result<Self, Self::Error> {
        number.digits.parse().map(Self)
    }
}

#[derive(Deserialize)]
struct Nodes {
    #[serde(rename = "#set")]
    members: Vec<Int>,
}

#[derive(Deserialize)]
#[serde(tag = "tag", content = "value")]
enum Move {
    Begin { nodes: Nodes },
    Elect { n: Int, voter: Int, index: Int },
    Replicate { n: Int, to: Int, index: Int },
    Query { n: Int, peer: Int },
}

/// Returns the script for the ITF trace `text`.
pub(crate) fn script(text: &str) -> Result<String, Refused> {
    let trace: Trace = raft_json::from_str(text)
        .map_err(|error| Refused(format!("the file is not an ITF trace: {error}")))?;
    if trace.states.is_empty() {
        return Err(Refused("the trace has no states".to_owned()));
    }

    let mut script = String::new();
    for (index, state) in trace.states.into_iter().enumerate() {
        // Quint prefixes a variable with the module that declares it.
        let found = state.into_iter().find(|(name, _)| name.rsplit("::").next() == Some("move"));
        let Some((_, value)) = found else {
            return Err(Refused(format!(
                "state {index} has no variable `move`; use a trace of `quint run search.qnt`"
            )));
        };
        let chosen: Move = raft_json::from_value(value)
            .map_err(|error| Refused(format!("state {index} has an invalid move: {error}")))?;
        if matches!(chosen, Move::Begin { .. }) != (index == 0) {
            return Err(Refused(format!(
                "state {index}: `Begin` must be the first move, and only that"
            )));
        }

        let (comment, commands) = block(chosen);
        let _ = write!(script, "# {comment}\n{commands}\n----\n\n");
    }
    script.pop();
    Ok(script)
}

/// Returns the comment and the commands for one move.
fn block(chosen: Move) -> (String, String) {
    match chosen {
        Move::Begin { nodes } => {
            let nodes: Vec<String> = nodes.members.iter().map(|n| n.0.to_string()).collect();
            (
                "A trace of the Quint model (inv:election-safety, inv:leader-completeness, \
                 inv:read-freshness)."
                    .to_owned(),
                format!(
                    "cluster nodes=({}) disk=auto append-entries-max=1; mute all",
                    nodes.join(",")
                ),
            )
        }
        // A system whose leaders append no entry by themselves gets a command in its place.
        Move::Elect { n: Int(n), voter: Int(voter), index: Int(index) } => (
            format!("n{n} and n{voter} restart, and n{n} asks n{voter} for its vote."),
            format!(
                "boot n{n}; boot n{voter}; try elect n{n} with=n{voter} votes-only\n\
                 try propose n{n} x upto={index}"
            ),
        ),
        Move::Replicate { n: Int(n), to: Int(to), index: Int(index) } => (
            format!("n{n} replicates its log to n{to}, up to index {index}."),
            format!("try replicate n{n}->n{to} upto={index}; try drop *"),
        ),
        Move::Query { n: Int(n), peer: Int(0) } => (
            format!("A client reads from n{n}, which reaches no other node."),
            format!("try read n{n}; stabilize n{n}; try drop *"),
        ),
        Move::Query { n: Int(n), peer: Int(peer) } => (
            format!("A client reads from n{n}, which reaches n{peer}."),
            format!("try read n{n}; stabilize n{n},n{peer}; try drop *"),
        ),
    }
}
