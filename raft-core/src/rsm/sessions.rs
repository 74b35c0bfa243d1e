//! Client sessions, which deduplicate retried writes (thesis §6.3).
//!
//! A retry must get the reply of the first attempt from any replica, however late it arrives.
//! Replies are therefore part of the replicated state, and are cached until the client acknowledges
//! them. Sessions expire by the timestamps in the log, so all replicas expire a session at the same
//! entry.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use super::{
    codec::{Codec, codec},
    format::FormatError,
    limits::Limits,
    machine::SessionId,
    pages::Pages,
    pieces::Pieces,
    replies::Replies,
    response::Refusal,
};
use crate::{types::LogIndex, wire::CursorError};

/// The number of low bits that form the counter in a session's write and watch numbers. The higher
/// bits come from [`numbering_base`].
const COUNTER_BITS: u32 = 40;
/// The two top bits of a number that starts from a [`numbering_base`].
const DERIVED: u64 = 0b10;
/// The position of the bits that hold [`DERIVED`].
const DERIVED_SHIFT: u32 = 62;

/// The number above which the client that opened a session with `nonce` counts writes and watches.
///
/// A session id is a log index, so a cluster that is bootstrapped again reuses the ids of its
/// predecessor. The base contains 22 bits of a hash of the nonce, which lets replicas reject a
/// client of the earlier cluster. The log depends on this function, so it must never change.
#[expect(clippy::cast_possible_truncation, reason = "both halves of the nonce are used")]
pub(crate) const fn numbering_base(nonce: u128) -> u64 {
    let folded = (nonce as u64) ^ ((nonce >> 64) as u64).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = folded.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (COUNTER_BITS + 2);
    (DERIVED << DERIVED_SHIFT) | (hash << COUNTER_BITS)
}

/// The high bits of the nonce of an implicit session. The log depends on them.
const IMPLICIT: u128 = 0xf1d3_5e55_10a7;
const IMPLICIT_SHIFT: u32 = 80;

/// Returns the nonce for an *implicit* session, from the low 80 bits of `random`.
///
/// Such a session only deduplicates writes. Its client may close it at any time, so the state machine
/// does not see it. Older replicas take it for an ordinary session.
#[must_use]
pub const fn implicit_nonce(random: u128) -> u128 {
    (IMPLICIT << IMPLICIT_SHIFT) | (random & !(u128::MAX << IMPLICIT_SHIFT))
}

#[derive(Clone, Debug)]
pub(super) struct Session {
    nonce: u128,
    ttl_ns: u64,
    deadline: u64,
    pub(super) replies: Replies,
}

codec!(struct Session { nonce, ttl_ns, deadline, replies });

impl Session {
    #[inline]
    pub(super) const fn is_implicit(&self) -> bool {
        self.nonce >> IMPLICIT_SHIFT == IMPLICIT
    }

    /// Whether `number`, a serial or watch number, was derived from another nonce than this
    /// session's. Clients that count from 1 cannot be checked.
    #[inline]
    pub(super) const fn is_foreign(&self, number: u64) -> bool {
        let is_derived = (number >> DERIVED_SHIFT) == DERIVED;
        is_derived && ((number ^ numbering_base(self.nonce)) >> COUNTER_BITS) != 0
    }

    /// Checks the numbers of a write, which may be new or a retry, without changing any state.
    #[inline]
    pub(super) fn admit(
        &self,
        serial: u64,
        acknowledged: u64,
        limits: &Limits,
    ) -> Result<(), Refusal> {
        if acknowledged >= serial {
            return Err(Refusal::InvalidSerial);
        }
        if serial <= self.replies.acknowledged() {
            return Err(Refusal::AlreadyAcknowledged);
        }

        let highest = self.replies.acknowledged().max(acknowledged).saturating_add(limits.window);
        // A write that ran before the window was lowered is still answered.
        if serial > highest && !self.replies.contains(serial) {
            return Err(Refusal::WindowExceeded { highest });
        }
        Ok(())
    }
}

/// The table of open sessions.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    table: Pages<SessionId, Session>,
    /// An index of the sessions by expiry time. Like `nonces`, it is derived from the table.
    deadlines: BTreeSet<(u64, SessionId)>,
    nonces: BTreeMap<u128, SessionId>,
}

