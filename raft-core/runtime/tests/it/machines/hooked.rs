//! A state machine that runs the code of a test, for example to block.

use raft_runtime::{Applying, Machine};
use serde::{Deserialize, Serialize, Serializer, ser::SerializeStruct};

/// Has no state. Its snapshots omit the hooks.
#[derive(Default, Deserialize)]
pub(crate) struct Hooked {
    #[serde(skip)]
    in_apply: Option<Box<dyn Fn() + Send>>,
    #[serde(skip)]
    in_drop: Option<Box<dyn Fn() + Send>>,
    #[serde(skip)]
    in_serialize: Option<Box<dyn Fn() + Send>>,
}

impl Hooked {
    /// Creates a state machine that calls `hook` for each command.
    pub(crate) fn in_apply(hook: impl Fn() + Send + 'static) -> Self {
        Self { in_apply: Some(Box::new(hook)), in_drop: None, in_serialize: None }
    }

    /// Creates a state machine that calls `hook` when it is dropped.
    pub(crate) fn in_drop(hook: impl Fn() + Send + 'static) -> Self {
        Self { in_apply: None, in_drop: Some(Box::new(hook)), in_serialize: None }
    }

    /// Creates a state machine that calls `hook` when it is serialized, as it is while a replica opens.
    pub(crate) fn in_serialize(hook: impl Fn() + Send + 'static) -> Self {
        Self { in_apply: None, in_drop: None, in_serialize: Some(Box::new(hook)) }
    }
}

impl Serialize for Hooked {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if let Some(hook) = &self.in_serialize {
            hook();
        }
        to.serialize_struct("Hooked", 0)?.end()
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
