//! A larger stack for the tests of deeply nested values.

use std::thread;

/// Runs `test` on a thread with a stack of 64 MiB.
///
/// The decoders are generic, so they are compiled with these tests and without optimisation. Their
/// stack frames are then several times as large as in a release build.
pub(crate) fn with_large_stack(test: fn()) {
    thread::Builder::new().stack_size(64 << 20).spawn(test).unwrap().join().unwrap();
}
