//! Predicts which commands every state machine executes, because only such a command can make all
//! state machines fail.
//!
//! A duplicate write, or a write whose session has ended, never reaches the state machine. The
//! prediction is conservative: a predicted command always runs, but others may run too.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{
    LogIndex,
    rsm::{Limits, Reader, SessionId},
    wire::CursorError,
};

// The first byte of an entry's payload, which identifies the kind of write.
const RUN: u8 = 1;
const IN_SESSION: u8 = 2;
const OPEN: u8 = 3;
const KEEP_ALIVE: u8 = 4;
const CLOSE: u8 = 5;

/// The serial number that stands for a keep-alive, which has none. Writes start at 1.
const NO_SERIAL: u64 = 0;

/// The smallest session window that a simulated client sets.
pub(super) const WINDOW_MIN: u64 = 8;

#[derive(Debug)]
struct Session {
    /// The replicated time of the session's latest entry.
    last_active: u64,
    /// The highest serial number that may have been used.
    highest_serial: u64,
}

/// A model of the session table, updated when the first state machine reaches each entry.
#[derive(Debug, Default)]
pub(super) struct SessionModel {
    last_index: LogIndex,
    clock: u64,
    sessions: BTreeMap<SessionId, Session>,
}

impl SessionModel {
    /// Records an entry, and returns whether its command is certain to run. Returns `false` for an
    /// index that has already been passed.
    pub(super) fn record_entry(&mut self, index: LogIndex, stamp: u64, payload: &Bytes) -> bool {
        if index <= self.last_index {
            return false;
        }

        self.last_index = index;
        self.clock = self.clock.max(stamp);
        self.apply_payload(index, &mut Reader::new(payload)).unwrap_or(false)
    }

    /// Updates the sessions for one entry, and returns whether its command is certain to run.
    fn apply_payload(
        &mut self,
        index: LogIndex,
        from: &mut Reader<'_>,
    ) -> Result<bool, CursorError> {
        match from.tag()? {
            RUN => return Ok(true),
            IN_SESSION => {
                let session = from.read()?;
                let serial = from.read()?;
                let acknowledged = from.read()?;
                return Ok(self.record_use(session, serial, acknowledged));
            }
            OPEN => {
                let session = Session { last_active: self.clock, highest_serial: 0 };
                self.sessions.insert(SessionId(index.0), session);
            }
            KEEP_ALIVE => {
                let session = from.read()?;
                let acknowledged = from.read()?;
                self.record_use(session, NO_SERIAL, acknowledged);
            }
            CLOSE => {
                let session: SessionId = from.read()?;
                self.sessions.remove(&session);
            }
            _ => {}
        }
        Ok(false)
    }

    /// Updates the session, and returns whether the write is certainly new and the session live.
    fn record_use(&mut self, id: SessionId, serial: u64, acknowledged: u64) -> bool {
        let Some(session) = self.sessions.get_mut(&id) else { return false };
        if self.clock >= session.last_active.saturating_add(Limits::default().ttl_min_ns) {
            self.sessions.remove(&id);
            return false;
        }

        let is_first =
            serial > session.highest_serial && serial <= acknowledged.saturating_add(WINDOW_MIN);
        session.last_active = self.clock;
        session.highest_serial = session.highest_serial.max(serial).max(acknowledged);
        is_first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_copy_of_a_write_in_a_live_session_runs() {
        let mut model = SessionModel::default();
        // After `IN_SESSION` follow the session, the serial number and the acknowledged serial number.
        let mut runs = |index, stamp, payload: &[u8]| {
            model.record_entry(LogIndex(index), stamp, &Bytes::copy_from_slice(payload))
        };
        let second = 1_000_000_000;

        assert!(runs(1, 0, &[RUN, 1]));
        assert!(!runs(2, 0, &[IN_SESSION, 3, 1, 0]), "there is no such session");
        assert!(!runs(3, 0, &[OPEN]));
        assert!(runs(4, 0, &[IN_SESSION, 3, 1, 0]));
        assert!(!runs(4, 0, &[IN_SESSION, 3, 2, 0]), "the index was already recorded");
        assert!(!runs(5, 0, &[IN_SESSION, 3, 1, 0]), "the write is a duplicate");
        assert!(!runs(6, 0, &[IN_SESSION, 3, 10, 1]), "the write may be beyond the window");

        assert!(!runs(7, second - 1, &[KEEP_ALIVE, 3, 11]));
        assert!(!runs(8, second, &[IN_SESSION, 3, 11, 10]), "the write was acknowledged");
        assert!(runs(9, 2 * second - 1, &[IN_SESSION, 3, 12, 11]));
        assert!(!runs(10, 3 * second, &[IN_SESSION, 3, 13, 12]), "the session may have expired");

        assert!(!runs(11, 3 * second, &[OPEN]));
        assert!(!runs(12, 3 * second, &[CLOSE, 11]));
        assert!(!runs(13, 3 * second, &[IN_SESSION, 11, 1, 0]));
    }
}
