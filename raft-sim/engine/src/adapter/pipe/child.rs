//! A child process that answers each request line with one response line, within [`LIMIT_S`]
//! seconds.

use std::{
    io::{BufRead, BufReader, Read, Write},
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicU64, Ordering::SeqCst},
        mpsc::{Receiver, channel},
    },
    thread,
    time::Duration,
};

/// The timeout for one response, in seconds. It is below the ten seconds after which a step counts
/// as a hang.
const LIMIT_S: u32 = 5;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of bytes that are kept of a line on stderr.
const STDERR_LINE_MAX: u64 = 1_000;
const RESPONSE_BYTES_MAX: u64 = 1 << 28;
/// The value of [`ChildState::sequence`] after a timeout.
const TIMED_OUT: u64 = u64::MAX;

/// All running children, so that a signal handler can kill them. Each has its own process group and
/// therefore gets no signals from the terminal.
static ALIVE: Mutex<Vec<Arc<ChildState>>> = Mutex::new(Vec::new());

struct Process {
    child: Child,
    /// After the child is reaped, its pid may be reused and must not be signalled again.
    is_killed: bool,
}

struct ChildState {
    process: Mutex<Process>,
    /// A counter that is odd while a response is awaited, or [`TIMED_OUT`].
    sequence: AtomicU64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ChildState {
    /// Kills the child and its process group, and returns a description of its exit status.
    fn kill(&self) -> String {
        let Process { child, is_killed } = &mut *lock(&self.process);
        if !*is_killed {
            *is_killed = true;
            #[cfg(unix)]
            if let Some(group) = rustix::process::Pid::from_raw(child.id().cast_signed()) {
                let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
            }
            drop(child.kill());
        }
        child.wait().map_or_else(|error| error.to_string(), |status| status.to_string())
    }
}

/// Kills all child processes. Called before this process exits.
#[doc(hidden)]
pub fn end_all() {
    for state in lock(&ALIVE).iter() {
        state.kill();
    }
}

#[expect(clippy::disallowed_methods, reason = "keeps time or drains a pipe, and decides nothing")]
fn spawn(work: impl FnOnce() + Send + 'static) {
    drop(thread::spawn(Box::new(work) as Box<dyn FnOnce() + Send>));
}

/// Kills the child if one response takes too long. Returns after that, or once the child's state is
/// dropped.
fn watchdog(watched: &Weak<ChildState>) {
    let mut last_sequence = 0;
    let mut polls = 0;
    while let Some(state) = watched.upgrade() {
        let sequence = state.sequence.load(SeqCst);
        let is_still_waiting = sequence == last_sequence && sequence % 2 == 1;
        polls = if is_still_waiting { polls + 1 } else { 0 };
        last_sequence = sequence;

        if POLL_INTERVAL * polls >= Duration::from_secs(LIMIT_S.into()) {
            state.sequence.store(TIMED_OUT, SeqCst);
            state.kill();
            return;
        }

        drop(state);
        thread::park_timeout(POLL_INTERVAL);
    }
}

/// Reads a child's stderr to the end, and returns the start of the line that best explains its exit.
///
/// That is the last non-empty line, where Python prints its error, unless a line starts with
/// `panic:`, which Go prints before its stack trace.
fn exit_reason(mut stderr: impl BufRead) -> String {
    let mut reason = String::new();
    let mut line = Vec::new();
    while stderr.by_ref().take(STDERR_LINE_MAX).read_until(b'\n', &mut line).is_ok_and(|n| n > 0) {
        let is_truncated = !line.ends_with(b"\n") && stderr.skip_until(b'\n').is_ok_and(|n| n > 1);
        let text = String::from_utf8_lossy(line.trim_ascii_end());
        if !text.is_empty() && !reason.starts_with("panic:") {
            reason = format!("{text}{}", if is_truncated { "…" } else { "" });
        }
        line.clear();
    }
    reason
}

pub(super) struct ChildProcess {
    state: Arc<ChildState>,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
    /// Receives the most informative line of the child's stderr once that stream is closed.
    stderr_tail: Receiver<String>,
}

impl ChildProcess {
    pub(super) fn start(words: &[String]) -> Result<Self, String> {
        let (program, arguments) = words.split_first().ok_or("the command is empty")?;
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);

        let mut child =
            command.spawn().map_err(|error| format!("cannot start {program}: {error}"))?;
        let pipes = child.stdin.take().zip(child.stdout.take()).zip(child.stderr.take());
        let ((stdin, stdout), stderr) = pipes.ok_or("cannot open pipes to the process")?;

        let state = Arc::new(ChildState {
            process: Mutex::new(Process { child, is_killed: false }),
            sequence: AtomicU64::new(0),
        });
        lock(&ALIVE).push(state.clone());

        let (send_tail, stderr_tail) = channel();
        spawn(move || drop(send_tail.send(exit_reason(BufReader::new(stderr)))));
        let watched = Arc::downgrade(&state);
        spawn(move || watchdog(&watched));

        Ok(Self { state, stdin, stdout: BufReader::new(stdout), stderr_tail })
    }

    /// Writes `line` to the child and returns its response line.
    pub(super) fn request(&mut self, line: &str) -> Result<Vec<u8>, String> {
        if !self.stdout.buffer().is_empty() {
            return Err("the process printed more than one line per request".to_owned());
        }

        self.state.sequence.fetch_add(1, SeqCst);
        // Ignore write errors. If the child has exited, the read below reports that.
        drop(self.stdin.write_all(line.as_bytes()));
        let mut response = Vec::new();
        drop((&mut self.stdout).take(RESPONSE_BYTES_MAX).read_until(b'\n', &mut response));

        if self.state.sequence.fetch_add(1, SeqCst) == TIMED_OUT {
            return Err(format!("the process did not respond within {LIMIT_S} s"));
        }
        if response.pop() == Some(b'\n') {
            return Ok(response);
        }

        // Wait for stderr to close before killing the child, so that the status is that of its own
        // exit.
        let reason = self.stderr_tail.recv_timeout(POLL_INTERVAL * 10).unwrap_or_default();
        Err(format!("the process exited without responding ({}): {reason}", self.state.kill()))
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        lock(&ALIVE).retain(|state| !Arc::ptr_eq(state, &self.state));
        self.state.kill();
    }
}

#[cfg(test)]
mod tests {
    use super::exit_reason;

    #[test]
    fn only_the_start_of_one_line_of_stderr_is_kept() {
        assert_eq!(exit_reason(&b"trace\r\nKeyError\r\n\n"[..]), "KeyError");
        assert_eq!(exit_reason(&b"log\npanic: nil\ngoroutine 1"[..]), "panic: nil");

        let dump = format!("log\n{}\n", "x".repeat(50_000));
        assert_eq!(exit_reason(dump.as_bytes()), format!("{}…", "x".repeat(1_000)));
    }
}
