//! The generations of a named group that is deleted and created again.
//!
//! The ledger has the steps of one generation, but the calls of all, because clients keep their
//! handles. A call that began before the current generation may have reached either, so its result
//! is not checked. No other generation may serve a call that began later.

use raft_core::{LogIndex, NodeId};

use super::{CallId, Input, Ledger, Sample, SharedLedger, operation};
use crate::oracle::{About, Defect};

impl SharedLedger {
    /// Returns this ledger for the replicas of the given generation.
    pub(in crate::runtime) fn of_generation(&self, generation: usize) -> Self {
        Self { generation, ..self.clone() }
    }

    /// Returns whether the ledger has the steps of this value's generation.
    pub(in crate::runtime) fn is_current(&self) -> bool {
        self.lock().generation == self.generation
    }
}

impl Ledger {
    pub(in crate::runtime) const fn generation(&self) -> usize {
        self.generation
    }

    /// Forgets all steps, because the group has been created again.
    pub(in crate::runtime) fn begin_generation(&mut self, generation: usize) {
        self.rewind(LogIndex::ZERO);
        self.calls.iter_mut().for_each(|call| call.step = None);
        self.generation = generation;
        self.first_call = self.calls.len();
    }

    /// Returns whether the call `id` began before the current generation.
    pub(super) const fn is_inherited(&self, id: CallId) -> bool {
        id < self.first_call
    }

    /// Checks a step of a state machine that belongs to another generation.
    pub(in crate::runtime) fn on_foreign_step(&mut self, node: NodeId, input: &Input) {
        let Input::Command(id, _) = *input else { return };
        let problem = (!self.is_inherited(id)).then(|| {
            format!("{node} applied operation {id}, which began after its group had a successor")
                .about(&[&node, &operation(id)])
        });
        self.check(Defect::TwoGenerationsServe, Some(node), problem);
    }

    /// Records a sample of a state machine that belongs to another generation.
    pub(in crate::runtime) fn on_foreign_sample(&mut self, node: NodeId, sample: Sample) {
        self.record_answer(node, &sample);
        if let Sample::Query { call, answer, .. } = sample
            && let Some(call) = self.calls.get_mut(call)
        {
            call.foreign_answers.push(answer);
        }
    }

    /// Returns whether only another generation has given `answer` to the call `id`.
    pub(super) fn is_foreign_answer(&self, id: CallId, answer: &[u8]) -> bool {
        let call = &self.calls[id];
        call.foreign_answers.iter().any(|given| given == answer)
            && call.answers.iter().all(|given| given.bytes != answer)
    }
}
