//! The clients that count writes, take the lock and watch, and what they have seen.

use std::{
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use pollster::block_on;
use raft_kv::{
    api::{Api, Failure},
    commands::Lock,
    machine::{Keys, Position},
};
use raft_runtime::Error;

use super::{
    Rng,
    checks::{Grant, Mirror, check_count},
    http_client::{HttpClient, Notice},
};

/// Shorter than the longest partition, so that holders do lose their sessions.
const LOCK_TTL: Duration = Duration::from_secs(5);
/// The time after which a cluster that makes no progress counts as broken.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Writes `key`, which has been written once, again and again. Retries each write until it is
/// acknowledged, and returns the number of writes.
pub(super) fn count(mut http: HttpClient, key: &str, is_over: &AtomicBool) -> Result<u64, String> {
    let mut written = 1;
    while !is_over.load(Relaxed) {
        let mut put = |path: String| {
            let response =
                http.call("PUT", &path, "x", &format!("{path} {written}"), PROGRESS_TIMEOUT);
            let (_, body) = response.ok_or(format!("no server has responded to PUT {path}"))?;
            body["version"].as_u64().ok_or(format!("PUT {path} has returned {body}"))
        };

        check_count(key, written + 1, put(format!("/v1/keys/{key}"))?)?;
        if written % 16 == 1 {
            // The watchers see these keys expire.
            put(format!("/v1/keys/expiring/{key}/{}?ttl=1", written % 1_000))?;
        }
        written += 1;
    }
    Ok(written)
}

/// Takes and releases one lock again and again.
pub(super) fn lock(api: &Api, mut rng: Rng, is_over: &AtomicBool) -> Vec<Grant> {
    let mut grants = Vec::new();
    while !is_over.load(Relaxed) {
        let acquired = Lock::acquire(api, b"torture", LOCK_TTL, &mut || is_over.load(Relaxed));
        let Ok(Some(mut lock)) = acquired else {
            std::thread::sleep(Duration::from_millis(50));
            continue;
        };

        let longest_ms = if rng.below(50) == 0 { 8_000 } else { 50 };
        let from = Instant::now();
        let duration = rng.time(1, longest_ms);
        let mut until = None;
        while from.elapsed() < duration || until.is_none() {
            let before_check = Instant::now();
            if lock.await_loss(Duration::from_millis(5)).is_some() {
                break;
            }
            until = Some(before_check);
        }
        if let Some(until) = until {
            grants.push(Grant { token: lock.token.0, from, until });
        }
    }
    grants
}

/// The state of the store when the writers have stopped.
pub(super) struct End {
    /// The last revision, which the watchers wait for. `None` if it could not be read.
    pub(super) revision: Option<u64>,
    pub(super) at: Instant,
}

/// A watcher of all keys.
pub(super) struct Watcher<'a> {
    /// `None` after a gap, until the watch has started again.
    cursor: Option<Position>,
    mirror: Mirror,
    /// Set once the writers have stopped.
    end: &'a OnceLock<End>,
}

impl<'a> Watcher<'a> {
    pub(super) fn new(start: Position, end: &'a OnceLock<End>) -> Self {
        Self { cursor: Some(start), mirror: Mirror::default(), end }
    }

    fn is_finished(&self) -> Result<bool, String> {
        let Some(end) = self.end.get() else { return Ok(false) };
        let Some(revision) = end.revision else { return Ok(true) };

        let is_finished = self.cursor.is_some_and(|cursor| cursor.revision >= revision);
        if !is_finished && end.at.elapsed() > PROGRESS_TIMEOUT {
            return Err(format!("a watch has not reached the last revision, {revision}"));
        }
        Ok(is_finished)
    }

    fn on_gap(&mut self) {
        self.mirror.announce_gap();
        self.cursor = None;
    }

    /// Watches as `kv watch` does.
    pub(super) fn run_native(mut self, api: &Api) -> Result<Mirror, String> {
        let all = Keys::Prefix(Default::default());
        while !self.is_finished()? {
            let Some(cursor) = self.cursor else {
                self.cursor = block_on(api.head()).ok();
                continue;
            };

            match block_on(api.await_changes(&all, cursor)) {
                Ok(changes) => {
                    for event in changes.events {
                        let version = event.written.as_ref().map_or(0, |(version, _)| *version);
                        self.mirror.see(event.position, event.key.clone(), version)?;
                    }
                    self.cursor = Some(changes.until);
                }
                Err(Failure::Gap(_)) => self.on_gap(),
                Err(Failure::Cluster(Error::TimedOut(_))) => {}
                Err(failure) => return Err(format!("a watch has failed: {failure}")),
            }
        }
        Ok(self.mirror)
    }

    /// Watches with server-sent events, and resumes at another server after each failure.
    pub(super) fn run_http(mut self, mut http: HttpClient) -> Result<Mirror, String> {
        while !self.is_finished()? {
            let mut result = Ok(());
            http.watch("", self.cursor, |notice| {
                match notice {
                    Notice::Gap => self.on_gap(),
                    Notice::Progress(at) => self.cursor = Some(at),
                    Notice::Change(at, change) => {
                        let key = change["key"].as_str().unwrap_or_default().to_owned();
                        let version = change["version"].as_u64().unwrap_or(0);
                        result = self.mirror.see(at, key.into(), version);
                        self.cursor = Some(at);
                    }
                }
                result.is_ok() && self.is_finished() == Ok(false)
            });
            result?;
        }
        Ok(self.mirror)
    }
}
