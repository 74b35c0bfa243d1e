//! A state machine that reports how it is called. Several tests share it, because each type compiles
//! the runtime again.

use std::time::Duration;

use raft_runtime::{Applying, Machine, SessionId};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Probe {
    /// The number of commands.
    pub(crate) commands: u64,
    /// The index of each command, tick and end of a session.
    pub(crate) indexes: Vec<u64>,
    /// The deadlines of the ticks, which are all due at the next entry.
    deadlines: Vec<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Command {
    Nothing,
    /// Causes this many ticks.
    Ticks(u64),
    /// Pads the reply with this many bytes.
    Pad(usize),
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) index: u64,
    pub(crate) time: Duration,
    pub(crate) padding: String,
}

impl Machine for Probe {
    type Command = Command;
    type Reply = Reply;
    type Query = ();
    type Answer = Self;

    fn apply(&mut self, at: &Applying, command: Command) -> Reply {
        self.commands += 1;
        self.indexes.push(at.index.0);

        let mut padding = String::new();
        match command {
            Command::Nothing => {}
            Command::Ticks(ticks) => self.deadlines = (0..ticks).rev().collect(),
            Command::Pad(bytes) => padding = "x".repeat(bytes),
        }
        Reply { index: at.index.0, time: Duration::from_nanos(at.now_ns), padding }
    }

    fn query(&self, (): ()) -> Self {
        self.clone()
    }

    fn session_ended(&mut self, at: &Applying, _: SessionId) {
        self.indexes.push(at.index.0);
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.deadlines.last().copied()
    }

    fn replicated_tick(&mut self, at: &Applying) {
        self.indexes.push(at.index.0);
        self.deadlines.pop();
    }
}
