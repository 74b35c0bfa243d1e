//! The state of manual control, and the steps that a run lists or records.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;

use crate::{
    process::erased::AnyMessage,
    schedule::{ClientOp, Exception, Schedule},
    units::Ns,
    workload::kv::Call,
    world::{event::Flight, queue::Class},
};

/// The host indexes of a sender and a receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Link {
    pub(super) from: usize,
    pub(super) to: usize,
}

/// Identifies a message among those of the same kind on the same link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SendTime {
    pub(super) at: Ns,
    /// The number of such messages that were sent earlier at the same time.
    pub(super) nth: u32,
}

#[derive(Debug)]
struct SentMessage {
    sent: SendTime,
    delivered: bool,
    flight: Flight<AnyMessage>,
}

/// The steps of a run so far.
#[derive(Debug, Default)]
struct Recording {
    steps: Vec<Exception>,
    ops: Vec<ClientOp>,
    healed_at: Option<Ns>,
}

/// The state of manual control in one run.
#[derive(Debug, Default)]
pub(crate) struct Control {
    is_active: bool,
    was_used: bool,
    is_recording: bool,
    /// For each node, the last deadline with which it asked to process its queued inputs.
    immediate: Vec<Option<Ns>>,
    /// The positions in the schedule's exceptions of the steps that have had an effect.
    applied: Vec<usize>,
    /// For each node, the positions of the listed writes that have not been matched yet.
    writes: Vec<Vec<usize>>,
    /// The messages that have been sent, by link and kind, in the order of sending.
    sent_messages: BTreeMap<(Link, u8), Vec<SentMessage>>,
    recording: Option<Recording>,
}

