//! The models and history generators that are compared with brute force.
//!
//! The generators use few values and few clients, so that conflicts are likely and both verdicts
//! are common.

use std::collections::BTreeMap;

use super::{
    Disagreement, Tally, compare,
    key_value::{random_keys, random_strings},
    objects::{random_bank, random_counter, random_lock, random_queue, random_set},
    transactions::{random_lists, random_registers},
};
use crate::{
    erased::BoundModel,
    generate::{Calls, Dice},
    history::Operation,
    initial::Starting,
    model::Model,
    models::{
        bank::Bank, counter::Counter, kv::Kv, lock::Lock, queue::Queue, rw_register::RwRegister,
        set::Set, strings::Strings, txn::ListAppend,
    },
};

/// The maximum number of operations in a history of the key-value model.
const KV_OPERATIONS_MAX: u64 = 7;

/// A model and a generator of random histories for it, for comparing the checker with brute force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// The key-value model with get and put.
    Register,
    /// The key-value model with get, put and compare-and-set.
    CasRegister,
    /// The key-value model with get, put and append.
    Append,
    /// The key-value model with all of its calls.
    Kv,
    /// The string model with get, put and append.
    Strings,
    /// A counter with add and read.
    Counter,
    /// A set with add, remove and contains, checked separately for each element.
    SetByElement,
    /// A set with add, whole-set reads and sometimes remove.
    SetWhole,
    /// A queue with enqueue and dequeue.
    Queue,
    /// A lock with acquire and release.
    Lock,
    /// Transactions that append to and read lists.
    ListAppend,
    /// Transactions that write and read registers.
    RwRegister,
    /// A bank with transfers and reads of all balances.
    Bank,
}

impl Subject {
    /// All subjects.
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

    /// Returns the subject's name for display.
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

    /// Generates one history, compares the decision procedures on it, and returns its tally.
    pub(super) fn run(self, dice: &mut Dice, run: u64) -> Result<Tally, Disagreement> {
        // Use two keys in some runs, to test that keys are kept separate.
        let keys = if run.is_multiple_of(5) { 2 } else { 1 };
        let compare_kv = |dice: &mut Dice, calls: Calls| {
            compare_erased(Kv, random_keys(dice, KV_OPERATIONS_MAX, calls, keys))
        };

        match self {
            Self::Register => compare_kv(dice, Calls::Register),
            Self::CasRegister => compare_kv(dice, Calls::CasRegister),
            Self::Append => compare_kv(dice, Calls::Append),
            Self::Kv => compare_kv(dice, Calls::All),
            Self::Strings => compare_erased(Strings, random_strings(dice)),
            Self::Counter => compare_erased(Counter, random_counter(dice, run)),
            Self::SetByElement => {
                compare_erased(Set::BY_ELEMENT, random_set(dice, run, Set::BY_ELEMENT))
            }
            Self::SetWhole => compare_erased(Set::WHOLE, random_set(dice, run, Set::WHOLE)),
            Self::Queue => compare_erased(Queue, random_queue(dice, run)),
            Self::Lock => compare_erased(Lock, random_lock(dice)),
            Self::ListAppend => compare_erased(ListAppend, random_lists(dice, run)),
            Self::RwRegister => {
                let history = random_registers(dice, run);
                compare_erased(RwRegister::of(&history), history)
            }
            Self::Bank => {
                let history = random_bank(dice);
                compare_erased(Bank::of(&history), history)
            }
        }
    }
}

/// Compares the decision procedures on `history` through the type-erased model, so that they are
/// compiled only once. Returns the tally of this one history.
pub(super) fn compare_erased<M: Model<State: 'static>>(
    model: M,
    history: Vec<Operation<M::Call, M::Reply>>,
) -> Result<Tally, Disagreement> {
    let unknown = history.iter().any(|op| op.returned.is_none());
    let bound = BoundModel::new(model, history);

    // Use the same model wrapper as file checking does, so that the same code is tested.
    let model = Starting::keys(bound.model(), BTreeMap::new());
    let legal = compare(&model, &bound.operations_compared()).map_err(|disagreement| {
        Disagreement { history: format!("{:#?}", bound.history()), ..disagreement }
    })?;
    Ok(Tally { histories: 1, illegal: u64::from(!legal), unknown: u64::from(unknown) })
}
