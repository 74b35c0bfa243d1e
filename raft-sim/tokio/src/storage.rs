//! The disk and the state machine of a node, as the library uses them.

use std::{io, ops::RangeBounds};

use raft_sim::process::{Effect, HardRecord, Publish};

use crate::{
    Bytes, Completion, Entry, LogIndex, LogPosition, Members, NodeId, Save, Snapshot, Term,
    delay::Delay, state::Shared, writes::NO_WRITE,
};

/// The values that a node stores next to its log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HardState {
    /// The current term.
    pub term: Term,
    /// The vote in that term.
    pub vote: Option<NodeId>,
    /// Any further bytes of the library.
    pub words: Bytes,
}

/// The disk and the state machine of one node. Clones share them.
///
/// A change is visible to reads at once, and durable when its [`Completion`] is ready. Several changes
/// may be in flight, and they may complete in any order. A power loss discards the newest ones that
/// have not completed. The state machine lives in memory, and starts from the newest snapshot.
#[derive(Clone)]
pub struct Storage(pub(crate) Shared);

impl Storage {
    /// Takes the time that a call of a real store may take. Await it at the start of each `async` method
    /// of the library's storage interface, so that the library's other tasks can overtake the call.
    ///
    /// It returns at once unless the run has the axis `disk-latency`. In those runs, it may also yield,
    /// sleep for up to an election timeout, or wait for the writes in flight.
    ///
    /// # Errors
    /// Fails if it has waited for a disk whose writes fail. See [`Completion::checked`].
    pub async fn access(&self) -> io::Result<()> {
        let (delay, _pending) = self.0.enter().delays.begin();
        match delay {
            Delay::None => {}
            Delay::Turns(turns) => {
                for _ in 0..turns {
                    tokio::task::yield_now().await;
                }
            }
            Delay::Sleep(duration) => tokio::time::sleep(duration).await,
            Delay::Queue => self.save(Save::default()).checked().await?,
        }
        Ok(())
    }

    /// Returns the values that were saved last.
    #[must_use]
    pub fn hard_state(&self) -> HardState {
        self.0.enter().hard.clone()
    }

    /// Returns the position before the first entry of the log, which is zero until the log is
    /// compacted or replaced by a snapshot.
    #[must_use]
    pub fn base(&self) -> LogPosition {
        self.0.enter().log.base()
    }

    /// Returns the position of the last entry, or the base if the log is empty.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        self.0.enter().log.last()
    }

    /// Returns those of the entries with these `indexes` that the log has. Indexes start at 1.
    #[must_use]
    pub fn entries(&self, indexes: impl RangeBounds<u64>) -> Vec<Entry> {
        self.0.enter().log.entries(indexes).to_vec()
    }

    /// Writes `save` atomically. A write that would leave a gap in the log fails the run.
    pub fn save(&self, save: Save) -> Completion<()> {
        let (caller, completion) = Completion::new();
        let state = &mut *self.0.enter();
        let Save { term, vote, words, log } = save;

        let last = state.log.last().index;
        let (mut after, mut entries) = log.unwrap_or((last, Vec::new()));
        if state.writes.has_failed() {
            // The repetition of a failed write must not count as a truncation.
            let stored = state.log.entries(after.0.saturating_add(1)..);
            let known = stored.iter().zip(&entries).take_while(|(old, new)| old == new).count();
            after = after.plus(entries.drain(..known).count() as u64);
        }
        if let Err(why) = state.log.check(after, &entries) {
            state.halt(why);
            return completion;
        }

        let truncate_from = (after < last).then(|| after.next());
        let from = truncate_from.or(entries.first().map(|entry| entry.position.index));
        if from.is_some() {
            state.log.replace(after, &entries);
        }

        let has_hard_state = term.is_some() || vote.is_some() || words.is_some();
        let term = term.unwrap_or(state.hard.term);
        let vote = vote.unwrap_or(state.hard.vote);
        let words = words.unwrap_or_else(|| state.hard.words.clone());
        state.hard = HardState { term, vote, words: words.clone() };

        let hard = has_hard_state.then(|| HardRecord { term, vote, ..HardRecord::default() });
        let ack = state.writes.begin(from, words, caller);
        state.effects.push_back(Effect::Persist {
            ack,
            hard,
            truncate_from,
            entries,
            snapshot: None,
        });
        completion
    }

    /// Deletes the entries up to `index`. The run fails unless a durable snapshot covers them.
    pub fn compact(&self, index: LogIndex) {
        let mut state = self.0.enter();
        if index > state.log.base().index {
            state.log.compact(index);
            state.effects.push_back(Effect::CompactTo(index));
        }
    }

    /// Applies committed entries of any kind, after those of earlier calls. The state machine waits until
    /// they are durable on this node.
    pub fn apply(&self, entries: Vec<Entry>) -> Completion<()> {
        let (caller, completion) = Completion::new();
        let mut state = self.0.enter();

        let after =
            entries.last().map_or(NO_WRITE, |last| state.writes.needed_for(last.position.index));
        state.machine.apply(entries, after, caller);
        state.release_work();
        completion
    }

    /// Returns the position that the state machine has once its pending work is complete.
    #[must_use]
    pub fn applied(&self) -> LogPosition {
        self.0.enter().machine.last()
    }

    /// Returns the members as of [`applied`](Self::applied), with the position of their entry.
    #[must_use]
    pub fn applied_members(&self) -> (LogPosition, Members) {
        let state = self.0.enter();
        let applied = state.machine.configuration();
        (applied.position, Members::from(&applied.configuration))
    }

    /// Returns the newest durable snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Option<Snapshot> {
        self.0.enter().machine.snapshot().cloned()
    }

    /// Takes a snapshot at the position [`applied`](Self::applied), which must not be zero, and stores it.
    pub fn take_snapshot(&self) -> Completion<Snapshot> {
        let (caller, completion) = Completion::new();
        let mut state = self.0.enter();

        state.machine.capture(caller);
        state.release_work();
        completion
    }

    /// Stores a snapshot of another node, and restores the state machine from it. The same write discards
    /// the log, unless that has the snapshot's last entry.
    pub fn install(&self, snapshot: Snapshot) -> Completion<()> {
        let (caller, completion) = Completion::new();
        let state = &mut *self.0.enter();

        let keep_log = state.log.contains(snapshot.last());
        let from = (!keep_log).then(|| state.log.base().index.next());
        if !keep_log {
            state.log.reset(&snapshot);
        }

        let (no_caller, _) = Completion::new();
        let ack = state.writes.begin(from, Bytes::new(), no_caller);
        let publish = Publish { stage: None, meta: (*snapshot.0).clone(), keep_log };
        state.effects.push_back(Effect::Persist {
            ack,
            hard: None,
            truncate_from: None,
            entries: Vec::new(),
            snapshot: Some(Box::new(publish)),
        });

        state.machine.install(snapshot, ack, caller);
        completion
    }
}
