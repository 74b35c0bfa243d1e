//! The types of `raft.qnt` that a trace contains. Their names and fields must match the model's.

use raft_json::{Value, json};
use serde::{Serialize, Serializer};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Set {
    #[serde(rename = "#set")]
    pub(super) members: Vec<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Config {
    pub(super) voters: Set,
    pub(super) outgoing: Set,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Stored {
    pub(super) term: u64,
    pub(super) vote: u64,
    pub(super) log: Vec<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    PreVoteRequest,
    PreVote,
    VoteRequest,
    Vote,
    Append,
    Ack,
    Notice,
}

/// ITF gives a variant without fields the empty tuple as its value.
impl Serialize for Kind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        json!({"tag": format!("{self:?}"), "value": {"#tup": Vec::<u64>::new()}})
            .serialize(serializer)
    }
}

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "tag", content = "value")]
pub(super) enum Step {
    Start {
        nodes: Set,
        voters: Set,
    },
    Bootstrap {
        n: u64,
        log: Vec<u64>,
    },
    Send {
        id: u64,
        kind: Kind,
        from: u64,
        to: u64,
        term: u64,
        index: u64,
    },
    // Ids start at 1. A message that no node has sent has the id 0.
    Receive {
        n: u64,
        id: u64,
    },
    AdoptTerm {
        n: u64,
        term: u64,
    },
    SkipTerms {
        n: u64,
        term: u64,
    },
    PreCampaign {
        n: u64,
    },
    Campaign {
        n: u64,
    },
    Grant {
        n: u64,
        candidate: u64,
    },
    Lead {
        n: u64,
    },
    #[serde(rename = "StepDown")]
    Follow {
        n: u64,
    },
    Write {
        n: u64,
        keep: usize,
        entries: Vec<u64>,
    },
    Reconfigure {
        n: u64,
        config: Config,
    },
    Use {
        n: u64,
        config: Config,
    },
    Commit {
        n: u64,
        index: u64,
    },
    Apply {
        n: u64,
        first: u64,
        last: u64,
    },
    Compact {
        n: u64,
        index: u64,
    },
    Install {
        n: u64,
        log: Vec<u64>,
    },
    Load {
        n: u64,
        index: u64,
    },
    Sync {
        n: u64,
        term: u64,
        vote: u64,
        keep: usize,
        entries: Vec<u64>,
    },
    Crash {
        n: u64,
    },
    Restart {
        n: u64,
        commit: u64,
        applied: u64,
    },
    ReplaceDisk {
        n: u64,
        disk: Stored,
    },
    BeginRead {
        n: u64,
        op: u64,
    },
    AnswerRead {
        n: u64,
        op: u64,
    },
}

impl Step {
    pub(super) fn to_itf(&self) -> Value {
        with_big_integers(json!(self))
    }
}

/// ITF writes every integer as a string, because its readers may lose precision otherwise.
fn with_big_integers(value: Value) -> Value {
    match value {
        Value::Number(number) => json!({"#bigint": number.to_string()}),
        Value::Array(items) => Value::Array(items.into_iter().map(with_big_integers).collect()),
        Value::Object(fields) => Value::Object(
            fields.into_iter().map(|(name, field)| (name, with_big_integers(field))).collect(),
        ),
        other => other,
    }
}
