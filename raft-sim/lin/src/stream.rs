//! Checks a history incrementally, while it is being recorded.
//!
//! Once a prefix of a history is not linearizable, no extension of it is, so a violation can be
//! reported during a run. After each return, [`Stream`] keeps the set of all search states that
//! could explain the history so far. If that set becomes empty, the history is not linearizable.
//!
//! A reply is processed only when every operation invoked before it has completed or been
//! abandoned. Knowing those outcomes prunes the choices early and avoids backtracking.
//!
//! The algorithm is a breadth-first form of just-in-time linearization (Lowe 2017). It shares no
//! code with the main search, and tests compare the two.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{
    Budget, Exhausted,
    model::Model,
    planted::{Mistake, planted},
};
use crate::hash::FixedMap;

/// The verdict of a streaming check so far.
///
/// `Illegal` is final. `Unknown` never returns to `Ok`, but becomes `Illegal` if another key has a
/// violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The history is linearizable up to the last reply that was processed.
    Ok {
        /// The number of replies processed so far.
        taken_up: u64,
    },
    /// The history is not linearizable, whatever happens later.
    Illegal {
        /// The affected key, in its `Debug` representation.
        key: String,
        /// The id of the operation whose reply cannot be explained.
        op: u64,
    },
    /// The budget for one key ran out, so that key is no longer checked.
    Unknown {
        /// The undecided key, in its `Debug` representation.
        key: String,
        /// The limit that was reached.
        exhausted: Exhausted,
    },
}

/// The reason why a [`Stream`] rejected an event. A rejected event leaves the stream unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamError {
    /// The client already has a pending operation. This includes an abandoned one, after which the
    /// client must continue under a new id.
    StillOpen {
        /// The id of the client.
        client: u64,
        /// The id of the client's pending operation.
        op: u64,
    },
    /// An outcome was reported for a client that is not waiting for one.
    NothingOpen {
        /// The id of the client.
        client: u64,
    },
    /// The reply is of a kind that the operation's call can never produce.
    ForeignReply {
        /// The id of the operation.
        op: u64,
    },
    /// An operation with the same id was already invoked.
    DuplicateOperation {
        /// The duplicated id.
        op: u64,
    },
}

impl fmt::Display for StreamError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StillOpen { client, op } => write!(
                f,
                "operation {op} of client {client} is still pending; after an unknown outcome, \
                 continue with a new client id"
            ),
            Self::NothingOpen { client } => {
                write!(
                    f,
                    "client {client} receives a response but has no pending operation; call \
                     `invoked` first"
                )
            }
            Self::ForeignReply { op } => {
                write!(
                    f,
                    "the reply of operation {op} is of the wrong kind for its call; record the \
                     reply that the model defines for this call"
                )
            }
            Self::DuplicateOperation { op } => {
                write!(f, "operation {op} appears twice; give each operation its own id")
            }
        }
    }
}

impl std::error::Error for StreamError {}

/// The outcome of an operation, as far as it is known.
#[derive(Clone, Debug)]
enum Outcome<R> {
    Open,
    Answered(R),
    /// The client abandoned the operation, which may take effect at any later time or never.
    GivenUp,
    /// The operation definitely had no effect.
    Failed,
}

#[derive(Clone, Debug)]
struct Entry<M: Model> {
    op: u64,
    call: M::Call,
    fate: Outcome<M::Reply>,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Invoked(u64),
    Returned(u64),
}

/// An incremental linearizability checker, which consumes invocations and replies in the order in
/// which they happen.
///
/// # Examples
///
/// ```
/// use raft_lin::Budget;
/// use raft_lin::models::counter::{Call, Counter, Reply};
/// use raft_lin::stream::{Progress, Stream};
///
/// let mut stream = Stream::new(Counter, Budget::default());
///
/// // Client 1 adds 5 (operation 0).
/// stream.invoked(1, 0, Call::Add { key: 0, by: 5 }).unwrap();
/// let progress = stream.returned(1, Reply::Done).unwrap();
/// assert!(matches!(progress, Progress::Ok { .. }));
///
/// // Client 2 then reads a stale value (operation 1).
/// stream.invoked(2, 1, Call::Read { key: 0 }).unwrap();
/// let progress = stream.returned(2, Reply::Sum(0)).unwrap();
/// assert!(matches!(progress, Progress::Illegal { op: 1, .. }));
/// ```
#[derive(Debug)]
pub struct Stream<M: Model> {
    model: M,
    budget: Budget,
    entries: BTreeMap<u64, Entry<M>>,
    ids: BTreeSet<u64>,
    next: u64,
    /// For each client with a pending operation: the entry number, the operation id, and whether
    /// the client abandoned it.
    clients: BTreeMap<u64, (u64, u64, bool)>,
    events: VecDeque<Event>,
    keys: BTreeMap<M::Key, Frontier<M>>,
    taken_up: u64,
    spent: Option<(String, Exhausted)>,
    illegal: Option<(String, u64)>,
}

