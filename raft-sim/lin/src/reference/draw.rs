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
/// `random_call` generates the call for a given operation number. `correct_reply` applies a call to
/// the state and returns its reply. `random_reply` returns any reply that fits the call.
pub(super) fn draw<M: Model>(
    model: &M,
    dice: &mut Dice,
    ops_max: u64,
    random_call: impl FnMut(&mut Dice, u64) -> M::Call,
    correct_reply: impl FnMut(&mut M::State, &M::Call) -> M::Reply,
    random_reply: impl FnMut(&mut Dice, &M::Call) -> M::Reply,
) -> History<M> {
    let mut workload = ModelWorkload {
        model,
        random_call,
        correct_reply,
        random_reply,
        states: BTreeMap::new(),
        history: Vec::new(),
    };
    let spans = take_turns(dice, ops_max, &mut workload);

    let mut operations = Vec::with_capacity(workload.history.len());
    for ((call, reply), (op, span)) in workload.history.into_iter().zip((0..).zip(spans)) {
        let Span { client, invoked, returned } = span;
        let reply = if returned.is_some() { reply } else { None };
        operations.push(Operation { op, client, invoked, returned, call, reply, index: None });
    }
    operations
}

/// The model-specific part of history generation. Operations are identified by their index.
trait Workload {
    fn random_call(&mut self, dice: &mut Dice, number: u64);
    /// Applies the operation at index `position` and records its correct reply.
    fn take_effect(&mut self, position: usize);
    /// Replaces the reply of the operation at index `position` with a random one.
    fn random_reply(&mut self, dice: &mut Dice, position: usize);
}

/// A single state machine, with the calls made so far and their replies.
struct ModelWorkload<'a, M: Model, A, T, L> {
    model: &'a M,
    random_call: A,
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
    fn random_call(&mut self, dice: &mut Dice, number: u64) {
        let call = (self.random_call)(dice, number);
        self.history.push((call, None));
    }

    fn take_effect(&mut self, position: usize) {
        let (call, reply) = &mut self.history[position];
        let key = self.model.key(call);
        let first = || self.model.initial_of(&key);
        let state = self.states.entry(key.clone()).or_insert_with(first);
        *reply = Some((self.correct_reply)(state, call));
    }

    fn random_reply(&mut self, dice: &mut Dice, position: usize) {
        let (call, reply) = &mut self.history[position];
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
    id: u64,
    pending: Option<Pending>,
}

/// An operation that a client has invoked and is still waiting for.
struct Pending {
    position: usize,
    took_effect: bool,
}

/// Interleaves the clients' invocations, effects and returns at random, and returns the interval of
/// each operation.
fn take_turns(dice: &mut Dice, ops_max: u64, workload: &mut dyn Workload) -> Vec<Span> {
    let ops = 1 + dice.below(ops_max);
    let client_count = 1 + dice.below(4);
    let mostly_correct = dice.one_in(2);

    let mut spans: Vec<Span> = Vec::new();
    let mut clients: Vec<Client> =
        (0..client_count).map(|id| Client { id, pending: None }).collect();
    let mut abandoned: Vec<usize> = Vec::new();
    let mut clock = 0;
    let mut next_id = client_count;

    while (spans.len() as u64) < ops || clients.iter().any(|client| client.pending.is_some()) {
        if !abandoned.is_empty() && dice.one_in(4) {
            let late = abandoned.swap_remove(dice.below(abandoned.len() as u64) as usize);
            workload.take_effect(late);
        }

        let client = &mut clients[dice.below(client_count) as usize];
        match client.pending.take() {
            None if (spans.len() as u64) < ops => {
                client.pending = Some(Pending { position: spans.len(), took_effect: false });
                clock += 1;
                workload.random_call(dice, spans.len() as u64);
                spans.push(Span { client: client.id, invoked: clock, returned: None });
            }
            None => {}
            Some(Pending { position, took_effect }) if dice.one_in(8) => {
                // The client abandons the operation and continues under a new id.
                if !took_effect {
                    abandoned.push(position);
                }
                client.id = next_id;
                next_id += 1;
            }
            Some(Pending { position, took_effect: false }) => {
                workload.take_effect(position);
                client.pending = Some(Pending { position, took_effect: true });
            }
            Some(Pending { position, took_effect: true }) => {
                clock += 1;
                spans[position].returned = Some(clock);
                if !mostly_correct || dice.one_in(12) {
                    workload.random_reply(dice, position);
                }
            }
        }
    }
    spans
}
