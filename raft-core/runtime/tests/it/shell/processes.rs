//! Runs the examples as separate processes.

use std::{
    fs::{self, File},
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use raft_core::client::protocol::{Frame, Hello};
use raft_runtime::{Handle, connect, engine::handshake};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

use super::{Queue, enqueue};

const TIMEOUT: Duration = Duration::from_secs(60);
const PREFACE: &[u8] = b"raft-kv1";

/// Returns an example's executable. `cargo test` builds it unless it runs only selected targets.
pub(crate) fn executable(example: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    // Cargo specifies where examples are, but not how far below that directory a test is.
    let mut candidates = test.ancestors().map(|dir| dir.join("examples").join(example));
    let found = candidates.find(|path| path.is_file());
    found.expect("build the examples first: cargo build -p raft-runtime --examples")
}

pub(crate) fn free_addresses<const N: usize>() -> [String; N] {
    let listeners = [(); N].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    listeners.each_ref().map(|listener| listener.local_addr().unwrap().to_string())
}

#[track_caller]
pub(crate) fn eventually<T>(event: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(began.elapsed() < TIMEOUT, "timed out waiting for {event}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// A process of an example, which is killed when this value is dropped.
pub(crate) struct Server {
    child: Child,
    output: PathBuf,
}

impl Server {
    fn start(directory: &Path, name: &str, arguments: &str) -> Self {
        Self::start_with(
            directory,
            name,
            Command::new(executable("queue")).args(arguments.split(' ')),
        )
    }

    pub(crate) fn start_with(directory: &Path, name: &str, command: &mut Command) -> Self {
        let output = directory.join(format!("{name}.log"));
        let file = File::create(&output).unwrap();
        command.current_dir(directory).env_remove("RUST_LOG");
        let child = command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
        Self { child, output }
    }

    pub(crate) fn output(&self) -> String {
        fs::read_to_string(&self.output).unwrap()
    }

    /// Waits until the example has written and read, and returns the length that it has printed.
    pub(crate) fn waiting(&self) -> usize {
        let length = |line: &str| line.strip_suffix(" waiting")?.parse().ok();
        eventually("the example's output", || self.output().lines().find_map(length))
    }

    pub(crate) fn stop(&mut self, signal: Signal) {
        // The example prints its line just before it starts to handle signals.
        if cfg!(target_os = "linux") {
            eventually("the signal handlers", || self.handles(signal).then_some(()));
        } else {
            thread::sleep(Duration::from_secs(1));
        }

        kill_process(Pid::from_child(&self.child), signal).unwrap();
        let status = eventually("the process to exit", || self.child.try_wait().unwrap());
        assert!(status.success(), "{status}");
    }

    fn handles(&self, signal: Signal) -> bool {
        let caught = u64::from_str_radix(&self.status("SigCgt:").unwrap(), 16).unwrap();
        // Bit 0 of the mask is signal 1.
        let bit = 1_u64 << (signal.as_raw() - 1);
        (caught & bit) != 0
    }

    /// Returns a field of the process's status, on Linux.
    fn status(&self, field: &str) -> Option<String> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).ok()?;
        Some(status.split_once(field)?.1.split_whitespace().next()?.to_owned())
    }

    fn resident_kib(&self) -> Option<usize> {
        self.status("VmRSS:")?.parse().ok()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            eprintln!("{}:\n{}", self.output.display(), self.output());
        }
    }
}

#[test]
fn three_processes_bootstrap_a_fourth_joins_and_one_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let [a, b, c, d] = free_addresses();
    let start = |id| {
        let arguments = match id {
            4 => format!("--id 4 --data n4 --listen {d} --join {a}"),
            _ => format!("--id {id} --data n{id} --peers 1={a},2={b},3={c}"),
        };
        Server::start(directory.path(), &format!("n{id}"), &arguments)
    };

    let mut servers = Vec::from([1, 2, 3].map(start));
    assert_eq!(servers.iter().map(Server::waiting).max(), Some(3));

    servers.push(start(4));
    assert_eq!(servers[3].waiting(), 4);
    let client: Handle<Queue> = connect([&d]).unwrap();
    assert_eq!(client.admin().members().wait().unwrap().len(), 4);

    servers[1].stop(Signal::TERM);
    servers[1] = start(2);
    assert_eq!(servers[1].waiting(), 5);
    assert_eq!(client.read(()).wait().unwrap(), 5);

    for (server, signal) in servers.iter_mut().zip([Signal::INT, Signal::TERM].into_iter().cycle())
    {
        server.stop(signal);
        assert!(server.output().contains(" INFO "), "the server has logged nothing");
    }
}

#[test]
fn every_application_has_the_maintenance_subcommands() {
    let directory = tempfile::tempdir().unwrap();
    let serve = |data: &str| {
        let arguments = format!("--data {data} --listen 127.0.0.1:0");
        let mut server = Server::start(directory.path(), data, &arguments);
        let waiting = server.waiting();
        server.stop(Signal::TERM);
        waiting
    };
    let run = |arguments: &str, expected: &str| {
        let mut command = Command::new(executable("queue"));
        let output = command.args(arguments.split(' ')).current_dir(&directory).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(text.contains(expected), "{text}");
        if output.status.success() { Ok(text) } else { Err(text) }
    };

    assert_eq!(serve("old"), 1);
    run("backup saved --data old", "up to entry").unwrap();
    run("verify saved", "is intact").unwrap();
    run("verify old/FORMAT", "not a backup").unwrap_err();
    run("recover old", "majority").unwrap_err();
    run("--data new restore saved --gap 7", "restored the data").unwrap();
    assert_eq!(serve("new"), 2);
}

