//! Starting a replica again on an empty store, with the state machine of its predecessor.

use bytes::Bytes;
use raft_core::{
    Incarnation, Options,
    rsm::{Format, MachineHalf},
    server::Server,
};

use super::{Group, Requester};
use crate::{
    Error, Result,
    boundary::contain,
    store::{BlankState, Storage},
};

/// How often a state machine is asked for its initial state. Unlike a snapshot, that capture cannot be
/// repeated later, because the first command changes the state.
const CAPTURE_ATTEMPTS: usize = 3;

/// Starts the new replica. This writes to the storage and calls the state machine, so it may block.
pub(in crate::engine) type Restart =
    Box<dyn FnOnce(&mut Storage, Recipe) -> Result<Box<dyn Group>> + Send>;

/// The parts of a new replica that do not depend on the state machine's type.
pub(in crate::engine) struct Recipe {
    pub(in crate::engine) blank: BlankState,
    pub(in crate::engine) options: Options,
    /// The state before the first command, or `None` if the state machine still has that state.
    pub(in crate::engine) initial: Option<Bytes>,
    /// Whether an observer needs the steps of the new node.
    pub(in crate::engine) is_observed: bool,
    /// The incarnations whose database the new replica may replace.
    pub(in crate::engine) predecessors: Vec<Incarnation>,
}

impl Recipe {
    /// Starts a blank server in `storage`, with the state machine of its predecessor.
    pub(super) fn start<F: Format>(
        self,
        storage: &mut Storage,
        mut machine: F,
        frame_bytes_max: u32,
    ) -> Result<(Server<F, Requester>, MachineHalf<F>)> {
        if let Some(initial) = self.initial {
            reset(&mut machine, initial)?;
        }

        let (mut server, machine) = storage.start_server_after(
            &self.predecessors,
            self.blank,
            self.options,
            frame_bytes_max,
            &mut Some(machine),
        )?;
        server.replica_mut().record(self.is_observed);
        Ok((server, machine))
    }
}

/// Serializes a state machine that has not run yet. The log may start from that state, so a replica
/// that is rebuilt needs it again. The result is empty for a database, which cannot go back, and waits
/// for a snapshot with data instead.
pub(in crate::engine) fn capture_initial<F: Format>(machine: &F) -> Option<Bytes> {
    if F::IS_ON_DISK {
        return Some(Bytes::new());
    }

    let capture = || Some(machine.capture().ok()?.collect::<Vec<_>>().concat().into());
    (0..CAPTURE_ATTEMPTS).find_map(|_| contain(capture).ok().flatten())
}

/// Returns `machine` to the state that [`capture_initial`] has serialized.
pub(in crate::engine) fn reset<F: Format>(machine: &mut F, initial: Bytes) -> Result<()> {
    if F::IS_ON_DISK {
        return Ok(());
    }
    match contain(|| machine.restore(F::VERSION, initial)) {
        Ok(Ok(())) => Ok(()),
        _ => Err(Error::Halted(
            "the data is corrupt, and the state machine cannot restore its initial state; start \
             the server again to repair it"
                .into(),
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use raft_core::rsm::{Applying, Encoding, Machine, Serde};
    use serde::{Deserialize, Serialize, Serializer, ser::Error};

    use super::*;

    #[derive(Deserialize)]
    struct Flaky {
        failures: Cell<u8>,
    }

    impl Serialize for Flaky {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            match self.failures.replace(self.failures.get().saturating_sub(1)) {
                0 => serializer.serialize_u8(0),
                _ => Err(S::Error::custom("not yet")),
            }
        }
    }

    impl Machine for Flaky {
        type Command = ();
        type Reply = ();
        type Query = ();
        type Answer = ();
        const ENCODING: Encoding = Encoding::Postcard;

        fn apply(&mut self, _: &Applying, (): ()) {}

        fn query(&self, (): ()) {}
    }

    #[test]
    fn the_initial_state_is_captured_despite_a_temporary_failure() {
        let capture = |failures| capture_initial(&Serde(Flaky { failures: Cell::new(failures) }));
        assert_eq!(capture(1).as_deref(), Some(&[0][..]));
        assert_eq!(capture(u8::MAX), None);
    }
}
