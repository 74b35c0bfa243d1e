//! The encoding and the types of a program that sets neither `ENCODING` nor a new version.

use raft_runtime::{Applying, Config, Encoding, Machine, Maintenance};
use serde::{Deserialize, Serialize};

use super::{
    Command, First, Jumping, Reordered, Usual, amount, assert_error, new_site, reordered_amount,
    take_snapshot,
};
use crate::harness::LONG_TIMEOUT;

release!(Replaced { balance, bonus }, Command, amount;);
release!(ReplacedInPostcard { balance, bonus }, Command, amount;
    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::Postcard;
);
release!(OtherCommands { balance, limit }, Reordered, reordered_amount;);
release!(Second { limit, balance }, Reordered, reordered_amount;
    const VERSION: u32 = 2;
);

#[test]
fn a_new_cluster_uses_cbor() {
    let site = new_site(1);
    let server = site.start::<Usual>(1).unwrap();
    server.write(Command::Deposit(5)).wait().unwrap();
    take_snapshot(&server);
    server.write(Command::Withdraw(1)).wait().unwrap();
    server.shutdown().wait().unwrap();

    let declared = site.start::<Jumping>(1).unwrap();
    assert_eq!(declared.write(Command::Withdraw(1)).wait().unwrap(), 3);
    declared.shutdown().wait().unwrap();
    assert_eq!(site.start::<Second>(1).unwrap().read(()).wait().unwrap(), 3);
}

#[test]
fn an_existing_or_restored_cluster_keeps_postcard() {
    let site = new_site(1);
    let backup = site.path("backup");
    let server = site.start::<First>(1).unwrap();
    server.write(Command::Deposit(5)).wait().unwrap();
    server.admin().backup(&backup).wait().unwrap();
    server.shutdown().wait().unwrap();

    let restored = new_site(1);
    Maintenance::new().restore(&backup, restored.data(1)).unwrap();
    for site in [site, restored] {
        let server = site.start::<Usual>(1).unwrap();
        take_snapshot(&server);
        assert_eq!(server.write(Command::Deposit(1)).wait().unwrap(), 6);
        server.shutdown().wait().unwrap();

        assert_error(site.start::<Second>(1), "has another position");
        assert_eq!(site.start::<First>(1).unwrap().read(()).wait().unwrap(), 6);
    }
}

#[test]
fn members_whose_versions_differ_as_cbor_allows_elect_a_leader_after_a_restart() {
    let site = new_site(2);
    let servers = [1, 2].map(|id| site.start::<Usual>(id).unwrap());
    servers[0].write(Command::Deposit(5)).wait().unwrap();
    servers.iter().for_each(|server| server.shutdown().wait().unwrap());

    let old = site.start::<Usual>(1).unwrap();
    let new = site.start::<Second>(2).unwrap();
    assert_eq!(old.write(Command::Withdraw(1)).wait().unwrap(), 4);
    assert_eq!(new.write(Reordered::Withdraw(1)).wait().unwrap(), 3);
}

#[test]
fn a_server_with_other_types_under_the_same_version_does_not_start() {
    let site = new_site(1);
    let server = site.start::<Usual>(1).unwrap();
    server.write(Command::Deposit(5)).wait().unwrap();
    server.shutdown().wait().unwrap();

    assert_error(
        site.start::<Replaced>(1),
        "in the state, `bonus` is new. Raise `Machine::VERSION`",
    );
    assert_error(site.start::<OtherCommands>(1), "in `Command`, `Withdraw` has another position");

    let second = site.start::<Second>(1).unwrap();
    assert_eq!(second.read(()).wait().unwrap(), 5);
    second.shutdown().wait().unwrap();
    assert_error(site.start::<Replaced>(1), "`bonus` is new");

    let rolled_back = site.start::<Usual>(1).unwrap();
    assert_eq!(rolled_back.read(()).wait().unwrap(), 5);
}

#[test]
fn the_difference_is_named_although_the_snapshot_does_not_load() {
    let site = new_site(1);
    let server = site.start::<Usual>(1).unwrap();
    take_snapshot(&server);
    server.shutdown().wait().unwrap();

    assert_error(site.start::<Replaced>(1), "in the state, `bonus` is new");
}

#[test]
fn a_new_version_does_not_give_the_postcard_of_a_field_to_another_one() {
    let site = new_site(1);
    let server = site.start::<First>(1).unwrap();
    take_snapshot(&server);
    server.shutdown().wait().unwrap();

    assert_error(
        site.start::<ReplacedInPostcard>(1),
        "`bonus` in one type has the place of `limit`",
    );
}

#[test]
fn the_cluster_remembers_the_types_of_a_version_that_no_member_runs() {
    let site = new_site(1);
    let server = site.start::<Usual>(1).unwrap();
    server.write(Command::Deposit(5)).wait().unwrap();
    server.shutdown().wait().unwrap();
    let _upgraded = site.start::<Second>(1).unwrap();

    let config = Config::new().id(2).in_memory().listen("n2").join(["n1"]);
    let joiner = raft_runtime::start(config.transport(site.transport()), Replaced::default());
    assert_error(joiner.unwrap().stopped().timeout(LONG_TIMEOUT).wait(), "`bonus` is new");
}
