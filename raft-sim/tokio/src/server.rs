//! Turns the calls of an adapter into tasks that report their results to the simulator.

use std::{pin::Pin, rc::Rc, sync::Arc};

use raft_sim::process::{Effect, Ending, Notice, Start};

use crate::{
    AsyncRaft, Bytes, Network, Node, NodeId, OperatorRequest, Outcome, Status, Storage,
    network::Packet, state::Shared,
};

type Task<T> = Pin<Box<dyn Future<Output = T>>>;
type Started = Result<Rc<dyn Server>, String>;

/// Something that a peer, a client or an operator asks of a node.
pub(crate) enum Job {
    Serve { from: NodeId, request: Packet },
    Write { ticket: u64, command: Bytes },
    Read { ticket: u64 },
    Reconfigure(Vec<NodeId>),
    Operate(OperatorRequest),
}

/// An adapter of any type.
pub(crate) trait Server {
    fn task(self: Rc<Self>, job: Job, shared: Shared) -> Task<()>;

    fn status(&self) -> Status;
}

impl<R: AsyncRaft> Server for R {
    fn task(self: Rc<Self>, job: Job, shared: Shared) -> Task<()> {
        match job {
            Job::Serve { from, request } => Box::pin(serve(self, from, request, shared)),
            Job::Write { ticket, command } => Box::pin(write(self, ticket, command, shared)),
            Job::Read { ticket } => Box::pin(read(self, ticket, shared)),
            Job::Reconfigure(voters) => Box::pin(async move { self.reconfigure(voters).await }),
            Job::Operate(request) => Box::pin(async move { self.operate(request).await }),
        }
    }

    fn status(&self) -> Status {
        AsyncRaft::status(self)
    }
}

async fn serve(raft: Rc<impl AsyncRaft>, from: NodeId, request: Packet, shared: Shared) {
    let Some(body) = request.body() else { return };
    let Some((label, reply)) = raft.serve(from, body).await else { return };

    let message = Packet { label, call: request.call, is_reply: true, body: Arc::new(reply) };
    shared.lock().effects.push_back(Effect::Send { to: from, message });
}

async fn write(raft: Rc<impl AsyncRaft>, ticket: u64, command: Bytes, shared: Shared) {
    shared.lock().machine.proposals.insert(ticket, command.clone());
    let outcome = raft.write(command).await;

    let mut state = shared.lock();
    state.machine.proposals.remove(&ticket);
    let how = match outcome {
        Outcome::Applied => {
            state.notices.push_back(Notice::Succeeded(ticket));
            return;
        }
        Outcome::Rejected => Ending::Refused("rejected"),
        Outcome::Unknown => Ending::Unknown("unknown"),
    };
    state.effects.push_back(Effect::Ended { first_ticket: ticket, count: 1, how });
}

async fn read(raft: Rc<impl AsyncRaft>, ticket: u64, shared: Shared) {
    let is_ready = raft.read().await;

    let mut state = shared.lock();
    let effect = if is_ready {
        Effect::ReadReady { ticket, index: state.machine.applied(), staleness: None }
    } else {
        Effect::ReadFailed { ticket }
    };
    state.effects.push_back(effect);
}

/// Starts the nodes of one system.
pub(crate) struct Starter {
    pub(crate) start: fn(&Start<'_>, &Shared) -> Task<Started>,
    pub(crate) followers_read: bool,
    pub(crate) has_operator: bool,
}

impl Starter {
    pub(crate) const fn of<R: AsyncRaft>() -> Self {
        let start = |start: &Start<'_>, shared: &Shared| -> Task<Started> {
            let node = Node {
                id: start.node,
                voters: start.voters.to_vec(),
                plan: start.plan.clone(),
                storage: Storage(shared.clone()),
                network: Network::new(shared.clone()),
            };
            Box::pin(async { Ok(Rc::new(R::start(node).await?) as Rc<dyn Server>) })
        };
        Self { start, followers_read: R::FOLLOWERS_READ, has_operator: R::HAS_OPERATOR }
    }
}
