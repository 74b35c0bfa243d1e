//! Tests that compare the weaker consistency levels with literal implementations of their
//! definitions.

use std::collections::BTreeSet;

use super::{session::Guarantees, *};
use crate::{
    generate::Dice,
    models::kv::{Call, Kv, Reply},
    reference,
    tests::short_and_long,
};

/// Generates a random history of reads and uniquely valued writes, with up to three clients and two
/// keys. After an unknown outcome, a client continues under a new id.
fn random_history(dice: &mut Dice) -> Vec<Operation> {
    let clients = 1 + dice.below(3);
    let mut ids: Vec<u64> = (0..clients).collect();
    let mut next_id = clients;
    let mut history = Vec::new();
    let mut values = vec![0];

    for op in 0..2 + dice.below(6) {
        let client = dice.below(clients) as usize;
        let key = dice.below(2) as u32;
        let invoked = op * 10;
        let mut returned = Some(op * 10 + 5);
        let (call, mut reply) = if values.len() < 5 && dice.one_in(2) {
            let value = values.len() as u64;
            values.push(value);
            (Call::Put { key, value }, Some(Reply::Done))
        } else {
            // The read may also return a value of the other key, or one that is written later.
            let value = dice.below(values.len() as u64 + 1);
            let value = (value > 0).then(|| vec![value]);
            (Call::Get { key }, Some(Reply::Value { value }))
        };

        let id = ids[client];
        if dice.one_in(8) {
            returned = None;
            reply = None;
            ids[client] = next_id;
            next_id += 1;
        }
        history.push(Operation { op, client: id, invoked, returned, call, reply, index: None });
    }
    history
}

/// Decides sequential consistency by trying every order that respects each client's own order.
fn sequential(history: &[Operation]) -> bool {
    fn rest(history: &[Operation], placed: &mut [bool], states: &mut [Option<Vec<u64>>]) -> bool {
        if history.iter().zip(&*placed).all(|(op, placed)| *placed || op.returned.is_none()) {
            return true;
        }

        for next in 0..history.len() {
            let operation = &history[next];
            let waits = |other: usize| {
                !placed[other]
                    && history[other].client == operation.client
                    && history[other].invoked < operation.invoked
            };
            if placed[next] || (0..history.len()).any(waits) {
                continue;
            }

            let key = Kv.key(&operation.call) as usize;
            let before = states[key].clone();
            if Kv.apply(&mut states[key], &operation.call, operation.reply.as_ref()) {
                placed[next] = true;
                if rest(history, placed, states) {
                    return true;
                }
                placed[next] = false;
            }
            states[key] = before;
        }
        false
    }

    rest(history, &mut vec![false; history.len()], &mut [None, None])
}

fn sequential_consistency_agrees_with_trying_every_order(rounds: u64) {
    let mut dice = Dice::new(41);
    let mut legal = 0;
    let mut illegal = 0;
    let mut weaker = 0;

    for round in 0..rounds {
        let history = if round % 2 == 0 {
            random_history(&mut dice)
        } else {
            reference::random_kv(&mut dice, 7, round % 4)
        };

        let expected = sequential(&history);
        let report =
            check_level(&Kv, &history, Level::Sequential, &Budget::default(), &mut || false)
                .unwrap();
        assert_eq!(matches!(report.verdict, Verdict::Ok { .. }), expected, "{history:#?}");
        if let Verdict::Illegal(found) = &report.verdict {
            assert!(found.ops.contains(&found.stuck) && !found.prefix.contains(&found.stuck));
        }

        if expected && !reference::linearizable(&Kv, &history) {
            weaker += 1;
        }
        if expected { legal += 1 } else { illegal += 1 }
    }

    assert!(legal > rounds / 10 && illegal > rounds / 10, "{legal} {illegal}");
    assert!(weaker > rounds / 40, "{weaker}");
}
short_and_long!(sequential_consistency_agrees_with_trying_every_order, 20_000);

