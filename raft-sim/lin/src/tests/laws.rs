//! Property tests of the checker: what it must accept, what it must reject, and what must not
//! affect its verdict.
//!
//! A false alarm is noticed quickly, but a missed violation is silent. So in addition to the
//! comparison with brute force, the tests require that:
//!
//! - Histories that are linearizable by construction pass.
//! - Each way of corrupting a history is detected.
//! - Changes that preserve meaning preserve the verdict.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Budget, How, Verdict, Witness, check,
    generate::{Calls, Dice, Shape, linearizable},
    history::Operation,
    model::Model,
    models::kv::{Call, Kv, Reply},
    quick::Quick,
    reference,
    register::decide,
    search::{Answer, search},
    witness,
};

const CALLS: [Calls; 4] = [Calls::Register, Calls::CasRegister, Calls::Append, Calls::All];

fn shape(operations: usize, calls: Calls) -> Shape {
    Shape { operations, clients: 5, keys: 1, calls, values: None, unknown_one_in: Some(20) }
}

fn is_ok(history: &[Operation]) -> bool {
    match check(history, &Budget::default()).expect("well formed").verdict {
        Verdict::Ok { .. } => true,
        Verdict::Illegal(_) => false,
        Verdict::Unknown { .. } => panic!("out of budget"),
    }
}

fn without_hints(history: &[Operation]) -> Vec<Operation> {
    history.iter().map(|op| Operation { index: None, ..op.clone() }).collect()
}

#[test]
fn generated_linearizable_histories_are_accepted() {
    for (number, calls) in CALLS.into_iter().enumerate() {
        for values in [None, Some(4)] {
            let seed = number as u64;
            let shape = Shape { keys: 4, values, ..shape(2_000, calls) };
            let history = linearizable(seed, &shape);
            let report = check(&history, &Budget::default()).unwrap();
            assert_eq!(report.verdict, Verdict::Ok { how: How::Witness }, "{shape:?}");
            let report = check(&without_hints(&history), &Budget::default()).unwrap();
            let sorted = calls == Calls::Register && values.is_none();
            let how = if sorted { How::Sorting } else { How::Search };
            assert_eq!(report.verdict, Verdict::Ok { how }, "{shape:?}");
        }
    }

    let long = Shape { clients: 20, keys: 8, ..shape(100_000, Calls::All) };
    let report = check(&linearizable(9, &long), &Budget::default()).unwrap();
    assert_eq!(report.verdict, Verdict::Ok { how: How::Witness });
}

#[test]
fn more_than_64_operations_may_be_concurrent() {
    let wide = Shape { clients: 150, ..shape(3_000, Calls::Register) };
    assert!(is_ok(&without_hints(&linearizable(3, &wide))));

    // Now exercise the search: make all writes concurrent, and add a delete so that the register
    // algorithm does not apply.
    let operation = |op: u64, invoked, returned, call| {
        let reply = match call {
            Call::Get { .. } => Reply::Value { value: Some(vec![199_u64.saturating_sub(op)]) },
            _ => Reply::Done,
        };
        Operation {
            op,
            client: op,
            invoked,
            returned: Some(returned),
            call,
            reply: Some(reply),
            index: None,
        }
    };

    let mut history = vec![operation(500, 0, 1_000, Call::Delete { key: 0 })];
    for op in 0..100 {
        let call = Call::Put { key: 0, value: op };
        history.push(operation(op, 1 + op, 1_001 + op, call));
    }
    for op in 100..200 {
        history.push(operation(op, 2 * op + 1, 2 * op + 2, Call::Get { key: 0 }));
    }
    assert!(is_ok(&history));

    history.push(operation(200, 900, 901, Call::Get { key: 0 }));
    history.last_mut().unwrap().reply = Some(Reply::Value { value: Some(vec![1]) });
    assert!(!is_ok(&history));
}

