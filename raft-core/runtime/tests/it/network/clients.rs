//! Clients that send garbage, stall, or exceed the server's limit.

use std::{
    io::{ErrorKind, Read, Write},
    net::TcpStream,
    thread,
};

use raft_core::{
    client::protocol::{Frame, FrameOf, Hello},
    rsm::machines::{Kv, KvQuery},
};
use raft_runtime::{Config, Handle, NodeId, connect, engine};

use super::{metric, put, start};
use crate::harness::{LONG_TIMEOUT, bind, wait_until};

const PREFACE: &[u8] = b"raft-kv1";
const HELLO_FRAME: u8 = 0;
const RAFT_FRAME: u8 = 2;
const REQUEST_FRAME: u8 = 4;
const UNKNOWN_FRAME: u8 = 99;

fn single(config: Config) -> (Handle<Kv>, String) {
    let server = start(config.in_memory().listen("127.0.0.1:0"));
    let address = server.address().unwrap().to_owned();
    (server, address)
}

fn encode(frame: FrameOf<Kv>) -> Vec<u8> {
    frame.encode(1 << 20).unwrap()
}

fn handshake(cluster: &str, node: Option<NodeId>) -> Vec<u8> {
    engine::handshake(Hello { cluster: cluster.into(), node, ..Hello::default() })
}

/// Returns the handshakes of 0.1.1, which has no extension, and of 0.1.2, which has a shorter one.
fn unsupported_handshakes(node: Option<NodeId>) -> [Vec<u8>; 2] {
    let hello = encode(Frame::Hello(Hello { cluster: "raft".into(), node, ..Hello::default() }));
    let hello = &hello[header(HELLO_FRAME, 0).len()..];

    [&[][..], &[1, 0, 0, 0, 0, 0, 0, 0]].map(|extension| {
        let body = [hello, extension].concat();
        [PREFACE, &header(HELLO_FRAME, body.len() as u32), &body].concat()
    })
}

/// Returns the header of a frame, which need not match the bytes that follow it.
fn header(kind: u8, body_bytes: u32) -> Vec<u8> {
    [&[kind][..], &body_bytes.to_le_bytes()[..]].concat()
}

fn send(address: &str, bytes: &[u8]) -> TcpStream {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.write_all(bytes).unwrap();
    socket.set_read_timeout(Some(LONG_TIMEOUT)).unwrap();
    socket
}

fn await_close(mut socket: TcpStream) {
    // A server that closes a connection with unread bytes resets it.
    if let Err(error) = socket.read_to_end(&mut Vec::new()) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset, "the connection is still open");
    }
}

#[test]
fn garbage_closes_its_connection_and_is_counted() {
    let (server, address) = single(Config::new());
    let after_handshake = |bytes: &[u8]| [&handshake("raft", None), bytes].concat();
    let garbage = [
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".to_vec(), // The start of a TLS handshake.
        [PREFACE, &header(RAFT_FRAME, 0)].concat(),               // The handshake is missing.
        after_handshake(&header(REQUEST_FRAME, u32::MAX)),
        after_handshake(&header(UNKNOWN_FRAME, 0)),
        after_handshake(&[header(REQUEST_FRAME, 1), vec![200]].concat()), // The tag is incomplete.
        after_handshake(&encode(Frame::Raft("only nodes may send this".into()))),
    ];
    garbage.iter().for_each(|bytes| await_close(send(&address, bytes)));
    assert_eq!(metric(&address, "garbage_connections_total"), garbage.len() as u64);

    await_close(send(&address, &handshake("another", None)));
    assert_eq!(metric(&address, "foreign_connections_total"), 1);
    put(&server, "a", "b");
}

#[test]
fn a_client_or_a_peer_of_a_release_before_0_2_0_is_rejected_with_the_next_step() {
    let (_server, address) = single(Config::new());

    let [plain, outdated] = unsupported_handshakes(None);
    let mut reply = [0; PREFACE.len() + 1];
    send(&address, &plain).read_exact(&mut reply).unwrap();
    assert_eq!(reply.last(), Some(&HELLO_FRAME), "a client needs no extension");

    for handshake in [outdated].into_iter().chain(unsupported_handshakes(Some(NodeId(9)))) {
        let mut reply = Vec::new();
        send(&address, &handshake).read_to_end(&mut reply).unwrap();
        let reply = String::from_utf8_lossy(&reply);
        assert!(reply.contains("upgrade that side to 0.2.0 first"), "{reply}");
    }
}

#[test]
fn a_client_reports_a_server_of_a_release_before_0_2_0() {
    for handshake in unsupported_handshakes(Some(NodeId(1))) {
        let (listener, address) = bind();
        let server = thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            socket.write_all(&handshake).unwrap();
            await_close(socket);
        });

        let error = connect::<Kv>([&address]).unwrap().connected().wait().unwrap_err().to_string();
        assert!(error.contains("upgrade that side to 0.2.0 first"), "{error}");
        server.join().unwrap();
    }
}

#[test]
fn corrupt_messages_of_a_node_are_dropped_and_counted() {
    let (_server, address) = single(Config::new());
    let mut node = send(&address, &handshake("raft", Some(NodeId(9))));
    for _ in 0..100 {
        node.write_all(&encode(Frame::Raft(vec![7; 1_000].into()))).unwrap();
        node.write_all(&encode(Frame::Chunk(vec![7; 1_000].into()))).unwrap();
    }
    wait_until("counting them", || metric(&address, "refused_frames_total") == 200);
}

#[test]
fn a_frame_that_stops_halfway_closes_its_connection() {
    let (server, address) = single(Config::new());
    // Each client announces a frame of 1 MiB and sends one byte of it.
    let start_of_frame =
        [handshake("raft", None), header(REQUEST_FRAME, 1 << 20), vec![1]].concat();
    let stalled = [(); 100].map(|()| send(&address, &start_of_frame));
    put(&server, "a", "b");
    stalled.into_iter().for_each(await_close);
    assert_eq!(metric(&address, "slow_connections_total"), 100);
}

#[test]
fn a_client_beyond_the_limit_gets_the_reason_and_the_others_continue() {
    let (server, address) = single(Config::new().clients_max(3));
    put(&server, "a", "old");
    let clients = [(); 3].map(|()| connect::<Kv>([&address]).unwrap());
    let mut watches = clients.each_ref().map(|client| client.watch(KvQuery::get("a")));
    for watch in &mut watches {
        watch.next().timeout(LONG_TIMEOUT).wait().unwrap();
    }

    let connect_another = || connect::<Kv>([&address]).unwrap().connected().wait();
    let error = connect_another().unwrap_err().to_string();
    assert!(error.contains("limit of 3 client connections"), "{error}");
    put(&server, "a", "new");
    for watch in &mut watches {
        watch.next().timeout(LONG_TIMEOUT).wait().unwrap();
    }

    clients[0].shutdown().wait().unwrap();
    wait_until("a free slot", || connect_another().is_ok());
}