/// Decides the session guarantees from their definition, by trying orders of all writes. The
/// smallest set of writes visible to each read is computed as a fixed point.
fn satisfies(history: &[Operation], guarantees: Guarantees) -> bool {
    let write = |op: &Operation| matches!(op.call, Call::Put { .. });
    let key = |at: usize| Kv.key(&history[at].call);
    let saw = |at: usize| match &history[at].reply {
        Some(Reply::Value { value: Some(list) }) => Some((0..history.len()).find(|&other| {
            key(other) == key(at)
                && matches!(history[other].call, Call::Put { value, .. } if value == list[0])
        })),
        _ => None,
    };
    let before = |a: usize, b: usize| {
        history[a].client == history[b].client && history[a].invoked < history[b].invoked
    };

    let all = 0..history.len();
    let is_completed_read = |at: usize| !write(&history[at]) && history[at].reply.is_some();
    if all.clone().any(|at| is_completed_read(at) && saw(at) == Some(None)) {
        return false;
    }
    let saw = |at: usize| saw(at).flatten();

    // No client may read from its own future.
    if has_cycle(history.len(), |a, b| before(a, b) || (is_completed_read(b) && saw(b) == Some(a)))
    {
        return false;
    }

    let writes: Vec<usize> = all.clone().filter(|&at| write(&history[at])).collect();
    let reads: Vec<usize> = all.filter(|&at| is_completed_read(at)).collect();
    let visible = |read: usize| {
        let mut set: BTreeSet<usize> = saw(read).into_iter().collect();
        for &earlier in reads.iter().filter(|&&earlier| guarantees.reads && before(earlier, read)) {
            set.extend(saw(earlier));
        }
        set.extend(writes.iter().filter(|&&own| guarantees.own && before(own, read)));
        loop {
            let mut more = set.clone();
            for &seen in &set {
                more.extend(writes.iter().filter(|&&own| guarantees.writes && before(own, seen)));
                let earlier = reads.iter().filter(|&&read| guarantees.follow && before(read, seen));
                more.extend(earlier.filter_map(|&read| saw(read)));
            }
            if more == set {
                return set;
            }
            set = more;
        }
    };

    let fits = |order: &[usize]| {
        let place = |write: usize| order.iter().position(|&at| at == write);
        let writes_in_order = !guarantees.writes
            || writes.iter().all(|&a| writes.iter().all(|&b| !before(a, b) || place(a) < place(b)));
        let follow = !guarantees.follow
            || reads.iter().all(|&read| {
                writes.iter().all(|&b| {
                    !before(read, b) || saw(read).is_none_or(|seen| place(seen) < place(b))
                })
            });
        writes_in_order
            && follow
            && reads.iter().all(|&read| {
                let last = visible(read)
                    .into_iter()
                    .filter(|&write| key(write) == key(read))
                    .max_by_key(|&write| place(write));
                last == saw(read)
            })
    };
    any_permutation(writes.clone(), &fits)
}

/// Returns whether the transitive closure of `edge` leads from one of `0..count` to itself.
fn has_cycle(count: usize, edge: impl Fn(usize, usize) -> bool) -> bool {
    let pairs = (0..count).flat_map(|a| (0..count).map(move |b| (a, b)));
    let mut paths: BTreeSet<(usize, usize)> = pairs.filter(|&(a, b)| edge(a, b)).collect();

    for _ in 0..count {
        for (a, b) in paths.clone() {
            for (c, d) in paths.clone() {
                if b == c {
                    paths.insert((a, d));
                }
            }
        }
    }
    (0..count).any(|at| paths.contains(&(at, at)))
}

fn any_permutation(mut items: Vec<usize>, fits: &impl Fn(&[usize]) -> bool) -> bool {
    fn permute(items: &mut Vec<usize>, from: usize, fits: &impl Fn(&[usize]) -> bool) -> bool {
        if from == items.len() {
            return fits(items);
        }
        for at in from..items.len() {
            items.swap(from, at);
            if permute(items, from + 1, fits) {
                return true;
            }
            items.swap(from, at);
        }
        false
    }

    permute(&mut items, 0, fits)
}

fn session_guarantees_agree_with_their_definition(rounds: u64) {
    let mut dice = Dice::new(43);
    let mut violated = [0_u64; 7];
    for _ in 0..rounds {
        let history = random_history(&mut dice);
        for (number, &level) in Level::ALL.iter().enumerate().skip(2) {
            let only = Guarantees::default();
            let guarantees = match level {
                Level::Session => Guarantees { reads: true, writes: true, own: true, follow: true },
                Level::MonotonicReads => Guarantees { reads: true, ..only },
                Level::MonotonicWrites => Guarantees { reads: true, writes: true, ..only },
                Level::ReadYourWrites => Guarantees { own: true, ..only },
                _ => Guarantees { reads: true, follow: true, ..only },
            };

            let expected = satisfies(&history, guarantees);
            let report =
                check_level(&Kv, &history, level, &Budget::default(), &mut || false).unwrap();
            let kept = matches!(report.verdict, Verdict::Ok { .. });
            assert_eq!(kept, expected, "{level:?} {history:#?}");
            if !kept {
                violated[number] += 1;
            }
        }
    }

    println!("{violated:?}");
    let expected = rounds / 10..rounds * 9 / 10;
    assert!(violated[2..].iter().all(|count| expected.contains(count)), "{violated:?}");
}
short_and_long!(session_guarantees_agree_with_their_definition, 6_000);

