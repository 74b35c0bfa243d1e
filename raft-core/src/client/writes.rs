//! The pending writes of one client session: those that wait for a sequence number (their
//! *serial*), and those that wait for a reply.

use alloc::{
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};

use super::call::CallId;
use crate::{Instant, base::sorted_queue::SortedQueue};

struct PendingWrite<C, K> {
    /// Counts the writes in the order of their submission.
    position: u64,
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

/// The pending writes of a session. `C` is the command, and `K` identifies a caller.
///
/// Each write is in either `queued` or `numbered`. `deadlines` indexes both, and `held` marks those
/// in `numbered` that are not in flight.
pub(super) struct Writes<C, K> {
    /// The writes that have no serial yet, by position.
    queued: SortedQueue<u64, PendingWrite<C, K>>,
    /// One slot for each assigned serial above `acknowledged`. A slot is empty if its write has ended
    /// before an earlier one.
    numbered: VecDeque<Option<PendingWrite<C, K>>>,
    /// The deadlines of the callers that still wait, each with the position of its write.
    deadlines: SortedQueue<(Instant, u64), ()>,
    last_position: u64,
    window: u64,
    /// The highest serial number up to which every write has been answered or given up.
    acknowledged: u64,
    /// The sequence numbers of commands that are held back because the group has lowered its limit
    /// on a session's unacknowledged writes.
    held: BTreeSet<u64>,
}

impl<C, K> Writes<C, K> {
    /// Creates an empty set whose writes are numbered from `base + 1`.
    pub(super) const fn new(base: u64) -> Self {
        Self {
            queued: SortedQueue::new(),
            numbered: VecDeque::new(),
            deadlines: SortedQueue::new(),
            last_position: 0,
            window: 0,
            acknowledged: base,
            held: BTreeSet::new(),
        }
    }

    /// Returns the number of queued writes, which have no sequence number yet.
    pub(super) const fn queued(&self) -> usize {
        self.queued.len()
    }

    pub(super) const fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    pub(super) fn set_window(&mut self, window: u64) {
        self.window = window.max(1);
    }

    /// The earliest deadline of a caller.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first_key().map(|(at, _)| at)
    }

    pub(super) fn push(&mut self, caller: K, command: C, deadline: Option<Instant>) {
        self.last_position = self.last_position.saturating_add(1);
        let position = self.last_position;
        let write = PendingWrite {
            position,
            caller: Some(caller),
            deadline,
            command: Some(command),
            call: None,
            was_held: false,
        };

        self.queued.insert(position, write);
        if let Some(at) = deadline {
            self.deadlines.insert((at, position), ());
        }
    }

    /// Takes the next command to send and its sequence number, if the session's limit on
    /// unacknowledged writes allows one.
    #[inline]
    pub(super) fn next_command(&mut self) -> Option<(u64, C)> {
        if self.held.is_empty() && !self.is_window_full() {
            let mut write = self.queued.remove(&self.queued.first_key()?)?;
            let serial = self.serial_of(self.numbered.len());
            let command = write.command.take()?;
            self.numbered.push_back(Some(write));
            return Some((serial, command));
        }

        let highest = self.acknowledged.saturating_add(self.window);
        let serial = *self.held.first().filter(|serial| **serial <= highest)?;
        self.held.remove(&serial);
        Some((serial, self.slot(serial)?.as_mut()?.command.take()?))
    }

    /// The serial and call of a write that keeps queued writes out of the window, although its
    /// caller no longer waits and later writes have been answered.
    pub(super) fn blocker(&self) -> Option<(u64, CallId)> {
        if self.queued() == 0 || !self.is_window_full() {
            return None;
        }

        let oldest = self.numbered.front()?.as_ref()?;
        if oldest.caller.is_some() {
            return None;
        }

        let call = oldest.call?;
        let is_overtaken = self.numbered.iter().any(Option::is_none);
        is_overtaken.then(|| (self.serial_of(0), call))
    }

