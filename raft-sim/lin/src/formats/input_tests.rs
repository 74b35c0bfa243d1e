//! Tests that every part of a file is used or reported, and of the formats of other tools.

use super::*;
use crate::{Exhausted, Verdict};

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

#[track_caller]
fn is_valid_with(text: &str, read: &ReadOptions) -> bool {
    check_with(text, &FileOptions::default(), read).unwrap().violation.is_none()
}

fn ignoring(name: &str) -> ReadOptions {
    ReadOptions { ignored_fields: vec![name.into()], ..ReadOptions::default() }
}

fn keyed(is_keyed: bool) -> ReadOptions {
    ReadOptions { keyed: Some(is_keyed), ..ReadOptions::default() }
}

fn assuming(assumption: Assumption) -> ReadOptions {
    ReadOptions { assumptions: vec![assumption], ..ReadOptions::default() }
}

fn converted(text: &str, to: Format) -> Result<String, HistoryError> {
    let read = ReadOptions::default();
    let (text, _) = convert(text.as_bytes(), &FileOptions::default(), &read, to, &mut || false)?;
    Ok(text)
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
        (operation(0, "write", r#""value":null,"val":1"#, r#""val":1"#), "val"),
        (operation(0, "read", r#""value":null"#, r#""value":null,"result":5"#), "result"),
        (operation(0, "read", "", r#""vlaue":5"#), "vlaue"),
        (operation(0, "read", "", r#""observed":5"#), "observed"),
        (operation(0, "cas", r#""value":[1,2]"#, r#""value":[1,2],"success":false"#), "success"),
        (operation(0, "read", r#""k":"x""#, "") + &operation(0, "read", r#""k":"y""#, ""), "k"),
        (operation(0, "read", r#""key":1"#, "") + &operation(0, "read", r#""kye":1"#, ""), "kye"),
        (operation(0, "read", "", r#""k":"x""#) + &operation(0, "read", "", r#""k":"y""#), "k"),
        (operation(0, "write", r#""value":2"#, r#""error":"timeout""#), "error"),
        (operation(0, "read", "", r#""error":"timeout""#), "error"),
        (operation(0, "write", r#""value":2"#, r#""status":503"#), "status"),
        (operation(0, "write", r#""value":2,"expected":7"#, ""), "expected"),
        (operation(0, "read", "", r#""value":0,"found":false"#), "found"),
    ] {
        let text = write.clone() + &text;
        assert_rejected(&text, &format!("the field `{field}` is unknown"));

        let answer = check_with(&text, &FileOptions::default(), &ignoring(field));
        assert_eq!(answer.unwrap().unused.ignored, [format!("the field `{field}`")]);
    }

    assert_rejected(&write.replace("type", "tpye"), "the event has no `type`");
}

#[test]
fn remarks_that_agree_with_the_result_leave_the_verdict() {
    for fields in [r#""error":"ErrNoKey""#, r#""status":404"#, r#""found":false"#] {
        assert!(is_valid(&operation(0, "read", "", fields)), "{fields}");
    }
    assert!(is_valid(&operation(0, "write", r#""value":1"#, r#""error":"<nil>","status":200"#)));
}

#[test]
fn a_field_that_varies_and_repeats_like_a_key_prevents_a_verdict() {
    let history = |name: &str, values: [u8; 3]| {
        let [a, b, c] = values.map(|value| format!("\"{name}\":{value}"));
        let events = operation(0, "write", &format!("{a},\"value\":1"), &a)
            + &operation(0, "read", &b, r#""value":1"#)
            + &operation(1, "read", &c, r#""value":1"#);
        let whole = timed(0, &format!(r#"{{"Op":"put","Value":1,{a}}}"#), 1, "{}", 2)
            + &timed(0, &format!(r#"{{"Op":"get",{b}}}"#), 3, "1", 4)
            + &timed(1, &format!(r#"{{"Op":"get",{c}}}"#), 5, "1", 6);
        [events, whole]
    };

    for name in ["account", "Id"] {
        for text in [[7, 7, 8], [0, 0, 8]].map(|values| history(name, values)).concat() {
            assert_rejected(&text, &format!("pass --ignore-field {name}"));
            assert!(is_valid_with(&text, &ignoring(name)));
        }
        // A constant and a request id divide nothing.
        for text in [[7, 7, 7], [0, 1, 2]].map(|values| history(name, values)).concat() {
            assert!(is_valid(&text), "{text}");
        }
    }
    for remark in ["replica", "node_id", "LatencyMs"] {
        assert!(history(remark, [7, 7, 8]).iter().all(|text| is_valid(text)), "{remark}");
    }

    let two = operation(0, "write", r#""user":1,"value":1"#, "")
        + &operation(1, "read", r#""user":2"#, r#""value":1"#);
    assert_rejected(&two, "`user` is unknown");
}

#[test]
fn a_result_of_a_delete_prevents_a_verdict() {
    let history = |result: &str| {
        operation(0, "put", r#""value":5"#, "")
            + &operation(1, "delete", "", &format!("\"value\":{result}"))
    };
    assert!(is_valid(&history("null")) && is_valid(&history("\"OK\"")));

    let read = ignoring("delete-result");
    for text in ["true", "false", "0", "5"].map(history) {
        assert_rejected(&text, "pass --ignore-field delete-result");
        assert!(is_valid_with(&text, &read));
        assert!(!is_valid_with(&(text + &operation(3, "get", "", r#""value":5"#)), &read));
    }
}

#[test]
fn a_write_of_nil_cannot_complete_with_a_value() {
    let text = operation(0, "write", r#""value":null"#, r#""value":3"#);
    assert_rejected(&text, "line 2: the response contains 3");
}

/// Returns consecutive `events` of one client, such as `("ok", "read", "1")`, as EDN and as a
/// `history.txt`.
fn edn_and_txt(events: &[(&str, &str, &str)]) -> [String; 2] {
    let mut texts = [String::new(), String::new()];
    for (kind, f, value) in events {
        texts[0] += &format!("{{:process 0 :type :{kind} :f :{f} :value {value}}}\n");
        texts[1] += &format!("0\t:{kind}\t:{f}\t{value}\n");
    }
    texts
}

#[test]
fn a_write_of_nil_cannot_time_out_with_a_value() {
    let history = |call, end| edn_and_txt(&[("invoke", "write", call), ("info", "write", end)]);
    for text in history("nil", "3") {
        assert_rejected(&text, "line 2: this write was invoked with nil, but may have written 3");
    }
    for text in [history("nil", "nil"), history("nil", ":timed-out"), history("3", "3")].concat() {
        assert!(is_valid(&text), "{text}");
    }
    for text in history("[0 nil]", "[0 3]") {
        let error = check_with(&text, &FileOptions::default(), &keyed(true)).unwrap_err();
        assert!(error.contains("may have written 3"), "{error}");
    }
    assert!(history("[0 nil]", "[0 nil]").iter().all(|text| is_valid_with(text, &keyed(true))));
}

#[test]
fn an_absent_key_is_an_empty_object() {
    for (write, value, read, result) in [
        ("write", "1", "read", "1"),
        ("add", "1", "read", "[1]"),
        ("append", "1", "get", "[1]"),
        ("append", r#""a""#, "get", r#""a""#),
        ("enqueue", "1", "dequeue", "1"),
    ] {
        let write = operation(0, write, &format!(r#""key":"k","value":{value}"#), "");
        let read = |result| operation(0, read, r#""key":"k""#, &format!(r#""value":{result}"#));
        assert!(is_valid(&(read("null") + &write + &read(result))), "{write}");
        assert!(!is_valid(&(write.clone() + &read("null") + &read(result))), "{write}");
    }

    let get = |result| operation(0, "get", r#""key":"k""#, &format!(r#""value":{result}"#));
    let append = operation(0, "append", r#""key":"k","value":"a""#, "");
    assert!(is_valid(&(get("null") + &get(r#""""#) + &append)));

    let lost_empty_text = r#"{:process 0 :type :invoke :f :put :key "k" :value ""}
                             {:process 0 :type :ok :f :put :key "k" :value ""}
                             {:process 0 :type :invoke :f :get :key "k" :value nil}
                             {:process 0 :type :ok :f :get :key "k" :value nil}"#;
    assert!(!is_valid(lost_empty_text));
}

#[test]
fn a_counter_that_is_absent_counts_as_0() {
    let history = |sum: &str| {
        operation(0, "read", "", r#""value":null"#)
            + &operation(0, "add", r#""value":2"#, "")
            + &operation(0, "read", "", &format!("\"value\":{sum}"))
    };
    assert!(is_valid(&history("2")) && !is_valid(&history("4")));
    assert!(!is_valid(&(history("2") + &operation(0, "read", "", r#""value":null"#))));
}

#[test]
fn values_that_may_be_pairs_need_proof_or_a_flag() {
    let history = |calls: &[&str]| {
        let event = |(client, call)| format!("{{:process {client} :type :invoke :f {call}}}\n");
        calls.iter().enumerate().map(event).collect::<String>()
    };
    let write = ":write :value [0 3]";

    for proof in [":read :value [0 nil]", ":cas :value [0 [3 4]]", ":cas :value [0 3 4]"] {
        let edn = converted(&history(&[write, proof]), Format::Edn).unwrap();
        assert!(edn.contains("MapEntry[0 3]"), "{edn}");
    }
    for other in [":write :value [0 1 2]", ":write :value 3"] {
        let edn = converted(&history(&[write, other]), Format::Edn).unwrap();
        assert!(!edn.contains("MapEntry"), "{edn}");
    }
    for other in [":read :value nil", ":write :value [1 nil]", ":cas :value [[0 1] [0 2]]"] {
        assert_rejected(&history(&[write, other]), "pass --keyed if they have keys, or --whole");
    }

    let whole = keyed(false);
    let text = history(&[write]);
    convert(text.as_bytes(), &FileOptions::default(), &whole, Format::Json, &mut || false).unwrap();

    assert_rejected(
        &history(&[":read :value [0 nil]", ":write :value 3"]),
        "line 2: this value is not a [key value] pair, but [0 nil] on line 1 is",
    );
}

#[test]
fn a_read_that_is_invoked_with_nil_does_not_show_that_values_are_plain() {
    for (write, read, result) in [("write", "read", "[7,1]"), ("enqueue", "dequeue", "[8,2]")] {
        let writes = ["[7,1]", "[8,2]"].map(|pair| [("invoke", write, pair), ("ok", write, pair)]);
        let events = [writes[0], writes[1], [("invoke", read, "nil"), ("ok", read, result)]];
        let steps = [(write, "[7,1]", "{}"), (write, "[8,2]", "{}"), (read, "null", result)];

        for text in edn_and_txt(&events.concat()).into_iter().chain([consecutive(&steps)]) {
            assert_rejected(&text, "pass --keyed if they have keys, or --whole");
            assert!(is_valid_with(&text, &keyed(true)), "{text}");
            assert!(!is_valid_with(&text, &keyed(false)), "{text}");
        }
    }

    let history = |result| consecutive(&[("write", "[7,1]", "{}"), ("read", "null", result)]);
    assert!(!is_valid_with(&history("[7,2]"), &keyed(true)));
    assert!(is_valid_with(&history(r#"{"Err":"timeout"}"#), &keyed(true)));
    assert!(!is_valid(&history("[7,1,2]")));
}

#[test]
fn a_keyed_operation_needs_exactly_one_key() {
    let write = operation(0, "write", r#""value":[7,1]"#, "");
    for (other, expected) in [
        (operation(0, "read", "", r#""value":null"#), "line 3: neither this invocation nor"),
        (operation(0, "write", r#""key":8,"value":[7,2]"#, ""), "line 3: [7 2] is not a [key"),
    ] {
        let text = write.clone() + &other;
        let error = check_with(&text, &FileOptions::default(), &keyed(true)).unwrap_err();
        assert!(error.contains(expected) && error.contains("pass --whole"), "{error}");
    }
}

#[test]
fn times_that_decrease_during_an_operation_are_checked_too() {
    let history = |result: &str| {
        let write = operation(0, "write", r#""value":1,"time":1"#, r#""time":2"#);
        let read = operation(1, "read", r#""time":50"#, &format!("\"time\":60,\"value\":{result}"));
        write.replacen('\n', &format!("\n{read}"), 1)
    };
    assert_rejected(&history("null"), "line 4: the times decrease");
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
    assert_rejected(&(write + &reads), "valid only in the order of the times");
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
    assert!(!is_valid_with(&history, &ignoring("time")));
}

#[test]
fn no_outcome_of_a_whole_operation_is_dropped() {
    let put = |output| timed(0, r#"{"Op":"put","Value":1}"#, 1, output, 2);
    let delete = |output| timed(1, r#"{"Op":"delete"}"#, 3, output, 4);
    let absent = r#"{"Found":false}"#;
    let found = r#"{"Found":true}"#;

    for (text, expected) in [
        (put(r#"{"Ok":false}"#), "this unsuccessful operation"),
        (put(r#"{},"Status":"timeout""#) + &delete("{}"), "`Status` is unknown"),
        (put(r#"{},"K":"a""#) + &delete("{}"), "`K` is unknown"),
        (put("{}").replace("Return", "duration"), "no operation has a `Return`"),
        (put("{}") + &delete(absent), "this delete returns false"),
        (put("{}") + &delete("0"), "this delete returns 0"),
        (put(absent) + &delete(found), "this delete returns true"),
    ] {
        assert_rejected(&text, expected);
    }

    assert!(is_valid(&(put(absent) + &delete(absent))));

    // Only the cas uses the flag of this shared struct.
    let get = timed(1, r#"{"Op":"get"}"#, 3, r#"{"Ok":false,"Value":1}"#, 4);
    let cas = timed(1, r#"{"Op":"cas","Old":1,"New":2}"#, 5, r#"{"Ok":true,"Value":0}"#, 6);
    let shared = put(r#"{"Ok":false}"#) + &get;
    assert!(is_valid_with(&shared, &ignoring("Ok")) && is_valid(&(shared + &cas)));
}

#[test]
fn other_fields_are_reported() {
    let text = operation(0, "read", r#""shard":7"#, r#""shard":7,"version":0"#)
        + &operation(0, "write", r#""value":1,"shard":7,"node":"n1""#, r#""version":1"#)
        + &operation(0, "read", r#""shard":7"#, r#""value":1,"version":1"#);

    let ignored = check(&text).unwrap().unused.ignored;
    assert_eq!(ignored, ["node", "shard", "version"].map(|name| format!("the field `{name}`")));
}

#[test]
fn a_value_that_no_model_checks_is_rejected_or_reported() {
    let transfer = r#""value":{"from":0,"to":1,"amount":2}"#;
    for (text, expected) in [
        (operation(0, "delete", r#""value":"x""#, ""), "a delete takes no value"),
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
            assert_rejected(&text, "valid only in the order of the lines");
        }
        assert!(is_valid(&(read(1, 1) + &write)), "{form}");
    }

    let edn = "{:process 1 :type :invoke :f :read :time 1766000000.000000005}
               {:process 1 :type :ok :f :read :time 1766000000.000000006}
               {:process 0 :type :invoke :f :write :value 1 :time 1766000000.000000001}
               {:process 0 :type :ok :f :write :value 1 :time 1766000000.000000002}";
    assert_rejected(edn, "sort them by time");
    assert_rejected(&operation(0, "read", r#""time":"noon""#, ""), "cannot read the time");
    assert_rejected(
        &operation(0, "read", r#""time":1"#, r#""time":"2026-01-01 10:00:00""#),
        "are dates",
    );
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

    for (field, misspelt) in [("Return", "Retrun"), ("Output", "Ouput")] {
        let changed = timed(0, put, 3, r#"{"Ok":true}"#, 4).replace(field, misspelt);
        let text = timed(0, put, 1, "{}", 2) + &changed;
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
    for error in [
        "get x: redis: nil",
        "key \"x\" not found",
        "E42",
        "key \"leader\" not found",
        "leader not found",
        "connection-7 does not exist",
        "GET /timeout: 404",
        "get leader: redis: nil",
    ] {
        let text = put.clone() + &get(error, 5);
        assert_rejected(&text, "pass --assume read-error-is-absent");
        assert!(!is_valid_with(&text, &assuming(Assumption::ReadErrorIsAbsent)), "{error}");
        assert!(is_valid_with(&text, &assuming(Assumption::ReadErrorIsUnknown)), "{error}");
        assert!(is_valid(&text.replace("\"Call\":5", "\"type\":\"info\",\"Call\":5")), "{error}");
    }
    for error in ["timeout", "no leader", "context deadline exceeded", ":4040: connection refused"]
    {
        assert!(is_valid(&(put.clone() + &get(error, 5))), "{error}");
    }
}

#[test]
fn a_word_of_the_key_does_not_classify_an_error() {
    let get = |error: &str| {
        timed(1, r#"{"Op":"get","Key":"leader"}"#, 1, &format!("{{\"Err\":{error:?}}}"), 2)
    };
    assert_rejected(&get("no value for leader"), "pass --assume read-error-is-absent");
    assert!(is_valid(&get("get leader: timeout")));
}

#[test]
fn an_error_for_an_absent_set_does_not_hide_a_lost_element() {
    let add = ("add", "1", "{}");
    let contains = |output| ("contains", "1", output);
    let absent = contains(r#"{"Err":"not found"}"#);

    assert!(is_valid(&consecutive(&[absent, add])) && !is_valid(&consecutive(&[add, absent])));
    assert!(is_valid(&consecutive(&[add, contains(r#"{"Err":"timeout"}"#)])));
    assert_rejected(&consecutive(&[add, contains(r#"{"Err":"E42"}"#)]), "read-error-is-absent");
}

#[test]
fn a_cas_without_a_success_flag_is_not_assumed_to_succeed() {
    let put = timed(0, r#"{"Op":"put","Value":1}"#, 1, "{}", 2);
    let cas = |output| timed(0, r#"{"Op":"cas","Old":1,"New":2}"#, 3, output, 4);
    let history =
        |output, result| put.clone() + &cas(output) + &timed(1, r#"{"Op":"get"}"#, 5, result, 6);

    for (result, has_swapped) in [("1", false), ("2", true)] {
        let text = history("{}", result);
        assert_rejected(&text, "line 2: this cas has no success flag");
        assert_eq!(is_valid_with(&text, &assuming(Assumption::MissingOkIsTrue)), has_swapped);

        let other = text.replace(r#""Old":1"#, r#""Old":5"#);
        assert_eq!(is_valid_with(&other, &assuming(Assumption::MissingOkIsFalse)), !has_swapped);
    }
    for output in [r#"{},"type":"ok""#, "true", r#"{"Value":true}"#] {
        assert!(is_valid(&history(output, "2")) && !is_valid(&history(output, "1")), "{output}");
    }

    let mut both = assuming(Assumption::MissingOkIsFalse);
    both.assumptions.push(Assumption::MissingOkIsTrue);
    let error = check_with(&put, &FileOptions::default(), &both).unwrap_err();
    assert!(error.contains("contradicts"), "{error}");
}

#[test]
fn a_lock_operation_without_a_success_flag_is_not_assumed_to_succeed() {
    let held = ("acquire", "7", r#"{"Ok":true,"Value":7}"#);
    for output in ["{}", r#"{"Value":7}"#] {
        let text = consecutive(&[held, ("release", "7", output)]);
        assert_rejected(&text, "line 2: this release has no success flag");
        assert!(is_valid_with(&text, &assuming(Assumption::MissingOkIsTrue)));
    }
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
        let text = history(first, second, "1");
        assert_rejected(&text, "line 2: this put has no success flag");
        assert!(!is_valid_with(&text, &assuming(Assumption::MissingOkIsTrue)));
        assert!(is_valid_with(&text, &assuming(Assumption::MissingOkIsFalse)));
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

    let zero = put(0, 1) + &get("{}", 3);
    assert_rejected(&zero, "line 2: this read has no result, so it may have returned nil or 0");
    assert!(!is_valid_with(&zero, &assuming(Assumption::MissingValueIsNil)));

    // The read cannot have returned a zero.
    assert!(!is_valid(&(zero + &get("0", 5))));
    assert!(is_valid(&(get("{}", 1) + &put(1, 3))));
    for output in ["null", r#"{"Value":null}"#, r#"{"Found":false}"#, r#"{"Err":"ErrNoKey"}"#] {
        assert!(!is_valid(&(put(0, 1) + &get(output, 3))), "{output}");
    }

    let events = |ok| operation(0, "write", r#""value":0"#, "") + &operation(1, "read", "", ok);
    assert_rejected(&events(""), "line 4: this read has no result");
    assert!(!is_valid(&events(r#""value":null"#)) && !is_valid(&events(r#""found":false"#)));
}

#[test]
fn a_write_without_a_value_writes_nil_only_on_request() {
    let text = operation(0, "write", r#""value":1"#, "")
        + &operation(0, "write", "", "")
        + &operation(0, "read", "", "");
    assert_rejected(&text, "line 3: this write has no field `value`");
    assert!(is_valid_with(&text, &assuming(Assumption::MissingValueIsNil)));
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

#[test]
fn a_success_flag_is_not_an_echo_of_a_boolean_argument() {
    let flag = r#"{"Ok":true}"#;
    assert!(is_valid(&consecutive(&[("acquire", "true", flag)])));
    assert!(!is_valid(&consecutive(&[("acquire", "true", flag); 2])));

    let history = |first, result| {
        consecutive(&[("put", "false", first), ("put", "true", "true"), ("get", "null", result)])
    };
    assert!(is_valid(&history("true", "true")) && !is_valid(&history("true", "false")));

    let echo = consecutive(&[("put", "false", flag), ("put", "true", r#"{"Value":true}"#)]);
    assert_rejected(&echo, "line 2: this put has no success flag");
}

#[test]
fn an_unclear_outcome_is_not_converted() {
    let text = timed(0, r#"{"Op":"cas","Old":1,"New":2}"#, 1, "{}", 2);
    let error = converted(&text, Format::Edn).unwrap_err();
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
fn a_number_that_a_float_would_round_prevents_a_verdict() {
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
            assert_rejected(&history(written, read), "cannot be compared exactly");
        }
        let shortest = "0.9478274870593494";
        assert_rejected(&history(shortest, "0.94782748705934938"), "cannot be compared exactly");
        assert!(is_valid(&history("63.507569754", "63.507569754000000000")));
        for (written, read) in [(shortest, shortest), ("1.5", "1.50"), ("0.001", "1.0E-3")] {
            assert!(is_valid(&history(written, read)), "{written} {read}");
        }
        assert!(!is_valid(&history("0.3", "0.30000000000000004")));
        assert!(!is_valid(&history("1", "\"1.00000000000000001\"")));
    }
    assert_rejected(&log("0.1M", "0.10000000000000001M"), "cannot be compared exactly");
}

#[test]
fn a_written_zero_under_an_unknown_name_is_not_read_as_nil() {
    let history = |output| {
        timed(0, r#"{"Op":"put","Value":0}"#, 1, "{}", 2)
            + &timed(1, r#"{"Op":"get"}"#, 3, output, 4)
    };
    assert_rejected(&history(r#"{"Data":0}"#), "line 2: this read has no result");
    assert!(is_valid(&history(r#"{"Value":0,"Version":0}"#)));
    assert!(!is_valid(&history(r#"{"Data":0}"#).replace("\"Value\":0", "\"Value\":1")));

    let flat = r#"{"op":"write","value":0,"start":1,"end":2}
                  {"op":"read","data":0,"start":3,"end":4}"#;
    assert_rejected(flat, "line 2: this read has no result");
    assert_rejected(&flat.replace("0", "5"), "line 2: the field `data` is unknown");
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
    let edn = converted(&text, Format::Edn).unwrap();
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

/// The time limit is not polled within an event, so quadratic work must be bounded.
#[test]
fn an_event_has_a_limited_number_of_fields() {
    let history = |count| {
        let fields: Vec<String> = (0..count).map(|at| format!("\"f{at}\":1.5")).collect();
        operation(0, "read", &fields.join(","), "")
    };
    assert_eq!(check(&history(100)).unwrap().unused.ignored[10], "90 more unknown fields");
    assert_rejected(&history(30_000), "more than 1000 fields");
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
