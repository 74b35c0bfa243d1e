//! Checks session guarantees, which say what a client can rely on from one operation to the next.
//!
//! Written values are unique, so each read identifies the write that it observed. A guarantee makes
//! further writes visible to the read, and all of those on the same key must precede the observed
//! one in a single order of writes. The checker computes the smallest visible sets, which impose
//! the fewest constraints, and builds a graph from them. A cycle in the graph is a violation.
//!
//! Every level also forbids a client from reading a value that depends on its own later writes.
//!
//! The four guarantees are from Terry et al. 1994. Their formulation as constraints on one order
//! follows Viotti and Vukolic 2016.

use std::collections::BTreeMap;

use super::ALL_KEYS;
use crate::{
    Budget, Exhausted, How, Illegal, Verdict,
    graph::Graph,
    hash::FixedMap,
    history::{HistoryError, Operation},
    model::Model,
    register::Access,
};

/// The set of session guarantees to check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Guarantees {
    /// Whether to check monotonic reads.
    pub(super) reads: bool,
    /// Whether to check monotonic writes.
    pub(super) writes: bool,
    /// Whether to check read your writes.
    pub(super) own: bool,
    /// Whether to check writes follow reads.
    pub(super) follow: bool,
}

impl Guarantees {
    /// Returns whether observing one write can make other writes visible.
    const fn is_transitive(self) -> bool {
        self.writes || self.follow
    }
}

/// The number of operations between two polls of the `stop` callback.
const OPERATIONS_PER_POLL: usize = 4096;

/// A set of writes, as a bit set of their numbers.
#[derive(Clone, Debug)]
struct Bits(Vec<u64>);

impl Bits {
    fn new(count: usize) -> Self {
        Self(vec![0; count.div_ceil(64)])
    }

    fn insert(&mut self, bit: u32) {
        self.0[bit as usize / 64] |= 1 << (bit % 64);
    }

    fn join(&mut self, other: &Self) {
        for (word, other) in self.0.iter_mut().zip(&other.0) {
            *word |= other;
        }
    }

    /// Returns the members in `start..end` that are not in `without`.
    fn between(&self, start: u32, end: u32, without: &Self) -> Vec<u32> {
        let mut found = Vec::new();
        for at in start / 64..end.div_ceil(64) {
            let mut word = self.0[at as usize] & !without.0[at as usize];
            while word != 0 {
                let bit = at * 64 + word.trailing_zeros();
                word &= word - 1;
                if (start..end).contains(&bit) {
                    found.push(bit);
                }
            }
        }
        found
    }
}

/// The numbers `start..end` of the writes to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct KeyWrites {
    start: u32,
    end: u32,
}

/// The role of an operation in the session check.
#[derive(Clone, Copy, Debug)]
enum Kind {
    /// A write, with its number.
    Write(u32),
    /// A read, with the number of the write that it observed and the range of write numbers for its
    /// key.
    Read {
        observed: Option<u32>,
        key: KeyWrites,
    },
    Ignored,
}

/// Checks `guarantees` for `history`. `clients` holds the positions of each client's operations.
pub(super) fn check<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    clients: &[Vec<u32>],
    guarantees: Guarantees,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> Result<Verdict, HistoryError> {
    let classified = match classify(model, history)? {
        Ok(classified) => classified,
        Err(read) => return Ok(violation(history, vec![read])),
    };
    let order = match classified.causal_order(clients) {
        Ok(order) => order,
        Err(cycle) => return Ok(violation(history, cycle)),
    };
    let Classified { kinds, write_positions } = classified;

    let mut client_of = vec![0; history.len()];
    for (client, positions) in clients.iter().enumerate() {
        for &position in positions {
            client_of[position as usize] = client;
        }
    }

    let count = write_positions.len();
    let implied_sets = if guarantees.is_transitive() { count } else { 0 };
    let set_bytes = count.div_ceil(64) as u64 * 8;
    let unknown = |exhausted| Ok(Verdict::Unknown { key: ALL_KEYS.to_owned(), exhausted });
    if set_bytes * (clients.len() as u64 * 3 + implied_sets as u64) > budget.memory_bytes {
        return unknown(Exhausted::Memory);
    }

    let mut checker = Checker {
        guarantees,
        constraints: Constraints { graph: Graph::new(count as u32), causes: FixedMap::default() },
        empty: Bits::new(count),
        implied: vec![Bits::new(count); implied_sets],
    };
    let mut sessions: Vec<Session> = clients.iter().map(|_| Session::new(count)).collect();
    for (step, position) in order.into_iter().enumerate() {
        if step.is_multiple_of(OPERATIONS_PER_POLL) && stop() {
            return unknown(Exhausted::Stopped);
        }
        if checker.constraints.graph.bytes() * 3 > budget.memory_bytes {
            return unknown(Exhausted::Memory);
        }

        let session = &mut sessions[client_of[position as usize]];
        match kinds[position as usize] {
            Kind::Ignored => {}
            Kind::Write(write) => checker.write(session, position, write),
            Kind::Read { observed, key } => {
                if let Err(missed) = checker.read(session, position, key, observed) {
                    return Ok(violation(
                        history,
                        vec![write_positions[missed as usize], position],
                    ));
                }
            }
        }
    }

    Ok(match checker.constraints.conflict(&write_positions) {
        Some(core) => violation(history, core),
        None => Verdict::Ok { how: How::Sorting },
    })
}

