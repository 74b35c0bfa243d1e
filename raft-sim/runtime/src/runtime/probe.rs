//! A wrapper around the application's state machine that reports every call to the ledger.

use core::{
    iter::{Chain, Once, once},
    panic::AssertUnwindSafe,
};
use std::panic::{catch_unwind, resume_unwind};

use bytes::Bytes;
use raft_core::{
    NodeId,
    rsm::{
        Applying, Encoding, Format, FormatError, HostFailure, Machine, Reader, Scope, SessionId,
    },
};
use raft_runtime::{Emits, Replicated};

use super::ledger::{CallId, Emitted, Input, Position, Sample, SharedLedger, encode, events_of};
use crate::{digest::Digest, system::panic_text};

/// The state machine `M` of one server. Each command and query carries the id of its call.
pub(super) struct Probe<M: Format> {
    machine: M,
    node: NodeId,
    /// The number of the ledger's steps that the state reflects. Snapshots include it.
    steps: usize,
    /// Whether the state is complete, which it is not after a panic or a failed restore.
    is_intact: bool,
    ledger: SharedLedger,
}

/// Returns the digest of a serialized state.
pub(super) fn digest_of(pieces: impl Iterator<Item = Bytes>) -> u64 {
    let mut digest = Digest::new();
    digest.bytes(&pieces.collect::<Vec<_>>().concat());
    digest.value()
}

impl<M: Format> Probe<M> {
    pub(super) const fn new(machine: M, node: NodeId, ledger: SharedLedger) -> Self {
        Self { machine, node, steps: 0, is_intact: true, ledger }
    }

    const fn position(&self) -> Position {
        Position { node: self.node, steps: self.steps }
    }

    /// Runs the application's code, and reports a panic before it passes it on.
    fn guard<T>(ledger: &SharedLedger, node: NodeId, call: impl FnOnce() -> T) -> T {
        catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|payload| {
            ledger.lock().on_panic(node, &panic_text(payload.as_ref()));
            resume_unwind(payload)
        })
    }

    fn change<T>(&mut self, change: impl FnOnce(&mut M) -> T) -> T {
        self.is_intact = false;
        let result = Self::guard(&self.ledger, self.node, || change(&mut self.machine));
        self.is_intact = true;
        result
    }

    fn report(&mut self, at: &Applying, input: Input, reply: Vec<u8>) {
        if self.ledger.is_current() {
            self.ledger.lock().on_step(self.position(), at, input, reply);
        } else {
            self.ledger.lock().on_foreign_step(self.node, &input);
        }
        self.steps += 1;
    }

    fn report_sample(&self, sample: Sample) {
        if self.ledger.is_current() {
            self.ledger.lock().on_sample(self.position(), sample);
        } else {
            self.ledger.lock().on_foreign_sample(self.node, sample);
        }
    }

    /// Reports the state as the application serializes it.
    fn report_state(&self) {
        if let Ok(pieces) = self.machine.capture() {
            let state = Sample::State { version: M::VERSION, digest: digest_of(pieces) };
            self.report_sample(state);
        }
    }

    fn with_steps(&self, pieces: M::Capture) -> Chain<Once<Bytes>, M::Capture> {
        self.report_state();
        once(Bytes::copy_from_slice(&(self.steps as u64).to_le_bytes())).chain(pieces)
    }
}

impl<M: Format> Drop for Probe<M> {
    fn drop(&mut self) {
        if self.is_intact && !std::thread::panicking() {
            self.report_state();
        }
    }
}

impl<M: Format + Replicated> Machine for Probe<M> {
    type Command = (CallId, M::Command);
    type Reply = M::Reply;
    type Query = (CallId, M::Query);
    type Answer = M::Answer;

    const VERSION: u32 = M::VERSION;
    const ENCODING: Encoding = M::ENCODING;

    fn apply(&mut self, at: &Applying, command: Self::Command) -> M::Reply {
        self.try_apply(at, command).unwrap_or_else(|failure| resume_unwind(Box::new(failure)))
    }

