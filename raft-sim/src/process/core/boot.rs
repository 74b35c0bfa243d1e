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
    content_of,
    letter::{round_trip_entry, round_trip_hard_state, round_trip_snapshot_meta},
};
use crate::process::{BootRefused, Start};

/// Builds the boot state of a node from its simulated disk.
///
/// # Errors
/// Fails if the initial voters are invalid or a stored record cannot be decoded.
pub(super) fn boot_of(start: &Start<'_>) -> Result<Boot, BootRefused> {
    let refused = |why: &dyn std::fmt::Display| BootRefused(why.to_string());
    let voters =
        Configuration::new(start.voters.iter().copied()).map_err(|error| refused(&error))?;
    // Only the first incarnation of an initial voter starts with a configuration, and only if the
    // plan does not bootstrap the group explicitly.
    let founded = start.plan.founding.begins_after().is_none();
    let first = start.voters.contains(&start.node) && start.incarnation == Incarnation(1);
    let born = first && founded;
    let kept = &start.image.hard;
    let stated = founded && kept.cluster == ClusterId(0);
    let cluster = if stated { ClusterId(1) } else { kept.cluster };
    let mut hard = HardState::new(cluster, GroupId(1), start.node, start.incarnation);
    hard.term = kept.term;
    hard.vote = kept.vote;
    hard.promise_ns = kept.promise;
    hard.epoch = kept.epoch;
    hard.disabled = kept.disabled;
    hard.joined = kept.joined;
    hard.mark = kept.mark;
    let bytes = start.level.is_some();
    if bytes {
        hard = round_trip_hard_state(&hard).map_err(BootRefused)?;
    }
    let mut terms: Vec<TermRun> = Vec::new();
    for entry in &start.image.entries {
        let LogPosition { term, index } = entry.position;
        if terms.last().is_none_or(|run| run.term != term) {
            terms.push(TermRun { first: index, term });
        }
    }
    let tip = start.image.entries.last();
    let last = start.image.last();
    let base = if born { voters } else { Configuration::default() };
    let mut boot = Boot::new(BootId(start.boot), start.seed, hard, base);
    let mut stamp = 0;
    let mut above = LogIndex::ZERO;
    if let Some(snapshot) = &start.image.snapshot {
        stamp = snapshot.meta.stamp;
        above = snapshot.index();
        let meta = &snapshot.meta;
        let meta =
            if bytes { round_trip_snapshot_meta(meta).map_err(BootRefused)? } else { meta.clone() };
        boot = boot.with_snapshot(meta);
    }
    boot.first = start.image.first();
    let marks = start.image.entries.iter().filter(|entry| {
        let kind = EntryKind(entry.kind);
        entry.position.index > above && kind.is_mark() || kind == EntryKind::SKIP
    });
    let mut marks: Vec<_> =
        marks.map(|entry| (entry.position, content_of(entry.clone()))).collect();
    if bytes {
        let stored = marks.iter().map(|(position, entry)| round_trip_entry(*position, entry));
        marks = stored.collect::<Result<_, _>>().map_err(BootRefused)?;
    }
    let stubs = start.image.entries.iter().rev().find(|e| EntryKind(e.kind).is_stub());
    let stubs = stubs.map_or(LogIndex::ZERO, |entry| entry.position.index);
    let mut boot = boot
        .with_log(terms, last, tip.map_or(stamp, |entry| entry.stamp))
        .with_marks(marks)
        .with_stubs(stubs);
    // If the log is empty, keep the snapshot's value for the last label (the number that a proposer
    // attaches to an entry).
    boot.last_label = tip.map(|entry| entry.label).or(boot.last_label);
    Ok(boot)
}
