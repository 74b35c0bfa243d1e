//! What is compared: every model, each with the ways its histories are drawn.
//!
//! Few values and few clients make conflicts likely, and both verdicts common.

use std::collections::BTreeMap;

use super::{
    Disagreement, compare,
    key_value::{random_keys, random_strings},
    objects::{random_bank, random_counter, random_lock, random_queue, random_set},
    transactions::{random_lists, random_registers},
};
use crate::{
    erased::BoundModel,
    generate::Dice,
    history::Operation,
    initial::Starting,
    model::Model,
    models::{
        bank::Bank, counter::Counter, kv::Kv, lock::Lock, queue::Queue, rw_register::RwRegister,
        set::Set, strings::Strings, txn::ListAppend,
    },
};

/// A model with the way its histories are drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// Get and put.
    Register,
    /// Get, put, compare-and-set.
    CasRegister,
    /// Get, put, append.
    Append,
    /// Everything the key-value machine can do.
    Kv,
    /// Strings: get, put, append.
    Strings,
    /// Add and read.
    Counter,
    /// Add, remove, contains.
    SetByElement,
    /// Add and read the whole set; sometimes remove.
    SetWhole,
    /// Enqueue and dequeue.
    Queue,
    /// Acquire and release.
    Lock,
    /// Transactions on lists.
    ListAppend,
    /// Transactions on registers.
    RwRegister,
    /// Transfers and reads of all balances.
    Bank,
}

impl Subject {
    /// All of them.
    pub const ALL: [Self; 13] = [
        Self::Register,
        Self::CasRegister,
        Self::Append,
        Self::Kv,
        Self::Strings,
        Self::Counter,
        Self::SetByElement,
        Self::SetWhole,
        Self::Queue,
        Self::Lock,
        Self::ListAppend,
        Self::RwRegister,
        Self::Bank,
    ];

    /// For people.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Register => "register",
            Self::CasRegister => "cas-register",
            Self::Append => "append",
            Self::Kv => "kv",
            Self::Strings => "kv-string",
            Self::Counter => "counter",
            Self::SetByElement => "set by element",
            Self::SetWhole => "set",
            Self::Queue => "queue",
            Self::Lock => "lock",
            Self::ListAppend => "list-append",
            Self::RwRegister => "rw-register",
            Self::Bank => "bank",
        }
    }

    /// Draws one history, compares, and tells whether it is linearizable and whether it has an
    /// operation of unknown outcome.
    pub(super) fn run(self, dice: &mut Dice, run: u64) -> Result<(bool, bool), Disagreement> {
        // Some on two keys, which must be told apart.
        let keys = if run.is_multiple_of(5) { 2 } else { 1 };
        match self {
            Self::Register => judge(Kv, random_keys(dice, 7, 0, keys)),
            Self::CasRegister => judge(Kv, random_keys(dice, 7, 1, keys)),
            Self::Append => judge(Kv, random_keys(dice, 7, 2, keys)),
            Self::Kv => judge(Kv, random_keys(dice, 7, 3, keys)),
            Self::Strings => judge(Strings, random_strings(dice)),
            Self::Counter => judge(Counter, random_counter(dice, run)),
            Self::SetByElement => judge(Set::BY_ELEMENT, random_set(dice, run, Set::BY_ELEMENT)),
            Self::SetWhole => judge(Set::WHOLE, random_set(dice, run, Set::WHOLE)),
            Self::Queue => judge(Queue, random_queue(dice, run)),
            Self::Lock => judge(Lock, random_lock(dice)),
            Self::ListAppend => judge(ListAppend, random_lists(dice, run)),
            Self::RwRegister => {
                let history = random_registers(dice, run);
                judge(RwRegister::of(&history), history)
            }
            Self::Bank => {
                let history = random_bank(dice);
                judge(Bank::of(&history), history)
            }
        }
    }
}

/// Compares without the model's types, so that all deciders are compiled once. Also tells whether an
/// outcome is unknown.
pub(super) fn judge<M: Model<State: 'static>>(
    model: M,
    history: Vec<Operation<M::Call, M::Reply>>,
) -> Result<(bool, bool), Disagreement> {
    let unknown = history.iter().any(|op| op.returned.is_none());
    let known = BoundModel::new(model, history);
    // Files are judged by the same code.
    let model = Starting::keys(known.model(), BTreeMap::new());
    let legal = compare(&model, &known.operations_compared()).map_err(|differs| Disagreement {
        history: format!("{:#?}", known.history()),
        ..differs
    })?;
    Ok((legal, unknown))
}
