//! Converts a simulated disk into the `raft-core` boot state, for starting a node or for inspection
//! by an operator.
//!
//! The simulator stores the logs and hard states of all systems in one common form. This module
//! presents that form as a driver would present its store. In mixed-version runs, the records are
//! also encoded and decoded on the way.

use raft_core::{
    Boot, BootId, ClusterId, Configuration, EntryKind, GroupId, HardState, Incarnation, LogIndex,
    LogPosition, TermRun,
};

use super::{
    convert::content_of,
    letter::{round_trip_entry, round_trip_hard_state, round_trip_snapshot_meta},
};
use crate::process::{BootRefused, DiskImage, Start};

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

    let mut boot = Boot::new(BootId(start.boot), start.seed, hard, configuration);
    if let Some(snapshot) = &image.snapshot {
        let meta = if is_encoded {
            round_trip_snapshot_meta(&snapshot.meta).map_err(BootRefused)?
        } else {
            snapshot.meta.clone()
        };
        boot = boot.with_snapshot(meta);
    }
    boot.tamper().first = image.first();

    let mut marks = marks_of(image);
    if is_encoded {
        let stored = marks.iter().map(|(position, entry)| round_trip_entry(*position, entry));
        marks = stored.collect::<Result<_, _>>().map_err(BootRefused)?;
    }

    let last_entry = image.entries.last();
    let last_stub = image.entries.iter().rev().find(|entry| EntryKind(entry.kind).is_stub());
    let snapshot_stamp = image.snapshot.as_ref().map_or(0, |snapshot| snapshot.meta.stamp);
    let last_stamp = last_entry.map_or(snapshot_stamp, |entry| entry.stamp);
    let mut boot = boot
        .with_log(term_runs(image), image.last(), last_stamp)
        .with_marks(marks)
        .with_stubs(last_stub.map_or(LogIndex::ZERO, |entry| entry.position.index));

    // If the log is empty, keep the snapshot's value for the last label (the number that a proposer
    // attaches to an entry).
    boot.tamper().last_label = last_entry.map(|entry| entry.label).or(boot.last_label);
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

fn term_runs(image: &DiskImage) -> Vec<TermRun> {
    let mut terms: Vec<TermRun> = Vec::new();
    for entry in &image.entries {
        let LogPosition { term, index } = entry.position;
        if terms.last().is_none_or(|run| run.term != term) {
            terms.push(TermRun { first: index, term });
        }
    }
    terms
}

/// Returns the entries that a node interprets itself: the marks after the snapshot, and all skips.
fn marks_of(image: &DiskImage) -> Vec<(LogPosition, raft_core::Entry)> {
    let covered = image.snapshot.as_ref().map_or(LogIndex::ZERO, |snapshot| snapshot.index());
    let marks = image.entries.iter().filter(|entry| {
        let kind = EntryKind(entry.kind);
        (entry.position.index > covered && kind.is_mark()) || kind == EntryKind::SKIP
    });
    marks.map(|entry| (entry.position, content_of(entry.clone()))).collect()
}
