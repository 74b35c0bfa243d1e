//! Converts a simulated disk into the `raft-core` boot state, for starting a node or for inspection
//! by an operator.
//!
//! The simulator stores the logs and hard states of all systems in one common form. This module
//! presents that form as a driver would present its store. In mixed-version runs, the records are
//! also encoded and decoded on the way.

use raft_core::{Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation};

use super::{
    convert::content_of,
    letter::{round_trip_entry, round_trip_hard_state, round_trip_snapshot_meta},
};
use crate::process::{BootRefused, Start};

/// Builds the boot state of a node from its simulated disk.
///
/// # Errors
/// Fails if the initial voters are invalid or a stored record cannot be decoded.
pub(super) fn boot_of(start: &Start<'_>) -> Result<Boot, BootRefused> {
    let image = start.image;
    let is_encoded = start.level.is_some();
    let configuration = initial_configuration(start)?;
    let mut hard = hard_state_of(start);
    if is_encoded {
        hard = round_trip_hard_state(&hard).map_err(BootRefused)?;
    }

    let snapshot = match &image.snapshot {
        Some(stored) if is_encoded => {
            Some(round_trip_snapshot_meta(&stored.meta).map_err(BootRefused)?)
        }
        stored => stored.as_ref().map(|stored| stored.meta.clone()),
    };
    let log = image.entries.iter().map(|entry| (entry.position, content_of(entry.clone())));
    let mut boot =
        Boot::from_log(BootId(start.boot), start.seed, hard, configuration, snapshot, log);

    let state = boot.tamper();
    // Unlike a scan, the simulated disk knows where an empty log starts.
    (state.first, state.last) = (image.first(), image.last());
    if is_encoded {
        for mark in &mut state.marks {
            *mark = round_trip_entry(mark.0, &mark.1).map_err(BootRefused)?;
        }
    }
    Ok(boot)
}

/// Returns whether the group exists when the run starts, so that no operator bootstraps it.
fn is_preconfigured(start: &Start<'_>) -> bool {
    start.plan.founding.begins_after().is_none()
}

/// Returns the initial voters to the first incarnation of each of them, if the group is
/// preconfigured. Any other node starts with an empty configuration.
fn initial_configuration(start: &Start<'_>) -> Result<Configuration, BootRefused> {
    let voters = Configuration::new(start.voters.iter().copied())
        .map_err(|error| BootRefused(error.to_string()))?;
    let is_initial = start.voters.contains(&start.node) && start.incarnation == Incarnation(1);
    Ok(if is_initial && is_preconfigured(start) { voters } else { Configuration::default() })
}

fn hard_state_of(start: &Start<'_>) -> HardState {
    let stored = &start.image.hard;
    let cluster = match stored.cluster {
        ClusterId(0) if is_preconfigured(start) => ClusterId(1),
        cluster => cluster,
    };

    let mut hard = HardState::new(cluster, GroupId(1), start.node, start.incarnation);
    hard.term = stored.term;
    hard.vote = stored.vote;
    hard.promise_ns = stored.promise;
    hard.epoch = stored.epoch;
    hard.disabled = stored.disabled;
    hard.joined = stored.joined;
    hard.mark = stored.mark;
    hard
}