/// The register algorithm and the search agree on histories that are too long for brute force.
fn sorting_and_searching_agree(rounds: u64) {
    let mut dice = Dice::new(23);
    let mut legal = 0;
    let mut illegal = 0;

    for round in 0..rounds {
        let shape = Shape { clients: 4, ..shape(40, Calls::Register) };
        let mut history = linearizable(round, &shape);
        let (_, mutate) = MUTATIONS[dice.below(4) as usize];
        if dice.one_in(2) {
            mutate(&mut history, &mut dice);
        }
        history.sort_by_key(|operation| operation.invoked);
        let part: Vec<&Operation> = history.iter().collect();

        let sorted = match decide(&Kv, &part) {
            Quick::Ok => true,
            Quick::Illegal(core) => {
                let subset: Vec<Operation> =
                    core.iter().map(|&position| part[position as usize].clone()).collect();
                assert!(subset.len() <= 6 && !reference::linearizable(&Kv, &subset), "{subset:#?}");
                false
            }
            Quick::NotApplicable => continue,
        };

        let budget = Budget::default();
        let found = search(&part, &mut *Kv.space(&part), &budget, &mut || false).0;
        assert_eq!(matches!(found, Answer::Order(_)), sorted, "{history:#?}");
        if sorted { legal += 1 } else { illegal += 1 }
    }

    assert!(legal > rounds / 6 && illegal > rounds / 6, "{legal} {illegal}");
}
short_and_long!(sorting_and_searching_agree, 3_000);

/// The core of an explanation is not linearizable by itself, and no read can be removed from it.
/// Writes that were added afterwards to show the state are not part of the conflict.
fn explanations_are_illegal_and_minimal(rounds: u64) {
    let mut dice = Dice::new(29);
    let mut explained = 0;
    let mut largest = 0;

    for round in 0..rounds {
        let history = reference::random_kv(&mut dice, 10, round % 4);
        let report = check(&history, &Budget::default()).unwrap();
        let Verdict::Illegal(illegal) = report.verdict else { continue };
        let crate::Contradiction { explanation, context, .. } =
            crate::contradiction(&Kv, &history, &illegal, &mut || false).unwrap();

        let mut core: Vec<Operation> =
            history.iter().filter(|op| explanation.core.contains(&op.op)).cloned().collect();
        assert_eq!(core.len(), explanation.core.len());
        assert!(!reference::linearizable(&Kv, &core), "{core:#?}");
        core.retain(|op| !context.contains(&op.op));
        assert!(explanation.minimal && !reference::linearizable(&Kv, &core), "{core:#?}");

        // Try removing only reads. Writes are in the core because a read observed them, and failed
        // compare-and-sets because they might otherwise have succeeded.
        for read in positions(&core, |op| matches!(op.call, Call::Get { .. })) {
            let mut fewer = core.clone();
            fewer.remove(read);
            assert!(reference::linearizable(&Kv, &fewer), "not minimal: {core:#?}");
        }
        explained += 1;
        largest = largest.max(core.len());
    }

    assert!(explained > rounds / 5 && largest < 9, "{explained} {largest}");
}
short_and_long!(explanations_are_illegal_and_minimal, 1_500);

/// The order reported with a violation is the longest valid one.
fn the_reported_order_is_the_longest(rounds: u64) {
    fn longest(part: &[Operation], placed: &mut [bool], state: &Option<Vec<u64>>) -> usize {
        let mut most = 0;
        for next in 0..part.len() {
            let precedes =
                |other: usize| part[other].returned.is_some_and(|at| at < part[next].invoked);
            let mut after = state.clone();
            if placed[next]
                || (0..part.len()).any(|other| !placed[other] && precedes(other))
                || !Kv.apply(&mut after, &part[next].call, part[next].reply.as_ref())
            {
                continue;
            }
            placed[next] = true;
            let completed = usize::from(part[next].returned.is_some());
            most = most.max(completed + longest(part, placed, &after));
            placed[next] = false;
        }
        most
    }

    let mut dice = Dice::new(37);
    let mut compared = 0;
    for round in 0..rounds {
        let history = reference::random_kv(&mut dice, 6, round % 4);
        let report = check(&history, &Budget::default()).unwrap();
        let Verdict::Illegal(illegal) = &report.verdict else { continue };
        if report.keys_sorted > 0 {
            continue; // The register algorithm reports an order of only the conflicting operations.
        }

        let is_reported =
            |op: &&Operation| illegal.prefix.contains(&op.op) && op.returned.is_some();
        let most = longest(&history, &mut vec![false; history.len()], &None);
        assert_eq!(history.iter().filter(is_reported).count(), most, "{illegal:?} {history:#?}");
        compared += 1;
    }
    assert!(compared > rounds * 3 / 25, "{compared}");
}
short_and_long!(the_reported_order_is_the_longest, 2_500);

