//! Servers as child processes, for the demo, the tests, the torture and the benchmarks.

use std::{
    fs::File,
    io,
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use raft_core::{NodeId, client::protocol::Book, rsm::machines::Kv};
use raft_runtime::Handle;
use rustix::process::{Pid, Signal, getppid, kill_process};

use crate::{
    client::{self, retry},
    error::Trouble,
    tls::Identity,
};

/// Makes this process exit when its parent, whose id is `parent`, exits for any reason.
pub fn die_with(parent: u32) -> io::Result<()> {
    let is_alive =
        move || getppid().is_some_and(|pid| pid.as_raw_nonzero().get().cast_unsigned() == parent);

    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    #[cfg(not(target_os = "linux"))]
    std::thread::Builder::new().spawn(move || {
        while is_alive() {
            std::thread::sleep(Duration::from_millis(100));
        }
        std::process::exit(2)
    })?;

    if is_alive() { Ok(()) } else { Err(io::Error::other("the parent process has already exited")) }
}

/// Returns `count` different addresses on loopback that are free now, and are not in `taken`.
pub fn free_addresses<'a>(
    count: usize,
    taken: impl IntoIterator<Item = &'a String>,
) -> io::Result<Vec<String>> {
    let taken: Vec<&String> = taken.into_iter().collect();
    // All ports stay bound until the last is chosen, so that they differ.
    let listeners = (0..count + taken.len()).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners: Vec<_> = listeners.collect::<io::Result<_>>()?;
    let addresses = listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string()));
    addresses
        .filter(|address| !address.as_ref().is_ok_and(|address| taken.contains(&address)))
        .take(count)
        .collect()
}

/// The servers of one cluster, which are killed when this value is dropped.
pub struct Children {
    program: PathBuf,
    dir: PathBuf,
    /// The address at which each server listens.
    pub book: Book,
    /// The identity with which [`Children::connect`] connects.
    pub identity: Option<Identity>,
    /// The running servers.
    pub running: Vec<(NodeId, Child)>,
}

impl Children {
    /// Chooses free ports for `count` servers, and starts none. `program` is the path of `kv`.
    pub fn new(program: PathBuf, dir: &Path, count: u64) -> io::Result<Self> {
        let book = (1..).map(NodeId).zip(free_addresses(count as usize, [])?).collect();
        Ok(Self { program, dir: dir.into(), book, identity: None, running: Vec::new() })
    }

    /// Returns the data directory of a server.
    pub fn data(&self, id: NodeId) -> PathBuf {
        self.dir.join(format!("n{}", id.0))
    }

    /// Returns the log file of a server.
    pub fn log(&self, id: NodeId) -> PathBuf {
        self.dir.join(format!("n{}.log", id.0))
    }

    /// Starts a server with `book` as its `--peers`, and with the arguments `flags`.
    pub fn start(&mut self, id: NodeId, book: &Book, flags: &[&str]) -> io::Result<()> {
        let peers: Vec<String> = book.iter().map(|(id, at)| format!("{}={at}", id.0)).collect();
        let log = File::options().append(true).create(true).open(self.log(id))?;

        let child = Command::new(&self.program)
            .args(["serve", "--id", &id.0.to_string(), "--peers", &peers.join(",")])
            .args(["--parent", &std::process::id().to_string(), "--data"])
            .arg(self.data(id))
            .args(flags)
            // The settings of the user's own server must not reach these.
            .env_clear()
            .envs(
                std::env::vars_os()
                    .filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"KV_")),
            )
            // Only Linux can tell users apart, and these servers hold only the data of a trial.
            .envs(cfg!(not(target_os = "linux")).then_some(("KV_ALLOW_USERS", "all")))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()?;

        self.running.push((id, child));
        Ok(())
    }

    /// Kills a server with SIGKILL.
    pub fn kill(&mut self, id: NodeId) -> io::Result<()> {
        for (_, mut child) in self.running.extract_if(.., |(running, _)| *running == id) {
            let _may_have_exited = child.kill();
            child.wait()?;
        }
        Ok(())
    }

    /// Sends a signal to a server.
    pub fn signal(&self, id: NodeId, signal: Signal) -> io::Result<()> {
        for (_, child) in self.running.iter().filter(|(running, _)| *running == id) {
            kill_process(Pid::from_child(child), signal)?;
        }
        Ok(())
    }

    /// Returns the addresses of the running servers.
    pub fn addresses(&self) -> Vec<String> {
        self.running.iter().filter_map(|(id, _)| self.book.get(id).cloned()).collect()
    }

    /// Waits for a leader, and returns its id and a handle whose calls have the same timeout.
    pub fn connect(&self, timeout: Duration) -> Result<(NodeId, Handle<Kv>), Trouble> {
        retry(timeout, || {
            let kv = client::open("kv", &self.addresses(), self.identity.clone(), timeout)?;
            let members = kv.admin().members().wait()?;
            Ok((*members.first().ok_or("the cluster has no members")?, kv))
        })
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        for id in 1..=self.book.len() as u64 {
            let _best_effort = self.kill(NodeId(id));
        }
    }
}
