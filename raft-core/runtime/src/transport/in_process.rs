//! A transport within one process.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use raft_core::NodeId;

use super::{Connecting, Connection, Feeder, Identity, Listener, Transport, feed::new_feed};

/// The bytes that may be in flight in each direction. The buffer grows only as needed.
const BUFFER_BYTES: usize = 256 << 10;

/// A network within one process. Its clones are connected to each other, and any text is an
/// address.
#[derive(Clone, Debug, Default)]
pub struct InProcess {
    listeners: Arc<Mutex<BTreeMap<String, Feeder>>>,
}

impl InProcess {
    /// Creates a network without listeners.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    fn listeners(&self) -> MutexGuard<'_, BTreeMap<String, Feeder>> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Transport for InProcess {
    fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let mut listeners = self.listeners();
        listeners.retain(|_, feeder| !feeder.is_closed());
        if listeners.contains_key(address) {
            return Err(ErrorKind::AddrInUse.into());
        }

        let (feeder, listener) = new_feed(address.into(), true);
        listeners.insert(address.to_owned(), feeder);
        Ok(listener)
    }

    fn connect(&self, address: &str, _: Option<NodeId>) -> Connecting {
        let feeder = self.listeners().get(address).cloned();
        Box::pin(async move {
            let feeder = feeder.ok_or(ErrorKind::ConnectionRefused)?;
            let (ours, theirs) = tokio::io::duplex(BUFFER_BYTES);
            feeder.pass(Connection::new(theirs, Identity::Unverified), "this process").await?;
            Ok(Connection::new(ours, Identity::Unverified))
        })
    }
}
