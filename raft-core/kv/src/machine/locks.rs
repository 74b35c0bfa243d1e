//! The queues of sessions that wait for locks.
//!
//! A lock is held by the session that owns its ephemeral key. That also excludes clients of
//! version 1, which create the same key with a compare-and-set.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::rsm::{
    Applying, SessionId,
    machines::{Change, KvCommand},
};
use serde::{Deserialize, Serialize};

use super::{Keyspace, LockState, Rejection};

const WAITERS_MAX: usize = 16_384;
const HOLDER_BYTES_MAX: u64 = 256;
/// How far locks may exceed the quota, so that a job that frees space can still run under a lock.
const QUOTA_SLACK_BYTES: u64 = 16 << 20;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Waiters {
    /// The session and its description, by the lock's key and the log index of the request.
    queues: BTreeMap<(Bytes, u64), (SessionId, Bytes)>,
    /// The log index of each request, by session and key.
    requests: BTreeMap<(SessionId, Bytes), u64>,
}

impl Waiters {
    /// Queues the request that `session` has made at log index `index`.
    fn push(&mut self, key: &Bytes, index: u64, session: SessionId, holder: Bytes) {
        self.queues.insert((key.clone(), index), (session, holder));
        self.requests.insert((session, key.clone()), index);
    }

    /// Returns the log index of the oldest request for `key`.
    fn first(&self, key: &Bytes) -> Option<u64> {
        let mut queue = self.queues.range((key.clone(), 0)..=(key.clone(), u64::MAX));
        queue.next().map(|((_, index), _)| *index)
    }

    fn pop(&mut self, key: &Bytes) -> Option<(SessionId, Bytes)> {
        let index = self.first(key)?;
        let (session, holder) = self.queues.remove(&(key.clone(), index))?;
        self.requests.remove(&(session, key.clone()));
        Some((session, holder))
    }

    /// Removes all requests of `session`.
    pub(super) fn cancel(&mut self, at: &Applying, session: SessionId) {
        while let Some(((owner, key), &index)) =
            self.requests.range((session, Bytes::new())..).next()
            && *owner == session
        {
            let key = key.clone();
            self.requests.remove(&(session, key.clone()));
            self.queues.remove(&(key, index));
            at.wrote(&wake_key(session));
        }
    }
}

/// Returns the name under which a session's waiting is watched, so that a grant wakes only its
/// recipient. No such key is stored.
pub(super) fn wake_key(session: SessionId) -> Bytes {
    [b"\xffwaiter", &session.0.to_be_bytes()[..]].concat().into()
}

impl Keyspace {
    pub(super) fn request_lock(
        &mut self,
        at: &Applying,
        key: Bytes,
        holder: Bytes,
    ) -> Result<(), Rejection> {
        let session = at.session.ok_or(Rejection::NeedsSession)?;
        self.check_sizes(&key, 0)?;
        if holder.len() as u64 > HOLDER_BYTES_MAX {
            let bytes = holder.len() as u64;
            return Err(Rejection::ValueTooLarge { bytes, bytes_max: HOLDER_BYTES_MAX });
        }

        if self.lock_state(&key, session) != LockState::Absent {
            return Ok(());
        }
        if self.is_at_version_3() && self.is_permanent(&key) {
            return Err(Rejection::NotALock);
        }
        if self.waiters.queues.len() >= WAITERS_MAX {
            return Err(Rejection::TooManyWaiters);
        }
        if self.used_bytes() > self.quota.bytes().saturating_add(QUOTA_SLACK_BYTES) {
            return Err(self.quota_exceeded());
        }

        self.waiters.push(&key, at.index.0, session, holder);
        at.wrote(&wake_key(session));
        self.grant(at, &key);
        Ok(())
    }

    /// Returns whether `key` exists, and neither a session nor a time to live will remove it.
    fn is_permanent(&self, key: &Bytes) -> bool {
        self.kv.get(key).is_some_and(|item| item.owner.is_none())
            && self.expiries.by_key.get(key).is_none()
    }

    /// Returns whether `change` would take a key from its session, or make a queue wait forever.
    pub(super) fn takes_over_lock(&self, change: &Change, expires: bool) -> bool {
        let Change::Put { key, ephemeral: false, .. } = change else { return false };
        // A store without locks needs no lookup, which is the expensive part of a write.
        let has_waiter =
            !expires && !self.waiters.queues.is_empty() && self.waiters.first(key).is_some();
        (has_waiter || self.kv.has_ephemeral_keys())
            && self.kv.get(key).is_some_and(|item| has_waiter || item.owner.is_some())
    }

    /// Gives the lock with this key to its first waiter, if the key does not exist.
    pub(super) fn grant(&mut self, at: &Applying, key: &Bytes) {
        while !self.waiters.queues.is_empty()
            && self.kv.get(key).is_none()
            && let Some((session, holder)) = self.waiters.pop(key)
        {
            let acquire = KvCommand::Set(Change::put_ephemeral(key.clone(), holder));
            self.write(&at.clone().by(session), acquire, &[]);
            // The write has reported its key only to the copy of `at`.
            at.wrote(key);
            at.wrote(&wake_key(session));
        }
    }

    pub(super) fn lock_state(&self, key: &Bytes, session: SessionId) -> LockState {
        match self.kv.get(key) {
            Some(item) if item.owner == Some(session) => LockState::Held(item.modified),
            _ if self.waiters.requests.contains_key(&(session, key.clone())) => LockState::Waiting,
            _ => LockState::Absent,
        }
    }
}
