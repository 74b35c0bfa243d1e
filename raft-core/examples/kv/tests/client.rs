//! The client against real servers.

mod common;

use common::{KV, PATIENCE, kv};
use raft_core::{
    NodeId,
    client::{Failure, Never, NoAnswer},
    rsm::machines::KvCommand,
};
use raft_kv::{children::Children, connection::Book};

#[test]
fn the_client_survives_an_oversized_write_and_finds_a_leader_that_joined_later() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = Children::new(KV.into(), dir.path(), 2).unwrap();
    let book = servers.book.clone();
    let alone: Book = book.clone().into_iter().take(1).collect();
    servers.start(NodeId(1), &alone, &["--new"]).unwrap();
    let mut client = servers.leader(PATIENCE).unwrap().1;

    let too_large = Failure::Never(Never::TooLarge { max: 1 << 20 });
    let result = client.write(KvCommand::put("large", vec![b'x'; 1 << 20]));
    assert_eq!(result, Err(NoAnswer::Failed(too_large)));

    servers.start(NodeId(2), &book, &["--join"]).unwrap();
    for command in [&["member", "add", "2"][..], &["member", "promote", "2"], &["transfer", "2"]] {
        common::wait_for(&command.join(" "), || kv(&book[&NodeId(1)], command).0 == 0);
    }
    client.write(KvCommand::put("small", "x")).unwrap();
}
