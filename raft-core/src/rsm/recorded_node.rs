//! A wrapper around `Node` that can record the node's inputs and outputs.

use alloc::{boxed::Box, vec::Vec};
use core::ops::{Deref, DerefMut};

use bytes::Bytes;

use crate::{
    Bootstrap, BootstrapError, CampaignError, Change, ChangeError, ConfigChange, Node, ReadError,
    ReadRequest, SkipError, TakeSnapshotError, TransferError, TransferRequest,
    driver::{Step, Tape},
    error::{ProposeError, Rejected},
    input::{Accepted, Input},
    output::Output,
    requests::proposal::Proposal,
    types::{Instant, LogIndex, OperationTicket, ReadTicket, Term, Ticket},
};

/// A node with an optional recording. Its methods shadow those `Node` methods that take an input or
/// return an output, and record each call.
pub(crate) struct RecordedNode {
    node: Node,
    tape: Option<Box<Tape>>,
}

impl Deref for RecordedNode {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl DerefMut for RecordedNode {
    fn deref_mut(&mut self) -> &mut Node {
        &mut self.node
    }
}

impl RecordedNode {
    pub(crate) const fn new(node: Node) -> Self {
        Self { node, tape: None }
    }

    pub(crate) const fn node(&self) -> &Node {
        &self.node
    }

    /// Starts a new, empty recording if `on` is true, and otherwise stops recording and discards
    /// it.
    pub(crate) fn record(&mut self, on: bool) {
        self.tape = on.then(|| Box::new(Tape::new(&self.node)));
    }

    /// Removes and returns everything recorded since the previous call.
    pub(crate) fn take_recorded(&mut self) -> Vec<Step> {
        self.tape.as_mut().map(|tape| tape.take(&mut self.node)).unwrap_or_default()
    }

    #[inline]
    fn record_input(&mut self, now: Instant, input: impl FnOnce() -> Input) {
        if let Some(tape) = &mut self.tape {
            tape.before_request(&mut self.node, now, input());
        }
    }

    #[inline]
    pub(crate) fn step(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        match &mut self.tape {
            Some(tape) => tape.step(&mut self.node, now, input),
            None => self.node.step(now, input),
        }
    }

    #[inline]
    pub(crate) fn poll(&mut self) -> Option<Output> {
        match &mut self.tape {
            Some(tape) => tape.poll(&mut self.node),
            None => self.node.poll(),
        }
    }

    #[inline]
    pub(crate) fn propose(&mut self, now: Instant, payload: Bytes) -> Result<Ticket, ProposeError> {
        self.record_input(now, || Input::Propose(payload.clone()));
        self.node.propose(now, payload)
    }

    pub(crate) fn propose_with(
        &mut self,
        now: Instant,
        proposal: Proposal,
    ) -> Result<Ticket, ProposeError> {
        self.record_input(now, || Input::ProposeWith(Box::new(proposal.clone())));
        self.node.propose_with(now, proposal)
    }

    pub(crate) fn read_with(
        &mut self,
        now: Instant,
        request: ReadRequest,
    ) -> Result<ReadTicket, ReadError> {
        self.record_input(now, || Input::ReadWith(request));
        self.node.read_with(now, request)
    }

    pub(crate) fn change(
        &mut self,
        now: Instant,
        change: ConfigChange,
    ) -> Result<Change, ChangeError> {
        self.record_input(now, || Input::ChangeConfig(Box::new(change.clone())));
        self.node.change(now, change)
    }

    pub(crate) fn transfer(
        &mut self,
        now: Instant,
        request: TransferRequest,
    ) -> Result<OperationTicket, TransferError> {
        self.record_input(now, || Input::TransferLeader(request));
        self.node.transfer(now, request)
    }

    pub(crate) fn campaign(&mut self, now: Instant, min_term: Term) -> Result<(), CampaignError> {
        self.record_input(now, || Input::Campaign { min_term });
        self.node.campaign(now, min_term)
    }

    pub(crate) fn bootstrap(
        &mut self,
        now: Instant,
        bootstrap: Bootstrap,
    ) -> Result<OperationTicket, BootstrapError> {
        self.record_input(now, || Input::Bootstrap(Box::new(bootstrap.clone())));
        self.node.bootstrap(now, bootstrap)
    }

    pub(crate) fn take_snapshot(&mut self, now: Instant) -> Result<(), TakeSnapshotError> {
        self.record_input(now, || Input::TakeSnapshot);
        self.node.take_snapshot(now)
    }

    pub(crate) fn skip_entry(
        &mut self,
        now: Instant,
        index: LogIndex,
        digest: u64,
    ) -> Result<OperationTicket, SkipError> {
        self.record_input(now, || Input::SkipEntry { index, digest });
        self.node.skip_entry(now, index, digest)
    }
}
