//! Tests of the `check` command: formats, consistency levels, explanations, conversion and invalid
//! input.

use std::{fs, path::Path};

use crate::cli_run::{at, count_at, run};

const STALE: &str = "{:process 0, :type :invoke, :f :write, :value 1}\n\
                     {:process 0, :type :ok, :f :write, :value 1}\n\
                     {:process 1, :type :invoke, :f :read, :value nil}\n\
                     {:process 1, :type :ok, :f :read, :value nil}\n";

/// Sample histories, each as its file name, expected model, expected format and contents.
const FILES: [(&str, &str, &str, &str); 10] = [
    (
        "counter.edn",
        "counter",
        "edn",
        "{:process 0 :type :invoke :f :add :value 2}\n{:process 0 :type :ok :f :add :value 2}\n\
         {:process 0 :type :invoke :f :read :value nil}\n{:process 0 :type :ok :f :read :value 2}\n",
    ),
    (
        "set.edn",
        "set",
        "edn",
        "[{:process 0 :type :invoke :f :add :value :a}\n{:process 0 :type :ok :f :add :value :a}\n\
         {:process 0 :type :invoke :f :read :value nil}\n\
         {:process 0 :type :ok :f :read :value #{:a}}]\n",
    ),
    (
        "queue.jsonl",
        "queue",
        "jsonl",
        concat!(
            r#"{"i":0,"t":0,"client":0,"op":0,"type":"invoke","f":"enqueue","arg":"x"}"#,
            "\n",
            r#"{"i":1,"t":1,"client":0,"op":0,"type":"ok","f":"enqueue"}"#,
            "\n",
            r#"{"i":2,"t":2,"client":0,"op":1,"type":"invoke","f":"dequeue"}"#,
            "\n",
            r#"{"i":3,"t":3,"client":0,"op":1,"type":"ok","f":"dequeue","ret":"x"}"#,
            "\n",
        ),
    ),
    (
        "lock.edn",
        "lock",
        "edn",
        "{:process 0 :type :invoke :f :acquire :value nil}\n\
         {:process 0 :type :ok :f :acquire :value nil}\n\
         {:process 1 :type :invoke :f :acquire :value nil}\n\
         {:process 0 :type :invoke :f :release :value nil}\n\
         {:process 0 :type :ok :f :release :value nil}\n\
         {:process 1 :type :ok :f :acquire :value nil}\n",
    ),
    (
        "txn.edn",
        "list-append",
        "elle",
        "{:process 0 :type :invoke :f :txn :value [[:append :x 1] [:r :y nil]]}\n\
         {:process 0 :type :ok :f :txn :value [[:append :x 1] [:r :y []]]}\n\
         {:process 1 :type :invoke :f :txn :value [[:r :x nil]]}\n\
         {:process 1 :type :ok :f :txn :value [[:r :x [1]]]}\n",
    ),
    (
        "txn.json",
        "list-append",
        "elle-json",
        concat!(
            r#"[{"process":0,"type":"invoke","f":"txn","value":[["append",5,1]]},"#,
            "\n",
            r#"{"process":0,"type":"ok","f":"txn","value":[["append",5,1]]},"#,
            "\n",
            r#"{"process":1,"type":"invoke","f":"txn","value":[["r",5,null]]},"#,
            "\n",
            r#"{"process":1,"type":"ok","f":"txn","value":[["r",5,[1]]]}]"#,
            "\n",
        ),
    ),
    (
        "registers.edn",
        "rw-register",
        "elle",
        "{:process 0 :type :invoke :f :txn :value [[:w :x 1] [:r :y nil]]}\n\
         {:process 0 :type :ok :f :txn :value [[:w :x 1] [:r :y nil]]}\n\
         {:process 1 :type :invoke :f :txn :value [[:r :x nil]]}\n\
         {:process 1 :type :ok :f :txn :value [[:r :x 1]]}\n",
    ),
    (
        "bank.json",
        "bank",
        "json",
        r#"[{"process":0,"type":"invoke","f":"transfer","value":{"from":0,"to":1,"amount":3}},
            {"process":0,"type":"ok","f":"transfer","value":{"from":0,"to":1,"amount":3}},
            {"process":1,"type":"invoke","f":"read","value":null},
            {"process":1,"type":"ok","f":"read","value":{"0":7,"1":13}}]"#,
    ),
    (
        "kv.edn",
        "kv-string",
        "porcupine",
        "{:process 0, :type :invoke, :f :put, :key \"a\", :value \"x\"}\n\
         {:process 0, :type :ok, :f :put, :key \"a\", :value \"x\"}\n\
         {:process 1, :type :invoke, :f :append, :key \"a\", :value \"y\"}\n\
         {:process 0, :type :invoke, :f :get, :key \"a\", :value nil}\n\
         {:process 0, :type :ok, :f :get, :key \"a\", :value \"xy\"}\n",
    ),
    (
        "jepsen.log",
        "cas-register",
        "jepsen-log",
        "INFO  jepsen.util - 0\t:invoke\t:write\t3\nINFO  jepsen.util - 0\t:ok\t:write\t3\n\
         INFO  jepsen.util - 1\t:invoke\t:cas\t[1 2]\nINFO  jepsen.util - 1\t:fail\t:cas\t[1 2]\n\
         INFO  jepsen.util - 0\t:invoke\t:read\tnil\nINFO  jepsen.util - 0\t:ok\t:read\t3\n",
    ),
];

