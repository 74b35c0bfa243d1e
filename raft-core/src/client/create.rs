//! Creation of a group across several servers, ordered so that a failure leaves no unreported nodes
//! behind.
//!
//! No node is started until every server has been found to be empty, and the group is not
//! bootstrapped until every node has been started. An interrupted creation can be run again with
//! the same nonce, and resumes where it stopped.

use alloc::{collections::VecDeque, vec::Vec};

use crate::types::NodeId;

/// An action that the [`GroupCreator`] needs its host to perform on a server. Report the result of
/// `Look` with [`GroupCreator::found`], and of any other step with [`GroupCreator::done`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreateStep {
    /// Inspect the server, and report its state as a [`Found`].
    Look,
    /// Start a node on an empty disk, and store with it the nonce that identifies this attempt to
    /// create the group, so that a retry recognizes the node.
    Start,
    /// Stop the node and wipe its disk, but only if the node is not a member of any group.
    Remove,
    /// Bootstrap the group with this node as its only member, using
    /// [`Replica::bootstrap`](crate::rsm::Replica::bootstrap).
    Bootstrap,
    /// Add this node to the group, by sending [`Request::join`](super::Request::join) to the first
    /// node.
    Join,
}

/// The state of a server before the group creator changes anything on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// The server has no node.
    Nothing,
    /// The server has a node with an empty disk. Contains the nonce that identifies the group
    /// creation that started the node.
    Started(u128),
    /// The server has a node that is a member of a group. Contains the nonce that identifies the
    /// creation of that group.
    Member(u128),
    /// The server is in any other state, so it cannot be used.
    Other,
}

/// The outcome of creating a group. `E` is the host's error type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Created<E> {
    /// The group exists and all nodes are members.
    Complete,
    /// Nothing was changed, because the listed servers were not empty (`None`) or could not be
    /// inspected (`Some` with the error). The list is empty if no servers were given.
    NotBegun(Vec<(NodeId, Option<E>)>),
    /// A node could not be started. The nodes that had been started were removed again, except
    /// those in `left`.
    NotStarted {
        /// The node that failed to start.
        node: NodeId,
        /// The error from starting the node.
        error: E,
        /// The nodes that could not be removed and may still exist.
        left: Vec<NodeId>,
    },
    /// All nodes were started, but bootstrapping the first one failed or had an unknown outcome. To
    /// resume, run the group creation again with the same identifying nonce.
    NotFounded(E),
    /// The group exists, but a node could not be added to it. To resume, run the group creation
    /// again with the same identifying nonce.
    NotJoined {
        /// The node that could not be added to the group.
        node: NodeId,
        /// The error from starting or adding the node.
        error: E,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Nothing,
    Started,
    Member,
}

/// Coordinates the creation of a group across several servers. The first node bootstraps the group,
/// and the others then join it.
///
/// The creator performs no I/O and has no clock. The host polls it for the next step, performs that
/// step and reports the result. To time out a step, report an error.
#[derive(Clone, Debug)]
pub struct GroupCreator<E> {
    nonce: u128,
    nodes: Vec<(NodeId, State)>,
    queued_steps: VecDeque<(NodeId, CreateStep)>,
    in_flight: Option<(NodeId, CreateStep)>,
    /// The servers found to be unusable during the inspection phase.
    unusable: Vec<(NodeId, Option<E>)>,
    /// During a rollback, the node that failed to start and its error.
    failed: Option<(NodeId, E)>,
    /// The nodes that the rollback could not remove.
    left: Vec<NodeId>,
    created: Option<Created<E>>,
}

impl<E> GroupCreator<E> {
    /// Starts creating a group from `nodes`, or resumes an earlier attempt that used the same
    /// `nonce`. The nonce is a random number that identifies this group's creation.
    #[must_use]
    pub fn new(nodes: impl IntoIterator<Item = NodeId>, nonce: u128) -> Self {
        let nodes: Vec<_> = nodes.into_iter().map(|id| (id, State::Nothing)).collect();
        let queued_steps = nodes.iter().map(|(id, _)| (*id, CreateStep::Look)).collect();
        // A group cannot be created from zero nodes, so finish immediately.
        let created = nodes.is_empty().then(|| Created::NotBegun(Vec::new()));
        Self {
            nonce,
            nodes,
            queued_steps,
            in_flight: None,
            unusable: Vec::new(),
            failed: None,
            left: Vec::new(),
            created,
        }
    }

