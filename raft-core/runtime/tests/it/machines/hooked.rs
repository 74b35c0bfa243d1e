//! A state machine that runs the code of a test, for example to block.

use raft_runtime::{Applying, Machine};
use serde::{Deserialize, Serialize};

/// Has no state. Its snapshots omit the hooks.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Hooked {
    #[serde(skip)]
    in_apply: Option<Box<dyn Fn() + Send>>,
    #[serde(skip)]
    in_drop: Option<Box<dyn Fn() + Send>>,
}

impl Hooked {
    /// Creates a state machine that calls `hook` for each command.
    pub(crate) fn in_apply(hook: impl Fn() + Send + 'static) -> Self {
        Self { in_apply: Some(Box::new(hook)), in_drop: None }
    }

    /// Creates a state machine that calls `hook` when it is dropped.
    pub(crate) fn in_drop(hook: impl Fn() + Send + 'static) -> Self {
        Self { in_apply: None, in_drop: Some(Box::new(hook)) }
    }
}

impl Machine for Hooked {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, (): ()) {
        if let Some(hook) = &self.in_apply {
            hook();
        }
    }

    fn query(&self, (): ()) {}
}

impl Drop for Hooked {
    fn drop(&mut self) {
        if let Some(hook) = &self.in_drop {
            hook();
        }
    }
}
