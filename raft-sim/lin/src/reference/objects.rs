//! Random histories of counters, sets, queues, locks and banks.

use std::collections::BTreeSet;

use super::draw::draw;
use crate::{
    generate::Dice,
    history::Operation,
    model::Model,
    models::{
        bank::{self, Accounts, Balances, Bank},
        counter::{self, Counter},
        lock::{self, Lock},
        queue::{self, Queue},
        set::{self, Set},
    },
};

pub(super) fn random_counter(
    dice: &mut Dice,
    run: u64,
) -> Vec<Operation<counter::Call, counter::Reply>> {
    use counter::{Call, Reply};
    let ask = |dice: &mut Dice, _| match dice.below(5) {
        0..=2 => Call::Read { key: 0 },
        _ if run.is_multiple_of(2) => Call::Add { key: 0, by: 1 },
        _ => Call::Add { key: 0, by: dice.below(5) as i64 - 2 },
    };
    let tells_sum = dice.one_in(3);
    let correct_reply = |state: &mut i128, call: &Call| {
        Counter.apply(state, call, None);
        match call {
            Call::Add { .. } if !tells_sum => Reply::Done,
            _ => Reply::Sum(*state),
        }
    };
    let random_reply = |dice: &mut Dice, call: &Call| match call {
        Call::Add { .. } if !tells_sum => Reply::Done,
        _ => Reply::Sum(i128::from(dice.below(5)) - 1),
    };
    draw(&Counter, dice, 7, ask, correct_reply, random_reply)
}

pub(super) fn random_set(
    dice: &mut Dice,
    run: u64,
    model: Set,
) -> Vec<Operation<set::Call, set::Reply>> {
    use set::{Call, Reply};
    let whole = model.fits(&Call::Read { key: 0 }, &Reply::All(BTreeSet::new()));
    let grows_only = whole && !run.is_multiple_of(4);
    let distinct = grows_only && !dice.one_in(4);
    let ask = |dice: &mut Dice, number| {
        let value = if distinct { number } else { dice.below(2) };
        match dice.below(6) {
            0..=2 if whole => Call::Read { key: 0 },
            0..=2 => Call::Contains { key: 0, value },
            3 if !grows_only => Call::Remove { key: 0, value },
            _ => Call::Add { key: 0, value },
        }
    };
    let tells = !grows_only && dice.one_in(3);
    let correct_reply = |state: &mut BTreeSet<u64>, call: &Call| {
        let is = match call {
            Call::Add { value, .. } => state.insert(*value),
            Call::Remove { value, .. } => state.remove(value),
            Call::Contains { value, .. } => return Reply::Is(state.contains(value)),
            Call::Read { .. } => return Reply::All(state.clone()),
        };
        if tells { Reply::Is(is) } else { Reply::Done }
    };
    let random_reply = |dice: &mut Dice, call: &Call| match call {
        Call::Read { .. } => Reply::All((0..dice.below(4)).map(|_| dice.below(5)).collect()),
        Call::Contains { .. } => Reply::Is(dice.one_in(2)),
        _ if tells => Reply::Is(dice.one_in(2)),
        _ => Reply::Done,
    };
    draw(&model, dice, 7, ask, correct_reply, random_reply)
}

pub(super) fn random_queue(dice: &mut Dice, run: u64) -> Vec<Operation<queue::Call, queue::Reply>> {
    use queue::{Call, Reply};
    let distinct = !run.is_multiple_of(4);
    let ask = |dice: &mut Dice, number| {
        if dice.one_in(2) {
            let value = if distinct { number } else { dice.below(2) };
            Call::Enqueue { key: 0, value }
        } else {
            Call::Dequeue { key: 0 }
        }
    };
    let correct_reply = |state: &mut Vec<u64>, call: &Call| match *call {
        Call::Enqueue { value, .. } => {
            state.push(value);
            Reply::Done
        }
        Call::Dequeue { .. } => Reply::Taken((!state.is_empty()).then(|| state.remove(0))),
    };
    let random_reply = |dice: &mut Dice, call: &Call| match call {
        Call::Enqueue { .. } => Reply::Done,
        Call::Dequeue { .. } if dice.one_in(3) => Reply::Taken(None),
        Call::Dequeue { .. } => Reply::Taken(Some(dice.below(6))),
    };
    let mut history = draw(&Queue, dice, 8, ask, correct_reply, random_reply);
    if dice.one_in(2) {
        // Remove dequeues with an unknown outcome, so that the specialized queue algorithm applies.
        history.retain(|op| op.returned.is_some() || matches!(op.call, Call::Enqueue { .. }));
    }
    history
}

pub(super) fn random_lock(dice: &mut Dice) -> Vec<Operation<lock::Call, lock::Reply>> {
    use lock::{Call, Reply};
    let owners = dice.below(3);
    let ask = |dice: &mut Dice, _| {
        let owner = (owners > 0).then(|| dice.below(owners));
        if dice.one_in(2) {
            Call::Acquire { key: 0, owner }
        } else {
            Call::Release { key: 0, owner }
        }
    };
    let tells = dice.one_in(2);
    let correct_reply = |state: &mut Option<Option<u64>>, call: &Call| {
        let before = *state;
        let right = Lock.apply(state, call, Some(&Reply::Done));
        if !right {
            *state = before;
        }
        if right { Reply::Done } else { Reply::Refused }
    };
    let random_reply = |dice: &mut Dice, _: &Call| {
        if tells && dice.one_in(3) { Reply::Refused } else { Reply::Done }
    };
    draw(&Lock, dice, 7, ask, correct_reply, random_reply)
}

/// Generates a history of a bank with three accounts, whose initial balances the checker has to
/// infer.
pub(super) fn random_bank(dice: &mut Dice) -> Vec<Operation<bank::Call, bank::Reply>> {
    use bank::{Call, Reply};
    let held: Balances = (0..3).map(|account| (account, i128::from(dice.below(4)))).collect();
    let known = Bank::new([(0, held.clone())].into()).with_negative_balances();
    let ask = |dice: &mut Dice, _| match dice.below(2) {
        0 => Call::Read { key: 0 },
        _ => {
            let (from, to) = (dice.below(3), dice.below(3));
            Call::Transfer { key: 0, from, to, amount: 1 + dice.below(2) as i64 }
        }
    };
    let correct_reply = |state: &mut Accounts, call: &Call| {
        known.apply(state, call, None);
        match (call, state) {
            (Call::Read { .. }, Accounts::Hold(balances)) => Reply::All(balances.clone()),
            _ => Reply::Done,
        }
    };
    let random_reply = |dice: &mut Dice, call: &Call| match call {
        Call::Transfer { .. } => Reply::Done,
        Call::Read { .. } => {
            let (from, to) = (dice.below(3), dice.below(3));
            let mut balances = held.clone();
            *balances.entry(from).or_default() -= 1;
            *balances.entry(to).or_default() += 1;
            Reply::All(balances)
        }
    };
    draw(&known, dice, 7, ask, correct_reply, random_reply)
}
