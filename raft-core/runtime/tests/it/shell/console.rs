//! The operator's commands of the examples, against servers in this process.

use std::process::Command;

use raft_runtime::{Runtime, start};

use super::{
    Queue, enqueue,
    processes::{executable, free_addresses},
};
use crate::harness::single;

/// Runs a command of an example in an empty directory, and checks its exit code and output.
#[track_caller]
fn assert_prints(example: &str, address: &str, line: &str, code: i32, expected: &str) {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(executable(example));
    command.args(line.split(' ')).args(["--servers", address]).current_dir(&directory);

    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && text.contains(expected), "{line}: {text}");
}

#[test]
fn a_program_with_one_group_has_the_commands() {
    let server = start(single(), Queue::default()).unwrap();
    server.write(enqueue("a")).wait().unwrap();

    for (line, code, expected) in [
        ("status --json", 0, r#""leader":1"#),
        ("status --timeout soon", 2, "--timeout"),
        ("--json --timeout 10 status", 0, r#""leader":1"#),
        ("--timeout soon status", 2, "--timeout"),
        ("--nonsense status", 2, "--nonsense"),
        ("stauts", 1, "stauts"),
        ("--data n1 --nonsense", 2, "--nonsense"),
        ("status --certs missing.pem", 2, "Error"),
        ("backup file --certs missing.pem", 2, "Error"),
        ("members", 0, "n1 voter"),
        ("member remove 2", 1, "n2 is no member"),
        ("transfer 1", 0, "n1 leads already"),
        ("backup file", 0, "bytes of state in file"),
        ("raise-version", 0, "raised to 1"),
        ("backup file --nonsense", 2, "--nonsense"),
        ("skip 1 00ff", 2, "Error"),
        ("groups", 2, "no named groups"),
        ("backup file --data n1", 1, "--servers is for"),
    ] {
        assert_prints("queue", server.address().unwrap(), line, code, expected);
    }
}

#[test]
fn a_status_accounts_for_every_address() {
    let servers = [(); 2].map(|()| start(single(), Queue::default()).unwrap());
    for server in &servers {
        server.write(enqueue("a")).wait().unwrap();
    }
    let [own, foreign] = servers.each_ref().map(|server| server.address().unwrap());
    let alias = own.replace("127.0.0.1", "localhost");
    let [closed] = free_addresses();

    let all = [own, foreign, &alias, &closed].join(",");
    for (line, expected) in [
        ("status", format!("{foreign}  not usable: the other side belongs to a cluster")),
        ("status", format!("{alias}  another address of n1")),
        ("status", format!("{closed}  not usable")),
        ("status --json", format!(r#""address":"{closed}","id":null"#)),
    ] {
        assert_prints("queue", &all, line, 0, &expected);
    }
}

#[test]
fn a_program_with_named_groups_has_the_commands() {
    let host = Runtime::start(single()).unwrap();
    host.group("jobs", Queue::default()).unwrap().write(enqueue("a")).wait().unwrap();

    for (line, code, expected) in [
        ("groups", 0, "jobs: live; voters n1"),
        ("members --group jobs", 0, "n1 voter"),
        ("members --group jbos", 2, "there is no group `jbos`"),
        ("create-group jobs", 0, "jobs: live"),
        ("compare", 0, "agree in 1 of 1 groups"),
        ("transfer 1", 0, "leads the 1 groups"),
        ("prefer 1", 0, "move to n1"),
        ("status", 0, "groups: 1 live"),
        ("status", 0, "preferred as the leader"),
        ("backup file --group jobs", 0, "bytes of state in file"),
        ("backup file", 0, "bytes of state in file"),
        ("status --timeout 5M", 2, "m (minutes)"),
        ("raise-version", 0, "highest version"),
        ("delete-group jbos", 1, "there is no group"),
        ("delete-group jobs", 0, "is deleted"),
    ] {
        assert_prints("scripted_host", host.address().unwrap(), line, code, expected);
    }
}
