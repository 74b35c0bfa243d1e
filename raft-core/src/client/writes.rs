//! The pending writes of one client session: those that wait for a sequence number (their
//! *serial*), and those that wait for a reply.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use super::light::CallId;
use crate::Instant;

struct PendingWrite<C, K> {
    /// `None` once the caller has timed out or was forgotten.
    caller: Option<K>,
    deadline: Option<Instant>,
    /// The command, unless it is in flight.
    command: Option<C>,
    /// The call that carries the command, while it is in flight.
    call: Option<CallId>,
    /// Whether a server rejected a copy of the command because the window was full.
    was_held: bool,
}

/// A write that ended without a response.
pub(super) struct AbandonedWrite<K> {
    pub(super) caller: K,
    /// The write's sequence number in its session, if one has been assigned.
    pub(super) serial: Option<u64>,
    /// The call that carries the write, if it is in flight.
    pub(super) call: Option<CallId>,
    /// Whether an earlier call has delivered the write, so that a duplicate may still be applied.
    pub(super) was_held: bool,
}

/// Identifies a pending write. Writes that have a sequence number in the session sort before those
/// still queued, because they are older.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Serial(u64),
    /// The position in the queue of writes that have no sequence number yet.
    Queued(u64),
}

/// The pending writes of a session. `C` is the command, and `K` identifies a caller.
pub(super) struct Writes<C, K> {
    writes: BTreeMap<Key, PendingWrite<C, K>>,
    /// The deadlines of the callers that still wait.
    deadlines: BTreeSet<(Instant, Key)>,
    queued: usize,
    last_position: u64,
    window: u64,
    /// The highest sequence number assigned to a write of this session so far.
    serial: u64,
    /// The highest serial number up to which all replies have arrived. The next field holds the
    /// higher serial numbers whose replies arrived out of order.
    acknowledged: u64,
    known: BTreeSet<u64>,
    /// The sequence numbers of commands that are held back because the group has lowered its limit
    /// on a session's unacknowledged writes.
    held: BTreeSet<u64>,
}

impl<C, K> Writes<C, K> {
    /// Creates an empty set whose writes are numbered from `base + 1`.
    pub(super) const fn new(base: u64) -> Self {
        Self {
            writes: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            queued: 0,
            last_position: 0,
            window: 0,
            serial: base,
            acknowledged: base,
            known: BTreeSet::new(),
            held: BTreeSet::new(),
        }
    }

    /// Returns the number of queued writes, which have no sequence number yet.
    pub(super) const fn queued(&self) -> usize {
        self.queued
    }

    pub(super) const fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    pub(super) fn set_window(&mut self, window: u64) {
        self.window = window.max(1);
    }

