//! A model of transactions that append to and read lists, as in Elle's list-append workload.
//!
//! A read reveals the order of all earlier appends to its list, so each transaction's results
//! determine which others it must follow and precede. Together with real-time order, these
//! dependencies form a graph. A cycle proves a violation. Otherwise a topological order is
//! replayed, and the general search decides if that order does not explain every read.
//!
//! The dependencies are those of Adya 1999, applied to lists as in Elle (Alvaro and Kingsbury
//! 2020). This implementation also constrains appends that were never read.

use std::collections::BTreeMap;

use super::cells::{Cells, TxnStep};
use crate::{
    graph::Graph,
    hash::{FixedMap, FixedSet},
    history::Operation,
    model::Model,
    planted::{Mistake, planted},
    quick::{Quick, illegal},
    space::Space,
};

/// One append or read within a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// Appends a value to a list.
    Append {
        /// The list to append to.
        key: u64,
        /// The value to append.
        value: u64,
    },
    /// Reads a whole list.
    Read {
        /// The list to read.
        key: u64,
    },
}

/// A transaction, as the sequence of its steps.
pub type Call = Vec<Step>;
/// The lists that a transaction's reads returned, in order.
pub type Reply = Vec<Vec<u64>>;

/// The model of transactions over lists that are initially empty. All lists form a single state, so
/// histories are not split by key.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListAppend;

impl Model for ListAppend {
    type Call = Call;
    type Reply = Reply;
    type State = BTreeMap<u64, Vec<u64>>;
    type Key = ();

    fn key(&self, _call: &Call) {}

    fn initial(&self) -> Self::State {
        BTreeMap::new()
    }

    fn apply(&self, state: &mut Self::State, call: &Call, reply: Option<&Reply>) -> bool {
        let mut seen = reply.map(|reply| reply.iter());
        for step in call {
            match step {
                Step::Append { key, value } => state.entry(*key).or_default().push(*value),
                Step::Read { key } => {
                    let Some(seen) = &mut seen else { continue };
                    let list = state.get(key).map_or(&[][..], Vec::as_slice);
                    if seen.next().is_none_or(|seen| seen != list) {
                        return false;
                    }
                }
            }
        }
        true
    }

    fn is_read(&self, call: &Call, _reply: Option<&Reply>) -> bool {
        call.iter().all(|step| matches!(step, Step::Read { .. }))
    }

    fn decide(&self, history: &[&Operation<Call, Reply>]) -> Quick {
        decide(history)
    }

    fn may_see(&self, other: &Operation<Call, Reply>, write: &Operation<Call, Reply>) -> bool {
        reads(other)
            .any(|(key, seen)| appends_to(&write.call, key).any(|value| seen.contains(&value)))
    }

    fn may_affect(&self, write: &Call, other: &Call) -> bool {
        write.iter().any(|step| match *step {
            Step::Append { key, .. } => other.contains(&Step::Read { key }),
            Step::Read { .. } => false,
        })
    }

    fn fits(&self, call: &Call, reply: &Reply) -> bool {
        call.iter().filter(|step| matches!(step, Step::Read { .. })).count() == reply.len()
    }

    fn heap_bytes(&self, state: &Self::State) -> usize {
        state.values().map(|list| list.len() * 8 + 64).sum()
    }

    fn space<'a>(&'a self, history: &[&'a Operation<Call, Reply>]) -> Box<dyn Space + 'a> {
        self.space_from(history, BTreeMap::new())
    }

    fn space_from<'a>(
        &'a self,
        history: &[&'a Operation<Call, Reply>],
        first: Self::State,
    ) -> Box<dyn Space + 'a> {
        let transactions: Vec<_> = history.iter().map(|operation| steps_of(operation)).collect();
        let first = first.iter().map(|(&key, list)| (key, &list[..]));
        Box::new(Cells::new(&transactions, first))
    }
}

/// Returns the key and the result of each read of `operation`, if its outcome is known.
fn reads(operation: &Operation<Call, Reply>) -> impl Iterator<Item = (u64, &Vec<u64>)> {
    let keys = operation.call.iter().filter_map(|step| match *step {
        Step::Read { key } => Some(key),
        Step::Append { .. } => None,
    });
    keys.zip(operation.reply.iter().flatten())
}

/// Returns the values that `call` appends to `list`.
fn appends_to(call: &[Step], list: u64) -> impl Iterator<Item = u64> {
    call.iter().filter_map(move |step| match *step {
        Step::Append { key, value } if key == list => Some(value),
        _ => None,
    })
}

/// Pairs the steps of a transaction with the results of its reads.
fn steps_of(operation: &Operation<Call, Reply>) -> Vec<(u64, TxnStep<'_>)> {
    let mut seen = operation.reply.iter().flatten();
    let step = |step: &Step| match *step {
        Step::Append { key, value } => (key, TxnStep::Append(value)),
        Step::Read { key } => {
            (key, seen.next().map_or(TxnStep::ReadUnseen, |seen| TxnStep::Read(seen)))
        }
    };
    operation.call.iter().map(step).collect()
}

