//! Calls under load, before a bootstrap, and from a client that does not match its cluster.

use std::time::Duration;

use raft_runtime::{Applying, Error, Health, Machine};

use super::cluster::Cluster;
use crate::{
    harness::{LONG_TIMEOUT, Network, SHORT_TIMEOUT, until},
    machines::ledger::{Command, Ledger, Query},
};

#[test]
fn one_handle_carries_thousands_of_concurrent_writes() {
    // On a busy host, an unoptimised server needs longer for such a burst than the usual timeouts allow.
    let cluster = Cluster::<Ledger>::start_in(Network::Sockets, 3, |config, ledger| {
        let config = config.election_timeout(Duration::from_secs(1)).link_timeout(LONG_TIMEOUT);
        raft_runtime::start(config, ledger)
    });
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();

    for (round, handle) in (0..).zip([cluster.server(1), cluster.client(1)]) {
        let writes: Vec<_> =
            (0..3_000).map(|_| runtime.spawn(handle.write(Command::Add(1)))).collect();
        let mut totals: Vec<u64> =
            writes.into_iter().map(|write| runtime.block_on(write).unwrap().unwrap()).collect();

        totals.sort_unstable();
        assert_eq!(totals, Vec::from_iter(round * 3_000 + 1..=(round + 1) * 3_000));
    }
}

#[test]
fn a_write_that_timed_out_without_effect_is_not_applied_later() {
    let mut cluster = Cluster::<Ledger>::stopped(3, raft_runtime::start);
    cluster.run(1);
    let server = cluster.server(1);
    let client = cluster.client(1);
    assert_eq!(server.health().wait().unwrap(), Health::NotMember);

    for handle in [&server, &client] {
        let error = handle.write(Command::Add(100)).timeout(SHORT_TIMEOUT).wait().unwrap_err();
        assert!(matches!(error, Error::TimedOut(_)), "{error}");
    }

    cluster.run(2);
    cluster.run(3);
    assert_eq!(server.write(Command::Add(1)).wait().unwrap(), 1);
    assert_eq!(client.write(Command::Add(1)).wait().unwrap(), 2);
}

#[test]
fn a_client_of_another_cluster_fails_without_waiting_for_its_timeout() {
    let cluster = Cluster::ledger(1);
    let config = cluster.default_client_config(1).cluster("other");
    let client = raft_runtime::connect_with::<Ledger>(config).unwrap();

    let error = client.write(Command::Add(1)).wait().unwrap_err();
    assert!(
        matches!(&error, Error::Unreachable(reason) if reason.contains("another cluster")),
        "{error}"
    );
    assert!(matches!(client.leadership().wait(), Err(Error::NotAServer)));
}

#[test]
fn a_client_rejects_a_new_cluster_at_the_same_address() {
    let mut cluster = Cluster::ledger(1);
    let client = cluster.client(1);
    client.write(Command::Add(1)).wait().unwrap();

    cluster.stop(1);
    std::fs::remove_dir_all(cluster.data(1)).unwrap();
    cluster.run(1);
    assert_eq!(cluster.server(1).write(Command::Add(5)).wait().unwrap(), 5);

    until(|| {
        let error = client.read(Query::Total).timeout(SHORT_TIMEOUT).wait().unwrap_err();
        error.to_string().contains("bootstrapped separately")
    });
}

#[test]
fn a_request_that_the_servers_cannot_decode_is_rejected() {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    enum NewerCommand {
        Add(u64),
        Enter,
        ResetIn(u64),
        Ignore(String),
        Version,
        ReportVersion,
        Panic,
        PanicInNeeds,
        Added,
    }

    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    enum NewerQuery {
        Total,
        Present,
        Ended,
        Fail,
        Panic,
        PanicInScope,
        Added,
    }

    /// A later release of `Ledger`.
    struct Newer;

    impl Machine for Newer {
        type Command = NewerCommand;
        type Reply = u64;
        type Query = NewerQuery;
        type Answer = u64;
        const VERSION: u32 = 2;

        fn apply(&mut self, _: &Applying, _: NewerCommand) -> u64 {
            unreachable!("a client applies nothing")
        }

        fn query(&self, _: NewerQuery) -> u64 {
            unreachable!("a client evaluates nothing")
        }
    }

    let cluster = Cluster::ledger(3);
    let follower = cluster.leader() % 3 + 1;
    let client =
        raft_runtime::connect_with::<Newer>(cluster.default_client_config(follower)).unwrap();

    let errors = [
        client.read(NewerQuery::Added).wait(),
        client.watch(NewerQuery::Added).next().timeout(20 * SHORT_TIMEOUT).wait(),
        client.write(NewerCommand::Added).wait(),
    ];
    for error in errors.map(Result::unwrap_err) {
        assert!(matches!(error, Error::Rejected(_)), "{error}");
        assert!(error.to_string().contains("cannot decode"), "{error}");
    }

    assert_eq!(client.write(NewerCommand::Add(5)).wait().unwrap(), 5);
    assert_eq!(client.read(NewerQuery::Total).wait().unwrap(), 5);
}
