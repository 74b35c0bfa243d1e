//! A server does not serve other values than its version has recorded.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
};

use raft_runtime::{Applying, Machine, ReadLevel, Runtime};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Command, Usual, amount, assert_error, await_local_balance, new_site, take_snapshot};
use crate::harness::{LONG_TIMEOUT, block_on};

const DIFFERS: &str = "differs from the one that version 1 has recorded, in `balance`.";

release!(ChargesAFee { balance, limit }, Command, |command| amount(command) - 1;);
release!(AdmitsTheFee { balance, limit }, Command, |command| amount(command) - 1;
    const VERSION: u32 = 2;
);

#[test]
fn a_server_whose_replay_reaches_other_values_stops_and_keeps_its_data() {
    let site = new_site(1);
    let server = site.start::<Usual>(1).unwrap();
    for _ in 0..20 {
        server.write(Command::Deposit(100)).wait().unwrap();
    }
    server.shutdown().wait().unwrap();

    for _ in 0..2 {
        let config = site.config(1).options(|options| {
            options.snapshot_entries = 2;
            options.apply_inflight_entries_max = 1;
        });
        let server = raft_runtime::start(config, ChargesAFee::default()).unwrap();
        while let Ok(balance) = server.read(()).level(ReadLevel::Local).wait() {
            assert_eq!(balance, 0, "only the initial state may be served");
        }
        assert_error(server.stopped().timeout(LONG_TIMEOUT).wait(), DIFFERS);
    }

    let server = site.start::<Usual>(1).unwrap();
    assert_eq!(server.read(()).wait().unwrap(), 2_000);
    server.shutdown().wait().unwrap();
    assert_eq!(site.start::<AdmitsTheFee>(1).unwrap().read(()).wait().unwrap(), 1_980);
}

#[test]
fn a_named_replica_is_compared_with_its_state_before_a_restart_of_its_host() {
    let site = new_site(1);
    let host = Runtime::start(site.config(1)).unwrap();
    let group = host.group("a", Usual::default()).unwrap();
    group.write(Command::Deposit(5)).wait().unwrap();
    block_on(await_local_balance(&group, 5));
    host.shutdown().wait().unwrap();

    let host = Runtime::start(site.config(1)).unwrap();
    let group = host.group("a", ChargesAFee::default()).unwrap();
    assert_error(group.stopped().timeout(LONG_TIMEOUT).wait(), DIFFERS);
}

/// Whether the code of [`Deposits`] has been changed, so that it misreads its stored balance.
static ROUNDS_BALANCE: AtomicBool = AtomicBool::new(false);

#[derive(Default, Serialize, Deserialize)]
struct Deposits {
    #[serde(deserialize_with = "read_balance")]
    balance: i64,
    #[serde(serialize_with = "write_as_list", deserialize_with = "read_from_list")]
    deposits: HashMap<i64, u64>,
}

impl Machine for Deposits {
    type Command = i64;
    type Reply = ();
    type Query = ();
    type Answer = i64;

    fn apply(&mut self, _: &Applying, cents: i64) {
        self.balance += cents;
        *self.deposits.entry(cents).or_default() += 1;
    }

    fn query(&self, (): ()) -> i64 {
        self.balance
    }
}

fn read_balance<'de, D: Deserializer<'de>>(from: D) -> Result<i64, D::Error> {
    let cents = i64::deserialize(from)?;
    Ok(if ROUNDS_BALANCE.load(SeqCst) { cents / 100 * 100 } else { cents })
}

fn write_as_list<S: Serializer>(map: &HashMap<i64, u64>, to: S) -> Result<S::Ok, S::Error> {
    Vec::from_iter(map).serialize(to)
}

fn read_from_list<'de, D: Deserializer<'de>>(from: D) -> Result<HashMap<i64, u64>, D::Error> {
    Vec::deserialize(from).map(HashMap::from_iter)
}

#[test]
fn other_values_in_a_snapshot_are_a_difference_but_the_order_of_a_hash_table_is_not() {
    let site = new_site(1);
    for round in 1..=3 {
        let server = site.start::<Deposits>(1).unwrap();
        (1..=10).for_each(|cents| server.write(cents).wait().unwrap());
        take_snapshot(&server);
        server.write(0).wait().unwrap();

        assert_eq!(server.read(()).wait().unwrap(), 55 * round);
        server.shutdown().wait().unwrap();
    }

    ROUNDS_BALANCE.store(true, SeqCst);
    assert_error(site.start::<Deposits>(1), DIFFERS);
}
