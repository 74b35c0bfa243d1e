//! A wrapper for cached values that can be recomputed from the rest of the state.

/// A cached value derived from other state. All instances compare equal, so the contents of a cache
/// never make two nodes unequal.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cached<T>(pub(crate) T);

impl<T> PartialEq for Cached<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Cached<T> {}