/// For a long history, the reported order is at least valid: it passes verification as a claimed
/// log order.
#[test]
#[ignore = "a long history, which .ci/nightly/checker checks"]
fn the_reported_order_of_a_long_history_is_valid() {
    for (number, calls) in CALLS.into_iter().enumerate() {
        let shape = Shape { values: Some(40), unknown_one_in: None, ..shape(8_000, calls) };
        let mut history = without_hints(&linearizable(number as u64, &shape));
        let reads = positions(&history, |op| matches!(op.reply, Some(Reply::Value { .. })));
        history[reads[reads.len() / 2]].reply = Some(Reply::Value { value: Some(vec![u64::MAX]) });

        let report = check(&history, &Budget::default()).unwrap();
        let Verdict::Illegal(illegal) = &report.verdict else { panic!("{calls:?} {report:?}") };
        assert!(illegal.prefix.len() > 2_000, "{calls:?}: {}", illegal.prefix.len());

        let mut order = Vec::new();
        for op in &illegal.prefix {
            let mut operation = history[*op as usize].clone();
            let read = Kv.is_read(&operation.call, operation.reply.as_ref());
            let before = order.last().and_then(|last: &Operation| last.index).unwrap_or_default();
            operation.index = Some(before + u64::from(!read));
            order.push(operation);
        }
        assert_eq!(witness::verify(&Kv, &order), Witness::Verified, "{calls:?}");
    }
}

/// A function that corrupts a history, and returns whether it found something to change.
type Mutation = fn(&mut Vec<Operation>, &mut Dice) -> bool;

const MUTATIONS: [(&str, Mutation); 7] = [
    ("swap two read values", |history, dice| {
        let reads = positions(history, |op| matches!(op.reply, Some(Reply::Value { .. })));
        if reads.len() < 2 {
            return false;
        }
        let target = reads[dice.below(reads.len() as u64) as usize];
        let other = reads[dice.below(reads.len() as u64) as usize];
        let first = history[target].reply.clone();
        let second = history[other].reply.clone();
        history[target].reply.clone_from(&second);
        history[other].reply.clone_from(&first);
        first != second
    }),
    ("return an older value", |history, dice| {
        let reads = positions(history, |op| matches!(op.reply, Some(Reply::Value { .. })));
        let Some(&first) = reads.first() else { return false };
        let target = reads[dice.below(reads.len() as u64) as usize];
        let older = history[first].reply.clone();
        let changed = history[target].reply != older;
        history[target].reply = older;
        changed
    }),
    ("return a value nobody wrote", |history, dice| {
        let reads = positions(history, |op| matches!(op.reply, Some(Reply::Value { .. })));
        if reads.is_empty() {
            return false;
        }
        let target = reads[dice.below(reads.len() as u64) as usize];
        history[target].reply = Some(Reply::Value { value: Some(vec![u64::MAX]) });
        true
    }),
    ("shorten an interval past a conflict", |history, dice| {
        let target = dice.below(history.len() as u64) as usize;
        // Double all times first to make room for the moved invocation.
        let Some(returned) = history[target].returned else { return false };
        for operation in history.iter_mut() {
            operation.invoked *= 2;
            operation.returned = operation.returned.map(|at| at * 2);
        }
        history[target].invoked = returned * 2 - 1;
        true
    }),
    ("drop a write", |history, dice| {
        let writes = positions(history, |op| !Kv.is_read(&op.call, op.reply.as_ref()));
        if writes.is_empty() {
            return false;
        }
        history.remove(writes[dice.below(writes.len() as u64) as usize]);
        true
    }),
    ("apply an append twice", |history, dice| {
        let long = positions(
            history,
            |op| matches!(&op.reply, Some(Reply::Value { value: Some(list) }) if list.len() > 1),
        );
        if long.is_empty() {
            return false;
        }
        let target = long[dice.below(long.len() as u64) as usize];
        let Some(Reply::Value { value: Some(list) }) = &mut history[target].reply else {
            return false;
        };
        list.push(list[list.len() - 1]);
        true
    }),
    ("lose a compare-and-set", |history, dice| {
        let swaps = positions(history, |op| matches!(op.reply, Some(Reply::Swapped { .. })));
        if swaps.is_empty() {
            return false;
        }
        let target = swaps[dice.below(swaps.len() as u64) as usize];
        let Some(Reply::Swapped { ok }) = &mut history[target].reply else { return false };
        *ok = !*ok;
        true
    }),
];

