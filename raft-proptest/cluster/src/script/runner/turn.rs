//! Delivers one input to a node and processes all outputs that result from it.
//!
//! The node is polled until it has no more outputs. Each output is printed, checked against the
//! driver contract, and executed, unless the script has chosen to complete that kind of work
//! manually.

use std::{collections::BTreeSet, fmt::Display};

use raft_core::{Envelope, Input, Instant, Issued, Message, Node, Output, ReadRequest, Role};

use super::world::{Line, World};
use crate::{Error, invariants::check_commit_is_durable, script::print};

/// The maximum number of polling rounds after one input. A node that exceeds it is assumed to be in
/// an endless loop.
const WORK_MAX: usize = 10_000;

impl World {
    /// Delivers `input` to node `id`, then prints and executes all resulting outputs.
    pub(super) fn step(&mut self, id: u64, input: Input) -> Result<(), Error> {
        self.step_only(id, input)?;
        self.drain(id)
    }

    /// Delivers `input` to node `id` and prints the result, without polling the node.
    pub(super) fn step_only(&mut self, id: u64, input: Input) -> Result<(), Error> {
        let input_name = print::input(&input)?;
        self.node(id)?;
        match self.cluster.step_only(id, input)? {
            Ok(accepted) => self.print_issued(id, accepted.issued),
            Err(why) => self.print_rejected(id, &input_name, &why),
        }
        Ok(())
    }

    /// Calls a method of node `id`. If the node rejects the call, prints the reason under the name
    /// `input_name` and returns `None`.
    pub(super) fn call<T, E: Display>(
        &mut self,
        id: u64,
        input_name: &str,
        method: impl FnOnce(&mut Node, Instant) -> Result<T, E>,
    ) -> Result<Option<T>, Error> {
        self.node(id)?;
        match self.cluster.call(id, method)? {
            Ok(value) => Ok(Some(value)),
            Err(why) => {
                self.print_rejected(id, input_name, &why);
                Ok(None)
            }
        }
    }

    /// Tracks and prints the handle of a request that was accepted through [`World::call`]. `read`
    /// is the request, if it is a read with options.
    pub(super) fn issue(
        &mut self,
        id: u64,
        issued: Issued,
        read: Option<ReadRequest>,
    ) -> Result<(), Error> {
        self.cluster.track(id, issued, read)?;
        self.print_issued(id, issued);
        Ok(())
    }

    fn print_issued(&mut self, id: u64, issued: Issued) {
        if let Some(text) = print::issued(issued) {
            self.print_line(Line { kind: "accepted", text: format!("n{id} {text}") });
        }
    }

    fn print_rejected(&mut self, id: u64, input_name: &str, why: &dyn Display) {
        self.print_line(Line {
            kind: "rejected",
            text: format!("n{id} rejected {input_name}: {why}"),
        });
    }

    /// Polls node `id` until it has no more outputs, printing and executing each output.
    pub(super) fn drain(&mut self, id: u64) -> Result<(), Error> {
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

        Err(format!("n{id} still emits outputs after {WORK_MAX} rounds of polling").into())
    }

    /// Prints a batch of outputs: first notes, then role changes, then the commit index, then the
    /// other outputs in order. Identical messages to several receivers share one line.
    fn print_batch(&mut self, id: u64, batch: &[Output]) -> Result<(), Error> {
        for output in batch.iter().filter(|output| matches!(output, Output::Note(_))) {
            self.print_output(id, output)?;
        }

        for output in batch {
            if let Output::RoleChanged { role, term } = output {
                let previous = self.memo(id).printed_role.replace(*role).unwrap_or(Role::Follower);
                let text = format!("n{id} {previous} -> {role} term={term}");
                self.print_line(Line { kind: "role", text });
            }
        }
        self.print_commit(id)?;

        let mut printed_messages = BTreeSet::new();
        for output in batch {
            match output {
                Output::Note(_) => {}
                Output::Send(envelope) => {
                    let message = print::envelope(envelope, false)?;
                    if printed_messages.insert(message.clone()) {
                        self.print_send(id, &message, batch)?;
                    }
                }
                _ => self.print_output(id, output)?,
            }
        }
        Ok(())
    }

    fn print_output(&mut self, id: u64, output: &Output) -> Result<(), Error> {
        if let Some((kind, text)) = print::output(output)? {
            self.print_line(Line { kind, text: format!("n{id} {text}") });
        }
        Ok(())
    }

    /// Prints `message` with all receivers to which `batch` sends it.
    fn print_send(&mut self, id: u64, message: &str, batch: &[Output]) -> Result<(), Error> {
        let mut receivers = Vec::new();
        for output in batch {
            if let Output::Send(envelope) = output
                && print::envelope(envelope, false)? == message
            {
                receivers.push(envelope.to.to_string());
            }
        }

        let text = format!("n{id} send {} {message}", receivers.join(","));
        self.print_line(Line { kind: "send", text });
        Ok(())
    }

    fn print_commit(&mut self, id: u64) -> Result<(), Error> {
        let commit = self.node(id)?.commit();
        let memo = self.memo(id);
        if memo.printed_commit == commit {
            return Ok(());
        }
        memo.printed_commit = commit;

        let node = self.node(id)?;
        if node.role() == Role::Leader {
            self.cluster.safety.filter(check_commit_is_durable(node, &self.cluster.servers))?;
        }
        self.print_line(Line { kind: "commit", text: format!("n{id} commit={commit}") });
        Ok(())
    }

    /// Executes one output as a driver would, and reports any immediate completions to the node.
    fn execute(&mut self, id: u64, output: Output) -> Result<(), Error> {
        if let Output::Persist(write) = &output
            && self.node(id)?.role() == Role::Leader
        {
            self.appended.extend(write.entries.iter().map(|at| (at.position, at.entry.clone())));
        }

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

    /// Delivers a message to node `to`, or drops the message if that node is down.
    pub(super) fn receive(&mut self, to: u64, envelope: Envelope) -> Result<(), Error> {
        if !self.cluster.server(to)?.up {
            let text = format!("n{to} is down: {} lost", envelope.message.name());
            self.print_line(Line { kind: "send", text });
            return Ok(());
        }
        self.step(to, Input::Receive(Box::new(envelope)))
    }
}