impl<M: Model> Stream<M> {
    /// Creates a checker with an empty history. `budget` applies to each key, and limits the total
    /// number of search states visited and the memory for those that are retained.
    #[must_use]
    pub const fn new(model: M, budget: Budget) -> Self {
        Self {
            model,
            budget,
            entries: BTreeMap::new(),
            ids: BTreeSet::new(),
            next: 0,
            clients: BTreeMap::new(),
            events: VecDeque::new(),
            keys: BTreeMap::new(),
            taken_up: 0,
            spent: None,
            illegal: None,
        }
    }

    /// Records that `client` invoked `call` as the operation with id `op`.
    ///
    /// # Errors
    /// Returns an error if the client has a pending or abandoned operation, or if `op` was already
    /// used.
    pub fn invoked(&mut self, client: u64, op: u64, call: M::Call) -> Result<(), StreamError> {
        if let Some(&(_, op, _)) = self.clients.get(&client) {
            return Err(StreamError::StillOpen { client, op });
        }
        if !self.ids.insert(op) {
            return Err(StreamError::DuplicateOperation { op });
        }
        let number = self.next;
        self.next += 1;
        self.clients.insert(client, (number, op, false));
        self.entries.insert(number, Entry { op, call, fate: Outcome::Open });
        self.events.push_back(Event::Invoked(number));
        Ok(())
    }

    /// Records that `client` received `reply` to its pending operation, and returns the verdict so
    /// far.
    ///
    /// # Errors
    /// Returns an error if the client is not waiting for a reply, or if its call can never produce
    /// this kind of reply.
    pub fn returned(&mut self, client: u64, reply: M::Reply) -> Result<Progress, StreamError> {
        let number = self.open(client)?;
        if let Some(entry) = self.entries.get_mut(&number) {
            if !self.model.fits(&entry.call, &reply) {
                return Err(StreamError::ForeignReply { op: entry.op });
            }
            entry.fate = Outcome::Answered(reply);
        }
        self.clients.remove(&client);
        self.events.push_back(Event::Returned(number));
        Ok(self.process_events())
    }

    /// Records that `client` abandoned its pending operation, for example after a timeout, and
    /// returns the verdict so far.
    ///
    /// The operation may take effect at any later time, or never. The client must use a new id for
    /// further operations.
    ///
    /// # Errors
    /// Returns an error if the client is not waiting for a reply.
    pub fn gave_up(&mut self, client: u64) -> Result<Progress, StreamError> {
        let number = self.open(client)?;
        self.end(number, Outcome::GivenUp);
        if let Some((_, _, gave_up)) = self.clients.get_mut(&client) {
            *gave_up = true;
        }
        Ok(self.process_events())
    }

    /// Records that the pending operation of `client` had no effect and never will, and returns the
    /// verdict so far.
    ///
    /// # Errors
    /// Returns an error if the client is not waiting for a reply.
    pub fn failed(&mut self, client: u64) -> Result<Progress, StreamError> {
        let number = self.open(client)?;
        self.end(number, Outcome::Failed);
        self.clients.remove(&client);
        Ok(self.process_events())
    }

    /// Ends the history and returns the final verdict. Operations that are still pending get an
    /// unknown outcome.
    pub fn finish(mut self) -> Progress {
        for entry in self.entries.values_mut().filter(|entry| matches!(entry.fate, Outcome::Open)) {
            entry.fate = Outcome::GivenUp;
        }
        self.process_events()
    }

    /// Returns the verdict so far.
    #[must_use]
    pub fn progress(&self) -> Progress {
        match (&self.illegal, &self.spent) {
            (Some((key, op)), _) => Progress::Illegal { key: key.clone(), op: *op },
            (None, Some((key, exhausted))) => {
                Progress::Unknown { key: key.clone(), exhausted: *exhausted }
            }
            (None, None) => Progress::Ok { taken_up: self.taken_up },
        }
    }

