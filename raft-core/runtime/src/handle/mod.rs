//! The handle through which an application uses a cluster.
//!
//! A handle only queues requests for its engine and waits for the results. It has no clock and
//! makes no decisions, so it runs unchanged in the simulator.

mod admin;
mod all_groups;
mod backup;
mod catalogue;
mod comparison;
mod feed;
mod init;
mod keyed;
mod leadership;
mod runtime;
mod session;
mod start;
mod status;
mod watch;

use std::{fmt, sync::Arc, time::Duration};

use raft_core::{NodeId, rsm::Machine};

pub use self::{
    admin::Admin,
    backup::Backup,
    feed::{Emits, Feed},
    keyed::SharedSession,
    leadership::{AppliedCommands, Leadership},
    runtime::Runtime,
    session::Session,
    status::ServerStatus,
    watch::Watch,
};
use crate::{
    Call, Error, Read, Replicated,
    request::{
        call::{CallOptions, Effect, Pending},
        link::Link,
        messages::Request,
        port::Port,
    },
};

/// A connection to the cluster that replicates the state machine `M`, from inside one of its
/// servers or from another process.
///
/// Clone a handle to share it between tasks or threads. Each call finds the leader and retries
/// until its timeout. Calls that are pending at the same time may take effect in any order.
///
/// The server or client shuts down in the background when the last clone has been dropped, along
/// with all sessions, watches and other values that came from it. Call [`Handle::shutdown`] to wait
/// for that.
pub struct Handle<M: Machine>(Arc<Link<M>>);

impl<M: Replicated> Handle<M> {
    fn new(link: Link<M>) -> Self {
        Self(Arc::new(link))
    }

    #[cfg(feature = "io")]
    pub(crate) fn port(&self) -> &Port {
        &self.0.port
    }

    /// Applies `command` exactly once, and returns its reply.
    ///
    /// If the call fails, the command was not applied and never will be, unless the error is
    /// [`Unknown`](crate::Error::Unknown) or [`ReplyLost`](crate::Error::ReplyLost).
    ///
    /// Concurrent writes share their requests, but each has its own log entry, timeout and result.
    ///
    /// The command runs in a session that the handle closes when it is unused. To own a lock or
    /// other ephemeral data, use [`Handle::session`].
    pub fn write(&self, command: M::Command) -> Call<M::Reply> {
        self.write_in(None, command)
    }

    fn write_in(&self, session: Option<u64>, command: M::Command) -> Call<M::Reply> {
        let inner = Arc::clone(&self.0);
        Call::new(move |options| match inner.writes.push(session, command, options.timeout) {
            Ok(place) => Pending::Write(place, inner),
            Err(error) => Pending::Failed(error),
        })
    }

    /// Evaluates `query`. The result reflects every write that completed before the call, unless
    /// you choose a weaker [`level`](Call::level).
    pub fn read(&self, query: M::Query) -> Call<M::Answer, Read> {
        let inner = Arc::clone(&self.0);
        Call::new(move |options| {
            Pending::submit(inner, Effect::None, |inner, reply| {
                let CallOptions { level, timeout } = options;
                inner.mailbox.push(Request::Read { query, level, timeout, reply })
            })
        })
    }

    /// Returns the interface for changing the membership, taking backups and other administration.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::new(self.0.port.clone(), M::VERSION)
    }

    /// Returns the id of the server in this process, or `None` for a handle without a replica.
    #[must_use]
    pub fn node(&self) -> Option<NodeId> {
        self.0.server.as_ref().map(|(node, _)| *node)
    }

    /// Returns the address that the server in this process advertises, with the real port if it was
    /// configured with port 0. Returns `None` for a handle without a replica.
    #[must_use]
    pub fn address(&self) -> Option<&str> {
        self.0.server.as_ref().map(|(_, address)| address.as_str())
    }

    /// Waits until a server has been reached. Unlike other calls, this one fails as soon as each
    /// address has failed once, so that a command-line tool can report a wrong address quickly.
    pub fn connected(&self) -> Call<()> {
        connected(self.0.port.clone())
    }

    /// Waits for `duration`. This works on any executor, and uses virtual time in a simulation.
    pub fn sleep(&self, duration: Duration) -> Call<()> {
        sleep(&self.0.port, duration)
    }

    /// Shuts down the server or client, for all clones of this handle.
    ///
    /// Pending calls get a short time to complete, and sessions are closed. A leader then transfers
    /// leadership. When the call completes, the data directory can be opened again.
    ///
    /// On a handle from a [`Runtime`], this closes only the handle and its replica.
    pub fn shutdown(&self) -> Call<()> {
        shutdown(self.0.port.clone())
    }

    /// Waits until the server or client has stopped. Fails with the cause if it stopped because of
    /// an error, such as a failed disk.
    pub fn stopped(&self) -> Call<()> {
        self.0.port.wait_for(self.0.port.clone().stopped())
    }
}

// These calls are outside `Handle`, so that they are not compiled again for each state machine.

fn connected(port: Port) -> Call<()> {
    Call::steps(|timeout| async move { port.servers(timeout, true).await.map(drop) })
}

fn sleep(port: &Port, duration: Duration) -> Call<()> {
    let sleeper = port.clone();
    port.wait_for(async move { sleeper.sleep(duration).await.map(drop) })
}

fn shutdown(port: Port) -> Call<()> {
    Call::steps(|timeout| async move {
        port.shut_down();
        let stopped = port.within(timeout.if_set(), port.clone().stopped()).await;
        stopped.map_err(|_| Error::Unknown("the shutdown has not finished yet".into()))?
    })
}

impl<M: Machine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M: Machine> fmt::Debug for Handle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("node", &self.0.server.as_ref().map(|(node, _)| node))
            .finish_non_exhaustive()
    }
}
