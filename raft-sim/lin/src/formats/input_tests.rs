//! Tests that every part of a file is used or reported, and of the formats of other tools.

use super::*;
use crate::{Exhausted, Level, Verdict};

fn check_with(text: &str, options: &FileOptions, read: &ReadOptions) -> Result<FileAnswer, String> {
    check_file_as(text.as_bytes(), options, read, &mut || false, &mut || false)
        .map_err(|error| error.to_string())
}

fn check(text: &str) -> Result<FileAnswer, String> {
    check_with(text, &FileOptions::default(), &ReadOptions::default())
}

#[track_caller]
fn is_valid(text: &str) -> bool {
    matches!(check(text).unwrap().file.report.verdict, Verdict::Ok { .. })
}

#[track_caller]
fn assert_rejected(text: &str, expected: &str) {
    let error = check(text).unwrap_err();
    assert!(error.contains(expected), "{error}");
}

/// Returns the two lines of an operation, with the given fields in each.
fn operation(process: u64, f: &str, invoke: &str, ok: &str) -> String {
    let line = |kind: &str, fields: &str| {
        let comma = if fields.is_empty() { "" } else { "," };
        format!("{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\"{comma}{fields}}}\n")
    };
    line("invoke", invoke) + &line("ok", ok)
}

#[test]
fn a_field_that_may_hold_a_value_a_key_or_an_outcome_prevents_a_verdict() {
    let write = operation(0, "write", r#""value":1"#, r#""value":1"#);
    for (text, field) in [
        (operation(0, "write", r#""val":1"#, r#""val":1"#), "val"),
        (operation(0, "read", r#""value":null"#, r#""value":null,"result":5"#), "result"),
        (operation(0, "read", "", r#""value":1,"ret":5"#), "ret"),
        (operation(0, "read", "", r#""vlaue":5"#), "vlaue"),
        (operation(0, "read", "", r#""observed":5"#), "observed"),
        (operation(0, "cas", r#""value":[1,2]"#, r#""value":[1,2],"success":false"#), "success"),
        (operation(0, "read", r#""k":"x""#, "") + &operation(0, "read", r#""k":"y""#, ""), "k"),
        (operation(0, "read", r#""key":1"#, "") + &operation(0, "read", r#""kye":1"#, ""), "kye"),
        (operation(0, "read", r#""ts":"noon""#, ""), "ts"),
        (operation(0, "read", "", r#""k":"x""#) + &operation(0, "read", "", r#""k":"y""#), "k"),
        (operation(0, "write", r#""value":2"#, r#""error":"timeout""#), "error"),
        (operation(0, "read", "", r#""error":"timeout""#), "error"),
        (operation(0, "write", r#""value":2"#, r#""status":503"#), "status"),
        (operation(0, "write", r#""value":2,"expected":7"#, ""), "expected"),
        (operation(0, "read", "", r#""value":0,"found":false"#), "found"),
    ] {
        let text = write.clone() + &text;
        assert_rejected(&text, &format!("the field `{field}` is unknown"));

        let read = ReadOptions { ignored_fields: vec![field.into()], ..ReadOptions::default() };
        let ignoring = check_with(&text, &FileOptions::default(), &read);
        assert_eq!(ignoring.unwrap().unused.ignored, [format!("the field `{field}`")]);
    }

    assert_rejected(&operation(0, "write", "", ""), "neither has any other event");
    assert_rejected(&write.replace("type", "tpye"), "rename the field `tpye` to `type`");
}

#[test]
fn remarks_that_agree_with_the_result_leave_the_verdict() {
    for fields in [r#""error":"ErrNoKey""#, r#""status":404"#, r#""found":false"#] {
        assert!(is_valid(&operation(0, "read", "", fields)), "{fields}");
    }
    assert!(is_valid(&operation(0, "write", r#""value":1"#, r#""error":"<nil>","status":200"#)));
}

#[test]
fn a_field_that_divides_the_operations_is_also_tried_as_the_key() {
    let history = |field: &str, last: &str| {
        let [a, b] = ["a", "b"].map(|name| format!("{field}:\"{name}\""));
        operation(0, "write", &format!("{a},\"value\":1"), "")
            + &operation(0, "read", &a, r#""value":1"#)
            + &operation(1, "read", &b, &format!("\"value\":{last}"))
    };

    for field in [r#""account""#, r#""id""#, r#""key":"x","table""#] {
        assert_rejected(&history(field, "1"), "if it is a key, the history is a violation");
        assert_rejected(&history(field, "null"), "if it is a key, the history is valid");
        assert!(!is_valid(&history(field, "9")));
    }
    assert!(is_valid(&history(r#""replica""#, "1")));

    let two = operation(0, "write", r#""user":1,"value":1"#, "")
        + &operation(1, "read", r#""user":2"#, r#""value":1"#);
    assert_rejected(&two, "if it is a key");
    assert!(is_valid(&two.replace("user", "uuid")));

    // A value that never repeats is a request id.
    assert!(is_valid(&history(r#""trace""#, "1").replacen("\"a\"", "\"c\"", 1)));

    let read = ReadOptions { ignored_fields: vec!["account".into()], ..ReadOptions::default() };
    assert!(check_with(&history(r#""account""#, "1"), &FileOptions::default(), &read).is_ok());
}

#[test]
fn a_result_of_a_delete_that_may_be_wrong_prevents_a_pass() {
    let put = operation(0, "put", r#""value":5"#, "");
    let delete = |result: &str| operation(1, "delete", "", &format!("\"value\":{result}"));
    for result in ["true", "1", "5", "\"OK\""] {
        assert!(is_valid(&(put.clone() + &delete(result) + &delete("0"))), "{result}");
    }

    let unknown = operation(2, "delete", "", "").replace("\"ok\"", "\"info\"");
    let read =
        ReadOptions { ignored_fields: vec!["delete-result".into()], ..ReadOptions::default() };
    for text in [
        delete("true"),
        put.clone() + &delete("0"),
        put.clone() + &delete("6"),
        put.clone() + &delete("true") + &delete("true"),
        unknown + &put + &delete("true"),
    ] {
        assert_rejected(&text, "which the model cannot check");
        assert!(check_with(&text, &FileOptions::default(), &read).is_ok());
        assert!(!is_valid(&(text + &operation(3, "get", "", r#""value":9"#))));
    }
}

#[test]
fn times_that_decrease_during_an_operation_are_checked_too() {
    let history = |result: &str| {
        let write = operation(0, "write", r#""value":1,"time":1"#, r#""time":2"#);
        let read = operation(1, "read", r#""time":50"#, &format!("\"time\":60,\"value\":{result}"));
        write.replacen('\n', &format!("\n{read}"), 1)
    };
    assert_rejected(&history("null"), "the times decrease on line 4: if the lines are sorted");
    assert!(is_valid(&history("1")));
}

/// Returns a read by `process` of `result`, from the time `start` to the time `end`.
fn read_between(process: u64, result: &str, start: u64, end: u64) -> String {
    let ok = format!(r#""time":{end},"value":{result}"#);
    operation(process, "read", &format!(r#""time":{start}"#), &ok)
}

#[test]
fn a_clients_next_operation_overlaps_one_that_another_client_completes_at_that_time() {
    let write = operation(0, "write", r#""value":1,"time":1"#, r#""time":5"#);
    let reads = read_between(1, "null", 2, 5) + &read_between(1, "null", 5, 9);

    assert!(is_valid(&(reads.clone() + &write)));
    assert_rejected(&(write + &reads), "if the lines are sorted by time, the history is valid");
}

#[test]
fn a_clients_own_operations_keep_their_order_at_equal_times() {
    let write = operation(0, "write", r#""value":1,"time":1"#, r#""time":5"#);
    let history = write + &read_between(0, "null", 5, 9) + &read_between(1, "1", 2, 5);
    assert!(!is_valid(&history));
}

#[test]
fn a_violation_that_depends_on_a_tie_between_clients_is_no_verdict() {
    let history = operation(0, "write", r#""value":1,"time":1"#, r#""time":5"#)
        + &read_between(0, "1", 5, 9)
        + &read_between(1, "null", 2, 5)
        + &read_between(1, "null", 5, 9);

    assert_rejected(&history, "begin their next operation at the time of line 3");
    assert!(!is_valid(&(history + &read_between(1, "null", 10, 11))));
}

#[test]
fn no_outcome_of_a_whole_operation_is_dropped() {
    let put = |output| timed(0, r#"{"Op":"put","Value":1}"#, 1, output, 2);
    let delete = |output| timed(1, r#"{"Op":"delete"}"#, 3, output, 4);
    let absent = r#"{"Found":false}"#;
    let found = r#"{"Found":true}"#;

    for (text, expected) in [
        (put(r#"{"Ok":false}"#), "this unsuccessful operation"),
        (put(r#"{},"Status":"timeout""#), "`Status` is unknown"),
        (put(r#"{},"K":"a""#), "`K` is unknown"),
        (put("{}").replace("Return", "duration"), "no operation has a `Return`"),
        (put("{}") + &delete(absent), "a delete that returns false"),
        (put("{}") + &delete("0"), "a delete that returns false"),
        (delete(found), "which the model cannot check"),
    ] {
        assert_rejected(&text, expected);
    }

    assert!(is_valid(&(put("{}") + &delete(found))) && is_valid(&(put(absent) + &delete(absent))));
    let get = timed(1, r#"{"Op":"get"}"#, 3, r#"{"Ok":false,"Value":1}"#, 4);
    assert!(is_valid(&(put(r#"{"Ok":false}"#) + &get)));
}

#[test]
fn other_fields_are_reported() {
    let write = r#""value":1,"shard":7,"node":"n1""#;
    let read = r#""shard":7,"indx":3"#;
    let text = operation(0, "read", read, read) + &operation(0, "write", write, write);

    let unused = check(&text).unwrap().unused;
    assert_eq!(unused.ignored, ["the field `node`"]);
    let expected = [
        "line 1: the field `indx` is ignored, for example 3; did you mean `index`?",
        "line 1: the field `shard` is ignored, for example 7",
    ];
    assert_eq!(unused.warnings, expected);
}

#[test]
fn a_value_that_no_model_checks_is_rejected_or_reported() {
    let transfer = r#""value":{"from":0,"to":1,"amount":2}"#;
    for (text, expected) in [
        (operation(0, "delete", r#""value":"x""#, ""), "a delete takes no value"),
        (operation(0, "delete", "", r#""value":false"#), "a delete that returns false"),
        (operation(0, "transfer", transfer, r#""value":false"#), "a rejected transfer"),
        (operation(0, "cas", r#""value":{"old":1,"new":2,"key":3}"#, ""), "a cas takes only"),
        (operation(0, "read", "", r#""value":{"a":1,"a":2}"#), "the key \"a\" twice"),
        (operation(0, "read", "", "").replace('0', "\"nemesis\""), "the nemesis completes a read"),
    ] {
        assert_rejected(&text, expected);
    }

    let text = operation(0, "read", r#""key":1"#, "") + &operation(0, "read", "", "");
    assert!(check(&text).unwrap().unused.warnings[0].starts_with("line 3: unlike others"));
    let warnings = check(&operation(0, "read", r#""value":"x""#, "")).unwrap().unused.warnings;
    assert_eq!(warnings, ["line 2: the invocation of this read has a value, which is ignored"]);
}

#[test]
fn separate_logs_get_no_verdict_that_their_times_contradict() {
    for form in [
        r#""time":#"#,
        r#""time":1766000000.00000000#"#,
        r#""time":1.76600000000000000#e18"#,
        r#""timestamp":"2026-01-01T10:00:00.00000000#+02:00""#,
    ] {
        let at = |time: u8| form.replace('#', &time.to_string());
        let read = |process, from| operation(process, "read", &at(from), &at(from + 1));
        let write = operation(0, "write", &format!("\"value\":1,{}", at(3)), &at(4));
        // The read of nil is the last operation by its times, and it is stale.
        for text in [read(1, 7) + &write, read(0, 1) + &read(1, 7) + &write] {
            assert_rejected(&text, "if the lines are sorted by time, the history is a violation");
        }
        assert!(is_valid(&(read(1, 1) + &write)), "{form}");
    }

    let edn = "{:process 1 :type :invoke :f :read :time 1766000000.000000005}
               {:process 1 :type :ok :f :read :time 1766000000.000000006}
               {:process 0 :type :invoke :f :write :value 1 :time 1766000000.000000001}
               {:process 0 :type :ok :f :write :value 1 :time 1766000000.000000002}";
    assert_rejected(edn, "sorted by time");
    assert_rejected(&operation(0, "read", r#""time":"noon""#, ""), "cannot read the time");
    assert_rejected(&operation(0, "read", r#""time":1"#, r#""time":"10:00:00""#), "are dates");
}

#[test]
fn no_operation_in_a_log_is_skipped() {
    let line = |logger: &str, event: &str| {
        format!("2026-08-01 17:02:12,204{{GMT}}\tINFO\t[jepsen worker 0] {logger}: {event}\n")
    };
    let print = |event| line("jepsen.print", event);
    let start = line("jepsen.core", "Running test") + &print("0\t:invoke\t:read\tnil");

    assert_eq!(check(&start).unwrap().unused.ignored, ["1 other log line"]);
    assert!(!is_valid(&(start.clone() + &print("0\t:ok\t:read\t4"))));
    assert!(!is_valid("\x1b[1;32m0\t:invoke\t:read\tnil\x1b[0m\n0\t:ok\t:read\t4\x1b[0m"));
    assert!(!is_valid(&(print(":a\t:invoke\t:read\tnil") + &print(":a\t:ok\t:read\t4"))));

    assert_rejected(
        &(start.clone() + &line("other", "0\t:ok\t:read\t4")),
        "line 3: this line looks",
    );
    assert_rejected(&(start + &print("0")), "line 3: the type is missing");
    let text = "0\t:invoke\t:read\tnil\n:nemesis\t:info\t:kill\tnil\n0\t:okk\t:read\t4\n";
    assert_rejected(text, "line 3: unknown type");
}

fn timed(client: u64, input: &str, call: i64, output: &str, end: i64) -> String {
    format!(
        "{{\"ClientId\":{client},\"Input\":{input},\"Call\":{call},\"Output\":{output},\
         \"Return\":{end}}}\n"
    )
}

#[test]
fn whole_operations_are_ordered_by_their_closed_intervals() {
    let put = r#"{"Op":1,"Key":"a","Value":"x"}"#;
    let get = r#"{"Op":0,"Key":"a","Value":""}"#;
    let nothing = r#"{"Value":""}"#;
    let seen = r#"{"Value":"x"}"#;
    let history = |output, end, result, call| {
        timed(0, get, call, result, 40) + &timed(0, put, 10, output, end)
    };

    assert!(is_valid(&history(nothing, 20, seen, 30)));
    assert!(!is_valid(&history(nothing, 20, nothing, 21)));
    assert!(is_valid(&history(nothing, 20, nothing, 20)));
    for (output, end) in [(nothing, -1), (nothing, i64::MAX), (r#"{"Err":"timeout"}"#, 20)] {
        assert!(is_valid(&history(output, end, nothing, 30)), "{output} {end}");
        assert!(is_valid(&history(output, end, seen, 30)), "{output} {end}");
    }

    assert_rejected(&history(nothing, 5, seen, 30), "line 2: the operation returns before");
    assert_rejected(&timed(0, get, 1, seen, -1), "a result but no `Return`");
    assert_rejected(&history(r#"{"Value":"","Version":3}"#, 20, seen, 30), "`Version` is unknown");

    let cas = |ok| timed(0, r#"{"op":"cas","old":1,"new":2}"#, 1, ok, 2);
    assert!(is_valid(&cas(r#"{"ok":false}"#)) && !is_valid(&cas(r#"{"ok":true}"#)));
    assert_rejected(&(cas(r#"{"ok":true}"#) + &cas("{}")), "line 2: unlike others");

    for (field, misspelt) in [("Return", "Retrun"), ("Output", "Ouput")] {
        let text = timed(0, put, 1, r#"{"Ok":true}"#, 2).replace(field, misspelt);
        assert_rejected(&text, &format!("`{misspelt}` is unknown"));
    }
    assert_rejected(&timed(0, r#"{"Op":"put"}"#, 1, "{}", 2), "no field `value`");

    let flat = r#"{"client":0,"op":"write","value":1,"start":0.25,"end":0.5}
                  {"client":1,"op":"read","value":null,"start":0.75,"end":1}"#;
    assert!(!is_valid(flat) && is_valid(&flat.replace("null", "1")));
}

#[test]
fn an_error_for_an_absent_key_does_not_hide_a_lost_write() {
    let put = timed(0, r#"{"Op":"put","Value":1}"#, 3, "{}", 4);
    let get = |error: &str, call| {
        timed(1, r#"{"Op":"get"}"#, call, &format!("{{\"Err\":{error:?}}}"), call + 1)
    };

    for error in ["redis: nil", "NoSuchKey", "sql: no rows in result set", "key-does-not-exist"] {
        assert!(!is_valid(&(put.clone() + &get(error, 5))), "{error}");
        assert!(is_valid(&(put.clone() + &get(error, 1))), "{error}");
    }
    for error in ["get x: redis: nil", "key \"x\" not found", "rpc error: code = NotFound desc = x"]
    {
        let text = put.clone() + &get(error, 5);
        assert_rejected(&text, "may mean that the key was absent");
        assert!(is_valid(&text.replace("\"Call\":5", "\"type\":\"info\",\"Call\":5")), "{error}");
    }
    for error in ["timeout", "leader not found", "lookup n1: no such host"] {
        assert!(is_valid(&(put.clone() + &get(error, 5))), "{error}");
    }
}

#[test]
fn a_cas_without_a_success_flag_is_not_assumed_to_succeed() {
    let put = timed(0, r#"{"Op":"put","Value":1}"#, 1, "{}", 2);
    let cas = |output| timed(0, r#"{"Op":"cas","Old":1,"New":2}"#, 3, output, 4);
    let history =
        |output, result| put.clone() + &cas(output) + &timed(1, r#"{"Op":"get"}"#, 5, result, 6);

    for result in ["1", "2"] {
        assert_rejected(&history("{}", result), "line 2: this cas has no success flag");
    }
    assert!(!is_valid(&history("{}", "9")));

    let declared = r#"{},"type":"ok""#;
    assert!(is_valid(&history(declared, "2")) && !is_valid(&history(declared, "1")));
    for failure in [r#"{},"type":"fail""#, r#"{"Ok":false}"#] {
        let text = history("{}", "2") + &cas(failure);
        assert!(is_valid(&text), "{failure}");
        assert!(check(&text).unwrap().unused.warnings[0].contains("is read as successful"));
    }
}

#[test]
fn a_lock_operation_without_a_success_flag_is_not_assumed_to_succeed() {
    let acquire = |output, call| timed(0, r#"{"Op":"acquire","Value":7}"#, call, output, call + 1);
    let release = |output| timed(0, r#"{"Op":"release","Value":7}"#, 5, output, 6);
    let held = acquire(r#"{"Ok":true,"Value":7}"#, 1);

    assert_rejected(&acquire("{}", 1), "line 1: this acquire has no success flag");
    assert_rejected(&(held.clone() + &release("{}")), "line 2: this release has no success flag");
    for output in ["{}", r#"{"Value":7}"#] {
        assert_rejected(&(held.clone() + &acquire(output, 3)), "line 2: unlike others");
    }

    // Only a false flag shows that this file does not drop false flags.
    let history = |second| held.clone() + &acquire(second, 3) + &release("{}");
    assert_rejected(&history(r#"{},"type":"fail""#), "line 3: this release has no success flag");
    let text = history(r#"{"Ok":false}"#);
    assert!(is_valid(&text));
    assert!(check(&text).unwrap().unused.warnings[0].contains("is read as successful"));
}

#[test]
fn a_write_without_the_success_flag_of_other_writes_is_not_assumed_to_succeed() {
    let history = |first, second, result| {
        timed(0, r#"{"Op":"put","Value":1}"#, 1, first, 2)
            + &timed(0, r#"{"Op":"put","Value":2}"#, 3, second, 4)
            + &timed(1, r#"{"Op":"get"}"#, 5, result, 6)
    };
    let flag = r#"{"Ok":true}"#;

    for (first, second) in [(flag, "{}"), (flag, r#"{"Value":2}"#), ("true", "null")] {
        for result in ["1", "2"] {
            assert_rejected(&history(first, second, result), "line 2: unlike other writes");
        }
        assert!(!is_valid(&history(first, second, "9")));
    }
    for (first, second) in [("{}", "{}"), (flag, flag), (flag, r#"{},"type":"ok""#)] {
        assert!(is_valid(&history(first, second, "2")) && !is_valid(&history(first, second, "1")));
    }
    for input in [r#"{"Op":"get"}"#, r#"{"Op":"delete"}"#, r#"{"Op":"cas","Old":2,"New":3}"#] {
        assert!(is_valid(&(history("{}", "{}", "2") + &timed(0, input, 0, flag, 9))), "{input}");
    }
}

#[test]
fn a_read_without_a_result_may_have_returned_a_written_zero() {
    let put = |value, at| timed(0, &format!(r#"{{"Op":"put","Value":{value}}}"#), at, "{}", at + 1);
    let get = |output, at| timed(1, r#"{"Op":"get"}"#, at, output, at + 1);
    let delete = timed(0, r#"{"Op":"delete"}"#, 5, "{}", 6);

    let zero = put(0, 1) + &get("{}", 3);
    assert_rejected(&zero, "the read on line 2 has no result: if such reads returned a zero");
    assert_rejected(&(put(0, 1) + &delete + &get("{}", 7)), "the history is a violation");
    assert_rejected(&(zero.clone() + &delete + &get("{}", 7)), "for some choice of nil or a zero");

    // The interpretations agree.
    assert!(is_valid(&(get("{}", 1) + &put(0, 3))));
    assert!(is_valid(&(get("{}", 1) + &put(0, 1))));
    assert!(!is_valid(&(put(0, 1) + &put(1, 3) + &get("{}", 5))));

    // The read cannot have returned a zero.
    assert!(!is_valid(&(zero + &get("0", 5))));
    let other_key = put(0, 1).replace(r#""Op""#, r#""Key":"y","Op""#);
    assert!(is_valid(&(other_key + &get("{}", 3))));
    for output in ["null", r#"{"Value":null}"#, r#"{"Found":false}"#, r#"{"Err":"ErrNoKey"}"#] {
        assert!(!is_valid(&(put(0, 1) + &get(output, 3))), "{output}");
    }

    let events = |ok| operation(0, "write", r#""value":0"#, "") + &operation(1, "read", "", ok);
    assert_rejected(&events(""), "the read on line 4 has no result");
    assert!(!is_valid(&events(r#""value":null"#)) && !is_valid(&events(r#""found":false"#)));
}

/// Returns a history of one client without concurrency. Each step is the name of an operation, its
/// argument and its output.
fn consecutive(steps: &[(&str, &str, &str)]) -> String {
    let mut text = String::new();
    for (step, (f, value, output)) in (0..).zip(steps) {
        let input = format!(r#"{{"Op":"{f}","Value":{value}}}"#);
        text += &timed(0, &input, 2 * step + 1, output, 2 * step + 2);
    }
    text
}

const OMITTED_GET: (&str, &str, &str) = ("get", "null", "{}");

#[test]
fn a_history_that_no_omitted_result_explains_is_a_violation() {
    let overwritten = [("put", "0", "{}"), ("delete", "null", "{}"), ("put", "1", "{}")];
    let history = |reads| consecutive(&[&overwritten[..], &vec![OMITTED_GET; reads]].concat());
    assert!(!is_valid(&history(1)) && !is_valid(&history(4)));
    assert_rejected(&history(5), "if such reads may have returned any value");

    let enqueue = |value| ("enqueue", value, "{}");
    let dequeue = |output| ("dequeue", "null", output);
    let queue = ["0", "1", "2"].map(enqueue);
    assert!(!is_valid(&consecutive(&[queue, ["{}", "{}", "2"].map(dequeue)].concat())));
}

#[test]
fn an_omitted_result_may_be_any_of_the_written_zeros() {
    let writes = [("put", "0", "{}"), ("put", r#""""#, r#"{},"type":"fail""#)];
    for reads in [1, 5] {
        let text = consecutive(&[&writes[..], &vec![OMITTED_GET; reads]].concat());
        assert_rejected(&text, "the read on line 3 has no result");
    }
}

#[test]
fn an_omitted_result_does_not_depend_on_real_time_at_weaker_levels() {
    let put_zero = |at| timed(1, r#"{"Op":"put","Value":0}"#, at, "{}", at);
    let later_zero = consecutive(&[("put", "1", "{}"), OMITTED_GET]) + &put_zero(5);
    let mut histories = vec![later_zero];

    // The first reads return nil although the write of 0 has completed, and the last returns 0.
    for reads in [1, 5] {
        let steps = [vec![OMITTED_GET; reads], vec![("put", "1", "{}"), OMITTED_GET]].concat();
        histories.push(put_zero(0) + &consecutive(&steps));
    }

    for text in &histories {
        assert!(!is_valid(text), "{text}");
        for level in [Level::Sequential, Level::Session] {
            let options = FileOptions { level, ..FileOptions::default() };
            let error = check_with(text, &options, &ReadOptions::default()).unwrap_err();
            assert!(error.contains("has no result"), "{level:?}: {error}");
        }
    }

    let mut steps = vec![("enqueue", "0", "{}"), ("enqueue", "1", "{}"), ("dequeue", "null", "{}")];
    steps.push(("dequeue", "null", "1"));
    steps.extend([("dequeue", "null", "{}"); 4]);
    let options = FileOptions { level: Level::Sequential, ..FileOptions::default() };
    let error = check_with(&consecutive(&steps), &options, &ReadOptions::default()).unwrap_err();
    assert!(error.contains("line 3: this read has no result"), "{error}");
}

#[test]
fn a_success_flag_is_not_an_echo_of_a_boolean_argument() {
    let flag = r#"{"Ok":true}"#;
    assert!(is_valid(&consecutive(&[("acquire", "true", flag)])));
    assert!(!is_valid(&consecutive(&[("acquire", "true", flag); 2])));

    let history = |first, result| {
        consecutive(&[("put", "false", first), ("put", "true", "true"), ("get", "null", result)])
    };
    assert!(is_valid(&history("true", "true")) && !is_valid(&history("true", "false")));

    // This file has its flags in `Ok`, so the result of the second write may be an echo.
    assert_rejected(&history(flag, "false"), "line 2: unlike other writes");
}

#[test]
fn a_long_number_is_scanned_only_once() {
    // Scanning the long number for each read takes minutes.
    let long = format!("0.5{}", "0".repeat(1_000_000));
    let mut steps = vec![("put", &long[..], "{}")];
    steps.resize(5_000, ("get", "null", "0.5"));
    assert!(is_valid(&consecutive(&steps)));
}

#[test]
fn a_result_of_true_counts_as_a_success_flag() {
    let cas = |output| timed(0, r#"{"Op":"cas","Old":1,"New":2}"#, 1, output, 2);
    let text = cas("true") + &cas("null") + &cas(r#"null,"type":"fail""#);
    assert_rejected(&text, "line 2: unlike others");
}

#[test]
fn an_unclear_outcome_is_not_converted() {
    let text = timed(0, r#"{"Op":"cas","Old":1,"New":2}"#, 1, "{}", 2);
    let error = convert(text.as_bytes(), &FileOptions::default(), Format::Edn).unwrap_err();
    assert!(error.to_string().contains("this cas has no success flag"), "{error}");
}

#[test]
fn a_printed_nil_error_is_no_error() {
    for output in [r#"{"Err":"<nil>"}"#, r#"{"Err":"%!s(<nil>)"}"#] {
        let lost_write = timed(0, r#"{"Op":"put","Value":1}"#, 1, output, 2)
            + &timed(1, r#"{"Op":"get"}"#, 3, output, 4);
        assert!(!is_valid(&lost_write), "{output}");
        assert!(check(&lost_write).unwrap().unused.warnings.is_empty(), "{output}");
    }
}

#[test]
fn an_error_without_text_is_an_error() {
    let put = |output: &str| timed(0, r#"{"Op":"put","Value":1}"#, 1, output, 2);
    let get = |output: &str| timed(1, r#"{"Op":"get"}"#, 3, output, 4);

    for field in [r#""Err":{}"#, r#""Err":true"#] {
        let failed = format!("{{{field}}}");
        assert!(is_valid(&(put(&failed) + &get("null"))), "{field}");
        assert_rejected(&(put("{}") + &get(&failed)), "may mean that the key was absent");
        assert_rejected(&operation(0, "write", r#""value":1"#, field), "`Err` is unknown");
    }
}

#[test]
fn an_id_that_repeats_is_also_tried_as_the_key() {
    // The lines are not in the order of their times.
    let history = |[put, first, second]: [&str; 3], result| {
        timed(1, &format!(r#"{{"Op":"get"{second}}}"#), 5, result, 6)
            + &timed(0, &format!(r#"{{"Op":"put","Value":1{put}}}"#), 1, "{}", 2)
            + &timed(1, &format!(r#"{{"Op":"get"{first}}}"#), 3, "1", 4)
    };
    let [a, b, c] = [r#","Id":7"#, r#","Id":8"#, r#","Id":9"#];

    // `omitempty` drops the id 0.
    for ids in [[a, a, b], ["", "", b], [a, a, ""]] {
        assert_rejected(&history(ids, "1"), "`Id` is unknown: if it is a key, the history is a");
        assert_rejected(&history(ids, "null"), "if it is a key, the history is valid");
        assert!(!is_valid(&history(ids, "9")));
    }
    for ids in [[a, b, c], [a, a, a], [a, "", ""]] {
        assert!(is_valid(&history(ids, "1")), "{ids:?}");
    }

    let read = ReadOptions { ignored_fields: vec!["Id".into()], ..ReadOptions::default() };
    assert!(check_with(&history([a, a, b], "1"), &FileOptions::default(), &read).is_ok());
}

#[test]
fn different_numbers_that_are_the_same_float_prevent_a_verdict() {
    let json = |written: &str, read: &str| {
        timed(0, &format!(r#"{{"Op":"put","Value":{written}}}"#), 1, "{}", 2)
            + &timed(1, r#"{"Op":"get"}"#, 3, read, 4)
    };
    let log = |written: &str, read: &str| {
        format!("0\t:invoke\t:write\t{written}\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\t{read}\n")
    };

    let long = "0.10000000000000001";
    for history in [json, log] {
        for (written, read) in [("0.1", long), ("1", "1.00000000000000001"), ("0", "-1e-400")] {
            assert_rejected(&history(written, read), "are the same 64-bit float");
        }
        let shortest = "0.9478274870593494";
        assert_rejected(&history(shortest, "0.94782748705934938"), "are the same 64-bit float");
        assert!(is_valid(&history("63.507569754", "63.507569754000000000")));
        for (written, read) in [(long, long), ("1.5", "1.50"), ("0.001", "1.0E-3")] {
            assert!(is_valid(&history(written, read)), "{written} {read}");
        }
        assert!(!is_valid(&history("0.3", "0.30000000000000004")));
        assert!(!is_valid(&history("1", "\"1.00000000000000001\"")));
    }
    assert_rejected(&log("0.1M", "0.10000000000000001M"), "are the same 64-bit float");
}

#[test]
fn a_written_zero_under_an_unknown_name_is_not_read_as_nil() {
    let history = |output| {
        timed(0, r#"{"Op":"put","Value":0}"#, 1, "{}", 2)
            + &timed(1, r#"{"Op":"get"}"#, 3, output, 4)
    };
    assert_rejected(&history(r#"{"Data":0}"#), "line 2: the field `Data` is unknown");
    assert!(is_valid(&history(r#"{"Value":0,"Version":0}"#)));
    assert!(!is_valid(&history(r#"{"Data":0}"#).replace("\"Value\":0", "\"Value\":1")));

    let flat = r#"{"op":"write","value":0,"start":1,"end":2}
                  {"op":"read","data":0,"start":3,"end":4}"#;
    assert_rejected(flat, "line 2: the field `data` is unknown");
    assert_rejected(&flat.replace("data", "node"), "the read on line 2 has no result");
}

#[test]
fn etcd_requests_for_single_keys_are_checked_and_others_rejected() {
    let put = r#"{"Type":"txn","Range":null,"Txn":{"Conditions":null,"OperationsOnSuccess":[
        {"Type":"put-operation","Put":{"Key":"k","Value":{"Value":"1"},"LeaseID":0}}]}}"#;
    let put = timed(1, put, 1, r#"{"Txn":{"Results":[{}]},"Revision":2,"Error":""}"#, 2);
    let get = r#"{"Type":"range","Range":{"Start":"k","End":"","Limit":0,"Revision":0}}"#;
    let history = |found: &str| {
        put.clone() + &timed(2, get, 3, &format!(r#"{{"Range":{{"KVs":[{found}]}}}}"#), 4)
    };

    assert!(is_valid(&history(r#"{"Key":"k","Value":{"Value":"1","Hash":0}}"#)));
    assert!(!is_valid(&history("")));
    assert!(is_valid(&history("").replace(r#""Error":"""#, r#""Error":"deadline""#)));
    assert!(is_valid(&history("").replace(r#""Error":"""#, r#""Err":{}"#)));
    assert_rejected(&history("").replace(r#""End":"""#, r#""End":"z""#), "a range of keys");
    assert_rejected(&history("").replace(r#""LeaseID":0"#, r#""LeaseID":7"#), "with a lease");
}

#[test]
fn the_multi_register_of_knossos_is_read() {
    let text = "[{:process 0 :type :invoke :f :txn :value [[:write :x 1] [:read :y nil]]}
                 {:process 0 :type :ok :f :txn :value [[:write :x 1] [:read :y 0]]}]";
    assert!(!is_valid(text));

    let from = |initial: &str| {
        let read = ReadOptions { initial: Initial::parse(&[initial])?, ..ReadOptions::default() };
        check_with(text, &FileOptions::default(), &read).map(|answer| answer.violation.is_none())
    };
    assert_eq!(["0", "y=0", "{:y 0}", "x=0"].map(from), [true, true, true, false].map(Ok));
    assert!(from("z=0").unwrap_err().contains("no operation uses the key"));
}

#[test]
fn converted_edn_has_a_pair_in_every_event_and_a_new_process_after_info() {
    let text = operation(0, "put", r#""key":"a","value":1"#, "").replace("\"ok\"", "\"info\"")
        + &operation(0, "cas", r#""key":"a","value":{"old":2,"new":3}"#, r#""value":false"#);
    let edn = convert(text.as_bytes(), &FileOptions::default(), Format::Edn).unwrap();
    expect_test::expect![[r#"
        {:process 0, :type :invoke, :f :write, :value #clojure.lang.MapEntry["a" 1], :index 0}
        {:process 0, :type :info, :f :write, :value #clojure.lang.MapEntry["a" 1], :index 1}
        {:process 1, :type :invoke, :f :cas, :value #clojure.lang.MapEntry["a" [2 3]], :index 2}
        {:process 1, :type :fail, :f :cas, :value #clojure.lang.MapEntry["a" [2 3]], :swapped false, :index 3}
    "#]]
    .assert_eq(&edn);
}

#[test]
fn reading_is_within_the_limits_in_every_format() {
    let budget = Budget { memory_bytes: 2 << 20, ..Budget::default() };
    let small = FileOptions { budget, ..FileOptions::default() };
    let limit = |exhausted| Err(HistoryError::Limit { exhausted });

    for line in [
        r#"{"process":0,"type":"invoke","f":"write","value":[@0]}"#,
        r#"{"i":0,"t":0,"client":0,"op":0,"type":"invoke","f":"write","arg":[@0]}"#,
        "{:process 0 :type :invoke :f :write :value [@0]}",
        "0\t:invoke\t:write\t[@0]",
        "INFO jepsen.util - 0\t:invoke\t:write\t[@0]",
    ] {
        let huge = line.replace('@', &"0,".repeat(50_000));
        assert_eq!(check_file(huge.as_bytes(), &small, &mut || false), limit(Exhausted::Memory));
        let stopped = check_file(huge.as_bytes(), &FileOptions::default(), &mut || true);
        assert_eq!(stopped, limit(Exhausted::Stopped), "{line}");
    }

    let many = operation(0, "read", "", "").repeat(3_000);
    assert_eq!(check_file(many.as_bytes(), &small, &mut || false), limit(Exhausted::Memory));
}

/// The time limit is not polled within an event, so quadratic work would take minutes here.
#[test]
fn an_event_with_very_many_fields_is_read() {
    let fields: Vec<String> = (0..30_000).map(|at| format!("\"f{at}\":1.5")).collect();
    let unused = check(&operation(0, "read", &fields.join(","), "")).unwrap().unused;
    assert_eq!(unused.ignored, ["29990 more unknown fields"]);
}

#[test]
fn messages_quote_only_the_start_of_a_huge_value() {
    let huge = format!("\"{}\"", "é".repeat(40_000));
    let key = format!("\"key\":{huge}");
    let value = format!("\"value\":{huge}");

    for text in [
        operation(0, "write", "\"value\":1", &value),
        operation(0, "cas", &value, ""),
        operation(0, "read", "\"key\":1", &key),
        operation(0, huge.trim_matches('"'), "", ""),
        operation(0, "read", "", &format!("{huge}:1")),
        operation(0, "read", &key, &value),
    ] {
        let printed = format!("{:?}", check(&text));
        assert!(printed.chars().count() < 4_000, "{}", printed.len());
    }
}
