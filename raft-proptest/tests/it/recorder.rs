//! Tests that replaying a recording reproduces a node exactly, even if the node is serialised and
//! restored in the middle of the replay.

use proptest::prelude::*;
use raft_core::Node;
use raft_proptest::{
    rig::Rig,
    strategy::{
        ids::{boot, options},
        input::hostile_moves,
    },
};

use crate::{config, rerun};

/// Serialises `node` to JSON and deserialises it again.
fn json_round_trip(node: Node) -> Result<Node, String> {
    let text = serde_json::to_string(&node).map_err(|error| error.to_string())?;
    serde_json::from_str(&text).map_err(|error| error.to_string())
}

proptest! {
    #![proptest_config(config(128))]

    #[test]
    fn replaying_a_tape_reproduces_the_node(
        options in options(),
        boot in boot(),
        moves in hostile_moves(150),
        interruption in any::<prop::sample::Index>(),
    ) {
        let mut rig = Rig::boot(options, boot).expect("a legal disk boots");
        for play in &moves {
            rig.play(play).map_err(TestCaseError::fail)?;
        }
        // Drain the outbox first, because the recording does not show how many outputs a partial
        // poll took.
        rig.settle().map_err(TestCaseError::fail)?;

        let tape = rig.tape();
        let replayed = tape.replay(usize::MAX, Ok).expect("the recorded boot data is valid");
        prop_assert_eq!(&replayed.node, rig.node(), "{}", rerun("recorder"));
        prop_assert_eq!(replayed.outputs.as_slice(), tape.outputs());
        prop_assert_eq!(format!("{:?}", replayed.outputs), format!("{:?}", tape.outputs()));

        let at = interruption.index(tape.events().len() + 1);
        let resumed = tape.replay(at, json_round_trip).expect("a node round-trips through JSON");
        prop_assert_eq!(&resumed.node, rig.node(), "event {}\n{}", at, rerun("recorder"));
        prop_assert_eq!(resumed.outputs.as_slice(), tape.outputs());
    }
}
