//! Values that were worked out of the rest of the state and may be worked out again.

/// What was worked out of the rest of the state and may be worked out again. Two nodes that differ
/// in this alone are equal.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cached<T>(pub(crate) T);

impl<T> PartialEq for Cached<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Cached<T> {}
