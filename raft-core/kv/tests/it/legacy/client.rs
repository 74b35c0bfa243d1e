//! The blocking client and connection against current servers.

use raft_core::{
    NodeId,
    client::{Failure, Never, NoAnswer, Wires},
    rsm::machines::KvCommand,
};
use raft_kv::{
    children::Children,
    client::connect,
    connection::{self, Book, Frame, Hello},
    tls::Identity,
};

use crate::{
    KV, TIMEOUT,
    connections::{make_certificates, single},
    kv,
};

#[test]
fn the_client_survives_an_oversized_write_and_finds_a_leader_that_joined_later() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = Children::new(KV.into(), dir.path(), 2).unwrap();
    let book = servers.book.clone();
    let alone: Book = book.clone().into_iter().take(1).collect();
    servers.start(NodeId(1), &alone, &["--new"]).unwrap();
    let mut client = servers.leader(TIMEOUT).unwrap().1;

    let too_large = Failure::Never(Never::TooLarge { max: 1 << 20 });
    let result = client.write(KvCommand::put("large", vec![b'x'; 1 << 20]));
    assert_eq!(result, Err(NoAnswer::Failed(too_large)));

    servers.start(NodeId(2), &book, &["--join"]).unwrap();
    for command in [&["member", "add", "2"][..], &["member", "promote", "2"], &["transfer", "2"]] {
        crate::wait_for(&command.join(" "), || kv(&book[&NodeId(1)], command).0 == 0);
    }
    client.write(KvCommand::put("small", "x")).unwrap();
}

#[test]
fn a_connection_counts_as_a_node_only_with_the_certificate_of_that_node() {
    let dir = tempfile::tempdir().unwrap();
    let certs = dir.path().join("certs");
    make_certificates(&certs, &[1, 2]);
    let read = |name: &str| Identity::read(&certs.join(name)).unwrap();
    let own = certs.join("n1.pem");
    let flags = ["--certs", own.to_str().unwrap()];
    let (servers, address) = single(dir.path(), &flags, Some(read("client.pem")));

    let call_as_n2 = |name| {
        let book = Book::from([(NodeId(2), "127.0.0.1:0".into())]);
        let hello = Hello { node: Some(NodeId(2)), cluster: "kv".into(), book, ..Hello::default() };
        connection::connect(&address, Some(&read(name)), Some(NodeId(1)), &hello).unwrap()
    };
    let knows_n2 = || {
        let client = connect("kv", &servers.addresses(), Some(read("client.pem")), TIMEOUT);
        client.unwrap().wires.book().contains_key(&NodeId(2))
    };

    for name in ["client.pem", "n1.pem"] {
        let (mut incoming, ..) = call_as_n2(name);
        let next: std::io::Result<Frame> = incoming.receive(TIMEOUT);
        assert!(next.is_err() && !knows_n2(), "{name} was accepted as n2");
    }

    let _open = call_as_n2("n2.pem");
    crate::wait_for("the address of n2", knows_n2);
}
