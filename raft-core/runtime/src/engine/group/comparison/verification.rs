//! Keeps a comparison from blaming a correct state machine.
//!
//! Equal states can have different digests, for example if `Serialize` writes a `HashMap` as a list
//! of pairs. The digest cannot tell that list from a `Vec` whose order matters, but loading can:
//! each loaded map gets another order, and each loaded `Vec` keeps its own. After a difference, the
//! leader therefore repeats the comparison, and each replica checks that its digest survives a reload.

use bytes::Bytes;
use raft_core::{
    LogIndex,
    rsm::{FinishedDigest, Format, MachineHalf},
};

use crate::{Error, Result, boundary::contain, engine::network::comparison::Reload};

/// The number of reloads. A map with two entries keeps its order in all of them with a probability
/// of 2^-24.
pub(in crate::engine::group) const RELOADS: usize = 24;
/// The largest state that is reloaded in place, because commands wait for that.
const IN_PLACE_BYTES_MAX: usize = 16 << 20;

/// The part of the check that needs the state machine.
pub(in crate::engine::group) struct ReloadCheck {
    /// The applied index of the checked state.
    pub(super) index: LogIndex,
    progress: Progress,
}

enum Progress {
    /// The encoded state, of which another thread decodes copies.
    Encoded(Vec<u8>),
    Done(Reload),
}

impl ReloadCheck {
    /// Checks the current state of `machine`, as far as commands must wait for that.
    ///
    /// # Errors
    /// Returns an error if a reload has failed, because the state is then incomplete.
    pub(in crate::engine::group) fn begin<F: Format>(machine: &mut MachineHalf<F>) -> Result<Self> {
        let progress = if machine.stopped().is_some() {
            Progress::Done(Reload::NotChecked)
        } else if F::HAS_COPIES {
            let state = contain(|| machine.machine().encode_copy()).ok().flatten();
            state.map_or(Progress::Done(Reload::NotChecked), Progress::Encoded)
        } else {
            Progress::Done(reload_in_place(machine.machine_to_reload())?)
        };
        Ok(Self { index: machine.applied(), progress })
    }

    /// Returns whether [`ReloadCheck::finish`] decodes the state.
    pub(super) const fn is_slow(&self) -> bool {
        matches!(self.progress, Progress::Encoded(_))
    }

    /// Returns whether `digest`, which is that of the checked state, survives a reload.
    pub(super) fn finish<F: Format>(self, digest: u64) -> Reload {
        let state = match self.progress {
            Progress::Encoded(state) => state,
            Progress::Done(reload) => return reload,
        };

        let digest_of_copy = || digest_of(&contain(|| F::decode_copy(&state)).ok()??);
        let survives = (0..RELOADS).all(|_| digest_of_copy() == Some(digest));
        if survives { Reload::Survives } else { Reload::Changes }
    }
}

fn digest_of<F: Format>(machine: &F) -> Option<u64> {
    let digest = contain(|| FinishedDigest::of(machine)).ok()?.ok()?;
    Some(digest.unordered.unwrap_or(digest.value))
}

/// Checks a state machine of which the runtime cannot create a second instance.
fn reload_in_place<F: Format>(machine: &mut F) -> Result<Reload> {
    // A database exports only its latest commit, so a reload would drop the later changes.
    if machine.on_disk_database().is_some_and(|database| database.has_uncommitted_changes()) {
        return Ok(Reload::NotChecked);
    }
    let state = match contain(|| capture(machine)).unwrap_or(Err(Reload::NotChecked)) {
        Ok(state) => state,
        Err(reload) => return Ok(reload),
    };
    let Some(digest) = digest_of(machine) else { return Ok(Reload::NotChecked) };

    for _ in 0..RELOADS {
        contain(|| restore(machine, state.clone())).ok().flatten().ok_or_else(|| {
            let cause = "the state machine cannot restore the state that it has just captured";
            Error::Halted(format!("{cause}; fix `restore` or `import`, and start the server again"))
        })?;
        if digest_of(machine) != Some(digest) {
            return Ok(Reload::Changes);
        }
    }
    Ok(Reload::Survives)
}

/// Returns the serialized state, or the reason why it is not reloaded.
fn capture<F: Format>(machine: &F) -> Result<Bytes, Reload> {
    let pieces =
        if F::IS_ON_DISK { machine.capture_as(F::VERSION) } else { machine.capture().ok() };
    let mut pieces = pieces.ok_or(Reload::NotChecked)?;

    let mut state = Vec::new();
    for piece in pieces.by_ref() {
        if state.len() + piece.len() > IN_PLACE_BYTES_MAX {
            return Err(Reload::TooLarge);
        }
        state.extend_from_slice(&piece);
    }
    if F::capture_failure(&pieces).is_some() { Err(Reload::NotChecked) } else { Ok(state.into()) }
}

fn restore<F: Format>(machine: &mut F, state: Bytes) -> Option<()> {
    machine.restore_from_pieces(F::VERSION, &mut state.into()).ok()?;

    let Some(database) = machine.on_disk_database() else { return Some(()) };
    let checkpoint = database.checkpoint().ok()??;
    database.commit(&checkpoint).ok()
}
