//! The faults that wait for a moment of the protocol, in the world of messages and in that of bytes.

use raft_core::NodeId;

use crate::{
    schedule::{
        Fault,
        strike::{Moment, Strike},
    },
    units::Ns,
};

/// A fault that is waiting for its trigger.
#[derive(Clone, Copy, Debug)]
pub struct TriggeredFault {
    pub moment: Moment,
    /// The id of the node on which the trigger must occur, or [`Fault::ANY_NODE`].
    pub node: u64,
    pub after_outputs: u64,
    pub strike: Strike,
    pub for_ns: Ns,
}

impl TriggeredFault {
    const fn applies_to(&self, node: NodeId) -> bool {
        self.node == Fault::ANY_NODE || self.node == node.0
    }

    /// Returns the count of the fault's coverage point among `hits`, or 0 if it waits for another moment.
    const fn count_in(&self, hits: &[u64]) -> u64 {
        if let Moment::Point(point) = self.moment { hits[point as usize] } else { 0 }
    }

    /// Returns whether the fault ends the process.
    pub(crate) const fn is_crash(&self) -> bool {
        matches!(self.strike, Strike::Kill | Strike::PowerLoss | Strike::PowerLossOfAll)
    }

    /// Returns how many outputs of the triggering step are executed before the fault. All of them
    /// are if the fault is not a crash.
    pub fn outputs_left(&self) -> usize {
        let outputs = if self.is_crash() { self.after_outputs } else { u64::MAX };
        usize::try_from(outputs).unwrap_or(usize::MAX)
    }
}

#[derive(Debug)]
struct Waiting {
    fault: TriggeredFault,
    /// The node whose disk will crash at the fault's moment.
    reserved_for: Option<NodeId>,
    /// How often the run had reached the fault's coverage point when that was last checked.
    hits: u64,
}

/// The armed faults, in the order in which they were armed.
#[derive(Debug, Default)]
pub struct Triggers {
    waiting: Vec<Waiting>,
}

impl Triggers {
    /// Arms `fault`. `hits` is how often the run has reached each coverage point so far.
    pub fn arm(&mut self, fault: TriggeredFault, hits: &[u64]) {
        self.waiting.push(Waiting { fault, reserved_for: None, hits: fault.count_in(hits) });
    }

    /// Returns whether no fault is armed.
    pub const fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Cancels all armed faults.
    pub fn disarm(&mut self) {
        self.waiting.clear();
    }

    /// Removes and returns the first fault for `node` whose moment `occurs`.
    pub fn take(
        &mut self,
        node: NodeId,
        occurs: impl Fn(Moment) -> bool,
    ) -> Option<TriggeredFault> {
        let is_due =
            |Waiting { fault, .. }: &Waiting| fault.applies_to(node) && occurs(fault.moment);
        let first = self.waiting.iter().position(is_due)?;
        Some(self.waiting.remove(first).fault)
    }

    /// Removes and returns the first fault for `node` whose coverage point the run has reached since the
    /// last call, as its `hits` show.
    pub fn take_reached(&mut self, node: NodeId, hits: &[u64]) -> Option<TriggeredFault> {
        let mut first = None;
        for (at, waiting) in self.waiting.iter_mut().enumerate() {
            let count = waiting.fault.count_in(hits);
            let is_reached = core::mem::replace(&mut waiting.hits, count) < count;
            if is_reached && waiting.fault.applies_to(node) {
                first.get_or_insert(at);
            }
        }
        Some(self.waiting.remove(first?).fault)
    }

    /// Reserves the first unreserved fault that waits for `moment`, and returns that fault. Does
    /// nothing if the fault does not apply to `node`, or if `node` already has a reservation.
    ///
    /// A file system reaches some moments in the middle of a job, so its crash is arranged in advance.
    pub fn reserve(&mut self, node: NodeId, moment: Moment) -> Option<TriggeredFault> {
        if self.waiting.iter().any(|waiting| waiting.reserved_for == Some(node)) {
            return None;
        }

        let is_free = |waiting: &&mut Waiting| {
            waiting.fault.moment == moment && waiting.reserved_for.is_none()
        };
        let first = self.waiting.iter_mut().find(is_free)?;
        if !first.fault.applies_to(node) {
            return None;
        }

        first.reserved_for = Some(node);
        Some(first.fault)
    }

    /// Removes and returns the fault that is reserved for `node`.
    pub fn take_reserved(&mut self, node: NodeId) -> Option<TriggeredFault> {
        let at = self.waiting.iter().position(|waiting| waiting.reserved_for == Some(node))?;
        Some(self.waiting.remove(at).fault)
    }
}
