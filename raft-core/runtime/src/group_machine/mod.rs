//! The state machine of a named group without its type, for a running host and for maintenance.

#[cfg(feature = "io")]
mod capture;
#[cfg(feature = "io")]
mod stopped;

use std::{fmt, sync::Arc};

use raft_core::{NodeId, rsm::Format};

#[cfg(feature = "io")]
pub(crate) use self::stopped::AnyMachine;
use crate::{
    Replicated, Result,
    engine::{GroupMachines, UnopenedMachine},
};

/// The state machine of one named group, whatever its type. See `Config::group_machines`.
pub struct GroupMachine(Box<dyn Usable>);

trait Usable: Send {
    fn for_replica(self: Box<Self>) -> UnopenedMachine;

    #[cfg(feature = "io")]
    fn for_maintenance(self: Box<Self>) -> Box<dyn AnyMachine>;
}

impl<F: Format + Replicated + Send> Usable for F {
    fn for_replica(self: Box<Self>) -> UnopenedMachine {
        UnopenedMachine::new(*self)
    }

    #[cfg(feature = "io")]
    fn for_maintenance(self: Box<Self>) -> Box<dyn AnyMachine> {
        self
    }
}

impl GroupMachine {
    /// Wraps a state machine that has the state before the first command. Wrap a serde state in
    /// [`Serde`](crate::Serde) first, and a state on disk in [`OnDisk`](crate::OnDisk).
    pub fn new<F: Format + Replicated + Send>(machine: F) -> Self {
        Self(Box::new(machine))
    }

    /// Converts a function that returns state machines into the setting of an engine.
    #[doc(hidden)]
    pub fn for_engine(
        machine: impl Fn(&str, NodeId) -> Result<Self> + Send + Sync + 'static,
    ) -> GroupMachines {
        Arc::new(move |name: &str, host: NodeId| Ok(machine(name, host)?.0.for_replica()))
    }

    #[cfg(feature = "io")]
    pub(crate) fn for_maintenance(self) -> Box<dyn AnyMachine> {
        self.0.for_maintenance()
    }
}

impl fmt::Debug for GroupMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupMachine").finish_non_exhaustive()
    }
}
