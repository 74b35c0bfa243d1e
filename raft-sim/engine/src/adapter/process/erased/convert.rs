//! Converts inputs and effects between a process's own types and the type-erased ones.

use std::collections::VecDeque;

use super::{AnyMessage, Erased};
use crate::process::{Effect, Input, Process};

/// The acknowledgement ids of a process's pending writes, keyed by increasing numbers.
#[derive(Debug)]
pub(super) struct Acks<P: Process> {
    pub(super) pending: VecDeque<(u64, P::Ack)>,
    last: u64,
}

impl<P: Process> Acks<P> {
    pub(super) const fn new() -> Self {
        Self { pending: VecDeque::new(), last: 0 }
    }

    fn number(&mut self, ack: P::Ack) -> u64 {
        self.last += 1;
        self.pending.push_back((self.last, ack));
        self.last
    }

    pub(super) fn get(&self, number: u64) -> Option<P::Ack> {
        self.pending.iter().rev().find(|(assigned, _)| *assigned == number).map(|(_, ack)| *ack)
    }

    fn take(&mut self, number: u64) -> Option<P::Ack> {
        let at = self.pending.iter().position(|(assigned, _)| *assigned == number)?;
        self.pending.remove(at).map(|(_, ack)| ack)
    }
}

/// Converts `input` to the types of `P`. Returns `None` for a message of another process type or an
/// unknown write.
#[inline]
pub(super) fn input_of<P: Process>(input: Input<Erased>, acks: &mut Acks<P>) -> Option<Input<P>> {
    Some(match input {
        Input::Tick => Input::Tick,
        Input::Receive { from, message } => {
            Input::Receive { from, message: message.downcast::<P>()? }
        }
        Input::Propose(payload) => Input::Propose(payload),
        Input::ProposeWith(payload, offered) => Input::ProposeWith(payload, offered),
        Input::Read => Input::Read,
        Input::ReadWith(wanted) => Input::ReadWith(wanted),
        Input::Persisted(number) => Input::Persisted(acks.take(number)?),
        Input::PersistFailed(number) => Input::PersistFailed(acks.take(number)?),
        Input::Applied(index) => Input::Applied(index),
        Input::ApplyFailed(index) => Input::ApplyFailed(index),
        Input::EntriesRead { id, entries } => Input::EntriesRead { id, entries },
        Input::EntriesReadBusy { id } => Input::EntriesReadBusy { id },
        Input::StepDown => Input::StepDown,
        Input::Operate(operation) => Input::Operate(operation),
        Input::Found { voters, after } => Input::Found { voters, after },
        Input::Recover(plan) => Input::Recover(plan),
        Input::SnapshotTaken { id, digest, size_bytes } => {
            Input::SnapshotTaken { id, digest, size_bytes }
        }
        Input::SnapshotFailed { id } => Input::SnapshotFailed { id },
        Input::SnapshotSent { id } => Input::SnapshotSent { id },
        Input::SnapshotSendFailed { id, overloaded } => {
            Input::SnapshotSendFailed { id, overloaded }
        }
        Input::SnapshotReceived { stage, meta, from, term, origin, from_disk } => {
            Input::SnapshotReceived { stage, meta, from, term, origin, from_disk }
        }
    })
}

/// Erases the types of `effect`, assigning a number to a write and boxing a message.
#[inline]
pub(super) fn effect_of<P: Process>(effect: Effect<P>, acks: &mut Acks<P>) -> Effect<Erased> {
    match effect {
        Effect::Persist { ack, hard, truncate_from, entries, snapshot } => {
            Effect::Persist { ack: acks.number(ack), hard, truncate_from, entries, snapshot }
        }
        Effect::Send { to, message } => Effect::Send { to, message: AnyMessage::of::<P>(message) },
        Effect::Apply { entries, first_ticket, skipped } => {
            Effect::Apply { entries, first_ticket, skipped }
        }
        Effect::ReadReady { ticket, index, staleness } => {
            Effect::ReadReady { ticket, index, staleness }
        }
        Effect::ReadFailed { ticket } => Effect::ReadFailed { ticket },
        Effect::Ended { first_ticket, count, how } => Effect::Ended { first_ticket, count, how },
        Effect::ReadEntries { id, first, last, bytes_max } => {
            Effect::ReadEntries { id, first, last, bytes_max }
        }
        Effect::RoleChanged { role, term } => Effect::RoleChanged { role, term },
        Effect::TakeSnapshot { id, meta } => Effect::TakeSnapshot { id, meta },
        Effect::SendSnapshot { id, to, term, origin, from_disk, meta } => {
            Effect::SendSnapshot { id, to, term, origin, from_disk, meta }
        }
        Effect::InstallSnapshot { meta } => Effect::InstallSnapshot { meta },
        Effect::DiscardSnapshot { stage } => Effect::DiscardSnapshot { stage },
        Effect::CompactTo(index) => Effect::CompactTo(index),
        Effect::Admitted { deferred, ticket } => Effect::Admitted { deferred, ticket },
        Effect::OperationEnded { ticket, done } => Effect::OperationEnded { ticket, done },
        Effect::Halted(reason) => Effect::Halted(reason),
        Effect::Rebuild => Effect::Rebuild,
    }
}
