//! A specialized search for register transactions in which every written value is unique.
//!
//! A read then identifies its writer, and a value must not be overwritten while an unplaced
//! transaction still has to read it. The relevant contents of the registers therefore follow from
//! the set of placed transactions, and nearly every wrong choice is detected immediately. The
//! algorithm processes returns in time order like the general search, but does not need model
//! states.
//!
//! A transaction with an unknown outcome is treated as committed exactly if another one read a
//! value that it wrote. Otherwise it can be left out of any valid order.

use std::collections::BTreeSet;

use super::{Call, Reply, Step, reads};
use crate::{
    hash::{FixedMap, FixedSet},
    history::Operation,
    planted::{Mistake, planted},
    quick::{Quick, illegal},
    search::mask::{Mask, Wide},
    window::with_unknown_outcome,
};

/// The index that stands for no transaction, version, slot or return.
const NONE: u32 = u32::MAX;

/// One version of a register, created by a write. The first version of each register is its initial
/// state.
#[derive(Clone, Copy, Debug)]
struct Version {
    key: u32,
    /// The number of unplaced transactions that read this version.
    readers: u32,
    writer: u32,
}

#[derive(Clone, Debug, Default)]
struct Transaction {
    /// The distinct versions that the transaction read, excluding its own writes.
    reads: Vec<u32>,
    /// The versions that the transaction installs, one for each register that it writes.
    writes: Vec<u32>,
    is_committed: bool,
}

/// Decides the transactions of one group of registers, given in order of invocation.
pub(super) fn decide(history: &[&Operation<Call, Reply>]) -> Quick {
    let (transactions, versions) = match resolve_reads(history) {
        Ok(resolved) => resolved,
        Err(quick) => return quick,
    };
    let events = Events::new(history, &transactions, &versions);
    if events.slots <= 64 {
        walk::<u64>(history, &transactions, &versions, &events)
    } else {
        walk::<Wide>(history, &transactions, &versions, &events)
    }
}

/// The maximum number of dead ends that are examined for a dependency cycle to report.
const DEAD_ENDS_MAX: usize = 64;

fn walk<M: Mask>(
    history: &[&Operation<Call, Reply>],
    transactions: &[Transaction],
    versions: &[Version],
    events: &Events,
) -> Quick {
    let mut furthest = 0;
    let verdict = Walk::<M>::new(transactions, versions, events).run(&mut |walk| {
        furthest = furthest.max(walk.next_return);
        None
    });
    if !matches!(verdict, Quick::Illegal(_)) {
        return verdict;
    }

    // Repeat the search to find what blocked it at its furthest point. A cycle found there may be
    // due to an earlier choice, so report it only if its transactions also have no valid order by
    // themselves.
    let mut attempts_left = DEAD_ENDS_MAX;
    let explained = Walk::<M>::new(transactions, versions, events).run(&mut |walk| {
        if walk.next_return < furthest || attempts_left == 0 {
            return None;
        }
        attempts_left -= 1;
        let core = walk.blocked();
        is_contradiction(history, transactions, versions, &core).then(|| illegal(core))
    });

    match explained {
        Quick::Illegal(core) if !core.is_empty() => Quick::Illegal(core),
        _ => illegal(0..history.len() as u32),
    }
}

/// Returns whether the transactions in `core` have no valid order, even if the writers that they
/// read from may take effect at any time after their invocation.
fn is_contradiction(
    history: &[&Operation<Call, Reply>],
    transactions: &[Transaction],
    versions: &[Version],
    core: &BTreeSet<u32>,
) -> bool {
    let read = core.iter().flat_map(|&at| &transactions[at as usize].reads);
    let writers = read.map(|&version| versions[version as usize].writer);
    let subset: BTreeSet<u32> =
        writers.filter(|&at| at != NONE).chain(core.iter().copied()).collect();
    let subset: Vec<Operation<Call, Reply>> = subset
        .into_iter()
        .map(|at| {
            let operation = history[at as usize];
            if core.contains(&at) { operation.clone() } else { with_unknown_outcome(operation) }
        })
        .collect();
    let subset: Vec<&Operation<Call, Reply>> = subset.iter().collect();

    let Ok((transactions, versions)) = resolve_reads(&subset) else { return true };
    let events = Events::new(&subset, &transactions, &versions);
    let verdict = Walk::<Wide>::new(&transactions, &versions, &events).run(&mut |_| None);
    matches!(verdict, Quick::Illegal(_))
}

