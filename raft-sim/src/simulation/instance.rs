//! State machines of any type behind one interface, and the run of a script on one of them.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::rsm::Reader;
use raft_runtime::{Applying, Format, Replicated};
use serde_json::Value;

use super::{
    input::{Encoded, opaque},
    script::{Script, Step},
};
use crate::fuzz::guard;

/// The number of times that a replica repeats a tick at one entry.
const TICKS_MAX: usize = 1_024;

pub(super) type Function<T, R> = Arc<dyn Fn(&T) -> R + Send + Sync>;

/// One version of the application's code.
pub(super) struct Code<F> {
    pub(super) create: Function<(), F>,
    /// Converts the state to JSON, if it is serialized with serde.
    pub(super) json: fn(&F) -> Option<Value>,
    pub(super) debug: Option<Function<F, String>>,
    pub(super) invariants: Vec<Function<F, Result<(), String>>>,
}

impl<F> Code<F> {
    pub(super) fn new(
        create: impl Fn() -> F + Send + Sync + 'static,
        json: fn(&F) -> Option<Value>,
    ) -> Self {
        Self { create: Arc::new(move |()| create()), json, debug: None, invariants: Vec::new() }
    }

    pub(super) fn check(&self, machine: &F) -> Result<(), String> {
        self.invariants.iter().try_for_each(|invariant| invariant(machine))
    }
}

impl<F> Clone for Code<F> {
    fn clone(&self) -> Self {
        let Self { create, json, debug, invariants } = self;
        Self {
            create: Arc::clone(create),
            json: *json,
            debug: debug.clone(),
            invariants: invariants.clone(),
        }
    }
}

/// A [`Code`] without its type.
pub(super) trait Factory: Send + Sync {
    fn version(&self) -> u32;
    fn needs(&self, command: &Encoded) -> u32;
    fn create(&self) -> Box<dyn Instance + '_>;
}

/// A state machine without its type. An error is a sentence about what it could not do.
pub(super) trait Instance {
    fn apply(&mut self, at: &Applying, command: &Encoded) -> Result<Encoded, String>;
    fn end_session(&mut self, at: &Applying, session: raft_runtime::SessionId);
    fn run_due_ticks(&mut self, at: &Applying);
    fn answer(&self, query: &Encoded) -> Result<Encoded, String>;
    /// Returns a snapshot for a group at `version`, and the version of the snapshot's format.
    fn capture(&self, version: u32) -> Result<(u32, Vec<u8>), String>;
    fn restore(&mut self, version: u32, snapshot: Bytes) -> Result<(), String>;
    fn state(&self) -> Result<Encoded, String>;
    fn debug(&self) -> Option<String>;
    fn check_invariants(&self) -> Result<(), String>;
}

impl<F: Format + Replicated> Factory for Code<F> {
    fn version(&self) -> u32 {
        F::VERSION
    }

    fn needs(&self, command: &Encoded) -> u32 {
        command.decode().map_or(1, |command| F::needs(&command))
    }

    fn create(&self) -> Box<dyn Instance + '_> {
        Box::new(Typed { machine: (self.create)(&()), code: self })
    }
}

struct Typed<'a, F> {
    machine: F,
    code: &'a Code<F>,
}

impl<F: Format + Replicated> Instance for Typed<'_, F> {
    fn apply(&mut self, at: &Applying, command: &Encoded) -> Result<Encoded, String> {
        let mut entry = Vec::new();
        let logged = F::write_command(&command.decode()?, &mut entry)
            .and_then(|()| F::read_command(&mut Reader::new(&entry.into())))
            .map_err(|why| format!("the command cannot be stored in the log: {why}"))?;
        let reply = self.machine.try_apply(at, logged);
        let reply = reply.map_err(|why| format!("`try_apply` fails: {why}"))?;
        Encoded::of(&reply).and_then(|reply| reply.decode::<F::Reply>().map(|_| reply))
    }

    fn end_session(&mut self, at: &Applying, session: raft_runtime::SessionId) {
        self.machine.session_ended(at, session);
    }

    fn run_due_ticks(&mut self, at: &Applying) {
        let mut previous = None;
        for _ in 0..TICKS_MAX {
            let due = self.machine.replicated_deadline_ns().filter(|due| *due <= at.now_ns);
            if due <= previous {
                return;
            }
            previous = due;
            self.machine.replicated_tick(at);
        }
    }

    fn answer(&self, query: &Encoded) -> Result<Encoded, String> {
        let answer = Encoded::of(&self.machine.query(query.decode()?))?;
        answer.decode::<F::Answer>().map(|_| answer)
    }

    fn capture(&self, version: u32) -> Result<(u32, Vec<u8>), String> {
        let older = (version < F::VERSION).then(|| self.machine.capture_as(version)).flatten();
        let version = if older.is_some() { version } else { F::VERSION };
        let capture = older.map_or_else(|| self.machine.capture(), Ok);
        let capture = capture.map_err(|why| format!("the snapshot cannot be written: {why}"))?;
        Ok((version, capture.collect::<Vec<_>>().concat()))
    }

    fn restore(&mut self, version: u32, snapshot: Bytes) -> Result<(), String> {
        let restored = self.machine.restore(version, snapshot);
        restored.map_err(|why| format!("the snapshot cannot be decoded: {why}"))
    }

    fn state(&self) -> Result<Encoded, String> {
        let (_, bytes) = self.capture(F::VERSION)?;
        let json = (self.code.json)(&self.machine).unwrap_or_else(|| opaque(&bytes));
        Ok(Encoded { json, postcard: bytes, word: None })
    }

    fn debug(&self) -> Option<String> {
        self.code.debug.as_ref().map(|debug| debug(&self.machine))
    }

    fn check_invariants(&self) -> Result<(), String> {
        self.code.check(&self.machine)
    }
}

