//! Runs the driver conformance tests on the unmodified `three_nodes_on_disk` example, which users
//! are meant to copy.

use raft_core::{Input, Instant, Node, ReceivedSnapshot};
use raft_proptest::conform::{
    Kit, Result,
    driver::{Driver, Letter},
};

#[path = "../../../../raft-core/examples/three_nodes_on_disk.rs"]
#[expect(dead_code, reason = "the example's `main` is not called here")]
mod three_nodes_on_disk;
use three_nodes_on_disk::Server;

impl Driver for Server {
    fn step(&mut self, now: Instant, input: Input) -> Result {
        Self::step(self, now, input)
    }

    fn node(&self) -> &Node {
        &self.node
    }

    fn machine(&self) -> String {
        self.machine.clone()
    }

    fn sent(&mut self) -> Vec<Letter> {
        let letters = self.outbox.drain(..).filter_map(|(to, input, data)| match input {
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
fn the_example_passes_on_real_files() {
    let kit = Kit::default().cases(40);
    kit.driver(|id, disk, now| Server::open(&disk.dir()?, id.0, now)).unwrap();
}
