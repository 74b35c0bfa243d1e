//! Releases whose types differ, in one data directory and in one cluster.

use std::time::Duration;

use raft_core::rsm::Serde;
use raft_runtime::{
    Applying, ClientConfig, Config, Encoding, Error, Format, GroupConfig, Handle, Health, Machine,
    Maintenance, Never, ReadLevel, Replicated, Result, Runtime, transport::InProcess,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tempfile::TempDir;

use crate::{
    cluster::{LONG_TIMEOUT, SHORT_TIMEOUT},
    log::Log,
};

/// The directories and the network of a cluster whose servers may run different releases.
struct Site {
    size: u64,
    network: InProcess,
    directory: TempDir,
}

impl Site {
    fn new(size: u64) -> Self {
        Self { size, network: InProcess::new(), directory: TempDir::new().unwrap() }
    }

    fn config(&self, id: u64) -> Config {
        Config::new()
            .id(id)
            .data(self.directory.path().join(format!("n{id}")))
            .peers((1..=self.size).map(|id| (id, format!("n{id}"))))
            .transport(self.network.clone())
            .election_timeout(Duration::from_millis(200))
            .call_timeout(LONG_TIMEOUT)
    }

    fn start<M>(&self, id: u64) -> Result<Handle<M>>
    where
        M: Replicated + Default + Serialize + DeserializeOwned + Send,
    {
        raft_runtime::start(self.config(id), M::default())
    }

    /// Returns the configuration of a server whose log a [`Log`] on this thread collects.
    fn logged(&self, id: u64) -> Config {
        self.config(id).executor(tokio::runtime::Handle::current())
    }

    fn client(&self) -> ClientConfig {
        ClientConfig::new(["n1"]).transport(self.network.clone()).call_timeout(LONG_TIMEOUT)
    }
}

#[track_caller]
fn until<M: Replicated>(timer: &Handle<M>, mut condition: impl FnMut() -> bool) {
    let mut attempts = 0..3_000;
    while !condition() {
        assert!(attempts.next().is_some(), "the condition did not become true");
        timer.sleep(LONG_TIMEOUT / 3_000).wait().unwrap();
    }
}

async fn await_local_balance<M: Replicated<Query = (), Answer = i64>>(
    server: &Handle<M>,
    cents: i64,
) {
    let mut attempts = 0..3_000;
    while server.read(()).level(ReadLevel::Local).await.ok() != Some(cents) {
        assert!(attempts.next().is_some(), "the balance did not become {cents}");
        server.sleep(LONG_TIMEOUT / 3_000).await.unwrap();
    }
}

fn take_snapshot<M: Replicated>(server: &Handle<M>) {
    server.admin().backup_to(Vec::new()).wait().unwrap();
}

#[track_caller]
fn assert_error<T>(result: Result<T>, expected: &str) {
    let Err(error) = result else { panic!("there is no error with {expected:?}") };
    assert!(error.to_string().contains(expected), "{error}");
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Deposit(i64),
    Withdraw(i64),
}

#[derive(Clone, Serialize, Deserialize)]
enum Appended {
    Deposit(i64),
    Withdraw(i64),
    Refund { cents: i64 },
}

#[derive(Clone, Serialize, Deserialize)]
enum Reordered {
    Withdraw(i64),
    Deposit(i64),
}

fn amount(command: Command) -> i64 {
    match command {
        Command::Deposit(cents) => cents,
        Command::Withdraw(cents) => -cents,
    }
}

fn reordered_amount(command: Reordered) -> i64 {
    match command {
        Reordered::Deposit(cents) => cents,
        Reordered::Withdraw(cents) => -cents,
    }
}

/// Defines a release of an account. The state has the given fields, which include `balance`.
macro_rules! release {
    ($name:ident { $($field:ident),* }, $command:ty, $amount:expr; $($item:item)*) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name { $($field: i64),* }

        impl Machine for $name {
            type Command = $command;
            type Reply = i64;
            type Query = ();
            type Answer = i64;

            fn apply(&mut self, _: &Applying, command: $command) -> i64 {
                self.balance += $amount(command);
                self.balance
            }

            fn query(&self, (): ()) -> i64 {
                self.balance
            }

            $($item)*
        }
    };
}