    /// The earliest deadline of a caller.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    pub(super) fn push(&mut self, caller: K, command: C, deadline: Option<Instant>) {
        self.last_position = self.last_position.saturating_add(1);
        let (caller, command) = (Some(caller), Some(command));
        let write = PendingWrite { caller, deadline, command, call: None, was_held: false };
        self.insert(Key::Queued(self.last_position), write);
    }

    /// Takes the next command to send and its sequence number, if the session's limit on
    /// unacknowledged writes allows one.
    pub(super) fn next_command(&mut self) -> Option<(u64, C)> {
        let highest = self.acknowledged.saturating_add(self.window);
        if self.held.is_empty() && self.serial < highest {
            let (key, _) = self.writes.range(Key::Queued(0)..).next()?;
            let write = self.remove(*key)?;
            self.serial = self.serial.saturating_add(1);
            self.insert(Key::Serial(self.serial), write);
            return self.take_command(self.serial);
        }
        let serial = *self.held.first().filter(|serial| **serial <= highest)?;
        self.held.remove(&serial);
        self.take_command(serial)
    }

    /// The serial and call of a write that keeps queued writes out of the window, although its
    /// caller no longer waits and later writes have been answered.
    pub(super) fn blocker(&self) -> Option<(u64, CallId)> {
        let is_full = self.serial >= self.acknowledged.saturating_add(self.window);
        if !is_full || self.queued == 0 || self.known.is_empty() {
            return None;
        }
        let serial = self.acknowledged.saturating_add(1);
        let write = self.writes.get(&Key::Serial(serial)).filter(|it| it.caller.is_none())?;
        Some((serial, write.call?))
    }

    fn take_command(&mut self, serial: u64) -> Option<(u64, C)> {
        Some((serial, self.writes.get_mut(&Key::Serial(serial))?.command.take()?))
    }

    /// Records that the command with sequence number `serial` was sent in the request `call`.
    pub(super) fn sent(&mut self, serial: u64, call: CallId) {
        if let Some(write) = self.writes.get_mut(&Key::Serial(serial)) {
            write.call = Some(call);
        }
    }

    /// Keeps a command that a server rejected, to resend it once its sequence number is within the
    /// session's limit on unacknowledged writes.
    pub(super) fn hold(&mut self, serial: u64, command: C) {
        if let Some(write) = self.writes.get_mut(&Key::Serial(serial)) {
            (write.command, write.call, write.was_held) = (Some(command), None, true);
            self.held.insert(serial);
        }
    }

    /// Removes a write whose outcome is final, and advances the acknowledged sequence number if
    /// possible. Returns the write's caller, if it is still waiting.
    pub(super) fn complete(&mut self, serial: u64) -> Option<K> {
        let write = self.remove(Key::Serial(serial))?;
        self.known.insert(serial);
        while self.known.remove(&self.acknowledged.saturating_add(1)) {
            self.acknowledged = self.acknowledged.saturating_add(1);
        }
        write.caller
    }

    /// Takes the next caller whose deadline has passed. Its write stays pending if it already has a
    /// sequence number.
    pub(super) fn pop_expired(&mut self, now: Instant) -> Option<AbandonedWrite<K>> {
        let (_, key) = *self.deadlines.first().filter(|(at, _)| *at <= now)?;
        self.abandon(key)
    }

    /// Removes all writes, and returns those whose callers still wait.
    pub(super) fn abandon_all(&mut self) -> Vec<AbandonedWrite<K>> {
        let keys: Vec<Key> = self.writes.keys().copied().collect();
        let abandoned = keys.into_iter().filter_map(|key| self.abandon(key)).collect();
        self.writes.clear();
        self.held.clear();
        abandoned
    }

    /// Drops the queued writes of `caller`. Its writes that already have a sequence number stay
    /// pending, without a caller to notify.
    pub(super) fn forget(&mut self, caller: &K)
    where
        K: PartialEq,
    {
        let own = self.writes.iter().filter(|(_, write)| write.caller.as_ref() == Some(caller));
        let keys: Vec<Key> = own.map(|(key, _)| *key).collect();
        keys.into_iter().for_each(|key| _ = self.abandon(key));
    }

    fn abandon(&mut self, key: Key) -> Option<AbandonedWrite<K>> {
        let mut write = self.remove(key)?;
        let (caller, call, was_held) = (write.caller.take(), write.call, write.was_held);
        let serial = match key {
            Key::Serial(serial) => {
                self.insert(key, PendingWrite { deadline: None, ..write });
                Some(serial)
            }
            Key::Queued(_) => None,
        };
        Some(AbandonedWrite { caller: caller?, serial, call, was_held })
    }

    fn insert(&mut self, key: Key, write: PendingWrite<C, K>) {
        self.queued = self.queued.saturating_add(matches!(key, Key::Queued(_)).into());
        self.deadlines.extend(write.deadline.map(|at| (at, key)));
        self.writes.insert(key, write);
    }

    fn remove(&mut self, key: Key) -> Option<PendingWrite<C, K>> {
        let write = self.writes.remove(&key)?;
        self.queued = self.queued.saturating_sub(matches!(key, Key::Queued(_)).into());
        if let Some(at) = write.deadline {
            self.deadlines.remove(&(at, key));
        }
        Some(write)
    }
}