/// The contents of a list as one transaction saw it, excluding that transaction's own appends.
#[derive(Clone, Copy, Debug)]
struct View<'a> {
    reader: u32,
    before: &'a [u64],
}

/// All reads and appends of one list.
#[derive(Debug, Default)]
struct List<'a> {
    /// The longest value that was read.
    longest: &'a [u64],
    /// The transaction that read `longest`.
    longest_reader: u32,
    views: Vec<View<'a>>,
    /// Every read, as the transaction and the value that it saw, including its own appends.
    seen: Vec<(u32, &'a [u64])>,
    appends: Vec<(u64, u32)>,
}

fn decide(history: &[&Operation<Call, Reply>]) -> Quick {
    let mut lists: BTreeMap<u64, List<'_>> = BTreeMap::new();
    let mut writers: FixedMap<(u64, u64), u32> = FixedMap::default();
    for (position, operation) in history.iter().enumerate() {
        for step in &operation.call {
            if let Step::Append { key, value } = *step {
                if writers.insert((key, value), position as u32).is_some() {
                    return Quick::NotApplicable;
                }
                lists.entry(key).or_default().appends.push((value, position as u32));
            }
        }
    }

    for (position, operation) in history.iter().enumerate() {
        if let Some(reply) = &operation.reply
            && !record_reads(&mut lists, position as u32, &operation.call, reply)
        {
            return Quick::Illegal(vec![position as u32]);
        }
    }

    let mut committed: Vec<bool> = history.iter().map(|op| op.returned.is_some()).collect();
    for (&key, list) in lists.iter() {
        for &(reader, seen) in &list.seen {
            if !list.longest.starts_with(seen) {
                return illegal([list.longest_reader, reader]);
            }
        }
        for &value in list.longest {
            match writers.get(&(key, value)) {
                Some(&writer) => committed[writer as usize] = true,
                None => return Quick::Illegal(vec![list.longest_reader]),
            }
        }
    }

    let mut graph = Graph::new(history.len() as u32);
    for (&key, list) in lists.iter() {
        if let Err(core) = connect(&mut graph, key, list, &writers, &committed) {
            return illegal(with_longest(history, &lists, core));
        }
    }
    if !planted(Mistake::TransactionsOutOfTime) {
        graph.real_time(history, |at| committed[at].then_some(at as u32));
    }

    let order = match graph.order() {
        Ok(order) => order,
        Err(cycle) => {
            let core: Vec<u32> =
                cycle.into_iter().filter(|&node| (node as usize) < history.len()).collect();
            return illegal(with_longest(history, &lists, shortened(history, core)));
        }
    };

    let mut state = BTreeMap::new();
    let replays = order
        .into_iter()
        .filter(|&node| committed.get(node as usize).is_some_and(|committed| *committed))
        .all(|node| {
            let operation = history[node as usize];
            ListAppend.apply(&mut state, &operation.call, operation.reply.as_ref())
        });
    if replays { Quick::Ok } else { Quick::NotApplicable }
}

/// Records the reads of one transaction. Returns `false` if they are inconsistent with each other
/// or with its own appends.
fn record_reads<'a>(
    lists: &mut BTreeMap<u64, List<'a>>,
    reader: u32,
    call: &[Step],
    reply: &'a [Vec<u64>],
) -> bool {
    let mut own: Vec<(u64, u64)> = Vec::new();
    let mut first: Vec<(u64, &[u64])> = Vec::new();
    let mut replies = reply.iter();

    for step in call {
        let key = match *step {
            Step::Append { key, value } => {
                own.push((key, value));
                continue;
            }
            Step::Read { key } => key,
        };

        let Some(seen) = replies.next() else { return false };
        let own_values: Vec<u64> =
            own.iter().filter(|(list, _)| *list == key).map(|&(_, value)| value).collect();
        if !seen.ends_with(&own_values) {
            return false;
        }

        let before = &seen[..seen.len() - own_values.len()];
        let list = lists.entry(key).or_default();
        match first.iter().find(|(list, _)| *list == key) {
            Some((_, earlier)) if *earlier != before => return false,
            Some(_) => {}
            None => {
                first.push((key, before));
                list.views.push(View { reader, before });
            }
        }

        list.seen.push((reader, seen));
        if seen.len() > list.longest.len() {
            list.longest = seen;
            list.longest_reader = reader;
        }
    }
    true
}

