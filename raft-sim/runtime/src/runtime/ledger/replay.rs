//! Runs a fresh state machine through the ledger's steps, and compares it with the real ones.
//!
//! The fresh state machine never loads a snapshot, so it also finds state that snapshots omit.

use raft_core::rsm::{Format, Machine};

use super::{Input, Ledger, Origin, RecordedSample, Sample, Step, encode, operation};
use crate::{
    oracle::{About, Defect, Details},
    runtime::{Application, probe::digest_of},
};

/// The likely causes of a difference between two state machines with the same history.
const HINT: &str = "check that the state machine uses no clock, randomness or hash map order, and \
                    that its snapshot has all of its state";

/// A difference, with the place where the real state machine showed it.
pub(in crate::runtime) struct Mismatch {
    pub(in crate::runtime) origin: Origin,
    pub(in crate::runtime) defect: Defect,
    pub(in crate::runtime) details: Details,
}

impl Ledger {
    /// Replays all steps, and returns the first difference or violation of the invariant.
    pub(in crate::runtime) fn replay<A: Application>(
        &self,
        application: &A,
    ) -> Result<(), Mismatch> {
        let mut machine = application.machine();
        let mut samples: Vec<_> = self.samples.iter().collect();
        samples.sort_by_key(|recorded| recorded.steps);
        let mut samples = samples.into_iter().peekable();

        for done in 0..=self.steps.len() {
            while let Some(RecordedSample { origin, sample, .. }) =
                samples.next_if(|recorded| recorded.steps == done)
            {
                if let Some((defect, difference)) = self.compare::<A>(&machine, sample) {
                    let node = origin.node;
                    let index = self.index_after(done);
                    let details = difference
                        .within(|text| format!("after index {index}, {node} {text}; {HINT}"))
                        .about(&[&node, &index]);
                    return Err(Mismatch { origin: *origin, defect, details });
                }
            }
            if let Some(step) = self.steps.get(done) {
                self.replay_step(application, &mut machine, step)?;
            }
        }
        Ok(())
    }

    /// Repeats `step` on `machine`, and checks its reply and the invariant.
    fn replay_step<A: Application>(
        &self,
        application: &A,
        machine: &mut A::Machine,
        step: &Step,
    ) -> Result<(), Mismatch> {
        let describe = || self.describe(&step.context, &step.input);
        let mismatch = |defect, text: String| Mismatch {
            origin: step.origin,
            defect,
            details: text.about(&[step]),
        };

        let reply = repeat::<A>(machine, step);
        if reply != step.reply {
            let node = step.origin.node;
            let real = (self.printers.reply)(&step.reply);
            let fresh = (self.printers.reply)(&reply);
            let text = format!(
                "for {}, {node} replied {real}, but a replay of the log replies {fresh}; {HINT}",
                describe()
            );
            return Err(mismatch(Defect::ReplicasDiffer, text));
        }

        application.invariant(machine).map_err(|reason| {
            mismatch(Defect::InvariantBroken, format!("after {}: {reason}", describe()))
        })
    }

    /// Describes how `sample` differs from what `machine` gives, if it does.
    fn compare<A: Application>(
        &self,
        machine: &A::Machine,
        sample: &Sample,
    ) -> Option<(Defect, Details)> {
        match sample {
            Sample::Query { call, query, answer } => {
                let fresh = encode(&machine.query(postcard::from_bytes(query).ok()?));
                (fresh != *answer).then(|| {
                    let query = (self.printers.query)(query);
                    let [real, fresh] = [answer, &fresh].map(|bytes| (self.printers.answer)(bytes));
                    let difference = format!(
                        "answered operation {call}, {query}, with {real}, but a replay of the log \
                         answers {fresh}"
                    )
                    .about(&[&operation(*call)]);
                    (Defect::ReplicasDiffer, difference)
                })
            }
            &Sample::State { version, digest } => {
                let is_current = version == A::Machine::VERSION;
                let fresh =
                    if is_current { machine.capture().ok() } else { machine.capture_as(version) };
                let difference = "serialized its state differently";
                (digest_of(fresh?) != digest)
                    .then(|| (Defect::SnapshotsDiffer, difference.to_owned().about(&[])))
            }
        }
    }
}

/// Repeats `step` on `machine`, and returns the encoded reply.
fn repeat<A: Application>(machine: &mut A::Machine, step: &Step) -> Vec<u8> {
    match &step.input {
        Input::Command(_, command) => {
            let command = postcard::from_bytes(command).ok();
            let reply = command.and_then(|command| machine.try_apply(&step.context, command).ok());
            return reply.as_ref().map(encode).unwrap_or_default();
        }
        Input::SessionEnded(session) => machine.session_ended(&step.context, *session),
        Input::Tick => machine.replicated_tick(&step.context),
        Input::Calendar(unix_ms) => machine.calendar_tick(&step.context, *unix_ms),
    }
    Vec::new()
}