/// Derives the constraints between writes from the operations, which it visits in causal order.
struct Checker {
    guarantees: Guarantees,
    constraints: Constraints,
    empty: Bits,
    /// For each write, the writes that become visible with it, if the guarantees are transitive.
    implied: Vec<Bits>,
}

impl Checker {
    fn write(&mut self, session: &mut Session, position: u32, write: u32) {
        let guarantees = self.guarantees;
        if guarantees.is_transitive() {
            let mut implied = self.empty.clone();
            implied.insert(write);
            if guarantees.writes {
                implied.join(&session.own);
            }
            if guarantees.follow {
                implied.join(&session.read);
            }
            self.implied[write as usize] = implied;
        }
        self.make_visible(&mut session.own, write);

        if guarantees.writes
            && let Some(last) = session.last_write
        {
            self.constraints.add(last, write, position);
        }
        if guarantees.follow {
            for &observed in &session.observed_since_write {
                self.constraints.add(observed, write, position);
            }
            // If the client's writes are ordered, later ones inherit these constraints through this
            // one. Otherwise each later write needs its own edges.
            if guarantees.writes {
                session.observed_since_write.clear();
            }
        }
        session.last_write = Some(write);
    }

    /// Fails with the number of a visible write if the read nevertheless observed none.
    fn read(
        &mut self,
        session: &mut Session,
        position: u32,
        key: KeyWrites,
        observed: Option<u32>,
    ) -> Result<(), u32> {
        let guarantees = self.guarantees;
        let mut visible = self.empty.clone();
        if guarantees.reads {
            visible.join(&session.read);
        }
        if guarantees.own {
            visible.join(&session.own);
        }
        if let Some(observed) = observed {
            self.make_visible(&mut visible, observed);
        }

        // Skip writes that are already ordered before the one that this client last read from the
        // key. An edge from that write covers them by transitivity.
        let settled = if guarantees.reads { &session.settled } else { &self.empty };
        let mut earlier = visible.between(key.start, key.end, settled);
        if guarantees.reads
            && let Some(&last) = session.observed.get(&key)
        {
            earlier.push(last);
        }

        let Some(observed) = observed else {
            return earlier.first().map_or(Ok(()), |&missed| Err(missed));
        };
        for write in earlier {
            if write != observed {
                self.constraints.add(write, observed, position);
            }
            session.settled.insert(write);
        }

        session.observed.insert(key, observed);
        self.make_visible(&mut session.read, observed);
        if guarantees.follow && !session.observed_since_write.contains(&observed) {
            session.observed_since_write.push(observed);
        }
        Ok(())
    }

    /// Adds `write`, and the writes that become visible with it, to `visible`.
    fn make_visible(&self, visible: &mut Bits, write: u32) {
        if self.guarantees.is_transitive() {
            visible.join(&self.implied[write as usize]);
        } else {
            visible.insert(write);
        }
    }
}

/// The accumulated reads and writes of one client.
#[derive(Debug)]
struct Session {
    /// The writes made visible by this client's own writes.
    own: Bits,
    /// The writes made visible by this client's reads.
    read: Bits,
    /// The writes that are already ordered no later than the one that this client last read from
    /// their key.
    settled: Bits,
    /// The last write that this client read from each key.
    observed: BTreeMap<KeyWrites, u32>,
    last_write: Option<u32>,
    observed_since_write: Vec<u32>,
}

impl Session {
    fn new(count: usize) -> Self {
        Self {
            own: Bits::new(count),
            read: Bits::new(count),
            settled: Bits::new(count),
            observed: BTreeMap::new(),
            last_write: None,
            observed_since_write: Vec::new(),
        }
    }
}

