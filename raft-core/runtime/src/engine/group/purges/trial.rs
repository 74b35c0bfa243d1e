//! Applies commands to copies of a state, and measures the result.

use raft_core::rsm::{Applying, Format};

use crate::boundary::contain;

/// The bytes of state after which a round ends, because snapshots wait for its thread.
const ROUND_BYTES_MAX: u64 = 2 << 20;
/// The size that is assumed for a state that cannot be encoded, because the attempt may be costly.
const UNKNOWN_STATE_BYTES: u64 = 100 << 20;

/// The encoded state, or `None` if it cannot be encoded.
pub(in crate::engine::group) struct StateCopy(Option<Vec<u8>>);

impl StateCopy {
    pub(in crate::engine::group) fn of(machine: &impl Format) -> Self {
        Self(contain(|| machine.encode_copy()).ok().flatten())
    }
}

/// The result of a round of trials.
pub(in crate::engine::group) struct Verdicts {
    /// Whether each command has made the state smaller. The round may have ended before the last ones.
    pub(super) frees_space: Vec<bool>,
    pub(super) processed_bytes: u64,
}

/// Tries the commands in order. Each starts from `state` with the effects of the earlier
/// successes. A command that fails or panics does not free space, and neither does any if the state
/// could not be encoded.
pub(in crate::engine::group) fn try_commands<F: Format>(
    state: StateCopy,
    commands: Vec<(Applying, F::Command)>,
) -> Verdicts {
    let Some(mut state) = state.0 else {
        let frees_space = vec![false; commands.len()];
        return Verdicts { frees_space, processed_bytes: UNKNOWN_STATE_BYTES };
    };

    let mut verdicts = Verdicts { frees_space: Vec::new(), processed_bytes: 0 };
    for (at, command) in commands {
        let after = contain(|| state_after::<F>(&state, &at, command)).ok().flatten();
        verdicts.processed_bytes += after.as_ref().map_or(0, Vec::len).max(state.len()) as u64;

        let smaller = after.filter(|after| after.len() < state.len());
        verdicts.frees_space.push(smaller.is_some());
        state = smaller.unwrap_or(state);
        if verdicts.processed_bytes >= ROUND_BYTES_MAX {
            break;
        }
    }
    verdicts
}

fn state_after<F: Format>(state: &[u8], at: &Applying, command: F::Command) -> Option<Vec<u8>> {
    let mut copy = F::decode_copy(state)?;
    copy.try_apply(at, command).ok()?;
    copy.encode_copy()
}
