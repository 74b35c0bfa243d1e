//! A random history, whatever the model.
//!
//! Clients take turns. An operation takes effect on one machine at some moment between its invocation
//! and its return; one of unknown outcome at any time after its client gave up, or never. Half of
//! the histories are answered as that machine answered, mostly, and half at random.

use std::collections::BTreeMap;

use crate::{generate::Dice, history::Operation, model::Model};

/// Calls and replies of a model.
type History<M> = Vec<Operation<<M as Model>::Call, <M as Model>::Reply>>;

/// A history of up to `ops_max` operations by up to four clients. `ask` draws a call, given the
/// operation's number; `truth` tells the right answer and changes the state; `lie` tells any.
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

/// What clients ask, by the place of their operations.
trait Workload {
    fn ask(&mut self, dice: &mut Dice, number: u64);
    /// The operation at `place` takes effect, and is answered rightly.
    fn take_effect(&mut self, place: usize);
    /// It is answered anyhow.
    fn random_reply(&mut self, dice: &mut Dice, place: usize);
}

/// One machine with the calls made so far and what they are answered.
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

/// When an operation was open.
struct Span {
    client: u64,
    invoked: u64,
    returned: Option<u64>,
}

/// A client.
struct Client {
    number: u64,
    /// The place of its open operation, and whether that took effect.
    open: Option<(usize, bool)>,
}

/// Lets clients ask and be answered at random.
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
                // Unknown: the client goes on under a new number.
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