/// Each level rejects its textbook anomaly, as do stronger levels, while weaker levels accept it.
#[test]
fn the_levels_differ_where_they_should() {
    let op = |op: u64, client: u64, call: Call, reply: Reply| Operation {
        op,
        client,
        invoked: op * 10,
        returned: Some(op * 10 + 5),
        call,
        reply: Some(reply),
        index: None,
    };
    let put = |n, client, key, value| op(n, client, Call::Put { key, value }, Reply::Done);
    let get = |n, client, key, value: u64| {
        let value = (value > 0).then(|| vec![value]);
        op(n, client, Call::Get { key }, Reply::Value { value })
    };
    let violated = |history: &[Operation]| -> Vec<&str> {
        let breaks = |level: &&Level| {
            let budget = Budget::default();
            let report = check_level(&Kv, history, **level, &budget, &mut || false).unwrap();
            matches!(report.verdict, Verdict::Illegal(_))
        };
        Level::ALL.iter().filter(breaks).map(|level| level.name()).collect()
    };

    let stale_elsewhere = [put(0, 0, 0, 1), get(1, 1, 0, 0)];
    assert_eq!(violated(&stale_elsewhere), ["linearizable"]);

    let own_write_lost = [put(0, 0, 0, 1), get(1, 0, 0, 0)];
    assert_eq!(
        violated(&own_write_lost),
        ["linearizable", "sequential", "session", "read-your-writes"]
    );

    let back = [put(0, 0, 0, 1), get(1, 1, 0, 1), get(2, 1, 0, 0)];
    let all_but_own = [
        "linearizable",
        "sequential",
        "session",
        "monotonic-reads",
        "monotonic-writes",
        "writes-follow-reads",
    ];
    assert_eq!(violated(&back), all_but_own);

    let second_without_first = [put(0, 0, 0, 1), put(1, 0, 1, 2), get(2, 1, 1, 2), get(3, 1, 0, 0)];
    assert_eq!(
        violated(&second_without_first),
        ["linearizable", "sequential", "session", "monotonic-writes"]
    );

    let effect_without_cause =
        [put(0, 0, 0, 1), get(1, 1, 0, 1), put(2, 1, 1, 2), get(3, 2, 1, 2), get(4, 2, 0, 0)];
    assert_eq!(
        violated(&effect_without_cause),
        ["linearizable", "sequential", "session", "writes-follow-reads"]
    );

    let crosswise = [put(0, 0, 0, 1), get(1, 0, 1, 0), put(2, 1, 1, 2), get(3, 1, 0, 0)];
    assert_eq!(violated(&crosswise), ["linearizable", "sequential"]);
}

#[test]
fn a_level_rejects_histories_that_it_cannot_check() {
    let op = |op, client, call: Call, reply| Operation {
        op,
        client,
        invoked: op * 10,
        returned: Some(op * 10 + 15),
        call,
        reply: Some(reply),
        index: None,
    };

    let append = [op(0, 0, Call::Append { key: 0, value: 1 }, Reply::Done)];
    let error_of = |history: &[Operation], level| {
        check_level(&Kv, history, level, &Budget::default(), &mut || false).unwrap_err()
    };
    assert_eq!(error_of(&append, Level::MonotonicReads), HistoryError::NotARegister { op: 0 });

    let put = |n, client| op(n, client, Call::Put { key: 0, value: 1 }, Reply::Done);
    let twice = [put(0, 0), put(1, 1)];
    assert_eq!(error_of(&twice, Level::Session), HistoryError::NotARegister { op: 1 });

    let overlap = HistoryError::ClientOverlaps { client: 0, op: 0, other: 1 };
    assert_eq!(error_of(&[put(0, 0), put(1, 0)], Level::Sequential), overlap);
}
