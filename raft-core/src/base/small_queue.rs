//! A queue optimized for holding at most one element.
//!
//! With a fast disk and nearby peers, the queues of pending writes, in-flight appends and pending
//! applies each hold a single element, which is pushed and popped for every log entry. The first
//! element is therefore stored inline, and only further elements use a heap-allocated ring buffer.

use alloc::collections::VecDeque;

use crate::base::lazy::Lazy;

/// A FIFO queue that stores its first element inline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SmallQueue<T: 'static> {
    first: Option<T>,
    /// The elements after the first. Empty whenever `first` is `None`.
    more: Lazy<VecDeque<T>>,
}

impl<T> Default for SmallQueue<T> {
    fn default() -> Self {
        Self { first: None, more: Lazy::default() }
    }
}

impl<T> SmallQueue<T> {
    pub(crate) fn len(&self) -> usize {
        if self.first.is_none() { 0 } else { self.more.len().saturating_add(1) }
    }

    pub(crate) const fn first(&self) -> Option<&T> {
        self.first.as_ref()
    }

    /// Returns whether the queue holds exactly one element.
    pub(crate) fn is_single(&self) -> bool {
        self.first.is_some() && self.more.is_empty()
    }

    #[inline(always)]
    pub(crate) fn push(&mut self, element: T) {
        if self.first.is_none() {
            self.first = Some(element);
        } else {
            self.more.push_back(element);
        }
    }

    /// Removes and returns the first element.
    #[inline(always)]
    pub(crate) fn pop(&mut self) -> Option<T> {
        let next = self.more.allocated().and_then(VecDeque::pop_front);
        core::mem::replace(&mut self.first, next)
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(crate) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        match at.checked_sub(1) {
            None => self.first.as_mut(),
            Some(at) => self.more.allocated()?.get_mut(at),
        }
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.first.iter().chain(self.more.iter())
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.first.iter_mut().chain(self.more.allocated().into_iter().flatten())
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    /// Compares the queue with a `VecDeque` over every sequence of ten pushes and pops.
    #[test]
    fn behaves_like_a_fifo_queue() {
        for code in 0..1_u32 << 10 {
            let mut queue = SmallQueue::default();
            let mut reference = VecDeque::new();
            for step in 0..10 {
                if code >> step & 1 == 0 {
                    queue.push(step);
                    reference.push_back(step);
                } else {
                    assert_eq!(queue.pop(), reference.pop_front());
                }

                assert_eq!((queue.len(), queue.first()), (reference.len(), reference.front()));
                assert_eq!(queue.is_single(), reference.len() == 1);
                assert!(
                    queue.iter().eq(&reference) && queue.iter().rev().eq(reference.iter().rev())
                );
                assert_eq!(
                    queue.iter_mut().collect::<Vec<_>>(),
                    reference.iter_mut().collect::<Vec<_>>()
                );
                for at in 0..=reference.len() {
                    assert_eq!(queue.get_mut(at), reference.get_mut(at));
                }
            }

            queue.clear();
            assert_eq!(queue.len(), 0);
        }
    }
}