/// Returns the contents of the sample in [`FILES`] that is called `name`.
fn sample(name: &str) -> &'static str {
    let (.., text) = FILES.into_iter().find(|(file, ..)| *file == name).unwrap();
    text
}

fn write(dir: &Path, name: &str, text: &str) {
    fs::write(dir.join(name), text).unwrap();
}

#[test]
fn every_format_and_model_is_recognised_from_its_content() {
    let dir = tempfile::tempdir().unwrap();
    for (name, model, format, text) in FILES {
        write(dir.path(), name, text);
        let ran = run(dir.path(), &format!("check {name} --json"));
        assert_eq!(ran.code, Some(0), "{name}: {ran:?}");
        let value = ran.json();
        assert_eq!(at(&value, "/files/0/model"), model, "{name}");
        assert_eq!(at(&value, "/files/0/format"), format, "{name}");
        assert_eq!(at(&value, "/files/0/verdict"), "linearizable", "{name}");

        let forced = run(dir.path(), &format!("check {name} --model {model} --format {format}"));
        assert_eq!(forced.code, Some(0), "{name}: {forced:?}");
    }
}

#[test]
fn a_conversion_keeps_the_history_valid_or_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let formats =
        ["jsonl", "jepsen-log", "edn", "porcupine", "elle", "elle-json", "json", "history-txt"];
    let mut converted = Vec::new();

    for (name, model, original, text) in FILES {
        write(dir.path(), name, text);
        for to in formats {
            let ran = run(dir.path(), &format!("check {name} --convert {to}"));
            if ran.code == Some(2) {
                assert!(ran.err.contains(&format!("the format {to} cannot represent")), "{ran:?}");
                continue;
            }
            assert_eq!(ran.code, Some(0), "{name} as {to}: {ran:?}");
            converted.push((name, to));

            write(dir.path(), "converted", &ran.out);
            let args = format!("check converted --format {to} --model {model}");
            assert_eq!(run(dir.path(), &args).code, Some(0), "{name} as {to}: {}", ran.out);

            // Convert the history back to its original format.
            let args =
                format!("check converted --format {to} --model {model} --convert {original}");
            let back = run(dir.path(), &args);
            assert_eq!(back.code, Some(0), "{name} from {to}: {back:?}");
        }
        assert!(converted.contains(&(name, original)), "{name} in its own format: {converted:?}");
    }

    for pair in [
        ("txn.edn", "elle-json"),
        ("txn.json", "jsonl"),
        ("kv.edn", "jsonl"),
        ("jepsen.log", "jsonl"),
        ("jepsen.log", "edn"),
        ("queue.jsonl", "edn"),
        ("queue.jsonl", "json"),
        ("set.edn", "history-txt"),
        ("counter.edn", "jsonl"),
    ] {
        assert!(converted.contains(&pair), "{pair:?} in {converted:?}");
    }
    for pair in [("txn.edn", "porcupine"), ("queue.jsonl", "elle"), ("kv.edn", "jepsen-log")] {
        assert!(!converted.contains(&pair), "{pair:?} in {converted:?}");
    }
}