fn positions(history: &[Operation], keep: impl Fn(&Operation) -> bool) -> Vec<usize> {
    (0..history.len()).filter(|&position| keep(&history[position])).collect()
}

fn every_kind_of_corruption_is_detected(rounds: u64) {
    let mut killed = BTreeMap::new();
    let mut dice = Dice::new(5);
    for round in 0..rounds {
        for (name, mutate) in MUTATIONS {
            let calls = CALLS[round as usize % 4];
            let values = (round % 3 == 0).then_some(3);
            let small = Shape { clients: 3, values, ..shape(7, calls) };
            let mut history = linearizable(dice.roll(), &small);
            if !mutate(&mut history, &mut dice) {
                continue;
            }

            let ok = is_ok(&history);
            assert_eq!(ok, reference::linearizable(&Kv, &history), "{name}: {history:#?}");
            let count = killed.entry(name).or_insert(0_u64);
            if !ok {
                *count += 1;
            }
        }
    }

    for (name, _) in MUTATIONS {
        assert!(killed[name] > rounds / 150, "{name}: {killed:?}");
    }
}
short_and_long!(every_kind_of_corruption_is_detected, 3_000);

#[test]
fn one_wrong_answer_deep_inside_a_long_history_is_found() {
    for (number, calls) in CALLS.into_iter().enumerate() {
        let mut history = linearizable(number as u64, &shape(3_000, calls));
        let reads = positions(&history, |op| matches!(op.reply, Some(Reply::Value { .. })));
        let stale = history[reads[reads.len() / 3]].reply.clone();
        history[reads[reads.len() / 2]].reply = stale;
        let report = check(&history, &Budget::default()).unwrap();
        assert!(matches!(report.verdict, Verdict::Illegal(_)), "{calls:?}: {report:?}");
    }
}

/// A hard case: one very long key with many unknown outcomes, and a read in the middle that returns
/// a value that was overwritten long before or never written. The verdict may be `Unknown` but must
/// not be `Ok`.
#[test]
#[ignore = "a long campaign, which .ci/nightly/checker runs"]
fn one_stale_read_among_many_unknown_outcomes_is_never_ok() {
    let budget = Budget { configurations: 300_000, ..Budget::default() };
    let mut found = 0;
    for (number, calls) in CALLS.into_iter().enumerate() {
        for values in [None, Some(50)] {
            let shape = Shape { clients: 10, values, ..shape(10_000, calls) };
            let mut history = without_hints(&linearizable(number as u64, &shape));
            let reads = positions(&history, |op| matches!(op.reply, Some(Reply::Value { .. })));
            let stale = match values {
                None => history[reads[reads.len() / 4]].reply.clone(),
                Some(_) => Some(Reply::Value { value: Some(vec![u64::MAX]) }),
            };
            history[reads[reads.len() / 2]].reply = stale;

            match check(&history, &budget).unwrap().verdict {
                Verdict::Illegal(_) => found += 1,
                verdict => {
                    assert!(matches!(verdict, Verdict::Unknown { .. }), "{calls:?} {values:?}")
                }
            }
        }
    }

    // About half of the cases are decided within this budget.
    assert!(found >= 3, "{found}");
}

fn irrelevant_changes_preserve_the_verdict(rounds: u64) {
    let mut dice = Dice::new(11);
    for round in 0..rounds {
        let history = reference::random_kv(&mut dice, 9, round % 4);
        let ok = is_ok(&history);

        let mut renamed = history.clone();
        for operation in &mut renamed {
            operation.client = operation.client * 7 + 3;
            operation.invoked = operation.invoked * 1_000 + 17;
            operation.returned = operation.returned.map(|at| at * 1_000 + 17);
            operation.op = 1_000 - operation.op;
            rename(operation, |token| token * 31 + 5, 99);
        }
        assert_eq!(is_ok(&renamed), ok, "names and time: {history:#?}");

        // Two interleaved keys are linearizable exactly when each one is.
        let second = reference::random_kv(&mut dice, 9, round % 4);
        let mut both = history.clone();
        both.extend(second.iter().map(|operation| {
            let mut operation = operation.clone();
            operation.op += 100;
            operation.client += 100;
            operation.invoked = operation.invoked * 3 + 1;
            operation.returned = operation.returned.map(|at| at * 3 + 1);
            rename(&mut operation, |token| token, 1);
            operation
        }));
        for operation in &mut both[..history.len()] {
            operation.invoked *= 3;
            operation.returned = operation.returned.map(|at| at * 3);
        }
        assert_eq!(is_ok(&both), ok && is_ok(&second), "conjunction of keys");

        if ok {
            assert_relaxations_stay_linearizable(&history, &mut dice);
        }
    }
}
short_and_long!(irrelevant_changes_preserve_the_verdict, 4_000);

