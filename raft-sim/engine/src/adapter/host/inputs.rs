//! The `Process` implementation of the host: the inputs that it accepts and the state that it
//! exposes.

use core::fmt;
use std::rc::Rc;

use bytes::Bytes;
use raft_core::{LogIndex, NodeId};

use super::{
    Message,
    hosted::{Host, Hosted, NO_IMPLEMENTATION},
    inbox::Arrival,
};
use crate::{
    digest::Digest,
    process::{
        Answer, BootRefused, Changed, Effect, EntryId, Input, Kind, MessageLabel, NodeView,
        Process, Promises, Start, Stepped, Told,
    },
    units::Ns,
    workload::reads::Level,
};

impl Host {
    /// Queues a client request and returns the id assigned to it, or rejects the request if this
    /// node is not the leader.
    fn admit(&mut self, arrival: impl FnOnce(u64) -> Arrival) -> Answer {
        if !self.observed.is_leader() {
            return Answer::Refused { why: "not-leader", hint: self.observed.view.leader };
        }

        self.last_ticket += 1;
        self.inbox.push(arrival(self.last_ticket));
        Answer::Accepted(self.last_ticket)
    }

    fn step(&mut self, input: Input<Hosted>) -> Option<Answer> {
        let mut answer = None;
        match input {
            Input::Tick => {
                if self.timer_at.is_some_and(|timer_at| timer_at <= self.now) {
                    self.timer_at = None;
                    self.inbox.push(Arrival::Timeout);
                }
            }
            Input::Receive { from, message } => {
                self.inbox.push(Arrival::Message { from, message });
            }
            Input::Propose(command) | Input::ProposeWith(command, _) => {
                answer = Some(self.admit(|ticket| Arrival::Propose { ticket, command }));
            }
            Input::ReadWith(wanted)
                if wanted.level == Level::Local || wanted.least > self.observed.view.commit =>
            {
                answer =
                    Some(Answer::Refused { why: "not-offered", hint: self.observed.view.leader });
            }
            Input::Read | Input::ReadWith(_) => {
                answer = Some(self.admit(|ticket| Arrival::Read { ticket }));
            }
            Input::Persisted(_) => self.on_persisted(),
            Input::PersistFailed(write) => self.on_write_failed(write),
            Input::Applied(upto) => self.applied = self.applied.max(upto),
            Input::SnapshotTaken { digest, size_bytes, .. } => self.on_taken(digest, size_bytes),
            Input::SnapshotFailed { .. } => self.pending_snapshot = None,
            Input::Operate(operation) => {
                if self.observed.is_leader()
                    && let Some(voters) = operation.voters_after(&self.observed.view.voters)
                {
                    self.inbox.push(Arrival::Reconfigure { voters });
                    // The id 0 announces that no result will be reported.
                    answer = Some(Answer::Accepted(0));
                }
            }
            // Hosted cores do not support these inputs.
            Input::ApplyFailed(_)
            | Input::EntriesRead { .. }
            | Input::EntriesReadBusy { .. }
            | Input::StepDown
            | Input::Found { .. }
            | Input::Recover(_)
            | Input::SnapshotSent { .. }
            | Input::SnapshotSendFailed { .. }
            | Input::SnapshotReceived { .. } => {}
        }
        answer
    }
}

impl fmt::Debug for Hosted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Host { core, hard, log, inbox, todo, writing, .. } = &*self.0;
        f.debug_struct("Hosted")
            .field("status", &core.status())
            .field("hard", hard)
            .field("last", &log.last())
            .field("inbox", &inbox.len())
            .field("todo", todo)
            .field("writing", writing)
            .finish_non_exhaustive()
    }
}

impl Process for Hosted {
    type Message = Message;
    type Ack = u64;

    const NAME: &'static str = "hosted";
    const VERSION: &'static str = "";

    fn promises() -> Promises {
        super::PROMISES
    }

    fn boot(_: &Start<'_>) -> Result<Self, BootRefused> {
        Err(BootRefused(NO_IMPLEMENTATION.to_owned()))
    }

    fn boot_as(kind: &Kind, start: &Start<'_>, told: &Told<'_>) -> Result<Self, BootRefused> {
        let words = told.words.cloned().unwrap_or_default();
        Host::boot(kind, start, words).map(|host| Self(Rc::new(host)))
    }

    fn heard(&mut self) -> Option<(NodeId, MessageLabel)> {
        Rc::get_mut(&mut self.0)?.delivered.pop_front()
    }

    fn words(&mut self, _: u64) -> Option<Bytes> {
        Some(self.0.words.clone())
    }

    fn step(&mut self, now: Ns, input: Input<Self>) -> Stepped {
        let Some(host) = Rc::get_mut(&mut self.0) else { return Stepped::default() };
        host.now = host.now.max(now);
        host.inbox.begin_step();
        let answer = if host.halted { None } else { host.step(input) };
        host.run();
        Stepped { answer, ..Stepped::default() }
    }

    fn poll(&mut self) -> Option<Effect<Self>> {
        Rc::get_mut(&mut self.0)?.effects.pop_front()
    }

    fn settled(&mut self) -> Stepped {
        let log_from = Rc::get_mut(&mut self.0).and_then(|host| host.log_from.take());
        Stepped { changed: Changed::ALL, log_from, answer: None }
    }

    fn deadline(&self) -> Option<Ns> {
        let host = &self.0;
        if host.halted {
            return None;
        }

        // Request an immediate tick while inputs are queued, so that they are processed one by one
        // without delay.
        let has_work = !host.started || (!host.writing && !host.inbox.is_empty());
        if has_work { Some(host.now) } else { host.timer_at }
    }

    fn view(&self, view: &mut NodeView) {
        self.0.observed.fill(&self.0, view);
    }

    fn log_from(&self, from: LogIndex, out: &mut Vec<EntryId>) {
        self.0.log.ids_from(from, out);
    }

    fn label(message: &Message) -> MessageLabel {
        message.label
    }

    fn digest_message(message: &Message, digest: &mut Digest) {
        message.digest(digest);
    }
}
