//! A replicated counter.

use crate::rsm::{Applying, Encoding, Machine, codec::codec};

/// A state machine that holds one integer. Replicate it as `Plain<Counter>`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Counter {
    /// The current value.
    pub value: i64,
}

codec!(struct Counter { value });

/// A command for a [`Counter`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum CounterCommand {
    /// Adds this amount, saturating at the bounds of `i64`.
    Add(i64),
    /// Sets the counter to this value.
    Set(i64),
}

codec!(enum CounterCommand { 0 Add(amount), 1 Set(value) });

impl Machine for Counter {
    type Command = CounterCommand;
    /// The value of the counter after the command.
    type Reply = i64;
    type Query = ();
    type Answer = i64;

    const ENCODING: Encoding = Encoding::Postcard;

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
