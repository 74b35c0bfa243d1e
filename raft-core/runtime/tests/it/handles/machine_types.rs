//! Starting a stored replica with another type of state machine.

use raft_core::rsm::Serde;
use raft_runtime::{
    Applying, Encoding, Error, Machine, Maintenance, Result, Runtime, store::StoreError,
};
use serde::{Deserialize, Serialize};

use crate::{
    harness::{Network, Site},
    machines::ledger::{Command, Ledger, Query},
};

/// A [`Ledger`] under another name.
#[derive(Default, Serialize, Deserialize)]
struct Wrapper(Ledger);

impl Machine for Wrapper {
    type Command = Command;
    type Reply = u64;
    type Query = Query;
    type Answer = u64;

    fn apply(&mut self, at: &Applying, command: Command) -> u64 {
        self.0.apply(at, command)
    }

    fn query(&self, query: Query) -> u64 {
        self.0.query(query)
    }
}

/// A command that postcard can encode, but cannot decode.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(u64),
}

#[derive(Default, Serialize, Deserialize)]
struct Other;

impl Machine for Other {
    type Command = Untagged;
    type Reply = ();
    type Query = ();
    type Answer = ();
    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, _: &Applying, _: Untagged) {}

    fn query(&self, (): ()) {}
}

fn new_site() -> Site {
    Site::new(1, Network::VirtualSockets)
}

fn assert_rejected<T>(result: Result<T>) {
    let Err(Error::Store(error)) = result else { panic!("the type was accepted") };
    assert!(matches!(*error, StoreError::OtherMachine { .. }), "{error}");
}

#[test]
fn a_server_accepts_another_type_only_if_it_decodes_the_log() {
    let site = new_site();
    let ledger = raft_runtime::start(site.config(1), Ledger::default()).unwrap();
    ledger.write(Command::Add(5)).wait().unwrap();
    ledger.shutdown().wait().unwrap();

    assert_rejected(raft_runtime::start(site.config(1), Other));
    assert_rejected(Maintenance::new().backup(site.data(1), site.path("saved"), Serde(Other)));
    let wrapper = raft_runtime::start(site.config(1), Wrapper::default()).unwrap();
    assert_eq!(wrapper.write(Command::Add(1)).wait().unwrap(), 6);
    wrapper.shutdown().wait().unwrap();
}

#[test]
fn a_named_replica_accepts_another_type_only_if_it_decodes_the_log() {
    let site = new_site();
    let host = Runtime::start(site.config(1)).unwrap();
    let ledger = host.group("a", Ledger::default()).unwrap();
    ledger.write(Command::Add(5)).wait().unwrap();
    ledger.shutdown().wait().unwrap();

    assert_rejected(host.group("a", Other).unwrap().stopped().wait());
    let wrapper = host.group("a", Wrapper::default()).unwrap();
    assert_eq!(wrapper.write(Command::Add(1)).wait().unwrap(), 6);
    host.shutdown().wait().unwrap();
}

#[test]
fn a_command_that_its_own_type_cannot_decode_does_not_prevent_a_restart() {
    let single = new_site();
    let named = new_site();

    for _ in 0..2 {
        let server = raft_runtime::start(single.config(1), Other).unwrap();
        let host = Runtime::start(named.config(1)).unwrap();
        for handle in [&server, &host.group("a", Other).unwrap()] {
            assert!(matches!(handle.write(Untagged::Number(1)).wait(), Err(Error::Refused(_))));
        }
        server.shutdown().wait().unwrap();
        host.shutdown().wait().unwrap();
    }
}
