//! Runs a script on one state machine, without a cluster.

use bytes::Bytes;
use raft_runtime::Applying;

use super::{
    commits::Commits,
    difference,
    failure::{Cause, Checked, Failure},
    instance::{Code, Instance, Snapshot, Versions},
    script::{Context, Script, Step},
    value::{Encoded, Role, shortened},
};

/// The maximum number of ticks that a replica runs at one entry.
const REPEATED_TICKS_MAX: usize = 1_024;
/// The number of ticks after which the invariant is checked only at the end of a step, because a
/// state that grows with each tick would take quadratic time.
const CHECKED_TICKS_MAX: u64 = 4_096;
/// The number of ticks at which a run ends. No generated script has that many, but a shrunk one may
/// have lost the command that stops a timer.
const TICKS_MAX: u64 = 200_000;

/// The minimum times after which an idle leader appends the next entry for a tick, if the previous
/// tick has advanced the deadline and if it has not.
const TICK_INTERVAL_NS: u64 = 1_000_000;
const STUCK_TICK_INTERVAL_NS: u64 = 1_000_000_000;

/// The visible results of a state machine after one step.
#[derive(Clone, Debug, Default)]
pub(super) struct Observation {
    pub(super) reply: Option<Encoded>,
    /// Old code has no events here, because the feed may be new.
    pub(super) events: Option<Encoded>,
    /// The answer to each query that the code knows.
    pub(super) answers: Vec<Option<Encoded>>,
    /// Old code has no deadline here, because new code may add ticks that do nothing yet.
    pub(super) deadline: Option<Encoded>,
    /// Old code has no state here, because its format may differ. A database has one only after the
    /// last step, because it must commit to export.
    pub(super) state: Option<Encoded>,
    pub(super) debug: Option<String>,
}

/// The observations of a run: one at the start and one after each step, until a failure or the limit
/// on ticks.
#[derive(Debug, Default)]
pub(super) struct Transcript {
    pub(super) observations: Vec<Observation>,
    pub(super) failure: Option<Failure>,
    /// The cause that a restart or a conversion suggests for a later difference.
    pub(super) suspect: Option<Cause>,
    pub(super) ticks: u64,
}

/// The part that a state machine plays in an experiment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    /// Runs only the new code, and never restarts.
    A,
    B,
}

/// The place in the log that a state machine has reached.
#[derive(Clone, Copy)]
pub(super) struct Position {
    pub(super) at: Context,
    /// The index of the latest entry for which the ticks have run.
    ticked: Option<u64>,
    /// The index that the latest call has had.
    latest_call: u64,
}

pub(super) struct Run<'a> {
    versions: &'a Versions,
    script: &'a Script,
    /// The state machine, which is created on first use.
    machine: Option<Box<dyn Instance>>,
    is_old: bool,
    pub(super) position: Position,
    /// The events of the current step.
    events: Vec<Bytes>,
    pub(super) commits: Commits,
    pub(super) transcript: Transcript,
}

impl Versions {
    pub(super) fn run(&self, script: &Script, side: Side) -> Transcript {
        let mut run = Run::new(self, script, side);
        run.transcript.failure = run.follow_script(side).err();
        run.transcript
    }
}

impl<'a> Run<'a> {
    pub(super) fn new(versions: &'a Versions, script: &'a Script, side: Side) -> Self {
        Self {
            versions,
            script,
            machine: None,
            is_old: script.starts_old && side == Side::B,
            position: Position { at: Context::START, ticked: None, latest_call: 0 },
            events: Vec::new(),
            commits: Commits::default(),
            transcript: Transcript::default(),
        }
    }

