//! A wrapper for values that do not count when nodes are compared.

/// A cache or a spare allocation. All instances compare equal, so their contents never make two
/// nodes unequal.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cached<T>(pub(crate) T);

impl<T> PartialEq for Cached<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Cached<T> {}
