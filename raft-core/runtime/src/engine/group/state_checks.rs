//! Checks that a restart, a snapshot and a conversion to an older format reproduce the state.
//!
//! Some mistakes leave no trace in the stored bytes: a field gets another default, `from_older`
//! forgets a field, or `apply` gives an old command another effect. They show only in the state. An
//! application may also intend such a change, so a difference causes a warning and no failure.

use bytes::Bytes;
use raft_core::{
    LogIndex,
    rsm::{Encoding, FieldDigests, Format, MachineHalf},
};
use serde::{Deserialize, Serialize};

use crate::boundary::contain;

/// The most fields that a warning names.
const NAMED_FIELDS_MAX: usize = 8;

const ADVICE: &str = "Unless this release changes those values on purpose, stop the upgrade and run \
                      the previous release. If this server has taken a snapshot by then, replace its \
                      disk or restore a backup";

/// Returns the encoded [`FinalState`] of a replica that has ended, if it has one. It reads the whole
/// state, so it must run outside the engine.
pub(in crate::engine) type FinalStateJob = Box<dyn FnOnce() -> Option<Bytes> + Send>;

/// The state of a replica at its last clean stop, or at a later time if it is the only member.
/// New fields may only be appended.
#[derive(Serialize, Deserialize)]
pub(super) struct FinalState {
    pub(super) index: LogIndex,
    fields: FieldDigests,
}

impl FinalState {
    /// Describes the current state of `machine`, unless it has failed, has applied nothing or does
    /// not use serde.
    pub(super) fn of<F: Format>(machine: &MachineHalf<F>) -> Option<Self> {
        if machine.stopped().is_some() || machine.applied() == LogIndex::ZERO {
            return None;
        }
        let fields = contain(|| machine.machine().field_digests()).ok()??;
        Some(Self { index: machine.applied(), fields })
    }

    pub(super) fn encode(&self) -> Bytes {
        postcard::to_vec(self).unwrap_or_default().into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }

    /// Returns a warning if `machine` is at the same entry, and has other values.
    pub(super) fn compare<F: Format>(&self, machine: &MachineHalf<F>) -> Option<String> {
        if machine.applied() != self.index {
            return None;
        }
        let current = Self::of(machine)?;
        let changed = list(&self.fields.changed_in(&current.fields))?;

        Some(format!(
            "the state at entry {} differs from the one that this server had before its restart, in \
             {changed}. This code reads the stored data differently, `apply` gives old commands \
             another effect, or `apply` is not deterministic. {ADVICE}",
            self.index
        ))
    }
}

/// Returns a warning if `machine` has read other values from its latest snapshot than the writer had.
pub(super) fn check_loaded<F: Format>(machine: &MachineHalf<F>) -> Option<String> {
    let changed = list(&machine.provenance()?.changed_fields)?;
    Some(format!(
        "the state that this server has loaded from a snapshot differs from the saved one, in \
         {changed}. Check `from_older` and the serde attributes. {ADVICE}"
    ))
}

/// Returns a warning if the group is at an older `version`, whose format lacks a part of the state.
pub(super) fn check_older_format<F: Format>(machine: &F, version: u32) -> Option<String> {
    if version >= F::VERSION {
        return None;
    }

    let converted = contain(|| machine.field_digests_via(version)).ok()??;
    let current = contain(|| machine.field_digests()).ok()??;
    let changed = list(&current.changed_in(&converted))?;

    let effect = match F::ENCODING {
        Encoding::Postcard => "a server that loads the snapshot may get other values",
        _ => "the snapshot has the current format, which old code rejects",
    };
    Some(format!(
        "a conversion to version {version} and back changes {changed}, so {effect}. Make `to_older` \
         and `from_older` copy every field, and leave a new field unchanged until the version is raised"
    ))
}

/// Lists the first of the fields with these `paths`, if there are any.
fn list(paths: &[String]) -> Option<String> {
    let describe = |path: &String| match path.as_str() {
        "" => "the values outside named fields".into(),
        path => format!("`{}`", path.escape_debug()),
    };
    let names: Vec<String> = paths.iter().take(NAMED_FIELDS_MAX).map(describe).collect();

    (!names.is_empty()).then(|| names.join(", "))
}
