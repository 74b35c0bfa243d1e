//! Whoever else calls a server: garbage, announcements without an end, other clusters, wrong certificates.
//! None of them ends it, fills its memory or goes uncounted.

mod common;

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    process::{Child, Command},
    time::{Duration, Instant},
};

use common::{KV, PATIENCE, wait_for};
use raft_core::{
    LogIndex, NodeId, ReadRequest,
    client::{CallId, Request, Tag, Wires},
    rsm::machines::{KvCommand, KvQuery},
};
use raft_kv::{
    children::Children,
    client::connect,
    connection::{self, Book, Frame, Hello, Operate, Operated, PREFACE},
    tls::{self, Identity},
};

fn encode(frame: Frame) -> Vec<u8> {
    frame.encode(1 << 20).unwrap()
}

/// Starts a group of one.
fn one(dir: &Path, more: &[&str], identity: Option<Identity>) -> (Children, String) {
    let mut servers = Children::new(KV.into(), dir, 1).unwrap();
    servers.identity = identity;
    let book = servers.book.clone();
    servers.start(NodeId(1), &book, &[more, &["--new"]].concat()).unwrap();
    servers.leader(PATIENCE).unwrap();
    (servers, book[&NodeId(1)].clone())
}

fn metric(address: &str, name: &str) -> u64 {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.write_all(b"GET /metrics HTTP/1.1\r\nHost: kv\r\n\r\n").unwrap();
    let mut text = vec![0; 64 << 10];
    let read = socket.read(&mut text).unwrap();
    let text = String::from_utf8_lossy(&text[..read]).into_owned();
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("kv_{name} ")));
    line.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap()
}

/// Waits until so many were counted: a connection is closed a moment before.
fn await_metric(address: &str, name: &str, count: u64) {
    wait_for(name, || metric(address, name) == count);
}

#[test]
fn garbage_and_slow_senders_are_cut_off_and_counted() {
    let dir = tempfile::tempdir().unwrap();
    let (mut servers, address) = one(dir.path(), &[], None);
    let call = |bytes: &[u8]| {
        let mut socket = TcpStream::connect(&address).unwrap();
        socket.write_all(bytes).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket
    };
    let hello = |cluster: &str, node| {
        let hello = Hello { cluster: cluster.into(), node, ..Hello::default() };
        [&PREFACE[..], &encode(Frame::Hello(hello))].concat()
    };
    // Each of these is cut off at once.
    let garbage = [
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".to_vec(),
        [&PREFACE[..], &[2, 0, 0, 0, 0]].concat(),
        [hello("kv", None), vec![4, 255, 255, 255, 255]].concat(),
        [hello("kv", None), vec![99, 0, 0, 0, 0]].concat(),
        [hello("kv", None), vec![4, 3, 0, 0, 0, 1, 1, 200]].concat(),
        [hello("kv", None), encode(Frame::Raft("not of a node".into()))].concat(),
    ];
    for bytes in &garbage {
        let _until_it_hangs_up = call(bytes).read_to_end(&mut Vec::new());
    }
    await_metric(&address, "garbage_connections", garbage.len() as u64);
    // A node's messages can be damaged without being garbage to the connection.
    let mut node = call(&hello("kv", Some(NodeId(9))));
    for _ in 0..100 {
        node.write_all(&encode(Frame::Raft(vec![7; 1_000].into()))).unwrap();
        node.write_all(&encode(Frame::Chunk(vec![7; 1_000].into()))).unwrap();
    }
    await_metric(&address, "refused_frames", 200);
    call(&hello("another", None)).read_exact(&mut [0; 8]).unwrap();
    await_metric(&address, "foreign_connections", 1);

    // A hundred announce as much as they may, and send hardly anything.
    let slow: Vec<_> =
        (0..100).map(|_| call(&[hello("kv", None), vec![4, 0, 0, 16, 0, 1]].concat())).collect();
    let (_, child) = &mut servers.running[0];
    assert!(kilobytes(child) < 64 << 10, "{} kB", kilobytes(child));
    for mut socket in slow {
        let _until_it_hangs_up = socket.read_to_end(&mut Vec::new());
    }
    await_metric(&address, "slow_connections", 100);
    assert!(child.try_wait().unwrap().is_none(), "it runs on");
}