    fn open(&self, client: u64) -> Result<u64, StreamError> {
        match self.clients.get(&client) {
            Some(&(number, _, false)) => Ok(number),
            _ => Err(StreamError::NothingOpen { client }),
        }
    }

    fn end(&mut self, number: u64, fate: Outcome<M::Reply>) {
        if let Some(entry) = self.entries.get_mut(&number) {
            entry.fate = fate;
        }
    }

    /// Processes queued events until it reaches the invocation of an operation whose outcome is not
    /// yet known.
    fn process_events(&mut self) -> Progress {
        while self.illegal.is_none() {
            let Some(&event) = self.events.front() else { break };
            let (Event::Invoked(number) | Event::Returned(number)) = event;
            let Some(entry) = self.entries.get(&number) else { break };
            let key = self.model.key(&entry.call);
            let frontier = self
                .keys
                .entry(key.clone())
                .or_insert_with(|| Frontier::new(self.model.initial_of(&key)));
            match (event, &entry.fate) {
                // All later events must wait for this operation's outcome.
                (_, Outcome::Open) => break,
                (Event::Invoked(_), fate) => {
                    let reply = match fate {
                        Outcome::Answered(reply) => Some(reply.clone()),
                        _ => None,
                    };
                    if !matches!(fate, Outcome::Failed) {
                        frontier.invoke(&self.model, number, entry.call.clone(), reply);
                    }
                    if !matches!(fate, Outcome::Answered(_)) {
                        self.entries.remove(&number);
                    }
                }
                (Event::Returned(_), _) => {
                    let op = entry.op;
                    match frontier.take_return(&self.model, number, &self.budget) {
                        Ok(true) => self.taken_up += 1,
                        Ok(false) => self.illegal = Some((format!("{key:?}"), op)),
                        Err(exhausted) => {
                            self.spent.get_or_insert_with(|| (format!("{key:?}"), exhausted));
                        }
                    }
                    self.entries.remove(&number);
                }
            }
            self.events.pop_front();
        }
        self.progress()
    }
}

/// A search state: one way in which the history so far could have been linearized.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SearchState {
    state: u32,
    /// The operations that have taken effect but not yet returned, sorted by entry number.
    placed: Vec<u64>,
    /// The unknown-outcome operations that have taken effect, sorted by entry number.
    used: Vec<u64>,
}

#[derive(Debug)]
struct PendingOperation<M: Model> {
    call: M::Call,
    /// The reply, or `None` if the outcome is unknown.
    reply: Option<M::Reply>,
    read: bool,
}

/// The set of all search states that one key can currently be in.
#[derive(Debug)]
struct Frontier<M: Model> {
    states: Vec<M::State>,
    ids: FixedMap<M::State, u32>,
    heap_bytes: usize,
    pending: BTreeMap<u64, PendingOperation<M>>,
    situations: BTreeSet<SearchState>,
    visited: u64,
    spent: Option<Exhausted>,
}

impl<M: Model> Frontier<M> {
    fn new(initial: M::State) -> Self {
        let first = SearchState { state: 0, placed: Vec::new(), used: Vec::new() };
        let mut ids = FixedMap::default();
        ids.insert(initial.clone(), 0);
        Self {
            states: vec![initial],
            ids,
            heap_bytes: 0,
            pending: BTreeMap::new(),
            situations: BTreeSet::from_iter([first]),
            visited: 0,
            spent: None,
        }
    }

    fn invoke(&mut self, model: &M, number: u64, call: M::Call, reply: Option<M::Reply>) {
        let read = model.is_read(&call, reply.as_ref());
        // Ignore a read with an unknown result, because it neither changes nor constrains the
        // state.
        if !(read && reply.is_none()) {
            self.pending.insert(number, PendingOperation { call, reply, read });
        }
    }

