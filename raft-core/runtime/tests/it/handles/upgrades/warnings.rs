//! A server warns if its start may not have the effect that the operator expects.

use super::{Command, First, site_in_real_time};
use crate::harness::Log;

const NEW_CLUSTER: &str = "a new, empty cluster has been created";

#[tokio::test]
async fn a_restart_without_the_data_causes_a_warning() {
    let log = Log::capture();
    let site = site_in_real_time(1);
    let deposit = async || {
        let server = raft_runtime::start(site.logged(1), First::default()).unwrap();
        let balance = server.write(Command::Deposit(1)).await.unwrap();
        server.shutdown().await.unwrap();
        (balance, log.lines_with(NEW_CLUSTER).len())
    };
    assert_eq!(deposit().await, (1, 1));
    assert_eq!(deposit().await, (2, 1));

    std::fs::remove_dir_all(site.data(1)).unwrap();
    assert_eq!(deposit().await, (1, 2));
}

#[tokio::test]
async fn only_a_chosen_setting_that_the_cluster_ignores_causes_a_warning() {
    let log = Log::capture();
    let site = site_in_real_time(1);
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