    fn try_apply(
        &mut self,
        at: &Applying,
        (call, command): Self::Command,
    ) -> Result<M::Reply, HostFailure> {
        if self.ledger.lock().inject_apply_failure(self.position(), at.entry, call) {
            self.is_intact = false;
            // Unlike `panic!`, this prints nothing.
            resume_unwind(Box::new("the simulator has poisoned this command"));
        }

        let input = Input::Command(call, encode(&command));
        let reply = self.change(|machine| machine.try_apply(at, command))?;
        self.report(at, input, encode(&reply));
        if self.ledger.lock().front.abilities.feed {
            events_of(call).for_each(|event| Self::emit(at, &event));
        }
        Ok(reply)
    }

    fn query(&self, (call, query): Self::Query) -> M::Answer {
        if self.ledger.lock().is_failing_query(call) {
            resume_unwind(Box::new("the simulator has made this query fail"));
        }

        let encoded = encode(&query);
        let answer = Self::guard(&self.ledger, self.node, || self.machine.query(query));
        let sample = Sample::Query { call, query: encoded, answer: encode(&answer) };
        self.report_sample(sample);
        answer
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        self.change(|machine| machine.session_ended(at, session));
        self.report(at, Input::SessionEnded(session), Vec::new());
    }

    fn replicated_tick(&mut self, at: &Applying) {
        self.change(|machine| machine.replicated_tick(at));
        self.report(at, Input::Tick, Vec::new());
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.machine.replicated_deadline_ns()
    }

    fn calendar_since(&self) -> Option<u32> {
        self.machine.calendar_since()
    }

    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) {
        self.change(|machine| machine.calendar_tick(at, unix_ms));
        self.report(at, Input::Calendar(unix_ms), Vec::new());
    }

    fn calendar_deadline_ms(&self) -> Option<u64> {
        self.machine.calendar_deadline_ms()
    }

    fn needs((_, command): &Self::Command) -> u32 {
        M::needs(command)
    }

    fn binds_to_session((_, command): &Self::Command) -> bool {
        M::binds_to_session(command)
    }

    fn command_frees_space((_, command): &Self::Command) -> bool {
        M::command_frees_space(command)
    }

    fn scope((_, query): &Self::Query) -> Scope {
        M::scope(query)
    }
}

impl<M: Format> Emits for Probe<M> {
    type Event = Emitted;
}

/// Splits off the number that the probe puts before a command or a state.
fn split_number(bytes: &Bytes) -> Result<(usize, Bytes), FormatError> {
    let number = bytes.first_chunk().ok_or(FormatError::Corrupt)?;
    Ok((u64::from_le_bytes(*number) as usize, bytes.slice(number.len()..)))
}

impl<M: Format + Replicated> Format for Probe<M> {
    type Capture = Chain<Once<Bytes>, M::Capture>;

    fn write_command(
        (call, command): &Self::Command,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        out.extend((*call as u64).to_le_bytes());
        M::write_command(command, out)
    }

    fn read_command(from: &mut Reader<'_>) -> Result<Self::Command, FormatError> {
        let (call, command) = split_number(&from.rest())?;
        Ok((call, M::read_command(&mut Reader::new(&command))?))
    }

    fn write_reply(reply: &M::Reply, out: &mut Vec<u8>) -> Result<(), FormatError> {
        M::write_reply(reply, out)
    }

    fn read_reply(from: &mut Reader<'_>) -> Result<M::Reply, FormatError> {
        M::read_reply(from)
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        if self.ledger.lock().take_capture_failure() {
            return Err(FormatError::Corrupt);
        }
        Ok(self.with_steps(Self::guard(&self.ledger, self.node, || self.machine.capture())?))
    }

    fn capture_as(&self, version: u32) -> Option<Self::Capture> {
        let pieces = Self::guard(&self.ledger, self.node, || self.machine.capture_as(version))?;
        Some(self.with_steps(pieces))
    }

    fn restore(&mut self, version: u32, state: Bytes) -> Result<(), FormatError> {
        let (steps, state) = split_number(&state)?;
        let restored = self.change(|machine| machine.restore(version, state));
        self.steps = steps;
        self.is_intact = restored.is_ok();
        restored
    }
}
