//! Servers on real sockets, with faulty links and misbehaving clients.

#![cfg(feature = "io")]
#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "real servers need time")]

mod clients;
mod limits;
mod links;
mod load;
mod relay;
mod settings;
mod slow;
mod texts;

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    thread,
    time::{Duration, Instant},
};

use raft_core::rsm::machines::{Kv, KvCommand};
use raft_runtime::{Config, Handle, start_with_format};

const TIMEOUT: Duration = Duration::from_secs(60);

fn bind() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

fn start(config: Config) -> Handle<Kv> {
    start_with_format(config.call_timeout(TIMEOUT), Kv::default()).unwrap()
}

#[track_caller]
fn put(kv: &Handle<Kv>, key: impl ToString, value: impl Into<bytes::Bytes>) {
    kv.write(KvCommand::put(key.to_string(), value)).wait().unwrap();
}

#[track_caller]
fn wait_for(event: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "{event} did not happen in {TIMEOUT:?}");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the value of a metric on the page of the server at `address`.
fn metric(address: &str, name: &str) -> u64 {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").unwrap();
    let mut page = String::new();
    socket.read_to_string(&mut page).unwrap();

    let value = page.lines().find_map(|line| line.strip_prefix(&format!("raft_{name} ")));
    value.unwrap_or_else(|| panic!("no {name} in {page}")).parse().unwrap()
}
