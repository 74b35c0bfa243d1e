//! The end of an engine's channels from which a handle is made.

use std::sync::Arc;

use raft_core::{NodeId, rsm::Machine};

use super::{call::Owner, mailbox::Mailbox, messages::Request, port::Port};
use crate::{Replicated, Result};

pub(crate) struct Link<M: Machine> {
    pub(crate) mailbox: Arc<Mailbox<Request<M>>>,
    pub(crate) port: Port,
    /// The id and the address of the server in this process, if the handle has a replica there.
    pub(crate) server: Option<(NodeId, String)>,
}

impl<M: Replicated> Owner for Link<M> {
    fn note_call(&self) -> Result<()> {
        self.port.note_call()
    }
}
