//! Tests that compare the checker with a brute-force reference implementation.
//!
//! Every decision procedure is run on small histories, which are both generated at random and
//! enumerated exhaustively.

use core::ops::Range;

use crate::{
    Budget, How, Verdict, Witness, check, check_model,
    history::Operation,
    models::kv::{Call, Kv, Reply},
    planted::{self, Mistake},
    reference::{self, Subject, Tally, campaign},
};

fn random_small_histories_of_every_model_agree_with_brute_force(runs: u64) {
    let mut all = Tally::default();
    for (seed, subject) in Subject::ALL.into_iter().enumerate() {
        let tally = campaign(subject, seed as u64, runs).unwrap_or_else(|disagreement| {
            panic!("{}: {disagreement}", subject.name());
        });
        let Tally { histories, illegal, unknown } = tally;
        let name = subject.name();
        println!(
            "{name}: {histories} histories, {illegal} illegal, {unknown} with an unknown outcome"
        );
        assert!(illegal * 100 >= runs * 20 && illegal * 100 <= runs * 80, "{name}: {illegal}");
        all.add(tally);
    }

    assert!(all.illegal * 100 >= all.histories * 30, "{all:?}");
    assert!(all.unknown * 100 >= all.histories * 20, "{all:?}");
}
short_and_long!(random_small_histories_of_every_model_agree_with_brute_force, 8_000);

/// Returns an operation with its own client and an unknown outcome.
fn pending(id: u64, invoked: u64, call: Call) -> Operation {
    Operation { op: id, client: id, invoked, returned: None, call, reply: None, index: None }
}

/// Returns an operation that is invoked at `span.start` and returns `reply` at `span.end`.
fn completed(id: u64, span: Range<u64>, call: Call, reply: Reply) -> Operation {
    Operation { returned: Some(span.end), reply: Some(reply), ..pending(id, span.start, call) }
}

fn put(id: u64, span: Range<u64>, value: u64) -> Operation {
    completed(id, span, Call::Put { key: 0, value }, Reply::Done)
}

fn append(id: u64, span: Range<u64>, value: u64) -> Operation {
    completed(id, span, Call::Append { key: 0, value }, Reply::Done)
}

fn get(id: u64, span: Range<u64>, value: u64) -> Operation {
    completed(id, span, Call::Get { key: 0 }, Reply::Value { value: Some(vec![value]) })
}

#[test]
fn a_stale_read_is_illegal_and_named() {
    let history = [put(0, 0..1, 1), put(1, 2..3, 2), get(2, 4..5, 1)];
    let report = check(&history, &Budget::default()).unwrap();
    let Verdict::Illegal(illegal) = report.verdict else { panic!("{report:?}") };
    assert_eq!(illegal.stuck, 2);
    assert_eq!(illegal.prefix.len(), 2);
}

/// A write with an unknown outcome may take effect much later, so it must be neither dropped nor
/// given a return time.
#[test]
fn an_unknown_write_may_be_seen_much_later() {
    let unknown = pending(0, 0, Call::Put { key: 0, value: 7 });
    let history = [unknown, put(1, 1..2, 1), get(2, 3..4, 1), get(3, 5..6, 7)];
    let report = check(&history, &Budget::default()).unwrap();
    assert_eq!(report.verdict, Verdict::Ok { how: How::Sorting });
}

/// A delete with an unknown outcome can hide a write that no read observed, even though the delete
/// restores the earlier state.
#[test]
fn an_unknown_delete_hides_an_unobserved_write() {
    let delete = pending(2, 3, Call::Delete { key: 0 });
    let history = [put(0, 1..5, 1), append(1, 2..4, 0), delete, get(3, 6..7, 0)];
    assert_eq!(reference::compare(&Kv, &history), Ok(true));
}

