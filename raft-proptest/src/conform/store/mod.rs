//! Conformance tests for log stores. The kit issues writes, syncs and crashes in random order, and
//! checks what the store recovers after each crash.

mod check;
mod ledger;

use proptest::prelude::*;
use raft_core::{
    Entry, HardState, LogIndex, LogPosition, Persist, SnapshotMeta, driver::MemoryLog,
};

use super::{
    Checked, Disk, Kit, Promise, Result, Verdict, Violation,
    disk::{LOSE_UNSYNCED, unsynced_write_survival},
    once, require_ok,
};
use crate::strategy::ids::blank;
use ledger::Ledger;

/// The maximum number of steps in one test case.
pub(super) const STEPS_MAX: usize = 24;

/// The store under test, which holds a node's log and hard state. One value represents one process
/// lifetime, from start to crash.
pub trait Store {
    /// Returns the stored contents. Called once, before any other method. An empty store must adopt
    /// `new` as its hard state.
    ///
    /// The returned contents must be durable, so sync them first if necessary, because a node that
    /// boots from them assumes that they survive the next crash.
    ///
    /// # Errors
    /// Return an error if the store is unreadable. The kit reports that as a violation, because no
    /// crash may make the store unreadable.
    fn load(&mut self, new: &HardState) -> Result<Held>;

    /// Executes the parts of `write` in this order: publish the snapshot, truncate the log, append
    /// the entries, replace the hard state. The write need not be durable until [`Store::sync`]
    /// returns.
    ///
    /// # Errors
    /// Return an error if the write fails and the node cannot continue.
    fn write(&mut self, write: &Persist) -> Result;

    /// Makes all earlier writes durable. A driver reports `Persisted` to the node when this method
    /// returns.
    ///
    /// # Errors
    /// Return an error if the sync fails and the node cannot continue.
    fn sync(&mut self) -> Result;

    /// Records that a snapshot of the local state machine has been taken. A store that never
    /// compacts its log may ignore the call, as the default does.
    ///
    /// # Errors
    /// Return an error if the node cannot continue.
    fn snapshot_taken(&mut self, meta: &SnapshotMeta) -> Result {
        let _ = meta;
        Ok(())
    }

    /// Allows the store to delete the entries up to and including `upto`, like the `CompactTo`
    /// output. A synced snapshot covers those entries. The default keeps them.
    ///
    /// # Errors
    /// Return an error if the node cannot continue.
    fn compact_to(&mut self, upto: LogIndex) -> Result {
        let _ = upto;
        Ok(())
    }

    /// Called on a simulated power failure, after which the store is dropped and reopened. A store
    /// that writes to the kit's [`Disk`] does not need to implement this method. Any other store
    /// can discard its unsynced data here to simulate the loss.
    fn crash(&mut self) {}
}

/// The contents that a store recovers when it is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The latest hard state.
    pub hard_state: HardState,
    /// The metadata of the latest snapshot, if any.
    pub snapshot: Option<SnapshotMeta>,
    /// All log entries, in index order.
    pub entries: Vec<(LogPosition, Entry)>,
}

impl From<&MemoryLog> for Held {
    fn from(log: &MemoryLog) -> Self {
        let entries = log.runs().flat_map(|run| run.iter());
        Self {
            hard_state: log.hard_state().clone(),
            snapshot: log.snapshot().cloned(),
            entries: entries.map(|at| (at.position, at.entry.clone())).collect(),
        }
    }
}

/// One step of a store test. Any sequence of steps is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Issues a write that appends the given number of entries.
    Append(u8),
    /// Issues a write with a new term and a vote, and no entries.
    Vote,
    /// `Replace(old, new)` issues one write that starts a new term, truncates up to `old` entries and
    /// appends `new` entries. Does nothing if no entry can be truncated.
    Replace(u8, u8),
    /// Issues a write that publishes a leader's snapshot and discards the log. The snapshot ends
    /// the given number of entries after the end of the log.
    Install(u8),
    /// Issues a write that publishes a leader's snapshot and keeps the entries after it. The
    /// snapshot ends the given number of entries before the end of the log.
    InstallWithin(u8),
    /// Reports that a snapshot of the local state machine has been taken.
    Snapshot,
    /// Compacts the log up to the latest synced snapshot, retaining the given number of entries
    /// that the snapshot covers.
    Compact(u8),
    /// Syncs all earlier writes.
    Sync,
    /// `Crash(after, luck)` cuts the power after `after` more disk operations, and then reopens the
    /// store. `luck` selects which unsynced changes survive, as in [`Disk::crash`].
    Crash(u8, u64),
    /// `CrashTwice(after, luck)` cuts the power immediately, and again after `after` more disk
    /// operations. The second crash usually interrupts recovery.
    CrashTwice(u8, u64),
}

