//! One turn: an input to one node, and all that follows from it.
//!
//! The node is asked for work until it has none; every piece of work is told, held
//! to the contract, and carried out as far as the driver does that by itself.

use std::{collections::BTreeSet, fmt::Display};

use raft_core::{Envelope, Input, Instant, Issued, Message, Node, Output, ReadRequest, Role};

use super::{
    print,
    world::{Line, World},
};
use crate::invariants::check_commit_is_durable;

/// More work than this from one input is a node that talks to itself for ever.
const WORK_MAX: usize = 10_000;

impl World {
    /// Gives `id` one input and lets it say and do all that follows.
    pub(super) fn step(&mut self, id: u64, input: Input) -> Result<(), String> {
        self.step_only(id, input)?;
        self.drain(id)
    }

    /// Gives `id` one input and asks for nothing yet.
    pub(super) fn step_only(&mut self, id: u64, input: Input) -> Result<(), String> {
        let what = print::input(&input)?;
        self.node(id)?;
        match self.cluster.step_only(id, input)? {
            Ok(accepted) => self.print_issued(id, accepted.issued),
            Err(why) => self.print_rejected(id, &what, &why),
        }
        Ok(())
    }

    /// Calls a method of node `id`. If the node rejects the call, prints the reason under the name
    /// `what` and returns `None`.
    pub(super) fn call<T, E: Display>(
        &mut self,
        id: u64,
        what: &str,
        method: impl FnOnce(&mut Node, Instant) -> Result<T, E>,
    ) -> Result<Option<T>, String> {
        self.node(id)?;
        let result = self.cluster.call(id, method)?;
        Ok(result.inspect_err(|why| self.print_rejected(id, what, why)).ok())
    }

    /// Tracks and prints a ticket that [`World::call`] returned. `read` is the request, if the
    /// ticket belongs to a read with options.
    pub(super) fn issue(
        &mut self,
        id: u64,
        issued: Issued,
        read: Option<ReadRequest>,
    ) -> Result<(), String> {
        self.cluster.track(id, issued, read)?;
        self.print_issued(id, issued);
        Ok(())
    }

    fn print_issued(&mut self, id: u64, issued: Issued) {
        if let Some(text) = print::issued(issued) {
            self.print(Line { kind: "accepted", text: format!("n{id} {text}") });
        }
    }

    fn print_rejected(&mut self, id: u64, what: &str, why: &dyn Display) {
        self.print(Line { kind: "rejected", text: format!("n{id} rejected {what}: {why}") });
    }

    /// Takes work from `id` until it has none, says it, and does what the driver does by itself.
    pub(super) fn drain(&mut self, id: u64) -> Result<(), String> {
        for _ in 0..WORK_MAX {
            let server = self.cluster.server_mut(id)?;
            if !server.up {
                return Ok(());
            }
            let batch: Vec<Output> = std::iter::from_fn(|| server.node.poll()).collect();
            if batch.is_empty() {
                return Ok(());
            }
            self.print_batch(id, &batch)?;
            for output in batch {
                self.execute(id, output)?;
            }
        }
        Err(format!("n{id} still emits outputs after {WORK_MAX} rounds of polling"))
    }

    /// Says a batch: reasons, role, commit, then work in order with equal messages together.
    fn print_batch(&mut self, id: u64, batch: &[Output]) -> Result<(), String> {
        for output in batch.iter().filter(|output| matches!(output, Output::Note(_))) {
            if let Some((kind, text)) = print::output(output)? {
                self.print(Line { kind, text: format!("n{id} {text}") });
            }
        }
        for output in batch {
            if let Output::RoleChanged { role, term } = output {
                let was = self.memo(id).printed_role.replace(*role).unwrap_or(Role::Follower);
                let text = format!("n{id} {was} -> {role} term={term}");
                self.print(Line { kind: "role", text });
            }
        }
        self.print_commit(id)?;
        let mut printed: BTreeSet<usize> = BTreeSet::new();
        for (at, output) in batch.iter().enumerate() {
            let Output::Send(envelope) = output else {
                if let Some((kind, text)) =
                    print::output(output)?.filter(|_| !matches!(output, Output::Note(_)))
                {
                    self.print(Line { kind, text: format!("n{id} {text}") });
                }
                continue;
            };
            if printed.contains(&at) {
                continue;
            }
            let text = print::envelope(envelope, false)?;
            let mut receivers = Vec::new();
            for (other, later) in batch.iter().enumerate().skip(at) {
                if let Output::Send(same) = later
                    && print::envelope(same, false)? == text
                {
                    printed.insert(other);
                    receivers.push(same.to.to_string());
                }
            }
            let text = format!("n{id} send {} {text}", receivers.join(","));
            self.print(Line { kind: "send", text });
        }
        Ok(())
    }

    fn print_commit(&mut self, id: u64) -> Result<(), String> {
        let commit = self.node(id)?.commit();
        if std::mem::replace(&mut self.memo(id).printed_commit, commit) == commit {
            return Ok(());
        }
        let node = self.node(id)?;
        if node.role() == Role::Leader {
            self.cluster.safety.filter(check_commit_is_durable(node, &self.cluster.servers))?;
        }
        self.print(Line { kind: "commit", text: format!("n{id} commit={commit}") });
        Ok(())
    }

    /// What the driver does with an output.
    fn execute(&mut self, id: u64, output: Output) -> Result<(), String> {
        let memo = self.memo(id);
        match &output {
            Output::Send(envelope) => match &envelope.message {
                Message::PreVote(request) => memo.pre_vote_round = request.round.number,
                Message::AppendEntries(append) => memo.append_round = append.round,
                _ => {}
            },
            Output::TakeSnapshot { id, .. } => memo.last_take = Some(*id),
            Output::SendSnapshot(send) => memo.last_ship = Some(send.id),
            _ => {}
        }
        let reports = self.cluster.execute(id, output)?;
        self.cluster.server(id)?.disk.check_pending()?;
        for input in reports {
            if let Input::Persisted(ack) = input {
                self.memo(id).last_ack = Some(ack);
            }
            self.step_only(id, input)?;
        }
        Ok(())
    }

    /// Hands a message to its receiver, or loses it if that is down.
    pub(super) fn receive(&mut self, to: u64, envelope: Envelope) -> Result<(), String> {
        if !self.cluster.server(to)?.up {
            let text = format!("n{to} is down: {} lost", envelope.message.name());
            self.print(Line { kind: "send", text });
            return Ok(());
        }
        self.step(to, Input::Receive(Box::new(envelope)))
    }
}
