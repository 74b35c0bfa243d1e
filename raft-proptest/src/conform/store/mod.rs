//! Stores: writes, syncs and crashes in any order, and what must be found afterwards.

mod check;
mod ledger;

use proptest::prelude::*;
use raft_core::{
    Entry, HardState, LogIndex, LogPosition, Persist, SnapshotMeta, driver::MemoryLog,
};

use super::{
    Checked, Disk, Kit, Promise, Result, Verdict, Violation, disk::unsynced_write_survival, once,
    require_ok,
};
use crate::strategy::ids::blank;
use ledger::Ledger;

/// A store for a node's log and hard state, from one start of the process to its end.
pub trait Store {
    /// Says what is there; called once, before anything else. An empty store begins with `new`. What you
    /// say must outlive the next crash: a node that starts from it takes it for durable.
    ///
    /// # Errors
    /// The disk is lost, which no crash may lead to.
    fn load(&mut self, new: &HardState) -> Result<Held>;

    /// Carries out a write: publish the snapshot, cut, append, replace the hard state. It need not be
    /// durable yet.
    ///
    /// # Errors
    /// The node cannot go on.
    fn write(&mut self, write: &Persist) -> Result;

    /// Makes durable all that was written. When this returns, `Persisted` is reported.
    ///
    /// # Errors
    /// The node cannot go on.
    fn sync(&mut self) -> Result;

    /// A snapshot of the node's own machine is taken. A store may forget it, if it does not compact.
    ///
    /// # Errors
    /// The node cannot go on.
    fn snapshot_taken(&mut self, meta: &SnapshotMeta) -> Result {
        let _forgotten = meta;
        Ok(())
    }

    /// The log may go up to here, as `CompactTo` says. A synced snapshot covers it.
    ///
    /// # Errors
    /// The node cannot go on.
    fn compact_to(&mut self, upto: LogIndex) -> Result {
        let _kept = upto;
        Ok(())
    }

    /// Power fails; then the store is dropped, and opened again. A store on the kit's [`Disk`] has nothing
    /// to do here. Another one may lose what was not synced, as well as it can.
    fn crash(&mut self) {}
}

/// What a store holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The newest hard state.
    pub hard_state: HardState,
    /// The newest snapshot.
    pub snapshot: Option<SnapshotMeta>,
    /// All entries, in order.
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

/// What happens to a store. Any list of steps can be played.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A write appends so many entries.
    Append(u8),
    /// A write has a new term and a vote, and no entries.
    Vote,
    /// A leader of a new term replaces the last so many entries by so many others, in one write.
    Replace(u8, u8),
    /// A write publishes a leader's snapshot that ends so many entries above the log, which is emptied.
    Install(u8),
    /// A write publishes a leader's snapshot that ends so many entries below the end of the log. What
    /// lies above stays.
    InstallWithin(u8),
    /// A snapshot of the own machine is taken.
    Snapshot,
    /// The log goes up to the newest snapshot, but for so many entries.
    Compact(u8),
    /// All that was written is synced.
    Sync,
    /// Power fails after so many more operations of the disk, and comes back. The second number says
    /// what is left of that which was not synced, as for [`Disk::crash`].
    Crash(u8, u64),
    /// Power fails now, and again after so many operations of the disk: most often while the store is
    /// being opened.
    CrashTwice(u8, u64),
}

/// Any step of a store's life.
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
        4 => (after, unsynced_write_survival()).prop_map(|(after, survival)| Step::Crash(after, survival)),
        1 => (1..16_u8, unsynced_write_survival()).prop_map(|(after, survival)| Step::CrashTwice(after, survival)),
    ]
}

impl Kit {
    /// Tests a store. `open` opens it at each start of the process, the first time on an empty disk.
    ///
    /// # Errors
    /// [`Broken`](super::Broken): a promise that it breaks.
    pub fn store<S: Store + 'static>(self, open: impl Fn(Disk) -> Result<S>) -> Verdict {
        self.search("store", (step(), 24), &|steps| run(&|disk| boxed(open(disk)), steps))
    }
}

fn boxed<S: Store + 'static>(store: Result<S>) -> Result<Box<dyn Store>> {
    store.map(|store| Box::new(store) as Box<dyn Store>)
}

/// Plays these steps with a store.
///
/// # Errors
/// [`Broken`](super::Broken): a promise that it breaks.
pub fn play<S: Store + 'static>(open: impl Fn(Disk) -> Result<S>, steps: &[Step]) -> Verdict {
    once("store", steps, &|steps| run(&|disk| boxed(open(disk)), steps))
}

/// A store, its disk, and what was asked of it.
struct Session<'a> {
    open: &'a dyn Fn(Disk) -> Result<Box<dyn Store>>,
    disk: Disk,
    store: Option<Box<dyn Store>>,
    ledger: Ledger,
    /// What is left of that which was not synced when the power fails.
    survival: u64,
}

pub(super) fn run(open: &dyn Fn(Disk) -> Result<Box<dyn Store>>, steps: &[Step]) -> Checked {
    let (disk, ledger) = (Disk::default(), Ledger::new(blank()));
    let mut play = Session { open, disk, store: None, ledger, survival: 0 };
    play.start()?;
    steps.iter().try_for_each(|step| play.step(*step))
}

impl Session<'_> {
    fn step(&mut self, step: Step) -> Checked {
        let Some(store) = &mut self.store else { return Ok(()) };
        let done = match step {
            Step::Sync => store.sync().inspect(|()| self.ledger.synced()),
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
            Step::Compact(but) => match self.ledger.compact(but) {
                Some(upto) => store.compact_to(upto),
                None => return Ok(()),
            },
            _ => match self.ledger.write(step) {
                Some(write) => store.write(&write),
                None => return Ok(()),
            },
        };
        if self.disk.is_out() { self.restart(None) } else { require_ok(&format!("{step:?}"), done) }
    }

    /// The power fails and comes back, and may fail again.
    fn restart(&mut self, again: Option<u32>) -> Checked {
        if let Some(mut store) = self.store.take() {
            store.crash();
            // Whatever it does when it is dropped, a process that is gone does not.
            self.disk.cut_power(0);
        }
        self.disk.crash(self.survival);
        again.into_iter().for_each(|after| self.disk.cut_power(after));
        self.start()
    }

    fn start(&mut self) -> Checked {
        let opened = (self.open)(self.disk.clone())
            .and_then(|mut store| Ok((store.load(&blank())?, self.store.insert(store))));
        if self.disk.is_out() {
            return self.restart(None);
        }
        let (held, _) = opened.map_err(|error| {
            let seen = format!("the store did not open after {}: {error}", self.ledger.summary());
            Violation::new(Promise::OpensAgain, seen)
        })?;
        let found = check::recovered_state(&held, &self.ledger)?;
        self.ledger.restart_from(found, held.snapshot);
        Ok(())
    }
}
