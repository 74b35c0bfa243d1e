//! The oracles for a driver. They report a mistake where it happens, before it has broken a rule of
//! Raft, so that few seeds are needed and the message can name the mistake.

mod duties;
mod ledger;
mod storage;
mod transport;

pub(super) use self::{
    duties::Duties,
    ledger::{Asked, Ledger, Loaded, Machine},
    storage::{Storage, Written},
    transport::Transport,
};
use crate::plain::difference;

/// Quotes the start of `bytes`.
pub(super) fn quoted(bytes: &[u8]) -> String {
    const SHOWN_MAX: usize = 80;
    let rest = if bytes.len() > SHOWN_MAX { "…" } else { "" };
    format!("\"{}{rest}\"", bytes[..bytes.len().min(SHOWN_MAX)].escape_ascii())
}