/// Opens a connection and sends the handshake of a client.
fn greet(address: &str) -> TcpStream {
    let hello = Hello { cluster: "raft".into(), ..Hello::default() };
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&handshake(hello)).unwrap();
    stream
}

/// Reads the server's handshake.
fn expect_greeting(mut stream: &TcpStream) {
    // A frame's header is its kind in one byte, and the length of its body in four.
    let mut head = [0; PREFACE.len() + 5];
    stream.read_exact(&mut head).unwrap();
    let header = &head[PREFACE.len()..];
    let body_bytes = u32::from_le_bytes(header[1..].try_into().unwrap());
    let mut body = vec![0; body_bytes as usize];
    stream.read_exact(&mut body).unwrap();

    let mut frame = BytesMut::from(&[header, &body[..]].concat()[..]);
    let frame = Frame::<(), (), (), ()>::cut(&mut frame, usize::MAX);
    assert!(matches!(frame, Ok(Some(Frame::Hello(_)))), "{frame:?}");
}

fn is_open(stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    stream.peek(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
}

#[test]
fn ten_thousand_idle_clients_are_cheap() {
    const CLIENTS: usize = 10_000;
    let maximum = getrlimit(Resource::Nofile).maximum;
    let wanted = Rlimit { current: Some(maximum.unwrap_or(u64::MAX).min(65_536)), maximum };
    if wanted.current < Some(13_000) || setrlimit(Resource::Nofile, wanted).is_err() {
        return eprintln!("skipped: this test needs a limit of 13,000 open files");
    }

    let directory = tempfile::tempdir().unwrap();
    let [address] = free_addresses();
    let mut server = Server::start(directory.path(), "n1", &format!("--listen {address}"));
    server.waiting();

    let before = server.resident_kib();
    let mut clients = Vec::new();
    while clients.len() < CLIENTS {
        let batch: Vec<_> = (0..100).map(|_| greet(&address)).collect();
        batch.iter().for_each(expect_greeting);
        clients.extend(batch);
    }

    let client: Handle<Queue> = connect([&address]).unwrap();
    client.write(enqueue("b")).wait().unwrap();
    assert_eq!(client.read(()).wait().unwrap(), 2);
    assert_eq!(clients.iter().filter(|client| is_open(client)).count(), CLIENTS);

    if let (Some(before), Some(after)) = (before, server.resident_kib()) {
        let bytes = after.saturating_sub(before) * 1_024 / CLIENTS;
        println!("{bytes} bytes per connection");
        assert!(bytes < 4_096, "each connection takes {bytes} bytes");
    }
    server.stop(Signal::TERM);
}

#[test]
fn silent_connections_leave_room_for_files_and_other_connections() {
    let directory = tempfile::tempdir().unwrap();
    let [address] = free_addresses();
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -n 128 && exec \"$0\" --listen \"$1\""]);
    let mut server =
        Server::start_with(directory.path(), "n1", command.arg(executable("queue")).arg(&address));
    server.waiting();
    let client: Handle<Queue> = connect([&address]).unwrap();
    client.write(enqueue("b")).wait().unwrap();

    let silent: Vec<_> = (0..140).map(|_| TcpStream::connect(&address).unwrap()).collect();
    expect_greeting(&greet(&address));
    // A backup needs a new file for its snapshot.
    client.admin().backup_to(std::io::sink()).wait().unwrap();
    assert!(silent.iter().any(is_open), "the new connection had to wait for all silent ones");
    assert!(!server.output().contains("os error"), "the server ran out of descriptors");
    server.stop(Signal::TERM);
}

#[test]
fn a_limit_on_the_size_of_files_is_an_error_and_no_signal() {
    let directory = tempfile::tempdir().unwrap();
    let mut server = Server::start(directory.path(), "n1", "--data n1 --listen 127.0.0.1:0");
    server.waiting();
    server.stop(Signal::TERM);

    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -f 0 && exec \"$0\" backup saved --data n1"]);
    let output = command.arg(executable("queue")).current_dir(&directory).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && text.contains("saved"), "{}: {text}", output.status);
}

#[test]
fn a_closed_or_full_standard_error_stops_nothing() {
    for is_closed in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let [address] = free_addresses();
        let (stderr, reader) = std::os::unix::net::UnixStream::pair().unwrap();
        stderr.set_nonblocking(true).unwrap();
        while (&stderr).write(&[0; 4_096]).is_ok() {}
        stderr.set_nonblocking(false).unwrap();
        let _reader = (!is_closed).then_some(reader);

        let output = directory.path().join("output");
        let mut command = Command::new(executable("queue"));
        command.args(["--listen", &address]).current_dir(&directory);
        command.stderr(Stdio::from(std::os::fd::OwnedFd::from(stderr)));
        let child = command.stdout(File::create(&output).unwrap()).spawn().unwrap();
        let mut server = Server { child, output };
        assert_eq!(server.waiting(), 1);
        server.stop(Signal::TERM);
    }
}