/// The transaction that wrote a value, and the version that the write created.
#[derive(Clone, Copy)]
struct Write {
    writer: u32,
    /// `NONE` if the same transaction overwrote the value.
    version: u32,
}

/// The versions of all registers, indexed for resolving reads.
struct VersionIndex {
    versions: Vec<Version>,
    /// The initial version of each register.
    keys: FixedMap<u64, u32>,
    /// The writes by register and value.
    written: FixedMap<(u64, u64), Write>,
}

/// Creates all versions, and records each in the transaction that installs it. Returns `None` if
/// a value is written to the same register twice.
fn index_writes(
    history: &[&Operation<Call, Reply>],
    transactions: &mut [Transaction],
) -> Option<VersionIndex> {
    let mut keys: FixedMap<u64, u32> = FixedMap::default();
    let mut versions: Vec<Version> = Vec::new();
    let mut written = FixedMap::default();

    for key in history.iter().flat_map(|operation| &operation.call).map(|step| step.key()) {
        let next = versions.len() as u32;
        if *keys.entry(key).or_insert(next) == next {
            versions.push(Version { key: next, readers: 0, writer: NONE });
        }
    }

    for (position, operation) in history.iter().enumerate() {
        let writer = position as u32;
        let mut last: FixedMap<u64, u64> = FixedMap::default();
        for step in &operation.call {
            if let Step::Write { key, value } = *step {
                if written.insert((key, value), Write { writer, version: NONE }).is_some() {
                    return None;
                }
                last.insert(key, value);
            }
        }

        for step in &operation.call {
            if let Step::Write { key, value } = *step
                && last.get(&key) == Some(&value)
            {
                let version = versions.len() as u32;
                written.insert((key, value), Write { writer, version });
                versions.push(Version { key: keys[&key], readers: 0, writer });
                transactions[position].writes.push(version);
            }
        }
    }
    Some(VersionIndex { versions, keys, written })
}

/// Resolves every read to the version that it observed. Returns a verdict early if a read is
/// impossible or the algorithm does not apply.
fn resolve_reads(
    history: &[&Operation<Call, Reply>],
) -> Result<(Vec<Transaction>, Vec<Version>), Quick> {
    let mut transactions = vec![Transaction::default(); history.len()];
    let VersionIndex { mut versions, keys, written } =
        index_writes(history, &mut transactions).ok_or(Quick::NotApplicable)?;

    for (position, operation) in history.iter().enumerate() {
        transactions[position].is_committed |= operation.returned.is_some();
        if operation.reply.is_none() {
            continue;
        }

        let reader = position as u32;
        let mut own: FixedMap<u64, u64> = FixedMap::default();
        let mut seen: FixedMap<u64, Option<u64>> = FixedMap::default();
        let mut results = reads(operation).map(|(_, seen)| seen);
        for step in &operation.call {
            let key = match *step {
                Step::Write { key, value } => {
                    own.insert(key, value);
                    continue;
                }
                Step::Read { key } => key,
            };

            let Some(result) = results.next() else { return Err(Quick::NotApplicable) };
            if let Some(own) = own.get(&key) {
                if result != Some(*own) {
                    return Err(Quick::Illegal(vec![reader]));
                }
                continue;
            }
            if let Some(earlier) = seen.insert(key, result) {
                if earlier != result {
                    return Err(Quick::Illegal(vec![reader]));
                }
                continue;
            }

            let version = match result {
                None => keys[&key],
                Some(value) => {
                    let Some(&Write { writer, version }) = written.get(&(key, value)) else {
                        return Err(Quick::Illegal(vec![reader]));
                    };
                    let is_earlier = writer != reader
                        && operation
                            .returned
                            .is_some_and(|end| history[writer as usize].invoked < end);
                    if version == NONE || !is_earlier {
                        return Err(illegal([writer, reader]));
                    }
                    version
                }
            };

            versions[version as usize].readers += 1;
            transactions[position].reads.push(version);
            if let Some(writer) = transactions.get_mut(versions[version as usize].writer as usize) {
                writer.is_committed = true;
            }
        }
    }
    Ok((transactions, versions))
}

