//! Generates small random histories for any model.
//!
//! Clients take steps in random order. An operation takes effect on a single state machine at some
//! point between its invocation and its return. An abandoned operation may also take effect later,
//! or never. In half of the histories, most replies are the correct ones from that state machine.
//! In the other half, all replies are random.

use std::collections::BTreeMap;

use crate::{generate::Dice, history::Operation, model::Model};

/// A history with the call and reply types of model `M`.
type History<M> = Vec<Operation<<M as Model>::Call, <M as Model>::Reply>>;

/// Generates a history of up to `ops_max` operations by up to four clients.
///
/// `ask` generates the call for a given operation number. `truth` applies a call to the state and
/// returns the correct reply. `lie` returns a random reply.
pub(super) fn draw<M: Model>(
    model: &M,
    dice: &mut Dice,
    ops_max: u64,
    ask: impl FnMut(&mut Dice, u64) -> M::Call,
    correct_reply: impl FnMut(&mut M::State, &M::Call) -> M::Reply,
    random_reply: impl FnMut(&mut Dice, &M::Call) -> M::Reply,
) -> History<M> {
    let mut machine = ModelWorkload {
        model,
        ask,
        correct_reply,
        random_reply,
        states: BTreeMap::new(),
        history: Vec::new(),
    };
    let spans = take_turns(dice, ops_max, &mut machine);
    let mut operations = Vec::with_capacity(machine.history.len());
    for ((call, reply), (op, span)) in machine.history.into_iter().zip((0..).zip(spans)) {
        let Span { client, invoked, returned } = span;
        let reply = reply.filter(|_| returned.is_some());
        operations.push(Operation { op, client, invoked, returned, call, reply, index: None });
    }
    operations
}

/// The model-specific part of history generation. Operations are identified by their index.
trait Workload {
    fn ask(&mut self, dice: &mut Dice, number: u64);
    /// Applies the operation at index `place` and records its correct reply.
    fn take_effect(&mut self, place: usize);
    /// Replaces the reply of the operation at index `place` with a random one.
    fn random_reply(&mut self, dice: &mut Dice, place: usize);
}

/// A single state machine, with the calls made so far and their replies.
struct ModelWorkload<'a, M: Model, A, T, L> {
    model: &'a M,
    ask: A,
    correct_reply: T,
    random_reply: L,
    states: BTreeMap<M::Key, M::State>,
    history: Vec<(M::Call, Option<M::Reply>)>,
}

impl<M, A, T, L> Workload for ModelWorkload<'_, M, A, T, L>
where
    M: Model,
    A: FnMut(&mut Dice, u64) -> M::Call,
    T: FnMut(&mut M::State, &M::Call) -> M::Reply,
    L: FnMut(&mut Dice, &M::Call) -> M::Reply,
{
    fn ask(&mut self, dice: &mut Dice, number: u64) {
        let call = (self.ask)(dice, number);
        self.history.push((call, None));
    }

    fn take_effect(&mut self, place: usize) {
        let (call, reply) = &mut self.history[place];
        let key = self.model.key(call);
        let first = || self.model.initial_of(&key);
        let state = self.states.entry(key.clone()).or_insert_with(first);
        *reply = Some((self.correct_reply)(state, call));
    }

    fn random_reply(&mut self, dice: &mut Dice, place: usize) {
        let (call, reply) = &mut self.history[place];
        *reply = Some((self.random_reply)(dice, call));
    }
}

/// The client and time interval of an operation.
struct Span {
    client: u64,
    invoked: u64,
    returned: Option<u64>,
}

/// A simulated client.
struct Client {
    number: u64,
    /// The index of the client's pending operation, and whether it has taken effect.
    open: Option<(usize, bool)>,
}

/// Interleaves the clients' invocations, effects and returns at random, and returns the interval of
/// each operation.
fn take_turns(dice: &mut Dice, ops_max: u64, asked: &mut dyn Workload) -> Vec<Span> {
    let ops = 1 + dice.below(ops_max);
    let clients = 1 + dice.below(4);
    let honest = dice.one_in(2);
    let mut spans: Vec<Span> = Vec::new();
    let mut asking: Vec<Client> =
        (0..clients).map(|number| Client { number, open: None }).collect();
    let mut given_up: Vec<usize> = Vec::new();
    let (mut clock, mut numbers) = (0, clients);
    while (spans.len() as u64) < ops || asking.iter().any(|client| client.open.is_some()) {
        if !given_up.is_empty() && dice.one_in(4) {
            let late = given_up.swap_remove(dice.below(given_up.len() as u64) as usize);
            asked.take_effect(late);
        }
        let client = &mut asking[dice.below(clients) as usize];
        match client.open.take() {
            None if (spans.len() as u64) < ops => {
                client.open = Some((spans.len(), false));
                clock += 1;
                asked.ask(dice, spans.len() as u64);
                spans.push(Span { client: client.number, invoked: clock, returned: None });
            }
            None => {}
            Some((place, took_effect)) if dice.one_in(8) => {
                // The client abandons the operation and continues under a new id.
                given_up.extend((!took_effect).then_some(place));
                client.number = numbers;
                numbers += 1;
            }
            Some((place, false)) => {
                asked.take_effect(place);
                client.open = Some((place, true));
            }
            Some((place, true)) => {
                clock += 1;
                spans[place].returned = Some(clock);
                if !honest || dice.one_in(12) {
                    asked.random_reply(dice, place);
                }
            }
        }
    }
    spans
}
