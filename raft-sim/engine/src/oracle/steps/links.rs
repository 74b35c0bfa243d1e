//! A table with one value for each ordered pair of nodes.

#[derive(Clone, Debug, Default)]
pub(super) struct Links<T>(Vec<Vec<T>>);

impl<T: Copy + Default> Links<T> {
    /// Returns the value that the node with the slot `own` has for `peer`.
    pub(super) fn get_mut(&mut self, own: usize, peer: usize) -> &mut T {
        slot_of(slot_of(&mut self.0, own), peer)
    }

    /// Returns the bit set of `own` and of the peers whose value passes `test`.
    pub(super) fn self_and_peers_where(&self, own: usize, test: impl Fn(&T) -> bool) -> u64 {
        let mut set = 1 << own;
        for (peer, value) in self.0.get(own).into_iter().flatten().enumerate() {
            if test(value) {
                set |= 1 << peer;
            }
        }
        set
    }
}

/// Returns the element `slot` of `list`, which grows as necessary.
pub(super) fn slot_of<T: Default>(list: &mut Vec<T>, slot: usize) -> &mut T {
    if list.len() <= slot {
        list.resize_with(slot + 1, T::default);
    }
    &mut list[slot]
}
