//! Machines: the same commands make the same state, with snapshots on the way and without.

use std::fmt;

use bytes::Bytes;
use proptest::prelude::*;
use raft_core::{
    LogIndex,
    rsm::{Applying, Format, Reader, SessionId},
};

use super::{Checked, Kit, Promise, Result, Verdict, Violation, once, require_ok};

/// A machine of your own. One that implements `rsm`'s traits needs no more than [`Typed`].
pub trait Machine {
    /// What changes its state.
    type Command;

    /// Runs a command. Returns what its proposer is told, as text.
    ///
    /// # Errors
    /// The machine cannot go on.
    fn apply(&mut self, at: &Applying, command: &Self::Command) -> Result<String>;

    /// All that can be read from it, as text.
    fn look(&self) -> String;

    /// The data of a snapshot.
    ///
    /// # Errors
    /// None can be taken.
    fn save(&self) -> Result<Vec<u8>>;

    /// Becomes what a snapshot holds. The machine is a new one.
    ///
    /// # Errors
    /// The data cannot be read.
    fn load(&mut self, data: Vec<u8>) -> Result;

    /// A session has ended, and what belonged to it goes.
    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        let _nothing_does = (at, session);
    }
}

/// A machine of [`raft_core::rsm`], and a function that reads all of it.
///
/// ```
/// use raft_core::rsm::{Machine, Plain, machines::{Counter, CounterCommand}};
/// use raft_proptest::conform::{Kit, machine::Typed};
///
/// let new = || Typed(Plain(Counter::default()), |counter| format!("{}", counter.query(())));
/// Kit::default().machine(new, proptest::prelude::any::<u8>().prop_map(|n| CounterCommand::Add(n.into())))?;
/// # use proptest::strategy::Strategy;
/// # Ok::<(), raft_proptest::conform::Broken>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Typed<M>(pub M, pub fn(&M) -> String);

impl<M: Format> Machine for Typed<M> {
    type Command = M::Command;

    fn apply(&mut self, at: &Applying, command: &M::Command) -> Result<String> {
        // As it is read from the log, at every replica.
        let (mut bytes, mut reply) = (Vec::new(), Vec::new());
        M::write_command(command, &mut bytes)?;
        let command = M::read_command(&mut Reader::new(&Bytes::from(bytes)))?;
        M::write_reply(&self.0.try_apply(at, command)?, &mut reply)?;
        Ok(format!("{reply:?}"))
    }

    fn look(&self) -> String {
        self.1(&self.0)
    }

    fn save(&self) -> Result<Vec<u8>> {
        let pieces: Vec<Bytes> = self.0.capture()?.collect();
        Ok(pieces.concat())
    }

    fn load(&mut self, data: Vec<u8>) -> Result {
        Ok(self.0.restore(M::VERSION, data.into())?)
    }

    fn session_ended(&mut self, at: &Applying, session: SessionId) {
        self.0.session_ended(at, session);
    }
}

/// What happens to a machine. Any list of steps can be played.
#[derive(Clone, Debug)]
pub enum Step<C> {
    /// It runs a command.
    Run(C),
    /// It runs a command of this session.
    RunBy(u64, C),
    /// A session ends.
    End(u64),
    /// It is saved, and a new one goes on from the snapshot.
    Restart,
}

fn step<C: fmt::Debug>(command: impl Strategy<Value = C>) -> impl Strategy<Value = Step<C>> {
    let session = prop_oneof![2 => Just(0_u64), 1 => 1..3_u64];
    let run = (session, command).prop_map(|(session, command)| match session {
        0 => Step::Run(command),
        session => Step::RunBy(session, command),
    });
    prop_oneof![
        12 => run,
        1 => (1..3_u64).prop_map(Step::End),
        2 => Just(()).prop_map(|()| Step::Restart),
    ]
}

impl Kit {
    /// Tests a machine with such commands. `open` makes one in its first state.
    ///
    /// # Errors
    /// [`Broken`](super::Broken): a promise that it breaks.
    pub fn machine<M: Machine>(
        self,
        open: impl Fn() -> M,
        command: impl Strategy<Value = M::Command>,
    ) -> Verdict
    where
        M::Command: fmt::Debug,
    {
        self.search("machine", (step(command), 40), &|steps| run(&open, steps))
    }
}

/// Plays these steps with a machine.
///
/// # Errors
/// [`Broken`](super::Broken): a promise that it breaks.
pub fn play<M: Machine>(open: impl Fn() -> M, steps: &[Step<M::Command>]) -> Verdict
where
    M::Command: fmt::Debug,
{
    once("machine", steps, &|steps| run(&open, steps))
}

/// What a machine said and showed after a step.
type Observation = (String, String);

fn run<M: Machine>(new: &dyn Fn() -> M, steps: &[Step<M::Command>]) -> Checked {
    let first = observe(new, steps, false)?;
    let difference = |other: &[Observation]| {
        let mut both = first.iter().zip(other).zip(1..);
        let ((one, other), step) = both.find(|((one, other), _)| one != other)?;
        let what = if one.0 == other.0 { "state" } else { "reply" };
        let (one, other) = if one.0 == other.0 { (&one.1, &other.1) } else { (&one.0, &other.0) };
        Some(format!("after step {step} the first has the {what} {one} and the second {other}"))
    };
    // One after the other, so that clocks and counters go on meanwhile.
    if let Some(seen) = difference(&observe(new, steps, false)?) {
        return Err(Violation::new(
            Promise::SameEverywhere,
            format!("two state machines applied the same commands; {seen}"),
        ));
    }
    if let Some(seen) = difference(&observe(new, steps, true)?) {
        let seen = format!("the second of two state machines restarted from a snapshot; {seen}");
        return Err(Violation::new(Promise::SnapshotIsReplay, seen));
    }
    Ok(())
}

fn observe<M: Machine>(
    new: &dyn Fn() -> M,
    steps: &[Step<M::Command>],
    restarts: bool,
) -> Checked<Vec<Observation>> {
    let mut machine = new();
    let mut seen = Vec::new();
    for (step, index) in steps.iter().zip(1..) {
        let at = Applying::at(LogIndex(index), index * 1_000_000_000);
        let reply = match step {
            Step::Run(command) => require_ok("Machine::apply", machine.apply(&at, command))?,
            Step::RunBy(session, command) => {
                let at = at.by(SessionId(*session));
                require_ok("Machine::apply", machine.apply(&at, command))?
            }
            Step::End(session) => {
                machine.session_ended(&at, SessionId(*session));
                String::new()
            }
            Step::Restart => {
                if restarts {
                    let data = require_ok("Machine::save", machine.save())?;
                    machine = new();
                    require_ok("Machine::load", machine.load(data))?;
                }
                String::new()
            }
        };
        seen.push((reply, machine.look()));
    }
    Ok(seen)
}
