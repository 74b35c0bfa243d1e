//! Short queues: at most one element nearly always, and room for more.
//!
//! One write open, one append on its way, one batch in the machine: with a fast disk
//! and a near peer each of these queues holds one element that comes and goes with every entry. So
//! the first lives in place, and only what comes behind it needs a ring.

use alloc::collections::VecDeque;

use crate::base::lazy::Lazy;

/// A queue whose first element lives in place.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(bound(
        serialize = "T: serde::Serialize + 'static",
        deserialize = "T: serde::Deserialize<'de> + 'static"
    ))
)]
pub(crate) struct SmallQueue<T: 'static> {
    first: Option<T>,
    /// Empty if there is no first.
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

    /// Whether it holds exactly one.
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

    /// Takes the first out.
    #[inline(always)]
    pub(crate) fn pop(&mut self) -> Option<T> {
        let next = self.more.made().and_then(VecDeque::pop_front);
        core::mem::replace(&mut self.first, next)
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(crate) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        match at.checked_sub(1) {
            None => self.first.as_mut(),
            Some(at) => self.more.made()?.get_mut(at),
        }
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.first.iter().chain(self.more.iter())
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.first.iter_mut().chain(self.more.made().into_iter().flatten())
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    /// Every sequence of ten pushes and pops, beside a plain queue.
    #[test]
    fn it_is_a_queue() {
        for code in 0..1_u32 << 10 {
            let (mut sut, mut twin) = (SmallQueue::default(), VecDeque::new());
            for step in 0..10 {
                if code >> step & 1 == 0 {
                    sut.push(step);
                    twin.push_back(step);
                } else {
                    assert_eq!(sut.pop(), twin.pop_front());
                }
                assert_eq!((sut.len(), sut.first()), (twin.len(), twin.front()));
                assert_eq!(sut.is_single(), twin.len() == 1);
                assert!(sut.iter().eq(&twin) && sut.iter().rev().eq(twin.iter().rev()));
                assert_eq!(sut.iter_mut().collect::<Vec<_>>(), twin.iter_mut().collect::<Vec<_>>());
                for at in 0..=twin.len() {
                    assert_eq!(sut.get_mut(at), twin.get_mut(at));
                }
            }
            sut.clear();
            assert_eq!(sut.len(), 0);
        }
    }
}
