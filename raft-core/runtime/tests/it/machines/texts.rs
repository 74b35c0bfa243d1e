//! A state machine with large commands and results.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use raft_runtime::{Applying, Config, Handle, Machine};
use serde::{Deserialize, Serialize};

use crate::harness::{Site, wait_until};

/// Counts the bytes that were written, and returns texts of any requested length.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Texts {
    latest: String,
    written_bytes: usize,
    #[serde(skip)]
    pub(crate) results: Arc<AtomicUsize>,
    #[serde(skip)]
    pub(crate) is_blocked: Arc<AtomicBool>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Command {
    Store(String),
    /// Stores a text of this length, which may be larger than a command.
    Fill(usize),
    Produce(usize),
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Query {
    WrittenBytes,
    Produce(usize),
    /// Takes longer than a client waits for a silent server.
    ProduceSlowly(usize),
    /// Returns when the replica is not blocked.
    Pass,
}

impl Machine for Texts {
    type Command = Command;
    type Reply = String;
    type Query = Query;
    type Answer = String;

    fn apply(&mut self, _: &Applying, command: Command) -> String {
        match command {
            Command::Store(text) => {
                self.written_bytes += text.len();
                self.latest = text;
                String::new()
            }
            Command::Fill(bytes) => {
                self.latest = "x".repeat(bytes);
                String::new()
            }
            Command::Produce(bytes) => self.query(Query::Produce(bytes)),
        }
    }

    fn query(&self, query: Query) -> String {
        match query {
            Query::WrittenBytes => self.written_bytes.to_string(),
            Query::Produce(bytes) => {
                self.results.fetch_add(1, SeqCst);
                "x".repeat(bytes)
            }
            Query::ProduceSlowly(bytes) => {
                let text = self.query(Query::Produce(bytes));
                thread::sleep(Duration::from_millis(2_500));
                text
            }
            Query::Pass => {
                self.results.fetch_add(1, SeqCst);
                wait_until("the end of the block", || !self.is_blocked.load(SeqCst));
                String::new()
            }
        }
    }
}

pub(crate) fn store(bytes: usize) -> Command {
    Command::Store("x".repeat(bytes))
}

impl Site {
    /// Starts the server `id` with [`Texts`].
    pub(crate) fn start_texts(
        &self,
        id: u64,
        change: impl FnOnce(Config) -> Config,
    ) -> Handle<Texts> {
        raft_runtime::start(change(self.config(id)), Texts::default()).unwrap()
    }
}
