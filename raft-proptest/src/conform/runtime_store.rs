//! Conformance tests for a [`Store`] of `raft-runtime`. The kit saves updates of several groups,
//! reopens and crashes the store, and compares all that it returns with a model.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use proptest::prelude::*;
use raft_core::{Entries, Entry, EntryKind, GroupId, LogIndex, LogPosition, Term};
use raft_runtime::store::{BackgroundWork, OpenStore, Opening, Store, StoreError, Update};

use super::{
    Checked, Disk, Kit, Promise, Verdict, Violation,
    disk::{KEEP_UNSYNCED, LOSE_UNSYNCED, unsynced_write_survival},
    once,
};

/// The maximum number of steps in one test case.
const STEPS_MAX: usize = 60;
/// The groups, which include the extreme ids.
const GROUPS: [GroupId; 3] = [GroupId(0), GroupId(1), GroupId(u64::MAX)];
/// A size at which a store with segments starts and deletes them all the time.
const SEGMENT_BYTES: u64 = 2 << 10;

/// One step of a test. The first number of a change selects one of three groups. Changes are
/// collected until the next [`Step::Save`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Appends this many entries with payloads of about this many bytes.
    Append(u8, u8, u32),
    /// Replaces the state record.
    State(u8),
    /// Truncates this many entries.
    Truncate(u8, u8),
    /// Compacts all but this many entries.
    Compact(u8, u8),
    /// Empties the log. The next entry skips this many indexes after the old end of the log.
    Install(u8, u8),
    /// Removes the group.
    Remove(u8),
    /// Saves the collected changes.
    Save,
    /// Lets the store verify a part of its data.
    Scrub,
    /// Runs the background work that earlier saves have left, even those before a restart.
    Background,
    /// Closes the store and opens it again.
    Reopen,
    /// Crashes after this many disk operations. The second number is passed to [`Disk::crash`].
    Crash(u8, u64),
    /// Fails a sync after this many successful ones, and then restarts without a power loss.
    FailSync(u8),
}

fn step() -> impl Strategy<Value = Step> {
    let group = || prop_oneof![3 => Just(0_u8), 1 => 1..3_u8];
    let bytes = prop_oneof![20 => 0..40_u32, 20 => 40..900_u32, 1 => Just(100_000)];
    let after = prop_oneof![1 => Just(0_u8), 3 => 1..24_u8];
    prop_oneof![
        8 => (group(), 1..5_u8, bytes).prop_map(|(id, count, bytes)| Step::Append(id, count, bytes)),
        2 => group().prop_map(Step::State),
        2 => (group(), 1..6_u8).prop_map(|(id, count)| Step::Truncate(id, count)),
        3 => (group(), 0..6_u8).prop_map(|(id, kept)| Step::Compact(id, kept)),
        1 => (group(), 0..4_u8).prop_map(|(id, gap)| Step::Install(id, gap)),
        1 => group().prop_map(Step::Remove),
        12 => Just(Step::Save),
        1 => Just(Step::Scrub),
        4 => Just(Step::Background),
        1 => Just(Step::Reopen),
        4 => (after, unsynced_write_survival())
            .prop_map(|(after, survival)| Step::Crash(after, survival)),
        1 => (0..4_u8).prop_map(Step::FailSync),
    ]
}

impl Kit {
    /// Tests a store of `raft-runtime`. `new` is called once for each case, and its result is opened
    /// at each simulated start, with the [`Disk`] as [`Opening::fs`].
    ///
    /// # Errors
    /// Returns [`Broken`](super::Broken) if the store violates a guarantee.
    pub fn runtime_store<S: OpenStore>(self, new: impl Fn(&Disk) -> S) -> Verdict {
        self.search("runtime_store", step(), STEPS_MAX, &|steps| run(&new, steps))
    }
}

/// Runs exactly `steps`, for example to reproduce a failure that [`Kit::runtime_store`] reported.
///
/// # Errors
/// Returns [`Broken`](super::Broken) if the store violates a guarantee.
pub fn play<S: OpenStore>(new: impl Fn(&Disk) -> S, steps: &[Step]) -> Verdict {
    once("runtime_store", steps, &|steps| run(&new, steps))
}

