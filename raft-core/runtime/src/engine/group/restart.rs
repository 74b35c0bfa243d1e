//! Starting a replica again on an empty store, with the state machine of its predecessor.

use bytes::Bytes;
use raft_core::{HardState, Options, rsm::Format};

use super::Group;
use crate::{Error, Result, boundary::contain, store::Storage};

/// Starts the new replica. This writes to the storage and calls the state machine, so it may block.
pub(in crate::engine) type Restart =
    Box<dyn FnOnce(&mut Storage, Recipe) -> Result<Box<dyn Group>> + Send>;

/// The parts of a new replica that do not depend on the state machine's type.
pub(in crate::engine) struct Recipe {
    /// The new hard state and its random secret.
    pub(in crate::engine) blank: (HardState, u64),
    pub(in crate::engine) options: Options,
    /// The state before the first command, or `None` if the state machine still has that state.
    pub(in crate::engine) initial: Option<Bytes>,
    /// Whether an observer needs the steps of the new node.
    pub(in crate::engine) is_observed: bool,
}

/// Serializes a state machine that has not run yet. The log may start from that state, so a replica
/// that is rebuilt needs it again.
pub(in crate::engine) fn capture_initial<F: Format>(machine: &F) -> Option<Bytes> {
    contain(|| Some(machine.capture().ok()?.collect::<Vec<_>>().concat().into())).ok().flatten()
}

/// Returns `machine` to the state that [`capture_initial`] has serialized.
pub(super) fn reset<F: Format>(machine: &mut F, initial: Bytes) -> Result<()> {
    match contain(|| machine.restore(F::VERSION, initial)) {
        Ok(Ok(())) => Ok(()),
        _ => Err(Error::Halted(
            "the data is corrupt, and the state machine cannot restore its initial state; start \
             the server again to repair it"
                .into(),
        )),
    }
}
