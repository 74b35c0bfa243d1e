//! A history as it was known at some moment.
//!
//! What was invoked later is not there, and what returned later has an unknown outcome. If the whole
//! has an order, so has this: every operation took effect at a moment of its interval, and those
//! that did so by then are an order of what is left. So whatever contradicts itself here contradicts
//! itself in the whole.

use super::history::Operation;

/// `part`, in order of invocation, as it was known at time `at`. `open` holds what changes by that.
pub(super) fn until<'a, C: Clone, R: Clone>(
    part: &[&'a Operation<C, R>],
    at: u64,
    open: &'a mut Vec<Operation<C, R>>,
) -> Vec<&'a Operation<C, R>> {
    let begun = part.partition_point(|operation| operation.invoked <= at);
    let part = &part[..begun];
    let later = |operation: &Operation<C, R>| operation.returned.is_some_and(|end| end > at);
    open.clear();
    open.extend(part.iter().filter(|operation| later(operation)).map(|&operation| Operation {
        returned: None,
        reply: None,
        ..operation.clone()
    }));
    let mut changed = open.iter();
    let now = |&operation: &&'a Operation<C, R>| {
        if later(operation) { changed.next().unwrap_or(operation) } else { operation }
    };
    part.iter().map(now).collect()
}