fn kilobytes(child: &Child) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();
    let memory = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    memory.trim().trim_end_matches(" kB").parse().unwrap()
}

/// Clients that ask for much and read nothing, while others make backups and write.
#[test]
fn who_takes_no_answers_fills_no_memory_and_is_cut_off() {
    let dir = tempfile::tempdir().unwrap();
    let (servers, address) = one(dir.path(), &[], None);
    let (leader, mut client) = servers.leader(PATIENCE).unwrap();
    for key in 0..4 {
        client.write(KvCommand::put(format!("{key}"), "x".repeat(400_000))).unwrap();
    }
    let mut snapshot = None;
    wait_for("a snapshot", || {
        let said = client.operate(leader, Operate::Snapshot(LogIndex(1)), u64::MAX).unwrap();
        snapshot = if let Operated::Snapshot(stage, _) = said { Some(stage) } else { None };
        snapshot.is_some()
    });
    let stage = snapshot.unwrap();

    let hello = Hello { cluster: "kv".into(), ..Hello::default() };
    let piece = Frame::Operate(1, Operate::Piece(stage, 0, 256 << 10));
    let get = |number| {
        let tag = Tag { call: CallId(number), attempt: 1 };
        Frame::Ask(tag, Box::new(Request::Read(ReadRequest::default(), KvQuery::get("1"))))
    };
    let _hoarders: Vec<_> = (0..60)
        .map(|number| {
            let mut socket = TcpStream::connect(&address).unwrap();
            socket
                .write_all(&[&PREFACE[..], &encode(Frame::Hello(hello.clone()))].concat())
                .unwrap();
            let asked: Vec<u8> = if number < 40 {
                encode(piece.clone()).repeat(2_000)
            } else {
                (0..100).flat_map(|number| encode(get(number))).collect()
            };
            socket.write_all(&asked).unwrap();
            socket
        })
        .collect();
    let (_, child) = &servers.running[0];
    let (mut most, mut backups) = (0, 0);
    let (began, backup) = (Instant::now(), dir.path().join("backup"));
    while began.elapsed() < Duration::from_secs(5) {
        let arguments = ["backup", backup.to_str().unwrap(), "--servers", &address];
        let out = Command::new(KV).args(arguments).output().unwrap();
        backups += u32::from(out.status.success());
        most = most.max(kilobytes(child));
    }
    assert!(backups > 0, "somebody else's requests hold up a backup");
    assert!(most < 250 << 10, "{most} kB");
    // A busy server refuses some of the reads, and the refusals may fit the queues.
    let until = Instant::now() + 2 * PATIENCE;
    while metric(&address, "slow_connections") < 40 {
        assert!(Instant::now() < until, "who takes nothing is not cut off");
    }
    assert!(
        fs::read_to_string(servers.log(leader))
            .unwrap()
            .contains("is cut off: it sends too slowly")
    );
    let mut another = servers.leader(PATIENCE).unwrap().1;
    another.write(KvCommand::put("a", "b")).unwrap();
}

#[test]
fn idle_connections_keep_nobody_out() {
    let dir = tempfile::tempdir().unwrap();
    let (servers, address) = one(dir.path(), &[], None);
    let hello = Hello { cluster: "kv".into(), ..Hello::default() };
    let greeting = [&PREFACE[..], &encode(Frame::Hello(hello))].concat();
    let idle: Vec<_> = (0..600)
        .map(|_| {
            let mut socket = TcpStream::connect(&address).unwrap();
            socket.write_all(&greeting).unwrap();
            socket
        })
        .collect();
    let mut client = servers.leader(PATIENCE).unwrap().1;
    client.write(KvCommand::put("a", "b")).unwrap();
    // Each connection enters on a thread of its own, and those may be overtaken.
    wait_for("excess_connections", || metric(&address, "excess_connections") >= 88);
    let log = fs::read_to_string(servers.log(NodeId(1))).unwrap();
    assert!(log.contains("too many are connected"), "{log}");
    drop(idle);
}

