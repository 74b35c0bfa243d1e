//! Tests of which operations an explanation blames.

use super::Right;
use crate::{
    Budget, Contradiction, Verdict, check_model, contradiction,
    generate::{Calls, Shape, linearizable},
    history::Operation,
    model::Model,
    models::{
        bank::{self, Bank},
        counter::{self, Counter},
        kv::{Call, Kv, Reply},
        lock::{self, Lock},
        queue::{self, Queue},
        txn::{ListAppend, Step},
    },
};

/// Builds a history from `(invoked, returned, call, reply)` tuples, numbering the operations in
/// order.
fn history<C, R>(
    operations: impl IntoIterator<Item = (u64, Option<u64>, C, Option<R>)>,
) -> Vec<Operation<C, R>> {
    let operation = |(op, (invoked, returned, call, reply))| {
        let op = op as u64;
        Operation { op, client: op, invoked, returned, call, reply, index: None }
    };
    operations.into_iter().enumerate().map(operation).collect()
}

fn explained<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
) -> Contradiction<M::State> {
    let report = check_model(model, history, &Budget::default(), &mut || false).unwrap();
    let Verdict::Illegal(illegal) = report.verdict else { panic!("{report:?}") };
    contradiction(model, history, &illegal, &mut || false).unwrap()
}

#[test]
fn an_early_dequeue_is_explained_by_the_skipped_value() {
    let put = |value| queue::Call::Enqueue { key: 0, value };
    let done = Some(queue::Reply::Done);
    let taken = Some(queue::Reply::Taken(Some(2)));
    let history = history([
        (0, Some(5), queue::Call::Dequeue { key: 0 }, taken),
        (1, Some(2), put(1), done),
        (3, Some(4), put(2), done),
    ]);

    let found = explained(&Queue, &history);
    assert_eq!(found.explanation.core, [0, 1, 2]);
    assert_eq!(found.stuck, 0);
    assert_eq!(found.state, [1, 2]);
}

#[test]
fn a_lock_granted_twice_is_explained_by_its_holder() {
    let acquire = lock::Call::Acquire { key: 0, owner: None };
    let release = lock::Call::Release { key: 0, owner: None };
    let done = Some(lock::Reply::Done);
    let history = history([
        (0, Some(3), acquire, done),
        (1, Some(6), acquire, done),
        (2, Some(10), acquire, done),
        (4, Some(5), release, done),
        (7, Some(12), acquire, done),
        (8, Some(9), release, done),
        (11, None, acquire, None),
    ]);

    let found = explained(&Lock, &history);
    let held_without_owner = Some(None);
    assert_eq!(found.stuck, 4, "{found:#?}");
    assert_eq!(found.state, held_without_owner, "{found:#?}");
    assert_eq!(found.since, Some(2), "{found:#?}");
}

#[test]
fn a_transaction_with_a_correct_read_is_not_blamed() {
    let append = |key, value| Step::Append { key, value };
    let read = |key| Step::Read { key };
    let history = history([
        (0, Some(1), vec![append(1, 9)], Some(vec![])),
        (2, Some(3), vec![read(1), append(0, 1)], Some(vec![vec![9]])),
        (4, Some(5), vec![append(0, 2)], Some(vec![])),
        (6, Some(7), vec![read(0)], Some(vec![vec![1, 2]])),
        (8, Some(9), vec![read(0)], Some(vec![vec![2]])),
    ]);

    let report = check_model(&ListAppend, &history, &Budget::default(), &mut || false).unwrap();
    let Verdict::Illegal(illegal) = &report.verdict else { panic!("{report:?}") };
    assert_eq!(illegal.stuck, 4, "{illegal:?}");

    let found = explained(&ListAppend, &history);
    assert_eq!(found.stuck, 4, "{found:#?}");
    assert!(found.facts.contains(&4) && !found.facts.contains(&0), "{found:#?}");
}

#[test]
fn the_longest_order_includes_a_concurrent_write() {
    let swap = Call::Cas { key: 0, old: Some(7), new: 2 };
    let history = history([
        (0, Some(2), swap, Some(Reply::Swapped { ok: true })),
        (1, Some(3), Call::Put { key: 0, value: 1 }, Some(Reply::Done)),
    ]);

    let report = check_model(&Kv, &history, &Budget::default(), &mut || false).unwrap();
    let Verdict::Illegal(illegal) = report.verdict else { panic!("{report:?}") };
    assert_eq!(illegal.prefix, [1]);
    assert_eq!(illegal.stuck, 0);
}

