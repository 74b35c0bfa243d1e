//! Behaviours that must be equal in all four variants of a group: the main group of a server or a
//! named group of a `Runtime`, with its state in memory or on disk.

/// Defines four tests for each listed function, one for each variant, on the given `Network`. Two
/// of them are ignored.
///
/// The function's type parameter is the [`Form`](account::Form) of the state, and its argument is the
/// rest of the [`Variant`](cluster::Variant).
macro_rules! matrix {
    ($network:ident: $($test:ident),* $(,)?) => {$(
        mod $test {
            use crate::{
                handles::matrix::{
                    account::AccountOnDisk,
                    cluster::{Kind, Variant},
                },
                harness::Network,
                machines::ledger::Account,
            };

            const MAIN: Variant = Variant { kind: Kind::Main, network: Network::$network };
            const NAMED: Variant = Variant { kind: Kind::Named, network: Network::$network };

            #[test]
            fn main_in_memory() {
                super::$test::<Account>(MAIN);
            }

            #[test]
            #[ignore = "the other variants cover each kind and form; .ci/nightly/runtime runs it"]
            fn main_on_disk() {
                super::$test::<AccountOnDisk>(MAIN);
            }

            #[test]
            #[ignore = "the other variants cover each kind and form; .ci/nightly/runtime runs it"]
            fn named_in_memory() {
                super::$test::<Account>(NAMED);
            }

            #[test]
            fn named_on_disk() {
                super::$test::<AccountOnDisk>(NAMED);
            }
        }
    )*};
}

mod account;
mod admin;
mod batches;
mod calls;
mod cluster;
mod maintenance;
mod repair;
mod sessions;
