//! The clients with which a recovery asks the members of the old cluster.

use std::sync::Arc;

use crate::{
    ClientConfig, Maintenance, Runtime, connect_with, engine::Settings, maintenance::Dialer,
    replicated::Stateless, transport::Transport,
};

/// The client has its own thread, because a recovery may block the only one of the application's executor.
const fn config(settings: Settings, transport: Arc<dyn Transport>) -> ClientConfig {
    ClientConfig { settings, transport, executor: None }
}

impl Default for Maintenance {
    fn default() -> Self {
        let ClientConfig { settings, transport, .. } = ClientConfig::new(Vec::<String>::new());
        Self::with_dialer(Dialer {
            settings,
            transport,
            connect: |settings, transport| {
                Ok(connect_with::<Stateless>(config(settings, transport))?.admin())
            },
            connect_to_hosts: |settings, transport| {
                Runtime::connect_with(config(settings, transport))
            },
        })
    }
}
