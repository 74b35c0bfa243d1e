//! Tests of the checker as a whole. They are unit tests because they switch on planted mistakes.

/// Defines two tests that call the function `$name` with a number of rounds: one with `$rounds`
/// for the nightly run, and one with a twentieth of them.
macro_rules! short_and_long {
    ($name:ident, $rounds:expr) => {
        mod $name {
            #[test]
            fn short() {
                super::$name($rounds / 20);
            }

            #[test]
            #[ignore = "a long campaign, which .ci/nightly/checker runs"]
            fn long() {
                super::$name($rounds);
            }
        }
    };
}
pub(crate) use short_and_long;

mod brute;
mod flaws;
mod laws;