/// The new code, and the old code if an upgrade is tested.
#[derive(Clone)]
pub(super) struct Versions {
    pub(super) new: Arc<dyn Factory>,
    pub(super) old: Option<Arc<dyn Factory>>,
}

/// The visible results of a state machine after one step.
#[derive(Clone, Debug, Default)]
pub(super) struct Observation {
    pub(super) reply: Option<Encoded>,
    pub(super) answers: Vec<Encoded>,
    /// The snapshot. Old code has none here, because its format may differ.
    pub(super) state: Option<Encoded>,
    pub(super) debug: Option<String>,
}

/// The observations of a run: one at the start and one after each step, until any failure.
#[derive(Debug)]
pub(super) struct Transcript {
    pub(super) observations: Vec<Observation>,
    pub(super) failure: Option<String>,
}

struct Run<'a> {
    versions: &'a Versions,
    machine: Box<dyn Instance + 'a>,
    is_old: bool,
    group_version: u32,
    /// The index of the latest entry for which the ticks have run.
    ticked: Option<u64>,
}

impl Versions {
    fn code(&self, is_old: bool) -> &dyn Factory {
        self.old.as_deref().filter(|_| is_old).unwrap_or(&*self.new)
    }

    /// Runs `script`. The reference runs only the new code, and never restores a snapshot.
    pub(super) fn run(&self, script: &Script, is_reference: bool) -> Transcript {
        let mut observations = Vec::new();
        let result = guard::catch(|| {
            let is_old = script.starts_old && !is_reference;
            let machine = self.code(is_old).create();
            let mut run = Run { versions: self, machine, is_old, group_version: 1, ticked: None };
            observations.push(run.observe(None, script)?);
            for step in &script.steps {
                let is_skipped = is_reference && step.context().is_none();
                let reply = if is_skipped { None } else { run.step(step)? };
                observations.push(run.observe(reply, script)?);
            }
            Ok(())
        });
        let failure = result.unwrap_or_else(|panic| Err(format!("the code {panic}"))).err();
        Transcript { observations, failure }
    }
}

impl Run<'_> {
    fn step(&mut self, step: &Step) -> Result<Option<Encoded>, String> {
        let Some(context) = step.context() else {
            return self.restore(matches!(step, Step::Restore { into_old: true })).map(|()| None);
        };
        // The version is raised only after all nodes have been upgraded.
        if self.is_old && context.version > self.versions.code(true).version() {
            self.restore(false)?;
        }
        self.group_version = context.version;
        let at = context.applying();
        if let Step::SessionEnded(_, session) = step {
            self.machine.end_session(&at, *session);
        } else if self.ticked.replace(context.index) != Some(context.index) {
            let mut at = at.clone();
            at.session = None;
            self.machine.run_due_ticks(&at);
        }
        match step {
            Step::Command(_, command) if self.versions.new.needs(command) <= at.version => {
                self.machine.apply(&at, command).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn restore(&mut self, into_old: bool) -> Result<(), String> {
        let (version, snapshot) = self.machine.capture(self.group_version)?;
        let code = self.versions.code(into_old);
        // Old code rejects a newer format, so that no rollback is possible.
        if version <= code.version() {
            (self.machine, self.is_old) = (code.create(), into_old);
            self.machine.restore(version, snapshot.into())?;
        }
        Ok(())
    }

    fn observe(&self, reply: Option<Encoded>, script: &Script) -> Result<Observation, String> {
        self.machine.check_invariants()?;
        let answers = script.queries.iter().map(|query| self.machine.answer(query));
        Ok(Observation {
            reply,
            answers: answers.collect::<Result<_, _>>()?,
            state: (!self.is_old).then(|| self.machine.state()).transpose()?,
            debug: self.machine.debug(),
        })
    }
}
