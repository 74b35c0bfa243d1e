//! Pads a heartbeat with a large command between the sender's node and its driver, and removes the
//! command before the receiver's node sees it.
//!
//! A node cannot split an entry, so its driver must carry every command that the node accepts. The
//! commands of a test are usually too small to show that.

use raft_core::{Entries, Entry, EntryKind, Envelope, LogPosition, Message, Options};

/// The size of the command unless the node's limit is lower. It exceeds a datagram and a 16-bit length.
const BYTES_MAX: u64 = 100_000;

/// The bytes that the command repeats, and that no other command begins with.
const FILLER: &[u8] = b"\xffpadding";

/// Pads `envelope` if it is a heartbeat, and then returns the size of the padding.
pub(super) fn add(envelope: &mut Envelope, options: &Options) -> Option<u64> {
    let Message::AppendEntries(append) = &mut envelope.message else { return None };
    if !append.entries.is_empty() {
        return None;
    }

    let bytes = options.entry_bytes_max.clamp(FILLER.len() as u64, BYTES_MAX);
    let mut payload = FILLER.repeat((bytes as usize).div_ceil(FILLER.len()));
    payload.truncate(bytes as usize);

    let entry = Entry { kind: EntryKind::COMMAND, payload: payload.into(), ..Entry::default() };
    let position = LogPosition::new(envelope.term, append.previous.index.next());
    append.entries = Entries::collect([(position, entry)]).ok()?;
    Some(bytes)
}

/// Removes the padding from `envelope`, and returns whether it had any.
pub(super) fn remove(envelope: &mut Envelope) -> bool {
    let Message::AppendEntries(append) = &mut envelope.message else { return false };
    let is_padded = append.entries.iter().any(|at| at.entry.payload.starts_with(FILLER));
    if is_padded {
        append.entries = Entries::EMPTY;
    }
    is_padded
}