    /// Processes the return of operation `number`, by advancing to the search states in which it
    /// has taken effect. Returns `false` if there are none.
    fn take_return(&mut self, model: &M, number: u64, budget: &Budget) -> Result<bool, Exhausted> {
        if let Some(exhausted) = self.spent {
            return Err(exhausted);
        }
        let mut seen = BTreeSet::new();
        let mut next = BTreeSet::new();
        let mut work: Vec<SearchState> =
            core::mem::take(&mut self.situations).into_iter().collect();
        while let Some(mut situation) = work.pop() {
            self.visited += 1;
            let held = seen.len() + next.len() + work.len();
            if let Some(exhausted) = self.over_budget(held, budget) {
                self.spent = Some(exhausted);
                return Err(exhausted);
            }
            self.place_reads(model, &mut situation);
            if let Ok(at) = situation.placed.binary_search(&number) {
                situation.placed.remove(at);
                next.insert(situation);
                continue;
            }
            if !seen.insert(situation.clone()) {
                continue;
            }
            let open: Vec<u64> = self.pending.keys().copied().collect();
            for other in open {
                if let Some(after) = self.place(model, &situation, other) {
                    work.push(after);
                }
            }
        }
        self.pending.remove(&number);
        self.situations = remove_subsumed(next);
        Ok(!self.situations.is_empty())
    }

    fn over_budget(&self, held: usize, budget: &Budget) -> Option<Exhausted> {
        let open = self.pending.len() * 16;
        let bytes = held * (size_of::<SearchState>() + open)
            + self.states.len() * 2 * size_of::<M::State>()
            + 2 * self.heap_bytes;
        if self.visited > budget.configurations {
            Some(Exhausted::Configurations)
        } else if bytes as u64 > budget.memory_bytes {
            Some(Exhausted::Memory)
        } else {
            None
        }
    }

    /// Places all pending reads that are valid in the current state. Doing so never rules out a
    /// later choice.
    fn place_reads(&self, model: &M, situation: &mut SearchState) {
        for (number, pending) in self.pending.iter().filter(|(_, pending)| pending.read) {
            if let Err(at) = situation.placed.binary_search(number) {
                let mut state = self.states[situation.state as usize].clone();
                if model.apply(&mut state, &pending.call, pending.reply.as_ref()) {
                    situation.placed.insert(at, *number);
                }
            }
        }
    }

    fn place(&mut self, model: &M, situation: &SearchState, number: u64) -> Option<SearchState> {
        let pending = self.pending.get(&number)?;
        let unknown = pending.reply.is_none();
        let list = if unknown { &situation.used } else { &situation.placed };
        let at = list.binary_search(&number).err()?;
        let mut state = self.states[situation.state as usize].clone();
        if pending.read || !model.apply(&mut state, &pending.call, pending.reply.as_ref()) {
            return None;
        }
        let fresh = self.states.len() as u32;
        let id = *self.ids.entry(state.clone()).or_insert(fresh);
        if id == fresh {
            self.heap_bytes += model.heap_bytes(&state);
            self.states.push(state);
        }
        if unknown && id == situation.state {
            return None; // An unknown-outcome operation that changes nothing can be omitted.
        }
        let mut after = SearchState { state: id, ..situation.clone() };
        let list = if unknown { &mut after.used } else { &mut after.placed };
        list.insert(at, number);
        Some(after)
    }
}

/// Removes each search state that is subsumed by an otherwise equal one which used only a subset of
/// its unknown-outcome operations.
fn remove_subsumed(all: BTreeSet<SearchState>) -> BTreeSet<SearchState> {
    /// The maximum number of retained search states that each one is compared with.
    const COMPARED_MAX: usize = 64;
    let mut kept: BTreeMap<(u32, Vec<u64>), Vec<Vec<u64>>> = BTreeMap::new();
    let mut sorted: Vec<SearchState> = all.into_iter().collect();
    sorted.sort_by_key(|situation| situation.used.len());
    for SearchState { state, placed, used } in sorted {
        let list = kept.entry((state, placed)).or_default();
        let covers = |few: &Vec<u64>| {
            planted(Mistake::StreamCoversTooMuch)
                || few.iter().all(|number| used.binary_search(number).is_ok())
        };
        if !list.iter().take(COMPARED_MAX).any(covers) {
            list.push(used);
        }
    }
    kept.into_iter()
        .flat_map(|((state, placed), list)| {
            list.into_iter().map(move |used| SearchState { state, placed: placed.clone(), used })
        })
        .collect()
}

