//! Runs the driver conformance tests on the unmodified `three_nodes_on_disk` example, which users
//! are meant to copy.

use raft_core::{Input, Instant, Node, ReceivedSnapshot};
use raft_proptest::conform::{
    Kit, Result,
    driver::{Driver, Letter},
};

#[path = "../../../raft-core/examples/three_nodes_on_disk.rs"]
#[expect(dead_code, reason = "what it does by itself is not called here")]
mod three_nodes_on_disk;
use three_nodes_on_disk::Server;

impl Driver for Server {
    fn step(&mut self, now: Instant, fact: Input) -> Result {
        Self::step(self, now, fact)
    }

    fn node(&self) -> &Node {
        &self.node
    }

    fn machine(&self) -> String {
        self.machine.clone()
    }

    fn sent(&mut self) -> Vec<Letter> {
        let letters = self.outbox.drain(..).filter_map(|(to, fact, data)| match fact {
            Input::Receive(message) => Some(Letter::Message(message)),
            Input::SnapshotReceived(snapshot) => {
                Some(Letter::Snapshot { to, snapshot, data: data.into() })
            }
            _ => None,
        });
        letters.collect()
    }

    fn receive_snapshot(
        &mut self,
        now: Instant,
        snapshot: ReceivedSnapshot,
        data: Vec<u8>,
    ) -> Result {
        self.receive(now, Input::SnapshotReceived(Box::new(snapshot)), String::from_utf8(data)?)
    }
}

#[test]
fn the_example_on_real_files_keeps_all_promises() {
    let kit = Kit::default().cases(40);
    kit.driver(|id, disk, now| Server::open(&disk.dir()?, id.0, now)).unwrap();
}
