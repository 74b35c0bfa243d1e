//! Two kinds of process behind one type.
//!
//! The world is compiled once for each type of process, and is a twentieth of a first build each time.
//! The naive Raft and systems over a pipe are in no hurry, so they share one.

use core::fmt;

use bytes::Bytes;
use raft_core::{LogIndex, NodeId};

use super::{
    BootRefused, Effect, EntryId, Input, Kind, MessageLabel, NodeView, Ns, Process, Promises,
    Start, Stepped, Told,
};
use crate::digest::Digest;

/// A process, or a message, of `A` or of `B`. Neither may be operable: what only such a one is asked
/// is not passed on.
#[derive(Clone)]
pub(crate) enum Either<A, B> {
    /// It needs nothing to start but its disk.
    Plain(A),
    /// Its kind names a maker.
    Made(B),
}

/// Does the same with whichever it is.
macro_rules! whichever {
    ($either:expr, $it:ident => $then:expr) => {
        match $either {
            Either::Plain($it) => $then,
            Either::Made($it) => $then,
        }
    };
}

impl<A: fmt::Debug, B: fmt::Debug> fmt::Debug for Either<A, B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        whichever!(self, it => it.fmt(f))
    }
}

impl<A: Process, B: Process<Ack = A::Ack>> Process for Either<A, B> {
    type Message = Either<A::Message, B::Message>;
    type Ack = A::Ack;

    const NAME: &'static str = A::NAME;
    const VERSION: &'static str = A::VERSION;

    fn promises() -> Promises {
        A::promises()
    }

    fn boot(start: &Start<'_>) -> Result<Self, BootRefused> {
        A::boot(start).map(Self::Plain)
    }

    fn boot_as(kind: &Kind, start: &Start<'_>, told: &Told<'_>) -> Result<Self, BootRefused> {
        match kind.maker {
            None => A::boot_as(kind, start, told).map(Self::Plain),
            Some(_) => B::boot_as(kind, start, told).map(Self::Made),
        }
    }

    fn heard(&mut self) -> Option<(NodeId, MessageLabel)> {
        whichever!(self, it => it.heard())
    }

    fn words(&mut self, ack: Self::Ack) -> Option<Bytes> {
        whichever!(self, it => it.words(ack))
    }

    fn step(&mut self, now: Ns, input: Input<Self>) -> Stepped {
        let stepped = match self {
            Self::Plain(it) => input_of(input, Either::plain).map(|input| it.step(now, input)),
            Self::Made(it) => input_of(input, Either::made).map(|input| it.step(now, input)),
        };
        stepped.unwrap_or_default()
    }

    fn poll(&mut self) -> Option<Effect<Self>> {
        Some(match self {
            Self::Plain(it) => effect_of(it.poll()?, Either::Plain),
            Self::Made(it) => effect_of(it.poll()?, Either::Made),
        })
    }

    fn settled(&mut self) -> Stepped {
        whichever!(self, it => it.settled())
    }

    fn deadline(&self) -> Option<Ns> {
        whichever!(self, it => it.deadline())
    }

    fn view(&self, view: &mut NodeView) {
        whichever!(self, it => it.view(view));
    }

    fn log_from(&self, from: LogIndex, out: &mut Vec<EntryId>) {
        whichever!(self, it => it.log_from(from, out));
    }

    fn label(message: &Self::Message) -> MessageLabel {
        match message {
            Either::Plain(message) => A::label(message),
            Either::Made(message) => B::label(message),
        }
    }

    fn digest_message(message: &Self::Message, digest: &mut Digest) {
        match message {
            Either::Plain(message) => A::digest_message(message, digest),
            Either::Made(message) => B::digest_message(message, digest),
        }
    }
}

impl<A, B> Either<A, B> {
    fn plain(self) -> Option<A> {
        if let Self::Plain(it) = self { Some(it) } else { None }
    }

    fn made(self) -> Option<B> {
        if let Self::Made(it) = self { Some(it) } else { None }
    }
}

/// `input` for a process of another type, if it can `open` the message.
fn input_of<P: Process, Q: Process<Ack = P::Ack>>(
    input: Input<P>,
    open: fn(P::Message) -> Option<Q::Message>,
) -> Option<Input<Q>> {
    Some(match input {
        Input::Tick => Input::Tick,
        Input::Receive { from, message } => Input::Receive { from, message: open(message)? },
        Input::Propose(it) => Input::Propose(it),
        Input::ProposeWith(first, second) => Input::ProposeWith(first, second),
        Input::Read => Input::Read,
        Input::ReadWith(it) => Input::ReadWith(it),
        Input::Persisted(it) => Input::Persisted(it),
        Input::PersistFailed(it) => Input::PersistFailed(it),
        Input::Applied(it) => Input::Applied(it),
        Input::ApplyFailed(it) => Input::ApplyFailed(it),
        Input::EntriesRead { id, entries } => Input::EntriesRead { id, entries },
        Input::EntriesReadBusy { id } => Input::EntriesReadBusy { id },
        Input::StepDown => Input::StepDown,
        Input::Operate(it) => Input::Operate(it),
        Input::Found { voters, after } => Input::Found { voters, after },
        Input::Recover(it) => Input::Recover(it),
        Input::SnapshotTaken { id, digest, size_bytes } => {
            Input::SnapshotTaken { id, digest, size_bytes }
        }
        Input::SnapshotFailed { id } => Input::SnapshotFailed { id },
        Input::SnapshotSent { id } => Input::SnapshotSent { id },
        Input::SnapshotSendFailed { id, overloaded } => {
            Input::SnapshotSendFailed { id, overloaded }
        }
        Input::SnapshotReceived { stage, meta, from, term, origin } => {
            Input::SnapshotReceived { stage, meta, from, term, origin }
        }
    })
}

/// `effect` as that of a process of another type.
fn effect_of<P: Process, Q: Process<Ack = P::Ack>>(
    effect: Effect<P>,
    wrap: fn(P::Message) -> Q::Message,
) -> Effect<Q> {
    match effect {
        Effect::Persist { ack, hard, truncate_from, entries, snapshot } => {
            Effect::Persist { ack, hard, truncate_from, entries, snapshot }
        }
        Effect::Send { to, message } => Effect::Send { to, message: wrap(message) },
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
        Effect::SendSnapshot { id, to, term, origin, meta } => {
            Effect::SendSnapshot { id, to, term, origin, meta }
        }
        Effect::InstallSnapshot { meta } => Effect::InstallSnapshot { meta },
        Effect::DiscardSnapshot { stage } => Effect::DiscardSnapshot { stage },
        Effect::CompactTo(it) => Effect::CompactTo(it),
        Effect::Admitted { deferred, ticket } => Effect::Admitted { deferred, ticket },
        Effect::OperationEnded { ticket, done } => Effect::OperationEnded { ticket, done },
        Effect::Halted(it) => Effect::Halted(it),
        Effect::Rebuild => Effect::Rebuild,
        Effect::Told(it) => Effect::Told(it),
    }
}
