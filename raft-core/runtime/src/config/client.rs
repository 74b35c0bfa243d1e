//! The configuration of a client.

use std::{fmt, sync::Arc, time::Duration};

use tokio::runtime;

use crate::{
    engine::Settings,
    transport::{Tcp, Transport},
};

/// The configuration of a client, for [`connect_with`](crate::connect_with).
#[derive(Clone)]
#[must_use]
pub struct ClientConfig {
    pub(crate) settings: Settings,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) executor: Option<runtime::Handle>,
}

impl ClientConfig {
    /// Creates the configuration for the cluster at these addresses. One address that responds is
    /// enough, because the client learns the others from it.
    pub fn new(addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let seeds = addresses.into_iter().map(Into::into).collect();
        let frame_bytes_max = Settings::FRAME_BYTES_FORMER;
        let settings = Settings { seeds, frame_bytes_max, ..Settings::default() };
        Self { settings, transport: Arc::new(Tcp), executor: None }
    }

    /// Sets the name of the cluster, which must be the name that its servers use. The default is
    /// `raft`.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.settings.cluster = name.into();
        self
    }

    /// Sets the transport. The default is [`Tcp`].
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.transport = Arc::new(transport);
        self
    }

    /// Sets the default timeout of a call. The default is 10 s.
    pub const fn call_timeout(mut self, timeout: Duration) -> Self {
        self.settings.call_timeout = timeout;
        self
    }

    /// Sets the time after which a connection that carries no replies is closed and dialed again.
    /// The default is 3 s.
    pub const fn link_timeout(mut self, timeout: Duration) -> Self {
        self.settings.link_timeout = timeout;
        self
    }

    /// Sets the time to live of the sessions that the handle opens for its writes. The default is
    /// 30 s. A session that replaces an expired one gets four times as long.
    pub const fn session_ttl(mut self, ttl: Duration) -> Self {
        self.settings.session_ttl = ttl;
        self
    }

    /// Sets the maximum size of a request until a server has stated its own limit.
    /// The default is 16 MiB.
    pub const fn frame_bytes_max(mut self, bytes: u32) -> Self {
        self.settings.frame_bytes_max = bytes;
        self
    }

    /// Runs the client as a task of this tokio runtime, which must have I/O and time enabled. By
    /// default, the client has a thread of its own.
    pub fn executor(mut self, executor: runtime::Handle) -> Self {
        self.executor = Some(executor);
        self
    }
}

impl fmt::Debug for ClientConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientConfig").field("settings", &self.settings).finish_non_exhaustive()
    }
}