#[test]
fn a_violation_is_explained_on_the_terminal_and_as_a_page() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "stale.edn", STALE);
    let ran = run(dir.path(), "check stale.edn --explain --html why.html");
    assert_eq!(ran.code, Some(1), "{ran:?}");
    for expected in [
        "NOT LINEARIZABLE",
        "2 operations show the violation (a minimal conflict and the writes that explain its values)",
        "line      1 |",
        "longest valid order: line 1",
        "as the next operation, line 3 is impossible: the value was 1",
    ] {
        assert!(ran.out.contains(expected), "{expected}: {}", ran.out);
    }

    let page = fs::read_to_string(dir.path().join("why.html")).unwrap();
    assert!(page.starts_with("<!doctype html>") && page.len() < 2 << 20, "{page}");
    let ran = run(dir.path(), "check stale.edn --html .");
    assert_eq!(ran.code, Some(2), "{ran:?}");
}

#[test]
fn a_weaker_level_can_be_asked_for() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "stale.edn", STALE);
    for (level, code) in [
        ("linearizable", 1),
        ("sequential", 0),
        ("session", 0),
        ("monotonic-reads", 0),
        ("monotonic-writes", 0),
        ("read-your-writes", 0),
        ("writes-follow-reads", 0),
    ] {
        let ran = run(dir.path(), &format!("check stale.edn --level {level}"));
        assert_eq!(ran.code, Some(code), "{level}: {ran:?}");
    }

    write(dir.path(), "own.edn", &STALE.replace(":process 1", ":process 0"));
    let ran = run(dir.path(), "check own.edn --level read-your-writes");
    assert_eq!(ran.code, Some(1), "{ran:?}");
    assert!(
        ran.out.contains("NOT READ-YOUR-WRITES: these 2 operations together violate"),
        "{ran:?}"
    );
}

#[test]
fn a_level_that_is_unknown_or_does_not_fit_the_history_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "stale.edn", STALE);
    let ran = run(dir.path(), "check stale.edn --level perfect");
    assert!(ran.code == Some(2) && ran.err.contains("monotonic-reads"), "{ran:?}");

    write(dir.path(), "queue.jsonl", sample("queue.jsonl"));
    let ran = run(dir.path(), "check queue.jsonl --level session");
    assert!(
        ran.code == Some(2) && ran.err.contains("only reads and writes of unique values"),
        "{ran:?}"
    );
}

#[test]
fn each_kind_of_invalid_file_is_rejected_with_its_reason() {
    let dir = tempfile::tempdir().unwrap();
    let line = STALE.lines().next().unwrap();
    let cases: [(&str, Vec<u8>, &str); 14] = [
        ("empty", b" \n".to_vec(), "the history is empty"),
        ("binary", vec![b'{', b'\n', 0xff], "line 2: the text is not valid UTF-8"),
        ("poem", b"roses are red\n".to_vec(), "cannot detect the format"),
        ("cut", STALE.as_bytes()[..60].to_vec(), "line 2: "),
        (
            "twice",
            format!("{line}\n{line}\n").into(),
            "line 2: client 0 invokes an operation while",
        ),
        ("orphan", STALE.lines().nth(1).unwrap().into(), "line 1: client 0 receives a response"),
        ("type", STALE.replacen(":ok", ":okay", 1).into(), "line 2: unknown type"),
        ("float", STALE.replacen("1}", "1.5}", 1).into(), "line 2: the response contains 1"),
        ("f", STALE.replacen(":f :read", ":f :peek", 2).into(), "no model supports all"),
        (
            "answer",
            STALE.replacen(":ok, :f :write", ":ok, :f :read", 1).into(),
            "line 2: this is a response to",
        ),
        ("key", "{:process 0 :type :invoke :f :txn :value [[:append 1]]}".into(), "line 1: a step"),
        ("json", "{\"process\":0,\n\"type\":\"ok\"".into(), "line 1: the map is not closed"),
        ("set", sample("set.edn").replace("#{:a}", "[:a :a]").into(), "line 4: the result"),
        (
            "txn",
            sample("txn.edn").replacen("[:append :x 1]", "[:append :x 2]", 1).into(),
            "line 2: the",
        ),
    ];

    for (name, text, expected) in &cases {
        fs::write(dir.path().join(name), text).unwrap();
        let ran = run(dir.path(), &format!("check {name}"));
        assert_eq!(ran.code, Some(2), "{name}: {ran:?}");
        assert!(ran.err.contains(expected) && ran.err.contains(name), "{name}: {}", ran.err);
        assert!(!ran.out.contains("inearizable"), "{name}: {ran:?}");
    }

    let names: Vec<&str> = cases.iter().map(|(name, ..)| *name).collect();
    let ran = run(dir.path(), &format!("check {} --json", names.join(" ")));
    assert_eq!(ran.code, Some(2), "{ran:?}");
    assert_eq!(at(&ran.json(), "/files").as_array().unwrap().len(), cases.len());
}

