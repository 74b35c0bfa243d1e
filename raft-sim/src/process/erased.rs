//! Any process without its types.
//!
//! The world is much code. It asks processes through pointers, so it is compiled once, here, and
//! whoever brings a system of their own compiles only that.

mod convert;
mod message;

use core::{any::Any, fmt};

use bytes::Bytes;
use convert::{Acks, effect_of, input_of};
pub(crate) use message::AnyMessage;
use raft_core::{LogIndex, NodeId, Origin, PeerStatus, RecoveryPlan, SnapshotId};

use super::{
    BootRefused, Effect, Entry, EntryId, HardRecord, Input, Kind, MessageLabel, NodeView, Ns,
    Process, Promises, Standing, Start, Stepped, Told,
};
use crate::digest::Digest;

/// A process that has started.
pub(crate) type Running = Box<dyn AnyProcess>;

/// The hard state of a fork, and the entry that it appends.
type ForkedState = (HardRecord, Entry);

/// What a type of process does before there is one; each as in [`Process`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Family {
    pub(crate) boot: fn(&Start<'_>) -> Result<Running, BootRefused>,
    pub(crate) boot_as: fn(&Kind, &Start<'_>, &Told<'_>) -> Result<Running, BootRefused>,
    pub(crate) fork: fn(&Start<'_>, u64) -> Result<ForkedState, String>,
    pub(crate) plan_recovery: fn(&[Start<'_>], u64) -> Result<RecoveryPlan, String>,
    pub(crate) answers_itself: fn(u8) -> bool,
}

impl Family {
    pub(crate) fn of<P: Process>() -> Self {
        Self {
            boot: |start| P::boot(start).map(TypedProcess::erase),
            boot_as: |kind, start, told| P::boot_as(kind, start, told).map(TypedProcess::erase),
            fork: P::fork,
            plan_recovery: P::plan_recovery,
            answers_itself: P::answers_itself,
        }
    }
}

struct TypedProcess<P: Process> {
    process: P,
    acks: Acks<P>,
}

impl<P: Process> TypedProcess<P> {
    fn erase(process: P) -> Running {
        Box::new(Self { process, acks: Acks::new() })
    }
}

impl<P: Process> fmt::Debug for TypedProcess<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.process.fmt(f)
    }
}

/// Declares [`UntypedProcess`], with these methods of [`Process`] as they are.
macro_rules! forward_methods {
    ($(fn $name:ident($($self:ident)+ $(, $arg:ident: $of:ty)*) $(-> $to:ty)?;)*) => {
        /// What names no type of a process's own, as in [`Process`].
        pub(crate) trait UntypedProcess {
            $(fn $name(&$($self)+ $(, $arg: $of)*) $(-> $to)?;)*
        }

        impl<P: Process> UntypedProcess for TypedProcess<P> {
            $(fn $name(&$($self)+ $(, $arg: $of)*) $(-> $to)? {
                forward_methods!(@last $($self)+).process.$name($($arg),*)
            })*
        }
    };
    (@last mut $self:ident) => { $self };
    (@last $self:ident) => { $self };
}

forward_methods! {
    fn heard(mut self) -> Option<(NodeId, MessageLabel)>;
    fn settled(mut self) -> Stepped;
    fn image(mut self, id: u64) -> Bytes;
    fn install(mut self, index: LogIndex, image: Bytes);
    fn can_vote(self) -> bool;
    fn snapshot_above(self) -> Option<LogIndex>;
    fn origin(self) -> Option<Origin>;
    fn snapshot_id(self, id: u64) -> Option<SnapshotId>;
    fn standing(self) -> Option<Standing>;
    fn lasting(self) -> Vec<(&'static str, String)>;
    fn peers(self) -> Vec<PeerStatus>;
    fn calls_lagging(self, peer: NodeId) -> bool;
    fn deadline(self) -> Option<Ns>;
    fn view(self, view: &mut NodeView);
    fn log_from(self, from: LogIndex, out: &mut Vec<EntryId>);
}

/// A [`Process`] whose writes have numbers, and whose messages are in boxes.
pub(crate) trait AnyProcess: UntypedProcess + Any + fmt::Debug {
    fn step(&mut self, now: Ns, input: Input<Erased>) -> Stepped;

    /// Adds its work to `effects`, until there is no more or they are `most`.
    fn poll_into(&mut self, effects: &mut Vec<Effect<Erased>>, most: usize);

    fn poll(&mut self) -> Option<Effect<Erased>> {
        let mut one = Vec::with_capacity(1);
        self.poll_into(&mut one, 1);
        one.pop()
    }

    fn words(&mut self, ack: u64) -> Option<Bytes>;

    /// Whether `twin` has the same names for the writes that are open.
    fn names_writes_as(&self, twin: &dyn AnyProcess) -> bool;
}

impl<P: Process> AnyProcess for TypedProcess<P> {
    fn step(&mut self, now: Ns, input: Input<Erased>) -> Stepped {
        let input = input_of(input, &mut self.acks);
        input.map(|input| self.process.step(now, input)).unwrap_or_default()
    }

    fn poll_into(&mut self, effects: &mut Vec<Effect<Erased>>, most: usize) {
        while effects.len() < most
            && let Some(effect) = self.process.poll()
        {
            effects.push(effect_of(effect, &mut self.acks));
        }
    }

    fn words(&mut self, ack: u64) -> Option<Bytes> {
        self.process.words(self.acks.get(ack)?)
    }

    fn names_writes_as(&self, twin: &dyn AnyProcess) -> bool {
        let twin: &dyn Any = twin;
        twin.downcast_ref::<Self>().is_some_and(|twin| twin.acks.open == self.acks.open)
    }
}

/// Names the types of [`Input`] and [`Effect`] for any process. There is no value of it.
#[derive(Clone, Debug)]
pub(crate) enum Erased {}

impl Process for Erased {
    type Message = AnyMessage;
    type Ack = u64;

    const NAME: &'static str = "";
    const VERSION: &'static str = "";

    fn promises() -> Promises {
        Promises::ALL
    }

    fn boot(_: &Start<'_>) -> Result<Self, BootRefused> {
        Err(BootRefused("`Erased` cannot boot; use `Family::boot`".to_owned()))
    }

    fn step(&mut self, _: Ns, _: Input<Self>) -> Stepped {
        match *self {}
    }

    fn poll(&mut self) -> Option<Effect<Self>> {
        match *self {}
    }

    fn deadline(&self) -> Option<Ns> {
        match *self {}
    }

    fn view(&self, _: &mut NodeView) {}

    fn log_from(&self, _: LogIndex, _: &mut Vec<EntryId>) {}

    fn label(message: &AnyMessage) -> MessageLabel {
        message.label()
    }

    fn digest_message(message: &AnyMessage, digest: &mut Digest) {
        message.digest(digest);
    }
}
