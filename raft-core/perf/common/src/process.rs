//! A child process that does not outlive its benchmark.

use std::{
    io::{self, BufRead, BufReader, Write},
    process::{Child, Command, Stdio},
};

/// A child process, which is killed when this value is dropped.
pub struct Process(Child);

impl Process {
    /// Starts a process.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        command.spawn().map(Self)
    }

    /// Starts a process that responds to each [`Process::request`] with one line.
    pub fn spawn_piped(command: &mut Command) -> io::Result<Self> {
        Self::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))
    }

    /// Returns the id of the process.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Writes a line to the process, and returns the next line of its output.
    pub fn request(&mut self, line: &str) -> io::Result<String> {
        let (Some(input), Some(output)) = (&mut self.0.stdin, &mut self.0.stdout) else {
            return Err(io::Error::other("the process was started without pipes"));
        };
        writeln!(input, "{line}")?;

        let response = BufReader::new(output).lines().next();
        response.ok_or_else(|| io::Error::other("a server has stopped"))?
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _already_gone = self.0.kill().and_then(|()| self.0.wait());
    }
}
