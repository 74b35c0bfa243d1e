//! A slow state machine delays its own calls, and no others.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use raft_runtime::{ClientConfig, Error, Handle, Never, Runtime, connect, start};

use crate::{
    harness::{LONG_TIMEOUT, Network, Site, single, together, wait_until},
    machines::texts::{Query, Texts, store},
};

/// The shared counter and switch of the replicas that it creates.
#[derive(Default)]
struct Probe {
    results: Arc<AtomicUsize>,
    is_blocked: Arc<AtomicBool>,
}

impl Probe {
    fn texts(&self) -> Texts {
        let mut texts = Texts::default();
        texts.results = Arc::clone(&self.results);
        texts.is_blocked = Arc::clone(&self.is_blocked);
        texts
    }
}

fn lead(first: &Handle<Texts>) {
    first.write(store(1)).wait().unwrap();
    first.admin().transfer_to(1).wait().unwrap();
}

#[test]
fn a_slow_query_that_fails_reports_its_error_after_retries() {
    let probe = Probe::default();
    let server = start(single().frame_bytes_max(1 << 20), probe.texts()).unwrap();
    let client = connect::<Texts>(server.address()).unwrap();
    probe.is_blocked.store(true, SeqCst);

    // The wait outlasts the server's notices, so the client retries.
    let results = together(
        [Query::Pass, Query::Produce(2 << 20)].into_iter().map(|query| client.read(query)),
    );
    server.sleep(Duration::from_secs(8)).wait().unwrap();
    probe.is_blocked.store(false, SeqCst);

    let result = results.last().unwrap();
    assert!(matches!(result, Err(Error::Rejected(Never::TooLarge { .. }))), "{result:?}");
    assert_eq!(probe.results.load(SeqCst), 2);
}

#[test]
fn a_slow_query_runs_on_one_server() {
    let site = Site::new(3, Network::Sockets);
    let probe = Probe::default();
    let servers = [1, 2, 3].map(|id| start(site.config(id), probe.texts()).unwrap());
    lead(&servers[0]);

    for handle in [&servers[0], &connect::<Texts>([site.address(1)]).unwrap()] {
        handle.read(Query::ProduceSlowly(1)).timeout(LONG_TIMEOUT).wait().unwrap();
        assert_eq!(probe.results.swap(0, SeqCst), 1);
    }
}

#[test]
fn a_slow_query_to_a_named_group_runs_on_one_host() {
    let site = Site::new(3, Network::Sockets);
    let probe = Probe::default();
    let hosts = [1, 2, 3].map(|id| Runtime::start(site.config(id)).unwrap());
    let groups = hosts.each_ref().map(|host| host.group("texts", probe.texts()).unwrap());
    for group in &groups {
        group.read(Query::WrittenBytes).wait().unwrap();
    }

    let client = Runtime::connect([site.address(1)]).unwrap();
    for handle in [&groups[0], &client.handle::<Texts>("texts").unwrap()] {
        handle.read(Query::ProduceSlowly(1)).timeout(LONG_TIMEOUT).wait().unwrap();
        assert_eq!(probe.results.swap(0, SeqCst), 1);
    }
}

#[test]
fn a_query_that_hangs_is_answered_by_another_server() {
    let site = Site::new(3, Network::Sockets);
    let probe = Probe::default();
    let first = start(site.config(1), probe.texts()).unwrap();
    let _others = [2, 3].map(|id| site.start_texts(id, |config| config));
    lead(&first);

    probe.is_blocked.store(true, SeqCst);
    let result = first.read(Query::Pass).timeout(LONG_TIMEOUT / 3).wait();
    probe.is_blocked.store(false, SeqCst);
    result.unwrap();
}

fn host_with_two_groups(probe: &Probe) -> Runtime {
    let host = Runtime::start(single().machine_threads(4)).unwrap();
    host.group("slow", probe.texts()).unwrap().write(store(1)).wait().unwrap();
    host.group("fast", Texts::default()).unwrap().write(store(1)).wait().unwrap();
    host
}

#[test]
fn the_clients_of_a_blocked_group_do_not_delay_another_group() {
    let probe = Probe::default();
    let host = host_with_two_groups(&probe);
    let executor =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let executor = executor.unwrap();
    let dial = || {
        let config = ClientConfig::new(host.address()).executor(executor.handle().clone());
        Runtime::connect_with(config).unwrap()
    };

    let clients: Vec<_> = (0..270).map(|_| dial()).collect();
    let slow: Vec<_> =
        clients.iter().map(|client| client.handle::<Texts>("slow").unwrap()).collect();
    probe.is_blocked.store(true, SeqCst);
    let reads = together(slow.iter().map(|group| group.read(Query::Pass)));
    slow[0].sleep(Duration::from_secs(2)).wait().unwrap();

    let results = [&clients[0], &dial()].map(|client| {
        let fast = client.handle::<Texts>("fast").unwrap();
        fast.read(Query::WrittenBytes).timeout(Duration::from_secs(6)).wait()
    });
    probe.is_blocked.store(false, SeqCst);
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    for read in reads {
        read.unwrap();
    }
}

#[test]
fn large_writes_to_a_blocked_group_do_not_end_a_session_in_another() {
    let probe = Probe::default();
    let host = host_with_two_groups(&probe);
    let client = Runtime::connect(host.address()).unwrap();
    let [slow, fast] = ["slow", "fast"].map(|name| client.handle::<Texts>(name).unwrap());

    let writer = slow.session(LONG_TIMEOUT).wait().unwrap();
    let session = fast.session(Duration::from_secs(6)).wait().unwrap();
    probe.is_blocked.store(true, SeqCst);
    let _read = together([slow.read(Query::Pass)].into_iter());
    wait_until("the block", || probe.results.load(SeqCst) > 0);

    let writes = together((0..40).map(|_| writer.write(store(400_000))));
    let end = session.ended().timeout(Duration::from_secs(8)).wait();
    probe.is_blocked.store(false, SeqCst);

    assert!(matches!(end, Err(Error::TimedOut(_))), "{end:?}");
    for write in writes {
        write.unwrap();
    }
    assert_eq!(slow.read(Query::WrittenBytes).wait().unwrap(), (1 + 40 * 400_000).to_string());
}
