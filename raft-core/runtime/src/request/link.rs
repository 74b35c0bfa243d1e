//! The end of an engine's channels from which a handle is made.

use std::sync::Arc;

use raft_core::{NodeId, rsm::Machine};

use super::{
    call::Owner,
    mailbox::{Doorbell, Mailbox},
    messages::Request,
    port::Port,
    writes::WriteQueue,
};
use crate::{Replicated, Result};

pub(crate) struct Link<M: Machine> {
    pub(crate) mailbox: Arc<Mailbox<Request<M>>>,
    pub(crate) writes: Arc<WriteQueue<M>>,
    pub(crate) port: Port,
    /// The id and the address of the server in this process, if the handle has a replica there.
    pub(crate) server: Option<(NodeId, String)>,
}

impl<M: Machine> Link<M> {
    /// Creates a link whose requests ring `doorbell`.
    pub(crate) fn new(
        doorbell: &Arc<Doorbell>,
        port: Port,
        server: Option<(NodeId, String)>,
    ) -> Self {
        let mailbox = Arc::new(Mailbox::new(Arc::clone(doorbell)));
        Self { mailbox, writes: Arc::new(WriteQueue::new(Arc::clone(doorbell))), port, server }
    }
}

impl<M: Replicated> Owner for Link<M> {
    fn note_call(&self) -> Result<()> {
        self.port.note_call()
    }
}