/// Checks a complete `history` by feeding it to a [`Stream`] one event at a time.
///
/// # Errors
/// Returns an error if the stream rejects an event, for example because of a duplicate operation
/// id.
pub fn replay<M: Model>(
    model: M,
    history: &[super::history::Operation<M::Call, M::Reply>],
    budget: &Budget,
) -> Result<Progress, StreamError> {
    let mut ends: Vec<(u64, bool, usize)> = Vec::with_capacity(history.len() * 2);
    for (position, operation) in history.iter().enumerate() {
        ends.push((operation.invoked, false, position));
        ends.extend(operation.returned.map(|at| (at, true, position)));
    }
    ends.sort();
    let mut stream = Stream::new(model, *budget);
    // Give each operation its own client id, so that the history's use of client ids cannot cause
    // errors.
    for (_, returns, position) in ends {
        let operation = &history[position];
        let client = position as u64;
        match (&operation.reply, returns) {
            (Some(reply), true) => drop(stream.returned(client, reply.clone())?),
            (reply, _) => {
                stream.invoked(client, operation.op, operation.call.clone())?;
                if reply.is_none() {
                    stream.gave_up(client)?;
                }
            }
        }
    }
    Ok(stream.finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::models::kv::{Call, Kv, Reply};

    #[test]
    fn a_stale_read_is_told_while_the_run_goes_on() {
        let mut stream = Stream::new(Kv, Budget::default());
        let put = |value| Call::Put { key: 0, value };
        let seen = |value| Reply::Value { value: Some(vec![value]) };
        stream.invoked(1, 0, put(1)).unwrap();
        assert_eq!(stream.returned(1, Reply::Done), Ok(Progress::Ok { taken_up: 1 }));
        stream.invoked(1, 1, put(2)).unwrap();
        stream.invoked(2, 2, Call::Get { key: 0 }).unwrap();
        assert_eq!(stream.returned(1, Reply::Done), Ok(Progress::Ok { taken_up: 1 }), "waits");
        assert_eq!(stream.returned(2, seen(1)), Ok(Progress::Ok { taken_up: 3 }));
        stream.invoked(2, 3, Call::Get { key: 0 }).unwrap();
        let illegal = Progress::Illegal { key: "0".into(), op: 3 };
        assert_eq!(stream.returned(2, seen(1)), Ok(illegal.clone()));
        // The verdict is final, whatever events follow.
        stream.invoked(2, 4, put(1)).unwrap();
        assert_eq!(stream.returned(2, Reply::Done), Ok(illegal.clone()));
        assert_eq!(stream.finish(), illegal);
    }

    #[test]
    fn what_is_given_up_may_be_seen_much_later_and_what_failed_never() {
        for failed in [false, true] {
            let mut stream = Stream::new(Kv, Budget::default());
            stream.invoked(1, 0, Call::Put { key: 0, value: 7 }).unwrap();
            if failed { stream.failed(1) } else { stream.gave_up(1) }.unwrap();
            stream.invoked(2, 1, Call::Get { key: 0 }).unwrap();
            let value = Some(vec![7]);
            let told = stream.returned(2, Reply::Value { value }).unwrap();
            assert_eq!(matches!(told, Progress::Illegal { .. }), failed, "{told:?}");
        }
    }

    #[test]
    fn mistakes_are_refused_and_change_nothing() {
        let mut stream = Stream::new(Kv, Budget::default());
        let get = Call::Get { key: 0 };
        assert_eq!(stream.returned(1, Reply::Done), Err(StreamError::NothingOpen { client: 1 }));
        stream.invoked(1, 0, get.clone()).unwrap();
        let open = Err(StreamError::StillOpen { client: 1, op: 0 });
        assert_eq!(stream.invoked(1, 1, get.clone()), open);
        let twice = Err(StreamError::DuplicateOperation { op: 0 });
        assert_eq!(stream.invoked(2, 0, get.clone()), twice);
        let foreign = Err(StreamError::ForeignReply { op: 0 });
        assert_eq!(stream.returned(1, Reply::Done), foreign);
        stream.gave_up(1).unwrap();
        assert_eq!(stream.invoked(1, 1, get), Err(StreamError::StillOpen { client: 1, op: 0 }));
    }

    #[test]
    fn a_spent_budget_is_told_and_stays() {
        let tiny = Budget { configurations: 3, memory_bytes: 1 << 20 };
        let mut stream = Stream::new(Kv, tiny);
        for client in 0..6 {
            stream.invoked(client, client, Call::Append { key: 0, value: client }).unwrap();
        }
        for client in 0..6 {
            stream.returned(client, Reply::Done).unwrap();
        }
        let exhausted = Exhausted::Configurations;
        assert_eq!(stream.finish(), Progress::Unknown { key: "0".into(), exhausted });
    }
}
