//! Idempotency keys, which deduplicate the writes of callers that share no session.
//!
//! A session belongs to one process, and its serials die with that process. A key comes from outside,
//! for example in an HTTP header, so any process can repeat the write.

use alloc::{collections::VecDeque, vec::Vec};

use bytes::Bytes;

use super::{
    codec::{Codec, codec},
    error::Stop,
    format::{Format, FormatError},
    machine::{Applying, SessionId},
    pages::Pages,
    pieces::Pieces,
    replies::CachedReply,
    response::{Refusal, Response},
    sessions::Session,
    state::{State, run},
    write::EncodedCommand,
};

// The log depends on these constants, so they must never change.
const RETENTION_NS: u64 = 600_000_000_000;
/// Keys expire in groups, so that an idle group needs few entries for them.
const EXPIRY_GROUP_NS: u64 = 10_000_000_000;
const BYTES_MAX: u64 = 128 << 20;
/// The memory of a record apart from its key and its reply.
const RECORD_BYTES: u64 = 184;

/// The identity of a [`Write::Keyed`](super::Write::Keyed).
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct WriteKey {
    /// The caller's idempotency key, of 1 to [`WriteKey::BYTES_MAX`] bytes.
    pub key: Bytes,
    /// A digest of the command and the session, which shows when a key is reused for another request.
    pub request: u64,
    /// The session in which the command runs, if any.
    pub session: Option<SessionId>,
}

codec!(struct WriteKey { key, request, session });

impl WriteKey {
    /// The maximum length of a key.
    pub const BYTES_MAX: usize = 255;

    /// Returns whether a key may have the length of `key`.
    #[must_use]
    pub fn is_valid(key: &[u8]) -> bool {
        (1..=Self::BYTES_MAX).contains(&key.len())
    }
}

#[derive(Clone, Debug)]
pub(super) struct Record {
    expires_ns: u64,
    request: u128,
    reply: Bytes,
}

codec!(struct Record { expires_ns, request, reply });

fn size(key: &impl Codec, record: &Record) -> u64 {
    RECORD_BYTES.saturating_add(key.to_bytes().len().saturating_add(record.reply.len()) as u64)
}

/// The replies to recent requests, by their idempotency keys of type `K`. Each is kept for at least 10
/// minutes of replicated time.
///
/// Every replica has such a table for [`Write::Keyed`](super::Write::Keyed). A state machine needs one of
/// its own only if its commands carry the keys.
#[derive(Clone, Debug)]
pub struct KeyedReplies<K> {
    by_key: Pages<K, Record>,
    /// The keys with their expiry times, earliest first.
    by_time: VecDeque<(u64, K)>,
    bytes: u64,
}

impl<K> Default for KeyedReplies<K> {
    fn default() -> Self {
        Self { by_key: Pages::default(), by_time: VecDeque::new(), bytes: 0 }
    }
}

impl<K: Codec + Ord + Clone> KeyedReplies<K> {
    /// Returns the reply to the earlier request with `key`, if there was one.
    ///
    /// # Errors
    /// Returns [`Refusal::KeyReused`] if that request had another digest than `request`.
    pub fn find(&self, key: &K, request: u128) -> Result<Option<&Bytes>, Refusal> {
        match self.by_key.get(key) {
            Some(record) if record.request != request => Err(Refusal::KeyReused),
            found => Ok(found.map(|record| &record.reply)),
        }
    }

    /// Returns whether the table takes 128 MiB. Reject new keys then, because evicting a key early would
    /// let a repetition be applied.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Returns about how much memory the table takes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Stores the `reply` to a request whose `key` is not in the table.
    pub fn remember(&mut self, now_ns: u64, key: K, request: u128, reply: Bytes) {
        let expires_ns = expiry_after(now_ns, RETENTION_NS);
        let record = Record { expires_ns, request, reply };

        self.bytes = self.bytes.saturating_add(size(&key, &record));
        self.by_time.push_back((expires_ns, key.clone()));
        self.by_key.insert(key, record);
    }

    /// Returns the replicated time from which [`KeyedReplies::expire`] removes a key.
    #[must_use]
    pub fn first_expiry_ns(&self) -> Option<u64> {
        self.by_time.front().map(|(expires_ns, _)| *expires_ns)
    }

    /// Removes the keys that have expired at the replicated time `now_ns`.
    pub fn expire(&mut self, now_ns: u64) {
        while let Some((_, key)) = self.by_time.pop_front_if(|(at, _)| *at <= now_ns) {
            if let Some(record) = self.by_key.remove(&key) {
                self.bytes = self.bytes.saturating_sub(size(&key, &record));
            }
        }
    }

