//! The pending writes of one client session: those that wait for their sequence numbers
//! (*serials*), and those that wait for a reply.
//!
//! A write is one command, or a batch of commands with consecutive serials. A batch that cannot be
//! sent or answered as a whole is cut into parts, each of which is then a write of its own.

use alloc::{collections::BTreeSet, vec::Vec};

use super::{call::CallId, commands::Commands};
use crate::{Instant, base::sorted_queue::SortedQueue, rsm::BATCH_COMMANDS_MAX};

/// Cuts the caller of a batch like `Vec::split_off`.
pub(super) type SplitCaller<K> = fn(&mut K, usize) -> K;

/// The effects that earlier calls may have had on a write.
#[derive(Clone, Copy, Default)]
pub(super) struct History {
    /// Whether a call has delivered the write, so that a duplicate may still be applied.
    pub(super) was_sent: bool,
    /// Whether an attempt has had an unknown outcome.
    pub(super) may_have_run: bool,
}

struct PendingWrite<C, K> {
    /// Counts the writes in the order of their creation.
    position: u64,
    /// The number of commands.
    count: usize,
    /// The most commands that one request may carry.
    part_max: usize,
    /// `None` once the caller has timed out or was forgotten.
    caller: Option<K>,
    deadline: Option<Instant>,
    /// The commands, unless they are in flight.
    commands: Option<Commands<C>>,
    /// The call that carries the commands, while they are in flight.
    call: Option<CallId>,
    history: History,
}

/// A write that is ready to be sent.
pub(super) struct NextWrite<C> {
    /// The serial of the first command.
    pub(super) serial: u64,
    pub(super) commands: Commands<C>,
    pub(super) may_have_run: bool,
    /// Whether the write is a batch, or has been held back.
    pub(super) may_be_large: bool,
}

/// A write that ended without a response.
pub(super) struct AbandonedWrite<K> {
    pub(super) caller: K,
    /// The serial of the write's first command, if one has been assigned.
    pub(super) serial: Option<u64>,
    /// The call that carries the write, if it is in flight.
    pub(super) call: Option<CallId>,
    /// Whether an earlier call has delivered the write, so that a duplicate may still be applied.
    pub(super) was_sent: bool,
}

/// The pending writes of a session. `C` is the command, and `K` identifies a caller.
///
/// Each write is in either `queued` or `numbered`. `deadlines` indexes both, and `held` marks those
/// in `numbered` that are not in flight.
pub(super) struct Writes<C, K> {
    /// The writes that have no serials yet, by position.
    queued: SortedQueue<u64, PendingWrite<C, K>>,
    queued_commands: usize,
    /// The other writes, by their first serial.
    numbered: SortedQueue<u64, PendingWrite<C, K>>,
    /// The deadlines of the callers that still wait, each with the position of its write.
    deadlines: SortedQueue<(Instant, u64), ()>,
    last_position: u64,
    last_serial: u64,
    window: u64,
    /// The most commands that the transport is likely to take in one request.
    part_max: usize,
    /// The first serials of the writes that wait to be sent again, or for room in the window.
    held: BTreeSet<u64>,
    /// `None` until the first batch.
    split_caller: Option<SplitCaller<K>>,
}

impl<C, K> Writes<C, K> {
    /// Creates an empty set whose writes are numbered from `base + 1`.
    pub(super) const fn new(base: u64) -> Self {
        Self {
            queued: SortedQueue::new(),
            queued_commands: 0,
            numbered: SortedQueue::new(),
            deadlines: SortedQueue::new(),
            last_position: 0,
            last_serial: base,
            window: 0,
            part_max: BATCH_COMMANDS_MAX,
            held: BTreeSet::new(),
            split_caller: None,
        }
    }

    /// Returns the number of queued commands, which have no serial yet.
    pub(super) const fn queued(&self) -> usize {
        self.queued_commands
    }

    /// Returns whether any write waits to be sent.
    pub(super) fn has_unsent(&self) -> bool {
        self.queued_commands > 0 || !self.held.is_empty()
    }