    /// Records that the command with sequence number `serial` was sent in the request `call`.
    pub(super) fn on_sent(&mut self, serial: u64, call: CallId) {
        if let Some(Some(write)) = self.slot(serial) {
            write.call = Some(call);
        }
    }

    /// Keeps a command that a server rejected, to resend it once its sequence number is within the
    /// session's limit on unacknowledged writes.
    pub(super) fn hold(&mut self, serial: u64, command: C) {
        if let Some(Some(write)) = self.slot(serial) {
            write.command = Some(command);
            write.call = None;
            write.was_held = true;
            self.held.insert(serial);
        }
    }

    /// Removes a write that was answered or given up, and advances the acknowledged sequence number
    /// if possible. Returns the write's caller, if it is still waiting.
    pub(super) fn complete(&mut self, serial: u64) -> Option<K> {
        let write = self.slot(serial)?.take()?;
        if let Some(at) = write.deadline {
            self.deadlines.remove(&(at, write.position));
        }

        while let Some(None) = self.numbered.front() {
            self.numbered.pop_front();
            self.acknowledged = self.acknowledged.saturating_add(1);
        }
        write.caller
    }

    /// Takes the next caller whose deadline has passed. Its write stays pending if it already has a
    /// sequence number.
    #[inline]
    pub(super) fn pop_expired(&mut self, now: Instant) -> Option<AbandonedWrite<K>> {
        let (_, position) = self.deadlines.first_key().filter(|(at, _)| *at <= now)?;
        self.abandon(position)
    }

    /// Removes all writes, and returns those whose callers still wait.
    pub(super) fn abandon_all(&mut self) -> Vec<AbandonedWrite<K>> {
        let abandoned = self.abandon_where(|_| true);
        self.numbered.clear();
        self.held.clear();
        abandoned
    }

    /// Drops the queued writes of `caller`. Its writes that already have a sequence number stay
    /// pending, without a caller to notify.
    pub(super) fn forget(&mut self, caller: &K)
    where
        K: PartialEq,
    {
        self.abandon_where(|other| other == caller);
    }

    fn abandon_where(&mut self, is_chosen: impl Fn(&K) -> bool) -> Vec<AbandonedWrite<K>> {
        let all = self.numbered.iter().flatten().chain(self.queued.iter().map(|(_, write)| write));
        let chosen = all.filter(|write| write.caller.as_ref().is_some_and(&is_chosen));
        let positions: Vec<u64> = chosen.map(|write| write.position).collect();

        let mut abandoned = Vec::new();
        for position in positions {
            if let Some(write) = self.abandon(position) {
                abandoned.push(write);
            }
        }
        abandoned
    }

    #[cold]
    fn abandon(&mut self, position: u64) -> Option<AbandonedWrite<K>> {
        let mut queued = self.queued.remove(&position);
        let (serial, write) = if let Some(write) = &mut queued {
            (None, write)
        } else {
            let has_position = |write: &PendingWrite<C, K>| write.position == position;
            let at =
                self.numbered.iter().position(|slot| slot.as_ref().is_some_and(has_position))?;
            (Some(self.serial_of(at)), self.numbered.get_mut(at)?.as_mut()?)
        };

        if let Some(at) = write.deadline.take() {
            self.deadlines.remove(&(at, position));
        }
        let PendingWrite { call, was_held, .. } = *write;
        Some(AbandonedWrite { caller: write.caller.take()?, serial, call, was_held })
    }

    fn is_window_full(&self) -> bool {
        self.numbered.len() as u64 >= self.window
    }

    const fn serial_of(&self, slot: usize) -> u64 {
        self.acknowledged.saturating_add(slot as u64).saturating_add(1)
    }

    fn slot(&mut self, serial: u64) -> Option<&mut Option<PendingWrite<C, K>>> {
        let at = serial.checked_sub(self.serial_of(0))?;
        self.numbered.get_mut(usize::try_from(at).ok()?)
    }
}
