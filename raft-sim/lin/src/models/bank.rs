//! A bank model, with transfers between accounts and atomic reads of all balances.
//!
//! Every read must show exactly the balances that the preceding transfers left, so the total never
//! changes. Histories usually do not record the initial balances. They are derived in advance from
//! a read that overlaps no transfer if there is one, and otherwise from the first read in each
//! candidate order. Histories have the shape of Jepsen's bank test.

use std::collections::{BTreeMap, BTreeSet};

use super::bounds;
use crate::{
    history::{Endpoint, Operation, sorted_endpoints},
    model::Model,
};

/// A map from account to balance.
pub type Balances = BTreeMap<u64, i128>;

/// A request to a bank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// Moves money from one account to another.
    Transfer {
        /// The bank that holds the accounts.
        key: u64,
        /// The account to debit.
        from: u64,
        /// The account to credit.
        to: u64,
        /// The amount to move.
        amount: i64,
    },
    /// Reads all balances.
    Read {
        /// The bank to read.
        key: u64,
    },
}

/// A reply from a bank.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The transfer succeeded.
    Done,
    /// The balances that a read returned.
    All(Balances),
}

/// The state of a bank, as far as it is known.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Accounts {
    /// The current balance of each account.
    Hold(Balances),
    /// The net change of each account so far. This is used until a read reveals the actual
    /// balances.
    Gained(Balances),
}

/// The model of a bank with transfers and reads of all balances.
#[derive(Clone, Debug, Default)]
pub struct Bank {
    first: BTreeMap<u64, Balances>,
    may_be_negative: bool,
}

impl Bank {
    /// Creates a model in which each bank in `first` begins with the given balances. The initial
    /// balances of other banks are inferred from their reads.
    #[must_use]
    pub const fn new(first: BTreeMap<u64, Balances>) -> Self {
        Self { first, may_be_negative: false }
    }

    /// Creates a model with the initial balances that `history` determines unambiguously, through
    /// reads that overlap no transfer.
    #[must_use]
    pub fn of(history: &[Operation<Call, Reply>]) -> Self {
        Self::new(initial_balances_from_quiet_reads(history))
    }

    /// Allows reads to show negative balances, which are otherwise a violation.
    #[must_use]
    pub const fn with_negative_balances(mut self) -> Self {
        self.may_be_negative = true;
        self
    }
}

/// Returns the sum of `balances`. Like each balance, it wraps around at the limits of its type.
pub(crate) fn total(balances: &Balances) -> i128 {
    balances.values().copied().fold(0, i128::wrapping_add)
}

/// The maximum number of accounts whose balances `refute` checks.
const ACCOUNTS_MAX: usize = 100;

impl Model for Bank {
    type Call = Call;
    type Reply = Reply;
    type State = Accounts;
    type Key = u64;

    fn key(&self, call: &Call) -> u64 {
        match *call {
            Call::Transfer { key, .. } | Call::Read { key } => key,
        }
    }

    fn initial(&self) -> Accounts {
        Accounts::Gained(Balances::new())
    }

    fn initial_of(&self, key: &u64) -> Accounts {
        self.first.get(key).map_or_else(|| self.initial(), |first| Accounts::Hold(first.clone()))
    }

    fn apply(&self, state: &mut Accounts, call: &Call, reply: Option<&Reply>) -> bool {
        match (call, reply) {
            (&Call::Transfer { from, to, amount, .. }, None | Some(Reply::Done)) => {
                let (Accounts::Hold(balances) | Accounts::Gained(balances)) = state;
                for (account, gain) in [(from, -i128::from(amount)), (to, i128::from(amount))] {
                    let balance = balances.entry(account).or_default();
                    *balance = balance.wrapping_add(gain);
                }
                true
            }
            (Call::Read { .. }, None) => true,
            (Call::Read { .. }, Some(Reply::All(all))) => {
                let is_consistent = match state {
                    Accounts::Hold(balances) => all == balances,
                    Accounts::Gained(gained) => gained.keys().all(|key| all.contains_key(key)),
                };
                if is_consistent && matches!(state, Accounts::Gained(_)) {
                    *state = Accounts::Hold(all.clone());
                }
                is_consistent && (self.may_be_negative || all.values().all(|&balance| balance >= 0))
            }
            (Call::Transfer { .. } | Call::Read { .. }, Some(_)) => false,
        }
    }

