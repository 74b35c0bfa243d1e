//! The sequential state machine against which the replies of a driver are checked.

/// A plain instance of your state machine, without Raft or IO.
///
/// The simulator applies the committed log to it, and compares every reply of the driver with its
/// replies. [`Default`] must return the state with which the group starts.
pub trait Model: Default + 'static {
    /// Returns a command that differs from the command of every other `number`.
    fn command(number: u64) -> Vec<u8>;

    /// Returns at least one query. Together, their answers should reveal the whole state, because the
    /// simulator cannot notice a difference that no answer shows.
    fn queries() -> Vec<Vec<u8>>;

    /// Executes `command`, and returns the reply that its client must get.
    fn apply(&mut self, command: &[u8]) -> Vec<u8>;

    /// Returns the answer to `query`.
    fn query(&self, query: &[u8]) -> Vec<u8>;

    /// Returns the clients' commands in the payload of a log entry. By default, the payload is one
    /// command. Override this if the driver wraps or batches commands, or proposes entries of its own.
    #[must_use]
    fn commands_in(entry: &[u8]) -> Vec<Vec<u8>> {
        vec![entry.to_vec()]
    }
}

/// A [`Model`] whose type is erased, so that the simulator is compiled only once.
pub(crate) trait AnyModel {
    fn command(&self, number: u64) -> Vec<u8>;
    fn queries(&self) -> Vec<Vec<u8>>;
    fn apply(&mut self, command: &[u8]) -> Vec<u8>;
    fn query(&self, query: &[u8]) -> Vec<u8>;
    fn commands_in(&self, entry: &[u8]) -> Vec<Vec<u8>>;
}

impl<M: Model> AnyModel for M {
    fn command(&self, number: u64) -> Vec<u8> {
        <M as Model>::command(number)
    }

    fn queries(&self) -> Vec<Vec<u8>> {
        <M as Model>::queries()
    }

    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        Model::apply(self, command)
    }

    fn query(&self, query: &[u8]) -> Vec<u8> {
        Model::query(self, query)
    }

    fn commands_in(&self, entry: &[u8]) -> Vec<Vec<u8>> {
        <M as Model>::commands_in(entry)
    }
}
