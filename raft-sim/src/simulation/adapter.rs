//! The wrapper in which old and new code run in the cluster.

use std::{
    iter::{Chain, Once, once},
    marker::PhantomData,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use raft_core::rsm::{FormatError, HostFailure, Reader};
use raft_runtime::{Applying, Format, Machine, Message, Replicated, Scope, SessionId};

use super::{
    input::Encoded,
    script::{Context, Step},
};

/// The steps that the state machines of one cluster have started.
pub(super) type Log = Arc<Mutex<Vec<Step>>>;

/// Records the steps of the state machine `O`, and presents it with the commands, queries and
/// results of `F`. Each value is converted through its encoding, as it is between two processes.
pub(super) struct Adapter<O, F> {
    pub(super) machine: O,
    log: Log,
    /// The number of steps that the state reflects. Snapshots start with it.
    steps: u64,
    types: PhantomData<fn() -> F>,
}

impl<O: Format, F> Adapter<O, F> {
    pub(super) const fn new(machine: O, log: Log) -> Self {
        Self { machine, log, steps: 0, types: PhantomData }
    }

    /// Records a step before it runs, so that the log also has a step that panics.
    fn record(&mut self, at: &Applying, step: impl FnOnce(Context) -> Step) {
        let mut log = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        let (at, position) = (Context::of(at), self.steps as usize);
        // Later steps are obsolete if the cluster has been restored from a backup.
        if position <= log.len() && log.get(position).and_then(Step::context) != Some(at) {
            log.truncate(position);
            log.push(step(at));
        }
        self.steps += 1;
    }

    fn with_steps(&self, state: O::Capture) -> Chain<Once<Bytes>, O::Capture> {
        once(Bytes::copy_from_slice(&self.steps.to_le_bytes())).chain(state)
    }
}

fn try_convert<T: Message>(value: &impl Message) -> Result<T, FormatError> {
    let bytes = postcard::to_allocvec(value).map_err(|_| FormatError::Unsupported)?;
    postcard::from_bytes(&bytes).map_err(|_| FormatError::Unsupported)
}

/// Panics if the conversion fails, so that the simulator reports a failure of the state machine.
fn convert<T: Message>(value: &impl Message) -> T {
    let explained = |_| Encoded::of(value)?.decode();
    try_convert(value).or_else(explained).unwrap_or_else(|why: String| panic!("{why}"))
}

impl<O: Replicated + Format, F: Replicated> Machine for Adapter<O, F> {
    type Command = F::Command;
    type Reply = F::Reply;
    type Query = F::Query;
    type Answer = F::Answer;

    const VERSION: u32 = O::VERSION;

    fn apply(&mut self, at: &Applying, command: F::Command) -> F::Reply {
        self.try_apply(at, command).unwrap_or_else(|failure| panic!("{failure}"))
    }

    fn try_apply(&mut self, at: &Applying, command: F::Command) -> Result<F::Reply, HostFailure> {
        self.record(at, |at| Step::Command(at, Encoded::of(&command).unwrap_or_default()));
        self.machine.try_apply(at, convert(&command)).map(|reply| convert(&reply))
    }

    fn query(&self, query: F::Query) -> F::Answer {
        convert(&self.machine.query(convert(&query)))
    }

    fn needs(command: &F::Command) -> u32 {
        try_convert(command).map_or_else(|_| F::needs(command), |old| O::needs(&old))
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        self.record(at, |at| Step::SessionEnded(at, session));
        self.machine.session_ended(at, session);
    }

    fn binds_to_session(command: &F::Command) -> bool {
        F::binds_to_session(command)
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.machine.replicated_deadline_ns()
    }

    fn replicated_tick(&mut self, at: &Applying) {
        self.record(at, Step::Time);
        self.machine.replicated_tick(at);
    }

    fn command_frees_space(command: &F::Command) -> bool {
        try_convert(command).is_ok_and(|old| O::command_frees_space(&old))
    }

    fn scope(query: &F::Query) -> Scope {
        try_convert(query).map_or(Scope::Everything, |old| O::scope(&old))
    }
}

impl<O: Replicated + Format, F: Replicated + Format> Format for Adapter<O, F> {
    type Capture = Chain<Once<Bytes>, O::Capture>;

    fn write_command(command: &F::Command, out: &mut Vec<u8>) -> Result<(), FormatError> {
        match try_convert(command) {
            Ok(old) => O::write_command(&old, out),
            Err(_) => F::write_command(command, out),
        }
    }

    fn read_command(from: &mut Reader<'_>) -> Result<F::Command, FormatError> {
        try_convert(&O::read_command(from)?)
    }

    fn write_reply(reply: &F::Reply, out: &mut Vec<u8>) -> Result<(), FormatError> {
        O::write_reply(&try_convert(reply)?, out)
    }

    fn read_reply(from: &mut Reader<'_>) -> Result<F::Reply, FormatError> {
        try_convert(&O::read_reply(from)?)
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        self.machine.capture().map(|state| self.with_steps(state))
    }

    fn capture_as(&self, version: u32) -> Option<Self::Capture> {
        self.machine.capture_as(version).map(|state| self.with_steps(state))
    }

    fn restore(&mut self, version: u32, state: Bytes) -> Result<(), FormatError> {
        let steps = *state.first_chunk().ok_or(FormatError::Corrupt)?;
        self.steps = u64::from_le_bytes(steps);
        self.machine.restore(version, state.slice(steps.len()..))
    }
}
