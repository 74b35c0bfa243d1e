//! Tests of the rights that each kind of certificate grants.

use std::{collections::BTreeMap, fs, time::Duration};

use raft_core::{
    ConfigExpect, StageId,
    client::{
        Answer, CallId, Request, Tag,
        protocol::{Frame, Hello, Operate, Operated},
    },
    rsm::Write,
};
use raft_runtime::{
    Admin, ClientConfig, Config, ConfigAction, ConfigChange, GroupConfig, Handle, Health, Limits,
    LogIndex, Never, NodeId, Runtime, connect_with,
    engine::handshake,
    start,
    transport::{Certificates, Tls, Transport},
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Queue, enqueue};
use crate::harness::{LONG_TIMEOUT, Network, Servers, Site, quick_elections, single, wait_until};

struct Cluster {
    servers: Servers<Handle<Queue>>,
    /// The address at which each server has last run.
    addresses: BTreeMap<u64, String>,
}

impl Cluster {
    /// Creates certificates for five nodes, and starts the first `size` of them.
    fn new(size: u64) -> Self {
        let site = Site::new(size, Network::Sockets).with(quick_elections);
        let addresses = BTreeMap::from_iter(site.peers());
        let mut cluster = Self { servers: Servers::on(site), addresses };
        cluster.certificates().create(1..=5).unwrap();

        (1..=size).for_each(|id| cluster.start(id, |config, peers| config.peers(peers)));
        (1..=size).for_each(|id| cluster.await_ready(id));
        cluster
    }

    fn certificates(&self) -> Certificates {
        Certificates::new(self.servers.path("certificates"))
    }

    fn tls(&self, name: &str) -> Tls {
        let file = self.servers.path(&format!("certificates/{name}.pem"));
        Tls::from_pem(fs::read(file).unwrap()).unwrap()
    }

    fn start(&mut self, id: u64, configure: impl FnOnce(Config, BTreeMap<u64, String>) -> Config) {
        let config = self.servers.bare_config(id).data(self.servers.data(id));
        let config = config.transport(self.tls(&format!("n{id}")));

        let server = start(configure(config, self.addresses.clone()), Queue::default()).unwrap();
        self.addresses.insert(id, server.address().unwrap().into());
        self.servers.insert(id, server);
    }

    /// Starts a server at a new address, and makes it join if its directory is empty.
    fn join(&mut self, id: u64) {
        self.addresses.remove(&id);
        self.start(id, |config, peers| config.join(peers.into_values()));
    }

    fn stop(&mut self, id: u64) {
        self.servers.stop(id);
        self.servers.close_port(id);
    }

    fn await_ready(&self, id: u64) {
        wait_until("a server is ready", || self.servers[id].health().wait().unwrap().is_ready());
    }

    fn client(&self, id: u64, tls: Tls) -> Handle<Queue> {
        let config = ClientConfig::new([&self.addresses[&id]]).call_timeout(LONG_TIMEOUT);
        connect_with(config.transport(tls)).unwrap()
    }

    fn await_rejection(&self, id: u64, tls: &Tls) {
        wait_until("the certificate is revoked", || {
            let result = self.client(id, tls.clone()).connected().wait();
            result.is_err_and(|error| error.to_string().contains("is revoked"))
        });
    }
}

fn assert_forbidden(admin: &Admin) {
    assert_eq!(admin.members().wait().unwrap(), [NodeId(1)]);
    assert!(admin.status().wait().unwrap()[0].status.is_ok());

    for result in [
        admin.remove(2).wait(),
        admin.promote(2).wait(),
        admin.add_learner(1).wait(),
        admin.transfer().wait().map(drop),
        admin.set_limits(Limits::default()).wait(),
        admin.raise_version().wait(),
        admin.skip(LogIndex(1), 1).wait(),
        admin.backup_to(Vec::new()).wait().map(drop),
    ] {
        assert_eq!(result.unwrap_err().to_string(), Never::Forbidden.to_string());
    }
}

