//! The boundary around the application's code, where a panic need not stop the state machine.

/// Runs a call into the application's code. A program with `std` supplies a function that catches
/// panics, so that a faulty callback fails one request instead of the node.
#[derive(Clone, Copy, Debug)]
pub struct Boundary(pub fn(&mut dyn FnMut()));

impl Boundary {
    /// The boundary that lets panics through.
    pub(super) const OPEN: Self = Self(|call| call());

    /// Returns the result of `call`, or `None` if this boundary has caught its panic.
    #[inline]
    pub(crate) fn call<T>(self, mut call: impl FnMut() -> T) -> Option<T> {
        let mut result = None;
        (self.0)(&mut || result = Some(call()));
        result
    }
}