    fn is_read(&self, call: &Call, reply: Option<&Reply>) -> bool {
        // If the initial balances are unknown, a completed read fixes them and therefore changes
        // the state.
        matches!(call, Call::Read { key } if reply.is_none() || self.first.contains_key(key))
    }

    fn refute(&self, history: &[&Operation<Call, Reply>]) -> Option<Vec<u32>> {
        fn balances(operation: &Operation<Call, Reply>) -> Option<&Balances> {
            if let Some(Reply::All(all)) = &operation.reply { Some(all) } else { None }
        }

        let reads = || (0..).zip(history).filter_map(|(at, op)| Some((at, balances(op)?)));

        let (first, first_balances) = reads().next()?;
        for (at, all) in reads() {
            if !self.may_be_negative && all.values().any(|&balance| balance < 0) {
                return Some(vec![at]);
            }
            if total(all) != total(first_balances) {
                return Some(vec![first, at]);
            }
        }

        first_balances.keys().take(ACCOUNTS_MAX).find_map(|account| {
            let added = |operation: &Operation<Call, Reply>| match operation.call {
                Call::Transfer { from, to, .. } if from == to => 0,
                Call::Transfer { to, amount, .. } if to == *account => i128::from(amount),
                Call::Transfer { from, amount, .. } if from == *account => -i128::from(amount),
                Call::Transfer { .. } | Call::Read { .. } => 0,
            };
            bounds::conflict(history, added, |op| balances(op)?.get(account).copied())
        })
    }

    fn may_see(&self, other: &Operation<Call, Reply>, write: &Operation<Call, Reply>) -> bool {
        matches!(other.call, Call::Read { .. }) && matches!(write.call, Call::Transfer { .. })
    }

    fn fits(&self, call: &Call, reply: &Reply) -> bool {
        matches!(call, Call::Transfer { .. }) == (*reply == Reply::Done)
    }

    fn shows(&self, _call: &Call, reply: &Reply) -> Option<Accounts> {
        match reply {
            Reply::All(all) => Some(Accounts::Hold(all.clone())),
            Reply::Done => None,
        }
    }

    fn heap_bytes(&self, state: &Accounts) -> usize {
        let (Accounts::Hold(balances) | Accounts::Gained(balances)) = state;
        balances.len() * 32
    }
}

/// The activity of one bank up to some point of its history.
#[derive(Default)]
struct Activity {
    pending_transfers: usize,
    /// Each account's net loss from completed transfers.
    losses: Balances,
    /// The positions of the pending reads that have overlapped no transfer so far.
    quiet_reads: BTreeSet<usize>,
}

/// Derives the initial balances of each bank that has a read which overlaps no transfer. Such a
/// read reflects exactly the transfers that had already returned.
fn initial_balances_from_quiet_reads(
    history: &[Operation<Call, Reply>],
) -> BTreeMap<u64, Balances> {
    let mut initial: BTreeMap<u64, Balances> = BTreeMap::new();
    let mut banks: BTreeMap<u64, Activity> = BTreeMap::new();

    for Endpoint { is_return, position, .. } in sorted_endpoints(history.iter()) {
        let operation = &history[position];
        let (Call::Transfer { key, .. } | Call::Read { key }) = operation.call;
        let Activity { pending_transfers, losses, quiet_reads } = banks.entry(key).or_default();

        match (operation.call, is_return) {
            (Call::Transfer { .. }, false) => {
                *pending_transfers += 1;
                *quiet_reads = BTreeSet::new();
            }
            (Call::Transfer { from, to, amount, .. }, true) => {
                *pending_transfers -= 1;
                *losses.entry(from).or_default() += i128::from(amount);
                *losses.entry(to).or_default() -= i128::from(amount);
            }
            (Call::Read { .. }, false) if *pending_transfers == 0 => {
                quiet_reads.insert(position);
            }
            (Call::Read { .. }, false) => {}
            (Call::Read { .. }, true) => {
                if let Some(Reply::All(all)) = &operation.reply
                    && quiet_reads.remove(&position)
                    && !initial.contains_key(&key)
                {
                    let before = |(account, now): (&u64, &i128)| {
                        let loss = losses.get(account).copied().unwrap_or_default();
                        (*account, now.wrapping_add(loss))
                    };
                    initial.insert(key, all.iter().map(before).collect());
                }
            }
        }
    }
    initial
}