release!(First { balance, limit }, Command, amount;);
release!(SwappedFields { limit, balance }, Command, amount;);
release!(SwappedCommands { balance, limit }, Reordered, reordered_amount;);
release!(ForgetsNeeds { balance, limit }, Appended, |command| match command {
    Appended::Deposit(cents) | Appended::Refund { cents } => cents,
    Appended::Withdraw(cents) => -cents,
};
    const VERSION: u32 = 2;
);
release!(Moving { balance, limit }, Command, amount;
    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::CborSince(2);
    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        Encoding::Postcard.encode(self).ok()
    }
);
release!(MovedAndReordered { limit, balance }, Reordered, reordered_amount;
    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::CborSince(2);
);
release!(ForgetsFromOlder { limit, balance }, Command, amount;
    const VERSION: u32 = 2;
);
release!(WrongToOlder { limit, balance }, Command, amount;
    const VERSION: u32 = 2;
    fn from_older(_: u32, state: &[u8]) -> Option<Self> {
        let First { balance, limit } = Encoding::Postcard.decode(state).ok()?;
        Some(Self { limit, balance })
    }
    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        Encoding::Postcard.encode(self).ok()
    }
);
release!(LossyToOlder { balance, limit }, Command, amount;
    const VERSION: u32 = 2;
    const ENCODING: Encoding = Encoding::Cbor;
    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        Encoding::Cbor.encode(&First { balance: 0, limit: self.limit }).ok()
    }
);
release!(ForgetsAField { limit, balance }, Command, amount;
    const VERSION: u32 = 2;
    fn from_older(_: u32, state: &[u8]) -> Option<Self> {
        let First { limit, .. } = Encoding::Postcard.decode(state).ok()?;
        Some(Self { limit, balance: 0 })
    }
    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        Encoding::Postcard.encode(&First { balance: self.balance, limit: self.limit }).ok()
    }
);
release!(ChargesAFee { balance, limit }, Command, |command| amount(command) - 1;);
release!(Jumping { balance, limit }, Command, amount;
    const ENCODING: Encoding = Encoding::Cbor;
);

#[derive(Serialize, Deserialize)]
struct ReportsVersion;

impl Machine for ReportsVersion {
    type Command = Command;
    type Reply = u32;
    type Query = ();
    type Answer = ();
    const VERSION: u32 = 2;

    fn apply(&mut self, at: &Applying, _: Command) -> u32 {
        at.version
    }

    fn query(&self, (): ()) {}
}

#[test]
fn a_start_fails_if_the_types_would_misread_the_log_or_the_snapshot() {
    let site = Site::new(1);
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
    let site = Site::new(1);
    let path = site.directory.path().join("backup");
    let server = site.start::<First>(1).unwrap();
    server.admin().backup(&path).wait().unwrap();

    Maintenance::new().verify_with(&path, Serde(First::default())).unwrap();
    let swapped = Maintenance::new().verify_with(&path, Serde(SwappedFields::default()));
    assert_error(swapped, "`balance` has another position");
    assert_error(Maintenance::new().verify_with(&path, Serde(Jumping::default())), "not CBOR");
}

#[test]
fn a_server_stops_at_a_received_snapshot_that_it_would_misread() {
    let site = Site::new(1);
    let config = site.config(1).options(|options| options.snapshot_keep_entries = 0);
    let server = raft_runtime::start(config, First::default()).unwrap();
    server.write(Command::Deposit(5)).wait().unwrap();
    take_snapshot(&server);

    let config = Config::new().id(2).in_memory().listen("n2").join(["n1"]);
    let config = config.transport(site.network.clone());
    let joiner = raft_runtime::start(config, ForgetsFromOlder::default()).unwrap();
    assert_error(joiner.stopped().timeout(LONG_TIMEOUT).wait(), "`from_older`");
}

