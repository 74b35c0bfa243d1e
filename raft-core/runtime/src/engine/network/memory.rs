//! Divides the memory for requests and responses among the client connections of a server.
//!
//! A connection that gets no memory waits: its requests are not admitted, or its bytes are not read.

use std::collections::{BTreeSet, VecDeque};

use super::{SMALL_BYTES, admission::Room};
use crate::engine::ConnectionId;

/// The unsent bytes of one connection above which its requests wait.
const OUTPUT_BYTES: usize = 4 << 20;
/// The unsent bytes of one connection above which it is not read. Until then, it can still keep its
/// sessions alive, unless the memory for responses is exhausted.
const OUTPUT_BYTES_MAX: usize = 32 << 20;
/// The bytes of waiting requests of one connection above which it is not read.
const WAITING_BYTES_MAX: usize = 4 << 20;
/// The bytes of all unsent and expected responses above which a connection gets one large response
/// at a time.
const ALL_OUTPUT_BYTES: usize = 64 << 20;
/// The bytes of all unsent and expected responses above which connections get only small ones, except
/// from the groups that have few of them.
const ALL_OUTPUT_BYTES_MAX: usize = 256 << 20;
/// The bytes of all incomplete and waiting requests above which connections take turns at
/// completing large frames.
const ALL_INPUT_BYTES_MAX: usize = 128 << 20;
/// The number of connections that have such a turn at the same time.
const READERS_MAX: usize = 8;

/// The memory that one connection uses.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    /// The bytes of an incomplete frame.
    pub(super) partial: usize,
    /// The bytes of the requests that have not been admitted.
    pub(super) waiting: usize,
    /// The expected size of the responses to the admitted requests.
    pub(super) reserved: usize,
    pub(super) unsent: usize,
}

/// A queue in which each connection is at most once.
#[derive(Default)]
pub(super) struct Turns {
    order: VecDeque<ConnectionId>,
    members: BTreeSet<ConnectionId>,
}

impl Turns {
    pub(super) fn push(&mut self, id: ConnectionId) {
        if self.members.insert(id) {
            self.order.push_back(id);
        }
    }

