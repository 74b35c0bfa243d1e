//! Requests and replies over the simulated network.

use std::{any::Any, collections::BTreeMap, future::pending, marker::PhantomData, sync::Arc};

use raft_sim::{host::Body, process::Effect};
use tokio::sync::oneshot::Sender;

use crate::{Completion, MessageLabel, NodeId, state::Shared};

/// A request or a reply.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) label: MessageLabel,
    pub(crate) call: u64,
    pub(crate) is_reply: bool,
    pub(crate) body: Arc<dyn Body + Send + Sync>,
}

impl Packet {
    pub(crate) fn body<T: Clone + 'static>(&self) -> Option<T> {
        let body: &dyn Any = &*self.body;
        body.downcast_ref().cloned()
    }
}

/// The requests of a node that wait for their replies.
pub(crate) struct Calls {
    last: u64,
    pending: BTreeMap<u64, Sender<Packet>>,
}

impl Calls {
    /// The numbers include the `boot`, because a reply to an earlier process may still arrive.
    pub(crate) const fn new(boot: u64) -> Self {
        Self { last: boot << 32, pending: BTreeMap::new() }
    }

    fn next_id(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    pub(crate) fn on_reply(&mut self, reply: Packet) {
        if let Some(caller) = self.pending.remove(&reply.call) {
            let _may_have_left = caller.send(reply);
        }
    }
}

/// The connections of one node to the others. Clones share them.
///
/// A request or a reply may be delayed, reordered, duplicated or lost, unless the adapter declares
/// [`ordered_links`](crate::Liberties::ordered_links). Its label tells the simulator what it means in
/// Raft's terms.
#[derive(Clone)]
pub struct Network<Request, Reply> {
    shared: Shared,
    types: PhantomData<fn(Request) -> Reply>,
}

impl<Request: Body + Send + Sync, Reply: Clone + 'static> Network<Request, Reply> {
    pub(crate) const fn new(shared: Shared) -> Self {
        Self { shared, types: PhantomData }
    }

    /// Sends a request that needs no reply.
    pub fn send(&self, to: NodeId, label: MessageLabel, request: Request) {
        self.transmit(to, label, request);
    }

    /// Sends a request and waits for its first reply. If either is lost, the call never returns, so the
    /// library or its adapter needs a timeout.
    pub async fn call(&self, to: NodeId, label: MessageLabel, request: Request) -> Reply {
        let (caller, reply) = Completion::new();
        let call = self.transmit(to, label, request);
        self.shared.lock().calls.pending.insert(call, caller);
        let _registration = Registration { shared: &self.shared, call };

        let Some(reply) = reply.await.body() else { return pending().await };
        reply
    }

    fn transmit(&self, to: NodeId, label: MessageLabel, request: Request) -> u64 {
        let mut state = self.shared.enter();
        let nodes = state.nodes;
        if !(1..=nodes).contains(&to.0) {
            state
                .halt(format!("the node sends to {to}, but the ids of the nodes are 1 to {nodes}"));
        }

        let call = state.calls.next_id();
        let message = Packet { label, call, is_reply: false, body: Arc::new(request) };
        state.effects.push_back(Effect::Send { to, message });
        call
    }
}

/// Forgets a call when its caller gives up.
struct Registration<'a> {
    shared: &'a Shared,
    call: u64,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.shared.lock().calls.pending.remove(&self.call);
    }
}
