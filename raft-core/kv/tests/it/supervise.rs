//! The processes of a command under `kv lock`. The terminal is that of `script` from util-linux.

use std::{
    fs,
    io::Write,
    path::Path,
    process::{Child, Command, Stdio},
};

use raft_kv::children::Children;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{KV, connections::single, run_kv, wait_for};

/// Starts a daemon in a session of its own, whose parent exits immediately.
const DAEMON: &str = "(setsid sh -c 'echo $$ > daemon; exec sleep 100' &)
    until [ -s daemon ]; do sleep 0.02; done
    echo $PPID > holder; echo $$ > command";

struct Fixture {
    _servers: Children,
    address: String,
    dir: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (_servers, address) = single(dir.path(), &[], None);
        Self { _servers, address, dir }
    }

    /// Starts `program`, with a file `job` that starts the daemon and then runs `rest`.
    fn start(&self, program: &[&str], rest: &str) -> Child {
        for file in ["daemon", "holder", "command"] {
            let _missing_at_first = fs::remove_file(self.dir.path().join(file));
        }
        fs::write(self.dir.path().join("job"), format!("ulimit -c 0; {DAEMON}\n{rest}")).unwrap();

        // The program would inherit ignored signals if the tests ran in the background or under `nohup`.
        let mut command = Command::new("env");
        command.arg("--default-signal").args(program);
        command.current_dir(&self.dir).env("KV_SERVERS", &self.address);
        command.env("KV", KV).env("HISTFILE", "").env("SHELL", "/bin/sh");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap()
    }

    /// Starts `kv lock` without a controlling terminal.
    fn lock(&self, name: &str, rest: &str) -> Child {
        let lock = self.start(&["setsid", KV, "lock", name, "--", "sh", "job"], rest);
        self.pid("command");
        lock
    }

    /// Types `kv lock` and `suffix` into an interactive shell.
    fn lock_in_terminal(&self, suffix: &str, rest: &str) -> Child {
        let mut terminal = self.start(&["script", "-qec", "bash --norc -i", "/dev/null"], rest);
        press(&mut terminal, &format!("\"$KV\" lock door -- sh job{suffix}\n"));
        self.pid("command");
        terminal
    }

    fn read(&self, file: &str) -> String {
        let read = || fs::read_to_string(self.dir.path().join(file)).unwrap_or_default();
        wait_for(file, || read().ends_with('\n'));
        read().trim().into()
    }

    fn pid(&self, file: &str) -> Pid {
        Pid::from_raw(self.read(file).parse().unwrap()).unwrap()
    }

    /// Returns the state of a process, unless it has ended.
    fn state(&self, file: &str) -> Option<char> {
        let stat = Path::new("/proc").join(self.read(file)).join("stat");
        let stat = fs::read_to_string(stat).ok()?;
        stat.rsplit_once(") ")?.1.chars().next().filter(|state| *state != 'Z')
    }

    /// Takes the lock, and checks that nothing of the earlier command is left at that moment.
    #[track_caller]
    fn assert_ends_first(&self) {
        let [command, daemon] = ["command", "daemon"].map(|file| self.read(file));
        let check = format!("[ ! -e /proc/{command} ] && [ ! -e /proc/{daemon} ]");
        run_kv(&self.address, &["lock", "door", "--", "sh", "-c", &check]).assert_success();
    }
}

fn press(terminal: &mut Child, keys: &str) {
    terminal.stdin.as_mut().unwrap().write_all(keys.as_bytes()).unwrap();
}

fn hang_up(mut terminal: Child) {
    terminal.kill().unwrap();
    terminal.wait().unwrap();
}

#[test]
fn a_daemon_does_not_outlive_the_lock() {
    let fixture = Fixture::new();
    let mut lock = fixture.lock("door", "exit 7");
    fixture.assert_ends_first();
    assert_eq!(lock.wait().unwrap().code(), Some(7));
}

#[test]
fn every_signal_ends_the_command_before_the_lock() {
    let fixture = Fixture::new();
    // Signal 40 is a real-time signal, which is passed on as SIGTERM.
    for (signal, seen) in
        [1, 3, 6, 10, 14, 15, 24].map(|signal| (signal, signal)).into_iter().chain([(40, 15)])
    {
        let mut lock = fixture.lock("door", "exec sleep 100");
        let kill = format!("kill -{signal} {}", lock.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
        fixture.assert_ends_first();
        assert_eq!(lock.wait().unwrap().code(), Some(128 + seen));
    }
}

#[test]
fn the_command_is_killed_with_its_holder() {
    let fixture = Fixture::new();
    let mut lock = fixture.lock("door", "exec sleep 100");
    lock.kill().unwrap();
    lock.wait().unwrap();
    wait_for("the end of the command", || fixture.state("command").is_none());
    kill_process(fixture.pid("daemon"), Signal::KILL).unwrap();
}

#[test]
fn a_process_from_before_the_command_is_left_alone() {
    let fixture = Fixture::new();
    let line = "sleep 100 & echo $! > earlier; exec \"$KV\" lock door -- sh job";
    assert!(fixture.start(&["sh", "-c", line], "").wait().unwrap().success());
    assert!(fixture.state("earlier").is_some() && fixture.state("daemon").is_none());
    kill_process(fixture.pid("earlier"), Signal::KILL).unwrap();
}

#[test]
fn the_keys_of_a_terminal_and_its_hang_up_end_everything() {
    let fixture = Fixture::new();
    for keys in ["\x03", "\x1c"] {
        let mut terminal = fixture.lock_in_terminal("", "exec sleep 100");
        press(&mut terminal, keys);
        fixture.assert_ends_first();
        hang_up(terminal);
    }

    hang_up(fixture.lock_in_terminal("", "exec sleep 100"));
    fixture.assert_ends_first();
}

#[test]
fn a_command_in_a_terminal_is_not_suspended() {
    let fixture = Fixture::new();
    let rest = "trap 'echo > resumed' CONT; echo > armed; until [ -e resumed ]; do sleep 0.02; done
        read line; echo $line > typed";
    let mut terminal = fixture.lock_in_terminal(" | cat", rest);
    fixture.read("armed");

    press(&mut terminal, "\x1a");
    fixture.read("resumed");
    press(&mut terminal, "hello\n");
    assert_eq!(fixture.read("typed"), "hello");
    fixture.assert_ends_first();
    hang_up(terminal);
}

#[test]
fn a_background_command_gets_the_terminal_after_fg() {
    let fixture = Fixture::new();
    let mut terminal = fixture.lock_in_terminal(" &", "read line; echo $line > typed");
    wait_for("the stop", || fixture.state("command") == Some('T'));
    assert_ne!(fixture.state("holder"), Some('T'), "the session must be renewed meanwhile");

    press(&mut terminal, "fg\n");
    wait_for("the continuation", || fixture.state("command") != Some('T'));
    press(&mut terminal, "hello\n");
    assert_eq!(fixture.read("typed"), "hello");
    fixture.assert_ends_first();
    hang_up(terminal);
}