/// Weakens the constraints of a linearizable `history` in several ways, and checks each result.
fn assert_relaxations_stay_linearizable(history: &[Operation], dice: &mut Dice) {
    let target = dice.below(history.len() as u64) as usize;

    let mut wider = history.to_vec();
    for operation in &mut wider {
        operation.invoked = operation.invoked * 100 + 50;
        operation.returned = operation.returned.map(|at| at * 100 + 50);
    }
    wider[target].invoked = wider[target].invoked.saturating_sub(1 + 100 * dice.below(6));
    wider[target].returned = wider[target].returned.map(|at| at + 1 + 100 * dice.below(6));
    assert!(is_ok(&wider), "wider: {history:#?}");

    let mut pending = history.to_vec();
    pending[target].returned = None;
    pending[target].reply = None;
    assert!(is_ok(&pending), "a reply removed: {history:#?}");

    let mut more = history.to_vec();
    more.push(Operation {
        op: 500,
        client: 500,
        invoked: 0,
        returned: None,
        call: Call::Append { key: 0, value: 1 },
        reply: None,
        index: None,
    });
    for operation in &mut more[..history.len()] {
        operation.invoked += 1;
        operation.returned = operation.returned.map(|at| at + 1);
    }
    assert!(is_ok(&more), "a write that never returns: {history:#?}");

    if Kv.is_read(&history[target].call, history[target].reply.as_ref()) {
        let mut fewer = history.to_vec();
        fewer.remove(target);
        assert!(is_ok(&fewer), "a read removed: {history:#?}");
    }
}

fn rename(operation: &mut Operation, token: impl Fn(u64) -> u64, to: u32) {
    match &mut operation.call {
        Call::Get { key } | Call::Delete { key } => *key = to,
        Call::Put { key, value } | Call::Append { key, value } => {
            *key = to;
            *value = token(*value);
        }
        Call::Cas { key, old, new } => {
            *key = to;
            *old = old.map(&token);
            *new = token(*new);
        }
    }
    if let Some(Reply::Value { value: Some(list) }) = &mut operation.reply {
        for value in list {
            *value = token(*value);
        }
    }
}

/// Incorrect index hints never change the verdict, whether they give a wrong order, give the right
/// order for wrong replies, are duplicated or are missing.
fn wrong_index_hints_change_no_verdict(rounds: u64) {
    let mut dice = Dice::new(13);
    let mut verified = 0;
    let mut refuted = BTreeSet::new();

    for round in 0..rounds {
        let mut history = if round % 2 == 0 {
            reference::random_kv(&mut dice, 6, round % 4)
        } else {
            let calls = CALLS[round as usize / 2 % 4];
            let mut history = linearizable(round, &Shape { clients: 3, ..shape(6, calls) });
            let (_, mutate) = MUTATIONS[dice.below(7) as usize];
            if dice.one_in(2) {
                mutate(&mut history, &mut dice);
            }
            history
        };
        for operation in &mut history {
            if round % 2 == 0 || dice.one_in(10) {
                operation.index = (!dice.one_in(8)).then(|| dice.below(12));
            }
        }

        let expected = reference::linearizable(&Kv, &history);
        let report = check(&history, &Budget::default()).unwrap();
        assert_eq!(matches!(report.verdict, Verdict::Ok { .. }), expected, "{history:#?}");
        match report.witness {
            Witness::Verified => verified += 1,
            Witness::Untried => panic!("`check` must examine the index hints"),
            Witness::Unavailable { .. } => {
                refuted.insert("unavailable");
            }
            Witness::IndexShared { .. } => {
                refuted.insert("shared");
            }
            Witness::AgainstRealTime { .. } => {
                refuted.insert("time");
            }
            Witness::WrongReply { .. } => {
                refuted.insert("reply");
            }
        }
    }

    assert!(verified > rounds / 40, "{verified}");
    assert_eq!(refuted.len(), 4, "{refuted:?}");
}
short_and_long!(wrong_index_hints_change_no_verdict, 40_000);