/// The contents of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Group {
    state: Option<Bytes>,
    entries: Vec<(LogPosition, Entry)>,
}

type Groups = BTreeMap<GroupId, Group>;

impl Group {
    fn after(&self, update: &Update) -> Self {
        let mut group = if update.remove { Self::default() } else { self.clone() };
        group.state = update.state.clone().or(group.state);
        group.entries.retain(|(at, _)| {
            update.truncate_from.is_none_or(|from| at.index < from)
                && update.compact_to.is_none_or(|upto| at.index > upto)
        });
        group.entries.extend(owned_entries(&update.entries));
        group
    }

    fn last(&self) -> Option<LogIndex> {
        self.entries.last().map(|(at, _)| at.index)
    }

    fn summary(&self) -> String {
        let state = self.state.as_ref().map(|state| String::from_utf8_lossy(state));
        let positions: Vec<_> = self.entries.iter().map(|(at, _)| at.to_string()).collect();
        format!("state {:?} and entries [{}]", state.as_deref().map(str::trim), positions.join(" "))
    }

    /// Returns the guarantee that is violated if a store holds `self` instead of `expected`.
    fn violates(&self, expected: &Self) -> Promise {
        let positions = |group: &Self| group.entries.iter().map(|(at, _)| *at).collect::<Vec<_>>();
        let found = positions(self);
        let wanted = positions(expected);

        if wanted.iter().any(|at| !found.contains(at)) {
            Promise::SyncedIsKept
        } else if found != wanted {
            Promise::CutStaysCut
        } else if self.state != expected.state {
            Promise::NewestHardState
        } else {
            Promise::AsWritten
        }
    }
}

fn owned_entries(entries: &Entries) -> impl Iterator<Item = (LogPosition, Entry)> {
    entries.iter().map(|at| (at.position, at.entry.clone()))
}

/// The reason why a step ended early.
enum Stop {
    Failed(StoreError),
    Violated(Violation),
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Self {
        Self::Failed(error)
    }
}

/// The occasion on which a store is opened.
#[derive(Clone, Copy)]
enum Start {
    First,
    Restart,
}

/// One test case in progress: the store, its disk and the model of its contents.
struct Session<'a> {
    opener: &'a dyn OpenStore,
    disk: Disk,
    store: Option<Box<dyn Store>>,
    /// The background work that has not run yet.
    background: Vec<BackgroundWork>,
    /// The contents that the store must have.
    saved: Groups,
    /// The changes that are not saved yet.
    updates: BTreeMap<GroupId, Update>,
    /// Other contents that a group may have after a crash, because their save was not acknowledged.
    possible: Vec<(GroupId, Group)>,
    /// The argument for [`Disk::crash`] at the next crash.
    survival: u64,
    /// A counter that makes the entries and the state record of each step unique.
    serial: u64,
}

fn run<S: OpenStore>(new: &dyn Fn(&Disk) -> S, steps: &[Step]) -> Checked {
    let disk = Disk::default();
    let mut session = Session {
        opener: &new(&disk),
        disk,
        store: None,
        background: Vec::new(),
        saved: GROUPS.map(|id| (id, Group::default())).into(),
        updates: BTreeMap::new(),
        possible: Vec::new(),
        survival: LOSE_UNSYNCED,
        serial: 0,
    };
    session.attempt(Promise::Works, |session| session.open(Start::First))?;

    // The final crash shows whether the last save was durable.
    for step in steps.iter().chain([&Step::Crash(0, LOSE_UNSYNCED)]) {
        session.attempt(Promise::Works, |session| session.step(*step))?;
        while session.store.is_none() {
            session.attempt(Promise::OpensAgain, |session| session.open(Start::Restart))?;
        }
    }
    Ok(())
}

