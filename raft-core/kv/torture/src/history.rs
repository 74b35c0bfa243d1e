//! Clients that use shared keys, and their history in the format of `raft-sim check`.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    path::Path,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use raft_core::rsm::machines::{Change, Expect, Kv, KvAnswer, KvCommand, KvQuery, KvReply};
use raft_runtime::{Error, Handle};

use super::{CALL_TIMEOUT, Rng, http_client::HttpClient};

/// The number of keys in use at a time.
const KEYS: u64 = 5;
/// The number of operations after which new keys are used, because the checker's work grows quickly
/// with the length of a key's history.
const OPERATIONS_PER_KEY_SET: u64 = 1_000;

/// The history that all clients append to.
pub struct History {
    out: Mutex<BufWriter<File>>,
    /// The next process number. After an unknown outcome, a client continues under a new number.
    processes: AtomicU64,
    /// The next value to write, so that every write is unique.
    values: AtomicU64,
    begun: AtomicU64,
    /// The number of successful operations.
    pub acknowledged: AtomicU64,
    /// The number of operations that had no effect.
    pub refused: AtomicU64,
    /// The number of operations with an unknown outcome.
    pub unknown: AtomicU64,
    /// Whether the clients should stop.
    pub over: AtomicBool,
}

/// The protocol that one client uses.
pub enum Client {
    /// The native protocol with the commands of version 1.
    Native(Handle<Kv>),
    /// The HTTP API, with retries under an idempotency key.
    Http(HttpClient),
}

enum Operation {
    Read,
    Write(u64),
    Cas { from: u64, to: u64 },
}

impl Operation {
    /// Returns the value that the operation writes if it succeeds.
    const fn written(&self) -> Option<u64> {
        match *self {
            Self::Read => None,
            Self::Write(value) | Self::Cas { to: value, .. } => Some(value),
        }
    }
}

/// The end of an operation, under the name that the history's format gives it.
enum Outcome {
    /// The operation has succeeded, and has read or written this value.
    Ok(Option<u64>),
    /// The operation has had no effect.
    Fail,
    /// The outcome is unknown.
    Info,
}

impl History {
    /// Creates the history file.
    pub fn create(path: &Path) -> io::Result<Self> {
        Ok(Self {
            out: Mutex::new(BufWriter::new(File::create(path)?)),
            processes: AtomicU64::new(0),
            values: AtomicU64::new(1),
            begun: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            unknown: AtomicU64::new(0),
            over: AtomicBool::new(false),
        })
    }

    fn write_event(
        &self,
        process: u64,
        kind: &str,
        key: u64,
        operation: &Operation,
        result: Option<u64>,
    ) -> io::Result<()> {
        let number = |value: Option<u64>| value.map_or("null".into(), |value| value.to_string());
        let (f, value) = match operation {
            Operation::Read => ("read", number(result)),
            Operation::Write(value) => ("write", value.to_string()),
            Operation::Cas { from, to } => ("cas", format!("[{from},{to}]")),
        };

        let mut out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        let line = format!(
            r#"{{"process":{process},"type":"{kind}","f":"{f}","key":"k{key}","value":{value}}}"#
        );
        writeln!(out, "{line}")
    }

    /// Runs one client until [`History::over`] is set.
    pub(super) fn run(&self, mut client: Client, mut rng: Rng) -> io::Result<()> {
        let mut process = self.processes.fetch_add(1, Ordering::Relaxed);
        let mut seen = [0; KEYS as usize];

        while !self.over.load(Ordering::Relaxed) {
            let slot = rng.below(KEYS);
            let key_set = self.begun.fetch_add(1, Ordering::Relaxed) / OPERATIONS_PER_KEY_SET;
            let key = key_set * KEYS + slot;
            let value = self.values.fetch_add(1, Ordering::Relaxed);
            let last = &mut seen[slot as usize];
            let operation = match rng.below(10) {
                0..4 => Operation::Read,
                4..8 => Operation::Write(value),
                _ => Operation::Cas { from: *last, to: value },
            };

            match self.record(process, &mut client, key, &operation)? {
                Outcome::Ok(Some(value)) => *last = value,
                Outcome::Info => process = self.processes.fetch_add(1, Ordering::Relaxed),
                _ => {}
            }
        }
        Ok(())
    }

