//! A snapshot whose slow parts are left to another thread.

use alloc::{boxed::Box, vec::Vec};

use bytes::Bytes;

use super::{
    checkpoint::Owner,
    encoding::Syntax,
    event::Save,
    format::{Format, FormatError},
    image::{Image, Prefix},
    job::{Job, Task},
    machine_half::MachineHalf,
    state::State,
};
use crate::{Apply, Entries, LogIndex, SnapshotId, SnapshotMeta};

/// Everything that a snapshot contains except for the application's state.
///
/// The driver [encodes](Draft::encode) the state of the replica's own state machine, or that of a
/// [copy](Draft::begin_copy) which has reached the same entry. It then [finishes](Draft::finish) the
/// snapshot on any thread.
pub struct Draft {
    id: SnapshotId,
    meta: SnapshotMeta,
    machine_id: u64,
    owner: Owner,
    /// The group's application version.
    version: u32,
    current: Variant,
    /// The variant for the group's version, if that is older than this code's.
    older: Option<Variant>,
}

/// How the snapshot is written in the format of one application version.
struct Variant {
    prefix: Prefix,
    syntax: Syntax,
}

impl Draft {
    pub(super) fn of<M: Format>(
        state: &State<M>,
        machine_id: u64,
        owner: Owner,
        id: SnapshotId,
        meta: SnapshotMeta,
    ) -> Self {
        let variant = |version| Variant {
            prefix: Prefix::of(state, machine_id, version),
            syntax: state.syntax_at(version),
        };

        let version = state.version;
        let older = (version < M::VERSION).then(|| variant(version));
        Self { id, meta, machine_id, owner, version, current: variant(M::VERSION), older }
    }

    /// Returns the id of the node's request.
    #[must_use]
    pub const fn id(&self) -> SnapshotId {
        self.id
    }

    /// Returns the index of the snapshot's last entry.
    #[must_use]
    pub const fn index(&self) -> LogIndex {
        self.meta.index()
    }

    /// Creates a second state machine from the captured `initial` state. It waits for the data of the
    /// snapshot `base`, unless that has none.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if `initial` cannot be decoded.
    pub fn begin_copy<M: Format>(
        &self,
        initial: Bytes,
        base: &SnapshotMeta,
    ) -> Result<MachineHalf<M>, FormatError> {
        let (machine, _) = M::read_back(M::ENCODING.new_syntax(M::VERSION), initial)?;

        let mut copy = MachineHalf::new(State::new(machine), self.machine_id, self.owner);
        copy.run(Job(Task::Install(Box::new(base.clone()))));
        Ok(copy)
    }

    /// Returns the job that applies those `entries` which this snapshot covers, if there are any.
    #[must_use]
    pub fn replay<M: Format>(&self, entries: Entries) -> Option<Job<M>> {
        let entries = entries.upto(self.index())?;
        Some(Job(Task::Apply(Apply { entries, first_ticket: None, skipped: false })))
    }

    /// Encodes the application's state.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the state cannot be serialized.
    ///
    /// # Panics
    /// Panics unless `machine` has applied exactly the entries that this snapshot covers.
    pub fn encode<M: Format>(&self, machine: &MachineHalf<M>) -> Result<Vec<u8>, FormatError> {
        assert_eq!(machine.applied(), self.index(), "a snapshot has the state at its index");
        machine.machine().encode_state(self.current.syntax)
    }

    /// Reads the encoded `state` back. Returns the snapshot.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if `state` does not decode to the state that was encoded.
    pub fn finish<M: Format>(self, state: Vec<u8>) -> Result<Save<M>, FormatError> {
        let Self { id, meta, version, current, older, .. } = self;
        let (machine, capture) = M::read_back(current.syntax, state.into())?;

        let older = older
            .and_then(|older| Some((older.prefix, machine.capture_older(version, older.syntax)?)));
        let (prefix, capture) = older.unwrap_or((current.prefix, capture));

        let image = Image::new(prefix, &machine, capture);
        Ok(Save { id, meta, image })
    }
}
