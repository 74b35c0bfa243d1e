//! Follows the changes of identity files, and warns before their certificate expires.

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::{Duration, SystemTime},
};

use super::{
    Problem,
    keys::{Keys, date},
    pem,
};
use crate::{Error, Result, transport::RELOAD_REQUESTS, util::lock};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The remaining lifetime below which a certificate gets warnings, and the time between them.
const WARNING_PERIOD: Duration = Duration::from_hours(30 * 24);
const WARNING_INTERVAL: Duration = Duration::from_hours(1);
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The keys that a transport and its connections share.
pub(super) struct Current {
    keys: Mutex<Arc<Keys>>,
    /// The number of reloads, which a connection can check without a lock.
    generation: AtomicU64,
}

impl Current {
    pub(super) fn new(keys: Keys) -> Arc<Self> {
        Arc::new(Self { keys: Mutex::new(Arc::new(keys)), generation: AtomicU64::new(0) })
    }

    pub(super) fn keys(&self) -> Arc<Keys> {
        Arc::clone(&lock(&self.keys))
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Switches to the keys in `text`, unless they would cut this process off from its cluster.
    fn replace(&self, text: &str) -> Result<(), Problem> {
        let old = self.keys();
        let new = Keys::parse(text)?;
        if new.identity != old.identity {
            return Err("its certificate is for another node or client".into());
        } else if new.verify(&old.chain, None).is_err() && old.verify(&new.chain, None).is_err() {
            return Err(
                "it is from another authority; docs/operate/certificates.md has the steps to rotate \
                        the authority"
                    .into(),
            );
        }

        *lock(&self.keys) = Arc::new(new);
        self.generation.fetch_add(1, Ordering::Release);
        Ok(())
    }
}

/// Returns the joined text of the files.
pub(super) fn read(paths: &[PathBuf]) -> Result<String> {
    let read_one = |path: &Path| {
        let mut bytes = Vec::new();
        match File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 {
            ..=FILE_BYTES_MAX => Ok(pem::decode(&bytes) + "\n"),
            _ => Err(io::Error::other("it is larger than 1 MiB")),
        }
    };

    let failed =
        |path: &Path, error| Error::io(format!("read the identity file {}", path.display()), error);
    paths.iter().map(|path| read_one(path).map_err(|error| failed(path, error))).collect()
}

/// Starts a thread that reloads `paths`, which now contain `text`, for as long as `current` is used.
pub(super) fn follow(
    current: &Arc<Current>,
    name: String,
    paths: Vec<PathBuf>,
    text: String,
) -> Result<()> {
    // A pipe can be read only once, and the process may change its working directory.
    let absolute = |path: &PathBuf| std::path::absolute(path).ok().filter(|path| path.is_file());
    let paths = paths.iter().map(absolute).collect();
    let current = Arc::downgrade(current);
    let reloader = Reloader {
        name,
        paths,
        previous: text.clone(),
        loaded: Some(text),
        problem: None,
        warn_at: SystemTime::UNIX_EPOCH,
    };

    let thread = thread::Builder::new().name("raft-certs".into());
    let spawned = thread.spawn(move || reloader.run(&current));
    spawned
        .map(drop)
        .map_err(|error| Error::io("start the thread that reloads certificates", error))
}

struct Reloader {
    name: String,
    paths: Option<Vec<PathBuf>>,
    loaded: Option<String>,
    /// The text at the previous poll.
    previous: String,
    /// The problem at the previous poll, which is not logged again.
    problem: Option<String>,
    warn_at: SystemTime,
}

impl Reloader {
    fn run(mut self, current: &Weak<Current>) {
        let mut requests = RELOAD_REQUESTS.load(Ordering::Relaxed);
        loop {
            thread::sleep(POLL_INTERVAL);
            let Some(current) = current.upgrade() else { return };

            // A request always gets a line in the log, even if nothing has changed.
            let latest = RELOAD_REQUESTS.load(Ordering::Relaxed);
            if latest != requests {
                requests = latest;
                self.loaded = None;
                self.problem = None;
            }

            let problem = self.reload(&current).err().map(|error| error.to_string());
            if let Some(error) = &problem
                && problem != self.problem
            {
                let name = &self.name;
                tracing::error!("cannot reload {name}, so the earlier certificate stays: {error}");
            }
            self.problem = problem;
            self.warn(current.keys().expires_at);
        }
    }

    fn reload(&mut self, current: &Current) -> Result<(), Problem> {
        let Some(paths) = &self.paths else { return Ok(()) };
        let text = read(paths)?;
        // Files that are still being written differ from one poll to the next.
        let is_settled = text == self.previous;
        self.previous.clone_from(&text);

        if is_settled && self.loaded.as_ref() != Some(&text) {
            current.replace(&text)?;
            self.loaded = Some(text);
            self.warn_at = SystemTime::UNIX_EPOCH;
            let expiry = date(current.keys().expires_at);
            tracing::info!("reloaded {}; its certificate expires at {expiry}", self.name);
        }
        Ok(())
    }

    fn warn(&mut self, expires_at: SystemTime) {
        let now = SystemTime::now();
        if now < self.warn_at || now + WARNING_PERIOD < expires_at {
            return;
        }

        let name = &self.name;
        let expiry = date(expires_at);
        self.warn_at = now + WARNING_INTERVAL;
        if now < expires_at {
            self.warn_at = self.warn_at.min(expires_at);
            tracing::warn!("the certificate in {name} expires at {expiry}; renew it");
        } else {
            tracing::error!(
                "the certificate in {name} expired at {expiry}, so new connections fail; renew it"
            );
        }
    }
}
