//! Runs `check` on every sample history in `testdata/lin/files`.
//!
//! The expected output contains each command, its exit code and its messages. Review changes to it
//! as carefully as code.

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::Stdio,
};

use expect_test::expect;
use flate2::{Compression, write::GzEncoder};

use crate::cli_run::{CommandOutput, program, run};

fn samples_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/lin/files")
}

fn samples() -> Vec<String> {
    let entries = fs::read_dir(samples_dir()).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.retain(|name| !name.starts_with("expected"));
    names.sort();
    names
}

/// Returns the command's output with the timings removed.
fn without_timings(ran: &CommandOutput) -> String {
    let lines = ran.out.lines().chain(ran.err.lines()).map(|line| {
        let (start, end) = line.rsplit_once(", ").unwrap_or((line, ""));
        if end.ends_with(" ms)") { format!("{start})\n") } else { format!("{line}\n") }
    });
    lines.collect()
}

/// Runs `check` with `args`, and returns the command, its exit code and its output as text.
fn transcript_of(args: &str) -> String {
    let ran = run(&samples_dir(), &format!("check {args}"));
    format!("check {args}\n---- {}\n{}\n", ran.code.unwrap(), without_timings(&ran))
}

#[test]
fn every_sample_gets_its_verdict_and_its_message() {
    let mut transcript = String::new();
    for name in samples() {
        transcript += &transcript_of(&name);
    }

    for args in [
        "keyed_lists_that_may_be_values.edn --keyed",
        "keyed_lists_that_may_be_values.edn --whole",
        "nobody_knows_what_was_added.edn --model counter",
        "register_that_began_with_0.edn --initial 0",
        "registers_that_began_differently.jsonl --initial a=old",
        "counter_that_began_at_100.edn --initial 100",
        "bank_is_overdrawn.edn --model bank-overdrawn",
        "stale_read_of_a_key.jsonl --explain",
        "keyed_locks.edn --explain",
    ] {
        transcript += &transcript_of(args);
    }

    expect![[r#"
        check answers_repeat_what_was_asked.edn
        ---- 0
        answers_repeat_what_was_asked.edn: linearizable, verified by sorting (2 operations, 0 with unknown outcome, model set)

        check array_of_json_dump.json
        ---- 0
        array_of_json_dump.json: linearizable, verified by sorting (2 operations, 0 with unknown outcome, model cas-register)

        check array_of_own_lines.json
        ---- 0
        array_of_own_lines.json: linearizable, verified by sorting (1 operation, 0 with unknown outcome, model kv)

        check array_pretty_printed.json
        ---- 1
        array_pretty_printed.json: NOT LINEARIZABLE: read "b", but no operation wrote that value (2 operations, 0 with unknown outcome, model cas-register)
          array_pretty_printed.json:14: client 0: read "b" (completed on line 19)

        check bank_is_overdrawn.edn
        ---- 1
        bank_is_overdrawn.edn: NOT LINEARIZABLE: read {7 -2, 8 12}, but account 7 had a negative balance since line 1 (2 operations, 0 with unknown outcome, model bank)
          bank_is_overdrawn.edn:1: client 0: transfer 5 from 7 to 8 (completed on line 2)
          bank_is_overdrawn.edn:3: client 1: read {7 -2, 8 12} (completed on line 4) <- cannot be ordered
          hint: line 4: an account has a negative balance; if overdrafts are allowed, pass --model bank-overdrawn

        check bank_loses_money.json
        ---- 1
        bank_loses_money.json: NOT LINEARIZABLE: read {0 30, 1 50} (total 80), but the balances were {0 30, 1 70} (total 100) since line 3 (3 operations, 0 with unknown outcome, model bank)
          bank_loses_money.json:3: client 0: transfer 20 from 0 to 1 (completed on line 4)
          bank_loses_money.json:5: client 1: read {0 30, 1 50} (completed on line 6) <- cannot be ordered

        check client_goes_on_after_a_timeout.jsonl
        ---- 0
        client_goes_on_after_a_timeout.jsonl: linearizable, verified by sorting (2 operations, 1 with unknown outcome, model cas-register)
          ignored: the field `error`

        check clients_have_names.jsonl
        ---- 1
        clients_have_names.jsonl: NOT LINEARIZABLE: key "fruit": get nothing after "fig" was written (2 operations, 0 with unknown outcome, model cas-register)
          clients_have_names.jsonl:1: client "alice": put "fig" (completed on line 2)
          clients_have_names.jsonl:3: client "bob": get nothing (completed on line 4) <- cannot be ordered

        check counter_that_began_at_100.edn
        ---- 1
        counter_that_began_at_100.edn: NOT LINEARIZABLE: read 102, but the counter was 2 since line 1 (2 operations, 0 with unknown outcome, model counter)
          counter_that_began_at_100.edn:1: client 0: add 2 (completed on line 2)
          counter_that_began_at_100.edn:3: client 0: read 102 (completed on line 4) <- cannot be ordered
          hint: no operation wrote 100; if that is the initial value, pass --initial 100

        check discarded_by_the_reader.edn
        ---- 1
        discarded_by_the_reader.edn: NOT LINEARIZABLE: read 9, but no operation wrote that value (2 operations, 0 with unknown outcome, model cas-register)
          discarded_by_the_reader.edn:5: client 1: read 9 (completed on line 6)

        check elle_writes_no_name.edn
        ---- 1
        elle_writes_no_name.edn: NOT LINEARIZABLE: read nothing of key 9, append 2 to key 9, but key 9 contained [1] since line 1 (2 operations, 0 with unknown outcome, model list-append)
          elle_writes_no_name.edn:1: the client: append 1 to key 9 (completed on line 2)
          elle_writes_no_name.edn:3: the client: read nothing of key 9, append 2 to key 9 (completed on line 4) <- cannot be ordered

        check entries_are_capitalised.jsonl
        ---- 0
        entries_are_capitalised.jsonl: linearizable, verified by sorting (2 operations, 0 with unknown outcome, model cas-register)

        check history.txt
        ---- 0
        history.txt: linearizable, verified by sorting (2 operations, 1 with unknown outcome, model cas-register)
          ignored: 1 nemesis event, 1 other line

        check jepsen_2018.log
        ---- 1
        jepsen_2018.log: NOT LINEARIZABLE: read 1, but no operation wrote that value (1 operation, 0 with unknown outcome, model cas-register)
          jepsen_2018.log:2: client 3: read 1 (completed on line 3)
          hint: no operation wrote 1; if that is the initial value, pass --initial 1
          ignored: 1 other log line

        check jepsen_2022.log
        ---- 0
        jepsen_2022.log: linearizable, verified by sorting (1 operation, 0 with unknown outcome, model cas-register)
          ignored: 2 other log lines

        check keyed_lists_that_may_be_values.edn
        ---- 2
        raft-sim: `keyed_lists_that_may_be_values.edn`: the values could be [key value] pairs or plain lists; pass --keyed if they have keys, or --whole if they do not

        check keyed_locks.edn
        ---- 1
        keyed_locks.edn: NOT LINEARIZABLE: key "b": acquire, but the lock was held since line 3 (3 operations, 0 with unknown outcome, model lock)
          keyed_locks.edn:3: client 1: acquire (completed on line 4)
          keyed_locks.edn:5: client 2: acquire (completed on line 6) <- cannot be ordered

        check keyed_swaps_of_three.edn
        ---- 0
        keyed_swaps_of_three.edn: linearizable, verified by search (2 operations, 0 with unknown outcome, model cas-register)

        check keyed_transactions.json
        ---- 0
        keyed_transactions.json: linearizable, verified by sorting (2 operations, 0 with unknown outcome, model list-append)

        check keys_number_and_text.jsonl
        ---- 0
        keys_number_and_text.jsonl: linearizable, verified by sorting (2 operations, 0 with unknown outcome, model cas-register)
          hint: line 3: the keys "12" and 12 count as different keys; if they are the same key, write them the same way

        check lists_under_names.jsonl
        ---- 1
        lists_under_names.jsonl: NOT LINEARIZABLE: key "log": get returned ["y" "x"], but the value was ["x" "y"] since line 3 (3 operations, 0 with unknown outcome, model kv)
          lists_under_names.jsonl:1: client 0: append "x" (completed on line 2)
          lists_under_names.jsonl:3: client 1: append "y" (completed on line 4)
          lists_under_names.jsonl:5: client 0: get returned ["y" "x"] (completed on line 6) <- cannot be ordered

        check logs_joined_behind_each_other.jsonl
        ---- 2
        raft-sim: `logs_joined_behind_each_other.jsonl`: line 5: the times decrease, and the history is valid only in the order of the times; sort the lines by time, with invocations before other clients' completions of the same time, or pass --ignore-field time if the order of the lines is correct

        check long_fork.edn
        ---- 1
        long_fork.edn: NOT LINEARIZABLE: read 1 of key 2, read nothing of key 1, but key 1 contained 1 and key 2 contained 1 since line 2 in one valid order of the earlier operations (4 operations, 0 with unknown outcome, model rw-register)
          long_fork.edn:1: client 0: write 1 to key 1 (completed on line 7)
          long_fork.edn:2: client 1: write 1 to key 2 (completed on line 8)
          long_fork.edn:3: client 2: read 1 of key 1, read nothing of key 2 (completed on line 5)
          long_fork.edn:4: client 3: read 1 of key 2, read nothing of key 1 (completed on line 6) <- cannot be ordered

        check long_texts.edn
        ---- 1
        long_texts.edn: NOT LINEARIZABLE: key "log": get returned …"the page even more; second; first; ", but the value was …"the page even more; first; second; " since line 7 (5 operations, 0 with unknown outcome, model kv-string)
          long_texts.edn:1: client 0: append "a rather long line that nobody would want to read twice; " (completed on line 2)
          long_texts.edn:3: client 0: append "and another one, which is there to fill the page even more; " (completed on line 4)
          long_texts.edn:5: client 0: append "first; " (completed on line 6)
          long_texts.edn:7: client 0: append "second; " (completed on line 8)
          long_texts.edn:9: client 1: get returned "a rather long line that nobody would want to read twice; and another one, which is there to fill the page even more; se… (completed on line 10) <- cannot be ordered

        check nobody_knows_what_was_added.edn
        ---- 2
        raft-sim: `nobody_knows_what_was_added.edn`: add fits both a counter and a set, and no read shows which is meant; pass --model counter if a read returns the sum, or --model set if it returns all elements

        check nothing_took_effect.edn
        ---- 0
        nothing_took_effect.edn: linearizable: 2 operations, none of which took effect (0 operations, 0 with unknown outcome, model cas-register)
          ignored: the field `error`

        check python_prints_dictionaries.txt
        ---- 2
        raft-sim: `python_prints_dictionaries.txt`: line 1: expected a key in double quotes, found "'process': 0, 'type'"; write the file with a JSON encoder, such as Python's json.dumps

        check question_of_a_read_holds_its_answer.edn
        ---- 0
        question_of_a_read_holds_its_answer.edn: linearizable, verified by sorting (2 operations, 0 with unknown outcome, model cas-register)

        check reads_show_all_writes.edn
        ---- 2
        raft-sim: `reads_show_all_writes.edn`: line 6: this read returns several values that were written separately, so the object is not a register. If it is a set, name its operations add and read. To check that newer values never appear without older ones, use elle-cli with its model `comments` or `sequential`

        check records_in_a_vector.edn
        ---- 1
        records_in_a_vector.edn: NOT LINEARIZABLE: dequeue 2, but no operation added that value (2 operations, 0 with unknown outcome, model queue)
          records_in_a_vector.edn:3: client 2: dequeue 2 (completed on line 4)
          hint: the model `queue` requires first-in, first-out order
          ignored: the field `error`

        check register_that_began_with_0.edn
        ---- 1
        register_that_began_with_0.edn: NOT LINEARIZABLE: cas from 0 to 4, but no other operation wrote 0 (2 operations, 0 with unknown outcome, model cas-register)
          register_that_began_with_0.edn:1: client 0: cas from 0 to 4 (completed on line 3)
          hint: no operation wrote 0; if that is the initial value, pass --initial 0

        check registers_that_began_differently.jsonl
        ---- 1
        registers_that_began_differently.jsonl: NOT LINEARIZABLE: key "a": read "old", but no operation wrote that value (2 operations, 0 with unknown outcome, model cas-register)
          registers_that_began_differently.jsonl:1: client 0: read "old" (completed on line 2)
          hint: no operation wrote "old"; if that is the initial value, pass --initial 'a="old"'

        check stale_read_of_a_key.jsonl
        ---- 1
        stale_read_of_a_key.jsonl: NOT LINEARIZABLE: key "pet": read "cat" after "dog" was written (4 operations, 0 with unknown outcome, model cas-register)
          stale_read_of_a_key.jsonl:1: client 0: write "cat" (completed on line 2)
          stale_read_of_a_key.jsonl:5: client 0: write "dog" (completed on line 6)
          stale_read_of_a_key.jsonl:7: client 1: read "cat" (completed on line 8) <- cannot be ordered

        check text_keys_of_a_store.jsonl
        ---- 0
        text_keys_of_a_store.jsonl: linearizable, verified by sorting (2 operations, 0 with unknown outcome, model cas-register)

        check text_was_read_and_a_number_written.jsonl
        ---- 1
        text_was_read_and_a_number_written.jsonl: NOT LINEARIZABLE: key "n": read "30", but no operation wrote that value (2 operations, 0 with unknown outcome, model cas-register)
          text_was_read_and_a_number_written.jsonl:3: client 0: read "30" (completed on line 4)
          hint: the read returned the text "30", but the write had the number 30; use the same type in both

        check times_of_threads_cross.edn
        ---- 0
        times_of_threads_cross.edn: linearizable, verified by sorting (2 operations, 0 with unknown outcome, model cas-register)
        raft-sim: warning: `times_of_threads_cross.edn`: line 2: the times decrease, so the lines may not be in the order of real time

        check times_with_a_fraction.json
        ---- 0
        times_with_a_fraction.json: linearizable, verified by sorting (1 operation, 0 with unknown outcome, model cas-register)

        check transactions_on_registers.edn
        ---- 1
        transactions_on_registers.edn: NOT LINEARIZABLE: read 1 of key :x, read nothing of key :y, but key :x contained 1 and key :y contained 1 since line 1 (2 operations, 0 with unknown outcome, model rw-register)
          transactions_on_registers.edn:1: client 0: write 1 to key :x, write 1 to key :y (completed on line 2)
          transactions_on_registers.edn:3: client 1: read 1 of key :x, read nothing of key :y (completed on line 4) <- cannot be ordered

        check keyed_lists_that_may_be_values.edn --keyed
        ---- 0
        keyed_lists_that_may_be_values.edn: linearizable, verified by sorting (3 operations, 0 with unknown outcome, model cas-register)

        check keyed_lists_that_may_be_values.edn --whole
        ---- 1
        keyed_lists_that_may_be_values.edn: NOT LINEARIZABLE: read [:a 1] after [:b 2] was written (3 operations, 0 with unknown outcome, model cas-register)
          keyed_lists_that_may_be_values.edn:1: client 0: write [:a 1] (completed on line 2)
          keyed_lists_that_may_be_values.edn:3: client 0: write [:b 2] (completed on line 4)
          keyed_lists_that_may_be_values.edn:5: client 1: read [:a 1] (completed on line 6) <- cannot be ordered

        check nobody_knows_what_was_added.edn --model counter
        ---- 0
        nobody_knows_what_was_added.edn: linearizable, verified by search (1 operation, 0 with unknown outcome, model counter)

        check register_that_began_with_0.edn --initial 0
        ---- 0
        register_that_began_with_0.edn: linearizable, verified by search (2 operations, 0 with unknown outcome, model cas-register)

        check registers_that_began_differently.jsonl --initial a=old
        ---- 0
        registers_that_began_differently.jsonl: linearizable, verified by sorting (2 operations, 0 with unknown outcome, model cas-register)

        check counter_that_began_at_100.edn --initial 100
        ---- 0
        counter_that_began_at_100.edn: linearizable, verified by search (2 operations, 0 with unknown outcome, model counter)

        check bank_is_overdrawn.edn --model bank-overdrawn
        ---- 0
        bank_is_overdrawn.edn: linearizable, verified by search (2 operations, 0 with unknown outcome, model bank-overdrawn)

        check stale_read_of_a_key.jsonl --explain
        ---- 1
        stale_read_of_a_key.jsonl: NOT LINEARIZABLE: key "pet": read "cat" after "dog" was written (4 operations, 0 with unknown outcome, model cas-register)
          3 operations show the violation (a minimal conflict and the writes that explain its values):
            line      1 |------|                                  client 0: write "cat"
            line      5                |-------|                  client 0: write "dog"
            line      7                                |-------|  client 1: read "cat"
          longest valid order: line 1, line 5
          as the next operation, line 7 is impossible: the value was "dog"

        check keyed_locks.edn --explain
        ---- 1
        keyed_locks.edn: NOT LINEARIZABLE: key "b": acquire, but the lock was held since line 3 (3 operations, 0 with unknown outcome, model lock)
          2 operations show the violation (a minimal conflict and the writes that explain its values):
            line      3 |------------|                            client 1: acquire
            line      5                           |------------|  client 2: acquire
          longest valid order: line 3
          as the next operation, line 5 is impossible: the lock was held

    "#]].assert_eq(&transcript);
}

/// Returns the output of `check` when it reads `content` from stdin.
fn check_stdin(content: &[u8]) -> String {
    let mut child = program(&samples_dir())
        .args(["check", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(content).unwrap();
    without_timings(&CommandOutput::of(&child.wait_with_output().unwrap()))
}

#[test]
fn encodings_line_ends_and_packing_change_nothing() {
    assert_encodings_change_nothing(samples().into_iter().step_by(8));
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn encodings_line_ends_and_packing_change_nothing_in_any_sample() {
    assert_encodings_change_nothing(samples());
}

fn assert_encodings_change_nothing(names: impl IntoIterator<Item = String>) {
    for name in names {
        let text = fs::read_to_string(samples_dir().join(&name)).unwrap();
        let clean = check_stdin(text.as_bytes());
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(text.as_bytes()).unwrap();

        for (how, content) in [
            ("a byte-order mark", format!("\u{feff}{text}").into_bytes()),
            ("UTF-16", [&b"\xff\xfe"[..], &little].concat()),
            ("Windows line ends", text.replace('\n', "\r\n").into_bytes()),
            ("old Macintosh line ends", text.replace('\n', "\r").into_bytes()),
            ("no line end at the end", text.trim_end().as_bytes().to_vec()),
            ("blank lines at the end", format!("{text}\n \n").into_bytes()),
            ("gzip", packed.finish().unwrap()),
        ] {
            assert_eq!(check_stdin(&content), clean, "{name} with {how}");
        }
    }
}

#[test]
fn a_directory_is_searched_for_histories() {
    let root = tempfile::tempdir().unwrap();
    let stale = fs::read_to_string(samples_dir().join("keyed_locks.edn")).unwrap();
    let good = fs::read_to_string(samples_dir().join("keyed_swaps_of_three.edn")).unwrap();
    for (path, text) in [
        ("store/locks/20240101T0000/history.edn", &stale),
        ("store/locks/20240101T0000/jepsen.log", &"nothing of interest".to_owned()),
        ("store/locks/20240101T0000/results.edn", &"{:valid? false}".to_owned()),
        ("store/locks/20240101T0000/independent/a/history.edn", &"{".to_owned()),
        ("store/locks/20240101T0000/n1/db.log", &"started".to_owned()),
        ("store/swaps/20240102T0000/history.edn", &String::new()),
        ("store/swaps/20240102T0000/history.txt", &"0\t:invoke\t:read\tnil\n".to_owned()),
        ("mine/one.edn", &good),
        ("mine/results.edn", &"{:valid? true}".to_owned()),
        ("mine/notes.md", &"none".to_owned()),
    ] {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    let ran = run(root.path(), "check store");
    assert_eq!(ran.code, Some(1), "{ran:?}");
    assert!(
        ran.out.contains("2 files: 1 linearizable, 1 with a violation, 0 unknown, 0 unreadable"),
        "{ran:?}"
    );

    let ran = run(root.path(), "check mine");
    assert!(ran.code == Some(0) && ran.out.starts_with("mine/one.edn: linearizable"), "{ran:?}");
    assert!(ran.err.contains("skipped `mine/notes.md`: not a history"), "{ran:?}");

    fs::create_dir(root.path().join("empty")).unwrap();
    let ran = run(root.path(), "check empty");
    assert!(ran.code == Some(4) && ran.err.contains("no history files in `empty`"), "{ran:?}");
}

#[test]
fn every_file_of_a_directory_is_checked_or_named() {
    let root = tempfile::tempdir().unwrap();
    let stale = fs::read_to_string(samples_dir().join("stale_read_of_a_key.jsonl")).unwrap();
    let good = fs::read_to_string(samples_dir().join("text_keys_of_a_store.jsonl")).unwrap();
    let operation = |f: &str, value: &str, call: u64| {
        let end = call + 1;
        format!(
            "{{\"Input\":{{\"f\":\"{f}\",\"value\":{value}}},\"Call\":{call},\"Return\":{end}}}\n"
        )
    };
    for (path, text) in [
        ("run/history.jsonl", good),
        ("run/second.jsonl", stale.clone()),
        ("run/test.out", stale.clone()),
        ("run/deeper/history.jsonl", stale),
        ("run/trace.jsonl", "{\"t\":1}".to_owned()),
        // The history of each client is linearizable by itself.
        ("run/etcd/client-1/operations.json", operation("write", "1", 1)),
        ("run/etcd/client-2/operations.json", operation("read", "null", 3)),
    ] {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    let ran = run(root.path(), "check run");
    assert!(ran.out.contains("5 files: 1 linearizable, 4 with a violation"), "{ran:?}");
    assert!(ran.err.contains("skipped `run/trace.jsonl`: not a history"), "{ran:?}");
}
