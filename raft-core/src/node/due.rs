//! The earliest deadline of a node, as it is remembered between two changes.

use core::num::NonZeroU64;

use crate::{base::cached::Cached, types::Instant};

/// The earliest deadline. One word, which a host compares for each of its groups.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NextDeadline {
    earliest: Option<NonZeroU64>,
    /// What it was before the notice of a commit index came up, which is called off as often.
    without_notice: Option<NonZeroU64>,
}

impl Cached<NextDeadline> {
    #[inline(always)]
    pub(crate) const fn at(at: Option<Instant>) -> Self {
        let earliest = match at {
            Some(at) => NonZeroU64::new(at.0),
            None => None,
        };
        Self(NextDeadline { earliest, without_notice: None })
    }

    /// The deadline, if it is known.
    #[inline(always)]
    pub(crate) fn known(&self) -> Option<Instant> {
        self.0.earliest.map(|at| Instant(at.get()))
    }

    /// A notice is due at `at`.
    #[inline(always)]
    pub(crate) fn on_notice(&mut self, at: Instant) {
        if let Some(due) = self.known() {
            let without_notice = self.0.earliest;
            self.0 = NextDeadline { without_notice, ..Self::at(Some(due.min(at))).0 };
        }
    }

    /// The notice is not needed any more.
    #[inline(always)]
    pub(crate) const fn on_notice_called_off(&mut self) {
        self.0 = NextDeadline { earliest: self.0.without_notice, without_notice: None };
    }

    /// What was due at `at` is due later.
    pub(crate) fn on_postponed(&mut self, at: Instant) {
        let at = NonZeroU64::new(at.0);
        if self.0.earliest == at || self.0.without_notice == at {
            *self = Self::default();
        }
    }
}
