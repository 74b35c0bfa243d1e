//! Type erasure for processes.
//!
//! The simulation engine is large. It calls processes through trait objects so that it is compiled
//! only once, in this crate. A crate that adds its own system then compiles only that system.

mod convert;
mod message;

use core::{
    any::{Any, TypeId},
    fmt,
};

use bytes::Bytes;
use convert::{Acks, effect_of, input_of};
pub(crate) use message::AnyMessage;
use raft_core::{
    Configuration, LogIndex, NodeId, Options, Origin, PeerStatus, RecoveryPlan, SnapshotId,
};

use super::{
    BootRefused, Effect, Entry, EntryId, HardRecord, Input, Kind, MessageLabel, NodeView, Notice,
    Ns, Process, Promises, Standing, Start, Stepped, Told, core::Core,
};
use crate::digest::Digest;

/// A running process of any type.
pub(crate) type Running = Box<dyn AnyProcess>;

/// The hard state of a forked disk, and the entry to append to it.
type ForkedState = (HardRecord, Entry);

/// Function pointers to the associated functions of a [`Process`] type, which need no running
/// instance.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProcessFns {
    pub(crate) boot: fn(&Start<'_>) -> Result<Running, BootRefused>,
    pub(crate) boot_as: fn(&Kind, &Start<'_>, &Told<'_>) -> Result<Running, BootRefused>,
    pub(crate) fork: fn(&Start<'_>, u64) -> Result<ForkedState, String>,
    pub(crate) plan_recovery: fn(&[Start<'_>], u64) -> Result<RecoveryPlan, String>,
    /// Whether the process type is the adapter of `raft-core`.
    pub(crate) is_core: bool,
}

impl ProcessFns {
    pub(crate) fn of<P: Process>() -> Self {
        Self {
            boot: |start| P::boot(start).map(TypedProcess::erase),
            boot_as: |kind, start, told| P::boot_as(kind, start, told).map(TypedProcess::erase),
            fork: P::fork,
            plan_recovery: P::plan_recovery,
            is_core: TypeId::of::<P>() == TypeId::of::<Core>(),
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

/// Starts a node of `raft-core` with `options` and initial `members` instead of those that follow from the plan.
pub(crate) fn boot_core(
    start: &Start<'_>,
    told: &Told<'_>,
    options: Options,
    members: &Configuration,
) -> Result<Running, BootRefused> {
    Core::boot_with_options(start, told, options, Some(members)).map(TypedProcess::erase)
}

impl<P: Process> fmt::Debug for TypedProcess<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.process.fmt(f)
    }
}

/// Declares the [`UntypedProcess`] trait with the given methods, and forwards each to the
/// [`Process`] method of the same name.
macro_rules! forward_methods {
    ($(fn $name:ident($($self:ident)+ $(, $arg:ident: $of:ty)*) $(-> $to:ty)?;)*) => {
        /// The methods of [`Process`] whose signatures do not use its associated types.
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
    fn wake(mut self, now: Ns) -> bool;
    fn notice(mut self) -> Option<Notice>;
    fn settled(mut self) -> Stepped;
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

/// An object-safe [`Process`], with numbered writes and boxed messages.
pub(crate) trait AnyProcess: UntypedProcess + Any + fmt::Debug {
    fn step(&mut self, now: Ns, input: Input<Erased>) -> Stepped;

    /// Polls the process into `effects` until it has no more work or `effects` has `limit` elements.
    fn poll_into(&mut self, effects: &mut Vec<Effect<Erased>>, limit: usize);

    fn poll(&mut self) -> Option<Effect<Erased>> {
        let mut effects = Vec::with_capacity(1);
        self.poll_into(&mut effects, 1);
        effects.pop()
    }

    fn words(&mut self, ack: u64) -> Option<Bytes>;

    /// Returns whether the other process has the same acknowledgement ids for its pending writes.
    fn has_same_acks(&self, other: &dyn AnyProcess) -> bool;
}

impl dyn AnyProcess {
    /// Returns the process, if it is a `P`.
    pub(crate) fn peek<P: Process>(&self) -> Option<&P> {
        let any: &dyn Any = self;
        any.downcast_ref::<TypedProcess<P>>().map(|typed| &typed.process)
    }
}

impl<P: Process> AnyProcess for TypedProcess<P> {
    fn step(&mut self, now: Ns, input: Input<Erased>) -> Stepped {
        match input_of(input, &mut self.acks) {
            Some(input) => self.process.step(now, input),
            None => Stepped::default(),
        }
    }

    fn poll_into(&mut self, effects: &mut Vec<Effect<Erased>>, limit: usize) {
        while effects.len() < limit
            && let Some(effect) = self.process.poll()
        {
            effects.push(effect_of(effect, &mut self.acks));
        }
    }

    fn words(&mut self, ack: u64) -> Option<Bytes> {
        self.process.words(self.acks.get(ack)?)
    }

    fn has_same_acks(&self, other: &dyn AnyProcess) -> bool {
        let other: &dyn Any = other;
        other.downcast_ref::<Self>().is_some_and(|other| other.acks.pending == self.acks.pending)
    }
}

/// An uninhabited process type, used as the type parameter of type-erased [`Input`] and [`Effect`]
/// values.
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
        Err(BootRefused("`Erased` cannot boot; use `ProcessFns::boot`".to_owned()))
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
