//! The limits on memory and time while a file is read, and on the length of messages.

use super::{datum::Datum, events::Event};
use crate::{Budget, Exhausted, history::HistoryError};

/// The memory that reading may use under any budget.
const BYTES_MIN: u64 = 1 << 20;
/// With the default budget, reading may use this much more memory per byte of the file as stored.
/// A large history then needs no option, but a small compressed file cannot exhaust the memory.
const BYTES_PER_STORED_BYTE: u64 = 64;
/// The memory that one element of a list or map needs while it is parsed and copied.
const BYTES_PER_ELEMENT: u64 = 128;
/// The time limit is polled whenever this much more memory has been charged.
const POLL_BYTES: u64 = 1 << 20;

/// The reason that a parser gives if one event has too many elements.
pub(super) const TOO_MANY_ELEMENTS: &str = "the event has too many elements; split it";

/// Returns the maximum number of elements in the values of one event.
fn elements_max(budget: &Budget) -> usize {
    usize::try_from(budget.memory_bytes.max(BYTES_MIN) / BYTES_PER_ELEMENT).unwrap_or(usize::MAX)
}

/// Returns the memory that reading a file of `stored` bytes may use.
pub(super) fn bytes_max(budget: &Budget, stored: u64) -> u64 {
    let is_default = budget.memory_bytes == Budget::default().memory_bytes;
    let more = if is_default { stored.saturating_mul(BYTES_PER_STORED_BYTE) } else { 0 };
    budget.memory_bytes.max(BYTES_MIN).saturating_add(more)
}

/// An estimate of the memory that reading has used, which also polls the time limit.
pub(super) struct Meter<'a> {
    used: u64,
    limit: u64,
    pub(super) elements_max: usize,
    stop: &'a mut dyn FnMut() -> bool,
}

impl<'a> Meter<'a> {
    /// Starts the estimate for a file of `stored` bytes, which is already in memory.
    pub(super) fn new(budget: &Budget, stored: usize, stop: &'a mut dyn FnMut() -> bool) -> Self {
        let used = stored as u64;
        let elements_max = elements_max(budget);
        Self { used, limit: bytes_max(budget, used), elements_max, stop }
    }

    /// Adds `bytes` to the estimate. Fails if a limit is reached.
    pub(super) fn charge(&mut self, bytes: usize) -> Result<(), HistoryError> {
        let before = self.used;
        self.used += bytes as u64;
        if self.used > self.limit {
            return Err(HistoryError::Limit { exhausted: Exhausted::Memory });
        }

        let is_due = before / POLL_BYTES != self.used / POLL_BYTES;
        if is_due && (self.stop)() {
            return Err(HistoryError::Limit { exhausted: Exhausted::Stopped });
        }
        Ok(())
    }

    /// Adds the memory of `event` and of its share of an operation.
    pub(super) fn charge_event(&mut self, event: &Event) -> Result<(), HistoryError> {
        let values: usize = [&event.key, &event.arg, &event.ret].map(heap_bytes).iter().sum();
        self.charge(2 * size_of::<Event>() + event.f.len() + values)
    }
}

fn heap_bytes(value: &Datum) -> usize {
    match value {
        Datum::Nil | Datum::Bool(_) | Datum::Int(_) => 0,
        Datum::Text(text) | Datum::Keyword(text) => text.capacity(),
        Datum::List(items) => {
            items.capacity() * size_of::<Datum>() + items.iter().map(heap_bytes).sum::<usize>()
        }
        Datum::Map(entries) => {
            let inner = entries.iter().map(|(key, value)| heap_bytes(key) + heap_bytes(value));
            entries.capacity() * 2 * size_of::<Datum>() + inner.sum::<usize>()
        }
    }
}

/// Prepares an error for the caller. An event with too many elements counts as the memory limit,
/// and a message that quotes a huge value is shortened.
pub(super) fn reported(mut error: HistoryError) -> HistoryError {
    if let HistoryError::Line { reason, .. } | HistoryError::Format { reason } = &mut error {
        if reason == TOO_MANY_ELEMENTS {
            return HistoryError::Limit { exhausted: Exhausted::Memory };
        }
        shorten(reason);
    }
    error
}

/// Removes the middle of `message` if it is very long. The end is kept because it gives advice.
pub(super) fn shorten(message: &mut String) {
    const LEADING_CHARS: usize = 600;
    const TRAILING_CHARS: usize = 200;

    if let Some((from, _)) = message.char_indices().nth(LEADING_CHARS)
        && let Some((to, _)) = message[from..].char_indices().nth_back(TRAILING_CHARS)
        && to > 0
    {
        message.replace_range(from..from + to, "…");
    }
}
