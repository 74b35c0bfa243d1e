//! Mistakes planted in the checker's own algorithms, for its tests.
//!
//! A comparison that never found anything has shown nothing. Each of these turns one
//! line of an algorithm wrong, and the comparison with brute force must notice. Outside of tests
//! none can be switched on and nothing of them is left.

/// One line that is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mistake {
    /// A value held at one moment may lie inside the time another is held for certain.
    BackwardZonesFree,
    /// Two values of a queue may change places.
    QueueOrderFree,
    /// A dequeue may find nothing whatever is inside.
    QueueAlwaysMaybeEmpty,
    /// A completed addition that no read has may come before reads.
    HiddenAddsFree,
    /// Transactions may change places in time.
    TransactionsOutOfTime,
    /// The stream takes any two sets of used unknown outcomes for comparable.
    StreamCoversTooMuch,
    /// The search does.
    SearchCoversTooMuch,
    /// Only unknown outcomes that help at once are ever used.
    OnlyHelpAtOnce,
    /// What was open when a window begins does nothing in it.
    OpenForgotten,
    /// A transaction may read what is not there yet.
    ReadsAnyTime,
    /// An unknown outcome that empties the state cannot lead to what grows from there.
    RootForgotten,
}

#[cfg(test)]
mod switch {
    use core::cell::Cell;

    use super::Mistake;

    thread_local! {
        static PLANTED: Cell<Option<Mistake>> = const { Cell::new(None) };
    }

    pub(crate) fn planted(mistake: Mistake) -> bool {
        PLANTED.get() == Some(mistake)
    }

    /// Runs `work` with `mistake` planted.
    pub(crate) fn with<T>(mistake: Mistake, work: impl FnOnce() -> T) -> T {
        PLANTED.set(Some(mistake));
        let done = work();
        PLANTED.set(None);
        done
    }
}

#[cfg(test)]
pub(super) use switch::{planted, with};

/// Nothing is planted outside of tests.
#[cfg(not(test))]
pub(super) const fn planted(_mistake: Mistake) -> bool {
    false
}

#[test]
fn every_planted_line_is_noticed_by_the_comparison() {
    use crate::reference::{Subject, campaign};
    for (mistake, subject, decider) in [
        (Mistake::BackwardZonesFree, Subject::Register, "the pipeline"),
        (Mistake::QueueOrderFree, Subject::Queue, "the pipeline"),
        (Mistake::QueueAlwaysMaybeEmpty, Subject::Queue, "the pipeline"),
        (Mistake::HiddenAddsFree, Subject::SetWhole, "the pipeline"),
        (Mistake::TransactionsOutOfTime, Subject::ListAppend, "the pipeline"),
        (Mistake::StreamCoversTooMuch, Subject::Append, "the stream"),
        (Mistake::SearchCoversTooMuch, Subject::Kv, "the search over plain states"),
        (Mistake::OnlyHelpAtOnce, Subject::Kv, "the search over plain states"),
        (Mistake::OpenForgotten, Subject::Kv, "the check of the last operations"),
        (Mistake::ReadsAnyTime, Subject::RwRegister, "the pipeline"),
    ] {
        let found = with(mistake, || campaign(subject, 77, 200_000));
        let differs = found.expect_err(&format!("{mistake:?} is not noticed"));
        // Explanations rest on the last operations too.
        let expected = match mistake {
            Mistake::OpenForgotten => [decider, "the explanation"],
            _ => [decider; 2],
        };
        assert!(expected.contains(&differs.decider), "{mistake:?}: {}", differs.decider);
    }
}
