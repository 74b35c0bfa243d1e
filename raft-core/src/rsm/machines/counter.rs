//! One number.

use crate::rsm::{Applying, Machine, codec::codec};

/// A number that commands add to. Replicate it as `Plain<Counter>`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Counter {
    /// It.
    pub value: i64,
}

codec!(struct Counter { value });

/// What changes a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum CounterCommand {
    /// Add this; it stops at the ends of its range.
    Add(i64),
    /// Replace it by this.
    Set(i64),
}

codec!(enum CounterCommand { 0 Add(amount), 1 Set(value) });

impl Machine for Counter {
    type Command = CounterCommand;
    /// Its value after the command.
    type Reply = i64;
    type Query = ();
    type Answer = i64;

    fn apply(&mut self, _: &Applying, command: CounterCommand) -> i64 {
        self.value = match command {
            CounterCommand::Add(amount) => self.value.saturating_add(amount),
            CounterCommand::Set(value) => value,
        };
        self.value
    }

    fn binds_to_session(_: &CounterCommand) -> bool {
        false
    }

    fn query(&self, (): ()) -> i64 {
        self.value
    }
}
