//! Runs the state machine conformance tests on the state machines of `raft-core`, and on one with
//! two injected bugs.

use std::sync::atomic::{AtomicU64, Ordering};

use proptest::prelude::*;
use raft_core::rsm::{
    Applying, Machine as _, Plain,
    machines::{Counter, CounterCommand},
};
use raft_proptest::conform::{
    Kit, Promise, Result,
    machine::{Machine, Typed},
};

use super::assert_caught;

static CALLS: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    None,
    /// The snapshot omits the word count.
    IncompleteSnapshot,
    /// The reply depends on a process-wide counter, so it is not deterministic.
    Nondeterministic,
}

/// A state machine that concatenates words and counts them.
struct Words {
    text: String,
    words: u64,
    bug: Bug,
}

impl Machine for Words {
    type Command = String;

    fn apply(&mut self, _: &Applying, word: &String) -> Result<String> {
        self.text += word;
        self.words += 1;
        let calls = CALLS.fetch_add(1, Ordering::Relaxed);
        Ok(format!("{}", if self.bug == Bug::Nondeterministic { calls } else { self.words }))
    }

    fn look(&self) -> String {
        self.text.clone()
    }

    fn save(&self) -> Result<Vec<u8>> {
        let words = if self.bug == Bug::IncompleteSnapshot { 0 } else { self.words };
        Ok([&words.to_le_bytes()[..], self.text.as_bytes()].concat())
    }

    fn load(&mut self, data: Vec<u8>) -> Result {
        let (words, text) = data.split_first_chunk().ok_or("too short")?;
        self.words = u64::from_le_bytes(*words);
        self.text = String::from_utf8(text.to_vec())?;
        Ok(())
    }
}

fn test(bug: Bug) -> raft_proptest::conform::Verdict {
    let new = || Words { text: String::new(), words: 0, bug };
    Kit::default().machine(new, "[a-z]{1,3}")
}

#[test]
fn correct_state_machines_pass() {
    test(Bug::None).unwrap();

    let counter = || Typed(Plain(Counter::default()), |counter| format!("{:?}", counter.query(())));
    let add = any::<u8>().prop_map(|more| CounterCommand::Add(more.into()));
    Kit::default().machine(counter, add).unwrap();
}

#[test]
fn each_state_machine_bug_violates_the_expected_guarantee() {
    assert_caught(test(Bug::IncompleteSnapshot), Promise::SnapshotIsReplay, 3);
    assert_caught(test(Bug::Nondeterministic), Promise::SameEverywhere, 1);
}
