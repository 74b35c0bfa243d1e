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

use bytes::Bytes;

use super::{
    codec::{Codec, codec},
    format::FormatError,
    limits::Limits,
    machine::SessionId,
    pages::Pages,
    pieces::Pieces,
    response::Refusal,
};
use crate::{snapshot::chunk::SnapshotDigest, types::LogIndex, wire::CursorError};

/// The number of low bits that form the counter in a session's write and watch numbers. The higher
/// bits come from [`numbering_base`].
const COUNTER_BITS: u32 = 40;
/// The two top bits of a number that starts from a [`numbering_base`].
const DERIVED: u64 = 0b10;

/// The number above which the client that opened a session with `nonce` counts writes and watches.
///
/// A session id is a log index, so a cluster that is bootstrapped again reuses the ids of its
/// predecessor. The base contains 22 bits of a hash of the nonce, which lets replicas reject a
/// client of the earlier cluster. The log depends on this function, so it must never change.
#[expect(clippy::cast_possible_truncation, reason = "both halves of the nonce are used")]
pub(crate) const fn numbering_base(nonce: u128) -> u64 {
    let folded = (nonce as u64) ^ ((nonce >> 64) as u64).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = folded.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (COUNTER_BITS + 2);
    DERIVED << 62 | hash << COUNTER_BITS
}

/// The cached result of a session's write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CachedReply {
    Reply(Bytes),
    /// The reply was too large to cache. Contains its digest, or 0 if it could not be encoded.
    Lost(u64),
    /// The group skipped the write.
    Skipped,
    /// The command could not be decoded.
    Malformed,
    /// The command needed a higher application version than the group's.
    NeedsVersion {
        needs: u32,
        version: u32,
    },
}

codec!(enum CachedReply {
    0 Reply(bytes),
    1 Lost(digest),
    2 Skipped {},
    3 Malformed {},
    4 NeedsVersion { needs, version },
});

