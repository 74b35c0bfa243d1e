//! Collects what goes into a node and what comes out of it.
//!
//! A driver that owns the node passes its calls through a [`Tape`], and one that uses a replica calls
//! [`ProtocolHalf::record`](crate::rsm::ProtocolHalf::record).

use alloc::vec::Vec;
use core::mem;

use super::NodeState;
use crate::{
    Accepted, Entry, Envelope, Input, Instant, LogIndex, LogPosition, Message, Node, Output,
    Rejected,
};

/// One input of a node, and everything that the node did before its next input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The time of the latest input on the node's clock.
    pub now: Instant,
    /// The input, even if the node rejected it. `None` if this step only continues the polls of the
    /// previous one.
    pub input: Option<Input>,
    /// The outputs that the driver polled.
    pub outputs: Vec<Output>,
    /// The change to the log in the node's memory, if there was one.
    pub log: Option<LogChange>,
    /// The node's state at the end of the step.
    pub state: NodeState,
}

/// The replacement of the end of a node's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogChange {
    /// The lowest index that was written or removed.
    pub from: LogIndex,
    /// The entries from that index on.
    pub entries: Vec<(LogPosition, Entry)>,
}

impl LogChange {
    /// Returns the entries from index `from` on that `node` has in memory.
    #[must_use]
    pub fn of(node: &Node, from: LogIndex) -> Self {
        let entries = node.entries_from(from).map(|(position, entry)| (position, entry.clone()));
        Self { from, entries: entries.collect() }
    }
}

impl Step {
    /// Returns the approximate memory that this step keeps alive, in bytes.
    #[must_use]
    pub fn len_bytes(&self) -> u64 {
        let input = match &self.input {
            Some(Input::Propose(payload)) => payload.len() as u64,
            Some(Input::ProposeWith(proposal)) => proposal.payload.len() as u64,
            Some(Input::EntriesRead { entries, .. }) => entries.len_bytes(),
            Some(Input::Receive(envelope)) => payload_bytes(envelope),
            _ => 0,
        };
        let outputs = self.outputs.iter().map(|output| match output {
            Output::Persist(write) => write.entries.len_bytes(),
            Output::Send(envelope) => payload_bytes(envelope),
            Output::Apply(apply) => apply.entries.len_bytes(),
            _ => 0,
        });

        // The input, the log and the outputs usually share their payloads.
        let payloads = outputs.fold(input, u64::max);
        let own = size_of::<Self>().saturating_add(size_of_val(self.outputs.as_slice()));
        payloads.saturating_add(own as u64)
    }
}

fn payload_bytes(envelope: &Envelope) -> u64 {
    match &envelope.message {
        Message::AppendEntries(append) => append.entries.len_bytes(),
        _ => 0,
    }
}

/// Makes the calls on a node, and keeps a copy of each input and output as a [`Step`]. The copies
/// share their payloads with the node.
///
/// The tape calls [`Node::take_settled`] after each step, so an [`Accepted`] no longer includes the
/// changes that earlier polls have made.
#[derive(Debug)]
pub struct Tape {
    steps: Vec<Step>,
    /// The step to which further outputs belong.
    open: Option<OpenStep>,
    now: Instant,
    /// The index of the last entry at the end of the previous step.
    last: LogIndex,
}

#[derive(Debug, Default)]
struct OpenStep {
    input: Option<Input>,
    outputs: Vec<Output>,
    /// The lowest index that the input has changed, or 0.
    log_from: LogIndex,
}

impl Tape {
    /// Starts an empty tape for `node`.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        Self { steps: Vec::new(), open: None, now: node.latest_time(), last: node.last().index }
    }

    /// Calls [`Node::step`].
    ///
    /// # Errors
    /// Returns the node's [`Rejected`] error.
    pub fn step(
        &mut self,
        node: &mut Node,
        now: Instant,
        input: Input,
    ) -> Result<Accepted, Rejected> {
        let open = self.open_step(node, now, input.clone());
        let accepted = node.step(now, input)?;
        open.log_from = accepted.log_from;
        Ok(accepted)
    }

    /// Records the `input` that corresponds to the request method that the caller is about to call on
    /// `node`, such as [`Node::propose`]. Use [`Tape::step`] for a forced recovery, because only that
    /// method notices a truncation of the log.
    pub fn before_request(&mut self, node: &mut Node, now: Instant, input: Input) {
        self.open_step(node, now, input);
    }

    /// Calls [`Node::poll`].
    pub fn poll(&mut self, node: &mut Node) -> Option<Output> {
        if !node.has_work() {
            return node.poll();
        }

        let open = self.open.get_or_insert_default();
        let output = node.poll()?;
        open.outputs.push(output.clone());
        Some(output)
    }

    /// Returns the steps since the last call. Call this regularly, because they accumulate in memory.
    pub fn take(&mut self, node: &mut Node) -> Vec<Step> {
        self.close_step(node);
        mem::take(&mut self.steps)
    }

    fn open_step(&mut self, node: &mut Node, now: Instant, input: Input) -> &mut OpenStep {
        self.close_step(node);
        self.now = now;
        self.open.insert(OpenStep { input: Some(input), ..OpenStep::default() })
    }

    fn close_step(&mut self, node: &mut Node) {
        let Some(OpenStep { input, outputs, log_from }) = self.open.take() else { return };
        let state = NodeState::of(node);

        // A request method does not return its `Accepted`, so its entries show only as growth.
        let previous = mem::replace(&mut self.last, state.last.index);
        let appended_from = if self.last > previous { previous.next() } else { LogIndex::ZERO };
        let changes = [log_from, appended_from, node.take_settled().log_from];
        let from = changes.into_iter().filter(|from| *from > LogIndex::ZERO).min();

        let log = from.map(|from| LogChange::of(node, from));
        // Most calls of `take` return one step, and room for four is a slow, large allocation.
        if self.steps.is_empty() {
            self.steps.reserve_exact(1);
        }
        self.steps.push(Step { now: self.now, input, outputs, log, state });
    }
}
