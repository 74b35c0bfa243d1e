//! A bank: money is moved between accounts, and all balances are read at once.
//!
//! Every balance read must be what the transfers before it left, so the total never changes. What the
//! accounts held first is usually not in the history. The first read in an order tells it; often it
//! follows already from a read during which nothing was moved. The shape of histories is that of
//! Jepsen's bank test.

use std::collections::{BTreeMap, BTreeSet};

use crate::{history::Operation, model::Model};

/// Balances by account.
pub type Balances = BTreeMap<u64, i128>;

/// What clients ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// Move money.
    Transfer {
        /// Which bank.
        key: u64,
        /// The account it leaves.
        from: u64,
        /// The account it comes to.
        to: u64,
        /// How much.
        amount: i64,
    },
    /// Read all balances.
    Read {
        /// Which bank.
        key: u64,
    },
}

/// What clients are told.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The money was moved.
    Done,
    /// All balances.
    All(Balances),
}

/// What is known of the accounts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Accounts {
    /// What they hold.
    Hold(Balances),
    /// How much each has gained so far, while nobody has read what they held first.
    Gained(Balances),
}

/// The model.
#[derive(Clone, Debug, Default)]
pub struct Bank {
    first: BTreeMap<u64, Balances>,
    may_be_negative: bool,
}

impl Bank {
    /// Every bank in `first` begins with the balances given there; what the others hold first is
    /// told by their reads.
    #[must_use]
    pub const fn new(first: BTreeMap<u64, Balances>) -> Self {
        Self { first, may_be_negative: false }
    }

    /// The one that knows what the accounts held first, where `history` tells it beyond doubt.
    #[must_use]
    pub fn of(history: &[Operation<Call, Reply>]) -> Self {
        Self::new(initial_balances_from_quiet_reads(history))
    }

    /// The same, but a read may show a balance below zero.
    #[must_use]
    pub const fn with_negative_balances(mut self) -> Self {
        self.may_be_negative = true;
        self
    }
}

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
                *balances.entry(from).or_default() -= i128::from(amount);
                *balances.entry(to).or_default() += i128::from(amount);
                true
            }
            (Call::Read { .. }, None) => true,
            (Call::Read { .. }, Some(Reply::All(all))) => {
                let right = match state {
                    Accounts::Hold(balances) => all == balances,
                    Accounts::Gained(gained) => gained.keys().all(|key| all.contains_key(key)),
                };
                if right && matches!(state, Accounts::Gained(_)) {
                    *state = Accounts::Hold(all.clone());
                }
                right && (self.may_be_negative || all.values().all(|&balance| balance >= 0))
            }
            (Call::Transfer { .. } | Call::Read { .. }, Some(_)) => false,
        }
    }

    fn is_read(&self, call: &Call, reply: Option<&Reply>) -> bool {
        // While nobody knows what the accounts held first, a read settles it.
        matches!(call, Call::Read { key } if reply.is_none() || self.first.contains_key(key))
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

/// What each bank held first, if it has a read during which no transfer was open: by then exactly
/// those had taken effect that had returned.
fn initial_balances_from_quiet_reads(
    history: &[Operation<Call, Reply>],
) -> BTreeMap<u64, Balances> {
    let mut ends: Vec<(u64, bool, usize)> = Vec::with_capacity(history.len() * 2);
    for (position, operation) in history.iter().enumerate() {
        ends.push((operation.invoked, false, position));
        ends.extend(operation.returned.map(|at| (at, true, position)));
    }
    ends.sort();
    let mut first: BTreeMap<u64, Balances> = BTreeMap::new();
    // Per bank: transfers open, what each account has lost to those that returned, and the reads
    // that began in the quiet since.
    let mut banks: BTreeMap<u64, (usize, Balances, BTreeSet<usize>)> = BTreeMap::new();
    for (_, returns, position) in ends {
        let operation = &history[position];
        let (Call::Transfer { key, .. } | Call::Read { key }) = operation.call;
        let (open, lost, quiet) = banks.entry(key).or_default();
        match (operation.call, returns) {
            (Call::Transfer { .. }, false) => {
                *open += 1;
                *quiet = BTreeSet::new();
            }
            (Call::Transfer { from, to, amount, .. }, true) => {
                *open -= 1;
                *lost.entry(from).or_default() += i128::from(amount);
                *lost.entry(to).or_default() -= i128::from(amount);
            }
            (Call::Read { .. }, false) if *open == 0 => drop(quiet.insert(position)),
            (Call::Read { .. }, false) => {}
            (Call::Read { .. }, true) => {
                if let Some(Reply::All(all)) = &operation.reply
                    && quiet.remove(&position)
                    && !first.contains_key(&key)
                {
                    let before = |(account, now): (&u64, &i128)| {
                        (*account, now + lost.get(account).copied().unwrap_or_default())
                    };
                    first.insert(key, all.iter().map(before).collect());
                }
            }
        }
    }
    first
}