/// The order in which transactions begin, and the return by which each must be placed.
#[derive(Debug)]
struct Events {
    /// For each transaction, its slot among those that are pending at the same time.
    slot: Vec<u32>,
    /// For each transaction, the index in `returns` by which it must be in the serial order.
    end: Vec<u32>,
    /// The indexes in the history of the completed transactions, in order of return.
    returns: Vec<u32>,
    /// The indexes in the history of the transactions that the serial order must contain, in order
    /// of invocation. These are the transactions that completed or whose writes were read.
    begins: Vec<u32>,
    /// For each return, the number of transactions in `begins` that are invoked before it.
    entered: Vec<u32>,
    /// For each return, the transactions that must be in the serial order by then, and so free
    /// their slots in the table of pending transactions.
    leaves: Vec<Vec<u32>>,
    slots: usize,
}

impl Events {
    fn new(
        history: &[&Operation<Call, Reply>],
        transactions: &[Transaction],
        versions: &[Version],
    ) -> Self {
        let is_committed = |&at: &u32| transactions[at as usize].is_committed;
        let begins: Vec<u32> = (0..history.len() as u32).filter(is_committed).collect();
        let end = |at: &u32| history[*at as usize].returned;
        let mut returns: Vec<u32> = begins.iter().copied().filter(|at| end(at).is_some()).collect();
        returns.sort_by_key(end);

        let mut rank = vec![NONE; history.len()];
        // A write with an unknown outcome must take effect before the first of its readers returns.
        for (number, &reader) in returns.iter().enumerate() {
            for &version in &transactions[reader as usize].reads {
                if let Some(writer) = rank.get_mut(versions[version as usize].writer as usize) {
                    *writer = (*writer).min(number as u32);
                }
            }
        }
        for (number, &at) in returns.iter().enumerate() {
            rank[at as usize] = number as u32;
        }

        let mut leaves = vec![Vec::new(); returns.len()];
        for &at in &begins {
            if let Some(leaves) = leaves.get_mut(rank[at as usize] as usize) {
                leaves.push(at);
            }
        }

        let mut slot = vec![NONE; history.len()];
        let mut free = Vec::new();
        let mut slots = 0;
        let mut entered = Vec::with_capacity(returns.len() + 1);
        let mut next = 0;
        for (number, at) in returns.iter().enumerate() {
            while let Some(&begun) = begins.get(next)
                && end(at).is_some_and(|returned| history[begun as usize].invoked < returned)
            {
                if let Some(reused) = free.pop() {
                    slot[begun as usize] = reused;
                } else {
                    slot[begun as usize] = slots;
                    slots += 1;
                }
                next += 1;
            }
            entered.push(next as u32);
            free.extend(leaves[number].iter().map(|&leaving| slot[leaving as usize]));
        }
        Self { slot, end: rank, returns, begins, entered, leaves, slots: slots as usize }
    }
}

/// The number of search states allowed per transaction, on top of a fixed 1,000. Beyond this, the
/// general search takes over.
const STATES_PER_TRANSACTION: usize = 64;

/// A search state on the current path, with its untried candidates.
struct Frame<M> {
    next_return: u32,
    placed: M,
    order: usize,
    candidates: Vec<u32>,
}

struct Walk<'a, M> {
    transactions: &'a [Transaction],
    versions: Vec<Version>,
    events: &'a Events,
    next_return: u32,
    placed: M,
    /// The pending transactions by slot number, including those already added to the order being
    /// built.
    pending: Vec<u32>,
    /// The current version of each register.
    current: Vec<u32>,
    order: Vec<u32>,
    /// A stack of overwritten versions, for undoing placements.
    overwritten: Vec<u32>,
    seen: FixedSet<(u32, M)>,
}