/// A delete with an unknown outcome can produce the empty state, from which appends then build the
/// list that was read.
#[test]
fn appends_can_build_a_list_after_an_unknown_delete() {
    let swap = Call::Cas { key: 0, old: Some(1), new: 3 };
    let history = [
        put(0, 0..1, 1),
        completed(1, 2..8, swap, Reply::Swapped { ok: true }),
        pending(2, 3, Call::Delete { key: 0 }),
        append(3, 4..7, 2),
        get(4, 5..6, 2),
    ];
    assert_eq!(reference::compare(&Kv, &history), Ok(true));

    // Such histories are too rare for random testing, so verify here that omitting this case is
    // detected.
    let forgotten = planted::with(Mistake::RootForgotten, || reference::compare(&Kv, &history));
    assert_eq!(forgotten.unwrap_err().decider, "the check of the last operations");
}

/// If the first search wrongly finds no order because of a lookahead bug, the confirming search
/// overrules it, even for a long history.
#[test]
fn a_long_history_is_searched_again_before_it_is_called_illegal() {
    let long = 7_000;
    let mut history: Vec<Operation> =
        (0..long).map(|id| put(id, 2 * id..2 * id + 1, id % 3)).collect();
    let swap = Call::Cas { key: 0, old: Some(1), new: 3 };
    let at = 2 * long;
    history.extend([
        put(long, at..at + 1, 1),
        completed(long + 1, at + 2..at + 8, swap, Reply::Swapped { ok: true }),
        pending(long + 2, at + 3, Call::Delete { key: 0 }),
        append(long + 3, at + 4..at + 7, 7),
        get(long + 4, at + 5..at + 6, 7),
    ]);

    let run = || check(&history, &Budget::default()).unwrap();
    let correct = run();
    let rescued = planted::with(Mistake::RootForgotten, run);

    assert_eq!(rescued.verdict, Verdict::Ok { how: How::Search });
    assert!(rescued.configurations > correct.configurations + long / 2, "{rescued:?} {correct:?}");
}

#[test]
fn a_verified_witness_needs_no_search() {
    let mut history = vec![put(0, 0..3, 1), put(1, 1..4, 2), get(2, 5..6, 1)];
    for (operation, index) in history.iter_mut().zip([2, 1, 2]) {
        operation.index = Some(index);
    }

    let report = check(&history, &Budget::default()).unwrap();
    assert_eq!(report.verdict, Verdict::Ok { how: How::Witness });
    assert_eq!(report.witness, Witness::Verified);
    assert_eq!(report.keys_searched, 0);
}

const TINY_BUDGET: Budget = Budget { configurations: 3, memory_bytes: 1 << 20 };

#[test]
fn an_illegal_key_wins_over_an_unknown_one() {
    let mut history: Vec<Operation> = (0..6).map(|id| append(id, id..20 + id, id)).collect();
    let list = Reply::Value { value: Some(vec![5, 4, 3, 2, 1, 0]) };
    history.push(completed(6, 30..31, Call::Get { key: 0 }, list));
    assert!(matches!(check(&history, &TINY_BUDGET).unwrap().verdict, Verdict::Unknown { .. }));

    history.push(Operation { call: Call::Get { key: 1 }, ..get(7, 40..41, 9) });
    assert!(matches!(check(&history, &TINY_BUDGET).unwrap().verdict, Verdict::Illegal(_)));
}

#[test]
fn a_short_search_ends_before_it_polls_the_stop_callback() {
    let history = [append(0, 0..20, 0)];
    let stopped = check_model(&Kv, &history, &TINY_BUDGET, &mut || true).unwrap();
    assert!(matches!(stopped.verdict, Verdict::Ok { .. }));
}

#[test]
#[ignore = "a long campaign, which .ci/nightly/checker runs"]
fn every_small_register_history_agrees_with_brute_force() {
    let tally = reference::every_register_history(4)
        .unwrap_or_else(|disagreement| panic!("{disagreement}"));
    println!("{tally:?}");
    assert!(tally.histories > 35_000 && tally.illegal * 100 >= tally.histories * 30, "{tally:?}");
}
