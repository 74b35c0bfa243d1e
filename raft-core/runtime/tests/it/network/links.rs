//! Links that are dead, slow or interrupted, and members that come and go.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    thread,
    time::Duration,
};

use raft_core::rsm::machines::{Kv, KvCommand};
use raft_runtime::{ClientConfig, Config, Error, Handle, NodeId, connect_with};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{put, relay::Relays, start};
use crate::harness::{LONG_TIMEOUT, bind, wait_until};

const MB: u64 = 1 << 20;
const LINK_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts three servers that advertise the addresses of their relays.
fn cluster(configure: impl Fn(Config) -> Config) -> ([Handle<Kv>; 3], Arc<Relays>) {
    let relays = Arc::new(Relays::default());
    let nodes = [1, 2, 3].map(|id| (id, bind()));
    let peers = nodes.each_ref().map(|(id, (_, address))| (*id, relays.start(address.clone())));
    let servers = nodes.map(|(id, (listener, _))| {
        start(configure(Config::new().in_memory().id(id).peers(peers.clone()).listener(listener)))
    });

    put(&servers[0], "ready", "yes");
    (servers, relays)
}

#[test]
fn servers_replace_connections_that_a_firewall_has_forgotten() {
    let (servers, relays) = cluster(|config| config.link_timeout(LINK_TIMEOUT));
    relays.forget();
    servers.iter().for_each(|server| put(server, "a", "b"));
}

#[test]
fn servers_abandon_connections_that_were_dialed_during_an_outage() {
    let (servers, relays) = cluster(|config| config.link_timeout(LINK_TIMEOUT));
    relays.is_down.store(true, SeqCst);
    relays.forget();
    assert!(servers[0].write(KvCommand::put("a", "b")).timeout(3 * LINK_TIMEOUT).wait().is_err());

    relays.is_down.store(false, SeqCst);
    servers.iter().for_each(|server| put(server, "a", "c"));
}

#[test]
fn a_session_survives_a_connection_that_a_firewall_has_forgotten() {
    let relays = Arc::new(Relays::default());
    let (listener, address) = bind();
    let relay = relays.start(address);
    let _server = start(Config::new().in_memory().listener(listener).advertise(&relay));
    let client = connect_with::<Kv>(ClientConfig::new([relay]).link_timeout(LINK_TIMEOUT)).unwrap();
    let ttl = 5 * LINK_TIMEOUT;
    let session = client.session(ttl).timeout(LONG_TIMEOUT).wait().unwrap();

    relays.forget();
    let ended = session.ended().timeout(ttl + LINK_TIMEOUT).wait();
    assert!(matches!(ended, Err(Error::TimedOut(_))), "{ended:?}");
    session.write(KvCommand::put("a", "b")).wait().unwrap();
}

#[test]
fn a_leader_keeps_its_term_while_large_writes_fill_a_slow_link() {
    let (servers, relays) = cluster(|config| config.election_timeout(Duration::from_secs(1)));
    servers[0].admin().transfer_to(NodeId(1)).wait().unwrap();
    let leadership = servers[0].leadership().wait().unwrap();

    relays.bytes_per_second.store(MB / 8, SeqCst);
    // One write alone occupies a link for longer than the longest election timeout.
    put(&servers[0], "large", vec![b'x'; 450_000]);
    assert!(leadership.lost().timeout(Duration::from_millis(1)).wait().is_err());
}

#[test]
fn removed_members_are_forgotten() {
    let server = start(Config::new().in_memory().listen("127.0.0.1:0"));
    let admin = server.admin();
    let seed = server.address().unwrap();

    // More nodes than an address book can hold.
    for id in 2..70 {
        let config = Config::new().in_memory().id(id).listen("127.0.0.1:0").peers([(1, seed)]);
        let newcomer = start(config.wait_until_added());
        admin.add_learner(NodeId(id)).wait().unwrap();
        admin.remove(NodeId(id)).wait().unwrap();
        drop(newcomer);
    }
    wait_until("forgetting them", || admin.status().wait().unwrap().len() == 1);
}

#[test]
fn an_interrupted_snapshot_transfer_resumes_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let relays = Arc::new(Relays::default());
    let (first, first_address) = bind();
    let (second, second_address) = bind();
    let peers = [(1, relays.start(first_address)), (2, relays.start(second_address))];
    let leader = start(Config::new().in_memory().id(1).peers([peers[0].clone()]).listener(first));

    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut value = vec![0; 400 << 10];
    for key in 0..40 {
        random.fill_bytes(&mut value);
        put(&leader, key, value.clone());
    }
    // More entries than the log retains below a snapshot.
    (0..1_100).for_each(|_| put(&leader, "small", "x"));
    let (_, backup) = leader.admin().backup_to(std::io::sink()).wait().unwrap();
    let size = backup.size_bytes;

    let newcomer = || {
        let config = Config::new().id(2).data(dir.path()).peers(peers.clone()).wait_until_added();
        start(config.listener(second.try_clone().unwrap()))
    };

    relays.interrupt_at(size / 2);
    let interrupted = newcomer();
    let admin = leader.admin();
    let adding = thread::spawn(move || admin.add(NodeId(2)).wait());
    wait_until("the interruption", || relays.carried.load(SeqCst) >= size / 2);
    interrupted.shutdown().wait().unwrap();

    let _restarted = newcomer();
    relays.end_interruption();
    adding.join().unwrap().unwrap();

    let carried = relays.carried.load(SeqCst);
    assert!((size..size + size / 3).contains(&carried), "{carried} bytes for {size}");
}