    pub(super) fn pop(&mut self) -> Option<ConnectionId> {
        let id = self.order.pop_front()?;
        self.members.remove(&id);
        Some(id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    fn remove(&mut self, id: ConnectionId) {
        if self.members.remove(&id) {
            self.order.retain(|other| *other != id);
        }
    }
}

#[derive(Default)]
pub(super) struct Memory {
    input_bytes: usize,
    output_bytes: usize,
    /// The part of `output_bytes` that exists, and is not only expected.
    unsent_bytes: usize,
    /// The connections that may complete a large frame although memory is short.
    readers: BTreeSet<ConnectionId>,
    next_readers: Turns,
    /// The connections whose requests wait until others have released memory for responses.
    starved: Turns,
}

impl Memory {
    /// Records that the usage of a connection has changed.
    pub(super) const fn update(&mut self, old: Usage, new: Usage) {
        self.input_bytes += new.partial + new.waiting;
        self.input_bytes -= old.partial + old.waiting;
        self.output_bytes += new.reserved + new.unsent;
        self.output_bytes -= old.reserved + old.unsent;
        self.unsent_bytes += new.unsent;
        self.unsent_bytes -= old.unsent;
    }

    pub(super) fn remove(&mut self, id: ConnectionId, usage: Usage) {
        self.update(usage, Usage::default());
        self.readers.remove(&id);
        self.next_readers.remove(id);
        self.starved.remove(id);
    }

    /// Returns the room for further responses on a connection with `unsent` bytes. The few handles of
    /// other servers do not wait for clients.
    pub(super) const fn room(&self, unsent: usize, is_server_handle: bool) -> Room {
        if (is_server_handle || self.output_bytes <= ALL_OUTPUT_BYTES) && unsent <= OUTPUT_BYTES {
            Room::Plenty
        } else if unsent > SMALL_BYTES {
            Room::None
        } else if self.unsent_bytes > ALL_OUTPUT_BYTES_MAX {
            Room::Small
        } else if self.is_exhausted() {
            Room::Share
        } else {
            Room::One
        }
    }

    const fn is_exhausted(&self) -> bool {
        self.output_bytes > ALL_OUTPUT_BYTES_MAX
    }

    /// Makes [`Memory::pop_unblocked`] return `id` when there is room for a large response.
    pub(super) fn wait_for_room(&mut self, id: ConnectionId) {
        self.starved.push(id);
    }

    /// Returns whether the connection `id` may be read. If it must wait for other connections,
    /// [`Memory::pop_unblocked`] returns it later.
    pub(super) fn may_read(&mut self, id: ConnectionId, usage: Usage) -> bool {
        let is_short = self.input_bytes > ALL_INPUT_BYTES_MAX;
        let waiting_max = if is_short { SMALL_BYTES } else { WAITING_BYTES_MAX };
        let unsent_max = if self.is_exhausted() { SMALL_BYTES } else { OUTPUT_BYTES_MAX };
        let is_full = usage.waiting > waiting_max || usage.unsent > unsent_max;

        if is_full || !is_short || usage.partial <= SMALL_BYTES {
            self.end_turn(id);
            return !is_full;
        }

        let has_turn = self.readers.contains(&id);
        if !has_turn {
            self.next_readers.push(id);
        }
        has_turn
    }

    /// Lets another connection complete a large frame in place of `id`.
    pub(super) fn end_turn(&mut self, id: ConnectionId) {
        self.readers.remove(&id);
    }

    pub(super) fn has_unblocked(&self) -> bool {
        self.has_next_reader() || !self.starved.is_empty() && !self.is_exhausted()
    }

    fn has_next_reader(&self) -> bool {
        !self.next_readers.is_empty() && self.readers.len() < READERS_MAX
    }

    /// Returns a connection that has waited for memory, and may continue.
    pub(super) fn pop_unblocked(&mut self) -> Option<ConnectionId> {
        if self.has_next_reader() {
            let id = self.next_readers.pop()?;
            self.readers.insert(id);
            return Some(id);
        }
        if self.is_exhausted() { None } else { self.starved.pop() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_take_turns_at_large_frames_while_memory_is_short() {
        let mut memory = Memory::default();
        let usage = Usage { partial: 1 << 20, ..Usage::default() };
        let ids: Vec<_> = (0..200).map(ConnectionId::Accepted).collect();
        ids.iter().for_each(|_| memory.update(Usage::default(), usage));
        assert!(ids.iter().all(|id| !memory.may_read(*id, usage)));
        assert!(memory.may_read(ConnectionId::Accepted(999), Usage::default()));

        let readers: Vec<_> = std::iter::from_fn(|| memory.pop_unblocked()).collect();
        assert_eq!(readers, ids[..READERS_MAX]);
        assert!(memory.may_read(ids[0], usage));

        memory.remove(ids[0], usage);
        assert_eq!(memory.pop_unblocked(), Some(ids[READERS_MAX]));
    }

    #[test]
    fn a_connection_waits_until_others_have_released_memory_for_responses() {
        let mut memory = Memory::default();
        let usage = Usage { unsent: ALL_OUTPUT_BYTES_MAX + 1, ..Usage::default() };
        memory.update(Usage::default(), usage);
        assert!(memory.room(0, false) == Room::Small);
        assert!(memory.room(0, true) == Room::Plenty);
        memory.wait_for_room(ConnectionId::Accepted(2));
        assert_eq!(memory.pop_unblocked(), None);

        memory.remove(ConnectionId::Accepted(1), usage);
        assert_eq!(memory.pop_unblocked(), Some(ConnectionId::Accepted(2)));
    }
}
