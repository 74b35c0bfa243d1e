//! An explanation as data, for tools that link its sentences to the events of a trace.

use crate::units::Ns;

/// An explanation of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Account {
    /// The size of the cluster and of the schedule.
    pub setup: String,
    /// The events that matter, in the order in which they happened.
    pub sentences: Vec<Sentence>,
    /// The broken rule with the state of the nodes involved, or the verdict. It may have several lines.
    pub conclusion: String,
}

/// One sentence of an [`Account`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sentence {
    /// The time of the last event, or `None` if the sentence summarizes omitted events.
    pub at: Option<Ns>,
    /// The sentence, without its time.
    pub text: String,
    /// The indexes in the trace of the events that the sentence describes, in ascending order.
    pub events: Vec<usize>,
    /// Whether the sentence describes a step that Raft does not allow.
    pub faulty: bool,
}
