//! Rejecting a state machine that would skip or misread the data that another one has stored.
//!
//! Each start records the state machine's types. They must stay the same until its version changes. A new
//! version may change them in many harmless ways, which only cause a closer look at the stored data.

use std::{any::type_name, collections::BTreeMap};

use bytes::Bytes;
use raft_core::{
    Entries, GroupId, LogIndex,
    chunk::SnapshotDigest,
    driver::Journal,
    rsm::{Format, LogSurvey, Provenance, StateDigest, serde_format::Shape, starts_with_cbor},
};
use serde::{Deserialize, Serialize};

use super::{Storage, StoreError, dir::PIECE_BYTES};
use crate::{
    boundary::contain,
    schema::{self, GroupEncoding, Schema},
};

/// The number of other application versions whose types are remembered.
const OTHER_STATES_MAX: usize = 4;

const DECODE_COMMANDS: &str = "New code must still decode every old command. With CBOR, give a new \
                               field `#[serde(default)]`, keep an old name as an `alias`, and do \
                               not narrow a type. If a later release wrote the command, run that \
                               release";
const KEEP_INITIAL_STATE: &str = "the state machine was given another initial state than before, and \
                                  the log starts from that state. Keep the initial state, and make \
                                  the change with a command";

/// A digest of the name and the application version of a state machine's type, or 0 if unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MachineType(u64);

impl MachineType {
    fn of<F: Format>() -> Self {
        let name = format!("{} {}", type_name::<F>(), F::VERSION);
        // With the highest bit set, the encoded length does not depend on the compiler's names.
        Self(SnapshotDigest::of(name.as_bytes()) | 1 << 63)
    }
}

/// The recorded types of the state machine that has last run a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecordedTypes {
    pub(crate) machine: MachineType,
    /// An encoded [`History`], or nothing if an earlier release has written the record.
    pub(crate) history: Bytes,
}

#[derive(Serialize, Deserialize)]
struct History {
    /// The shapes of the state at other application versions, whose snapshots may still exist.
    other_states: BTreeMap<u32, Shape>,
    /// The digest of the state before the first command, if it is known.
    initial: Option<u64>,
    schema: Schema,
    /// The schemas of the other versions that have run the replica since release 0.3.0.
    other_schemas: BTreeMap<u32, Schema>,
}

/// The data that a state machine is about to take over.
pub(crate) struct StoredData<'a, R> {
    pub(crate) dir: String,
    pub(crate) journal: &'a Journal,
    /// How the state machine has loaded the snapshot, if that has data.
    pub(crate) snapshot: Option<&'a Provenance>,
    /// The group's application version in that snapshot.
    pub(crate) version: u32,
    /// The result of [`initial_digest`].
    pub(crate) initial: Option<u64>,
    /// Returns the next intact entries from an index.
    pub(crate) read: R,
}

impl RecordedTypes {
    /// Fails if the replica in `dir` has been run with other types under the version of `schema`.
    pub(crate) fn check_version(&self, schema: &Schema, dir: &str) -> Result<(), StoreError> {
        let Some(history) = schema::decode::<History>(&self.history) else { return Ok(()) };
        let recorded = history.other_schemas.get(&schema.version).unwrap_or(&history.schema);

        match schema.version_conflict(recorded) {
            Some(cause) => Err(StoreError::OtherTypes { dir: dir.into(), cause }),
            None => Ok(()),
        }
    }

    /// Checks that `F`, which has `schema`, may take over `data`, and returns the record that replaces this one.
    pub(crate) fn succeed<F: Format>(
        &self,
        schema: &Schema,
        data: &mut StoredData<'_, impl FnMut(GroupId, LogIndex) -> Result<Entries, StoreError>>,
    ) -> Result<Self, StoreError> {
        let machine = MachineType::of::<F>();
        let history: Option<History> = schema::decode(&self.history);

        if let Some(snapshot) = data.snapshot {
            let recorded =
                history.as_ref().and_then(|history| history.state_at(snapshot.written_by));
            if let Some(conflict) = schema.snapshot_conflict(snapshot, recorded) {
                return Err(data.other_types(conflict));
            }
        }
        let is_unchanged =
            |history: &History| history.schema == *schema && history.initial == data.initial;
        if machine == self.machine && history.as_ref().is_some_and(is_unchanged) {
            return Ok(self.clone());
        }

        let recorded = history.as_ref().map(|history| &history.schema);
        let recorded = recorded.filter(|old| old.logs_with_serde && schema.logs_with_serde);
        if let Some(conflict) = recorded
            .zip(data.snapshot)
            .and_then(|(old, snapshot)| schema.state_conflict(old, snapshot))
        {
            return Err(data.other_types(conflict));
        }

        let has_only_cbor = data.has_only_cbor()?;
        let conflict = recorded.filter(|_| !has_only_cbor).and_then(|old| schema.log_conflict(old));
        let is_same_machine = machine == self.machine || recorded.is_some() && conflict.is_none();
        data.check_log::<F>(schema, is_same_machine, conflict)?;
        if let Some(history) = &history {
            data.check_initial_state::<F>(history, schema)?;
        }
        // A server that its peers have rejected has no data, and must be able to start with other types.
        let has_data = data.journal.log().snapshot().is_some();
        if has_data {
            self.check_version(schema, &data.dir)?;
        }

        Ok(Self { machine, history: History::after(history, schema, data.initial).encode() })
    }
}