impl Control {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { immediate: vec![None; nodes], writes: vec![Vec::new(); nodes], ..Self::default() }
    }

    /// Returns whether only listed steps happen.
    pub(crate) const fn is_active(&self) -> bool {
        self.is_active
    }

    /// Returns whether control has been manual in this run, so that requests may have waited
    /// indefinitely.
    pub(crate) const fn was_used(&self) -> bool {
        self.was_used
    }

    /// Takes note of the exception at position `at` of the schedule. Returns its time and its class if
    /// it is a step that needs an event.
    pub(super) fn register(&mut self, at: usize, exception: &Exception) -> Option<(Ns, Class)> {
        match *exception {
            Exception::Timeout { at_ns, .. } | Exception::Tick { at_ns, .. } => {
                return Some((at_ns, Class::Timer));
            }
            Exception::Deliver { at_ns, .. } | Exception::Request { at_ns, .. } => {
                return Some((at_ns, Class::Network));
            }
            Exception::Manual {} => {
                self.is_active = true;
                self.was_used = true;
                self.applied.push(at);
            }
            Exception::Record => {
                self.is_recording = true;
                self.recording = Some(Recording::default());
            }
            Exception::Write { node, .. } => self.writes[node as usize - 1].push(at),
            _ => {}
        }
        None
    }

    /// Ends manual control at `now`. Returns whether it was active.
    pub(super) const fn release(&mut self, now: Ns) -> bool {
        if let Some(recording) = &mut self.recording {
            recording.healed_at = Some(now);
        }
        core::mem::replace(&mut self.is_active, false)
    }

    /// Records that the step at position `at` of the schedule's exceptions has had an effect.
    pub(super) fn on_applied(&mut self, at: usize) {
        self.applied.push(at);
    }

    /// Returns the number of listed steps that have had an effect.
    pub(crate) const fn applied(&self) -> u64 {
        self.applied.len() as u64
    }

    /// Returns [`Exception::Manual`] and the steps among `listed` that have had an effect, in their
    /// listed order.
    pub(crate) fn applied_steps(
        &mut self,
        listed: &[Exception],
    ) -> impl Iterator<Item = Exception> {
        self.applied.sort_unstable();
        self.applied.iter().map(|at| listed[*at].clone())
    }

    /// Remembers `deadline` of node `n` if it `is_immediate`. Returns whether it is the node's last
    /// immediate deadline.
    pub(super) fn track_immediate_deadline(
        &mut self,
        n: usize,
        deadline: Ns,
        is_immediate: bool,
    ) -> bool {
        if is_immediate {
            self.immediate[n] = Some(deadline);
        }
        self.immediate[n] == Some(deadline)
    }

    /// Keeps a message that is sent at `now`, so that a step can refer to it.
    pub(super) fn keep_message(&mut self, flight: Flight<AnyMessage>, now: Ns) {
        let link = Link { from: flight.from.into(), to: flight.to.into() };
        let messages = self.sent_messages.entry((link, flight.message.label().kind.0)).or_default();
        let nth = match messages.last() {
            Some(last) if last.sent.at == now => last.sent.nth + 1,
            _ => 0,
        };
        messages.push(SentMessage { sent: SendTime { at: now, nth }, delivered: false, flight });
    }

    /// Marks the message that an [`Exception::Deliver`] selects as delivered, and returns it.
    pub(super) fn select_message(
        &mut self,
        link: Link,
        kind: u8,
        sent: SendTime,
        again: bool,
    ) -> Option<Flight<AnyMessage>> {
        let messages = self.sent_messages.get_mut(&(link, kind))?;
        let split = messages.partition_point(|message| message.sent <= sent);
        let (earlier, later) = messages.split_at_mut(split);
        let selected =
            earlier.iter_mut().rev().chain(later).find(|message| message.delivered == again)?;

        selected.delivered = true;
        Some(Flight { copy: again, ..selected.flight.clone() })
    }

    /// Matches a write that node `n` submits at `now` with one of the `listed` writes, and returns the
    /// time until that write completes.
    pub(super) fn match_write(&mut self, n: usize, now: Ns, listed: &[Exception]) -> Option<Ns> {
        let candidates = self.writes[n].iter().enumerate().filter_map(|(position, at)| {
            let Exception::Write { at_ns, done_ns, .. } = listed[*at] else { return None };
            (at_ns..=done_ns).contains(&now).then(|| (now - at_ns, position, done_ns - now))
        });

        // Of the listed writes that are in progress now, use the one that started last.
        let (_, position, remaining) = candidates.min()?;
        self.applied.push(self.writes[n].remove(position));
        Some(remaining)
    }

    /// Returns whether the steps of the run are being recorded, which ends with the fault phase.
    pub(super) const fn is_recording(&self) -> bool {
        self.is_recording
    }

    /// Ends the recording of steps, because the faults are healed.
    pub(crate) const fn stop_recording(&mut self) {
        self.is_recording = false;
    }

    /// Adds `step` to the recording, if steps are being recorded.
    #[inline]
    pub(crate) fn record(&mut self, step: impl FnOnce() -> Exception) {
        if self.is_recording
            && let Some(recording) = &mut self.recording
        {
            recording.steps.push(step());
        }
    }

    #[inline]
    pub(super) fn record_delivery(&mut self, flight: &Flight<AnyMessage>, at_ns: Ns) {
        if !self.is_recording() {
            return;
        }

        let link = Link { from: flight.from.into(), to: flight.to.into() };
        let message = flight.message.label().kind.0;
        let Some(messages) = self.sent_messages.get_mut(&(link, message)) else { return };
        let Ok(at) = messages.binary_search_by_key(&flight.number, |sent| sent.flight.number)
        else {
            return;
        };

        let SendTime { at: sent_ns, nth } = messages[at].sent;
        let again = core::mem::replace(&mut messages[at].delivered, true);
        let from = u64::from(flight.from) + 1;
        let to = u64::from(flight.to) + 1;

        self.record(|| Exception::Deliver { from, to, message, sent_ns, nth, again, at_ns });
    }

    /// Records a request that `node` has handled, as the operation that `op` makes of a new number.
    pub(super) fn record_request(
        &mut self,
        op: impl FnOnce(u32) -> ClientOp,
        node: NodeId,
        at_ns: Ns,
    ) {
        let Some(recording) = &mut self.recording else { return };
        let number = recording.ops.len() as u32;
        let op = op(number);
        recording.steps.push(Exception::Request { client: op.client, number, node: node.0, at_ns });
        recording.ops.push(op);
    }

    /// Makes `schedule`, which describes this run, list the recorded steps and leave nothing else to
    /// chance. Does nothing unless the run was recorded.
    pub(crate) fn list_recorded_steps(&mut self, schedule: &mut Schedule, now: Ns) {
        let Some(Recording { steps, mut ops, healed_at }) = self.recording.take() else {
            return;
        };

        // A client repeats a superseded write, but each operation must write a unique value.
        let mut written = BTreeSet::new();
        for op in &mut ops {
            if let Call::Put { value, .. }
            | Call::Append { value, .. }
            | Call::Cas { new: value, .. } = &mut op.call
                && !written.insert(*value)
            {
                // No other value has both of the top two bits set.
                *value = (0b11 << 62) | u64::from(op.number);
            }
        }

        schedule.ops = ops;
        schedule.exceptions.retain(|exception| !matches!(exception, Exception::Redraw { .. }));
        schedule.heal_at_ns = healed_at.unwrap_or(now).saturating_add(1);
        schedule.exceptions.push(Exception::Manual {});
        schedule.exceptions.extend(steps);
    }
}
