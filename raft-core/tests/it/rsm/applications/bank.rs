//! An example bank application. Transfers must preserve the total balance under all failures.

use std::collections::BTreeMap;

use raft_core::{
    Options,
    rsm::{Applying, Machine, Serde},
};
use serde::{Deserialize, Serialize};

use crate::rsm::service::Service;

#[derive(Default, Serialize, Deserialize)]
struct Bank(BTreeMap<String, u64>);

#[derive(Clone, Serialize, Deserialize)]
enum Order {
    Open { name: String, money: u64 },
    Transfer { from: String, to: String, money: u64 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Receipt {
    Done,
    NoAccount,
    NotEnough { balance: u64 },
}

impl Machine for Bank {
    type Command = Order;
    type Reply = Receipt;
    type Query = String;
    type Answer = Option<u64>;

    fn apply(&mut self, _: &Applying, order: Order) -> Receipt {
        match order {
            Order::Open { name, money } => {
                self.0.entry(name).or_insert(money);
            }
            Order::Transfer { from, to, money } => {
                let Some(balance) = self.0.get(&from).copied() else { return Receipt::NoAccount };
                let Some(left) = balance.checked_sub(money) else {
                    return Receipt::NotEnough { balance };
                };
                let Some(target) = self.0.get_mut(&to) else { return Receipt::NoAccount };

                *target += money;
                *self.0.get_mut(&from).expect("just seen") -= balance - left;
            }
        }
        Receipt::Done
    }

    fn query(&self, name: String) -> Option<u64> {
        self.0.get(&name).copied()
    }
}

fn transfer(from: &str, to: &str, money: u64) -> Order {
    Order::Transfer { from: from.into(), to: to.into(), money }
}

#[test]
fn money_is_neither_made_nor_lost() {
    let mut service = Service::new(Options::default(), 2, || Serde(Bank::default()));
    service.open();
    for name in ["ann", "bob"] {
        service.call(0, Order::Open { name: name.into(), money: 100 });
    }

    assert_eq!(service.call(0, transfer("ann", "eve", 1)), Receipt::NoAccount);
    assert_eq!(service.call(0, transfer("ann", "bob", 101)), Receipt::NotEnough { balance: 100 });

    service.loss = 20;
    for round in 0..50 {
        let (from, to) = if round % 3 == 0 { ("bob", "ann") } else { ("ann", "bob") };
        assert_eq!(service.call(round % 2, transfer(from, to, 1)), Receipt::Done);
        if round % 10 == 5 {
            let leader = service.world.leader();
            service.restart(leader);
        }
    }

    let balance =
        |service: &mut Service<Serde<Bank>>, name: &str| service.world.read(|| name.to_owned());
    assert_eq!((balance(&mut service, "ann"), balance(&mut service, "bob")), (Some(84), Some(116)));
}
