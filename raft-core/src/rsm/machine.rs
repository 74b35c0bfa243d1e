//! What an application writes: a machine, typed from command to reply.

use alloc::{string::String, vec::Vec};
use core::{cell::RefCell, fmt};

use bytes::Bytes;

use super::watch::{Cause, Scope};
use crate::types::{LogIndex, Term};

/// A replicated value: every replica applies the same commands in the same order.
///
/// `apply` must be a pure function of the state, the command and [`Applying`]: no clock, no
/// randomness, no iteration over a hash map. Whatever can go wrong with a command is part of its
/// reply. Four types and two functions are all that is needed; the rest has defaults.
///
/// ```
/// use raft_core::rsm::{Applying, Machine};
///
/// #[derive(Default)]
/// struct Total(u64);
///
/// impl Machine for Total {
///     type Command = u64;
///     type Reply = u64;
///     type Query = ();
///     type Answer = u64;
///     fn apply(&mut self, _: &Applying, more: u64) -> u64 {
///         self.0 = self.0.saturating_add(more);
///         self.0
///     }
///     fn query(&self, (): ()) -> u64 {
///         self.0
///     }
/// }
///
/// let mut total = Total::default();
/// assert_eq!(total.apply(&Applying::default(), 3), 3); // a machine can be tested alone
/// ```
pub trait Machine {
    /// What changes the state.
    type Command;
    /// What whoever proposed the command is told.
    type Reply;
    /// What asks about the state.
    type Query;
    /// What whoever asked is told.
    type Answer;

    /// Raise it by one when code that is older could not do the same with a command or a state that
    /// this code writes. A group works at version 1 until [`Replica::raise_version`] is called.
    ///
    /// [`Replica::raise_version`]: super::Replica::raise_version
    const VERSION: u32 = 1;

    /// Executes a command. It was committed, and every replica does the same.
    fn apply(&mut self, at: &Applying, command: Self::Command) -> Self::Reply;

    /// Answers a question. It cannot change the state, so any replica may answer alone.
    fn query(&self, query: Self::Query) -> Self::Answer;

    /// The version that the group must work at before this command may be proposed.
    fn needs(_command: &Self::Command) -> u32 {
        1
    }

    /// The same as `apply`, for a machine that depends on its host, as on a disk of its own.
    ///
    /// # Errors
    /// [`HostFailure`] if the *host* cannot do it, never because of what the command says: the
    /// machine stops here and only here, and the node must be started again.
    fn try_apply(
        &mut self,
        at: &Applying,
        command: Self::Command,
    ) -> Result<Self::Reply, HostFailure> {
        Ok(self.apply(at, command))
    }

    /// A session has ended; whatever lives only as long as its owner goes now.
    fn session_ended(&mut self, _at: &Applying, _session: SessionId) {}

    /// Whether `command` may acquire something that [`Machine::session_ended`] releases, such as a
    /// lock or an ephemeral key. The default is `true`.
    ///
    /// [`BlockingClient`](crate::client::BlockingClient) replaces an expired session without
    /// reporting an error if this was `false` for all of the session's commands.
    fn binds_to_session(_command: &Self::Command) -> bool {
        true
    }

    /// What the answer to `query` depends on, for watches. One that depends on everything is watched by
    /// every command that changes anything.
    fn scope(_query: &Self::Query) -> Scope {
        Scope::Everything
    }

    /// Makes a machine from the state that an older [`Machine::VERSION`] wrote, if it was written
    /// differently then. `None` if it reads like a state of today.
    fn from_older(_version: u32, _state: &[u8]) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// The state as code of this older [`Machine::VERSION`] wrote it, if it can be written so.
    ///
    /// Snapshots are, while the group works at that version: nodes that still run the old code can read
    /// them, and the new code can be taken back. With `None` they are written as this code does it, and
    /// older code refuses them.
    fn to_older(&self, _version: u32) -> Option<Vec<u8>> {
        None
    }
}

/// Where a command stands: the only facts beside the state that `apply` may use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applying {
    /// Index of its entry: unique for ever, and higher for each later one.
    pub index: LogIndex,
    /// Term of its entry.
    pub term: Term,
    /// Replicated time in nanoseconds: how long the group has had a working leader. It never goes
    /// back, and no outage adds to it.
    pub now_ns: u64,
    /// The version that the group works at.
    pub version: u32,
    /// The session that wrote it, if one did.
    pub session: Option<SessionId>,
    pub(super) touched: RefCell<ChangedKeys>,
}

/// What an entry changed, as far as the machine said so.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum ChangedKeys {
    /// Nobody watches here.
    #[default]
    Unwatched,
    /// It said nothing: everything may have changed.
    Unspecified,
    /// These keys.
    Keys(Vec<(Bytes, Cause)>),
}

impl ChangedKeys {
    pub(super) fn take(&mut self) -> Self {
        core::mem::take(self)
    }
}

impl Applying {
    /// A place in a log, for tests of a machine alone.
    #[must_use]
    pub fn at(index: LogIndex, now_ns: u64) -> Self {
        Self { index, now_ns, version: 1, ..Self::default() }
    }

    /// The same for a command of this session.
    #[must_use]
    pub fn by(self, session: SessionId) -> Self {
        Self { session: Some(session), ..self }
    }

    /// Tells that this key was written, for watches. A machine that never tells of keys is taken to
    /// change everything with every command; one that does tells of all, or says `unchanged`.
    pub fn wrote(&self, key: &Bytes) {
        self.touch(key, Cause::Written);
    }

    /// Tells that this key was removed.
    pub fn removed(&self, key: &Bytes) {
        self.touch(key, Cause::Removed);
    }

    /// Tells that the command changed nothing.
    pub fn unchanged(&self) {
        let mut touched = self.touched.borrow_mut();
        if *touched == ChangedKeys::Unspecified {
            *touched = ChangedKeys::Keys(Vec::new());
        }
    }

    fn touch(&self, key: &Bytes, cause: Cause) {
        match &mut *self.touched.borrow_mut() {
            ChangedKeys::Unwatched => {}
            ChangedKeys::Keys(keys) => keys.push((key.clone(), cause)),
            unsaid @ ChangedKeys::Unspecified => {
                *unsaid = ChangedKeys::Keys(alloc::vec![(key.clone(), cause)]);
            }
        }
    }
}

/// Identifies a session within one cluster: the index of the entry that opened it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SessionId(pub u64);

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "session {}", self.0)
    }
}

/// The host of a machine could not do what a command needs: a full disk, a lost connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostFailure(pub String);

impl fmt::Display for HostFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for HostFailure {}
