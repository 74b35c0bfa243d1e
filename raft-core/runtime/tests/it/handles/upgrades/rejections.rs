//! Servers, clients and backups are rejected if their types would misread data.

use raft_core::rsm::Serde;
use raft_runtime::{Config, Error, Format, GroupConfig, Health, Maintenance, Never, Runtime};

use super::{
    Appended, Command, First, ForgetsFromOlder, ForgetsNeeds, Jumping, LossyInPostcard,
    LossyToOlder, MovedAndReordered, Moving, Reordered, SwappedCommands, SwappedFields,
    WrongToOlder, assert_error, await_local_balance, new_site, site_in_real_time, take_snapshot,
};
use crate::harness::{LONG_TIMEOUT, Log, SHORT_TIMEOUT, until};

#[test]
fn a_start_fails_if_the_types_would_misread_the_log_or_the_snapshot() {
    let site = new_site(1);
    let server = site.start::<First>(1).unwrap();
    server.write(Command::Deposit(1_000)).wait().unwrap();
    server.shutdown().wait().unwrap();

    assert_error(site.start::<SwappedCommands>(1), "in `Command`, `Deposit` has another position");
    assert_error(site.start::<Jumping>(1), "`Encoding::CborSince`");

    let server = site.start::<First>(1).unwrap();
    take_snapshot(&server);
    server.shutdown().wait().unwrap();
    assert_error(site.start::<SwappedFields>(1), "in the state, `balance` has another position");
    assert_error(site.start::<MovedAndReordered>(1), "`from_older`");

    assert_eq!(site.start::<ForgetsNeeds>(1).unwrap().read(()).wait().unwrap(), 1_000);
}

#[test]
fn a_backup_is_verified_with_the_code_that_must_load_it() {
    let site = new_site(1);
    let path = site.path("backup");
    let server = site.start::<First>(1).unwrap();
    server.admin().backup(&path).wait().unwrap();

    Maintenance::new().verify_with(&path, Serde(First::default())).unwrap();
    let swapped = Maintenance::new().verify_with(&path, Serde(SwappedFields::default()));
    assert_error(swapped, "`balance` has another position");
    assert_error(Maintenance::new().verify_with(&path, Serde(Jumping::default())), "not CBOR");
}

#[test]
fn a_server_stops_at_a_received_snapshot_that_it_would_misread() {
    let site = new_site(1);
    let config = site.config(1).options(|options| options.snapshot_keep_entries = 0);
    let server = raft_runtime::start(config, First::default()).unwrap();
    server.write(Command::Deposit(5)).wait().unwrap();
    take_snapshot(&server);

    let config = Config::new().id(2).in_memory().listen("n2").join(["n1"]);
    let config = config.transport(site.transport());
    let joiner = raft_runtime::start(config, ForgetsFromOlder::default()).unwrap();
    assert_error(joiner.stopped().timeout(LONG_TIMEOUT).wait(), "`from_older`");
}

#[test]
fn a_snapshot_from_a_wrong_to_older_is_not_used() {
    let machine = Serde(WrongToOlder { limit: 1, balance: 2 });
    assert!(machine.capture_as(1).is_none());
    assert!(Serde(LossyToOlder { balance: 1, limit: 2 }).capture_as(1).is_none());
    assert!(Serde(LossyInPostcard { balance: 1, limit: 2 }).capture_as(1).is_none());
    assert!(Serde(Moving { balance: 1, limit: 2 }).capture_as(1).is_some());
}

#[test]
fn a_start_fails_if_the_log_would_be_applied_to_another_initial_state() {
    let site = new_site(1);
    let start = |balance| raft_runtime::start(site.config(1), First { balance, limit: 0 });
    let server = start(1_000).unwrap();
    server.write(Command::Deposit(1)).wait().unwrap();
    server.shutdown().wait().unwrap();

    assert_error(start(0), "another initial state");
    assert_eq!(start(1_000).unwrap().read(()).wait().unwrap(), 1_001);
}

#[test]
fn a_member_without_commands_does_not_start_with_types_that_its_peers_would_misread() {
    let site = new_site(2);
    let servers = [1, 2].map(|id| site.start::<First>(id).unwrap());
    until(|| servers[1].health().wait().unwrap().is_ready());
    servers[1].shutdown().wait().unwrap();

    assert_error(site.start::<SwappedCommands>(2), "`Deposit` has another position");
}