/// Adds the dependency edges for one list. Fails with the conflicting transactions if it finds a
/// conflict directly.
fn connect(
    graph: &mut Graph,
    key: u64,
    list: &List<'_>,
    writers: &FixedMap<(u64, u64), u32>,
    committed: &[bool],
) -> Result<(), Vec<u32>> {
    let writer = |value: u64| writers.get(&(key, value)).copied();
    for &[value, next] in list.longest.array_windows() {
        if let (Some(before), Some(after)) = (writer(value), writer(next))
            && before != after
        {
            graph.edge(before, after);
        }
    }

    let last = list.longest.last().copied().and_then(writer);
    let mut full_readers = Vec::new();
    for &View { reader, before } in &list.views {
        if let Some(source) = before.last().copied().and_then(writer) {
            graph.edge(source, reader);
        }
        match list.longest.get(before.len()) {
            Some(&next) => {
                if let Some(next) = writer(next).filter(|&next| next != reader) {
                    graph.edge(reader, next);
                }
            }
            None => full_readers.push(reader),
        }
    }

    order_unobserved_appends(graph, list, last, full_readers, committed)
}

/// Orders the appends that no read observed after `last`, the last observed writer, and after the
/// `full_readers`, which read the longest value. Fails like [`connect`].
fn order_unobserved_appends(
    graph: &mut Graph,
    list: &List<'_>,
    last: Option<u32>,
    full_readers: Vec<u32>,
    committed: &[bool],
) -> Result<(), Vec<u32>> {
    let observed: FixedSet<u64> = list.longest.iter().copied().collect();
    let mut unobserved: Vec<u32> = list
        .appends
        .iter()
        .filter(|(value, writer)| committed[*writer as usize] && !observed.contains(value))
        .map(|&(_, writer)| writer)
        .collect();
    unobserved.sort();
    unobserved.dedup();
    if unobserved.is_empty() {
        return Ok(());
    }

    // The last observed writer also has unobserved appends. Any other reader of the longest value
    // would have to come both after and before it, so add the edges that close this cycle.
    if let Some(split) = last.filter(|last| unobserved.binary_search(last).is_ok()) {
        for reader in full_readers.into_iter().filter(|&reader| reader != split) {
            graph.edge(reader, split);
        }
        for after in unobserved.into_iter().filter(|&writer| writer != split) {
            graph.edge(split, after);
        }
        return Ok(());
    }

    let (appending, reading): (Vec<u32>, Vec<u32>) =
        full_readers.iter().partition(|reader| unobserved.binary_search(reader).is_ok());
    // If two transactions both read the longest value and then appended, the later one should have
    // seen the earlier one's append.
    if let [one, other, ..] = appending[..] {
        return Err(vec![one, other]);
    }

    let first = graph.node();
    let second = graph.node();
    graph.edge(first, second);
    for before in reading.into_iter().chain(last) {
        graph.edge(before, first);
    }
    for &reader in &appending {
        graph.edge(first, reader);
        graph.edge(reader, second);
    }
    for after in unobserved.into_iter().filter(|writer| !appending.contains(writer)) {
        graph.edge(second, after);
    }
    Ok(())
}

/// Shortens a `cycle` of transactions by one step in real time from the first of them to return. In
/// the graph, such a step is a long chain of time nodes, so the shortest cycle there avoids it.
fn shortened(history: &[&Operation<Call, Reply>], mut cycle: Vec<u32>) -> Vec<u32> {
    let returns = cycle
        .iter()
        .zip(0..)
        .filter_map(|(&node, at)| Some((history[node as usize].returned?, at)));
    let Some((end, first)) = returns.min() else { return cycle };

    cycle.rotate_left(first);
    if let Some(later) = cycle.iter().rposition(|&node| end < history[node as usize].invoked) {
        cycle.drain(1..later);
    }
    cycle
}

/// Extends a `cycle` of transactions with those that read the longest value of each list involved,
/// because such a read shows the order of the appends. Neighbours whose order is evident need none.
fn with_longest(
    history: &[&Operation<Call, Reply>],
    lists: &BTreeMap<u64, List<'_>>,
    cycle: Vec<u32>,
) -> Vec<u32> {
    let mut core = cycle.clone();
    for (&before, &after) in cycle.iter().zip(cycle.iter().cycle().skip(1)) {
        let [first, second] = [before, after].map(|at| history[at as usize]);
        if before != after && evidently_precedes(first, second) {
            continue;
        }
        for Step::Append { key, .. } | Step::Read { key } in first.call.iter().chain(&second.call) {
            if let Some(list) = lists.get(key).filter(|list| !list.longest.is_empty()) {
                core.push(list.longest_reader);
            }
        }
    }
    core
}

/// Returns whether two transactions alone show that both took effect, and in this order.
fn evidently_precedes(first: &Operation<Call, Reply>, second: &Operation<Call, Reply>) -> bool {
    let (Some(end), Some(_)) = (first.returned, second.returned) else { return false };
    let misses_append = |(key, seen): (u64, &Vec<u64>)| {
        appends_to(&second.call, key).any(|value| !seen.contains(&value))
    };
    end < second.invoked || ListAppend.may_see(second, first) || reads(first).any(misses_append)
}