impl<'a, M: Mask> Walk<'a, M> {
    fn new(transactions: &'a [Transaction], versions: &[Version], events: &'a Events) -> Self {
        let mut walk = Self {
            transactions,
            versions: versions.to_vec(),
            events,
            next_return: 0,
            placed: M::empty(events.slots),
            pending: vec![NONE; events.slots],
            // A register is identified by the number of its initial version.
            current: (0..versions.len() as u32).collect(),
            order: Vec::new(),
            overwritten: Vec::new(),
            seen: FixedSet::default(),
        };
        walk.enter(0, events.entered.first().copied().unwrap_or_default());
        walk
    }

    /// Runs the search. `at_dead_end` is called at each dead end, and can end the search by
    /// returning a verdict.
    fn run(mut self, at_dead_end: &mut dyn FnMut(&Self) -> Option<Quick>) -> Quick {
        let visited_max = STATES_PER_TRANSACTION * self.transactions.len() + 1_000;
        let mut frames: Vec<Frame<M>> = Vec::new();
        self.settle();

        while (self.next_return as usize) < self.events.returns.len() {
            let mut candidates = Vec::new();
            if self.seen.insert((self.next_return, self.placed.clone())) {
                candidates.extend(self.unplaced().filter(|&at| self.can_follow(at)));
                // Candidates are popped from the end, so the one that returns first is tried first.
                candidates.sort_by_key(|&at| core::cmp::Reverse(self.events.end[at as usize]));
            }

            if self.seen.len() > visited_max {
                return Quick::NotApplicable;
            }
            if candidates.is_empty()
                && let Some(verdict) = at_dead_end(&self)
            {
                return verdict;
            }

            frames.push(Frame {
                next_return: self.next_return,
                placed: self.placed.clone(),
                order: self.order.len(),
                candidates,
            });

            loop {
                let Some(frame) = frames.last_mut() else { return Quick::Illegal(Vec::new()) };
                let next = frame.candidates.pop();
                self.placed = frame.placed.clone();
                self.backtrack(frame.next_return, frame.order);
                if let Some(next) = next {
                    self.place(next);
                    break;
                }
                frames.pop();
            }
            self.settle();
        }
        Quick::Ok
    }

    fn unplaced(&self) -> impl Iterator<Item = u32> {
        let pending = self.pending.iter().enumerate();
        pending
            .filter(|&(slot, &at)| at != NONE && !self.placed.has(slot as u32))
            .map(|(_, &at)| at)
    }

    /// Returns whether transaction `at` can be placed next: all versions that it read are current,
    /// and no other transaction still has to read one that it overwrites.
    fn can_follow(&self, at: u32) -> bool {
        let Transaction { reads, writes, .. } = &self.transactions[at as usize];
        let current = |version: u32| self.current[self.versions[version as usize].key as usize];
        (planted(Mistake::ReadsAnyTime) || reads.iter().all(|&version| current(version) == version))
            && writes.iter().all(|&version| {
                let overwritten = current(version);
                let readers = self.versions[overwritten as usize].readers;
                if reads.contains(&overwritten) { readers == 1 } else { readers == 0 }
            })
    }

    fn place(&mut self, at: u32) {
        let Transaction { reads, writes, .. } = &self.transactions[at as usize];
        for &version in reads {
            self.versions[version as usize].readers -= 1;
        }
        for &version in writes {
            let current = &mut self.current[self.versions[version as usize].key as usize];
            self.overwritten.push(*current);
            *current = version;
        }
        self.placed.set(self.events.slot[at as usize]);
        self.order.push(at);
    }

    fn undo(&mut self, at: u32) {
        let Transaction { reads, writes, .. } = &self.transactions[at as usize];
        for &version in writes.iter().rev() {
            let before = self.overwritten.pop().unwrap_or(version);
            self.current[self.versions[version as usize].key as usize] = before;
        }
        for &version in reads {
            self.versions[version as usize].readers += 1;
        }
    }

