//! Tests that the sentences and hints about a violation are true of the file.

use core::fmt::Write;

use super::{FileAnswer, FileOptions, ModelName, ReadOptions, check_file_as, describe::ONE_ORDER};
use crate::generate::Dice;

/// An operation that overlaps no other: its name, its argument, the type of its completion and the
/// value in that completion.
type Step<'a> = (&'a str, String, &'a str, String);

/// Checks the history of `steps`, in which step `n` is invoked on line `2 n + 1`.
fn check(model: ModelName, steps: &[Step<'_>]) -> FileAnswer {
    let key =
        if matches!(model, ModelName::Kv | ModelName::KvString) { ":key \"k\", " } else { "" };
    let mut text = String::new();
    for (f, argument, kind, value) in steps {
        for (kind, value) in [("invoke", argument), (kind, value)] {
            writeln!(text, "{{:process 0, :type :{kind}, :f :{f}, {key}:value {value}}}").unwrap();
        }
    }

    let options = FileOptions { model: Some(model), explain: true, ..FileOptions::default() };
    let read = ReadOptions { keyed: Some(false), ..ReadOptions::default() };
    check_file_as(text.as_bytes(), &options, &read, &mut || false, &mut || false).unwrap()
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
