//! The queue of outputs that wait to be polled.
//!
//! The outbox is normally filled only when it is empty, so it is a plain vector instead of a ring
//! buffer, and both cursors reset when the last output is taken. Outputs are constructed in place,
//! because copying one would stall on the preceding stores to its fields.

use alloc::vec::Vec;

use crate::output::Output;

/// A FIFO queue of outputs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    /// The storage. The slots in `first..end` are occupied.
    slots: Vec<Option<Output>>,
    first: u32,
    /// The slot after the last output, or 0 if the queue is empty.
    end: u32,
}

impl Outbox {
    pub(crate) const fn len(&self) -> usize {
        self.end.saturating_sub(self.first) as usize
    }

    #[inline(always)]
    pub(crate) const fn is_empty(&self) -> bool {
        self.end == 0
    }

    pub(crate) fn push_back(&mut self, output: Output) {
        self.emit(|| output);
    }

    pub(crate) fn extend(&mut self, outputs: impl IntoIterator<Item = Output>) {
        for output in outputs {
            self.push_back(output);
        }
    }

    /// Appends the output that `make` constructs. For speed, `make` should capture only references
    /// and clone what it needs.
    #[inline(always)]
    pub(crate) fn emit(&mut self, make: impl FnOnce() -> Output) {
        match self.slots.get_mut(self.end as usize) {
            // The slot is empty, so skip the drop code.
            Some(slot) => core::mem::forget(slot.replace(make())),
            None => self.push_growing(make()),
        }
        // This cannot wrap, because one pass never builds 2^32 outputs.
        self.end = self.end.wrapping_add(1);
    }

    #[cold]
    #[inline(never)]
    fn push_growing(&mut self, output: Output) {
        self.slots.push(Some(output));
    }

    #[inline(always)]
    pub(crate) fn pop_front(&mut self) -> Option<Output> {
        if self.end == 0 {
            return None;
        }

        let at = self.first;
        self.first = at.wrapping_add(1);
        if self.first == self.end {
            self.first = 0;
            self.end = 0;
        }

        // Take the output last, so that it is moved only once.
        self.slots.get_mut(at as usize)?.take()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Output> {
        self.slots.iter().flatten()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Output> {
        self.slots.iter_mut().flatten()
    }
}

impl PartialEq for Outbox {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Outbox {}

#[cfg(test)]
mod tests {
    use alloc::collections::VecDeque;

    use super::*;
    use crate::types::LogIndex;

    /// Compares the outbox with a `VecDeque` over every sequence of ten pushes and pops.
    #[test]
    fn behaves_like_a_fifo_queue() {
        for code in 0..(1_u32 << 10) {
            let mut outbox = Outbox::default();
            let mut reference = VecDeque::new();
            for step in 1..=10 {
                let output = || Output::CompactTo(LogIndex(step));
                let is_push = (code >> (step - 1)) & 1 == 0;
                if is_push {
                    outbox.emit(output);
                    reference.push_back(output());
                } else {
                    assert_eq!(outbox.pop_front(), reference.pop_front());
                }

                assert_eq!(outbox.len(), reference.len());
                assert_eq!(outbox.is_empty(), reference.is_empty());
                assert!(outbox.iter().eq(&reference));
                let mut rebuilt = Outbox::default();
                reference.iter().for_each(|output| rebuilt.push_back(output.clone()));
                assert_eq!(outbox, rebuilt);
            }
        }
    }
}
