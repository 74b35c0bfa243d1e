//! Tests of history files: accepted input, the errors for rejected input, and recorded histories
//! with known verdicts.
//!
//! Rejecting bad input matters as much as accepting good input.

use std::{fs, io::Write, path::Path};

use flate2::{Compression, write::GzEncoder};

use super::*;
use crate::{Exhausted, Verdict, Witness, jsonl, reference};

fn check_text(text: &str) -> Result<FileReport, HistoryError> {
    check_file(text.as_bytes(), &FileOptions::default(), &mut || false)
}

#[test]
fn recorded_histories_get_their_known_verdicts() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/recorded");
    let expected = fs::read_to_string(directory.join("expected.tsv")).unwrap();
    let mut checked = 0;

    for line in expected.lines().skip(1) {
        let fields: Vec<&str> = line.split('\t').collect();
        let [path, model_name, expected_verdict, ..] = fields[..] else {
            panic!("expected.tsv has a line with fewer than three columns: {line}")
        };
        let content = fs::read(directory.join(path)).unwrap();
        let options = FileOptions { explain: true, ..FileOptions::default() };
        let report = check_file(&content, &options, &mut || false).unwrap();

        let illegal = expected_verdict == "not-linearizable";
        assert_eq!(report.explanation.is_some(), illegal, "{path}");
        if model_name == "cas-register" {
            assert_eq!(report.format, Format::JepsenLog, "{path}");
            assert_eq!(report.model, ModelName::CasRegister, "{path}");
        } else {
            assert_eq!(report.format, Format::Porcupine, "{path}");
            assert_eq!(report.model, ModelName::KvString, "{path}");
        }

        let verdict = match report.report.verdict {
            Verdict::Ok { .. } => "linearizable",
            Verdict::Illegal(_) => "not-linearizable",
            Verdict::Unknown { .. } => "unknown",
        };
        assert_eq!(verdict, expected_verdict, "{path}");
        checked += 1;
    }
    assert_eq!(checked, 84);
}

#[test]
fn an_empty_recorded_log_is_rejected() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/recorded");
    let empty = fs::read(directory.join("jepsen-etcd/etcd_095.log")).unwrap();
    let options = FileOptions { format: Some(Format::JepsenLog), ..FileOptions::default() };
    assert_eq!(check_file(&empty, &options, &mut || false), Err(HistoryError::Empty));
}

#[test]
fn jsonl_round_trips() {
    let mut dice = crate::generate::Dice::new(7);
    for run in 0..100 {
        let mut history = reference::random_kv(&mut dice, 12, run % 4);
        for operation in &mut history {
            operation.index = (!dice.one_in(3)).then(|| dice.below(100));
        }

        let text = jsonl::write(&history).unwrap();
        let back = read_jsonl(&text).unwrap();

        // The first round trip renumbers the times, and a second one changes nothing.
        assert_eq!(back.len(), history.len());
        for (old, new) in history.iter().zip(&back) {
            assert_eq!((old.op, old.client, &old.call), (new.op, new.client, &new.call));
            assert_eq!((&old.reply, old.index), (&new.reply, new.index));
        }
        assert_eq!(read_jsonl(&jsonl::write(&back).unwrap()).unwrap(), back);
        assert_eq!(
            check_text(&text).unwrap().report.verdict,
            crate::check(&back, &Budget::default()).unwrap().verdict
        );
    }
}

const INVOKE: &str = r#"{"i":0,"t":5,"client":1,"op":1,"type":"invoke","f":"put","key":0,"arg":3}"#;

fn error_for(lines: &[&str]) -> String {
    check_text(&lines.join("\n")).unwrap_err().to_string()
}

