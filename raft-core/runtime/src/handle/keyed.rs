//! Writes and sessions for a front that keeps no state, such as an HTTP server.

use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use raft_core::{
    client::{self, Answer, Never, SessionEnd},
    rsm::{
        Machine, Refusal, Response, SessionId, Write, WriteKey, serde_format::named_value_digest,
    },
};

use super::Handle;
use crate::{
    Call, Error, Replicated, Result,
    request::{
        call::{Effect, Pending, Timeout},
        messages::{EngineRequest, Request},
        port::Port,
    },
    util::nanos,
};

/// A session that any process can use by its id, also several at once.
///
/// Unlike a [`Session`](crate::Session), it has no background task, and dropping it does nothing. It ends
/// when it is closed, or when no process has written in it or renewed it for its time to live.
pub struct SharedSession<M: Machine> {
    handle: Handle<M>,
    id: SessionId,
}

impl<M: Replicated> Handle<M> {
    /// Applies `command` unless a write with the same idempotency `key` has been applied, and returns the
    /// reply of that first write. The key has 1 to 255 bytes.
    ///
    /// For at least 10 minutes, any process can repeat the call, also after [`Error::Unknown`] or a restart
    /// of all servers. [`Error::ReplyLost`] means that the command has been applied. Another error means that
    /// this call has had no effect, but an earlier one may have.
    ///
    /// A repetition must have an equal command. Otherwise it fails with
    /// [`Refusal::KeyReused`](crate::Refusal::KeyReused).
    pub fn write_once(&self, key: impl AsRef<[u8]>, command: M::Command) -> Call<M::Reply> {
        self.write_keyed(key.as_ref(), None, command)
    }

    fn write_keyed(
        &self,
        key: &[u8],
        session: Option<SessionId>,
        command: M::Command,
    ) -> Call<M::Reply> {
        let inner = Arc::clone(&self.0);
        let key = write_key(key, session, named_value_digest(&(session, &command)).ok());
        Call::new(move |options| match key {
            Ok(key) => Pending::submit(inner, Effect::Possible, |inner, reply| {
                let write = Box::new(Write::Keyed(key, command));
                inner.mailbox.push(Request::Keyed { write, timeout: options.timeout, reply })
            }),
            Err(error) => Pending::Failed(error),
        })
    }

    /// Opens a session that outlives this process. The cluster clamps `ttl` to its limits (by default, one
    /// second to one hour).
    pub fn shared_session(&self, ttl: Duration) -> Call<SharedSession<M>> {
        let handle = self.clone();
        Call::steps(move |timeout| async move {
            let id = open(&handle.0.port, timeout, ttl).await?;
            Ok(SharedSession { handle, id })
        })
    }

    /// Returns the session with `id`, which any process may have opened. This sends nothing, so only the
    /// session's calls show whether it has ended.
    ///
    /// A group that is created again repeats the ids of its predecessor, so do not keep an id beyond that.
    #[must_use]
    pub fn resume(&self, id: SessionId) -> SharedSession<M> {
        SharedSession { handle: self.clone(), id }
    }
}

impl<M: Replicated> SharedSession<M> {
    /// Returns the id that the state machine sees in `Applying::session`, for [`Handle::resume`].
    #[must_use]
    pub const fn id(&self) -> SessionId {
        self.id
    }

    /// Applies `command` in this session, like [`Handle::write_once`], and renews the session. A repetition
    /// renews nothing and only returns the first reply, even if the session has expired or been closed since.
    /// After a restore from a backup, it fails with [`Error::SessionEnded`].
    pub fn write_once(&self, key: impl AsRef<[u8]>, command: M::Command) -> Call<M::Reply> {
        self.handle.write_keyed(key.as_ref(), Some(self.id), command)
    }

    /// Restarts the time to live. Fails with [`Error::SessionEnded`] if the session is no longer open.
    pub fn renew(&self) -> Call<()> {
        send(self.handle.0.port.clone(), Write::KeepAlive { session: self.id, acknowledged: 0 })
    }

    /// Closes the session unless it has ended, and waits until the cluster has released what it owned.
    pub fn close(self) -> Call<()> {
        send(self.handle.0.port.clone(), Write::Close { session: self.id })
    }
}

fn write_key(key: &[u8], session: Option<SessionId>, digest: Option<u64>) -> Result<Box<WriteKey>> {
    if !WriteKey::is_valid(key) {
        let (bytes, bytes_max) = (key.len(), WriteKey::BYTES_MAX);
        return Err(Error::Config(format!(
            "the idempotency key has {bytes} bytes; use 1 to {bytes_max}"
        )));
    }
    let request = digest.ok_or(Error::Rejected(Never::Unwritable))?;
    Ok(Box::new(WriteKey { key: Bytes::copy_from_slice(key), request, session }))
}

async fn open(port: &Port, timeout: Timeout, ttl: Duration) -> Result<SessionId> {
    let nonce = port.submit(Effect::None, EngineRequest::Nonce).await?;
    match write(port, timeout, Write::Open { nonce, ttl_ns: nanos(ttl) }).await {
        Ok(Response::Opened { session, .. }) => Ok(session),
        Ok(_) => Err(Error::unexpected_reply()),
        // A session whose id no process knows owns nothing, and expires.
        Err(Error::Unknown(reason)) => Err(Error::TimedOut(reason)),
        Err(error) => Err(error),
    }
}

fn send(port: Port, request: Write<()>) -> Call<()> {
    Call::steps(|timeout| async move { write(&port, timeout, request).await.map(drop) })
}

async fn write(port: &Port, timeout: Timeout, request: Write<()>) -> Result<Response<()>> {
    match port.ask(timeout, client::Request::Write(request)).await? {
        Answer::Written(Response::Refused(Refusal::TooManySessions)) => {
            Err(Error::SessionEnded(SessionEnd::TooMany))
        }
        Answer::Written(Response::Refused(refusal)) => Err(Error::of_refusal(refusal)),
        Answer::Written(Response::Skipped) => Err(Error::Skipped),
        Answer::Written(response) => Ok(response),
        _ => Err(Error::unexpected_reply()),
    }
}

impl<M: Machine> fmt::Debug for SharedSession<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedSession").field("id", &self.id).finish_non_exhaustive()
    }
}
