//! A total, with a command or query for each behaviour of a state machine that the tests need.

use std::collections::BTreeSet;

use raft_core::rsm::HostFailure;
use raft_runtime::{Applying, Handle, Machine, Replicated, Scope, SessionId};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Command {
    Add(u64),
    /// Counts the session as present until it ends.
    Enter,
    /// Resets the total after this many milliseconds.
    ResetIn(u64),
    Ignore(String),
    /// Replies with the group's version instead of the total.
    Version,
    /// Like [`Command::Version`], but needs application version 2.
    ReportVersion,
    Panic,
    PanicInNeeds,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) enum Query {
    Total,
    Present,
    /// Counts the sessions whose end the state machine has seen.
    Ended,
    Fail,
    Panic,
    PanicInScope,
}

/// The first version of the account, which most tests use.
pub(crate) type Ledger = Account<1>;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Account<const VERSION: u32 = 2> {
    total: u64,
    present: BTreeSet<SessionId>,
    ended: u64,
    reset_at_ns: Option<u64>,
}

impl<const VERSION: u32> Machine for Account<VERSION> {
    type Command = Command;
    type Reply = u64;
    type Query = Query;
    type Answer = u64;

    const VERSION: u32 = VERSION;

    fn apply(&mut self, at: &Applying, command: Command) -> u64 {
        match command {
            Command::Add(amount) => self.total += amount,
            Command::Enter => self.present.extend(at.session),
            Command::ResetIn(ms) => self.reset_at_ns = Some(at.now_ns + ms * 1_000_000),
            Command::Ignore(_) | Command::PanicInNeeds => {}
            Command::Version | Command::ReportVersion => return at.version.into(),
            Command::Panic => panic!("this panic is part of the test"),
        }
        self.total
    }

    fn query(&self, query: Query) -> u64 {
        match query {
            Query::Total | Query::Fail | Query::PanicInScope => self.total,
            Query::Present => self.present.len() as u64,
            Query::Ended => self.ended,
            Query::Panic => panic!("this panic is part of the test"),
        }
    }

    fn try_query(&self, query: Query) -> Result<u64, HostFailure> {
        match query {
            Query::Fail => Err(HostFailure("no such row".into())),
            query => Ok(self.query(query)),
        }
    }

    fn session_ended(&mut self, _: &Applying, session: SessionId) {
        self.present.remove(&session);
        self.ended += 1;
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.reset_at_ns
    }

    fn replicated_tick(&mut self, _: &Applying) {
        self.total = 0;
        self.reset_at_ns = None;
    }

    fn needs(command: &Command) -> u32 {
        match command {
            Command::ReportVersion => 2,
            Command::PanicInNeeds => panic!("this panic is part of the test"),
            _ => 1,
        }
    }

    fn scope(query: &Query) -> Scope {
        assert!(*query != Query::PanicInScope, "this panic is part of the test");
        Scope::Everything
    }
}

/// Adds `amount`, and returns the new total.
#[track_caller]
pub(crate) fn add<M>(handle: &Handle<M>, amount: u64) -> u64
where
    M: Replicated<Command = Command, Reply = u64>,
{
    handle.write(Command::Add(amount)).wait().unwrap()
}
