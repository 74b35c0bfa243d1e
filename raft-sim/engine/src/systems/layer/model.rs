//! The commands and queries of the simulator's clients, and the replies that they must get.
//!
//! A command is the number of its operation, which determines the call. A query is a key.

use raft_core::LogIndex;

use crate::{
    embed::Model,
    workload::kv::{Call, Command, Machine, Reply},
};

const KEYS: u64 = 3;

/// Spreads consecutive numbers over all bits (Fibonacci hashing).
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// Returns the call of the write `op`.
pub(super) const fn call_of(op: u64) -> Call {
    let choice = op.wrapping_mul(GOLDEN_RATIO) >> 32;
    let key = ((choice >> 8) % KEYS) as u32;
    match choice % 8 {
        0..2 => Call::Put { key, value: op },
        2..5 => Call::Append { key, value: op },
        5 => Call::Delete { key },
        6 => Call::Cas { key, old: None, new: op },
        _ => Call::Cas { key, old: Some(op.saturating_sub(1 + (choice >> 16) % 4)), new: op },
    }
}

/// Returns the operation in a command, or the key in a query.
pub(super) fn number_in(request: &[u8]) -> u64 {
    let number = str::from_utf8(request).ok().and_then(|text| text.parse().ok());
    number.expect("the simulator sends only the requests of the model")
}

/// Returns the reply to a write. It names the operation, so that the reply to another one differs.
pub(super) fn written(op: Option<u64>, swapped: Option<bool>) -> Vec<u8> {
    match (op, swapped) {
        (None, _) => "no operation ran".into(),
        (Some(op), Some(false)) => format!("{op} found another value").into(),
        (Some(op), _) => format!("{op} done").into(),
    }
}

/// Returns the answer to a read of a key with these `values`.
pub(super) fn found(values: Option<&[u64]>) -> Vec<u8> {
    values.map_or_else(|| "absent".into(), |values| format!("{values:?}").into())
}

/// The workload's keys, without sessions.
#[derive(Default)]
pub(super) struct Reference(Machine);

impl Model for Reference {
    fn command(number: u64) -> Vec<u8> {
        number.to_string().into()
    }

    fn queries() -> Vec<Vec<u8>> {
        (0..KEYS).map(|key| key.to_string().into()).collect()
    }

    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        let op = number_in(command);
        let swapped =
            match self.0.apply(LogIndex::ZERO, &Command { op, call: call_of(op) }.encode(0)) {
                Some((_, Reply::Swapped { ok })) => Some(ok),
                _ => None,
            };
        written(Some(op), swapped)
    }

    fn query(&self, query: &[u8]) -> Vec<u8> {
        match self.0.get(number_in(query) as u32) {
            Reply::Value { value } => found(value.as_deref()),
            _ => found(None),
        }
    }

    /// An entry may repeat an earlier one, so the state machines report the commands that run.
    fn commands_in(_: &[u8]) -> Vec<Vec<u8>> {
        Vec::new()
    }
}
