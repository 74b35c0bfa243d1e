//! State machines of any type behind one interface.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::rsm::{Reader, serde_format::Shape};
use raft_runtime::{Applying, DiskResult, Format, Message, Replicated, Scope, SessionId};
use tempfile::TempDir;

use super::{
    exchange::Exchange,
    failure::{Cause, Checked, call},
    value::{Encoded, Role, Types},
    wire::Wire,
};

pub(super) type Function<T, R> = Arc<dyn Fn(&T) -> R + Send + Sync>;

/// The ways in which the test looks at the state machine `M`.
pub(super) struct Inspection<M> {
    pub(super) debug: Option<Function<M, String>>,
    pub(super) invariants: Vec<Function<M, Result<(), String>>>,
}

impl<M> Inspection<M> {
    pub(super) const fn none() -> Self {
        Self { debug: None, invariants: Vec::new() }
    }

    pub(super) fn debug(&self, machine: &M) -> Option<String> {
        call("`Debug`", || self.debug.as_ref().map(|debug| debug(machine))).ok().flatten()
    }

    pub(super) fn check_invariants(&self, machine: &M) -> Checked {
        self.invariants.iter().try_for_each(|invariant| {
            call("the invariant", || invariant(machine))
                .map_err(|panic| panic.caused_by(Cause::Invariant))?
                .map_err(|text| Cause::Invariant.shown_by(text))
        })
    }
}

impl<M> Clone for Inspection<M> {
    fn clone(&self) -> Self {
        Self { debug: self.debug.clone(), invariants: self.invariants.clone() }
    }
}

/// Creates a state machine. One on disk opens the database in the directory, if it is given one.
pub(super) type Open = Arc<dyn Fn(Option<TempDir>) -> Checked<Box<dyn Instance>> + Send + Sync>;

/// One version of the application's code.
#[derive(Clone)]
pub(super) struct Code {
    pub(super) types: Types,
    pub(super) is_on_disk: bool,
    pub(super) open: Open,
    pub(super) needs: fn(&Encoded) -> Checked<u32>,
    pub(super) binds_to_session: fn(&Encoded) -> Checked<bool>,
    pub(super) frees_space: fn(&Encoded) -> Checked<bool>,
    pub(super) scope: fn(&Encoded) -> Checked<Scope>,
    state_shape: fn() -> Shape,
}

impl Code {
    pub(super) fn new<F: Format + Replicated>(open: Open) -> Self {
        Self {
            types: Types::of::<F>(),
            is_on_disk: F::IS_ON_DISK,
            open,
            needs: |command| evaluate("`needs`", F::needs, command),
            binds_to_session: |command| {
                evaluate("`binds_to_session`", F::binds_to_session, command)
            },
            frees_space: |command| {
                evaluate("`command_frees_space`", F::command_frees_space, command)
            },
            scope: |query| evaluate("`scope`", F::scope, query),
            state_shape: || call("", F::state_shape).ok().flatten().unwrap_or_default(),
        }
    }

    pub(super) const fn version(&self) -> u32 {
        self.types.version
    }

    pub(super) fn create(&self) -> Checked<Box<dyn Instance>> {
        (self.open)(None)
    }
}

/// Calls the associated function `name` of a state machine with a command or a query.
fn evaluate<T: Message, R>(name: &str, function: fn(&T) -> R, request: &Encoded) -> Checked<R> {
    let request = request.decode()?;
    call(name, || function(&request))
}

/// The new code, and the old code if an upgrade is tested.
#[derive(Clone)]
pub(super) struct Versions {
    pub(super) new: Code,
    pub(super) old: Option<Code>,
}

impl Versions {
    pub(super) fn code(&self, is_old: bool) -> &Code {
        match &self.old {
            Some(old) if is_old => old,
            _ => &self.new,
        }
    }

    pub(super) fn exchange(&self) -> Option<Exchange> {
        self.old.as_ref().map(|old| Exchange { old: old.types, new: self.new.types })
    }

    /// Fails if servers with the old and the new code would reject each other's types.
    pub(super) fn check_shapes(&self) -> Checked {
        let Some((old, exchange)) = self.old.as_ref().zip(self.exchange()) else { return Ok(()) };
        exchange.check_shapes()?;

        // The application converts between the states of different versions itself.
        if old.version() != self.new.version() {
            return Ok(());
        }
        let Some(conflict) = (self.new.state_shape)().difference_from(&(old.state_shape)()) else {
            return Ok(());
        };
        Err(Cause::ChangedState.shown_by(format!("in the new state, {conflict}")))
    }

    /// Returns a command of the workload as the old or the new code reads it.
    pub(super) fn command_for(&self, is_old: bool, command: &Encoded) -> Checked<Encoded> {
        match self.exchange() {
            Some(exchange) if is_old => exchange.request_to_old(Role::Command, command),
            _ => Ok(command.clone()),
        }
    }

