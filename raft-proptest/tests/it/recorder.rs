//! Tests that replaying a recording reproduces a node exactly.

use proptest::prelude::*;
use raft_proptest::{
    rig::Rig,
    strategy::{
        ids::{boot, options},
        input::hostile_moves,
    },
};

use crate::{config, is_full_size, rerun};

proptest! {
    #![proptest_config(config(if is_full_size() { 128 } else { 32 }))]

    #[test]
    fn replaying_a_tape_reproduces_the_node(
        options in options(),
        boot in boot(),
        moves in hostile_moves(150),
    ) {
        let mut rig = Rig::boot(options, boot).expect("a legal disk boots");
        for play in &moves {
            rig.play(play).map_err(TestCaseError::fail)?;
        }
        // Drain the outbox first, because the recording does not show how many outputs a partial
        // poll took.
        rig.settle().map_err(TestCaseError::fail)?;

        let tape = rig.tape();
        let replayed = tape.replay().expect("the recorded boot data is valid");
        prop_assert_eq!(&replayed.node, rig.node(), "{}", rerun("recorder"));
        prop_assert_eq!(replayed.outputs.as_slice(), tape.outputs());
        prop_assert_eq!(format!("{:?}", replayed.outputs), format!("{:?}", tape.outputs()));
    }
}
