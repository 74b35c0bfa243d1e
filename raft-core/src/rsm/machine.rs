//! The trait that an application's state machine implements.

use alloc::{string::String, vec::Vec};
use core::{cell::RefCell, fmt};

use bytes::Bytes;

use super::{
    encoding::Encoding,
    watch::{Cause, Scope},
};
use crate::types::{LogIndex, Term};

/// A deterministic state machine. Every replica applies the same commands to it in the same order.
///
/// The effect of `apply` must depend only on the state, the command and [`Applying`]. It must not
/// read a clock, use randomness or iterate over a hash map. Report an invalid command through the
/// reply instead of panicking. Only the four associated types, `apply` and `query` are required.
///
/// # Examples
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
/// assert_eq!(total.apply(&Applying::default(), 3), 3); // a state machine can be tested on its own
/// ```
pub trait Machine {
    /// A request that may change the state.
    type Command;
    /// The result of a command.
    type Reply;
    /// A read-only request.
    type Query;
    /// The result of a query.
    type Answer;

    /// The application version that this code implements.
    ///
    /// A version names the types and the behaviour, so increase it whenever either changes. An existing
    /// group keeps its version until [`Replica::raise_version`] is called.
    ///
    /// [`Replica::raise_version`]: super::Replica::raise_version
    const VERSION: u32 = 1;

    /// How serde encodes this state machine's types. By default, a new group uses CBOR.
    ///
    /// A group that stores postcard can change only to [`Encoding::CborSince`]. If the state machine
    /// implements [`Format`](super::Format) itself, this applies only to the requests and results on
    /// the network.
    const ENCODING: Encoding = Encoding::Auto;

    /// Executes a committed command and returns its result. Every replica must compute the same
    /// state and reply.
    fn apply(&mut self, at: &Applying, command: Self::Command) -> Self::Reply;

    /// Evaluates a query against the current state. It runs only on the replica that serves the
    /// read.
    fn query(&self, query: Self::Query) -> Self::Answer;

    /// Returns the application version that the group must have reached before this command is
    /// accepted.
    fn needs(_command: &Self::Command) -> u32 {
        1
    }

    /// Executes a committed command, for a state machine that depends on external resources such as
    /// its own disk. The default calls `apply`.
    ///
    /// # Errors
    /// Return a [`HostFailure`] only if the environment fails, never because of the command's
    /// content. This replica's state machine then stops, and the node must be restarted.
    fn try_apply(
        &mut self,
        at: &Applying,
        command: Self::Command,
    ) -> Result<Self::Reply, HostFailure> {
        Ok(self.apply(at, command))
    }

    /// Evaluates a query, for a state machine that depends on external resources. The default calls
    /// `query`.
    ///
    /// # Errors
    /// Return a [`HostFailure`] if the query cannot be evaluated. The read fails with it, and the
    /// state machine continues.
    fn try_query(&self, query: Self::Query) -> Result<Self::Answer, HostFailure> {
        Ok(self.query(query))
    }

    /// Called when a session ends, so that the state machine can release what the session owned,
    /// such as locks.
    fn session_ended(&mut self, at: &Applying, _session: SessionId) {
        at.unchanged();
    }

    /// Whether `command` may acquire something that [`Machine::session_ended`] releases, such as a
    /// lock or an ephemeral key. The default is `true`.
    ///
    /// [`BlockingClient`](crate::client::BlockingClient) replaces an expired session without
    /// reporting an error if this was `false` for all of the session's commands.
    fn binds_to_session(_command: &Self::Command) -> bool {
        true
    }

    /// Returns the replicated time ([`Applying::now_ns`]) at which [`Machine::replicated_tick`]
    /// should next run, for example when the first lease expires. The default, `None`, means never.
    ///
    /// The result must depend only on the state. It is computed for every entry, so keep it cheap.
    fn replicated_deadline_ns(&self) -> Option<u64> {
        None
    }

    /// Does the work that is due at `at.now_ns`, and moves or clears the deadline. It must be
    /// deterministic, and it fires watches, like `apply`.
    ///
    /// Every replica calls it at the first entry whose time has reached
    /// [`Machine::replicated_deadline_ns`], after sessions have expired and before the entry's
    /// command. In an idle group the leader appends an entry for this, at most one per millisecond.
    /// If the call advances the deadline to a time that has also passed, it is repeated, up to
    /// 1,024 times per entry. If it does not advance the deadline, it is repeated at each later
    /// entry, and an idle group appends one entry per second.
    ///
    /// If it panics, [skip](super::Replica::skip_entry) the entry. A second skip is needed if that
    /// entry also had a command or ended a session. The tick then stays off until a command changes
    /// the deadline or [`Replica::raise_version`](super::Replica::raise_version) is called.
    fn replicated_tick(&mut self, _at: &Applying) {}

    /// Returns the first [`Machine::VERSION`] that needs the date and the time of day.
    /// [`Machine::calendar_tick`] runs only once the group has reached that version, and never with the
    /// default, `None`. Only `raft-runtime` supplies that time.
    fn calendar_since(&self) -> Option<u32> {
        None
    }

    /// Receives the calendar time, in milliseconds since 1970, and does the work that is due by then. Store
    /// the time in the state if commands or queries need it. The method must be deterministic, and it
    /// fires watches, like `apply`.
    ///
    /// The time is the latest that the clocks of a majority of the voters have reached, and is higher at
    /// each call. The method runs before a command if the time has advanced by 10 ms, at
    /// [`Machine::calendar_deadline_ms`], and otherwise every 10 seconds.
    ///
    /// If it panics, [skip](super::Replica::skip_entry) the entry. The tick then stays off until a command
    /// changes the deadline or [`Replica::raise_version`](super::Replica::raise_version) is called.
    fn calendar_tick(&mut self, _at: &Applying, _unix_ms: u64) {}

