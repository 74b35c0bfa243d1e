//! Checks that a restart and a snapshot reproduce the state.
//!
//! Some changes leave no trace in the types: a field gets another default, or `apply` gives an old
//! command another effect. They show only in the state. A version names its behaviour, so a server that
//! reaches other values than the same version has recorded must not serve them.

use bytes::Bytes;
use raft_core::{
    LogIndex,
    rsm::{FieldDigests, Format, MachineHalf},
};
use serde::{Deserialize, Serialize};

use super::comparison::RELOADS;
use crate::{Error, Result, boundary::contain, schema::Schema};

/// The most fields that an error names.
const NAMED_FIELDS_MAX: usize = 8;

/// Returns the encoded [`FinalState`] of a replica that has ended, if it has one. It reads the whole
/// state, so it must run outside the engine.
pub(in crate::engine) type FinalStateJob = Box<dyn FnOnce() -> Option<Bytes> + Send>;

/// The state of a replica at its last clean stop, or at a later time if it is the only member.
/// New fields may only be appended.
#[derive(Serialize, Deserialize)]
pub(super) struct FinalState {
    pub(super) index: LogIndex,
    fields: FieldDigests,
    /// The application version of the code.
    version: u32,
}

impl FinalState {
    /// Describes the current state of `machine`, unless it has failed, has applied nothing or does
    /// not use serde.
    pub(super) fn of<F: Format>(machine: &MachineHalf<F>) -> Option<Self> {
        if machine.stopped().is_some() || machine.applied() == LogIndex::ZERO {
            return None;
        }
        let fields = contain(|| machine.machine().field_digests()).ok()??;
        Some(Self { index: machine.applied(), fields, version: F::VERSION })
    }

    pub(super) fn encode(&self) -> Bytes {
        postcard::to_vec(self).unwrap_or_default().into()
    }

    /// Returns the recorded state if the version of `F` has recorded it. The records of release 0.2.0
    /// name no version.
    pub(super) fn decode<F: Format>(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes::<Self>(bytes).ok().filter(|state| state.version == F::VERSION)
    }

    /// Fails if `machine` is at the same entry, and has other values.
    pub(super) fn check<F: Format>(&self, machine: &MachineHalf<F>) -> Result<()> {
        if machine.applied() != self.index {
            return Ok(());
        }
        let Some(current) = Self::of(machine) else { return Ok(()) };

        let subject = format!("the state at entry {}", self.index);
        check_fields(machine.machine(), self.fields.changed_in(&current.fields), &subject)
    }
}

/// Fails if `machine` has misread the snapshot that it has just loaded.
pub(in crate::engine) fn check_loaded<F: Format>(
    machine: &MachineHalf<F>,
    schema: &Schema,
) -> Result<()> {
    let Some(snapshot) = machine.provenance() else { return Ok(()) };
    if let Some(conflict) = schema.snapshot_conflict(snapshot, None) {
        return Err(Error::Halted(format!(
            "the state machine would misread a snapshot: {conflict}"
        )));
    }
    check_types(machine, schema)?;

    // Before the rules, a program could change its behaviour without a new version.
    if snapshot.adopted.is_none() || snapshot.written_by != F::VERSION {
        return Ok(());
    }
    check_fields(machine.machine(), snapshot.changed_fields.clone(), "the state from the snapshot")
}

/// Fails if the group has recorded other types for the version of this code.
pub(super) fn check_types<F: Format>(machine: &MachineHalf<F>, schema: &Schema) -> Result<()> {
    match machine.recorded_types().and_then(|record| schema.record_conflict(record)) {
        Some(conflict) => Err(Error::Halted(format!("in this cluster, {conflict}"))),
        None => Ok(()),
    }
}

/// Fails if any of the `changed` fields of `machine` has really changed.
fn check_fields<F: Format>(machine: &F, mut changed: Vec<String>, subject: &str) -> Result<()> {
    if !changed.is_empty() {
        // A state that cannot be reloaded gives no excuse for the difference.
        let _ = contain(|| keep_reproducible(machine, &mut changed));
    }
    if changed.is_empty() {
        return Ok(());
    }
    Err(changed_fields(&changed, subject, F::VERSION))
}

fn changed_fields(changed: &[String], subject: &str, version: u32) -> Error {
    let describe = |path: &String| match path.as_str() {
        "" => "the values outside named fields".into(),
        path => format!("`{}`", path.escape_debug()),
    };
    let names: Vec<String> = changed.iter().take(NAMED_FIELDS_MAX).map(describe).collect();
    Error::Halted(format!(
        "{subject} differs from the one that version {version} has recorded, in {}. This code reads the stored \
         data differently, `apply` gives old commands another effect, or `apply` is not deterministic. \
         Run the previous release, or raise `Machine::VERSION` and keep the old effect while \
         `Applying::version` is below it",
        names.join(", ")
    ))
}

/// Removes the fields whose digests do not survive a reload, such as a hash table that is written as a
/// list. Returns `None` if the state cannot be reloaded.
fn keep_reproducible<F: Format>(machine: &F, fields: &mut Vec<String>) -> Option<()> {
    let digests = machine.field_digests()?;
    let state = machine.encode_copy()?;

    for _ in 0..RELOADS {
        let unstable = digests.changed_in(&F::decode_copy(&state)?.field_digests()?);
        fields.retain(|field| !unstable.contains(field));
        if fields.is_empty() {
            break;
        }
    }
    Some(())
}