#[test]
fn bad_jsonl_lines_are_named_with_line_and_reason() {
    let second = |line: &str| error_for(&[INVOKE, line]);
    let cases = [
        (
            second(r#"{"i":1,"t":6,"client":1,"op":2,"type":"invoke","f":"get","key":0}"#),
            "line 2: client 1 invokes an operation while its operation from line 1 is still \
             pending; add an ok, fail or info event for that operation, or give each concurrent \
             caller its own client id",
        ),
        (
            second(r#"{"i":1,"t":6,"client":2,"op":2,"type":"ok","f":"get","key":0}"#),
            "line 2: client 2 receives a response but has no pending operation; add an event of \
             type invoke before this line",
        ),
        (
            second(r#"{"i":1,"t":4,"client":1,"op":1,"type":"ok","f":"put"}"#),
            "line 2: time goes backwards, from 5 to 4; sort the events by time",
        ),
        (
            second(r#"{"i":1,"t":6,"client":2,"op":2,"type":"invoke","f":"putt","key":0}"#),
            "no model supports all of the operations put, putt; correct their names, or pass \
             --model with one of: kv, register, cas-register, kv-string, counter, set, queue, \
             lock, list-append, rw-register, bank, bank-overdrawn",
        ),
        (
            second(r#"{"i":1,"t":6,"client":1,"op":1,"type":"ok","f":"put"} x"#),
            "line 2: expected a map, found \"x\"",
        ),
        (
            second(r#"{"i":1,"t":6,"client":1"#),
            "line 2: the map is not closed; add `}`, or check whether the file is truncated",
        ),
        (
            second(r#"{"i":2,"t":6,"client":1,"op":1,"type":"ok","f":"put"}"#),
            "line 2: `i` is 2, expected 1; number the events consecutively from 0",
        ),
        (
            second(r#"{"i":1,"t":6,"client":1,"op":9,"type":"ok","f":"put"}"#),
            "line 2: this is a response to operation 9, but the pending operation of client 1 \
             is 1; a response must have the same id as its invocation",
        ),
        (
            second(r#"{"i":1,"t":6,"client":1,"op":1,"type":"ok","f":"get","ret":[3]}"#),
            "line 2: this is a response to \"get\", but client 1 invoked \"put\" on line 1; a \
             response must name the same operation as its invocation",
        ),
        (
            second(r#"{"i":1,"t":6,"client":1,"op":1,"type":"ok","f":"put","key":4}"#),
            "line 2: the key is 4, but the invocation on line 1 has 0; use the same key in both \
             events",
        ),
        (
            second(r#"{"i":1,"t":6,"client":1,"op":1,"type":"ok","f":"put","ret":true}"#),
            "line 2: the result must be null, found true",
        ),
        (
            second(r#"{"i":1,"t":6,"client":2,"op":1,"type":"invoke","f":"get","key":0}"#),
            "line 2: operation 1 is invoked twice; give each operation its own id",
        ),
        (
            second(
                r#"{"i":1,"t":6.5,"client":2,"op":2,"type":"invoke","f":"put","key":0,"arg":1}"#,
            ),
            "line 2: `t` must be a non-negative integer, found 6.5",
        ),
    ];

    for (found, expected) in cases {
        assert_eq!(found, expected);
    }
}

#[test]
fn an_unknown_operation_is_rejected_with_the_supported_names() {
    let unknown = r#"{"i":0,"t":5,"client":1,"op":1,"type":"invoke","f":"putt","key":0,"arg":3}"#;
    assert_eq!(
        read_jsonl(unknown).unwrap_err().to_string(),
        "line 1: unknown operation \"putt\"; this model supports: get, put, delete, cas, append"
    );
}

#[test]
fn an_unknown_jsonl_field_is_rejected() {
    let misspelt = r#"{"i":1,"t":6,"client":1,"op":1,"type":"ok","f":"put","rett":1}"#;
    let error = error_for(&[INVOKE, misspelt]);
    assert!(error.starts_with("line 2: the field `rett` is unknown"), "{error}");
}

#[test]
fn a_blank_file_is_rejected() {
    assert_eq!(check_text(" \n\n"), Err(HistoryError::Empty));
}

#[test]
fn a_file_in_no_known_format_is_rejected() {
    assert!(
        error_for(&["hello"])
            .starts_with("cannot detect the format of a file that starts with \"hello\"")
    );
}

#[test]
fn a_failure_is_dropped_and_an_unknown_outcome_stays_pending() {
    let get = r#"{"i":2,"t":7,"client":2,"op":2,"type":"invoke","f":"get","key":0}"#;
    let saw = r#"{"i":3,"t":8,"client":2,"op":2,"type":"ok","f":"get","ret":[3]}"#;
    let end = |kind: &str| {
        let end = format!(r#"{{"i":1,"t":6,"client":1,"op":1,"type":"{kind}","f":"put"}}"#);
        check_text(&[INVOKE, &end, get, saw].join("\n")).unwrap().report
    };

    assert!(matches!(end("fail").verdict, Verdict::Illegal(_)));
    assert!(matches!(end("info").verdict, Verdict::Ok { .. }));
    assert!(matches!(end("ok").verdict, Verdict::Ok { .. }));
    assert!(matches!(end("ok").witness, Witness::Unavailable { .. }));

    // The client continues after a timeout, and the abandoned operation may still take effect.
    let gave_up = r#"{"i":1,"t":6,"client":1,"op":1,"type":"info","f":"put"}"#;
    let same_client = |line: &str| line.replace("\"client\":2", "\"client\":1");
    let lines = [INVOKE.to_owned(), gave_up.to_owned(), same_client(get), same_client(saw)];
    assert!(matches!(check_text(&lines.join("\n")).unwrap().report.verdict, Verdict::Ok { .. }));
}

/// A valid history in EDN, in which a read observes a write that timed out.
const REGISTER_EDN: &str = "\
    {:process 0, :type :invoke, :f :write, :value 3, :time 5, :index 0}\n\
    {:process 0, :type :info, :f :write, :value 3, :error :timeout, :time 6}\n\
    {:process :nemesis, :type :info, :f :start, :value nil}\n\
    {:process 1, :type :invoke, :f :read, :value nil}\n\
    {:process 1, :type :ok, :f :read, :value 3}\n";

#[test]
fn common_forms_of_edn_are_read() {
    let report = check_text(REGISTER_EDN).unwrap();
    assert_eq!((report.format, report.model), (Format::Edn, ModelName::CasRegister));
    assert!(matches!(report.report.verdict, Verdict::Ok { .. }));

    let vector = format!("; a comment\n[{REGISTER_EDN}]");
    assert_eq!(check_text(&vector).unwrap().report, report.report);
    let records = REGISTER_EDN.replace("{:process", "#jepsen.history.Op{:process");
    assert_eq!(check_text(&records).unwrap().report, report.report);
    let stale = REGISTER_EDN.replace(":ok, :f :read, :value 3", ":ok, :f :read, :value 4");
    assert!(matches!(check_text(&stale).unwrap().report.verdict, Verdict::Illegal(_)));
}

fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

fn check_bytes(content: &[u8]) -> Result<FileReport, HistoryError> {
    check_file(content, &FileOptions::default(), &mut || false)
}

#[test]
fn a_file_reads_the_same_however_it_was_saved() {
    let json = r#"{"process":0,"type":"invoke","f":"write","value":"é😀"}
                  {"process":0,"type":"ok","f":"write","value":"\u00e9\ud83d\ude00"}"#;
    let spreadsheet =
        "0;:invoke;:write;3;\n0;:ok;:write;3;\n1,:invoke,:read,nil,\n1,:ok,:read,4,\n";

    for text in [REGISTER_EDN, json, spreadsheet] {
        let expected = check_text(text).unwrap();
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        for saved in [
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            windows.into_bytes(),
            text.replace('\n', "\r").into_bytes(),
        ] {
            assert_eq!(check_bytes(&saved).unwrap(), expected, "{saved:x?}");
            assert_eq!(check_bytes(&gzip(&saved)).unwrap(), expected, "{saved:x?}");
        }
    }
}

#[test]
fn a_file_that_is_not_unicode_text_is_rejected_with_advice() {
    let unmarked: Vec<u8> = REGISTER_EDN.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (content, expected) in [
        (
            &b"\n{:type :invoke :f :write :value \"\xe9\"}"[..],
            "line 2: the text is not valid UTF-8",
        ),
        (b"\xff\xfea\0\n\0b", "line 2: the text is not valid UTF-16LE"),
        (b"PK\x03\x04\x14\0", "the file is not text"),
        (&unmarked, "the file is not text"),
        (&gzip(b"whole")[..12], "cannot decompress the gzip file"),
    ] {
        let error = check_bytes(content).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }

    let endless = text::read_within(std::io::repeat(0), 0, &Budget::default()).unwrap();
    assert!(check_bytes(&endless).unwrap_err().to_string().starts_with("the file is not text"));
}

#[test]
fn decompression_ends_at_the_memory_limit() {
    let bomb = gzip(&[b' '; 1 << 16]).repeat(1_000);
    let budget = Budget { memory_bytes: 4 << 20, ..Budget::default() };
    let options = FileOptions { budget, ..FileOptions::default() };
    let limit = HistoryError::Limit { exhausted: Exhausted::Memory };
    assert_eq!(check_file(&bomb, &options, &mut || false), Err(limit));
}

#[test]
fn json_is_read_in_any_layout() {
    let call = r#"{"type":"invoke","f":"write","value":{"a\"":[1,-2.50e0,true,null]}}"#;
    let reply = r#"{ "type" : "ok" , "value" : { "a\"" : [ 1.0 , -2.5 , true , null ] } }"#;
    let expected = check_text(&format!("{call}\n{reply}")).unwrap();

    for text in [
        format!("[{call},{reply}]"),
        format!("[\n{call},\n{}\n]\n", reply.replace(' ', "\n\t")),
        format!("[{call}]\n\u{feff}[{reply}]"),
    ] {
        assert_eq!(check_text(&text).unwrap(), expected, "{text}");
    }
}

#[test]
fn malformed_json_is_rejected_with_its_line() {
    let call = r#"{"type":"invoke","f":"write","value":1}"#;
    for (line, expected) in [
        ("{'type': 'ok'}", "expected a key in double quotes"),
        (r#"{"type" "ok"}"#, "expected `:` after a key"),
        (r#"{"type":"ok","value":}"#, "expected a JSON value"),
        (r#"{"type":"ok","value":nil}"#, "expected a JSON value"),
        (r#"{"type":"ok","value":1,5}"#, "expected a key in double quotes"),
        (r#"{"type":"ok","value":"\q"}"#, "the string \"\\\\q\" has an invalid escape"),
        (r#"{"type":"ok","value":NaN}"#, "NaN cannot be compared exactly"),
        (r#"{"type":"ok","value":"a"#, "a string is not closed"),
        (r#"{"type":"ok","Type":"ok"}"#, "the event contains the field `Type` twice"),
    ] {
        let error = error_for(&[call, line]);
        assert!(error.starts_with(&format!("line 2: {expected}")), "{error}");
    }
}

#[test]
fn a_malformed_edn_event_is_rejected_with_its_line() {
    for ((original, replacement), expected) in [
        ((":value 3, :time", ":value 3x, :time"), "line 1: \"3x\" is not a number"),
        ((":info, :f :write", ":gone, :f :write"), "line 2: unknown type \"gone\""),
        ((":process 0, :type :invoke", ":process 0"), "line 1: the event has no `type`"),
        ((":ok, :f :read", ":ok, :f :write"), "line 5: this is a response to \"write\""),
        (
            (":index 0}", ":index 0, :index 1}"),
            "line 1: the event contains the field `index` twice",
        ),
    ] {
        let broken = REGISTER_EDN.replacen(original, replacement, 1);
        assert_ne!(broken, REGISTER_EDN, "the history does not contain {original:?}");
        let error = check_text(&broken).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn an_unclosed_edn_vector_is_rejected() {
    let unclosed = check_text(&format!("[{REGISTER_EDN}")).unwrap_err().to_string();
    assert_eq!(
        unclosed,
        "line 6: the list of events is not closed; add `]`, or check whether the file is \
         truncated"
    );
}

#[test]
fn a_deeply_nested_edn_value_is_rejected() {
    let deep = format!("{{:process 0 :type :invoke :f :write :value {}", "[".repeat(100_000));
    assert_eq!(
        check_text(&deep).unwrap_err().to_string(),
        "line 1: the value is nested more than 64 levels deep; flatten it"
    );
}

#[test]
fn a_jepsen_log_line_of_a_process_must_be_complete() {
    let good = "INFO  jepsen.util - 0\t:invoke\t:write\t3\nINFO  jepsen.util - 0\t:ok\t:write\t3\n";
    assert!(matches!(check_text(good).unwrap().report.verdict, Verdict::Ok { .. }));
    let with_noise = format!("2015 starting\nINFO  jepsen.util - :nemesis :info :start\n{good}");
    assert_eq!(check_text(&with_noise).unwrap().report, check_text(good).unwrap().report);

    for (broken, expected) in [
        (good.replace(":ok\t", ""), "line 2: unknown type \":write\""),
        (good.replace("\t:write\t3\nINFO", "\nINFO"), "line 1: the operation is missing"),
        (good.replacen("\t3\n", "\n", 1), "line 1: the value is missing"),
        (good.replacen("\t3\n", "\t3 4\n", 1), "line 1: unexpected \"4\" after the value"),
    ] {
        let error = check_text(&broken).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn an_explanation_is_small_and_cites_lines_and_values() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/recorded");
    let content = fs::read(directory.join("jepsen-etcd/etcd_000.log")).unwrap();
    let options = FileOptions { explain: true, ..FileOptions::default() };

    let report = check_file(&content, &options, &mut || false).unwrap();
    let explanation = report.explanation.unwrap();
    assert!(explanation.minimal && explanation.core.len() <= 8, "{explanation:#?}");

    let mut printed = String::new();
    for (op, reason) in &explanation.candidates {
        printed += &format!("op {op} {reason}\n");
    }
    printed += &explanation.timeline;
    expect_test::expect![[r#"
        op 43 is impossible: the value was 1
        line     65 |----|                                    client 2: write 2
        line     74            |----|                         client 0: write 1
        line     78                       |----|              client 3: cas from 2 to 2 refused
        line     85                                  |-----|  client 11: read 2
    "#]]
    .assert_eq(&printed);
}

#[test]
fn the_simulator_writes_the_documented_lines() {
    let text = r#"{"i":0,"t":0,"client":1,"op":0,"type":"invoke","f":"cas","key":2,"arg":{"old":null,"new":3}}
{"i":1,"t":1,"client":1,"op":0,"type":"ok","f":"cas","key":2,"ret":true,"idx":5}
{"i":2,"t":2,"client":0,"op":1,"type":"invoke","f":"append","key":2,"arg":4,"idx":6}
{"i":3,"t":3,"client":1,"op":2,"type":"invoke","f":"get","key":2}
{"i":4,"t":4,"client":1,"op":2,"type":"ok","f":"get","key":2,"ret":[3,4]}
"#;
    assert_eq!(jsonl::write(&read_jsonl(text).unwrap()).unwrap(), text);
}

#[test]
fn an_invocation_after_an_unknown_outcome_round_trips() {
    let lines = [
        INVOKE,
        r#"{"i":1,"t":6,"client":1,"op":1,"type":"info","f":"put","key":0}"#,
        r#"{"i":2,"t":7,"client":1,"op":2,"type":"invoke","f":"put","key":0,"arg":4}"#,
    ];
    let history = read_jsonl(&lines.join("\n")).unwrap();
    assert_eq!(read_jsonl(&jsonl::write(&history).unwrap()).unwrap(), history);
}