impl Session<'_> {
    /// Runs `action`, and crashes if it met an injected fault. Any other error violates `promise`.
    fn attempt(
        &mut self,
        promise: Promise,
        action: impl FnOnce(&mut Self) -> Result<(), Stop>,
    ) -> Checked {
        let result = action(self);
        match result {
            Err(Stop::Violated(violation)) => return Err(violation),
            _ if self.disk.has_lost_power() => self.crash(self.survival),
            Err(Stop::Failed(_)) if self.disk.has_failed_sync() => self.crash(KEEP_UNSYNCED),
            Err(Stop::Failed(error)) => {
                return Err(Violation::new(promise, format!("the store failed: {error}")));
            }
            Ok(()) => {}
        }
        Ok(())
    }

    fn crash(&mut self, survival: u64) {
        // Cut the power first, because a crashed process cannot write in its destructors.
        self.disk.cut_power(0);
        self.store = None;
        self.disk.crash(survival);
    }

    fn open(&mut self, start: Start) -> Result<(), Stop> {
        let is_new = matches!(start, Start::First);
        let mut opening = Opening::new(Arc::new(self.disk.clone()), 0x5eed, is_new);
        opening.segment_bytes = SEGMENT_BYTES;
        self.store = Some(self.opener.open(&opening)?);
        self.updates.clear();
        self.check()
    }

    fn step(&mut self, step: Step) -> Result<(), Stop> {
        self.serial += 1;
        let Some(store) = &mut self.store else { return Ok(()) };

        match step {
            Step::Save => {
                let updates: Vec<_> = std::mem::take(&mut self.updates).into_values().collect();
                let after: Vec<_> = updates
                    .iter()
                    .map(|update| (update.group, self.saved[&update.group].after(update)))
                    .collect();
                self.possible.extend(after.clone());

                store.save(&updates)?;
                self.background.extend(store.take_background_work());
                self.saved.extend(after);
                self.possible.clear();
                self.check()?;
            }
            Step::Scrub => store.scrub()?,
            Step::Background => self.background.drain(..).try_for_each(|work| work())?,
            Step::Reopen => {
                store.close()?;
                self.store = None;
            }
            Step::Crash(0, survival) => self.crash(survival),
            Step::Crash(after, survival) => {
                self.survival = survival;
                self.disk.cut_power(after.into());
            }
            Step::FailSync(after) => self.disk.fail_sync(after.into()),
            Step::Append(group, ..)
            | Step::State(group)
            | Step::Truncate(group, _)
            | Step::Compact(group, _)
            | Step::Install(group, _)
            | Step::Remove(group) => self.change(GROUPS[usize::from(group) % GROUPS.len()], step),
        }
        Ok(())
    }

    /// Merges `step` into the next update of the group `id`.
    fn change(&mut self, id: GroupId, step: Step) {
        let saved = &self.saved[&id];
        let serial = self.serial;
        let update = self.updates.entry(id).or_insert_with(|| Update::new(id));
        let group = saved.after(update);
        let last = group.last().or(update.compact_to).unwrap_or_default();
        let mut entries: Vec<_> = owned_entries(&update.entries).collect();
        let truncate = |update: &mut Update, from: LogIndex| {
            update.truncate_from =
                Some(update.truncate_from.map_or(from, |earlier| earlier.min(from)));
        };

        match step {
            Step::Append(_, count, bytes) => {
                for offset in 1..=count.into() {
                    let position = LogPosition::new(Term(serial), last.plus(offset));
                    entries.push((position, test_entry(serial, offset, bytes)));
                }
            }
            Step::Truncate(_, count) if count > 0 && !group.entries.is_empty() => {
                let kept = group.entries.len().saturating_sub(count.into());
                let (first_removed, _) = &group.entries[kept];
                let from = first_removed.index;
                truncate(update, from);
                entries.retain(|(at, _)| at.index < from);
            }
            Step::Compact(_, kept) => {
                let upto = LogIndex(last.0.saturating_sub(kept.into()));
                update.compact_to =
                    Some(update.compact_to.map_or(upto, |earlier| earlier.max(upto)));
                entries.retain(|(at, _)| at.index > upto);
            }
            Step::Install(_, gap) => {
                truncate(update, LogIndex(1));
                update.compact_to = Some(last.plus(gap.into()));
                entries.clear();
            }
            Step::Remove(_) => {
                *update = Update::new(id);
                update.remove = true;
                return;
            }
            _ => {}
        }

        update.entries = Entries::collect(entries).expect("the kit's entries are consecutive");
        if group.state.is_none() || matches!(step, Step::State(_)) {
            update.state = Some(format!("{serial:<150}").into());
        }
    }

    /// Compares everything that the store returns with the model. If an interrupted update has
    /// survived, the model adopts it.
    fn check(&mut self) -> Result<(), Stop> {
        let Some(store) = &mut self.store else { return Ok(()) };

        for (&id, expected) in &mut self.saved {
            let found = read_group(&mut **store, id)?;
            if found != *expected {
                if !self.possible.iter().any(|(other, group)| *other == id && *group == found) {
                    let is_in_flight = self.possible.iter().any(|(other, _)| *other == id);
                    let promise = found.violates(expected);
                    let found = found.summary();
                    let expected = expected.summary();
                    let or = if is_in_flight { ", or all of the interrupted update" } else { "" };
                    let seen = format!("group {} has {found}; expected {expected}{or}", id.0);
                    return Err(Stop::Violated(Violation::new(promise, seen)));
                }

                // Until the next save, another crash may still undo the update.
                let previous = std::mem::replace(expected, found);
                self.possible.push((id, previous));
            }
            check_ranges(&mut **store, id, expected, self.serial)?;
        }

        check_group_list(&mut **store, &self.saved)
    }
}

