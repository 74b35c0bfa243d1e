//! Snapshot tests of the explanations of planted bugs. Update them with
//! `cargo bless -p raft-sim --lib story`.

use expect_test::{Expect, expect};

use super::{lines, of_failure};
use crate::{
    fuzz::{
        shrink::{Keeper, Limits, SameFailure, shrink},
        trial::{Ended, ended},
    },
    naive::Bug,
    outcome::RunOptions,
    schedule::{Schedule, swarm},
};

struct NoKeeper;

impl Keeper for NoKeeper {
    fn keep(&mut self, _best: &Schedule) -> Result<(), crate::error::CliError> {
        Ok(())
    }

    fn stop(&mut self) -> bool {
        false
    }
}

/// Shrinks the failure that `seed` produces for `bug`, and compares its explanation with
/// `expected`.
fn check(bug: Bug, seed: u64, expected: &Expect) {
    let (system, options) = (bug.as_system(), RunOptions::default());
    let schedule = swarm::schedule(swarm::plan("default", seed).unwrap(), seed, system.name);
    let Ended::Failed(failure) = ended(&system, &schedule, &options) else { panic!("{bug:?}") };
    let same =
        SameFailure::new(&system, &options, failure.cause, failure.fingerprint, failure.event);
    let limits = Limits { jobs: 1, events: 1_000_000 };
    let (small, _) =
        shrink(failure.schedule, &|one| same.tried(one), limits, &mut NoKeeper).unwrap();
    let outcome = system.run(&small, &RunOptions { trace: true, ..options });
    expected.assert_eq(&lines::wrapped(&of_failure(&small, &outcome).unwrap(), lines::WIDTH));
}

#[test]
fn a_vote_that_is_forgotten() {
    check(
        Bug::VoteCleared,
        5,
        &expect![[r#"
                 369 ms  n1 starts an election in term 1
                 390 ms  n3 wins term 1 with the votes of n2 and itself
                 397 ms  n1 receives from n3 (term 1): entry 1
                 397 ms  n1 had voted for n1 in term 1, and now has forgotten that vote
                 397 ms  n1 follows n3 in term 1
                 397 ms  n1 stores entry 1 of term 1 in its log

            BROKEN: a node voted twice in one term.
              Rule:  A node votes for at most one candidate in a term, and remembers that vote across restarts.
                     (one-vote-per-term; thesis §3.4 and §3.8)
              Seen:  n1 forgot its vote for n1 within term 1
        "#]],
    );
}

#[test]
fn a_leader_that_counts_its_vote_too_early() {
    check(
        Bug::SelfVoteEarly,
        4,
        &expect![[r#"
                 233 ms  n1 handles an expired timer
                 233 ms  n1 wins term 1 with its own vote alone, which is not yet durable
                 233 ms  n1 appends entry 1 of term 1 to its log

            BROKEN: a node became leader without a majority of persisted votes.
              Rule:  A node becomes leader only after a majority of the voters have persisted their votes for
                     it.
                     (leader-holds-durable-quorum; thesis §3.4 and §3.8)
              Seen:  n1 leads term 1, but of 1 voter none ever persisted a vote for it
        "#]],
    );
}

#[test]
fn a_read_at_a_leader_that_was_deposed() {
    check(
        Bug::ReadWithoutRound,
        6,
        &expect![[r#"
                 391 ms  n2 wins term 1 with the votes of n1 and itself
                      …  during the next 5.5 s, 11 more entries are committed
                  5.9 s  leader n2 appends entry 12 of term 1 to its log
                  5.9 s  leader n2 has committed entry 12 of term 1
                  6.0 s  client 3 writes 94 to key 3 (operation 15): completed by n2 at log index 12
                  6.0 s  n1 and n3 have committed entry 12 of term 1
                  6.2 s  client 3 reads key 2 (operation 16): completed by n2 at log index 12, returning [76]
                  6.6 s  the network drops all messages between n1 and n2 and between n2 and n3 for 1.3 s
                  6.9 s  client 3 reads key 3 (operation 17): completed by n2 at log index 12, returning [94]
                  6.9 s  n1 wins term 2 with the votes of n3 and itself
                  7.4 s  leader n1 appends entry 21 of term 2 to its log
                  7.5 s  n3 stores entry 21 of term 2 in its log
                  7.5 s  n1 and n3 have committed entry 21 of term 2
                  7.5 s  client 3 deletes key 3 (operation 26): completed by n1 at log index 21
                  7.5 s  client 3 reads key 2 (operation 27)
                  7.7 s  leader n1 handles an expired timer
                  7.7 s  client 3 reads key 2 (operation 27): completed by n2 at log index 12, returning [76]
                         (stale: a client had already seen index 21)
                  7.7 s  fault injection stops and existing faults are healed

            BROKEN: a read returned an old value.
              Rule:  A linearizable read sees every write that was acknowledged to any client before the read
                     began.
                     (read-freshness; thesis §6.4)
              Seen:  read 27 saw the state at index 12, but 21 was acknowledged before the read began
        "#]],
    );
}
