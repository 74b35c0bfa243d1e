//! Checks the operations of a window that can have observed only a few writes.
//!
//! A linearizable history stays linearizable if replies are forgotten, and if operations are
//! removed that no remaining operation may have observed. This check keeps the chosen operations
//! and the writes that they may have observed, called their *sources*, and searches only those.

use core::ops::Range;
use std::collections::BTreeMap;

use super::{Op, STEPS_PER_STATE, WINDOW_BYTES};
use crate::{
    Budget,
    model::Model,
    search::{Answer, search_plainly},
    window::with_unknown_reply,
};

/// The maximum number of sources of a chosen operation, including indirect ones.
const SOURCES_MAX: usize = 8;
/// The maximum number of search states for one search of a window.
const CONFIGURATIONS_MAX: u64 = 5_000;

/// The sources of the operations in the latest window, by position. `None` means too many.
#[derive(Debug, Default)]
pub(super) struct Sources(BTreeMap<usize, Option<Vec<usize>>>);

impl Sources {
    /// Returns the positions of operations in `window`, and of their sources, that have no valid
    /// order. Adds the work to `steps`.
    pub(super) fn conflict<M: Model>(
        &mut self,
        model: &M,
        part: &[&Op<M>],
        window: Range<usize>,
        steps: &mut u64,
    ) -> Option<Vec<u32>> {
        self.0.retain(|at, _| window.contains(at));
        for at in window.filter(|&at| part[at].reply.is_some()) {
            self.0.entry(at).or_insert_with(|| sources_of(model, part, at, steps));
        }

        let mut chosen: Vec<(usize, &[usize])> =
            self.0.iter().filter_map(|(&at, sources)| Some((at, sources.as_deref()?))).collect();
        let mut conflict = refute(model, part, &chosen, steps)?;
        for at in (0..chosen.len()).rev() {
            let left_out = chosen.remove(at);
            match refute(model, part, &chosen, steps) {
                Some(smaller) => conflict = smaller,
                None => chosen.insert(at, left_out),
            }
        }
        Some(conflict)
    }
}

/// Searches the `chosen` operations, which are given by position and with their sources. Returns
/// the positions of all of them if they have no valid order.
fn refute<M: Model>(
    model: &M,
    part: &[&Op<M>],
    chosen: &[(usize, &[usize])],
    steps: &mut u64,
) -> Option<Vec<u32>> {
    let sources = chosen.iter().flat_map(|(_, sources)| *sources);
    let mut kept: BTreeMap<usize, Op<M>> =
        sources.map(|&at| (at, with_unknown_reply(part[at]))).collect();
    kept.extend(chosen.iter().map(|&(at, _)| (at, part[at].clone())));
    let subset: Vec<&Op<M>> = kept.values().collect();
    if subset.is_empty() {
        return None;
    }

    let budget = Budget { configurations: CONFIGURATIONS_MAX, memory_bytes: WINDOW_BYTES };
    let (answer, cost) =
        search_plainly(&subset, &mut *model.space(&subset), &budget, &mut || false);
    *steps += cost.configurations * STEPS_PER_STATE;
    matches!(answer, Answer::Impossible(_)).then(|| kept.keys().map(|&at| at as u32).collect())
}

/// Returns the positions of the sources of the operation at `position`, or `None` if there are too
/// many.
fn sources_of<M: Model>(
    model: &M,
    part: &[&Op<M>],
    position: usize,
    steps: &mut u64,
) -> Option<Vec<usize>> {
    let mut sources = Vec::new();
    let mut observers = vec![part[position].clone()];

    while let Some(observer) = observers.pop() {
        *steps += part.len() as u64 / 4;
        for (at, &write) in part.iter().enumerate() {
            if model.may_see(&observer, write)
                && at != position
                && !model.is_read(&write.call, write.reply.as_ref())
                && !sources.contains(&at)
            {
                if sources.len() == SOURCES_MAX {
                    return None;
                }
                sources.push(at);
                observers.push(with_unknown_reply(write));
            }
        }
    }
    Some(sources)
}
