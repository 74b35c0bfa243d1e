//! Addresses, certificates, and the memory that connections can take from a server.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    process::{Command, ExitCode, Stdio},
};

use raft_core::{
    NodeId, ReadRequest,
    client::{
        CallId, Request, Tag,
        protocol::{Book, Frame, FrameOf, Hello},
    },
    rsm::machines::{Kv, KvCommand, KvQuery},
};
use raft_kv::{
    children::{Children, free_addresses},
    tls::{self, Identity},
};
use raft_runtime::engine::handshake;

use crate::{KV, TIMEOUT, result_of, run_kv, wait_for};

const NODE: NodeId = NodeId(1);

/// Writes the certificates of `nodes`, of a client and of an administrator to `dir`.
pub fn make_certificates(dir: &Path, nodes: &[u64]) {
    assert_eq!(tls::make(dir, nodes).unwrap(), ExitCode::SUCCESS);
}

/// Starts a cluster of one, and returns it with its address.
pub fn single(dir: &Path, flags: &[&str], identity: Option<Identity>) -> (Children, String) {
    let mut servers = Children::new(KV.into(), dir, 1).unwrap();
    servers.identity = identity;
    let book = servers.book.clone();
    servers.start(NODE, &book, &[flags, &["--new"]].concat()).unwrap();
    servers.connect(TIMEOUT).unwrap();
    (servers, book[&NODE].clone())
}

fn metric(address: &str, name: &str) -> u64 {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").unwrap();
    let mut page = String::new();
    socket.read_to_string(&mut page).unwrap();

    let line = page.lines().find_map(|line| line.strip_prefix(&format!("kv_{name} ")));
    line.unwrap_or_else(|| panic!("no {name} in {page}")).parse().unwrap()
}

#[test]
#[cfg(target_os = "linux")]
fn clients_that_do_not_read_their_responses_take_bounded_memory() {
    let dir = tempfile::tempdir().unwrap();
    let (servers, address) = single(dir.path(), &[], None);
    let (_, client) = servers.connect(TIMEOUT).unwrap();
    client.write(KvCommand::put("large", "x".repeat(400_000))).wait().unwrap();

    // Together, the clients request 800 MB.
    let encode = |frame: FrameOf<Kv>| frame.encode(1 << 20).unwrap();
    let hello = handshake(Hello { cluster: "kv".into(), ..Hello::default() });
    let get = |number| {
        let read = Request::Read(ReadRequest::default(), KvQuery::get("large"));
        encode(Frame::Ask(Tag { call: CallId(number), attempt: 1 }, Box::new(read)))
    };
    let requests = [hello, (0..100).flat_map(get).collect()].concat();
    let _sockets = [(); 20].map(|()| {
        let mut socket = TcpStream::connect(&address).unwrap();
        socket.write_all(&requests).unwrap();
        socket
    });
    wait_for("closing them", || metric(&address, "slow_connections_total") >= 10);
    client.write(KvCommand::put("a", "b")).wait().unwrap();

    let (_, server) = &servers.running[0];
    let status = fs::read_to_string(format!("/proc/{}/status", server.id())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let kilobytes: u64 = peak.trim().trim_end_matches(" kB").parse().unwrap();
    assert!(kilobytes < 250 << 10, "{kilobytes} kB");
}

#[test]
fn the_own_entry_in_peers_may_leave_the_port_open() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = Children::new(KV.into(), dir.path(), 1).unwrap();
    servers.start(NODE, &Book::from([(NODE, "127.0.0.1:0".into())]), &["--new"]).unwrap();

    let address = || {
        let log = fs::read_to_string(servers.log(NODE)).unwrap();
        let (_, rest) = log.split_once("listens at ")?;
        let (address, _) = rest.split_once([' ', '\n'])?;
        Some(address.to_owned())
    };
    wait_for("the listener", || address().is_some());
    let address = address().unwrap();

    run_kv(&address, &["put", "a", "b"]).assert_success();
    assert!(run_kv(&address, &["status"]).text.starts_with(&address));
}

#[test]
fn the_advertised_address_may_differ_from_the_one_to_listen_at() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = Children::new(KV.into(), dir.path(), 1).unwrap();
    let listen = servers.book[&NODE].clone();
    let advertise = listen.replace("127.0.0.1", "localhost");
    let peers = Book::from([(NODE, advertise.clone())]);
    servers
        .start(NODE, &peers, &["--new", "--listen", &listen, "--advertise", &advertise])
        .unwrap();
    servers.connect(TIMEOUT).unwrap();
    assert!(run_kv(&listen, &["status"]).text.starts_with(&advertise));
}

