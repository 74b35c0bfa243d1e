//! The boundary around the application's code.
//!
//! Every call into a state machine or into the serde implementations of its types passes through
//! [`contain`], so that a panic fails one request or one replica, and never the process.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind},
};

use raft_core::{client::Never, rsm::Boundary};

/// The boundary for the callbacks that the core makes on the engine's thread.
pub(crate) const FOR_CORE: Boundary = Boundary(|call| _ = contain(call));

/// The message of a panic that was caught.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Panic(pub(crate) String);

/// Runs `call`, and returns its panic as an error.
pub(crate) fn contain<T>(call: impl FnOnce() -> T) -> Result<T, Panic> {
    catch_unwind(AssertUnwindSafe(call)).map_err(Panic::of)
}

impl Panic {
    fn of(payload: Box<dyn Any + Send>) -> Self {
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| payload.downcast_ref::<&str>().copied());
        Self(message.unwrap_or("no message").into())
    }
}

impl From<Panic> for Never {
    fn from(panic: Panic) -> Self {
        Self::MachineFailed(format!("it panicked: {panic}"))
    }
}
