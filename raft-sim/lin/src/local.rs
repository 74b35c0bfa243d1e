//! Looks for a violation that a few operations prove, while the search of the whole key is stalled.
//!
//! To refute a history, the search must try every way in which the earlier operations with unknown
//! outcomes could have taken effect, and their number grows exponentially. The checks in this
//! module avoid that. Each examines a weaker requirement that every linearizable history meets, so
//! they can prove a violation but never its absence.
//!
//! 1. [`Model::refute`] tests the invariants of the model, such as the total of a bank.
//! 2. [`relaxed`] checks a window of operations and lets all others take effect any number of times.
//! 3. [`sources`] checks the operations of a window that can have observed only a few writes.

mod relaxed;
mod sources;
#[cfg(all(test, feature = "formats"))]
mod tests;

use relaxed::Relaxed;
use sources::Sources;

use crate::{Budget, history::Operation, model::Model};

type Op<M> = Operation<<M as Model>::Call, <M as Model>::Reply>;

/// A kind of window. Both fields count operations.
#[derive(Clone, Copy)]
struct WindowKind {
    size: usize,
    /// The distance between two windows of this kind.
    stride: usize,
}

/// The kinds of windows to check. The largest must be last.
const WINDOWS: &[WindowKind] = &[
    WindowKind { size: 4, stride: 1 },
    WindowKind { size: 16, stride: 4 },
    WindowKind { size: 64, stride: 16 },
];
/// The number of steps of these checks that take about as long as one search state.
const STEPS_PER_STATE: u64 = 4;
/// The number of steps that one poll of a stalled search pays for.
const STEPS_PER_POLL: u64 = 4_096 * STEPS_PER_STATE;
/// The search counts as stalled if it passes fewer operations than this between two polls.
const PROGRESS_MIN: usize = 16;
/// The memory that one window may need. With a smaller budget, nothing is checked.
const WINDOW_BYTES: u64 = 8 << 20;

/// A pass of windows over the operations of one key, which can be paused and resumed.
pub(crate) struct Scan<'a, M: Model> {
    model: &'a M,
    part: &'a [&'a Op<M>],
    windows: &'static [WindowKind],
    /// The position of the furthest operation that the search has reached.
    reached: usize,
    /// The position after the last operation of the latest window.
    end: usize,
    relaxed: Relaxed<'a, M>,
    sources: Sources,
    steps: u64,
    steps_paid: u64,
    steps_max: u64,
    /// The positions of operations that have no valid order, in ascending order.
    pub(crate) conflict: Option<Vec<u32>>,
}

impl<'a, M: Model> Scan<'a, M> {
    /// Prepares a pass over `part`, which must be in order of invocation.
    pub(crate) fn new(model: &'a M, part: &'a [&'a Op<M>], budget: &Budget) -> Self {
        let states = if budget.memory_bytes < WINDOW_BYTES { 0 } else { budget.configurations };
        Self {
            model,
            part,
            windows: WINDOWS,
            reached: 0,
            end: 0,
            relaxed: Relaxed::new(model, part),
            sources: Sources::default(),
            steps: 0,
            steps_paid: 0,
            steps_max: states.saturating_mul(STEPS_PER_STATE),
            conflict: None,
        }
    }

    /// Records that the search has reached the operation at `position`. If the search is stalled,
    /// works for about as long as the search did. Returns whether a violation is proven.
    pub(crate) fn poll(&mut self, position: u32) -> bool {
        let before = self.reached;
        self.reached = before.max(position as usize);
        if self.reached - before < PROGRESS_MIN {
            self.steps_paid += STEPS_PER_POLL;
            while self.steps < self.steps_paid && self.advance() {}
        }
        self.conflict.is_some()
    }

    /// Checks the remaining windows, unless `stop` returns `true` or the budget runs out.
    pub(crate) fn finish(&mut self, stop: &mut dyn FnMut() -> bool) {
        while !stop() && self.advance() {}
    }

    /// Checks the windows that end at the next operation. Returns whether the pass can continue.
    fn advance(&mut self) -> bool {
        let Self { model, part, .. } = *self;
        if self.conflict.is_some() || self.end == part.len() || self.steps >= self.steps_max {
            return false;
        }

        if self.end == 0 {
            self.steps += part.len() as u64;
            self.conflict = model.refute(part);
        }

        // The operations that the search has passed have a valid order, so skip their windows.
        self.end = self.end.max(self.reached) + 1;
        let end = self.end;
        let largest = self.windows[self.windows.len() - 1].size;
        self.relaxed.summarize(end.saturating_sub(largest));

        for (kind, &WindowKind { size, stride }) in self.windows.iter().enumerate() {
            if self.conflict.is_none() && (end.is_multiple_of(stride) || end == part.len()) {
                let window = end.saturating_sub(size)..end;
                self.conflict = self.relaxed.conflict(kind, window.clone(), &mut self.steps);
                if self.conflict.is_none() && size == largest {
                    self.conflict = self.sources.conflict(model, part, window, &mut self.steps);
                }
            }
        }
        self.conflict.is_none()
    }
}

/// Returns whether a pass with very small windows reports a violation in `part`. This lets the
/// comparison with brute force exercise the checks on small histories.
pub(crate) fn finds_conflict<M: Model>(model: &M, part: &[&Op<M>]) -> bool {
    let mut scan = Scan::new(model, part, &Budget::default());
    scan.windows = &[WindowKind { size: 2, stride: 3 }, WindowKind { size: 3, stride: 2 }];
    scan.relaxed.steps_max = 200;
    scan.finish(&mut || false);
    scan.conflict.is_some()
}
