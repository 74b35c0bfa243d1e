//! Messages between nodes of the Raft library under test. Each has a body that is opaque to the
//! simulator, and a label: a summary (kind, term, indexes) that the invariant checks read.

use core::{any::Any, fmt};
use std::rc::Rc;

use raft_core::Term;

use super::Snapshot;
use crate::{
    digest::Digest,
    process::{MessageKind, MessageLabel},
};

/// The body of a [`Message`], implemented for every `'static` type that implements `Debug`.
///
/// The `Debug` output is hashed into the digest of the run, so it must be deterministic and show
/// the whole message.
pub trait Body: Any + fmt::Debug {}

impl<T: Any + fmt::Debug> Body for T {}

/// A message between hosted cores. Clones share the body.
#[derive(Clone, Debug)]
pub struct Message {
    /// A description of the message in Raft terms, which the oracles check.
    pub label: MessageLabel,
    body: Rc<dyn Body>,
    /// The read confirmation round that the host attaches to the message.
    #[doc(hidden)]
    pub round: u64,
}

impl Message {
    /// Creates a message from the library's own `body` and a `label`, which summarises the body for
    /// the simulator's invariant checks.
    #[must_use]
    pub fn new(label: MessageLabel, body: impl Body) -> Self {
        Self { label, body: Rc::new(body), round: 0 }
    }

    /// Creates the message that carries a snapshot from one host to another.
    pub(super) fn snapshot(term: Term, snapshot: Snapshot) -> Self {
        Self::new(MessageLabel::plain(MessageKind::SNAPSHOT, term), snapshot)
    }

    /// Returns the body, or `None` if it is not of type `T`.
    #[must_use]
    pub fn body<T: 'static>(&self) -> Option<&T> {
        let body: &dyn Any = &*self.body;
        body.downcast_ref()
    }

    pub(super) fn digest(&self, digest: &mut Digest) {
        struct Text<'a>(&'a mut Digest);

        impl fmt::Write for Text<'_> {
            fn write_str(&mut self, text: &str) -> fmt::Result {
                self.0.bytes(text.as_bytes());
                Ok(())
            }
        }

        digest.word(self.round);
        // Hashing cannot fail. If the body's `Debug` implementation fails, its partial output is
        // used.
        let _ = fmt::write(&mut Text(digest), format_args!("{:?}", self.body));
    }
}