/// A point-in-time copy of the session table, for a snapshot.
#[derive(Clone, Debug)]
pub(super) struct SessionsSnapshot(Pages<SessionId, Session>);

impl Sessions {
    pub(super) const fn len(&self) -> u64 {
        self.table.len()
    }

    pub(super) fn get(&self, id: SessionId) -> Option<&Session> {
        self.table.get(&id)
    }

    /// Returns the replicated time at which the next session expires unless it is renewed.
    #[inline]
    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Returns the number of sessions that have expired at replicated time `clock`.
    pub(super) fn count_expired(&self, clock: u64) -> usize {
        self.deadlines.iter().take_while(|(deadline, _)| *deadline <= clock).count()
    }

    /// Removes and returns the next session that has expired at replicated time `clock`, if any.
    pub(super) fn expire(&mut self, clock: u64) -> Option<(SessionId, Session)> {
        let (deadline, id) = self.deadlines.first().copied()?;
        if deadline > clock {
            return None;
        }

        Some((id, self.close(id)?))
    }

    /// Opens a session whose id is `index`, or renews the open one that has the same `nonce`.
    /// Returns the id and the granted time to live.
    pub(super) fn open(
        &mut self,
        index: LogIndex,
        clock: u64,
        nonce: u128,
        ttl_ns: u64,
        limits: &Limits,
    ) -> Result<(SessionId, u64), Refusal> {
        if let Some(id) = self.nonces.get(&nonce).copied() {
            let ttl_ns = self.renew(id, 0, index, clock)?.ttl_ns;
            return Ok((id, ttl_ns));
        }
        if self.len() >= limits.sessions_max {
            return Err(Refusal::TooManySessions);
        }

        let id = SessionId(index.0);
        let ttl_ns = ttl_ns.clamp(limits.ttl_min_ns, limits.ttl_max_ns.max(limits.ttl_min_ns));
        let deadline = clock.saturating_add(ttl_ns);

        self.table.insert(id, Session { nonce, ttl_ns, deadline, replies: Replies::default() });
        self.deadlines.insert((deadline, id));
        self.nonces.insert(nonce, id);
        Ok((id, ttl_ns))
    }

    /// Restarts the time to live of a session, because its entry at `index` is being applied. Fails
    /// if the session is not open, or if the serial `acknowledged` belongs to another client.
    #[inline(always)]
    pub(super) fn renew(
        &mut self,
        id: SessionId,
        acknowledged: u64,
        index: LogIndex,
        clock: u64,
    ) -> Result<&mut Session, Refusal> {
        let Some(session) = self.table.get_mut(&id) else {
            let has_existed = (1..index.0).contains(&id.0);
            return Err(if has_existed { Refusal::SessionEnded } else { Refusal::NoSuchSession });
        };
        if session.is_foreign(acknowledged) {
            return Err(Refusal::NoSuchSession);
        }

        let deadline = clock.saturating_add(session.ttl_ns);
        if deadline != session.deadline {
            self.deadlines.remove(&(session.deadline, id));
            self.deadlines.insert((deadline, id));
            session.deadline = deadline;
        }
        Ok(session)
    }

    /// Closes a session, and returns it if it was open.
    pub(super) fn close(&mut self, id: SessionId) -> Option<Session> {
        let session = self.table.remove(&id)?;
        self.deadlines.remove(&(session.deadline, id));
        self.nonces.remove(&session.nonce);
        Some(session)
    }

    pub(super) fn freeze(&self) -> SessionsSnapshot {
        SessionsSnapshot(self.table.clone())
    }

    pub(super) fn read(from: &mut Pieces<'_>) -> Result<Self, FormatError> {
        let mut sessions = Self::default();
        let mut last: Option<SessionId> = None;
        for _ in 0..from.read::<u64>()? {
            let id: SessionId = from.read()?;
            let session: Session = from.read()?;
            let is_new_nonce = sessions.nonces.insert(session.nonce, id).is_none();
            if last.is_some_and(|last| last >= id) || !is_new_nonce {
                return Err(CursorError::Value.into());
            }

            last = Some(id);
            sessions.deadlines.insert((session.deadline, id));
            sessions.table.insert(id, session);
        }
        Ok(sessions)
    }
}

impl SessionsSnapshot {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        self.0.len().write(out);
        for (id, session) in self.0.iter() {
            id.write(out);
            session.write(out);
        }
    }
}
