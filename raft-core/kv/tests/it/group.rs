//! A cluster of `kv` processes, and the commands that a test runs against it.

use std::process::{Command, Stdio};

use raft_core::{NodeId, client::protocol::Book, rsm::machines::Kv};
use raft_kv::children::Children;
use raft_runtime::Handle;
use tempfile::TempDir;

use crate::{Exit, KV, client_of, leader_of, result_of, run_kv};

/// The initial members, a port for one more server, and a working directory for commands. The
/// servers are killed when this value is dropped, even if the test fails.
pub(crate) struct Group {
    pub(crate) servers: Children,
    pub(crate) dir: TempDir,
    initial_members: Book,
}

impl Group {
    /// Chooses the ports of `count` initial members, and starts none.
    pub(crate) fn stopped(count: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let servers = Children::new(KV.into(), dir.path(), count as u64 + 1).unwrap();
        let initial_members = servers.book.clone().into_iter().take(count).collect();
        Self { servers, dir, initial_members }
    }

    pub(crate) fn start(count: usize) -> Self {
        Self::start_with(count, &[])
    }

    /// Starts a new cluster whose servers have the arguments `flags`, and waits for its leader.
    pub(crate) fn start_with(count: usize, flags: &[&str]) -> Self {
        let mut group = Self::stopped(count);
        for id in group.initial_members().into_keys() {
            group.run(id, &[&["--new"], flags].concat());
        }
        group.leader();
        group
    }

    /// Starts an initial member.
    pub(crate) fn run(&mut self, id: NodeId, flags: &[&str]) {
        self.servers.start(id, &self.initial_members, flags).unwrap();
    }

    pub(crate) fn initial_members(&self) -> Book {
        self.initial_members.clone()
    }

    /// Waits for a leader, and returns a client.
    pub(crate) fn client(&self) -> Handle<Kv> {
        client_of(&self.servers)
    }

    /// Waits for a leader, and returns its id.
    pub(crate) fn leader(&self) -> NodeId {
        leader_of(&self.servers)
    }

    /// Returns a command that knows only the address of the first server.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(KV);
        command.args(arguments).current_dir(self.dir.path()).stdin(Stdio::null());
        command.env("KV_SERVERS", &self.initial_members[&NodeId(1)]);
        command
    }

    /// Runs a [`Group::command`].
    pub(crate) fn kv(&self, arguments: &[&str]) -> Exit {
        result_of(&self.command(arguments).output().unwrap())
    }

    /// Waits for a leader, and then runs a command that knows all initial members.
    pub(crate) fn kv_on_all(&self, arguments: &[&str]) -> Exit {
        self.leader();
        let servers: Vec<String> = self.initial_members().into_values().collect();
        run_kv(&servers.join(","), arguments)
    }
}