    /// Runs one operation, and records its invocation and its outcome.
    fn record(
        &self,
        process: u64,
        client: &mut Client,
        key: u64,
        operation: &Operation,
    ) -> io::Result<Outcome> {
        self.write_event(process, "invoke", key, operation, None)?;
        let outcome = match client {
            Client::Http(http) => operate_over_http(http, key, operation),
            Client::Native(kv) => operate(kv, key, operation).unwrap_or_else(|error| match error {
                Error::Unknown(_) | Error::ReplyLost => Outcome::Info,
                _ => Outcome::Fail,
            }),
        };

        let (count, kind, result) = match outcome {
            Outcome::Ok(result) => (&self.acknowledged, "ok", result),
            Outcome::Fail => (&self.refused, "fail", None),
            Outcome::Info => (&self.unknown, "info", None),
        };
        count.fetch_add(1, Ordering::Relaxed);
        self.write_event(process, kind, key, operation, result)?;
        Ok(outcome)
    }

    /// Reads every key that was ever used, so that the history shows every lost write.
    pub fn finish(&self, kv: Handle<Kv>) -> io::Result<()> {
        let client = &mut Client::Native(kv);
        let process = self.processes.fetch_add(1, Ordering::Relaxed);
        let keys = (self.begun.load(Ordering::Relaxed) / OPERATIONS_PER_KEY_SET + 1) * KEYS;
        for key in 0..keys {
            if !matches!(self.record(process, client, key, &Operation::Read)?, Outcome::Ok(_)) {
                let reason =
                    format!("the cluster does not respond: {key} of {keys} keys were read");
                return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
            }
        }
        Ok(())
    }

    /// Writes the buffered lines.
    pub fn flush(&self) -> io::Result<()> {
        self.out.lock().unwrap_or_else(PoisonError::into_inner).flush()
    }
}

fn operate_over_http(http: &mut HttpClient, key: u64, operation: &Operation) -> Outcome {
    let written = operation.written();
    let method = if written.is_some() { "PUT" } else { "GET" };
    let path = match operation {
        Operation::Cas { from, .. } => format!("/v1/keys/k{key}?value_is={from}"),
        Operation::Read | Operation::Write(_) => format!("/v1/keys/k{key}"),
    };
    let body = written.map(|value| value.to_string()).unwrap_or_default();

    // Every written value is unique, so it also serves as the idempotency key.
    let response = http.call(method, &path, &body, &body, CALL_TIMEOUT);
    if written.is_some() {
        return match response {
            Some((200, _)) => Outcome::Ok(written),
            Some(_) => Outcome::Fail,
            None => Outcome::Info,
        };
    }

    match response {
        Some((200 | 404, found)) => {
            Outcome::Ok(found["value"].as_str().and_then(|text| text.parse().ok()))
        }
        _ => Outcome::Fail,
    }
}

fn operate(kv: &Handle<Kv>, key: u64, operation: &Operation) -> Result<Outcome, Error> {
    let key = format!("k{key}");
    let command = match operation {
        Operation::Read => {
            let KvAnswer::Item(item) = kv.read(KvQuery::get(key)).wait()? else {
                return Ok(Outcome::Info);
            };
            let number = |bytes: &[u8]| std::str::from_utf8(bytes).ok()?.parse().ok();
            return Ok(Outcome::Ok(item.and_then(|item| number(&item.value))));
        }
        Operation::Write(value) => KvCommand::put(key, value.to_string()),
        Operation::Cas { from, to } => {
            let from = Expect::Value(from.to_string().into());
            KvCommand::cas(from, Change::put(key, to.to_string()))
        }
    };

    Ok(match kv.write(command).wait()? {
        KvReply::Done(_) => Outcome::Ok(operation.written()),
        _ => Outcome::Fail,
    })
}