impl CachedReply {
    /// Returns the cached result for a command that was rejected before it reached the state
    /// machine.
    pub(super) const fn refused(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NeedsVersion { needs, version } => Self::NeedsVersion { needs, version },
            _ => Self::Malformed,
        }
    }

    const fn len(&self) -> u64 {
        match self {
            Self::Reply(bytes) => bytes.len() as u64,
            _ => 0,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Session {
    nonce: u128,
    ttl_ns: u64,
    deadline: u64,
    acknowledged: u64,
    /// The cached results of the session's writes, in ascending order of sequence number, all above
    /// `acknowledged`.
    replies: Vec<(u64, CachedReply)>,
}

codec!(struct Session { nonce, ttl_ns, deadline, acknowledged, replies });

impl Session {
    fn acknowledge(&mut self, upto: u64) {
        self.acknowledged = self.acknowledged.max(upto);
        let gone = self.replies.partition_point(|(serial, _)| *serial <= self.acknowledged);
        self.replies.drain(..gone);
    }

    fn bytes(&self) -> u64 {
        self.replies.iter().map(|(_, cached)| cached.len()).fold(0, u64::saturating_add)
    }
}

/// Whether a session's write must be executed or is a retry with a cached result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Run,
    Replay(CachedReply),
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

    pub(super) fn is_live(&self, id: SessionId) -> bool {
        self.table.get(&id).is_some()
    }

    /// Whether `number`, a serial or watch number, was derived from another nonce than that of the
    /// live session `id`. Clients that count from 1 cannot be checked.
    pub(super) fn is_foreign(&self, id: SessionId, number: u64) -> bool {
        let differs = |it: &Session| (number ^ numbering_base(it.nonce)) >> COUNTER_BITS != 0;
        number >> 62 == DERIVED && self.table.get(&id).is_some_and(differs)
    }

    /// Returns the replicated time at which the next session expires unless it is renewed.
    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Returns the number of sessions that have expired at replicated time `clock`.
    pub(super) fn due(&self, clock: u64) -> usize {
        self.deadlines.iter().take_while(|(deadline, _)| *deadline <= clock).count()
    }

    /// Removes and returns the next session that has expired at replicated time `clock`, if any.
    pub(super) fn expire(&mut self, clock: u64) -> Option<SessionId> {
        let (deadline, id) = self.deadlines.first().copied()?;
        (deadline <= clock && self.close(id)).then_some(id)
    }

    /// Opens a session whose id is `index`, or renews the open one that has the same `nonce`.
    /// Returns the id and the granted time to live.
    pub(super) fn open(
        &mut self,
        (index, clock): (LogIndex, u64),
        (nonce, ttl_ns): (u128, u64),
        limits: &Limits,
    ) -> Result<(SessionId, u64), Refusal> {
        if let Some(id) = self.nonces.get(&nonce).copied() {
            let ttl_ns = self.renew(id, clock).ok_or(Refusal::SessionEnded)?;
            return Ok((id, ttl_ns));
        }
        if self.len() >= limits.sessions_max {
            return Err(Refusal::TooManySessions);
        }
        let id = SessionId(index.0);
        let ttl_ns = ttl_ns.clamp(limits.ttl_min_ns, limits.ttl_max_ns.max(limits.ttl_min_ns));
        let deadline = clock.saturating_add(ttl_ns);
        self.table
            .insert(id, Session { nonce, ttl_ns, deadline, acknowledged: 0, replies: Vec::new() });
        self.deadlines.insert((deadline, id));
        self.nonces.insert(nonce, id);
        Ok((id, ttl_ns))
    }

    /// Restarts a session's time to live and returns it, or returns `None` if the session is not
    /// open.
    pub(super) fn renew(&mut self, id: SessionId, clock: u64) -> Option<u64> {
        let session = self.table.get_mut(&id)?;
        let deadline = clock.saturating_add(session.ttl_ns);
        if deadline != session.deadline {
            self.deadlines.remove(&(session.deadline, id));
            self.deadlines.insert((deadline, id));
            session.deadline = deadline;
        }
        Some(session.ttl_ns)
    }

    pub(super) fn acknowledge(&mut self, id: SessionId, upto: u64) {
        if let Some(session) = self.table.get_mut(&id) {
            session.acknowledge(upto);
        }
    }

    /// Decides whether to execute, replay or reject a session's write, without changing any state.
    pub(super) fn admit(
        &self,
        id: SessionId,
        serial: u64,
        acknowledged: u64,
        limits: &Limits,
    ) -> Result<Admission, Refusal> {
        let session = self.table.get(&id).ok_or(Refusal::SessionEnded)?;
        if acknowledged >= serial {
            return Err(Refusal::InvalidSerial);
        }
        if serial <= session.acknowledged {
            return Err(Refusal::AlreadyAcknowledged);
        }
        if let Ok(at) = session.replies.binary_search_by_key(&serial, |(serial, _)| *serial)
            && let Some((_, cached)) = session.replies.get(at)
        {
            return Ok(Admission::Replay(cached.clone()));
        }
        let highest = session.acknowledged.max(acknowledged).saturating_add(limits.window);
        if serial > highest { Err(Refusal::WindowExceeded { highest }) } else { Ok(Admission::Run) }
    }

    /// Caches the result of a newly executed write, and drops the replies that the write
    /// acknowledges.
    pub(super) fn cache_reply(
        &mut self,
        id: SessionId,
        (serial, acknowledged): (u64, u64),
        cached: CachedReply,
        limits: &Limits,
    ) {
        let Some(session) = self.table.get_mut(&id) else { return };
        session.acknowledge(acknowledged);
        let fits = session.bytes().saturating_add(cached.len()) <= limits.replies_bytes_max;
        let cached = match cached {
            CachedReply::Reply(bytes) if !fits => CachedReply::Lost(SnapshotDigest::of(&bytes)),
            cached => cached,
        };
        let at = session.replies.partition_point(|(other, _)| *other < serial);
        session.replies.insert(at, (serial, cached));
    }

    /// Closes a session, and returns whether it was open.
    pub(super) fn close(&mut self, id: SessionId) -> bool {
        let Some(session) = self.table.remove(&id) else { return false };
        self.deadlines.remove(&(session.deadline, id));
        self.nonces.remove(&session.nonce);
        true
    }

    pub(super) fn freeze(&self) -> SessionsSnapshot {
        SessionsSnapshot(self.table.clone())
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

impl Sessions {
    pub(super) fn read(from: &mut Pieces<'_>) -> Result<Self, FormatError> {
        let mut sessions = Self::default();
        let mut last = None;
        for _ in 0..from.read::<u64>()? {
            let (id, session): (SessionId, Session) = (from.read()?, from.read()?);
            let sorted = session.replies.is_sorted_by(|(a, _), (b, _)| a < b);
            let above = session.replies.first().is_none_or(|(s, _)| *s > session.acknowledged);
            let fresh = sessions.nonces.insert(session.nonce, id).is_none();
            if last >= Some(id) || !(sorted && above && fresh) {
                return Err(CursorError::Value.into());
            }
            last = Some(id);
            sessions.deadlines.insert((session.deadline, id));
            sessions.table.insert(id, session);
        }
        Ok(sessions)
    }
}