    /// Returns the calendar time at which [`Machine::calendar_tick`] should run at the latest. If the tick
    /// leaves a deadline as it was although it has passed, the tick is repeated each second.
    ///
    /// The result must depend only on the state. It is computed for every entry, so keep it cheap.
    fn calendar_deadline_ms(&self) -> Option<u64> {
        None
    }

    /// Whether `command` can only shrink the state, as a deletion does. The default is `false`.
    ///
    /// A server that is [out of space](crate::client::RequestHandler::set_out_of_space) accepts
    /// only such commands. `raft-runtime` also tries other commands on a copy of a state that it
    /// encodes itself, and accepts those that shrink the copy. Implement this method if the state is
    /// large, or has its own [`Format`](super::Format).
    fn command_frees_space(_command: &Self::Command) -> bool {
        false
    }

    /// Returns the keys on which the result of `query` depends, which determines when a watch on it
    /// fires. With the default, any command that changes anything fires the watch.
    fn scope(_query: &Self::Query) -> Scope {
        Scope::Everything
    }

    /// Decodes a state that was serialized by an older [`Machine::VERSION`] in a different format.
    /// Return `None` to use the current decoder.
    fn from_older(_version: u32, _state: &[u8]) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// Serializes the state in the format of the older [`Machine::VERSION`] given, if possible.
    ///
    /// Snapshots use this while the group is still at that version, so that nodes with the old code
    /// can read them and the upgrade can be rolled back. With `None`, snapshots use the current
    /// format, which older code rejects.
    fn to_older(&self, _version: u32) -> Option<Vec<u8>> {
        None
    }
}

/// The context of the command being applied. Apart from the state and the command, it is the only
/// input that `apply` may use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applying {
    /// The index of this call, which is higher for each later command, tick and end of a session. It
    /// serves as a unique id or as a fencing token.
    ///
    /// It is the log index of the entry, unless an earlier call has taken that, because one entry can
    /// cause several calls. It is then the next unused number.
    pub index: LogIndex,
    /// The log index of the entry.
    #[doc(hidden)]
    pub entry: LogIndex,
    /// The term of the command's entry.
    pub term: Term,
    /// The replicated time in nanoseconds: how long the group has had a working leader. It never
    /// decreases, and does not advance during outages.
    pub now_ns: u64,
    /// The group's current application version.
    pub version: u32,
    /// The session that submitted the command, if any. A plain write of the runtime has none, because
    /// only an explicit session can own data.
    pub session: Option<SessionId>,
    pub(super) touched: RefCell<ChangedKeys>,
    /// The encoded events that the feed has not received yet, each with the index of its call.
    pub(super) emitted: RefCell<Vec<(LogIndex, Bytes)>>,
}

/// The keys that the state machine has reported as changed by the current entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum ChangedKeys {
    /// No watches are registered on this replica, so changes are not recorded.
    #[default]
    Unwatched,
    /// The state machine has reported nothing, so any key may have changed.
    Unspecified,
    /// Exactly these keys have changed.
    Keys(Vec<(Bytes, Cause)>),
}

impl ChangedKeys {
    pub(super) fn take(&mut self) -> Self {
        core::mem::take(self)
    }
}

impl Applying {
    /// Creates a context with the given log index and replicated time, for unit tests of a state
    /// machine.
    #[must_use]
    pub fn at(index: LogIndex, now_ns: u64) -> Self {
        Self { index, entry: index, now_ns, version: 1, ..Self::default() }
    }

    /// Sets the session that submitted the command, for unit tests of a state machine.
    #[must_use]
    pub fn by(self, session: SessionId) -> Self {
        Self { session: Some(session), ..self }
    }

    /// Reports that the command wrote `key`, which fires the watches on that key.
    ///
    /// If a command reports no keys, every watch fires. A command that reports any key must report
    /// all that it changes. Use [`Applying::unchanged`] if it changed none.
    pub fn wrote(&self, key: &Bytes) {
        self.touch(key, Cause::Written);
    }

    /// Reports that the command removed `key`, which fires the watches on that key.
    pub fn removed(&self, key: &Bytes) {
        self.touch(key, Cause::Removed);
    }

    /// Reports that the command changed nothing apart from any keys that it has reported, so that
    /// other watches do not fire.
    pub fn unchanged(&self) {
        let mut touched = self.touched.borrow_mut();
        if *touched == ChangedKeys::Unspecified {
            *touched = ChangedKeys::Keys(Vec::new());
        }
    }

    /// Adds an encoded event to the group's feed. It is public only for `raft-runtime`.
    #[doc(hidden)]
    pub fn emit_encoded(&self, event: Bytes) {
        self.emitted.borrow_mut().push((self.index, event));
    }

    /// Takes back the events that this call has emitted.
    #[doc(hidden)]
    pub fn take_emitted(&self) -> Vec<Bytes> {
        let mut emitted = self.emitted.borrow_mut();
        emitted.extract_if(.., |(index, _)| *index == self.index).map(|(_, event)| event).collect()
    }

    fn touch(&self, key: &Bytes, cause: Cause) {
        match &mut *self.touched.borrow_mut() {
            ChangedKeys::Unwatched => {}
            ChangedKeys::Keys(keys) => keys.push((key.clone(), cause)),
            touched @ ChangedKeys::Unspecified => {
                *touched = ChangedKeys::Keys(alloc::vec![(key.clone(), cause)]);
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

/// A description of a failure in the state machine's environment, such as a full disk or a lost
/// connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostFailure(pub String);

impl fmt::Display for HostFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for HostFailure {}
