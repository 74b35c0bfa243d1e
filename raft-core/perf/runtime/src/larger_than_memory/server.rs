//! A server with limited memory, which runs in a child process.

use std::{
    env,
    io::stdin,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use perf_common::Result;
use raft_core::chunk::SnapshotDigest;
use raft_runtime::{
    Config, DiskKv, Health, ReadLevel,
    machines::{KvAnswer, KvQuery},
};
use rustix::process::{Resource, Rlimit, setrlimit};

use super::{CALL_TIMEOUT, Kv};
use crate::MEGABYTE;

/// The most memory that a server may allocate.
pub(crate) const MEMORY_BYTES: u64 = 256 * MEGABYTE;
/// The size of redb's page cache.
pub(crate) const CACHE_BYTES: usize = 32 << 20;
/// The key that is written last. A server that has this key has applied all other writes.
pub(crate) const END_KEY: &str = "end";

const READY_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs a server until its standard input is closed.
///
/// Each line of input is a request, `ready` or `digest`. The server responds once it is ready.
pub(crate) fn serve(config: Config, database: &Path) -> Result<()> {
    limit_memory()?;
    if env::var_os("VERBOSE").is_some() {
        raft_runtime::log_to_stderr()?;
    }

    let config = config.call_timeout(CALL_TIMEOUT);
    let kv = raft_runtime::start_on_disk(config, DiskKv::open(database, CACHE_BYTES)?)?;

    for request in stdin().lines() {
        wait_until_ready(&kv)?;
        match request?.as_str() {
            "digest" => println!("{}", digest(&kv)?),
            _ => println!("ready"),
        }
    }
    Ok(())
}

fn limit_memory() -> Result<()> {
    setrlimit(Resource::Data, Rlimit { current: Some(MEMORY_BYTES), maximum: Some(MEMORY_BYTES) })?;

    // Some sandboxes accept the limit without enforcing it.
    let mut probe = Vec::<u8>::new();
    if std::hint::black_box(&mut probe).try_reserve_exact(MEMORY_BYTES as usize).is_ok() {
        return Err("this system does not enforce the memory limit".into());
    }
    Ok(())
}

fn wait_until_ready(kv: &Kv) -> Result<()> {
    let deadline = Instant::now() + READY_TIMEOUT;
    while kv.health().wait()? != Health::Ready {
        if Instant::now() > deadline {
            return Err("the server did not become ready".into());
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Waits for [`END_KEY`], then counts and hashes this server's own copy of the state.
fn digest(kv: &Kv) -> Result<String> {
    let read = |query| kv.read(query).level(ReadLevel::Local).wait();
    while read(KvQuery::get(END_KEY))? == KvAnswer::Item(None) {
        thread::sleep(POLL_INTERVAL);
    }

    // Read in pages, because the state does not fit in memory.
    let mut digest = SnapshotDigest::new();
    let mut count = 0;
    let mut page_start: Vec<u8> = Vec::new();
    while let KvAnswer::Items { items, .. } =
        read(KvQuery::Range { from: page_start.into(), to: None, limit: 100 })?
        && let Some((last_key, _)) = items.last()
    {
        count += items.len();
        for (key, item) in &items {
            digest.update(&[key, &item.value, &item.version.to_le_bytes()[..]].concat());
        }

        // Appending a zero byte gives the smallest greater key.
        page_start = [last_key, &[0][..]].concat();
    }
    Ok(format!("{count} keys with the digest {:016x}", digest.finish()))
}
