//! Random histories for the two key-value models, whose values are lists of tokens and strings
//! respectively.

use super::draw::draw;
use crate::{
    generate::{Calls, Dice, correct_reply},
    history::Operation,
    model::Model,
    models::{
        kv::{Call, Kv, Reply},
        strings::{Call as TextCall, Reply as TextReply, Strings},
    },
};

/// Generates a random single-key history of the key-value model with up to `ops_max` operations. It
/// may or may not be linearizable.
///
/// `mix` selects the calls: 0 gives get and put, 1 adds compare-and-set to those, 2 adds append
/// instead, and any other value gives all calls.
pub fn random_kv(dice: &mut Dice, ops_max: u64, mix: u64) -> Vec<Operation> {
    let calls = match mix {
        0 => Calls::Register,
        1 => Calls::CasRegister,
        2 => Calls::Append,
        _ => Calls::All,
    };
    random_keys(dice, ops_max, calls, 1)
}

/// Generates a random history of the key-value model on up to `keys` keys.
pub(super) fn random_keys(
    dice: &mut Dice,
    ops_max: u64,
    calls: Calls,
    keys: u32,
) -> Vec<Operation> {
    // Either give each put a unique value, or draw from very few values.
    let distinct = dice.one_in(2);
    let values = if distinct { ops_max } else { 1 + dice.below(3) };

    let next_call = |dice: &mut Dice, number| {
        let key = if keys > 1 { dice.below(u64::from(keys)) as u32 } else { 0 };
        let mut call = random_call(dice, values, calls, key);
        if let Call::Put { value, .. } = &mut call
            && distinct
        {
            *value = number;
        }
        call
    };
    draw(&Kv, dice, ops_max, next_call, correct_reply, |dice, call| {
        random_reply(dice, call, values)
    })
}

fn random_call(dice: &mut Dice, values: u64, calls: Calls, key: u32) -> Call {
    let value = dice.below(values);
    match (calls, dice.below(10)) {
        (_, 0..=3) => Call::Get { key },
        (Calls::Register, _)
        | (Calls::CasRegister | Calls::Append, 4..=6)
        | (Calls::All, 4..=5) => Call::Put { key, value },
        (Calls::CasRegister, _) => {
            let expected = dice.below(values);
            let old = if dice.one_in(4) { None } else { Some(expected) };
            Call::Cas { key, old, new: value }
        }
        (Calls::Append, _) | (Calls::All, 6..=7) => Call::Append { key, value },
        (Calls::All, 8) => Call::Delete { key },
        (Calls::All, _) => {
            let expected = dice.below(values);
            let old = if dice.one_in(3) { None } else { Some(expected) };
            Call::Cas { key, old, new: value }
        }
    }
}

fn random_reply(dice: &mut Dice, call: &Call, values: u64) -> Reply {
    match call {
        Call::Get { .. } => {
            let length = if dice.one_in(4) { dice.below(3) } else { 1 };
            let list: Vec<u64> = (0..length).map(|_| dice.below(values)).collect();
            Reply::Value { value: Some(list).filter(|list| !list.is_empty()) }
        }
        Call::Put { .. } | Call::Delete { .. } | Call::Append { .. } => Reply::Done,
        Call::Cas { .. } => Reply::Swapped { ok: dice.one_in(2) },
    }
}

/// Generates a random single-key history of the string model.
pub(super) fn random_strings(dice: &mut Dice) -> Vec<Operation<TextCall, TextReply>> {
    let texts = ["", "a", "b", "ab", "c"];
    let values = 2 + dice.below(4);
    let text = |dice: &mut Dice| texts[dice.below(values) as usize].to_owned();
    let key = String::new();

    let random_call = |dice: &mut Dice, _| match dice.below(8) {
        0..=3 => TextCall::Get { key: key.clone() },
        4..=5 => TextCall::Put { key: key.clone(), value: text(dice) },
        _ => TextCall::Append { key: key.clone(), value: text(dice) },
    };

    let correct_reply = |state: &mut String, call: &TextCall| {
        let reply = match call {
            TextCall::Get { .. } => TextReply::Value(state.clone()),
            TextCall::Put { .. } | TextCall::Append { .. } => TextReply::Done,
        };
        Strings.apply(state, call, None);
        reply
    };
    let random_reply = |dice: &mut Dice, call: &TextCall| match call {
        TextCall::Get { .. } => TextReply::Value(text(dice) + &text(dice)),
        TextCall::Put { .. } | TextCall::Append { .. } => TextReply::Done,
    };

    draw(&Strings, dice, 7, random_call, correct_reply, random_reply)
}
