//! Runs the transport conformance tests on a correct transport that loses, duplicates and delays
//! messages, and on variants with injected bugs.

use raft_core::{Envelope, NodeId, Term, wire};
use raft_proptest::conform::{Kit, Promise, Result, transport::Transport};

use super::assert_caught;

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    None,
    Alters,
    Misdelivers,
    DropsLargeMessages,
}

struct Net {
    bug: Bug,
    in_flight: Vec<(NodeId, Vec<u8>)>,
    sent: u64,
}

impl Transport for Net {
    fn send(&mut self, message: &Envelope) -> Result {
        self.sent += 1;
        let mut message = message.clone();
        let mut to = message.to;
        if self.bug == Bug::Alters && message.from == NodeId(2) {
            message.term = Term(message.term.0 ^ 1);
        }
        if self.bug == Bug::Misdelivers && message.to == NodeId(3) {
            to = NodeId(to.0 % 3 + 1);
        }

        let mut frame = Vec::new();
        wire::encode(&message, wire::VERSION_MAX, &mut frame)?;
        if self.bug == Bug::DropsLargeMessages && frame.len() > 4_096 {
            return Ok(());
        }

        // Of every four messages, one is lost and one is duplicated.
        let times = [1, 0, 2, 1][self.sent as usize % 4];
        self.in_flight.extend(std::iter::repeat_n((to, frame), times));
        Ok(())
    }

    fn receive(&mut self) -> Result<Vec<(NodeId, Envelope)>> {
        let late = self.in_flight.len() / 2;
        let arrived = self.in_flight.split_off(late).into_iter();
        arrived.map(|(at, frame)| Ok((at, wire::decode(frame.into())?.envelope))).collect()
    }

    fn disconnect(&mut self) {
        self.in_flight.clear();
    }
}

fn test(bug: Bug) -> raft_proptest::conform::Verdict {
    Kit::default().transport(|| Net { bug, in_flight: Vec::new(), sent: 0 }, 64)
}

#[test]
fn a_transport_may_lose_duplicate_and_delay_messages() {
    test(Bug::None).unwrap();
}

#[test]
fn each_transport_bug_violates_the_expected_guarantee() {
    assert_caught(test(Bug::Alters), Promise::Unaltered, 1);
    assert_caught(test(Bug::Misdelivers), Promise::RightReceiver, 1);
    assert_caught(test(Bug::DropsLargeMessages), Promise::ArrivesSometimes, 1);
}
