//! Model-independent access to the operations of a history file.
//!
//! The code that pairs events, checks them and reports violations is large. It refers to operations
//! only by their index in the history, so that it is compiled once for all models. The traits in
//! this module give it the model-specific meaning and description of each operation, which takes
//! only a few lines of code per model.

use super::{
    codec::Codec,
    datum::Datum,
    events::{Event, History, Kind},
};
use crate::{
    erased::{BoundModel, Erased, Op, State},
    history::Operation,
    model::Model,
};

/// A sink that builds a typed history as the events of a file are read.
pub(super) trait Record {
    /// Appends a new operation with id `op`, which `event` invokes at `time`.
    fn invoke(&mut self, event: &Event, op: u64, time: u64) -> Result<(), String>;

    /// Records that `event` completes the operation at index `at`. Returns whether the operation
    /// now has a reply.
    fn complete(&mut self, at: usize, event: &Event, time: u64) -> Result<bool, String>;

    /// Removes each operation whose entry in `kept` is `false`.
    fn retain(&mut self, kept: &[bool]);
}

/// A history under construction, in the call and reply types of one model.
pub(super) struct Recorder<'c, C: Codec> {
    codec: &'c mut C,
    pub(super) history: History<C::Model>,
}

impl<'c, C: Codec> Recorder<'c, C> {
    /// Creates an empty history with capacity for `expected` operations.
    pub(super) fn new(codec: &'c mut C, expected: usize) -> Self {
        Self { codec, history: Vec::with_capacity(expected) }
    }
}

impl<C: Codec> Record for Recorder<'_, C> {
    fn invoke(&mut self, event: &Event, op: u64, time: u64) -> Result<(), String> {
        let call = self.codec.call(&event.f, &event.key, &event.arg)?;
        self.history.push(Operation {
            op,
            client: event.client,
            invoked: time,
            returned: None,
            call,
            reply: None,
            index: event.index,
        });
        Ok(())
    }

    fn complete(&mut self, at: usize, event: &Event, time: u64) -> Result<bool, String> {
        let operation = &mut self.history[at];
        operation.index = event.index.or(operation.index);
        operation.reply = match event.kind {
            Kind::Ok => Some(self.codec.reply(&operation.call, &event.ret)?),
            // A failure that carries an error reveals nothing about the state, so only one without
            // an error can count as a reply.
            Kind::Fail if event.ret == Datum::Nil => self.codec.refusal(&operation.call),
            Kind::Fail | Kind::Info | Kind::Invoke => None,
        };
        operation.returned = operation.reply.is_some().then_some(time);
        Ok(operation.reply.is_some())
    }

    fn retain(&mut self, kept: &[bool]) {
        let mut kept = kept.iter();
        self.history.retain(|_| kept.next().is_none_or(|kept| *kept));
    }
}

/// A history together with its model and codec. Operations are identified by their index in the
/// history.
pub(super) trait DecodedHistory {
    fn model(&self) -> Erased<'_>;
    fn operations(&self) -> Vec<Op>;

    /// Calls [`Codec::key_of`] for the operation at index `at`. The methods up to `takes` likewise
    /// forward to the codec methods of the same name.
    fn key_of(&self, at: usize) -> Datum;
    fn words(&self, at: usize) -> String;
    fn finds(&self, state: &State, at: usize) -> String;
    fn contradiction(&self, state: &State, at: usize) -> String;
    fn begin(&mut self, value: &Datum) -> Result<State, String>;
    fn begun(&self, state: &State) -> Option<Datum>;
    fn puts(&self, at: usize) -> Option<Datum>;
    fn saw(&self, at: usize) -> Option<Datum>;
    fn takes(&self, at: usize) -> Option<Datum>;

    /// Formats the call and reply in the model's own representation, for comparing two parses of a
    /// history.
    fn plain(&self, at: usize) -> String;
}

/// A typed history with the codec and model that interpret it.
pub(super) struct TypedHistory<C: Codec> {
    codec: C,
    bound: BoundModel<C::Model>,
}

impl<C: Codec<Model: Model<State: 'static>>> TypedHistory<C> {
    pub(super) fn new(codec: C, model: C::Model, history: History<C::Model>) -> Self {
        Self { codec, bound: BoundModel::new(model, history) }
    }

    fn at(&self, at: usize) -> &Operation<<C::Model as Model>::Call, <C::Model as Model>::Reply> {
        &self.bound.history()[at]
    }
}

impl<C: Codec<Model: Model<State: 'static>>> DecodedHistory for TypedHistory<C> {
    fn model(&self) -> Erased<'_> {
        self.bound.model()
    }

    fn operations(&self) -> Vec<Op> {
        self.bound.operations()
    }

    fn key_of(&self, at: usize) -> Datum {
        self.codec.key_of(&self.at(at).call)
    }

    fn words(&self, at: usize) -> String {
        let operation = self.at(at);
        self.codec.words(&operation.call, operation.reply.as_ref())
    }

    fn finds(&self, state: &State, at: usize) -> String {
        self.codec.finds(state.get(), &self.at(at).call)
    }

    fn contradiction(&self, state: &State, at: usize) -> String {
        let operation = self.at(at);
        self.codec.contradiction(state.get(), &operation.call, operation.reply.as_ref())
    }

    fn begin(&mut self, value: &Datum) -> Result<State, String> {
        self.codec.begin(value).map(State::of)
    }

    fn begun(&self, state: &State) -> Option<Datum> {
        self.codec.begun(state.get())
    }

    fn puts(&self, at: usize) -> Option<Datum> {
        self.codec.puts(&self.at(at).call)
    }

    fn saw(&self, at: usize) -> Option<Datum> {
        let operation = self.at(at);
        self.codec.saw(&operation.call, operation.reply.as_ref()?)
    }

    fn takes(&self, at: usize) -> Option<Datum> {
        let operation = self.at(at);
        self.codec.takes(&operation.call, operation.reply.as_ref()?)
    }

    fn plain(&self, at: usize) -> String {
        let operation = self.at(at);
        format!("{:?} -> {:?}", operation.call, operation.reply)
    }
}
