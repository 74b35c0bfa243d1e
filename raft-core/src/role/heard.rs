//! What leaders said is committed, and how old the machine's state is by that.
//!
//! State is as old as the newest moment at which nothing was committed that the machine lacks by now.
//! Two moments are kept: the newest whose commands it is known to hold, and the next one it is on its
//! way to. So an age is never too low, and at most twice as high as it could be.

use crate::types::{Instant, LogIndex};

/// What was heard of the group's commit index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct KnownCommit {
    /// The highest that the present term's leader stated.
    pub(crate) commit: LogIndex,
    /// The machine holds all that was committed then; 0 for no such moment.
    held: Instant,
    /// The next such moment, once it has applied this much; 0 for none.
    next: Instant,
    committed: LogIndex,
}

impl KnownCommit {
    /// Everything committed `at` that moment stands at or below `committed`; the machine has
    /// `applied` so much.
    #[inline(always)]
    pub(crate) const fn knows(&mut self, at: Instant, committed: LogIndex, applied: LogIndex) {
        if applied.0 >= self.committed.0 {
            self.held = self.next;
            (self.next, self.committed) = (at, committed);
        }
    }

    /// A leader of another term will say anew what is committed, and perhaps less.
    pub(crate) const fn enter_term(&mut self, applied: LogIndex) {
        self.commit = LogIndex::ZERO;
        if applied.0 < self.committed.0 {
            (self.next, self.committed) = (self.held, LogIndex::ZERO);
        }
    }

    /// How old the state at `applied` is at most; `None` if that was never known in this boot.
    pub(crate) fn age_ns(&self, now: Instant, applied: LogIndex) -> Option<u64> {
        let at = if applied >= self.committed { self.next } else { self.held };
        (at > Instant(0)).then(|| now.since(at))
    }

    /// Everything that decides what is said of it next.
    pub(crate) fn fold(&self, now: Instant, mut word: impl FnMut(u64)) {
        word(self.commit.0);
        word(self.committed.0);
        for at in [self.held, self.next] {
            word(now.since(at));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_as_old_as_the_newest_moment_whose_commands_it_has() {
        let mut sut = KnownCommit::default();
        let age = |sut: &KnownCommit, now, applied| sut.age_ns(Instant(now), LogIndex(applied));
        assert_eq!(age(&sut, 100, 50), None, "nobody has said what is committed");
        sut.knows(Instant(10), LogIndex(5), LogIndex(3));
        assert_eq!(age(&sut, 20, 4), None);
        // The machine is on its way to 5, whatever is committed meanwhile.
        sut.knows(Instant(30), LogIndex(9), LogIndex(4));
        assert_eq!((age(&sut, 40, 4), age(&sut, 40, 5)), (None, Some(30)));
        sut.knows(Instant(50), LogIndex(12), LogIndex(5));
        assert_eq!((age(&sut, 60, 11), age(&sut, 60, 12)), (Some(50), Some(10)));
        // Who leads next has not said anything, and may know of less.
        sut.enter_term(LogIndex(11));
        assert_eq!(age(&sut, 70, 12), Some(60));
        sut.knows(Instant(80), LogIndex(11), LogIndex(11));
        assert_eq!(age(&sut, 90, 11), Some(10));
    }
}