    /// Returns the highest serial up to which every write has been answered or given up.
    pub(super) fn acknowledged(&self) -> u64 {
        self.numbered.first_key().map_or(self.last_serial, |first| first.saturating_sub(1))
    }

    pub(super) fn set_window(&mut self, window: u64) {
        self.window = window.max(1);
    }

    pub(super) fn set_part_max(&mut self, commands: usize) {
        self.part_max = commands.max(1);
    }

    pub(super) const fn set_split_caller(&mut self, split: SplitCaller<K>) {
        self.split_caller = Some(split);
    }

    /// The earliest deadline of a caller.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first_key().map(|(at, _)| at)
    }

    pub(super) fn push(&mut self, caller: K, commands: Commands<C>, deadline: Option<Instant>) {
        let position = self.add_position(deadline);
        let write = PendingWrite {
            position,
            count: commands.len(),
            part_max: BATCH_COMMANDS_MAX,
            caller: Some(caller),
            deadline,
            commands: Some(commands),
            call: None,
            history: History::default(),
        };

        self.queued_commands = self.queued_commands.saturating_add(write.count);
        self.queued.insert(position, write);
    }

    /// Returns the position of a new write, and records its deadline.
    fn add_position(&mut self, deadline: Option<Instant>) -> u64 {
        self.last_position = self.last_position.saturating_add(1);
        if let Some(at) = deadline {
            self.deadlines.insert((at, self.last_position), ());
        }
        self.last_position
    }

    /// Returns the first serial and the number of the commands to send next, if the window has room for
    /// them. A batch waits for room instead of being cut to fit, because parts never join again.
    #[inline]
    fn next_part(&self) -> Option<(u64, usize)> {
        let (serial, write) = match self.held.first() {
            Some(serial) => (*serial, self.numbered.get(serial)?),
            None => (self.last_serial.saturating_add(1), self.queued.iter().next()?.1),
        };

        let window = usize::try_from(self.window).unwrap_or(usize::MAX);
        let count = write.count.min(write.part_max).min(self.part_max).min(window);
        let last = serial.saturating_add(count as u64).saturating_sub(1);
        (last <= self.acknowledged().saturating_add(self.window)).then_some((serial, count))
    }

    /// Takes the next commands to send, if the session's limit on unacknowledged writes allows them.
    #[inline]
    pub(super) fn next_write(&mut self) -> Option<NextWrite<C>> {
        let (serial, count) = self.next_part()?;
        let was_held = self.held.pop_first().is_some();
        if !was_held {
            let write = self.dequeue(self.queued.first_key()?)?;
            self.last_serial = self.last_serial.saturating_add(write.count as u64);
            self.numbered.insert(serial, write);
        }

        let may_be_large = was_held || self.numbered.get(&serial)?.count > 1;
        if may_be_large {
            self.cut(serial, count);
        }
        let write = self.numbered.get_mut(&serial)?;
        let may_have_run = write.history.may_have_run;
        Some(NextWrite { serial, commands: write.commands.take()?, may_have_run, may_be_large })
    }

    fn dequeue(&mut self, position: u64) -> Option<PendingWrite<C, K>> {
        let write = self.queued.remove(&position)?;
        self.queued_commands = self.queued_commands.saturating_sub(write.count);
        Some(write)
    }

    /// Leaves `count` commands in the write at `serial`, which must not be in flight. Any others become
    /// a write that is held back.
    pub(super) fn cut(&mut self, serial: u64, count: usize) {
        let Some(write) = self.numbered.get_mut(&serial) else { return };
        let Some(commands) = write.commands.as_mut().and_then(|all| all.split_off(count)) else {
            return;
        };

        write.count = count;
        let caller = write.caller.as_mut().zip(self.split_caller);
        let caller = caller.map(|(caller, split)| split(caller, count));
        let PendingWrite { part_max, deadline, history, .. } = *write;
        let rest = PendingWrite {
            position: self.add_position(deadline),
            count: commands.len(),
            part_max,
            caller,
            deadline,
            commands: Some(commands),
            call: None,
            history,
        };

        let rest_serial = serial.saturating_add(count as u64);
        self.numbered.insert(rest_serial, rest);
        self.held.insert(rest_serial);
    }

    /// The serial and call of a write that keeps other writes out of the window, although its
    /// caller no longer waits and later writes have been answered.
    pub(super) fn blocker(&self) -> Option<(u64, CallId)> {
        let (&serial, oldest) = self.numbered.iter().next()?;
        if oldest.caller.is_some() || !self.has_unsent() || self.next_part().is_some() {
            return None;
        }

        let call = oldest.call?;
        let pending: u64 = self.numbered.iter().map(|(_, write)| write.count as u64).sum();
        let is_overtaken = pending < self.last_serial.saturating_sub(self.acknowledged());
        is_overtaken.then_some((serial, call))
    }

    /// Records that the write at `serial` was sent in the request `call`.
    pub(super) fn on_sent(&mut self, serial: u64, call: CallId) {
        if let Some(write) = self.numbered.get_mut(&serial) {
            write.call = Some(call);
        }
    }

    /// Requeues the commands of the write at `serial`, whose call has ended. They keep their serials,
    /// and are sent again in parts of at most `part_max` once those fit into the window.
    pub(super) fn hold(
        &mut self,
        serial: u64,
        commands: Commands<C>,
        part_max: usize,
        history: History,
    ) {
        if let Some(write) = self.numbered.get_mut(&serial) {
            write.commands = Some(commands);
            write.call = None;
            write.part_max = part_max.max(1);
            write.history.was_sent |= history.was_sent;
            write.history.may_have_run |= history.may_have_run;
            self.held.insert(serial);
        }
    }

    /// Removes a write that was answered or given up. Returns its caller, if it is still waiting.
    pub(super) fn complete(&mut self, serial: u64) -> Option<K> {
        let write = self.numbered.remove(&serial)?;
        if write.commands.is_some() {
            self.held.remove(&serial);
        }
        if let Some(at) = write.deadline {
            self.deadlines.remove(&(at, write.position));
        }
        write.caller
    }

    /// Takes the next caller whose deadline has passed. Its write stays pending if it already has
    /// serials.
    #[inline]
    pub(super) fn pop_expired(&mut self, now: Instant) -> Option<AbandonedWrite<K>> {
        let (_, position) = self.deadlines.first_key().filter(|(at, _)| *at <= now)?;
        self.abandon(position)
    }

    /// Removes all writes, and returns those whose callers still wait.
    pub(super) fn abandon_all(&mut self) -> Vec<AbandonedWrite<K>> {
        let abandoned = self.abandon_where(|_| true);
        self.numbered = SortedQueue::new();
        self.held.clear();
        abandoned
    }

    /// Drops the queued writes of `caller`. Its writes that already have serials stay pending, without a
    /// caller to notify.
    pub(super) fn forget(&mut self, caller: &K)
    where
        K: PartialEq,
    {
        self.abandon_where(|other| other == caller);
    }

    fn abandon_where(&mut self, is_chosen: impl Fn(&K) -> bool) -> Vec<AbandonedWrite<K>> {
        let all = self.numbered.iter().chain(self.queued.iter()).map(|(_, write)| write);
        let chosen = all.filter(|write| write.caller.as_ref().is_some_and(&is_chosen));
        let positions: Vec<u64> = chosen.map(|write| write.position).collect();
        positions.into_iter().filter_map(|position| self.abandon(position)).collect()
    }

    #[cold]
    fn abandon(&mut self, position: u64) -> Option<AbandonedWrite<K>> {
        let mut queued = self.dequeue(position);
        let (serial, write) = if let Some(write) = &mut queued {
            (None, write)
        } else {
            let (serial, write) =
                self.numbered.iter_mut().find(|(_, write)| write.position == position)?;
            (Some(serial), write)
        };

        if let Some(at) = write.deadline.take() {
            self.deadlines.remove(&(at, position));
        }
        let PendingWrite { call, history: History { was_sent, .. }, .. } = *write;
        Some(AbandonedWrite { caller: write.caller.take()?, serial, call, was_sent })
    }
}
