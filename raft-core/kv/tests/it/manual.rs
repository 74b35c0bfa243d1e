//! Runs the commands in `docs/operate/server.md`, and compares their output with that of the manual.

use std::{env, fs, path::Path, process::Command};

use raft_kv::children::free_addresses;

use crate::{KV, result_of};

const MANUAL: &str = include_str!("../../../../docs/operate/server.md");

/// Removes the numbers that depend on the log's indexes, the ids of clusters, and page tokens.
fn without_revisions(text: &str) -> String {
    let labels = [r#""revision":"#, r#""created":"#, r#""modified":"#, r#""id":""#, "id: "];
    let mut kept = String::new();
    for letter in text.chars() {
        let is_revision =
            letter.is_ascii_digit() && labels.iter().any(|label| kept.ends_with(label));
        let is_cluster = letter.is_ascii_hexdigit() && kept.ends_with('@');
        let is_page = letter != '"' && kept.ends_with(r#""next_page":""#);
        if !is_revision && !is_cluster && !is_page {
            kept.push(letter);
        }
    }
    kept
}

#[test]
fn the_commands_of_the_manual_print_what_it_shows() {
    let mut manual = MANUAL.to_owned();
    let free = free_addresses(6, []).unwrap();
    for (port, address) in [7001, 7002, 7003, 8001, 8002, 8003].iter().zip(&free) {
        manual = manual.replace(&format!("127.0.0.1:{port}"), address);
    }
    // The server without arguments gets its free ports from the environment.
    let single = format!("KV_LISTEN={} KV_HTTP={} kv serve 2>", free[0], free[3]);
    let manual = manual.replace("kv serve 2>", &single);

    let blocks = manual.split("```console\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let mut script = "trap 'kill -9 $(jobs -p)' EXIT\n".to_owned();
    let mut expected = String::new();
    for line in blocks.flat_map(|block| block.split_inclusive('\n')) {
        match line.strip_prefix("$ ") {
            Some(command) => script += command,
            None => expected += line,
        }
    }
    assert!(script.matches("curl").count() >= 10, "{script}");

    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("script"), script).unwrap();
    let path =
        format!("{}:{}", Path::new(KV).parent().unwrap().display(), env::var("PATH").unwrap());
    let mut shell = Command::new("timeout");
    shell.args(["120", "bash", "script"]).current_dir(&dir).env("PATH", path);
    let output = shell
        .env("KV_SERVERS", &free[0])
        .env("NO_PROXY", "*")
        .env("no_proxy", "*")
        .output()
        .unwrap();

    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(
        without_revisions(&printed),
        without_revisions(&expected),
        "{}",
        result_of(&output).text
    );
}
