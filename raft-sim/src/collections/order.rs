//! A stable sort that is compiled once: it sorts places, and then moves the items there.

use core::cmp::Ordering;

/// Sorting as `sort`, `sort_by` and `sort_by_key` do it: equal items keep their order.
pub(crate) trait Order<T> {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn order_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.order_by(|one, other| key(one).cmp(&key(other)));
    }

    fn order(&mut self)
    where
        T: Ord,
    {
        self.order_by(T::cmp);
    }
}

impl<T> Order<T> for [T] {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let places = sorted(self.len(), &|one, other| compare(&self[one], &self[other]));
        arrange(places, &mut |one, other| self.swap(one, other));
    }
}

/// Which of `count` items comes first, second, and so on; nothing if they are in order.
#[inline(never)]
fn sorted(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..count).all(|place| compare(place - 1, place).is_le()) {
        return Vec::new();
    }
    let mut places: Vec<usize> = (0..count).collect();
    places.sort_by(|&one, &other| compare(one, other));
    places
}

/// Swaps items until the one that stood at `places[n]` stands at `n`.
#[inline(never)]
pub(super) fn arrange(mut places: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for first in 0..places.len() {
        let mut at = first;
        loop {
            let from = core::mem::replace(&mut places[at], at);
            if from == first {
                break;
            }
            swap(at, from);
            at = from;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Order;
    use crate::random::stream::{Purpose, Stream};

    #[test]
    fn it_sorts_as_the_stable_sort_does() {
        let mut stream = Stream::new(1, Purpose::PLAN);
        for count in 0..200 {
            let mut ours: Vec<(u64, u64)> = (0..count).map(|n| (stream.below(20), n)).collect();
            let mut twin = ours.clone();
            ours.order_by_key(|item| item.0);
            twin.sort_by_key(|item| item.0);
            assert_eq!(ours, twin);
        }
    }
}
