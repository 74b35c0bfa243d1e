//! Explicit sessions, which own ephemeral data such as locks.

use std::{fmt, sync::Arc, time::Duration};

use raft_core::{
    client::SessionEnd,
    rsm::{Machine, SessionId},
};

use super::Handle;
use crate::{
    Call, Error, Replicated,
    request::{
        call::{Effect, Pending},
        feed::{End, feed},
        messages::{OpenSession, Request},
    },
};

/// A session, which can own locks and other ephemeral data in the state machine.
///
/// The session survives changes of leader, and is kept alive in the background. It ends when it is
/// closed or dropped, or when the cluster has been unreachable for its time to live. The cluster
/// then calls [`Machine::session_ended`]. A session that has ended is never replaced.
pub struct Session<M: Machine> {
    handle: Handle<M>,
    key: u64,
    id: SessionId,
    end: End,
}

impl<M: Replicated> Handle<M> {
    /// Opens a session with the time to live `ttl`, which the cluster clamps to its limits (by
    /// default, one second to one hour).
    pub fn session(&self, ttl: Duration) -> Call<Session<M>> {
        let handle = self.clone();
        Call::steps(move |timeout| async move {
            let (ended, end) = feed();
            let key = handle.0.port.new_key();
            let opened = Pending::submit(Arc::clone(&handle.0), Effect::None, |inner, opened| {
                let open = OpenSession { ttl, opened, ended };
                inner.mailbox.push(Request::OpenSession { key, open, timeout })
            });

            // The value exists before the wait, so that a cancelled call closes the session.
            let mut session = Session { handle, key, id: SessionId(0), end };
            session.id = opened.await?;
            Ok(session)
        })
    }
}

impl<M: Replicated> Session<M> {
    /// Returns the id that the state machine sees in `Applying::session`.
    #[must_use]
    pub const fn id(&self) -> SessionId {
        self.id
    }

    /// Applies `command` exactly once in this session, like [`Handle::write`].
    pub fn write(&self, command: M::Command) -> Call<M::Reply> {
        self.handle.write_in(Some(self.key), command)
    }

    /// Waits until the session has ended, and returns the reason.
    ///
    /// If the cluster is unreachable, the call completes shortly before the cluster could expire
    /// the session. Stop any work that relies on the session as soon as the call completes, even if
    /// it completes with an error.
    pub fn ended(&self) -> Call<SessionEnd> {
        let end = self.end.clone();
        self.handle.0.port.wait_for(async move {
            match end.reason().await {
                Error::SessionEnded(end) => Ok(end),
                error => Err(error),
            }
        })
    }

    /// Closes the session, and waits until the cluster has released everything that it owned.
    ///
    /// The call fails if the client has already found the session expired. After a timeout, the error
    /// is [`Error::Unknown`], and the session is still closed in the background or expires. If an
    /// operator skips the request, the call succeeds, but the session may remain until it expires.
    pub fn close(self) -> Call<()> {
        let port = self.handle.0.port.clone();
        let ended = self.ended();

        Call::steps(|timeout| async move {
            drop(self);
            let reason = "no leader has confirmed the end of the session yet";
            let ended = port.within(Some(timeout), ended).await;
            match ended.map_err(|_| Error::Unknown(reason.into()))?? {
                SessionEnd::Closed => Ok(()),
                end => Err(Error::SessionEnded(end)),
            }
        })
    }
}

impl<M: Machine> Drop for Session<M> {
    fn drop(&mut self) {
        self.handle.0.mailbox.push_release(Request::CloseSession { key: self.key });
    }
}

impl<M: Machine> fmt::Debug for Session<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("id", &self.id).finish_non_exhaustive()
    }
}
