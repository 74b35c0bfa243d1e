//! A server publishes its figures to the `metrics` facade.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use raft_runtime::{Config, Handle, start, transport::InProcess};

use super::{Queue, enqueue};
use crate::harness::single;

/// Records the gauges by their name and the values of their labels, such as `raft_term raft 1`.
#[derive(Default)]
struct Gauges(Mutex<BTreeMap<String, Arc<AtomicU64>>>);

impl Gauges {
    fn values(&self) -> BTreeMap<String, f64> {
        let gauges = self.0.lock().unwrap();
        gauges
            .iter()
            .map(|(name, bits)| (name.clone(), f64::from_bits(bits.load(Relaxed))))
            .collect()
    }

    async fn until(&self, server: &Handle<Queue>, series: &str, holds: impl Fn(f64) -> bool) {
        for _ in 0..600 {
            if self.values().get(series).is_some_and(|value| holds(*value)) {
                return;
            }
            server.sleep(Duration::from_millis(100)).await.unwrap();
        }
        panic!("`{series}` has not reached its value: {:?}", self.values());
    }
}

impl Recorder for Gauges {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        let words: Vec<_> =
            [key.name()].into_iter().chain(key.labels().map(|it| it.value())).collect();
        let bits = Arc::clone(self.0.lock().unwrap().entry(words.join(" ")).or_default());
        Gauge::from_arc(bits)
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

#[tokio::test]
async fn the_gauges_reach_the_recorder_until_the_server_stops() {
    let gauges = Gauges::default();
    let _installed = metrics::set_default_local_recorder(&gauges);
    let config = single().id(7).metrics_prefix("queue").executor(tokio::runtime::Handle::current());
    let server = start(config, Queue::default()).unwrap();
    server.write(enqueue("a")).await.unwrap();
    gauges.until(&server, "queue_term raft 7", |term| term > 0.0).await;
    gauges.until(&server, "queue_leader raft 7", |leads| leads > 0.0).await;

    server.shutdown().await.unwrap();
    let mut values = gauges.values();
    values.retain(|_, value| !value.is_nan());
    let zero = ["has_leader", "leader", "live", "ready"];
    assert_eq!(values, zero.map(|name| (format!("queue_{name} raft 7"), 0.0)).into());
}

#[tokio::test]
async fn the_gauges_of_a_peer_end_with_leadership_and_membership() {
    let gauges = Gauges::default();
    let _installed = metrics::set_default_local_recorder(&gauges);
    let network = InProcess::new();
    let servers = [1, 2, 3].map(|id| {
        let config = Config::new().id(id).in_memory().peers([(1, "n1"), (2, "n2"), (3, "n3")]);
        let config = config.transport(network.clone()).executor(tokio::runtime::Handle::current());
        start(config.call_timeout(Duration::from_secs(60)), Queue::default()).unwrap()
    });
    let admin = servers[0].admin();
    let lag = "raft_peer_lag_entries raft 1 3";

    for (leader, holds) in
        [(1, f64::is_finite as fn(f64) -> bool), (2, f64::is_nan), (1, f64::is_finite)]
    {
        servers[0].write(enqueue("a")).await.unwrap();
        admin.transfer_to(leader).await.unwrap();
        gauges.until(&servers[0], lag, holds).await;
    }

    admin.remove(3).await.unwrap();
    gauges.until(&servers[0], "raft_peer_connected raft 1 3", f64::is_nan).await;
}