impl History {
    fn after(earlier: Option<Self>, schema: &Schema, initial: Option<u64>) -> Self {
        let mut other_states = BTreeMap::new();
        let mut other_schemas = BTreeMap::new();
        if let Some(earlier) = earlier {
            other_states = earlier.other_states;
            other_schemas = earlier.other_schemas;
            other_states.insert(earlier.schema.version, earlier.schema.state.clone());
            other_schemas.insert(earlier.schema.version, earlier.schema);
        }

        other_states.remove(&schema.version);
        while other_states.len() > OTHER_STATES_MAX {
            other_states.pop_first();
        }
        other_schemas.retain(|version, _| other_states.contains_key(version));
        Self { other_states, initial, schema: schema.clone(), other_schemas }
    }

    fn encode(&self) -> Bytes {
        postcard::to_vec(self).unwrap_or_default().into()
    }

    /// Returns the shape that the state has had at application `version`, if it is known.
    fn state_at(&self, version: u32) -> Option<&Shape> {
        if version == self.schema.version {
            return Some(&self.schema.state);
        }
        self.other_states.get(&version)
    }
}

/// Returns the digest of a state machine that has not run yet, if serde encodes its state. Equal shapes
/// do not prove equal types if a part of the state describes itself, so such a state has no digest.
pub(crate) fn initial_digest<F: Format>(schema: &Schema, machine: &F) -> Option<u64> {
    if !schema.has_serde_state() || schema.state.needs_names() {
        return None;
    }
    match contain(|| machine.state_digest()) {
        Ok(Ok(StateDigest::Value(digest))) => Some(digest),
        _ => None,
    }
}

impl<R: FnMut(GroupId, LogIndex) -> Result<Entries, StoreError>> StoredData<'_, R> {
    fn other_types(&self, cause: String) -> StoreError {
        StoreError::OtherTypes { dir: self.dir.clone(), cause }
    }

    /// Returns whether the snapshot or the first entries state that the group has only ever used CBOR.
    pub(crate) fn has_only_cbor(&mut self) -> Result<bool, StoreError> {
        if let Some(adopted) = self.snapshot.and_then(|snapshot| snapshot.adopted) {
            return Ok(adopted.has_only_cbor);
        }

        let log = self.journal.log();
        if log.first() > log.last().index {
            return Ok(false);
        }
        let entries = (self.read)(log.hard_state().group, log.first())?;
        Ok(entries.first() == Some(log.first()) && starts_with_cbor(&entries))
    }

    /// Fails if the commands in the log would be applied to another state than before.
    fn check_initial_state<F: Format>(
        &mut self,
        history: &History,
        schema: &Schema,
    ) -> Result<(), StoreError> {
        let is_comparable = self.snapshot.is_none() && history.schema.state == schema.state;
        let has_changed = history.initial.zip(self.initial).is_some_and(|(old, new)| old != new);

        if is_comparable
            && has_changed
            && self.survey::<F>(self.journal.log().first())?.has_commands
        {
            return Err(self.other_types(KEEP_INITIAL_STATE.into()));
        }
        Ok(())
    }

    /// Fails if `F` cannot decode a command that it has to apply, or would misread any because of
    /// `conflict`. With `is_same_machine`, an undecodable command counts only if `F` would stop at it.
    fn check_log<F: Format>(
        &mut self,
        schema: &Schema,
        is_same_machine: bool,
        conflict: Option<String>,
    ) -> Result<(), StoreError> {
        let log = self.journal.log();
        let applied = log.snapshot().map(|snapshot| snapshot.index()).unwrap_or_default();

        // An earlier release may have logged commands that its own state machine could not decode.
        let survey = self.survey::<F>(applied.next())?;
        let undecodable =
            if is_same_machine { survey.first_of_other_code } else { survey.first_undecodable };
        if let Some(index) = undecodable {
            let advice = conflict.unwrap_or_else(|| DECODE_COMMANDS.into());
            let machine = type_name::<F>();
            return Err(StoreError::OtherMachine { dir: self.dir.clone(), machine, index, advice });
        }

        // Other members may have postcard that this log lacks, and a peer that lags may be sent the
        // entries before the snapshot.
        let Some(conflict) = conflict else { return Ok(()) };
        let members =
            log.snapshot().map_or(log.configuration(), |meta| &meta.configuration).members();
        let expects_postcard = members.len() > 1
            && schema.uses_postcard(GroupEncoding { version: self.version, has_only_cbor: false });

        if expects_postcard || self.survey::<F>(log.first())?.first_in_postcard.is_some() {
            return Err(self.other_types(conflict));
        }
        Ok(())
    }

    fn survey<F: Format>(&mut self, mut next: LogIndex) -> Result<LogSurvey, StoreError> {
        let log = self.journal.log();
        let mut failure = None;
        let entries = std::iter::from_fn(|| {
            if next > log.last().index {
                return None;
            }
            let entries = match (self.read)(log.hard_state().group, next) {
                Ok(entries) => entries,
                Err(error) => {
                    failure = Some(error);
                    return None;
                }
            };
            next = entries.last()?.index.next();
            Some(entries)
        });

        // A command that panics stops the state machine when it is applied, and can be skipped then.
        let survey = contain(|| LogSurvey::of::<F>(entries)).unwrap_or_default();
        failure.map_or(Ok(survey), Err)
    }
}

impl Storage {
    /// Returns the next entries of `group` from `first`.
    pub(crate) fn read_from(
        &mut self,
        group: GroupId,
        first: LogIndex,
    ) -> Result<Entries, StoreError> {
        self.store()?.read(group, first, LogIndex(u64::MAX), PIECE_BYTES)
    }
}
