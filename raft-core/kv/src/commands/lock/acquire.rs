//! Acquires a lock, and notices its loss.
//!
//! The lock is an ephemeral key, which the cluster deletes when its session ends. The runtime
//! reports the end of a session before the cluster can expire it.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{Either, select},
};
use pollster::block_on;
use raft_core::{
    LogIndex,
    rsm::machines::{Change, Changed, Expect, KvAnswer, KvCommand, KvQuery, KvReply},
};
use raft_runtime::{Call, Error, Session, Watch};

use crate::{
    api::{Api, Failure, check_key, response, unexpected},
    machine::{
        Answer,
        Extended::{Added, Base},
        Found, Keyspace, LockState, Lookup, Query, Request,
    },
};

/// How often a waiter checks whether it should give up.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A lock that was granted. Dropping it releases the lock in the background.
pub struct Lock {
    /// The fencing token, which increases with each grant.
    pub token: LogIndex,
    session: Session<Keyspace>,
    key: Watch<Keyspace>,
}

/// A request for a lock.
struct Waiter<'a> {
    api: &'a Api,
    key: Bytes,
    holder: Bytes,
    is_cancelled: &'a mut dyn FnMut() -> bool,
}

impl Lock {
    /// Waits for the lock `name`. Fails if a request, such as opening a session, times out. Returns
    /// `None` once `is_cancelled` is true. The cluster releases the lock of a client that has been
    /// unreachable for `ttl`.
    pub fn acquire(
        api: &Api,
        name: &[u8],
        ttl: Duration,
        is_cancelled: &mut dyn FnMut() -> bool,
    ) -> Result<Option<Self>, Failure> {
        let key = [b"lock/", name].concat().into();
        let holder = format!("process {}", std::process::id());
        let mut waiter = Waiter { api, key, holder: holder.into(), is_cancelled };
        check_key(&waiter.key)?;
        let has_queues = block_on(api.try_activate())?;

        while !(waiter.is_cancelled)() {
            let session = api.handle.session(ttl).wait()?;
            let token = if has_queues { waiter.queue(&session) } else { waiter.compete(&session) };
            match token {
                Ok(Some(token)) if session.ended().now_or_never().is_none() => {
                    let key = api.handle.watch(Base(KvQuery::get(waiter.key)));
                    return Ok(Some(Self { token, session, key }));
                }
                // Dropping the session withdraws its request, so a new session can start over.
                Ok(_) | Err(Failure::Cluster(Error::SessionEnded(_) | Error::Unknown(_))) => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(None)
    }

    /// Waits at most `wait`, and returns the reason if the lock is no longer held.
    pub fn await_loss(&mut self, wait: Duration) -> Option<String> {
        let reason = match block_on(select(self.session.ended(), self.key.next().timeout(wait))) {
            Either::Left(_) => "the session could not be renewed",
            Either::Right((answer, _)) => match answer {
                Err(Error::TimedOut(_)) => return None,
                Ok(Base(KvAnswer::Item(Some(item)))) if item.modified == self.token => return None,
                Ok(_) => "the lock's key was deleted or overwritten",
                Err(error) => return Some(format!("the lock's key cannot be watched ({error})")),
            },
        };
        Some(reason.into())
    }

    pub(crate) fn release(self) -> Call<()> {
        self.session.close()
    }
}

impl Waiter<'_> {
    /// Waits in the lock's queue. Returns `None` if the request has ended without a grant.
    fn queue(&mut self, session: &Session<Keyspace>) -> Result<Option<LogIndex>, Failure> {
        let key = self.key.clone();
        let holder = self.holder.clone();
        response(session.write(Added(Request::Lock { key: key.clone(), holder })).wait()?)?;

        let is_over = |answer: &Answer| *answer != Added(Found::Lock(LockState::Waiting));
        Ok(match self.wait_until(Added(Lookup::Lock(key, session.id())), is_over)? {
            Some(Added(Found::Lock(LockState::Held(token)))) => Some(token),
            _ => None,
        })
    }

    /// Tries to create the key whenever it is free, because version 1 has no queues.
    fn compete(&mut self, session: &Session<Keyspace>) -> Result<Option<LogIndex>, Failure> {
        let put = Change::put_ephemeral(self.key.clone(), self.holder.clone());
        loop {
            match session.write(Base(KvCommand::cas(Expect::Absent, put.clone()))).wait()? {
                Base(KvReply::Done(Changed::Put { modified, .. })) => return Ok(Some(modified)),
                Base(KvReply::Mismatch { .. }) => {}
                Base(KvReply::Refused(reason)) => return Err(Failure::Invalid(reason.to_string())),
                _ => return Err(unexpected()),
            }

            let is_free = |answer: &Answer| *answer == Base(KvAnswer::Item(None));
            if self.wait_until(Base(KvQuery::get(self.key.clone())), is_free)?.is_none() {
                return Ok(None);
            }
        }
    }

    fn wait_until(
        &mut self,
        query: Query,
        is_over: impl Fn(&Answer) -> bool,
    ) -> Result<Option<Answer>, Error> {
        let mut watch = self.api.handle.watch(query);
        while !(self.is_cancelled)() {
            match watch.next().timeout(POLL_INTERVAL).wait() {
                Ok(answer) if is_over(&answer) => return Ok(Some(answer)),
                Ok(_) | Err(Error::TimedOut(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}
