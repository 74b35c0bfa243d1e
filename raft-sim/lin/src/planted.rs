//! Bugs that tests can inject into the checker's own algorithms.
//!
//! The comparison with brute force is meaningful only if it can detect errors. Each injected bug
//! breaks one line of an algorithm, and a test requires the comparison to catch it. Outside tests,
//! the bugs cannot be enabled and are compiled away.

/// A bug that tests can inject into one of the checker's algorithms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mistake {
    /// The register algorithm does not reject a backward zone that lies inside a forward zone.
    BackwardZonesFree,
    /// The queue algorithm does not check FIFO order.
    QueueOrderFree,
    /// The queue algorithm lets a dequeue report an empty queue at any time.
    QueueAlwaysMaybeEmpty,
    /// The set algorithm lets a completed add precede reads that do not contain its element.
    HiddenAddsFree,
    /// The list-append algorithm ignores real-time order.
    TransactionsOutOfTime,
    /// The streaming checker treats any set of used unknown-outcome operations as a subset of any
    /// other, and so discards search states that it needs.
    StreamCoversTooMuch,
    /// The search treats any set of used unknown-outcome operations as a subset of any other, and
    /// so prunes search states that it needs.
    SearchCoversTooMuch,
    /// The search tries only those unknown-outcome operations that directly help a pending one.
    OnlyHelpAtOnce,
    /// The check of the last few operations ignores those that were pending when its window began.
    OpenForgotten,
    /// The check of a few operations ignores the writes that were invoked after its window began.
    LaterWritesForgotten,
    /// The algorithm for register transactions lets a transaction read a version that is not
    /// current.
    ReadsAnyTime,
    /// The search overlooks that an unknown-outcome operation which empties the state can lead to
    /// any value that grows from there.
    RootForgotten,
}

#[cfg(all(test, feature = "formats"))]
mod switch {
    use core::cell::Cell;

    use super::Mistake;

    thread_local! {
        static PLANTED: Cell<Option<Mistake>> = const { Cell::new(None) };
    }

    pub(crate) fn planted(mistake: Mistake) -> bool {
        PLANTED.get() == Some(mistake)
    }

    /// Runs `work` with the bug `mistake` enabled on this thread.
    pub(crate) fn with<T>(mistake: Mistake, work: impl FnOnce() -> T) -> T {
        PLANTED.set(Some(mistake));
        let result = work();
        PLANTED.set(None);
        result
    }
}

#[cfg(all(test, feature = "formats"))]
pub(super) use switch::{planted, with};

/// Returns `false`, because bugs are never injected outside tests.
#[cfg(not(all(test, feature = "formats")))]
pub(super) const fn planted(_mistake: Mistake) -> bool {
    false
}

#[cfg(feature = "formats")]
#[test]
#[ignore = "a long campaign, which .ci/nightly/checker runs"]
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
        (Mistake::LaterWritesForgotten, Subject::Kv, "the check of a few operations"),
        (Mistake::ReadsAnyTime, Subject::RwRegister, "the pipeline"),
    ] {
        let found = with(mistake, || campaign(subject, 77, 200_000));
        let disagreement = found.expect_err(&format!("{mistake:?} is not noticed"));

        // Explanations also use the check of the last operations, and run the pipeline on parts of
        // the history, so they may expose these bugs first.
        let is_shared = mistake == Mistake::OpenForgotten || decider == "the pipeline";
        let expected = [decider, if is_shared { "the explanation" } else { decider }];
        assert!(expected.contains(&disagreement.decider), "{mistake:?}: {}", disagreement.decider);
    }
}