#[test]
fn a_batch_does_not_hide_an_administrative_command() {
    let mut cluster = Cluster::new(1);
    cluster.stop(1);
    cluster.start(1, |config, _| {
        config.administrative::<Queue>(|command| matches!(command, super::Command::Dequeue))
    });
    let client = cluster.client(1, cluster.tls("client"));
    client.write(enqueue("a")).wait().unwrap();

    // The client's thread may take a command before the others are queued, so the test is repeated.
    for round in 1..=5 {
        let commands = [enqueue("b"), enqueue("c"), super::Command::Dequeue, enqueue("d")];
        let calls = commands.into_iter().map(|command| client.write(command));
        let mut results: Vec<_> = crate::harness::together(calls).collect();

        assert_eq!(results.remove(2).unwrap_err().to_string(), Never::Forbidden.to_string());
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        assert_eq!(client.read(()).wait().unwrap(), 1 + 3 * round);
    }
}

#[test]
fn a_client_certificate_cannot_administer() {
    let cluster = Cluster::new(1);
    let client = cluster.client(1, cluster.tls("client"));
    client.write(enqueue("a")).wait().unwrap();
    assert_eq!(client.watch(()).next().wait().unwrap(), 1);

    assert_forbidden(&client.admin());
    cluster.client(1, cluster.tls("admin")).admin().backup_to(Vec::new()).wait().unwrap();
}

#[test]
fn a_forbidden_operator_command_is_counted() {
    let cluster = Cluster::new(1);
    let client = cluster.client(1, cluster.tls("client"));
    let error = client.admin().skip(LogIndex(1), 1).wait().unwrap_err();
    assert_eq!(error.to_string(), Never::Forbidden.to_string());

    let metrics = cluster.servers[1].metrics().wait().unwrap();
    let counts_one = |line: &str| line.contains("forbidden_requests_total") && line.ends_with(" 1");
    assert!(metrics.lines().any(counts_one), "{metrics}");
}

#[test]
fn a_client_certificate_cannot_administer_a_named_group() {
    let cluster = Cluster::new(0);
    let host = Runtime::start(single().transport(cluster.tls("n1"))).unwrap();
    let _replica = host.group(GroupConfig::new("a"), Queue::default()).unwrap();
    let open = |name| {
        let config = ClientConfig::new(host.address()).transport(cluster.tls(name));
        Runtime::connect_with(config.call_timeout(LONG_TIMEOUT))
            .unwrap()
            .handle::<Queue>("a")
            .unwrap()
    };

    let client = open("client");
    client.write(enqueue("a")).wait().unwrap();
    assert_forbidden(&client.admin());
    open("admin").admin().backup_to(Vec::new()).wait().unwrap();
}

#[tokio::test]
async fn a_client_certificate_cannot_administer_with_frames_that_no_handle_sends() {
    type Untyped = Frame<(), (), (), ()>;
    let cluster = Cluster::new(1);
    let mut stream =
        cluster.tls("client").connect(&cluster.addresses[&1], None).await.unwrap().stream;

    let tag = Tag { call: CallId(1), attempt: 1 };
    let frames = [
        Untyped::Ask(tag, Request::join(NodeId(2), Default::default()).into()),
        Untyped::Ask(tag, Request::Write(Write::SetAddresses(BTreeMap::new())).into()),
        Untyped::Operate(1, Operate::Snapshot(LogIndex(1))),
        Untyped::Operate(1, Operate::Piece(StageId(1), 0, 100)),
    ];

    let hello = Hello { cluster: "raft".into(), ..Hello::default() };
    stream.write_all(&handshake(hello)).await.unwrap();
    for frame in &frames {
        stream.write_all(&frame.encode(usize::MAX).unwrap()).await.unwrap();
    }

    stream.read_exact(&mut [0; 8]).await.unwrap();
    let mut input = bytes::BytesMut::new();
    let mut responses = Vec::new();
    while responses.len() <= frames.len() {
        assert_ne!(stream.read_buf(&mut input).await.unwrap(), 0);
        // The core cannot decode the runtime's own frames, such as `Pong`.
        let received = std::iter::from_fn(|| Untyped::cut(&mut input, usize::MAX).transpose());
        responses.extend(received.flatten());
    }

    let never = Untyped::Answer(tag, Answer::Never(Never::Forbidden).into());
    let refused = Untyped::Operated(1, Operated::Refused(Never::Forbidden.to_string()).into());
    assert_eq!(responses[1..], [never.clone(), never, refused.clone(), refused]);
}

