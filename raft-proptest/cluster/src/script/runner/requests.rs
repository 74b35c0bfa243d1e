//! Passes the requests of clients and operators to a node.
//!
//! A request calls the same method of `Node` that an application calls, whose error is more
//! specific than that of `Node::step`.

use std::fmt::Display;

use bytes::Bytes;
use raft_core::{
    Bootstrap, Change, ConfigAction, ConfigChange, Configuration, DisableReason, Input, Instant,
    Issued, LogIndex, Node, OperationTicket, Priority, Proposal, ReadLevel, ReadRequest,
};

use super::world::World;
use crate::{
    Error,
    script::{
        step::{Fields, Proposals, Reads},
        words::set_fields,
    },
};

impl World {
    pub(super) fn propose(&mut self, id: u64, proposals: &Proposals) -> Result<(), Error> {
        let Proposals { contents, size, priority, deadline, label, .. } = proposals;
        let mut payloads: Vec<Bytes> = contents.iter().cloned().map(Bytes::from).collect();
        if let Some(size) = *size {
            let size = usize::try_from(size).map_err(|error| error.to_string())?;
            payloads.push(Bytes::from(vec![b'x'; size]));
        }

        let has_options = priority.is_some() || deadline.is_some() || label.is_some();
        let priority = priority.unwrap_or(Priority::High);
        let deadline = self.instant_after(id, *deadline)?;
        for payload in payloads {
            if has_options {
                let proposal = Proposal { payload, priority, deadline, label: label.unwrap_or(0) };
                self.step_only(id, Input::ProposeWith(Box::new(proposal)))?;
            } else if let Some(ticket) =
                self.call(id, "proposal", |node, now| node.propose(now, payload))?
            {
                self.issue(id, Issued::Proposal(ticket), None)?;
            }
        }
        self.drain(id)
    }

    pub(super) fn read(&mut self, id: u64, reads: Reads) -> Result<(), Error> {
        let request = ReadRequest {
            level: reads.level.unwrap_or(ReadLevel::Linearizable),
            min_index: reads.min_index.unwrap_or(LogIndex::ZERO),
            deadline: self.instant_after(id, reads.deadline)?,
        };
        let request = reads.has_options().then_some(request);

        for _ in 0..reads.count {
            let ticket = self.call(id, "read", |node, now| match request {
                Some(request) => node.read_with(now, request),
                None => node.read(now),
            })?;
            if let Some(ticket) = ticket {
                self.issue(id, Issued::Read(ticket), request)?;
            }
        }
        self.drain(id)
    }

    /// Converts a time from now, if there is one, into an instant on the clock of node `id`.
    fn instant_after(&self, id: u64, nanos: Option<u64>) -> Result<Option<Instant>, Error> {
        let now = self.cluster.clock(id)?;
        Ok(nanos.map(|nanos| now.plus(nanos)))
    }

    /// Passes an operator's request to node `id`. `settings` are the arguments of `set-settings`.
    pub(super) fn request(
        &mut self,
        id: u64,
        request: Input,
        settings: &Fields,
    ) -> Result<(), Error> {
        match request {
            Input::ChangeConfig(change) => self.change(id, *change, settings),
            Input::TransferLeader(request) => {
                self.operate(id, "transfer", |node, now| node.transfer(now, request))
            }
            Input::Disable(DisableReason::Operator(number)) => {
                self.operate(id, "disable", |node, now| node.disable(now, number))
            }
            Input::Enable => self.operate(id, "enable", Node::enable),
            Input::UnsafeRecover(plan) => {
                self.operate(id, "recovery", |node, now| node.unsafe_recover(now, *plan))
            }
            Input::AcceptRecovery(plan) => {
                self.operate(id, "recovery", |node, now| node.accept_recovery(now, *plan))
            }
            Input::CancelTransfer => self.ask(id, "cancel-transfer", Node::cancel_transfer),
            Input::ForgetLeader => self.ask(id, "forget-leader", Node::forget_leader),
            Input::TakeSnapshot => self.ask(id, "snapshot", Node::take_snapshot),
            Input::Campaign { min_term } => {
                self.ask(id, "campaign", |node, now| node.campaign(now, min_term))
            }
            other => self.step(id, other),
        }
    }

    /// Makes a request that has no handle with `call`, and processes the outputs of node `id`.
    fn ask<T, E: Display>(
        &mut self,
        id: u64,
        name: &str,
        call: impl FnOnce(&mut Node, Instant) -> Result<T, E>,
    ) -> Result<(), Error> {
        self.call(id, name, call)?;
        self.drain(id)
    }

    /// Starts an operation on node `id` with `call`, tracks it as pending, and processes the node's
    /// outputs.
    fn operate<E: Display>(
        &mut self,
        id: u64,
        name: &str,
        call: impl FnOnce(&mut Node, Instant) -> Result<OperationTicket, E>,
    ) -> Result<(), Error> {
        if let Some(ticket) = self.call(id, name, call)? {
            self.issue(id, Issued::Operation(ticket), None)?;
        }
        self.drain(id)
    }

    fn change(
        &mut self,
        id: u64,
        mut change: ConfigChange,
        settings: &Fields,
    ) -> Result<(), Error> {
        if let ConfigAction::SetSettings(values) = &mut change.action {
            *values = self.node(id)?.options().settings();
            set_fields(values, settings)?;
        }

        let issued = match self.call(id, "change", |node, now| node.change(now, change))? {
            Some(Change::Begun(ticket)) => Issued::Operation(ticket),
            Some(Change::Unchanged(index)) => Issued::Unchanged(index),
            None => return self.drain(id),
        };
        self.issue(id, issued, None)?;
        self.drain(id)
    }

    pub(super) fn bootstrap(
        &mut self,
        id: u64,
        mut bootstrap: Bootstrap,
        lists_lives: bool,
    ) -> Result<(), Error> {
        if lists_lives {
            bootstrap.configuration = self.with_incarnations(&bootstrap.configuration)?;
        }
        self.operate(id, "bootstrap", |node, now| node.bootstrap(now, bootstrap))
    }

    /// Returns a copy of `configuration` that lists the current disk incarnation of each voter.
    fn with_incarnations(&self, configuration: &Configuration) -> Result<Configuration, String> {
        let mut parts = configuration.parts().clone();
        let known = parts.voters.iter().filter_map(|node| {
            let server = self.cluster.server(node.0).ok()?;
            Some((*node, server.disk.hard.incarnation))
        });
        parts.incarnations = known.collect();
        Configuration::from_parts(parts).map_err(|error| error.to_string())
    }

    pub(super) fn skip(
        &mut self,
        id: u64,
        index: LogIndex,
        digest: Option<u64>,
    ) -> Result<(), Error> {
        let stored = self.cluster.server(id)?.disk.entry(index).map(|(_, entry)| entry.digest());
        let digest = digest.or(stored).unwrap_or(0);
        self.operate(id, "skip", |node, now| node.skip_entry(now, index, digest))
    }
}