    /// Returns the next step and the server to perform it on. Only one step runs at a time, so this
    /// returns `None` while a step is in progress, and also when the creation has finished.
    pub fn poll(&mut self) -> Option<(NodeId, CreateStep)> {
        if self.in_flight.is_some() {
            return None;
        }
        self.in_flight = self.queued_steps.pop_front();
        self.in_flight
    }

    /// Returns the outcome, or `None` if the creation has not finished yet.
    pub const fn created(&self) -> Option<&Created<E>> {
        self.created.as_ref()
    }

    /// Reports the result of a [`CreateStep::Look`] step. The call is ignored if no such step is in
    /// progress.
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

        if !self.queued_steps.is_empty() {
            return;
        }
        if self.unusable.is_empty() {
            self.start_next_phase();
        } else {
            self.created = Some(Created::NotBegun(core::mem::take(&mut self.unusable)));
        }
    }

    /// Reports the result of the current step, other than [`CreateStep::Look`]. Pass `Ok` if the
    /// server is now in the desired state, even if it already was or something else put it there.
    pub fn done(&mut self, result: Result<(), E>) {
        let Some((node, step)) = self.in_flight else { return };

        match (step, result) {
            (CreateStep::Look, _) => return,
            (CreateStep::Start, Ok(())) => self.set_state(node, State::Started),
            (CreateStep::Remove, Ok(())) => self.set_state(node, State::Nothing),
            (CreateStep::Bootstrap | CreateStep::Join, Ok(())) => {
                self.set_state(node, State::Member);
            }
            (CreateStep::Start, Err(error)) => self.roll_back(node, error),
            (CreateStep::Remove, Err(_)) => self.left.push(node),
            (CreateStep::Bootstrap, Err(error)) => {
                self.created = Some(Created::NotFounded(error));
            }
            (CreateStep::Join, Err(error)) => {
                self.created = Some(Created::NotJoined { node, error });
            }
        }

        self.in_flight = None;
        if self.queued_steps.is_empty() && self.created.is_none() {
            self.start_next_phase();
        }
    }

    fn set_state(&mut self, node: NodeId, state: State) {
        for (_, old) in self.nodes.iter_mut().filter(|(id, _)| *id == node) {
            *old = state;
        }
    }

    /// Rolls back after `node` failed to start, by scheduling the removal of all started nodes.
    /// That includes `node` itself, because it may have started despite the error. Nothing is
    /// removed if the group already exists.
    fn roll_back(&mut self, node: NodeId, error: E) {
        self.queued_steps.clear();
        if self.nodes.iter().any(|(_, state)| *state == State::Member) {
            self.created = Some(Created::NotJoined { node, error });
            return;
        }

        self.set_state(node, State::Started);
        let started = self.nodes.iter().filter(|(_, state)| *state == State::Started);
        self.queued_steps = started.map(|(id, _)| (*id, CreateStep::Remove)).collect();
        self.failed = Some((node, error));
    }

    /// Queues the steps of the next phase, or sets the outcome if none remain.
    fn start_next_phase(&mut self) {
        if let Some((node, error)) = self.failed.take() {
            let left = core::mem::take(&mut self.left);
            self.created = Some(Created::NotStarted { node, error, left });
            return;
        }

        let in_state = |wanted| self.nodes.iter().filter(move |(_, state)| *state == wanted);
        let missing = in_state(State::Nothing).map(|(id, _)| (*id, CreateStep::Start));
        self.queued_steps = missing.collect();
        if !self.queued_steps.is_empty() {
            return;
        }

        let step = match in_state(State::Member).next() {
            Some(_) => CreateStep::Join,
            None => CreateStep::Bootstrap,
        };
        match in_state(State::Started).next() {
            Some((id, _)) => self.queued_steps.push_back((*id, step)),
            None => self.created = Some(Created::Complete),
        }
    }
}
