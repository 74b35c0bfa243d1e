//! The records that explain a node's behaviour but never affect it.

use alloc::{boxed::Box, vec::Vec};

use crate::{base::lazy::Empty, error::Rejected, note::Note, output::Output};

/// The maximum number of notes buffered between polls. Further notes are dropped.
const NOTES_MAX: usize = 64;

/// The notes that wait to be polled, and the counts of invalid inputs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Diagnostics {
    notes: Vec<Note>,
    /// The number of rejected inputs for each reason. Empty until the first rejection.
    rejections: Vec<u64>,
    clock_regressions: u64,
}

impl Empty for Diagnostics {
    const EMPTY: &'static Self =
        &Self { notes: Vec::new(), rejections: Vec::new(), clock_regressions: 0 };
}

impl Diagnostics {
    /// Buffers `note` if there is room, and returns whether it did.
    pub(super) fn record(&mut self, note: Note) -> bool {
        if self.notes.len() >= NOTES_MAX {
            return false;
        }
        self.notes.push(note);
        true
    }

    pub(super) const fn has_notes(&self) -> bool {
        !self.notes.is_empty()
    }

    /// Removes the buffered notes, and returns the outputs that report them.
    pub(super) fn take_notes(&mut self) -> impl Iterator<Item = Output> {
        self.notes.drain(..).map(|note| Output::Note(Box::new(note)))
    }

    pub(super) fn count_rejection(&mut self, rejected: Rejected) {
        self.rejections.resize(Rejected::COUNT, 0);
        if let Some(count) = self.rejections.get_mut(rejected as usize) {
            *count = count.saturating_add(1);
        }
    }

    /// Iterates over the reasons for which inputs were rejected, each with its count.
    pub(super) fn rejections(&self) -> impl Iterator<Item = (Rejected, u64)> {
        let counts = Rejected::ALL.iter().copied().zip(self.rejections.iter().copied());
        counts.filter(|(_, count)| *count > 0)
    }

    pub(super) const fn count_clock_regression(&mut self) {
        self.clock_regressions = self.clock_regressions.saturating_add(1);
    }

    pub(super) const fn clock_regressions(&self) -> u64 {
        self.clock_regressions
    }
}
