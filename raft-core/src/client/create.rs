//! Creating a group over several servers, so that a failure leaves nothing that nobody knows of.
//!
//! Nothing is started before every server was found empty, and nothing is founded before every one was
//! started. What was begun with a nonce may be begun again with it, and goes on where it stood.

use alloc::{collections::VecDeque, vec::Vec};

use crate::types::NodeId;

/// What the creator wants done at a server. Report how it went by [`GroupCreator::done`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreateStep {
    /// See what is there, and answer with a [`Found`].
    Look,
    /// Start a node on an empty disk, and keep the nonce beside it.
    Start,
    /// Stop the node and wipe its disk, but only if it belongs to no group.
    Remove,
    /// Found the group with this node alone: [`Replica::bootstrap`](crate::rsm::Replica::bootstrap).
    Bootstrap,
    /// Let this node join, by [`Request::join`](super::Request::join) at the first one.
    Join,
}

/// What is at a server before anything is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// Nothing.
    Nothing,
    /// A node on an empty disk, started with this nonce.
    Started(u128),
    /// A member of the group that was founded with this nonce.
    Member(u128),
    /// Something else.
    Other,
}

/// How the creation of a group ended. `E` is the host's error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Created<E> {
    /// All are members.
    Complete,
    /// Some servers were not empty (`None`) or did not answer; nothing was done.
    NotBegun(Vec<(NodeId, Option<E>)>),
    /// A node could not be started. Those that were have been removed, but for these.
    NotStarted {
        /// Which.
        node: NodeId,
        /// Why.
        error: E,
        /// What is still there.
        left: Vec<NodeId>,
    },
    /// All were started, and the first could not found the group, or it is not known whether it did.
    /// Begin again with the same nonce.
    NotFounded(E),
    /// The group is there, and this node did not join it. Begin again with the same nonce.
    NotJoined {
        /// Which.
        node: NodeId,
        /// Why.
        error: E,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Nothing,
    Started,
    Member,
}

/// Creates a group over several servers, the first of which founds it. It has no clock and no socket:
/// give up on a step by reporting an error.
#[derive(Clone, Debug)]
pub struct GroupCreator<E> {
    nonce: u128,
    nodes: Vec<(NodeId, State)>,
    todo: VecDeque<(NodeId, CreateStep)>,
    in_flight: Option<(NodeId, CreateStep)>,
    /// While looking: who stands in the way.
    unusable: Vec<(NodeId, Option<E>)>,
    /// While removing: why, and what could not be removed.
    failed: Option<(NodeId, E)>,
    left: Vec<NodeId>,
    created: Option<Created<E>>,
}

impl<E> GroupCreator<E> {
    /// Begins, or goes on with what was begun with the same nonce: a random number for this group.
    #[must_use]
    pub fn new(nodes: impl IntoIterator<Item = NodeId>, nonce: u128) -> Self {
        let nodes: Vec<_> = nodes.into_iter().map(|id| (id, State::Nothing)).collect();
        let todo = nodes.iter().map(|(id, _)| (*id, CreateStep::Look)).collect();
        // Of nobody there is no group, and nothing to wait for.
        let created = nodes.is_empty().then(|| Created::NotBegun(Vec::new()));
        Self {
            nonce,
            nodes,
            todo,
            in_flight: None,
            unusable: Vec::new(),
            failed: None,
            left: Vec::new(),
            created,
        }
    }

    /// What to do next, one step at a time. `None` while one is under way, and at the end.
    pub fn poll(&mut self) -> Option<(NodeId, CreateStep)> {
        if self.in_flight.is_some() {
            return None;
        }
        self.in_flight = self.todo.pop_front();
        self.in_flight
    }

    /// How it ended, once it has.
    pub const fn created(&self) -> Option<&Created<E>> {
        self.created.as_ref()
    }

    /// What a look found.
    pub fn found(&mut self, found: Result<Found, E>) {
        let Some((node, CreateStep::Look)) = self.in_flight else { return };
        self.in_flight = None;
        match found {
            Ok(Found::Nothing) => {}
            Ok(Found::Started(nonce)) if nonce == self.nonce => {
                self.set_state(node, State::Started)
            }
            Ok(Found::Member(nonce)) if nonce == self.nonce => self.set_state(node, State::Member),
            Ok(_) => self.unusable.push((node, None)),
            Err(error) => self.unusable.push((node, Some(error))),
        }
        if !self.todo.is_empty() {
            return;
        }
        if self.unusable.is_empty() {
            self.start_next_phase();
        } else {
            self.created = Some(Created::NotBegun(core::mem::take(&mut self.unusable)));
        }
    }

    /// How a step other than a look went. `Ok` if the server is as wanted, whoever made it so.
    pub fn done(&mut self, result: Result<(), E>) {
        let Some((node, step)) = self.in_flight.filter(|(_, step)| *step != CreateStep::Look)
        else {
            return;
        };
        self.in_flight = None;
        match (step, result) {
            (CreateStep::Start, Ok(())) => self.set_state(node, State::Started),
            (CreateStep::Remove, Ok(())) => self.set_state(node, State::Nothing),
            (CreateStep::Look | CreateStep::Bootstrap | CreateStep::Join, Ok(())) => {
                self.set_state(node, State::Member);
            }
            (CreateStep::Start, Err(error)) => self.roll_back(node, error),
            (CreateStep::Remove, Err(_)) => self.left.push(node),
            (CreateStep::Look | CreateStep::Bootstrap, Err(error)) => {
                self.created = Some(Created::NotFounded(error));
            }
            (CreateStep::Join, Err(error)) => {
                self.created = Some(Created::NotJoined { node, error });
            }
        }
        if self.todo.is_empty() && self.created.is_none() {
            self.start_next_phase();
        }
    }

    fn set_state(&mut self, node: NodeId, state: State) {
        for (_, old) in self.nodes.iter_mut().filter(|(id, _)| *id == node) {
            *old = state;
        }
    }

    /// One could not be started: the others go too, unless the group is there already. It may have
    /// been started after all, so it is among them.
    fn roll_back(&mut self, node: NodeId, error: E) {
        self.todo.clear();
        if self.nodes.iter().any(|(_, state)| *state == State::Member) {
            self.created = Some(Created::NotJoined { node, error });
            return;
        }
        self.set_state(node, State::Started);
        let started = self.nodes.iter().filter(|(_, state)| *state == State::Started);
        self.todo = started.map(|(id, _)| (*id, CreateStep::Remove)).collect();
        self.failed = Some((node, error));
    }

    /// The next phase.
    fn start_next_phase(&mut self) {
        if let Some((node, error)) = self.failed.take() {
            let left = core::mem::take(&mut self.left);
            self.created = Some(Created::NotStarted { node, error, left });
            return;
        }
        let in_state = |wanted| self.nodes.iter().filter(move |(_, state)| *state == wanted);
        let missing = in_state(State::Nothing).map(|(id, _)| (*id, CreateStep::Start));
        self.todo = missing.collect();
        if !self.todo.is_empty() {
            return;
        }
        let step = match in_state(State::Member).next() {
            Some(_) => CreateStep::Join,
            None => CreateStep::Bootstrap,
        };
        match in_state(State::Started).next() {
            Some((id, _)) => self.todo.push_back((*id, step)),
            None => self.created = Some(Created::Complete),
        }
    }
}