#[test]
fn a_budget_that_is_too_small_ends_in_unknown_and_code_3() {
    let dir = tempfile::tempdir().unwrap();
    let mut text = String::new();
    for client in 0..12 {
        text += &format!("{{:process {client} :type :invoke :f :enqueue :value {}}}\n", client % 3);
    }
    for client in 0..12 {
        text += &format!("{{:process {client} :type :ok :f :enqueue :value {}}}\n", client % 3);
    }
    for value in [2, 2, 1, 0, 0, 0, 1, 2, 1, 2, 0, 0] {
        text += "{:process 50 :type :invoke :f :dequeue :value nil}\n";
        text += &format!("{{:process 50 :type :ok :f :dequeue :value {value}}}\n");
    }
    write(dir.path(), "hard.edn", &text);

    let ran = run(dir.path(), "check hard.edn --configurations 20");
    assert_eq!(ran.code, Some(3), "{ran:?}");
    assert!(ran.out.contains("reached the --configurations limit; raise it"), "{ran:?}");
    let ran = run(dir.path(), "check hard.edn --memory 0");
    assert_eq!(ran.code, Some(3), "{ran:?}");
    assert_eq!(run(dir.path(), "check hard.edn --memory 1GiB").code, Some(1));
    let ran = run(dir.path(), "check hard.edn --memory 8G");
    assert!(ran.code == Some(2) && ran.err.contains("8GiB"), "{ran:?}");
}

#[test]
fn the_flag_that_a_rejection_names_gives_a_verdict() {
    let dir = tempfile::tempdir().unwrap();
    let text = r#"{"Input":{"Op":"put","Value":1},"Call":1,"Output":{},"Return":2}
                  {"Input":{"Op":"get"},"Call":3,"Output":{"Err":"E42"},"Return":4}"#;
    write(dir.path(), "h.json", text);
    let ran = run(dir.path(), "check h.json");
    assert_eq!(ran.code, Some(2), "{ran:?}");

    for (flag, code) in
        [("--assume read-error-is-absent", 1), ("--assume read-error-is-unknown", 0)]
    {
        assert!(ran.err.contains(flag), "{ran:?}");
        assert_eq!(run(dir.path(), &format!("check h.json {flag}")).code, Some(code), "{flag}");
    }
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn the_comparison_with_the_reference_checker_reports_its_counts() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), "check --twin 20000 --json --quiet");
    assert_eq!(ran.code, Some(0), "{ran:?}");

    let value = ran.json();
    assert_eq!(at(&value, "/all/histories"), 20_000);
    assert_eq!(at(&value, "/subjects/cas-register/histories"), 10_000);
    assert!(count_at(&value, "/all/illegal") > 6_000, "{value}");
    assert!(count_at(&value, "/all/unknown") > 4_000, "{value}");

    assert_eq!(run(dir.path(), "check --twin 0 --quiet").code, Some(4));
    assert_eq!(run(dir.path(), "check --twin 5 file").code, Some(2));
}

#[test]
fn a_comparison_without_histories_or_with_a_file_does_not_pass() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(run(dir.path(), "check --twin 0 --quiet").code, Some(4));
    assert_eq!(run(dir.path(), "check --twin 5 file").code, Some(2));
}