#[test]
fn the_certificate_of_a_removed_node_is_revoked_everywhere() {
    let mut cluster = Cluster::new(4);
    let old = cluster.tls("n4");
    let admin = cluster.servers[4].admin();
    let connected = cluster.client(1, old.clone());
    connected.write(enqueue("a")).wait().unwrap();

    cluster.stop(3);
    admin.transfer_to(4).wait().unwrap();
    admin.remove(4).wait().unwrap();
    let metrics_contain = |peer: &str| cluster.servers[1].metrics().wait().unwrap().contains(peer);
    wait_until("n4 knows", || cluster.servers[4].health().wait().unwrap() == Health::NotMember);
    wait_until("n4 is disconnected", || {
        let servers = cluster.servers[1].admin().status().wait().unwrap();
        servers.iter().all(|server| server.id != NodeId(4)) && !metrics_contain("peer=\"4\"")
    });

    cluster.await_rejection(1, &old);
    cluster.await_rejection(2, &old);
    assert!(connected.read(()).timeout(Duration::from_millis(300)).wait().is_err());

    // The removed node cannot add itself again, while a new one can join.
    cluster.stop(4);
    fs::remove_dir_all(cluster.servers.data(4)).unwrap();
    for id in [4, 3, 5] {
        cluster.join(id);
    }
    for id in [3, 5] {
        cluster.await_ready(id);
        cluster.await_rejection(id, &old);
    }
    assert!(!cluster.servers[1].admin().members().wait().unwrap().contains(&NodeId(4)));

    // A new certificate lets the id return, and does not revive the old one.
    cluster.stop(4);
    cluster.certificates().renew().create([4]).unwrap();
    cluster.join(4);
    cluster.await_ready(4);

    (1..=5).for_each(|id| cluster.stop(id));
    cluster.join(1);
    cluster.await_rejection(1, &old);
    cluster.client(1, cluster.tls("n4")).connected().wait().unwrap();
}

#[test]
fn a_repair_does_not_revoke_the_certificate() {
    let mut cluster = Cluster::new(3);
    cluster.servers[3].write(enqueue("a")).wait().unwrap();
    assert_third_server_is_repaired(&mut cluster);
}

#[test]
fn a_repair_does_not_complete_a_removal_that_was_truncated() {
    let mut cluster = Cluster::new(3);
    let admin = cluster.servers[1].admin();
    wait_until("n1 leads", || admin.transfer_to(1).wait().is_ok());
    let expect = Some(ConfigExpect::Index(admin.configuration().wait().unwrap().index));
    let action = ConfigAction::Remove { node: NodeId(3) };

    // Only n1 gets the entry, so the next leader overwrites it.
    cluster.stop(2);
    cluster.stop(3);
    let removal = admin.change(ConfigChange { expect, action, force: true });
    removal.timeout(Duration::from_secs(1)).wait().unwrap_err();
    cluster.stop(1);
    cluster.join(2);
    cluster.join(3);
    cluster.servers[3].write(enqueue("a")).wait().unwrap();
    cluster.join(1);
    cluster.await_ready(1);

    assert_third_server_is_repaired(&mut cluster);
}

/// Corrupts the log of server 3, which must then get back its vote and the only item of the queue.
fn assert_third_server_is_repaired(cluster: &mut Cluster) {
    cluster.stop(3);

    let data = cluster.servers.data(3);
    let files = || fs::read_dir(&data).unwrap().map(|file| file.unwrap());
    for file in files().filter(|file| file.file_name().to_str().unwrap().contains("journal")) {
        fs::write(file.path(), [0x55; 4_096]).unwrap();
    }

    cluster.join(3);
    cluster.await_ready(3);
    assert!(files().any(|file| file.file_name().to_str().unwrap().starts_with("damaged.")));
    assert_eq!(cluster.servers[3].read(()).wait().unwrap(), 1);
}
