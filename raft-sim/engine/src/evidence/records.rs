//! Describes the log entries of the state machine layer.

use bytes::Bytes;
use raft_core::rsm::{Reader, SessionId};

use super::status::short;
use crate::units::time;

// The tags of the records of the state machine layer.
const TAG_RUN: u8 = 1;
const TAG_IN_SESSION: u8 = 2;
const TAG_OPEN: u8 = 3;
const TAG_KEEP_ALIVE: u8 = 4;
const TAG_CLOSE: u8 = 5;
const TAG_CLOCK: u8 = 8;
const TAG_CLOSE_OWN: u8 = 10;
const TAG_RUN_CBOR: u8 = 13;
const TAG_IN_SESSION_CBOR: u8 = 14;
const TAG_KEYED: u8 = 15;
const TAG_KEYED_CBOR: u8 = 16;
const TAG_CALENDAR: u8 = 17;

/// Describes the header of a record of the state machine layer; see "Records" in
/// reference/state-machines.md. Also returns the session of the record.
pub(super) fn record(payload: &Bytes) -> Option<(String, Option<u64>)> {
    let mut reader = Reader::new(payload);
    let mut of = None;
    let mut read_session = |reader: &mut Reader<'_>| {
        let session: SessionId = reader.read().ok()?;
        of = Some(session.0);
        Some(session)
    };

    let text = match reader.tag().ok()? {
        TAG_RUN | TAG_RUN_CBOR => "a command outside any session".to_owned(),
        TAG_KEYED | TAG_KEYED_CBOR => "a command with an idempotency key".to_owned(),
        TAG_IN_SESSION | TAG_IN_SESSION_CBOR => {
            let session = read_session(&mut reader)?;
            let serial = short(reader.read().ok()?);
            let seen = short(reader.read().ok()?);
            format!("command {serial} of {session}, acknowledging replies up to {seen}")
        }
        TAG_OPEN => {
            let nonce: u128 = reader.read().ok()?;
            let ttl: u64 = reader.read().ok()?;
            let nonce = short((nonce % u128::from(u64::MAX)) as u64);
            format!("a request to open a session (nonce {nonce}, time to live {})", time(ttl))
        }
        TAG_KEEP_ALIVE => format!("a keep-alive of {}", read_session(&mut reader)?),
        TAG_CLOSE | TAG_CLOSE_OWN => {
            format!("a request to close {}", read_session(&mut reader)?)
        }
        TAG_CLOCK => "a tick of the replicated clock".to_owned(),
        TAG_CALENDAR => "the calendar time".to_owned(),
        _ => "a change of the version, limits or addresses".to_owned(),
    };
    Some((text, of))
}
