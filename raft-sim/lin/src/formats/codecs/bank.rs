//! The codec for transfers between accounts, in the format of Jepsen's bank test.

use std::collections::BTreeMap;

use super::super::{
    codec::{Codec, OUTCOME_UNKNOWN, Tokens, format_value, unknown_name, wrong_kind},
    datum::Datum,
};
use crate::models::bank::{self, Accounts, Balances, Bank, Call, Reply};

/// A codec for the bank model. It accepts `transfer` with an argument such as
/// `{:from 1, :to 2, :amount 5}`, and `read`, which returns all balances.
#[derive(Debug, Default)]
pub(in crate::formats) struct BankCodec {
    keys: Tokens,
    accounts: Tokens,
}

impl BankCodec {
    /// Returns the token of an account. `"1"` and `1` are the same account, because JSON object
    /// keys must be strings.
    fn account(&mut self, name: &Datum) -> u64 {
        match name.as_count() {
            Some(number) => self.accounts.number(&Datum::Int(number.into())),
            None => self.accounts.number(name),
        }
    }

    fn balances(&mut self, value: &Datum) -> Result<Balances, String> {
        let balance =
            |value: &Datum| number(value).ok_or_else(|| wrong_kind("a balance", "a number", value));

        let balances: Result<Vec<_>, String> = match value {
            Datum::Map(entries) => entries
                .iter()
                .map(|(account, amount)| Ok((self.account(account), balance(amount)?)))
                .collect(),
            // A list holds the balances of accounts 0, 1, 2 and so on.
            Datum::List(items) => items
                .iter()
                .enumerate()
                .map(|(account, amount)| {
                    Ok((self.account(&Datum::Int(account as i128)), balance(amount)?))
                })
                .collect(),
            other => Err(wrong_kind("the state of the accounts", "a map of balances", other)),
        };
        balances.map(BTreeMap::from_iter)
    }

    fn to_datum(&self, balances: &Balances) -> Datum {
        let entry = |(&account, &amount)| (self.accounts.name(account), Datum::Int(amount));
        Datum::Map(balances.iter().map(entry).collect())
    }
}

/// Returns an amount of money, which tools often write as a string.
fn number(value: &Datum) -> Option<i128> {
    match value {
        Datum::Int(number) => Some(*number),
        Datum::Text(digits) => digits.trim().parse().ok(),
        _ => None,
    }
}

impl Codec for BankCodec {
    type Model = Bank;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<Call, String> {
        let key = self.keys.number(key);
        match f {
            "read" => Ok(Call::Read { key }),
            "transfer" => {
                match (arg.get("from"), arg.get("to"), arg.get("amount").and_then(number)) {
                    (Some(from), Some(to), Some(amount)) => {
                        let amount = i64::try_from(amount)
                            .map_err(|_| wrong_kind("the amount", "a 64-bit number", arg))?;
                        Ok(Call::Transfer {
                            key,
                            from: self.account(from),
                            to: self.account(to),
                            amount,
                        })
                    }
                    _ => Err(wrong_kind("the argument", "{from …, to …, amount …}", arg)),
                }
            }
            _ => Err(unknown_name(f, "transfer, read")),
        }
    }

    fn reply(&mut self, call: &Call, ret: &Datum) -> Result<Reply, String> {
        match call {
            Call::Read { .. } => self.balances(ret).map(Reply::All),
            Call::Transfer { .. } => Ok(Reply::Done),
        }
    }

    fn key_of(&self, call: &Call) -> Datum {
        let (Call::Transfer { key, .. } | Call::Read { key }) = *call;
        self.keys.name(key)
    }

    fn words(&self, call: &Call, reply: Option<&Reply>) -> String {
        match (call, reply) {
            (&Call::Transfer { from, to, amount, .. }, reply) => {
                let name = |account| format_value(&self.accounts.name(account));
                let unknown = if reply.is_some() { "" } else { OUTCOME_UNKNOWN };
                format!("transfer {amount} from {} to {}{unknown}", name(from), name(to))
            }
            (Call::Read { .. }, Some(Reply::All(all))) => {
                format!("read {}", format_value(&self.to_datum(all)))
            }
            (Call::Read { .. }, _) => format!("read{OUTCOME_UNKNOWN}"),
        }
    }

    fn finds(&self, state: &Accounts, _call: &Call) -> String {
        match state {
            Accounts::Hold(balances) => {
                format!("the balances were {}", format_value(&self.to_datum(balances)))
            }
            Accounts::Gained(gained) => {
                format!("the balances had changed by {}", format_value(&self.to_datum(gained)))
            }
        }
    }

    fn contradiction(&self, state: &Accounts, call: &Call, reply: Option<&Reply>) -> String {
        let operation = self.words(call, reply);
        let found = self.finds(state, call);
        let plain = format!("{operation}, but {found}");
        let (Accounts::Hold(actual), Some(Reply::All(read))) = (state, reply) else { return plain };

        if let Some((&account, _)) = read.iter().find(|(_, balance)| **balance < 0)
            && read == actual
        {
            let account = format_value(&self.accounts.name(account));
            return format!("{operation}, but account {account} had a negative balance");
        }

        // Mention the totals if they differ, because created or lost money is the clearest symptom.
        let read_total = bank::total(read);
        let actual_total = bank::total(actual);
        if read_total == actual_total {
            return plain;
        }
        format!("{operation} (total {read_total}), but {found} (total {actual_total})")
    }

    fn begin(&mut self, value: &Datum) -> Result<Accounts, String> {
        self.balances(value).map(Accounts::Hold)
    }

    fn begun(&self, state: &Accounts) -> Option<Datum> {
        match state {
            Accounts::Hold(balances) => Some(self.to_datum(balances)),
            Accounts::Gained(_) => None,
        }
    }
}