    /// Returns a query of the workload as the old or the new code reads it, if that code knows it.
    pub(super) fn query_for(&self, is_old: bool, query: &Encoded) -> Checked<Option<Encoded>> {
        match self.exchange() {
            Some(exchange) if is_old => exchange.query_to_old(query),
            _ => Ok(Some(query.clone())),
        }
    }
}

/// A serialized state.
#[derive(Clone)]
pub(super) struct Snapshot {
    /// The application version whose format the bytes have.
    pub(super) version: u32,
    pub(super) bytes: Bytes,
}

/// A state machine without its type. Values have the types of its own code.
pub(super) trait Instance: Send {
    fn apply(&mut self, at: &Applying, command: &Encoded) -> Checked<Encoded>;
    fn end_session(&mut self, at: &Applying, session: SessionId) -> Checked;
    fn deadline(&self) -> Checked<Option<u64>>;
    fn tick(&mut self, at: &Applying) -> Checked;
    fn calendar_since(&self) -> Checked<Option<u32>>;
    fn calendar_deadline(&self) -> Checked<Option<u64>>;
    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) -> Checked;
    fn answer(&self, query: &Encoded) -> Checked<Encoded>;

    /// Returns a snapshot for a group at `version`. A database commits for this.
    fn capture(&mut self, version: u32) -> Checked<Snapshot>;
    fn restore(&mut self, snapshot: &Snapshot) -> Checked;
    /// Returns the cause to suspect if `snapshot`, from another version, is not restored correctly.
    fn conversion(&self, snapshot: &Snapshot) -> Cause;
    /// Returns the state for a comparison. A database commits for this.
    fn state(&mut self) -> Checked<Encoded>;

    fn debug(&self) -> Option<String>;
    fn check_invariants(&self) -> Checked;

    fn database(&mut self) -> Option<&mut dyn Database> {
        None
    }

    /// Drops the state machine, and returns the directory of its database.
    fn close(self: Box<Self>) -> Checked<Option<TempDir>> {
        Ok(None)
    }
}

/// An export that has begun.
pub(super) type Export = Box<dyn Iterator<Item = DiskResult<Vec<u8>>>>;

/// The methods that only a state machine on disk has.
pub(super) trait Database {
    fn commit(&mut self, checkpoint: &[u8]) -> Checked;
    fn checkpoint(&self) -> Checked<Option<Vec<u8>>>;
    fn export(&self, version: u32) -> Checked<Export>;
    fn import(&mut self, snapshot: &Snapshot) -> Checked;
}

/// Takes a command through everything that a server does with it before `apply`.
pub(super) fn admit<F: Format + Replicated>(
    version: u32,
    command: &Encoded,
) -> Checked<F::Command> {
    let command = command.decode()?;
    call("`needs`", || F::needs(&command))?;
    call("`binds_to_session`", || F::binds_to_session(&command))?;
    call("`command_frees_space`", || F::command_frees_space(&command))?;

    let logged = call("the serialization of the command", || {
        let mut entry = Vec::new();
        F::write_command_in(Wire::at::<F>(version).syntax(), &command, &mut entry)?;
        F::read_command_in(Wire::at::<F>(version).syntax(), &mut Reader::new(&entry.into()))
    })?;
    logged.map_err(|error| {
        unreadable_at::<F>(version)
            .shown_by(format!("the command cannot be stored in the log: {error}"))
    })
}

/// Encodes a reply, and takes it through a session's cache, which keeps it for a retry.
pub(super) fn encode_reply<F: Format + Replicated>(
    version: u32,
    reply: &F::Reply,
) -> Checked<Encoded> {
    let encoded = Encoded::of(reply, Wire::newest::<F>())?;

    let error = call("the serialization of the reply", || {
        let mut bytes = Vec::new();
        // A reply that cannot be written is delivered without being cached.
        F::write_reply_in(Wire::at::<F>(version).syntax(), reply, &mut bytes).ok()?;
        F::read_reply_in(Wire::at::<F>(version).syntax(), &mut Reader::new(&bytes.into())).err()
    })?;
    let Some(error) = error else { return Ok(encoded) };
    Err(unreadable_at::<F>(version)
        .shown_by(format!("the cached reply cannot be decoded: {error}")))
}

/// Returns the cause for a value that survives the newest encoding, but not that of `version`.
fn unreadable_at<F: Replicated>(version: u32) -> Cause {
    if Wire::at::<F>(version) == Wire::newest::<F>() { Cause::Unreadable } else { Cause::EarlyCbor }
}

/// Decodes a query, and evaluates its scope as a watch does.
pub(super) fn watch<F: Replicated>(query: &Encoded) -> Checked<F::Query> {
    let query = query.decode()?;
    call("`scope`", || F::scope(&query))?;
    Ok(query)
}

/// Calls a method of the state machine that can return an error.
pub(super) fn try_call<T, E: std::fmt::Display>(
    name: &str,
    method: impl FnOnce() -> Result<T, E>,
) -> Checked<T> {
    call(name, method)?
        .map_err(|error| Cause::ReturnedError.shown_by(format!("{name} fails: {error}")))
}