#[test]
fn a_stale_read_names_the_observed_write_and_the_overwrite() {
    let put = |value| Call::Put { key: 0, value };
    let history = history([
        (0, Some(1), put(1), Some(Reply::Done)),
        (2, Some(3), put(2), Some(Reply::Done)),
        (4, Some(5), Call::Get { key: 0 }, Some(Reply::Value { value: Some(vec![1]) })),
    ]);

    let found = explained(&Kv, &history);
    assert_eq!(found.stuck, 2);
    assert_eq!(found.since, Some(1));
    assert_eq!(found.right, Right::Behind(0));
    assert_eq!(found.facts, [0, 1, 2]);
    assert!(found.sources.is_empty(), "{:?}", found.sources);
}

/// The reported state includes both appends, although only the first is one of the conflicting
/// operations.
#[test]
fn a_reordered_list_is_reported_with_the_whole_state() {
    let append = |value| Call::Append { key: 0, value };
    let history = history([
        (0, Some(1), append(1), Some(Reply::Done)),
        (2, Some(3), append(2), Some(Reply::Done)),
        (4, Some(5), Call::Get { key: 0 }, Some(Reply::Value { value: Some(vec![2, 1]) })),
    ]);

    let found = explained(&Kv, &history);
    assert_eq!(found.stuck, 2);
    assert_eq!(found.state, Some(vec![1, 2]));
    assert_eq!(found.since, Some(1));
}

/// A read that is wrong regardless of the transfers is reported with the state that it should have
/// seen.
#[test]
fn an_impossible_read_is_reported_with_the_actual_state() {
    let read = |one, two| {
        let all = [(1, one), (2, two)].into_iter().collect();
        (bank::Call::Read { key: 0 }, Some(bank::Reply::All(all)))
    };
    let (call, first) = read(50, 50);
    let (_, wrong) = read(30, 50);
    let transfer = bank::Call::Transfer { key: 0, from: 1, to: 2, amount: 20 };
    let history = history([
        (0, Some(1), call, first),
        (2, Some(3), transfer, Some(bank::Reply::Done)),
        (4, Some(5), call, wrong),
    ]);

    let found = explained(&Bank::of(&history), &history);
    assert_eq!(found.explanation.core, [2]);
    let held = bank::Accounts::Hold([(1, 30), (2, 70)].into_iter().collect());
    assert_eq!(found.stuck, 2);
    assert!(found.met);
    assert_eq!(found.state, held);
    assert_eq!(found.since, Some(1));
}

/// A conflict after thousands of additions is explained starting from the previous read.
#[test]
fn a_sum_of_thousands_is_explained_from_the_last_read_on() {
    let add = |at: u64| {
        let call = counter::Call::Add { key: 0, by: 1 + at as i64 % 3 };
        (2 * at, Some(2 * at + 1), call, Some(counter::Reply::Done))
    };
    let read = |at: u64, sum| {
        (2 * at, Some(2 * at + 1), counter::Call::Read { key: 0 }, Some(counter::Reply::Sum(sum)))
    };
    let many = 6_000;
    let history = history((0..many).map(add).chain([
        read(many, 12_000),
        add(many + 1),
        read(many + 2, 11_000),
    ]));

    let found = explained(&Counter, &history);
    assert_eq!(found.explanation.core, [many, many + 1, many + 2]);
    assert_eq!(found.facts, [many, many + 2]);
    assert!(found.explanation.minimal);
    assert_eq!(found.stuck, many + 2);
    assert_eq!(found.state, 12_002);
    assert_eq!(found.since, Some(many + 1));
}

/// Returns a long register history in which one late read returns `value` instead of its true
/// result.
fn misread(value: u64) -> Vec<Operation> {
    let shape = Shape {
        operations: 20_000,
        clients: 10,
        keys: 1,
        calls: Calls::Register,
        values: Some(1_000),
        unknown_one_in: None,
    };

    let mut history = linearizable(3, &shape);
    let late = history[18_000..].iter_mut().find(|op| matches!(op.call, Call::Get { .. }));
    late.unwrap().reply = Some(Reply::Value { value: Some(vec![value]) });
    history
}

#[test]
fn an_unwritten_value_is_found_without_trying_every_order() {
    let history = misread(5_000);
    let report = check_model(&Kv, &history, &Budget::default(), &mut || false).unwrap();
    assert!(matches!(report.verdict, Verdict::Illegal(_)));
    assert!(report.configurations < 60_000, "{}", report.configurations);
    assert_eq!(explained(&Kv, &history).explanation.core.len(), 1);
}

#[test]
#[ignore = "a long history, which .ci/nightly/checker checks"]
fn a_stale_read_late_in_a_long_history_has_a_small_explanation() {
    let found = explained(&Kv, &misread(7));
    assert!(found.explanation.core.len() <= 6, "{:?}", found.explanation.core);
}