#[test]
fn a_client_with_incompatible_types_is_rejected_and_a_compatible_one_is_served() {
    let site = new_site(1);
    let server = site.start::<First>(1).unwrap();

    let swapped = raft_runtime::connect_with::<SwappedCommands>(site.client_config(1)).unwrap();
    let write = swapped.write(Reordered::Deposit(5)).wait();
    assert!(matches!(write, Err(Error::Rejected(Never::Incompatible(_)))), "{write:?}");
    assert_eq!(swapped.read(()).wait().unwrap(), 0, "its queries are compatible");
    let jumping = raft_runtime::connect_with::<Jumping>(site.client_config(1)).unwrap();
    assert_eq!(jumping.read(()).wait().unwrap(), 0, "every server also serves CBOR");
    let reordered = raft_runtime::connect_with::<MovedAndReordered>(site.client_config(1)).unwrap();
    assert_eq!(reordered.write(Reordered::Withdraw(2)).wait().unwrap(), -2);
    assert_eq!(reordered.write(Reordered::Deposit(2)).wait().unwrap(), 0);

    let newer = raft_runtime::connect_with::<ForgetsNeeds>(site.client_config(1)).unwrap();
    assert_eq!(newer.write(Appended::Deposit(5)).wait().unwrap(), 5);
    assert_eq!(server.read(()).wait().unwrap(), 5);
}

#[test]
fn a_peer_with_incompatible_types_gets_no_entries() {
    let site = new_site(1);
    let server = site.start::<First>(1).unwrap();
    server.write(Command::Deposit(5)).wait().unwrap();

    let config = Config::new().id(2).in_memory().listen("n2").join(["n1"]);
    let config = config.transport(site.transport());
    let incompatible = raft_runtime::start(config, SwappedCommands::default()).unwrap();

    assert_error(incompatible.stopped().timeout(LONG_TIMEOUT).wait(), "n1 has incompatible types");
    assert_eq!(server.write(Command::Deposit(1)).wait().unwrap(), 6);
}

#[test]
fn a_named_replica_with_incompatible_types_does_not_join() {
    let site = new_site(2);
    let hosts = [1, 2].map(|id| Runtime::start(site.config(id)).unwrap());
    let group = hosts[0].group(GroupConfig::new("a").members([1]), First::default()).unwrap();
    group.write(Command::Deposit(5)).wait().unwrap();

    let incompatible = hosts[1].group(GroupConfig::new("a").join(), SwappedCommands::default());
    assert_error(incompatible.unwrap().stopped().wait(), "has incompatible types on n1");

    let group = hosts[0].group(GroupConfig::new("b").members([1]), First::default()).unwrap();
    group.write(Command::Deposit(5)).wait().unwrap();
    let waiting = GroupConfig::new("b").wait_until_added();
    let incompatible = hosts[1].group(waiting, SwappedCommands::default()).unwrap();
    group.admin().add_learner(2).wait().unwrap();
    assert_error(
        incompatible.stopped().timeout(LONG_TIMEOUT).wait(),
        "has incompatible types on n1",
    );
}

#[tokio::test]
async fn a_named_group_is_created_only_by_members_with_compatible_types() {
    let log = Log::capture();
    let site = site_in_real_time(2);
    let hosts = [1, 2].map(|id| Runtime::start(site.logged(id)).unwrap());
    let first = hosts[0].group("a", First::default()).unwrap();
    let incompatible = hosts[1].group("a", SwappedCommands::default()).unwrap();

    let mut attempts = 0..3_000;
    while log.lines_with("n2 has incompatible types").is_empty() {
        assert!(attempts.next().is_some(), "the first host did not log the difference");
        first.sleep(LONG_TIMEOUT / 3_000).await.unwrap();
    }
    assert_eq!(first.health().await.unwrap(), Health::NotMember);

    incompatible.shutdown().await.unwrap();
    let compatible = hosts[1].group("a", ForgetsNeeds::default()).unwrap();
    assert_eq!(first.write(Command::Deposit(5)).await.unwrap(), 5);
    await_local_balance(&compatible, 5).await;
}

#[test]
fn an_initial_member_that_returns_with_incompatible_types_does_not_bootstrap() {
    let site = new_site(3);
    let hosts = [1, 2, 3].map(|id| Runtime::start(site.config(id)).unwrap());
    hosts[0].all_groups().wait().unwrap();

    let early = hosts[0].group("a", First::default()).unwrap();
    early.sleep(4 * SHORT_TIMEOUT).wait().unwrap();
    early.shutdown().wait().unwrap();
    let others = [1, 2].map(|host| hosts[host].group("a", First::default()).unwrap());
    others[0].write(Command::Deposit(5)).wait().unwrap();

    let incompatible = hosts[0].group("a", SwappedCommands::default()).unwrap();
    assert_error(incompatible.stopped().timeout(LONG_TIMEOUT).wait(), "has incompatible types");
}
