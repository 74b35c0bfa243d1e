//! Tests that the sentences and hints about a violation are true of the file.

use core::fmt::Write;

use super::{FileAnswer, FileOptions, ModelName, ReadOptions, check_file_as, describe::ONE_ORDER};
use crate::generate::Dice;

/// An operation that overlaps no other: its name, its argument, the type of its completion and the
/// value in that completion.
type Step<'a> = (&'a str, String, &'a str, String);

/// Checks the history of `steps`, in which step `n` is invoked on line `2 n + 1`.
fn check(model: ModelName, steps: &[Step<'_>]) -> FileAnswer {
    check_as(model, steps, true)
}

/// Like [`check`]. Unless `explain` is set, there is no time for an explanation.
fn check_as(model: ModelName, steps: &[Step<'_>], explain: bool) -> FileAnswer {
    let key =
        if matches!(model, ModelName::Kv | ModelName::KvString) { ":key \"k\", " } else { "" };
    let mut text = String::new();
    for (f, argument, kind, value) in steps {
        for (kind, value) in [("invoke", argument), (kind, value)] {
            writeln!(text, "{{:process 0, :type :{kind}, :f :{f}, {key}:value {value}}}").unwrap();
        }
    }

    let options = FileOptions { model: Some(model), explain, ..FileOptions::default() };
    let read = ReadOptions { keyed: Some(false), ..ReadOptions::default() };
    check_file_as(text.as_bytes(), &options, &read, &mut || false, &mut || true).unwrap()
}

fn write<'a>(f: &'a str, value: impl ToString, kind: &'a str) -> Step<'a> {
    (f, value.to_string(), kind, value.to_string())
}

fn read(f: &str, value: impl ToString) -> Step<'_> {
    (f, "nil".to_owned(), "ok", value.to_string())
}

/// Without concurrency the value is known at every step, so the whole sentence is too.
#[test]
fn a_stale_read_is_reported_with_the_current_value() {
    let list = |items: &[u64]| format!("{items:?}").replace(',', "");
    let mut dice = Dice::new(1);
    let mut checked = 0;

    for _ in 0..400 {
        let mut steps = Vec::new();
        let mut values = vec![Vec::new()];
        let mut since = 0;
        for token in 1..4 + dice.below(10) {
            let old = values[values.len() - 1].clone();
            let (step, new) = match dice.below(6) {
                0 => (write("put", token, "ok"), vec![token]),
                1 => (write("delete", "nil", "ok"), Vec::new()),
                2 if !old.is_empty() => (read("get", list(&old)), old.clone()),
                _ => (write("append", token, "ok"), [&old[..], &[token]].concat()),
            };
            if new != old {
                since = 2 * steps.len() + 1;
            }
            steps.push(step);
            values.push(new);
        }

        let current = &values[values.len() - 1];
        let stale = &values[dice.below(4) as usize];
        if current == stale || current.is_empty() || stale.is_empty() {
            continue;
        }
        steps.extend([read("get", list(stale)), read("get", list(current))]);
        let violation = check(ModelName::Kv, &steps).violation.unwrap();

        let stale = list(stale);
        let current = list(current);
        let expected =
            format!("get returned {stale}, but the value was {current} since line {since}");
        assert_eq!(violation.sentence, expected, "{steps:?}");
        assert_eq!(violation.stuck, Some(steps.len() as u64 - 2), "{steps:?}");
        checked += 1;
    }
    assert!(checked > 100, "{checked}");
}

#[test]
fn the_delete_that_explains_the_value_is_listed() {
    let steps = [
        write("put", 1, "ok"),
        write("append", 2, "ok"),
        write("delete", "nil", "ok"),
        write("append", 3, "ok"),
        read("get", "[3]"),
        read("get", "[1 2]"),
    ];
    assert_eq!(check(ModelName::Kv, &steps).file.explanation.unwrap().prefix, [0, 1, 2, 3]);
}

fn listed_lines(answer: &FileAnswer) -> Vec<usize> {
    answer.violation.as_ref().unwrap().operations.iter().map(|operation| operation.asked).collect()
}

#[test]
fn a_lost_write_is_explained_without_the_writes_to_other_keys() {
    for count in [5, 40, 600] {
        let all = format!("{:?}", (1..=count).collect::<Vec<_>>());
        for (model, f, last) in [
            (ModelName::ListAppend, "append", all),
            (ModelName::RwRegister, "w", count.to_string()),
        ] {
            let mut steps = vec![write("txn", format!("[[:{f} 7 1] [:{f} 1 1]]"), "ok")];
            steps.extend((2..=count).map(|n| write("txn", format!("[[:{f} 1 {n}]]"), "ok")));
            steps.push(("txn", "[[:r 1 nil]]".into(), "ok", format!("[[:r 1 {last}]]")));
            steps.push(write("txn", "[[:r 7 nil]]", "ok"));

            for explain in [true, false] {
                let answer = check_as(model, &steps, explain);
                assert_eq!(listed_lines(&answer), [1, 2 * count + 3], "{model} {explain}");
                let sentence = answer.violation.unwrap().sentence;
                assert!(!explain || sentence.ends_with("since line 1"), "{sentence}");
            }
        }
    }
}

/// The later transactions observe each other, so a longer cycle of dependencies leads to the read.
#[test]
fn a_lost_append_is_not_explained_through_a_chain_of_readers() {
    let mut steps = vec![write("txn", "[[:append 0 1] [:append 1 1]]", "ok")];
    for key in 1..20 {
        let txn = |seen| format!("[[:r {key} {seen}] [:append {} 1]]", key + 1);
        steps.extend((0..3).map(|n| write("txn", format!("[[:append {} {n}]]", 100 + key), "ok")));
        steps.push(("txn", txn("nil"), "ok", txn("[1]")));
    }
    steps.push(write("txn", "[[:r 0 nil]]", "ok"));

    for explain in [true, false] {
        let answer = check_as(ModelName::ListAppend, &steps, explain);
        assert_eq!(listed_lines(&answer), [1, 2 * steps.len() - 1], "{explain}");
    }
}

#[test]
fn a_lost_element_is_explained_without_the_other_elements() {
    let mut steps: Vec<_> = (1..=5).map(|element| write("add", element, "ok")).collect();
    steps.extend([read("read", "[1 2 3 4 5]"), ("contains", "1".into(), "ok", "false".into())]);
    assert_eq!(listed_lines(&check(ModelName::Set, &steps)), [1, 13]);
}

#[test]
fn a_part_of_a_conflict_is_listed_only_if_it_is_a_violation() {
    let mut steps = vec![write("add", 1, "ok"); 20];
    steps.push(read("read", 1));

    let answer = check_as(ModelName::Counter, &steps, false);
    assert_eq!(listed_lines(&answer), [41]);
    let hint = answer.hints.last().unwrap();
    assert!(hint.contains("up to 21 operations") && hint.contains("--explain"), "{hint}");
}

#[test]
fn a_value_that_depends_on_the_order_is_not_stated_as_certain() {
    let steps = [write("add", 1, "info"), write("add", 2, "ok"), read("read", 1)];
    let sentence = check(ModelName::Counter, &steps).violation.unwrap().sentence;
    assert!(sentence.ends_with(ONE_ORDER), "{sentence}");
}

#[test]
fn a_set_that_is_checked_by_element_is_not_described_as_a_whole() {
    let steps = [write("add", 1, "ok"), write("add", 2, "ok"), write("remove", 2, "ok")];
    let steps = [&steps[..], &[("contains", "2".to_owned(), "ok", "true".to_owned())]].concat();
    let sentence = check(ModelName::Set, &steps).violation.unwrap().sentence;
    assert_eq!(sentence, "contains 2: true, but the set did not contain 2 since line 5");
}

#[test]
fn the_effect_of_a_failed_write_names_that_write_and_suggests_no_initial_value() {
    let txn = |f, result| ("txn", format!("[[:{f} 1 nil]]"), "ok", format!("[[:{f} 1 {result}]]"));
    for (model, failed, observer) in [
        (ModelName::Register, write("write", 4, "fail"), read("read", 4)),
        (ModelName::CasRegister, write("cas", "[nil 4]", "fail"), write("cas", "[4 5]", "ok")),
        (ModelName::Kv, write("append", 4, "fail"), read("get", "[4]")),
        (ModelName::KvString, write("put", "\"a\"", "fail"), read("get", "\"a\"")),
        (ModelName::Counter, write("add", 4, "fail"), read("read", 4)),
        (ModelName::Set, write("add", 4, "fail"), read("read", "[4]")),
        (ModelName::Queue, write("enqueue", 4, "fail"), read("dequeue", 4)),
        (ModelName::Lock, write("acquire", "nil", "fail"), write("release", "nil", "ok")),
        (ModelName::ListAppend, write("txn", "[[:append 1 4]]", "fail"), txn("r", "[4]")),
        (ModelName::RwRegister, write("txn", "[[:w 1 4]]", "fail"), txn("r", "4")),
    ] {
        let FileAnswer { violation, hints, .. } = check(model, &[failed, observer]);
        let violation = violation.unwrap();

        assert!(hints[0].contains("(lines 1 and 2) is recorded as `fail`"), "{model}: {hints:?}");
        assert!(hints.iter().all(|hint| !hint.contains("--initial")), "{model}: {hints:?}");
        assert!(!violation.sentence.contains("no operation"), "{model}: {violation:?}");
        assert!(violation.operations[0].text.ends_with(", failed"), "{model}: {violation:?}");
    }
}

#[test]
fn an_unrelated_failure_keeps_the_hint_about_the_initial_value() {
    let hints = check(ModelName::Register, &[write("write", 3, "fail"), read("read", 4)]).hints;
    assert!(matches!(&hints[..], [hint] if hint.contains("--initial 4")), "{hints:?}");
}

#[test]
fn a_sum_at_the_limit_of_its_type_gets_a_verdict() {
    let max = i128::MAX;
    let transfer = write("transfer", "{:from 0, :to 1, :amount 5}", "ok");
    let balances = read("read", format!("{{0 {max}, 1 {max}}}"));

    for (model, steps) in [
        (ModelName::Counter, vec![write("add", -1, "ok"), read("read", max)]),
        (ModelName::Bank, vec![balances.clone(), transfer.clone(), balances.clone()]),
        (ModelName::Bank, vec![transfer, balances, read("read", "{0 1, 1 1}")]),
    ] {
        assert!(check(model, &steps).violation.is_some(), "{model}: {steps:?}");
    }
}
