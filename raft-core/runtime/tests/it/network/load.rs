//! Load makes calls wait. It does not lose them, repeat them, or use unbounded memory.

use std::{
    io::{Read, Write},
    net::TcpStream,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::BytesMut;
use raft_core::{
    ReadRequest,
    client::{
        Answer, CallId, Request, Tag,
        protocol::{Frame, FrameOf, Hello},
    },
};
use raft_runtime::{
    ClientConfig, Handle, Runtime, connect, connect_with, engine::handshake, start,
};

use super::{metric, relay::Relays};
use crate::{
    harness::{LONG_TIMEOUT, Network, Site, bind, single, together, wait_until},
    machines::texts::{Command, Query, Texts, store},
};

const LARGE: usize = 400_000;

/// Returns a server, and the number of large results that it has computed.
fn counting_server() -> (Handle<Texts>, Arc<AtomicUsize>) {
    let texts = Texts::default();
    let results = Arc::clone(&texts.results);
    let server = start(single(), texts).unwrap();
    server.write(store(1)).wait().unwrap();
    (server, results)
}

fn assert_all_large(results: impl Iterator<Item = raft_runtime::Result<String>>) {
    results.for_each(|result| assert_eq!(result.unwrap().len(), LARGE));
}

#[test]
fn concurrent_calls_with_large_results_all_complete() {
    let (server, _) = counting_server();
    let client = connect::<Texts>(server.address()).unwrap();

    assert_all_large(together((0..200).map(|_| client.read(Query::Produce(LARGE)))));
    assert_all_large(together((0..200).map(|_| client.write(Command::Produce(LARGE)))));
    let mut watches: Vec<_> = (0..200).map(|_| client.watch(Query::Produce(LARGE))).collect();
    assert_all_large(together(watches.iter_mut().map(|watch| watch.next())));

    assert_eq!(metric(server.address().unwrap(), "slow_connections_total"), 0);
}

#[test]
fn concurrent_calls_to_a_named_group_all_complete() {
    let host = Runtime::start(single()).unwrap();
    let _replica = host.group("texts", Texts::default()).unwrap();
    let client = Runtime::connect(host.address()).unwrap();
    let group = client.handle::<Texts>("texts").unwrap();

    assert_all_large(together((0..200).map(|_| group.read(Query::Produce(LARGE)))));
    for result in together((0..200).map(|_| group.write(store(LARGE)))) {
        result.unwrap();
    }
}

#[test]
fn a_client_that_reads_late_costs_little_memory_and_gets_every_response() {
    const REQUESTS: u64 = 1_000;
    let (server, results) = counting_server();
    let encode = |frame: FrameOf<Texts>| frame.encode(usize::MAX).unwrap();
    let mut bytes = handshake(Hello { cluster: "raft".into(), ..Hello::default() });
    for call in 0..REQUESTS {
        let read = Request::Read(ReadRequest::default(), Query::Produce(LARGE));
        bytes.extend(encode(Frame::Ask(Tag { call: CallId(call), attempt: 1 }, read.into())));
    }

    let mut socket = TcpStream::connect(server.address().unwrap()).unwrap();
    socket.write_all(&bytes).unwrap();
    wait_until("the first results", || results.load(SeqCst) > 0);
    // Each write passes through the same queue as the reads that were admitted.
    for _ in 0..20 {
        server.write(store(1)).wait().unwrap();
    }
    assert!(results.load(SeqCst) < 100, "{results:?} results wait for the client");

    socket.set_read_timeout(Some(LONG_TIMEOUT)).unwrap();
    socket.read_exact(&mut [0; 8]).unwrap();
    let mut input = BytesMut::new();
    let mut buffer = vec![0; 1 << 16];
    let mut answers = 0;
    while answers < REQUESTS {
        let read = socket.read(&mut buffer).unwrap();
        assert!(read > 0, "the connection ended after {answers} responses");
        input.extend_from_slice(&buffer[..read]);
        // The core cannot decode the runtime's own frames, such as `Busy`.
        while let Some(frame) = FrameOf::<Texts>::cut(&mut input, usize::MAX).transpose() {
            let is_read = matches!(
                frame,
                Ok(Frame::Answer(_, answer)) if matches!(*answer, Answer::Read { .. })
            );
            answers += u64::from(is_read);
        }
    }
}

#[test]
fn calls_that_queue_on_a_slow_link_are_not_sent_again() {
    const CALLS: usize = 50;
    let (listener, address) = bind();
    let relays = Arc::new(Relays::default());
    let relay = relays.start(address);
    let config = raft_runtime::Config::new().in_memory().listener(listener).advertise(&relay);
    let _server = start(config, Texts::default()).unwrap();
    let client = connect::<Texts>([relay]).unwrap();
    client.write(store(1)).timeout(LONG_TIMEOUT).wait().unwrap();

    // Each direction takes 4 seconds, and a silent server would be asked again after 1.5.
    relays.bytes_per_second.store((CALLS * LARGE / 4) as u64, SeqCst);
    assert_all_large(together((0..CALLS).map(|_| client.read(Query::Produce(LARGE)))));
    for result in together((0..CALLS).map(|_| client.write(store(LARGE)))) {
        result.unwrap();
    }

    let carried = relays.carried.load(SeqCst) as usize;
    assert!(carried < (2 * CALLS + 10) * LARGE, "the link has carried {carried} bytes");
}

#[test]
fn many_concurrent_large_writes_are_all_applied() {
    let (server, _) = counting_server();
    let client = connect::<Texts>(server.address()).unwrap();

    for result in together((0..300).map(|_| client.write(store(LARGE)))) {
        result.unwrap();
    }
    let written = client.read(Query::WrittenBytes).timeout(LONG_TIMEOUT).wait().unwrap();
    assert_eq!(written, (1 + 300 * LARGE).to_string());
}

#[test]
fn members_and_a_joining_server_reach_a_leader_that_is_full_of_clients() {
    let site = Site::new(2, Network::Sockets);
    let servers = [1, 2].map(|id| site.start_texts(id, |config| config.clients_max(1)));
    let _clients = [1, 2].map(|id| {
        let client = connect::<Texts>([site.address(id)]).unwrap();
        client.connected().timeout(LONG_TIMEOUT).wait().unwrap();
        client
    });

    for server in &servers {
        server.write(store(1)).wait().unwrap();
    }
    let joiner = start(single().id(3).join([site.address(1)]), Texts::default()).unwrap();
    wait_until("the join", || {
        joiner.admin().members().wait().is_ok_and(|members| members.len() == 3)
    });

    let config = ClientConfig::new([site.address(1)]).call_timeout(Duration::from_secs(5));
    let error = connect_with::<Texts>(config).unwrap().connected().wait().unwrap_err();
    assert!(error.to_string().contains("limit of 1 client"), "{error}");
}