/// Returns a strategy that generates any [`Step`] of a store test.
pub fn step() -> impl Strategy<Value = Step> {
    let after = prop_oneof![2 => Just(0_u8), 1 => 1..16_u8];
    prop_oneof![
        6 => (1..5_u8).prop_map(Step::Append),
        2 => Just(Step::Vote),
        2 => (1..4_u8, 0..3_u8).prop_map(|(cut, new)| Step::Replace(cut, new)),
        1 => (1..4_u8).prop_map(Step::Install),
        1 => (0..3_u8).prop_map(Step::InstallWithin),
        1 => Just(Step::Snapshot),
        1 => (0..3_u8).prop_map(Step::Compact),
        5 => Just(Step::Sync),
        4 => (after, unsynced_write_survival())
            .prop_map(|(after, survival)| Step::Crash(after, survival)),
        1 => (1..16_u8, unsynced_write_survival())
            .prop_map(|(after, survival)| Step::CrashTwice(after, survival)),
    ]
}

impl Kit {
    /// Tests a store with random sequences of writes, syncs and crashes. `open` is called at every
    /// process start. At the first start the disk is empty.
    ///
    /// # Errors
    /// Returns [`Broken`](super::Broken) if the store violates a guarantee.
    pub fn store<S: Store + 'static>(self, open: impl Fn(Disk) -> Result<S>) -> Verdict {
        self.search("store", step(), STEPS_MAX, &|steps| run(&|disk| boxed(open(disk)), steps))
    }
}

fn boxed<S: Store + 'static>(store: Result<S>) -> Result<Box<dyn Store>> {
    store.map(|store| Box::new(store) as Box<dyn Store>)
}

/// Runs exactly `steps` against a store, for example to reproduce a failure that [`Kit::store`]
/// reported.
///
/// # Errors
/// Returns [`Broken`](super::Broken) if the store violates a guarantee.
pub fn play<S: Store + 'static>(open: impl Fn(Disk) -> Result<S>, steps: &[Step]) -> Verdict {
    once("store", steps, &|steps| run(&|disk| boxed(open(disk)), steps))
}

/// One test case in progress: the store, its disk and the record of the writes issued to it.
struct Session<'a> {
    open: &'a dyn Fn(Disk) -> Result<Box<dyn Store>>,
    disk: Disk,
    store: Option<Box<dyn Store>>,
    ledger: Ledger,
    /// The argument for [`Disk::crash`] at the next crash, which selects the unsynced changes that
    /// survive.
    survival: u64,
}

pub(super) fn run(open: &dyn Fn(Disk) -> Result<Box<dyn Store>>, steps: &[Step]) -> Checked {
    let mut session = Session {
        open,
        disk: Disk::default(),
        store: None,
        ledger: Ledger::new(blank()),
        survival: LOSE_UNSYNCED,
    };
    session.start()?;
    for step in steps {
        session.step(*step)?;
    }
    Ok(())
}

impl Session<'_> {
    fn step(&mut self, step: Step) -> Checked {
        let Some(store) = &mut self.store else { return Ok(()) };
        let result = match step {
            Step::Sync => {
                let synced = store.sync();
                if synced.is_ok() {
                    self.ledger.mark_synced();
                }
                synced
            }
            Step::Crash(after, survival) => {
                self.survival = survival;
                self.disk.cut_power(u32::from(after));
                return if after == 0 { self.restart(None) } else { Ok(()) };
            }
            Step::CrashTwice(after, survival) => {
                self.survival = survival;
                return self.restart(Some(u32::from(after)));
            }
            Step::Snapshot => match self.ledger.snapshot() {
                Some(meta) => store.snapshot_taken(&meta),
                None => return Ok(()),
            },
            Step::Compact(retained) => match self.ledger.compact(retained) {
                Some(upto) => store.compact_to(upto),
                None => return Ok(()),
            },
            _ => match self.ledger.write(step) {
                Some(write) => store.write(&write),
                None => return Ok(()),
            },
        };

        if self.disk.has_lost_power() {
            self.restart(None)
        } else {
            require_ok(&format!("{step:?}"), result)
        }
    }

    /// Crashes and reopens the store. If `second_crash_after` is set, the power fails again after
    /// that many disk operations.
    fn restart(&mut self, second_crash_after: Option<u32>) -> Checked {
        if let Some(mut store) = self.store.take() {
            store.crash();
            // Cut the power before dropping the store, because a crashed process cannot write in
            // its destructors.
            self.disk.cut_power(0);
        }
        self.disk.crash(self.survival);

        if let Some(operations) = second_crash_after {
            self.disk.cut_power(operations);
        }
        self.start()
    }

    fn load(&mut self) -> Result<Held> {
        let mut store = (self.open)(self.disk.clone())?;
        let held = store.load(&blank())?;
        self.store = Some(store);
        Ok(held)
    }

    fn start(&mut self) -> Checked {
        let loaded = self.load();
        if self.disk.has_lost_power() {
            return self.restart(None);
        }

        let held = loaded.map_err(|error| {
            let seen = format!("the store did not open after {}: {error}", self.ledger.summary());
            Violation::new(Promise::OpensAgain, seen)
        })?;
        let found = check::recovered_state(&held, &self.ledger)?;
        self.ledger.restart_from(found, held.snapshot);
        Ok(())
    }
}
