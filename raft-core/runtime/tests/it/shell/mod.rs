//! Tests of the configuration, the transports and the I/O shell, with real threads and sockets.

#[cfg(feature = "tls")]
mod access;
mod blocking;
mod bootstrap;
mod config;
#[cfg(unix)]
mod console;
mod disk;
mod disk_pressure;
#[cfg(unix)]
mod jobs;
mod metrics;
mod probes;
#[cfg(unix)]
mod processes;
#[cfg(feature = "tls")]
mod renewal;
mod seat;
mod servers;
#[cfg(feature = "tls")]
mod tls;
#[cfg(unix)]
mod upgrade;
mod volumes;

use raft_runtime::{Applying, Config, Encoding, Machine};
use serde::{Deserialize, Serialize};

/// The state machine of `examples/queue.rs`.
#[derive(Default, Serialize, Deserialize)]
struct Queue(std::collections::VecDeque<String>);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Enqueue { item: String },
    Dequeue,
}

impl Machine for Queue {
    type Command = Command;
    type Reply = Option<String>;
    type Query = ();
    type Answer = usize;
    const ENCODING: Encoding = Encoding::Cbor;

    fn apply(&mut self, _: &Applying, command: Command) -> Option<String> {
        let Command::Enqueue { item } = command else { return self.0.pop_front() };
        self.0.push_back(item);
        None
    }

    fn query(&self, (): ()) -> usize {
        self.0.len()
    }
}

fn enqueue(item: &str) -> Command {
    Command::Enqueue { item: item.into() }
}

/// Returns the value of the sample `name` on a page of metrics.
fn sample(page: &str, name: &str) -> Option<u64> {
    page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// Returns the error message with which a server fails to start.
#[track_caller]
fn start_error(config: Config) -> String {
    raft_runtime::start(config, Queue::default()).expect_err("the server has started").to_string()
}
