//! The oracles for a driver. They report a mistake where it happens, before it has broken a rule of
//! Raft, so that few seeds are needed and the message can name the mistake.

mod duties;
mod ledger;
mod storage;
mod transport;

use core::fmt::Debug;

pub(super) use self::{
    duties::Duties,
    ledger::{Asked, Ledger, Loaded, Machine},
    storage::{Storage, Written},
    transport::Transport,
};
use crate::evidence::plain;

/// Describes the fields in which `found` differs from `expected`.
fn difference(expected: &impl Debug, found: &impl Debug) -> String {
    let fields = plain::differences(&format!("{expected:?}"), &format!("{found:?}"));
    if fields.is_empty() {
        return format!("it is {} instead of {}", plain::words(found), plain::words(expected));
    }

    let describe = |plain::Difference { field, left, right }| {
        format!("`{field}` is {right} instead of {left}")
    };
    fields.into_iter().map(describe).collect::<Vec<_>>().join(", and ")
}

/// Quotes the start of `bytes`.
pub(super) fn quoted(bytes: &[u8]) -> String {
    const SHOWN_MAX: usize = 80;
    let rest = if bytes.len() > SHOWN_MAX { "…" } else { "" };
    format!("\"{}{rest}\"", bytes[..bytes.len().min(SHOWN_MAX)].escape_ascii())
}
