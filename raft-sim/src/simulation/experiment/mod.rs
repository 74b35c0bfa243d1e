//! Experiments that run the log of a simulation on state machines alone, to isolate a defect.
//!
//! A cluster shows that something is wrong. Each experiment varies one thing between two state
//! machines, A and B, so the first experiment that fails identifies which variation exposes the
//! defect.

mod diagnose;
mod scripts;
mod shrink;

use std::time::Duration;

use super::{
    difference::Part,
    failure::{Cause, Failure},
    run::Transcript,
    script::Script,
};

/// The difference between B and A. Each experiment assumes that the earlier ones pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Experiment {
    /// There is no B. A panics, violates the invariant or cannot be serialized.
    Alone,
    /// B is a repetition of A.
    Repeated,
    /// B commits, crashes and exports.
    Crashed,
    /// B restarts from its snapshots.
    Restored,
    /// B imports into a database that is in use.
    Imported,
    /// B also runs the old code.
    Upgraded,
    /// B runs a second later, which reveals a clock with a low resolution.
    Later,
}

/// The evidence from an experiment that has failed.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) experiment: Experiment,
    /// The steps up to the symptom.
    pub(super) script: Script,
    pub(super) symptom: Symptom,
    pub(super) a: Transcript,
    pub(super) b: Option<Transcript>,
}

#[derive(Debug)]
pub(super) enum Symptom {
    /// The last state machine that ran has failed.
    Fails(Failure),
    Differs(Part),
}

impl Finding {
    /// Returns the cause, as far as the experiment alone shows it.
    pub(super) fn cause(&self, is_on_disk: bool) -> Cause {
        if let Symptom::Fails(failure) = &self.symptom
            && (self.b.is_none() || !failure.cause.may_be_consequence())
        {
            return failure.cause;
        }

        let suspect = self.b.as_ref().and_then(|b| b.suspect);
        suspect.unwrap_or(match self.experiment {
            Experiment::Alone | Experiment::Repeated => Cause::OutsideInput,
            Experiment::Crashed | Experiment::Imported => Cause::IncompleteCommit,
            Experiment::Restored if is_on_disk => Cause::IncompleteExport,
            Experiment::Restored => Cause::IncompleteSnapshot,
            Experiment::Upgraded => Cause::MixedVersions,
            Experiment::Later => Cause::Clock,
        })
    }

    /// Returns the cause that the symptom itself proves, which shrinking must preserve.
    fn proven_cause(&self) -> Option<Cause> {
        match &self.symptom {
            Symptom::Fails(failure) if !failure.cause.may_be_consequence() => Some(failure.cause),
            _ => None,
        }
    }
}

/// Lets the wall clock advance, which a correct state machine cannot notice.
#[expect(clippy::disallowed_methods, reason = "the experiment is about the wall clock")]
pub(super) fn pause(experiment: Experiment) {
    match experiment {
        Experiment::Repeated => std::thread::sleep(Duration::from_millis(1)),
        Experiment::Later => std::thread::sleep(Duration::from_millis(1_001)),
        _ => {}
    }
}
