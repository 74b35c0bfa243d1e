//! Tests that small violations are found after many operations with unknown outcomes.

use core::fmt::Write;

use crate::{Budget, FileOptions, ModelName, Verdict, check_file, generate::Dice};

/// A history without concurrency, except that operations with an unknown outcome stay pending.
#[derive(Clone, Default)]
struct Script {
    text: String,
    timeouts: u64,
}

impl Script {
    fn add(&mut self, process: u64, f: &str, argument: &str, end: &str, result: &str) {
        for (kind, value) in [("invoke", argument), (end, result)] {
            let fields = format!(":process {process} :type :{kind} :f :{f} :value {value}");
            writeln!(self.text, "{{{fields}}}").unwrap();
        }
    }

    fn write(&mut self, f: &str, value: impl ToString) {
        self.add(0, f, &value.to_string(), "ok", &value.to_string());
    }

    fn read(&mut self, f: &str, value: impl ToString) {
        self.add(0, f, "nil", "ok", &value.to_string());
    }

    fn timeout(&mut self, f: &str, value: impl ToString) {
        self.timeouts += 1;
        self.add(self.timeouts, f, &value.to_string(), "info", "nil");
    }

    /// Asserts that the history is refuted within a small part of the default budget.
    #[track_caller]
    fn assert_refuted(&self, model: ModelName) {
        let budget = Budget { configurations: 60_000, ..Budget::default() };
        let options = FileOptions { model: Some(model), budget, ..FileOptions::default() };
        let report = check_file(self.text.as_bytes(), &options, &mut || false).unwrap().report;
        assert!(matches!(report.verdict, Verdict::Illegal(_)), "{model}: {:?}", report.verdict);
        assert!(report.configurations >= 4_096, "{model}: the search did not stall");
    }
}

/// Returns operations on a register with five values. About one write in five times out.
fn register(operations: usize) -> Script {
    let mut script = Script::default();
    let mut dice = Dice::new(1);
    let mut current = 0;
    script.write("write", current);

    for _ in 0..operations {
        let new = dice.below(5);
        let (f, value) = match dice.below(3) {
            0 => {
                script.read("read", current);
                continue;
            }
            1 => ("write", new.to_string()),
            _ => ("cas", format!("[{current} {new}]")),
        };

        if dice.one_in(5) {
            script.timeout(f, value);
            current = if dice.one_in(2) { new } else { current };
        } else {
            script.write(f, value);
            current = new;
        }
    }
    script
}

#[test]
fn a_stale_read_of_a_register_is_found_at_the_end_and_in_the_middle() {
    let mut script = register(500);
    script.write("write", 100);
    script.write("write", 101);
    script.read("read", 100);
    script.assert_refuted(ModelName::CasRegister);

    script.text += &register(100).text;
    script.assert_refuted(ModelName::CasRegister);
}

#[test]
fn a_write_with_an_unknown_outcome_takes_effect_only_once() {
    let mut script = register(500);
    script.timeout("write", 100);
    script.read("read", 100);
    script.write("write", 101);
    script.read("read", 100);
    script.assert_refuted(ModelName::CasRegister);
}

#[test]
fn a_counter_does_not_lose_an_addition() {
    let mut script = Script::default();
    let mut sum = 0;
    for by in 1..60 {
        script.timeout("add", by);
        sum += by * (by % 2);
        script.read("read", sum);
    }

    script.write("add", 5);
    script.read("read", sum);
    script.assert_refuted(ModelName::Counter);
}

#[test]
fn a_bank_keeps_its_total_and_its_transfers() {
    let mut script = Script::default();
    script.read("read", "[5000 5000 10]");
    for amount in 1..40 {
        script.timeout(
            "transfer",
            format!("{{:from {} :to {} :amount {amount}}}", amount % 2, 1 - amount % 2),
        );
    }
    let mut lost = script.clone();

    script.read("read", "[5000 4999 10]");
    script.assert_refuted(ModelName::Bank);

    lost.write("transfer", "{:from 2 :to 0 :amount 3}");
    lost.read("read", "[5000 5000 10]");
    lost.assert_refuted(ModelName::Bank);
}

#[test]
fn a_set_does_not_lose_an_element() {
    let mut script = Script::default();
    for element in 1..40 {
        script.timeout("add", element);
        script.timeout("remove", element);
    }

    script.write("add", 100);
    script.read("read", "[]");
    script.assert_refuted(ModelName::Set);
}

#[test]
fn a_queue_keeps_its_order() {
    let mut script = Script::default();
    for value in 1..30 {
        script.timeout("enqueue", value);
        script.timeout("dequeue", "nil");
    }

    script.write("enqueue", 100);
    script.write("enqueue", 101);
    script.read("dequeue", 101);
    script.read("dequeue", 100);
    script.assert_refuted(ModelName::Queue);
}

#[test]
fn a_stale_transaction_is_found() {
    let mut script = Script::default();
    let mut dice = Dice::new(2);
    for _ in 0..200 {
        let key = dice.below(4);
        let other = dice.below(4);
        let value = dice.below(4);
        let txn = format!("[[:w {key} {value}] [:w {other} {value}]]");
        if dice.one_in(4) {
            script.timeout("txn", txn);
        } else {
            script.write("txn", txn);
        }
        script.write("txn", format!("[[:r {key} {value}]]"));
    }

    for txn in ["[[:w 0 100]]", "[[:w 0 101]]", "[[:r 0 100]]"] {
        script.write("txn", txn);
    }
    script.assert_refuted(ModelName::RwRegister);
}