/// Checks that the store lists exactly the groups of `saved` that have a state record.
fn check_group_list(store: &mut dyn Store, saved: &Groups) -> Result<(), Stop> {
    let mut found = store.groups()?;
    found.sort_unstable();

    let existing = saved.iter().filter(|(_, group)| group.state.is_some());
    let expected: Vec<GroupId> = existing.map(|(id, _)| *id).collect();
    if found != expected {
        let seen = format!("`groups` is {found:?}, not {expected:?}");
        return Err(Stop::Violated(Violation::new(Promise::AsWritten, seen)));
    }
    Ok(())
}

/// Returns entry number `offset` of the append with the number `serial`, counting from 1.
fn test_entry(serial: u64, offset: u64, bytes: u32) -> Entry {
    // Every other payload consists of zeros, which look like unwritten sectors.
    let fill = (serial * (offset % 2)) as u8;
    let payload = vec![fill; (u64::from(bytes) + offset - 1) as usize];
    let kind = if offset == 3 { EntryKind::NOOP } else { EntryKind::COMMAND };
    Entry { kind, stamp: serial, label: offset, payload: payload.into() }
}

fn read_group(store: &mut dyn Store, id: GroupId) -> Result<Group, StoreError> {
    let mut group = Group { state: store.state(id)?, entries: Vec::new() };
    let mut next = LogIndex(1);
    loop {
        let entries = store.read(id, next, LogIndex(u64::MAX), u64::MAX)?;
        group.entries.extend(owned_entries(&entries));
        match entries.last() {
            Some(last) if last.index >= next => next = last.index.next(),
            _ => return Ok(group),
        }
    }
}

/// Checks a read that starts and ends inside the log, with a limit on its size. `serial` selects the
/// start, the length and the limit, so that they vary from step to step.
fn check_ranges(
    store: &mut dyn Store,
    id: GroupId,
    group: &Group,
    serial: u64,
) -> Result<(), Stop> {
    let rest = &group.entries[serial as usize % group.entries.len().max(1)..];
    let wanted = &rest[..rest.len().min(1 + serial as usize % 5)];
    let Some(((first, _), (last, _))) = wanted.first().zip(wanted.last()) else { return Ok(()) };

    let bytes_max = [0, 100, 1_000, u64::MAX][serial as usize % 4];
    let entries = store.read(id, first.index, last.index, bytes_max)?;
    let found: Vec<_> = owned_entries(&entries).collect();

    let fits = found.len() == 1 || entries.len_bytes() <= bytes_max;
    if found.is_empty() || !wanted.starts_with(&found) || !fits {
        let seen = format!(
            "a read of entries {} to {} with a limit of {bytes_max} bytes returned {entries:?} with \
             {} bytes",
            first.index,
            last.index,
            entries.len_bytes()
        );
        return Err(Stop::Violated(Violation::new(Promise::AsWritten, seen)));
    }
    Ok(())
}