    /// Captures the table for a snapshot, like [`Pages::capture`].
    pub fn capture(&self) -> impl Iterator<Item = Bytes> + use<K> {
        self.by_key.capture(Vec::new())
    }

    /// Decodes a table that [`KeyedReplies::capture`] has written.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the data is corrupt.
    pub fn read_next(from: &mut Pieces<'_>) -> Result<Self, FormatError> {
        let by_key = Pages::<K, Record>::read_next(from)?;
        let bytes = by_key.iter().map(|(key, record)| size(key, record)).sum();
        let mut by_time: Vec<_> =
            by_key.iter().map(|(key, record)| (record.expires_ns, key.clone())).collect();
        by_time.sort_unstable();
        Ok(Self { by_key, by_time: by_time.into(), bytes })
    }

    pub(super) fn freeze(&self) -> Pages<K, Record> {
        self.by_key.clone()
    }
}

/// Returns the first multiple of 10 seconds that is more than `retention_ns` after `now_ns`.
pub(super) const fn expiry_after(now_ns: u64, retention_ns: u64) -> u64 {
    let latest = now_ns.saturating_add(retention_ns).saturating_add(EXPIRY_GROUP_NS);
    latest.saturating_sub(latest % EXPIRY_GROUP_NS)
}

impl<M: Format> State<M> {
    #[inline(never)]
    pub(super) fn apply_keyed(
        &mut self,
        at: &mut Applying,
        key: WriteKey,
        command: EncodedCommand<'_>,
        skipped: bool,
    ) -> Result<Response<M::Reply>, Stop> {
        self.keys.expire(self.clock);
        match self.admit_keyed(at, &key) {
            Ok(None) => {}
            Ok(Some(stored)) => {
                return Ok(CachedReply::replay::<M>(&stored, self.encoder.boundary));
            }
            Err(refusal) => return Ok(Response::Refused(refusal)),
        }

        // A repetition of a skipped command would stop the replicas again.
        let (stored, response) = if skipped {
            (CachedReply::Skipped.to_bytes().into(), Response::Skipped)
        } else {
            match run(&mut self.machine, &mut self.calls, &mut self.effects, at, command)? {
                Ok(reply) => {
                    let syntax = self.syntax_at(self.version);
                    (self.encoder.store::<M>(&reply, syntax), Response::Reply(reply))
                }
                Err(refusal) => return Ok(Response::Refused(refusal)),
            }
        };
        self.keys.remember(self.clock, key.key, key.request.into(), stored);
        Ok(response)
    }

    /// Returns the stored result of a repetition, or renews the session in which a new write may run.
    fn admit_keyed(&mut self, at: &mut Applying, key: &WriteKey) -> Result<Option<Bytes>, Refusal> {
        if !WriteKey::is_valid(&key.key) {
            return Err(Refusal::Malformed);
        }
        if let Some(stored) = self.keys.find(&key.key, key.request.into())? {
            return Ok(Some(stored.clone()));
        }

        if let Some(id) = key.session {
            if self.sessions.get(id).is_some_and(Session::is_implicit) {
                return Err(Refusal::NoSuchSession);
            }
            self.sessions.renew(id, 0, at.entry, self.clock)?;
            at.session = Some(id);
        }
        if self.keys.is_full() { Err(Refusal::TooManyKeys) } else { Ok(None) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_kept_for_ten_minutes_and_survives_a_snapshot() {
        let reply = Bytes::from_static(b"first");
        let mut table = KeyedReplies::default();
        table.remember(1, 9_u128, 7, reply.clone());
        table.remember(EXPIRY_GROUP_NS, 3, 7, reply.clone());
        assert_eq!(table.bytes(), 2 * 205);

        let captured = Bytes::from(table.capture().collect::<Vec<_>>().concat());
        let mut table = KeyedReplies::<u128>::read_next(&mut captured.into()).unwrap();
        table.expire(1 + RETENTION_NS);
        assert_eq!(table.find(&9, 7), Ok(Some(&reply)));
        assert_eq!(table.find(&9, 8), Err(Refusal::KeyReused));

        table.expire(RETENTION_NS + EXPIRY_GROUP_NS);
        assert_eq!((table.find(&9, 7), table.find(&3, 7)), (Ok(None), Ok(Some(&reply))));
        assert_eq!(table.bytes(), 205);
    }
}
