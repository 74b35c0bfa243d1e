//! The state machine that the simulated cluster replicates in place of the application's.
//!
//! The cluster carries requests as bytes, and results and snapshots as digests. A run therefore
//! depends neither on the application's encoding nor on the order of its hash tables.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    iter::{Once, once},
    marker::PhantomData,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use raft_core::rsm::{Encoding, FormatError, Reader, serde_format::value_digest};
use raft_runtime::{Applying, Format, Machine, Scope, SessionId};
use serde::{Deserialize, Serialize};

use super::{
    carried::{Command, Outcome, Query, Request},
    failure::Checked,
    instance::{Code, Instance, Snapshot, Versions},
    release::{Release, running},
    script::{Context, Step},
    value::{Encoded, Role},
    wire::Wire,
};

/// The code and the records that the state machines of one cluster share.
pub(super) struct Shared {
    pub(super) versions: Versions,
    records: Mutex<Records>,
}

#[derive(Default)]
pub(super) struct Records {
    /// The steps that the state machines have started.
    pub(super) log: Vec<Step>,
    /// The replies by the digests of their outcomes.
    pub(super) replies: BTreeMap<u64, Encoded>,
    snapshots: BTreeMap<SnapshotKey, Snapshot>,
}

impl Shared {
    pub(super) fn new(versions: Versions) -> Arc<Self> {
        Arc::new(Self { versions, records: Mutex::default() })
    }

    pub(super) fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The steps that a state reflects.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct History {
    steps: u64,
    digest: u64,
}

/// The content of a snapshot in the cluster, which stands for the application's snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct SnapshotKey {
    history: History,
    version: u32,
    /// The digest of the state, if all servers can compute the same one.
    state: Option<u64>,
}

/// Runs the code `R` for clients that have the types of the new code, and records its steps.
pub(super) struct Adapter<R> {
    machine: RefCell<Box<dyn Instance>>,
    is_old: bool,
    shared: Arc<Shared>,
    history: History,
    release: PhantomData<fn() -> R>,
}

/// Panics at a failure, so that the simulator ends the run. The experiments then explain it.
fn expect<T>(result: Checked<T>) -> T {
    result.unwrap_or_else(|failure| panic!("{}", failure.text))
}

/// Ends a call, and keeps the application's events out of the cluster, because their bytes depend on the
/// order of hash tables. The experiments compare them.
fn without_events<T>(at: &Applying, result: Checked<T>) -> T {
    drop(at.take_emitted());
    expect(result)
}

/// Calls an associated function of the old or the new code with a request. Returns `None` if that
/// fails, so that the request goes on to the state machine, where the failure is recorded.
fn evaluate<T, const IS_QUERY: bool>(
    is_old: bool,
    request: &Request<IS_QUERY>,
    function: fn(&Code, &Encoded) -> Checked<T>,
) -> Option<T> {
    function(running().code(is_old), &request.read_by(is_old)?).ok()
}

impl<R: Release> Adapter<R> {
    pub(super) fn new(shared: Arc<Shared>, is_old: bool) -> Self {
        let machine = RefCell::new(expect(shared.versions.code(is_old).create()));
        Self { machine, is_old, shared, history: History::default(), release: PhantomData }
    }

    pub(super) fn check_invariants(&self) -> Checked {
        self.machine.borrow().check_invariants()
    }

    /// Records a step before it runs, so that the log also has a step that fails.
    fn record(&mut self, step: Step) {
        let command = step.command().map(|command| command.digest);
        let digest = value_digest(&(self.history.digest, step.context(), command));
        let position = self.history.steps as usize;
        self.history =
            History { steps: self.history.steps + 1, digest: digest.unwrap_or_default() };

        // Later steps are obsolete if the cluster has been restored from a backup.
        let log = &mut self.shared.records().log;
        if position <= log.len() && log.get(position).and_then(Step::context) != step.context() {
            log.truncate(position);
            log.push(step);
        }
    }

    fn outcome(&self, role: Role, result: Encoded) -> Checked<Outcome> {
        let common = match self.shared.versions.exchange() {
            Some(exchange) => exchange.common(role, result, self.is_old)?,
            None => result,
        };
        Ok(Outcome::of(common))
    }

    fn apply_command(&mut self, at: &Applying, command: &Encoded) -> Checked<Outcome> {
        let converted = self.shared.versions.command_for(self.is_old, command)?;
        let reply = self.machine.get_mut().apply(at, &converted)?;
        let outcome = self.outcome(Role::Reply, reply.clone())?;
        self.shared.records().replies.insert(outcome.digest, reply);
        Ok(outcome)
    }

    fn answer(&self, query: &Encoded) -> Checked<Outcome> {
        // Clients send only the queries that both versions know.
        let converted = self.shared.versions.query_for(self.is_old, query)?;
        let answer = self.machine.borrow().answer(converted.as_ref().unwrap_or(query))?;
        self.outcome(Role::Answer, answer)
    }

