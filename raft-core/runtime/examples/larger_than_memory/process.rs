//! Starts and observes the child process of a server.

use std::{
    env, fs,
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use raft_runtime::DiskResult as Result;

use crate::MEGABYTE;

/// The number of servers that bootstrap the cluster. Servers with higher ids join it.
pub(crate) const INITIAL_MEMBERS: usize = 3;

/// A child process that runs [`crate::server::run`], and is killed on drop.
pub(crate) struct ServerProcess {
    child: Child,
}

impl ServerProcess {
    /// Starts or restarts the server `id`, which listens on `addresses[id - 1]`.
    pub(crate) fn start(directory: &Path, id: usize, addresses: &[String]) -> Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.current_dir(directory).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.arg("serve").arg(database_name(id));
        command.args(["--id", &id.to_string(), "--data", &format!("n{id}")]);

        if id <= INITIAL_MEMBERS {
            let peers: Vec<_> =
                (1..=INITIAL_MEMBERS).map(|id| format!("{id}={}", addresses[id - 1])).collect();
            command.args(["--peers", &peers.join(",")]);
        } else {
            command.args(["--listen", &addresses[id - 1], "--join", &addresses[0]]);
        }
        Ok(Self { child: command.spawn()? })
    }

    pub(crate) fn wait_until_ready(&mut self) -> Result<()> {
        self.request("ready").map(drop)
    }

    pub(crate) fn digest(&mut self) -> Result<String> {
        self.request("digest")
    }

    fn request(&mut self, request: &str) -> Result<String> {
        let input = self.child.stdin.as_mut().ok_or("no input")?;
        writeln!(input, "{request}")?;

        let output = self.child.stdout.as_mut().ok_or("no output")?;
        let response = BufReader::new(output).lines().next().ok_or("a server has stopped")?;
        Ok(response?)
    }

    pub(crate) fn peak_resident_megabytes(&self) -> Option<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).ok()?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
        let kibibytes: u64 = peak.split_whitespace().next()?.parse().ok()?;
        Some(kibibytes * 1_024 / MEGABYTE)
    }

    pub(crate) fn processor_time(&self) -> Result<Duration> {
        processor_time(self.child.id())
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let _already_gone = self.child.kill().and_then(|()| self.child.wait());
    }
}

pub(crate) fn database_name(id: usize) -> String {
    format!("state{id}")
}

/// Returns the user and system time of all threads of a process.
pub(crate) fn processor_time(pid: u32) -> Result<Duration> {
    /// The position of `utime` after the process name. `stime` is next.
    const UTIME_FIELD: usize = 11;
    const MS_PER_TICK: u64 = 10;

    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_name, fields) = stat.rsplit_once(')').ok_or("cannot read the processor time")?;
    let ticks = fields.split_whitespace().skip(UTIME_FIELD).take(2).flat_map(str::parse::<u64>);
    Ok(Duration::from_millis(MS_PER_TICK * ticks.sum::<u64>()))
}