    fn enter(&mut self, from: u32, to: u32) {
        for &at in &self.events.begins[from as usize..to as usize] {
            self.pending[self.events.slot[at as usize] as usize] = at;
        }
    }

    /// Places all transactions that need no branching, and advances past each return whose
    /// transaction is placed.
    ///
    /// A transaction whose writes are never read can be placed as soon as it is able to run,
    /// because any valid order that has it later stays valid if it is moved here.
    fn settle(&mut self) {
        loop {
            let needs_no_choice = |at: &u32| {
                let unread = |&version: &u32| self.versions[version as usize].readers == 0;
                self.transactions[*at as usize].writes.iter().all(unread) && self.can_follow(*at)
            };
            let next = self.unplaced().find(needs_no_choice);
            if let Some(at) = next {
                self.place(at);
                continue;
            }

            let Some(&awaited) = self.events.returns.get(self.next_return as usize) else { break };
            if !self.placed.has(self.events.slot[awaited as usize]) {
                break;
            }

            for &leaving in &self.events.leaves[self.next_return as usize] {
                let slot = self.events.slot[leaving as usize];
                self.placed.clear(slot);
                self.pending[slot as usize] = NONE;
            }
            let from = self.events.entered[self.next_return as usize];
            self.next_return += 1;
            let to = self.events.entered.get(self.next_return as usize).copied().unwrap_or(from);
            self.enter(from, to);
        }
    }

    fn backtrack(&mut self, next_return: u32, order: usize) {
        while self.next_return > next_return {
            let to = self.events.entered.get(self.next_return as usize).copied();
            self.next_return -= 1;
            let from = self.events.entered[self.next_return as usize];
            for &at in &self.events.begins[from as usize..to.unwrap_or(from) as usize] {
                self.pending[self.events.slot[at as usize] as usize] = NONE;
            }
            for &leaving in &self.events.leaves[self.next_return as usize] {
                self.pending[self.events.slot[leaving as usize] as usize] = leaving;
            }
        }

        while self.order.len() > order {
            if let Some(at) = self.order.pop() {
                self.undo(at);
            }
        }
    }

    /// Returns the transactions of a dependency cycle at a dead end, and the writers that
    /// `waits_for` adds. Every unplaced transaction there waits for another, so following the waits
    /// must lead to a cycle.
    fn blocked(&self) -> BTreeSet<u32> {
        let placed: FixedSet<u32> = self.order.iter().copied().collect();
        let awaited = self.events.returns[self.next_return as usize];
        let mut path = Vec::new();
        let mut writers = Vec::new();
        let mut at = awaited;
        while !path.contains(&at) {
            path.push(at);
            // A transaction that has not been invoked yet waits for the one that returns next.
            let begun = self.unplaced().any(|pending| pending == at);
            at = if begun { self.waits_for(at, &placed, &mut writers) } else { awaited };
        }

        let start = path.iter().position(|&before| before == at).unwrap_or_default();
        path.drain(start..).chain(writers).filter(|&at| at != NONE).collect()
    }

    /// Returns a transaction that must precede `at`, or `at` if there is none. If the result is a
    /// reader of a version that `at` would overwrite, also adds the writer of the version to
    /// `writers`.
    fn waits_for(&self, at: u32, placed: &FixedSet<u32>, writers: &mut Vec<u32>) -> u32 {
        let Transaction { reads, writes, .. } = &self.transactions[at as usize];
        let current = |version: u32| self.current[self.versions[version as usize].key as usize];
        if let Some(&version) = reads.iter().find(|&&version| current(version) != version) {
            return self.versions[version as usize].writer;
        }

        let versions = writes.iter().map(|&version| current(version));
        for version in versions {
            let reader = (0..self.transactions.len() as u32).find(|reader| {
                *reader != at
                    && !placed.contains(reader)
                    && self.transactions[*reader as usize].reads.contains(&version)
            });
            if let Some(reader) = reader {
                let writer = self.versions[version as usize].writer;
                if writer != NONE {
                    writers.push(writer);
                }
                return reader;
            }
        }
        at
    }
}