#[test]
fn a_snapshot_from_a_wrong_to_older_is_not_used() {
    let machine = Serde(WrongToOlder { limit: 1, balance: 2 });
    assert!(machine.capture_as(1).is_none());
    assert!(Serde(LossyToOlder { balance: 1, limit: 2 }).capture_as(1).is_none());
    assert!(Serde(Moving { balance: 1, limit: 2 }).capture_as(1).is_some());
}

#[test]
fn a_start_fails_if_the_log_would_be_applied_to_another_initial_state() {
    let site = Site::new(1);
    let start = |balance| raft_runtime::start(site.config(1), First { balance, limit: 0 });
    let server = start(1_000).unwrap();
    server.write(Command::Deposit(1)).wait().unwrap();
    server.shutdown().wait().unwrap();

    assert_error(start(0), "another initial state");
    assert_eq!(start(1_000).unwrap().read(()).wait().unwrap(), 1_001);
}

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
async fn a_log_in_memory_causes_a_warning() {
    let log = Log::capture();
    let site = Site::new(1);
    let without_directory = Config::new().in_memory().listen("127.0.0.1:0");
    let with_directory = site.config(1).store(raft_runtime::store::Memory::new());
    let with_files =
        Config::new().in_memory().listen("127.0.0.1:0").store(raft_runtime::store::Files);

    for config in [without_directory, with_directory, with_files] {
        raft_runtime::start(config, First::default()).unwrap().shutdown().await.unwrap();
    }
    let lines = log.lines_with("keeps its log in memory");
    assert!(lines.len() == 3 && lines.iter().all(|line| line.contains("WARN")), "{lines:?}");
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

#[test]
fn a_member_without_commands_does_not_start_with_types_that_its_peers_would_misread() {
    let site = Site::new(2);
    let servers = [1, 2].map(|id| site.start::<First>(id).unwrap());
    until(&servers[1], || servers[1].health().wait().unwrap().is_ready());
    servers[1].shutdown().wait().unwrap();

    assert_error(site.start::<SwappedCommands>(2), "`Deposit` has another position");
}

#[test]
fn a_client_with_incompatible_types_is_rejected_and_a_compatible_one_is_served() {
    let site = Site::new(1);
    let server = site.start::<First>(1).unwrap();

    let swapped = raft_runtime::connect_with::<SwappedCommands>(site.client()).unwrap();
    let write = swapped.write(Reordered::Deposit(5)).wait();
    assert!(matches!(write, Err(Error::Rejected(Never::Incompatible(_)))), "{write:?}");
    assert_eq!(swapped.read(()).wait().unwrap(), 0, "its queries are compatible");
    let jumping = raft_runtime::connect_with::<Jumping>(site.client()).unwrap();
    assert_error(jumping.read(()).wait(), "`Encoding::Cbor`");

    let newer = raft_runtime::connect_with::<ForgetsNeeds>(site.client()).unwrap();
    assert_eq!(newer.write(Appended::Deposit(5)).wait().unwrap(), 5);
    assert_eq!(server.read(()).wait().unwrap(), 5);
}

#[test]
fn a_peer_with_incompatible_types_gets_no_entries() {
    let site = Site::new(1);
    let server = site.start::<First>(1).unwrap();
    server.write(Command::Deposit(5)).wait().unwrap();

    let config = Config::new().id(2).in_memory().listen("n2").join(["n1"]);
    let config = config.transport(site.network.clone());
    let incompatible = raft_runtime::start(config, SwappedCommands::default()).unwrap();
    incompatible.sleep(4 * SHORT_TIMEOUT).wait().unwrap();

    assert_eq!(incompatible.health().wait().unwrap(), Health::NotMember);
    assert_eq!(server.write(Command::Deposit(1)).wait().unwrap(), 6);
}

#[test]
fn a_named_replica_with_incompatible_types_does_not_join() {
    let site = Site::new(2);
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
    let site = Site::new(2);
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
    let site = Site::new(3);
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

#[test]
fn only_a_new_named_group_starts_at_the_newest_version() {
    let site = Site::new(1);
    let host = Runtime::start(site.config(1)).unwrap();
    host.group("old", First::default()).unwrap().write(Command::Deposit(1)).wait().unwrap();
    host.shutdown().wait().unwrap();

    let host = Runtime::start(site.config(1).start_at_newest_version()).unwrap();
    let version_of = |name| {
        let group = host.group(name, ReportsVersion).unwrap();
        group.write(Command::Deposit(1)).wait().unwrap()
    };
    assert_eq!([version_of("old"), version_of("new")], [1, 2]);
}

#[test]
fn a_named_group_starts_at_the_newest_version_although_it_is_closed_before_its_first_election() {
    let site = Site::new(2);
    let hosts = [1, 2].map(|id| Runtime::start(site.config(id).start_at_newest_version()).unwrap());
    hosts[0].all_groups().wait().unwrap();

    for host in [&hosts[0], &hosts[1], &hosts[0]] {
        let alone = host.group("a", ReportsVersion).unwrap();
        assert!(alone.read(()).timeout(3 * SHORT_TIMEOUT).wait().is_err());
        alone.shutdown().wait().unwrap();
    }

    let replicas = hosts.each_ref().map(|host| host.group("a", ReportsVersion).unwrap());
    assert_eq!(replicas[0].write(Command::Deposit(1)).wait().unwrap(), 2);
}

#[test]
fn old_code_waits_at_a_command_whose_needs_was_forgotten() {
    let site = Site::new(3);
    let old = [2, 3].map(|id| site.start::<First>(id).unwrap());
    let new = site.start::<ForgetsNeeds>(1).unwrap();
    until(&new, || new.admin().transfer_to(1).wait().is_ok());
    new.write(Appended::Refund { cents: 500 }).wait().unwrap();
    new.write(Appended::Deposit(1)).wait().unwrap();

    for (server, id) in old.iter().zip([2, 3]) {
        until(server, || server.health().wait().unwrap() == Health::Failed);
        server.shutdown().wait().unwrap();

        let upgraded = site.start::<ForgetsNeeds>(id).unwrap();
        let local = || upgraded.read(()).level(ReadLevel::Local).wait();
        until(&upgraded, || local().is_ok_and(|balance| balance == 501));
        upgraded.shutdown().wait().unwrap();
    }
}

#[test]
fn a_cluster_moves_from_postcard_to_cbor_in_a_rolling_upgrade() {
    let site = Site::new(3);
    let old = [1, 2, 3].map(|id| site.start::<First>(id).unwrap());
    let old_client = raft_runtime::connect_with::<First>(site.client()).unwrap();
    let new_client = raft_runtime::connect_with::<Moving>(site.client()).unwrap();
    let mut balance = 0;
    let mut deposit = || {
        assert_eq!(old_client.write(Command::Deposit(1)).wait().unwrap(), balance + 1);
        assert_eq!(new_client.write(Command::Deposit(10)).wait().unwrap(), balance + 11);
        balance += 11;
        balance
    };

    let new = [1, 2, 3].map(|id| {
        deposit();
        old[id as usize - 1].shutdown().wait().unwrap();
        let server = site.start::<Moving>(id).unwrap();
        until(&server, || server.admin().transfer_to(id).wait().is_ok());
        take_snapshot(&server);
        server
    });
    deposit();
    until(&new[0], || new[0].admin().raise_version().wait().is_ok());
    deposit();

    // Each server replaces its postcard with a snapshot, after which the types may change.
    for server in &new {
        until(server, || server.metrics().wait().unwrap().contains("raft_snapshots_total 2"));
    }
    let expected = deposit();
    new.iter().for_each(|server| server.shutdown().wait().unwrap());
    let later = [1, 2, 3].map(|id| site.start::<MovedAndReordered>(id).unwrap());
    assert_eq!(later[0].write(Reordered::Deposit(1)).wait().unwrap(), expected + 1);
}
