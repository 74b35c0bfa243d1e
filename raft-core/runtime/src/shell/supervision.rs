//! The tasks through which a supervisor, such as systemd or Kubernetes, follows a server.

use raft_core::NodeId;
use tokio::task::JoinSet;

use super::probes;
#[cfg(unix)]
use super::service;
use crate::{Config, Result, request::port::Port};

/// All methods must be called in the context of the server's tokio runtime.
pub(super) struct Supervision {
    probes: Option<probes::Listener>,
    is_service: bool,
    tasks: JoinSet<()>,
}

impl Supervision {
    /// Call this before the data is loaded, because SIGHUP must not end a long start.
    pub(super) fn new(config: &Config) -> Result<Self> {
        #[cfg_attr(not(unix), expect(unused_mut, reason = "only Unix has SIGHUP"))]
        let mut tasks = JoinSet::new();
        #[cfg(unix)]
        if config.is_service {
            tasks.spawn(service::reload_on(service::catch_hangups()?));
        }
        Ok(Self { probes: None, is_service: config.is_service, tasks })
    }

    pub(super) fn bind(&mut self, config: &Config) -> Result<()> {
        self.probes = config.probes.as_deref().map(probes::bind).transpose()?;
        Ok(())
    }

    pub(super) fn start(&mut self, port: Port, node: NodeId) {
        if self.is_service {
            #[cfg(unix)]
            self.tasks.spawn(service::notify_manager(crate::Admin::new(port.clone(), 0), node));
        }
        if let Some(listener) = self.probes.take() {
            self.tasks.spawn(probes::serve(listener, port, node));
        }
    }

    /// Ends the tasks, which frees the port.
    pub(super) async fn stop(&mut self) {
        self.tasks.shutdown().await;
    }
}
