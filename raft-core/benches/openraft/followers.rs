//! The processes of a deployed cluster's followers.

use std::{
    env,
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    process::{Child, Command, Stdio},
    time::Duration,
};

use tempfile::TempDir;

use crate::setup::{Deployment, Result};

/// The state of one node.
pub(crate) struct Report {
    pub(crate) counter: u64,
    pub(crate) processor_time: Duration,
}

impl Report {
    pub(crate) fn print(&self) {
        println!("{} {}", self.counter, self.processor_time.as_nanos());
    }

    fn request(follower: &mut Child) -> Result<Self> {
        writeln!(follower.stdin.as_mut().ok_or("a follower has no input")?)?;

        let mut line = String::new();
        let output = follower.stdout.as_mut().ok_or("a follower has no output")?;
        BufReader::new(output).read_line(&mut line)?;

        let (counter, nanos) = line.trim().split_once(' ').ok_or("a follower has stopped")?;
        Ok(Self { counter: counter.parse()?, processor_time: Duration::from_nanos(nanos.parse()?) })
    }
}

pub(crate) struct Followers {
    children: Vec<Child>,
    pub(crate) leader: Deployment,
    _directory: TempDir,
}

impl Followers {
    /// Starts all nodes of `system` except the first.
    pub(crate) fn start(system: &str, nodes: u64) -> Result<Self> {
        let directory = TempDir::new()?;
        let addresses = free_addresses(nodes)?;

        let mut children = Vec::new();
        for id in 2..=nodes {
            let mut command = Command::new(env::current_exe()?);
            command.args(["follower", system, &id.to_string()]);
            command.arg(directory.path()).args(&addresses);
            children.push(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        }

        let leader = Deployment { id: 1, directory: directory.path().into(), addresses };
        Ok(Self { children, leader, _directory: directory })
    }

    pub(crate) fn reports(&mut self) -> Result<Vec<Report>> {
        self.children.iter_mut().map(Report::request).collect()
    }
}

impl Drop for Followers {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _already_gone = child.kill().and_then(|()| child.wait());
        }
    }
}

fn free_addresses(count: u64) -> Result<Vec<String>> {
    let listeners: Vec<_> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    listeners.into_iter().map(|listener| Ok(listener?.local_addr()?.to_string())).collect()
}
