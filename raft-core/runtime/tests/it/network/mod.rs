//! Servers on real sockets, with faulty links and misbehaving clients.

mod clients;
mod limits;
mod links;
mod load;
mod relay;
mod settings;
mod slow;

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use raft_core::rsm::machines::{Kv, KvCommand};
use raft_runtime::{Config, Handle, start_with_format};

use crate::harness::LONG_TIMEOUT;

fn start(config: Config) -> Handle<Kv> {
    start_with_format(config.call_timeout(LONG_TIMEOUT), Kv::default()).unwrap()
}

#[track_caller]
fn put(kv: &Handle<Kv>, key: impl ToString, value: impl Into<bytes::Bytes>) {
    kv.write(KvCommand::put(key.to_string(), value)).wait().unwrap();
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
