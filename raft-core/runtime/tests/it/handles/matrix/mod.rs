//! Behaviours that must be equal in all four variants of a group: the main group of a server or a
//! named group of a `Runtime`, with its state in memory or on disk.

/// Defines four tests for each listed function, one for each variant.
///
/// The function's type parameter is the [`Form`](account::Form) of the state, and its argument is the
/// [`Kind`](cluster::Kind) of the group.
macro_rules! matrix {
    ($($test:ident),* $(,)?) => {$(
        mod $test {
            use crate::matrix::{
                account::{Account, AccountOnDisk},
                cluster::Kind,
            };

            #[test]
            fn main_in_memory() {
                super::$test::<Account>(Kind::Main);
            }

            #[test]
            fn main_on_disk() {
                super::$test::<AccountOnDisk>(Kind::Main);
            }

            #[test]
            fn named_in_memory() {
                super::$test::<Account>(Kind::Named);
            }

            #[test]
            fn named_on_disk() {
                super::$test::<AccountOnDisk>(Kind::Named);
            }
        }
    )*};
}

mod account;
mod admin;
mod calls;
mod cluster;
mod maintenance;
mod repair;
mod sessions;
