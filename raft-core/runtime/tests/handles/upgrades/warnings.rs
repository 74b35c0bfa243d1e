//! A server warns if a restart or a conversion may have changed its state.

use raft_runtime::{Applying, Config, Machine, Runtime};
use serde::{Deserialize, Serialize};

use super::{ChargesAFee, Command, First, ForgetsAField, Site, await_local_balance};
use crate::log::Log;

const NEW_CLUSTER: &str = "a new, empty cluster has been created";

#[tokio::test]
async fn a_restart_without_the_data_causes_a_warning() {
    let log = Log::capture();
    let site = Site::new(1);
    let deposit = async || {
        let server = raft_runtime::start(site.logged(1), First::default()).unwrap();
        let balance = server.write(Command::Deposit(1)).await.unwrap();
        server.shutdown().await.unwrap();
        (balance, log.lines_with(NEW_CLUSTER).len())
    };
    assert_eq!(deposit().await, (1, 1));
    assert_eq!(deposit().await, (2, 1));

    std::fs::remove_dir_all(site.directory.path().join("n1")).unwrap();
    assert_eq!(deposit().await, (1, 2));
}

#[tokio::test]
async fn only_a_chosen_setting_that_the_cluster_ignores_causes_a_warning() {
    let log = Log::capture();
    let site = Site::new(1);
    let run = async |configure: fn(&mut raft_core::Options)| {
        let server =
            raft_runtime::start(site.logged(1).options(configure), First::default()).unwrap();
        server.write(Command::Deposit(1)).await.unwrap();
        server.shutdown().await.unwrap();
        log.lines_with("keeps its stored settings")
    };

    assert_eq!(run(|options| options.lease = true).await, [""; 0]);
    assert_eq!(run(|_| {}).await, [""; 0]);
    let lines = run(|options| options.clock_error_ppm = 5_000).await;
    let expected = "so clock_error_ppm is 1000 instead of 5000;";
    assert!(matches!(&lines[..], [line] if line.contains(expected)), "{lines:?}");
}

#[tokio::test]
async fn a_skipped_field_causes_one_warning_for_all_groups() {
    #[derive(Default, Serialize, Deserialize)]
    struct Orders {
        ids: Vec<u64>,
        #[serde(skip)]
        next_id: u64,
    }

    impl Machine for Orders {
        type Command = ();
        type Reply = ();
        type Query = ();
        type Answer = ();

        fn apply(&mut self, _: &Applying, (): ()) {
            self.ids.push(self.next_id);
            self.next_id += 1;
        }

        fn query(&self, (): ()) {}
    }

    let log = Log::capture();
    let site = Site::new(1);
    let host = Runtime::start(site.logged(1)).unwrap();
    for name in ["a", "b"] {
        host.group(name, Orders::default()).unwrap().write(()).await.unwrap();
    }
    host.shutdown().await.unwrap();

    let lines = log.lines_with("a field that serde skips");
    assert!(matches!(&lines[..], [line] if line.contains("::Orders`")), "{lines:?}");
}

const DIFFERS: &str = "differs from the one that this server had before its restart, in `balance`.";

#[tokio::test]
async fn a_restart_that_gives_old_commands_another_effect_causes_a_warning() {
    let log = Log::capture();
    let site = Site::new(1);
    for expected in [1_000, 2_000] {
        let server = raft_runtime::start(site.logged(1), First::default()).unwrap();
        assert_eq!(server.write(Command::Deposit(1_000)).await.unwrap(), expected);
        server.shutdown().await.unwrap();
    }
    assert_eq!(log.lines_with("WARN"), log.lines_with(NEW_CLUSTER));

    for warnings in [1, 2] {
        let server = raft_runtime::start(site.logged(1), ChargesAFee::default()).unwrap();
        assert_eq!(server.read(()).await.unwrap(), 1_998);
        server.shutdown().await.unwrap();
        assert_eq!(log.lines_with(DIFFERS).len(), warnings);
    }

    let server = raft_runtime::start(site.logged(1), First::default()).unwrap();
    assert_eq!(server.read(()).await.unwrap(), 2_000);
    assert_eq!(log.lines_with("WARN").len(), 3, "a rollback causes no warning");
}

#[tokio::test]
async fn a_server_warns_if_it_loses_a_field_of_a_received_snapshot() {
    let log = Log::capture();
    let site = Site::new(1);
    let config = site.logged(1).options(|options| options.snapshot_keep_entries = 0);
    let server = raft_runtime::start(config, First::default()).unwrap();
    server.write(Command::Deposit(5)).await.unwrap();
    server.admin().backup_to(Vec::new()).await.unwrap();

    let config = Config::new().id(2).in_memory().listen("n2").join(["n1"]);
    let config = config.transport(site.network.clone()).executor(tokio::runtime::Handle::current());
    let joiner = raft_runtime::start(config, ForgetsAField::default()).unwrap();
    server.write(Command::Deposit(1)).await.unwrap();
    await_local_balance(&joiner, 1).await;
    assert_eq!(log.lines_with("differs from the saved one, in `balance`.").len(), 1);
}

#[tokio::test]
async fn a_conversion_that_loses_a_field_causes_a_warning_in_each_direction() {
    let log = Log::capture();
    let site = Site::new(1);
    let server = raft_runtime::start(site.logged(1), First::default()).unwrap();
    server.write(Command::Deposit(1_000)).await.unwrap();
    server.admin().backup_to(Vec::new()).await.unwrap();
    server.shutdown().await.unwrap();

    let server = raft_runtime::start(site.logged(1), ForgetsAField::default()).unwrap();
    assert_eq!(server.write(Command::Deposit(1)).await.unwrap(), 1);
    assert_eq!(log.lines_with(DIFFERS).len(), 1);

    server.admin().backup_to(Vec::new()).await.unwrap();
    assert_eq!(log.lines_with("a conversion to version 1 and back changes `balance`").len(), 1);
}

#[tokio::test]
async fn a_named_replica_is_compared_with_its_state_before_a_restart_of_its_host() {
    let log = Log::capture();
    let site = Site::new(2);
    let start = || [1, 2].map(|id| Runtime::start(site.logged(id)).unwrap());

    let hosts = start();
    let groups = hosts.each_ref().map(|host| host.group("a", First::default()).unwrap());
    groups[0].write(Command::Deposit(5)).await.unwrap();
    for group in &groups {
        await_local_balance(group, 5).await;
    }
    groups[0].shutdown().await.unwrap();
    for host in &hosts {
        host.shutdown().await.unwrap();
    }

    let hosts = start();
    let groups = hosts.each_ref().map(|host| host.group("a", ChargesAFee::default()).unwrap());
    groups[0].write(Command::Deposit(2)).await.unwrap();
    for group in &groups {
        await_local_balance(group, 5).await;
    }
    assert_eq!(log.lines_with(DIFFERS).len(), 2);
}
