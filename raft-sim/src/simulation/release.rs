//! The facts about the application that the cluster asks for without a state machine.
//!
//! The cluster and its world are compiled again for each type of state machine, which takes long.
//! Those types therefore state only a version, and look up the rest of the code while they run. A
//! simulated cluster must thus examine its requests only on the thread that runs it.

use std::{cell::RefCell, marker::PhantomData};

use raft_runtime::Machine;

use super::instance::Versions;

/// The old or the new code of an application.
pub(super) trait Release: 'static {
    const VERSION: u32;
    const IS_OLD: bool;
}

/// New code at version 1, which most applications have in common.
pub(super) struct First;

impl Release for First {
    const VERSION: u32 = 1;
    const IS_OLD: bool = false;
}

/// Code at the version of `M`.
pub(super) struct VersionOf<M, const IS_OLD: bool>(PhantomData<fn() -> M>);

impl<M: Machine + 'static, const IS_OLD: bool> Release for VersionOf<M, IS_OLD> {
    const VERSION: u32 = M::VERSION;
    const IS_OLD: bool = IS_OLD;
}

thread_local! {
    /// The code that the cluster on this thread runs.
    static RUNNING: RefCell<Option<Versions>> = const { RefCell::new(None) };
}

/// Calls `run`, during which [`running`] returns `versions`.
pub(super) fn while_running<T>(versions: &Versions, run: impl FnOnce() -> T) -> T {
    let outer = RUNNING.replace(Some(versions.clone()));
    let result = run();
    RUNNING.set(outer);
    result
}

/// Returns the code that the cluster on this thread runs.
pub(super) fn running() -> Versions {
    RUNNING.with_borrow(Option::clone).expect("only a running cluster examines its requests")
}
