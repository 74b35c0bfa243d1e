//! What is counted beside the core's figures, and all of it as text for Prometheus.

use std::{
    fmt::Write,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use raft_core::driver::Figure;

/// A number that any thread may change: its name, what it is, whether it only grows.
pub struct Count(&'static str, &'static str, bool, AtomicU64);

/// Defines numbers, and the list of all.
macro_rules! counts {
    ($($count:ident $name:literal $grows:literal $help:literal)*) => {
        $(#[doc = $help] pub static $count: Count = Count($name, $help, $grows, AtomicU64::new(0));)*
        static ALL: &[&Count] = &[$(&$count),*];
    };
}

counts! {
    BATCHES "batches" true "Writes to the disk, each with one sync."
    DISK_TIME "disk_microseconds" true "Time that these took."
    CONNECTIONS "connections" false "Connections open to this node."
    DROPPED "dropped_frames" true "Messages to other nodes that were dropped because nothing took them."
    GARBAGE "garbage_connections" true "Connections closed because what came was garbage."
    SLOW "slow_connections" true "Connections closed because a frame took too long, or too little was taken."
    STRANGERS "stranger_connections" true "Connections turned away because of their certificates."
    FOREIGN "foreign_connections" true "Connections closed because they were meant for another cluster or node."
    EXCESS "excess_connections" true "Connections turned away because too many were open."
}

/// The core's figures, as they stood last.
static SERVER: Mutex<Vec<Figure>> = Mutex::new(Vec::new());

/// Shows these figures of the core from now on.
pub fn show(figures: &[Figure]) {
    SERVER.lock().unwrap_or_else(PoisonError::into_inner).splice(.., figures.iter().copied());
}

/// All figures in the text format of Prometheus, as an answer to a browser.
#[must_use]
pub fn page() -> String {
    let (mut text, server) = (String::new(), SERVER.lock().unwrap_or_else(PoisonError::into_inner));
    let own = ALL.iter().map(|Count(name, help, grows, value)| Figure {
        name,
        help,
        grows: *grows,
        value: value.load(Relaxed),
    });
    for Figure { name, help, grows, value } in server.iter().copied().chain(own) {
        let kind = if grows { "counter" } else { "gauge" };
        let _ = writeln!(text, "# HELP kv_{name} {help}\n# TYPE kv_{name} {kind}");
        let _ = writeln!(text, "kv_{name} {value}");
    }
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\n";
    let length = text.len();
    format!("{head}Content-Length: {length}\r\nConnection: close\r\n\r\n{text}")
}

impl Count {
    /// So many more. Whether that is worth a line: the first ones are, and ever fewer after that.
    pub fn add(&self, more: u64) -> bool {
        let before = self.3.fetch_add(more, Relaxed);
        before < 4 || before.is_power_of_two()
    }

    /// It is now this.
    pub fn set(&self, value: u64) {
        self.3.store(value, Relaxed);
    }
}
