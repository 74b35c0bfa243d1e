//! Records everything that happens to a node after it boots, and replays the recording.
//!
//! A node is deterministic: its behaviour depends only on its boot data, its inputs and the points
//! at which it is polled. A recording of these three is therefore enough to reproduce a run
//! exactly, including a run in production.

use raft_core::{Boot, Input, Instant, Node, Options, Output};

/// One recorded call to the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TapeEvent {
    /// An input, with the node's local time.
    Step(Instant, Input),
    /// A poll with an empty outbox, which makes the node generate all outputs that are due.
    Settle,
}

/// A recording of a node's boot data, and of all its inputs and outputs since that boot.
#[derive(Clone, Debug)]
pub struct Tape {
    options: Options,
    boot: Boot,
    at: Instant,
    events: Vec<TapeEvent>,
    outputs: Vec<Output>,
}

/// The result of replaying a [`Tape`].
#[derive(Clone, Debug)]
pub struct Replayed {
    /// The node after the last event.
    pub node: Node,
    /// All outputs that the node emitted, in order.
    pub outputs: Vec<Output>,
}

impl Tape {
    pub(super) const fn starting(options: Options, boot: Boot, at: Instant) -> Self {
        Self { options, boot, at, events: Vec::new(), outputs: Vec::new() }
    }

    pub(super) fn push(&mut self, event: TapeEvent) {
        self.events.push(event);
    }

    pub(super) fn record_output(&mut self, output: &Output) {
        self.outputs.push(output.clone());
    }

    /// Returns the recorded events, in order.
    #[must_use]
    pub fn events(&self) -> &[TapeEvent] {
        &self.events
    }

    /// Returns the recorded outputs, in order.
    #[must_use]
    pub fn outputs(&self) -> &[Output] {
        &self.outputs
    }

    /// Replays the recording on a newly booted node.
    ///
    /// # Errors
    /// Returns an error if the node cannot boot.
    pub fn replay(&self) -> Result<Replayed, String> {
        let mut node = Node::boot(self.options.clone(), self.boot.clone(), self.at)
            .map_err(|error| error.to_string())?;

        let mut outputs = Vec::new();
        for event in &self.events {
            match event {
                // Rejected inputs are replayed too, because they update the node's counters.
                TapeEvent::Step(now, input) => drop(node.step(*now, input.clone())),
                TapeEvent::Settle => replay_settle(&mut node, &mut outputs),
            }
        }

        Ok(Replayed { node, outputs })
    }
}

/// Drains the outbox of `node` into `outputs`, and then polls once with the outbox empty.
fn replay_settle(node: &mut Node, outputs: &mut Vec<Output>) {
    loop {
        let was_empty = node.queues().outbox == 0;
        if let Some(output) = node.poll() {
            outputs.push(output);
        }
        if was_empty {
            return;
        }
    }
}
