//! The probes and the page of metrics.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
    time::Duration,
};

use raft_runtime::{Config, Handle, Health, Replicated, start};

use super::{Queue, disk::Disk, enqueue, sample};
use crate::{
    harness::{Network, Site, single, wait_until},
    machines::Hooked,
};

/// Returns the whole HTTP response, including its head.
fn get(server: &Handle<impl Replicated>, path: &str) -> String {
    let mut stream = TcpStream::connect(server.address().unwrap()).unwrap();
    stream.write_all(format!("GET {path} HTTP/1.1\r\n\r\n").as_bytes()).unwrap();

    let mut page = String::new();
    stream.read_to_string(&mut page).unwrap();
    page
}

fn status_code(server: &Handle<impl Replicated>, path: &str) -> u16 {
    get(server, path).split(' ').nth(1).unwrap().parse().unwrap()
}

#[test]
fn a_server_without_a_quorum_is_live_but_not_ready() {
    for survivor in [1, 2] {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string();
        let peers: Vec<_> = (1..).zip(listeners.iter().map(address)).collect();
        let start = |(id, listener)| {
            let config = Config::new().in_memory().id(id).peers(peers.clone()).listener(listener);
            let config = config.options(|options| options.stale_ns = 3_600_000_000_000);
            start(config.election_timeout(Duration::from_millis(100)), Queue::default()).unwrap()
        };

        let mut servers: Vec<_> = (1..).zip(listeners).map(start).collect();
        wait_until("n1 leads", || servers[0].admin().transfer_to(1).wait().is_ok());
        let server = servers.remove(survivor - 1);
        wait_until("it is ready", || status_code(&server, "/readyz") == 200);

        servers[0].shutdown().wait().unwrap();
        wait_until("it is not ready", || status_code(&server, "/readyz") == 503);
        let codes = ["/livez", "/health", "/", "/metrics", "/healthy"]
            .map(|path| status_code(&server, path));
        assert_eq!(codes, [200, 503, 503, 200, 404]);
        wait_until("it has no leader", || {
            sample(&get(&server, "/metrics"), "raft_has_leader") == Some(0)
        });
    }
}

/// Returns a state machine that a test can stall by locking `gate`.
fn gated(gate: &Arc<Mutex<()>>) -> Hooked {
    let gate = Arc::clone(gate);
    Hooked::in_apply(move || drop(gate.lock()))
}

#[test]
fn a_stalled_state_machine_fails_both_probes_until_it_continues() {
    let gate = Arc::new(Mutex::new(()));
    assert_stalls(single(), gated(&gate), &gate);
}

/// Checks that both probes fail while a write waits for `gate`, and that the server then recovers.
fn assert_stalls(config: Config, machine: Hooked, gate: &Mutex<()>) {
    let server = start(config.election_timeout(Duration::from_millis(30)), machine).unwrap();
    server.write(()).wait().unwrap();

    let gate = gate.lock();
    let writer = server.clone();
    let write =
        std::thread::spawn(move || writer.write(()).timeout(Duration::from_secs(60)).wait());
    wait_until("it has stalled", || server.health().wait().unwrap() == Health::Stalled);
    assert_eq!(["/livez", "/readyz"].map(|path| status_code(&server, path)), [503, 503]);

    drop(gate);
    write.join().unwrap().unwrap();
    wait_until("it is ready", || status_code(&server, "/readyz") == 200);
}

#[test]
fn a_stalled_disk_fails_both_probes_until_it_continues() {
    let disk = Arc::<Disk>::default();
    let config = Config::new().listen("127.0.0.1:0").fs(disk.directory());
    assert_stalls(config, Hooked::default(), &disk.syncs);
}

#[test]
fn the_metrics_have_conventional_names() {
    let directory = tempfile::tempdir().unwrap();
    let config = Config::new().data(directory.path()).listen("127.0.0.1:0");
    let server = start(config, Queue::default()).unwrap();
    for _ in 0..10 {
        server.write(enqueue("a")).wait().unwrap();
    }

    let value = |page: &str, name: &str| sample(page, &format!("raft_{name}"));
    wait_until("the data is measured", || {
        value(&get(&server, "/metrics"), "data_size_bytes") > Some(0)
    });

    let page = server.metrics().wait().unwrap();
    let mut counters = page.lines().filter_map(|line| line.strip_suffix(" counter"));
    assert!(counters.all(|name| name.ends_with("_total")), "{page}");
    assert!(value(&page, "entries_total") >= Some(10));
    assert_eq!(value(&page, "leader_id"), Some(1));

    for stage in ["log_write", "commit", "apply"] {
        let count = value(&page, &format!("{stage}_duration_seconds_count"));
        assert!(count >= Some(10), "{page}");
        assert_eq!(value(&page, &format!("{stage}_duration_seconds_bucket{{le=\"+Inf\"}}")), count);
    }
}

#[test]
fn a_follower_that_lags_by_one_entry_for_long_is_not_ready() {
    let gate = Arc::new(Mutex::new(()));
    let site = Site::new(2, Network::InProcess).with(Config::no_automatic_comparison);
    let [leader, follower] = [(1, Hooked::default()), (2, gated(&gate))].map(|(id, machine)| {
        start(site.config_without_directory(id).in_memory(), machine).unwrap()
    });
    let health = || follower.health().wait().unwrap();
    wait_until("n1 leads", || leader.admin().transfer_to(1).wait().is_ok());
    wait_until("n2 is ready", || health() == Health::Ready);

    let gate = gate.lock();
    leader.write(()).wait().unwrap();
    wait_until("n2 is behind", || health() == Health::CatchingUp);
    drop(gate);
    wait_until("n2 is ready again", || health() == Health::Ready);
}

#[test]
fn web_pages_cannot_read_the_metrics() {
    let probes = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let server = start(single().probes(&probes), Queue::default()).unwrap();

    for address in [&server.address().unwrap().to_string(), &probes] {
        for (path, header, status) in [
            ("/metrics", "Host: LOCALHOST:1", 200),
            ("/metrics", "Host: [::1]:1", 200),
            ("/metrics", "host: page.test:1", 403),
            ("/metrics", "Origin: http://page.test", 403),
            ("/metrics", "Sec-Fetch-Site: cross-site", 403),
            ("/livez", "Host: balancer.test", 200),
        ] {
            let mut stream = TcpStream::connect(address).unwrap();
            write!(stream, "GET {path} HTTP/1.1\r\n{header}\r\n\r\n").unwrap();
            let response = std::io::read_to_string(stream).unwrap();
            assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{header}: {response}");
            assert!(response.contains("Cache-Control: no-store"), "{response}");
        }
    }
}