/// The ordering constraints between writes, each with the operation that caused it.
#[derive(Debug)]
struct Constraints {
    graph: Graph,
    causes: FixedMap<(u32, u32), u32>,
}

impl Constraints {
    fn add(&mut self, before: u32, after: u32, cause: u32) {
        if let hashbrown::hash_map::Entry::Vacant(free) = self.causes.entry((before, after)) {
            free.insert(cause);
            self.graph.edge(before, after);
        }
    }

    /// Returns the positions of the writes in a cycle, and of the operations that caused its edges.
    fn conflict(&self, write_positions: &[u32]) -> Option<Vec<u32>> {
        let cycle = self.graph.order().err()?;
        let mut core: Vec<u32> =
            cycle.iter().map(|&write| write_positions[write as usize]).collect();
        for (at, &before) in cycle.iter().enumerate() {
            let after = cycle[(at + 1) % cycle.len()];
            if let Some(&cause) = self.causes.get(&(before, after)) {
                core.push(cause);
            }
        }
        Some(core)
    }
}

fn violation<C, R>(history: &[Operation<C, R>], mut core: Vec<u32>) -> Verdict {
    core.sort_by_key(|&position| history[position as usize].invoked);
    core.dedup();
    let ops: Vec<u64> = core.iter().map(|&position| history[position as usize].op).collect();
    let stuck = ops.last().copied().unwrap_or_default();
    Verdict::Illegal(Illegal { key: ALL_KEYS.to_owned(), ops, prefix: Vec::new(), stuck })
}

struct Classified {
    /// The role of the operation at each position.
    kinds: Vec<Kind>,
    /// The position of each write, by its number.
    write_positions: Vec<u32>,
}

impl Classified {
    /// Orders the operations by client order and reads-from edges. Fails with a cycle if a client
    /// reads from its own future.
    fn causal_order(&self, clients: &[Vec<u32>]) -> Result<Vec<u32>, Vec<u32>> {
        let mut graph = Graph::new(self.kinds.len() as u32);
        for positions in clients {
            for &[earlier, later] in positions.array_windows() {
                graph.edge(earlier, later);
            }
        }
        for (position, kind) in self.kinds.iter().enumerate() {
            if let Kind::Read { observed: Some(write), .. } = kind {
                graph.edge(self.write_positions[*write as usize], position as u32);
            }
        }
        graph.order()
    }
}

/// A register write. The order of the fields is the order in which writes are numbered.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Write<K> {
    key: K,
    value: u64,
    position: u32,
}

/// A register read whose result is known.
struct Read<K> {
    key: K,
    /// The value that the read returned, or `None` for the initial state.
    value: Option<u64>,
    position: u32,
}

/// Classifies the operations and numbers the writes, so that those of one key are consecutive. The
/// inner error is the position of a read that returned a value which was never written.
fn classify<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
) -> Result<Result<Classified, u32>, HistoryError> {
    let mut writes: Vec<Write<M::Key>> = Vec::new();
    let mut reads: Vec<Read<M::Key>> = Vec::new();
    for (position, operation) in history.iter().enumerate() {
        let key = model.key(&operation.call);
        let position = position as u32;
        match model.access(&operation.call, operation.reply.as_ref()) {
            Some(Access::Write(value)) => writes.push(Write { key, value, position }),
            Some(Access::Read(value)) => reads.push(Read { key, value, position }),
            Some(Access::ReadUnseen) => {}
            None => return Err(HistoryError::NotARegister { op: operation.op }),
        }
    }

    writes.sort();
    for (earlier, later) in writes.iter().zip(writes.iter().skip(1)) {
        if earlier.key == later.key && earlier.value == later.value {
            return Err(HistoryError::NotARegister { op: history[later.position as usize].op });
        }
    }

    let mut kinds = vec![Kind::Ignored; history.len()];
    for (number, write) in writes.iter().enumerate() {
        kinds[write.position as usize] = Kind::Write(number as u32);
    }
    for Read { key, value, position } in reads {
        let start = writes.partition_point(|write| write.key < key);
        let end = writes.partition_point(|write| write.key <= key);
        let observed = match value {
            None => None,
            Some(value) => {
                match writes[start..end].binary_search_by_key(&value, |write| write.value) {
                    Ok(found) => Some((start + found) as u32),
                    Err(_) => return Ok(Err(position)),
                }
            }
        };
        let key = KeyWrites { start: start as u32, end: end as u32 };
        kinds[position as usize] = Kind::Read { observed, key };
    }

    let write_positions = writes.into_iter().map(|write| write.position).collect();
    Ok(Ok(Classified { kinds, write_positions }))
}
