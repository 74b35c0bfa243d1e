//! Lets the simulator observe the node of a driver that knows nothing of the simulator.
//!
//! While a [`Tap`] is set on a thread, it receives every call of [`Node::boot`], [`Node::step`] and
//! [`Node::poll`] on that thread, and makes the real call itself. The request methods of a node go
//! through `step`. Only `raft-sim` enables the feature `tap`.

use alloc::{rc::Rc, sync::Arc};
use core::cell::Cell;

use crate::{
    error::Rejected,
    input::{Accepted, Input},
    node::Node,
    options::Options,
    output::Output,
    storage::{Boot, recover::BootError},
    types::Instant,
};

/// The receiver of the calls on a node. No tap is set while one of these methods runs.
pub trait Tap {
    /// Takes the place of [`Node::boot`].
    ///
    /// # Errors
    /// Returns the error of the real call.
    fn boot(&self, options: Arc<Options>, boot: Boot, now: Instant) -> Result<Node, BootError>;

    /// Takes the place of [`Node::step`].
    ///
    /// # Errors
    /// Returns the error of the real call.
    fn step(&self, node: &mut Node, now: Instant, input: Input) -> Result<Accepted, Rejected>;

    /// Takes the place of [`Node::poll`].
    fn poll(&self, node: &mut Node) -> Option<Output>;
}

std::thread_local! {
    static TAP: Cell<Option<Rc<dyn Tap>>> = const { Cell::new(None) };
    /// Whether `TAP` has a value. A variable without a destructor is faster to read.
    static IS_SET: Cell<bool> = const { Cell::new(false) };
}

/// Sets or removes the tap of this thread, and returns the previous tap.
pub fn replace(tap: Option<Rc<dyn Tap>>) -> Option<Rc<dyn Tap>> {
    IS_SET.set(tap.is_some());
    TAP.replace(tap)
}

#[inline(always)]
pub(super) fn is_set() -> bool {
    IS_SET.get()
}

/// Passes the tap to `call`, and leaves it unset in the meantime.
fn lend<T>(call: impl FnOnce(Option<&dyn Tap>) -> T) -> T {
    let tap = replace(None);
    let result = call(tap.as_deref());
    replace(tap);
    result
}

#[cold]
pub(super) fn boot(options: Arc<Options>, boot: Boot, now: Instant) -> Result<Node, BootError> {
    lend(|tap| match tap {
        Some(tap) => tap.boot(options, boot, now),
        None => Node::boot(options, boot, now),
    })
}

#[cold]
#[inline(never)]
pub(super) fn step(node: &mut Node, now: Instant, input: Input) -> Result<Accepted, Rejected> {
    lend(|tap| match tap {
        Some(tap) => tap.step(node, now, input),
        None => node.step_fast(now, input),
    })
}

#[cold]
#[inline(never)]
pub(super) fn poll(node: &mut Node) -> Option<Output> {
    lend(|tap| tap?.poll(node))
}