    /// Stores a snapshot for a group at `version`. Returns its version and what stands for it.
    fn store_snapshot(&self, version: u32) -> Checked<(u32, Bytes)> {
        let mut machine = self.machine.borrow_mut();
        let snapshot = machine.capture(version)?;
        let version = snapshot.version;
        let is_comparable = self.shared.versions.old.is_none() && version == R::VERSION;
        let state = if is_comparable { Some(machine.state()?.digest) } else { None };

        let key = SnapshotKey { history: self.history, version, state };
        let size = self.shared.records().snapshots.entry(key).or_insert(snapshot).bytes.len();

        // The real size decides whether a transfer has several chunks.
        let mut bytes = postcard::to_vec(&key).unwrap_or_default();
        bytes.resize(bytes.len().max(size), 0);
        Ok((version, bytes.into()))
    }
}

impl<R: Release> Machine for Adapter<R> {
    type Command = Command;
    type Reply = Outcome;
    type Query = Query;
    type Answer = Outcome;

    const VERSION: u32 = R::VERSION;
    /// The values of the application are already encoded.
    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, at: &Applying, command: Self::Command) -> Outcome {
        let command = expect(command.encoded());
        self.record(Step::Command(Context::of(at), command.clone()));
        without_events(at, self.apply_command(at, &command))
    }

    fn query(&self, query: Self::Query) -> Outcome {
        expect(query.encoded().and_then(|query| self.answer(&query)))
    }

    fn needs(command: &Self::Command) -> u32 {
        let needs = |is_old| evaluate(is_old, command, |code, command| (code.needs)(command));
        needs(R::IS_OLD).or_else(|| needs(false)).unwrap_or(1)
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        self.record(Step::SessionEnded(Context::of(at), session));
        without_events(at, self.machine.get_mut().end_session(at, session));
    }

    fn binds_to_session(command: &Self::Command) -> bool {
        evaluate(R::IS_OLD, command, |code, command| (code.binds_to_session)(command))
            .unwrap_or(true)
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        // The experiments find a panic, because they ask for the deadline after every step.
        self.machine.borrow().deadline().unwrap_or_default()
    }

    fn replicated_tick(&mut self, at: &Applying) {
        self.record(Step::Time(Context::of(at)));
        without_events(at, self.machine.get_mut().tick(at));
    }

    fn calendar_since(&self) -> Option<u32> {
        self.machine.borrow().calendar_since().unwrap_or_default()
    }

    fn calendar_tick(&mut self, at: &Applying, unix_ms: u64) {
        self.record(Step::Calendar(Context::of(at), unix_ms));
        without_events(at, self.machine.get_mut().calendar_tick(at, unix_ms));
    }

    fn calendar_deadline_ms(&self) -> Option<u64> {
        self.machine.borrow().calendar_deadline().unwrap_or_default()
    }

    fn command_frees_space(command: &Self::Command) -> bool {
        evaluate(R::IS_OLD, command, |code, command| (code.frees_space)(command)).unwrap_or(false)
    }

    fn scope(query: &Self::Query) -> Scope {
        evaluate(R::IS_OLD, query, |code, query| (code.scope)(query)).unwrap_or(Scope::Everything)
    }
}

impl<R: Release> Format for Adapter<R> {
    type Capture = Once<Bytes>;

    fn write_command(command: &Self::Command, out: &mut Vec<u8>) -> Result<(), FormatError> {
        out.extend(command.bytes());
        Ok(())
    }

    fn read_command(from: &mut Reader<'_>) -> Result<Self::Command, FormatError> {
        Ok(Request::new(from.rest().into()))
    }

    fn write_reply(reply: &Outcome, out: &mut Vec<u8>) -> Result<(), FormatError> {
        out.extend(Wire::Postcard.encode(reply)?);
        Ok(())
    }

    fn read_reply(from: &mut Reader<'_>) -> Result<Outcome, FormatError> {
        Wire::Postcard.decode(&from.rest()).map_err(|_| FormatError::Corrupt)
    }

    fn capture(&self) -> Result<Once<Bytes>, FormatError> {
        // The experiments find a failure, because they take a snapshot after every step.
        let (_, bytes) = self.store_snapshot(R::VERSION).map_err(|_| FormatError::Unsupported)?;
        Ok(once(bytes))
    }

    fn capture_as(&self, version: u32) -> Option<Once<Bytes>> {
        let (format, bytes) = expect(self.store_snapshot(version));
        (format == version).then(|| once(bytes))
    }

    fn restore(&mut self, _: u32, state: Bytes) -> Result<(), FormatError> {
        let key: SnapshotKey = postcard::from_bytes(&state).map_err(|_| FormatError::Corrupt)?;
        let snapshot = self.shared.records().snapshots.get(&key).cloned();

        self.history = key.history;
        expect(self.machine.get_mut().restore(&snapshot.ok_or(FormatError::Corrupt)?));
        Ok(())
    }
}