#[test]
fn only_certificates_of_the_cluster_let_anybody_in() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, theirs) = (dir.path().join("ours"), dir.path().join("theirs"));
    tls::make(&ours, &[1]).unwrap();
    tls::make(&ours, &[2]).unwrap();
    tls::make(&theirs, &[1]).unwrap();
    let read = |path: &Path, name: &str| Identity::read(&path.join(name)).unwrap();
    let certs = ours.join("n1.pem");
    let client = read(&ours, "client.pem");
    let more = ["--certs", certs.to_str().unwrap()];
    let (servers, address) = one(dir.path(), &more, Some(client.clone()));

    let (_, mut session) = servers.leader(PATIENCE).unwrap();
    let large = "x".repeat(300_000); // many records
    session.write(KvCommand::put("a", large.clone())).unwrap();
    let answer = format!("{:?}", session.read(KvQuery::get("a")).unwrap());
    assert!(answer.contains(&large));

    for identity in [None, Some(read(&theirs, "client.pem")), Some(read(&theirs, "n1.pem"))] {
        assert!(connect("kv", std::slice::from_ref(&address), identity, PATIENCE).is_err());
    }
    // A client is no server, and one server is not another.
    for (name, claims, is_taken) in
        [("client.pem", 2, false), ("n1.pem", 2, false), ("n2.pem", 2, true)]
    {
        let identity = read(&ours, name);
        let hello = Hello { node: Some(NodeId(claims)), cluster: "kv".into(), ..Hello::default() };
        let (mut incoming, outgoing, ..) =
            connection::connect(&address, Some(&identity), Some(NodeId(1)), &hello).unwrap();
        if !is_taken {
            assert!(incoming.receive(PATIENCE).is_err(), "{name} as {claims} is cut off");
            continue;
        }
        outgoing.send(&Frame::Book(Book::from([(NodeId(3), "127.0.0.1:1".into())])));
        let servers = std::slice::from_ref(&address);
        let learned =
            || connect("kv", servers, Some(client.clone()), PATIENCE).unwrap().wires.book().clone();
        let until = Instant::now() + PATIENCE;
        while !learned().contains_key(&NodeId(3)) {
            assert!(Instant::now() < until, "a node is believed");
        }
    }
    // A server that shows another's certificate would not be heard, and does not start.
    let (wrong, data) = (ours.join("n2.pem"), dir.path().join("wrong"));
    let serve = ["serve", "--id", "1", "--peers", "1=127.0.0.1:0", "--new", "--data"];
    let out = Command::new(KV).args(serve).arg(data).arg("--certs").arg(wrong).output().unwrap();
    let said = String::from_utf8_lossy(&out.stderr);
    assert!(
        out.status.code() == Some(2) && said.contains("certificate is not that of n1"),
        "{said}"
    );
    // From the command line.
    let out = Command::new(KV).args(["get", "a", "--servers", &address]).output().unwrap();
    assert_eq!(out.status.code(), Some(2));
    let certs = ours.join("client.pem");
    let get = ["get", "a", "--servers", &address, "--certs", certs.to_str().unwrap()];
    assert_eq!(Command::new(KV).args(get).output().unwrap().status.code(), Some(0));
}

#[test]
fn servers_with_certificates_replicate_and_go_on_without_one() {
    let dir = tempfile::tempdir().unwrap();
    let certs = dir.path().join("certs");
    tls::make(&certs, &[1, 2, 3]).unwrap();
    let mut servers = Children::new(KV.into(), dir.path(), 3).unwrap();
    servers.identity = Some(Identity::read(&certs.join("client.pem")).unwrap());
    let book = servers.book.clone();
    for id in book.keys() {
        let own = certs.join(format!("n{}.pem", id.0));
        servers.start(*id, &book, &["--new", "--certs", own.to_str().unwrap()]).unwrap();
    }
    let (leader, mut client) = servers.leader(PATIENCE).unwrap();
    for number in 0..100 {
        client.write(KvCommand::put("a", format!("{number}"))).unwrap();
    }
    servers.kill(leader).unwrap();
    let answer = format!("{:?}", client.read(KvQuery::get("a")).unwrap());
    assert!(answer.contains("99") && answer.contains("version: 100"), "{answer}");
}