#[test]
fn only_certificates_of_the_cluster_are_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let ours = dir.path().join("ours");
    let theirs = dir.path().join("theirs");
    make_certificates(&ours, &[1]);
    make_certificates(&ours, &[2]);
    make_certificates(&theirs, &[1]);

    let path = |dir: &Path, name: &str| dir.join(name).to_str().unwrap().to_owned();
    let client = Identity::read(&ours.join("client.pem")).unwrap();
    let (_servers, address) =
        single(dir.path(), &["--certs", &path(&ours, "n1.pem")], Some(client));

    let put = |certs: &str| run_kv(&address, &["put", "a", "b", "--certs", certs]).code;
    assert_eq!(put(&path(&ours, "client.pem")), 0);
    assert_eq!(put(&path(&theirs, "client.pem")), 2);
    assert_eq!(put(&path(&theirs, "n1.pem")), 2);

    let run = |name: &str, flags: &[&str]| {
        run_kv(&address, &[flags, &["--certs", &path(&ours, name)]].concat())
    };
    run("admin.pem", &["quota", "1MB"]).assert_success();
    run("client.pem", &["quota", "2MB"]).assert_reports(2, "may not administer");
    assert!(run("client.pem", &["quota"]).text.contains("quota of 1000000 bytes"));
    assert!(run("admin.pem", &["member", "remove", "1"]).text.contains("n1 is the only member"));

    let serve = ["serve", "--id", "1", "--peers", "1=127.0.0.1:0", "--new", "--data"];
    let flags = [path(dir.path(), "wrong"), "--certs".into(), path(&ours, "n2.pem")];
    let exit = result_of(&Command::new(KV).args(serve).args(flags).output().unwrap());
    exit.assert_reports(2, "certificate is not that of n1");
}

#[test]
fn servers_with_certificates_replicate_and_survive_the_loss_of_the_leader() {
    let dir = tempfile::tempdir().unwrap();
    let certs = dir.path().join("certs");
    make_certificates(&certs, &[1, 2, 3]);
    let mut servers = Children::new(KV.into(), dir.path(), 3).unwrap();
    servers.identity = Some(Identity::read(&certs.join("client.pem")).unwrap());
    let book = servers.book.clone();
    for id in book.keys() {
        let own = certs.join(format!("n{}.pem", id.0));
        servers.start(*id, &book, &["--new", "--certs", own.to_str().unwrap()]).unwrap();
    }

    let (leader, client) = servers.connect(TIMEOUT).unwrap();
    for number in 0..100 {
        client.write(KvCommand::put("a", format!("{number}"))).wait().unwrap();
    }

    servers.kill(leader).unwrap();
    let answer = format!("{:?}", client.read(KvQuery::get("a")).wait().unwrap());
    assert!(answer.contains("99") && answer.contains("version: 100"), "{answer}");
}

#[test]
fn the_http_port_rejects_the_certificate_of_a_removed_node() {
    let dir = tempfile::tempdir().unwrap();
    make_certificates(dir.path(), &[1, 2]);
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let admin = Identity::read(path("admin.pem").as_ref()).unwrap();
    let http = free_addresses(1, []).unwrap().remove(0);
    let (_servers, address) =
        single(dir.path(), &["--certs", &path("n1.pem"), "--http", &http], Some(admin));

    let curl = |identity: &str, target: &str| {
        let mut curl = Command::new("curl");
        curl.args([
            "-sN",
            "--noproxy",
            "*",
            "--cacert",
            &path("ca.pem"),
            "--cert",
            &path(identity),
        ]);
        curl.arg(format!("https://{http}{target}"));
        curl
    };
    let list = |identity| result_of(&curl(identity, "/v1/keys").output().unwrap()).text;

    wait_for("the HTTP port", || list("n2.pem").contains("items"));
    let mut watcher = curl("n2.pem", "/v1/watch").stdout(Stdio::piped()).spawn().unwrap();
    watcher.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();

    let removal = run_kv(&address, &["member", "remove", "2", "--certs", &path("admin.pem")]);
    assert_eq!(removal.code, 1, "n2 has a certificate, but has never been a member");
    wait_for("the end of the watch", || watcher.try_wait().unwrap().is_some());
    assert!(list("n2.pem").contains("has been removed"));
    assert!(list("client.pem").contains("items"));
}

/// Only root can start the processes of other users.
#[test]
#[cfg(target_os = "linux")]
fn other_users_get_only_the_probes_unless_they_are_allowed() {
    use std::os::unix::{fs::PermissionsExt, process::CommandExt};

    const ALLOWED: u32 = 65_533;
    const NOBODY: u32 = 65_534;
    if !rustix::process::geteuid().is_root() {
        return eprintln!("SKIPPED: this test needs root");
    }

    // Other users may be unable to reach the build directory.
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("kv");
    fs::copy(KV, &program).unwrap();
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();

    let http = free_addresses(1, []).unwrap().remove(0);
    let flags = ["--http", &http, "--allow-users", &ALLOWED.to_string()];
    let (_servers, address) = single(dir.path(), &flags, None);
    let run = |user, program: &Path, arguments: &[&str]| {
        result_of(&Command::new(program).args(arguments).uid(user).gid(user).output().unwrap())
    };
    let curl = |user, address: &str, path: &str| {
        let url = format!("http://{address}{path}");
        run(user, "curl".as_ref(), &["-q", "-s", "--noproxy", "*", &url]).text
    };

    run(ALLOWED, &program, &["put", "a", "secret", "--servers", &address]).assert_success();
    wait_for("the HTTP port", || curl(ALLOWED, &http, "/v1/keys/a").contains("secret"));

    // The client must not wait for its timeout.
    let get = ["get", "a", "--servers", &address, "--timeout", "1h"];
    run(NOBODY, &program, &get).assert_reports(2, "--allow-users 65534");
    assert!(curl(NOBODY, &http, "/v1/keys/a").contains("--allow-users 65534"));
    for port in [&address, &http] {
        assert_eq!(curl(NOBODY, port, "/livez").trim(), "ready");
        assert!(curl(NOBODY, port, "/metrics").contains("kv_term"));
    }
}