    fn code(&self) -> &'a Code {
        self.versions.code(self.is_old)
    }

    pub(super) fn machine(&mut self) -> Checked<&mut dyn Instance> {
        let machine = match self.machine.take() {
            Some(machine) => machine,
            None => self.code().create()?,
        };
        Ok(&mut **self.machine.insert(machine))
    }

    fn follow_script(&mut self, side: Side) -> Checked {
        let steps = &self.script.steps;
        if side == Side::B && self.script.has_disk_steps() {
            self.note_new_database()?;
        }
        self.record(None, steps.is_empty())?;

        for (number, step) in (1..).zip(steps) {
            let is_skipped = side == Side::A && step.context().is_none();
            let reply = if is_skipped { None } else { self.step(step)? };
            // A database that has crashed repeats earlier steps.
            if step.context().is_none() {
                self.events.clear();
            }
            if self.transcript.ticks >= TICKS_MAX {
                break;
            }
            self.record(reply, number == steps.len())?;
        }
        Ok(())
    }

    /// Runs one step. Returns the reply if it is a command that the group's version allows.
    pub(super) fn step(&mut self, step: &Step) -> Checked<Option<Encoded>> {
        if let Some(context) = step.context() {
            // The version is raised only after all nodes have been upgraded.
            if self.is_old && context.version > self.code().version() {
                self.upgrade()?;
            }
            self.commits.on_entry(step);
        }

        match step {
            Step::Restore { into_old } => self.restore(*into_old)?,
            Step::Disk(step) => self.disk_step(*step)?,
            Step::Connect => self.versions.check_shapes()?,
            Step::Wait(until) => self.wait(*until, TICKS_MAX)?,
            Step::SessionEnded(at, session) => {
                self.position.at = *at;
                let at = self.next_call(*at);
                self.machine()?.end_session(&at, *session)?;
                self.events.extend(at.take_emitted());
            }
            Step::Time(at) => self.reach(*at)?,
            Step::Calendar(at, unix_ms) => {
                self.reach(*at)?;
                let at = self.next_call(*at);
                self.machine()?.calendar_tick(&at, *unix_ms)?;
                self.events.extend(at.take_emitted());
            }
            Step::Command(at, command) => {
                self.reach(*at)?;
                return self.apply(*at, command);
            }
        }
        Ok(None)
    }

    fn apply(&mut self, at: Context, command: &Encoded) -> Checked<Option<Encoded>> {
        if (self.versions.new.needs)(command)? > at.version {
            if self.is_old
                && let Some(exchange) = self.versions.exchange()
            {
                exchange.check_old_form(Role::Command, command)?;
            }
            return Ok(None);
        }

        let converted = self.versions.command_for(self.is_old, command).or_else(|failure| {
            // A variant also looks new if another one has been inserted before it.
            if failure.cause.is_unknown_request() {
                self.versions.check_shapes()?;
            }
            Err(failure)
        })?;

        let at = self.next_call(at);
        let reply = self.machine()?.apply(&at, &converted)?;
        self.events.extend(at.take_emitted());
        self.comparable(Role::Reply, reply).map(Some)
    }

    /// Returns the context of a call at the entry `at`, with an index of its own as on a server.
    fn next_call(&mut self, at: Context) -> Applying {
        self.position.latest_call = at.index.max(self.position.latest_call.saturating_add(1));
        Context { index: self.position.latest_call, ..at }.applying()
    }

    fn comparable(&self, role: Role, result: Encoded) -> Checked<Encoded> {
        match self.versions.exchange() {
            Some(exchange) if self.script.has_old_code() => {
                exchange.common(role, result, self.is_old)
            }
            _ => Ok(result),
        }
    }

    /// Moves to the entry `at`, and runs the ticks that are due there.
    fn reach(&mut self, at: Context) -> Checked {
        self.position.at = at;
        if self.position.ticked == Some(at.index) {
            return Ok(());
        }
        self.position.ticked = Some(at.index);
        self.run_due_ticks()
    }

    fn run_due_ticks(&mut self) -> Checked {
        let at = Context { session: None, ..self.position.at };
        let mut previous: Option<u64> = None;
        for _ in 0..REPEATED_TICKS_MAX {
            let Some(due) = self.machine()?.deadline()? else { break };
            if due > at.now_ns || previous.is_some_and(|previous| due <= previous) {
                break;
            }
            previous = Some(due);

            self.transcript.ticks += 1;
            let call = self.next_call(at);
            self.machine()?.tick(&call)?;
            self.events.extend(call.take_emitted());
            if self.transcript.ticks <= CHECKED_TICKS_MAX {
                self.machine()?.check_invariants()?;
            }
        }
        Ok(())
    }

    /// Appends an entry at each deadline up to `until`, as an idle leader does. Stops early once the
    /// run has had `ticks_max` ticks.
    pub(super) fn wait(&mut self, until: Context, ticks_max: u64) -> Checked {
        while self.transcript.ticks < ticks_max
            && let Some(deadline) = self.machine()?.deadline()?
        {
            let last = self.position.at;
            let is_stuck = deadline <= last.now_ns;
            let interval = if is_stuck { STUCK_TICK_INTERVAL_NS } else { TICK_INTERVAL_NS };
            let now_ns = deadline.max(last.now_ns.saturating_add(interval));
            if now_ns > until.now_ns {
                break;
            }

            let index = until.index.min(last.index.saturating_add(1));
            self.position.at = Context { index, now_ns, ..until };
            self.run_due_ticks()?;
        }
        Ok(())
    }

    /// Restarts with the new code, from the database if there is one and else from a snapshot.
    pub(super) fn upgrade(&mut self) -> Checked {
        if !(self.code().is_on_disk && self.versions.new.is_on_disk) {
            return self.restore(false);
        }

        let version = self.position.at.version;
        self.machine()?.capture(version)?;
        self.is_old = false;
        self.transcript.suspect = Some(Cause::DatabaseConversion);
        self.reopen()
    }

    /// Drops the state machine with its open transaction, and opens its database again.
    pub(super) fn reopen(&mut self) -> Checked {
        let directory = match self.machine.take() {
            Some(machine) => machine.close()?,
            None => None,
        };
        self.machine = Some((self.code().open)(directory)?);
        Ok(())
    }

    /// Replaces the state machine by a new one that restores its snapshot. Keeps the state machine if
    /// the snapshot's format is too new for the target code.
    fn restore(&mut self, into_old: bool) -> Checked {
        let group_version = self.position.at.version;
        let snapshot = self.machine()?.capture(group_version)?;
        let code = self.versions.code(into_old);
        // Old code rejects a newer format, so that no rollback is possible.
        if snapshot.version > code.version() {
            return Ok(());
        }

        let mut next = code.create()?;
        let conversion = self.conversion(&snapshot, &*next, into_old);
        next.restore(&snapshot).map_err(|failure| match conversion {
            Some(cause) => failure.caused_by(cause),
            None => failure,
        })?;

        if let Some(cause) = conversion {
            let needs_none = matches!(cause, Cause::ChangedState | Cause::MissingFromOlder)
                && difference::contains(&next.state()?.json, &self.machine()?.state()?.json);
            if !needs_none {
                self.transcript.suspect = self.transcript.suspect.or(conversion);
            }
        }
        self.machine = Some(next);
        self.is_old = into_old;
        Ok(())
    }

    /// Returns the cause to suspect if `snapshot` must be converted for the state machine `next`.
    fn conversion(
        &self,
        snapshot: &Snapshot,
        next: &dyn Instance,
        into_old: bool,
    ) -> Option<Cause> {
        let target = self.versions.code(into_old);
        if snapshot.version < target.version() {
            Some(next.conversion(snapshot))
        } else if into_old == self.is_old {
            None
        } else if target.is_on_disk {
            Some(Cause::DatabaseConversion)
        } else if snapshot.version < self.code().version() {
            Some(Cause::Conversion)
        } else {
            Some(Cause::ChangedState)
        }
    }

    /// Checks the invariant, and returns what can be seen without a snapshot.
    pub(super) fn observe(&mut self) -> Checked<Observation> {
        self.machine()?.check_invariants()?;

        let mut answers = Vec::new();
        for query in &self.script.queries {
            let answer = match self.versions.query_for(self.is_old, query)? {
                Some(converted) => Some(
                    self.machine()?
                        .answer(&converted)
                        .map_err(|failure| for_query(failure, query))?,
                ),
                None => None,
            };
            answers.push(answer.map(|answer| self.comparable(Role::Answer, answer)).transpose()?);
        }

        let wire = self.code().types.wire();
        let deadline = self.machine()?.deadline()?;
        let deadline = match self.machine()?.calendar_since()? {
            Some(_) => Encoded::of(&(deadline, self.machine()?.calendar_deadline()?), wire)?,
            None => Encoded::of(&deadline, wire)?,
        };
        let deadline = (!self.is_old).then_some(deadline);
        let debug = self.machine()?.debug();
        Ok(Observation { reply: None, events: None, answers, deadline, state: None, debug })
    }

    fn record(&mut self, reply: Option<Encoded>, is_last: bool) -> Checked {
        let events = std::mem::take(&mut self.events);
        let events = (!self.is_old).then(|| Encoded::of_events(&events));
        let mut observation = Observation { reply, events, ..self.observe()? };
        if !self.is_old && (is_last || !self.code().is_on_disk) {
            observation.state = Some(self.machine()?.state()?);
        }
        self.transcript.observations.push(observation);
        Ok(())
    }

    pub(super) const fn script(&self) -> &'a Script {
        self.script
    }
}

fn for_query(failure: Failure, query: &Encoded) -> Failure {
    let text = format!("for the query {}, {}", shortened(&query.json), failure.text);
    Failure { text, ..failure }
}
